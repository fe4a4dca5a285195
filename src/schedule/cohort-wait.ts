/**
 * Waiting for other peers (SPEC S8, S40 to S42): one cohort after another has to run the version in good health, then
 * comes a soak. What is known of these peers comes from their signed records.
 */
import { formatCount, peersInReason } from '../format.ts'
import { formatDuration, formatTime } from './duration.ts'
import { type Candidate, SETTLE_MS, type VersionState } from './peer-sample.ts'
import { type Condition, MILLION } from './schedule.ts'
import {
  countTime,
  type Evaluation,
  earlier,
  type Progress,
  type Verdict,
  type Wait,
  without,
  withoutDeadline
} from './verdict.ts'

/** Where half of a cohort runs the version, peers that have shown nothing yet delay the others by this time in all, ms. */
export const PATIENCE_MS = 3_600_000

/** Peers that must run the version before this one may. */
export interface Cohort {
  /** As sentences name it: 'canaries', 'wave 2 of 4'. */
  readonly name: string
  readonly judged: readonly Candidate[]
  readonly settledMs: number | undefined
}

export interface CohortRules {
  readonly kind: Condition['kind']
  readonly version: number
  /** Share of each cohort that must run the version, per million. */
  readonly success: number
  readonly soakMs: number
  /** The calls that the last cohort must have served together, and the calls that each peer has published. */
  readonly minimum?: { readonly calls: number; served(peer: string): number } | undefined
  /** Whether peers that know the upgrade are waited for without limit; the others never are. */
  readonly waitsForInformed: boolean
  /** Other peers in this one's own cohort: where most of them run the version, their soak counts for this peer, too. */
  ownCohort?(): { known: number; run: number }
}

/** Progress counts one of two times, and remembers which. */
const SOAK = 1
const PATIENCE = 2

export function awaitCohorts(cohorts: readonly Cohort[], rules: CohortRules, evaluation: Evaluation): Verdict {
  const { path, passedMs, now } = evaluation
  const [patience, counting] = [`${path}/patience`, `${path}/counts`]
  const settledMs = Math.min(...cohorts.map((one) => one.settledMs ?? Number.NEGATIVE_INFINITY))
  const isSettled = settledMs >= SETTLE_MS
  const isCutOff = settledMs === Number.NEGATIVE_INFINITY
  const waits = (progress: Progress, sentence: string, inMs?: number, peers: readonly Candidate[] = []): Wait => ({
    go: false,
    progress,
    reason: { kind: rules.kind, sentence, peers: peers.map((one) => one.peer) },
    inMs: earlier(inMs, isSettled || isCutOff ? undefined : SETTLE_MS - settledMs),
    ...(isSettled ? {} : { unsure: true })
  })

  for (const cohort of cohorts) {
    const failures = haltingFailures(cohort, rules)
    const first = failures[0]
    if (first === undefined) continue
    const what = first.state === 'failed' ? 'rolled back' : 'is unhealthy'
    const sentence = `waits for ${describe(cohort, rules)}; ${nameAndReason(first, what)}`
    return waits(without(evaluation.progress, path, counting), sentence, undefined, failures)
  }

  let { progress } = evaluation
  for (const cohort of cohorts) {
    const { missing, canSkip } = missingPeers(cohort, rules)
    const first = missing[0]
    if (first === undefined || (canSkip && (progress[patience] ?? 0) >= PATIENCE_MS)) continue
    const sentence = `waits for ${describe(cohort, rules)}; ${nameAndReason(first, 'does not run it yet')}`
    if (!canSkip) return waits(without(progress, counting), sentence, undefined, missing)
    progress = countTime({ progress, passedMs }, patience, counting, PATIENCE_MS, PATIENCE)
    const leftMs = PATIENCE_MS - progress[patience]!
    if (leftMs > 0)
      return waits(progress, `${sentence}; waits for it until ${formatTime(now + leftMs)}`, leftMs, missing)
  }

  const own = rules.ownCohort?.()
  if (own !== undefined && 2 * own.run > own.known) return { go: true, progress }
  const last = cohorts.findLast((one) => one.judged.length > 0) ?? cohorts.at(-1)!
  const awaited = describe(last, rules)
  if (!isSettled) return waits(without(progress, counting), `waits for ${awaited}; ${sayUnsettled(isCutOff)}`)
  if (last.judged.length === 0) return { go: true, progress }
  progress = countTime({ progress, passedMs }, path, counting, rules.soakMs, SOAK)
  const leftMs = rules.soakMs - progress[path]!
  if (leftMs > 0) {
    const soak = `soaks until ${formatTime(now + leftMs)}, ${formatDuration(rules.soakMs)} in all`
    return waits(progress, `${awaited}; ${soak}`, leftMs)
  }
  const { minimum } = rules
  const running = last.judged.filter((one) => one.state === 'runs')
  if (minimum === undefined || running.reduce((sum, { peer }) => sum + minimum.served(peer), 0) >= minimum.calls)
    return { go: true, progress }
  // The number so far is left to the status: a reason is not published again when only a number in it changes.
  return waits(
    progress,
    `${awaited}; waits until they have served ${formatCount(minimum.calls, 'call')}`,
    undefined,
    running
  )
}

/** Why what is known of other peers does not count yet: it may be old, or incomplete. */
export const sayUnsettled = (isCutOff: boolean): string =>
  isCutOff
    ? 'this peer is connected to no other'
    : `the peers that it knows must stay the same for ${formatDuration(SETTLE_MS)}`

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

/** Without the other peer's own deadline, which would read as this one's. */
const nameAndReason = ({ peer, reason }: Candidate, what: string): string =>
  `${peersInReason(peer)} ${what}${reason === '' ? '' : `: ${withoutDeadline(reason)}`}`

/** The peers that failed, if they are more than the rules allow. */
function haltingFailures(cohort: Cohort, rules: CohortRules): readonly Candidate[] {
  const failed = countOf(cohort, 'failed') + countOf(cohort, 'sick')
  if (failed <= cohort.judged.length - countNeeded(cohort, rules)) return NO_PEERS
  return cohort.judged.filter((one) => one.state === 'failed' || one.state === 'sick')
}

/** The peers that the cohort still needs, and whether it can go on without them once the patience is spent. */
function missingPeers(cohort: Cohort, rules: CohortRules): { missing: readonly Candidate[]; canSkip: boolean } {
  const running = countRunning(cohort)
  if (running >= countNeeded(cohort, rules)) return { missing: NO_PEERS, canSkip: false }
  const informed = cohort.judged.filter((one) => one.state === 'waits')
  const uninformed = cohort.judged.filter((one) => one.state === 'behind')
  if (informed.length > 0 && rules.waitsForInformed) return { missing: informed, canSkip: false }
  return { missing: [...uninformed, ...informed], canSkip: running > 0 && 2 * running >= cohort.judged.length }
}
