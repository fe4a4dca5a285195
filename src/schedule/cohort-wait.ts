/**
 * Makes a peer wait for cohorts of other peers, such as canaries or earlier waves (SPEC S8). Each cohort in turn
 * must run the version and be healthy, and then a soak time must pass. The state of those peers comes from their signed
 * records.
 *
 * The wait does not end while more members have failed or are unhealthy than `success` allows. Once half of a cohort runs the
 * version, its remaining members are skipped after an hour. The exception is `domains` and `after({ class })`, which wait
 * indefinitely for members that know of the upgrade. A peer skips the soak if most of its own cohort already runs the version,
 * unless the hosts are independent.
 */
import { formatCount, peersInReason } from '../format.ts'
import type { WaitKind } from '../wait-kinds.ts'
import { shortened } from '../waiting-times.ts'
import { MILLION } from './bounds.ts'
import { formatDuration, formatTime } from './duration.ts'
import { type Candidate, SETTLE_MS, type VersionState } from './peer-sample.ts'
import {
  countTime,
  type Evaluation,
  earlier,
  NOT_UPGRADED,
  type Progress,
  type Verdict,
  type Wait,
  withFacts,
  without
} from './verdict.ts'

/** Once half of a cohort runs the version, the members that have not upgraded yet can delay the rollout by at most this long in total. */
export const PATIENCE_MS = 3_600_000

/** Records round their times down to seconds, which must not shorten a soak. */
const ROUNDING_MS = 1000

/** A set of peers that must run the version before this peer may. */
export interface Cohort {
  /** The name in messages, such as 'canaries' or 'wave 2 of 4'. */
  readonly name: string
  readonly judged: readonly Candidate[]
  readonly settledMs: number | undefined
}

/** The calls of each peer at the version, according to the last report that it published. */
export interface PublishedCalls {
  /** Returns the number of calls, not counting health checks. */
  served(peer: string): number
  /** Returns the number of requests for the health path. @default 0 */
  probes?(peer: string): number
  /** Whether the peer has yet to compare its data at the end of its soak (L58). @default false */
  isComparing?(peer: string): boolean
}

export interface CohortRules {
  readonly kind: WaitKind
  readonly version: number
  /** The fraction of each cohort that must run the version, in millionths. */
  readonly success: number
  readonly soakMs: number
  readonly isComparing?: PublishedCalls['isComparing']
  /** The number of calls that the last cohort must have served in total, and the numbers that its peers have published. */
  readonly minimum?: { readonly calls: number; readonly published: PublishedCalls } | undefined
  /**
   * Whether to wait indefinitely for peers that know of the upgrade. The wait for peers that do not know of it is limited by
   * `PATIENCE_MS`.
   */
  readonly waitsForInformed: boolean
  /** Whether a cohort's members may be replaced, and peers often arrive after the soak (S54). */
  readonly areIndependent?: boolean | undefined
  /** Whether the fleet already knows that the first cohort's soak is over. */
  readonly isCleared?: (() => boolean) | undefined
  /** Counts the other peers in this peer's own cohort. If most of them run the version, this peer skips the soak. */
  ownCohort?(): { known: number; run: number }
}

/** Only one of these two timers runs at a time. The progress records which one it is. */
const SOAK = 1
const PATIENCE = 2

