/**
 * Finds the rows and values that a migration has lost or overwritten in a copy of a PostgreSQL database (SPEC Q43). The server does
 * all comparing, and reads the values of a table only if the migration has touched that table.
 */
import { type Finding, isDeclared, MAX_EXAMPLES } from '../findings.ts'
import {
  type Change,
  isBookkeeping,
  judgeChange,
  judgeConstraints,
  NAMING_COLUMNS,
  type Observed,
  VERSION_NAME,
  VERSION_NUMBER
} from '../state/loss-table.ts'
import { titleOf } from './live-database.ts'
import { identifier, literal, type Session } from './session.ts'
import { listStamped } from './stamped-columns.ts'
import { type Column, listTables, rowsOf, type Table } from './tables.ts'

export const isOfMigrationTool = ({ name }: Pick<Table, 'name'>): boolean =>
  isBookkeeping({ unit: 'row', subject: name })

/** A pattern cannot name a schema, so it applies to all of them. */
export const isScratch = (patterns: readonly string[], { name }: Pick<Table, 'name'>): boolean =>
  isDeclared(
    patterns.map((one) => one.toLowerCase()),
    name.toLowerCase()
  )

const NUMBERS = ['int2', 'int4', 'int8', 'numeric', 'float4', 'float8']
const TIMES = ['date', 'timestamp', 'timestamptz']
const JSON_TYPES = ['json', 'jsonb']

const AS_JSON = `CREATE FUNCTION pg_temp.as_json(value text) RETURNS jsonb LANGUAGE plpgsql AS
  'BEGIN RETURN value::jsonb; EXCEPTION WHEN data_exception THEN RETURN to_jsonb(value); END'`

/** Whether a document has all of an older one's values in their places. Unlike `@>`, it does not let the items of a list move. */
const KEEPS_JSON = `CREATE FUNCTION pg_temp.keeps_json(was jsonb, now jsonb) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
  IF was = now THEN RETURN true; END IF;
  IF jsonb_typeof(was) IS DISTINCT FROM jsonb_typeof(now) THEN RETURN false; END IF;
  IF jsonb_typeof(was) = 'object' THEN
    RETURN NOT EXISTS (SELECT FROM jsonb_each(was) one WHERE NOT pg_temp.keeps_json(one.value, now -> one.key));
  END IF;
  IF jsonb_typeof(was) <> 'array' THEN RETURN false; END IF;
  RETURN jsonb_array_length(was) = jsonb_array_length(now) AND NOT EXISTS (
    SELECT FROM jsonb_array_elements(was) WITH ORDINALITY one (value, place)
    WHERE NOT pg_temp.keeps_json(one.value, now -> (one.place::int - 1)));
  END $$`

/** Two expressions that are equal if a value has been kept. */
type Form = [was: string, now: string]

/** Lists the ways in which a value can be the same in a new type. @param was has the old value as text */
function listForms(was: string, from: string, now: string, to: string): Form[] {
  const asText: Form = [was, `${now}::text COLLATE "C"`]
  const areBoth = (types: readonly string[]): boolean => types.includes(from) && types.includes(to)
  if (areBoth(NUMBERS)) return [[`${was}::${from}`, now]]
  if (areBoth(TIMES)) {
    // A migration usually takes the times without a zone for UTC, whatever the zone of its session is.
    const inUtc = (value: string, type: string): string =>
      type === 'timestamptz' ? `timezone('UTC', ${value})` : value
    return [
      [`${was}::${from}`, now],
      [inUtc(`${was}::${from}`, from), inUtc(now, to)]
    ]
  }
  if (JSON_TYPES.includes(to)) return [asText, [`pg_temp.as_json(${was})`, `pg_temp.as_json(${now}::text)`]]
  if (from === 'bool' && NUMBERS.includes(to)) return [[`${was}::bool::int`, now]]
  if (NUMBERS.includes(from) && to === 'bool') return [[`${was}::${from}`, `${now}::int`]]
  return [asText]
}

/** The old value of a column, in the temporary table `x`. */
const was = ({ number }: Column): string => `x.c${number}`
const now = (column: Column | undefined): string => (column === undefined ? 'NULL' : `y.${identifier(column.name)}`)
const formsOf = (old: Column, next: Column | undefined): Form[] =>
  listForms(was(old), old.type, now(next), next?.type ?? 'text')
