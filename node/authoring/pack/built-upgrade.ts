/** Builds the modules of an upgrade, and those that follow from the forms of its classes (SPEC U9, U13). */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ClassDefinition, UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { type BundledTypes, bundledTypes } from '../types/bundled-types.ts'
import { type Declared, modulesOf, PACKAGE, readDeclarations } from './author-modules.ts'
import { type Built, buildFiles, bundledPath } from './build.ts'
import {
  type Derived,
  derive,
  hasNewForm,
  linkedObjectText,
  linkedSimulationText,
  linkedTransformText,
  withExactValues
} from './derived.ts'
import { checkOlderVersions, editionsOf, lineageOf, staticsIn } from './earlier-versions.ts'
import { type BundledFiles, type ClassInForce, formerCode } from './former-code.ts'
import { addFormKeys } from './replicated-forms.ts'
import { isService, releasesOf, sharedClassText, sharedServiceText, sharedSimulationText } from './same-release.ts'
import { checkKeys } from './secrets.ts'

export interface BuiltUpgrade extends Built {
  /** With the modules that follow from forms. */
  classes: readonly ClassDefinition[]
  declared: Declared
  /** The code of the classes that have a new form, as it was before, by their old names */
  former: ReadonlyMap<string, BundledFiles>
  /** New names of classes whose TF their author has written. */
  convertedByHand: ReadonlySet<string>
  /** New name of a class → older versions whose derived SOs cannot start on it, so that they have to be retired first. */
  stranded: ReadonlyMap<string, readonly number[]>
  /** The version that this one brings again. */
  again?: number | undefined
  /** New name of a class → notes on forms that were tried on no value. */
  untried: ReadonlyMap<string, readonly string[]>
  /** New name of a class → the built TF of its rollback, which its author has written. */
  undo: ReadonlyMap<string, BuiltTransform>
}

export interface BuiltTransform {
  /** In the bundle. */
  module: string
  files: BundledFiles
}

/** Old name of a class → the class in force, which the upgrade replaces. */
export type ClassesBefore = ReadonlyMap<string, ClassInForce>

/** @param files upgrade files of earlier versions @param retired versions up to this one are not served any more */
export async function buildUpgrade(
  definition: UpgradeDefinition,
  directory: string,
  before: ClassesBefore,
  files: readonly string[] = [],
  retired = 0
): Promise<BuiltUpgrade> {
  const { classes } = definition
  const earlier = await earlierVersions(definition, before, files)
  const texts = linkedTexts(definition, before, earlier)
  const formNotes = await addFormKeys(texts, definition, directory, before, files)
  const modules = modulesOf(classes)
  const built = await buildFiles(directory, modules, 'copied', programsIn(definition, modules), { texts })
  built.warnings.push(...formNotes)
  // Without it, a package.json above the bundle would decide whether modules are ES modules.
  built.modules.set('package.json', PACKAGE)
  const declared = await readDeclarations(classes, codeOf(built))
  const isProgram = (module: string): boolean => definition.programs[module] !== undefined
  addTypes(
    built,
    bundledTypes(directory, classes, (module) => (isProgram(module) ? undefined : declared.get(module)?.interface))
  )
  const former = new Map<string, BundledFiles>()
  const derived: Derived[] = []
  const stranded = new Map<string, number[]>()
  for (const one of classes) {
    const { lineage, again } = earlier.get(one.to) ?? {}
    if (lineage === undefined) continue
    const found = await derivedFor(one, declared, lineage[0]!, again!, files)
    const [object, past] = [declared.get(one.object)!.statics, declared.get(one.past ?? '')?.statics]
    const hasNewForm = found !== undefined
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
    if (found === undefined) continue
    former.set(one.from!, found.former)
    derived.push(found.derived)
  }
  const untried = new Map(derived.map((one) => [one.definition.to, one.untried]))
  const keys = new Map(built.keys)
  const undo = await buildUndo(definition, directory, keys)
  const named = Object.values(definition.programs).flatMap((program) => program.files)
  built.warnings.push(...checkKeys(keys, definition.sharedKeys ?? [], named))
  const convertedByHand = new Set(classes.flatMap(({ to, transform }) => (transform === null ? [] : [to])))
  const found = {
    ...built,
    classes,
    declared,
    former,
    untried,
    undo,
    convertedByHand,
    stranded,
    again: definition.again
  }
  return derived.length === 0 ? found : await withDerived(directory, found, derived)
}

/** New name of a class → its versions so far, newest first, and those that it brings again. */
type Earlier = ReadonlyMap<string, { lineage: readonly ClassInForce[]; again: readonly number[] }>

async function earlierVersions(
  { classes, programs, again }: UpgradeDefinition,
  before: ClassesBefore,
  files: readonly string[]
): Promise<Earlier> {
  const earlier = new Map<string, { lineage: ClassInForce[]; again: number[] }>()
  for (const { from, to, object } of classes) {
    if (from === null || programs[object] !== undefined) continue
    const lineage = await lineageOf(before.get(from)!, files)
    earlier.set(to, { lineage, again: again === undefined ? [] : await editionsOf(again, lineage, files) })
  }
  return earlier
}

function addTypes({ modules, files, warnings }: Built, types: BundledTypes): void {
  for (const [path, contents] of types.files) {
    // A file that the author's code names stays.
    if (modules.has(path)) continue
    modules.set(path, contents)
    files.push({ path, bytes: contents.length, sources: contents.length, packages: {} })
  }
  warnings.push(...types.notes)
}

