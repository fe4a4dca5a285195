/**
 * Notices when a new version rejects the requests that its predecessor accepted. A 4xx status usually blames the client,
 * so it is not a failure. But if the responses go from almost no 4xx to mostly 4xx with an upgrade, the clients have not changed.
 * The 4xx responses then count as failed calls, which the guards of every release already act on.
 */
import { formatPercent } from '../../../format.ts'
import {
  type CallCounts,
  failsMore,
  failureRate,
  MOST_WEIGHT,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'

/** The share of 4xx responses before the upgrade up to which there were "almost none". */
const FEW = 0.1
/** The earlier responses count as at most this many in `recent`. */
const RECENT_CALLS = 64
/** Later than this after a version's first call, a wave of 4xx responses is more likely caused by a scanner or a new client. */
const NEW_MS = 15 * 60_000

/** In these counts, `failed` is the number of 4xx responses. */
export interface ClientErrors {
  readonly recent: CallCounts
  readonly usual: CallCounts
  /** The length of the period that the counts cover. */
  readonly ms: number
  /** Whether 4xx responses currently count as failures. */
  readonly hasJumped: boolean
}

const NO_COUNTS: CallCounts = { calls: 0, failed: 0 }
const NONE: ClientErrors = { recent: NO_COUNTS, usual: NO_COUNTS, ms: 0, hasJumped: false }

function addTo(earlier: CallCounts, keptCalls: number, window: CallCounts): CallCounts {
  const weight = Math.min(1, keptCalls / earlier.calls)
  return { calls: weight * earlier.calls + window.calls, failed: weight * earlier.failed + window.failed }
}

/**
 * @param before the responses before the upgrade, if they were counted
 * @param soakMs the soak time of the version's schedule, by which the version counts as new for longer
 */
export function addResponses(
  known: ClientErrors = NONE,
  window: CallCounts & { ms: number },
  before: CallCounts | undefined,
  soakMs: number
): ClientErrors {
  const recent = addTo(known.recent, RECENT_CALLS, window)
  const isJudged = known.hasJumped || known.ms < NEW_MS + soakMs
  const hasJumped =
    isJudged && before !== undefined && failureRate(before) <= FEW && mostlyFails(recent) && failsMore(recent, before)
  return { recent, usual: addTo(known.usual, MOST_WEIGHT, window), ms: known.ms + window.ms, hasJumped }
}

export const describeJump = (before: CallCounts): string =>
  `most responses have a 4xx status, compared with ${formatPercent(Number(failureRate(before).toPrecision(2)))} before the upgrade`

/** Returns the counts for the baseline of the next version. */
export const usualClientErrors = ({ usual }: ClientErrors): CallCounts => ({
  calls: Math.round(usual.calls),
  failed: Math.round(usual.failed)
})
