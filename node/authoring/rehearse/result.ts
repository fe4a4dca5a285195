/** The result that `upstart rehearse` prints for one object, and how it follows from the report of the engine (SPEC Q20). */
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import { type Finding, isAboutResponses, type Moment, summarize } from '../../platform/rehearsal/findings.ts'
import type { RehearsalReport, RehearsedForm } from '../../platform/rehearsal/report.ts'
import { CONVERSION } from '../../platform/rehearsal/stage.ts'
import type { RehearsedServer } from './server-rehearsal.ts'

export interface PlayedRequests {
  /** The number of distinct requests whose responses were compared. */
  played: number
  /** The number of requests that succeeded before and fail now. */
  refused: number
  /** A description of one such request, or null if there is none. */
  example: string | null
  lacking: string[]
}

export interface Rehearsal {
  object: string
  from: number
  to: number
  /** Whether the rehearsal has passed. If it is false without a `failure`, an obstacle has kept data from being compared. */
  ok: boolean
  /** The step that failed, or null if none did. `said` holds the last lines that the code printed or logged. */
  failure: { step: string; reason: string; said: readonly string[] } | null
  /** The duration of the transform function, including copying the state. The object does not serve calls during this time. */
  transformMs: number
  /** The time until the new object is healthy. The object does not serve calls during this time. */
  startMs: number
  stateBytes: number
  /** The free disk space that a peer needs to start the upgrade. */
  neededBytes: number
  newStateBytes: number
  /** The peak resident memory of all hosted processes, sampled every 50 ms, or null if the system does not report it. */
  peakMemoryBytes: number | null
  /** The versions that were started after the upgrade. */
  served: number[]
  /** The older versions that were not started because the fleet has retired them, or null if the state does not record retirements. */
  retired: number[] | null
  /** The number of observer calls that were compared, or null if there is no specification. */
  observed: number | null
  /** The result of converting every entry with the class's form and back again, or null if the class has no form. */
  converted: RehearsedForm | null
  /** The result of replaying the recorded requests, or null if none were given. `lacking` lists the missing credentials. */
  requests: PlayedRequests | null
  /** Advice about the state. It does not fail the rehearsal. */
  notes: string[]
  /** The differences in responses and data. Those that halt come first. */
  findings: Finding[]
  /** What was compared and what was not, for the upgrade and its rollback together. Only the upgrade's result has this field. */
  evidence?: Pick<
    RehearsalReport,
    'coverage' | 'obstacle' | 'compared' | 'skipped' | 'ignored' | 'collections' | 'oldFailure'
  >
  /** The rehearsal of the rollback on the upgraded state. If it is null, `noRollback` gives the reason. */
  rollback: Rehearsal | null
  noRollback: string | null
  /** For a server, the steps that were tested. The server itself is never started. */
  server?: RehearsedServer
}

export const emptyResult = (object: string, from: number, to: number, stateBytes: number): Rehearsal => ({
  object,
  from,
  to,
  ok: false,
  failure: null,
  transformMs: 0,
  startMs: 0,
  stateBytes,
  neededBytes: 2 * stateBytes + HOST_DEFAULTS.reserveBytes,
  newStateBytes: 0,
  peakMemoryBytes: null,
  served: [],
  retired: null,
  observed: null,
  converted: null,
  requests: null,
  notes: [],
  findings: [],
  rollback: null,
  noRollback: null
})

function failureOf(finding: Finding): Rehearsal['failure'] {
  const { kind, unit, after, examples } = finding
  const isOfForm = kind === 'round trip' || kind === 'law' || kind === 'unmatched'
  const compared = !isAboutResponses(finding) ? 'data' : unit === 'call' ? 'observers' : 'requests'
  const reason = [summarize(finding), ...examples.slice(0, 1)].join('; for example, ')
  return { step: isOfForm ? CONVERSION : `${compared} after the ${after}`, reason, said: [] }
}

/** Fills in the result of the upgrade or of the rollback. @param given which kinds of samples the engine was given */
export function fillIn(
  result: Rehearsal,
  report: RehearsalReport,
  after: Moment,
  given: { hasRequests: boolean; hasObservers: boolean }
): void {
  const { failure, requests: played, calls, ...measured } = report[after]!
  const { lacking } = report
  const findings = report.findings.filter((one) => one.after === after && one.kind !== 'failure')
  const failing = findings.filter(({ kind, unit }) => kind === 'fails' && unit === 'request')
  const refused = failing.reduce((sum, { count }) => sum + count, 0)
  const halting = findings.find(({ halts }) => halts)
  Object.assign(result, measured, { findings })
  result.failure = failure ?? (halting === undefined ? null : failureOf(halting))
  if (given.hasObservers) result.observed = calls
  if (given.hasRequests) result.requests = { played, refused, example: failing[0]?.examples[0] ?? null, lacking }
  if (after === 'upgrade' && (given.hasRequests || given.hasObservers)) result.failure ??= report.oldFailure
  if (given.hasRequests && played === 0 && lacking.length > 0) {
    const reason = `none of the recorded requests was sent, because they need credentials that are missing: ${lacking.join(', ')}`
    result.failure ??= { step: `requests after the ${after}`, reason, said: [] }
  }
  result.ok = result.failure === null && report.obstacle === null
}
