/**
 * Implements `upstart init`, which generates the sources of a first or next version. The generated sources pass
 * `check` and `pack` unchanged.
 */

import { existsSync, statSync } from 'node:fs'
import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { findServiceFile } from '../../authoring/application/service-file.ts'
import { readParents } from '../../authoring/pack/parent-files.ts'
import { firstReplicated } from '../../authoring/scaffold/replicated-scaffold.ts'
import { dataOf, type ServiceData } from '../../authoring/scaffold/running-service.ts'
import { firstVersion, type Sources } from '../../authoring/scaffold/scaffold.ts'
import { READY_HOOK } from '../../authoring/scaffold/server-scaffold.ts'
import { copyService, FILES } from '../../authoring/scaffold/service-copy.ts'
import { describeSetup, serviceSources } from '../../authoring/scaffold/service-scaffold.ts'
import { type HostVariables, variablesOf } from '../../authoring/scaffold/service-variables.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { hasFailed, isWithdrawable } from '../../peer/status/remedies/version-remedies.ts'
import { type Answer, noteLines, type Terminal } from '../command-output.ts'
import { canConnect } from '../connection.ts'
import type { FleetContext } from '../context/context-file.ts'
import { findContext, findUpwards } from '../fleet-selection.ts'
import { conflict } from '../options.ts'
import { beginAgain } from './init-again.ts'
import { initClient } from './init-client.ts'
import { findHistory, findInstalledPeer, listHostCommands } from './init-fleet.ts'
import {
  type History,
  type HistoryOptions,
  historyOfFiles,
  historyOfFleet,
  type InitRun,
  listNumbered,
  refuseUnreplaced,
  replacementFor
} from './init-history.ts'
import { findService, type Groundwork, type NextOptions, planNextVersion } from './init-next.ts'
import { type DescribedServer, describeServer } from './init-server.ts'
import { checkClassName, isClassName, isOfService, readService, type ServiceOptions } from './init-service.ts'
import { undoSources } from './init-undo.ts'
import { classesAfter, PreviousSources } from './previous-sources.ts'
import { findNewestVersion, listServices, ServiceDirectories } from './service-directories.ts'

export interface InitOptions extends HistoryOptions, NextOptions, ServiceOptions {
  app?: boolean
  client?: string
  replicated?: boolean
  server?: boolean
  manage?: string
}

const FIRST_CLASS = 'Notes'
const NO_SERVICE = 'none'

function refuseExisting(directory: string): void {
  if (!existsSync(directory)) return
  throw new Refusal('Usage', `${directory} exists`, {
    fix: 'to write the next version, pass the newest upgrade file with --parent, or use --running'
  })
}

/** Writes the sources to a new directory, and refuses if the directory exists. */
async function writeSources(directory: string, sources: Sources): Promise<string[]> {
  refuseExisting(directory)
  for (const [name, text] of Object.entries(sources)) {
    const path = join(directory, name)
    await mkdir(dirname(path), { recursive: true }).catch(unwritable(path))
    await writeFile(path, text).catch(unwritable(path))
  }
  return Object.keys(sources).sort()
}

/** Compilers and editors need a package.json to treat the sources as ES modules. */
async function ensurePackage(directory: string): Promise<void> {
  if (findUpwards('package.json', directory) !== undefined) return
  await writeFile(join(directory, 'package.json'), '{ "private": true, "type": "module" }\n')
}

type Parents = Pick<History, 'paths' | 'rivals'>

const flagsOf = ({ paths, rivals }: Parents): string[] => [
  ...paths.flatMap((path) => ['--parent', relative('.', path)]),
  ...rivals.flatMap((path) => ['--rival', relative('.', path)])
]
const formatCheckCommand = (directory: string, parents: Parents): string =>
  formatCommand(upstart`check ${directory} ${flagsOf(parents)}`)
