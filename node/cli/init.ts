/**
 * Implements `upstart init` (SPEC C27), which generates the sources of a first or next version. The generated sources pass
 * `check` and `pack` unchanged. This file also registers `undo` (SPEC C37).
 */
import { existsSync, statSync } from 'node:fs'
import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve } from 'node:path'
import type { Command } from 'commander'
import { didYouMean } from '../../src/did-you-mean.ts'
import { Refusal } from '../../src/errors.ts'
import { nameSchema } from '../../src/names.ts'
import type { Envelope } from '../../src/trust/signed-metadata.ts'
import type { ClassUpgrade, Manifest } from '../../src/upgrade/manifest.ts'
import { releaseOf } from '../../src/upgrade/same-release.ts'
import { findDowngrade, findServer } from '../../src/upgrade/server.ts'
import type { ServiceData } from '../authoring/scaffold/running-service.ts'
import type { Running, RunningProgram, Sources } from '../authoring/scaffold/scaffold.ts'
import type { HostVariables } from '../authoring/scaffold/service-variables.ts'
import { openUpgradeFile } from '../bundles/upgrade-file.ts'
import { removeTree } from '../files/removed-trees.ts'
import { unwritable } from '../os/system-errors.ts'
import { type Answer, type Terminal, withAction } from './command-output.ts'
import type { Connect } from './connection.ts'
import { adviseDeploy } from './init-advice.ts'
import { type History, historyOfFiles, historyOfFleet, type Replacement } from './init-history.ts'
import type { DescribedServer } from './init-server.ts'
import { isOfService, readService, type ServiceOptions, withServiceOptions } from './init-service.ts'
import { collect, outOption, peerOption, rootOption, wholeNumber, withFleet, withSigning } from './options.ts'
import type { RunningClass } from './previous-sources.ts'
import type { UndoOptions } from './undo.ts'

interface InitOptions extends ServiceOptions {
  parent?: string[]
  running?: boolean
  undo?: boolean
  again?: number
  repack?: boolean
  /** Whether a context file describes the fleet. */
  hasContext?: boolean
  client?: string
  replicated?: boolean
  server?: boolean
  root?: string
  peer?: string[]
}

const FIRST_CLASS = 'Notes'
const NO_SERVICE = 'none'

function checkName(name: string): void {
  if (!nameSchema.safeParse(name).success || !/^[A-Z]/.test(name))
    throw new Refusal('Usage', `--class ${name}: write a name like ShoppingCart, of letters and digits`)
}

/** Writes the sources to a new directory, and refuses if the directory exists. */
async function writeSources(directory: string, sources: Sources): Promise<string[]> {
  if (existsSync(directory))
    throw new Refusal('Usage', `${directory} exists`, {
      fix: 'to write the next version, give --parent with the last upgrade file, or --running'
    })
  for (const [name, text] of Object.entries(sources)) {
    const path = join(directory, name)
    await mkdir(dirname(path), { recursive: true }).catch(unwritable(path))
    await writeFile(path, text).catch(unwritable(path))
  }
  return Object.keys(sources).sort()
}

/** Compilers and editors need a package.json to treat the sources as ES modules. */
async function ensurePackage(directory: string): Promise<void> {
  for (let at = resolve(directory); ; at = dirname(at)) {
    if (existsSync(join(at, 'package.json'))) return
    if (at === dirname(at)) break
  }
  await writeFile(join(directory, 'package.json'), '{ "private": true, "type": "module" }\n')
}

interface LocatedUpgrade {
  path: string
  envelope: Envelope<Manifest>
}

async function openAll(paths: readonly string[]): Promise<LocatedUpgrade[]> {
  const files = await Promise.all(
    paths.map(async (path) => {
      const file = await openUpgradeFile(path)
      await file.close()
      return { path, envelope: file.envelope }
    })
  )
  return files.sort((a, b) => a.envelope.content.version - b.envelope.content.version)
}

