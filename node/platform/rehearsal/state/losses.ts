/**
 * Finds data that an upgrade loses. The rehearsal does not know how the new version stores its data, so after the upgrade it can
 * only count. After the rollback, the state has its original format again, and every value is compared.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { decodeStored } from '../../../base/encoding/value-codec.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import { findRenames, isBlank, type Renames } from '../applications/renames.ts'
import {
  comparePlace,
  explainError,
  joinOutcomes,
  nameOf,
  type Outcome,
  placeOf,
  placesOf,
  type Why
} from '../coverage.ts'
import { excused, type Finding, MAX_EXAMPLES, mergeFindings, UNREADABLE, type Unit } from '../findings.ts'
import type { CollectionCounts, Gap } from '../report.ts'
import {
  CONTENT,
  changedPaths,
  isRecord,
  joinPaths,
  namedPaths,
  parseJson,
  prefixOf,
  shortened
} from '../responses/fields.ts'
import { isComputed, withoutRoundingError } from '../responses/numbers.ts'
import {
  type Collection,
  type CountedTable,
  DAMAGED,
  groupOf,
  hasSameJournals,
  type Inventory,
  listJournals,
  objectFiles,
  openCopy,
  ownEntries,
  queryCounts,
  quoted,
  seemsDatabase,
  type Table,
  UNREADABLE_DATABASE
} from './inventory.ts'
import { compareJsonFiles } from './json-files.ts'

/** The tables in which migration tools record their own work. */
const BOOKKEEPING = /migrations?(_lock)?$|^(schema|alembic|goose_db|db)_version$|^flyway_|^databasechangelog/i
/** A replicated class rewrites its rows without changing the values. The round trip of its form tests the values. */
const REPLICATED = 'replicated/'
const REWRITTEN: Why = { cause: 'scope', reason: 'a replicated class rewrites its entries, so they are only counted' }
const VARIES: Why = { cause: 'varies', reason: 'the old version changes this data by merely running' }

type Found = Pick<Finding, 'kind' | 'subject' | 'unit' | 'count' | 'of'> & Partial<Finding>

export const isBookkeeping = ({ unit, subject }: Pick<Finding, 'unit' | 'subject'>): boolean =>
  unit === 'row' && BOOKKEEPING.test(subject)

function findingOf(found: Found): Finding {
  const finding: Finding = { after: 'rollback', fields: [], halts: true, examples: [], ...found }
  return isBookkeeping(finding) ? excused(finding, 'this is expected in the table of a migration tool') : finding
}

const keyOfCollection = ({ name, unit }: Collection): string => `${unit} ${name}`
const byKey = ({ collections }: Inventory) => new Map(collections.map((one) => [keyOfCollection(one), one]))

export function countCollections(before: Inventory, after: Inventory): CollectionCounts[] {
  const old = byKey(before)
  const now = byKey(after)
  return [...new Map([...old, ...now])].map(([key, { name, unit }]) => ({
    name,
    unit,
    before: old.get(key)?.count ?? null,
    after: now.get(key)?.count ?? null
  }))
}

/**
 * Finds the tables that accept duplicates only after the upgrade. A migration that rebuilds a table easily forgets a constraint, and
 * the first duplicate then makes the rollback fail.
 */
function findDroppedConstraints(before: Inventory, after: Inventory): Finding[] {
  const now = byKey(after)
  const implies = (some: readonly string[], other: readonly string[]) => some.every((one) => other.includes(one))
  return before.collections.flatMap((old) => {
    const { name: subject, unit, count, unique = [] } = old
    const next = now.get(keyOfCollection(old))
    if (next?.unique === undefined) return []
    const dropped = unique.filter(
      (columns) => columns.every((one) => next.filled.has(one)) && !next.unique!.some((one) => implies(one, columns))
    )
    if (dropped.length === 0) return []
    const fields = [...new Set(dropped.map((columns) => `UNIQUE(${columns.join()})`))]
    const finding = findingOf({ kind: 'constraint', after: 'upgrade', subject, unit, fields, count, of: count })
    const isReplaced = next.unique.some((columns) => !unique.some((one) => one.join() === columns.join()))
    return [isReplaced ? excused(finding, 'a new constraint seems to replace it') : finding]
  })
}