const formatPackCommand = ({ directory, version }: VersionPlace, parents: Parents, key = 'KEYFILE'): string =>
  formatCommand(upstart`pack ${directory} ${flagsOf(parents)} --sign ${key} -o v${version}.upgrade`)

/** With a context file, a single `deploy` does the work of `check`, `pack` and `inject`. */
const deployOr = ({ contextFile }: InitOptions, directory: string, commands: string[]): string[] =>
  contextFile === undefined ? commands : [formatCommand(upstart`deploy ${directory}`)]

async function writeNext(groundwork: Groundwork, options: InitOptions): Promise<Answer> {
  const { version, previous, sources, isCheckable, ...planned } = await planNextVersion(groundwork, options)
  const { directory } = previous
  const files = [...(await writeSources(directory, sources)), ...(await previous.write())]
  await ensurePackage(groundwork.service)
  const check = isCheckable ? [formatCheckCommand(directory, groundwork)] : []
  return buildAnswer({
    directory,
    version,
    ...planned,
    files,
    next: deployOr(options, directory, [...check, formatPackCommand({ directory, version }, groundwork)])
  })
}

/** Writes a new version that rolls back the newest version. */
async function writeUndo(groundwork: Groundwork, options: InitOptions): Promise<Answer> {
  const { service, directories, status } = groundwork
  const chain = await readParents(groundwork.paths)
  const entry = chain.at(-1)!
  const { version, classes, replaces } = entry.content
  const replacement = replacementFor(status, [])
  if (replacement?.version !== version || replacement.cause === 'forked') refuseUnreplaced(status, replacement)
  const writeByHand = step(
    'write the next version, with the code that you want to restore',
    upstart`init ${service} --running`
  )
  if (replaces !== undefined)
    throw new Refusal(
      'Usage',
      `version ${version} replaces another version, so peers may have reached it from different versions`,
      { fix: [option('replace', null, writeByHand)] }
    )
  if (version === 1)
    throw new Refusal('Usage', 'version 1 cannot be rolled back, because there is no earlier version', {
      fix: advise('abort', 'to stop it, run', upstart`abort 1`)
    })
  if (chain[0]!.content.version !== 1)
    throw new Refusal(
      'StaleParent',
      'a rollback can be generated only if all earlier versions are available; pass their upgrade files with --parent, starting with version 1, or use --running'
    )
  const before = classesAfter(chain.slice(0, -1))
  const server = classes.find(
    (one) => decodeVersion(one).server ?? decodeVersion(before.get(one.from ?? '')?.upgrade)?.server
  )
  if (server !== undefined)
    throw new Refusal(
      'Usage',
      `${server.to} is or was a server, and only "upstart pack" can generate the rollback of a server`,
      {
        fix: [
          option('roll-back', null, step('roll back', upstart`undo`)),
          option('replace', `if version ${version} has no rollback`, writeByHand)
        ]
      }
    )
  const previous = new PreviousSources(service, version + 1, directories)
  const { directory } = previous
  const found = await undoSources({ service, entry, previous, before })
  const files = [...(await writeSources(directory, found.sources)), ...(await previous.write())]
  await ensurePackage(service)
  return buildAnswer({
    directory,
    version: version + 1,
    classes: found.classes.map(({ name }) => name),
    files,
    next: deployOr(options, directory, [
      formatCheckCommand(directory, groundwork),
      formatPackCommand({ directory, version: version + 1 }, groundwork),
      formatCommand(upstart`inject v${version + 1}.upgrade`)
    ]),
    replaces: [version],
    notes: [
      ...groundwork.notes,
      ...previous.notes,
      ...(classes.some(({ transform }) => transform !== null)
        ? [`version ${version} converted the state: write ${join(directory, 'transform.ts')}, which converts it back`]
        : [])
    ]
  })
}

