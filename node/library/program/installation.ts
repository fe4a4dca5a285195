/**
 * Installs program files that the bundle contains as a single archive (SPEC Y21). The archive holds the program's
 * packages, or the whole directory of an unmodified service. It is unpacked once per state directory. This code is itself part
 * of the bundle.
 *
 * `installation-plan.ts` decides what happens to each file in a service's directory, and this file carries out that plan.
 */
import {
  chmodSync,
  constants,
  createReadStream,
  existsSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { copyFile, cp, link, lstat, mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { extract as tarExtract } from 'tar-stream'
import { move, moveDurably } from '../../base/files/directories.ts'
import { partsOf, readPart } from '../../base/files/file-contents.ts'
import { syncNow, syncOne } from '../../base/files/file-sync.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { removeFile, removeIfEmpty, removeTree } from '../../base/files/removed-trees.ts'
import { type ArchivedFiles, listOf, locateArchive, openArchive } from './archived-files.ts'
import {
  describeInstallation,
  type Installation,
  noChanges,
  planInstallation,
  refuseConflicts,
  symlinkTarget
} from './installation-plan.ts'
import { installedArchive, parentsOf, writeRecord } from './installation-record.ts'

export interface PackedFiles {
  /** The path of the archive within the bundle. */
  archive: string
  sha256: string
  /** The package directories. They are symlinked into the program's working directory, because copying them would be slow. */
  trees: readonly string[]
  /** The other archives in the bundle that hold the contents of some of this archive's files. */
  lenders?: readonly string[]
  /** The name of the list next to the archive. The module has to name it, so that a copy of the module includes the list. */
  list?: string
}

/**
 * The pax header that marks an entry whose contents are stored in another archive. Its value is `[archive, offset,
 * length]` as JSON.
 */
export const BORROWED = 'UPSTART.borrowed'

/**
 * Installs a program's files in its working directory. `place` is the directory in which the unpacked archive is cached for
 * later starts.
 */
export interface Installer {
  /** Fills the cache, so that a later installation need not. */
  unpackIn(place: string): Promise<unknown>
  /** Installs the files for a program that runs in a temporary directory. */
  copyTo(directory: string, place: string): Promise<void>
  /**
   * Installs the files for a service that runs in the directory that holds its data.
   * @returns messages for the service's log
   */
  installIn(directory: string, place: string): Promise<string[]>
}

/**
 * Creates the installer. This function is imported only by the modules of programs that have an archive, because the tar reader
 * is larger than all other code in such a module.
 */
export const installerOf = (packed: PackedFiles, bundle: string): Installer => ({
  unpackIn: (place) => unpackDurably(bundle, packed, place),
  copyTo: async (directory, place) => {
    // A cache inside the temporary directory would never be reused, so unpack the archive directly.
    if (dirname(place) === directory) await unpack(bundle, packed.archive, directory)
    else await copyFiles(await unpackOnce(bundle, packed, place), packed, directory)
  },
  installIn: async (directory, place) =>
    await installService(await unpackOnce(bundle, packed, place), packed, directory)
})

/** The number of files that are written concurrently. */
const CONCURRENCY = 16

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
  const directory = join(place, 'files')
  const complete = join(place, 'complete')
  if (existsSync(complete) && readFileSync(complete, 'latin1') === sha256)
    return { directory, synced: Promise.resolve() }
  await removeTree(place)
  await mkdir(directory, { recursive: true })
  await unpack(bundle, archive, directory)
  return { directory, synced: syncFiles(directory).then(() => writeFile(complete, sha256)) }
}

/** Unpacks an archive of the bundle into an existing directory, without syncing the files. */
export async function unpack(bundle: string, archive: string, directory: string): Promise<void> {
  const located = locateArchive(bundle, archive)
  if (existsSync(listOf(located))) return writeListed(await openArchive(bundle, { archive }), directory)
  const extract = tarExtract()
  const reading = pipeline(createReadStream(located), extract)
  // An error also terminates the loop, and is reported by the final `await`.
  reading.catch(() => undefined)
  const made = new Set([directory])
  for await (const entry of extract) {
    const { name, type, mode, linkname } = entry.header
    const path = join(directory, name)
    // The archive has no directory entry for a file that the author listed individually.
    if (!made.has(dirname(path))) mkdirSync(dirname(path), { recursive: true })
    made.add(dirname(path))
    // The owner must be able to write to every directory, because later versions replace the files in it.
    if (type === 'directory') makeDirectory(path, mode! | 0o700)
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

function writeListed(archive: ArchivedFiles, directory: string): void {
  for (const file of archive.files) {
    const path = join(directory, file.path)
    if (file.type === 'directory') makeDirectory(path, file.mode | 0o700)
    else if (file.type === 'symlink') symlinkSync(file.target!, path)
  }
  const regular = archive.files.filter(({ type }) => type === 'file')
  archive.write(regular, directory)
}

/** Creates a directory if it is missing, and sets its permissions regardless of the umask. */
function makeDirectory(path: string, mode: number): void {
  mkdirSync(path, { recursive: true, mode })
  chmodSync(path, mode)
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

/**
 * Installs the unpacked files in the directory where the service runs and writes its data.
 * @throws Error if files conflict, unless this is a rollback
 */
async function installService(unpacked: string, packed: PackedFiles, directory: string): Promise<string[]> {
  const isInstalled = installedArchive(directory) === packed.sha256
  const plan = isInstalled ? noChanges() : planInstallation({ ...packed, unpacked }, directory)
  if (!plan.isReturn) refuseConflicts(plan)
  await carryOut(plan, unpacked, packed, directory, copyDurably)
  return describeInstallation(plan)
}

/** Installs the files of a server. It uses hard links where it can, because the unpacked files are already synced and have no other use. */
export const installByLinks = (plan: Installation, unpacked: string, packed: PackedFiles, directory: string) =>
  carryOut(plan, unpacked, packed, directory, (from, to) => link(from, to).catch(() => copyDurably(from, to)))

/**
 * Installs the files of a program that has no package directories, and so needs no cache afterwards.
 * @throws Error if files conflict, unless this is a rollback
 */
export async function installWithoutCache(bundle: string, packed: PackedFiles, directory: string, place: string) {
  // An interrupted installation may have left hard links to files that have been modified since.
  await removeTree(place)
  const unpacked = await unpackDurably(bundle, packed, place)
  const plan = planInstallation({ ...packed, unpacked }, directory)
  if (!plan.isReturn) refuseConflicts(plan)
  await installByLinks(plan, unpacked, packed, directory)
  await removeTree(place)
  return { isReturn: plan.isReturn, messages: describeInstallation(plan) }
}

type Place = (from: string, to: string) => Promise<void>

async function carryOut(plan: Installation, unpacked: string, { trees }: PackedFiles, directory: string, place: Place) {
  const { directories, replaced, removed, emptied, saved, records } = plan
  if (records !== undefined) {
    if (replaced.length + removed.length + emptied.length + saved.length > 0) writeRecord(directory, records.during)
    for (const path of removed) removeFile(join(directory, path))
    for (const path of emptied) removeIfEmpty(join(directory, path))
    for (const path of saved) save(directory, path, join(plan.savedIn, path))
    for (const [path, mode] of directories) makeDirectory(join(directory, path), mode)
    await inParallel(replaced, (path) => install(join(unpacked, path), join(directory, path), place))
    // The record must not reach the disk before the entries that it describes, because a lost entry would look like a deleted
    // file. All directories are synced, since an interrupted installation may have changed them.
    const parents = [...removed, ...emptied].map((path) => dirname(path))
    const changed = new Set(['.', ...Object.keys(records.after.directories!), ...parents])
    const paths = [...changed].map((path) => `${join(directory, path)}/`)
    await inParallel(paths.filter(existsSync), syncOne)
    writeRecord(directory, records.after)
  }
  for (const tree of trees) await linkTree(unpacked, tree, directory)
}

/** Moves a file of the service out of the way. The new directories are private, because the file's own directory may have been. */
function save(directory: string, path: string, to: string): void {
  mkdirSync(dirname(join(directory, to)), { recursive: true, mode: 0o700 })
  for (const parent of [...parentsOf(to), '.']) syncNow(join(directory, parent))
  moveDurably(join(directory, path), join(directory, to))
}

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
