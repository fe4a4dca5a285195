/**
 * Decides whether a project uses the database server whose driver it installs. Many install one that production never loads, and the
 * keys of a shared database would then leave a SQLite file out of `data`.
 */
import { assumeServer, keepDatabases } from './databases.ts'
import { listValues } from './environment-files.ts'
import { listSources } from './file-search.ts'
import type { Findings } from './findings.ts'
import type { Project } from './project.ts'

const SERVER_URL = /\b(postgres(ql)?|mysql|mariadb|mongodb|mssql|oracle)(\+\w+)?:\/\//
const SERVER_VARIABLE = /(['"]|\benv\.)(DATABASE_URL|(POSTGRES|MYSQL|MONGO(DB)?)_\w+|PGHOST|DB_HOST)\b/
/** A database in memory is for tests. */
const SQLITE = /\bsqlite3?(\+\w+)?:(?!\/*:memory:|\/\/['"])|\bimport (aio)?sqlite|\bnode:sqlite\b/

function isUsed(project: Project, driver: string): boolean {
  const variables = listValues(project).join('\n')
  if (SQLITE.test(variables)) return false
  if (SERVER_URL.test(variables)) return true
  const sources = listSources(project).map((file) => project.readCode(file))
  const isFound = (pattern: RegExp): boolean => sources.some((code) => pattern.test(code))
  const loading = new RegExp(String.raw`(\bimport |\bfrom |['"]|\w\+)${driver.split('-')[0]}\b`)
  return !isFound(SQLITE) && [loading, SERVER_URL, SERVER_VARIABLE].some(isFound)
}

/** @param source the file that lists the driver */
export function judgeDriver(project: Project, source: string, driver: string): Findings {
  if (isUsed(project, driver)) return keepDatabases(source, [assumeServer(driver)])
  project.noteUnsure(
    `that production uses ${driver}, which ${source} installs. If it does, add "needs: { network: true }", put the password in "secrets", and run the migration with "migrateOnce"`
  )
  return {}
}
