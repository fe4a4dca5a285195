/**
 * Packs a directory tree into one archive, which can hold arbitrary file names, executables and symlinks. Identical
 * trees produce identical bytes, so peers only have to download the parts that changed.
 */

import { existsSync, statSync } from 'node:fs'
import { lstat, readdir, readFile, readlink, stat } from 'node:fs/promises'
import { basename, dirname, join, matchesGlob, relative, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { type Header, pack as tarPack } from 'tar-stream'
import { Refusal } from '../../../../src/errors.ts'
import { sayBytes } from '../../../../src/format.ts'
import { MAX_BUNDLE_BYTES } from '../../../../src/upgrade/manifest.ts'
import { BORROWED } from '../../../library/program/installation.ts'
import type { FileRange } from '../shared-files.ts'

export interface FoundFile {
  /** The path relative to the directory that contains `upgrade.ts`. */
  path: string
  type: 'file' | 'directory' | 'symlink'
  bytes: number
  mode: number
  /** The target, if this is a symlink. */
  target?: string
  /** The target, if this path is a symlink that points outside the tree. The target's contents are packed instead of the symlink. */
  outside?: string
  /** The outermost `node_modules` directory or Python environment that contains the file, or null for the author's own files. */
  tree: string | null
  /** A string that changes whenever the file does. It is missing if the file has changed too recently to guarantee that. */
  stamp?: string | undefined
  /** What is known about the contents, if they have been read already. */
  facts?: { isCrlfScript?: true | undefined }
}

/** Directories that are never packed: version control history, and the private keys that `upstart fleet new` creates. */
export const NEVER_PACKED: ReadonlySet<string> = new Set(['.git', '.hg', '.svn', '.upstart'])
/**
 * Matches paths in the system directories, which sandboxed programs can see. A symlink to such a path, for example to the
 * interpreter of a Python environment, is packed as a symlink.
 */
export const SYSTEM = /^\/(usr|bin|sbin|lib|lib64)\//
export const PYTHON_ENVIRONMENT = 'pyvenv.cfg'
/** Archives omit owners, timestamps and the write permission of other users, because these differ between copies of the same tree. */
const FIXED = { uid: 0, gid: 0, uname: '', gname: '', mtime: new Date(0) } as const
const MODES = 0o755

/** Patterns without a slash match names at any depth, as in .gitignore. */
export const isExcluded = (path: string, patterns: readonly string[]): boolean =>
  patterns.some((pattern) => {
    const plain = pattern.replace(/^\.\//, '').replace(/\/$/, '')
    return matchesGlob(plain.includes('/') ? path : basename(path), plain)
  })

/** Lists a file, or everything below a directory, in a deterministic order. A directory comes before its entries. */
export async function findFiles(directory: string, root: string, exclude: readonly string[]): Promise<FoundFile[]> {
  const top = resolve(directory, root)
  const find = async (path: string, tree: string | null, within: readonly string[]): Promise<FoundFile[]> => {
    if (path !== root && (NEVER_PACKED.has(basename(path)) || isExcluded(path, exclude))) return []
    const full = join(directory, path)
    const link = await linkAt(full, top)
    if (link?.isKept === true) return [{ path, type: 'symlink', bytes: 0, mode: MODES, target: link.target, tree }]
    const status = await stat(full).catch(unreadable(path))
    const found = { path, mode: status.mode & MODES, tree, ...(link === null ? {} : { outside: link.target }) }
    if (status.isFile()) return [{ ...found, type: 'file', bytes: status.size }]
    // Skip sockets and FIFOs, which are only meaningful to the process that created them.
    if (!status.isDirectory()) return []
    const identity = `${status.dev}/${status.ino}`
    if (within.includes(identity))
      throw new Refusal('UnsafePath', `${path} is a symlink to one of its own parent directories`, {
        fix: 'remove the symlink, or add it to "exclude"'
      })
    const names = (await readdir(full)).sort()
    const isTree = basename(path) === 'node_modules' || names.includes(PYTHON_ENVIRONMENT)
    const inner = tree ?? (isTree ? path : null)
    const below: FoundFile[] = []
    for (const name of names) below.push(...(await find(`${path}/${name}`, inner, [...within, identity])))
    return [{ ...found, type: 'directory', bytes: 0, tree: inner }, ...below]
  }
  return await find(root, null, [])
}

/**
 * Reads a symlink, or returns null if the path is not a symlink. `isKept` is true if the symlink will work wherever the tree is
 * unpacked. Otherwise the symlink's target has to be packed instead.
 */
async function linkAt(path: string, top: string): Promise<{ target: string; isKept: boolean } | null> {
  if (!(await lstat(path).catch(unreadable(path))).isSymbolicLink()) return null
  const target = await readlink(path)
  if (SYSTEM.test(target)) return { target, isKept: true }
  const whole = resolve(dirname(path), target)
  if (relative(top, whole).startsWith('..')) return { target, isKept: false }
  return { target: relative(dirname(path), whole) || '.', isKept: true }
}

/** Returns notes for the author about symlinks that point outside the tree. */
export function outwardLinks(files: readonly FoundFile[]): string[] {
  const say = (found: readonly (readonly [path: string, target: string])[]): string =>
    found.map(([path, target]) => `${path} → ${target}`).join(', ')
  const packed = files.flatMap(({ path, outside }) => (outside === undefined ? [] : [[path, outside] as const]))
  const kept = files.flatMap(({ path, target = '' }) => (SYSTEM.test(target) ? [[path, target] as const] : []))
  return [
    ...(packed.length === 0
      ? []
      : [`these symlinks point outside the bundle, so their targets are packed instead: ${say(packed)}`]),
    ...(kept.length === 0 ? [] : [`these symlinks point to programs that must be installed on each host: ${say(kept)}`])
  ]
}

/** The replacement character that Node substitutes for bytes of a file name that are not valid UTF-8. */
export const NOT_UTF8 = '\ufffd'

const unreadable = (path: string) => (cause: NodeJS.ErrnoException) => {
  const missing = path.includes(NOT_UTF8) ? 'its name is not UTF-8' : 'it does not exist, or is a dangling symlink'
  const why = cause.code === 'ENOENT' ? missing : cause.message
  throw new Refusal('Usage', `${path} cannot be packed: ${why}`, {
    fix: 'fix the file, or add it to "exclude" in upgrade.ts',
    cause
  })
}

export const headerOf = ({ type, mode, target }: FoundFile, name: string): Partial<Header> & { name: string } => ({
  ...FIXED,
  name,
  type,
  mode,
  ...(target === undefined ? {} : { linkname: target })
})

/**
 * Creates a tar archive of the files.
 * @param below the directory to which the paths in the archive are relative
 * @param borrow returns the location of the given contents in another archive of the bundle. If there is such a location, the
 * entry holds only a reference to it.
 */
export async function createTreeArchive(
  directory: string,
  files: readonly FoundFile[],
  below: string,
  borrow: (contents: Uint8Array) => FileRange | undefined = () => undefined
): Promise<Uint8Array> {
  const archive = tarPack()
  const collected = Readable.from(archive).toArray()
  for (const file of files) {
    const { path, type } = file
    const name = relative(below, path)
    if (name === '') continue
    const header = headerOf(file, name)
    if (type !== 'file') {
      archive.entry(header)
      continue
    }
    const contents = await readFile(join(directory, path))
    const range = borrow(contents)
    if (range === undefined) archive.entry(header, contents)
    else archive.entry({ ...header, pax: { [BORROWED]: JSON.stringify(range) } } as typeof header, Buffer.alloc(0))
  }
  archive.finalize()
  const { buffer, byteOffset, byteLength } = Buffer.concat(await collected)
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** Returns whether a path is inside the directory. Both paths must be absolute. */
export function isInside(directory: string, path: string): boolean {
  const inner = relative(directory, path)
  return inner !== '' && !/^\.\.(\/|$)/.test(inner)
}

export const isFile = (path: string): boolean => existsSync(path) && statSync(path).isFile()

/** Returns the name of the innermost package that contains the file. */
export const packageOf = (path: string): string | undefined =>
  /^.*(?:node_modules|site-packages)\/((?:@[^/]+\/)?[^/]+)\//m.exec(path)?.[1]

/** The error for an oversized bundle lists at most `SHOWN` paths, and omits any path whose share of the total size is less than `LEAST`. */
const SHOWN = 5
const LEAST = 0.01
/** If one entry accounts for at least this fraction of a directory, the error names the entry instead of the directory. */
const MOST = 0.8

/**
 * Checks that the files fit into a bundle, before any of them is read.
 * @param definedIn the file that has the key `exclude`
 * @param addedBytes what the bundle needs in addition to the contents of the files
 * @throws Refusal Oversize, which lists the largest files
 */
export function checkSizes(files: readonly FoundFile[], definedIn = 'upgrade.ts', addedBytes = 0): void {
  const total = files.reduce((sum, { bytes }) => sum + bytes, 0)
  if (total + addedBytes <= MAX_BUNDLE_BYTES) return
  const added = total > MAX_BUNDLE_BYTES ? '' : `, and packing adds up to ${sayBytes(addedBytes)}`
  const largest = listLargest(files).filter(([, bytes], at) => at === 0 || bytes >= LEAST * total)
  const named = largest.map(([path, bytes]) => `${path} (${sayBytes(bytes)})`).join(', ')
  throw new Refusal(
    'Oversize',
    `the files of this upgrade total ${sayBytes(total)}${added}, but the limit for a bundle is ${sayBytes(MAX_BUNDLE_BYTES)}; the largest are ${named}`,
    {
      fix: `omit files that the program does not need, for example with exclude: ['${largest[0]![0]}'] next to "command" in ${definedIn}`
    }
  )
}

function listLargest(files: readonly FoundFile[]): [path: string, bytes: number][] {
  const sizes = new Map<string, number>()
  const entries = new Map<string, Set<string>>()
  for (const { path, bytes } of files)
    for (let at = path; at !== '.'; at = dirname(at)) {
      sizes.set(at, (sizes.get(at) ?? 0) + bytes)
      const above = dirname(at)
      entries.set(above, (entries.get(above) ?? new Set()).add(at))
    }
  const bySize = (a: string, b: string) => sizes.get(b)! - sizes.get(a)!
  const inner = (path: string): string => {
    const [largest] = [...(entries.get(path) ?? [])].sort(bySize)
    return largest !== undefined && sizes.get(largest)! >= MOST * sizes.get(path)! ? inner(largest) : path
  }
  // The top-level directories cannot be excluded, because the program refers to them. List their entries instead.
  const roots = [...entries.get('.')!].flatMap((root) => [...(entries.get(root) ?? [root])])
  return roots
    .sort(bySize)
    .slice(0, SHOWN)
    .map(inner)
    .map((path) => [path, sizes.get(path)!])
}