/** Returns the classes that are current after these upgrades, keyed by name. */
async function classesAfter(
  files: readonly LocatedUpgrade[],
  replaced: readonly LocatedUpgrade[]
): Promise<ReadonlyMap<string, RunningClass>> {
  const steps = replaced.length === 0 ? undefined : await stepsFrom(files, replaced)
  const classes = new Map<string, RunningClass>()
  for (const { path, envelope } of files) {
    const { version, classes: upgrades } = envelope.content
    for (const { from } of upgrades) if (from !== null) classes.delete(from)
    for (const upgrade of upgrades)
      classes.set(upgrade.to, {
        ...(findRestoredClass(upgrade, envelope.content, files) ?? { upgrade, version, path }),
        steps: steps?.get(upgrade.to) ?? []
      })
  }
  return classes
}

/**
 * If a rollback has restored this class, returns the earlier version from which the class was restored. The author's sources
 * belong to that earlier version.
 */
function findRestoredClass(
  upgrade: ClassUpgrade,
  { replaces }: Manifest,
  files: readonly LocatedUpgrade[]
): Omit<RunningClass, 'steps'> | undefined {
  const release = replaces === undefined ? undefined : (findDowngrade(upgrade) ?? releaseOf(upgrade.object))
  const file = files.find(({ envelope }) => envelope.content.version === release)
  const found = file?.envelope.content.classes.find(({ to }) => to === upgrade.to)
  if (file === undefined || found === undefined) return undefined
  // The earlier version may itself be the rollback of a server.
  const original =
    findDowngrade(found) === undefined ? undefined : findRestoredClass(found, file.envelope.content, files)
  const { object } = original?.upgrade ?? found
  return { version: release!, path: file.path, ...original, upgrade: { ...upgrade, object } }
}

async function stepsFrom(files: readonly LocatedUpgrade[], replaced: readonly LocatedUpgrade[]) {
  const { stepsOn } = await import('../authoring/scaffold/scaffold.ts')
  const hashes = new Set(replaced.map(({ envelope }) => envelope.hash))
  return stepsOn(
    files.map(({ envelope }) => envelope),
    hashes
  )
}

/** Returns the versions that the new version must replace (SPEC R2). Replacing a version requires the upgrade files of all versions. */
function versionsToReplace(files: readonly LocatedUpgrade[], { replacement }: History): LocatedUpgrade[] {
  const replaced = files.filter(({ envelope }) => replacement.hashes.has(envelope.hash))
  const first = files[0]!.envelope.content.version
  if (replaced.length === 0 || first === 1) return replaced
  const { version } = replaced[0]!.envelope.content
  throw new Refusal(
    'StaleParent',
    `version ${version} ${CAUSES[replacement.cause]}, and the next one must replace it: give the upgrade files of all versions as --parent, from version 1, or use --running`
  )
}

function chooseClasses(
  options: InitOptions,
  classes: ReadonlyMap<string, RunningClass>,
  replaced: readonly LocatedUpgrade[],
  { cause }: Replacement
): string[] {
  const known = [...classes.keys()]
  const wanted = options.class ?? known
  const unknown = wanted.find((name) => !classes.has(name))
  if (unknown !== undefined)
    throw new Refusal(
      'UnknownClass',
      `--class ${unknown}: the versions given have ${known.join(', ')}${didYouMean(unknown, known)}`
    )
  const versions = replaced.map(({ envelope }) => envelope.content.version)
  const missing = known.find((name) => !wanted.includes(name) && versions.includes(classes.get(name)!.version))
  if (missing === undefined) return wanted
  throw new Refusal(
    'Usage',
    `version ${classes.get(missing)!.version} ${CAUSES[cause]}, and its replacement must also upgrade class ${missing}`,
    { fix: `add --class ${missing}` }
  )
}

