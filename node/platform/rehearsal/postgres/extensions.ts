/**
 * Decides which extensions of the live database the copy leaves out (SPEC Q42). A managed server has many that no host can install, and
 * that no table of the application needs. Whether one is needed shows when the dump is loaded, or when the migration runs.
 */
import { formatSome } from '../../../../src/format.ts'
import { NotRehearsed } from './obstacles.ts'
import { literal, type Session } from './session.ts'

export interface OmittedExtension {
  name: string
  isInstalled: boolean
}

/** Every database has this one from the start. */
export const BUILT_IN = 'plpgsql'

/** Tests whether an extension can be created. The function raises an exception to roll the creation back. */
const CAN_CREATE = `CREATE FUNCTION pg_temp.can_create(name text) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE format('CREATE EXTENSION %I CASCADE', name);
    RAISE SQLSTATE 'UP000';
  EXCEPTION WHEN OTHERS THEN RETURN SQLSTATE = 'UP000';
  END $$`

/** @param session is connected to an empty database */
export async function findOmitted(session: Session, names: readonly string[]): Promise<OmittedExtension[]> {
  await session.run('SET search_path = public', CAN_CREATE)
  return await session.rows(`SELECT name, name IN (SELECT name FROM pg_available_extensions) AS "isInstalled"
    FROM unnest(ARRAY[${names.map(literal).join()}]) name WHERE NOT pg_temp.can_create(name) ORDER BY name`)
}

/** pg_cron exists only in a server that has loaded it at its start. Without background workers, it runs none of the copied jobs. */
export const cronSettings = (database: string): Record<string, string | number> => ({
  shared_preload_libraries: 'pg_cron',
  'cron.database_name': database,
  max_worker_processes: 0
})

/** @param failure says what has failed without those extensions */
export function explainOmitted(
  failure: string,
  omitted: readonly OmittedExtension[],
  major: number,
  cause?: unknown
): NotRehearsed {
  const missing = omitted.filter(({ isInstalled }) => !isInstalled)
  const names = (missing.length > 0 ? missing : omitted).map(({ name }) => name)
  const search = `apt-cache search postgresql-${major} ${names[0]!.replace(/^pg_/, '')}`
  const problem =
    missing.length > 0
      ? `the host lacks the extension ${formatSome(names, 2)}; install its package, which "${search}" finds`
      : `a private server cannot load the extension ${formatSome(names, 2)}; test the migration yourself, and accept this`
  return new NotRehearsed(`${failure}, and ${problem}`, { cause })
}
