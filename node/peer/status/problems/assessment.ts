/**
 * Collects the problems of the fleet as one peer sees it (SPEC C50): its own problems, those that other peers have published,
 * and those that follow from the records. The result depends only on the arguments.
 */

import { formatRemedy } from '../../../../src/remedy.ts'
import { assessHealth } from '../health/incidents.ts'
import { isOffAsAllowed } from '../report/absent-hosts.ts'
import { isEchoOfOutage, isGone, listUnreachable } from '../report/peer-status.ts'
import type { ConcernKind, PeerStatus, Status } from '../report/status.ts'
import type { Surroundings } from './kind-definition.ts'
import { isDerived, PROBLEM_KINDS } from './kinds.ts'
import { Onsets, type Problem, SEVERITIES } from './problem.ts'
import { fromFaults } from './published-faults.ts'
import { isPlanned } from './turn-kinds.ts'
import {
  adviseOn,
  concernKindOf,
  describeProblem,
  listExplainedFailures,
  remedyForReport,
  toConcerns
} from './wording.ts'

/** The order in which problems of the same severity are listed. */
const ORDER: readonly ConcernKind[] = [
  ...(['version', 'fork', 'isolated', 'peer', 'failed', 'halt', 'root', 'ticket', 'disk', 'clock'] as const),
  ...(['setting', 'alarm', 'host', 'held', 'aborted', 'approval', 'adoption', 'pause'] as const)
]

export type Assessment = Pick<Status, 'health' | 'halts' | 'fleetProblems' | 'concerns'>

/**
 * @param own the problems that the queried peer's own sources report. They are more recent and more detailed than its annex.
 * @param onsets the times at which earlier calls first saw each problem
 */
export function assess(observed: Status, own: readonly Problem[], onsets = new Onsets()): Assessment {
  const reported = [
    ...own.map((one) => ({ ...one, subject: { ...one.subject, peer: observed.peer } })),
    ...observed.peers
      .filter((one) => !one.self && !isGone(one))
      // Nobody can repair a host that is switched off, and it reports its problems again when it returns.
      .filter((one) => !isOffAsAllowed(one))
      .flatMap(({ peer, faults }) => fromFaults(peer, faults, Date.parse(observed.at)))
  ]
  const undated = reported.map((one) => ({ since: observed.at, ...one }))
  const causes = undated.filter((one) => adviseOn(one).explainsFailures)
  const findHostFix: Surroundings['findHostFix'] = (peer, object) => {
    const cause = causes.find(({ subject }) => subject.peer === peer && (subject.object ?? object) === object)
    return cause && remedyForReport(cause, observed)
  }
  const judged = assessHealth(observed, (...place) => findHostFix(...place) !== undefined, onsets.current)
  const surroundings = { status: { ...observed, ...judged }, findHostFix }
  const derived = Object.entries(PROBLEM_KINDS).flatMap(([kind, row]) =>
    isDerived(row) ? row.find(surroundings).map((one) => ({ ...one, kind })) : []
  )
  const unreachable = listUnreachable(observed, derived)
  const ofHosts = reported.filter(({ kind, subject }) => !isEchoOfOutage(kind, subject.name, unreachable))
  const problems = onsets
    .date([...derived.filter((one) => !isPlanned(one, observed)), ...ofHosts], observed.at)
    // A problem of a host is as severe as the failures that it causes.
    .map((one): Problem => (listExplainedFailures(one, observed).length > 0 ? { ...one, severity: 'bad' } : one))
  return { ...judged, ...describeAll(problems, surroundings) }
}

/** Sorts problems, worst first, and adds their words. */
export function describeAll(
  problems: readonly Problem[],
  surroundings: Surroundings
): Omit<Assessment, 'health' | 'halts'> {
  const rank = (one: Problem): number =>
    SEVERITIES.indexOf(one.severity) * ORDER.length + ORDER.indexOf(concernKindOf(one, surroundings))
  const ranks = new Map(problems.map((one) => [one, rank(one)]))
  const sorted = problems.toSorted((a, b) => ranks.get(a)! - ranks.get(b)!)
  return {
    fleetProblems: sorted.map((one) => describeProblem(one, surroundings)),
    concerns: toConcerns(sorted, surroundings)
  }
}

/** Adds a fix to each fault that a peer has published, for the released `faults` in the status. */
export function withFaultFixes(status: Status): Status {
  const withFixes = ({ peer, faults }: PeerStatus): PeerStatus['faults'] =>
    faults.map((fault) => ({
      ...fault,
      fix: formatRemedy(remedyForReport({ since: '', ...fromFaults(peer, [fault], 0)[0]! }, status))
    }))
  return {
    ...status,
    peers: status.peers.map((one) => (one.faults.length ? { ...one, faults: withFixes(one) } : one))
  }
}
