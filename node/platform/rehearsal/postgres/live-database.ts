/**
 * The only code of a rehearsal that reaches the live database (SPEC Q42). It queries the catalog, which changes no setting
 * of a session, and then runs `pg_dump`, which reads in a read-only transaction.
 */
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import { formatSome } from '../../../../src/format.ts'
import { blame, NotRehearsed } from './obstacles.ts'
import type { Access, Programs, Running } from './programs.ts'
import { asJson, identifier, literal, psqlWords } from './session.ts'

export interface Named {
  schema: string
  name: string
}

export const qualify = ({ schema, name }: Named): string => `${identifier(schema)}.${identifier(name)}`
/** Returns the name by which findings and `scratchTables` know a table. */
export const titleOf = ({ schema, name }: Named): string => (schema === 'public' ? name : `${schema}.${name}`)

export interface LiveRelation extends Named {
  /** The value of `relkind`. */
  kind: string
  /** The size of the rows, and the size together with the indexes. */
  bytes: number
  totalBytes: number
  isReadable: boolean
  /** Whether the service has any privilege on it, under any role that it can take. */
  isUsable: boolean
  hidesRows: boolean
  /** The extension that it belongs to. */
  extension: string | null
}

export interface LiveRole {
  name: string
  /** The attributes, as `CREATE ROLE` takes them. */
  attributes: string
  /** The privileges on the database, as `GRANT` takes them. */
  privileges: string
}

/** Where an address leads. A pooler may know the role and the database by other names than the server does. */
export interface Destination {
  user: string
  /** The id and the name of the database. */
  identity: string
}

export interface LiveFacts extends Destination {
  isDirect: boolean
  usesTls: boolean
  major: number
  owner: string
  encoding: string
  timeZone: string
  /** The schemas in which a function may look for an unqualified name: those of the search path, and those of the extensions. */
  schemas: string[]
  /** The row of `pg_database`, whose columns depend on the version. */
  database: Record<string, string | null> & { datname: string; datcollate: string; datctype: string }
  roles: LiveRole[]
  memberships: { role: string; member: string; options: Record<string, unknown> }[]
  /** The settings of the database and of roles, with the one that takes precedence last. */
  settings: { role: string | null; name: string; value: string }[]
  extensions: { name: string; owner: string }[]
  relations: LiveRelation[]
}

export const IS_USER_SCHEMA = `n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'`

/** A migration may use SET ROLE, and may log in as another role than the dump does. */
const selectActing = (user: string | undefined): string => `SELECT oid FROM pg_roles
  WHERE pg_has_role(session_user, oid, 'MEMBER') OR pg_has_role(${user === undefined ? 'session_user' : literal(user)}, oid, 'MEMBER')`

/** Asking for the size of a table takes the same lock as reading it, which only a change of its schema has to wait for. */
const RELATIONS = `SELECT n.nspname AS schema, c.relname AS name, c.relkind AS kind,
    pg_table_size(c.oid) AS bytes, pg_total_relation_size(c.oid) AS "totalBytes",
    has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AS "isReadable",
    EXISTS (SELECT FROM acting a WHERE has_schema_privilege(a.oid, n.oid, 'USAGE') AND (a.oid = c.relowner
      OR has_table_privilege(a.oid, c.oid, 'DELETE, TRUNCATE')
      OR has_any_column_privilege(a.oid, c.oid, 'SELECT, INSERT, UPDATE'))) AS "isUsable",
    row_security_active(c.oid) AS "hidesRows",
    (SELECT extname FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
      WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') AS extension
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p', 'm', 'v', 'S') AND ${IS_USER_SCHEMA}`

const ROLES = `SELECT rolname AS name,
    concat_ws(' ', CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
      CASE WHEN rolcreaterole THEN 'CREATEROLE' END, CASE WHEN rolcreatedb THEN 'CREATEDB' END,
      CASE WHEN rolbypassrls THEN 'BYPASSRLS' END) AS attributes,
    concat_ws(', ', 'CONNECT', CASE WHEN has_database_privilege(oid, current_database(), 'CREATE') THEN 'CREATE' END,
      CASE WHEN has_database_privilege(oid, current_database(), 'TEMPORARY') THEN 'TEMPORARY' END) AS privileges
  FROM pg_roles WHERE rolname !~ '^pg_'`

