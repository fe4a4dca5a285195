/**
 * Guesses a service file from the files that common frameworks have, for `init --app`. It reads source code and never runs it, so
 * each value comes with its origin, which the user is asked to check. What cannot be known, or is left out, gets a note.
 */

import { basename } from 'node:path'
import { nameSchema } from '../../../../src/names.ts'
import { applicationSchema } from '../../../../src/upgrade/application/application.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { listNames, noteEnvironmentFiles } from './environment-files.ts'
import { asDatabases, explainMissingData, searchData } from './file-search.ts'
import {
  combine,
  type Database,
  type Findings,
  type Framework,
  type Guess,
  guessed,
  type Key,
  noteIf,
  toValues,
  type Values
} from './findings.ts'
import { checkMissingNetwork } from './network-signs.ts'
import { NodeProject } from './node.ts'
import { NodePackage } from './node-package.ts'
import { checkNodePins } from './node-pins.ts'
import { fromProcfile, readProcesses } from './procfile.ts'
import { Project } from './project.ts'
import { findRequirements, forPythonHosts, readPython } from './python.ts'
import { isRails, readRails } from './rails.ts'
import { formatServiceFile, listMissing } from './service-text.ts'
import { findMigrated, findSharedKeys, noteOtherServers } from './shared-database.ts'
import { type WrittenGuess, withStopSignals } from './stop-signals.ts'
import { findVendorProgram } from './vendor-program.ts'

export interface GuessedService {
  text: string
  name: string | undefined
  guesses: WrittenGuess[]
  /** The required keys that the user has to fill in. */
  missing: Key[]
  notes: string[]
}

/** The file on the user's machine that is suggested for the secrets. */
export const SECRETS_SOURCE = 'production.env'

/** The files that list packages which no guessed `build` installs, unless they belong to the chosen framework. */
const OTHER_MANIFESTS = ['Gemfile', 'go.mod', 'Cargo.toml', 'composer.json', 'pom.xml', 'build.gradle', 'mix.exs']

function isPython(project: Project, node: NodePackage | undefined): boolean {
  if (project.has('manage.py') || project.has('alembic.ini')) return true
  if (findRequirements(project) === undefined) return false
  const web = readProcesses(project).get('web')
  if (node === undefined) return true
  return web === undefined ? node.script('start') === undefined : forPythonHosts(web).includes('python3')
}

function chooseFramework(project: Project, node: NodePackage | undefined): Framework {
  if (isRails(project)) return readRails(project)
  const hasPython = isPython(project, node)
  const unused = project.find(...OTHER_MANIFESTS) ?? (hasPython ? undefined : findRequirements(project))
  if (unused !== undefined)
    project.notes.add(`nothing was guessed from ${unused}. If the service needs it, extend "build" and "include"`)
  if (hasPython) return readPython(project)
  if (node !== undefined) return new NodeProject(node)
  return { data: [], forHosts: forPythonHosts, findCommands: () => [], findBuild: () => [] }
}

/** Converts a name such as `@acme/help-desk` to `HelpDesk`. */
function toServiceName(text: string): string | undefined {
  const words = basename(text).match(/[A-Za-z][A-Za-z0-9]*/g) ?? []
  return nameSchema.safeParse(words.map((word) => word[0]!.toUpperCase() + word.slice(1)).join('')).data
}

function findName(project: Project, packageName = ''): Findings {
  return {
    guesses: [
      ...guessed('package.json', { name: toServiceName(packageName) }),
      ...guessed('the name of the directory', { name: toServiceName(project.directory) })
    ]
  }
}

function findSecrets(findings: readonly Findings[], service = 'service'): Findings {
  const found = findings.flatMap(({ secrets }) => (secrets?.names.length ? [secrets] : []))
  const names = [...new Set(found.flatMap((one) => one.names))]
  if (names.length === 0) return {}
  const file = `/etc/upstart-peer/${service.replaceAll(/(?<=[a-z\d])(?=[A-Z])/g, '-').toLowerCase()}.env`
  return {
    guesses: guessed(found[0]!.source, { secrets: { file, names } }),
    notes: [`set ${names.join(' and ')} in ${SECRETS_SOURCE}, and keep that file out of git`]
  }
}

/** The Procfile's `release` may be anything, so it may not do what the framework's migration does. */
function noteReplacedMigration(findings: readonly Findings[], written: Key): string[] {
  const [chosen, replaced] = findings.flatMap(({ guesses = [] }) => guesses.filter(({ key }) => key === 'migrate'))
  if (replaced === undefined || /migrat|db:prepare|upgrade/.test(String(chosen!.value))) return []
  return [`"${written}" is the release process of the Procfile. If that does not migrate, append: ${replaced.value}`]
}

const explainNoMigration = (line: string): string =>
  `it is not known which database the migration is for. List a SQLite file in "data", and add "migrate: ${line}". For a database server, name that key "migrateOnce", and add "database"`

