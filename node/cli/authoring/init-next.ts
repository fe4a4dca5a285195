/**
 * Plans the version that `upstart init --running` and `--parent` generate: its classes, the versions that it replaces,
 * and its sources. The version starts with the newest code of each class.
 */
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { type RemedyCommand, upstart } from '../../../src/remedy.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { type Parent, readParents } from '../../authoring/pack/parent-files.ts'
import { canHaveForms, formedClasses, repackedVersion } from '../../authoring/scaffold/form-scaffold.ts'
import {
  listOlderAdapters,
  type MigratedClass,
  migratedClasses,
  olderFile
} from '../../authoring/scaffold/migration-scaffold.ts'
import { isReplicated, replicatedClasses } from '../../authoring/scaffold/replicated-scaffold.ts'
import {
  fileNameOf,
  MODEL_ADVICE,
  modelSources,
  type Running,
  type RunningProgram,
  type Sources,
  simulatedClasses,
  upgradeFile,
  type Way,
  wayFile
} from '../../authoring/scaffold/scaffold.ts'
import { type NextServer, serverClasses, wayScript } from '../../authoring/scaffold/server-scaffold.ts'
import { describeLack, findLackingHooks } from '../../authoring/scaffold/unit-recipes.ts'
import { findPaths, type KnownUpgrades, nameEntry, type UpgradePath } from '../../authoring/scaffold/upgrade-paths.ts'
import { hasFailed, isRefusedRollback } from '../../peer/status/remedies/version-remedies.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { findRemovedName } from '../../peer/status/rollout/upgrade-end.ts'
import type { BranchEntry } from './fleet-upgrades.ts'
import { selectClasses } from './init-client.ts'
import {
  CAUSES,
  failureNotes,
  type History,
  listNumbered,
  type Replacement,
  refuseUnreplaced,
  replacementFor
} from './init-history.ts'
import { classesAfter, PreviousSources, type RunningClass } from './previous-sources.ts'
import { chooseService, type ServiceDirectories } from './service-directories.ts'

export interface NextOptions {
  class?: string[]
  repack?: boolean
  migration?: boolean
  undo?: boolean
  again?: number
  latest?: boolean
  /** The path of the context file, if one describes the fleet. */
  contextFile?: string
}

/** Where a new version is written, and what precedes it. */
export interface Groundwork extends History {
  service: string
  directories: ServiceDirectories
}

function repeatIn(
  service: string,
  { again, undo, repack, migration, latest, class: names = [] }: NextOptions
): RemedyCommand {
  if (again !== undefined) return upstart`init ${service} --again ${again}`
  const flags = [
    ...(undo ? ['--undo'] : []),
    ...(repack ? ['--repack'] : []),
    ...(migration ? ['--migration'] : []),
    ...(latest ? ['--latest'] : []),
    ...names.flatMap((name) => ['--service', name])
  ]
  return upstart`init ${service} --running ${flags}`
}

/** Finds the directory of the service that the options or the state of the fleet point to. */
export async function findService(
  directories: ServiceDirectories,
  status: Status,
  disputed: readonly BranchEntry[],
  options: NextOptions
): Promise<string> {
  const logged = status.log.flatMap(({ version, classes }) => classes.map((one) => ({ ...one, version })))
  // Only a longest branch can survive a fork, so the search starts at the end.
  const forked = disputed.toReversed().flatMap(({ version, classes }) =>
    classes.map(({ from, to }) => ({
      version,
      name: to,
      object: logged.findLast(({ name }) => name === from)?.object ?? to
    }))
  )
  const all = [...logged, ...forked]
  const { again, undo, class: names } = options
  const replacement = replacementFor(status, listNumbered(status))
  const version = again ?? (undo === true ? status.head.version : replacement?.version)
  const meant =
    replacement?.cause === 'forked' && names === undefined
      ? forked
      : all.filter((one) => names?.includes(one.name) ?? (version ?? one.version) === one.version)
  const homes = new Set<string>()
  for (const [object, own] of Map.groupBy(meant, (one) => one.object)) {
    for (const home of await directories.findHomes(
      again === undefined ? all.filter((one) => one.object === object) : own
    ))
      homes.add(home)
    // A replacement contains the same classes in whichever of their directories it is written.
    if (version !== undefined && homes.size > 0) break
  }
  return chooseService([...homes], (service) => repeatIn(service, options))
}

