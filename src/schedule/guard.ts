/**
 * Decides whether a guard halts a version, and for which cause (SPEC S22). Peers that
 * have not started the upgrade act on this verdict, and the status shows the same verdict.
 *
 * Errors count as worse if the failure rate exceeds the baseline by both the guard's factor and its margin, and by more than
 * chance would explain. Ten failed calls are enough without a baseline if they are the majority. By default, the factor is 2,
 * the margin is one percentage point, and each side needs 100 calls. `traffic-comparison.ts` has these tests.
 */
import { formatCount, formatPercent, peersInReason } from '../format.ts'
import { type Constraint, MILLION, type Slower, type Worse } from './schedule.ts'
import {
  type BrokenRoute,
  type CallCounts,
  DECISIVE_FAILURES,
  exceedsLimits,
  type Figures,
  failsMore,
  failureRate,
  isSlower,
  LEAST_BASELINE_CALLS,
  latencyLimitMs,
  mostlyFails,
  pool
} from './traffic-comparison.ts'

/** The health of the version on other peers. */
export interface Evidence {
  /** The source of the evidence as messages name it, such as 'known peers'. */
  readonly of: string
  /** The number of peers that run the version or a later one, or have rolled back from it. */
  readonly tried: number
  /**
   * The number of peers that may have upgraded unnoticed. Their records may be hours old, but if they had failed, that would be
   * known by now.
   */
  readonly mayRun: number
  readonly failed: number
  /**
   * The number of additional peers that are known only because they failed. They would bias the fraction of failures, so they
   * count only if the limit is 0.
   */
  readonly failedOutsideSample: number
  /** The number of peers that run the version or a later one. */
  readonly run: number
  readonly unhealthy: number
  /** Like `failedOutsideSample`, but for unhealthy peers. */
  readonly unhealthyOutsideSample?: number
  /** The calls of the peers that run exactly this version and have a baseline from before their upgrade. */
  readonly calls: ComparedCalls
  /** The peers that run exactly this version, and the peers that still run an older version. Peers without calls are omitted. */
  readonly upgraded?: readonly PeerTraffic[]
  readonly behind?: readonly PeerTraffic[]
  /** The state of the evaluating peer, if it runs a version that the new version replaces. */
  readonly repairs?: Repaired | undefined
  /** Some of the peers that failed or are unhealthy. */
  readonly culprits: readonly Culprit[]
  readonly codeFaults?: readonly (CodeFault & { readonly peer: string })[]
}

/** The failures of a version's code that a peer has counted apart from its traffic (S68). */
export interface CodeFault {
  readonly failed: number
  /** The calls through the failing adapter, and the earlier calls of the same callers. It is absent if a called method is missing. */
  readonly adapter?: { readonly calls: number; readonly before: CallCounts } | undefined
  readonly error: string
}

export interface ComparedCalls {
  readonly calls: number
  readonly failed: number
  /** The number of failures that these calls would have had at the rate before the upgrade. */
  readonly expected: number
  /** The number of calls before the upgrade on which that rate is based. */
  readonly before: number
}

export interface PeerTraffic {
  readonly peer: string
  readonly recent: Figures
  /** The peer's usual figures at its version. They are present only while its current figures are worse than usual. */
  readonly usual?: Figures | undefined
  readonly baseline?: Figures | undefined
  readonly brokenRoute?: BrokenRoute | undefined
  /** The route for whose recovery the peer keeps its figures, although its error rate is normal again. */
  readonly awaitedRoute?: string | undefined
  /** The description of its failures from its record, or an empty string. */
  readonly reason: string
}

/** The health of a peer on a version that is being rolled back or replaced. */
export interface Repaired {
  readonly isHealthy: boolean
  readonly recent: Figures | undefined
}

/** Whether the service is down on the peer, so that even a halted version may repair it. */
export const isDown = ({ isHealthy, recent }: Repaired): boolean =>
  !isHealthy || (recent !== undefined && mostlyFails(recent))

export interface Culprit {
  readonly peer: string
  readonly what: 'failed' | 'unhealthy' | 'worse'
  readonly reason: string
}

/**
 * `shared-…` means that peers on the old version are affected too. `no-baseline` means that most calls fail, but there are no
 * earlier calls to compare with. `route` means that one route of an application fails, which any visitor may have caused.
 * `code` means that an adapter of the version fails, or that the version calls a method that does not exist.
 * `blanking` means that a host has lost values after its commit, which halts even without a guard.
 */
export type HaltCause =
  | 'rolled-back'
  | 'unhealthy'
  | 'errors'
  | 'latency'
  | 'shared-errors'
  | 'shared-latency'
  | 'no-baseline'
  | 'route'
  | 'code'
  | 'blanking'

