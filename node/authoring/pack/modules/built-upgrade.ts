/** Builds the modules of an upgrade, including the modules that are derived from the forms of its classes (SPEC U9). */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ClassDefinition, UpgradeDefinition } from '../../../../src/upgrade/define.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { listOwnMethods } from '../../../../src/versions/form-methods.ts'
import { typesFile } from '../../../base/types/types-file.ts'
import { hasBundle } from '../../../peer/bundles/upgrade-file.ts'
import { type BundledTypes, bundledTypes } from '../../types/bundled-types.ts'
import {
  checkOlderVersions,
  findRelatedVersions,
  inspectClass,
  NO_VERSIONS,
  readLineage,
  readSameAs,
  type SameAs
} from '../checks/earlier-versions.ts'
import { listRepeatedReads } from '../checks/repeated-reads.ts'
import { checkKeys } from '../checks/secrets.ts'
import { parseSignatures, readSignatures } from '../checks/signatures.ts'
import { readParents } from '../parent-files.ts'
import {
  type BundledFiles,
  type ClassInForce,
  changesOnlyCode,
  collectModuleFiles,
  formerCode
} from '../rollback/former-code.ts'
import { redirectCalls } from '../rollback/restored-class.ts'
import { type Declared, isModule, modulesOf, PACKAGE_JSON, readDeclarations } from './author-modules.ts'
import { type Built, buildFiles, bundledPath, describeOwnFile, largestFirst } from './build.ts'
import {
  copyModule,
  type Derived,
  derive,
  hasNewForm,
  linkedObjectText,
  linkedSimulationText,
  linkedSubtypeText,
  linkedTransformText,
  withExactValues
} from './derived.ts'
import {
  type ClassChange,
  describeOldClients,
  findObstacle,
  forwardingText,
  listOlderVersions,
  listServedByOldClass,
  runsReplicatedClass,
  type ServedVersion
} from './old-clients.ts'
import { addFormKeys } from './replicated-forms.ts'
import { isService, releasesOf, sharedServiceText, sharedSimulationText } from './same-release.ts'

export interface BuiltUpgrade extends Built {
  /** The class definitions, updated to name the derived modules. */
  classes: readonly ClassDefinition[]
  declared: Declared
  /** The previous code of each class that has a new form, by the old name of the class. */
  former: ReadonlyMap<string, BundledFiles>
  /** The new names of the classes that have a hand-written transform function. */
  convertedByHand: ReadonlySet<string>
  /** Those classes, and the classes that have such a function only for a replaced version. */
  migratedByHand: ReadonlySet<string>
  /**
   * The older versions that must be retired before this upgrade, because their derived simulation objects cannot run on top of
   * the new version. The key is the class's new name.
   */
  stranded: ReadonlyMap<string, readonly number[]>
  /** The rolled-back version that this version reintroduces. */
  again?: number | undefined
  /** Notes on forms that could not be tested because they have no example values, keyed by the class's new name. */
  untried: ReadonlyMap<string, readonly string[]>
  /** The built transform function that the author wrote for the rollback, by the new name of the class. */
  undo: ReadonlyMap<string, BuiltTransform>
  /** For each class that has them, a sentence on the versions whose clients do not reach the new code. @default none */
  oldClients?: readonly string[]
  /** The reads that a rehearsal repeats at the new version, by the new name of the class. @default none */
  repeatedReads?: ReadonlyMap<string, Record<string, string[]>>
}

export interface BuiltTransform {
  /** The path of the module in the bundle. */
  module: string
  files: BundledFiles
}

const hasMigration = ({ transform, ways }: ClassDefinition): boolean =>
  transform !== null || ways.some((way) => way.transform !== null)

/** The classes that the upgrade replaces, by their old names. */
export type ClassesBefore = ReadonlyMap<string, ClassInForce>

/**
 * Builds all modules of an upgrade.
 * @param files the upgrade files of earlier versions
 * @param retired the newest retired version. It and all older versions are no longer served.
 * @param generated the sources of modules that the caller has generated
 */
