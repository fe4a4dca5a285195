/**
 * Installs program files that the bundle contains as a single archive (SPEC Y20, Y21). The archive holds the program's
 * packages, or the whole directory of an unmodified service. It is unpacked once per state directory. This code is itself part
 * of the bundle, so it also runs on peers of earlier releases.
 *
 * In a service's directory, a file that only the service has changed is kept, and a file that only the new version has changed
 * is replaced. If both have changed the same file, the installation fails.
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
  /** The path of the archive within the bundle. */
  archive: string
  sha256: string
  /** The package directories. They are symlinked into the program's working directory, because copying them would be slow. */
  trees: readonly string[]
  /** The other archives in the bundle that hold the contents of some of this archive's files. */
  lenders?: readonly string[]
}

/**
 * The pax header that marks an entry whose contents are stored in another archive (SPEC X13). Its value is `[archive, offset,
 * length]` as JSON.
 */
export const BORROWED = 'UPSTART.borrowed'

/**
 * Installs a program's files in its working directory. `place` is the directory in which the unpacked archive is cached for
 * later starts.
 */
export interface Installer {
  /** Installs the files for a program that runs in a temporary directory. */
  copyTo(directory: string, place: string): Promise<void>
  /** Installs the files for a service that runs in the directory that holds its data. */
  installIn(directory: string, place: string): Promise<void>
}

/**
 * Creates the installer. This function is imported only by the modules of programs that have an archive, because the tar reader
 * is larger than all other code in such a module.
 */
export const installerOf = (packed: PackedFiles, bundle: string): Installer => ({
  copyTo: async (directory, place) => {
    // A cache inside the temporary directory would never be reused, so unpack the archive directly.
    if (dirname(place) === directory) await unpack(bundle, packed.archive, directory)
    else await copyFiles(await unpackOnce(bundle, packed, place), packed, directory)
  },
  installIn: async (directory, place) =>
    await installService(await unpackOnce(bundle, packed, place), packed, directory)
})

/** The file in a service's directory that lists the installed files and their fingerprints. */
export const RECORD = '.upstart-files.json'
/** The number of files that are written concurrently. */
const CONCURRENCY = 16

interface InstalledFiles {
  sha256: string
  /** The fingerprint of each file, by path. */
  files: Record<string, string>
  /**
   * The files that are currently being installed for a server. If the installation is interrupted, the next version (possibly a
   * rollback) must replace them.
   */
  pending?: Record<string, string>
}

/**
 * Unpacks the archive into `place`, unless it is already there. The files are synced to disk in the background while the
 * program runs. The `complete` marker is written only after the sync, so a crash before that point makes the next start unpack
 * the files again.
 */
async function unpackOnce(bundle: string, packed: PackedFiles, place: string): Promise<string> {
  const { directory, synced } = await beginUnpacking(bundle, packed, place)
  // If the sync fails, the next start has to unpack the archive again. A lasting error is reported by that start.
  synced.catch(() => undefined)
  return directory
}

/** Like `unpackOnce`, but waits until the files have been synced to disk. */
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
  // An error also terminates the loop, and is reported by the final `await`.
  reading.catch(() => undefined)
  const made = new Set([directory])
  for await (const entry of extract) {
    const { name, type, mode, linkname } = entry.header
    const path = join(directory, name)
    // The archive has no directory entry for a file that the author listed individually.
    if (!made.has(dirname(path))) mkdirSync(dirname(path), { recursive: true })
    made.add(dirname(path))
    if (type === 'directory') mkdirSync(path, { recursive: true })
    else if (type === 'symlink') symlinkSync(linkname!, path)
    else {
      // Synchronous writes take a third of the time, and blocking is harmless because the program has not started yet.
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
    if (bytes.length < part.end - part.at) throw new Error(`${archive} in the bundle is truncated`)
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
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
}

/** Copies the unpacked files to a program's working directory, and symlinks the packages. */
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
  await symlink(symlinkTarget(unpacked, tree, directory), path)
}

/** Returns the target for a package symlink. It is relative because the state directory moves with each upgrade. */
const symlinkTarget = (unpacked: string, tree: string, directory: string): string =>
  relative(dirname(join(directory, tree)), join(unpacked, tree))

/** The changes that installing an archive makes to a directory. Paths are relative to that directory. */
export interface Installation {
  directories: string[]
  replaced: string[]
  /** The archive's files that are not installed, because the service has its own, different file at that path. */
  kept: string[]
  /** The files to delete. An earlier version installed them, the service has not modified them, and the new archive lacks them. */
  removed: string[]
  record: InstalledFiles
}

