/** Judges what the rehearsal and the comparison of an object have found, and turns that into the fields of the annex (SPEC L23, L24, L55). */
import type { UpgradeLog } from '../../../upgrade/log.ts'
import {
  type Accepted,
  type FindingLevel,
  fitLines,
  type HaltingFinding,
  haltedBy,
  isAccepted,
  isFindingAccepted,
  listPassed,
  type RehearsalResult
} from '../../../upgrade/peer-rehearsal.ts'
import { type AnnexFields, jsonBytes } from '../../protocol/annex.ts'
import type { ObjectState, StoredResult } from '../../protocol/lifecycle.ts'

/** The share of the annex for the results and their lists, and the least that the lists get of it. */
const REPORT_BYTES = 3_400
const LEAST_LIST_BYTES = 600
/** This many findings are published with their text, however many ids follow them. */
const LEAST_DESCRIBED = 4

export interface KnownAcceptances extends Accepted {
  readonly log: UpgradeLog
}

export interface Judged {
  result: RehearsalResult
  open: readonly HaltingFinding[]
  accepted: readonly HaltingFinding[]
  notCompared: readonly string[]
}

/** Splits the findings of a result into those that still halt this peer, and the others. */
export function sortOut(known: KnownAcceptances, { object, current }: ObjectState, stored: StoredResult) {
  const passed = listPassed(known.log, object, current?.version ?? 0, stored.result)
  const { open = [], accepted = [] } = Object.groupBy(stored.lists?.findings ?? [], (one) =>
    isFindingAccepted(known, stored.entry, one, passed) ? 'accepted' : 'open'
  )
  return { open, accepted }
}

/** Whether an operator has accepted all that this peer last found about an entry, either as a whole or one finding at a time. */
export function areFindingsAccepted(
  known: KnownAcceptances,
  state: ObjectState,
  entry: string,
  level: FindingLevel
): boolean {
  if (isAccepted(known.statements, entry, level)) return true
  const last = [state.comparison, state.rehearsal].find((one) => one?.entry === entry)
  if (last === undefined) return false
  const { open, accepted } = sortOut(known, state, last)
  return accepted.length > 0 && open.length === 0
}

/**
 * Returns the one result that a peer publishes for an object.
 * @param halts whether a result keeps this peer from installing its version
 */
export function judgeObject(
  known: KnownAcceptances,
  state: ObjectState,
  halts: (stored: StoredResult) => boolean
): Judged | undefined {
  const { rehearsal, comparison } = state
  const judge = (stored: StoredResult): Judged => applyAcceptances(known, state, stored, halts(stored))
  if (comparison === undefined) return rehearsal && judge(rehearsal)
  if (rehearsal === undefined) return judge(comparison)
  if (rehearsal.entry === comparison.entry) return join(judge(rehearsal), judge(comparison))
  // The host of a run may have rehearsed a later release than the one that it installs. If both halt, the operator has moved on.
  const isLater = rehearsal.result.version > comparison.result.version
  const matters = halts(rehearsal) || !halts(comparison)
  return judge(isLater && matters ? rehearsal : comparison)
}

/** Other peers rely on what a rehearsal has covered, and `undo` on what it knows about the rollback, so a comparison only adds to it. */
function join(rehearsed: Judged, compared: Judged): Judged {
  const { level: _, ...known } = rehearsed.result
  const hasRehearsed = known.compared !== undefined
  if (hasRehearsed && compared.result.findings.length === 0) return { ...rehearsed, result: known }
  const isNew = ({ id }: HaltingFinding): boolean => !rehearsed.accepted.some((one) => one.id === id)
  const accepted = [...rehearsed.accepted, ...compared.accepted.filter(isNew)]
  const notCompared = [...new Set([...compared.notCompared, ...rehearsed.notCompared])]
  const totals = { open: compared.open.length, accepted: accepted.length, notCompared: notCompared.length }
  const covered = hasRehearsed && { scope: known.scope, compared: known.compared, notes: known.notes }
  const result = { ...known, ...compared.result, ...covered, skipped: fitLines(notCompared), totals }
  return { result, open: compared.open, accepted, notCompared }
}

/** A result has its level only for as long as a finding halts this peer. */
function applyAcceptances(known: KnownAcceptances, state: ObjectState, stored: StoredResult, halts: boolean): Judged {
  const { result, lists } = stored
  const { level: _, ...overridden } = result
  if (lists === undefined) return { result: halts ? result : overridden, open: [], accepted: [], notCompared: [] }
  const { notCompared } = lists
  const { open, accepted } = sortOut(known, state, stored)
  const counts = result.counts && { ...result.counts }
  for (const { rank } of accepted) if (counts !== undefined && rank !== 'unknown') counts[rank] -= 1
  const totals = { open: open.length, accepted: accepted.length, notCompared: notCompared.length }
  const verdict = !halts ? overridden : { ...result, ...(open.length > 0 && haltedBy(open)) }
  return { result: { ...verdict, ...(counts && { counts }), totals }, open, accepted, notCompared }
}

/** Spends the space on what an operator needs most: the ids that halt, then what was not compared, and then further texts. */
export function toReports(judged: readonly (Judged & { object: string })[]): AnnexFields {
  const rehearsals = Object.fromEntries(judged.map(({ object, result }) => [object, result]))
  let left = Math.max(LEAST_LIST_BYTES, REPORT_BYTES - jsonBytes(rehearsals))
  const fits = (item: object): boolean => {
    left -= jsonBytes(item) + 1
    return left >= 0
  }
  // A list that nobody is waiting for would take space from the peer's other reports for good.
  const current = judged.filter(
    ({ result }) => result.level !== undefined || result.version === judged[0]!.result.version
  )
  const listed = current
    .flatMap(({ object, open }) => open.map(({ id, rank, text }, at) => ({ item: { object, id, rank }, text, at })))
    .sort((a, b) => a.at - b.at)
    .filter(({ item, text }, at) => fits(at < LEAST_DESCRIBED ? { ...item, text } : item))
  const notCompared = current
    .filter(({ result, notCompared }) => notCompared.join() !== result.skipped.join())
    .flatMap(({ object, notCompared }) => notCompared.map((text) => ({ object, text })))
    .filter(fits)
  const open = listed.map(({ item, text }, at) => (at < LEAST_DESCRIBED || fits({ text }) ? { ...item, text } : item))
  const accepted = current
    .flatMap(({ object, accepted }) => accepted.map(({ id, rank }) => ({ object, id, rank, accepted: true as const })))
    .filter(fits)
  return { rehearsals, findings: [...open, ...accepted], notCompared }
}