/** Writes a copy of a rolled-back version as the next version (`--again`). */
async function writeAgain(groundwork: Groundwork, options: InitOptions): Promise<Answer> {
  const { again } = options
  const { service, paths, status, notes } = groundwork
  const logged = status?.log.find(({ version }) => version === again)
  const replacement = replacementFor(status, logged?.classes.map(({ name }) => name) ?? [])
  // Only `deploy` sends the rollback that such a version still needs.
  const isWithdrawn = logged !== undefined && isWithdrawable(status!, logged)
  // A rollback that peers are only just starting does not work anywhere yet, but it has not failed either.
  const isStarting = replacement?.cause === 'failed' && !hasFailed(status!, status!.log[replacement.version - 1]!)
  if (!isStarting && !isWithdrawn) refuseUnreplaced(status, replacement)
  const begun = await beginAgain(service, await readParents(paths), again!, isWithdrawn)
  const deploy = formatCommand(upstart`deploy ${begun.directory}`)
  return buildAnswer({
    ...begun,
    next: isWithdrawn ? [deploy] : deployOr(options, begun.directory, [formatPackCommand(begun, groundwork)]),
    replaces: [],
    notes: [...notes, ...begun.notes]
  })
}

interface Written {
  directory: string
  version: number
  classes: readonly string[]
  files: readonly string[]
  /** The commands to run next. */
  next: readonly string[]
  /** The versions that this version replaces. */
  replaces: readonly number[]
  notes: readonly string[]
  /** For an existing service, the paths that it writes to and their names in the state directory. */
  data?: readonly ServiceData[]
}

/** @param steps the commands that the text shows. Only a procedure by hand, such as an adoption, has more than one. */
function buildAnswer(written: Written, steps = written.next): Answer {
  const { directory, version, classes, files, notes } = written
  const lines = [
    `${directory}: version ${version}, ${classes.join(', ')}`,
    ...files.map((name) => `  ${name}`),
    ...noteLines(notes),
    ...(written.data === undefined ? ['edit the sources, then run:'] : []),
    ...steps.map((command, at) => `${at === 0 ? 'next' : 'then'}: ${command}`)
  ]
  return { json: { data: [], ...written }, text: lines.join('\n') }
}

async function writeFirst(run: InitRun<InitOptions>, service: string): Promise<Answer> {
  const { options, terminal } = run
  if (options.class === undefined) {
    // Without the name of a new class, the author has probably forgotten --running.
    const newest = findNewestVersion(service)
    if (newest > 0) refuseExisting(join(service, `v${newest}`))
    const running = await terminal.ask?.('directory of an existing service to start from', NO_SERVICE)
    if (running !== undefined && running !== NO_SERVICE)
      return await writeRunning({ ...run, options: { ...options, code: running } }, service)
  }
  const names = options.class ?? [(await terminal.ask?.('name of the first class', FIRST_CLASS)) ?? FIRST_CLASS]
  for (const name of names) checkClassName(name)
  const { place, commands, notes, checkName } = await placeNewClass(run, service, 'when a peer responds')
  for (const name of names) checkName(name)
  const generate = options.replicated === true ? firstReplicated : firstVersion
  const files = await writeSources(place.directory, generate(names, place.version))
  await ensurePackage(service)
  const own = `the services of a fleet share one sequence of versions, so clients call ${names.join(', ')} at version ${place.version}`
  const written = {
    ...place,
    classes: names,
    files,
    replaces: [],
    notes: [...(canConnect(options) ? notes : []), ...(place.version > 1 ? [own] : [])]
  }
  const hasFleet = (options.root ?? findUnnamedRoot()) !== undefined
  const steps = hasFleet ? undefined : [formatCommand(upstart`fleet new NAME --local 3`)]
  return buildAnswer({ ...written, next: commands }, steps)
}

/** Returns the root of the installed peer, or else the one that `root new` has written here for peers that are started by hand. */
const findUnnamedRoot = (): string | undefined =>
  findInstalledPeer()?.root ?? (existsSync('root.json') ? 'root.json' : undefined)

