/** Extracts the code of a class, and the files that it needs, from the upgrade file of an earlier version. */

import { hash } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { pipe } from 'it-pipe'
import { Refusal } from '../../../../src/errors.ts'
import type { Envelope } from '../../../../src/trust/signed-metadata.ts'
import type { ClassUpgrade, Manifest } from '../../../../src/upgrade/manifest.ts'
import { toArchive } from '../../../../src/upgrade/module-names.ts'
import { Names } from '../../../peer/bundles/archive.ts'
import { findText, toEntries } from '../../../peer/bundles/archive-stages.ts'
import { openUpgradeFile, readEntry } from '../../../peer/bundles/upgrade-file.ts'
import { listArchive } from '../shared-files.ts'

/** The current version of a class, and the upgrade log entry that introduced it. */
export interface ClassInForce {
  upgrade: ClassUpgrade
  entry: Pick<LoadedEntry, 'hash' | 'content' | 'bundled'>
}

/** An entry, with the files of its bundle if they are in memory. No upgrade file is needed for such an entry. */
export type LoadedEntry = Envelope<Manifest> & {
  bundled?: BundledFiles
  /** Whether `bundled` only names the archives of the bundle, so that a rollback needs that bundle. @default false */
  isReferredTo?: boolean
}

/** File contents by their path in the bundle. */
export type BundledFiles = ReadonlyMap<string, Uint8Array>

/** Returns whether only other objects of the same class may call a method. */
export function isInternal({ to, access }: ClassUpgrade, method: string): boolean {
  const { classes, peers, operators } = access?.[method] ?? {}
  return classes?.every((one) => one === to) === true && peers === undefined && operators === undefined
}

/** Whether a version has neither a migration nor an adapter for old clients, so that a peer can get past it without its code. */
export const changesOnlyCode = ({ from, to, transform, past }: ClassUpgrade): boolean =>
  from === to && transform === null && past === 'subtype'

/** Returns the current version of each class after the given entries, by class name. */
export function classesInForce(parents: readonly Envelope<Manifest>[]): Map<string, ClassInForce> {
  const classes = new Map<string, ClassInForce>()
  for (const entry of parents) {
    for (const { from } of entry.content.classes) if (from !== null) classes.delete(from)
    for (const upgrade of entry.content.classes) classes.set(upgrade.to, { upgrade, entry })
  }
  return classes
}

/**
 * Returns the built module of a class, at the path `upgrade.object`, and the files that it needs.
 * @param paths the upgrade files to search
 * @throws Refusal UnknownClass if none of them contains the class
 */
export async function formerCode({ upgrade, entry }: ClassInForce, paths: readonly string[]): Promise<BundledFiles> {
  if (entry.bundled !== undefined) return collectModuleFiles(upgrade.object, entry.bundled)
  for (const path of paths) {
    if ((await readEntry(path)).hash !== entry.hash) continue
    return collectModuleFiles(upgrade.object, await readBundledFiles(path))
  }
  throw new Refusal(
    'UnknownClass',
    `this upgrade needs the code of ${upgrade.to} from version ${entry.content.version}`,
    { fix: "pass that version's upgrade file with --parent" }
  )
}

/**
 * Reads one file of an earlier version's bundle. Returns null if the bundle has no such file, and undefined if the upgrade is not
 * among the files.
 */
export async function readFormerText(
  { hash, bundled }: ClassInForce['entry'],
  files: readonly string[],
  name: string
): Promise<string | null | undefined> {
  if (bundled !== undefined) return bundled.has(name) ? new TextDecoder().decode(bundled.get(name)) : null
  for (const path of files) {
    if ((await readEntry(path)).hash !== hash) continue
    await using file = await openUpgradeFile(path)
    return (await pipe(file.bundle(), toEntries, findText(name))) ?? null
  }
  return undefined
}

/** Reads the files of an upgrade's bundle into memory, which is much faster than unpacking them to disk. */
async function readBundledFiles(path: string): Promise<BundledFiles> {
  await using file = await openUpgradeFile(path)
  const bundle = Buffer.concat(await Readable.from(file.bundle()).toArray())
  if (hash('sha256', bundle) !== file.envelope.content.bundle.sha256)
    throw new Refusal('WrongBundle', `${path}: the bundle is damaged, or does not match the entry`, {
      fix: 'fetch the file again'
    })
  return await splitBundle(bundle)
}

/** Returns the files of a verified bundle, without copying them. */
export async function splitBundle(bundle: Uint8Array): Promise<BundledFiles> {
  const listed = await listArchive(bundle, 0)
  const names = new Names()
  for (const { name } of listed) names.add(name)
  return new Map(listed.map(({ name, offset, length }) => [name, bundle.subarray(offset, offset + length)]))
}

export async function allFiles(directory: string): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>()
  for (const one of await readdir(directory, { recursive: true, withFileTypes: true })) {
    const path = join(one.parentPath, one.name)
    if (one.isFile()) files.set(path.slice(directory.length + 1), await readFile(path))
  }
  return files
}

/** Returns a built module together with every file that it mentions by name, directly or through other modules. */
export function collectModuleFiles(module: string, all: BundledFiles): BundledFiles {
  const found = new Map<string, Uint8Array>()
  const left = [module]
  for (let path = left.pop(); path !== undefined; path = left.pop()) {
    const contents = all.get(path)
    if (contents === undefined || found.has(path)) continue
    found.set(path, contents)
    if (!path.endsWith('.js')) continue
    const text = Buffer.from(contents).toString()
    for (const other of all.keys())
      if (!found.has(other) && isNamed(text, other, dirname(path)) && other !== 'package.json') left.push(other)
  }
  return found
}

const BOUNDS = ['/', "'", '"', '`']

/** Returns the part of a built module that the author wrote. The bundler precedes each part with a comment that names its source file. */
export function ownText(module: string): string {
  const parts = module.split(/^\/\/ (?=\S+:?\S*\.[cm]?[jt]s$)/m)
  return parts.filter((part) => !/^(upstart-peer:|generated:|\S*node_modules\/)/.test(part)).join('')
}

/**
 * Guesses whether a class uses `context.directory`. The guess is used only to choose a scaffold and a hint. Peers do not rely
 * on it, because they check which files actually exist.
 * @param text the author's part of the built module
 */
export const usesFiles = (text: string): boolean =>
  /\.directory\b|\{[^}]*\bdirectory\b[^}]*\} = this\.context\b/.test(text)

/** Returns whether the code mentions a file, or a directory that contains the file. */
function isNamed(text: string, path: string, from: string): boolean {
  const below = from === '.' ? path : path.startsWith(`${from}/`) ? path.slice(from.length + 1) : path
  if (/\.js(\.map)?$/.test(path)) return text.includes(below)
  const [first, ...rest] = below.split('/')
  if (text.includes(basename(toArchive(path)))) return true
  return rest.length > 0 && BOUNDS.some((before) => BOUNDS.some((after) => text.includes(before + first + after)))
}