/** Returns the classes of the service's directory, or all classes if the directory has none yet. */
async function listOwnClasses(
  { service, directories }: Groundwork,
  classes: ReadonlyMap<string, RunningClass>
): Promise<string[]> {
  if (classes.size === 1) return [...classes.keys()]
  const own: string[] = []
  for (const [name, { versions }] of classes) {
    const homes = await directories.findHomes(
      versions.map(({ entry, upgrade }) => ({ version: entry.content.version, name: upgrade.to }))
    )
    if (homes.includes(service)) own.push(name)
  }
  return own.length === 0 ? [...classes.keys()] : own
}

/** Returns the upgrades that the new version must replace (SPEC R2). Replacing a version requires the upgrade files of all versions. */
function listReplaced({ chain, rivals }: KnownUpgrades, status: Status, { version, cause }: Replacement): Parent[] {
  const isOfFleet = ({ hash }: Parent): boolean => rivals.length > 0 || status.log.some((one) => one.hash === hash)
  const replaced = chain.filter((one) => one.content.version >= version && isOfFleet(one))
  if (replaced.length === 0 || chain.every(({ content }, at) => content.version === at + 1))
    return [...replaced, ...rivals]
  throw new Refusal('StaleParent', `version ${version} ${CAUSES[cause]}, and the next version must replace it`, {
    fix: 'pass the upgrade file of every version with --parent, starting with version 1, or use --running'
  })
}

/** Refuses to ship the code of a faulty version again, unless the author has asked for its classes. */
function checkFaultyClasses(
  faulty: readonly string[],
  wanted: readonly string[],
  { version, cause }: Replacement,
  options: NextOptions
): void {
  const missing = faulty.filter((name) => !wanted.includes(name))
  if (cause === 'forked' || missing.length === 0 || (options.class === undefined && missing.length < faulty.length))
    return
  const flags = (options.class === undefined ? [...wanted, ...missing] : missing).map((name) => `--service ${name}`)
  throw new Refusal(
    'Usage',
    `version ${version} ${CAUSES[cause]}, and its replacement must also upgrade service ${missing.join(', ')}`,
    {
      fix: `replace that version first, or add ${flags.join(' ')}`
    }
  )
}

interface NextClasses {
  running: Running[]
  programs: RunningProgram[]
  servers: NextServer[]
}

/**
 * If members refuse the rollback of a server, its replacement must not bring the older code to them either. It continues with
 * the recipe of the undone version instead.
 */
async function describeServer(
  previous: PreviousSources,
  running: RunningClass,
  paths: readonly UpgradePath[],
  status: Status | undefined
): Promise<NextServer> {
  const logged = status?.log.find(({ hash }) => hash === running.versions.at(-1)!.entry.hash)
  if (paths.length === 0 || logged === undefined || !isRefusedRollback(status!, logged))
    return await previous.describeServer(running, paths)
  const undone = running.versions.at(-2)!
  const migrates = undone.upgrade.transform !== null
  const forward = paths.map(({ name }) => ({
    name,
    hops: migrates && name !== String(undone.entry.content.version) ? undefined : []
  }))
  const server = await previous.describeServer({ ...running, ...undone }, forward)
  return { ...server, refusedRollback: { version: logged.version, migrates } }
}

function generateSources(
  version: number,
  { running, programs, servers }: NextClasses,
  replaces: readonly string[]
): Sources {
  // A class that has a form keeps using forms, since the adapters of its older versions cannot run on a hand-written adapter.
  const formed = programs.length === 0 && canHaveForms(running) ? running : running.filter(({ form }) => form?.hasForm)
  const replicated = running.filter((one) => isReplicated(one.interface))
  const others = running.filter((one) => !formed.includes(one) && !replicated.includes(one))
  const parts = [
    formedClasses(version, formed),
    replicatedClasses(version, replicated),
    simulatedClasses(version, others, programs),
    serverClasses(servers)
  ]
  const upgrade = upgradeFile(
    version,
    `what is new in version ${version}`,
    parts.flatMap(({ classes }) => classes),
    replaces
  )
  return Object.assign(
    { 'upgrade.ts': upgrade },
    modelSources(running, MODEL_ADVICE),
    ...parts.map(({ sources }) => sources)
  )
}