async function writeNext(service: string, history: History, options: InitOptions): Promise<Answer> {
  // These modules are loaded on demand. They import the compiler, which other commands do not need.
  const { copyFiles, isProgram, programOf, runningOf } = await import('./previous-sources.ts')
  const { canHaveForms } = await import('../authoring/scaffold/form-scaffold.ts')
  const files = await openAll(history.paths)
  const replaced = versionsToReplace(files, history)
  const classes = await classesAfter(files, replaced)
  const wanted = chooseClasses(options, classes, replaced, history.replacement)
  const version = files.at(-1)!.envelope.content.version + 1
  const replaces = replaced.map(({ envelope }) => envelope.content.version)
  const chosen = wanted.map((name) => classes.get(name)!)
  if (chosen.some(({ upgrade }) => findServer(upgrade) !== undefined))
    return await writeNextServers(service, history, { version, replaces }, chosen)
  const shipped: Sources = {}
  const running: Running[] = []
  const programs: RunningProgram[] = []
  for (const one of chosen) {
    if (isProgram(one)) programs.push(await programOf(one, service, shipped))
    else running.push(await runningOf(one, service, shipped))
  }
  const directory = join(service, `v${version}`)
  const since = (name: string): number => classes.get(name)!.version
  const hasForms = programs.length === 0 && canHaveForms(running)
  const next = { version, running, programs, replaces }
  const sources = await generateSources(next, options.repack === true ? 'repacked' : hasForms ? 'formed' : 'simulated')
  const written = await writeSources(directory, { ...sources, ...shipped })
  for (const one of [...running, ...programs])
    written.push(...(await copyFiles(one, join(service, `v${since(one.name)}`), directory)))
  await ensurePackage(service)
  const parents = history.paths.map((path) => ` --parent ${relative('.', path)}`).join('')
  const commands = [
    `upstart check ${directory}${parents}`,
    `upstart pack ${directory}${parents} --sign KEYFILE -o v${version}.upgrade`
  ]
  const notes = [
    ...history.notes,
    ...replaced.slice(0, 1).map(() => replacementNote(version, replaces, history.replacement))
  ]
  const unlinked = running.find(({ form }) => form?.acceptsRequests === false)?.name
  if (hasForms && options.repack !== true && unlinked !== undefined)
    notes.push(
      `version ${since(unlinked)} of ${unlinked} was packed by an earlier release, so callers of version ${version} wait until a peer has upgraded; to serve them earlier, first deploy a version that only repacks the class, by adding --repack`
    )
  return buildAnswer({ directory, version, classes: wanted, files: written, next: commands, replaces, notes })
}

async function writeNextServers(
  service: string,
  history: History,
  { version, replaces }: Pick<NextClasses, 'version' | 'replaces'>,
  servers: readonly RunningClass[]
): Promise<Answer> {
  const { beginNextServers } = await import('./init-next-server.ts')
  const begun = await beginNextServers(service, version, servers, replaces)
  const directory = join(service, `v${version}`)
  const files = [...(await writeSources(directory, begun.sources)), ...(await begun.copyFiles(directory))]
  await ensurePackage(service)
  const parents = history.paths.map((path) => ` --parent ${relative('.', path)}`).join('')
  const next = [`upstart pack ${directory}${parents} --sign KEYFILE -o v${version}.upgrade`]
  const replacing = replaces.length === 0 ? [] : [replacementNote(version, replaces, history.replacement)]
  const notes = [...history.notes, ...replacing, ...begun.notes]
  return buildAnswer({
    directory,
    version,
    classes: servers.map(({ upgrade }) => upgrade.to),
    files,
    next,
    replaces,
    notes
  })
}

interface NextClasses {
  version: number
  running: Running[]
  programs: RunningProgram[]
  replaces: readonly number[]
}

/**
 * Generates the sources of the next version.
 * @param how `repacked` packs the same classes again, `formed` describes their changes with forms, and `simulated` uses
 * hand-written simulation objects.
 */
