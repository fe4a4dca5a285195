/**
 * The files of a program that travel as one archive (SPEC Y20, Y21): packages, and the directory of a service that stays as it is.
 * The archive is unpacked once for each state. This code is part of the bundle, so peers of earlier releases run it, too.
 */
import {
  constants,
  createReadStream,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { copyFile, cp, link, lstat, mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { extract as tarExtract } from 'tar-stream'
import { move } from '../../files/directories.ts'
import { partsOf, readPart, sha256OfFile } from '../../files/file-contents.ts'
import { syncOne } from '../../files/file-sync.ts'
import { HeldFile } from '../../files/held-directory.ts'
import { removeFile, removeTree } from '../../files/removed-trees.ts'
import { writeAtomically } from '../../files/whole-file.ts'

export interface PackedFiles {
  /** Path of the archive in the bundle. */
  archive: string
  sha256: string
  /** Directories of packages, which are linked where the program runs, since copies of them would take long. */
  trees: readonly string[]
  /** Other archives of the bundle that have the contents of some of its files. */
  lenders?: readonly string[]
}

/** The pax header of an entry whose contents are in another archive (SPEC X13). Its value is `[archive, offset, length]` in JSON. */
export const BORROWED = 'UPSTART.borrowed'

/** Puts the files where a program starts. `place` is a directory for the unpacked archive, which later starts use again. */
export interface Installer {
  /** For a program that starts in a temporary directory. */
  copyTo(directory: string, place: string): Promise<void>
  /** For a service that runs beside its data. */
  installIn(directory: string, place: string): Promise<void>
}

/** Only modules whose program has such files import this, since the reader of archives is longer than all else in them. */
export const installerOf = (packed: PackedFiles, bundle: string): Installer => ({
  copyTo: async (directory, place) => {
    // A place in the temporary directory is never used again, so a second copy there would only cost time and space.
    if (dirname(place) === directory) await unpack(bundle, packed.archive, directory)
    else await copyFiles(await unpackOnce(bundle, packed, place), packed, directory)
  },
  installIn: async (directory, place) =>
    await installService(await unpackOnce(bundle, packed, place), packed, directory)
})

/** In the directory of a service: the files that a version installed there, with their contents. */
export const RECORD = '.upstart-files.json'
/** Files written in parallel. */
const WIDTH = 16

interface InstalledFiles {
  sha256: string
  /** Path → fingerprint. */
  files: Record<string, string>
  /** The files of a server's installation that has begun. The next version may be a rollback, which has to replace them. */
  pending?: Record<string, string>
}

/**
 * Unpacks the archive to `place`, unless that was done. The files are made durable while the program runs already. Until then
 * `complete` is missing, so the next start after a crash unpacks them again.
 */
async function unpackOnce(bundle: string, packed: PackedFiles, place: string): Promise<string> {
  const { directory, synced } = await beginUnpacking(bundle, packed, place)
  // A failure is reported by the next start, which has to unpack the archive again.
  synced.catch(() => undefined)
  return directory
}

/** The same, but the files are durable on return. */
export async function unpackDurably(bundle: string, packed: PackedFiles, place: string): Promise<string> {
  const { directory, synced } = await beginUnpacking(bundle, packed, place)
  await synced
  return directory
}

async function beginUnpacking(
  bundle: string,
  { archive, sha256 }: PackedFiles,
  place: string
): Promise<{ directory: string; synced: Promise<void> }> {
  const [directory, complete] = [join(place, 'files'), join(place, 'complete')]
  if (existsSync(complete) && readFileSync(complete, 'latin1') === sha256)
    return { directory, synced: Promise.resolve() }
  await removeTree(place)
  await mkdir(directory, { recursive: true })
  await unpack(bundle, archive, directory)
  return { directory, synced: syncFiles(directory).then(() => writeFile(complete, sha256)) }
}

async function unpack(bundle: string, archive: string, directory: string): Promise<void> {
  const extract = tarExtract()
  const reading = pipeline(createReadStream(join(bundle, archive)), extract)
  // Its error also ends the loop, and is reported by the last line.
  reading.catch(() => undefined)
  const made = new Set([directory])
  for await (const entry of extract) {
    const { name, type, mode, linkname } = entry.header
    const path = join(directory, name)
    // A file that the author has named by itself comes without its directory.
    if (!made.has(dirname(path))) mkdirSync(dirname(path), { recursive: true })
    made.add(dirname(path))
    if (type === 'directory') mkdirSync(path, { recursive: true })
    else if (type === 'symlink') symlinkSync(linkname!, path)
    else {
      // Calls that block take a third of the time, and the program does not run yet.
      using file = new HeldFile(path, 'w', mode)
      for await (const chunk of entry as AsyncIterable<Uint8Array>) writeFileSync(file.descriptor, chunk)
      const borrowed = (entry.header as { pax?: Record<string, string> | null }).pax?.[BORROWED]
      if (borrowed !== undefined) copyRange(bundle, JSON.parse(borrowed), file.descriptor)
    }
    entry.resume()
  }
  await reading
}

function copyRange(bundle: string, [archive, offset, length]: [string, number, number], to: number): void {
  using from = new HeldFile(join(bundle, archive))
  for (const part of partsOf(length, offset)) {
    const bytes = readPart(from.descriptor, part)
    if (bytes.length < part.end - part.at) throw new Error(`${archive} of the bundle is too short`)
    writeFileSync(to, bytes)
  }
}

/** Unlike `syncTree`, this never blocks the event loop, because the program is starting at the same time. */
async function syncFiles(directory: string): Promise<void> {
  const entries = await readdir(directory, { withFileTypes: true, recursive: true })
  const paths = entries.filter((one) => !one.isSymbolicLink()).map((one) => join(one.parentPath, one.name))
  await inParallel([...paths, directory], syncOne)
}

async function inParallel<T>(items: readonly T[], run: (item: T) => Promise<void>): Promise<void> {
  const next = items[Symbol.iterator]()
  const work = async () => {
    for (const item of next) await run(item)
  }
  await Promise.all(Array.from({ length: WIDTH }, work))
}

/** Copies the unpacked files to the directory of a program that starts, and links the packages. */
async function copyFiles(unpacked: string, { trees }: PackedFiles, directory: string): Promise<void> {
  const linked = new Set(trees.map((tree) => join(unpacked, tree)))
  const options = { recursive: true, force: true, verbatimSymlinks: true, filter: (path: string) => !linked.has(path) }
  await cp(unpacked, directory, options)
  for (const tree of trees) await linkTree(unpacked, tree, directory)
}

async function linkTree(unpacked: string, tree: string, directory: string): Promise<void> {
  const path = join(directory, tree)
  await mkdir(dirname(path), { recursive: true })
  await removeTree(path)
  await symlink(targetOf(unpacked, tree, directory), path)
}

/** Relative, since the state moves with each upgrade. */
const targetOf = (unpacked: string, tree: string, directory: string): string =>
  relative(dirname(join(directory, tree)), join(unpacked, tree))

/** What the installation of one archive changes in a directory. Paths are relative to that directory. */
export interface Installation {
  directories: string[]
  replaced: string[]
  /** Files of the archive that are not installed, because the service has a different file of its own there. */
  kept: string[]
  /** Files that an earlier version installed, and that the service has not changed. */
  removed: string[]
  record: InstalledFiles
}

/** The hash of the archive whose files are installed in a directory; empty if there is none. */
export function installedArchive(directory: string): string {
  return readRecord(directory).sha256
}

/** The symlinks among the installed files. */
export function installedLinks(directory: string): string[] {
  return Object.entries(readRecord(directory).files).flatMap(([path, what]) => (what.startsWith('link ') ? [path] : []))
}

/** Changes nothing. @throws Error if both the service and the new version changed a file */
export function planInstallation(unpacked: string, { sha256, trees }: PackedFiles, directory: string): Installation {
  const before = readInstalled(directory)
  if (before.sha256 === sha256) return { directories: [], replaced: [], kept: [], removed: [], record: before }
  const found = below(unpacked, new Set(trees))
  const files = found.filter((one) => !one.isDirectory).map(({ path }) => path)
  const wanted = Object.fromEntries(files.map((path) => [path, fingerprint(join(unpacked, path))!]))
  for (const tree of trees) wanted[tree] = `link ${targetOf(unpacked, tree, directory)}`
  const differing = files.flatMap((path) => {
    const present = fingerprint(join(directory, path))
    return present === wanted[path]
      ? []
      : [{ path, isNew: isReplaced(path, present, wanted[path]!, before.files[path]) }]
  })
  const isLeft = (path: string): boolean =>
    wanted[path] === undefined && fingerprint(join(directory, path)) === before.files[path]
  return {
    directories: found.filter((one) => one.isDirectory).map(({ path }) => path),
    replaced: differing.filter(({ isNew }) => isNew).map(({ path }) => path),
    kept: differing.filter(({ isNew }) => !isNew).map(({ path }) => path),
    removed: Object.keys(before.files).filter(isLeft),
    record: { sha256, files: wanted }
  }
}

/**
 * Installs the unpacked files in the directory where the service runs and writes its data. What the service has changed stays, and
 * files that an earlier version installed are removed. After a crash in the middle this starts again, with the same outcome.
 *
 * @throws Error if both the service and the new version changed a file
 */
async function installService(unpacked: string, packed: PackedFiles, directory: string): Promise<void> {
  if (installedArchive(directory) !== packed.sha256) {
    const plan = planInstallation(unpacked, packed, directory)
    await replaceFiles(plan, unpacked, directory, copyDurably)
    writeRecord(directory, plan.record)
  }
  for (const tree of packed.trees) await linkTree(unpacked, tree, directory)
}

/** The same for a server, whose unpacked files are durable already and are used for nothing else. */
export async function installByLinks(
  plan: Installation,
  unpacked: string,
  { trees }: PackedFiles,
  directory: string
): Promise<void> {
  if (plan.replaced.length + plan.removed.length > 0)
    writeRecord(directory, { sha256: '', files: readInstalled(directory).files, pending: plan.record.files })
  await replaceFiles(plan, unpacked, directory, (from, to) => link(from, to).catch(() => copyDurably(from, to)))
  // The commit is behind, so the record must not become durable before the names that it describes.
  const changed = [...plan.directories, ...plan.replaced, ...plan.removed].map((path) => dirname(join(directory, path)))
  await inParallel([...new Set(changed)], syncOne)
  writeRecord(directory, plan.record)
  for (const tree of trees) await linkTree(unpacked, tree, directory)
}

type Place = (from: string, to: string) => Promise<void>

async function replaceFiles(plan: Installation, unpacked: string, directory: string, place: Place): Promise<void> {
  for (const path of plan.directories) mkdirSync(join(directory, path), { recursive: true })
  await inParallel(plan.replaced, (path) => install(join(unpacked, path), join(directory, path), place))
  for (const path of plan.removed) removeFile(join(directory, path))
}

/** @param installed fingerprint of the file that the version before installed there */
function isReplaced(path: string, found: string | null, wanted: string, installed: string | undefined): boolean {
  if (found === null || isCopiedLink(path, found, installed)) return true
  if (installed === wanted || installed === undefined) return false
  if (found === installed) return true
  throw new Error(
    `${path} was changed by the service, and its new version brings another one; make the file in the transform, or name it in "exclude" of upgrade.ts`
  )
}

/**
 * A transform has copied the link by the functions of node, which by default write the whole path of what it leads to: there, in the state
 * of the old version.
 */
const isCopiedLink = (path: string, found: string, installed = ''): boolean =>
  found.startsWith('link /') &&
  /^link [^/]/.test(installed) &&
  found.endsWith(`/${join(dirname(path), installed.slice('link '.length))}`)

function readRecord(directory: string): InstalledFiles {
  const file = join(directory, RECORD)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : { sha256: '', files: {} }
}

/** The record, with the files that an interrupted installation has put in place. */
function readInstalled(directory: string): InstalledFiles {
  const { sha256, files, pending = {} } = readRecord(directory)
  const placed = Object.entries(pending).filter(([path, what]) => fingerprint(join(directory, path)) === what)
  return { sha256, files: { ...files, ...Object.fromEntries(placed) } }
}

const writeRecord = (directory: string, record: InstalledFiles): void =>
  writeAtomically(join(directory, RECORD), JSON.stringify(record))

/** Replaces a file at once, and only when its contents are durable. */
async function install(from: string, to: string, place: Place): Promise<void> {
  const draft = `${to}.upstart-new`
  removeFile(draft)
  const status = await lstat(from)
  if (status.isSymbolicLink()) await symlink(readlinkSync(from), draft)
  else await place(from, draft)
  move(draft, to)
}

async function copyDurably(from: string, to: string): Promise<void> {
  await copyFile(from, to, constants.COPYFILE_FICLONE)
  await syncOne(to)
}

/** Identifies the contents of a file or link, and whether it is executable; null if there is none. */
function fingerprint(path: string): string | null {
  const status = lstatSync(path, { throwIfNoEntry: false })
  if (status === undefined) return null
  if (status.isSymbolicLink()) return `link ${readlinkSync(path)}`
  if (!status.isFile()) return 'other'
  const digest = sha256OfFile(path)
  return (status.mode & 0o100) === 0 ? digest : `executable ${digest}`
}

interface Found {
  path: string
  isDirectory: boolean
}

/** Everything below a directory except packages, a directory before its entries. */
function below(directory: string, trees: ReadonlySet<string>, prefix = ''): Found[] {
  return readdirSync(join(directory, prefix), { withFileTypes: true }).flatMap((entry) => {
    const path = `${prefix}${entry.name}`
    if (trees.has(path)) return []
    if (!entry.isDirectory()) return [{ path, isDirectory: false }]
    return [{ path, isDirectory: true }, ...below(directory, trees, `${path}/`)]
  })
}