/** Returns the commands that pack and inject a version. If no fleet is known, they also create a root. */
function firstCommands(directory: string, options: InitOptions, version: number, parents: readonly string[]) {
  const { root } = options
  const found = root === undefined ? findUnnamedRoot() : undefined
  const hasFleet = root !== undefined || found !== undefined || parents.length > 0
  const trust = [
    formatCommand(upstart`keygen me`),
    formatCommand(upstart`root new --open --root me.pub --sign me`),
    'export UPSTART_ROOT=root.json'
  ]
  return deployOr(options, directory, [
    ...(hasFleet ? [] : trust),
    ...(found === undefined ? [] : [`export UPSTART_ROOT=${found}`]),
    formatPackCommand({ directory, version }, { paths: parents, rivals: [] }, hasFleet ? 'KEYFILE' : 'me'),
    formatCommand(upstart`inject v${version}.upgrade`)
  ])
}

/** Writes the first version of an existing service or server. Its number follows the fleet's newest version. */
async function writeRunning(run: InitRun<InitOptions>, upgrades: string): Promise<Answer> {
  const { options, terminal } = run
  const { place, commands, notes: known, checkName } = await placeNewClass(run, upgrades)
  const { version } = place
  const described =
    options.server === true
      ? await describeServer(options, place, terminal)
      : await describeService(options, place, terminal)
  const { name, isOne } = described.service
  checkName(name)
  const everywhere = `every peer of the fleet installs ${name}. Before you inject the version, prepare the peer on each host that runs the service. Otherwise ${name} starts there without data. To install it only on some hosts, use "where" in its schedule`
  const notes = [...described.notes, ...known, ...(version > 1 && !isOne ? [everywhere] : [])]
  const context = await findContext(options.contextFile ?? 'none')
  return await writeService(upgrades, place, { ...described, notes }, commands, context)
}

/** Finds the version that can add a class to the fleet, and the commands that ship it. */
async function placeNewClass(run: InitRun<InitOptions>, upgrades: string, again?: string) {
  const { paths, status, notes } = await findHistory(run, upgrades, again)
  const files = await readParents(paths)
  refuseUnreplaced(status, replacementFor(status, listNumbered(status)))
  const version = (files.at(-1)?.content.version ?? status?.head.version ?? 0) + 1
  const taken = [
    ...files.flatMap(({ content }) => content.classes.map(({ to }) => to)),
    ...(files.length > 0 ? [] : (status?.log ?? [])).flatMap(({ classes }) => classes.map(({ name }) => name))
  ]
  const checkName = (name: string, lacks: readonly string[] = []): void => {
    if (!taken.includes(name)) return
    const next = lacks.length === 0 ? 'write its next version' : 'write its next version, which suggests those hooks'
    throw new UsageRefusal('NameTaken', [`the fleet already has a service ${name}`, ...lacks].join('. '), {
      fix: [
        option('repair', null, step('give the service another name with --service')),
        option('replace', 'if it is the same service', step(next, upstart`init --running --service ${name}`))
      ]
    })
  }
  const place = { directory: join(upgrades, `v${version}`), version }
  return { place, commands: firstCommands(place.directory, run.options, version, paths), status, notes, checkName }
}

/** Writes the first version of a server that stays under its own systemd unit. */
async function writeManaged(run: InitRun<InitOptions>, upgrades: string): Promise<Answer> {
  const { options } = run
  const { classNameOf, describeManaged, inspectHosts, listLacks } = await import('./init-managed.ts')
  if ((options.class ?? []).length > 1)
    throw conflict('--manage generates one service, so --service can be given only once')
  const [unit, hosts] = await inspectHosts(options.manage!, options.contextFile)
  const name = options.class?.[0] ?? classNameOf(unit)
  checkClassName(name)
  const { place, commands, status, notes: known, checkName } = await placeNewClass(run, upgrades)
  const lacks = await listLacks(run, status, unit)
  checkName(name, lacks)
  const { sources, notes } = describeManaged(unit, hosts, name, place.version)
  const files = await writeSources(place.directory, sources)
  await ensurePackage(upgrades)
  return buildAnswer({
    ...place,
    replaces: [],
    classes: [name],
    files,
    notes: [...notes, ...lacks, ...known],
    next: commands
  })
}