function describeReplacement(
  version: number,
  { chain, rivals }: KnownUpgrades,
  replacement: Replacement,
  status: Status,
  isLost: boolean
): string[] {
  const { version: first, cause, isAdopted } = replacement
  const notes = rivals.map(
    ({ hash, content }) =>
      `version ${version} resolves the fork, but lacks the changes of the abandoned version ${content.version} (${shortHash(hash)}, "${content.description}"). Merge those that you need`
  )
  if (cause === 'forked') return notes
  const them = first === chain.length ? 'it' : 'it and all later versions'
  if (isLost)
    return [
      `no reachable peer has the code of version ${chain.length}, so version ${version} replaces it, and starts with the code from before it. Add the changes of version ${chain.length} again. If you have its sources, delete the new directory and deploy those instead`
    ]
  const advice = isAdopted
    ? "fix the fault without changing the data format, because peers that have not adopted the service's data yet will start at this version"
    : 'fix the fault, and check "ways" in upgrade.ts'
  const failed = status.log.filter((one) => one.version >= first && hasFailed(status, one))
  return [
    `version ${first} ${CAUSES[cause]}: version ${version} replaces ${them} on all peers. The new version starts with the code of version ${chain.length}, so ${advice}`,
    ...failed.map(
      (one) =>
        `peers have failed to install version ${one.version}, and "ways" runs its migration again. If that migration was the cause, correct it there`
    ),
    ...notes
  ]
}

function listUnwrittenWays(directory: string, { running, programs, servers }: NextClasses): string[] {
  const list = (ways: readonly Way[], fileOf: (name: string) => string): string[] =>
    ways
      .filter(({ transform }) => transform === undefined)
      .map(
        ({ name }) =>
          `peers that run version ${name} need a migration that cannot be generated: write ${join(directory, fileOf(name))}, or write null in "ways" if the new version can open their data`
      )
  return [
    ...[...running, ...programs].flatMap((one) => list(one.ways, (name) => wayFile(fileNameOf(one.name), name))),
    ...servers.flatMap(({ ways }) => list(ways, wayScript))
  ]
}

/** Generates the sources for `--migration`. @throws Refusal unless all services are classes that keep their own data */
async function planMigration(
  { paths, status }: Groundwork,
  { running, programs, servers }: NextClasses,
  classes: ReadonlyMap<string, RunningClass>,
  { version, directory }: { version: number; directory: string }
): Promise<{ sources: Sources; notes: string[] }> {
  const replicated = running.find((one) => isReplicated(one.interface))
  if (replicated !== undefined)
    throw new Refusal('Usage', `${replicated.name} is replicated, so it cannot have a migration`, {
      fix: 'omit --migration, and give the class a form (docs/tasks/replication.md)'
    })
  const other = programs[0]?.name ?? servers[0]?.upgrade.to
  if (other !== undefined)
    throw new Refusal('Usage', `--migration generates the modules of a class, but ${other} is a program or a server`, {
      fix: 'omit --migration, and name the migration in the generated upgrade.ts; or choose a class with --service'
    })
  const retired = status?.log.findLast((one) => one.retired)?.version ?? 0
  const migrated: MigratedClass[] = []
  for (const one of running)
    migrated.push({
      ...one,
      older: await listOlderAdapters(classes.get(one.name)!.versions.toReversed(), paths, retired)
    })
  const generated = migratedClasses(version, migrated)
  const notes = migrated.flatMap(({ name, older }) =>
    older
      .filter(({ untranslated }) => untranslated.length > 0)
      .map(
        (one) =>
          `the clients of version ${one.version} need a translation of ${one.untranslated.join(', ')}: write it in ${join(directory, olderFile(name))}`
      )
  )
  const upgrade = upgradeFile(version, `what is new in version ${version}`, generated.classes)
  return { sources: { 'upgrade.ts': upgrade, ...generated.sources }, notes }
}

