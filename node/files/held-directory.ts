/**
 * Directories and files that are held open, and a walk through a tree of them.
 *
 * Root often works in directories that another user can write to. That user could replace a directory by a symlink at any moment, and so
 * lead root to other files. A held directory prevents this: its entries are reached through its descriptor, so later changes of its path
 * have no effect. Only Linux offers that; other systems look up the path each time. All paths in this file are byte paths.
 */

import {
  chmodSync,
  closeSync,
  constants,
  existsSync,
  lstatSync,
  openSync,
  readdirSync,
  type Stats,
  statSync
} from 'node:fs'
import { resolve } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'
import { bytePath, systemPath } from './byte-paths.ts'

const DESCRIPTORS = '/proc/self/fd'
const canHold = process.platform === 'linux' && existsSync(DESCRIPTORS)
/** Linux's O_PATH, for which node has no constant. It needs no permission to list the directory. */
const WITHOUT_READING = 0o10000000
/** The system refuses longer paths, while programs may have made directories at any depth. */
const LONGEST_PATH = 3000
/** Node handles strings faster than buffers. */
const isAscii = (path: string): boolean => !/[\x80-\xff]/.test(path)

/** A name in a directory that is held open. */
export interface Place {
  directory: HeldDirectory
  name: string
}

export class HeldDirectory implements Disposable {
  /** The path at which the directory was opened. */
  readonly path: string
  readonly #descriptor: number | undefined
  readonly #prefix: string
  readonly #isGuarded: boolean
  #status: Stats | undefined

  /** @param isEntry whether a symlink in the place of the directory is refused. Symlinks above it are always followed. */
  private constructor(path: string, place: string | Buffer, isGuarded: boolean, isEntry: boolean) {
    this.path = path
    this.#isGuarded = isGuarded
    if (canHold && (isGuarded || path.length > LONGEST_PATH)) {
      const flags = constants.O_DIRECTORY | WITHOUT_READING | (isEntry ? constants.O_NOFOLLOW : 0)
      this.#descriptor = openSync(place, flags)
    }
    this.#prefix = this.#descriptor === undefined ? this.pathOf('') : `${DESCRIPTORS}/${this.#descriptor}/`
  }

  /** @param isGuarded false uses plain paths, which is faster. That is safe if no other user can gain anything by changing the tree. */
  static open(path: string, isGuarded = true): HeldDirectory {
    return new HeldDirectory(path, systemPath(path), isGuarded, false)
  }

  /** @throws ENOTDIR if a symlink or a file has taken the name */
  openChild(name: string): HeldDirectory {
    return new HeldDirectory(this.pathOf(name), this.at(name), this.#isGuarded, true)
  }

  /** The ordinary path of an entry, for messages and as a key. */
  pathOf(name: string): string {
    return this.path === '/' ? `/${name}` : `${this.path}/${name}`
  }

  /** The path to give to the system for an entry. The empty name stands for the directory itself. */
  at(name: string): string | Buffer {
    const path = this.#prefix + name
    return isAscii(path) ? path : systemPath(path)
  }

  names(): string[] {
    return readdirSync(this.at('.'), { encoding: 'latin1' })
  }

  /** The status of an entry, without following a symlink. It is undefined if the entry does not exist. */
  statusOf(name: string): Stats | undefined {
    return lstatSync(this.at(name), { throwIfNoEntry: false })
  }

  /** The status is read once, when it is first needed. */
  get status(): Stats {
    this.#status ??= statSync(this.at(''))
    return this.#status
  }

  /** Gives the owner full permissions, which a program may have removed. This is meant only for copies and for removal. */
  unlock(): void {
    chmodSync(this.at(''), 0o700)
  }

  [Symbol.dispose](): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor)
  }
}

export interface Entry extends Place {
  /** The absolute path. */
  path: string
  status: Stats
}

/**
 * Yields the root and everything below it, sorted by name, without following symlinks below the root. A directory comes before its entries,
 * and is yielded as the empty name in itself. Entries that vanish during the walk are left out.
 *
 * @param root an ordinary path, not a byte path
 * @param isSkipped says whether to leave out a path and everything below it
 */
export function* walk(root: string, isSkipped?: (path: string) => boolean): Iterable<Entry> {
  using directory = HeldDirectory.open(bytePath(resolve(root)))
  yield* walkHeld(directory, isSkipped)
}

function* walkHeld(directory: HeldDirectory, isSkipped?: (path: string) => boolean): Iterable<Entry> {
  yield { directory, name: '', path: directory.path, status: directory.status }
  for (const name of directory.names().sort()) {
    const path = directory.pathOf(name)
    const status = isSkipped?.(path) === true ? undefined : directory.statusOf(name)
    if (status === undefined) continue
    if (status.isDirectory()) {
      using child = directory.openChild(name)
      yield* walkHeld(child, isSkipped)
    } else yield { directory, name, path, status }
  }
}

/**
 * Calls `use` with a short path for an entry whose own path may be longer than the system accepts. The short path leads through
 * directories that are held open, so it is valid only until `use` returns.
 */
export function withPlace<Result>(
  path: string,
  use: (place: string | Buffer) => Result,
  above?: HeldDirectory
): Result {
  if (path.length <= LONGEST_PATH) return use(above?.at(path) ?? systemPath(path))
  const cut = path.lastIndexOf('/', LONGEST_PATH)
  using directory = above?.openChild(path.slice(0, cut)) ?? HeldDirectory.open(path.slice(0, cut))
  return withPlace(path.slice(cut + 1), use, directory)
}

/** An open file, which a `using` declaration closes. */
export class HeldFile implements Disposable {
  readonly descriptor: number

  constructor(path: string | Buffer, flags: number | string = 'r', mode = 0o600) {
    this.descriptor = openSync(path, flags, mode)
  }

  [Symbol.dispose](): void {
    closeSync(this.descriptor)
  }
}

/** With these flags `open` neither follows a symlink that has taken the name of a file, nor waits for the other end of a FIFO. */
export const ITSELF = constants.O_NOFOLLOW | constants.O_NONBLOCK
export const NEW_FILE = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL

/**
 * Opens a file for reading, even if its owner lacks the permission: some programs create lock files with mode 0.
 *
 * @param isFollowed whether the path may be a symlink
 */
export function openReadable(path: string | Buffer, isFollowed = false): HeldFile {
  const flags = constants.O_RDONLY | (isFollowed ? constants.O_NONBLOCK : ITSELF)
  try {
    return new HeldFile(path, flags)
  } catch (error) {
    const status = lstatSync(path, { throwIfNoEntry: false })
    const isOwn = status?.isFile() === true && status.uid === process.geteuid?.()
    if (!hasCode(error, 'EACCES') || !isOwn) throw error
    const mode = status.mode & 0o7777
    chmodSync(path, mode | 0o400)
    try {
      return new HeldFile(path, flags)
    } finally {
      chmodSync(path, mode)
    }
  }
}
