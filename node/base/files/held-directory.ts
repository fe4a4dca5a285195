/**
 * Accesses directories and files through open descriptors, and walks directory trees that way.
 *
 * Root often works in directories that another user can write to. That user could replace a directory with a symlink at any
 * moment and redirect root to other files. A `HeldDirectory` prevents this by accessing entries through the directory's
 * descriptor, so later changes to its path have no effect. This works only on Linux; other systems resolve the path each time.
 * All paths in this file are byte paths.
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
import { hasCode } from '../../../src/error-codes.ts'
import { bytePath, systemPath } from './byte-paths.ts'

const DESCRIPTORS = '/proc/self/fd'
const canHold = process.platform === 'linux' && existsSync(DESCRIPTORS)
/** Linux's O_PATH flag, for which Node has no constant. It does not require read permission on the directory. */
const WITHOUT_READING = 0o10000000
/** Longer paths are accessed through descriptors. The system limits the length of a path, but not the depth of a tree. */
const LONGEST_PATH = 3000
/** ASCII paths are passed as strings, which Node handles faster than buffers. */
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

  /** @param isEntry whether to fail if the directory itself is a symlink. Symlinks in its parent path are always followed. */
  private constructor(path: string, place: string | Buffer, isGuarded: boolean, isEntry: boolean) {
    this.path = path
    this.#isGuarded = isGuarded
    if (canHold && (isGuarded || path.length > LONGEST_PATH)) {
      const flags = constants.O_DIRECTORY | WITHOUT_READING | (isEntry ? constants.O_NOFOLLOW : 0)
      this.#descriptor = openSync(place, flags)
    }
    this.#prefix = this.#descriptor === undefined ? this.pathOf('') : `${DESCRIPTORS}/${this.#descriptor}/`
  }

  /** @param isGuarded false to use plain paths, which is faster. This is safe if no other user can gain anything by modifying the tree. */
  static open(path: string, isGuarded = true): HeldDirectory {
    return new HeldDirectory(path, systemPath(path), isGuarded, false)
  }

  /** @throws ENOTDIR if the entry is a symlink or a file */
  openChild(name: string): HeldDirectory {
    return new HeldDirectory(this.pathOf(name), this.at(name), this.#isGuarded, true)
  }

  /** The ordinary path of an entry, for messages and as a key. */
  pathOf(name: string): string {
    return this.path === '/' ? `/${name}` : `${this.path}/${name}`
  }

  /** Returns the path to use in system calls for an entry. An empty name refers to the directory itself. */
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

  /** The status of the directory itself. It is read on first use and then cached. */
  get status(): Stats {
    this.#status ??= statSync(this.at(''))
    return this.#status
  }

  /** Restores the owner's full permissions, which a program may have removed. Use this only on copies or before deletion. */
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
 * Yields the root and everything below it, sorted by name, without following symlinks below the root. Each directory is yielded
 * before its entries, with an empty `name`. Entries that vanish during the walk are skipped.
 * @param root an ordinary path, not a byte path
 * @param isSkipped returns whether to skip a path and everything below it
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
 * Calls `use` with a short path to an entry whose real path may exceed the system's limit. The short path relies on open
 * directory descriptors, so it is valid only until `use` returns.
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

/** These flags keep `open` from following a symlink and from blocking on a FIFO. */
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
