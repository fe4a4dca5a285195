/** Finds the database and the migration of a project that uses Drizzle, Prisma or Directus. */
import { dirname, isAbsolute, join } from 'node:path'
import { canBeData, keepDatabases, parseDatabaseUrl, toServer, UNKNOWN_DATABASE } from './databases.ts'
import { findVariable } from './environment-files.ts'
import { type Database, type Findings, guessed } from './findings.ts'
import type { NodePackage } from './node-package.ts'
import type { Project } from './project.ts'

export interface DatabaseTool {
  source: string
  data: Findings[]
  /** The line that applies the migrations, if the project has any. */
  migrate: string | undefined
  /** The line that generates the client, which the build needs. */
  generate?: string
  /** The generated files. */
  include?: string[]
}

const VARIABLE = /process\.env\.(\w+)|(?:process\.env\[|\benv\()['"](\w+)['"]/
const readString = (code: string, key: string): string | undefined =>
  new RegExp(String.raw`\b${key}\s*[:=]\s*['"]([^'"\n]+)['"]`).exec(code)?.[1]

function readUrl(project: Project, source: string): { expression: string; variable: string | undefined } {
  const [, expression = ''] = /\burl\s*[:=]\s*([^,}\n]*)/.exec(project.readCode(source)) ?? []
  const [, dotted, indexed] = VARIABLE.exec(expression) ?? []
  return { expression, variable: dotted ?? indexed }
}

/** @param configuration the file that has the setting `url` */
function keepServer(project: Project, source: string, server: Database, configuration = source): Findings[] {
  const { variable } = readUrl(project, configuration)
  return [keepDatabases(source, [server], variable === undefined ? [] : [variable])]
}

/**
 * Reads the setting `url`, which is a string, an environment variable, or a variable with a default.
 * @param base the directory that a relative path refers to
 */
function findSqliteFile(project: Project, source: string, base: string): Findings[] {
  const { expression, variable } = readUrl(project, source)
  const [, literal] = /(?:^|\?\?|\|\|)\s*['"]([^'"]+)['"]\s*$/.exec(expression) ?? []
  const assigned = variable === undefined ? undefined : findVariable(project, variable)
  const url = assigned ?? literal
  const database = parseDatabaseUrl(url)
  if (database.kind !== 'file') return [keepDatabases(source, [database])]
  const path = isAbsolute(database.path) ? database.path : join(base, database.path)
  // The options of a URL may include a key, and every peer can read the variables.
  const isCopied = assigned !== undefined && !assigned.includes('?') && canBeData(path)
  const variables = isCopied ? { [variable!]: assigned } : {}
  return [keepDatabases(source, [{ kind: 'file', path }]), { guesses: guessed(source, { variables }) }]
}

function findDrizzle(project: Project): DatabaseTool | undefined {
  const [source] = project.list('drizzle.config.{ts,js,mjs,cjs}')
  if (source === undefined) return undefined
  const code = project.readCode(source)
  const server = toServer(readString(code, 'dialect') ?? '')
  return {
    source,
    data: server === UNKNOWN_DATABASE ? findSqliteFile(project, source, '.') : keepServer(project, source, server),
    migrate: project.has(readString(code, 'out') ?? 'drizzle') ? 'drizzle-kit migrate' : undefined
  }
}

function findPrisma(project: Project): DatabaseTool | undefined {
  const source = project.find('prisma/schema.prisma', 'schema.prisma', 'prisma/schema/schema.prisma')
  if (source === undefined) return undefined
  const code = project.readCode(source)
  const [datasource = ''] = /\bdatasource\s[^}]*/.exec(code) ?? []
  const server = toServer(readString(datasource, 'provider') ?? '')
  // Since Prisma 7, the URL is in the configuration file, and a path is relative to that file.
  const [configuration = source] = /\burl\b/.test(datasource) ? [] : project.list('prisma.config.{ts,js,mjs}')
  const output = readString(code, 'output')
  const isMigrated = project.has('prisma/migrations') || project.has(join(dirname(source), 'migrations'))
  return {
    source,
    data:
      server === UNKNOWN_DATABASE
        ? findSqliteFile(project, configuration, dirname(configuration))
        : keepServer(project, source, server, configuration),
    migrate: isMigrated ? 'prisma migrate deploy' : undefined,
    generate: 'node_modules/.bin/prisma generate',
    include: output === undefined ? [] : [join(dirname(source), output)]
  }
}

const DIRECTUS_VARIABLES = ['DB_CONNECTION_STRING', 'DB_HOST', 'DB_PORT', 'DB_DATABASE', 'DB_USER', 'DB_PASSWORD']

/** Directus brings its own drivers and migrations, and takes all of its settings from the environment. */
function findDirectus(node: NodePackage): DatabaseTool | undefined {
  const { project } = node
  const client = node.has('directus') ? findVariable(project, 'DB_CLIENT') : undefined
  if (client === undefined) return undefined
  const source = 'DB_CLIENT'
  const file = client === 'sqlite3' ? findVariable(project, 'DB_FILENAME') : undefined
  const database = file === undefined ? toServer(client) : parseDatabaseUrl(file)
  const secrets = DIRECTUS_VARIABLES.filter((name) => findVariable(project, name) !== undefined)
  const variables = { DB_CLIENT: client, ...(database.kind === 'file' && { DB_FILENAME: database.path }) }
  const data = [keepDatabases(source, [database], secrets), { guesses: guessed(source, { variables }) }]
  return { source, data, migrate: 'directus bootstrap' }
}

export const findDatabaseTool = (node: NodePackage): DatabaseTool | undefined =>
  findDrizzle(node.project) ?? findPrisma(node.project) ?? findDirectus(node)