export async function planNextVersion(groundwork: Groundwork, options: NextOptions) {
  const { service, directories, status, lost } = groundwork
  const known = { chain: await readParents(groundwork.paths), rivals: await readParents(groundwork.rivals) }
  const version = known.chain.at(-1)!.content.version + 1
  const classes = classesAfter(known.chain, lost)
  const named = options.class ?? (await listOwnClasses(groundwork, classes))
  const wanted = selectClasses(named, [...classes.keys()], 'to add a new class, omit --running and --parent')
  const ofLost: Replacement | undefined =
    lost === undefined ? undefined : { version: version - 1, cause: 'lost', isAdopted: false }
  const replacement = replacementFor(status, wanted) ?? ofLost
  const replaced = replacement === undefined ? [] : listReplaced(known, status!, replacement)
  const notes = [...groundwork.notes, ...(status === undefined ? [] : failureNotes(status, wanted))]
  if (replaced.length > 0) {
    if (options.repack === true || options.migration === true) refuseUnreplaced(status, replacement)
    const faulty = [...classes].filter(([, { versions }]) => versions.some(({ entry }) => entry === replaced[0]))
    checkFaultyClasses(
      faulty.map(([name]) => name),
      wanted,
      replacement!,
      options
    )
    notes.push(...describeReplacement(version, known, replacement!, status!, lost !== undefined))
  }
  const paths = findPaths(known, new Set(replaced.map(({ hash }) => hash)))
  const added = [...paths.keys()].filter((name) => !wanted.includes(name))
  const removed = added.filter((name) => status !== undefined && findRemovedName(status, [name]) !== undefined)
  const restarted = added.filter((name) => !removed.includes(name))
  if (restarted.length > 0)
    notes.push(
      `a replaced version upgrades ${restarted.join(', ')}, so version ${version} has to upgrade and restart that too`
    )
  if (removed.length > 0)
    notes.push(
      `a replaced version upgrades ${removed.join(', ')}, so version ${version} has to contain that too. It stays removed`
    )
  const previous = new PreviousSources(service, version, directories, known.rivals)
  const next: NextClasses = { running: [], programs: [], servers: [] }
  for (const name of [...wanted, ...added]) {
    const one = classes.get(name)!
    const own = paths.get(name) ?? []
    if (decodeVersion(one.upgrade).server !== undefined)
      next.servers.push(await describeServer(previous, one, own, status))
    else if (decodeVersion(one.upgrade).isProgram) next.programs.push(await previous.describeProgram(one, own))
    else next.running.push(await previous.describeClass(one, own))
  }
  if (options.latest === true) {
    const latest = await (await import('./init-latest.ts')).updatePackages(next.servers, options.contextFile)
    next.servers = latest.servers
    notes.push(...latest.notes)
  }
  notes.push(...next.servers.flatMap(noteLackingHooks))
  const isRepacked = options.repack === true && next.running.length > 0
  const unlinked = next.running.find(({ form }) => form?.acceptsRequests === false)?.name
  const place = { version, directory: previous.directory }
  const migration = options.migration === true ? await planMigration(groundwork, next, classes, place) : undefined
  if (migration !== undefined) notes.push(...migration.notes)
  else if (!isRepacked && unlinked !== undefined && next.programs.length === 0 && canHaveForms(next.running))
    notes.push(
      `version ${classes.get(unlinked)!.entry.content.version} of ${unlinked} was packed by an earlier release, so callers of version ${version} wait until a peer has upgraded; to serve them earlier, run this command with --repack and deploy that version first`
    )
  const names = replaced.map(({ hash }) => nameEntry(hash, known))
  return {
    version,
    previous,
    sources:
      migration?.sources ??
      (isRepacked ? repackedVersion(version, next.running) : generateSources(version, next, names)),
    classes: [...wanted, ...added],
    replaces: [...new Set(replaced.map(({ content }) => content.version))],
    notes: [...notes, ...previous.notes, ...listUnwrittenWays(previous.directory, next)],
    /** `check` runs no servers, and takes no rivals. */
    isCheckable: next.running.length + next.programs.length > 0 && known.rivals.length === 0
  }
}

function noteLackingHooks({ upgrade, recipe }: NextClasses['servers'][number]): string[] {
  const lacking = 'unit' in recipe ? findLackingHooks(recipe) : undefined
  if (lacking === undefined) return []
  return [`${describeLack(upgrade.to, lacking)}; upgrade.ts has them as comments, for you to review and uncomment`]
}