const MEMBERSHIPS = `SELECT pg_get_userbyid(roleid) AS role, pg_get_userbyid(member) AS member, to_json(m) AS options
  FROM pg_auth_members m WHERE pg_get_userbyid(member) !~ '^pg_'`

/** Settings that only a superuser can make, and those that name tablespaces or libraries, describe the server. */
const SETTINGS = `SELECT CASE WHEN setrole <> 0 THEN pg_get_userbyid(setrole) END AS role, one.name,
    substr(setting, length(one.name) + 2) AS value
  FROM pg_db_role_setting, unnest(setconfig) setting, LATERAL (SELECT split_part(setting, '=', 1) AS name) one
  WHERE setdatabase IN (0, d.oid) AND one.name !~ 'tablespace|libraries'
    AND (one.name = 'role' OR one.name ~ '[.]' OR EXISTS (SELECT FROM pg_settings s WHERE s.name = one.name AND context = 'user'))
  ORDER BY setrole <> 0, setdatabase <> 0`

const APPLICATION_NAME = 'upstart-peer rehearsal'

/**
 * A pooler hands out sessions that it has opened itself, so it can pass the client's name on only with SET, if at all. Only a direct
 * session has got that name from the client's first packet.
 */
const IS_DIRECT = `SELECT source = 'client' AND setting = '${APPLICATION_NAME}' FROM pg_settings WHERE name = 'application_name'`

const DESTINATION = `'user', session_user, 'identity', d.oid || ' ' || d.datname`
const FROM_DATABASE = 'FROM pg_database d WHERE datname = current_database();'

const selectFacts = (user: string | undefined): string => `WITH acting AS (${selectActing(user)})
  SELECT json_build_object(${DESTINATION},
    'isDirect', (${IS_DIRECT}),
    'usesTls', coalesce((SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()), false),
    'major', current_setting('server_version_num')::int / 10000,
    'owner', pg_get_userbyid(d.datdba),
    'encoding', pg_encoding_to_char(d.encoding), 'timeZone', current_setting('TimeZone'),
    'database', to_json(d),
    'schemas', current_schemas(false) || ARRAY(SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace),
    'roles', ${asJson(ROLES)},
    'memberships', ${asJson(MEMBERSHIPS)},
    'settings', ${asJson(SETTINGS)},
    'extensions', ${asJson('SELECT extname AS name, pg_get_userbyid(extowner) AS owner FROM pg_extension')},
    'relations', ${asJson(RELATIONS)})
  ${FROM_DATABASE}`

const POOLED =
  'the address leads to a pooler, which pg_dump would disturb; name a variable with the direct address, as in database: { direct: DIRECT_URL }'

const ELSEWHERE = '"database.direct" leads to another database than "database.postgres" does; correct its address'

/** @throws NotRehearsed if a dump would be unsafe or incomplete */
function checkFacts({ isDirect, identity, user, relations }: LiveFacts, service: Destination | undefined): void {
  if (!isDirect) throw new NotRehearsed(POOLED)
  // A migration tool would create its whole schema in the copy of another database, and nothing would be found.
  if (service !== undefined && service.identity !== identity) throw new NotRehearsed(ELSEWHERE)
  const used = relations.filter(({ isUsable, extension }) => isUsable && extension === null)
  const hidden = used.filter(({ hidesRows }) => hidesRows).map(titleOf)
  if (hidden.length > 0)
    throw new NotRehearsed(
      `row-level security hides rows of ${formatSome(hidden, 1)}; let "database.direct" name an address whose role has BYPASSRLS`
    )
  const unread = used.filter(({ isReadable, kind }) => !isReadable && kind !== 'S').map(titleOf)
  if (unread.length > 0)
    throw new NotRehearsed(`the role ${user} may not read all of ${formatSome(unread, 1)}; grant it SELECT there`)
}