export function awaitCohorts(cohorts: readonly Cohort[], rules: CohortRules, evaluation: Evaluation): Verdict {
  const { path, passedMs, now } = evaluation
  const patience = `${path}/patience`
  const counting = `${path}/counts`
  const settledMs = Math.min(...cohorts.map((one) => one.settledMs ?? Number.NEGATIVE_INFINITY))
  const isSettled = settledMs >= shortened(SETTLE_MS)
  const isCutOff = settledMs === Number.NEGATIVE_INFINITY
  const waits = (progress: Progress, sentence: string, inMs?: number, peers: readonly Candidate[] = []): Wait => ({
    go: false,
    progress,
    reason: { kind: rules.kind, sentence, peers: peers.map((one) => one.peer) },
    inMs: earlier(inMs, isSettled || isCutOff ? undefined : shortened(SETTLE_MS) - settledMs),
    ...(isSettled ? {} : { unsure: true })
  })

  for (const cohort of cohorts) {
    const failures = haltingFailures(cohort, rules)
    const first = failures[0]
    if (first === undefined) continue
    const what = first.state === 'failed' ? 'failed to install it' : 'is unhealthy'
    const sentence = `waits for ${describe(cohort, rules)}; ${nameAndReason(first, what)}`
    return waits(without(evaluation.progress, path, counting), sentence, undefined, failures)
  }

  let { progress } = evaluation
  for (const cohort of cohorts) {
    const { missing, canSkip } = missingPeers(cohort, rules)
    const first = missing[0]
    if (first === undefined || (canSkip && (progress[patience] ?? 0) >= PATIENCE_MS)) continue
    const sentence = `waits for ${describe(cohort, rules)}; ${nameAndReason(first, NOT_UPGRADED)}`
    if (!canSkip) return waits(without(progress, counting), sentence, undefined, missing)
    progress = countTime({ progress, passedMs }, patience, counting, PATIENCE_MS, PATIENCE)
    const leftMs = PATIENCE_MS - progress[patience]!
    const deadline = now + leftMs
    if (leftMs > 0) {
      const patient = `${sentence}; waits for it until ${formatTime(deadline)}`
      return withFacts(waits(progress, patient, leftMs, missing), { until: deadline, deadline })
    }
  }

  const own = rules.ownCohort?.()
  // Among independent hosts, that majority may consist of canaries that went offline during their soak.
  const isOvertaken = own !== undefined && 2 * own.run > own.known && rules.areIndependent !== true
  if (isOvertaken) return { go: true, progress }
  const last = cohorts.findLast((one) => one.judged.length > 0) ?? cohorts.at(-1)!
  const awaited = describe(last, rules)
  const isFollowed = (own?.run ?? 0) > 0
  // A host that has aimed at a later version meanwhile has not counted the soak itself.
  const isConfirmed = (): boolean => isFollowed || (last === cohorts[0] && rules.isCleared?.() === true)
  const creditMs = rules.areIndependent === true && isConfirmed() ? measureSoak(last, now) : 0
  const hasSoaked = isFollowed && creditMs > rules.soakMs
  if (!isSettled && !hasSoaked)
    return waits(without(progress, counting), `waits for ${awaited}; ${sayUnsettled(isCutOff)}`)
  if (last.judged.length === 0) return { go: true, progress }
  if (rules.areIndependent === true) progress = restartForOthers(progress, last, path, counting)
  const comparing = last.judged.filter(({ peer }) => rules.soakMs > 0 && rules.isComparing?.(peer))
  // A canary that has gone offline unnoticed would never finish.
  const longestMs = rules.soakMs + (comparing.length > 0 ? PATIENCE_MS : 0)
  progress = countTime({ progress, passedMs }, path, counting, longestMs, SOAK)
  const soakedMs = Math.max(progress[path]!, creditMs)
  const leftMs = rules.soakMs - soakedMs
  if (leftMs > 0) {
    const soak = `soaks until ${formatTime(now + leftMs)}, ${formatDuration(rules.soakMs)} in all`
    return withFacts(waits(progress, `${awaited}; ${soak}`, leftMs), { until: now + leftMs })
  }
  if (soakedMs < longestMs) {
    const sentence = `${awaited}; soaks until ${peersInReason(comparing[0]!.peer)} has compared its data again`
    return waits(progress, sentence, longestMs - soakedMs, comparing)
  }
  const { minimum } = rules
  const running = last.judged.filter((one) => one.state === 'runs')
  const total = (countOf: (peer: string) => number): number => running.reduce((sum, { peer }) => sum + countOf(peer), 0)
  if (minimum === undefined || total((peer) => minimum.published.served(peer)) >= minimum.calls)
    return { go: true, progress }
  const probes = total((peer) => minimum.published.probes?.(peer) ?? 0)
  const leftOut = probes === 0 ? '' : `, not counting at least ${formatCount(probes, 'health check')}`
  // The reason omits the current count, because a reason is not republished when only a number in it changes. The status
  // command shows the count. The number of health checks is a lower bound for the same reason.
  return waits(
    progress,
    `${awaited}; waits until they have served ${formatCount(minimum.calls, 'call')}${leftOut}`,
    undefined,
    running
  )
}

