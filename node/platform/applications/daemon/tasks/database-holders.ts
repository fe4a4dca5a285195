/**
 * Finds the processes outside of the peer that could write to an application's SQLite databases (SPEC Y41). The peer is not root, so
 * it combines three sources. A lease shows whether there is any writer. The descriptors in /proc name the writers of the peer's own
 * account, and the locks name those of other accounts. Linux only.
 */

import { type Dirent, fstatSync, lstatSync, opendirSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { unlessCode } from '../../../../../src/error-codes.ts'
import { withoutTrailingSlash } from '../../../../../src/upgrade/application/application-paths.ts'
import { isWithin } from '../../../../base/files/byte-paths.ts'
import { openReadable } from '../../../../base/files/held-directory.ts'
import { hasWriter, listLockers, lockKeyOf } from '../../../../base/os/file-writers.ts'
import { isOpenForWriting, mayHaveInode } from '../../../../base/os/open-files.ts'
import {
  isEnding,
  nameOf,
  processIds,
  readProcessLink,
  statusOf,
  unlessUnreadable
} from '../../../../base/os/processes.ts'
import { isDatabase } from '../../../../base/sqlite/file-format.ts'
import { STABLE_DIRECTORY } from '../../../../peer/process-protocol/stable-paths.ts'
import { describeOpen, type OpenDatabase } from './open-databases.ts'
import type { Holder } from './task-protocol.ts'

/** The search goes breadth first, and ends after this many entries. Databases are rarely as deep in the tree as uploads. */
const MAX_ENTRIES = 10_000
/** The event loop gets a turn after this many files or processes. */
const AT_ONCE = 32
const MIN_PAGE_BYTES = 512
/** A service that connects for each request may close its database between the lease and the scan, so one round proves nothing. */
const UNSEEN_ROUNDS = 5
const ROUND_MS = 20

/** A killed process keeps its files while the kernel frees its memory, and /proc no longer shows them. */
const EXITING_ROUNDS = 100

export interface Finding {
  holders: Holder[]
  /** The databases that the peer's own processes have open, so that an unseen holder would go unnoticed. */
  masked: string[]
}

interface Opener {
  pid: number
  database: string
  isWriter: boolean
}

/** The application may remove or replace any file at any time. */
const unlessChanged = <Result>(read: () => Result): Result | undefined =>
  unlessCode(read, undefined, 'ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES')

const isExiting = (pid: number): boolean => isEnding(pid) && (statusOf(pid)?.state ?? 'Z') !== 'Z'

/** Whether a writer that no scan has explained so far may still go away. */
const mayPass = (round: number): boolean =>
  round < UNSEEN_ROUNDS || (round < EXITING_ROUNDS && processIds().some(isExiting))

function withFile<Result>(file: string, read: (descriptor: number) => Result): Result | undefined {
  using opened = unlessChanged(() => openReadable(file))
  return opened !== undefined && fstatSync(opened.descriptor).isFile() ? read(opened.descriptor) : undefined
}

function isDatabaseFile(file: string): boolean {
  const status = unlessChanged(() => lstatSync(file))
  return status?.isFile() === true && status.size % MIN_PAGE_BYTES === 0 && withFile(file, isDatabase) === true
}

function readFirstEntries(directory: string, most: number): Dirent[] {
  using opened = opendirSync(directory)
  const entries: Dirent[] = []
  for (let entry = opened.readSync(); entry !== null && entries.length < most; entry = opened.readSync())
    entries.push(entry)
  return entries
}

/** The SQLite databases of one application. All paths are relative to its directory. */
export class Databases {
  readonly #directory: string
  readonly #paths = new Set<string>()
  /** Whether the search has seen all of the data. */
  isComplete = true
  /** The other processes that the last scan has seen with a database open, including those that only read. */
  open: OpenDatabase[] = []

  static async find(directory: string, data: readonly string[]): Promise<Databases> {
    const databases = new Databases(unlessChanged(() => realpathSync(directory)) ?? directory)
    await databases.#search(data)
    return databases
  }

  private constructor(directory: string) {
    this.#directory = directory
  }

  #at(path: string): string {
    return join(this.#directory, path)
  }

  async #search(data: readonly string[]): Promise<void> {
    const queue = data.map(withoutTrailingSlash).filter((path) => isWithin(this.#at(path), this.#directory))
    for (const [index, path] of queue.entries()) {
      if (index % AT_ONCE === AT_ONCE - 1) await setImmediate()
      const file = this.#at(path)
      if (isDatabaseFile(file)) this.#paths.add(path)
      else if (unlessChanged(() => lstatSync(file))?.isDirectory() === true) {
        const entries = unlessChanged(() => readFirstEntries(file, MAX_ENTRIES - queue.length)) ?? []
        queue.push(...entries.map(({ name }) => join(path, name)))
      }
    }
    this.isComplete = queue.length < MAX_ENTRIES
  }

  /** Returns a value for each database that changes with every commit. A reader may create an empty WAL, which does not count. */
  stamps(): Map<string, string> {
    const stampOf = (file: string): string => {
      const status = unlessChanged(() => lstatSync(file, { bigint: true }))
      return status === undefined || status.size === 0n ? '' : `${status.ino} ${status.size} ${status.mtimeNs}`
    }
    return new Map(
      [...this.#paths].map((path) => [path, `${stampOf(this.#at(path))} ${stampOf(`${this.#at(path)}-wal`)}`])
    )
  }

  /**
   * The scan of all processes also finds the databases that the search has missed, if they are open.
   * @param isOwn whether a process belongs to the peer
   * @param isStopped whether the scan would add to the downtime, so that it is skipped if no known database has a writer
   */
  async findHolders(isOwn: (pid: number) => boolean, isStopped: boolean): Promise<Finding> {
    if (isStopped && [...this.#paths].every((path) => this.#hasWriter(path) === false))
      return { holders: [], masked: [] }
    for (let round = 1, unexplained = [...this.#paths]; ; round++) {
      const openers = await this.#listOpeners()
      const writers = openers.filter(({ isWriter }) => isWriter)
      const isExplained = (path: string): boolean => writers.some(({ database }) => database === path)
      unexplained = unexplained.filter((path) => !isExplained(path) && this.#hasWriter(path) === true)
      if (unexplained.length > 0 && mayPass(round)) {
        await delay(ROUND_MS)
        continue
      }
      this.open = openers
        .filter(({ pid }) => !isOwn(pid))
        .flatMap(({ pid, database }) => withFile(this.#at(database), (file) => describeOpen(pid, database, file)) ?? [])
      const { own = [], other = [] } = Object.groupBy(writers, ({ pid }) => (isOwn(pid) ? 'own' : 'other'))
      const named = other.map(({ pid, database }) => ({ pid, database, name: nameOf(pid) }))
      const holders = [...named, ...unexplained.map((database) => ({ database }))]
      return { holders, masked: own.map(({ database }) => database) }
    }
  }

  #hasWriter(path: string): boolean | undefined {
    return withFile(this.#at(path), hasWriter)
  }

  async #listOpeners(): Promise<Opener[]> {
    const openers: Opener[] = []
    const visible = new Set<number>()
    for (const [index, pid] of processIds().entries()) {
      if (index % AT_ONCE === AT_ONCE - 1) await setImmediate()
      const descriptors = unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []
      const links = descriptors.map((descriptor) => readProcessLink(pid, `fd/${descriptor}`))
      if (links.some((link) => link !== '')) visible.add(pid)
      const opened = Map.groupBy(descriptors, (one, at) => this.#identify(links[at]!, `/proc/${pid}/fd/${one}`))
      for (const [database, held] of opened)
        if (database !== undefined)
          openers.push({ pid, database, isWriter: held.some((one) => isOpenForWriting(pid, one)) })
    }
    const lockers = listLockers()
    for (const database of this.#paths) {
      const pids = lockers.get(withFile(this.#at(database), lockKeyOf) ?? '') ?? []
      const isWriter = this.#hasWriter(database) !== false
      for (const pid of pids) if (!visible.has(pid)) openers.push({ pid, database, isWriter })
    }
    return openers
  }

  /** Returns the database that a descriptor refers to. A sandbox or a container may know that file by another path. */
  #identify(link: string, descriptorPath: string): string | undefined {
    const root = [this.#directory, STABLE_DIRECTORY].find((one) => link.startsWith(`${one}/`))
    const inside = root && link.slice(root.length + 1)
    if (inside !== undefined && isDatabaseFile(this.#at(inside))) this.#paths.add(inside)
    const name = basename(link)
    const candidates = [...this.#paths].filter((path) => basename(path) === name)
    if (candidates.length === 0) return undefined
    const inodes = candidates.map((path) => unlessChanged(() => lstatSync(this.#at(path)).ino))
    if (root === undefined && !mayHaveInode(descriptorPath, (inode) => inodes.includes(inode))) return undefined
    const opened = unlessUnreadable(() => statSync(descriptorPath, { bigint: true }))
    return candidates.find((path) => {
      const status = unlessChanged(() => lstatSync(this.#at(path), { bigint: true }))
      return status !== undefined && status.ino === opened?.ino && status.dev === opened.dev
    })
  }
}
