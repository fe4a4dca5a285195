/**
 * Finds the files of a state directory that processes still have open although they were deleted. The kernel does not
 * say who has deleted a file, so the ways in which programs do that on purpose are recognized by their traces. Linux only. Paths are
 * byte paths, relative to the state directory.
 */
import { lstatSync, readdirSync, realpathSync, type Stats, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { unlessCode, unlessMissing } from '../../src/error-codes.ts'
import { bytePath, systemPath } from '../files/byte-paths.ts'
import { isScratchFile } from '../files/state-files.ts'
import { isOpenForWriting } from '../os/open-files.ts'
import { readProcessLink, unlessUnreadable } from '../os/processes.ts'

const DELETED = ' (deleted)'

export interface DeletedFile {
  path: string
  /** The entry in /proc through which the file can still be opened. */
  source: string
  status: Stats
  isWritable: boolean
}

export interface OpenState {
  /** The open files that have a name. */
  named: Set<string>
  /** The deleted files by their inodes, without scratch files. */
  deleted: Map<number, DeletedFile>
}

export async function scanOpenState(directory: string, pids: readonly number[]): Promise<OpenState> {
  // A sandbox shows the path that was mounted, and any other process shows the real path.
  const prefixes = [directory, resolveLinks(directory)].map((one) => `${bytePath(one)}/`)
  const found: OpenState = { named: new Set(), deleted: new Map() }
  for (const pid of pids) {
    for (const descriptor of unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []) {
      const link = readProcessLink(pid, `fd/${descriptor}`, 'latin1')
      const prefix = prefixes.find((one) => link.startsWith(one))
      if (prefix === undefined) continue
      if (!link.endsWith(DELETED)) {
        found.named.add(link.slice(prefix.length))
        continue
      }
      const [path, source] = [link.slice(prefix.length, -DELETED.length), `/proc/${pid}/fd/${descriptor}`]
      const status = isScratchFile(path) ? null : unlessUnreadable(() => statSync(source))
      if (status?.isFile() !== true || status.nlink > 0) continue
      const isWritable = found.deleted.get(status.ino)?.isWritable === true || isOpenForWriting(pid, descriptor)
      found.deleted.set(status.ino, { path, source, status, isWritable })
    }
    // A database server may have hundreds of processes.
    await setImmediate()
  }
  return found
}

/** The directory itself may have been deleted too. */
const resolveLinks = (path: string): string =>
  unlessMissing(() => realpathSync.native(path), undefined) ?? join(resolveLinks(dirname(path)), basename(path))

export const statusIn = (directory: string, path: string): Stats | undefined =>
  unlessCode(() => lstatSync(systemPath(join(bytePath(directory), path))), undefined, 'ENOENT', 'ENOTDIR')

const seriesOf = (name: string): string =>
  name.replaceAll(/[\da-f]*\d[\da-f]*/gi, (digits) => '0'.repeat(digits.length))

/**
 * Whether another file has taken over: one with the same name, or the later files of a numbered series whose earlier files are
 * gone too. An idle connection of PostgreSQL, for example, keeps a removed WAL segment open for days.
 */
export function isSuperseded(directory: string, path: string): boolean {
  if (statusIn(directory, path) !== undefined) return true
  const [name, parent] = [basename(path), systemPath(join(bytePath(directory), dirname(path)))]
  const names = unlessCode(() => readdirSync(parent, { encoding: 'latin1' }), [], 'ENOENT', 'ENOTDIR')
  const series = names.filter((one) => one.length === name.length && seriesOf(one) === seriesOf(name))
  return series.length > 0 && series.every((one) => one > name)
}