/** A migration that replaces a NULL or an empty string loses nothing. */
const hasValue = (column: Column): string => `${was(column)} <> ''`

function differs(old: Column, next: Column | undefined): string {
  const forms = formsOf(old, next)
  const kept = forms.map((form) => form.join(' = '))
  // A key that is added to a document is like a column that is added to a table.
  if (JSON_TYPES.includes(next?.type ?? '')) kept.push(`pg_temp.keeps_json(${forms.at(-1)!.join()})`)
  return `(${hasValue(old)} AND (${kept.join(' OR ')}) IS NOT TRUE)`
}

/** The condition of `isRaisedVersion`. A version is named by its column if that has a single value, or else by its row. */
function isRaised(old: Column, next: Column | undefined, { columns }: Table): string {
  const named = columns.slice(0, NAMING_COLUMNS).map((one) => `${was(one)} ~* '${VERSION_NAME.source}'`)
  if (VERSION_NAME.test(old.name)) named.push('(SELECT count(*) FROM pg_temp.was) = 1')
  const values = [`${now(next)}::text`, was(old)]
  const areNumbers = values.map((one) => `${one} ~ '${VERSION_NUMBER.source}'`).join(' AND ')
  const isHigher = values
    .map((one) => `string_to_array(trim(regexp_replace(${one}, '[^0-9]+', ' ', 'g')), ' ')::numeric[]`)
    .join(' > ')
  return `CASE WHEN (${['false', ...named].join(' OR ')}) AND ${areNumbers} THEN ${isHigher} ELSE false END`
}

/** A column of the same name is what the application reads, even if the old one still exists under another name. */
function findColumn(old: Column, before: Table, after: Table): Column | undefined {
  const named = after.columns.find(({ name }) => name === old.name)
  return named ?? after.columns.find(({ number }) => before.id === after.id && number === old.number)
}

const countOf = (condition: string): string => `count(*) FILTER (WHERE ${condition})`

type Found = { change: Change } & Pick<Observed, 'count' | 'fields' | 'examples'>

/** Compares the old rows in the temporary table with one table of the migrated copy. */
class TableComparison {
  readonly #session: Session
  readonly #before: Table
  readonly #after: Table
  readonly #columns: Map<Column, Column | undefined>

  /** @param stamped the columns that every update overwrites, so that a migration cannot keep their values */
  constructor(session: Session, before: Table, after: Table, stamped: readonly number[] = []) {
    this.#session = session
    this.#before = before
    this.#after = after
    const stored = before.columns.filter(({ isGenerated, number }) => !isGenerated || before.key.includes(number))
    const isExempt = (one: Column): boolean =>
      stamped.includes(one.number) && !before.key.includes(one.number) && findColumn(one, before, after) !== undefined
    this.#columns = new Map(stored.filter((one) => !isExempt(one)).map((one) => [one, findColumn(one, before, after)]))
  }

