/**
 * Finds the files that processes have open although their paths in a state directory no longer name them (SPEC D44). Whether such
 * a file was deleted, moved or replaced makes no difference to the next start, so all of them are called deleted. Linux only. Paths
 * are byte paths, relative to the state directory.
 */

import { constants, fstatSync, lstatSync, opendirSync, readdirSync, realpathSync, type Stats, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { unlessCode, unlessMissing } from '../../../src/error-codes.ts'
import { bytePath, systemPath } from '../../base/files/byte-paths.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { isScratchFile } from '../../base/files/state-files.ts'
import { isOpenForWriting, mayHaveInode } from '../../base/os/open-files.ts'
import { readProcessFile, readProcessLink, unlessUnreadable } from '../../base/os/processes.ts'
import { isDatabase, isWal, readJournalMode } from '../../base/sqlite/file-format.ts'
import { STABLE_ATTEMPT } from '../process-protocol/stable-paths.ts'
import { type Content, hasDataName, isDraft, isLog, isRenamedOnPurpose, isRotatedLog } from './deliberate-changes.ts'

const DELETED = ' (deleted)'
/** A sandbox shows this path for a file that was moved out of the directory that it has mounted. */
const UNREACHABLE = '/'
const MAX_LISTED_DIRECTORIES = 64
const MAX_SIBLINGS = 200

export interface StateFile {
  path: string
  /** The entry in /proc through which the file can be opened. */
  source: string
  status: Stats
}

export interface DeletedFile extends StateFile {
  isWritable: boolean
  content: Content
  /** Whether it has another name in the state. */
  isRenamed: boolean
  /** Whether the file that has taken its path is open too. */
  isSuccessorOpen: boolean
  /** For a WAL, whether a SQLite connection uses it. A process that has only inherited the descriptor holds no lock. */
  isConnected: boolean
  /** For a database, its WAL, if that is still in its place. */
  wal: StateFile | undefined
  siblings: Sighting['siblings']
}

/** What a scan remembers of an open file. Once the file has been moved, the kernel no longer tells where it was. */
export interface Sighting {
  path: string
  birthtimeMs: number
  sources: readonly string[]
  /** The names in its directory, when the file was last seen there. */
  siblings: readonly string[]
  /** Whether it is a log that has been renamed. Its new name need not show that. */
  isRotated: boolean
}

export interface OpenState {
  /** The paths that name an open file. */
  named: Set<string>
  /** The deleted files by their inodes, without scratch files and rotated logs. */
  deleted: Map<number, DeletedFile>
  /** The input of the next scan, by inode. */
  sightings: Map<number, Sighting>
}

interface Holder {
  pid: number
  descriptor: string
}

interface OpenFile {
  link: string
  /** The path that the kernel shows, or undefined if that is outside of the state. */
  shown: string | undefined
  status: Stats
  holders: Holder[]
}

const sourceOf = ({ pid, descriptor }: Holder): string => `/proc/${pid}/fd/${descriptor}`

/** @param earlier the sightings of the last scan. Without them, a file that was moved is not recognized. */
export async function scanOpenState(
  directory: string,
  pids: readonly number[],
  earlier: ReadonlyMap<number, Sighting> = new Map()
): Promise<OpenState> {
  return new Scan(directory, await listOpenFiles(directory, pids, earlier), earlier).run()
}

async function listOpenFiles(
  directory: string,
  pids: readonly number[],
  earlier: ReadonlyMap<number, Sighting>
): Promise<Map<number, OpenFile>> {
  // A sandbox shows the path that was mounted, and any other process shows the real path.
  const usual = [directory, resolveLinks(directory)].map((one) => `${bytePath(one)}/`)
  const watched = new Set([...earlier.values()].flatMap(({ sources }) => sources))
  const files = new Map<number, OpenFile>()
  const byLink = new Map<string, OpenFile>()
  for (const pid of pids) {
    const prefixes = seesAtStablePath(pid, directory) ? [...usual, `${STABLE_ATTEMPT}/`] : usual
    for (const descriptor of unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []) {
      const holder = { pid, descriptor }
      const link = readProcessLink(pid, `fd/${descriptor}`, 'latin1')
      const name = link.endsWith(DELETED) ? link.slice(0, -DELETED.length) : link
      const prefix = prefixes.find((one) => link.startsWith(one))
      // Other files are left alone, because they may be on a network file system that hangs.
      const mayHaveLeft = name === UNREACHABLE || (link.startsWith('/') && watched.has(sourceOf(holder)))
      if (prefix === undefined && !mayHaveLeft) continue
      if (prefix === undefined && !mayHaveInode(sourceOf(holder), (inode) => earlier.has(inode))) continue
      const status = byLink.get(link)?.status ?? unlessUnreadable(() => statSync(sourceOf(holder)))
      if (status === null || (prefix === undefined && earlier.get(status.ino)?.birthtimeMs !== status.birthtimeMs))
        continue
      const shown = prefix && name.slice(prefix.length)
      const file = files.getOrInsertComputed(status.ino, (): OpenFile => ({ link, shown, status, holders: [] }))
      file.holders.push(holder)
      if (prefix !== undefined && name === link) byLink.set(link, file)
    }
    // A database server may have hundreds of processes.
    await setImmediate()
  }
  return files
}

/** Every application has its own directory at the same path, so the path alone does not tell whose file a process has open. */
function seesAtStablePath(pid: number, directory: string): boolean {
  const [seen, real] = [`/proc/${pid}/root${STABLE_ATTEMPT}`, directory].map((one) =>
    unlessUnreadable(() => statSync(one))
  )
  if (seen == null || real == null) return false
  return seen.dev === real.dev && seen.ino === real.ino
}

/** Compares the open files with the state directory, and with the last scan. */
class Scan {
  readonly #directory: string
  readonly #files: ReadonlyMap<number, OpenFile>
  readonly #earlier: ReadonlyMap<number, Sighting>
  readonly #listings = new Map<string, string[]>()
  /** The open files that are in their places, and the others, by the paths that should name them. */
  readonly #inPlace = new Map<string, OpenFile>()
  readonly #outOfPlace: [path: string, file: OpenFile][] = []

  constructor(directory: string, files: ReadonlyMap<number, OpenFile>, earlier: ReadonlyMap<number, Sighting>) {
    this.#directory = directory
    this.#files = files
    this.#earlier = earlier
  }

  run(): OpenState {
    const sightings = new Map<number, Sighting>()
    for (const [inode, file] of this.#files) {
      const { path, isInPlace } = this.#locate(file)
      if (isInPlace) this.#inPlace.set(path, file)
      else if (file.status.isFile()) this.#outOfPlace.push([path, file])
      if (!file.status.isFile()) continue
      const siblings = isInPlace ? this.#listSiblings(path) : (this.#recall(file)?.siblings ?? [])
      sightings.set(inode, {
        path,
        birthtimeMs: file.status.birthtimeMs,
        sources: file.holders.map(sourceOf),
        siblings,
        isRotated: this.#isRotated(path, file)
      })
    }
    const deleted = new Map<number, DeletedFile>()
    for (const [path, file] of this.#outOfPlace) {
      const found = isScratchFile(path.replace(/-wal$/, '')) ? undefined : this.#describe(path, file)
      if (found !== undefined) deleted.set(file.status.ino, found)
    }
    return { named: new Set(this.#inPlace.keys()), deleted, sightings }
  }

  /** The system reuses the numbers of inodes. */
  #recall({ status }: OpenFile): Sighting | undefined {
    const seen = this.#earlier.get(status.ino)
    return seen?.birthtimeMs === status.birthtimeMs ? seen : undefined
  }

  #isRotated(path: string, file: OpenFile): boolean {
    const seen = this.#recall(file)
    // Without a time of birth, this may be a new file with the number of an old one.
    if (seen === undefined || seen.birthtimeMs === 0) return false
    return seen.isRotated || (seen.path !== path && isLog(seen.path) && !isDraft(seen.path, path))
  }

  #isAt(path: string, { status }: OpenFile): boolean {
    // A program may have made a directory of its own unreadable.
    return unlessCode(() => statusIn(this.#directory, path)?.ino === status.ino, true, 'EACCES', 'ENAMETOOLONG')
  }

  /** Returns the path at which the program will look for a file when it starts again. */
  #locate(file: OpenFile): { path: string; isInPlace: boolean } {
    const seen = this.#recall(file)
    const { shown, link } = file
    if (seen !== undefined && this.#isAt(seen.path, file)) return { path: seen.path, isInPlace: true }
    const isFollowed = shown !== undefined && (seen === undefined || this.#isRenamedOnPurpose(file, seen, shown))
    const path = isFollowed ? shown : seen!.path
    // The name of a file may end like the kernel's mark.
    if (link.endsWith(DELETED) && this.#isAt(path + DELETED, file)) return { path: path + DELETED, isInPlace: true }
    return { path, isInPlace: isFollowed && this.#isAt(path, file) }
  }

  #isRenamedOnPurpose(file: OpenFile, seen: Sighting, to: string): boolean {
    const from = seen.path
    if (from === to) return false
    const isReopened = !file.holders.some((holder) => seen.sources.includes(sourceOf(holder)))
    const isReplacement = [...this.#earlier.values()].some(({ path }) => path === to)
    // Without a time of birth, this may be a new file with the number of an old one.
    if (isReopened || isReplacement || seen.birthtimeMs === 0) return true
    const hasKeptWal = [...this.#files.values()].some((one) => this.#recall(one)?.path === `${from}-wal`)
    return isRenamedOnPurpose({ from, to, content: readContent(file), hasKeptWal })
  }

  #describe(path: string, file: OpenFile): DeletedFile | undefined {
    const { link, shown, status, holders } = file
    const content = this.#findContent(path, file)
    const isMoved = status.nlink > 0 || shown !== path
    const isOldLog = this.#isRotated(path, file) || (isMoved ? isLog(path) : isRotatedLog(path))
    if (content === 'other' && isOldLog) return undefined
    // A program can also rename a file by linking and unlinking it, as PostgreSQL has done to recycle a WAL segment.
    const isLinked = status.nlink > 0 && shown === path && link.endsWith(DELETED)
    if (isLinked && (isDraft(path, '') || (content === 'other' && !hasDataName(path)))) return undefined
    // The file may have been renamed or closed during the scan.
    const holder = holders.find(({ pid, descriptor }) => readProcessLink(pid, `fd/${descriptor}`, 'latin1') === link)
    if (holder === undefined) return undefined
    return {
      path,
      source: sourceOf(holder),
      status,
      content,
      isWritable: holders.some(({ pid, descriptor }) => isOpenForWriting(pid, descriptor)),
      isRenamed: shown !== undefined && shown !== path,
      isSuccessorOpen: this.#inPlace.has(path),
      isConnected: content === 'wal' && this.#isConnected(path, file),
      wal: content === 'database' ? this.#findWal(path, file) : undefined,
      siblings: this.#recall(file)?.siblings ?? []
    }
  }

  #openAt(path: string): OpenFile[] {
    const files = [...this.#outOfPlace.filter(([at]) => at === path).map(([, file]) => file), this.#inPlace.get(path)]
    return files.filter((file) => file !== undefined)
  }

  /** A WAL has no header before its first write, and after a checkpoint has truncated it. */
  #findContent(path: string, file: OpenFile): Content {
    const content = readContent(file)
    const databases = path.endsWith('-wal') ? this.#openAt(path.slice(0, -'-wal'.length)) : []
    return content === 'other' && databases.some((one) => readContent(one) === 'database') ? 'wal' : content
  }

  /** For as long as a connection has a WAL open, its process has a lock on the database and on the index of the WAL. */
  #isConnected(path: string, wal: OpenFile): boolean {
    const database = path.replace(/-wal$/, '')
    return [...this.#openAt(database), ...this.#openAt(`${database}-shm`)]
      .flatMap(({ holders }) => holders)
      .filter(({ pid }) => wal.holders.some((one) => one.pid === pid))
      .some(({ pid, descriptor }) => /^lock:/m.test(readProcessFile(pid, `fdinfo/${descriptor}`)))
  }

  #findWal(database: string, file: OpenFile): StateFile | undefined {
    const path = `${database}-wal`
    const [wal] = this.#openAt(path)
    if (wal === undefined || wal !== this.#inPlace.get(path) || readFrom(file, readJournalMode) === 'rollback')
      return undefined
    return { path, source: sourceOf(wal.holders[0]!), status: wal.status }
  }

  /** Every state has a directory for files, but most classes leave it empty. */
  #listSiblings(path: string): readonly string[] {
    const names = this.#list(dirname(path))
    if (path.includes('/') || this.#list('files').some((space) => this.#list(`files/${space}`).length > 0)) return names
    return names.filter((name) => name !== 'files')
  }

  #list(parent: string): readonly string[] {
    if (!this.#listings.has(parent) && this.#listings.size < MAX_LISTED_DIRECTORIES) {
      const path = systemPath(join(bytePath(this.#directory), parent))
      this.#listings.set(
        parent,
        unlessCode(() => listFirstNames(path), [], 'ENOENT', 'ENOTDIR', 'EACCES', 'ENAMETOOLONG')
      )
    }
    return this.#listings.get(parent) ?? []
  }
}

/** A directory may have millions of entries. */
function listFirstNames(path: Buffer): string[] {
  const directory = opendirSync(path, { encoding: 'latin1' })
  try {
    const names: string[] = []
    for (let entry = directory.readSync(); entry !== null && names.length < MAX_SIBLINGS; entry = directory.readSync())
      names.push(entry.name)
    return names
  } finally {
    directory.closeSync()
  }
}

/** Returns undefined if the file has been closed in the meantime. */
function readFrom<Value>({ holders, status }: OpenFile, read: (descriptor: number) => Value): Value | undefined {
  const source = holders.map(sourceOf).find((one) => unlessUnreadable(() => statSync(one))?.ino === status.ino)
  if (source === undefined || !status.isFile()) return undefined
  using file = unlessUnreadable(() => new HeldFile(source, constants.O_RDONLY | constants.O_NONBLOCK))
  return file !== null && fstatSync(file.descriptor).ino === status.ino ? read(file.descriptor) : undefined
}

const readContent = (file: OpenFile): Content =>
  readFrom(file, (descriptor) => (isDatabase(descriptor) ? 'database' : isWal(descriptor) ? 'wal' : 'other')) ?? 'other'

/** The directory itself may have been deleted too. */
const resolveLinks = (path: string): string =>
  unlessMissing(() => realpathSync.native(path), undefined) ?? join(resolveLinks(dirname(path)), basename(path))

export const statusIn = (directory: string, path: string): Stats | undefined =>
  unlessCode(() => lstatSync(systemPath(join(bytePath(directory), path))), undefined, 'ENOENT', 'ENOTDIR')
