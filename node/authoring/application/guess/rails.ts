/** Describes the production environment of a Rails project. */

import { quoted } from '../../../../src/shell-words.ts'
import { hasGem, planGems, readLockedGems } from './bundler.ts'
import { keepPaths } from './databases.ts'
import { type Findings, type Framework, guessed, noteIf } from './findings.ts'
import { checkVersion } from './known-versions.ts'
import type { Project } from './project.ts'
import { findRailsDatabases, findRailsStorage, PRODUCTION } from './rails-settings.ts'
import { editCalls, renamePrograms } from './shell-edits.ts'

/** Migrates back to the last migration that the older code has. */
const REVERT = `bin/rails db:migrate VERSION=$({ echo 0; ls "$UPSTART_PREVIOUS_CODE/db/migrate" | grep '^[0-9]'; } | tail -n 1 | cut -d _ -f 1)`

const PROGRAMS: ReadonlyMap<string, string> = new Map([
  ['rails', 'bin/rails'],
  ['rake', 'bundle exec rake'],
  ['puma', 'bundle exec puma'],
  ['sidekiq', 'bundle exec sidekiq']
])
/** The gems that keep uploads without Active Storage, with their default directories. */
const UPLOADERS = [
  ['carrierwave', 'public/uploads'],
  ['shrine', 'public/uploads'],
  ['(kt-)?paperclip', 'public/system']
] as const
const JOB_RUNNERS = ['sidekiq', 'resque', 'delayed_job_active_record', 'solid_queue']
/** The files that show that a bundler of JavaScript is in use, with the directories that it writes. */
const PACKS = [
  ['config/webpacker.yml', 'public/packs'],
  ['config/shakapacker.yml', 'public/packs'],
  ['config/vite.json', 'public/vite']
] as const
const ASSETS = 'public/assets'
const MIGRATE = 'bin/rails db:migrate'
const PREPARE = 'bin/rails db:prepare'

export const isRails = (project: Project): boolean => project.has('Gemfile') && project.has('config/application.rb')

function findServer(project: Project, hasWorkers: boolean): Findings {
  const settings = project.readCode(PRODUCTION)
  // Before Rails 7.1, these switches are off by default, for a web server in front that serves the files.
  const switches = ['RAILS_LOG_TO_STDOUT', 'RAILS_SERVE_STATIC_FILES'].filter((name) => settings.includes(name))
  const runner = hasWorkers ? undefined : JOB_RUNNERS.find((name) => hasGem(project, name))
  const runsJobs = runner === 'solid_queue' && project.readCode('config/puma.rb').includes('SOLID_QUEUE_IN_PUMA')
  const enabled = runsJobs ? [...switches, 'SOLID_QUEUE_IN_PUMA'] : switches
  const [, health] = /^\s*get\s+['"]\/?([\w/-]+)['"].*rails\/health#show/m.exec(project.read('config/routes.rb')) ?? []
  return {
    guesses: [
      ...guessed('config/application.rb', {
        command: 'bin/rails server --binding 127.0.0.1 --port $PORT',
        variables: { RAILS_ENV: 'production', ...Object.fromEntries(enabled.map((name) => [name, '1'])) }
      }),
      ...guessed('Gemfile', { caches: hasGem(project, 'bootsnap') ? ['/tmp/cache/bootsnap*'] : undefined }),
      ...guessed('config/routes.rb', { healthPath: health && `/${health}` })
    ],
    notes: [
      ...noteIf(
        /force_ssl\s*=\s*true/.test(settings),
        `${PRODUCTION} sets force_ssl, so clients need a proxy with TLS in front of the listener`
      ),
      ...noteIf(runner !== undefined && !runsJobs, `nothing runs the jobs of ${runner}. Add its command to "workers"`)
    ]
  }
}

function findMigration(project: Project, databases: number): Findings {
  if (!project.has('config/database.yml')) return {}
  const major = Number.parseInt(readLockedGems(project).get('railties') ?? '', 10)
  // Only db:prepare loads the schemas of the databases that have no migrations, such as those of Solid Queue and Solid Cache.
  const migrate = major < 6 ? MIGRATE : PREPARE
  return {
    guesses: guessed('config/database.yml', { migrate }),
    revert: databases === 1 ? REVERT : undefined,
    recording: [MIGRATE, PREPARE]
  }
}

function findSecrets(project: Project): Findings {
  const source = project.find('config/credentials/production.yml.enc', 'config/credentials.yml.enc')
  if (source === undefined) return { secrets: { source: 'config/application.rb', names: ['SECRET_KEY_BASE'] } }
  const key = source === 'config/credentials.yml.enc' ? 'config/master.key' : 'config/credentials/production.key'
  return { secrets: { source, names: ['RAILS_MASTER_KEY'] }, notes: [`the value of RAILS_MASTER_KEY is in ${key}`] }
}

function listAssetDirectories(project: Project): string[] {
  const hasPipeline = project.has('config/initializers/assets.rb') || hasGem(project, '(propshaft|sprockets-rails)')
  const packs = PACKS.filter(([file]) => project.has(file)).map(([, directory]) => directory)
  return hasPipeline ? [ASSETS, ...packs] : packs
}

function findBuild(project: Project): Findings {
  const { variables, install, include, notes } = planGems(project)
  const assets = listAssetDirectories(project)
  // Rails does not start without a secret, although compiling the assets needs none.
  const compile = assets.length === 0 ? [] : ['SECRET_KEY_BASE=unused bin/rails assets:precompile']
  const steps = [...install, ...compile]
  const settings = Object.entries({ RAILS_ENV: 'production', ...variables })
  const exported = `export ${settings.map(([name, value]) => `${name}=${quoted(value)}`).join(' ')}`
  const build = steps.length === 0 ? undefined : [exported, ...steps].join(' && ')
  const served = Object.fromEntries(assets.map((directory) => [`${directory.replace('public', '')}/`, directory]))
  const hidden = `"build" writes ${ASSETS}, which hides later changes in development until you run "bin/rails assets:clobber"`
  return {
    guesses: guessed('Gemfile', { variables, build, include: [...include, ...assets], assets: served }),
    notes: [...notes, ...noteIf(assets.includes(ASSETS), hidden)]
  }
}

/** Thruster ignores $PORT, and gives its server a fixed port, which two versions cannot share. */
function withoutThruster(project: Project, line: string): string {
  return editCalls(line, ({ words }) => {
    const [program, server] = words[0]!.text === 'bundle' ? words.slice(2) : words
    if (server === undefined || !/(^|\/)thrust$/.test(program!.text)) return undefined
    project.notes.add(
      'thrust was left out, because it needs fixed ports. Leave TLS and compression to a proxy in front'
    )
    return { start: program!.start, end: server.start, text: '' }
  })
}

export function readRails(project: Project): Framework {
  const version = readLockedGems(project).get('railties')
  if (version !== undefined) checkVersion(project, 'railties', Number.parseInt(version, 10))
  const databases = project.has('config/database.yml') ? findRailsDatabases(project) : {}
  const uploads = UPLOADERS.filter(([gem]) => hasGem(project, gem)).map(([, directory]) => directory)
  return {
    data: [databases, findRailsStorage(project), keepPaths('Gemfile', uploads)],
    forHosts: (line) => renamePrograms(withoutThruster(project, line), (name) => PROGRAMS.get(name)),
    findCommands: ({ workers }) => [
      findServer(project, workers !== undefined),
      findMigration(project, databases.databases?.length ?? 0),
      findSecrets(project)
    ],
    findBuild: () => [findBuild(project)]
  }
}
