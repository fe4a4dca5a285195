/** Reads from a status what peers have rehearsed. */

import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import type { FindingRank, RankedFinding } from '../../../../src/upgrade/peer-rehearsal.ts'
import { isGone } from './peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from './status.ts'

export interface PeerRehearsal {
  peer: PeerStatus
  object: string
  result: NonNullable<PeerStatus['rehearsals']>[string]
}

/** Joins the results in an annex with their lists. */
export function readRehearsals(
  annex: AnnexFields
): Pick<PeerStatus, 'rehearsals' | 'rehearsalNeedsMib' | 'rehearsalSteps'> {
  const { rehearsals, rehearsalNeedsMib, rehearsalSteps, findings = [], notCompared = [] } = annex
  const joined = Object.entries(rehearsals ?? {}).map(([name, result]) => {
    if (result.totals === undefined) return [name, result] as const
    const ranked = findings.flatMap(({ object, ...finding }) => (object === name ? [finding] : []))
    const listed = notCompared.flatMap(({ object, text }) => (object === name ? [text] : []))
    // If `skipped` was cut, its last line only counts the rest.
    const short = result.skipped.length < result.totals.notCompared ? result.skipped.slice(0, -1) : result.skipped
    return [name, { ...result, ranked, notCompared: listed.length < short.length ? short : listed }] as const
  })
  return {
    ...(rehearsals && { rehearsals: Object.fromEntries(joined) }),
    ...(rehearsalNeedsMib && { rehearsalNeedsMib }),
    ...(rehearsalSteps && { rehearsalSteps })
  }
}

export function describeRehearsing({ rehearsalSteps }: PeerStatus, object: string): string {
  const step = rehearsalSteps?.[object]
  return step === undefined ? 'rehearsing on a copy of its data' : `rehearsing: ${step}`
}

/** The names of the ranks, with the worst first. */
export const RANK_NAMES: Readonly<Record<RankedFinding['rank'], string>> = {
  data: 'lost data',
  failures: 'failing requests',
  unknown: 'not compared',
  values: 'changed values',
  presentation: 'presentation'
}
const RANKS = Object.keys(RANK_NAMES) as RankedFinding['rank'][]

export const formatCounts = (counts: Readonly<Record<FindingRank, number>>): string =>
  RANKS.flatMap((rank) =>
    rank === 'unknown' || counts[rank] === 0 ? [] : `${RANK_NAMES[rank]}: ${counts[rank]}`
  ).join(', ')

/** Returns the counts as a line, unless there is at most one finding, whose own text says more. */
export const summarizeCounts = (counts: Readonly<Record<FindingRank, number>> | undefined): string[] =>
  Object.values(counts ?? {}).reduce((sum, count) => sum + count, 0) > 1 ? [formatCounts(counts!)] : []

/** Lists the findings that still halt any of these rehearsals, each once, with the worst first. */
export function listOpenFindings(rehearsals: readonly Pick<PeerRehearsal, 'result'>[]): RankedFinding[] {
  const open = rehearsals
    .flatMap(({ result }) => (result.level === undefined ? [] : (result.ranked ?? [])))
    .filter(({ accepted }) => accepted !== true)
  return sortFindings(open)
}

/** Returns each finding once, with the worst first. */
export function sortFindings(findings: readonly RankedFinding[]): RankedFinding[] {
  const sorted = findings.toSorted((a, b) => RANKS.indexOf(a.rank) - RANKS.indexOf(b.rank))
  return sorted.filter(({ id }, at) => sorted.findIndex((one) => one.id === id) === at)
}

/** Whether a finding says that the old code does not work after the rollback. */
export const isAboutRollback = ({ id }: Pick<RankedFinding, 'id'>): boolean => /^[^:]+:no-rollback(@|$)/.test(id)

/** An id begins with the service and the kind of the finding. */
const kindOf = ({ id }: Pick<RankedFinding, 'id'>): string => id.split(/[:@]/)[1] ?? ''

const isOfOldCode = (kind: string): boolean => kind.startsWith('old-code-')

/** Lists the kinds of what the rehearsals of a shared database have found, even if it was accepted. */
const listDatabaseKinds = (status: Pick<Status, 'peers'>, version: number): string[] =>
  listRehearsals(status, version).flatMap(({ result }) => (result.hasDatabase ? (result.ranked ?? []).map(kindOf) : []))

export const removesNames = (status: Pick<Status, 'peers'>, version: number): boolean =>
  listDatabaseKinds(status, version).includes('vanished')

