/** The result of rehearsing the upgrade of one object. */
import { formatCount } from '../../../src/format.ts'
import { type Finding, formatUnits, type Moment, type OwnChange, type Unit } from './findings.ts'

export interface TriedEntries {
  /** The number of entries that were converted or renamed. */
  entries: number
  /** The number of entries that differ after the round trip, even though `to` receives the original value as `last`. */
  changed: number
  /** A description of one entry that differs after the round trip. */
  example?: string
}

export interface RehearsedRule extends TriedEntries {
  /** The key prefix in the old state. A replicated class has a single rule, whose prefix is empty. */
  prefix: string
}

export interface RehearsedForm extends TriedEntries {
  rules: RehearsedRule[]
  /** The number of entries that match no rule and therefore stay unchanged. */
  unmatched: number
  /** The prefixes of those entries. */
  copied: string[]
  /** The number of files and folders at the top of the object's directory. The classes of other versions cannot access them. */
  files: number
}

/** The size of a table, a key prefix or a group of files. A count is null if the collection does not exist in that state. */
export interface CollectionCounts {
  name: string
  unit: Unit
  before: number | null
  after: number | null
}

/** The result of the upgrade or of its rollback. */
export interface Leg {
  /** The duration of the migration, including copying the state. */
  transformMs: number
  /** The time until the object was healthy. */
  startMs: number
  newStateBytes: number
  /** The step that failed. `said` holds the code's last output. */
  failure: { step: string; reason: string; said: readonly string[] } | null
  /** What the code printed while it served the sample, if it got one. */
  said?: readonly string[]
  /** The number of requests and of calls whose responses were compared with those of the old version. */
  requests: number
  calls: number
}

export const emptyLeg = (): Leg => ({
  transformMs: 0,
  startMs: 0,
  newStateBytes: 0,
  failure: null,
  requests: 0,
  calls: 0
})

/** The request with which a version began to fail. */
export interface FirstFailure {
  after: Moment
  /** The route or the method. */
  request: string
  status: string
  /** It is false for a write that has the status of a success. */
  isRefused: boolean
  /** The new error that the version printed at that time, in a few lines. */
  output: string[]
}

export function describeFirstFailure({ after, request, status, isRefused, output }: FirstFailure): string {
  const what = isRefused || output.length > 0 ? 'failing request' : 'write with another response'
  return `first ${what}${after === 'rollback' ? ' after the rollback' : ''}: ${request} (${status})`
}

export interface Compared {
  reads: number
  writes: number
  /** How many of those the old version already refused. They show only whether the new version refuses them too. */
  refusedReads: number
  refusedWrites: number
  /** How many reads were repeated at the new version, if any. */
  repeatedReads?: number
  /**
   * The amount of old data that was counted after the upgrade, and compared after the rollback if there was one. It leaves out the
   * files that have changed but could not be read.
   */
  rows: number
  entries: number
  files: number
  /** The number of entries that a form converted and converted back. */
  converted: number
  rollback: boolean
}

/** Something that a rehearsal compares. */
export interface Place {
  /** `data` and `responses` stand for everything of that sort that has no entry of its own. Their name is empty. */
  kind: 'table' | 'prefix' | 'file' | 'route' | 'data' | 'responses'
  /** The name that a finding about this place has as its subject. */
  name: string
  /** A column, a field, a header or an element of a page. Without it, the place is whatever has no entry of its own. */
  element?: string
}

export type Cause =
  /** The rehearsal ran out of time, the host lacked space or memory, or a step failed. */
  | 'time'
  | 'space'
  | 'error'
  /** The place differs without any upgrade. */
  | 'varies'
  /** The rehearsal cannot read the format, or the value is too large. */
  | 'format'
  /** The rehearsal is not meant to compare the place, or has nothing to compare it with. */
  | 'scope'

/** A place that was not compared, or not completely. */
export interface Gap extends Place {
  cause: Cause
  /** A clause that can follow "because". It never contains users' data. */
  reason: string
}