/** Returns the gap of a table that exists but could not be read. A table that the migration has damaged counts as lost instead. */
const findUnread = ({ gaps }: Inventory, table: string): Gap | undefined =>
  gaps.find(({ kind, name, reason }) => kind === 'table' && name === table && reason !== DAMAGED.reason)

/** Compares the states before and after the upgrade, without comparing any values. */
export function compareCounts(before: Inventory, after: Inventory): Pick<Outcome, 'findings' | 'gaps'> {
  const unread = before.collections.flatMap(({ name, unit }) => (unit === 'row' && findUnread(after, name)) || [])
  const findings = [...findShrunk(before, after), ...findDroppedConstraints(before, after)].filter(
    ({ unit, subject }) => unit !== 'row' || findUnread(after, subject) === undefined
  )
  return { findings, gaps: [...before.gaps, ...unread] }
}

/** Whether the upgrade has written anything that could hold the contents of the files that it has deleted. */
function hasNewData(before: Inventory, after: Inventory): boolean {
  const old = byKey(before)
  const files = new Set(before.files)
  const sizeOf = ({ directory }: Inventory, file: string): number => {
    const path = join(objectFiles(directory), file)
    return ['', ...listJournals(path)].reduce((sum, suffix) => sum + statSync(path + suffix).size, 0)
  }
  const hasGrown = (one: Collection): boolean => {
    const { count = 0, filled } = old.get(keyOfCollection(one)) ?? {}
    return one.count > count || [...one.filled].some(([column, values]) => values > (filled?.get(column) ?? 0))
  }
  return (
    after.collections.some(hasGrown) ||
    after.files.some((file) => !files.has(file) || sizeOf(before, file) !== sizeOf(after, file))
  )
}

/** Finds the collections that have shrunk in the upgrade, and the columns that have fewer values. */
function findShrunk(before: Inventory, after: Inventory): Finding[] {
  const now = byKey(after)
  const grown = countCollections(before, after).filter((one) => (one.after ?? 0) > (one.before ?? 0))
  return before.collections.flatMap((old) => {
    const { name: subject, unit, count: of } = old
    const next = now.get(keyOfCollection(old))
    const count = of - (next?.count ?? 0)
    if (count <= 0) {
      const emptied = [...old.filled].flatMap(([column, filled]) => {
        const missing = filled - (next?.filled.get(column) ?? filled)
        return missing > 0 ? [{ column, missing }] : []
      })
      if (emptied.length === 0) return []
      const fields = emptied.map((one) => one.column)
      const most = Math.max(...emptied.map((one) => one.missing))
      return [findingOf({ kind: 'changed', after: 'upgrade', subject, unit, fields, count: most, of })]
    }
    const finding = findingOf({ kind: 'lost', after: 'upgrade', subject, unit, count, of })
    if (unit === 'file' && next !== undefined)
      return [hasNewData(before, after) ? excused(finding, 'the new format may need fewer files') : finding]
    const couldHold = (other: Unit) => (unit === 'file' ? of === 1 || other === 'file' : other !== 'file')
    const isMoved = grown.some((other) => {
      const gained = other.after! - (other.before ?? 0)
      return couldHold(other.unit) && (next === undefined ? gained >= count : gained === count)
    })
    return [isMoved ? excused(finding, 'the data seems to have moved') : finding]
  })
}

/** Whether two different values of a column mean the same, because they are rounded differently or are the same JSON. */
function isEquivalent(before: unknown, after: unknown): boolean {
  if (typeof before === 'string' && typeof after === 'string') {
    const was = parseJson(before)
    const now = parseJson(after)
    return isRecord(was) && now !== undefined && changedPaths(was, now, false).length === 0
  }
  if (typeof before !== 'number' && typeof after !== 'number') return false
  // SQLite has compared the two numbers exactly, so a large integer has lost digits.
  if ([before, after].some((one) => typeof one === 'bigint' && !Number.isSafeInteger(Number(one)))) return false
  const [was, now] = [before, after].map((value) => (typeof value === 'bigint' ? Number(value) : value))
  return (isComputed(was) || isComputed(now)) && withoutRoundingError(was) === withoutRoundingError(now)
}

/**
 * Matches the rows of the table in both databases by their primary key.
 * @param renames if given, renamed columns and blank values that were filled are no findings
 */
