/**
 * A directory that is held open, and whose entries are reached through it. Its path may change meanwhile: another user who may write
 * above it could put a link there, and lead a program of root elsewhere. On Linux; other systems do not offer it, and look paths up.
 */

import { chmodSync, closeSync, constants, existsSync, lstatSync, openSync, type Stats, statSync } from 'node:fs'
import { hasCode } from '../../src/error-codes.ts'
import { namesIn, systemPath } from './byte-paths.ts'

const DESCRIPTORS = '/proc/self/fd'
const canHold = process.platform === 'linux' && existsSync(DESCRIPTORS)
/** Linux's O_PATH, which node does not name. It needs no right to list the directory. */
const WITHOUT_READING = 0o10000000
/** The system refuses longer paths, while programs may have made directories at any depth. */
const LONGEST_PATH = 3000
/** Node handles texts faster than buffers. */
const isAscii = (path: string): boolean => !/[\x80-\xff]/.test(path)

export class HeldDirectory {
  /** As a byte path, for messages. */
  readonly path: string
  readonly #descriptor: number | undefined
  readonly #prefix: string
  readonly #isGuarded: boolean
  #status: Stats | undefined

  /** @param place where the system finds it; links on the way are followed, but not a link in its place if it is an entry */
  private constructor(path: string, place: string | Buffer, isGuarded: boolean, isEntry: boolean) {
    this.path = path
    this.#isGuarded = isGuarded
    if (canHold && (isGuarded || path.length > LONGEST_PATH)) {
      const flags = constants.O_DIRECTORY | WITHOUT_READING | (isEntry ? constants.O_NOFOLLOW : 0)
      this.#descriptor = openSync(place, flags)
    }
    this.#prefix = this.#descriptor === undefined ? this.pathOf('') : `${DESCRIPTORS}/${this.#descriptor}/`
  }

  /** @param isGuarded false looks paths up, which is faster: for trees of which another user gains nothing by changing them */
  static open(path: string, isGuarded = true): HeldDirectory {
    return new HeldDirectory(path, systemPath(path), isGuarded, false)
  }

  /** @throws ENOTDIR if the name belongs to a link or a file by now */
  openChild(name: string): HeldDirectory {
    return new HeldDirectory(this.pathOf(name), this.at(name), this.#isGuarded, true)
  }

  /** Of an entry, for messages. */
  pathOf(name: string): string {
    return this.path === '/' ? `/${name}` : `${this.path}/${name}`
  }

  /** Where the system finds an entry, or the directory itself as `.`. */
  at(name: string): string | Buffer {
    const path = this.#prefix + name
    return isAscii(path) ? path : systemPath(path)
  }

  names(): string[] {
    return namesIn(this.at('.'))
  }

  /** Of the entry itself, which may be a link; undefined if there is none. */
  statusOf(name: string): Stats | undefined {
    return lstatSync(this.at(name), { throwIfNoEntry: false })
  }

  /** When it was first asked for. */
  get status(): Stats {
    this.#status ??= statSync(this.at('.'))
    return this.#status
  }

  /** What its owner has closed to reading and writing cannot be searched either. Only for copies. */
  unlock(): void {
    chmodSync(this.at(''), 0o700)
  }

  close(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor)
  }
}

/**
 * Uses an entry by its path, which may be longer than the system takes: then the way leads through directories that are held open.
 *
 * @param use returns before the place is of no more use
 */
export function withPlace<Result>(path: string, use: (place: string | Buffer) => Result): Result {
  if (path.length <= LONGEST_PATH) return use(systemPath(path))
  const [first, rest] = cut(path)
  return withRest(HeldDirectory.open(first), rest, use)
}

function withRest<Result>(above: HeldDirectory, rest: string, use: (place: string | Buffer) => Result): Result {
  try {
    if (rest.length <= LONGEST_PATH) return use(above.at(rest))
    const [next, last] = cut(rest)
    return withRest(above.openChild(next), last, use)
  } finally {
    above.close()
  }
}

function cut(path: string): [first: string, rest: string] {
  const at = path.lastIndexOf('/', LONGEST_PATH)
  return [path.slice(0, at), path.slice(at + 1)]
}

/**
 * Opens a file to read it, also one that a program has closed to its own user, as some make lock files with mode 0. Does not wait for the
 * other end of a FIFO.
 *
 * @param isFollowed whether the path may be a link
 */
export function openReadable(path: string | Buffer, isFollowed = false): number {
  const flags = constants.O_RDONLY | constants.O_NONBLOCK | (isFollowed ? 0 : constants.O_NOFOLLOW)
  try {
    return openSync(path, flags)
  } catch (error) {
    const status = lstatSync(path, { throwIfNoEntry: false })
    const isOwn = status?.isFile() === true && status.uid === process.geteuid?.()
    if (!hasCode(error, 'EACCES') || !isOwn) throw error
    const mode = status.mode & 0o7777
    chmodSync(path, mode | 0o400)
    try {
      return openSync(path, flags)
    } finally {
      chmodSync(path, mode)
    }
  }
}