/** Returns the hash of the archive that is installed in a directory, or an empty string if there is none. */
export function installedArchive(directory: string): string {
  return readRecord(directory).sha256
}

/** Returns the paths of the installed symlinks. */
export function installedLinks(directory: string): string[] {
  return Object.entries(readRecord(directory).files).flatMap(([path, what]) => (what.startsWith('link ') ? [path] : []))
}

/** Computes the changes without applying them. @throws Error if both the service and the new version have changed the same file */
export function planInstallation(unpacked: string, { sha256, trees }: PackedFiles, directory: string): Installation {
  const before = readInstalled(directory)
  if (before.sha256 === sha256) return { directories: [], replaced: [], kept: [], removed: [], record: before }
  const found = listTree(unpacked, new Set(trees))
  const files = found.filter((one) => !one.isDirectory).map(({ path }) => path)
  const wanted = Object.fromEntries(files.map((path) => [path, fingerprint(join(unpacked, path))!]))
  for (const tree of trees) wanted[tree] = `link ${symlinkTarget(unpacked, tree, directory)}`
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
 * Installs the unpacked files in the directory where the service runs and writes its data. Files that the service has modified
 * are kept, and obsolete files of earlier versions are removed. Running this function again after a crash gives the same
 * result.
 * @throws Error if both the service and the new version have changed the same file
 */
async function installService(unpacked: string, packed: PackedFiles, directory: string): Promise<void> {
  if (installedArchive(directory) !== packed.sha256) {
    const plan = planInstallation(unpacked, packed, directory)
    await replaceFiles(plan, unpacked, directory, copyDurably)
    writeRecord(directory, plan.record)
  }
  for (const tree of packed.trees) await linkTree(unpacked, tree, directory)
}

/**
 * Like `installService`, but for a server. It uses hard links where it can, because the unpacked files are already synced and
 * have no other use.
 */
export async function installByLinks(
  plan: Installation,
  unpacked: string,
  { trees }: PackedFiles,
  directory: string
): Promise<void> {
  if (plan.replaced.length + plan.removed.length > 0)
    writeRecord(directory, { sha256: '', files: readInstalled(directory).files, pending: plan.record.files })
  await replaceFiles(plan, unpacked, directory, (from, to) => link(from, to).catch(() => copyDurably(from, to)))
  // The upgrade is already committed, so the record must not reach the disk before the directory entries that it describes.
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

/**
 * Whether the file at `path` should be replaced by the new version's file.
 * @param installed the fingerprint of the file that the previous version installed there
 */
function isReplaced(path: string, found: string | null, wanted: string, installed: string | undefined): boolean {
  if (found === null || isCopiedLink(path, found, installed)) return true
  if (installed === wanted || installed === undefined) return false
  if (found === installed) return true
  throw new Error(
    `${path} was modified by the service and also differs in the new version; generate the file in the migration, or add it to "exclude" in upgrade.ts`
  )
}

/**
 * Whether the file is a copy that a transform function made of an installed relative symlink. By default, Node's copy functions
 * turn a relative symlink into an absolute one, which then points into the old version's state.
 */
const isCopiedLink = (path: string, found: string, installed = ''): boolean =>
  found.startsWith('link /') &&
  /^link [^/]/.test(installed) &&
  found.endsWith(`/${join(dirname(path), installed.slice('link '.length))}`)

function readRecord(directory: string): InstalledFiles {
  const file = join(directory, RECORD)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : { sha256: '', files: {} }
}

/** Reads the record, and adds the files that an interrupted installation has already put in place. */
function readInstalled(directory: string): InstalledFiles {
  const { sha256, files, pending = {} } = readRecord(directory)
  const placed = Object.entries(pending).filter(([path, what]) => fingerprint(join(directory, path)) === what)
  return { sha256, files: { ...files, ...Object.fromEntries(placed) } }
}

const writeRecord = (directory: string, record: InstalledFiles): void =>
  writeAtomically(join(directory, RECORD), JSON.stringify(record))

/** Replaces a file atomically, after its new contents have been synced to disk. */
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

/**
 * Returns a string that identifies a file's contents and executable bit, or a symlink's target. Returns null if the path does
 * not exist.
 */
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

/** Lists a directory recursively, skipping the packages. Each directory comes before its entries. */
function listTree(directory: string, trees: ReadonlySet<string>, prefix = ''): Found[] {
  return readdirSync(join(directory, prefix), { withFileTypes: true }).flatMap((entry) => {
    const path = `${prefix}${entry.name}`
    if (trees.has(path)) return []
    if (!entry.isDirectory()) return [{ path, isDirectory: false }]
    return [{ path, isDirectory: true }, ...listTree(directory, trees, `${path}/`)]
  })
}