const programsIn = ({ programs }: UpgradeDefinition, modules: readonly string[]): UpgradeDefinition['programs'] =>
  Object.fromEntries(Object.entries(programs).filter(([module]) => modules.includes(module)))

/** Builds the TFs of the rollback. They are no part of the upgrade itself. @param keys gets what is found in their sources */
async function buildUndo(
  definition: UpgradeDefinition,
  directory: string,
  keys: Map<string, string>
): Promise<BuiltUpgrade['undo']> {
  const written = definition.classes.map((one) => ({ to: one.to, module: undoOf(one, directory) }))
  const undo = new Map<string, BuiltTransform>()
  for (const { to, module } of written) {
    if (module === null) continue
    const built = await buildFiles(directory, [module], 'copied', programsIn(definition, [module]))
    for (const [path, what] of built.keys) keys.set(path, what)
    undo.set(to, { module: bundledPath(module), files: built.modules })
  }
  return undo
}

/** Where the author of a class has written how its state is converted back. */
function undoOf({ from, undo }: ClassDefinition, directory: string): string | null {
  if (undo !== undefined || from === null) return undo ?? null
  return ['./undo/transform.ts', './undo/transform.js'].find((path) => existsSync(join(directory, path))) ?? null
}

const codeOf = ({ modules, archives }: Built): Map<string, Uint8Array> =>
  new Map([...modules].filter(([path]) => !archives.has(path)))

/**
 * Every object gets the methods on which the next version can rest. Programs keep their state elsewhere. Past simulation objects of
 * services find out what the later versions above them are.
 */
function linkedTexts(
  { classes, programs }: UpgradeDefinition,
  before: ClassesBefore,
  earlier: Earlier
): Record<string, string> {
  const texts: Record<string, string> = {}
  for (const { from, to, object, transform, ways, future, past } of classes) {
    const again = earlier.get(to)?.again ?? []
    if (programs[object] === undefined)
      texts[object] = again.length === 0 ? linkedObjectText(object) : sharedClassText(object, again)
    for (const module of [future, past])
      if (module?.startsWith('./') === true && texts[module] === undefined) texts[module] = linkedSimulationText(module)
    if (from === null) continue
    const former = before.get(from)!.upgrade
    const releases = releasesOf(former)
    if (past?.startsWith('./') === true) {
      if (isService(former.interface)) texts[past] = sharedServiceText(past, releases)
      else if (past !== object && releases.length > 0) texts[past] = sharedSimulationText(past, releases)
    }
    for (const module of [transform, ...ways.map((way) => way.transform)])
      if (module !== null && programs[module] === undefined) texts[module] = linkedTransformText(module)
  }
  for (const module of new Set(classes.flatMap(({ object, future, past }) => [object, future, past])))
    if (module !== null && texts[module] !== undefined && programs[module] === undefined)
      texts[module] = withExactValues(module, texts[module])
  return texts
}

async function derivedFor(
  definition: ClassDefinition,
  declared: Declared,
  replaced: ClassInForce,
  again: readonly number[],
  paths: readonly string[]
): Promise<{ derived: Derived; former: BundledFiles } | undefined> {
  const { object, future } = definition
  const found = declared.get(object)!
  if (found.statics.form === undefined) return undefined
  const files = await formerCode(replaced, paths)
  const { form } = await staticsIn(replaced.upgrade.object, files)
  if (!hasNewForm(found.statics.form, form)) return undefined
  const derived = derive({
    definition,
    object: found,
    future: future === null ? null : declared.get(future)!.statics,
    before: replaced,
    former: { files, form },
    again
  })
  return { derived, former: files }
}

/** Builds an upgrade whose modules are all generated. @param copied built files that they import */
export async function buildTexts(
  directory: string,
  { classes }: UpgradeDefinition,
  texts: Readonly<Record<string, string>>,
  copied: BundledFiles
): Promise<BuiltUpgrade> {
  const beside = new Set([...[...copied.keys()].map((path) => `./${path}`), ...Object.keys(texts)])
  const built = await buildFiles(directory, Object.keys(texts), 'copied', {}, { texts, beside })
  for (const [path, contents] of copied) built.modules.set(path, contents)
  built.modules.set('package.json', PACKAGE)
  return {
    ...built,
    classes,
    declared: await readDeclarations(classes, codeOf(built)),
    former: new Map(),
    untried: new Map(),
    convertedByHand: new Set(),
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
  // What is written by hand is part of what follows from the form.
  const named = new Set(modulesOf(classes).map(bundledPath))
  for (const one of first.classes)
    for (const module of [one.transform, one.future])
      if (module !== null && !named.has(bundledPath(module)))
        for (const path of [bundledPath(module), `${bundledPath(module)}.map`]) modules.delete(path)
  const files = [
    ...first.files.filter(({ path }) => modules.has(path)),
    ...more.files,
    ...[...copied].map(([path, { length }]) => ({ path, bytes: length, sources: length, packages: {} }))
  ].sort((a, b) => b.bytes - a.bytes || a.path.localeCompare(b.path))
  const built = { ...first, modules, files, classes }
  return {
    ...built,
    declared: await readDeclarations(classes, codeOf(built)),
    warnings: [...new Set([...first.warnings, ...more.warnings, ...derived.flatMap(({ notes }) => notes)])]
  }
}