export async function buildUpgrade(
  definition: UpgradeDefinition,
  directory: string,
  before: ClassesBefore,
  files: readonly string[] = [],
  retired = 0,
  generated: Readonly<Record<string, string>> = {}
): Promise<BuiltUpgrade> {
  const { classes } = definition
  const earlier = await earlierVersions(definition, before, files, retired)
  const texts = { ...linkedTexts(definition, before, earlier), ...generated }
  const formNotes = await addFormKeys(texts, definition, directory, before, files)
  const modules = modulesOf(classes)
  const beside = new Set(classes.flatMap(({ application, object }) => (application === undefined ? [] : [object])))
  const built = await buildFiles(directory, modules, 'copied', programsIn(definition, modules), { texts, beside })
  built.warnings.push(...formNotes)
  // Without this file, a package.json in some parent directory would decide whether the modules are ES modules.
  built.modules.set('package.json', PACKAGE_JSON)
  const declared = await readDeclarations(classes, built)
  const isProgram = (module: string): boolean => definition.programs[module] !== undefined
  const types = bundledTypes(directory, classes, (one) => (isProgram(one) ? undefined : declared.get(one)?.interface))
  addTypes(built, types)
  const former = new Map<string, BundledFiles>()
  const derived: Derived[] = []
  const stranded = new Map<string, number[]>()
  const obstacles = new Map<string, string | undefined>()
  for (const one of classes) {
    const { lineage, again } = earlier.get(one.to) ?? {}
    if (lineage === undefined) continue
    const found = await derivedFor(one, { built, declared, types }, { lineage, again: again! }, files)
    const object = declared.get(one.object)!.statics
    const past = declared.get(one.past ?? '')?.statics
    const hasNewForm = found.former !== undefined
    const older = await checkOlderVersions({
      definition: one,
      object,
      past,
      hasNewForm,
      lineage,
      paths: files,
      retired
    })
    stranded.set(one.to, older.stranded)
    built.warnings.push(...older.notes)
    obstacles.set(one.to, found.obstacle)
    if (found.former !== undefined) former.set(one.from!, found.former)
    if (found.derived !== undefined) derived.push(found.derived)
  }
  const untried = new Map(derived.map((one) => [one.definition.to, one.untried]))
  const keys = new Map(built.keys)
  const undo = await buildUndo(definition, directory, keys)
  const named = Object.values(definition.programs).flatMap((program) => program.files)
  built.warnings.push(...checkKeys(keys, definition.sharedKeys ?? [], named))
  // The transform function of an application is generated.
  const written = classes.filter(({ application }) => application === undefined)
  const convertedByHand = new Set(written.flatMap(({ to, transform }) => (transform === null ? [] : [to])))
  const found = {
    ...built,
    classes,
    declared,
    former,
    untried,
    undo,
    convertedByHand,
    migratedByHand: new Set(written.filter(hasMigration).map(({ to }) => to)),
    stranded,
    again: definition.again
  }
  const whole = derived.length === 0 ? found : await withDerived(directory, found, derived)
  const oldClients = await listOldClients(whole, earlier, obstacles, { files, retired })
  return { ...whole, oldClients, repeatedReads: await mapRepeatedReads(whole, earlier, types, { files, retired }) }
}

async function mapRepeatedReads(
  { classes, declared }: BuiltUpgrade,
  earlier: Earlier,
  types: BundledTypes,
  history: { files: readonly string[]; retired: number }
): Promise<Map<string, Record<string, string[]>>> {
  const repeated = new Map<string, Record<string, string[]>>()
  for (const one of classes) {
    const { to, object } = one
    const lineage = earlier.get(to)?.lineage
    if (lineage === undefined) continue
    const versions = await listServedByOldClass(listServed(one, declared, lineage, history), history.retired)
    if (versions.length === 0) continue
    const signatures = parseSignatures(types.files.get(typesFile(to)), to)
    const next = { interface: declared.get(object)!.interface, signatures }
    repeated.set(to, await listRepeatedReads(next, versions, lineage, history.files))
  }
  return repeated
}

