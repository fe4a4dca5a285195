/** Which host tries a release first, on simulated peers with the product's own status and commands (SPEC S69, S70, L50). */
import assert from 'node:assert/strict'
import { announceMigrationWait, foreseeMigrationWait } from '../../../../node/cli/deploy/release/migration-notice.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { ReleasePlan } from '../../../../sim/swarm/application-episode.ts'
import type { RemedyOption } from '../../../../src/remedy.ts'
import { printAndRead } from '../printed-advice.ts'
import { OBJECT } from './chronicle.ts'
import { ApplicationCommands } from './commands.ts'
import { ApplicationSite } from './site.ts'

const MIGRATING = { migrateOnce: { durationMs: 3000, ending: 'succeeds' } } as const

describe('the first host of a simulated release', function () {
  this.timeout(120_000)
  let site: ApplicationSite
  let commands: ApplicationCommands

  async function deploy(plan: ReleasePlan, thenMs: number, ...flags: string[]): Promise<void> {
    commands.plan = plan
    await commands.run('deploy', ...flags)
    site.wait(thenMs)
  }
  async function start(hosts: number, more: Partial<ReleasePlan> = {}): Promise<void> {
    site = new ApplicationSite({ seed: 1, hosts, steps: [] })
    commands = new ApplicationCommands(site)
    site.wait(5000)
    await deploy({ schedule: 'immediate', ...more }, 40_000)
  }
  const served = (): number[] => site.running.map(({ host }) => host.servedVersion(OBJECT))
  const triedBy = (version: number): string[] => [...site.chronicle.get(version)!.triedBy].map(({ id }) => id).sort()
  const findOffer = (flag: string): RemedyOption | undefined =>
    site
      .status()
      .fleetProblems!.flatMap(({ remedy }) => remedy!)
      .find(({ steps }) => steps.some(({ command }) => command?.argv.includes(flag)))

  async function follow(flag: string, plan: ReleasePlan, thenMs: number): Promise<void> {
    commands.plan = plan
    for (const { command } of findOffer(flag)!.steps) await commands.run(...command!.argv.slice(1))
    site.wait(thenMs)
  }

  afterEach(() => assert.deepEqual(site.journal.breaches, []))

  it('S69: is the host that the release before has broken, where a milder fault still halts against the good code @long', async () => {
    await start(4)
    // The guard needs a baseline of 100 requests.
    site.wait(30_000)
    for (const fault of ['errors', 'crashes', 'errors'] as const) await deploy({ schedule: 'default', fault }, 45_000)
    await deploy({ schedule: 'default', fault: 'flaky' }, 100_000)
    assert.deepEqual(served().sort(), [1, 1, 1, 5])
    assert.deepEqual([3, 4, 5].map(triedBy), Array(3).fill(triedBy(2)))
    await deploy({ schedule: 'default' }, 120_000)
    assert.deepEqual(served(), [6, 6, 6, 6])
  })

  it('counts the failures in the last second of its soak @long', async () => {
    await start(2)
    // Clients come every 15 s, so the fourth burst decides, less than a second before the soak ends.
    for (const durationMs of [3000, 3400, 3800, 4200, 4600]) {
      site.wait(155_100 - (site.now % 15_000))
      await deploy({ schedule: 'pinned', fault: 'flaky', migrateOnce: { durationMs, ending: 'succeeds' } }, 100_000)
      assert.notEqual(site.chronicle.releases.at(-1)!.wasCleared, true, `after a migration of ${durationMs} ms`)
    }
  })

  it('S69: and the second one are the same two hosts each time @long', async () => {
    await start(5)
    for (let count = 0; count < 4; count++) await deploy({ schedule: 'pair', fault: 'errors' }, 45_000)
    assert.deepEqual(served().sort(), [1, 1, 1, 5, 5])
  })

  it('S69: is another host on the advice that follows its second failure, and no third one is offered', async () => {
    await start(3)
    const plan = { schedule: 'default', fault: 'errors' } as const
    await deploy(plan, 45_000)
    assert.equal(findOffer('--canary'), undefined)
    await deploy(plan, 45_000)
    await follow('--canary', plan, 45_000)
    assert.deepEqual([served().sort(), findOffer('--canary')], [[1, 3, 4], undefined])
  })

  it('S70: is not the broken host while that is held @long', async () => {
    await start(3)
    await deploy({ schedule: 'default', fault: 'errors' }, 45_000)
    await commands.run('hold', triedBy(2)[0]!)
    await deploy({ schedule: 'default' }, 120_000)
    assert.deepEqual(served().sort(), [2, 3, 3])
  })

  /** Leaves one host on version 1, because it fails to install the good version 2. */
  async function strand(): Promise<Machine> {
    await start(3, MIGRATING)
    const stranded = site.hosts[2]!
    site.troubles.add({ kind: 'broken', host: stranded, untilMs: site.now + 100_000 })
    await deploy({ schedule: 'immediate', ...MIGRATING }, 110_000)
    assert.deepEqual([served(), site.status().log[1]!.standing], [[2, 2, 1], 'good'])
    return stranded
  }

  it('L50: is not the host that could not install the good release, and the advice keeps the migration', async () => {
    const stranded = await strand()
    await follow('--migrate-without', { schedule: 'default', ...MIGRATING }, 45_000)
    assert.deepEqual([triedBy(3).length, site.status().log[2]!.migrateOnce?.state], [1, 'succeeded'])
    assert.notEqual(triedBy(3)[0], stranded.id)
    site.wait(80_000)
    assert.deepEqual(served(), [3, 3, 3])
  })

  it('L50: a migration that will wait is foreseen before it is signed, with one command in each option', async () => {
    const { id } = await strand()
    const foresee = (...passed: string[]) =>
      foreseeMigrationWait(site.status(), { object: OBJECT, version: 3, good: 2, passed })
    const commands = foresee()!.remedy.map((one) => printAndRead(one).map(({ args }) => args.join(' ')))
    assert.deepEqual(commands, [['wait 2'], [`deploy --migrate-without ${id}`], ['hasten 3']])
    assert.equal(foresee(id), undefined)
  })

  it('L50: such a migration is announced before the question, and only a "no" keeps it from being signed', async () => {
    await strand()
    const schedule = { constraints: [{ kind: 'migrateOnce', host: site.hosts[0]!.id }] }
    const history = { fleet: { status: site.status() }, object: OBJECT }
    const release = { history, definition: { version: 3, classes: [{ schedule }] }, good: { version: 2 } }
    const announce = async (answer: string | undefined, options = {}): Promise<string[]> => {
      const events: string[] = []
      const ask = async () => {
        events.push('question')
        return answer
      }
      const report = { warnOfMigrationWait: () => events.push('warning') }
      await announceMigrationWait({ terminal: { ask }, options } as never, release as never, report)
      return events
    }
    for (const answer of ['yes', undefined]) assert.deepEqual(await announce(answer), ['warning', 'question'])
    await assert.rejects(announce('no'), { problem: /^nothing was signed/ })
    assert.deepEqual(await announce('no', { dryRun: true }), ['warning'])
  })

  it('L50: no wait is foreseen while the preceding release is merely under way', async () => {
    await start(3, MIGRATING)
    await deploy({ schedule: 'default', ...MIGRATING }, 20_000)
    assert.ok(served().includes(1))
    const planned = { object: OBJECT, version: 3, good: 2, passed: [] }
    assert.equal(foreseeMigrationWait(site.status(), planned), undefined)
  })

  it('L50: no advice drops a waiting migration, or waits for a release that builds on it @long', async () => {
    await strand()
    await deploy({ schedule: 'default', ...MIGRATING }, 20_000)
    await deploy({ schedule: 'default' }, 45_000)
    const steps = site.status().fleetProblems!.flatMap(({ remedy }) => remedy!.flatMap((one) => one.steps))
    const advised = new Set(steps.flatMap(({ command }) => command?.argv.slice(1, 3).join(' ') ?? []))
    assert.deepEqual([...advised].sort(), ['abort 3', 'deploy --migrate-without', 'hasten 3', 'retry 2', 'wait 2'])
    const aborting = steps.findIndex(({ command }) => command?.argv[1] === 'abort')
    assert.match(steps[aborting + 1]!.text, /^put "migrateOnce" of version 3 back/)
  })

  it('L50: waits for that host without the flag, until the operator signs it again as advised @long', async () => {
    await strand()
    await deploy({ schedule: 'default', ...MIGRATING }, 45_000)
    assert.deepEqual([served(), site.status().log[2]!.migrateOnce?.state], [[2, 2, 1], 'pending'])
    const waiting = site.status().fleetProblems!.find(({ kind }) => kind === 'migration-waits')!
    const { steps } = waiting.remedy!.find(({ action }) => action === 'replace')!
    for (const { command } of steps) await commands.run(...command!.argv.slice(1))
    site.wait(130_000)
    assert.deepEqual([served(), site.status().log[3]!.migrateOnce?.state], [[4, 4, 4], 'succeeded'])
  })
})
