/**
 * Ends an episode. The hosts that still exist are switched on, and the operator follows only the remedies in the status until every
 * host serves the newest release and no problem is left. One more release then has to reach all hosts.
 */
import type { DescribedProblem } from '../../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { indexOfPeer, objectOfClass } from '../../../../sim/names.ts'
import type { ApplicationEpisode } from '../../../../sim/swarm/application-episode.ts'
import type { RemedyOption } from '../../../../src/remedy.ts'
import { isUsefulInSimulator, PASSIVE, RemedyChooser } from '../remedy-chooser.ts'
import { OBJECT, SIDE_OBJECT, WINDOW_EVERY_MINUTES } from './chronicle.ts'
import type { ApplicationCommands } from './commands.ts'
import { followRemedy } from './correction-law.ts'
import { REST_MS } from './rest-laws.ts'
import type { ApplicationSite } from './site.ts'

/** The operator looks at the hosts at this interval, and reads the status if nothing has moved since the last look. */
const POLL_MS = 37_000
const STUCK_MS = (WINDOW_EVERY_MINUTES + 5) * 60_000
/** A fleet that keeps moving without getting anywhere is stuck too. */
const MAX_POLLS = 300
const MAX_REMEDIES = 20
/** The other schedules would only make the recovery longer, or name a canary that may be lost. */
const KEPT_SCHEDULES: ReadonlySet<string> = new Set(['manual', 'gradual', 'immediate'])

export class Recovery {
  readonly #site: ApplicationSite
  readonly #commands: ApplicationCommands
  readonly #chooser = new RemedyChooser()
  #followed = 0

  constructor(site: ApplicationSite, commands: ApplicationCommands) {
    this.#site = site
    this.#commands = commands
  }

  async play({ endsWhenHealthy }: ApplicationEpisode): Promise<void> {
    const site = this.#site
    const commands = this.#commands
    site.note('THE FAULTS STOP')
    site.quietUntilMs = 0
    site.troubles.end()
    site.switchOn(site.hosts)
    site.wait(this.#findAilment() === undefined ? POLL_MS : REST_MS + POLL_MS)
    commands.releases.resend()
    const { schedule, migrateOnce, smokeTestMs, hasDatabase } = commands.plan
    commands.plan = {
      smokeTestMs,
      hasDatabase,
      schedule: KEPT_SCHEDULES.has(schedule) ? schedule : 'default',
      migrateOnce: migrateOnce && { durationMs: 3000, ending: 'succeeds' }
    }
    if (!(await this.#heal()) || endsWhenHealthy) return
    const before = site.chronicle.releases.length
    await commands.run('deploy')
    if (site.chronicle.releases.length === before) site.journal.report('remedies', 'a healthy fleet refuses a release')
    await this.#heal()
  }

  /** Returns whether the fleet has become healthy. Otherwise a breach has been reported. */
  async #heal(): Promise<boolean> {
    const site = this.#site
    for (let polls = 0; site.journal.breaches.length === 0; polls++) {
      const ailment = this.#findAilment()
      const restMs = site.now - site.activeAtMs
      if (polls >= MAX_POLLS || restMs >= STUCK_MS) this.#reportFailure(site.status(), ailment)
      else if (ailment === undefined || restMs >= POLL_MS) {
        const problems = site.status().fleetProblems!
        if (ailment === undefined && problems.length === 0) return true
        if (restMs >= POLL_MS) await this.#followOne(problems)
      }
      site.wait(POLL_MS)
    }
    return false
  }

  /** Returns why the fleet is not healthy, according to its hosts. A host that never left the code of a rollback is healthy. */
  #findAilment(): string | undefined {
    const { fleet, hosts, chronicle } = this.#site
    const codeOf = (version: number): number => chronicle.get(version)?.origin ?? version
    for (const object of [OBJECT, SIDE_OBJECT]) {
      const newest = fleet.world.entries.findLast(({ manifest }) => objectOfClass(manifest.classes[0]!.to) === object)
      const behind = hosts.find(({ host }) => codeOf(host.servedVersion(object)) !== codeOf(newest?.version ?? 0))
      if (behind !== undefined) return `${behind.id} does not serve version ${newest!.version}`
    }
    return undefined
  }

  async #followOne(problems: readonly DescribedProblem[]): Promise<void> {
    const site = this.#site
    if (this.#followed >= MAX_REMEDIES) return
    // A correction cures almost everything, so an operator who always took the first option would never try the others.
    const shuffled = problems.map((one) => ({ ...one, remedy: site.random.shuffle([...one.remedy!]) }))
    const choice = this.#chooser.choose(
      site.random.shuffle(shuffled),
      (_, option) => isUsefulInSimulator(option) && this.#applies(option)
    )
    if (choice === undefined) return
    this.#followed += 1
    site.journal.meet('remedies: the operator follows a remedy')
    await followRemedy(site, this.#commands, choice.problem, choice.option)
  }

  /** Every host that exists is running, so there is nothing to do by hand, and only a lost host is removed. */
  #applies({ steps }: RemedyOption): boolean {
    return steps.some(({ command }) => {
      if (command === null) return false
      const [program, name = '', peer = ''] = command.argv
      if (name === 'leave') return this.#site.fleet.machines[indexOfPeer(peer)]!.departed
      if (program !== 'upstart' || name === 'doctor') return false
      return !PASSIVE.has(name)
    })
  }

  #reportFailure({ fleetProblems: problems = [], peers }: Status, ailment: string | undefined): void {
    const { journal } = this.#site
    for (const { peer, objects } of peers) {
      const { version, phase, target, reason } = objects[OBJECT] ?? {}
      journal.note(`status: ${peer} is ${phase} at version ${version}, with the target ${target}: ${reason}`)
    }
    for (const { text, fix } of problems) journal.note(`status: ${text}; fix: ${fix}`)
    const kinds = [...new Set(problems.map(({ kind }) => kind))].sort().join(', ')
    const finding = problems.length === 0 ? 'the status reports no problem' : `they do not end [${kinds}]`
    journal.report('remedies', `${finding}, and ${ailment ?? 'all hosts serve'}`, finding)
  }
}