function compareByKey(database: DatabaseSync, table: CountedTable, back: Table, renames?: Renames): Finding[] {
  const { name, columns, key, count: of } = table
  const now = (column: string): string => {
    const found = back.columns.includes(column) ? column : renames?.get(column)
    return found === undefined ? 'NULL' : `y.${quoted(found)}`
  }
  const isFilled = (column: string) => (renames === undefined ? '0' : isBlank(`x.${quoted(column)}`))
  const isLost = `${now(key[0]!)} IS NULL`
  // The unary plus removes the column's affinity, so that '007' differs from 7.
  const differs = (column: string) =>
    `CASE WHEN ${isLost} OR ${isFilled(column)} OR +x.${quoted(column)} IS +${now(column)} COLLATE BINARY THEN 0 ELSE NOT equivalent(x.${quoted(column)}, ${now(column)}) END`
  const isChanged = `max(0, ${columns.map(differs).join()})`
  const on = key.map((column) => `${now(column)} = x.${quoted(column)}`).join(' AND ')
  const from = `FROM main.${quoted(name)} x LEFT JOIN back.${quoted(back.name)} y ON ${on}`
  const [lost, changed] = queryCounts(database, [`total(${isLost})`, `total(${isChanged})`], from)
  const counts =
    changed === 0
      ? []
      : queryCounts(
          database,
          columns.map((one) => `total(${differs(one)})`),
          from
        )
  const fields = columns.filter((_, at) => counts[at]! > 0)
  const literal = (value: string) => `substr(quote(${value}), 1, 200)`
  const row = `'the row ' || ${key.map((column) => literal(`x.${quoted(column)}`)).join(" || ', ' || ")}`
  const examples = (text: string, where: string) =>
    database
      .prepare(`SELECT ${row} || ${text} AS example ${from} WHERE ${where} LIMIT ${MAX_EXAMPLES}`)
      .all()
      .map(({ example }) => String(example))
  const common = { subject: name, unit: 'row', of } as const
  const findings: Finding[] = []
  if (lost! > 0)
    findings.push(findingOf({ kind: 'lost', ...common, count: lost!, examples: examples("' is missing'", isLost) }))
  if (changed! > 0) {
    const text = `': ' || ${literal(`x.${quoted(fields[0]!)}`)} || ' comes back as ' || ${literal(now(fields[0]!))}`
    const shown = examples(text, differs(fields[0]!))
    findings.push(findingOf({ kind: 'changed', ...common, fields, count: Math.min(changed!, of), examples: shown }))
  }
  return findings
}

/** Compares the rows of a table without a usable key as two multisets. */
function compareAsSets(database: DatabaseSync, { name, columns }: Table, back: CountedTable, of: number): Finding[] {
  let computed: string[] = []
  const read = (column: string): string => {
    const value = quoted(column)
    return `CASE WHEN ${Number(computed.includes(column))} AND typeof(${value}) = 'real' THEN rounded(${value}) ELSE ${value} END`
  }
  const hasComputed = (table: string, column: string): boolean => {
    const where = `CASE typeof(${quoted(column)}) WHEN 'real' THEN computed(${quoted(column)}) END`
    return database.prepare(`SELECT 1 FROM ${table} NOT INDEXED WHERE ${where} LIMIT 1`).get() !== undefined
  }
  const countMissing = (some: readonly string[]): number => {
    const values = (has: (column: string) => boolean) =>
      some.map((column, at) => `${has(column) ? read(column) : 'NULL'} AS c${at}`).join()
    const both = `SELECT ${values(() => true)}, 1 AS side FROM main.${quoted(name)} NOT INDEXED UNION ALL SELECT ${values((one) => back.columns.includes(one))}, -1 FROM back.${quoted(back.name)} NOT INDEXED`
    const groups = `SELECT sum(side) AS surplus FROM (${both}) GROUP BY ${some.map((_, at) => `c${at}`).join()}`
    return queryCounts(database, ['total(max(surplus, 0))'], `FROM (${groups})`)[0]!
  }
  const lost = Math.max(0, of - back.count)
  const inexact = countMissing(columns) - lost
  const tables = inexact === 0 ? [] : [`main.${quoted(name)}`, `back.${quoted(back.name)}`]
  computed = columns.filter((one) => back.columns.includes(one) && tables.some((table) => hasComputed(table, one)))
  const changed = computed.length === 0 ? inexact : countMissing(columns) - lost
  const fields = changed === 0 ? [] : columns.filter((column) => countMissing([column]) > lost)
  // Values that have moved between rows show in no single column. They must not hide behind a column that varies or is declared.
  const others = columns.filter((column) => !fields.includes(column))
  if (fields.length > 0 && others.length > 1 && countMissing(others) > lost) fields.push(...others)
  const common = { subject: name, unit: 'row', of } as const
  return [
    findingOf({ kind: 'lost', ...common, count: lost }),
    findingOf({ kind: 'changed', ...common, fields, count: changed })
  ].filter(({ count }) => count > 0)
}

