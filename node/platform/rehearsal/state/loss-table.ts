/**
 * Says what a loss is (SPEC Q20, L55). The comparisons of tables, entries and files only observe changes, and this table judges them,
 * for every kind of service, in rehearsals and on real data. An addition, a rename and a filled blank are not even changes.
 */
import { type Finding, UNREADABLE } from '../findings.ts'

const VERDICTS = {
  /** A row, an entry or a file no longer exists. */
  gone: { kind: 'lost', halts: true },
  /** A value is missing, blank or different, or a file lacks some of its contents. */
  overwritten: { kind: 'changed', halts: true },
  truncated: { kind: 'changed', halts: true, cause: 'the end of the value is missing' },
  /** A table accepts duplicates that its primary key or a UNIQUE constraint used to reject. */
  unconstrained: { kind: 'constraint', halts: true },
  'constraint replaced': { kind: 'constraint', halts: false, excuse: 'a new constraint seems to replace it' },
  'default dropped': {
    kind: 'constraint',
    halts: true,
    cause: 'an insert without that column now stores NULL'
  },
  reformatted: { kind: 'changed', halts: false, excuse: 'all contents are still there' },
  /** A database of another engine, or an encrypted one, has other bytes. So it has after every correct migration. */
  rewritten: { kind: 'changed', halts: false, excuse: UNREADABLE },
  /** Where data can only be counted, another place has gained what this one has lost. */
  moved: { kind: 'lost', halts: false, excuse: 'the data seems to have moved' }
} as const satisfies Record<string, Pick<Finding, 'kind' | 'halts'> & Partial<Finding>>

export type Change = keyof typeof VERDICTS

/** The tables in which migration tools record their own work. */
const BOOKKEEPING = [
  /(^|[_.]|schema|pg)migrations?(_lock)?$/i,
  /^(schema|alembic|goose_db|db)_version$|^flyway_|^databasechangelog/i,
  /^(ar_internal_metadata|django_content_type)$/
]

export const isBookkeeping = ({ unit, subject }: Pick<Finding, 'unit' | 'subject'>): boolean =>
  unit === 'row' && BOOKKEEPING.some((one) => one.test(subject))

/** PostgreSQL reads these two patterns as well. */
export const VERSION_NAME =
  /^_*((schema|db|data|database|format|app)[_ .-]?)?version$|^(last_?)?migrat(ed|ion)(_?(at|time))?$/i
export const VERSION_NUMBER = /^[0-9][0-9.:TZ+ -]*$/
/** In a table of settings, the name of a setting is in the first column, or follows an id. */
export const NAMING_COLUMNS = 2

/** An application without a migration tool notes the version of its format, or the time of its last migration, somewhere in its data, and raises it. */
export function isRaisedVersion(name: unknown, was: unknown, now: unknown): boolean {
  if (!VERSION_NAME.test(String(name))) return false
  if (![was, now].every((one) => VERSION_NUMBER.test(String(one)))) return false
  return String(now).localeCompare(String(was), 'en', { numeric: true }) > 0
}

export type Observed = Pick<Finding, 'subject' | 'unit' | 'count' | 'of'> &
  Partial<Pick<Finding, 'after' | 'fields' | 'examples'>>

/** A migration tool may replace its only row, but never drops all of its history. Such a table only has a tool's name. */
const isEmptiedTable = ({ kind, count, of }: Finding): boolean => kind === 'lost' && of > 1 && count >= of

export function judgeChange(change: Change, observed: Observed): Finding {
  const finding: Finding = { after: 'rollback', fields: [], examples: [], ...observed, ...VERDICTS[change] }
  if (!finding.halts || !isBookkeeping(finding) || isEmptiedTable(finding)) return finding
  return { ...finding, halts: false, excuse: 'this is expected in the table of a migration tool' }
}

/** The columns of a primary key or a unique index. An expression has the empty name. */
type Unique = readonly string[]

export interface Constraints {
  columns: readonly string[]
  unique: readonly Unique[]
}

/**
 * Judges each constraint that a table has lost while it still has the columns. A migration that rebuilds a table easily forgets one.
 * @param nameOf returns the present name of a column
 */
export function judgeConstraints(
  before: Constraints,
  after: Constraints,
  observed: Observed,
  nameOf = (column: string): string => column
): Finding[] {
  const known = new Set(before.columns.map(nameOf))
  const added = after.unique.filter((one) => !before.unique.some((old) => old.map(nameOf).join() === one.join()))
  return before.unique.flatMap((old) => {
    const columns = old.map(nameOf)
    if (!columns.every((one) => after.columns.includes(one))) return []
    if (after.unique.some((one) => one.every((column) => columns.includes(column)))) return []
    // Such are lower(email), and (tenant, email) with a new column for the tenant.
    const replaces = (one: Unique): boolean =>
      one.every((column) => columns.includes(column) || !known.has(column)) &&
      one.some((column) => column === '' || columns.includes(column))
    const change = added.some(replaces) ? 'constraint replaced' : 'unconstrained'
    return [judgeChange(change, { ...observed, fields: [`UNIQUE(${old.toSorted().join()})`] })]
  })
}
