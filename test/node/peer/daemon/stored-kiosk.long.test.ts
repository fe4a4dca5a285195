/**
 * SPEC J3, D7: the halts, known hosts, superseded releases, dropped orders, volumes, custom schedules and backups that an earlier
 * release stored keep their meaning. The tests use only commands and requests, and continue each other. The host `b` stays offline
 * at first, so that `a` can know of it only from its own disk.
 */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Kiosk, type KioskHost } from '../../../rigs/release-fixtures/kiosk.ts'
import { UNSHARE } from '../../../rigs/release-fixtures/unit.ts'

const HALTED = 2
const CURRENT = 5
const SUPERSEDED = 6
const CUSTOM = 7
const CAPTIONS = 'first\nmonday\ntuesday'

const findHost = ({ peers }: any, host: KioskHost): any => peers.find(({ name }: any) => name === host)

for (const name of releasesSince('0.7.0-f8973a7f'))
  describe(`the kiosk that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let kiosk: Kiosk
    let stored: { status: any; history: any }

    const file = (path: string): string => release.file(`kiosk/${path}`)
    const read = (path: string): string => readFileSync(file(path), 'utf8')

    before(async function () {
      if (spawnSync(UNSHARE[0], [...UNSHARE.slice(1), 'true']).status !== 0) this.skip() // lacks: user namespaces
      release = new FrozenRelease(name, ['kiosk'])
      stored = JSON.parse(read('answers.json'))
      kiosk = new Kiosk({ ...release.present, directory: file('.') }, join(PROGRAMS, 'kiosk'))
      // A start with the mount would record it again.
      await kiosk.start('a', { isMounted: false })
    })
    after(async () => {
      await kiosk?.close()
      release?.remove()
    })

    it('O31: lists the offline host with its versions, and says when it was last seen', async () => {
      const host = findHost(await kiosk.status('a'), 'b')
      const { peer, lastSeenAt } = findHost(stored.status, 'b')
      const objects = { Banner: { version: 1 }, Album: { version: 4 } }
      assert.partialDeepStrictEqual(host, { peer, lastSeenAt, objects, remembered: true, missed: true })
    })

    it('Y61: knows that the volume was on a mount, and does not use the empty mount point', async () => {
      await kiosk.untilEdition('Banner', 'first', 'a')
      const { objects } = await kiosk.untilStatus('a', 'the volume is a problem', ({ fleetProblems }) =>
        fleetProblems.some(({ kind }: any) => kind === 'volume')
      )
      assert.equal(objects.Album.serving, false)
    })

    it('Y60: the application reads and writes its volume', async () => {
      await kiosk.start('a')
      await kiosk.untilResponds('a', 'Album', 'photos/list', 'first\nsecond')
      await kiosk.ask('a', 'Album', 'photos/list', 'new')
      assert.equal(read('volume/list'), 'first\nsecond\nnew\n')
    })

    it('T20: the dropped order is in the history, but is neither in force nor carried out again', async () => {
      const { directives } = await kiosk.run('history')
      assert.equal(directives.length, 1)
      assert.partialDeepStrictEqual(directives, stored.history.directives)
      assert.equal((await kiosk.status('a')).directives, undefined)
      assert.equal(await kiosk.ask('a', 'Album', 'store/captions'), CAPTIONS)
    })

    it('L46, U40: reports the current and the superseded release as before', async () => {
      const { log } = await kiosk.status('a')
      assert.equal(log[CURRENT - 1].release.stage, 'current')
      assert.partialDeepStrictEqual(log[SUPERSEDED - 1].release, { stage: 'superseded', supersededBy: CUSTOM })
    })

    it('S58: the halt holds the host back, and reaches a new host of the previous release', async () => {
      await kiosk.start('new', { release: release.old.release })
      for (const host of ['a', 'new'] as const) {
        await kiosk.untilEdition('Banner', 'first', host)
        const isHalted = ({ objects }: any): boolean => objects.Banner.why?.kind === 'guard'
        const { objects } = await kiosk.untilStatus(host, `the guard holds ${host} back`, isHalted)
        assert.deepEqual(objects.Banner.why.peers, [findHost(stored.status, 'b').peer])
      }
    })

    it('S58: retry ends the halt while its reporter is offline', async () => {
      await kiosk.run('retry', String(HALTED), '--sign', 'me')
      await kiosk.untilEdition('Banner', 'second', 'a', 'new')
      await kiosk.stop('new', 'SIGTERM')
    })

    it('T20: the dropped order is in force again when the host that needs it returns', async () => {
      await kiosk.start('b', { release: release.old.release })
      const { directives } = await kiosk.untilStatus('a', 'an order is in force', (status) => 'directives' in status)
      assert.partialDeepStrictEqual(directives, [{ what: 'restore', hash: stored.history.directives[0].hash }])
    })

    it('the custom schedule decides when the host upgrades, and the superseded release needs no approval', async () => {
      await kiosk.start('a', { door: 'ajar' })
      await kiosk.untilStatus('a', 'the custom schedule gives its reason', ({ objects }) =>
        objects.Album.reason.includes('the door is ajar')
      )
      await kiosk.untilEdition('Album', 'first', 'a')
      await kiosk.start('a', { door: 'closed' })
      await kiosk.untilEdition('Album', 'fourth', 'a')
      assert.equal(await kiosk.ask('a', 'Album', 'store/captions'), CAPTIONS)
    })

    it('U40: undo passes the superseded release', async () => {
      await kiosk.run('undo', 'Album', '--sign', 'me')
      await kiosk.untilEdition('Album', 'first', 'a')
    })

    it('D34: a backup that shares its code is restored without the other backup', async () => {
      const archives = globSync(file('backups/tuesday/bundles/*/Album.object.tar'))
      assert.deepEqual(new Set(archives.map((path) => statSync(path).nlink)), new Set([2]))
      assert.deepEqual(globSync(file('backups/tuesday/objects/**/server.mjs')), [])
      await kiosk.ask('a', 'Album', 'store/captions', 'after the backup')
      for (const host of ['a', 'b'] as const) await kiosk.stop(host, 'SIGTERM')
      removeDirectory(file('backups/monday'))
      await kiosk.run('restore', 'backups/tuesday', '--data', 'a', '--replace')
      await kiosk.start('a')
      await kiosk.untilResponds('a', 'Album', 'store/captions', CAPTIONS)
      assert.equal((await kiosk.status('a')).objects.Album.version, CURRENT)
      assert.equal(await kiosk.ask('a', 'Album', 'photos/list'), 'first\nsecond\nnew')
    })
  })