export interface Halt {
  readonly cause: HaltCause
  /** The finding, with one of the peers as an example. */
  readonly sentence: string
  /** Some of the peers on which the version has problems. */
  readonly peers: readonly string[]
  /** Whether a peer is exempt from the halt, because it runs the replaced version and that version is no healthier than the new one. */
  spares(peer: Repaired): boolean
}

type Guard = Extract<Constraint, { kind: 'guard' }>
type Example = Pick<Culprit, 'peer' | 'reason'>

/** A problem counts as shared if it affects this fraction of the peers on the old version. One bad host among many is not enough. */
const SHARED_BY = 0.25
const MAX_PEERS = 8

/** Returns the first halt that applies. Any one piece of evidence is enough, regardless of the others. */
export function findHalt(guard: Guard, evidence: readonly Evidence[]): Halt | undefined {
  for (const one of evidence) {
    const halts = [
      tooManyFailed(one, guard.failedPerMillion),
      tooManyUnhealthy(one, guard.unhealthyPerMillion),
      guard.worse && codeFails(one),
      guard.worse && tooManyErrors(one, guard.worse),
      guard.slower && tooSlow(one, guard.slower),
      guard.worse && routeFails(one)
    ]
    const found = halts.find((halt) => halt !== undefined && !(one.repairs !== undefined && halt.spares(one.repairs)))
    if (found !== undefined) return found
  }
  return undefined
}

/** A broken route is the weakest cause, so it must not hide one that a retry cannot end, or that calls for a rollback. */
export const chooseHalt = (halts: readonly (Halt | undefined)[]): Halt | undefined =>
  halts.find((one) => one !== undefined && one.cause !== 'route') ?? halts.find((one) => one !== undefined)

function halt(cause: HaltCause, finding: string, examples: readonly Example[], spares: Halt['spares']): Halt {
  const [first] = examples
  const example = first === undefined ? '' : `; ${peersInReason(first.peer)}: ${first.reason}`
  return { cause, sentence: finding + example, peers: examples.slice(0, MAX_PEERS).map(({ peer }) => peer), spares }
}

const sparesNone = (): boolean => false
const culpritsOf = ({ culprits }: Evidence, what: Culprit['what']) => culprits.filter((one) => one.what === what)

/** One peer is too small a sample for a fraction of the fleet, so it causes a halt only if the limit is 0. */
const isAbove = (bad: number, all: number, limit: number): boolean =>
  bad * MILLION > all * limit && (bad > 1 || limit === 0)

/**
 * Failures become known sooner than successes, so `mayRun` is added to the total. Otherwise a few failures would halt the
 * rollout in any large fleet.
 */
function tooManyFailed(evidence: Evidence, limit: number | undefined): Halt | undefined {
  const { of, mayRun } = evidence
  const beside = limit === 0 ? evidence.failedOutsideSample : 0
  const failed = evidence.failed + beside
  const tried = evidence.tried + beside
  if (limit === undefined || !isAbove(failed, tried + mayRun, limit)) return undefined
  const others = mayRun === 0 ? '' : `, and ${mayRun} others may have tried it`
  const finding = `${failed} of ${tried} ${of} that tried the version failed to install it${others} (limit ${formatPercent(limit / MILLION)})`
  return halt('rolled-back', finding, culpritsOf(evidence, 'failed'), sparesNone)
}

function tooManyUnhealthy(evidence: Evidence, limit: number | undefined): Halt | undefined {
  const { of, unhealthyOutsideSample = 0 } = evidence
  const beside = limit === 0 ? unhealthyOutsideSample : 0
  const unhealthy = evidence.unhealthy + beside
  const run = evidence.run + beside
  if (limit === undefined || !isAbove(unhealthy, run, limit)) return undefined
  const finding = `${unhealthy} of ${run} ${of} that run the version are unhealthy (limit ${formatPercent(limit / MILLION)})`
  return halt('unhealthy', finding, culpritsOf(evidence, 'unhealthy'), sparesNone)
}

// ---- failed calls

const percentOf = (counts: CallCounts): string => formatPercent(Number(failureRate(counts).toPrecision(2)))

/** A failure rate that is too high, and the rate that it was compared with. */
interface Comparison {
  readonly now: CallCounts
  /** This is undefined if there is nothing to compare with. */
  readonly before: CallCounts | undefined
  /** The end of the sentence that describes `before`. */
  readonly when: string
  readonly examples: readonly Example[]
}

