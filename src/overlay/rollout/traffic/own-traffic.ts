/**
 * Keeps the traffic history of one object, stores it, and decides when the peer publishes it (SPEC S52). Every publication
 * is sent to all peers, so a report is replaced only for one of these reasons:
 *
 * - The number of calls served has reached its next step, which happens a bounded number of times for each version.
 * - A guard or an operator would judge the object differently.
 * - The request rate, the failure rate, the latency or the latest error has changed.
 *
 * The last two are rate-limited. Steady traffic, or no traffic, causes no publication.
 */

import { conditionsOf, type Slower, type Worse } from '../../../schedule/schedule.ts'
import {
  CALLS_FAIL,
  type CallCounts,
  DEFAULT_SLOWER,
  DEFAULT_WORSE,
  deviation,
  exceedsLimits,
  type Figures,
  failsMore,
  failureRate,
  isMuchSlower,
  isSlower,
  LEAST_BASELINE_CALLS,
  latencyLimitMs,
  MOST_WEIGHT,
  manyFail,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import { shortened } from '../../../waiting-times.ts'
import type { View } from '../../gossip/view.ts'
import { changedFields } from '../../protocol/annex.ts'
import { WINDOW_MS } from '../../protocol/call-sample.ts'
import type { EventOf } from '../../protocol/events.ts'
import { failsMostRequests, showWorking } from '../../protocol/host-evidence.ts'
import { type ObjectState, targetOf } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { showsCleared } from '../../protocol/release-facts.ts'
import { TRAFFIC_KEYS } from '../../protocol/snapshot.ts'
import { type Baseline, isWitness, type RouteFindings, type TrafficReport } from '../../protocol/traffic-report.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import type { MigrationRuns } from '../applications/migration-runs.ts'
import type { ReleaseLedger } from '../applications/release-ledger.ts'
import type { HaltReports } from '../standing/halt-reports.ts'
import { addFailures, markAbandoned } from './abandoned-requests.ts'
import { type AlarmWindow, ageAlarm, beginAlarm, findLastingTime, LASTING, markBrief } from './brief-failures.ts'
import { addResponses, describeJump } from './client-errors.ts'
import { expireRoutes, findOpenRoute, hadWorked } from './failed-routes.ts'
import { ForgottenRoute } from './forgotten-route.ts'
import {
  awaitsOnlyRoutes,
  dismissFailures,
  dismissRoutes,
  excuseRoutes,
  followRoutes,
  isDeserted,
  showsFailures
} from './incident.ts'
import { askOlderHosts, listUncheckedWords, tellCanaries, toFindings } from './route-findings.ts'
import { maskRoute, RouteIds, revealsMore } from './route-names.ts'
import { addWords, countRoutes, inheritRoutes, NO_ROUTES } from './route-table.ts'
import { countKnownFailures, isUnsettled, type RouteCircumstances, reviewRoutes } from './route-watch.ts'
import {
  addOldCodeWindow,
  addWindow,
  emptyHistory,
  figuresIn,
  nextBaseline,
  roundRate,
  type TrafficHistory
} from './traffic-history.ts'

const MINUTE_MS = 60_000
const NEVER = Number.POSITIVE_INFINITY
/** A history that has had calls is stored at least this often, so a restart loses at most this much of the history. */
const STORE_MS = 15 * MINUTE_MS
/**
 * A peer publishes a report each time the number of calls served reaches one of these values. A canary also publishes whenever
 * the number doubles, up to the last value.
 */
const STEPS = [1, 16, 128, 1024, 8192]
/** The factor by which the number of calls grows between two publications while other peers wait for a minimum number of calls. */
const AWAITED_GROWTH = 1.25
/** A rate or a latency is published again when it has changed by this factor. */
const MOVED = 1.5
/** An alarm is withdrawn when its cause has been absent for this long. */
const CALM_MS = 30_000
/**
 * A peer that has not upgraded yet keeps its alarms for longer. Otherwise the canary would appear to be the last peer to
 * recover from a shared outage, and would be blamed for it.
 */
const CALM_BEHIND_MS = 2 * MINUTE_MS
/** These replace the two times above once the failed routes have been seen to work again. */
const RECOVERED_MS = 20_000
const RECOVERED_BEHIND_MS = 30_000
/** A changed error is published at most this often, because each error may have a text of its own. */
const CAUSE_MS = 30_000
/** Routes that have just failed are reviewed at this interval. */
const ROUTE_REVIEW_MS = 1_000
const NO_WORDS: readonly string[] = []

/** Allows a burst of publications, and then one in each interval. */
class Budget {
  readonly #burstMs: number
  readonly #intervalMs: number
  #refilledAt = Number.NEGATIVE_INFINITY

  constructor(burst: number, intervalMs: number) {
    this.#burstMs = (burst - 1) * intervalMs
    this.#intervalMs = intervalMs
  }
  get availableAt(): number {
    return this.#refilledAt - this.#burstMs
  }
  spend(now: number): void {
    this.#refilledAt = Math.max(this.#refilledAt, now) + this.#intervalMs
  }
}

/** The request rate over the last seven windows, which is half a minute for an object with steady traffic. */
class RequestRate {
  #windows: { at: number; calls: number }[] = []

  /** Adds a window, and returns the duration that it represents. */
  add(calls: number, now: number): number {
    const gapMs = now - (this.#windows.at(-1)?.at ?? Number.NEGATIVE_INFINITY)
    // A burst after an idle period says nothing about the rate during that period, so the measurement starts afresh. Isolated
    // calls do not restart it, because they reflect the real rate of a quiet service.
    const isFresh = gapMs > STORE_MS || (now >= this.idleAt && calls > 2)
    this.#windows = [...(isFresh ? [] : this.#windows.slice(-6)), { at: now, calls }]
    return isFresh ? WINDOW_MS : Math.max(1, gapMs)
  }

  /** The object counts as idle once ten calls are overdue. */
  get idleAt(): number {
    const last = this.#windows.at(-1)
    return last === undefined ? 0 : last.at + Math.max(6 * WINDOW_MS, Math.ceil(10_000 / this.#perSecond))
  }

  at(now: number): number {
    return now >= this.idleAt ? 0 : roundRate(this.#perSecond)
  }

  get #perSecond(): number {
    const [first, ...later] = this.#windows
    if (later.length === 0) return (1000 * first!.calls) / WINDOW_MS
    const calls = later.reduce((sum, one) => sum + one.calls, 0)
    return (1000 * calls) / Math.max(WINDOW_MS, later.at(-1)!.at - first!.at)
  }
}

/** The requirements that the schedule of the running version places on its calls. */
interface Demands {
  readonly worse: Worse | undefined
  readonly slower: Slower | undefined
  readonly minimumCalls: number
  readonly soakMs: number
}

export interface TrafficOwner {
  readonly state: ObjectState
  readonly host: {
    readonly releases: {
      readonly halts: Pick<HaltReports, 'findOwnTraffic'> | undefined
      readonly releaseMemory?: { readonly ledger: Pick<ReleaseLedger, 'horizonOf'> } | undefined
      isTakenBack(object: string, entry: string): boolean
    }
  }
}

export class ObjectTraffic {
  readonly #owner: TrafficOwner
  readonly #context: PeerContext
  readonly #view: Pick<View, 'judged' | 'annexes'>
  readonly #runs: Pick<MigrationRuns, 'ledger' | 'suspects'> | undefined
  readonly #withdrawals = new Budget(8, 5 * MINUTE_MS)
  readonly #moves = new Budget(6, 10 * MINUTE_MS)
  #rate = new RequestRate()
  #history: TrafficHistory
  #stored = { served: 0, at: 0 }
  #published: TrafficReport | undefined
  /** The time at which the figures stopped justifying the published alarms, and whether one of those alarms halts the rollout. */
  #calm: { since: number; isLifting: boolean } | undefined
  /** The time of the next check of the figures. Only a new window, a commit or the passage of time can change them. */
  #dueAt = 0
  #countsFrom = 0
  #publishedAt = 0
  /** It is created on demand, because most objects never fail. */
  #causes: Budget | undefined
  #routeLists: Budget | undefined
  #routeFindings: RouteFindings | undefined
  #forgotten: ForgottenRoute | undefined
  #uncheckedWords = NO_WORDS
  /** The history and the circumstances of the last review of the routes, and the time until which its result holds. */
  #review: { history: TrafficHistory; outline: string; until: number } | undefined

  /** @param stored the history that an earlier process stored, which may be for another version */
  constructor(
    owner: TrafficOwner,
    context: PeerContext,
    view: Pick<View, 'judged' | 'annexes'>,
    stored?: TrafficHistory,
    runs?: Pick<MigrationRuns, 'ledger' | 'suspects'>
  ) {
    this.#runs = runs
    this.#owner = owner
    this.#context = context
    this.#view = view
    const entry = owner.state.current?.entry ?? ''
    this.#history = stored?.entry === entry ? stored : emptyHistory(entry)
    this.#stored = { served: this.#history.served, at: context.time }
    const table = this.#history.routeTable
    this.#routeFindings = table && toFindings(table, this.#ids, this.#areRoutesSoleCause)
  }

  get #ids(): RouteIds {
    return new RouteIds((text) => this.#context.hash53(text))
  }

  /** The words of failing routes that the driver should look up in the code, and report with `route-words`. */
  get uncheckedWords(): readonly string[] {
    return this.#uncheckedWords
  }

  onRouteWords({ words }: EventOf<'route-words'>): void {
    this.#history = { ...this.#history, routeTable: addWords(this.#history.routeTable ?? NO_ROUTES, words) }
    this.#dueAt = 0
  }

  get #baseline(): Baseline | undefined {
    return this.#owner.state.baseline ?? undefined
  }

  get #demands(): Demands {
    const { current, object } = this.#owner.state
    const found = current === null ? undefined : this.#context.log.schemaOf(current.entry).at(object, current.version)
    const { when = { kind: 'never' }, constraints = [] } = decodeVersion(found?.upgrade)?.schedule ?? {}
    const guards = constraints.filter((one) => one.kind === 'guard')
    const minimums = [...conditionsOf(when)].map((one) => ('minimumCalls' in one ? (one.minimumCalls ?? 0) : 0))
    const soaks = [...conditionsOf(when)].map((one) =>
      'soakMs' in one ? one.soakMs : 'everyMs' in one ? one.everyMs : 0
    )
    return {
      worse: guards.find((one) => one.worse !== undefined)?.worse,
      slower: guards.find((one) => one.slower !== undefined)?.slower,
      minimumCalls: Math.max(...minimums),
      soakMs: Math.max(...soaks)
    }
  }

  onMeasured(event: EventOf<'measured'>, now: number): void {
    const measured = this.#withoutWaived(event)
    const { calls, probes = 0, durations = [] } = measured
    if (calls === 0 || now < this.#countsFrom) return
    const ms = this.#rate.add(calls, now)
    const { failed, fault } = this.#countClientErrors(measured, ms)
    const { object, current } = this.#owner.state
    const isOldCode = this.#runs !== undefined && this.#runs.ledger.findNewestBegun(object) > current!.version
    this.#history = (isOldCode ? addOldCodeWindow : addWindow)(this.#history, { calls, failed, durations }, ms, fault)
    // The failures of old code may be due to the migration of a later release.
    this.#countRequests(event, isOldCode ? 0 : failed)
    if (failed > 0) {
      const failureKinds = addFailures(this.#history.failureKinds, { ...measured, failed })
      this.#history = { ...this.#history, failureKinds }
    }
    this.#followRoutes(measured, ms)
    if (isOldCode) {
      const before = { calls: this.#history.oldCode!.last, table: this.#history.routeTable ?? NO_ROUTES }
      this.#runs!.suspects.onMeasured(current!.version, { ...measured, failed }, before, now)
    }
    this.#countRoutes(event)
    const { routes = measured.responses && [] } = measured
    if (routes !== undefined) this.#followAlarm({ calls, failed, routes, ms }, now)
    if (isOldCode) this.#publishOldCode(now)
    if (probes > 0) this.#history = { ...this.#history, probes: (this.#history.probes ?? 0) + probes }
    this.#dueAt = now
    const { served } = this.#history
    const hasDoubled = this.#stored.served < MOST_WEIGHT && served >= 2 * this.#stored.served
    if (hasDoubled || now - this.#stored.at >= STORE_MS) this.#store(now)
  }

  /** Counts the requests that show whether the version works, until they have shown it. Health checks and 4xx responses are ignored. */
  #countRequests(window: EventOf<'measured'>, failures: number): void {
    if (this.hasServedRequests) return
    const { requests } = this.#history
    const { calls, failed, probes = 0, failedProbes = 0, rejected = 0 } = window
    const successes = Math.max(0, calls - probes - rejected - (failed - failedProbes))
    const counted = Math.max(0, failures - failedProbes)
    const sum = { calls: requests.calls + successes + counted, failed: requests.failed + counted }
    this.#history = { ...this.#history, requests: sum }
  }

  #followRoutes({ calls, failed, probes = 0, durations = [], routes }: EventOf<'measured'>, ms: number): void {
    if (this.#history.clientErrors?.hasJumped === true) {
      // The routes do not count 4xx responses as failures.
      const { incident: _, ...plain } = this.#history
      this.#history = plain
    } else if (routes !== undefined) {
      const { version } = this.#owner.state.current!
      const hasWitness = this.#listNeighbourReports().some((one) => one.version < version && isWitness(one))
      const window = { calls, failed, probes, hasWitness, durations, routes, ms, at: this.#context.unixTime() }
      const isPublished = this.#published !== undefined && showsFailures(this.#published)
      const known = this.#history.failedRoutes
      if (known !== undefined && !this.#isGuarding)
        this.#history = { ...this.#history, failedRoutes: expireRoutes(known, window.at) }
      this.#history = followRoutes(this.#history, window, this.#baseline, isPublished)
    }
  }

  /** Updates the age of the alarm, which is reset only after the published alarm has been withdrawn. */
  #followAlarm(window: AlarmWindow, now: number): void {
    const { alarmAge: known, routeTable = NO_ROUTES } = this.#history
    const baseline = this.#baseline
    const isPublished = this.#published !== undefined && showsFailures(this.#published)
    if (!isPublished && !showsFailures({ ...figuresIn(this.#history, baseline), baseline })) {
      if (known !== undefined) this.#history = { ...this.#history, alarmAge: undefined }
      return
    }
    const alarmAge =
      known === undefined
        ? beginAlarm(this.hasServedRequests)
        : ageAlarm(known, window, routeTable, { before: baseline, limits: this.#demands.worse })
    this.#history = { ...this.#history, alarmAge }
    if (alarmAge.isLasting) this.#publishLasting(now)
  }

  #publishLasting(now: number): void {
    if (this.#published?.mayPass !== true) return
    this.#persist(now)
    this.#publish(this.#published, true)
  }

  /** Failures that visitors have fled from cannot age with further requests. Returns the time of the next review. */
  #reviewSilence(now: number): number {
    if (this.#published?.mayPass !== true) return NEVER
    const leftMs = findLastingTime(this.#history, this.#baseline) - this.#context.unixTime()
    if (leftMs > 0) return now + leftMs
    this.#history = { ...this.#history, alarmAge: LASTING }
    this.#publishLasting(now)
    return NEVER
  }

  #countRoutes({ routes: window, failed, fault: error }: EventOf<'measured'>): void {
    if (window === undefined) return
    // Only the route of a GraphQL operation can fail although no request has.
    const fault = failed === 0 ? 'the operation returns only errors' : error
    const { host, state } = this.#owner
    const known = this.#history.routeTable ?? NO_ROUTES
    const reported = host.releases.halts?.findOwnTraffic(state.object, state.current!.entry)
    this.#forgotten = reported && (this.#forgotten ?? new ForgottenRoute(this.#ids))
    const table = this.#forgotten?.follow(known, reported!, window, this.#demands.slower) ?? known
    const hasNewer = this.#listNeighbourReports().some(({ version }) => version > state.current!.version)
    const routeTable = countRoutes(table, { routes: window, at: this.#context.unixTime(), fault, hasNewer })
    this.#history = { ...this.#history, routeTable }
  }

  get #isCleared(): boolean {
    const { annex, log } = this.#context
    return showsCleared(annex.releases, log.get(this.#owner.state.current!.entry)!)
  }

  get #isRollingOut(): boolean {
    const { object, current } = this.#owner.state
    return !this.#isCleared || this.#view.judged.hasPeerBefore(object, current!.version)
  }

  /** Removes the failures of waived routes during a roll-out, so that they cannot halt it again through the error rate. */
  #withoutWaived(measured: EventOf<'measured'>): EventOf<'measured'> {
    const { waived } = this.#history.routeTable ?? {}
    const { routes = [], failed } = measured
    if (waived === undefined || !this.#isRollingOut) return measured
    const omitted = routes.filter((one) => one.failed > 0 && this.#ids.covers(waived, one.route))
    const left = omitted.reduce((rest, one) => rest - one.failed, failed)
    return { ...measured, failed: Math.max(0, left), routes: routes.filter((one) => !omitted.includes(one)) }
  }

  /** Whether most requests succeed, and the error rate would be normal without the reported and the waived routes. */
  get #areRoutesSoleCause(): boolean {
    const baseline = this.#baseline
    const { recent } = figuresIn(this.#history, baseline)
    if (baseline === undefined || mostlyFails(recent)) return false
    const failed = Math.max(0, recent.failed - countKnownFailures(this.#history.routeTable!, this.#ids))
    return !failsMore({ calls: recent.calls, failed }, baseline)
  }

  /** Only neighbours count, because the last report of an offline host would excuse a route for good. */
  #listNeighbourReports(): TrafficReport[] {
    const { object } = this.#owner.state
    return this.#context.neighbours.flatMap((peer) => this.#view.annexes.get(peer)?.annex.traffic?.[object] ?? [])
  }

  #readCircumstances(): RouteCircumstances & { hasNewer: boolean } {
    const { log, statements, self } = this.#context
    const { object, current } = this.#owner.state
    const { version, entry } = current!
    const release = log.schemaOf(entry).at(object, version)!
    const reports = this.#listNeighbourReports()
    const mayHalt = decodeVersion(release.upgrade).kind !== 'rollback' && this.#isRollingOut
    return {
      at: this.#context.unixTime(),
      limits: mayHalt ? this.#demands.worse : undefined,
      isCleared: this.#isCleared,
      isFailing: mostlyFails(figuresIn(this.#history, this.#baseline).recent),
      retries: statements.retries(entry, self),
      older: reports.filter((one) => one.version < version).flatMap((one) => one.routeFindings ?? []),
      alike: reports.filter((one) => one.version === version).flatMap((one) => one.routeFindings ?? []),
      newer: reports.filter((one) => one.version > version).flatMap((one) => one.routeFindings ?? []),
      hasNewer: reports.some((one) => one.version > version),
      ids: this.#ids
    }
  }

  /** Reviews the routes if anything has changed, because the table is too large to be read in every step. Returns the time of the next review. */
  #reviewRoutes(now: number): number {
    if (this.#history.routeTable === undefined) return NEVER
    const circumstances = this.#readCircumstances()
    const outline = JSON.stringify({ ...circumstances, at: undefined })
    const last = this.#review
    const isCurrent = last?.history === this.#history && last.outline === outline
    if (isCurrent && now < last.until) return last.until
    this.#followRetries(circumstances.retries, now)
    const routeTable = reviewRoutes(this.#history.routeTable, circumstances)
    this.#history = { ...this.#history, routeTable }
    this.#publishRoutes(circumstances, now)
    this.#uncheckedWords = listUncheckedWords(routeTable, findAwaitedRoute(this.#history))
    const until = isUnsettled(routeTable, circumstances.at) ? now + ROUTE_REVIEW_MS : NEVER
    this.#review = { history: this.#history, outline, until }
    return until
  }

  /** A retry ends an alarm that only waits for routes, because nobody may ever request those again. */
  #followRetries(retries: number, now: number): void {
    const { incident } = this.#history
    if (incident?.state !== 'open' || incident.retries === retries) return
    this.#history = { ...this.#history, incident: { ...incident, retries } }
    if (incident.retries === undefined) return
    this.#history = dismissRoutes(this.#history, this.#baseline)
    this.#persist(now)
    if (this.#history.incident === undefined) this.#publish(this.report(now), true)
  }

  /** Stores and publishes the findings about routes if they have changed. */
  #publishRoutes(circumstances: RouteCircumstances & { hasNewer: boolean }, now: number): void {
    const table = this.#history.routeTable!
    const last = this.#routeFindings
    const isSoleCause = this.#areRoutesSoleCause
    this.#routeLists ??= new Budget(32, MINUTE_MS)
    const mayList = this.#routeLists.availableAt <= now
    const told = mayList && circumstances.hasNewer ? tellCanaries(table, circumstances) : {}
    const asked = mayList ? askOlderHosts(table, circumstances) : {}
    const findings = toFindings(table, circumstances.ids, isSoleCause, { ...told, ...asked })
    this.#routeFindings = findings
    if (outlineRoutes(findings) === outlineRoutes(last)) return
    if (findings?.failingIds ?? findings?.acceptedIds ?? findings?.refusedIds) this.#routeLists.spend(now)
    const isWaived = isSoleCause && findings?.waivedIds?.join() !== last?.waivedIds?.join()
    if (isWaived) this.#history = dismissFailures(this.#history)
    const { routeFindings: _, ...report } = (isWaived ? undefined : this.#published) ?? this.report(now)!
    this.#persist(now)
    this.#publish({ ...report, ...(findings && { routeFindings: findings }) }, true)
  }

  /** Whether an alarm is holding back hosts on older versions. The failed routes then never expire, even if nobody requests them. */
  get #isGuarding(): boolean {
    const { object, current } = this.#owner.state
    return this.#history.incident !== undefined && this.#view.judged.hasPeerBefore(object, current!.version)
  }

  /** Tells the fleet when the calls begin or cease to fail on the schema of a later release. */
  #publishOldCode(now: number): void {
    const { object, current } = this.#owner.state
    const { annex } = this.#context
    const failing = this.#history.oldCode?.failing
    const { [object]: published, ...others } = annex.oldCodeFailures ?? {}
    if ((failing === undefined) === (published === undefined)) return
    const all = failing === undefined ? others : { ...others, [object]: { version: current!.version, ...failing } }
    this.#store(now)
    this.#context.annex = changedFields(annex, { oldCodeFailures: Object.keys(all).length > 0 ? all : undefined })
  }

  /** Returns the failures of a window, which include its 4xx responses if those have jumped with the upgrade. */
  #countClientErrors(measured: EventOf<'measured'>, ms: number): Pick<EventOf<'measured'>, 'failed' | 'fault'> {
    const { calls, failed, probes = 0, rejected, responses } = measured
    if (rejected === undefined) return measured
    const before = this.#baseline?.clientErrors
    const window = { calls: calls - probes, failed: rejected, routes: responses, ms }
    const { clientErrors: known, routeTable } = this.#history
    const clientErrors = addResponses(known, window, before, this.#demands.soakMs, routeTable)
    this.#history = { ...this.#history, clientErrors }
    return clientErrors.hasJumped ? { failed: failed + rejected, fault: describeJump(before!, responses) } : measured
  }

  /** An operator has ordered a restart. */
  onRestart(): void {
    if (this.#isGuarding) return
    this.#history = dismissRoutes(this.#history, this.#baseline)
    this.#dueAt = 0
  }

  /** A server has become ready after its upgrade. The window that is open may still contain the failures of its downtime. */
  onFirstReady(now: number): void {
    this.#countsFrom = now + WINDOW_MS
  }

  /** The baseline of the version that is about to be committed. It is stored in the same write as the commit. */
  nextBaseline(): Baseline | undefined {
    const { current, object, phase } = this.#owner.state
    if (current === null) return undefined
    const isReplaced =
      this.#owner.host.releases.isTakenBack(object, current.entry) || this.#isFirstHost(targetOf(phase))
    return nextBaseline(this.#history, this.#baseline, { version: current.version, isReplaced })
  }

  /** Whether a release names this host to go first (S69). Its old code may be failing, and must not then become the baseline. */
  #isFirstHost(version: number): boolean {
    const { log, self } = this.#context
    const upgrade = log.schema.at(this.#owner.state.object, version)?.upgrade
    return decodeVersion(upgrade)?.firstHosts?.peers.includes(self) === true
  }

  /** Resets the history, because the object now runs another version or none. */
  onVersion(): void {
    const now = this.#context.time
    const { current, object } = this.#owner.state
    const { routeTable: table, entry } = this.#history
    const isFirstHost = this.#isFirstHost(current?.version ?? 0)
    const routeTable =
      current && table && inheritRoutes(table, this.#owner.host.releases.isTakenBack(object, entry), isFirstHost)
    this.#history = { ...emptyHistory(current?.entry ?? ''), ...(routeTable && { routeTable }) }
    this.#routeFindings = this.#forgotten = undefined
    this.#uncheckedWords = NO_WORDS
    this.#rate = new RequestRate()
    this.#calm = undefined
    this.#stored = { served: 0, at: now }
    if (routeTable) this.#persist(now)
    else this.#context.outbox.forget(TRAFFIC_KEYS + object)
    if (this.#context.annex.oldCodeFailures !== undefined) this.#publishOldCode(now)
    this.#publish(this.report(now), false)
  }

  /** Returns the figures as of the last window, or undefined for an object without state. */
  report(now: number): TrafficReport | undefined {
    const { current } = this.#owner.state
    if (current === null) return undefined
    const baseline = this.#baseline
    const { served, probes = 0, incident, requests } = this.#history
    const figures = figuresIn(this.#history, baseline)
    return {
      version: current.version,
      served: served - probes,
      ...(probes === 0 ? {} : { probes }),
      perSecond: this.#rate.at(now),
      ...figures,
      ...(showsFailures({ ...figures, baseline }) && causeIn(this.#history, baseline)),
      ...(figures.recent.failed > 0 && { requests }),
      ...(incident?.state === 'recovered' && { hasRecovered: true }),
      ...(this.#routeFindings && { routeFindings: this.#routeFindings }),
      ...(baseline === undefined ? {} : { baseline })
    }
  }

  /** The number of calls at the current version, without health checks. */
  get served(): number {
    return this.#history.served - (this.#history.probes ?? 0)
  }

  get hasServedRequests(): boolean {
    return showWorking(this.#history.requests)
  }

  /** The figures that other peers know. */
  get published(): TrafficReport | undefined {
    return this.#published
  }

  get callsDuringAlarm(): CallCounts | undefined {
    const { incident, ...plain } = this.#history
    if (incident === undefined && this.#calm === undefined) return undefined
    return pickCounts(figuresIn(plain, undefined).recent)
  }

  /**
   * The call counts in the record, which guards of every release read. Changes to them cause messages, so they are present only
   * if a guard uses them.
   */
  get compared(): ObjectRecord['calls'] {
    const { recent, baseline } = this.#published ?? {}
    if (recent === undefined || baseline === undefined || baseline.calls < LEAST_BASELINE_CALLS) return undefined
    const { worse } = this.#demands
    if (worse === undefined) return undefined
    if (recent.calls < Math.min(worse.calls, DEFAULT_WORSE.calls) && !failsMore(recent, baseline)) return undefined
    return { now: pickCounts(recent), before: pickCounts(baseline) }
  }

  /** A description of the failures if many calls fail, or if more fail than before the upgrade. */
  get failures(): string | undefined {
    const { recent, baseline, fault } = this.#published ?? {}
    if (recent === undefined || fault === undefined) return undefined
    const isBad = manyFail(recent) || (baseline !== undefined && failsMore(recent, baseline))
    return isBad ? CALLS_FAIL + fault : undefined
  }

  /** Publishes the figures if that is due. Returns the time of the next run. */
  tick(now: number): number {
    this.#excuseRoutes(now)
    return Math.min(this.#reviewFigures(now), this.#reviewRoutes(now), this.#reviewSilence(now))
  }

  #excuseRoutes(now: number): void {
    if (this.#history.incident === undefined) return
    const failing = this.#listNeighbourReports().flatMap(({ version, routeFindings }) => {
      const ids = routeFindings?.failingIds
      return ids !== undefined && this.#isEarlierGoodRelease(version) ? ids : []
    })
    if (failing.length === 0) return
    const history = excuseRoutes(this.#history, failing, this.#ids)
    if (history === this.#history) return
    this.#history = history
    this.#dueAt = now
    // After a restart, the older host may no longer confirm that the published route fails there.
    if (this.#published?.route !== undefined) this.#persist(now)
  }

  /** Any other release may share a fault with this one, for example if this one was meant to correct it. */
  #isEarlierGoodRelease(version: number): boolean {
    const { host, state } = this.#owner
    const { annex, log } = this.#context
    const entry = log.at(version)
    if (entry === undefined || version >= state.current!.version) return false
    // The facts of a release are forgotten once three later ones have been cleared.
    const isForgotten = version < (host.releases.releaseMemory?.ledger.horizonOf(state.object) ?? 0)
    return (isForgotten || showsCleared(annex.releases, entry)) && !host.releases.isTakenBack(state.object, entry.hash)
  }

  #reviewFigures(now: number): number {
    if (now < this.#dueAt) return this.#dueAt
    const report = this.report(now)
    const deferredAt = report === undefined ? NEVER : this.#consider(report, now)
    this.#dueAt = Math.min(deferredAt, this.#rate.idleAt > now ? this.#rate.idleAt : NEVER)
    return this.#dueAt
  }

  /** Publishes a report if it is due. Returns the time at which a deferred change can be published. */
  #consider(measured: TrafficReport, now: number): number {
    const last = this.#published
    const demands = this.#demands
    if (last === undefined) {
      this.#publish(
        measured,
        alarmsOf(measured, demands) !== 0 || this.#stepBetween(0, measured.served, demands) === 'awaited'
      )
      return NEVER
    }
    const heldUntil = this.#holdAlarms(last, measured, demands, now)
    const report = heldUntil === undefined ? measured : withAlarmsOf(last, measured)
    const nextAt = heldUntil ?? NEVER
    // A new alarm is never delayed. The rate of alarms is still bounded, because an alarm can recur only after it has been
    // withdrawn.
    if (alarmsOf(report, demands) !== alarmsOf(last, demands)) {
      this.#store(now)
      this.#publish(report, true)
      return nextAt
    }
    // Health checks have their own steps, so that a waiting peer can report how many of them it has not counted.
    const steps = [
      this.#stepBetween(last.served, report.served, demands),
      this.#stepBetween(last.probes ?? 0, report.probes ?? 0, { ...demands, minimumCalls: 0 })
    ]
    const step = steps.includes('awaited') ? 'awaited' : (steps[0] ?? steps[1])
    if (step === undefined) {
      const movedAt = hasMoved(last, report) ? this.#moves.availableAt : NEVER
      const dueAt = Math.min(movedAt, this.#findCauseTime(last, report))
      if (dueAt > now) return Math.min(nextAt, dueAt)
      const budget = movedAt <= now ? this.#moves : this.#causes!
      budget.spend(now)
    }
    this.#publish(report, step === 'awaited')
    return nextAt
  }

  /** Returns the time from which a changed cause may be published. */
  #findCauseTime(last: Cause, next: Cause): number {
    if (CAUSE_FIELDS.every((field) => last[field] === next[field])) return NEVER
    this.#causes ??= new Budget(4, 10 * MINUTE_MS)
    // Publish an unmasked route name without the usual delay, because its words are looked up only just after the alarm.
    const isNamed = last.route !== undefined && next.route !== undefined && revealsMore(next.route, last.route)
    return Math.max(this.#causes.availableAt, isNamed ? 0 : this.#publishedAt + CAUSE_MS)
  }

  /**
   * Delays the withdrawal of alarms, because every waiting peer upgrades if a halt is lifted even briefly. An alarm is
   * withdrawn only after its cause has been absent for a while. A halting alarm also stays while the figures exceed the limits,
   * even if there are too few calls to raise it again. Returns the time until which the published alarms stay, or undefined if
   * no alarm has to stay.
   */
  #holdAlarms(last: TrafficReport, measured: TrafficReport, demands: Demands, now: number): number | undefined {
    const isCalmer = (alarmsOf(last, demands) & ~alarmsOf(measured, demands)) !== 0
    const isLifting = halts(last, demands) && !halts(measured, demands)
    const isInDoubt = isLifting && isAboveLimits(measured, demands)
    if (!isCalmer || isInDoubt) {
      this.#calm = undefined
      return isInDoubt ? NEVER : undefined
    }
    const since = this.#calm === undefined || (isLifting && !this.#calm.isLifting) ? now : this.#calm.since
    this.#calm = { since, isLifting }
    const [idleMs, behindMs] = measured.hasRecovered ? [RECOVERED_MS, RECOVERED_BEHIND_MS] : [CALM_MS, CALM_BEHIND_MS]
    const calmAt = since + shortened(this.#owner.state.phase.name === 'idle' ? idleMs : behindMs)
    if (now >= calmAt && this.#withdrawals.availableAt <= now) {
      this.#withdrawals.spend(now)
      this.#calm = undefined
      return undefined
    }
    return Math.max(calmAt, this.#withdrawals.availableAt)
  }

  /** Whether the number of calls has passed a step. The step is `awaited` if other peers wait for it or an operator is watching it. */
  #stepBetween(from: number, to: number, { minimumCalls }: Demands): 'awaited' | 'plain' | undefined {
    const { self, fleet } = this.#context
    if (to > from && this.#view.judged.isAwaited(self)) {
      if (from < minimumCalls && to >= Math.min(minimumCalls, AWAITED_GROWTH * from)) return 'awaited'
      if (fleet.awaitsEveryChange && from < STEPS.at(-1)! && to >= 2 * from) return 'awaited'
    }
    return STEPS.some((step) => from < step && to >= step) ? 'plain' : undefined
  }

  #store(now: number): void {
    if (this.#history.served !== this.#stored.served) this.#persist(now)
  }

  #persist(now: number): void {
    this.#stored = { served: this.#history.served, at: now }
    this.#context.outbox.persist(TRAFFIC_KEYS + this.#owner.state.object, this.#history)
  }

  #publish(report: TrafficReport | undefined, isUrgent: boolean): void {
    const { failureKinds, alarmAge } = this.#history
    this.#published = report && markBrief(markAbandoned(report, failureKinds), alarmAge)
    this.#publishedAt = this.#context.time
    const { annex, hosted } = this.#context
    const reports = hosted.flatMap(({ state, publishedTraffic: one }): [string, TrafficReport][] =>
      one === undefined || (one.served === 0 && one.probes === undefined && one.baseline === undefined)
        ? []
        : [[state.object, one]]
    )
    this.#context.annex = changedFields(annex, {
      traffic: reports.length === 0 ? undefined : Object.fromEntries(reports),
      ...(annex.countsTraffic === undefined ? {} : { countsTraffic: true }),
      ...(isUrgent ? { trafficRevision: (annex.trafficRevision ?? 0) + 1 } : {})
    })
  }
}

/** Returns a key for detecting changed findings. It omits a broken route's counts and error, which change with each request. */
const outlineRoutes = (findings: RouteFindings | undefined): string =>
  JSON.stringify({ ...findings, broken: findings?.broken && { ...findings.broken, now: undefined, fault: undefined } })

const pickCounts = ({ calls, failed }: Figures) => ({ calls, failed })

/** Returns the fields of an object's state that hold its baseline. */
export const storedBaseline = (baseline: Baseline | undefined): Pick<ObjectState, 'before' | 'baseline'> =>
  baseline === undefined ? { before: null, baseline: null } : { before: pickCounts(baseline), baseline }

const CAUSE_FIELDS = ['fault', 'route', 'hadWorked', 'hadWitness', 'awaitsOnlyRoute'] as const
type Cause = Pick<TrafficReport, (typeof CAUSE_FIELDS)[number]>

const pickCause = ({ fault, route, hadWorked, hadWitness, awaitsOnlyRoute }: Cause): Cause => ({
  ...(fault && { fault }),
  ...(route && { route }),
  ...(hadWorked && { hadWorked }),
  ...(hadWitness && { hadWitness }),
  ...(awaitsOnlyRoute && { awaitsOnlyRoute })
})

const findAwaitedRoute = ({ failedRoutes = [], incident }: TrafficHistory): string | undefined =>
  incident && findOpenRoute(failedRoutes)

function causeIn(history: TrafficHistory, baseline: Baseline | undefined): Cause {
  const { fault, failedRoutes = [], incident, routeTable } = history
  if (incident === undefined) return pickCause({ fault })
  const route = findAwaitedRoute(history)
  const isNormal = awaitsOnlyRoutes(history, baseline) && !isDeserted(history)
  return pickCause({
    fault,
    route: route && maskRoute(route, routeTable?.words),
    hadWorked: hadWorked(failedRoutes) || undefined,
    hadWitness: (incident.hadWitness && isDeserted(history)) || undefined,
    awaitsOnlyRoute: (route !== undefined && isNormal) || undefined
  })
}

/** Whether this report from a single canary would trigger a guard with these limits. */
function halts({ recent, baseline }: TrafficReport, { worse, slower }: Demands): boolean {
  if (baseline === undefined) return false
  const areEnough = worse !== undefined && (recent.calls >= worse.calls || mostlyFails(recent))
  return (
    (areEnough && failsMore(recent, baseline, worse)) || (slower !== undefined && isSlower(recent, baseline, slower))
  )
}

function isAboveLimits({ recent, baseline }: TrafficReport, { worse, slower }: Demands): boolean {
  if (baseline === undefined) return false
  const limitMs = slower === undefined || baseline.p99Ms === undefined ? NEVER : latencyLimitMs(baseline.p99Ms, slower)
  return (worse !== undefined && exceedsLimits(recent, baseline, worse)) || (recent.p99Ms ?? 0) > limitMs
}

/** Returns one bit for each conclusion that a guard or the status output draws from a report. */
function alarmsOf(report: TrafficReport, demands: Demands): number {
  const { recent, usual, baseline } = report
  const findings = [
    manyFail(recent),
    mostlyFails(recent),
    failsMostRequests(report),
    halts(report, demands),
    baseline !== undefined && failsMore(recent, baseline),
    baseline !== undefined && isSlower(recent, baseline),
    baseline !== undefined && isMuchSlower(recent, baseline),
    usual !== undefined,
    usual !== undefined && isMuchSlower(recent, usual),
    usual !== undefined && failsMore(recent, usual)
  ]
  return findings.reduce((bits, isFound) => 2 * bits + Number(isFound), 0)
}

/** Returns the new report, but keeps the figures that raised the previous alarms unless the new figures are even worse. */
function withAlarmsOf(last: TrafficReport, measured: TrafficReport): TrafficReport {
  const isWorse = mostlyFails(measured.recent) && !mostlyFails(last.recent)
  const usual = last.usual ?? measured.usual
  const { hasRecovered: _, ...held } = {
    ...pickCause(last),
    ...(last.requests && { requests: last.requests }),
    ...measured
  }
  return { ...held, recent: isWorse ? measured.recent : last.recent, ...(usual === undefined ? {} : { usual }) }
}

function hasMoved(last: TrafficReport, next: TrafficReport): boolean {
  const differ = (a = 0, b = 0, factor = MOVED): boolean => Math.max(a, b) > factor * Math.min(a, b)
  const before = last.recent
  const now = next.recent
  // The first figures after a change are based on few calls, so publish again when there are many more.
  const isFirmer = before.calls < MOST_WEIGHT && now.calls >= 8 * Math.max(1, before.calls)
  const isTimed = now.calls >= DEFAULT_SLOWER.calls
  return (
    isFirmer ||
    (Math.abs(failureRate(before) - failureRate(now)) > 0.01 && Math.abs(deviation(before, now)) > 5) ||
    // The rate of a quiet service is based on a few calls and fluctuates constantly, so it gets a wider tolerance.
    differ(last.perSecond, next.perSecond, Math.min(last.perSecond, next.perSecond) < 1 ? 4 : MOVED) ||
    (isTimed && (differ(before.p50Ms, now.p50Ms) || differ(before.p99Ms, now.p99Ms)))
  )
}