function compareRows(database: DatabaseSync, table: CountedTable, back: CountedTable, onlyLosses: boolean): Finding[] {
  const { key, count, filled } = table
  if (key.length > 0 && key.every((column) => filled.get(column) === count && back.columns.includes(column)))
    try {
      return compareByKey(database, table, back, onlyLosses ? findRenames(database, table, back) : undefined)
    } catch (error) {
      // The key may need a collation that only the service has. The comparison below needs none, and reports any other error.
      if (sqliteCodeOf(error) === undefined) throw error
    }
  return compareAsSets(database, table, back, count)
}

function compareDatabase(file: string, before: Inventory, after: Inventory, onlyLosses: boolean): Outcome {
  using stack = new DisposableStack()
  let both: DatabaseSync | undefined
  const open = (): DatabaseSync => {
    const database = stack.use(openCopy(join(objectFiles(before.directory), file)))
    database.function('equivalent', { useBigIntArguments: true }, (a, b) => Number(isEquivalent(a, b)))
    database.function('computed', (value) => Number(isComputed(value)))
    database.function('rounded', (value) => withoutRoundingError(value))
    database.prepare('ATTACH ? AS back').run(join(objectFiles(after.directory), file))
    return database
  }
  const compareWith = (table: CountedTable, back: CountedTable): Finding[] => {
    both ??= open()
    return compareRows(both, table, back, onlyLosses)
  }
  const isRenamed = (table: CountedTable): boolean => {
    const known = new Set(before.databases.get(file)!.map(({ name }) => name))
    const added = after.databases.get(file)?.filter(({ name }) => !known.has(name)) ?? []
    return added.some((other) => other.count >= table.count && compareWith(table, other).length === 0)
  }
  const compareTable = (table: CountedTable): Partial<Outcome> => {
    const { name, count: of } = table
    const back = after.databases.get(file)?.find((one) => one.name.toLowerCase() === name.toLowerCase())
    const unread = back === undefined && after.databases.has(file) ? findUnread(after, name) : undefined
    if (unread !== undefined) return { gaps: [unread] }
    const count = of - (back?.count ?? 0)
    const missing = count > 0 ? [findingOf({ kind: 'lost', subject: name, unit: 'row', count, of })] : []
    const outcome = comparePlace(placeOf('row', name), () => {
      if (of === 0) return []
      if (back !== undefined) return compareWith(table, back)
      return onlyLosses && isRenamed(table) ? [] : missing
    })
    return outcome.gaps.length === 0 ? outcome : { ...outcome, findings: missing }
  }
  return joinOutcomes(before.databases.get(file)!.map(compareTable))
}

function compareTables(before: Inventory, after: Inventory, onlyLosses: boolean): Outcome {
  const files = [...before.databases.keys()]
  const outcome = joinOutcomes(files.map((file) => compareDatabase(file, before, after, onlyLosses)))
  return { ...outcome, findings: mergeFindings(outcome.findings) }
}

/** Collects the entries or files that differ, without keeping more than a few examples. */
class Tally {
  readonly #findings = new Map<string, Finding>()
  readonly #gaps = new Map<string, Gap>()
  readonly #sizes: ReadonlyMap<string, number>
  readonly #unit: Unit

  constructor({ collections }: Inventory, unit: Unit) {
    this.#sizes = new Map(collections.flatMap((one) => (one.unit === unit ? [[one.name, one.count]] : [])))
    this.#unit = unit
  }