/** A script or the Procfile's `release` may do more than migrate, so the line has to be that of a known tool. */
function findSkippable(commands: readonly Findings[]): Findings {
  const chosen = combine(commands).find(({ key }) => key === 'migrate')
  const isRecording = commands.some(({ recording = [] }) => recording.some((line) => line === chosen?.value))
  return isRecording ? { guesses: guessed(chosen!.source, { skipNoopMigrate: true }) } : {}
}

/** The key that runs a migration, by the kind of its database. */
const MIGRATION_KEYS = { file: 'migrate', server: 'migrateOnce' } as const

/** A project's settings may name a prefix or a directory that the service file would refuse. */
function isUsable({ key, value }: Guess, { data = [] }: Values): boolean {
  if (key !== 'assets') return true
  const paths = new ApplicationPaths({ data, scratch: [] })
  const assets = applicationSchema.shape.assets.safeParse(value).data
  return assets !== undefined && !Object.values(assets).some((directory) => paths.isData(directory))
}

/** The output of the build would otherwise end up in the next commit. */
function noteUnignored(project: Project, { include = [] }: Values): string[] {
  const missing = include.filter((path) => !project.isIgnored(path))
  return noteIf(missing.length > 0, `add ${missing.join(' and ')} to .gitignore`)
}

/** Names what the service seems to need, and would not get with these values. */
function listLacks(project: Project, values: Values): string[] {
  const workers = Object.values(values.workers ?? {})
  const secrets = { names: [...(values.secrets?.names ?? []), ...listNames(project)] }
  const ofNetwork = values.needs === undefined ? checkMissingNetwork(project, { ...values, workers, secrets }) : []
  return [...ofNetwork, ...checkNodePins(project, [process.versions.node])]
}

/** @param given the values from the command line, which take precedence */
export function guessService(directory: string, given: Values): GuessedService {
  const project = new Project(directory)
  const node = NodePackage.find(project)
  const framework = chooseFramework(project, node)
  const stated: Findings = { guesses: guessed('', given), databases: asDatabases(given.data ?? []) }

  // Django has only the databases of its settings. Elsewhere, a driver is no reason not to look for a SQLite file.
  const isSettled = (one: Database): boolean =>
    one.kind === 'server' ? one.isAssumed !== true || project.has('manage.py') : one.kind === 'file'
  const isConfigured = framework.data.some(({ databases = [] }) => databases.some(isSettled))
  // The databases and the directories that lie in a Rails project are those of development.
  const searched = isRails(project) ? [] : searchData(project, isConfigured, framework.locate)
  const data = [stated, ...framework.data, ...searched]

  const procfile = fromProcfile(project, framework, given.command !== undefined)
  const commands = [procfile, ...framework.findCommands(toValues(combine([...data, procfile])))]
  const named = findName(project, framework instanceof NodeProject ? node!.manifest.name : undefined)
  const { migrate, ...chosen } = toValues(combine([...data, ...commands, named]))
  const migrated = findMigrated(framework.data, [stated, ...searched])
  const migrationKey = migrated && MIGRATION_KEYS[migrated]
  const shared = migrated === 'server' ? findSharedKeys(project, framework.data, { ...chosen, migrate }) : {}

  const findings = [
    ...data,
    ...commands,
    named,
    shared,
    migrated === 'file' ? findSkippable(commands) : {},
    given.command === undefined ? findVendorProgram(project, node, chosen.command) : {},
    findSecrets([...commands, shared], chosen.name),
    ...framework.findBuild({ ...chosen, migrate: migrated && migrate })
  ]
  const guesses = combine(findings)
    .filter((one) => isUsable(one, chosen) && (one.key !== 'migrate' || migrationKey !== undefined))
    .map((one) => (one.key === 'migrate' ? { ...one, key: migrationKey! } : one))
  const values = toValues(guesses)
  const revert = values.migrate && commands.find((one) => one.revert !== undefined)?.revert
  const notes = [
    ...noteUnignored(project, values),
    ...[...findings, noteEnvironmentFiles(project, values)].flatMap((one) => one.notes ?? []),
    ...noteIf(values.data === undefined && migrated !== 'server', explainMissingData(project)),
    ...noteIf(
      values.command === undefined,
      'docs/tasks/frameworks.md has service files for PHP, Go and other programs'
    ),
    ...(migrated === 'file' ? noteOtherServers(framework.data) : []),
    ...(migrationKey === undefined ? [] : noteReplacedMigration(commands, migrationKey)),
    ...noteIf(migrate !== undefined && migrationKey === undefined, explainNoMigration(migrate!)),
    ...noteIf(
      revert !== undefined,
      '"revert" is only a comment, because a reverse migration drops what was written to new tables and columns'
    )
  ]
  const lacks = listLacks(project, values)
  const written = withStopSignals(project, guesses)
  return {
    text: formatServiceFile(written, revert),
    name: values.name,
    guesses: written.filter(({ source }) => source !== ''),
    missing: listMissing(guesses),
    notes: [...new Set([...project.doubts, ...lacks, ...project.notes, ...notes])]
  }
}
