/** Turns the databases and directories that a project's settings name into entries of `data`, and decides about `migrate`. */
import { normalize } from 'node:path'
import { applicationSchema } from '../../../../src/upgrade/application.ts'
import { withoutTrailingSlash } from '../../../../src/upgrade/application-paths.ts'
import { type Database, type Findings, guessed, noteIf } from './findings.ts'

export const UNKNOWN_DATABASE: Database = { kind: 'unknown' }

/** Each database server, with what the names of its drivers and URL schemes have in common. */
const SERVERS: readonly [product: string, name: RegExp][] = [
  ['PostgreSQL', /postg|psycopg|^pg$|cockroach/],
  ['MySQL', /mysql|mariadb|trilogy/],
  ['MongoDB', /mongo/],
  ['SQL Server', /mssql|sqlserver/],
  ['Oracle', /oracle/],
  ['libSQL', /^libsql$/]
]

/** @param driver the name of an adapter, an engine, a package or a URL scheme */
export function toServer(driver: string): Database {
  const [product] = SERVERS.find(([, name]) => name.test(driver)) ?? []
  return product === undefined ? UNKNOWN_DATABASE : { kind: 'server', product }
}

/** Reads a path or a URL. In the URLs of SQLAlchemy and Django, a relative path follows three slashes. */
export function parseDatabaseUrl(url: string | undefined): Database {
  if (url === undefined || url.includes(':memory:')) return UNKNOWN_DATABASE
  const [, scheme, rest] = /^(?:([a-z][\w+]*):)?([^?]*)/.exec(url)!
  const isSqlite = scheme?.startsWith('sqlite') === true
  if (scheme !== undefined && scheme !== 'file' && !isSqlite) return toServer(scheme)
  const path = isSqlite ? rest!.replace(/^\/\/\/?/, '') : rest!
  // These signs belong to a placeholder, or to a connection string, which may have a password.
  return /^$|[%$=;@]/.test(path) ? UNKNOWN_DATABASE : { kind: 'file', path }
}

const toEntry = (path: string): string => withoutTrailingSlash(normalize(path))
export const canBeData = (path: string): boolean =>
  applicationSchema.shape.data.element.safeParse(toEntry(path)).success

export function keepPaths(source: string, paths: readonly string[]): Findings {
  const { inside = [], outside = [] } = Object.groupBy(paths, (path) => (canBeData(path) ? 'inside' : 'outside'))
  return {
    guesses: guessed(source, { data: inside.map(toEntry) }),
    notes: outside.map(
      (path) =>
        `${source} names ${path}, which is not below the application's directory. Change it to a relative path, and list that in "data"`
    )
  }
}

export function keepDatabases(source: string, found: readonly Database[]): Findings {
  const paths = found.flatMap((one) => (one.kind === 'file' ? [one.path] : []))
  const { guesses = [], notes = [] } = keepPaths(source, paths)
  const servers = new Set(found.flatMap((one) => (one.kind === 'server' ? [one.product] : [])))
  return {
    guesses,
    databases: found.filter((one) => one.kind !== 'file' || canBeData(one.path)),
    notes: [
      ...notes,
      ...[...servers].map(
        (product) =>
          `${source} names ${product}. An external database is not copied, rehearsed or rolled back. To reach it, add "needs: { network: true }", and its password to "secrets"`
      ),
      ...noteIf(
        found.some(({ kind }) => kind === 'unknown'),
        `${source} does not show where the production database is. If it is a SQLite file, list it in "data"`
      )
    ]
  }
}

/**
 * Tells why `migrate` must not be written, because it is only for the files in `data`.
 * @param configured what the framework's settings say, which outweighs what a search has found
 */
export function explainNoMigration(
  line: string,
  configured: readonly Findings[],
  searched: readonly Findings[]
): string | undefined {
  for (const findings of [configured, searched]) {
    const kinds = findings.flatMap(({ databases = [] }) => databases.map(({ kind }) => kind))
    if (kinds.includes('file')) return undefined
    if (kinds.includes('server'))
      return `"migrate" is only for the files in "data", so run this yourself before a release that needs it: ${line}`
  }
  return `"migrate" is only for the files in "data", not for an external database. Once you have listed the database, add "migrate: ${line}"`
}
