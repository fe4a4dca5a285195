/**
 * Finds the files that a sandboxed process has created outside of its state, and that vanish when it exits (SPEC H9). The
 * sandbox is inspected from outside, through /proc. Linux only.
 */
import { type Dirent, lstatSync, opendirSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import { unescapeMountField } from '../../base/os/mount-table.ts'
import { familyOf, readProcessFile, unlessUnreadable } from '../../base/os/processes.ts'
import { isAtLimit } from '../../base/os/system-errors.ts'
import { ProcessRecords } from './orphans.ts'
import { SHARED_MEMORY, TEMPORARY } from './sandbox-mounts.ts'

/** The files that the process of an object has written to the sandbox's root file system, which is in memory. */
export interface VolatileFiles {
  object: string
  /** A process in the sandbox. The files can be copied from /proc/PID/root while it runs. */
  pid: number
  /** The first few paths, as the process sees them. */
  paths: string[]
}

/** A search reads at most this many directory entries, because it blocks the event loop. */
const MAX_ENTRIES = 2_000
const MAX_PATHS = 3
/** The paths that are not reported: temporary directories, and the file that `nameLoopback` writes at every start. */
const EXPECTED = [...TEMPORARY, '/var/run', '/etc/hosts']

/** Returns whether a process runs in a sandbox whose root is in memory. */
function isInSandbox(pid: number): boolean {
  const hasMemoryRoot = /^(\S+ ){4}\/ .* - tmpfs /m.test(readProcessFile(pid, 'mountinfo'))
  return hasMemoryRoot && readProcessFile(pid, 'root/proc/1/comm').trim() === 'bwrap'
}

/** Returns a process inside the sandbox of a hosted process, or undefined if there is none. */
const findInsider = (leader: number): number | undefined => familyOf(leader).slice(1).find(isInSandbox)

/**
 * Yields the files and the empty directories that a process has created at or below `top`. Mounts of host paths, the
 * directories that lead to them, and symlinks are skipped.
 * @param entered the mounts to search in addition to the root file system
 * @param skipped the paths that are not searched
 */
function* createdEntries(
  pid: number,
  top: string,
  entered: readonly string[],
  skipped: readonly string[] = []
): Iterable<[string, isFile: boolean]> {
  const lines = readProcessFile(pid, 'mountinfo', 'utf8').split('\n')
  const points = lines.map((line) => unescapeMountField(line.split(' ')[4] ?? ''))
  const directories = ['/']
  let left = MAX_ENTRIES
  for (const directory of directories) {
    let isEmpty = true
    for (const entry of entriesOf(pid, directory, top)) {
      if (left-- === 0) return
      isEmpty = false
      const path = join(directory, entry.name)
      if (skipped.includes(path) || (points.includes(path) && !entered.includes(path))) continue
      if (entry.isDirectory()) directories.push(path)
      else if (entry.isFile() && isWithin(path, top)) yield [path, true]
    }
    if (isEmpty && isWithin(directory, top) && !points.some((point) => isWithin(point, directory)))
      yield [directory, false]
  }
}

/** Yields the entries of a directory in the sandbox. Above `top`, only the entry that leads to `top` is read. */
function* entriesOf(
  pid: number,
  directory: string,
  top: string
): Iterable<Pick<Dirent, 'name' | 'isFile' | 'isDirectory'>> {
  const path = `/proc/${pid}/root${directory}`
  const attempt = <T>(read: () => T): T | null => unlessCode(() => unlessUnreadable(read), null, 'ENOTDIR', 'ELOOP')
  if (directory.length < top.length) {
    const name = top.slice(directory.length).split('/').find(Boolean)!
    const status = attempt(() => lstatSync(join(path, name)))
    if (status !== null) yield { name, isFile: () => status.isFile(), isDirectory: () => status.isDirectory() }
    return
  }
  using opened = attempt(() => opendirSync(path))
  if (opened === null) return
  for (let entry = attempt(() => opened.readSync()); entry !== null; entry = attempt(() => opened.readSync()))
    yield entry
}

/**
 * Returns a file or directory that sandboxed code has created at one of these paths, or undefined if there is none.
 * @param directory the host's private directory
 */
export async function findRecreated(directory: string, paths: readonly string[]): Promise<string | undefined> {
  if (process.platform !== 'linux') return undefined
  const leaders = await new ProcessRecords(join(directory, 'processes')).running()
  for (const pid of leaders.flatMap((leader) => findInsider(leader) ?? []))
    for (const path of paths)
      for (const [found] of createdEntries(pid, path, [...TEMPORARY, '/dev', SHARED_MEMORY])) return found
  return undefined
}

/** Watches the root file system of one hosted process whose root is writable. */
export class RootWatch {
  readonly #object: string
  readonly #leader: number
  #pid: number | undefined
  /** The free inodes and blocks at the last search. The search is repeated only if they have changed. */
  #usage = ''
  #found: VolatileFiles | undefined

  constructor(object: string, leader: number) {
    this.#object = object
    this.#leader = leader
  }

  /** Returns the files, or undefined if there are none. At the open file limit, it returns the previous result. */
  poll(): VolatileFiles | undefined {
    try {
      return this.#search()
    } catch (error) {
      if (!isAtLimit(error)) throw error
      return this.#found
    }
  }

  #search(): VolatileFiles | undefined {
    this.#pid ??= findInsider(this.#leader)
    const pid = this.#pid
    const status = pid === undefined ? null : unlessUnreadable(() => statfsSync(`/proc/${pid}/root`))
    if (pid === undefined || status === null) return undefined
    const usage = `${status.ffree}:${status.bfree}`
    if (usage === this.#usage) return this.#found
    const files = [...createdEntries(pid, '/', [], EXPECTED)].flatMap(([path, isFile]) => (isFile ? path : []))
    this.#found =
      files.length === 0 ? undefined : { object: this.#object, pid, paths: files.sort().slice(0, MAX_PATHS) }
    this.#usage = usage
    return this.#found
  }
}