type VersionPlace = Pick<Written, 'directory' | 'version'>

async function describeService(
  options: InitOptions,
  { directory, version }: VersionPlace,
  terminal: Terminal
): Promise<DescribedServer> {
  const { service, notes } = await readService(options, join(directory, FILES), terminal)
  const setup = describeSetup(service, version)
  const described = { service, sources: await serviceSources(service, version), notes, setup }
  if (options.contextFile === undefined || setup.isPortFree !== true || (options.pid ?? options.unit) !== undefined)
    return described
  // There is no sign of a running service, so there is nothing to adopt. `deploy` says how to open a listener.
  const settings = { ...setup.settings, adopt: [], proxy: [] }
  return { ...described, setup: { ...setup, settings, adopt: undefined, notes: [] } }
}

/**
 * Writes the sources and copies the service's files.
 * @param commands The commands that pack and inject the version. The last command must be `inject` or `deploy`.
 */
async function writeService(
  upgrades: string,
  { directory, version }: VersionPlace,
  { service, sources, notes: known, setup }: DescribedServer,
  commands: readonly string[],
  context: FleetContext | undefined
): Promise<Answer> {
  // The names of the data paths depend on which files are next to the code, so the names are determined before anything is
  // written.
  const data = dataOf(service)
  const { host } = variablesOf(service)
  const files = await writeSources(directory, sources)
  const hasFiles = service.hasFiles || service.program !== undefined
  const copying = hasFiles ? copyService(service, directory, upgrades) : Promise.resolve<string[]>([])
  const notes = await copying.catch(async (error: unknown) => {
    // A partial copy could be mistaken for a complete copy.
    await removeTree(directory)
    throw error
  })
  if (setup.isServer) await chmod(join(directory, READY_HOOK), 0o755)
  await ensurePackage(upgrades)
  const installed = findInstalledPeer()
  const prepared = host === null ? [] : await writeVariables(upgrades, host, installed?.data)
  if (host !== null)
    notes.push(
      `${host.names.join(', ')}: each host keeps these values in ${host.file}. The account that the peer runs as must be able to read that file. To put a value that is not secret into the bundle, use --env NAME`
    )
  const { peer, adopt } = listHostCommands(setup, installed, context)
  return buildAnswer({
    directory,
    version,
    classes: [service.name],
    files: hasFiles ? [...files, 'service'] : files,
    next: [...commands.slice(0, -1), ...prepared, ...peer, commands.at(-1)!, ...adopt],
    replaces: [],
    notes: [...known, ...notes, ...(setup.notes ?? [])],
    data
  })
}

/** Writes this host's variable values to a file in the service directory. @returns The command that installs the file at its final path. */
async function writeVariables(upgrades: string, { file, text }: HostVariables, data?: string): Promise<string[]> {
  if (text === null) return []
  const draft = join(upgrades, basename(file))
  await writeFile(draft, text, { mode: 0o600 }).catch(unwritable(draft))
  // `writeFile` does not change the mode of an existing file.
  await chmod(draft, 0o600)
  // The account that the peer runs as has to be able to read the file, so the file is given the same owner as the data directory.
  const place = [data, data && dirname(data)].find((path) => path !== undefined && existsSync(path))
  const owner = place === undefined ? '' : `-o ${statSync(place).uid} `
  return [`install -D -m 600 ${owner}${relative('.', draft)} ${file}`]
}

