/**
 * Finds the processes that have files open below a directory. Containers and bind mounts give the same file different paths, so
 * files are compared by device and by their path within that device. Linux only. Only root can see the files of all users.
 */

import { readdirSync, readFileSync, realpathSync } from 'node:fs'
import { isBelow, type Mount, parseMounts } from './mount-table.ts'
import { nameOf, processIds, readProcessFile, readProcessLink, unlessUnreadable } from './processes.ts'

export interface OpenFile {
  pid: number
  /** The name of the program. */
  name: string
  /** One of its open files, with the path as this process sees it. */
  file: string
}

/** The encoding of byte paths, in which each character stands for one byte. */
const BYTES = 'latin1'

/**
 * Returns one open file for each process, other than this one, that uses the given paths.
 * @param onlyWriters whether to ignore read-only access
 */
export function openFilesBelow(paths: readonly string[], onlyWriters = false): OpenFile[] {
  if (process.platform !== 'linux') return []
  const mounts = new Map<string, Mount[]>()
  const mountsOf = (pid: number | 'self'): Mount[] => {
    const namespace = readProcessLink(pid, 'ns/mnt')
    return mounts.getOrInsertComputed(namespace, () => parseMounts(readProcessFile(pid, 'mountinfo')))
  }
  const own = mountsOf('self')
  const places = paths.flatMap((path) => {
    const real = unlessUnreadable(() => realpathSync(path))
    return real === null ? [] : [{ path, place: placeOf(Buffer.from(real).toString(BYTES), own) }]
  })
  /** Caches lookups per mount namespace, because many processes have the same libraries and logs open. */
  const known = new Map<Mount[], Map<string, string | undefined>>()
  const pathOf = (file: string, seen: Mount[]): string | undefined => {
    const paths = known.getOrInsertComputed(seen, () => new Map<string, string | undefined>())
    return paths.getOrInsertComputed(file, () => {
      const place = placeOf(file, seen)
      const above = places.find((one) => isBelow(place, one.place))
      return above && above.path + Buffer.from(place.slice(above.place.length), BYTES).toString()
    })
  }
  return processIds().flatMap((pid) => {
    if (pid === process.pid) return []
    const seen = mountsOf(pid)
    for (const { file, isWritable } of filesOf(pid)) {
      const path = pathOf(file, seen)
      if (path !== undefined && (!onlyWriters || isWritable())) return [{ pid, name: nameOf(pid), file: path }]
    }
    return []
  })
}

/** Returns a key that consists of the file's device and its path within that device. */
function placeOf(path: string, mounts: readonly Mount[]): string {
  let best: Mount | undefined
  // A later mount hides an earlier mount at the same point.
  for (const mount of mounts)
    if (isBelow(path, mount.point) && mount.point.length >= (best?.point.length ?? 0)) best = mount
  if (best === undefined) return path
  const rest = path.slice(best.point === '/' ? 0 : best.point.length)
  return `${best.device}:${best.root === '/' ? '' : best.root}${rest}`
}

/** Yields the open and memory-mapped files of a process. */
function* filesOf(pid: number): Iterable<{ file: string; isWritable(): boolean }> {
  for (const descriptor of unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []) {
    const file = readProcessLink(pid, `fd/${descriptor}`, BYTES)
    if (file.startsWith('/')) yield { file, isWritable: () => isOpenForWriting(pid, descriptor) }
  }
  const mapped = new Map<string, boolean>()
  for (const line of readProcessFile(pid, 'maps').split('\n')) {
    const at = line.indexOf('/')
    if (at < 0) continue
    const file = line.slice(at)
    // Changes to a private mapping do not reach the file.
    mapped.set(file, mapped.get(file) === true || /^\S+ .w.s/.test(line))
  }
  for (const [file, isShared] of mapped) yield { file, isWritable: () => isShared }
}

export function isOpenForWriting(pid: number, descriptor: string): boolean {
  const text = readProcessFile(pid, `fdinfo/${descriptor}`)
  const flags = Number.parseInt(/^flags:\s+(\d+)/m.exec(text)?.[1] ?? '0', 8)
  // The lowest two bits are the access mode, and 0 means read-only.
  return (flags & 3) !== 0
}

/**
 * Whether a descriptor may refer to one of the expected files. Unlike `stat`, this does not ask the file system, which may be that of a
 * volume that hangs. Linux shows the inode since version 5.14.
 * @param source the descriptor's path in /proc
 */
export function mayHaveInode(source: string, isExpected: (inode: number) => boolean): boolean {
  const text = unlessUnreadable(() => readFileSync(source.replace('/fd/', '/fdinfo/'), BYTES))
  const [, inode] = /^ino:\s+(\d+)/m.exec(text ?? '') ?? []
  return inode === undefined || isExpected(Number(inode))
}
