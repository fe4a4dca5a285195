/** Reads the tables of a copy from its catalog. A clone keeps the ids of tables and columns, so those show what was renamed. */
import { IS_USER_SCHEMA, type Named, qualify } from './live-database.ts'
import { asJson, type Session } from './session.ts'

export interface Column {
  number: number
  name: string
  /** The name of the type without its length or precision, such as `numeric`. For a domain, it is that of the base type. */
  type: string
  isGenerated: boolean
  hasDefault: boolean
  isNullable: boolean
}

export interface Table extends Named {
  id: number
  isPartitioned: boolean
  /** The id of the partitioned table at the top, or that of the table itself. */
  root: number
  columns: Column[]
  /** The numbers of the columns of the primary key. */
  key: number[]
  /** The names of the columns of the primary key and of each unique index. An expression has the empty name. */
  unique: string[][]
}

const COLUMNS = `SELECT attnum AS number, attname AS name, attgenerated <> '' AS "isGenerated",
    atthasdef OR attidentity <> '' AS "hasDefault", NOT attnotnull AS "isNullable",
    (SELECT typname FROM pg_type WHERE oid = coalesce(nullif(t.typbasetype, 0), t.oid)) AS type
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
  WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum`

const UNIQUE = `SELECT coalesce(json_agg(ARRAY(
    SELECT coalesce(attname::text, '') FROM unnest((indkey::int2[])[0:indnkeyatts - 1]) number
    LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = number ORDER BY 1
  )), '[]') FROM pg_index WHERE indrelid = c.oid AND indisunique AND indisvalid`

const TABLES = `SELECT c.oid::int8 AS id, n.nspname AS schema, c.relname AS name, c.relkind = 'p' AS "isPartitioned",
    coalesce(pg_partition_root(c.oid)::oid, c.oid)::int8 AS root, ${asJson(COLUMNS)} AS columns,
    coalesce((SELECT conkey FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p'), '{}') AS key, (${UNIQUE}) AS "unique"
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p') AND ${IS_USER_SCHEMA} ORDER BY 2, 3`

export const listTables = (session: Session): Promise<Table[]> => session.rows(TABLES)

/** Returns a table as FROM takes it. A table that inherits from it is compared by itself, whereas a partition is not. */
export const rowsOf = (table: Table): string => `${table.isPartitioned ? '' : 'ONLY '}${qualify(table)}`

const CATALOGS = 'class attribute attrdef constraint index trigger policy rewrite proc type enum extension'.split(' ')

/** Returns a string that changes with any change of the schema, because each new row of the catalog has a new `xmin`. */
export function stampSchema(session: Session): Promise<string> {
  const parts = CATALOGS.map((name) => `(SELECT count(*) || '.' || sum(xmin::text::int8) FROM pg_${name})`)
  return session.value(`SELECT concat_ws(' ', ${parts.join()})`)
}
