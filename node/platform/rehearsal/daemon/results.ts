/** Splits the report of a rehearsal into the result that is gossiped, and the details that only operators may read. */
import { formatSome, shortenAtWord } from '../../../../src/format.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import {
  FINDING_RANKS,
  type FindingRank,
  failedComparisonId,
  fitLines,
  type HaltingFinding,
  haltedBy,
  MAX_GAP_TEXT,
  MAX_RESULT_LINES,
  MAX_RESULT_TEXT,
  type RehearsalLists,
  type RehearsalResult,
  unrehearsedDatabaseId
} from '../../../../src/upgrade/peer-rehearsal.ts'
import { excerptCause } from '../../../base/os/cause-lines.ts'
import {
  declarationFor,
  describeRoute,
  describeSubject,
  type Finding,
  findingId,
  formatId,
  isAboutResponses,
  isSchemaKind,
  listWiderIds,
  rankOf,
  summarize,
  worstFirst
} from '../../rehearsal/findings.ts'
import { describeCompared, type FirstFailure, type Obstacle, type RehearsalReport } from '../../rehearsal/report.ts'
import { type EarlierStarts, mustStart } from './earlier-starts.ts'

/** How many lines of the code's output the details include for a failed step. */
const MAX_OUTPUT_LINES = 20
/** The number of findings that keep their examples, and the number that the details list at all. */
const MAX_DETAILED = 50
const MAX_LISTED = 500
const MAX_EXAMPLE_LENGTH = 1_000
const MAX_NAMED_CHANGES = 4
/** A rehearsal runs the migration and its reverse several times, so a limit that is only a little higher would fail again. */
const LIMIT_FACTOR = 4

interface DetailedFinding extends Partial<Pick<HaltingFinding, 'id' | 'rank'>> {
  summary: string
  halts: boolean
  examples: string[]
  declaration: string | null
}

/** What `upstart findings` shows. The examples and the failures are users' data. */
export interface RehearsalDetails {
  object: string
  version: number
  compared: string
  /** Whether the real data was compared, and not a copy. */
  isReal?: true
  /** The arguments of the `upstart recover` that repairs what a later comparison has found. `from` is empty if that state is gone. */
  recovery?: { from: string; only: string[] }
  /** The worst come first. A result that 0.3.0 has stored has no ids, ranks or counts. */
  findings: DetailedFinding[]
  counts?: Record<FindingRank, number>
  failures: { step: string; reason: string; output: string[] }[]
  /** What the new version printed while it served the sample, if some requests failed. */
  output?: string[]
  firstFailure?: FirstFailure
  /** Only the rehearsal of a database has it. */
  publicErrors?: RehearsalReport['publicErrors']
  skipped: string[]
  /** The fields in which the old version differs from itself. */
  ignored: string[]
}

export interface Rehearsed {
  result: RehearsalResult
  lists: RehearsalLists
  details: RehearsalDetails
  /** Whether it was observed that neither `migrate` nor the start of a release changes this peer's data. */
  isDataUnchanged: boolean
}

export interface Subject extends Pick<RehearsalResult, 'version' | 'scope'> {
  object: string
  /** Whether the upgrade waits for an operator if an obstacle keeps the data from being compared. */
  mustCompareData: boolean
  /** Whether the version is a release from a service file, which has no `upgrade.ts` for declarations. @default false */
  isRelease?: boolean
  /** Whether this is the rehearsal of `migrateOnce` on a copy of a shared database. @default false */
  isDatabase?: boolean
  /** Whether this is the comparison of the real data before the commit. @default false */
  isReal?: boolean
  /** It is present only for such a release. */
  earlierStarts?: EarlierStarts | undefined
  /** The time limit of the rehearsal. @default no limit */
  limitMs?: number
}

const clip = (text: string, most = MAX_RESULT_TEXT): string => shortenAtWord(text, most)

const clipExample = (text: string): string => clip(text, MAX_EXAMPLE_LENGTH)

const excerpt = (said: readonly string[]): string[] => excerptCause(said, MAX_OUTPUT_LINES).map(clipExample)

const OBSTACLES: Readonly<Record<Obstacle, (test: string) => string>> = {
  time: (test) => `the ${test} ran out of time`,
  space: () => 'the host has too little disk space or memory',
  error: (test) => `a step of the ${test} failed`
}

const UNREHEARSED = 'database'

const NO_LONGER_STARTS =
  'the running version used to start on a copy of its data but fails now, so the data may be damaged, and the new version was not started'

