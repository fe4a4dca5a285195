/**
 * Decides what `deploy` prints. A success takes a few lines: what is released, what was checked, what was not, and the result.
 * Each step hands its result to this report, which keeps the details for `--verbose`.
 *
 * A success of one service fits into ten lines, unless its warnings need more. Each warning and each note has its own line.
 */

import { Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { formatCommand, formatRemedy, upstart, usualOptions } from '../../../src/remedy.ts'
import { hasIndependentHosts } from '../../../src/upgrade/application/independent-hosts.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { describeRoutine } from '../../authoring/pack/checks/interfaces.ts'
import { countdown } from '../../peer/process-protocol/deadlines.ts'
import { describeEarlyExits } from '../../peer/status/applications/early-exits.ts'
import { describeForcedStops } from '../../peer/status/applications/forced-stops.ts'
import { describeEvictions } from '../../peer/status/applications/kept-copies.ts'
import { listRehearsals } from '../../peer/status/report/rehearsal-status.ts'
import type { Forecast, PeerStatus, Status } from '../../peer/status/report/status.ts'
import type { Review, WaitResult } from '../../peer/status/rollout/outcome.ts'
import type { Obstacle } from '../../peer/status/rollout/peer-obstacles.ts'
import { type CheckedUpgrade, describePacked } from '../authoring/pack.ts'
import { type Answer, EXIT_CODES, noteLines, withNotes } from '../command-output.ts'
import { askEach, dialAddresses } from '../connection.ts'
import { describeDashboard } from '../fleet/dashboard-address.ts'
import { describeSomeListeners, listServiceUrls, type OpenListener } from '../fleet/service-urls.ts'
import type { Steps } from '../fleet/steps.ts'
import { acceptsFollowers, describeFollowers, type WaitOptions, wait, withoutOffline } from '../monitoring/wait.ts'
import { listDataWaits, listRunWaits } from '../monitoring/wait-progress.ts'
import { readRoot } from '../options.ts'
import { openPeerProgress, type PeerProgress } from '../peer-progress.ts'
import { remedyLines } from '../remedy-text.ts'
import { forecastDeployment } from '../rollout/obstacles.ts'
import { describeMissingRollbacks, describeServers, describeUncheckedReplacement } from '../rollout/server-summary.ts'
import { describeHalt } from './deploy-halt.ts'
import type { PlanInput } from './deploy-plan.ts'
import {
  type Evidence,
  formatEvidence,
  summarizeChecks,
  summarizeForecast,
  summarizeRollout
} from './deploy-summary.ts'
import { adviseOnListeners, hostKindOf, type ListenerAdvice, listNewServices } from './missing-listeners.ts'
import { warnOfMissingSandbox } from './missing-sandbox.ts'
import { describeRehearsals, noteUncalledCode, warnOfMissingGuards, warnOfMissingSpace } from './rehearsal-verdict.ts'
import { summarizeSmokeTest } from './smoke-summary.ts'
import { TrafficWatch } from './traffic-watch.ts'
import { summarizeWeakCheck } from './weak-check.ts'

const POLL_MS = 1_000
/** A pipe gets no line for a shorter activity of a peer, because it is chance whether a poll sees one. */
const LASTING_MS = 20_000
const MAX_LINES = 10
/** The lines that name the fleet, the release and the result. */
const FIXED_LINES = 3

type Waiting = Omit<WaitOptions, 'interval'>
type ReportedSteps = Steps<Steps['options'] & { dryRun?: boolean; acceptAbsent?: boolean }>

export class DeployReport {
  readonly #steps: ReportedSteps
  readonly #definition: UpgradeDefinition
  /** The status from before the deployment. */
  readonly #before: Status
  /** What this command has checked. There is nothing if the fleet already had the version. */
  readonly #evidence: Evidence[] = []
  /** The versions that precede a release from a service file. */
  readonly #earlier: readonly Manifest[] | undefined
  #watch: TrafficWatch | undefined
  /** What follows the result of a success. */
  readonly #closing: ListenerAdvice = { notes: [], next: [] }
  /** The warnings and notes of the present step. */
  readonly #remarks: string[] = []
  #remarkLines = 0
  /** The waits for tasks, open databases and migrating hosts that have been printed. */
  readonly #toldWaits = new Set<string>()
  /** The display of the roll-out. All waits share it, so that a pipe gets no line twice. */
  #progress: PeerProgress | undefined
  /** This is decided from the status that ends the wait, because a host may return just afterwards. */
  #acceptsFollowers = false
  #hasToldMigrationWait = false

  constructor(steps: ReportedSteps, definition: UpgradeDefinition, before: Status, earlier?: readonly Manifest[]) {
    this.#steps = steps
    this.#definition = definition
    this.#before = before
    this.#earlier = earlier
  }

  /** Says what is being released, and warns of what the operator may want to correct first. */
  begin(source: string, notes: readonly string[] = []): void {
    const definition = this.#definition
    const status = this.#before
    const isDryRun = this.#steps.options.dryRun === true
    const names = definition.classes.map(({ to }) => to).join(', ')
    this.#steps.say(`${isDryRun ? 'checking' : 'deploying'} ${names}, version ${definition.version}, from ${source}`)
    // The plan of a dry run says this itself.
    if (!isDryRun) this.#warn(describeMissingRollbacks(definition, status))
    if (definition.replaces.length > 0) this.#warn(describeUncheckedReplacement(status, definition.classes))
    this.#warn(warnOfMissingSpace(definition, status))
    this.#warn(warnOfMissingSandbox(definition, status))
    this.note(...notes)
    this.endStep()
  }

  note(...notes: string[]): void {
    this.#remarks.push(...noteLines(notes))
  }

  /** Prints the remarks of a step. */
  endStep(): void {
    this.interject(this.#remarks.splice(0))
  }

  /** Prints lines at once, even during the wait for the roll-out. */
  interject(lines: readonly string[]): void {
    if (lines.length > 0) this.#progress?.erase()
    this.#remarkLines += lines.length
    for (const line of lines) this.#steps.say(this.#steps.fit(line))
  }

  closeWith({ notes, next }: ListenerAdvice): void {
    this.#closing.notes.push(...notes)
    this.#closing.next.push(...next)
  }

  resending(version: number): void {
    this.#steps.say(describeResending(version, this.#steps.options.dryRun === true))
  }

  /** Says that the version in the fleet was built from these sources. */
  alreadyInjected(source: string): void {
    this.#steps.say(`the fleet already has version ${this.#definition.version}, with the code of ${source}`)
  }

  packed(packed: CheckedUpgrade): void {
    const { manifest, warnings, rollback, lack } = packed
    const { version, classes } = manifest
    this.#evidence.push(summarizeChecks(packed))
    if (this.#steps.options.verbose === true) this.#steps.say(describePacked(packed).text)
    else this.#warn(warnings.filter((one) => !classes.flatMap((each) => describeRoutine(each, version)).includes(one)))
    const why = lack === undefined || warnings.some((one) => one.includes(lack)) ? '' : `: ${lack}`
    if (!rollback && classes.some(({ from }) => from !== null))
      this.#warn([`version ${version} has no rollback, so "upstart undo" will be refused${why}`])
    this.#warn(warnOfMissingGuards(this.#definition, manifest))
    this.endStep()
  }

  injected(sent: Answer, obstacles: readonly Obstacle[]): void {
    this.#steps.detail(sent.text)
    for (const { kind, text, remedy } of obstacles)
      if (kind === 'migration-waits') this.warnOfMigrationWait({ text, remedy })
      else this.#warn([`${text}; ${formatRemedy(remedy)}`])
  }

  /** Prints the warning and its steps, unless this command has already done so. */
  warnOfMigrationWait({ text, remedy }: Pick<Obstacle, 'text' | 'remedy'>): void {
    if (this.#hasToldMigrationWait) return
    this.#hasToldMigrationWait = true
    this.interject([`warning: ${text}`])
    const columns = this.#steps.terminal.columns?.() || Number.POSITIVE_INFINITY
    this.#steps.say(remedyLines(usualOptions(remedy), columns, '  fix: ').join('\n'))
  }

  /** Waits until the peers run the version that is deployed, and then until the last of them has shown that it works. */
  async waitAndWatch(manifest: Manifest, given: Waiting): Promise<Answer<WaitResult>> {
    this.#watch ??= new TrafficWatch(manifest, this.#before)
    const watch = this.#watch
    const { version } = manifest
    const timeLeft = countdown(given.for)
    let latest = this.#before
    const observe: Review = (forecast, status) => {
      latest = status
      watch.observe(status)
      return forecast
    }
    let waited = await this.wait(version, given, observe)
    for (const watched of watch.listWatched(latest)) {
      if (waited.json.outcome !== 'done') break
      const review: Review = (forecast, status, isLast) => {
        observe(forecast, status, isLast)
        return forecast.outcome === 'done' ? watch.review(status, watched, forecast, isLast) : forecast
      }
      const peer = [...(await this.#findAddresses(watched.peer)), ...(given.peer ?? [])]
      waited = await this.wait(version, { ...given, peer, for: Math.max(0, Math.ceil(timeLeft())) }, review)
    }
    if (waited.json.outcome !== 'waits for you') return waited
    return { ...waited, json: { ...waited.json, halt: waited.json.halt ?? watch.findHalt(latest) ?? null } }
  }

  /** A peer has fresher counts of its own calls than others have. Returns no address if it cannot be reached from here. */
  async #findAddresses(peer: PeerStatus): Promise<string[]> {
    const { connect, options } = this.#steps
    if (peer.self) return []
    const responses = await askEach(connect, await readRoot(options.root), [peer], (one) => one.status())
    return responses.length === 0 ? [] : dialAddresses(peer)
  }

  /** Waits for the outcome of a version. Without `--verbose`, a terminal erases the progress afterwards. */
  async wait(version: number, given: Waiting, review?: Review): Promise<Answer<WaitResult>> {
    const { connect, terminal, options } = this.#steps
    const waiting = [
      connect,
      String(version),
      { ...given, interval: POLL_MS, followsChanges: true, json: false },
      terminal
    ] as const
    const isBrief = options.verbose !== true
    const hasScreen = terminal.screen?.() !== undefined
    const isShown = hasScreen || terminal.isPiped?.() === true
    if (isBrief && isShown) this.#progress ??= await openPeerProgress(terminal, LASTING_MS)
    const progress = this.#progress
    const interrupt = (): void => {
      if (options.undoOnFailure === true) this.#steps.say('warning: the version is no longer rolled back if it fails')
      this.#steps.say(`interrupted: ${describeAccepted(version)}`)
      process.kill(process.pid, 'SIGINT')
    }
    this.endStep()
    terminal.progress?.('')
    process.once('SIGINT', interrupt)
    const reviewReachable: Review = (forecast, status, isLast) => {
      if (isBrief && !hasScreen) this.#tellWaits(status, version, forecast)
      this.#acceptsFollowers = acceptsFollowers(forecast, status, options.acceptAbsent)
      const revised = withoutOffline(forecast)
      return review?.(revised, status, isLast) ?? revised
    }
    try {
      return await wait(...waiting, isBrief ? (frame) => progress?.show(frame) : undefined, reviewReachable)
    } finally {
      process.off('SIGINT', interrupt)
      progress?.erase()
    }
  }

  /** Such a wait may last for hours, and the log of a CI job would show no reason for it. */
  #tellWaits(status: Status, version: number, forecast: Forecast): void {
    const waits = [...listDataWaits(status, version), ...listRunWaits(status, forecast)]
    const fresh = waits.filter((line) => !this.#toldWaits.has(line))
    for (const line of fresh) this.#toldWaits.add(line)
    this.interject(fresh)
  }

  describeChecks(): string[] {
    return formatEvidence(this.#evidence, Number.POSITIVE_INFINITY).map((line) => this.#steps.fit(line))
  }

  /** Works out what the peers would do with the last version of `chain`, and forecasts its roll-out. */
  async plan({ hash, manifest, rollback }: CheckedUpgrade, files: Pick<PlanInput, 'chain' | 'rivals' | 'unpack'>) {
    const steps = this.#steps
    const status = this.#before
    const { describePlan, planDeployment } = await import('./deploy-plan.ts')
    const services = await planDeployment({ ...files, status, hasRollback: rollback })
    const preceding = status.fork.length > 0 ? [] : files.chain.slice(status.log.length, -1)
    const forecast = await steps.connected(steps.options.peer, (connection) =>
      forecastDeployment(connection, status, { hash, content: manifest }, preceding)
    )
    const lines = [
      ...services.map(describePlan),
      ...this.describeChecks(),
      steps.fit(`forecast: ${summarizeForecast(forecast, status, manifest.classes.every(hasIndependentHosts))}`),
      ...remedyLines(usualOptions(forecast.remedy), steps.terminal.columns?.() || Number.POSITIVE_INFINITY, '  fix: ')
    ]
    return { lines, services, forecast }
  }

  /** Replaces the text of an outcome with the report, and adds what the peers have rehearsed to its JSON. */
  async conclude(outcome: Answer, waited: WaitResult, manifest: Manifest): Promise<Answer> {
    const steps = this.#steps
    const { version } = manifest
    const status = await steps.statusAt(steps.options.peer ?? [])
    // The version has been deployed, so a peer that stops responding now must not make the command fail.
    if (status instanceof Refusal) {
      const known = waited.outcome === 'done' ? this.#withFollowers(outcome, waited, this.#before) : outcome
      return withNotes(known, [`the rehearsals and the listeners were not checked: ${status.problem}`])
    }
    for (const line of describeRehearsals(status, version)) steps.detail(line)
    const rehearsals = listRehearsals(status, version).map(({ peer: { peer, name }, object, result }) => {
      return { peer, name, object, ...result }
    })
    const warnings = status.alarms
      .filter(({ name, at }) => name === 'HookTrialFailed' && !this.#before.alarms.some((one) => one.at === at))
      .map(({ text }) => text)
    const objects = status.log.find((one) => one.version === version)?.classes.map(({ object }) => object) ?? []
    warnings.push(...objects.flatMap((object) => describeForcedStops(this.#before, status, object)))
    warnings.push(...objects.flatMap((object) => describeEarlyExits(status, object)))
    warnings.push(...describeEvictions(status))
    this.#warn(warnings)
    const answer = { ...outcome, json: { ...outcome.json, rehearsals, ...(warnings.length > 0 && { warnings }) } }
    if (waited.outcome === 'done') return await this.#succeed(answer, waited, manifest, status)
    this.endStep()
    const problems = status.fleetProblems.filter(({ key }) => waited.forecast.keys.includes(key))
    if (this.#hasToldMigrationWait && problems.some(({ kind }) => kind === 'migration-waits'))
      return {
        ...answer,
        text: `${waited.outcome}: the fleet has accepted version ${version}, which waits as the warning above says`
      }
    if (waited.outcome === 'time is over')
      return { ...answer, text: `${steps.fit(answer.text)}\n${describeAccepted(version)}` }
    return { ...answer, text: await describeHalt(steps, status, waited) }
  }

  /** A practice fleet gets the listeners that it lacks. Any other fleet gets the advice on how to open them, or a new service's URLs. */
  async #provideListeners(manifest: Manifest, status: Status): Promise<{ listeners: OpenListener[]; lines: string[] }> {
    const hosts = hostKindOf(this.#steps)
    if (hosts !== 'practice') {
      this.closeWith(adviseOnListeners(manifest, status, hosts, this.#earlier))
      const listeners = listServiceUrls(
        status,
        this.#steps.context?.hosts ?? [],
        listNewServices(manifest, this.#before)
      )
      return { listeners, lines: joinLines(describeSomeListeners(listeners)) }
    }
    const { reachServices } = await import('../practice/practice-listeners.ts')
    const { listeners, lines, notes } = await reachServices(this.#steps, manifest, status, this.#earlier)
    this.note(...notes)
    return { listeners, lines: joinLines(lines) }
  }

  async #succeed(answer: Answer, waited: WaitResult, manifest: Manifest, status: Status): Promise<Answer> {
    const steps = this.#steps
    const { listeners, lines: urls } = await this.#provideListeners(manifest, status)
    const { notes, next } = this.#closing
    const isPractice = hostKindOf(steps) === 'practice'
    const isCovered = notes.length + urls.length > 0
    const aboutListeners = status.fleetProblems.filter(({ kind }) => kind === 'no-listener' && isCovered)
    const { following = [] } = waited.forecast
    const others = waited.otherConcerns
      .filter(({ keys }) => !aboutListeners.some(({ key }) => keys.includes(key)))
      .filter(({ kind, peers }) => kind !== 'peer' || !peers.every((peer) => following.includes(peer)))
    const remarks = [
      ...(others.length === 0 ? [] : [`"upstart status" lists ${formatCount(others.length, 'other problem')}`]),
      ...status.unobserved.map(({ text }) => text),
      ...noteUncalledCode(status, manifest.version),
      ...describeServers(manifest)
    ]
    const urgent = [...this.#remarks.splice(0), ...noteLines(remarks)]
    const canaries = status.canaries.filter(
      ({ object, peers }) => !peers.every((peer) => this.#watch?.covers(object, peer))
    )
    const rollout = summarizeRollout({ ...status, canaries }, this.#definition)
    const weakCheck = summarizeWeakCheck(this.#before, status, manifest.version)
    const smokeTest = summarizeSmokeTest(status, this.#definition)
    const watched = this.#watch?.summarize(status) ?? []
    const evidence = [...this.#evidence, smokeTest, rollout, weakCheck, ...watched, { urgent }]
    const room = MAX_LINES - FIXED_LINES - this.#remarkLines - urls.length - notes.length - next.length
    const limit = steps.options.verbose === true ? Number.POSITIVE_INFINITY : room
    const lines = formatEvidence(evidence, limit)
    // The address is the same after every release, so it gives way to whatever concerns this one.
    const dashboard = lines.length < limit ? describeDashboard(status, steps.context?.hosts ?? [], isPractice) : []
    const text = [...lines, ...urls, ...dashboard, waited.forecast.text].join('\n')
    const json = { ...answer.json, next, ...(listeners.length > 0 && { listeners }) }
    const noted = withNotes(this.#withFollowers({ ...answer, json, text, next }, waited, status), notes)
    return { ...noted, text: steps.fit(noted.text) }
  }

  /** A roll-out that offline hosts have yet to follow is not done. */
  #withFollowers(answer: Answer, { forecast }: WaitResult, status: Status): Answer {
    const followers = describeFollowers(forecast, status)
    if (followers === undefined) return answer
    const code = EXIT_CODES[this.#acceptsFollowers ? 'done' : 'time is over']
    return { ...answer, json: { ...answer.json, ...followers }, code }
  }

  #warn(warnings: readonly string[]): void {
    this.#remarks.push(...warnings.map((one) => `warning: ${one}`))
  }
}

const joinLines = (lines: readonly string[]): string[] => (lines.length === 0 ? [] : [lines.join('; ')])

export const describeResending = (version: number, isDryRun: boolean): string =>
  `no reachable peer has the code of version ${version}, so it ${isDryRun ? 'would be' : 'is'} sent again`

const describeAccepted = (version: number): string =>
  `the fleet has accepted version ${version}, and its roll-out is not stopped\nnext: ${formatCommand(upstart`wait ${version}`)}`
