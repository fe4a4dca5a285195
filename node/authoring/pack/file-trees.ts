/**
 * Directories of files that travel as one archive (SPEC Y20): any names, executable files, links. Equal trees give equal bytes, so
 * that only what changed in them travels.
 */
import { lstat, readdir, readFile, readlink, stat } from 'node:fs/promises'
import { basename, dirname, join, matchesGlob, relative, resolve } from 'node:path'
import { type Header, pack as tarPack } from 'tar-stream'
import { Refusal } from '../../../src/errors.ts'
import { MAX_BUNDLE_BYTES } from '../../../src/upgrade/manifest.ts'
import { BORROWED } from '../../library/program/installation.ts'
import { sayBytes } from '../../os/text-layout.ts'
import type { FileRange } from './shared-files.ts'

export interface FoundFile {
  /** Relative to the directory of `upgrade.ts`. */
  path: string
  type: 'file' | 'directory' | 'symlink'
  bytes: number
  mode: number
  /** Of a link. */
  target?: string
  /** It is reached by a link that leads out of the tree, to this target. Its contents travel in place of the link. */
  outside?: string
  /** The outermost directory of packages that has it; null for the author's own files. */
  tree: string | null
}

/** The history of version control, which no program reads, and the private keys of `upstart fleet new`, which no peer may get. */
const NEVER_PACKED: ReadonlySet<string> = new Set(['.git', '.hg', '.svn', '.upstart'])
/** Links to programs of the system, which a Python environment has, stay links. */
const SYSTEM = /^\/(usr|bin|sbin|lib|lib64)\//
const PYTHON_ENVIRONMENT = 'pyvenv.cfg'
/** Archives have no owners, times, or rights of other users to write, since these differ between copies of one tree. */
const FIXED = { uid: 0, gid: 0, uname: '', gname: '', mtime: new Date(0) } as const
const MODES = 0o755

/** Patterns without a slash match names at any depth, as in .gitignore. */
const isExcluded = (path: string, patterns: readonly string[]): boolean =>
  patterns.some((pattern) => {
    const plain = pattern.replace(/^\.\//, '').replace(/\/$/, '')
    return matchesGlob(plain.includes('/') ? path : basename(path), plain)
  })

/** Finds a file, or everything below a directory, in a fixed order; a directory comes before its entries. */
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
    // Sockets and FIFOs belong to the process that made them.
    if (!status.isDirectory()) return []
    const identity = `${status.dev}/${status.ino}`
    if (within.includes(identity))
      throw new Refusal('UnsafePath', `${path} is a link to a directory above it`, {
        fix: 'remove it, or name it in "exclude"'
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

/** Whether a link works wherever the tree is unpacked, or its contents must be packed; null if there is no link. */
async function linkAt(path: string, top: string): Promise<{ target: string; isKept: boolean } | null> {
  if (!(await lstat(path).catch(unreadable(path))).isSymbolicLink()) return null
  const target = await readlink(path)
  if (SYSTEM.test(target)) return { target, isKept: true }
  const whole = resolve(dirname(path), target)
  if (relative(top, whole).startsWith('..')) return { target, isKept: false }
  return { target: relative(dirname(path), whole) || '.', isKept: true }
}

/** Links by which a tree depends on what lies outside of it, for the author. */
export function outwardLinks(files: readonly FoundFile[]): string[] {
  const say = (found: readonly (readonly [path: string, target: string])[]): string =>
    found.map(([path, target]) => `${path} → ${target}`).join(', ')
  const packed = files.flatMap(({ path, outside }) => (outside === undefined ? [] : [[path, outside] as const]))
  const kept = files.flatMap(({ path, target = '' }) => (SYSTEM.test(target) ? [[path, target] as const] : []))
  return [
    ...(packed.length === 0 ? [] : [`links that lead out of the bundle; what they lead to is packed: ${say(packed)}`]),
    ...(kept.length === 0 ? [] : [`links to programs that each host must have: ${say(kept)}`])
  ]
}

/** Stands for bytes of a name that are no text. */
const UNKNOWN = '\ufffd'

const unreadable = (path: string) => (cause: NodeJS.ErrnoException) => {
  const missing = path.includes(UNKNOWN) ? 'its name is not UTF-8' : 'it does not exist, or is a link to nothing'
  const why = cause.code === 'ENOENT' ? missing : cause.message
  throw new Refusal('Usage', `${path} cannot be packed: ${why}`, {
    fix: 'correct that, or name it in "exclude" of upgrade.ts',
    cause
  })
}

/**
 * @param below the paths in the archive are relative to this directory
 * @param borrow where another archive of the bundle has these contents; the entry then only refers to them
 */
export async function createTreeArchive(
  directory: string,
  files: readonly FoundFile[],
  below: string,
  borrow: (contents: Uint8Array) => FileRange | undefined = () => undefined
): Promise<Uint8Array> {
  const archive = tarPack()
  const chunks: Uint8Array[] = []
  const collected = (async () => {
    for await (const chunk of archive) chunks.push(chunk as Uint8Array)
  })()
  for (const { path, type, mode, target } of files) {
    const name = relative(below, path)
    if (name === '') continue
    const header: Partial<Header> & { name: string } = {
      ...FIXED,
      name,
      type,
      mode,
      ...(target === undefined ? {} : { linkname: target })
    }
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
  await collected
  const { buffer, byteOffset, byteLength } = Buffer.concat(chunks)
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** Whether a path lies in the directory. Both are absolute. */
export function isInside(directory: string, path: string): boolean {
  const inner = relative(directory, path)
  return inner !== '' && !/^\.\.(\/|$)/.test(inner)
}

/** Name of the innermost package that has the file. */
export const packageOf = (path: string): string | undefined =>
  /.*(?:node_modules|site-packages)\/((?:@[^/]+\/)?[^/]+)\//.exec(path)?.[1]

/** The largest files that a refusal names, of those that have at least this share of all. */
const SHOWN = 5
const LEAST = 0.01
/** A directory is named by its largest entry if that has at least this share of it. */
const MOST = 0.8

/** Refuses files that no bundle can hold, before any is read. @throws Refusal Oversize with the largest ones */
export function checkSizes(files: readonly FoundFile[]): void {
  const total = files.reduce((sum, { bytes }) => sum + bytes, 0)
  if (total <= MAX_BUNDLE_BYTES) return
  const largest = largestOf(files).filter(([, bytes], at) => at === 0 || bytes >= LEAST * total)
  const named = largest.map(([path, bytes]) => `${path} (${sayBytes(bytes)})`).join(', ')
  throw new Refusal(
    'Oversize',
    `the files of this upgrade have ${sayBytes(total)}, and a bundle at most ${sayBytes(MAX_BUNDLE_BYTES)}; the largest are ${named}`,
    { fix: `leave out what the program does not need: exclude: ['${largest[0]![0]}'] beside "command" in upgrade.ts` }
  )
}

function largestOf(files: readonly FoundFile[]): [path: string, bytes: number][] {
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
  // The directories that a program names have to travel, so their entries are listed.
  const roots = [...entries.get('.')!].flatMap((root) => [...(entries.get(root) ?? [root])])
  return roots
    .sort(bySize)
    .slice(0, SHOWN)
    .map(inner)
    .map((path) => [path, sizes.get(path)!])
}
