/** Describes a Python project. Its packages are installed into a directory of the release, which the hosts' Python then uses. */

import { globSync } from 'node:fs'
import { normalize } from 'node:path'
import { findAlembicDatabase, findAlembicMigration } from './alembic.ts'
import { assumeServer } from './databases.ts'
import { Django } from './django.ts'
import { judgeDriver } from './driver-evidence.ts'
import { type Findings, type Framework, guessed, noteIf } from './findings.ts'
import { locateFlaskFiles } from './flask.ts'
import { checkVersion } from './known-versions.ts'
import { NodePackage } from './node-package.ts'
import { findFrontEndBuild } from './package-managers.ts'
import type { Project } from './project.ts'
import { type PythonPackages, readPythonPackages, readRequirementLines } from './python-packages.ts'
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
  ...['gunicorn', 'uvicorn', 'daphne', 'hypercorn', 'flask', 'fastapi', 'alembic', 'celery', 'dramatiq', 'arq'].map(
    (name) => [name, name] as const
  ),
  ['waitress-serve', 'waitress'],
  ['django-admin', 'django'],
  ['rq', 'rq.cli'],
  ['huey_consumer', 'huey.bin.huey_consumer'],
  ['huey_consumer.py', 'huey.bin.huey_consumer']
])

const DRIVER = /^(psycopg2?|asyncpg|pg8000|mysqlclient|pymysql|mysql-connector|pymongo|oracledb|mssql-django)\b/
/** A project may ask for a driver through an extra, as in `sqlalchemy[postgresql]`. */
const DRIVER_EXTRA = /^(postgres(ql)?|mysql|psycopg2?|asyncpg|pymysql)\b/

export const findRequirements = (project: Project): string | undefined =>
  project.find(...REQUIREMENTS, ...EXPORTS.keys(), 'pyproject.toml')

export function forPythonHosts(line: string): string {
  const run = line.replaceAll(/(?<=^|&& )(uv|poetry|pipenv) run (?=\w)/g, '')
  return renamePrograms(run, (name) => {
    if (MODULES.has(name)) return `python3 -m ${MODULES.get(name)}`
    // The first line of such a script usually asks for `python`, which Debian and Ubuntu lack.
    if (/^[\w.-]+\/[\w./-]+\.py$/.test(name)) return `python3 ${normalize(name)}`
    return name === 'python' ? 'python3' : undefined
  })
}

/** The directory is emptied, because pip never removes a package from its target. The name must therefore be unused. */
function chooseTarget(project: Project): string {
  const isOfPip = globSync(`${PACKAGES}/*.dist-info`, { cwd: project.directory }).length > 0
  return project.has(PACKAGES) && !isOfPip ? 'python-packages' : PACKAGES
}

function listInstallSteps(project: Project, source: string, target: string, addsServer: boolean): string[] {
  const pip = `python3 -m pip install --no-compile --target ${target}`
  const extra = addsServer ? ' gunicorn' : ''
  const exported = `${target}/requirements.txt`
  if (EXPORTS.has(source))
    return [`mkdir ${target}`, `${EXPORTS.get(source)} > ${exported}`, `${pip} -r ${exported}${extra}`]
  const wanted = source === 'pyproject.toml' ? '.' : `-r ${source}`
  // If one requirement has a hash, pip demands a hash for each package of that call.
  const hasHashes = readRequirementLines(project, source).some((line) => line.includes('--hash'))
  if (addsServer && hasHashes) return [`${pip}${extra}`, `${pip} ${wanted}`]
  return [`${pip} ${wanted}${extra}`]
}

function findPackages(project: Project, target: string, addsServer: boolean): Findings {
  const source = findRequirements(project)
  if (source === undefined)
    return { notes: ['no requirements.txt was found, so no package is shipped. The hosts need them in their Python'] }
  const build = [`rm -rf ${target}`, ...listInstallSteps(project, source, target, addsServer)].join(' && ')
  return {
    guesses: guessed(source, { variables: { PYTHONPATH: target }, build, include: [target] }),
    notes: [
      '"build" runs the python3 of your shell, and the hosts need the same version in /usr/bin or /usr/local/bin',
      ...noteIf(source === 'poetry.lock', '"build" needs the plugin poetry-plugin-export')
    ]
  }
}

function findDriver(packages: PythonPackages): string | undefined {
  const extras = [...packages.values()].flatMap((one) => one.extras)
  return [...packages.keys()].find((name) => DRIVER.test(name)) ?? extras.find((name) => DRIVER_EXTRA.test(name))
}

function findData(project: Project, django: Django | undefined, driver: string | undefined): Findings[] {
  const alembic = findAlembicDatabase(project)
  if (django !== undefined)
    return [...django.findData(driver === undefined ? undefined : assumeServer(driver)), alembic]
  const isKnown = alembic.databases?.some(({ kind }) => kind !== 'unknown') === true
  return [driver === undefined || isKnown ? alembic : judgeDriver(project, findRequirements(project)!, driver)]
}

export function readPython(project: Project): Framework {
  const django = Django.find(project)
  const packages = readPythonPackages(project, findRequirements(project))
  for (const [name, { major, least }] of packages) checkVersion(project, name, major, least)
  const direct = new Map([...packages].filter(([, { isIndirect }]) => isIndirect !== true))
  const target = chooseTarget(project)
  const variables: Record<string, string> = findRequirements(project) === undefined ? {} : { PYTHONPATH: target }
  return {
    data: findData(project, django, findDriver(direct)),
    locate: locateFlaskFiles(project, packages),
    forHosts: forPythonHosts,
    pythonPath: variables['PYTHONPATH'],
    findCommands: () => [django?.findCommands() ?? findPythonServer(project, packages), findAlembicMigration(project)],
    findBuild: ({ command = '' }) => [
      findPackages(project, target, command.includes('-m gunicorn') && !direct.has('gunicorn')),
      findFrontEndBuild(NodePackage.find(project)),
      django?.findStaticFiles(variables) ?? {}
    ]
  }
}