async function generateSources(
  { version, running, programs, replaces }: NextClasses,
  how: 'repacked' | 'formed' | 'simulated'
): Promise<Sources> {
  const { canHaveForms, formedVersion, repackedVersion } = await import('../authoring/scaffold/form-scaffold.ts')
  if (how === 'repacked') return repackedVersion(version, running)
  if (how === 'formed' && canHaveForms(running)) return formedVersion(version, running, replaces)
  const { isReplicated, nextReplicated } = await import('../authoring/scaffold/replicated-scaffold.ts')
  if (running.some((one) => isReplicated(one.interface))) return nextReplicated(version, running, programs, replaces)
  const { nextVersion } = await import('../authoring/scaffold/scaffold.ts')
  return nextVersion(version, running, programs, replaces)
}

/** Writes a new version that rolls back the newest version. */
async function writeUndo(service: string, history: History): Promise<Answer> {
  const [{ copyFiles }, { undoSources }] = await Promise.all([
    import('./previous-sources.ts'),
    import('./init-undo.ts')
  ])
  const files = await openAll(history.paths)
  const { path, envelope } = files.at(-1)!
  const { version, classes, replaces } = envelope.content
  if (replaces !== undefined)
    throw new Refusal(
      'Usage',
      `version ${version} replaces another version, so peers may have reached it from different versions`,
      { fix: `write version ${version + 1} with --running, and copy in the code that you want to restore` }
    )
  if (version === 1)
    throw new Refusal('Usage', 'version 1 has no version before it', { fix: 'to stop it, run: upstart abort 1' })
  if (files[0]!.envelope.content.version !== 1)
    throw new Refusal(
      'StaleParent',
      'the rollback replaces a version, so all versions are needed: give their upgrade files as --parent, from version 1, or use --running'
    )
  const before = await classesAfter(files.slice(0, -1), [])
  const server = classes.find((one) => findServer(one) ?? findServer(before.get(one.from ?? '')?.upgrade))
  if (server !== undefined)
    throw new Refusal(
      'Usage',
      `${server.to} is or was a server, and only "upstart pack" makes the rollback of a server`,
      {
        fix: `run "upstart undo"; if version ${version} has no rollback, write the next version with "upstart init --running"`
      }
    )
  const found = await undoSources({ service, version, path, classes, before })
  const directory = join(service, `v${version + 1}`)
  const written = await writeSources(directory, found.sources)
  for (const one of found.classes)
    written.push(...(await copyFiles(one, join(service, `v${before.get(one.name)!.version}`), directory)))
  await ensurePackage(service)
  const parents = history.paths.map((file) => ` --parent ${relative('.', file)}`).join('')
  return buildAnswer({
    directory,
    version: version + 1,
    classes: found.classes.map(({ name }) => name),
    files: written,
    next: [
      `upstart check ${directory}${parents}`,
      `upstart pack ${directory}${parents} --sign KEYFILE -o v${version + 1}.upgrade`,
      `upstart inject v${version + 1}.upgrade`
    ],
    replaces: [version],
    notes: [
      ...history.notes,
      ...(classes.some(({ transform }) => transform !== null)
        ? [`version ${version} converted the state: write ${join(directory, 'transform.ts')}, which converts it back`]
        : [])
    ]
  })
}

/** Writes a copy of a rolled-back version as the next version (`--again`). */
async function writeAgain(service: string, { paths, notes }: History, { again }: InitOptions): Promise<Answer> {
  const { beginAgain } = await import('./init-again.ts')
  const files = await openAll(paths)
  const begun = await beginAgain(
    service,
    files.map(({ envelope }) => envelope),
    again!
  )
  const parents = paths.map((path) => ` --parent ${relative('.', path)}`).join('')
  const commands = [`upstart pack ${begun.directory}${parents} --sign KEYFILE -o v${begun.version}.upgrade`]
  return buildAnswer({ ...begun, next: commands, replaces: [], notes: [...notes, ...begun.notes] })
}

