/** Finds the columns that a table's own triggers set to the present time whenever a row changes, such as `updated_at` (SPEC Q43). */
import { identifier, literal, type Session } from './session.ts'
import { type Column, rowsOf, type Table } from './tables.ts'

/** Runs a statement, and rolls it back. A trigger that refuses the statement proves nothing, so the result is then empty. */
const TRY = `CREATE OR REPLACE FUNCTION pg_temp.try_update(statement text) RETURNS int[] LANGUAGE plpgsql AS
  'DECLARE result int[];
  BEGIN
    BEGIN EXECUTE statement INTO result; RAISE EXCEPTION ''undo''; EXCEPTION WHEN OTHERS THEN NULL; END;
    RETURN coalesce(result, ''{}'');
  END'`

/**
 * Updates one row of the copy without changing a value, and checks what the triggers have done. Column names alone would be
 * unreliable.
 * @returns the numbers of the columns
 */
export async function listStamped(original: Session, table: Table): Promise<number[]> {
  const times = table.columns.filter(({ type, isGenerated }) => type.startsWith('timestamp') && !isGenerated)
  if (times[0] === undefined) return []
  const ifStamped = ({ name, number }: Column): string =>
    `CASE WHEN ${identifier(name)} BETWEEN now() - interval '1 s' AND clock_timestamp() + interval '1 s' THEN ${number} END`
  const first = identifier(times[0].name)
  const update = `UPDATE ${rowsOf(table)} SET ${first} = ${first}
    WHERE (tableoid, ctid) = (SELECT tableoid, ctid FROM ${rowsOf(table)} WHERE ${times.map((one) => `(${ifStamped(one)}) IS NULL`).join(' AND ')} LIMIT 1)
    RETURNING array_remove(ARRAY[${times.map(ifStamped).join()}], NULL)`
  await original.run(TRY)
  return await original.value<number[]>(`SELECT pg_temp.try_update(${literal(update)})`)
}