/** Restarts the soak if the cohort has other members than before, because a replacement has to soak for the whole time. */
function restartForOthers(progress: Progress, { judged }: Cohort, path: string, counting: string): Progress {
  const key = `${path}/members`
  const fingerprint = judged.reduce((sum, { place }) => sum + Math.floor(place * MILLION), 0)
  return progress[key] === fingerprint ? progress : { ...without(progress, path, counting), [key]: fingerprint }
}

/**
 * Returns for how long a cohort says that it has run the version. Its clocks may be wrong, so this counts only once a peer of a
 * later cohort runs the version too, or the release is cleared.
 */
function measureSoak({ judged }: Cohort, now: number): number {
  const times = judged.filter((one) => one.state === 'runs').map(({ triedAt = now }) => triedAt)
  return times.length === 0 ? 0 : now - Math.max(...times) - ROUNDING_MS
}

/** Explains why this peer cannot yet rely on what it knows about other peers: the information may be outdated or incomplete. */
export const sayUnsettled = (isCutOff: boolean): string =>
  isCutOff
    ? 'this peer is not connected to any other peer'
    : `the set of known peers must stay the same for ${formatDuration(shortened(SETTLE_MS))}`

const NO_PEERS: readonly Candidate[] = []

function countOf({ judged }: Cohort, state: VersionState): number {
  let count = 0
  for (let at = 0; at < judged.length; at++) if (judged[at]!.state === state) count += 1
  return count
}

const countRunning = (cohort: Cohort): number => countOf(cohort, 'runs')
const countNeeded = ({ judged }: Cohort, { success }: CohortRules): number =>
  Math.ceil((judged.length * success) / MILLION)

const describe = (cohort: Cohort, { version }: CohortRules): string =>
  `${cohort.name}: ${countRunning(cohort)} of ${cohort.judged.length} run version ${version}`

/** Removes the suffix that `deadline` adds to a reason. */
export const withoutDeadline = (sentence: string): string =>
  sentence.replace(/; (until \S+ at the latest|from \S+ on peers go one by one all the same)$/, '')

/** Omits the other peer's deadline, because readers would mistake it for this peer's deadline. */
const nameAndReason = ({ peer, reason }: Candidate, what: string): string =>
  `${peersInReason(peer)} ${what}${reason === '' ? '' : `: ${withoutDeadline(reason)}`}`

/** Returns the peers that failed, if there are more of them than the rules allow. */
function haltingFailures(cohort: Cohort, rules: CohortRules): readonly Candidate[] {
  const failed = countOf(cohort, 'failed') + countOf(cohort, 'sick')
  if (failed <= cohort.judged.length - countNeeded(cohort, rules)) return NO_PEERS
  return cohort.judged.filter((one) => one.state === 'failed' || one.state === 'sick')
}

/** Returns the peers that the cohort is still waiting for, and whether they may be skipped after `PATIENCE_MS`. */
function missingPeers(cohort: Cohort, rules: CohortRules): { missing: readonly Candidate[]; canSkip: boolean } {
  const running = countRunning(cohort)
  if (running >= countNeeded(cohort, rules)) return { missing: NO_PEERS, canSkip: false }
  const informed = cohort.judged.filter((one) => one.state === 'waits')
  const uninformed = cohort.judged.filter((one) => one.state === 'behind')
  if (informed.length > 0 && rules.waitsForInformed) return { missing: informed, canSkip: false }
  return { missing: [...uninformed, ...informed], canSkip: running > 0 && 2 * running >= cohort.judged.length }
}