  run(): Promise<Found[]> {
    const key = [...this.#columns].filter(([{ number }]) => this.#before.key.includes(number))
    const hasKey = key.length > 0 && key.every(([, next]) => next !== undefined)
    return hasKey ? this.#compareByKey(key) : this.#compareAsSets()
  }

  async #compareByKey(key: [Column, Column | undefined][]): Promise<Found[]> {
    const on = key.map(([old, next]) => formsOf(old, next)[0]!.join(' = ')).join(' AND ')
    const from = `FROM pg_temp.was x LEFT JOIN ${rowsOf(this.#after)} y ON ${on}`
    const isLost = 'y.tableoid IS NULL'
    const isChanged = (old: Column, next: Column | undefined): string =>
      `NOT ${isLost} AND ${differs(old, next)} AND NOT ${isRaised(old, next, this.#before)}`
    await this.#findMoved((old, next) => `SELECT ${countOf(isChanged(old, next))} ${from}`)
    const pairs = [...this.#columns]
    const conditions = pairs.map((pair) => isChanged(...pair))
    const all = [isLost, conditions.join(' OR '), ...conditions].map(countOf)
    const [lost, changed, ...counts] = await this.#session.value<number[]>(`SELECT ARRAY[${all.join()}] ${from}`)
    const show = (value: string): string => `quote_nullable(left(${value}::text, 200))`
    const row = `'the row ' || concat_ws(', ', ${key.map(([old]) => show(was(old))).join()})`
    const listExamples = (text: string, where: string): Promise<string[]> =>
      this.#session.value(`SELECT ARRAY(SELECT ${row} || ${text} ${from} WHERE ${where} LIMIT ${MAX_EXAMPLES})`)
    const found: Found[] = []
    if (lost! > 0) found.push({ change: 'gone', count: lost!, examples: await listExamples("' is missing'", isLost) })
    const affected = pairs.filter((_, at) => counts[at]! > 0)
    if (affected.length === 0) return found
    const [old, next] = affected[0]!
    const outcome = next === undefined ? "' is dropped with its column'" : `' becomes ' || ${show(now(next))}`
    const examples = await listExamples(`': ' || ${show(was(old))} || ${outcome}`, isChanged(old, next))
    return [...found, { change: 'overwritten', count: changed!, fields: affected.map(([{ name }]) => name), examples }]
  }

  /** Without a key, each column is compared as a multiset. */
  async #compareAsSets(): Promise<Found[]> {
    const table = rowsOf(this.#after)
    const countMissing = (old: Column, next: Column | undefined): string => {
      const counts = formsOf(old, next).map(
        ([x, y]) =>
          `(SELECT count(*) FROM (SELECT ${x} FROM pg_temp.was x WHERE ${hasValue(old)} EXCEPT ALL SELECT ${y} FROM ${table} y) missing)`
      )
      return `SELECT least(${counts.join()})`
    }
    await this.#findMoved(countMissing)
    const lost = await this.#session.value<number>(
      `SELECT greatest(0, (SELECT count(*) FROM pg_temp.was) - (SELECT count(*) FROM ${table}))`
    )
    const changed = new Map<string, number>()
    for (const [old, next] of this.#columns) {
      const count = (await this.#session.value<number>(countMissing(old, next))) - lost
      if (count > 0) changed.set(old.name, count)
    }
    const found: Found[] = [
      { change: 'gone', count: lost },
      { change: 'overwritten', count: Math.max(0, ...changed.values()), fields: [...changed.keys()] }
    ]
    return found.filter(({ count }) => count > 0)
  }

  /**
   * Lets another column stand in for a dropped one if it has all of its values. An earlier release may have filled that column, but an
   * existing column that merely has the same constant proves nothing.
   */
  async #findMoved(countMissing: (old: Column, next: Column) => string): Promise<void> {
    const existing = new Set(this.#columns.values())
    const taken = new Set<Column>()
    for (const [old, next] of this.#columns) {
      if (next !== undefined) continue
      const varies = await this.#session.value<boolean | null>(
        `SELECT min(${was(old)}) <> max(${was(old)}) FROM pg_temp.was x WHERE ${hasValue(old)}`
      )
      const mayStandIn = (one: Column): boolean => !existing.has(one) || (varies === true && one.type === old.type)
      for (const other of varies === null ? [] : this.#after.columns.filter(mayStandIn)) {
        if (taken.has(other) || (await this.#session.value<number>(countMissing(old, other))) > 0) continue
        this.#columns.set(old, other)
        taken.add(other)
        break
      }
    }
  }
}

export interface CopyPair {
  /** The sessions on the copy from before the migration, and on its migrated clone. */
  original: Session
  migrated: Session
  /** The id of a transaction from just before the migration. */
  mark: string
  transferFile: string
  encoding: string
}

/** A row that still has its old `xmin` has not been written since, and so has its old values unless its columns have changed. */
async function isUntouched({ migrated, mark }: CopyPair, before: Table, after: Table, rows: number): Promise<boolean> {
  const isKept = (old: Column): boolean => {
    const next = findColumn(old, before, after)
    return next?.number === old.number && next.type === old.type
  }
  if (before.id !== after.id || !before.columns.every(isKept)) return false
  return (
    rows ===
    (await migrated.value(`SELECT count(*) FROM ${rowsOf(after)} WHERE age(xmin) > age(${literal(mark)}::xid)`))
  )
}

/** Two databases cannot be joined, so the old values are copied into a temporary table of the migrated one. */
async function transfer({ original, migrated, transferFile, encoding }: CopyPair, table: Table): Promise<void> {
  const file = `${literal(transferFile)} (ENCODING ${literal(encoding)})`
  const values = table.columns.map(({ name }) => `${identifier(name)}::text`)
  await original.run(`COPY (SELECT ${values.join()} FROM ${rowsOf(table)}) TO ${file}`)
  await migrated.run(
    'DROP TABLE IF EXISTS pg_temp.was',
    `CREATE TEMPORARY TABLE was (${table.columns.map(({ number }) => `c${number} text COLLATE "C"`).join()})`,
    `COPY pg_temp.was FROM ${file}`,
    `COPY (SELECT) TO ${file}`,
    'ANALYZE pg_temp.was'
  )
}

/** @param added the tables that the migration has created, one of which may have got the rows of a dropped table */
async function compareTable(
  pair: CopyPair,
  before: Table,
  rows: number,
  after: Table | undefined,
  added: readonly Table[]
): Promise<Found[]> {
  if (after !== undefined && (await isUntouched(pair, before, after, rows))) return []
  if (after !== undefined || added.length > 0) await transfer(pair, before)
  if (after !== undefined)
    return await new TableComparison(pair.migrated, before, after, await listStamped(pair.original, before)).run()
  for (const other of added) if ((await new TableComparison(pair.migrated, before, other).run()).length === 0) return []
  return [{ change: 'gone', count: rows }]
}

/** Finds nullable columns that have lost their default. Old code that omits such a column from an insert would silently store NULL. */
function findDroppedDefaults(before: Table, after: Table | undefined): Found[] {
  const isDropped = (old: Column): boolean => {
    const next = after && findColumn(old, before, after)
    return old.hasDefault && next?.hasDefault === false && next.isNullable
  }
  const fields = before.columns
    .filter((one) => !one.isGenerated && isDropped(one))
    .map(({ name }) => `DEFAULT(${name})`)
  if (fields.length === 0) return []
  return [{ change: 'default dropped', count: fields.length, fields }]
}

function findDroppedConstraints(before: Table, after: Table | undefined, observed: Observed): Finding[] {
  if (after === undefined) return []
  const names = new Map(before.columns.map((one) => [one.name, findColumn(one, before, after)?.name]))
  const constraintsOf = ({ columns, unique }: Table) => ({ columns: columns.map(({ name }) => name), unique })
  return judgeConstraints(constraintsOf(before), constraintsOf(after), observed, (name) => names.get(name) ?? name)
}

export interface ComparedTable {
  name: string
  rows: number
  findings: Finding[]
}

/** Compares one table at a time, so that the findings so far count even if the time runs out. */
export async function* compareTables(pair: CopyPair, before: readonly Table[], isCompared: (table: Table) => boolean) {
  await pair.migrated.run(AS_JSON, KEEPS_JSON)
  const all = await listTables(pair.migrated)
  const findTable = (old: Table): Table | undefined =>
    all.find(({ schema, name }) => schema === old.schema && name === old.name) ?? all.find(({ id }) => id === old.id)
  const successors = new Set(before.map(findTable))
  const added = all.filter((one) => !successors.has(one))
  for (const table of before.filter((one) => one.root === one.id && isCompared(one))) {
    const rows = await pair.original.value<number>(`SELECT count(*) FROM ${rowsOf(table)}`)
    const hasValues = rows > 0 && table.columns.length > 0
    const found = hasValues ? await compareTable(pair, table, rows, findTable(table), added) : []
    const name = titleOf(table)
    const common = { after: 'upgrade', subject: name, unit: 'row', count: rows, of: rows } as const
    const changes = [...found, ...findDroppedDefaults(table, findTable(table))]
    const judged = changes.map(({ change, ...one }) => judgeChange(change, { ...common, ...one }))
    const findings = [...judged, ...findDroppedConstraints(table, findTable(table), common)]
    yield { name, rows, findings } satisfies ComparedTable
  }
}
