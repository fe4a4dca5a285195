/** Looks up the words for problems in the table of kinds, and projects problems onto the released `concerns` of the status. */

import { type Remedy, withFix } from '../../../../src/remedy.ts'
import { findCase } from '../health/fleet-health.ts'
import { hostOf, placeOn } from '../remedies/peer-remedies.ts'
import { nameIn, namer, namesIn } from '../report/peer-status.ts'
import type { Concern, ConcernKind, Status } from '../report/status.ts'
import type { Description, ReportedRow, Surroundings } from './kind-definition.ts'
import { isDerived, rowOf } from './kinds.ts'
import { affectedPeers, type DescribedProblem, type Facts, keyOf, type Problem, type Wording } from './problem.ts'

const MAX_CONCERN_PEERS = 8

/** Returns the text of a problem that a peer reports about itself, without the name of that peer. */
export function reportedText(problem: Problem): string {
  const row = rowOf(problem.kind)
  return problem.quote ?? (isDerived(row) ? undefined : row.text?.(problem)) ?? row.title
}

/** Finds the row of a reported problem. If its facts fail validation, it is treated like a problem of an unknown kind. */
function validate(problem: Problem): { row: ReportedRow; valid: Problem } {
  const row = rowOf(problem.kind)
  const facts = isDerived(row) ? undefined : row.facts.safeParse(problem.facts).data
  if (!isDerived(row) && facts !== undefined) return { row, valid: { ...problem, facts } }
  const concern = typeof row.concern === 'string' ? row.concern : 'host'
  return { row: { ...(rowOf('unknown') as ReportedRow), concern }, valid: problem }
}

/** Returns what a reported problem means for an operator. */
export function adviseOn(problem: Problem) {
  const { row, valid } = validate(problem)
  return {
    concern: typeof row.concern === 'string' ? row.concern : row.concern(valid),
    affectsClients: row.affectsClients?.(valid) ?? false,
    explainsFailures: row.explainsFailures?.(valid) ?? false,
    otherPeers: row.otherPeers?.(valid) ?? []
  }
}

/**
 * Returns the remedy for a reported problem. Only facts that pass validation are used, since they appear in commands.
 * @param peers the peers that have the problem
 */
export function remedyForReport(problem: Problem, status: Status, peers = affectedPeers(problem)): Remedy {
  const { row, valid } = validate(problem)
  const remedy = problem.advice ?? row.remedy(valid, status)
  return peers.length === 1 ? placeOn(remedy, hostOf(status, peers[0]!)) : remedy
}

/** Describes each failure of an object that a reported problem explains, one clause per object. */
export function listExplainedFailures(problem: Problem, { peers }: Pick<Status, 'peers'>): string[] {
  const host = peers.find(({ peer }) => peer === problem.subject.peer)
  if (host === undefined || !adviseOn(problem).explainsFailures) return []
  return Object.entries(host.objects).flatMap(([object, record]) => {
    const found = (problem.subject.object ?? object) === object ? findCase(host, object, record) : undefined
    return found === undefined ? [] : [`${object} ${record.version} has a fault there (${found.reason})`]
  })
}

type Alike = readonly [Problem, ...Problem[]]

/** Words several problems of one kind as one entry. */
function describeAlike(
  alike: Alike,
  surroundings: Surroundings
): Wording & Pick<Concern, 'heading' | 'peers'> & { concern: ConcernKind } {
  const [first] = alike
  const { status } = surroundings
  const row = rowOf(first.kind)
  const peers = [...new Set(alike.flatMap(affectedPeers))]
  if (isDerived(row)) {
    const description: Description<Facts> = { ...surroundings, alike, peers }
    const heading = {
      text: row.text(first, description),
      cause: row.cause === undefined ? (first.detail ?? null) : row.cause(first, description)
    }
    return {
      concern: typeof row.concern === 'string' ? row.concern : row.concern(first, description),
      ...heading,
      heading,
      ...withFix(row.remedy(first, description)),
      affectsClients: alike.some((one) => row.affectsClients?.(one, description) === true),
      peers
    }
  }
  const { concern, affectsClients, otherPeers } = adviseOn(first)
  // A peer refers to other peers by their short ids.
  const named = otherPeers.length === 0 ? (text: string) => text : namer(status.peers)
  const [failure] = alike.flatMap((one) => listExplainedFailures(one, status))
  const cause = [first.detail, failure].filter((part) => part !== undefined).join('; ')
  const reported = named(reportedText(first))
  const details = [reported === row.title ? '' : reported.replace(`${row.title}: `, ''), cause].filter(
    (part) => part !== ''
  )
  return {
    concern,
    // The source of a setting, such as a line of the configuration file, already says that the queried peer is meant.
    text: `${first.setting === undefined ? `${namesIn(status, peers)}: ` : ''}${reported}`,
    cause: cause === '' ? null : cause,
    heading: { text: `${namesIn(status, peers)}: ${row.title}`, cause: details.join(': ') || null },
    ...withFix(remedyForReport(first, status, peers)),
    affectsClients: affectsClients || failure !== undefined,
    peers: [...new Set([...otherPeers, ...peers])]
  }
}

/** Returns a text without users' data. Names of peers and objects are validated, and the other words are constants. */
export function summarize({ kind, subject, facts }: Problem, status: Pick<Status, 'peers'>): string {
  const { peer, object, version } = subject
  const what = [object ?? (version === undefined ? undefined : 'version'), version].filter((one) => one !== undefined)
  const where = peer === undefined ? [] : [`${what.length === 0 ? '' : 'on '}${nameIn(status, peer)}`]
  const named = [...what, ...where].join(' ')
  const cause = rowOf(kind).publicCause?.(facts)
  return `${named === '' ? '' : `${named}: `}${rowOf(kind).title}${cause === undefined ? '' : ` (${cause})`}`
}

export function describeProblem(problem: Problem, surroundings: Surroundings): DescribedProblem {
  const { kind, subject, severity, since, facts } = problem
  const { concern: _, heading: __, ...wording } = describeAlike([problem], surroundings)
  const summary = summarize(problem, surroundings.status)
  return { key: keyOf(problem), kind, subject, severity, since, facts, summary, ...wording }
}

/** One cause, such as a wrong address in a shared configuration, can give many hosts the same problem. */
function groupOf(problem: Problem): string {
  const { kind, severity, detail, setting } = problem
  const row = rowOf(kind)
  if (!isDerived(row)) return JSON.stringify([kind, severity, reportedText(problem), detail, setting])
  return row.groupBy === undefined ? keyOf(problem) : `${kind} ${row.groupBy(problem)}`
}

/** Returns one concern for each group of problems that are alike. @param problems the problems, worst first */
export function toConcerns(problems: readonly Problem[], surroundings: Surroundings): Concern[] {
  return ([...Map.groupBy(problems, groupOf).values()] as unknown as Alike[]).map((alike) => {
    const { severity: grade, subject } = alike[0]
    const { concern: kind, peers, ...wording } = describeAlike(alike, surroundings)
    const { object = null, version = null } = subject
    return {
      kind,
      grade,
      ...wording,
      peers: peers.slice(0, MAX_CONCERN_PEERS),
      object,
      version,
      keys: alike.map(keyOf)
    }
  })
}

export const concernKindOf = (problem: Problem, surroundings: Surroundings): ConcernKind => {
  const { concern } = rowOf(problem.kind)
  return typeof concern === 'string' ? concern : describeAlike([problem], surroundings).concern
}
