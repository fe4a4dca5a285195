/**
 * SPEC J3, D7: the faults, smoke tests, declared databases and placed classes that an earlier release stored keep their meaning. The
 * tests use only commands and requests, and continue each other. Each host first runs alone, so that it can know these facts only
 * from its own disk.
 */

import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { BAKERY_VERSIONS, Bakery, type BakeryHost } from '../../../rigs/release-fixtures/bakery.ts'
import { INSTALLATION } from '../../platform/rehearsal/postgres/live-server.ts'

const { leftFault, passedSmoke, failedSmoke, migrated, lossy } = BAKERY_VERSIONS

const findHost = ({ peers }: any, host: BakeryHost): any => peers.find(({ name }: any) => name === host)

for (const name of releasesSince('0.9.0-1ddd5fb0'))
  describe(`the bakery that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let bakery: Bakery
    let stored: any

    before(async () => {
      release = new FrozenRelease(name, ['bakery'])
      stored = JSON.parse(readFileSync(release.file('bakery/answers.json'), 'utf8')).status
      bakery = new Bakery({ ...release.present, directory: release.file('bakery') }, join(PROGRAMS, 'bakery'))
      await bakery.start('a')
    })
    after(async () => {
      await bakery?.close()
      release?.remove()
    })

    async function assertStoredFaults(host: BakeryHost): Promise<void> {
      const { log } = await bakery.status(host)
      const peers = [findHost(stored, 'b').peer]
      assert.partialDeepStrictEqual(log[leftFault - 1], { standing: 'faulty', fault: { cause: 'halted', peers } })
      assert.partialDeepStrictEqual(log[passedSmoke - 1], { standing: 'good', smokeTest: { state: 'passed' } })
      assert.partialDeepStrictEqual(log[failedSmoke - 1], {
        standing: 'faulty',
        smokeTest: { state: 'failed', peers }
      })
    }

    it('L52, L53: a host knows the fault that the canary has left behind, and the outcomes of the smoke tests', () =>
      assertStoredFaults('a'))

    it('L53: the failed smoke test holds the host back', async () => {
      const isHalted = ({ objects }: any): boolean => objects.Door.why?.kind === 'guard'
      const { objects } = await bakery.untilStatus('a', 'the smoke test holds Door back', isHalted)
      assert.equal(objects.Door.version, passedSmoke)
    })

    it('L54: the finding about the database still keeps its migration from running', async () => {
      await bakery.untilEdition('Till', 'first', 'a')
      const status = await bakery.status('a')
      const describeRun = (state: string): object => ({ rehearsesDatabase: true, migrateOnce: { state } })
      assert.partialDeepStrictEqual(status.log[migrated - 1], { ...describeRun('succeeded'), standing: 'good' })
      assert.partialDeepStrictEqual(status.log[lossy - 1], { ...describeRun('pending'), standing: 'faulty' })
      assert.partialDeepStrictEqual(findHost(status, 'a').rehearsals.Till, findHost(stored, 'a').rehearsals.Till)
    })

    it('L52, L53: the canary knows the same faults, and the output of its smoke test', async () => {
      await bakery.stop('a', 'SIGTERM')
      await bakery.start('b')
      await bakery.untilEdition('Menu', 'third', 'b')
      await assertStoredFaults('b')
      const { smokeTest } = await bakery.untilLogged('b', failedSmoke, 'smokeTest.state', 'failed')
      assert.partialDeepStrictEqual(smokeTest, { reason: 'it has exited with code 3', output: 'the door is closed' })
    })

    it('L53: retry runs the stored smoke test again, and its success releases the other host', async () => {
      await bakery.start('a')
      await bakery.untilResponds('b', 'Door', 'open', 'second')
      await bakery.run('retry', String(failedSmoke), '--sign', 'me')
      await bakery.untilLogged('a', failedSmoke, 'smokeTest.state', 'passed')
      await bakery.untilEdition('Door', 'second', 'a')
    })

    it('L52: retry ends the stored fault', async () => {
      await bakery.run('retry', String(leftFault), '--sign', 'me')
      await bakery.untilStatus('a', 'the fault has ended', ({ log }) => log[leftFault - 1].fault === undefined)
    })

    it('the placed class keeps its state, and a version without "hosts" keeps it on the hosts with its label', async () => {
      cpSync(join(PROGRAMS, 'bakery/later'), release.file('bakery/later'), { recursive: true })
      await bakery.run('deploy', 'later', '--no-undo', '--sign', 'me')
      await bakery.start('new')
      const isUpgraded = ({ objects }: any): boolean => objects.Oven?.serving && objects.Oven.version > lossy
      for (const host of ['b', 'new'] as const) await bakery.untilStatus(host, `${host} bakes`, isUpgraded)
      assert.equal((await bakery.runAt('b', 'call', 'Oven', 'loaves', '--at', '9')).result, 1)
      assert.partialDeepStrictEqual((await bakery.status('a')).objects.Oven, { version: 0, why: { kind: 'where' } })
    })

    it('U35: the command of the previous release finds that the current peers support smoke tests', async () => {
      const directory = bakery.commit('Door', 'first')
      await bakery.runWith(release.installPrevious(), 'deploy', directory, '--sign', 'me', '--force')
      await bakery.untilEdition('Door', 'first', 'a', 'b')
    })

    it('L54: the declared database is rehearsed again, and accept lets the migration run', async function () {
      if (INSTALLATION === undefined) this.skip() // lacks: postgresql
      if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
      await bakery.openDatabase()
      bakery.query("INSERT INTO customers VALUES (2, 'Bob')")
      await bakery.run('retry', String(lossy), '--sign', 'me')
      // All hosts have restarted, so none can confirm that the run has never begun.
      await bakery.untilLogged('a', lossy, 'migrateOnce.state', 'unknown')
      await bakery.run('migrate-again', String(lossy), '--sign', 'me')
      await bakery.untilStatus('a', 'the rehearsal has seen the second customer', ({ objects }) =>
        /table customers: 2 of 2 rows changed/.test(objects.Till.reason)
      )
      assert.equal(bakery.query('SELECT count(name) FROM customers'), '2')
      await bakery.run('accept', String(lossy), '--sign', 'me')
      await bakery.untilEdition('Till', 'second', 'a', 'b')
      assert.equal(bakery.query('SELECT count(name) FROM customers'), '0')
    })
  })