/** @throws Refusal if the options conflict. Without this check, some of them would be silently ignored. */
function checkOneTask(options: InitOptions): void {
  const tasks = (['server', 'manage', 'client', 'again', 'undo', 'repack', 'migration', 'latest'] as const).filter(
    (name) => options[name] !== undefined
  )
  const other = (['replicated', 'one'] as const).find((name) => options[name] !== undefined)
  const server = tasks.find((name) => name === 'server' || name === 'manage')
  if (server !== undefined && other !== undefined)
    throw conflict(`--${server} generates a server that runs on every peer, so it cannot be used with --${other}`)
  const task = tasks.find((name) => name !== 'server') ?? (options.replicated === true ? 'replicated' : undefined)
  if (task !== undefined && isOfService(options))
    throw conflict(`--${task} cannot be combined with the options that describe a running service`)
  if (tasks.length > 1) throw conflict(`--${tasks[0]} and --${tasks[1]} cannot be used together`)
  if (options.latest === true && options.running !== true)
    throw new Refusal('Usage', '--latest updates the recipe that the fleet runs', { fix: 'add --running' })
  if (options.migration === true && options.running !== true && options.parent === undefined)
    throw new Refusal('Usage', '--migration generates the version that follows an existing one', {
      fix: 'add --running'
    })
  if (options.class !== undefined && options.again !== undefined)
    throw new Refusal('Usage', '--again always copies every service in the version', { fix: 'omit --service' })
}

/** Numbered directories next to a service file would become a part of its next release. */
function refuseServiceFile(named: string | undefined, { running, again }: InitOptions): void {
  if (running !== true && again === undefined) return
  const file = findServiceFile(named ?? '.')
  if (file === undefined) return
  if (named === undefined && listServices(undefined).length > 0) return
  throw new Refusal('Usage', `${file} describes every release, so there is nothing to generate`, {
    fix: [
      option('replace', null, step('commit your changes, and deploy them', upstart`deploy`)),
      option(
        'repair',
        'to move to numbered directories',
        step('name a new directory', upstart`init DIRECTORY --running`)
      )
    ]
  })
}

export async function init(run: InitRun<InitOptions>, named: string | undefined): Promise<Answer> {
  const { options, terminal } = run
  if (options.app === true) return await (await import('../applications/init-app.ts')).initApp(named, options, terminal)
  checkOneTask(options)
  const service = named ?? '.'
  if (options.client !== undefined) return await initClient(run, options.client)
  if (existsSync(join(service, 'upgrade.ts')))
    throw new Refusal('Usage', `${service} is the directory of a single version`, {
      fix: `specify the parent directory, which contains all versions: ${join(service, '..')}`
    })
  if (options.manage !== undefined) return await writeManaged(run, service)
  if (options.server === true || isOfService(options)) return await writeRunning(run, service)
  refuseServiceFile(named, options)
  const write = options.again !== undefined ? writeAgain : options.undo === true ? writeUndo : writeNext
  if (options.running === true || (options.again !== undefined && options.parent === undefined)) {
    const directories = new ServiceDirectories(named, options.contextFile)
    const history = await historyOfFleet(
      run,
      named ?? ((...fleet) => findService(directories, ...fleet, options)),
      write === writeNext
    )
    return await write({ ...history, directories }, options)
  }
  if (options.undo === true && options.parent === undefined)
    throw new Refusal(
      'Usage',
      '--undo needs the existing versions: use --running, or pass their upgrade files with --parent'
    )
  if (options.parent === undefined) return await writeFirst(run, service)
  const directories = new ServiceDirectories(service, options.contextFile)
  return await write({ ...(await historyOfFiles(run, options.parent)), service, directories }, options)
}

export interface WrittenOptions extends Omit<InitOptions, 'class'> {
  service?: string[]
}

/** A value that could be the name of a service is one, whichever directories exist (SPEC C82). */
const isPath = (value: string): boolean => value.includes('/') || (!isClassName(value) && existsSync(value))

/** Returns the options with the names of the services in `class`. A path among them means `--code`. */
export function separateNames({ service = [], ...options }: WrittenOptions): InitOptions {
  const code = options.code === undefined ? service.findLast(isPath) : undefined
  const names = service.filter((value) => value !== code)
  return { ...options, ...(names.length > 0 && { class: names }), ...(code !== undefined && { code }) }
}
