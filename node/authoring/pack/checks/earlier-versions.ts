/**
 * Examines the history of a class before it is upgraded. This module finds the versions that the upgrade
 * reintroduces, and checks that the derived simulation objects of older versions can still read the stored entries.
 */
import { Refusal } from '../../../../src/errors.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import type { Interface } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { hasFormMethods, withoutFormMethods } from '../../../../src/versions/form-methods.ts'
import { hasBundle } from '../../../peer/bundles/upgrade-file.ts'
import { inspectBuilt } from '../modules/author-modules.ts'
import type { Statics } from '../modules/module-exports.ts'
import { readParents } from '../parent-files.ts'
import { type BundledFiles, type ClassInForce, formerCode } from '../rollback/former-code.ts'
import { findRestored } from '../rollback/restored-class.ts'

/** Lists the versions of a class that appear in the given upgrade files, newest first. */
export async function readLineage(last: ClassInForce, paths: readonly string[]): Promise<ClassInForce[]> {
  const entries = new Map((await readParents(paths)).map((entry) => [entry.hash, entry]))
  const lineage = [last]
  for (let entry = entries.get(last.entry.content.parent); entry; entry = entries.get(entry.content.parent)) {
    const upgrade = entry.content.classes.find(({ to }) => to === lineage.at(-1)!.upgrade.from)
    if (upgrade !== undefined) lineage.push({ upgrade, entry })
  }
  return lineage
}

export async function inspectClass(module: string, files: BundledFiles): Promise<Statics> {
  const [found] = await inspectBuilt(files, [{ role: 'class', name: module, path: module }])
  return found as Statics
}

export const packedStatics = async (module: string, { upgrade, entry }: ClassInForce, paths: readonly string[]) =>
  await inspectClass(module, await formerCode({ upgrade: { ...upgrade, object: module }, entry }, paths))

/**
 * Returns the version `again` together with the related rolled-back versions. A version is related if it reintroduced `again`,
 * or if `again` reintroduced it. There can be several related versions, because a corrected version can be rolled back too.
 */
export async function findRelatedVersions(
  again: number,
  lineage: readonly ClassInForce[],
  paths: readonly string[]
): Promise<number[]> {
  const replaced = new Set(lineage.flatMap(({ entry }) => entry.content.replaces ?? []))
  const withoutCode = new Set((await readParents(paths.filter((path) => !hasBundle(path)))).map(({ hash }) => hash))
  const editions = new Set([again])
  for (const one of lineage.toReversed()) {
    const { version } = one.entry.content
    if (!replaced.has(one.entry.hash) || withoutCode.has(one.entry.hash)) continue
    const { sameAs = [] } = await packedStatics(one.upgrade.object, one, paths)
    const like = [version, ...sameAs]
    if (like.some((other) => editions.has(other))) for (const other of like) editions.add(other)
  }
  return [...editions]
}

/** The earlier versions whose callers a class serves directly, because it restores or corrects them. */
export interface SameAs {
  versions: readonly number[]
  /** The number of the class's form, in whose format these callers expect the entries. */
  formNumber: number
}

export const NO_VERSIONS: SameAs = { versions: [], formNumber: 1 }

/**
 * Reads which versions the newest class of a lineage restores or corrects.
 * @param retired the newest retired version
 */
export async function readSameAs(
  lineage: readonly ClassInForce[],
  paths: readonly string[],
  retired: number
): Promise<SameAs> {
  const chain = lineage.map(({ entry }) => entry).toReversed()
  const served = lineage.filter(({ entry }) => entry.content.version > retired)
  // Only a rollback leads to such versions, and it takes a process to inspect a class.
  if (!served.some((one) => findRestored(one, chain) !== undefined)) return NO_VERSIONS
  const newest = lineage[0]!
  const withCode = await readParents(paths.filter((path) => hasBundle(path)))
  if (!withCode.some(({ hash }) => hash === newest.entry.hash)) return NO_VERSIONS
  const { sameAs = [], form } = await packedStatics(newest.upgrade.object, newest, paths)
  return { versions: sameAs.filter((version) => version > retired), formNumber: form?.number ?? 1 }
}

/** A version whose past simulation object is derived from a form. */
export interface DerivedVersion {
  version: number
  /** The upgrade that introduced the simulation object. */
  next: ClassInForce
  module: string
  methods: Interface['methods']
}

/** Lists the versions whose derived simulation objects run on the entries of the newest version, newest first. */
export function derivedVersions(lineage: readonly ClassInForce[]): DerivedVersion[] {
  const found: DerivedVersion[] = []
  for (const [at, next] of lineage.entries()) {
    const { past } = next.upgrade
    if (past === 'subtype' || decodeVersion(next.upgrade).past === 'passing') continue
    if (past === null || !hasFormMethods(past.interface.methods)) break
    const version = lineage[at + 1]?.entry.content.version ?? next.entry.content.version - 1
    found.push({ version, next, module: past.module, methods: withoutFormMethods(past.interface.methods) })
  }
  return found
}