/** An address, as libpq reaches it with the service's own grants. */
export interface Route {
  /** The variable that has the address. */
  name: string
  access: Access
}

const withVariables = (access: Access, variables: Record<string, string>): Access => ({
  ...access,
  variables: { ...access.variables, ...variables }
})

const OWN_VARIABLES = { PGAPPNAME: APPLICATION_NAME, PGCONNECT_TIMEOUT: '20' }

async function ask<Row>(programs: Programs, directory: string, { name, access }: Route, query: string): Promise<Row> {
  const hasUser = access.variables?.['PGUSER'] !== undefined
  const fix = hasUser
    ? 'correct that address, or let the service reach it'
    : 'add the user and the password to that address'
  const output = await programs
    .run(psqlWords(directory), withVariables(access, { ...OWN_VARIABLES, PGCLIENTENCODING: 'UTF8' }), query)
    .catch(blame(`the database at ${name} could not be read; ${fix}`))
  return JSON.parse(output)
}

/** An extension such as pg_cron shows each role only its own rows. The application's own tables must not do that. */
const isCopied = ({ isReadable, hidesRows }: LiveRelation): boolean => isReadable && !hidesRows

export class LiveDatabase {
  readonly facts: LiveFacts
  /** The role as which the service's own address logs in. */
  readonly serviceUser: string
  readonly #programs: Programs
  readonly #access: Access
  #omittedExtensions: readonly string[] = []

  /**
   * @param direct the address that is dumped
   * @param own the service's own address, if that is another one
   * @throws NotRehearsed
   */
  static async inspect(programs: Programs, directory: string, direct: Route, own?: Route): Promise<LiveDatabase> {
    const selectDestination = `SELECT json_build_object(${DESTINATION}) ${FROM_DATABASE}`
    const service = own && (await ask<Destination>(programs, directory, own, selectDestination))
    const facts = await ask<LiveFacts>(programs, directory, direct, selectFacts(service?.user))
    checkFacts(facts, service)
    return new LiveDatabase(facts, (service ?? facts).user, programs, withVariables(direct.access, OWN_VARIABLES))
  }

  private constructor(facts: LiveFacts, serviceUser: string, programs: Programs, access: Access) {
    this.facts = facts
    this.serviceUser = serviceUser
    this.#programs = programs
    this.#access = access
  }

  /** Leaves some extensions out of the dump, together with their tables. */
  omitExtensions(names: readonly string[]): void {
    this.#omittedExtensions = names
  }

  get #relations(): LiveRelation[] {
    return this.facts.relations.filter(({ extension }) => !this.#omittedExtensions.includes(extension ?? ''))
  }

  /** The tables that the copy gets. The role cannot use the others, which may belong to another application. */
  get tables(): LiveRelation[] {
    return this.#relations.filter((one) => isCopied(one) && (one.kind === 'r' || one.kind === 'm'))
  }

  /** The tables that the copy lacks. A migration can still change them, as through a cascade or a function of their owner. */
  get omitted(): LiveRelation[] {
    return this.#relations.filter((one) => !isCopied(one) && one.kind === 'r')
  }

  /** Starts to write a dump as SQL. It gives up instead of queueing behind a lock. */
  dump(directory: string, flags: readonly string[], output: Writable): Promise<Running> {
    const unread = this.#relations.filter((one) => !isCopied(one))
    const kept = this.facts.extensions.filter(({ name }) => !this.#omittedExtensions.includes(name))
    // Only PostgreSQL 17 can name those to leave out. A list of the others turns off large objects, unless they are asked for.
    const selection = ['--blobs', ...kept.map(({ name }) => `--extension=${identifier(name)}`)]
    const words = [
      join(directory, 'pg_dump'),
      ...['--no-password', '--no-subscriptions', '--no-tablespaces', '--no-security-labels', '--lock-wait-timeout=5s'],
      ...unread.map((one) => `--exclude-table${one.kind === 'S' ? '-data' : ''}=${qualify(one)}`),
      ...(this.#omittedExtensions.length === 0 ? [] : selection),
      ...flags
    ]
    return this.#programs.start(words, this.#access, output)
  }
}
