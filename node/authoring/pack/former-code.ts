/** The code of a class from the upgrade file of an earlier version, with the files that it needs (SPEC U13). */
import { readdir, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { unpackBundle } from '../../bundles/archive.ts'
import { openUpgradeFile } from '../../bundles/upgrade-file.ts'
import { withTemporaryDirectory } from '../../files/temporary-directories.ts'

/** A class in force, and the entry that brought it. */
export interface ClassInForce {
  upgrade: ClassUpgrade
  entry: Pick<Envelope<Manifest>, 'hash' | 'content'>
}

/** Path in the bundle → contents. The module is `upgrade.object`. */
export type BundledFiles = ReadonlyMap<string, Uint8Array>

/** The classes in force after the given entries, by name. */
export function classesInForce(parents: readonly Envelope<Manifest>[]): Map<string, ClassInForce> {
  const classes = new Map<string, ClassInForce>()
  for (const entry of parents) {
    for (const { from } of entry.content.classes) if (from !== null) classes.delete(from)
    for (const upgrade of entry.content.classes) classes.set(upgrade.to, { upgrade, entry })
  }
  return classes
}

/** @param paths upgrade files @throws Refusal UnknownClass if none of them has the class */
export async function formerCode({ upgrade, entry }: ClassInForce, paths: readonly string[]): Promise<BundledFiles> {
  for (const path of paths) {
    await using file = await openUpgradeFile(path)
    if (file.envelope.hash !== entry.hash) continue
    return await withTemporaryDirectory(join(tmpdir(), 'upstart-former-'), async (directory) => {
      const unpacked = join(directory, 'bundle')
      await unpackBundle(file.bundle(), unpacked, entry.content.bundle)
      return filesOf(upgrade.object, await allFiles(unpacked))
    })
  }
  throw new Refusal(
    'UnknownClass',
    `this upgrade needs the code of ${upgrade.to} of version ${entry.content.version}`,
    { fix: 'give that upgrade file as --parent' }
  )
}

async function allFiles(directory: string): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>()
  for (const one of await readdir(directory, { recursive: true, withFileTypes: true })) {
    const path = join(one.parentPath, one.name)
    if (one.isFile()) files.set(path.slice(directory.length + 1), await readFile(path))
  }
  return files
}

/** A built module, and all files beside it whose names occur in its text, as in theirs. */
export function filesOf(module: string, all: BundledFiles): BundledFiles {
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

/** The author's part of a built module. The compiler names the source of each part in a line before it. */
export function ownText(module: string): string {
  const parts = module.split(/^\/\/ (?=\S+:?\S*\.[cm]?[jt]s$)/m)
  return parts.filter((part) => !/^(upstart-peer:|generated:|\S*node_modules\/)/.test(part)).join('')
}

/**
 * Whether a class seems to use `context.directory`. This guess only chooses a scaffold and a hint. What happens to files is decided on
 * peers, from the files that exist.
 *
 * @param text its own part of the built module
 */
export const usesFiles = (text: string): boolean =>
  /\.directory\b|\{[^}]*\bdirectory\b[^}]*\} = this\.context\b/.test(text)

/** Whether code names a file, or a directory with it. */
function isNamed(text: string, path: string, from: string): boolean {
  const below = from === '.' ? path : path.startsWith(`${from}/`) ? path.slice(from.length + 1) : path
  if (/\.js(\.map)?$/.test(path)) return text.includes(below)
  const [first, ...rest] = below.split('/')
  if (text.includes(basename(path))) return true
  return rest.length > 0 && BOUNDS.some((before) => BOUNDS.some((after) => text.includes(before + first + after)))
}
