/** Describes a Python project. Its packages are installed into a directory of the release, which the hosts' Python then uses. */
import { globSync } from 'node:fs'
import { findAlembicDatabase, findAlembicMigration } from './alembic.ts'
import { assumeServer, keepDatabases } from './databases.ts'
import { Django } from './django.ts'
import { type Database, type Findings, type Framework, guessed, noteIf } from './findings.ts'
import { NodePackage } from './node-package.ts'
import { findFrontEndBuild } from './package-managers.ts'
import type { Project } from './project.ts'
import { findPythonServer } from './python-server.ts'
import { renamePrograms } from './shell-edits.ts'

const PACKAGES = 'packages'
const REQUIREMENTS = [
  'requirements/production.txt',
  'requirements/prod.txt',
  'requirements.txt',
  'requirements/base.txt'
]
/** The lock files of other installers, with the commands that print them in pip's format. */
const EXPORTS: ReadonlyMap<string, string> = new Map([
  ['uv.lock', 'uv export --frozen --no-dev --no-emit-project --no-hashes --no-header'],
  ['poetry.lock', 'poetry export --without-hashes'],
  ['Pipfile.lock', 'pipenv requirements']
])
/** The launchers of packages, with the modules that they run. A launcher names the Python of the machine that installed it. */
const MODULES: ReadonlyMap<string, string> = new Map([
  ...['gunicorn', 'uvicorn', 'daphne', 'hypercorn', 'flask', 'alembic', 'celery', 'dramatiq', 'arq'].map(
    (name) => [name, name] as const
  ),
  ['waitress-serve', 'waitress'],
  ['django-admin', 'django'],
  ['rq', 'rq.cli'],
  ['huey_consumer', 'huey.bin.huey_consumer'],
  ['huey_consumer.py', 'huey.bin.huey_consumer']
])

const DRIVER = /\b(psycopg2?|asyncpg|pg8000|mysqlclient|pymysql|mysql-connector|pymongo|oracledb|mssql-django)\b/i

export const findRequirements = (project: Project): string | undefined =>
  project.find(...REQUIREMENTS, ...EXPORTS.keys(), 'pyproject.toml')

export function forPythonHosts(line: string): string {
  const run = line.replaceAll(/(?<=^|&& )(uv|poetry|pipenv) run (?=\w)/g, '')
  return renamePrograms(run, (name) => {
    if (MODULES.has(name)) return `python3 -m ${MODULES.get(name)}`
    return name === 'python' ? 'python3' : undefined
  })
}

/** The directory is emptied, because pip never removes a package from its target. The name must therefore be unused. */
function chooseTarget(project: Project): string {
  const isOfPip = globSync(`${PACKAGES}/*.dist-info`, { cwd: project.directory }).length > 0
  return project.has(PACKAGES) && !isOfPip ? 'python-packages' : PACKAGES
}

function listInstallSteps(project: Project, source: string, target: string, command: string): string[] {
  const pip = `python3 -m pip install --no-compile --target ${target}`
  // Other files of requirements may be included from this one.
  const listed = [source, ...project.list('requirements/{base,common}.txt')]
    .map((file) => project.readCode(file))
    .join('\n')
  const extra = command.includes('-m gunicorn') && !/gunicorn/i.test(listed) ? ' gunicorn' : ''
  const exported = `${target}/requirements.txt`
  if (EXPORTS.has(source))
    return [`mkdir ${target}`, `${EXPORTS.get(source)} > ${exported}`, `${pip} -r ${exported}${extra}`]
  const wanted = source === 'pyproject.toml' ? '.' : `-r ${source}`
  // If one requirement has a hash, pip demands a hash for each package of that call.
  if (extra !== '' && listed.includes('--hash')) return [`${pip}${extra}`, `${pip} ${wanted}`]
  return [`${pip} ${wanted}${extra}`]
}

function findPackages(project: Project, target: string, command: string): Findings {
  const source = findRequirements(project)
  if (source === undefined)
    return { notes: ['no requirements.txt was found, so no package is shipped. The hosts need them in their Python'] }
  const build = [`rm -rf ${target}`, ...listInstallSteps(project, source, target, command)].join(' && ')
  return {
    guesses: guessed(source, { variables: { PYTHONPATH: target }, build, include: [target] }),
    notes: [
      '"build" runs the python3 of your shell, and the hosts need the same version in /usr/bin or /usr/local/bin',
      ...noteIf(source === 'poetry.lock', '"build" needs the plugin poetry-plugin-export')
    ]
  }
}

function readRequirements(project: Project): string {
  const files = [findRequirements(project) ?? [], project.list('requirements/{base,common}.txt')].flat()
  return files.map((file) => project.readCode(file)).join('\n')
}

/** Returns the database server for which the project installs a driver. */
function findDriver(project: Project): Database | undefined {
  const [name] = DRIVER.exec(readRequirements(project)) ?? []
  return name === undefined ? undefined : assumeServer(name.toLowerCase())
}

function findData(project: Project, django: Django | undefined): Findings[] {
  const driver = findDriver(project)
  if (django !== undefined) return [...django.findData(driver), findAlembicDatabase(project)]
  const alembic = findAlembicDatabase(project)
  const isKnown = alembic.databases?.some(({ kind }) => kind !== 'unknown') === true
  return [driver === undefined || isKnown ? alembic : keepDatabases(findRequirements(project)!, [driver])]
}

export function readPython(project: Project): Framework {
  const django = Django.find(project)
  const target = chooseTarget(project)
  const variables: Record<string, string> = findRequirements(project) === undefined ? {} : { PYTHONPATH: target }
  return {
    data: findData(project, django),
    forHosts: forPythonHosts,
    findCommands: () => [
      django?.findCommands() ?? findPythonServer(project, readRequirements(project)),
      findAlembicMigration(project)
    ],
    findBuild: ({ command = '' }) => [
      findPackages(project, target, command),
      findFrontEndBuild(NodePackage.find(project)),
      django?.findStaticFiles(variables) ?? {}
    ]
  }
}