/** Every place is in exactly one of these sets. A difference outranks a gap, and a gap outranks equality. */
export interface Coverage {
  equal: Place[]
  /** The places of the findings, including the findings that do not halt. */
  different: Place[]
  notCompared: Gap[]
}

/** What kept a rehearsal from comparing stored data that it should have compared. */
export type Obstacle = Extract<Cause, 'time' | 'space' | 'error'>

/** What may be said about a failure on the copy of a database to somebody who must not see its rows (SPEC Q42). */
export interface PublicErrors {
  /** The last errors of the copy's server, with the newest one last. */
  errors: string[]
  /** Whether no failed program has had access to a row, so that its own output can be shown too. */
  isOutputSafe: boolean
}

/** Only `coverage`, `compared`, `skipped`, and the findings without their examples are free of users' data. */
export interface RehearsalReport {
  /** The findings that halt come first. */
  findings: Finding[]
  coverage: Coverage
  /** Null unless a lack of time or space, or an error, kept some of the stored data from being compared. */
  obstacle: Obstacle | null
  /** Set if a decisive finding has ended the rehearsal before its last step. */
  isPartial?: true
  /** Whether the `migrate` command or the start of a release has changed the data. It is missing as long as that is unknown. */
  isDataChanged?: boolean
  /** For a comparison of real data, the given changes of the old version that have explained a difference. */
  ownChanges?: OwnChange[]
  /** For the rehearsal of a shared database, whether `migrateOnce` has succeeded on its copy. */
  hasMigratedCopy?: boolean
  /** Whether the old code has served every sampled request on that migrated copy, and there was at least one. @default false */
  hasTriedOldCode?: boolean | undefined
  /** For the same rehearsal, the part about the service's own data, once that has begun. */
  files?: RehearsalReport | undefined
  publicErrors?: PublicErrors
  /** Whether the old version has started on the copy, once it has been tried, and whether the new version is known to have. */
  starts?: { old?: boolean; next?: true }
  /** Some of the shipped files that the service had rewritten, and that a release from a service file replaces. */
  replacedFiles?: readonly string[]
  compared: Compared
  /** It is present if no read was compared, and is the number of reads that the old version got. */
  uncomparedReads?: number
  /** `coverage.notCompared` in words, with the most serious gaps first. */
  skipped: string[]
  /** The fields in which a version differs from itself, and which were therefore ignored. */
  ignored: string[]
  /** The credentials that recorded requests need, and that were not available. */
  lacking: string[]
  collections: CollectionCounts[]
  converted: RehearsedForm | null
  /** Why the old version did not run on the copy, or null if it did. */
  oldFailure: Leg['failure']
  firstFailure?: FirstFailure | undefined
  upgrade: Leg
  /** Null if the rollback was not rehearsed. */
  rollback: Leg | null
}

/** Says what was compared, without users' data. */
export function describeCompared(report: Pick<RehearsalReport, 'compared' | 'hasMigratedCopy'>): string {
  const { compared, hasMigratedCopy } = report
  const { reads, writes, refusedReads, refusedWrites, rows, entries, files, converted, rollback } = compared
  const { repeatedReads = 0 } = compared
  const sent = (count: number, refused: number, noun: string) =>
    `${formatCount(count, noun)}${refused === 0 ? '' : ` (${refused} tested nothing, because the old version also refused)`}`
  const parts: [number, string][] = [
    [reads - refusedReads, formatCount(reads - refusedReads, 'read')],
    [repeatedReads, `${formatCount(repeatedReads, 'read')} at the new version`],
    [writes, sent(writes, refusedWrites, 'write')],
    [rows, formatUnits(rows, 'row')],
    [entries, formatUnits(entries, 'entry')],
    [files, formatUnits(files, 'file')],
    [converted, `the round trip of ${formatUnits(converted, 'entry')}`]
  ]
  const listed = parts.flatMap(([count, text]) => (count === 0 ? [] : [text]))
  if (hasMigratedCopy === true) return ['"migrateOnce" on a copy of the database', ...listed].join(', ')
  return listed.length === 0 ? 'nothing' : `${listed.join(', ')}, ${rollback ? 'with' : 'without'} the rollback`
}
