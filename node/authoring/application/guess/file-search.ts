/** Looks for data that no framework's settings name: SQLite files, and the usual directories for uploads. */
import { keepDatabases } from './databases.ts'
import { type Database, type Findings, guessed, noteIf } from './findings.ts'
import type { Project } from './project.ts'

const SOURCES = '{,src/,lib/,db/,src/lib/,src/db/}*.{js,mjs,cjs,ts,py}'
const QUOTED_DATABASE = /(?<=['"`](?:sqlite:\/\/\/|file:)?)(?!django\.)[\w./-]*\w\.(sqlite3?|db)(?=['"`])/g
const NOT_FOR_PRODUCTION = /(^|[/._-])(dev|development|tests?|spec)[._-]/
const DIRECTORIES = /^(data|storage|media|(public\/)?uploads)$/
const UPLOADS = /(^|\/)(media|uploads)\w*\/?$/

const toFile = (path: string): Database => ({ kind: 'file', path })
const isForProduction = (path: string): boolean => !NOT_FOR_PRODUCTION.test(path)

/** Any entry of `data` may hold the database, except a directory for uploads. */
export const asDatabases = (data: readonly string[]): Database[] =>
  data.filter((path) => !UPLOADS.test(path)).map(toFile)

/** @param isConfigured whether the settings name the database, so that another one that lies around is probably a leftover */
export function searchData(project: Project, isConfigured: boolean): Findings[] {
  const named = project
    .list(SOURCES)
    .filter(isForProduction)
    .map((source) => ({ source, paths: [...(project.readCode(source).match(QUOTED_DATABASE) ?? [])] }))
  const existing = isConfigured ? [] : project.list('{,*/}*.{sqlite,sqlite3,db}')
  const found = [...named, { source: 'the files here', paths: existing }]
  const skipped = [...new Set(found.flatMap(({ paths }) => paths))].filter((path) => !isForProduction(path))
  const directories = project.listIgnored().filter((pattern) => DIRECTORIES.test(pattern))
  return [
    ...found.map(({ source, paths }) => keepDatabases(source, paths.filter(isForProduction).map(toFile))),
    {
      guesses: guessed('.gitignore', { data: directories }),
      databases: asDatabases(directories),
      notes: noteIf(
        skipped.length > 0 && !isConfigured,
        `"data" does not list ${skipped.join(' and ')}, whose name suggests that production does not use it`
      )
    }
  ]
}
