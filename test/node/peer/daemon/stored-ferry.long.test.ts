/**
 * SPEC J3, D7: the faults of adapters, the kept releases and the first hosts that an earlier release stored keep their meaning. The
 * tests use only commands and requests, and continue each other. Each host first runs alone, so that it can know these facts only
 * from its own disk.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { FERRY_HOSTS, FERRY_VERSIONS, Ferry, type FerryHost } from '../../../rigs/release-fixtures/ferry.ts'

const { failedAdapter, oldestKept, running, faulty, correction } = FERRY_VERSIONS
const SIGN = ['--sign', 'me']

const listVersions = (entries: { version: number }[]): number[] => entries.map(({ version }) => version)

for (const name of releasesSince('0.10.0-6dd32237'))
  describe(`the ferry that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let ferry: Ferry
    let stored: { status: any; history: any }
    const findHost = (host: FerryHost): any => stored.status.peers.find(({ name }: any) => name === host)

    before(() => {
      release = new FrozenRelease(name, ['ferry'])
      stored = JSON.parse(readFileSync(release.file('ferry/answers.json'), 'utf8'))
      ferry = new Ferry({ ...release.present, directory: release.file('ferry') }, join(PROGRAMS, 'ferry'))
    })
    after(async () => {
      await ferry?.close()
      release?.remove()
    })

    for (const host of FERRY_HOSTS)
      it(`S68, S69, B13: ${host} alone knows the fault of the adapter, the first host and the kept releases`, async () => {
        await ferry.start(host)
        await ferry.untilEdition('Timetable', 'fourth', host)
        const { log, halts } = await ferry.status(host)
        assert.equal(log[failedAdapter - 1].standing, 'faulty')
        assert.partialDeepStrictEqual(halts, [{ version: failedAdapter, cause: 'code', peers: [findHost('b').peer] }])
        assert.deepEqual(log[correction - 1].firstHosts, stored.status.log[correction - 1].firstHosts)
        const { returnable } = await ferry.runAt(host, 'history')
        assert.deepEqual(listVersions(returnable), listVersions(stored.history.returnable))
        await ferry.stop(host, 'SIGTERM')
      })

    it('S68: the fault holds the old host back, until a retry accepts it', async () => {
      for (const host of FERRY_HOSTS) await ferry.start(host)
      // The soak of the canary would otherwise be the reason for the wait.
      await ferry.run('hasten', String(failedAdapter), ...SIGN)
      const isHalted = ({ objects }: any): boolean => objects.Gate.why?.kind === 'guard'
      assert.equal((await ferry.untilStatus('b', 'the fault holds Gate back', isHalted)).objects.Gate.version, 1)
      await ferry.run('retry', String(failedAdapter), ...SIGN)
      const isUpgraded = ({ objects }: any): boolean => objects.Gate.serving && objects.Gate.version === failedAdapter
      await ferry.untilStatus('b', 'b runs the new Gate', isUpgraded)
      assert.equal((await ferry.runAt('b', 'call', 'Gate', 'passengers', '--at', '2', '--host', 'b')).result, 1)
    })

    it('S69: the correction goes first to the broken host, and the other host waits for it', async () => {
      const broken = FERRY_HOSTS.find((host) => findHost(host).objects.Booking.version === faulty)!
      const sound = FERRY_HOSTS.find((host) => host !== broken)!
      assert.deepEqual(stored.status.log[correction - 1].firstHosts, [findHost(broken).peer])
      await ferry.run('approve', String(correction), ...SIGN)
      await ferry.untilEdition('Booking', 'corrected', broken)
      await ferry.untilStatus(
        sound,
        `${sound} awaits the canary`,
        ({ objects }) => objects.Booking.why?.kind === 'canary'
      )
      assert.equal(await ferry.ask(sound, 'Booking', 'edition'), 'first')
      await ferry.run('hasten', String(correction), ...SIGN)
      await ferry.untilEdition('Booking', 'corrected', sound)
    })

    it('U34: an unchanged application is not deployed again', async () => {
      const deployed = await ferry.run('deploy', 'timetable', ...SIGN)
      assert.partialDeepStrictEqual(deployed, { version: running, unchanged: true })
      assert.equal((await ferry.run('status')).head.hash, stored.status.head.hash)
    })

    it('U30: its next release is installed, and undo restores the code that the earlier release packed', async () => {
      await ferry.ship('Timetable', 'fifth', [...FERRY_HOSTS])
      assert.equal((await ferry.run('undo', 'Timetable', ...SIGN)).target, running)
      await ferry.untilEdition('Timetable', 'fourth', ...FERRY_HOSTS)
    })

    it('B13, U42: undo --to returns to the oldest kept release', async () => {
      await ferry.run('undo', 'Timetable', '--to', String(oldestKept), ...SIGN)
      await ferry.untilEdition('Timetable', 'first', ...FERRY_HOSTS)
    })
  })