/** The phrase that explains each reason for replacing a version. */
const CAUSES: Readonly<Record<Replacement['cause'], string>> = {
  aborted: 'was aborted',
  failed: 'does not work on any peer'
}

function replacementNote(version: number, replaces: readonly number[], { cause, isAdopted }: Replacement): string {
  const [one, them] =
    replaces.length === 1
      ? [`version ${replaces[0]} ${CAUSES[cause]}`, 'it']
      : [`versions ${replaces.join(', ')} were aborted`, 'them']
  const advice = isAdopted
    ? 'fix the fault without changing the data format, because peers that wait for the data of a service begin with this version'
    : 'fix the fault, and check "ways" in upgrade.ts'
  return `${one}: version ${version} replaces ${them} on all peers, whether they run it or not. It has the same code, so ${advice}`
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

function buildAnswer(written: Written): Answer {
  const { directory, version, classes, files, next: commands, notes } = written
  const lines = [
    `${directory}: version ${version}, ${classes.join(', ')}`,
    ...files.map((name) => `  ${name}`),
    ...notes.map((note) => `note: ${note}`),
    'edit the sources, then run:',
    ...commands.map((command) => `next: ${command}`)
  ]
  return { json: { data: [], ...written }, text: lines.join('\n') }
}

async function writeFirst(
  connect: Connect,
  service: string,
  options: InitOptions,
  terminal: Terminal
): Promise<Answer> {
  if (options.class === undefined) {
    const running = await terminal.ask?.('directory of an existing service to start from', NO_SERVICE)
    if (running !== undefined && running !== NO_SERVICE)
      return await writeRunning(connect, service, { ...options, service: running }, terminal)
  }
  const directory = join(service, 'v1')
  const names = options.class ?? [(await terminal.ask?.('name of the first class', FIRST_CLASS)) ?? FIRST_CLASS]
  for (const name of names) checkName(name)
  const files = await writeSources(directory, await firstSources(names, options))
  await ensurePackage(service)
  return buildAnswer({
    directory,
    version: 1,
    classes: names,
    files,
    next: await firstCommands(directory, options),
    replaces: [],
    notes: []
  })
}

async function firstSources(names: readonly string[], { replicated }: InitOptions): Promise<Sources> {
  if (replicated === true) return (await import('../authoring/scaffold/replicated-scaffold.ts')).firstReplicated(names)
  return (await import('../authoring/scaffold/scaffold.ts')).firstVersion(names)
}

/** Returns the commands that pack and inject a version. They include creating a root only if no fleet is known. */
async function firstCommands(directory: string, { root }: InitOptions, version = 1, parents: readonly string[] = []) {
  const installed = root === undefined ? (await import('./init-fleet.ts')).findInstalledPeer()?.root : undefined
  const hasFleet = root !== undefined || installed !== undefined || parents.length > 0
  const trust = [
    'upstart keygen me',
    'upstart root new --open --root me.pub --sign me',
    'export UPSTART_ROOT=root.json'
  ]
  const flags = parents.map((path) => ` --parent ${relative('.', path)}`).join('')
  return [
    ...(hasFleet ? [] : trust),
    ...(installed === undefined ? [] : [`export UPSTART_ROOT=${installed}`]),
    `upstart pack ${directory}${flags} --sign ${hasFleet ? 'KEYFILE' : 'me'} -o v${version}.upgrade`,
    `upstart inject v${version}.upgrade`
  ]
}

/** Writes the first version of an existing service or server. Its number follows the fleet's newest version. */
async function writeRunning(
  connect: Connect,
  upgrades: string,
  options: InitOptions,
  terminal: Terminal
): Promise<Answer> {
  const { findHistory } = await import('./init-fleet.ts')
  const { history, notes: unknown } = await findHistory(connect, upgrades, options, terminal)
  const files = await openAll(history?.paths ?? [])
  const [replaced] = files.filter(({ envelope }) => history?.replacement.hashes.has(envelope.hash))
  if (replaced !== undefined)
    throw new Refusal('Usage', `version ${replaced.envelope.content.version} ${CAUSES[history!.replacement.cause]}`, {
      fix: 'release its replacement first ("upstart init --running"), and add the service afterwards'
    })
  const version = (files.at(-1)?.envelope.content.version ?? 0) + 1
  const place = { directory: join(upgrades, `v${version}`), version }
  const described =
    options.server === true
      ? await (await import('./init-server.ts')).describeServer(options, place, terminal)
      : await describeService(options, place, terminal)
  const { name, isOne } = described.service
  if (files.some(({ envelope }) => envelope.content.classes.some(({ to }) => to === name)))
    throw new Refusal('Usage', `the fleet already has a class ${name}`, {
      fix: `give the service another name with --class, or write the next version of ${name} with "upstart init --running --class ${name}"`
    })
  const everywhere = `every peer of the fleet installs ${name}. Before you inject it, prepare the peer of each host that runs the service, or ${name} starts there without data; "where" in its schedule limits it to some hosts`
  const notes = [
    ...described.notes,
    ...unknown,
    ...(history?.notes ?? []),
    ...(version > 1 && !isOne ? [everywhere] : [])
  ]
  const commands = await firstCommands(place.directory, options, version, history?.paths)
  return await writeService(upgrades, place, { ...described, notes }, commands)
}

type VersionPlace = Pick<Written, 'directory' | 'version'>

async function describeService(
  options: InitOptions,
  { directory, version }: VersionPlace,
  terminal: Terminal
): Promise<DescribedServer> {
  const { FILES } = await import('../authoring/scaffold/service-copy.ts')
  const { service, notes } = await readService(options, join(directory, FILES), terminal)
  const { describeSetup, serviceSources } = await import('../authoring/scaffold/service-scaffold.ts')
  const setup = describeSetup(service, version)
  return { service, sources: await serviceSources(service, version), notes, setup }
}

/**
 * Writes the sources and copies the service's files.
 * @param commands The commands that pack and inject the version. The last command must be `inject`.
 */
async function writeService(
  upgrades: string,
  { directory, version }: VersionPlace,
  { service, sources, notes: known, setup }: DescribedServer,
  commands: readonly string[]
): Promise<Answer> {
  const [{ copyService }, { variablesOf }, { dataOf }, { READY_HOOK }, fleet] = await Promise.all([
    import('../authoring/scaffold/service-copy.ts'),
    import('../authoring/scaffold/service-variables.ts'),
    import('../authoring/scaffold/running-service.ts'),
    import('../authoring/scaffold/server-scaffold.ts'),
    import('./init-fleet.ts')
  ])
  // The data names depend on the files next to the code, so they are determined before anything is written.
  const [data, { host }] = [dataOf(service), variablesOf(service)]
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
  const installed = fleet.findInstalledPeer()
  const prepared = host === null ? [] : await writeVariables(upgrades, host, installed?.data)
  if (host !== null)
    notes.push(
      `${host.names.join(', ')}: each host keeps these values in ${host.file}, which the user of the peer must be able to read; to put a value that is not secret into the bundle, use --env NAME`
    )
  const { peer, adopt } = fleet.listHostCommands(setup, installed)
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
  // The peer's user has to be able to read the file, so the file is given the same owner as the data directory.
  const place = [data, data && dirname(data)].find((path) => path !== undefined && existsSync(path))
  const owner = place === undefined ? '' : `-o ${statSync(place).uid} `
  return [`install -D -m 600 ${owner}${relative('.', draft)} ${file}`]
}

/** @throws Refusal if the options conflict, because some of them would otherwise be ignored silently. */
function checkOneTask(options: InitOptions): void {
  const tasks = (['server', 'client', 'again', 'undo', 'repack'] as const).filter((name) => options[name] !== undefined)
  const other = (['replicated', 'one'] as const).find((name) => options[name] !== undefined)
  if (options.server === true && other !== undefined)
    throw new Refusal('Usage', `--server writes a server for every peer, so it cannot be used with --${other}`, {
      fix: 'pass only one of them'
    })
  const task = tasks.find((name) => name !== 'server') ?? (options.replicated === true ? 'replicated' : undefined)
  if (task !== undefined && isOfService(options))
    throw new Refusal('Usage', `--${task} cannot be combined with the options that describe a running service`, {
      fix: 'pass only one of them'
    })
  if (tasks.length > 1)
    throw new Refusal('Usage', `--${tasks[0]} and --${tasks[1]} cannot be used together`, {
      fix: 'pass only one of them'
    })
  if (options.class !== undefined && options.again !== undefined)
    throw new Refusal('Usage', '--again writes all classes of a version', { fix: 'leave out --class' })
}

async function init(connect: Connect, service: string, options: InitOptions, terminal: Terminal): Promise<Answer> {
  checkOneTask(options)
  const { client } = options
  if (client !== undefined)
    return await (await import('./init-client.ts')).initClient(connect, { ...options, client }, terminal)
  if (existsSync(join(service, 'upgrade.ts')))
    throw new Refusal('Usage', `${service} is the directory of one version`, {
      fix: `give its parent directory, which holds all versions: ${join(service, '..')}`
    })
  if (options.server === true || isOfService(options)) return await writeRunning(connect, service, options, terminal)
  const write = options.again !== undefined ? writeAgain : options.undo === true ? writeUndo : writeNext
  if (options.running === true || (options.again !== undefined && options.parent === undefined))
    return await write(service, await historyOfFleet(connect, service, options, terminal), options)
  if (options.undo === true && options.parent === undefined)
    throw new Refusal(
      'Usage',
      '--undo needs the existing versions: give --running, or their upgrade files with --parent'
    )
  if (options.parent === undefined) return await writeFirst(connect, service, options, terminal)
  return await write(service, await historyOfFiles(connect, options.parent, options), options)
}

export function initCommands(program: Command, terminal: Terminal, connect: Connect): void {
  withAction<UndoOptions>(
    withSigning(
      withFleet(
        program
          .command('undo')
          .description(
            'roll back the newest version: inject a new version with the previous code and the reverse migration that was packed with the upgrade'
          )
      )
    ).addOption(outOption('upgrade file to write (default: undo-N.upgrade)')),
    terminal,
    async (options) => (await import('./undo.ts')).undo(connect, options, terminal)
  )
  withAction<InitOptions>(
    withServiceOptions(
      program
        .command('init')
        .description('generate the sources of the first or the next version of a service')
        .argument('[directory]', 'directory of the service; each version gets a directory in it', '.')
        .option(
          '--class <name>',
          `write this class (repeatable; default: ${FIRST_CLASS}, or all existing ones)`,
          collect
        )
        .option('--replicated', 'generate classes that replicate their state to a majority of their group')
        .option(
          '--server',
          'write the first version of a server, to which clients connect directly; also with --unit or --pid'
        )
        .option('--parent <file>', 'write the version after the one in this upgrade file (repeatable)', collect)
        .option('--running', "write the version after the fleet's newest version, and download the upgrade files")
        .option('--undo', 'with --parent or --running: roll back to the code before the newest version')
        .option(
          '--again <version>',
          'after a rollback, copy the sources of this version into a new version so that you can fix them',
          wholeNumber
        )
        .option(
          '--repack',
          'with --parent or --running: repack classes that an earlier release packed, without changing them'
        )
        .option(
          '--client <dir>',
          "with --parent or --running: generate TypeScript and Python clients for the fleet's classes in this directory"
        )
        .addOption(rootOption())
        .addOption(peerOption())
    ),
    terminal,
    async (options, [service = '.']) => {
      const answer = await init(connect, service, options, terminal)
      return options.hasContext === true ? adviseDeploy(answer) : answer
    }
  )
}
