/** One pass of the copier over a source and its copy (SPEC H8, Z4). `mirror.ts` has the functions that most callers use. */
import {
  chmodSync,
  constants,
  fstatSync,
  lchownSync,
  linkSync,
  mkdirSync,
  readlinkSync,
  realpathSync,
  rmdirSync,
  type Stats,
  statSync,
  symlinkSync,
  unlinkSync
} from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { yieldTurn } from '../os/event-loop.ts'
import { lacksSpace, obstacle } from '../os/system-errors.ts'
import { bytePath, isWithin, shownPath, systemPath } from './byte-paths.ts'
import type { CopiedFiles } from './copied-files.ts'
import { copyAttributes, copyTimes, hasSameTime, isUnfinished, noteUnkept, UNFINISHED } from './file-attributes.ts'
import { fileCalls, MISSING_LIBRARY } from './file-calls.ts'
import {
  type ContentsInit,
  copyContents,
  copyDifferences,
  hasSameContents,
  isReplacedFaster,
  type Steps
} from './file-contents.ts'
import { syncAll } from './file-sync.ts'
import { HeldDirectory, HeldFile, ITSELF, NEW_FILE, openReadable, type Place, withPlace } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'
import { packagesIn } from './state-files.ts'

export interface Mirrored {
  /** The size of all files. */
  bytes: number
  /** The size of the parts that differed. */
  changedBytes: number
  changedFiles: number
  /** Sockets, FIFOs and devices, which are not copied. */
  leftOut: string[]
  /** Symlinks that lead out of the copied trees. */
  links: string[]
  /** What the system did not let the copy have. Each kind is listed once, with the first file. */
  unkept: string[]
  ms: number
}

/** The contents of one path will be found at another. Absolute symlinks into the first path are redirected. */
export interface Move {
  from: string
  to: string
}

export interface CopyInit extends ContentsInit {
  /**
   * A service under a peer has symlinks in place of its package directories (SPEC Y20). With this option such a symlink does not replace
   * a directory of the target. Every other symlink does. @default false
   */
  keepsPackages?: boolean
  /** Whether entries that only the target has are kept. @default false */
  isMerged?: boolean
  /**
   * The owner of new files if root copies: the owner of the source, the owner of the directory that they are in, or this user.
   * @default 'directory'
   */
  owner?: 'original' | 'directory' | Owner
  /** @default none */
  moves?: readonly Move[]
  /**
   * Directories that the operator has named. Symlinks above them are followed. A symlink between them and the source or the target is
   * refused, because another user may have put it there. @default all symlinks on the way are followed
   */
  bases?: readonly string[]
  /** False is faster, and is safe where no other user can change the trees. See `HeldDirectory`. @default true */
  isGuarded?: boolean
  /** Whether to copy the target of a symlink in its place. @param path the byte path of the copy. @default symlinks are copied */
  isFollowed?(path: string): boolean
  /** Whether to leave an entry out. @param path the byte path of the copy. @default nothing is left out */
  isLeftOut?(path: string): boolean
  /** What earlier passes have copied, which is not read again unless it has changed. @default every file is compared by content */
  copied?: CopiedFiles | undefined
  /** Whether no pass follows. The files are then not recorded in `copied`, which saves a sync of each source. @default false */
  isLast?: boolean
  /** Whether a large file that has changed is replaced by a reflink where possible. All of it then counts as changed. @default false */
  replacesFiles?: boolean
}

/** An entry of the source with the place of its copy. */
interface Copying {
  from: Place
  to: Place
  source: Stats
}

/** The first copy of a file that has several hard links. */
interface LinkedCopy {
  path: string
  inode: number
}

