/** Reads the databases and the upload directories of a Rails project from its YAML files, without running their ERB. */
import { z } from 'zod'
import { attempt, Refusal } from '../../../../src/errors.ts'
import { YamlText } from '../../../../src/yaml-reader.ts'
import { keepDatabases, keepPaths, parseDatabaseUrl, toServer, UNKNOWN_DATABASE } from './databases.ts'
import type { Database, Findings } from './findings.ts'
import type { Project } from './project.ts'

const DATABASES = 'config/database.yml'
const STORAGE = 'config/storage.yml'
export const PRODUCTION = 'config/environments/production.rb'

/** Stands for the output of an ERB tag that only Ruby can tell. If that is a variable, its name follows between slashes. */
const UNKNOWN = 'UNKNOWN_OUTPUT_OF_ERB'
const UNKNOWN_VARIABLES = new RegExp(`(?<=${UNKNOWN}/)\\w+(?=/)`, 'g')
const VARIABLE = /^ENV(?:\[|\.fetch\()['"](\w+)['"][\])]$/
const STRING = /^(?:"([^"#\\]*)"|'([^'\\]*)')$/
/** The three ways to write the default of an environment variable. */
const DEFAULTS = [
  /^ENV\.fetch\(['"]\w+['"],\s*(.+)\)$/,
  /^ENV\.fetch\(['"]\w+['"]\)\s*\{(.+)\}$/,
  /^ENV\[['"]\w+['"]\](?:\.presence)?\s*\|\|(.+)$/
]

function evaluate(code: string): string {
  const ruby = code.trim().replace(/\.to_s$/, '')
  if (ruby === 'Rails.env') return 'production'
  if (ruby === 'Rails.root') return '.'
  const [, parts] = /^Rails\.root\.join\((.*)\)$/.exec(ruby) ?? []
  if (parts !== undefined) return parts.split(',').map(evaluate).join('/')
  const fallback = DEFAULTS.map((form) => form.exec(ruby)?.[1]).find((one) => one !== undefined)
  if (fallback !== undefined) return evaluate(fallback)
  const [, double, single] = STRING.exec(ruby.replaceAll('#{Rails.env}', 'production')) ?? []
  const [, variable] = VARIABLE.exec(ruby) ?? []
  return double ?? single ?? (variable === undefined ? UNKNOWN : `${UNKNOWN}/${variable}/`)
}

const mappingSchema = z.record(z.string(), z.unknown()).catch({})
const textSchema = z
  .string()
  .refine((text) => !text.includes(UNKNOWN))
  .optional()
  .catch(undefined)

/** Returns the entries of a YAML file with ERB tags and aliases. */
function readYaml(project: Project, path: string): Record<string, unknown> {
  const template = project.readCode(path).replaceAll(/<%#.*?%>/gs, '')
  const text = template.replaceAll(/<%=(.*?)-?%>/gs, (_, code) => evaluate(code))
  if (text.includes('<%')) {
    project.noteUnread(path, 'it has Ruby statements')
    return {}
  }
  const read = attempt(
    () => new YamlText(text, { code: 'Malformed', formatPlace: (line) => `line ${line}`, isRuby: true })
  )
  if (!(read instanceof Refusal)) return mappingSchema.parse(read.value)
  project.noteUnread(path, read.problem)
  return {}
}

function toDatabase(settings: Record<string, unknown>): Database {
  const [adapter, url, database] = ['adapter', 'url', 'database'].map((key) => textSchema.parse(settings[key]))
  if (url !== undefined) return parseDatabaseUrl(url.replace(/^sqlite3:/, 'file:'))
  if (adapter !== 'sqlite3' && adapter !== 'litedb') return toServer(adapter ?? '')
  // A URL from the environment would take precedence.
  return 'url' in settings ? UNKNOWN_DATABASE : parseDatabaseUrl(database)
}

/** Lists the variables that hold an address or a credential. Others, such as the size of the pool, are optional. */
function listVariables(all: readonly unknown[]): string[] {
  const values = all.flatMap((one) =>
    ['url', 'host', 'username', 'password'].map((key) => mappingSchema.parse(one)[key])
  )
  return values.join(' ').match(UNKNOWN_VARIABLES) ?? []
}

/** The entry `production` is either the settings of one database, or a mapping from names to such settings. */
export function findRailsDatabases(project: Project): Findings {
  const production = mappingSchema.parse(readYaml(project, DATABASES)['production'])
  const entries = Object.values(production)
  const hasSeveral = entries.length > 0 && entries.every((entry) => typeof entry === 'object')
  const all = hasSeveral ? entries : [production]
  return keepDatabases(
    DATABASES,
    all.map((settings) => toDatabase(mappingSchema.parse(settings))),
    listVariables(all)
  )
}

/** Finds the directory of the Active Storage service that production uses. */
export function findRailsStorage(project: Project): Findings {
  const [, chosen] = /active_storage\.service\s*=\s*(.*\S)/.exec(project.readCode(PRODUCTION)) ?? []
  if (chosen === undefined) return {}
  const [, name = evaluate(chosen.replace(/\.to_sym$/, ''))] = /^:(\w+)/.exec(chosen) ?? []
  const settings = mappingSchema.parse(readYaml(project, STORAGE)[name])
  const [service, root] = ['service', 'root'].map((key) => textSchema.parse(settings[key]))
  if (service === 'Disk' && root !== undefined) return keepPaths(STORAGE, [root])
  const isRemote = ['S3', 'GCS', 'AzureStorage'].includes(service ?? '')
  const note = isRemote
    ? `Active Storage uses ${service}. To reach it, add "needs: { network: true }"`
    : `${STORAGE} does not show where production keeps its uploads. If that is a directory, list it in "data"`
  return { notes: [note] }
}
