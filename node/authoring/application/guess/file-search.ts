/** Looks for data that no framework's settings name: SQLite files, and the usual directories for uploads. */
import { keepDatabases } from './databases.ts'
import { type Database, type Findings, guessed, type Locate, noteIf } from './findings.ts'
import type { Project } from './project.ts'

const SOURCES = '{,src/,lib/,db/,src/lib/,src/db/}*.{js,mjs,cjs,ts,py}'
/** The usual modules of a Python package that open its database. */
const MODULES = '{*,*/*,*/*/*}/{__init__,app,main,config,settings,database,db,session}.py'
const QUOTED_DATABASE = /(?<=['"`](?:sqlite(?:\+\w+)?:\/\/\/|file:)?)(?!django\.)[\w./-]*\w\.(sqlite3?|db)(?=['"`])/g
const NOT_FOR_PRODUCTION = /(^|[/._-])(dev|development|tests?|spec)[._-]/
const DIRECTORIES = /^(data|storage|media|(public\/)?uploads)$/
const UPLOADS = /(^|\/)(media|uploads)\w*\/?$/

const toFile = (path: string): Database => ({ kind: 'file', path })
const isForProduction = (path: string): boolean => !NOT_FOR_PRODUCTION.test(path)

/** Any entry of `data` may hold the database, except a directory for uploads. */
export const asDatabases = (data: readonly string[]): Database[] =>
  data.filter((path) => !UPLOADS.test(path)).map(toFile)

/** Lists the source files that may name a database. Django has its own reader, which tells production from development. */
export function listSources(project: Project): string[] {
  const modules = project.has('manage.py') ? [] : project.list(MODULES)
  return [...new Set([...project.list(SOURCES), ...modules])].filter(isForProduction)
}

/** @param isConfigured whether the settings name the database, so that another one that lies around is probably a leftover */
export function searchData(project: Project, isConfigured: boolean, locate: Locate = (path) => path): Findings[] {
  const named = listSources(project).map((source) => {
    const code = project.readCode(source)
    const matches = [...code.matchAll(QUOTED_DATABASE)]
    return { source, paths: matches.map((one) => locate(one[0], code, code.slice(0, one.index))) }
  })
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