function tooManyErrors(evidence: Evidence, limits: Worse): Halt | undefined {
  const comparison = worseThanBaseline(evidence, limits) ?? mostCallsFail(evidence, limits)
  if (comparison === undefined) return undefined
  const { now, before, when, examples } = comparison
  const spares = ({ isHealthy, recent }: Repaired): boolean =>
    !isHealthy || (recent !== undefined && recent.failed > 0 && !exceedsLimits(now, recent, limits))
  const fail = `${percentOf(now)} of ${Math.round(now.calls)} calls to ${evidence.of} fail`
  const awaited = findAwaitedRoute(evidence)
  if (awaited !== undefined && !isDueToRoutes(evidence)) {
    const past = `${awaited} has not worked since it failed, although the error rate is normal again`
    return halt('route', past, examples, spares)
  }
  if (before === undefined)
    return halt('no-baseline', `${fail}, and there are too few earlier calls for a comparison`, examples, spares)
  const finding = `${fail}, compared with ${percentOf(before)} ${when}`
  const suffering = peersWithErrors(evidence.behind ?? [], now, before, limits)
  if (suffering.length === 0) return isDueToRoutes(evidence) ? undefined : halt('errors', finding, examples, spares)
  const old = `${percentOf(pool(suffering.map(({ recent }) => recent)))} on ${formatCount(suffering.length, 'peer')}`
  const shared = `errors rose on the old version too (${old}), so the cause may be something that both versions use: ${finding}`
  return halt('shared-errors', shared, examples, spares)
}

/** Each peer is compared with itself. Its failure rate before the upgrade determines how many failures are expected after the upgrade. */
function worseThanBaseline(evidence: Evidence, limits: Worse): Comparison | undefined {
  const { calls, failed, expected, before: callsBefore } = evidence.calls
  if (calls < limits.calls || callsBefore < limits.calls) return undefined
  const now = { calls, failed }
  const before = { calls: callsBefore, failed: (callsBefore * expected) / calls }
  if (!failsMore(now, before, limits)) return undefined
  return { now, before, when: 'before the upgrade', examples: culpritsOf(evidence, 'worse') }
}

/** A quiet or new service has too few calls for `worseThanBaseline`, but a version that fails most of its calls must still be halted. */
function mostCallsFail({ upgraded = [], behind = [] }: Evidence, limits: Worse): Comparison | undefined {
  const now = pool(upgraded.map(({ recent }) => recent))
  if (!mostlyFails(now)) return undefined
  const examples = upgraded
    .filter(({ recent }) => 2 * recent.failed > recent.calls)
    .map(({ peer, recent, reason }) => {
      const why = reason === '' ? '' : `; ${reason}`
      return { peer, reason: `${recent.failed} of ${recent.calls} calls fail${why}` }
    })
  const own = pool(upgraded.flatMap(({ baseline }) => baseline ?? []))
  if (failsMore(now, own, limits)) return { now, before: own, when: 'before the upgrade', examples }
  if (own.calls >= LEAST_BASELINE_CALLS) return undefined
  const old = pool(behind.map(({ recent, usual }) => usual ?? recent))
  if (failsMore(now, old, limits)) return { now, before: old, when: 'on the old version', examples }
  const known = pool([own, old])
  const isUsual = known.calls >= DECISIVE_FAILURES && !exceedsLimits(now, known, limits)
  return isUsual ? undefined : { now, before: undefined, when: '', examples }
}

/**
 * Returns the peers on the old version that have the same problem, or an empty list if there are too few of them to explain the
 * problem.
 */
function peersWithErrors(
  behind: readonly PeerTraffic[],
  now: CallCounts,
  before: CallCounts,
  limits: Worse
): readonly PeerTraffic[] {
  // After an hour, a peer treats a high failure rate as usual, so the first test misses it. The second test still finds that
  // peer, because its calls fail as often as calls on the new version.
  const suffering = behind.filter(
    ({ recent, usual }) =>
      (usual !== undefined && failsMore(recent, usual)) ||
      (failsMore(recent, before, limits) && !exceedsLimits(now, recent, limits))
  )
  return suffering.length >= SHARED_BY * behind.length ? suffering : []
}

const hasMoreErrors = ({ recent, baseline }: PeerTraffic): boolean =>
  baseline === undefined ? mostlyFails(recent) : failsMore(recent, baseline)

/** Whether broken routes explain the errors of every host that has more of them. `routeFails` then halts the version. */
function isDueToRoutes({ upgraded = [] }: Evidence): boolean {
  const others = upgraded.filter(({ brokenRoute }) => brokenRoute?.isSoleCause !== true)
  return others.length < upgraded.length && !others.some(hasMoreErrors)
}

