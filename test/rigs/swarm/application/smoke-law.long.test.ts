/** Smoke tests on simulated peers, with the product's own status and commands (SPEC L53). The laws of the swarm apply throughout. */
import assert from 'node:assert/strict'
import { isBlamed } from '../../../../node/cli/deploy/deploy-halt.ts'
import { readOutcome } from '../../../../node/peer/status/rollout/outcome.ts'
import type { ReleasePlan } from '../../../../sim/swarm/application-episode.ts'
import { shortenWaitingTimes } from '../../../../src/waiting-times.ts'
import { OBJECT } from './chronicle.ts'
import { ApplicationCommands } from './commands.ts'
import { ApplicationSite } from './site.ts'

const TESTED = { schedule: 'immediate', smokeTestMs: 30_000 } as const
const BROKEN = { ...TESTED, fault: 'silent' } as const

describe('L53: the smoke test of a release', function () {
  this.timeout(120_000)
  let site: ApplicationSite
  let commands: ApplicationCommands

  async function deploy(plan: ReleasePlan, thenMs: number) {
    commands.plan = plan
    await run(thenMs, 'deploy')
  }
  async function run(thenMs: number, ...args: string[]) {
    await commands.run(...args)
    site.wait(thenMs)
  }
  async function start(hosts: number, first: ReleasePlan = { schedule: 'immediate' }, thenMs = 20_000) {
    site = new ApplicationSite({ seed: 1, hosts, steps: [] })
    commands = new ApplicationCommands(site)
    site.wait(5000)
    await deploy(first, thenMs)
  }
  const served = () => site.running.map(({ host }) => host.servedVersion(OBJECT)).sort()
  const logged = (version: number) => site.status().log[version - 1]!
  const outcomes = (version: number) => site.chronicle.get(version)!.tests.map(({ outcome }) => outcome)
  const tester = (version: number) => site.fleet.machines[site.chronicle.get(version)!.tests[0]!.node]!
  const read = (version: number) => readOutcome(site.status(), `${version}`)

  afterEach(() => shortenWaitingTimes(1))
  afterEach(() => assert.deepEqual(site.journal.breaches, []))

  it('one host runs it for a first release, which is on trial until then', async () => {
    await start(3, TESTED, 25_000)
    assert.deepEqual([served(), logged(1).standing, logged(1).smokeTest?.state], [[0, 0, 1], 'on trial', 'pending'])
    site.wait(30_000)
    assert.deepEqual([served(), logged(1).standing, outcomes(1)], [[1, 1, 1], 'good', ['passed']])
  })

  it('the other hosts wait for a test that outlasts the soak of the canary', async () => {
    await start(3)
    await deploy({ schedule: 'default', smokeTestMs: 150_000 }, 140_000)
    assert.deepEqual([served(), logged(2).standing, read(2).outcome], [[1, 1, 2], 'on trial', undefined])
    site.wait(80_000)
    assert.deepEqual([served(), outcomes(2), read(2).outcome], [[2, 2, 2], ['passed'], 'done'])
  })

  it('each canary runs it, and no other host does', async () => {
    await start(4)
    await deploy({ schedule: 'pair', smokeTestMs: 150_000 }, 140_000)
    assert.deepEqual(served(), [1, 1, 2, 2])
    site.wait(100_000)
    assert.deepEqual([served(), outcomes(2), logged(2).standing], [[2, 2, 2, 2], ['passed', 'passed'], 'good'])
  })

  it('the second canary runs it even if the first one has passed by then', async () => {
    await start(3)
    await deploy({ schedule: 'pair', smokeTestMs: 1 }, 140_000)
    assert.deepEqual(
      [served(), outcomes(2)],
      [
        [2, 2, 2],
        ['passed', 'passed']
      ]
    )
  })

  it('a held host does not keep the others from going first', async () => {
    await start(3)
    for (const { id } of site.hosts.slice(0, 2)) await run(1000, 'hold', id)
    await deploy(TESTED, 60_000)
    assert.deepEqual([served(), logged(2).standing], [[1, 1, 2], 'good'])
  })

  for (const speed of [1, 5])
    it(`only one of two hosts goes first over a slow link, even if the second one gets ready late (speed ${speed})`, async () => {
      shortenWaitingTimes(speed)
      // The hosts come closest to going together if one gets ready just as the wait of the other one runs out.
      for (const lateMs of [2000, 10_000].flatMap((ms) => [ms - 200, ms - 100, ms, ms + 100]))
        for (const late of [0, 1]) {
          site = new ApplicationSite({ seed: lateMs, hosts: 2, steps: [] })
          commands = new ApplicationCommands(site)
          site.wait(5000)
          site.fleet.network.slow(0, 600)
          await run(2000, 'hold', site.hosts[late]!.id)
          await deploy(TESTED, lateMs)
          await run(60_000, 'resume')
          assert.deepEqual([served(), outcomes(1), site.journal.breaches], [[1, 1], ['passed'], []], `${lateMs} ms`)
        }
    })

  it('a single host is not done during the test, and its failure is blamed on the release', async () => {
    await start(1)
    await deploy(BROKEN, 20_000)
    assert.deepEqual([served(), read(2).outcome], [[2], undefined])
    site.wait(30_000)
    const waited = read(2)
    assert.equal(isBlamed({ ...waited, outcome: waited.outcome!, reason: waited.text }), true)
    assert.match(waited.text, /the smoke test of \w+ 2 has failed on .*exited with code 1: no orders/)
    assert.deepEqual(
      site.status().fleetProblems!.map(({ kind }) => kind),
      ['smoke-test']
    )
  })

  it('a failure outlasts its host and a restart, and a retry lets another host run the test', async () => {
    await start(3)
    await deploy(BROKEN, 70_000)
    const first = tester(2)
    site.switchOff(site.hosts, false)
    site.switchOn(site.hosts.filter((one) => one !== first))
    site.mend()
    site.wait(150_000)
    assert.deepEqual([served(), logged(2).fault], [[1, 1], { cause: 'smoke test', peers: [first.id] }])
    await run(100_000, 'retry', '2')
    assert.deepEqual([served(), outcomes(2), logged(2).standing], [[2, 2], ['failed', 'passed'], 'good'])
  })

  it('a failure outlasts the next release on its host', async () => {
    await start(1)
    await deploy(BROKEN, 20_000)
    await deploy({ schedule: 'manual' }, 30_000)
    await run(20_000, 'approve', '3')
    assert.deepEqual([served(), logged(2).standing, site.status().fleetProblems], [[3], 'faulty', []])
  })

  it('the next release waits until the test on its host has ended', async () => {
    await start(1)
    await deploy(BROKEN, 10_000)
    await deploy({ schedule: 'immediate' }, 10_000)
    assert.deepEqual([served(), outcomes(2)], [[2], [undefined]])
    site.wait(30_000)
    assert.deepEqual([served(), outcomes(2)], [[3], ['failed']])
  })

  it('a restart repeats a test that it has interrupted, but not one that has failed', async () => {
    await start(1)
    await deploy(BROKEN, 20_000)
    for (const _ of [1, 2]) {
      site.switchOff(site.hosts, false)
      site.switchOn(site.hosts)
      site.wait(60_000)
    }
    assert.deepEqual([outcomes(2), logged(2).standing], [[undefined, 'failed'], 'faulty'])
  })

  it('each retry runs it once more, and hasten skips it', async () => {
    await start(2)
    await deploy(BROKEN, 70_000)
    await run(60_000, 'retry', '2')
    assert.deepEqual(
      [served(), outcomes(2)],
      [
        [1, 2],
        ['failed', 'failed']
      ]
    )
    await run(30_000, 'hasten', '2')
    assert.deepEqual([served(), logged(2).standing, logged(2).smokeTest?.state], [[2, 2], 'good', 'skipped'])
    assert.equal(outcomes(2).length, 2)
  })

  it('a rollback does not run it', async () => {
    await start(2, TESTED, 70_000)
    await deploy(BROKEN, 70_000)
    await run(20_000, 'undo')
    assert.deepEqual([served(), outcomes(3), logged(3).smokeTest], [[3, 3], [], undefined])
  })
})