/** Why a rehearsal ended before it was complete. */
export interface Interruption {
  /** The reason, without users' data. */
  why: string
  /** Null if this peer is not meant to compare the data. */
  obstacle: Obstacle | null
  /** Whether the time limit has ended the rehearsal. @default false */
  isAtLimit?: boolean
  /** The message of the error behind it, which may contain users' data. */
  cause?: string | undefined
}

interface Observed extends Pick<RehearsalDetails, 'failures' | 'skipped' | 'ignored'> {
  findings: readonly Finding[]
  /** Undefined if nothing was compared. */
  compared: string | undefined
  obstacle: Obstacle | null
  isAtLimit: boolean
  isDataChanged: boolean | undefined
  starts: RehearsalReport['starts']
  replacedFiles?: readonly string[] | undefined
  /** Whether the old code has started after the rollback, and its responses were compared. */
  hasServedRollback?: boolean
  /** Whether it has started, and the rehearsal has left out no step after that. */
  hasRolledBack?: boolean
  hasTriedOldCode?: boolean | undefined
  isPartial?: true | undefined
  uncomparedReads?: number | undefined
}

/** Describes the first changes, and names the places of the others. What the rollback merely shows again is left out. */
function describeChanges(reported: readonly Finding[]): string[] {
  const places = [...Map.groupBy(reported, ({ subject, unit }) => describeSubject(subject, unit))]
  const count = places.length <= MAX_RESULT_LINES ? places.length : MAX_RESULT_LINES - 1
  const lines = places
    .slice(0, count)
    .map(([, some]) => summarize(some.find(({ after }) => after === 'upgrade') ?? some[0]!))
  const others = places.slice(count).map(([place]) => describeRoute(place))
  return fitLines(others.length === 0 ? lines : [...lines, `also ${formatSome(others, MAX_NAMED_CHANGES)}`])
}

/** Explains why the data was not compared. A retry would reach the time limit again, so that cause comes with its fix. */
function describeObstacle(
  { isRelease, isDatabase, isReal, limitMs }: Subject,
  observed: Observed,
  obstacle: Obstacle
): string {
  const why = OBSTACLES[obstacle](isReal ? 'comparison' : 'rehearsal')
  const general = isDatabase ? observed.skipped[0]! : `the migrated data was not compared in full, because ${why}`
  if (!observed.isAtLimit || limitMs === undefined) return general
  const isUnfinished = isRelease === true && !isDatabase && !isReal && observed.isDataChanged === undefined
  const cause = isUnfinished ? `${why} before the new version had started, so it may change data` : general
  const file = isRelease === true ? 'the service file' : 'upgrade.ts'
  return `${cause}; write rehearse: { limit: '${exactDuration(LIMIT_FACTOR * limitMs)}' } in ${file}`
}

/** Lists the reasons for which an operator has to decide, although nothing was found against the version. */
function listDoubts(subject: Subject, observed: Observed): { name: string; text: string }[] {
  const { mustCompareData, earlierStarts } = subject
  const { obstacle, isDataChanged, starts } = observed
  const doubts = []
  if (mustStart(earlierStarts) && starts?.old === false) doubts.push({ name: 'old-version', text: NO_LONGER_STARTS })
  const mayHaveLost = subject.isReal === true || (mustCompareData && isDataChanged !== false)
  if (mayHaveLost && obstacle !== null)
    doubts.push({
      name: subject.isDatabase ? UNREHEARSED : obstacle,
      text: clip(describeObstacle(subject, observed, obstacle))
    })
  return doubts
}

function nameDoubt({ object, isReal }: Subject, name: string): string {
  if (isReal) return failedComparisonId(object, name)
  return name === UNREHEARSED ? unrehearsedDatabaseId(object) : formatId([object, 'not-compared', name])
}

/** A peer keeps only its newest result, so that result repeats what the earlier ones knew of the old version. */
function listStarted({ old, next, hasOldStarted }: EarlierStarts, { starts }: Observed): number[] {
  return [...(hasOldStarted || starts?.old === true ? [old] : []), ...(starts?.next === true ? [next] : [])]
}

/** A shared database keeps its schema, so old code that fails on the migrated copy would also fail after a rollback. */
const breaksOldCode = ({ kind, isOldCode, endsAtRestart, halts }: Finding): boolean =>
  kind === 'irreversible' || (isOldCode === true && halts && endsAtRestart !== true)