export const hasOldCodeFailed = (status: Pick<Status, 'peers'>, version: number): boolean =>
  listDatabaseKinds(status, version).some(isOfOldCode)

/** Returns a warning if the open findings say that the old code fails once a shared database is migrated. */
export function warnOfOldCode(status: Pick<Status, 'peers'>, version: number): string | undefined {
  const halting = listHalting(status, version).filter(({ result }) => result.hasDatabase)
  const kinds = listOpenFindings(halting).map(kindOf)
  const isCertain = kinds.some(isOfOldCode) || kinds.includes('required')
  const isIrreversible = halting.some(({ result }) => result.isIrreversible)
  if (!isCertain && !(isIrreversible && kinds.includes('vanished'))) return undefined
  const warning = `the old code ${isCertain ? 'will' : 'may'} fail on each host until that host has upgraded`
  return isIrreversible ? `${warning}, and "undo" will need --force` : warning
}

/** Says what `undo` needs once such a finding is accepted. The hosts keep no copy of a shared database. */
export const describeLostRollback = (upgrade?: Pick<LoggedUpgrade, 'migrateOnce'>): string =>
  upgrade?.migrateOnce === undefined
    ? '"undo" will need --force, or --restore-data, which gives up the later writes'
    : '"undo" will need --force, and you would have to restore the old schema yourself'

/** Returns the number of findings that halt a peer, but for which its annex has no room. */
export const countUnlisted = ({ result: { level, totals, ranked = [] } }: PeerRehearsal): number =>
  level === undefined || totals === undefined
    ? 0
    : totals.open - ranked.filter(({ accepted }) => accepted !== true).length

/** Whether a rehearsal halts only because it could not compare the data, and so says nothing against the version. */
export function isIncomplete(result: PeerRehearsal['result']): boolean {
  const unknown = listOpenFindings([{ result }]).filter(({ rank }) => rank === 'unknown')
  return unknown.length > 0 && unknown.length === result.totals?.open
}

/** Whether a host could not compare its real data. That host waits, and the roll-out goes on without it (SPEC L55). */
export const isUncompared = (result: PeerRehearsal['result']): boolean =>
  isIncomplete(result) && listOpenFindings([{ result }]).every(({ id }) => id.includes(':not-compared:real-'))

/** Whether a finding leaves open that the migration ends at all. */
export const mayHang = ({ id }: Pick<RankedFinding, 'id'>): boolean => /:not-compared:(time|database)$/.test(id)

export const OUTAGE_WARNING = 'a migration that hangs on the live data causes an outage'

/** Names what has produced a result. */
export const nameTest = ({ comparison }: PeerRehearsal['result']): string =>
  comparison === 'done' ? 'the comparison of the data' : 'the rehearsal'

export const listHalting = (status: Pick<Status, 'peers'>, version: number): PeerRehearsal[] =>
  listRehearsals(status, version).filter(({ result }) => result.level !== undefined)

/** Whether rehearsals halt a version, but none of them has found anything against it. */
export function isOnlyIncomplete(status: Pick<Status, 'peers'>, version: number): boolean {
  const halting = listHalting(status, version)
  return halting.length > 0 && halting.every(({ result }) => isIncomplete(result))
}

/** Returns the position of a rehearsal's worst rank. If its findings are not listed, it is the worst rank that its level may stand for. */
function worstRank(rehearsal: PeerRehearsal): number {
  const assumed = rehearsal.result.level === 'data' ? 'data' : 'failures'
  return RANKS.indexOf(listOpenFindings([rehearsal])[0]?.rank ?? assumed)
}

/** Lists the rehearsals of a version on the known peers. Those that halt the roll-out come first, and the worst of them first. */
export function listRehearsals({ peers }: Pick<Status, 'peers'>, version: number): PeerRehearsal[] {
  const weight = ({ result }: PeerRehearsal): number =>
    result.level !== undefined ? 3 : result.findings.length > 0 ? 2 : result.scope !== 'conversions' ? 1 : 0
  return peers
    .filter((peer) => !isGone(peer))
    .flatMap((peer) => Object.entries(peer.rehearsals ?? {}).map(([object, result]) => ({ peer, object, result })))
    .filter(({ result }) => result.version === version)
    .sort((a, b) => weight(b) - weight(a) || worstRank(a) - worstRank(b))
}

/** Whether a peer's failure of a version is a finding of its rehearsal, or of the comparison of its data. */
export function isHaltedByRehearsal({ rehearsals }: PeerStatus, object: string, version: number): boolean {
  const result = rehearsals?.[object]
  return result?.version === version && result.level !== undefined && !isUncompared(result)
}
