/** Finds the sequences that a migration has set back into used values, after which inserts fail as duplicates (SPEC Q47). */
import type { Finding } from '../findings.ts'
import { describeSchemaChange } from '../schema-changes.ts'
import { IS_USER_SCHEMA, type Named, qualify, titleOf } from './live-database.ts'
import { asJson, identifier, type Session } from './session.ts'
import type { CopyPair } from './table-losses.ts'

interface FilledColumn extends Named {
  column: string
}

interface Sequence extends Named {
  direction: 1 | -1
  /** The value that it returns next. */
  next: bigint
  /** The numeric columns that get their values from it. */
  columns: FilledColumn[]
}

/** A column gets its values from a sequence as an identity, or by its default. */
const COLUMNS = `SELECT tn.nspname AS schema, t.relname AS name, a.attname AS column
  FROM pg_attribute a JOIN pg_class t ON t.oid = a.attrelid JOIN pg_namespace tn ON tn.oid = t.relnamespace
  WHERE t.relkind IN ('r', 'p') AND NOT t.relispartition AND a.atttypid = ANY ('{int2,int4,int8,numeric}'::regtype[])
    AND (a.attrelid, a.attnum) IN (
      SELECT refobjid, refobjsubid FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'i'
      UNION SELECT adrelid, adnum FROM pg_attrdef d JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
        WHERE refclassid = 'pg_class'::regclass AND refobjid = c.oid)`

const SEQUENCES = `SELECT n.nspname AS schema, c.relname AS name, seqincrement::text AS increment, ${asJson(COLUMNS)} AS columns
  FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE ${IS_USER_SCHEMA} AND NOT seqcycle ORDER BY 1, 2`

async function listSequences(session: Session): Promise<Sequence[]> {
  const sequences: Sequence[] = []
  for (const { increment, ...one } of await session.rows<Sequence & { increment: string }>(SEQUENCES)) {
    const next = await session.value<string>(
      `SELECT (last_value + is_called::int * (${increment})::numeric)::text FROM ${qualify(one)}`
    )
    sequences.push({ ...one, direction: BigInt(increment) > 0n ? 1 : -1, next: BigInt(next) })
  }
  return sequences
}

const isSame = (one: Named, other: Named): boolean => qualify(one) === qualify(other)

/** A migration may give a column another sequence, as it does when it turns a serial into an identity. */
function findPredecessor(before: readonly Sequence[], now: Sequence): Sequence | undefined {
  const isFilledNow = (old: FilledColumn): boolean =>
    now.columns.some((one) => isSame(one, old) && one.column === old.column)
  return before.find(({ columns }) => columns.some(isFilledNow)) ?? before.find((one) => isSame(one, now))
}

async function reachesUsedValue(migrated: Session, sequence: Sequence, empty: readonly Named[]): Promise<boolean> {
  const { columns, next, direction } = sequence
  // The code may have put the values anywhere.
  if (columns.length === 0) return true
  for (const one of columns) {
    const isAhead = `${identifier(one.column)} ${direction > 0 ? '>=' : '<='} ${next}`
    if (empty.some((table) => isSame(table, one))) return true
    if (await migrated.value<boolean>(`SELECT EXISTS (SELECT FROM ${qualify(one)} WHERE ${isAhead})`)) return true
  }
  return false
}

/** @param empty the tables that the copy has left empty, and which may therefore hold any value */
export async function findRewound(
  { original, migrated }: Pick<CopyPair, 'original' | 'migrated'>,
  empty: readonly Named[]
): Promise<Finding[]> {
  const before = await listSequences(original)
  const findings: Finding[] = []
  for (const now of await listSequences(migrated)) {
    const was = findPredecessor(before, now)
    if (was === undefined || BigInt(now.direction) * (now.next - was.next) >= 0n) continue
    if (!(await reachesUsedValue(migrated, now, empty))) continue
    const cause = `sequence ${titleOf(now)}: the migration sets it back, so it would repeat values that are in use`
    findings.push(describeSchemaChange('rewound', titleOf(now), [], cause))
  }
  return findings
}