/** Lists the older versions of a class with their past adapters, newest first. */
function listServed(
  { object, past }: ClassDefinition,
  declared: Declared,
  lineage: readonly ClassInForce[],
  { files, retired }: { files: readonly string[]; retired: number }
): ServedVersion[] {
  if (past === null) return []
  const adapter = declared.get(past)
  const previous: ServedVersion = {
    version: lineage[0]!.entry.content.version,
    past: adapter === undefined ? 'subtype' : { module: past, interface: adapter.interface },
    delegate: declared.get(object)!.interface,
    readStatics: async () => adapter!.statics,
    readSameAs: async () => declared.get(object)!.statics.sameAs ?? []
  }
  return [previous, ...listOlderVersions(lineage, files, retired)]
}

/** @param obstacles for each class, why the clients of its previous version cannot run the new code */
async function listOldClients(
  { classes, declared }: BuiltUpgrade,
  earlier: Earlier,
  obstacles: ReadonlyMap<string, string | undefined>,
  { files, retired }: { files: readonly string[]; retired: number }
): Promise<string[]> {
  const sentences: string[] = []
  for (const one of classes) {
    const { to } = one
    const lineage = earlier.get(to)?.lineage
    if (lineage === undefined) continue
    const older = listServed(one, declared, lineage, { files, retired })
    const sentence = await describeOldClients(to, older, { retired, obstacle: obstacles.get(to) })
    if (sentence !== undefined) sentences.push(sentence)
  }
  return sentences
}

/**
 * The earlier versions of each class, newest first, and the versions that the class reintroduces with `again`. The key is the
 * new name of the class.
 */
type Earlier = ReadonlyMap<string, EarlierVersions>

interface EarlierVersions {
  lineage: readonly ClassInForce[]
  again: readonly number[]
  /**
   * The versions that the previous class restores or corrects. Their callers must keep reaching its successor. An adapter that is
   * derived from a form contains the previous class, which names them, so they are read only for other adapters.
   */
  inherited: SameAs
}

async function earlierVersions(
  { classes, programs, again }: UpgradeDefinition,
  before: ClassesBefore,
  files: readonly string[],
  retired: number
): Promise<Earlier> {
  const earlier = new Map<string, EarlierVersions>()
  for (const { from, to, object, past } of classes) {
    if (from === null || programs[object] !== undefined) continue
    const lineage = await readLineage(before.get(from)!, files)
    const isWritten = past !== null && past !== 'form' && !isService(lineage[0]!.upgrade.interface)
    earlier.set(to, {
      lineage,
      again: again === undefined ? [] : await findRelatedVersions(again, lineage, files),
      inherited: isWritten ? await readSameAs(lineage, files, retired) : NO_VERSIONS
    })
  }
  return earlier
}

function addTypes({ modules, files, warnings }: Built, types: BundledTypes): void {
  for (const [path, contents] of types.files) {
    // Do not overwrite a file of the same name that the author's code reads.
    if (modules.has(path)) continue
    modules.set(path, contents)
    files.push(describeOwnFile([path, contents]))
  }
  warnings.push(...types.notes)
}

const programsIn = ({ programs }: UpgradeDefinition, modules: readonly string[]): UpgradeDefinition['programs'] =>
  Object.fromEntries(Object.entries(programs).filter(([module]) => modules.includes(module)))

/**
 * Builds the transform functions for the rollback, which are not part of the upgrade itself.
 * @param keys receives the private keys that are found in their sources
 */
async function buildUndo(
  definition: UpgradeDefinition,
  directory: string,
  keys: Map<string, string>
): Promise<BuiltUpgrade['undo']> {
  const undo = new Map<string, BuiltTransform>()
  for (const one of definition.classes) {
    const module = findUndoModule(one, directory)
    if (module === null) continue
    const built = await buildFiles(directory, [module], 'copied', programsIn(definition, [module]))
    for (const [path, what] of built.keys) keys.set(path, what)
    undo.set(one.to, { module: bundledPath(module), files: built.modules })
  }
  return undo
}