function describeSchemaChanges(findings: readonly Finding[]): Pick<RehearsalResult, 'schemaChange'> {
  const [first, ...others] = findings.filter(({ kind }) => isSchemaKind(kind))
  if (first === undefined) return {}
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`
  return { schemaChange: clip(summarize(first), MAX_RESULT_TEXT - more.length) + more }
}

function conclude(subject: Subject, observed: Observed): Rehearsed {
  const { object, version, scope, earlierStarts, isRelease } = subject
  const { compared, isDataChanged, replacedFiles = [], failures, skipped, ignored, uncomparedReads } = observed
  const counts = { data: 0, failures: 0, values: 0, presentation: 0 }
  const halting: HaltingFinding[] = []
  const detailed: DetailedFinding[] = []
  const sorted = observed.findings.toSorted(worstFirst)
  for (const one of sorted) {
    const id = findingId(object, one)
    const rank = rankOf(one)
    const summary = summarize(one)
    const { halts } = one
    if (halts || rank === 'presentation') counts[rank] += 1
    const level = isAboutResponses(one) ? 'responses' : 'data'
    if (halts) halting.push({ id, rank, text: clip(summary), level, widerIds: listWiderIds(object, one) })
    const examples = detailed.length < MAX_DETAILED ? one.examples.map(clipExample) : []
    detailed.push({
      id,
      rank,
      summary,
      halts,
      examples,
      declaration: (halts && isRelease !== true && declarationFor(one)) || null
    })
  }
  for (const { name, text } of listDoubts(subject, observed).toReversed()) {
    const id = nameDoubt(subject, name)
    const at = counts.data + counts.failures
    halting.splice(at, 0, { id, rank: 'unknown', text, level: 'data' })
    detailed.splice(at, 0, { id, rank: 'unknown', summary: text, halts: true, examples: [], declaration: null })
  }
  const passing = sorted.filter(({ halts }) => !halts)
  const { reported = [], noted = [] } = Object.groupBy(passing, ({ isReported }) => (isReported ? 'reported' : 'noted'))
  const rewritten =
    replacedFiles.length === 0
      ? []
      : [`the service had rewritten ${formatSome(replacedFiles)}, which this release replaces`]
  const hasLostName = subject.isDatabase === true && sorted.some(({ kind }) => kind === 'vanished')
  const isIrreversible = sorted.some(breaksOldCode) || (hasLostName && observed.hasTriedOldCode !== true)
  const result: RehearsalResult = {
    version,
    scope,
    ...haltedBy(halting),
    ...(observed.isPartial && { isPartial: true }),
    ...(subject.isDatabase && { hasDatabase: true }),
    ...(subject.isReal && { comparison: 'done' }),
    ...(compared !== undefined && { compared: clip(compared) }),
    ...(scope === 'all' && uncomparedReads !== undefined && { uncomparedReads }),
    notes: fitLines([...rewritten, ...noted.map(summarize)]),
    ...(reported.length > 0 && { changes: describeChanges(reported) }),
    ...describeSchemaChanges(sorted),
    ...(isIrreversible && { isIrreversible: true }),
    ...(isRelease === true &&
      !subject.isReal && { isReversible: observed.hasServedRollback === true && !isIrreversible }),
    ...(isRelease === true && observed.hasRolledBack === true && { hasRolledBack: true }),
    ...(earlierStarts && { started: listStarted(earlierStarts, observed) }),
    skipped: fitLines(skipped),
    counts
  }
  const findings = detailed.slice(0, MAX_LISTED)
  return {
    result,
    isDataUnchanged: isDataChanged === false,
    lists: { findings: halting, notCompared: skipped.map((one) => clip(one, MAX_GAP_TEXT)) },
    details: { object, version, compared: compared ?? 'nothing', findings, counts, failures, skipped, ignored }
  }
}

function observe(report: RehearsalReport): Observed {
  const { findings, obstacle, isDataChanged, replacedFiles, skipped, ignored, oldFailure, upgrade, rollback } = report
  const { reads, refusedReads, ...others } = report.compared
  const hasOthers = Object.values(others).some((count) => typeof count === 'number' && count > 0)
  const hasCompared = reads > refusedReads || hasOthers
  const failed = [
    ['the old version', oldFailure],
    ['the upgrade', upgrade.failure],
    ['the rollback', rollback?.failure]
  ] as const
  const failures = failed.flatMap(([side, failure]) => {
    if (failure == null) return []
    const output = excerpt(failure.said)
    return [{ step: `${side}, ${failure.step}`, reason: clipExample(failure.reason), output }]
  })
  return {
    findings,
    compared: hasCompared || report.hasMigratedCopy === true ? describeCompared(report) : undefined,
    obstacle,
    isAtLimit: obstacle === 'time',
    hasServedRollback: rollback?.failure === null && rollback.requests > 0,
    hasRolledBack: rollback?.failure === null && rollback.startMs > 0 && obstacle === null && !report.isPartial,
    hasTriedOldCode: report.hasTriedOldCode,
    starts: report.starts,
    isPartial: report.isPartial,
    uncomparedReads: report.uncomparedReads,
    isDataChanged,
    replacedFiles,
    failures,
    skipped,
    ignored
  }
}

function withOutput(rehearsed: Rehearsed, report: RehearsalReport | undefined): Rehearsed {
  if (report === undefined) return rehearsed
  const { findings, upgrade, firstFailure: first } = report
  const details = { ...rehearsed.details }
  if (report.publicErrors !== undefined) details.publicErrors = report.publicErrors
  if (findings.some(({ kind, after }) => kind === 'fails' && after === 'upgrade'))
    details.output = excerpt(upgrade.said ?? [])
  if (first !== undefined)
    details.firstFailure = { ...first, request: clip(first.request), output: first.output.map(clipExample) }
  return { ...rehearsed, details }
}

/** @param limits what the peer left out before the comparison began, and why */
export const describeReport = (subject: Subject, report: RehearsalReport, limits: string[]): Rehearsed =>
  withOutput(conclude(subject, { ...observe(report), skipped: [...limits, ...report.skipped] }), report)

/** @param interim the last report before the interruption, whose findings still count */
export function describeInterrupted(
  subject: Subject,
  { why, obstacle, isAtLimit = false, cause }: Interruption,
  interim?: RehearsalReport
): Rehearsed {
  const {
    findings = [],
    compared,
    replacedFiles,
    failures = [],
    skipped = [],
    ignored = []
  } = interim ? observe(interim) : {}
  const own = cause === undefined ? [] : [{ step: 'the rehearsal itself', reason: clipExample(cause), output: [] }]
  const rehearsed = conclude(subject, {
    ...{ compared, replacedFiles, ignored, isAtLimit },
    findings: findings.map((one) => (isAtLimit && one.unconfirmed === 'end' ? { ...one, unconfirmed: 'time' } : one)),
    isDataChanged: interim?.isDataChanged,
    hasTriedOldCode: interim?.hasTriedOldCode,
    starts: interim?.starts,
    obstacle: interim?.obstacle === null ? null : obstacle,
    failures: [...failures, ...own],
    skipped: [why, ...skipped]
  })
  // An error of the rehearsal's own process may quote a row, whatever the last report has said.
  const publicErrors = interim?.publicErrors && { ...interim.publicErrors, isOutputSafe: false }
  return withOutput(rehearsed, interim && { ...interim, ...(publicErrors && { publicErrors }) })
}

/** A peer has one result for each object, so the results for its own files and for the shared database are joined. */
export function joinRehearsed(own: Rehearsed, database: Rehearsed): Rehearsed {
  const findings = [...database.lists.findings, ...own.lists.findings]
  const notCompared = [...new Set([...database.lists.notCompared, ...own.lists.notCompared])]
  const counts = { ...own.result.counts! }
  for (const rank of FINDING_RANKS) counts[rank] += database.result.counts![rank]
  const parts = [database, own].flatMap(({ result }) => result.compared ?? [])
  const compared = parts.length === 0 ? undefined : clip(parts.join(', '))
  const join = <Key extends 'findings' | 'failures' | 'skipped'>(key: Key) =>
    [...new Set([...database.details[key], ...own.details[key]])] as RehearsalDetails[Key]
  const changes = fitLines([database, own].flatMap(({ result }) => result.changes ?? []))
  const notes = fitLines([...database.result.notes, ...own.result.notes])
  return {
    isDataUnchanged: own.isDataUnchanged,
    lists: { findings, notCompared },
    result: {
      ...own.result,
      hasDatabase: true,
      // The scope tells other hosts whether this result stands for their files. The rows of the database say nothing about those.
      ...(own.result.compared === undefined && { scope: 'conversions' }),
      ...(database.result.schemaChange !== undefined && { schemaChange: database.result.schemaChange }),
      ...(database.result.isIrreversible && { isIrreversible: true, isReversible: false }),
      ...haltedBy(findings),
      ...(compared !== undefined && { compared }),
      ...(changes.length > 0 && { changes }),
      ...{ counts, notes, skipped: fitLines(notCompared) }
    },
    details: {
      ...own.details,
      ...database.details,
      ...{ counts, compared: compared ?? 'nothing', ignored: own.details.ignored },
      ...{ findings: join('findings'), failures: join('failures'), skipped: join('skipped') }
    }
  }
}
