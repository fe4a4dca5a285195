/** Compares the catalogs of a PostgreSQL database before and after a migration (SPEC Q47). */
import type { Finding } from '../findings.ts'
import {
  describeRequired,
  findTightened,
  findVanished,
  listNewRequired,
  type Relation,
  type SchemaColumn
} from '../schema-changes.ts'
import { IS_USER_SCHEMA, type Named, qualify, titleOf } from './live-database.ts'
import { findRewound } from './rewound-sequences.ts'
import { asJson, identifier, literal, type Session } from './session.ts'
import { type CopyPair, isOfMigrationTool } from './table-losses.ts'

interface CatalogRelation extends Relation {
  named: Named
  columns: (SchemaColumn & { isGenerated: boolean })[]
}

/** The type of a column may be a domain or an array. */
const ENUM = `SELECT json_build_object('name', e.typname,
    'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = e.oid ORDER BY enumsortorder))
  FROM pg_type e WHERE e.typtype = 'e' AND e.oid IN (t.oid, t.typelem, t.typbasetype)`

const COLUMNS = `SELECT attnum AS number, attname AS name, attgenerated <> '' AS "isGenerated", (${ENUM}) AS enum,
    (attnotnull OR t.typnotnull) AND NOT atthasdef AND attidentity = '' AND t.typdefault IS NULL AS "isRequired"
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
  WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum`

/** Code names a partitioned table, and not its partitions. An extension looks after its own tables. */
const RELATIONS = `SELECT c.oid::int8 AS id, json_build_object('schema', n.nspname, 'name', c.relname) AS named, ${asJson(COLUMNS)} AS columns
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT c.relispartition AND ${IS_USER_SCHEMA}
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
  ORDER BY n.nspname, c.relname`

async function listRelations(session: Session): Promise<CatalogRelation[]> {
  const rows = await session.rows<Omit<CatalogRelation, 'name'>>(RELATIONS)
  return rows.filter(({ named }) => !isOfMigrationTool(named)).map((one) => ({ ...one, name: titleOf(one.named) }))
}

/**
 * Returns whether an insert gets past the NOT NULL constraints, and takes it back. PostgreSQL tests those before it looks for
 * duplicates, so the copy of an existing row will do. An empty table and any other error show nothing.
 */
const TRY_INSERT = `CREATE OR REPLACE FUNCTION pg_temp.try_insert(statement text) RETURNS boolean LANGUAGE plpgsql AS $$
  DECLARE has_row boolean := false;
  BEGIN
    EXECUTE statement INTO has_row;
    RAISE no_data_found;
  EXCEPTION
    WHEN no_data_found THEN RETURN coalesce(has_row, false);
    WHEN unique_violation OR exclusion_violation THEN RETURN true;
    WHEN OTHERS THEN RETURN false;
  END $$`

/** A trigger may fill a new column. Only an insert with the old columns shows whether it does. */
async function acceptsOldInsert(migrated: Session, old: CatalogRelation, next: CatalogRelation): Promise<boolean> {
  const isWritable = (name: string): boolean => next.columns.some((one) => one.name === name && !one.isGenerated)
  const columns = old.columns.filter((one) => !one.isGenerated && isWritable(one.name))
  const list = columns.map(({ name }) => identifier(name)).join()
  const table = qualify(old.named)
  const insert = `WITH sample AS (SELECT ${list} FROM ${table} LIMIT 1),
    inserted AS (INSERT INTO ${table} (${list}) OVERRIDING SYSTEM VALUE TABLE sample) SELECT true FROM sample`
  await migrated.run(TRY_INSERT)
  return await migrated.value(`SELECT pg_temp.try_insert(${literal(insert)})`)
}

/** @param empty the tables that the copy has left empty */
export async function compareCatalogs(
  pair: Pick<CopyPair, 'original' | 'migrated'>,
  empty: readonly Named[]
): Promise<Finding[]> {
  const before = await listRelations(pair.original)
  const after = await listRelations(pair.migrated)
  // A trigger of the trial inserts may advance a sequence, so the sequences are read first.
  const findings = [...findVanished(before, after), ...(await findRewound(pair, empty))]
  for (const old of before) {
    const required = listNewRequired(old, after)
    if (required.length === 0) continue
    const next = after.find(({ name }) => name === old.name)!
    if (!(await acceptsOldInsert(pair.migrated, old, next))) findings.push(describeRequired(old.name, required))
  }
  return [...findings, ...findTightened(before, after)]
}