export interface OlderVersionsInit {
  /** The class definition as the author wrote it. */
  definition: ClassDefinition
  object: Statics
  /** The static fields of the hand-written past simulation object, if there is one. */
  past: Statics | undefined
  hasNewForm: boolean
  lineage: readonly ClassInForce[]
  paths: readonly string[]
  /** All versions up to and including this one are retired. */
  retired: number
}

export interface OlderVersions {
  /** The versions whose simulation objects cannot start after this upgrade. The upgrade fails until these versions have been retired. */
  stranded: number[]
  notes: string[]
}

const listed = (versions: readonly DerivedVersion[]): string =>
  `${versions.length === 1 ? 'version' : 'versions'} ${versions.map(({ version }) => version).join(', ')}`

const adaptersText = (versions: readonly DerivedVersion[]): string =>
  `withOlderAdapters(Past, { ${versions.map(({ version }) => `${version}: Version${version}`).join(', ')} })`

/**
 * Checks that older versions can still be served after the upgrade.
 * @throws Refusal if the class of an older version would run on entries in a format that it does not know
 */
export async function checkOlderVersions(init: OlderVersionsInit): Promise<OlderVersions> {
  const { definition, past, lineage, paths, retired } = init
  const derived = derivedVersions(lineage).filter(({ version }) => version > retired)
  if (derived.length > 0 && definition.past === 'subtype') return { stranded: [], notes: subtypeNotes(init, derived) }
  if (past === undefined || hasFormMethods(Object(past.methods))) return { stranded: [], notes: [] }
  const adapters = past.adapters ?? {}
  const first = derived.findIndex(({ version }) => adapters[version] === undefined)
  for (const one of first < 0 ? derived : derived.slice(0, first))
    await checkAdapter(definition, one, adapters[one.version]!, paths)
  if (first < 0) return { stranded: [], notes: [] }
  const stranded = derived.slice(first)
  const note = `${definition.to}: the adapters of ${listed(stranded)} are derived from forms, so they do not work on top of the hand-written adapter ${definition.past}. This upgrade will fail on peers that still serve those versions. Export ${adaptersText(derived)} from ${definition.past} (docs/tasks/migrations.md), or retire those versions before this upgrade`
  return { stranded: stranded.map(({ version }) => version), notes: [note] }
}

/**
 * Checks an upgrade with `past: 'subtype'`. The simulation objects of older versions then read the new version's entries as if
 * they were the previous version's, which is only safe if the format is unchanged.
 */
function subtypeNotes(
  { definition: { to, transform }, object: { form }, hasNewForm }: OlderVersionsInit,
  derived: readonly DerivedVersion[]
): string[] {
  const problem = `${to}: the adapters of ${listed(derived)} run their original classes on the stored entries. With past: 'subtype', those classes would have to read entries that`
  if (hasNewForm && form!.prefixes.length > 0)
    throw new Refusal('Malformed', `${problem} the new form has changed`, {
      fix: 'remove "past", so that the past adapter is derived from the form'
    })
  if (transform === null) return []
  const fix = `write the past adapter by hand, plus an adapter for each older version, and export ${adaptersText(derived)} (docs/tasks/migrations.md)`
  if (hasNewForm)
    return [`${problem} ${transform} writes. If that migration changes the keys or the format of the entries, ${fix}`]
  throw new Refusal('Malformed', `${problem} ${transform} has changed`, {
    fix: `${fix}. If the older versions are already retired, pass --retired ${derived[0]!.version} instead. If the keys and the format stay the same and there is no new index, you can also remove "past" and give the class "static form = nextForm(Former)"`
  })
}

async function checkAdapter(
  { to, past }: ClassDefinition,
  { version, next, module, methods }: DerivedVersion,
  implemented: readonly string[],
  paths: readonly string[]
): Promise<void> {
  const missing = Object.keys(methods).filter((name) => !implemented.includes(name))
  if (missing.length > 0)
    throw new Refusal('Malformed', `${past}: the adapter of version ${version} lacks ${missing.join(', ')}`, {
      fix: 'an adapter must implement every method of its version. If it cannot serve a method, throw Disallowed from that method'
    })
  if ((await packedStatics(module, next, paths)).takesAdapter === true) return
  throw new Refusal(
    'Malformed',
    `${to}: the adapter of version ${version} was packed by an earlier release, and cannot be replaced by a hand-written adapter`,
    { fix: `remove the hand-written adapter from ${past}, and retire version ${version} before this upgrade` }
  )
}
