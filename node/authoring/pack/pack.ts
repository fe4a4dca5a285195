/**
 * Packs an upgrade: builds its modules, checks them against the earlier versions, and writes the signed upgrade file. Packing is
 * refused if the parents do not form a chain that ends at the previous version, or if existing callers would break. Likely
 * mistakes only produce warnings. The file is written last, so a refused upgrade leaves no file.
 */

import { dirname } from 'node:path'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { mapModules } from '../../../src/schedule/custom-condition.ts'
import { type Placement, placementFor, placementOf, withPlacement } from '../../../src/schedule/placement.ts'
import { withWaveGuard } from '../../../src/schedule/wave-guards.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { type Envelope, parseEntry, signEntry } from '../../../src/trust/signed-metadata.ts'
import { withSharedCode } from '../../../src/upgrade/application/shared-code.ts'
import {
  type CallExamples,
  type ClassDefinition,
  isRoute,
  methodIn,
  type UpgradeDefinition
} from '../../../src/upgrade/define.ts'
import type { BundleTable, ClassUpgrade, Interface, Manifest, Simulation } from '../../../src/upgrade/manifest.ts'
import { pieceTable, streamPieceTable } from '../../../src/upgrade/piece-table.ts'
import { checkReplacement } from '../../../src/upgrade/replacement.ts'
import { checkSchedules } from '../../../src/upgrade/schedule-checks.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { asCalled, hasFormMethods, withoutFormMethods } from '../../../src/versions/form-methods.ts'
import { withUnfinishedFile } from '../../base/files/temporary-directories.ts'
import { carriersOf } from '../../library/forms/requests.ts'
import { createArchive, type FileOnDisk, measureArchive, streamArchive } from '../../peer/bundles/archive.ts'
import { ROLLBACK_MANIFEST, THIS_UPGRADE } from '../../peer/bundles/rollback.ts'
import { writeUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { checkClass, checkMethodNames, forwardingWarnings, interceptionWarnings } from './checks/interfaces.ts'
import { newPermissions, warnAboutOpenMethods } from './checks/new-permissions.ts'
import { addDescriptions } from './description-file.ts'
import { keepWritableRoots } from './earlier-releases.ts'
import { type Declared, findUpgrade, locateStandIn, readDefinition } from './modules/author-modules.ts'
import { type BuiltFile, bundledPath, describeOwnFile, largestFirst } from './modules/build.ts'
import { type BuiltUpgrade, buildUpgrade } from './modules/built-upgrade.ts'
import { warnAboutDetour } from './modules/same-release.ts'
import { buildAncestry, buildLog, readParents, toLogEntry } from './parent-files.ts'
import { adviseServer, checkServerUpgrade } from './programs/server-checks.ts'
import { addRehearsalSettings } from './rehearsal-settings.ts'
import { type ClassInForce, classesInForce } from './rollback/former-code.ts'
import { findUndoing } from './rollback/restored-class.ts'
import type { CorrectedVersions } from './rollback/rollback-plan.ts'
import { addRoutingFile } from './routing-file.ts'

export { findUpgrade, readDefinition } from './modules/author-modules.ts'

export interface PackOptions {
  /** The path of `upgrade.ts`, or of its directory. */
  source: string
  /** The definition, if it does not come from `source`, with the directory of its modules and further files for the bundle. */
  given?: {
    definition: UpgradeDefinition
    directory: string
    files: ReadonlyMap<string, Uint8Array>
    /** The sources of the definition's generated modules. @default none */
    texts?: Readonly<Record<string, string>>
    /** Further files for the bundle, which are never held in memory. @default none */
    onDisk?: ReadonlyMap<string, FileOnDisk>
    /** The hashes of the earlier entries whose bundles hold files of this upgrade. @default none */
    sharedEntries?: readonly string[]
  }
  /** If the upgrade is the correction of an application or its rollback, the versions that it corrects. @default none */
  corrected?: CorrectedVersions | undefined
  /** The hash that identifies the fleet. */
  fleet: string
  /**
   * The earlier entries in ascending order, ending with the parent. The parent alone is enough if it contains every class that
   * this upgrade changes. An upgrade that replaces other upgrades needs all entries from version 1.
   */
  parents: readonly Envelope<Manifest>[]
  /** Whether `parents` lacks the settled releases that an abridged status leaves out. @default false */
  hasGaps?: boolean
  /** Entries on other branches of a fork, which this upgrade replaces. @default none */
  rivals?: readonly Envelope<Manifest>[]
  /** The deadline for injecting the upgrade into the fleet for the first time, in Unix milliseconds. */
  expiresMs: number
  /** The upgrade file to write. */
  out: string
  /** The record of a successful check. @default none */
  checked?: Manifest['checked']
  /** The keys that sign the upgrade. @default none */
  signers?: readonly Signer[]
  /**
   * Returns additional files for the bundle, such as the rollback. The function receives the upgrade as it would be packed
   * without those files. With `readsDraft`, it can call `writeTo` to save that upgrade as an unsigned file.
   * @default none
   */
  beside?: (
    upgrade: Envelope<Manifest>,
    built: BuiltUpgrade,
    writeTo: (path: string) => Promise<void>
  ) => Promise<ReadonlyMap<string, Uint8Array>>
  /** Whether `beside` needs the bundle of the upgrade that it receives. Otherwise that bundle is empty. @default false */
  readsDraft?: boolean
  /** The parents' upgrade files. Classes with a form take the previous version's code from these files. @default none */
  files?: readonly string[]
  /** The newest version that the fleet has retired. Its callers no longer have to be served. @default none */
  retired?: number | undefined
  /**
   * Whether this is a derived rollback. Its `ways` are correct by construction, so it can be packed without the whole upgrade
   * log. No file is written for it, because its caller takes the bundle from `verify`.
   * @default false
   */
  isDerived?: boolean
  /** Whether this is the rollback of the last parent, derived or hand-written. @default false */
  isRollback?: boolean
  /** Whether peers rehearse the upgrade before they commit to it, unless the author has chosen otherwise. @default false */
  isRehearsed?: boolean
  /** Tests the finished upgrade before its file is written, and throws to refuse it. It excludes `onDisk`. @default none */
  verify?: (finished: FinishedUpgrade) => Promise<void>
}

export interface FinishedUpgrade {
  upgrade: Envelope<Manifest>
  bundle: Uint8Array
  /** The methods whose behaviour is meant to change, keyed by the class's name in the new version. */
  changes: Record<string, readonly string[]>
  examples: Record<string, CallExamples>
  /** The absolute path of the source of the stand-in. */
  standIn?: string | undefined
}

export interface Packed {
  path: string
  hash: string
  manifest: Manifest
  /** Descriptions of likely mistakes. */
  warnings: string[]
  /** For each class that has them, a sentence on the versions whose clients do not reach the new code. */
  oldClients: readonly string[]
  /** The files in the bundle, largest first. */
  contents: BuiltFile[]
  /** Why the upgrade was packed without a rollback. It is set only if the author can fix the cause. */
  lack?: string | undefined
}

/** Describes the classes that call the class `name` but are not changed by the upgrade. */
function listUnchangedCallers(
  name: string,
  definitions: readonly ClassDefinition[],
  before: Map<string, ClassInForce>
): string[] {
  const named = new Set(definitions.map(({ from }) => from))
  return [...before].flatMap(([caller, { upgrade }]) => {
    const { calls } = upgrade.interface
    return calls[name] === undefined || named.has(caller) ? [] : [`class ${caller}, written for ${name} ${calls[name]}`]
  })
}

function classBefore(name: string, classes: Map<string, ClassInForce>): ClassInForce {
  const found = classes.get(name)
  if (found !== undefined) return found
  const known = [...classes.keys()].join(', ') || 'none'
  throw new Refusal(
    'UnknownClass',
    `class ${name} is not in any of the earlier upgrades that were given (their classes are: ${known})`,
    {
      fix: 'correct the name, or use --parent to pass the upgrade file that contains the class. If the class is new, write "new: true"'
    }
  )
}

function checkParents(version: number, { fleet, parents, hasGaps = false }: PackOptions): string {
  const parent = parents.at(-1)
  const wanted = version - 1
  if (wanted === 0 && parent === undefined) return fleet
  const found = parent === undefined ? 'no parent was given' : `the given parent is version ${parent.content.version}`
  if (parent?.content.version !== wanted) {
    throw new Refusal('StaleParent', `version ${version} must follow version ${wanted}, but ${found}`, {
      fix: wanted === 0 ? 'omit --parent' : `pass the upgrade file of version ${wanted} as --parent`
    })
  }
  const foreign = parents.find((one) => one.content.fleet !== fleet)
  if (foreign !== undefined) {
    throw new Refusal(
      'WrongFleet',
      `the upgrade file of version ${foreign.content.version} belongs to fleet ${foreign.content.fleet.slice(0, 16)}…, not to ${fleet.slice(0, 16)}…`,
      { fix: 'pass the upgrade file that was packed for this root.json' }
    )
  }
  for (const [at, one] of parents.entries()) {
    const before = parents[at - 1]
    if (before === undefined) continue
    const followsGap = hasGaps && one.content.version > before.content.version + 1
    if (!followsGap && one.content.parent !== before.hash) {
      throw new Refusal(
        'StaleParent',
        `the parents do not form a chain: version ${one.content.version} was packed with a different parent from the file given for version ${before.content.version}`,
        { fix: 'pass the same upgrade files that were used to pack each version' }
      )
    }
  }
  return parent.hash
}

const isVersionNumber = (name: string): boolean => /^\d{1,7}$/.test(name)

/** Completes the hash of a replaced entry. Peers may still run an abandoned branch, but only the fork's resolution has its file. */
const findAbandoned = (name: string, earlier: readonly Envelope<Manifest>[]): string | undefined =>
  isVersionNumber(name)
    ? undefined
    : earlier.flatMap(({ content }) => content.replaces ?? []).find((hash) => hash.startsWith(name))

/** Finds an earlier upgrade by its version number or by a prefix of its hash. */
function entryNamed(name: string, earlier: readonly Envelope<Manifest>[]): Envelope<Manifest> {
  const isVersion = isVersionNumber(name)
  const found = earlier.filter((one) => (isVersion ? String(one.content.version) === name : one.hash.startsWith(name)))
  if (found.length === 1) return found[0]!
  const given = earlier.map((one) => `${one.content.version} (${one.hash.slice(0, 12)})`).join(', ') || 'none'
  const text = `upgrade.ts refers to the earlier upgrade ${name}`
  if (found.length > 0)
    throw new Refusal('UnknownClass', `${text}, which exists on two branches of a fork (${given})`, {
      fix: 'use its hash instead'
    })
  throw new Refusal('UnknownClass', `${text}, which is not among the given upgrades (${given})`, {
    fix: 'pass its file as --parent, or as --rival if it is on another branch of a fork'
  })
}

/**
 * Finds the rollback of version `again`.
 * @throws Refusal if that version was not rolled back. Such a version may still be running, so its callers cannot be redirected
 * to another version.
 */
function findRollback(again: number, earlier: readonly Envelope<Manifest>[]): Manifest {
  const rollback = findUndoing(entryNamed(String(again), earlier), earlier)
  if (rollback !== undefined) return rollback.content
  throw new Refusal('Malformed', `"again: ${again}" in upgrade.ts: version ${again} was not rolled back`, {
    fix: 'remove "again", or pass the upgrade file of the rollback as --parent'
  })
}

/** Runs the validation that peers apply to an upgrade that replaces other upgrades (SPEC R2). */
function checkReplaced(
  upgrade: Envelope<Manifest>,
  options: PackOptions,
  earlier: readonly Envelope<Manifest>[]
): void {
  const { content } = upgrade
  if (content.replaces !== undefined && options.parents[0]?.content.version !== 1) {
    if (options.isDerived === true) return
    throw new Refusal(
      'StaleParent',
      `version ${content.version} replaces other versions, and checking that requires all earlier versions`,
      {
        fix: 'pass their upgrade files as --parent, starting with version 1'
      }
    )
  }
  if (content.replaces === undefined && content.classes.every((one) => one.ways === undefined)) return
  if (options.hasGaps === true) checkReplacement(toLogEntry(upgrade), buildAncestry(options.parents))
  else buildLog(options.fleet, earlier).check(toLogEntry(upgrade))
}

/**
 * Returns an object's interface as it appears in the manifest. The methods that `pack` generates for derived simulation objects
 * are listed only if such a simulation object calls them. Otherwise, earlier releases would reject a hand-written simulation
 * object for lacking methods that its author has never seen.
 */
function listed(own: Interface, former: Interface | undefined, past: ClassUpgrade['past']): Interface {
  const called = asCalled(own)
  const isCalled =
    (former !== undefined && hasFormMethods(former.methods)) ||
    (past !== null && past !== 'subtype' && hasFormMethods(past.interface.methods))
  return isCalled || carriersOf(called.methods) === undefined ? own : called
}

/** A service file names its hosts in every release, so an application inherits nothing. */
function choosePlacement(
  { hosts, application }: ClassDefinition,
  former: ClassUpgrade | undefined
): Placement | undefined {
  if (hosts === 'each') return undefined
  if (hosts !== undefined) return placementFor(hosts.label)
  return application === undefined ? placementOf(former?.schedule) : undefined
}

export function classUpgrade(
  definition: ClassDefinition,
  declared: Declared,
  before: ReadonlyMap<string, ClassInForce>,
  earlier: readonly Envelope<Manifest>[]
): ClassUpgrade {
  const simulation = (module: string | null): Simulation | null => {
    if (module === null) return null
    const { statics: _, ...found } = declared.get(module)!
    // The object's module can also be used as a simulation object, in which case it offers only the methods that the author
    // wrote.
    const own = module === definition.object ? withoutFormMethods(found.interface.methods) : found.interface.methods
    return { module: bundledPath(module), ...found, interface: { ...found.interface, methods: own } }
  }
  const { from, to, object, transform, future, past, schedule, simulate, needs, access } = definition
  const served = past === 'subtype' ? past : simulation(past)
  const former = from === null ? undefined : before.get(from)?.upgrade
  const guarded = withWaveGuard(schedule, from === null ? [to] : [to, from])
  const ways = definition.ways.map((way) => ({
    entry: findAbandoned(way.from, earlier) ?? entryNamed(way.from, earlier).hash,
    transform: way.transform === null ? null : bundledPath(way.transform)
  }))
  return {
    from,
    to,
    object: bundledPath(object),
    interface: listed(declared.get(object)!.interface, former?.interface, served),
    transform: transform === null ? null : bundledPath(transform),
    future: simulation(future),
    past: served,
    schedule: mapModules(withPlacement(guarded, choosePlacement(definition, former)), bundledPath),
    ...(simulate === null ? {} : { simulate: mapModules(simulate, bundledPath) }),
    ...(needs === null ? {} : { needs }),
    ...(access === null ? {} : { access }),
    ...(ways.length > 0 ? { ways } : {})
  }
}

/** @throws Refusal if `static invariants` names something that the check cannot ask */
function checkInvariantNames({ to }: ClassDefinition, names: readonly string[], { methods }: Interface): void {
  const wrong = names.find((name) => methods[name]?.kind !== 'observer')
  if (wrong === undefined) return
  throw new Refusal(
    'Malformed',
    `class ${to}: "static invariants" lists ${wrong}, but the class has no such observer`,
    {
      fix: `correct the name, or declare it as an observer in "static methods"${didYouMean(
        wrong,
        Object.keys(methods).filter((one) => one !== wrong)
      )}`
    }
  )
}

/**
 * Checks the interfaces of one class upgrade, and returns descriptions of likely mistakes.
 * @throws Refusal if existing callers would break
 */
function checkInterfaces(
  one: ClassDefinition,
  upgrade: ClassUpgrade,
  version: number,
  { classes, declared }: BuiltUpgrade,
  inForce: Map<string, ClassInForce>
): string[] {
  const { interface: object, future, past } = upgrade
  const callers = one.from === null ? [] : listUnchangedCallers(one.from, classes, inForce)
  const former = one.from === null ? null : inForce.get(one.from)!.upgrade
  const ofServer = checkServerUpgrade(one, upgrade, former)
  if (ofServer !== undefined) return ofServer
  const faults = checkClass(one, version, { before: former, object, future, past, callers })
  // The ordinary release of an application has no clients of its own, so it does not lack a future adapter.
  if (one.application !== undefined && past === 'subtype') faults.length = 0
  if (one.application === undefined) faults.push(...adviseServer(upgrade))
  // These are only warnings, because classes written for earlier releases may use these names for their own purposes.
  const { metricsFault, invariants = [] } = declared.get(one.object)!.statics
  if (invariants === 'invalid')
    faults.push(`${one.object}: "static invariants" is ignored, because it is not a list of names`)
  else checkInvariantNames(one, invariants, object)
  if (metricsFault !== undefined)
    faults.push(`${one.object}: "context.metrics" will not record anything: ${metricsFault}`)
  if (former === null) return faults
  const adapterWarnings = (which: string, module: string | null, delegate: Interface) =>
    module === null || module === 'subtype' || hasFormMethods(declared.get(module)!.interface.methods)
      ? []
      : [
          ...interceptionWarnings(`${module} (the ${which} adapter)`, declared.get(module)!.statics, delegate),
          ...forwardingWarnings(`${module} (the ${which} adapter)`, declared.get(module)!, delegate)
        ]
  return [
    ...faults,
    ...adapterWarnings('future', one.future, former.interface),
    ...adapterWarnings('past', one.past, object),
    ...newPermissions(former, upgrade).map((text) => `${one.to}: this version allows more: ${text}`)
  ]
}

/** Returns warnings. @throws Refusal if a method has a reserved name */
function checkMethods(upgrade: ClassUpgrade, inForce: Map<string, ClassInForce>, { parents }: PackOptions): string[] {
  const { from, to, past } = upgrade
  checkMethodNames(to, upgrade.interface)
  if (upgrade.future !== null) checkMethodNames(`the future adapter of ${to}`, upgrade.future.interface)
  if (from === null) return []
  if (past !== null && past !== 'subtype')
    checkMethodNames(`the past adapter of ${to}`, past.interface, inForce.get(from)!.upgrade.interface)
  return warnAboutOpenMethods(
    upgrade,
    parents.map(({ content }) => content)
  )
}

/** Returns what the check needs from `upgrade.ts`. @throws Refusal if it names a method that no version of the class has */
function readCheckFields(
  definitions: readonly ClassDefinition[],
  upgrades: readonly ClassUpgrade[],
  parents: readonly Envelope<Manifest>[]
): Pick<FinishedUpgrade, 'changes' | 'examples'> {
  for (const [at, { to, changes = [], examples = {} }] of definitions.entries()) {
    const versions = [upgrades[at]!]
    for (const { content } of parents.toReversed())
      versions.push(...content.classes.filter((one) => one.to === versions.at(-1)!.from))
    const methods = versions.flatMap((one) => Object.keys(asCalled(one.interface).methods))
    const unknown = [...changes, ...Object.keys(examples)].find(
      (name) => !isRoute(name) && !methods.includes(changes.includes(name) ? methodIn(name) : name)
    )
    if (unknown !== undefined)
      throw new Refusal(
        'Malformed',
        `class ${to}: "${changes.includes(unknown) ? 'changes' : 'examples'}" lists ${unknown}, but no version of the class has such a method`,
        {
          fix: `correct the name${didYouMean(unknown, methods)}`
        }
      )
  }
  return {
    changes: Object.fromEntries(
      definitions.map(({ to, changes = [] }) => [to, changes.filter((one) => !isRoute(one) && methodIn(one) === one)])
    ),
    examples: Object.fromEntries(definitions.map(({ to, examples = {} }) => [to, examples]))
  }
}

/**
 * Builds and validates an upgrade from its sources, signs it, and writes the upgrade file.
 * @throws Refusal that names the faulty file and the fix
 */
export async function pack(options: PackOptions): Promise<Packed> {
  const { definition, directory, files, texts } = options.given ?? (await readSource(options.source))
  const located = { ...definition, standIn: locateStandIn(definition, directory) }
  return await packBuilt(options, located, async (before) => {
    const built = await buildUpgrade(definition, directory, before, options.files, options.retired, texts)
    for (const [path, contents] of files) built.modules.set(path, contents)
    return built
  })
}

async function readSource(source: string): Promise<NonNullable<PackOptions['given']>> {
  const upgrade = await findUpgrade(source)
  return { definition: await readDefinition(upgrade), directory: dirname(upgrade), files: new Map() }
}

/**
 * Returns the options for packing an unsigned upgrade that is used only on this machine. Without earlier versions the fleet is
 * unknown, so a placeholder is used.
 * @param files the upgrade files of earlier versions
 */
export async function draftOptions(source: string, files: readonly string[], out: string): Promise<PackOptions> {
  const parents = await readParents(files)
  return { source, fleet: parents[0]?.content.fleet ?? THIS_UPGRADE, parents, files, expiresMs: 0, out }
}

interface Bundle {
  table: BundleTable
  /** It is undefined if some of the files are on disk. */
  bytes?: Uint8Array
  read(): Iterable<Uint8Array> | AsyncIterable<Uint8Array>
}

/** @param earlier the table of a bundle whose pieces the peers already have */
async function createBundle(
  files: ReadonlyMap<string, Uint8Array>,
  onDisk: ReadonlyMap<string, FileOnDisk> | undefined,
  earlier: BundleTable | undefined
): Promise<Bundle> {
  if (onDisk === undefined) {
    const bytes = await createArchive(files)
    return { table: pieceTable(bytes, earlier), bytes, read: () => [bytes] }
  }
  const all = new Map<string, Uint8Array | FileOnDisk>([...files, ...onDisk])
  const read = () => streamArchive(all)
  return { table: await streamPieceTable(read, measureArchive(all), earlier), read }
}

const writeWith = (path: string, entry: Uint8Array, { read, table }: Bundle): Promise<void> =>
  writeUpgradeFile(path, entry, read(), table.length)

/** Makes the peers store the earlier bundles that an upgrade's rollback refers to. @param beside the files of that rollback */
function withRollbackCode(upgrades: readonly ClassUpgrade[], beside: ReadonlyMap<string, Uint8Array>): ClassUpgrade[] {
  const stored = beside.get(ROLLBACK_MANIFEST)
  const { classes = [] }: Partial<Manifest> = stored === undefined ? {} : JSON.parse(new TextDecoder().decode(stored))
  return upgrades.map((one) => {
    const rollback = classes.find(({ from }) => from === one.to)
    return rollback === undefined ? one : withSharedCode(one, { rollback: decodeVersion(rollback).sharedCode.files })
  })
}

/** Returns the versions that a rollback restores, by class name. */
const listRestored = ({ parents, corrected }: PackOptions): Map<string, ClassInForce> =>
  corrected === undefined
    ? classesInForce(parents.slice(0, -1))
    : new Map([[corrected.good.upgrade.to, corrected.good]])

/** Like `pack`, but the caller supplies the definition and the build step. @param build receives the classes that the upgrade replaces */
export async function packBuilt(
  options: PackOptions,
  { version, description, replaces, again, standIn, classes: defined }: UpgradeDefinition,
  build: (before: ReadonlyMap<string, ClassInForce>) => Promise<BuiltUpgrade>
): Promise<Packed> {
  const earlier = [...options.parents, ...(options.rivals ?? [])]
  const parent = checkParents(version, options)
  const rollback = again === undefined ? undefined : findRollback(again, earlier)
  const inForce = classesInForce(options.parents)
  const before = new Map(
    defined.flatMap(({ from }) => (from === null ? [] : [[from, classBefore(from, inForce)] as const]))
  )
  const built = await build(before)
  if (options.isRollback === true) await keepWritableRoots(built, listRestored(options), options.files ?? [])
  const { modules, files: contents, classes, declared } = built
  const { onDisk, sharedEntries = [] } = options.given ?? {}
  for (const [path, { length }] of onDisk ?? [])
    contents.unshift({ path, bytes: length, sources: length, packages: {} })
  const upgrades = classes.map((one) =>
    withSharedCode(classUpgrade(one, declared, before, earlier), { files: sharedEntries })
  )
  const detours = upgrades.flatMap((one) => {
    const restored = rollback?.classes.find(({ to }) => to === one.from)
    return warnAboutDetour(one, { version, again }, restored) ?? []
  })
  const warnings = classes.flatMap((one, at) => checkInterfaces(one, upgrades[at]!, version, built, inForce))
  // A rollback has to restore its version as it was.
  if (options.isRollback !== true) warnings.push(...upgrades.flatMap((one) => checkMethods(one, inForce, options)))
  if (options.isRollback !== true) addRehearsalSettings(built, upgrades, options.isRehearsed === true)
  const restored = options.isDerived === true ? listRestored(options) : new Map<string, ClassInForce>()
  await addRoutingFile(built, upgrades, restored, options.files ?? [])
  await addDescriptions(built, upgrades, restored, options.files ?? [])
  // A derived rollback has the code of the version that it restores.
  const formerTable = (restored.get(upgrades[0]!.to) ?? [...before.values()][0])?.entry.content.bundle
  // Hashing a large bundle takes long, and a derived rollback needs no more than some hash for the upgrade that it replaces.
  const isPlaceholder = options.beside !== undefined && options.readsDraft !== true
  let bundle = await (isPlaceholder
    ? createBundle(new Map(), undefined, undefined)
    : createBundle(modules, onDisk, formerTable))
  let manifest: Manifest = {
    format: 1,
    fleet: options.fleet,
    version,
    parent,
    description,
    ...(replaces.length > 0 ? { replaces: replaces.map((name) => entryNamed(name, earlier).hash) } : {}),
    classes: upgrades,
    ...(options.checked === undefined ? {} : { checked: options.checked }),
    bundle: bundle.table
  }
  checkSchedules(
    manifest,
    options.parents.map((one) => one.content)
  )
  if (options.beside !== undefined) {
    const unsigned = signEntry(manifest, options.expiresMs, [])
    const own = bundle
    const files = await options.beside(parseEntry(unsigned), built, (path) => writeWith(path, unsigned, own))
    contents.push(...[...files].map(describeOwnFile))
    contents.sort(largestFirst)
    bundle = await createBundle(new Map([...modules, ...files]), onDisk, formerTable)
    manifest = { ...manifest, classes: withRollbackCode(upgrades, files), bundle: bundle.table }
  }
  const entry = signEntry(manifest, options.expiresMs, options.signers ?? [])
  const upgrade = parseEntry(entry)
  checkReplaced(upgrade, options, earlier)
  await options.verify?.({
    upgrade,
    bundle: bundle.bytes!,
    standIn,
    ...readCheckFields(defined, upgrades, options.parents)
  })
  const { out } = options
  if (options.isDerived !== true) await withUnfinishedFile(`${out}.partial`, () => writeWith(out, entry, bundle))
  const { hash } = upgrade
  const untried = [...built.untried].flatMap(([name, notes]) =>
    options.checked?.classes.includes(name) === true ? [] : notes
  )
  const all = [...warnings, ...detours, ...built.warnings, ...untried]
  return { path: out, hash, manifest, warnings: all, oldClients: built.oldClients ?? [], contents }
}