/** Returns the module that converts the state of a class back, or null if the author has not written one. */
function findUndoModule({ from, undo, application }: ClassDefinition, directory: string): string | null {
  if (undo !== undefined || from === null || application !== undefined) return undo ?? null
  return ['./undo/transform.ts', './undo/transform.js'].find((path) => existsSync(join(directory, path))) ?? null
}

/**
 * Generates the wrappers around the author's modules. The wrapper of a class adds the methods that the next version's derived
 * simulation objects will call. Programs do not get these methods, because they keep their state elsewhere. The past simulation
 * objects of HTTP services are wrapped so that they can recognize later versions with the same code.
 */
function linkedTexts(
  { classes, programs }: UpgradeDefinition,
  before: ClassesBefore,
  earlier: Earlier
): Record<string, string> {
  const texts: Record<string, string> = {}
  for (const { from, to, object, transform, ways, future, past, application } of classes) {
    const { again = [], inherited = NO_VERSIONS } = earlier.get(to) ?? {}
    if (past === 'subtype' && inherited.versions.length > 0) texts[object] = linkedSubtypeText(object, again, inherited)
    else if (programs[object] === undefined) texts[object] = linkedObjectText(object, again)
    for (const module of [future, past])
      if (module?.startsWith('./') === true && texts[module] === undefined) texts[module] = linkedSimulationText(module)
    if (from === null) continue
    const former = before.get(from)!.upgrade
    const releases = [...new Set([...releasesOf(former), ...inherited.versions])]
    if (past?.startsWith('./') === true) {
      if (isService(former.interface)) texts[past] = sharedServiceText(past, releases)
      else if (past !== object && releases.length > 0) texts[past] = sharedSimulationText(past, releases)
    }
    for (const module of [transform, ...ways.map((way) => way.transform)])
      if (module !== null && programs[module] === undefined)
        texts[module] = application === undefined ? linkedTransformText(module) : installingText(object)
  }
  for (const module of new Set(classes.flatMap(({ object, future, past }) => [object, future, past])))
    if (module !== null && texts[module] !== undefined && programs[module] === undefined)
      texts[module] = withExactValues(module, texts[module])
  return texts
}

/** Returns the source of an application's transform function. It takes the code and the archive from the object's module. */
const installingText = (object: string): string => `import Program from '${object}'\nexport default Program.upgrade\n`

interface Derivation {
  derived?: Derived
  /** The previous code of a class that has a new form. */
  former?: BundledFiles
  /** Why the clients of the previous version cannot run the new class. */
  obstacle?: string | undefined
}

/**
 * Returns the versions of a class, beginning with the one whose code counts as the previous code. If the code of the previous version
 * is lost, and that version has not converted the data, the version before it stands in (SPEC B12).
 */
async function skipLost(lineage: readonly ClassInForce[], paths: readonly string[]): Promise<readonly ClassInForce[]> {
  const [{ upgrade, entry }, before] = lineage as [ClassInForce, ClassInForce?]
  if (before?.upgrade.object !== upgrade.object || !changesOnlyCode(upgrade)) return lineage
  const withoutCode = await readParents(paths.filter((path) => !hasBundle(path)))
  return withoutCode.some(({ hash }) => hash === entry.hash) ? lineage.slice(1) : lineage
}