const ATTRIBUTES = 'extended attributes and access lists (ACL)'
/** How often an entry that keeps changing is tried. */
const MAX_TRIES = 20
/** `open` reports these errors for a name that has become a symlink, a directory or a file since its status was read. */
const CHANGED_KIND = ['ELOOP', 'ENOTDIR', 'EISDIR', 'ENXIO']
/** `link` reports these errors on a file system without hard links, and for a file that has the maximum number of them. */
const WITHOUT_LINKS = ['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'EMLINK', 'ENOSYS']

/**
 * Compares sources with their copies once, and writes what differs. It keeps these invariants:
 *
 * - The source may change at any time. An entry that vanishes counts as missing, and one that changes its kind is tried again.
 * - The pass may be killed at any instant, and the next pass completes the copy. So an entry gets its owner, mode and times only after its
 *   contents. Until then an entry that root has created carries the `UNFINISHED` mark.
 * - Entries are reached through held directories, so another user cannot redirect the pass with a symlink.
 * - Nothing is durable until `sync` has resolved.
 *
 * All paths in its private members are byte paths.
 */
export class Pass {
  /** Whether an absolute symlink was redirected. */
  hasMovedLinks = false
  readonly #init: CopyInit
  readonly #begun = performance.now()
  readonly #counted = { bytes: 0, changedBytes: 0, changedFiles: 0, leftOut: [] as string[], links: [] as string[] }
  readonly #unkept: Map<string, string>
  /** The files and directories that have to be synced, each with its device. */
  readonly #written = new Map<string, number>()
  /** The key is the device and inode of the source. */
  readonly #linked = new Map<string, LinkedCopy>()
  readonly #linkedInodes = new Set<number>()
  /** A directory gets its owner after its entries, but the entries may inherit that owner. */
  readonly #ownersToBe = new WeakMap<HeldDirectory, Owner>()
  readonly #roots: string[] = []
  readonly #moves: readonly Move[]
  readonly #isRoot = process.geteuid?.() === 0
  /** This is added to the mode of every new entry. */
  readonly #unfinished = this.#isRoot ? UNFINISHED : 0
  /** The owner for the tree that is being copied. */
  #owner: NonNullable<CopyInit['owner']> = 'directory'

  constructor(init: CopyInit) {
    this.#init = init
    this.#unkept = init.copied?.unkept ?? new Map()
    this.#moves = (init.moves ?? []).map(byteMove)
  }

  get result(): Mirrored {
    return { ...this.#counted, unkept: [...this.#unkept.values()], ms: performance.now() - this.#begun }
  }

  /** Copies one file or tree, and lets the event loop run in between. If the source is missing, the target is removed. @throws Refusal */
  async copy(source: string, target: string, owner?: Owner): Promise<void> {
    for (const _ of this.steps(source, target, owner)) await yieldTurn()
  }

  /** The work of `copy`, for a caller that has to be synchronous. */
  *steps(source: string, target: string, owner?: Owner): Steps {
    this.#owner = owner ?? this.#init.owner ?? 'directory'
    const [from, to] = [bytePath(resolve(source)), bytePath(resolve(target))]
    this.#roots.push(from)
    if (fileCalls() === undefined) noteUnkept(this.#unkept, ATTRIBUTES, dirname(from), new Error(MISSING_LIBRARY))
    using above = this.#open(dirname(from), false)
    using below = this.#open(dirname(to), true)!
    const place = { directory: below, name: basename(to) }
    const present = below.statusOf(place.name)
    if (above?.statusOf(basename(from)) === undefined) this.#remove(place, present)
    else yield* this.#copyEntry({ directory: above, name: basename(from) }, place, present)
  }

  /** Makes everything that this pass has written durable. @param move where the caller has moved the copies since */
  async sync(move?: Move): Promise<void> {
    const moves = move === undefined ? [] : [byteMove(move)]
    await syncAll(new Map([...this.#written].map(([path, device]) => [movedPath(path, moves) ?? path, device])))
  }

  /** @param isMade whether missing directories are created, each for the owner of its parent */
  #open(path: string, isMade: boolean): HeldDirectory | undefined {
    const { bases = [], isGuarded } = this.#init
    const base = bases.map(bytePath).find((one) => isWithin(path, one)) ?? findFinishedAncestor(path)
    let directory = HeldDirectory.open(base, isGuarded)
    for (const name of path.slice(base.length).split('/')) {
      if (name === '') continue
      using parent = directory
      try {
        if (parent.statusOf(name) === undefined) {
          if (!isMade) return undefined
          mkdirSync(parent.at(name), { mode: 0o700 | this.#unfinished })
        }
        directory = parent.openChild(name)
        if (!isMade || !this.#isRoot || !isUnfinished(parent.statusOf(name)!)) continue
        lchownSync(directory.at(''), parent.status.uid, parent.status.gid)
        directory.unlock()
      } catch (cause) {
        const why = hasCode(cause, 'ENOTDIR') ? 'it is a link or a file' : obstacle(cause)
        throw new Refusal('Usage', `${shownPath(parent.pathOf(name))}: ${why}; a directory is expected`, { cause })
      }
    }
    return directory
  }

  /** @param present the status of the target, if it exists */
  *#copyEntry(from: Place, to: Place, present: Stats | undefined, tries = 1): Steps {
    const source = from.directory.statusOf(from.name)
    if (source === undefined) return yield* this.#copyMissing(from, to, present, tries)
    const copying = { from, to, source }
    if (this.#init.isLeftOut?.(pathOf(to)) === true) return this.#remove(to, present)
    if (source.isSymbolicLink()) {
      if (this.#init.isFollowed?.(pathOf(to)) === true) return yield* this.#copyFollowed(copying, present)
      if (this.#init.keepsPackages === true && present?.isDirectory() === true && this.#leadsToPackages(from)) return
    }
    const target = present !== undefined && kindOf(source) === kindOf(present) ? present : undefined
    if (target === undefined) this.#remove(to, present)
    try {
      if (source.isDirectory()) yield* this.#copyDirectory(copying, target)
      else if (source.isFile()) yield* this.#copyFile(copying, target)
      else if (source.isSymbolicLink()) this.#copyLink(copying, target)
      else this.#counted.leftOut.push(shownPath(pathOf(from)))
    } catch (error) {
      if (error instanceof Refusal) throw error
      const now = to.directory.statusOf(to.name)
      if (hasCode(error, 'ENOENT')) return yield* this.#copyMissing(from, to, now, tries, error)
      if (hasCode(error, ...CHANGED_KIND) && tries < MAX_TRIES) return yield* this.#copyEntry(from, to, now, tries + 1)
      throw refusalOf(error as NodeJS.ErrnoException, from, to)
    }
  }

  *#copyFollowed({ from, to, source: link }: Copying, present: Stats | undefined): Steps {
    let path: string
    try {
      path = realpathSync(from.directory.at(from.name), { encoding: 'latin1' })
    } catch (cause) {
      throw new Refusal('DiskFailure', `${shownPath(pathOf(from))} leads nowhere`, {
        fix: 'is its disk mounted?',
        cause
      })
    }
    using directory = HeldDirectory.open(dirname(path))
    const name = basename(path)
    const owner = directory.statusOf(name)?.uid
    // Otherwise another user could make root copy a file that only root may read.
    if (this.#isRoot && link.uid !== 0 && owner !== undefined && owner !== link.uid) {
      const text = `${shownPath(pathOf(from))} is a link of user ${link.uid} to ${shownPath(path)}, which belongs to user ${owner}`
      throw new Refusal('Usage', text, { fix: 'give both to the user of the peer, or run the command as that user' })
    }
    yield* this.#copyEntry({ directory, name }, to, present)
  }

  /**
   * An entry counts as removed only if a second listing lacks it, because some file systems list names that they cannot open. If the name
   * is found again, another file has taken it in the meantime. Databases do that with their journals.
   */
  *#copyMissing(from: Place, to: Place, present: Stats | undefined, tries: number, cause?: unknown): Steps {
    if (from.directory.statusOf(from.name) === undefined && !from.directory.names().includes(from.name))
      return this.#remove(to, present)
    if (tries < MAX_TRIES) return yield* this.#copyEntry(from, to, present, tries + 1)
    const problem = `${shownPath(pathOf(from))}: its directory lists it, but it cannot be opened`
    throw new Refusal('DiskFailure', problem, { fix: 'check the disk', cause })
  }

  *#copyDirectory(copying: Copying, target: Stats | undefined): Steps {
    const { from, to, source } = copying
    if (target === undefined) mkdirSync(to.directory.at(to.name), { mode: 0o700 | this.#unfinished })
    const owner = this.#ownerOf(copying, target)
    using original = from.directory.openChild(from.name)
    using copy = to.directory.openChild(to.name)
    // A read-only directory gets its mode back at the end.
    if (target !== undefined && (target.mode & 0o700) !== 0o700) copy.unlock()
    if (owner !== undefined) this.#ownersToBe.set(copy, owner)
    yield* this.#copyEntries(original, copy)
    const { copied } = this.#init
    // The status is read again, because creating and removing entries has changed the times of the copy.
    if (target !== undefined && copied?.isUnchanged(original.path, source, copy.statusOf('')!) === true) return
    copied?.note(original.path, source)
    using originalFile = new HeldFile(original.at('.'))
    using copyFile = new HeldFile(copy.at('.'))
    this.#finish(originalFile, copyFile, copying, owner, target === undefined)
  }

  *#copyEntries(from: HeldDirectory, to: HeldDirectory): Steps {
    const [wanted, present] = [new Set(from.names()), new Set(to.names())]
    for (const name of present) {
      if (wanted.has(name) || this.#init.isMerged === true) continue
      const status = to.statusOf(name)
      // Sockets, FIFOs and devices are never copied, so they stay. A service then still has them when its data is copied back.
      if (status !== undefined && isCopied(status)) this.#remove({ directory: to, name }, status)
    }
    for (const name of wanted) {
      yield
      const status = present.has(name) ? to.statusOf(name) : undefined
      if (status !== undefined && this.#isUnchanged(from, name, status)) continue
      yield* this.#copyEntry({ directory: from, name }, { directory: to, name }, status)
    }
  }

  /** This is a shortcut for the last pass, which keeps an object waiting and in which most files are unchanged. */
  #isUnchanged(from: HeldDirectory, name: string, copy: Stats): boolean {
    const { copied } = this.#init
    if (copied === undefined || copy.nlink > 1) return false
    const source = from.statusOf(name)
    if (source?.isFile() !== true || !copied.isUnchanged(from.pathOf(name), source, copy)) return false
    this.#counted.bytes += source.size
    return true
  }

  /** Gives the copy the same hard links as the source. */
  *#copyFile(copying: Copying, present: Stats | undefined): Steps {
    const { from, to, source } = copying
    const original = `${source.dev} ${source.ino}`
    const first = source.nlink > 1 ? this.#linked.get(original) : undefined
    if (first !== undefined && this.#link(first, copying, present)) return
    this.#counted.bytes += source.size
    let target = first === undefined ? present : undefined
    // The copy shares its inode with a name that is a different file in the source.
    if (target !== undefined && target.nlink > 1 && (source.nlink === 1 || this.#linkedInodes.has(target.ino))) {
      this.#remove(to, target)
      target = undefined
    }
    if (target === undefined || this.#init.copied?.isUnchanged(pathOf(from), source, target) !== true)
      yield* this.#copyContents(copying, target)
    if (source.nlink === 1 || first !== undefined) return
    const inode = to.directory.statusOf(to.name)!.ino
    this.#linked.set(original, { path: pathOf(to), inode })
    this.#linkedInodes.add(inode)
  }

  *#copyContents(copying: Copying, present: Stats | undefined): Steps {
    const { from, to, source } = copying
    using file = openReadable(from.directory.at(from.name))
    if (this.#init.isLast !== true) this.#init.copied?.note(pathOf(from), source, file.descriptor)
    const owner = this.#ownerOf(copying, present)
    if (present !== undefined && (yield* this.#isUpdatedInPlace(file, copying, present))) {
      using copy = openWritable(to)
      const changed = yield* copyDifferences(file.descriptor, copy.descriptor, source.size, present.size)
      if (changed > 0) this.#changed(changed)
      return this.#finish(file, copy, copying, owner, changed > 0)
    }
    this.#remove(to, present)
    using copy = new HeldFile(to.directory.at(to.name), NEW_FILE, 0o600 | this.#unfinished)
    yield* copyContents(file.descriptor, copy.descriptor, this.#init, !this.#isRoot || this.#owner === 'original')
    this.#changed(source.size)
    this.#finish(file, copy, copying, owner, true)
    this.#wroteName(to)
  }

  /** Whether the differences are written to the existing copy, or else a new file replaces it. */
  *#isUpdatedInPlace(file: HeldFile, { to, source }: Copying, present: Stats): Steps<boolean> {
    if (this.#init.replacesFiles === true && isReplacedFaster(source, present)) return false
    if (present.nlink === 1) return true
    // A write would also change the other hard links of the copy.
    using copy = openReadable(to.directory.at(to.name))
    return yield* hasSameContents(file.descriptor, copy.descriptor)
  }

  /** Copies the metadata, which completes a file or a directory. */
  #finish(original: HeldFile, copy: HeldFile, copying: Copying, owner: Owner | undefined, isWritten: boolean): void {
    const { from, to, source } = copying
    const now = fstatSync(copy.descriptor)
    const refused = (what: string, cause: unknown) => noteUnkept(this.#unkept, what, pathOf(from), cause)
    const wanted = { status: source, owner, keepsSetuid: this.#init.owner === 'original' }
    const isAdjusted = copyAttributes(original, copy, wanted, now, refused)
    if (isWritten || isAdjusted) this.#written.set(pathOf(to), now.dev)
    this.#init.copied?.noteCopy(pathOf(from), isAdjusted ? fstatSync(copy.descriptor) : now)
  }

  /** Makes a hard link to a file that was copied already. @returns false if the system refuses, so that a separate copy is needed */
  #link(first: LinkedCopy, { from, to }: Copying, target: Stats | undefined): boolean {
    if (target?.ino === first.inode) return true
    this.#remove(to, target)
    try {
      withPlace(first.path, (place) => linkSync(place, to.directory.at(to.name)))
    } catch (error) {
      if (!hasCode(error, ...WITHOUT_LINKS)) throw error
      noteUnkept(this.#unkept, 'the link to its other name', pathOf(from), error)
      return false
    }
    this.#wroteName(to)
    if (to.directory.statusOf(to.name)?.ino === first.inode) return true
    // Another file has taken the path of the first copy.
    unlinkSync(to.directory.at(to.name))
    return false
  }

  #copyLink(copying: Copying, target: Stats | undefined): void {
    const { from, to, source } = copying
    const text = readLink(from)
    const redirected = text.startsWith('/') ? movedPath(text, this.#moves) : undefined
    if (redirected === undefined && this.#leadsOut(from, text)) this.#counted.links.push(shownPath(pathOf(from)))
    const wanted = redirected ?? text
    if (wanted !== text) this.hasMovedLinks = true
    const isEqual = target !== undefined && readLink(to) === wanted
    if (isEqual && hasSameTime(source, target)) return
    // A symlink has no mode to carry the mark. Its time is set last, so an equal symlink of root with another time is unfinished.
    const owner = this.#ownerOf(copying, isEqual && target.uid === 0 ? undefined : target)
    const path = to.directory.at(to.name)
    if (!isEqual) {
      this.#remove(to, target)
      symlinkSync(systemPath(wanted), path)
      this.#changed(0)
    }
    if (this.#isRoot && owner !== undefined) lchownSync(path, owner.uid, owner.gid)
    copyTimes(source, path)
    this.#wroteName(to)
  }

  #leadsOut({ directory }: Place, text: string): boolean {
    return text.startsWith('/') || !this.#roots.some((root) => isWithin(join(directory.path, text), root))
  }

  #leadsToPackages(link: Place): boolean {
    const text = readLink(link)
    return this.#leadsOut(link, text) && text.split('/').includes(basename(packagesIn('')))
  }

  #remove(place: Place, status: Stats | undefined): void {
    if (status === undefined) return
    removeEntry(place, status)
    this.#wroteName(place)
    this.#changed(0)
  }

  /** Undefined means the owner that the system assigns. Existing files keep their owners, since a service may have several users. */
  #ownerOf({ to, source }: Copying, present: Stats | undefined): Owner | undefined {
    if (this.#owner === 'original') return source
    if (!this.#isRoot) return undefined
    if (present !== undefined && !isUnfinished(present)) return present
    return this.#owner === 'directory' ? (this.#ownersToBe.get(to.directory) ?? to.directory.status) : this.#owner
  }

  #wroteName({ directory }: Place): void {
    this.#written.set(directory.path, directory.status.dev)
  }

  #changed(bytes: number): void {
    this.#counted.changedBytes += bytes
    this.#counted.changedFiles += 1
  }
}

const pathOf = ({ directory, name }: Place): string => directory.pathOf(name)
const kindOf = (status: Stats): number => status.mode & constants.S_IFMT
const isCopied = (status: Stats): boolean => status.isFile() || status.isDirectory() || status.isSymbolicLink()
export const readLink = ({ directory, name }: Place): string => readlinkSync(directory.at(name), { encoding: 'latin1' })
export const byteMove = ({ from, to }: Move): Move => ({ from: bytePath(from), to: bytePath(to) })

/** The new path of something in a place that has moved, or undefined if the path is in no such place. */
export function movedPath(path: string, moves: readonly Move[]): string | undefined {
  const move = moves.find(({ from }) => isWithin(path, from))
  return move === undefined ? undefined : move.to + path.slice(move.from.length)
}

/** A copy has the mode of its source, which may forbid writing. */
function openWritable({ directory, name }: Place): HeldFile {
  try {
    return new HeldFile(directory.at(name), constants.O_RDWR | ITSELF)
  } catch (error) {
    if (!hasCode(error, 'EACCES')) throw error
    chmodSync(directory.at(name), 0o600)
    return new HeldFile(directory.at(name), constants.O_RDWR | ITSELF)
  }
}

function removeEntry({ directory, name }: Place, status: Stats): void {
  if (!status.isDirectory()) return unlinkSync(directory.at(name))
  using inner = directory.openChild(name)
  if ((status.mode & 0o700) !== 0o700) inner.unlock()
  for (const one of inner.names()) removeEntry({ directory: inner, name: one }, inner.statusOf(one)!)
  rmdirSync(directory.at(name))
}

/** The directory itself or its nearest ancestor that exists, and that an interrupted pass has not left without its owner. */
function findFinishedAncestor(path: string): string {
  const status = statSync(systemPath(path), { throwIfNoEntry: false })
  return path === '/' || (status !== undefined && !isUnfinished(status)) ? path : findFinishedAncestor(dirname(path))
}

/** Node's own message names the file by a path below /proc, which means nothing to an operator. */
function refusalOf(error: NodeJS.ErrnoException, from: Place, to: Place): Refusal {
  const { syscall = '', path } = error
  const isTarget =
    path === undefined ? /write|truncate|sync/.test(syscall) : `${path}` === `${to.directory.at(to.name)}`
  const problem = `${shownPath(pathOf(isTarget ? to : from))}: ${obstacle(error)}`
  if (lacksSpace(error)) return new Refusal('NoSpace', problem, { fix: 'free some space', cause: error })
  const fix = hasCode(error, 'EACCES', 'EPERM')
    ? process.geteuid?.() === 0
      ? 'not even root may do this: see how the disk is mounted, and what "lsattr" says of the file'
      : 'run the command as a user that may read the data of both, such as root'
    : isTarget
      ? 'remove the obstacle, or copy to another file system'
      : 'remove the obstacle'
  return new Refusal('Usage', problem, { fix, cause: error })
}
