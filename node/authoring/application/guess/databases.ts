/** Turns the databases and directories that a project's settings name into entries of `data`. */
import { normalize } from 'node:path'
import { applicationSchema } from '../../../../src/upgrade/application/application.ts'
import { withoutTrailingSlash } from '../../../../src/upgrade/application/application-paths.ts'
import { type Database, type Findings, guessed, noteIf } from './findings.ts'

export const UNKNOWN_DATABASE: Database = { kind: 'unknown' }

/** Each database server, with what the names of its drivers and URL schemes have in common. */
const SERVERS: readonly [product: string, name: RegExp][] = [
  ['PostgreSQL', /postg|psycopg|^pg$|asyncpg|pg8000|cockroach/],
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

/** Returns the server that a project probably uses, because it installs this package. */
export function assumeServer(driver: string): Database {
  const server = toServer(driver)
  return server.kind === 'server' ? { ...server, isAssumed: true } : server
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

/** @param variables the environment variables that the settings of the databases read */
export function keepDatabases(source: string, found: readonly Database[], variables: readonly string[] = []): Findings {
  const paths = found.flatMap((one) => (one.kind === 'file' ? [one.path] : []))
  const { guesses = [], notes = [] } = keepPaths(source, paths)
  const kept = found.filter((one) => one.kind !== 'file' || canBeData(one.path))
  return {
    guesses,
    databases: kept.map((one) => (one.kind === 'server' ? { ...one, source, variables } : one)),
    notes: [
      ...notes,
      ...noteIf(
        found.some(({ kind }) => kind === 'unknown'),
        `${source} does not show where the production database is. If it is a SQLite file, list it in "data"`
      )
    ]
  }
}