/** Derives the modules of a class that has a new form, and the forwarding adapter of a replicated class. */
async function derivedFor(
  definition: ClassDefinition,
  { built, declared, types }: { built: Built; declared: Declared; types: BundledTypes },
  { lineage, again }: Pick<EarlierVersions, 'lineage' | 'again'>,
  paths: readonly string[]
): Promise<Derivation> {
  const { to, object, future, past } = definition
  const replaced = lineage[0]!
  const found = declared.get(object)!
  const adapter = declared.get(past ?? '')?.statics
  const isReplicated = found.statics.replicated !== undefined && adapter?.replicated !== undefined
  if (found.statics.form === undefined && !isReplicated) return {}
  const known = await skipLost(lineage, paths)
  const files = await formerCode(known[0]!, paths)
  const statics = await inspectClass(replaced.upgrade.object, files)
  if (!isReplicated && !hasNewForm(found.statics.form, statics.form)) return {}
  const change: ClassChange = {
    definition,
    old: { interface: replaced.upgrade.interface, statics, signatures: await readSignatures(known[0]!, known, paths) },
    next: { ...found, signatures: parseSignatures(types.files.get(typesFile(to)), to) },
    untyped: types.untyped.get(to) ?? []
  }
  const obstacle = findObstacle(change)
  const methods = listOwnMethods(replaced.upgrade.interface.methods)
  if (isReplicated) {
    const isForwarded = obstacle === undefined && runsReplicatedClass(adapter, change.old)
    return isForwarded ? { derived: withForwarding(definition, methods, built) } : { obstacle }
  }
  const { through } = found.statics.form!
  const derived = derive({
    definition,
    object: found,
    future: future === null ? null : declared.get(future)!.statics,
    before: replaced,
    former: { files, form: statics.form },
    again,
    calls: redirectCalls(replaced, await readParents(paths)),
    forwarded: obstacle === undefined ? methods.filter((one) => !Object.hasOwn(through, one)) : undefined
  })
  return { derived, former: files, obstacle }
}

/** Wraps the built past simulation object of a class, so that it passes some methods to the new class. */
function withForwarding(definition: ClassDefinition, methods: readonly string[], { modules }: Built): Derived {
  const files = new Map<string, Uint8Array>()
  const written = bundledPath(definition.past!)
  const copy = copyModule(`${definition.to}.written`, written, collectModuleFiles(written, modules), files)
  const past = encodeModule(definition.to, { role: 'forwardingPast' })
  return {
    definition: { ...definition, past },
    texts: { [past]: forwardingText(copy, methods) },
    files,
    notes: [],
    untried: []
  }
}

/** Builds an upgrade whose modules are all generated. @param copied the already built files that the generated modules import */
export async function buildTexts(
  directory: string,
  { classes }: UpgradeDefinition,
  texts: Readonly<Record<string, string>>,
  copied: BundledFiles
): Promise<BuiltUpgrade> {
  const beside = new Set([...[...copied.keys()].map((path) => `./${path}`), ...Object.keys(texts)])
  const built = await buildFiles(directory, Object.keys(texts), 'copied', {}, { texts, beside })
  for (const [path, contents] of copied) built.modules.set(path, contents)
  built.modules.set('package.json', PACKAGE_JSON)
  return {
    ...built,
    classes,
    declared: await readDeclarations(classes, built),
    former: new Map(),
    untried: new Map(),
    convertedByHand: new Set(),
    migratedByHand: new Set(),
    stranded: new Map(),
    undo: new Map()
  }
}

async function withDerived(directory: string, first: BuiltUpgrade, derived: readonly Derived[]): Promise<BuiltUpgrade> {
  const texts = Object.assign({}, ...derived.map((one) => one.texts)) as Record<string, string>
  const copied = new Map(derived.flatMap((one) => [...one.files]))
  const beside = new Set([...copied.keys()].map((path) => `./${path}`))
  const more = await buildFiles(directory, Object.keys(texts), 'copied', {}, { texts, beside })
  const modules = new Map([...first.modules, ...copied, ...more.modules])
  const classes = first.classes.map(
    (one) => derived.find(({ definition }) => definition.to === one.to)?.definition ?? one
  )
  // The derived modules already include the hand-written modules that they wrap, so drop the separate copies.
  const named = new Set(modulesOf(classes).map(bundledPath))
  for (const one of first.classes)
    for (const module of [one.transform, one.future, one.past])
      if (isModule(module) && !named.has(bundledPath(module)))
        for (const path of [bundledPath(module), `${bundledPath(module)}.map`]) modules.delete(path)
  const kept = first.files.filter(({ path }) => modules.has(path))
  const files = [...kept, ...more.files, ...[...copied].map(describeOwnFile)].sort(largestFirst)
  const built = { ...first, modules, files, classes }
  return {
    ...built,
    declared: await readDeclarations(classes, built),
    warnings: [...new Set([...first.warnings, ...more.warnings, ...derived.flatMap(({ notes }) => notes)])]
  }
}