/** Returns a route if every host with more errors merely waits for such a route to work again. A retry ends that wait. */
function findAwaitedRoute({ upgraded = [] }: Evidence): string | undefined {
  const others = upgraded.filter(({ awaitedRoute }) => awaitedRoute === undefined)
  if (others.some(hasMoreErrors)) return undefined
  return upgraded.find(({ awaitedRoute }) => awaitedRoute !== undefined)?.awaitedRoute
}

/** Only the host has the counts of each route, so it has already compared them with the guard's limits (S65). */
function routeFails({ upgraded = [] }: Evidence): Halt | undefined {
  const hosts = upgraded.filter(({ brokenRoute }) => brokenRoute !== undefined)
  if (hosts.length === 0) return undefined
  const { route, now, before, others, fault } = hosts[0]!.brokenRoute!
  const failures = `${now.failed} of ${now.calls} requests for ${route} have failed on ${peersInReason(hosts[0]!.peer)}`
  const more = others === 0 ? '' : `, and so have those for ${formatCount(others, 'other route')}`
  const error = fault === undefined ? '' : `: ${fault}`
  return {
    cause: 'route',
    sentence: `${failures}, compared with ${before.failed} of ${before.calls} before the upgrade${more}${error}`,
    peers: hosts.slice(0, MAX_PEERS).map(({ peer }) => peer),
    // Any visitor can make some requests fail on the replaced version, and the new one would not repair those.
    spares: isDown
  }
}

/** The peer that has run the code has already applied the guard's limits (S68). */
function codeFails({ codeFaults = [] }: Evidence): Halt | undefined {
  const [first] = codeFaults
  if (first === undefined) return undefined
  const { peer, failed, adapter, error } = first
  const host = peersInReason(peer)
  const finding =
    adapter === undefined
      ? `the version has made ${failed} calls on ${host} to a method that does not exist`
      : `an adapter of the version has failed ${failed} of ${adapter.calls} calls on ${host}, compared with ${adapter.before.failed} of ${adapter.before.calls} before`
  const peers = [...new Set(codeFaults.map((one) => one.peer))].slice(0, MAX_PEERS)
  return { cause: 'code', sentence: `${finding}: ${error}`, peers, spares: ({ isHealthy }) => !isHealthy }
}

// ---- latency

/** Percentiles cannot be added up, so each peer is judged on its own. One slow host among many does not halt the rollout. */
function tooSlow({ upgraded = [], behind = [] }: Evidence, limits: Slower): Halt | undefined {
  const compared = upgraded.filter(
    ({ recent, baseline }) => baseline?.p99Ms !== undefined && Math.min(recent.calls, baseline.calls) >= limits.calls
  )
  const slow = compared.filter(({ recent, baseline }) => isSlower(recent, baseline!, limits))
  if (slow.length === 0 || 2 * slow.length < compared.length) return undefined
  const examples = slow.map(({ peer, recent, baseline }) => {
    const limitMs = Math.round(latencyLimitMs(baseline!.p99Ms!, limits))
    return {
      peer,
      reason: `p99 ${recent.p99Ms} ms, up from ${baseline!.p99Ms} ms before the upgrade (limit ${limitMs} ms)`
    }
  })
  const isAsSlow = ({ p99Ms }: Figures): boolean =>
    p99Ms !== undefined && slow.some(({ recent }) => recent.p99FloorMs! <= latencyLimitMs(p99Ms, limits))
  const spares = ({ isHealthy, recent }: Repaired): boolean => !isHealthy || (recent !== undefined && isAsSlow(recent))
  const finding = `the version is too slow on ${slow.length} of ${formatCount(compared.length, 'peer')}`
  const isAboveLimit = ({ p99Ms = 0 }: Figures, { p99Ms: beforeMs }: Figures): boolean =>
    beforeMs !== undefined && p99Ms > latencyLimitMs(beforeMs, limits)
  const suffering = behind.filter(
    ({ recent, usual }) =>
      (usual !== undefined && isAboveLimit(recent, usual)) ||
      (recent.calls >= limits.calls && isAboveLimit(recent, slow[0]!.baseline!) && isAsSlow(recent))
  )
  if (suffering.length === 0 || suffering.length < SHARED_BY * behind.length)
    return halt('latency', finding, examples, spares)
  const old = `p99 ${Math.max(...suffering.map(({ recent }) => recent.p99Ms!))} ms on ${formatCount(suffering.length, 'peer')}`
  const shared = `latency rose on the old version too (${old}), so the cause may be something that both versions use: ${finding}`
  return halt('shared-latency', shared, examples, spares)
}
