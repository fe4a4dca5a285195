/** Makes files and directories durable, either one by one or with a single `syncfs` call for their whole file system. */
import { fsync, fsyncSync, lstatSync, statfsSync } from 'node:fs'
import { resolve } from 'node:path'
import { promisify } from 'node:util'
import { bytePath } from './byte-paths.ts'
import { openReadable, walk, withPlace } from './held-directory.ts'

/** The `statfs` types of ext4, XFS and btrfs. On these, `syncfs` is reliable, and every change of a file updates its change time. */
export const LOCAL_SYSTEMS: ReadonlySet<number> = new Set([0xef53, 0x58465342, 0x9123683e])
/** With this many files or more, `syncfs` is faster, even though it also waits for the writes of other programs. */
const MANY = 256
/** This many files are synced in parallel, which is enough to fill a disk's queue and is well below the open file limit. */
const SYNC_WIDTH = 16
/** Up to this many files are synced sequentially, because the first sync does most of the work for the rest. */
const FEW = 8

const syncLater = promisify(fsync)

/** Syncs the whole file system that a path is on. @returns false if that is not possible, in which case the caller must sync each file */
export async function syncFileSystemOf(path: string | Buffer): Promise<boolean> {
  // Every hosted process loads this module, and most of them sync only single files.
  const calls = (await import('./file-calls.ts')).fileCalls()
  if (calls === undefined || !LOCAL_SYSTEMS.has(statfsSync(path).type)) return false
  using file = openReadable(path, true)
  return await calls.syncFileSystem(file.descriptor)
}

/** Syncs the given files and directories, skipping any that no longer exist. @param paths maps each byte path to its device */
export async function syncAll(paths: ReadonlyMap<string, number>): Promise<void> {
  const byDevice = Map.groupBy(paths, ([, device]) => device)
  for (const written of byDevice.values()) {
    const named = written.map(([path]) => path)
    const place = named.length >= MANY ? named.find(isThere) : undefined
    if (place !== undefined && (await withPlace(place, syncFileSystemOf))) continue
    const present = named.filter(isThere)
    if (present.length <= FEW) for (const path of present) withPlace(path, syncNow)
    else await syncEach(present, (path) => withPlace(path, syncOne))
  }
}

/** Syncs paths in parallel. Unlike `syncAll`, it never blocks, and does not wait for the writes of other programs. */
export async function syncEach(
  paths: readonly string[],
  sync: (path: string) => Promise<void> = syncOne
): Promise<void> {
  for (let at = 0; at < paths.length; at += SYNC_WIDTH)
    await Promise.all(paths.slice(at, at + SYNC_WIDTH).map((path) => sync(path)))
}

const isThere = (path: string): boolean =>
  withPlace(path, (place) => lstatSync(place, { throwIfNoEntry: false })) !== undefined

/** Syncs a directory and everything below it. @param except the name of an entry to skip */
export async function syncTree(directory: string, except?: string): Promise<void> {
  const skipped = except && bytePath(resolve(directory, except))
  const found = new Map<string, number>()
  for (const { path, status } of walk(directory, (one) => one === skipped))
    if (status.isDirectory() || status.isFile()) found.set(path, status.dev)
  await syncAll(found)
}

/** Makes the contents of a file, or the names in a directory, durable. */
export function syncNow(path: string | Buffer): void {
  using file = openReadable(path, true)
  fsyncSync(file.descriptor)
}

/** Like `syncNow`, but does not block the event loop. */
export async function syncOne(path: string | Buffer): Promise<void> {
  using file = openReadable(path, true)
  await syncLater(file.descriptor)
}
