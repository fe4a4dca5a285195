/** Looks for data that no framework's settings name: SQLite files, and the usual directories for uploads. */
import { keepDatabases } from './databases.ts'
import { type Database, type Findings, guessed, type Locate, noteIf } from './findings.ts'
import type { Project } from './project.ts'

const SOURCES = '{,src/,lib/,db/,src/lib/,src/db/}*.{js,mjs,cjs,ts,py}'
const ALL_SOURCES = '{,*/,*/*/,*/*/*/}*.{js,mjs,cjs,ts,py}'
const NOT_SERVED = /(^|\/)(examples?|docs?|scripts|dist|build|static|public|env)\/|(^|\/)conftest\.py$/
const MAX_SOURCES = 2_000
/** Without these, a string such as "shop.db" is probably the name of a module. */
const OPENS_SQLITE = /\bsqlite(\+\w+)?:\/\/\/(?!:memory:)|\bsqlite3\.connect\(|\binstance_path\b/
const QUOTED_DATABASE = /(?<=['"`](?:sqlite(?:\+\w+)?:\/\/\/|file:)?)(?!django\.)[\w./-]*\w\.(sqlite3?|db)(?=['"`])/g
const NOT_FOR_PRODUCTION = /(^|[/._-])(dev|development|tests?|spec)[._-]/
const USUAL_DIRECTORIES = ['data', 'storage', 'media', 'uploads', 'public/uploads']
const UPLOADS = /(^|\/)(media|uploads)\w*\/?$/

const toFile = (path: string): Database => ({ kind: 'file', path })
const isForProduction = (path: string): boolean => !NOT_FOR_PRODUCTION.test(path)

/** Any entry of `data` may hold the database, except a directory for uploads. */
export const asDatabases = (data: readonly string[]): Database[] =>
  data.filter((path) => !UPLOADS.test(path)).map(toFile)

/** Lists the source files that production may load, with the outermost first. */
export function listSources(project: Project): string[] {
  const all = project.list(ALL_SOURCES).filter((path) => isForProduction(path) && !NOT_SERVED.test(path))
  return all.sort((a, b) => a.split('/').length - b.split('/').length).slice(0, MAX_SOURCES)
}

function listSearched(project: Project): string[] {
  // Django has its own reader, which tells production from development.
  const modules = project.has('manage.py') ? [] : listSources(project).filter((path) => path.endsWith('.py'))
  const opening = modules.filter((path) => OPENS_SQLITE.test(project.readCode(path)))
  return [...new Set([...project.list(SOURCES).filter(isForProduction), ...opening])]
}

function findNamed(project: Project, source: string, locate: Locate | undefined): string[] {
  const code = project.readCode(source)
  return [...code.matchAll(QUOTED_DATABASE)].map(({ 0: path, index }) => {
    const before = code.slice(code.lastIndexOf('\n', index) + 1, index)
    const located = locate?.(path, code, before)
    if (located === undefined && /(\bjoin\(.+,|[/+])\s*['"`]$/.test(before))
      project.noteUnsure(`in which directory ${source} keeps ${path}. Check that path in "data"`)
    return located ?? path
  })
}

/** @param isConfigured whether the settings name the database, so that another one that lies around is probably a leftover */
export function searchData(project: Project, isConfigured: boolean, locate?: Locate): Findings[] {
  const named = listSearched(project).map((source) => ({ source, paths: findNamed(project, source, locate) }))
  const existing = isConfigured ? [] : project.list('{,*/}*.{sqlite,sqlite3,db}')
  const found = [...named, { source: 'the files here', paths: existing }]
  const skipped = [...new Set(found.flatMap(({ paths }) => paths))].filter((path) => !isForProduction(path))
  const directories = project.listIgnored().filter((pattern) => USUAL_DIRECTORIES.includes(pattern))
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

/** A directory that git does not ignore may as well belong to the code, so it is only suggested. */
export function explainMissingData(project: Project): string {
  const present = USUAL_DIRECTORIES.filter((path) => project.has(`${path}/`))
  const doubt = present.length === 0 ? 'no data was found' : `the service may keep data in ${present.join('/ and ')}/`
  return `${doubt}. List the files and directories that the service writes in "data"`
}