  /** The outcome, once every entry or file has been visited. */
  get outcome(): Outcome {
    const compared = [...this.#sizes.keys()].map((name) => placeOf(this.#unit, name))
    return { findings: [...this.#findings.values()], compared, gaps: [...this.#gaps.values()] }
  }

  skip(group: string, why: Why & Pick<Gap, 'element'>): void {
    const name = this.#sizes.has(group) ? group : ''
    this.#gaps.set(`${why.reason} ${name}`, { ...placeOf(this.#unit, name), ...why })
  }

  /** Compares one entry or file, so that an error does not affect the others. */
  attempt(group: string, compare: () => void): void {
    try {
      compare()
    } catch (error) {
      this.skip(group, explainError(error))
    }
  }

  add(
    kind: Finding['kind'],
    group: string,
    example: () => string,
    paths: readonly string[] = [],
    excuse?: string
  ): Finding {
    const subject = this.#sizes.has(group) ? group : ''
    const key = [kind, excuse, subject].join('\n')
    const fresh = findingOf({ kind, subject, unit: this.#unit, count: 0, of: this.#sizes.get(subject) ?? 0 })
    const finding = this.#findings.get(key) ?? (excuse === undefined ? fresh : excused(fresh, excuse))
    this.#findings.set(key, finding)
    finding.fields = namedPaths(finding.count === 0 ? paths : joinPaths([finding.fields, paths]))
    finding.count += 1
    if (finding.examples.length < MAX_EXAMPLES) finding.examples.push(example())
    return finding
  }
}

type EntryPair = { key: string; was: Uint8Array; now: Uint8Array | null }

function compareEntry(tally: Tally, { key, was, now }: EntryPair): void {
  if (now === null) tally.add('lost', prefixOf(key), () => `the entry ${shortened(key)} is missing`)
  else if (key.startsWith(REPLICATED)) tally.skip(prefixOf(key), REWRITTEN)
  else {
    const values = [decodeStored(was), decodeStored(now)]
    const paths = changedPaths(values[0], values[1], true)
    const example = () => `${shortened(key)}: ${values.map((one) => shortened(keyOf(one))).join(' comes back as ')}`
    if (paths.length > 0) tally.add('changed', prefixOf(key), example, paths)
  }
}

function compareEntries(before: Inventory, after: Inventory): Outcome {
  const tally = new Tally(before, 'entry')
  const prefixes = before.collections.filter(({ unit }) => unit === 'entry')
  if (prefixes.length === 0) return tally.outcome
  const query = `SELECT x.key, x.value AS was, y.value AS now FROM main.entry x LEFT JOIN back.entry y USING (space, key)
    WHERE ${ownEntries('x')} AND x.value IS NOT y.value`
  try {
    using database = openCopy(join(before.directory, STATE_FILE))
    database.prepare('ATTACH ? AS back').run(join(after.directory, STATE_FILE))
    for (const pair of database.prepare(query).iterate() as Iterable<EntryPair>)
      tally.attempt(prefixOf(pair.key), () => compareEntry(tally, pair))
  } catch (error) {
    for (const { name } of prefixes) tally.skip(name, explainError(error))
  }
  return tally.outcome
}

/** An emptied file does not halt, because a journal or a queue may have any name, and is emptied without a loss. */
function noteEmptied(finding: Finding, example: string): void {
  finding.emptied = (finding.emptied ?? 0) + 1
  finding.examples = [...new Set([example, ...finding.examples])].slice(0, MAX_EXAMPLES)
}

function compareFiles(before: Inventory, after: Inventory): Outcome {
  const tally = new Tally(before, 'file')
  const compareFile = (file: string): void => {
    const [was, now] = [before, after].map(({ directory }) => join(objectFiles(directory), file)) as [string, string]
    const exists = statusOf(now)?.isFile() === true
    if (!exists) tally.add('lost', groupOf(file), () => `the file ${file} is missing`)
    if (!exists) return
    const areJournalsSame = hasSameJournals(was, now)
    if (areJournalsSame && sha256OfFile(was) === sha256OfFile(now)) return
    const paths = compareJsonFiles(was, now)
    const isEmptied = statSync(now).size === 0 && statSync(was).size > 0
    const example = () => `the file ${file} ${isEmptied ? 'was emptied' : 'has changed'}`
    if (paths === undefined || (paths.length === 0 && !areJournalsSame)) {
      const finding = tally.add('changed', groupOf(file), example, [], UNREADABLE)
      if (isEmptied) noteEmptied(finding, example())
      if ([was, now].some(seemsDatabase)) tally.skip(groupOf(file), { ...UNREADABLE_DATABASE, element: CONTENT })
    } else if (paths.length > 0) tally.add('changed', groupOf(file), example, paths)
  }
  for (const file of before.files) tally.attempt(groupOf(file), () => compareFile(file))
  return tally.outcome
}

const COMPARISONS = { row: compareTables, entry: compareEntries, file: compareFiles }

export type StoredUnit = keyof typeof COMPARISONS
export const STORED_UNITS = Object.keys(COMPARISONS) as StoredUnit[]

/**
 * Compares one kind of data in two states of the same version. Additional tables, rows, fields and files are not findings.
 * @param onlyLosses whether to pass over tables and columns that were renamed, and blank values that were filled
 */
export const compareStates = (before: Inventory, after: Inventory, unit: StoredUnit, onlyLosses = false): Outcome =>
  COMPARISONS[unit](before, after, onlyLosses)

const isSameSubject = (a: Finding, b: Finding): boolean => a.unit === b.unit && a.subject === b.subject

/**
 * Combines the findings after the upgrade with those after the rollback. Data that the rollback restores was not lost, but only a
 * complete comparison of a place shows that it was restored.
 */
export function combineLosses(counted: readonly Finding[], { findings: restored, compared, gaps }: Outcome): Finding[] {
  const complete = new Set(compared.map(nameOf))
  for (const gap of gaps) if (gap.cause !== 'scope') complete.delete(nameOf(gap))
  const confirmed = counted.filter(
    (one) =>
      // A rollback that restores a constraint does not make up for its absence in the new version.
      one.kind === 'constraint' ||
      !complete.has(nameOf(placeOf(one.unit, one.subject))) ||
      (one.halts && restored.some((other) => isSameSubject(one, other)))
  )
  const isRepeated = (one: Finding, other: Finding) =>
    isSameSubject(one, other) && one.kind === 'lost' && other.kind === 'lost' && one.count === other.count
  return [
    ...confirmed.map((one) => ({ ...one, examples: restored.find((other) => isRepeated(one, other))?.examples ?? [] })),
    ...restored.filter((one) => !confirmed.some((other) => other.halts && isRepeated(one, other)))
  ]
}

/** Without a rollback, the counts and the values describe the same state, and a loss that both show is listed once. */
export function combineUnreverted(counted: readonly Finding[], compared: Outcome): Finding[] {
  const isRepeated = ({ kind, unit, subject }: Finding): boolean =>
    compared.findings.some((one) => one.halts && one.kind === kind && one.unit === unit && one.subject === subject)
  const others = counted.filter((one) => !isRepeated(one))
  return combineLosses(others, compared).map((one) => ({ ...one, after: 'upgrade' }))
}

/** Turns into gaps those parts of a finding that the old version also causes by merely running, such as expired sessions. */
export function withoutOwnChanges(finding: Finding, own: readonly Finding[]): Partial<Outcome> {
  const alike = own.filter((one) => isSameSubject(one, finding))
  const isOpaque = finding.unit === 'file' && alike.some(({ fields }) => fields.length === 0)
  const same = isOpaque ? alike : alike.filter(({ kind }) => kind === finding.kind)
  const ownCount = same.reduce((sum, { count }) => sum + count, 0)
  const ownFields = joinPaths(same.map(({ fields }) => fields))
  const varying = finding.fields.filter((field) => isOpaque || ownFields.includes(field))
  const fields = finding.fields.filter((field) => !varying.includes(field))
  const gapsIn = (some: string[]) => placesOf({ ...finding, fields: some }).map((place) => ({ ...place, ...VARIES }))
  if (fields.length > 0) return { findings: [{ ...finding, fields }], gaps: varying.length > 0 ? gapsIn(varying) : [] }
  // The old version ran later and for longer, so it has changed about as much by itself.
  const isLarger = finding.count > 2 * ownCount
  if (same.length === 0 || isLarger) return { findings: [finding] }
  return { gaps: gapsIn(finding.count > ownCount ? [] : varying) }
}
