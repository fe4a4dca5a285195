/** Implements one pass of the file copier (SPEC H8). Most callers use the functions in `mirror.ts` instead. */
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
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { yieldTurn } from '../os/event-loop.ts'
import { lacksSpace, obstacle } from '../os/system-errors.ts'
import { bytePath, isWithin, shownPath, systemPath } from './byte-paths.ts'
import type { CopiedFiles } from './copied-files.ts'
import { copyAttributes, copyTimes, hasSameTime, isUnfinished, noteUnkept, UNFINISHED } from './file-attributes.ts'
import { fileCalls, MISSING_LIBRARY } from './file-calls.ts'
import {
  type Changes,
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
  /** The total size of the parts that differed between the source and the copy. */
  changedBytes: number
  changedFiles: number
  /** Sockets, FIFOs and devices, which are not copied. */
  leftOut: string[]
  /** Symlinks that point outside the copied trees. */
  links: string[]
  /** The metadata that could not be preserved. Each kind is listed once, with the first affected file. */
  unkept: string[]
  /** Explains, for each large database that had to be compared in full, why its changes were not known. */
  compared: string[]
  ms: number
}

/** Knows which parts of some files have changed since they were last copied, so that these files need not be compared in full. */
export interface ChangeTracker {
  /**
   * Returns the changes since the last call, or the reason why they are not known. The caller must then bring the copy up to
   * date and call `noteCopy`.
   * @returns undefined if the tracker does not handle this kind of file
   */
  takeChanges(file: TrackedFile): Promise<Changes | string> | undefined
  noteCopy(path: string, copy: Stats): void
}

export interface TrackedFile {
  place: Place
  descriptor: number
  source: Stats
  /** The status of the copy, if it exists. */
  copy: Stats | undefined
  isLast: boolean
}

/**
 * Declares that the contents of the directory `from` are moving to the directory `to`. Absolute symlinks that point into `from`
 * are redirected.
 */
export interface Move {
  from: string
  to: string
}

export interface CopyInit extends ContentsInit {
  /**
   * Whether to keep a directory in the target if the corresponding source entry is a symlink to a package directory. A service
   * that runs under a peer has symlinks to package directories. Any other symlink always replaces the directory.
   * @default false
   */
  keepsPackages?: boolean
  /** Whether to keep entries that exist only in the target. @default false */
  isMerged?: boolean
  /**
   * The owner of new files if the copier runs as root: the owner of the source, the owner of their parent directory, or a given
   * user.
   * @default 'directory'
   */
  owner?: 'original' | 'directory' | Owner
  /** @default none */
  moves?: readonly Move[]
  /**
   * The directories that the operator has specified. Symlinks above these directories are followed. A symlink on the path from one
   * of these directories to the source or target is rejected, because another user may have planted it. By default all symlinks
   * in the source and target paths are followed.
   */
  bases?: readonly string[]
  /**
   * Whether to guard against symlink races (see `HeldDirectory`). False is faster, and is safe if no other user can modify the
   * trees.
   * @default true
   */
  isGuarded?: boolean
  /**
   * Returns whether to copy a symlink's target instead of the symlink. By default the symlink is copied.
   * @param path the byte path of the copy
   */
  isFollowed?(path: string): boolean
  /** Returns whether to exclude an entry. By default nothing is excluded. @param path the byte path of the copy */
  isLeftOut?(path: string): boolean
  /** Returns whether to leave a copy as it is, or missing, without looking at its source. @param path the byte path of the copy */
  isLeftAlone?(path: string): boolean
  /** The files that earlier passes have copied. They are not read again unless they have changed. By default all contents are compared. */
  copied?: CopiedFiles | undefined
  /** It is asynchronous, so it cannot be used with `steps`. By default a file that has changed is compared in full. */
  tracker?: ChangeTracker | undefined
  /** Whether this is the last pass. If so, files are not recorded in `copied`, which avoids syncing each source. @default false */
  isLast?: boolean
  /** Whether to replace a large changed file with a reflink where possible. The whole file then counts as changed. @default false */
  replacesFiles?: boolean
}

/** A source entry and the location of its copy. */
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
/** The maximum number of attempts to copy an entry that keeps changing. */
const MAX_TRIES = 20
/** `open` reports these errors if an entry has changed its type since `lstat`. */
const CHANGED_KIND = ['ELOOP', 'ENOTDIR', 'EISDIR', 'ENXIO']
/** `link` reports these errors if the file system does not support hard links or the file has too many of them. */
const WITHOUT_LINKS = ['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'EMLINK', 'ENOSYS']

/**
 * Compares sources with their copies once, and writes the differences. It maintains these invariants:
 *
 * - The source may change at any time. An entry that vanishes counts as missing, and an entry that changes its type is retried.
 * - The pass may be killed at any instant, and the next pass completes the copy. An entry therefore gets its owner, mode and
 *   timestamps only after its contents. Until then, an entry created by root carries the `UNFINISHED` mark.
 * - Entries are accessed through open directory descriptors, so another user cannot redirect the pass with a symlink.
 * - Nothing is durable until `sync` has resolved.
 *
 * All paths in private members are byte paths.
 */
export class Pass {
  /** Whether an absolute symlink was redirected. */
  hasMovedLinks = false
  readonly #init: CopyInit
  readonly #begun = performance.now()
  readonly #counted = { bytes: 0, changedBytes: 0, changedFiles: 0, leftOut: [] as string[], links: [] as string[] }
  readonly #compared: string[] = []
  readonly #unkept: Map<string, string>
  /** The files and directories that have to be synced, each with its device. */
  readonly #written = new Map<string, number>()
  /** The copies of hard-linked files, keyed by the device and inode of the source. */
  readonly #linked = new Map<string, LinkedCopy>()
  readonly #linkedInodes = new Set<number>()
  /**
   * The owner that each directory will eventually get. A directory's owner is set last, but its entries may need to inherit
   * that owner earlier.
   */
  readonly #ownersToBe = new WeakMap<HeldDirectory, Owner>()
  readonly #roots: string[] = []
  readonly #moves: readonly Move[]
  readonly #isRoot = process.geteuid?.() === 0
  /** The mode bits that mark each new entry as unfinished. */
  readonly #unfinished = this.#isRoot ? UNFINISHED : 0
  /** The owner for the tree that is being copied. */
  #owner: NonNullable<CopyInit['owner']> = 'directory'

  constructor(init: CopyInit) {
    this.#init = init
    this.#unkept = init.copied?.unkept ?? new Map()
    this.#moves = (init.moves ?? []).map(byteMove)
  }

  get result(): Mirrored {
    const ms = performance.now() - this.#begun
    return { ...this.#counted, unkept: [...this.#unkept.values()], compared: this.#compared, ms }
  }

  /** Copies one file or tree, yielding to the event loop periodically. If the source is missing, the target is removed. @throws Refusal */
  async copy(source: string, target: string, owner?: Owner): Promise<void> {
    for (const pending of this.steps(source, target, owner)) await (pending ?? yieldTurn())
  }

  /** The generator behind `copy`, for callers that have to be synchronous. */
  *steps(source: string, target: string, owner?: Owner): Steps {
    this.#owner = owner ?? this.#init.owner ?? 'directory'
    const from = bytePath(resolve(source))
    const to = bytePath(resolve(target))
    this.#roots.push(from)
    if (fileCalls() === undefined) noteUnkept(this.#unkept, ATTRIBUTES, dirname(from), new Error(MISSING_LIBRARY))
    using above = this.#open(dirname(from), false)
    using below = this.#open(dirname(to), true)!
    const place = { directory: below, name: basename(to) }
    const present = below.statusOf(place.name)
    if (above?.statusOf(basename(from)) === undefined) this.#remove(place, present)
    else yield* this.#copyEntry({ directory: above, name: basename(from) }, place, present)
  }

  /** Makes everything that this pass has written durable. @param move where the caller has moved the copies in the meantime */
  async sync(move?: Move): Promise<void> {
    const moves = move === undefined ? [] : [byteMove(move)]
    await syncAll(new Map([...this.#written].map(([path, device]) => [movedPath(path, moves) ?? path, device])))
  }

  /** Opens a directory. @param isMade whether to create missing directories, each of which gets the owner of its parent */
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
        const why = hasCode(cause, 'ENOTDIR') ? 'it is a symlink or a file' : obstacle(cause)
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
      throw toRefusal(error as NodeJS.ErrnoException, from, to)
    }
  }

  *#copyFollowed({ from, to, source: link }: Copying, present: Stats | undefined): Steps {
    let path: string
    try {
      path = realpathSync(from.directory.at(from.name), { encoding: 'latin1' })
    } catch (cause) {
      throw new Refusal('DiskFailure', `${shownPath(pathOf(from))} is a broken symlink`, {
        fix: 'check that its disk is mounted',
        cause
      })
    }
    using directory = HeldDirectory.open(dirname(path))
    const name = basename(path)
    const owner = directory.statusOf(name)?.uid
    // Without this check, another user could make root copy a file that only root may read.
    if (this.#isRoot && link.uid !== 0 && owner !== undefined && owner !== link.uid) {
      const text = `${shownPath(pathOf(from))} is a symlink that belongs to user ${link.uid}, but its target, ${shownPath(path)}, belongs to user ${owner}`
      throw new Refusal('Usage', text, {
        fix: 'change the owner of the symlink and its target to the account that the peer runs as, or run the command from that account'
      })
    }
    yield* this.#copyEntry({ directory, name }, to, present)
  }

  /**
   * Handles a source entry that could not be found. It counts as deleted only if a second listing omits it too, because some
   * file systems list names that they cannot open. If the name reappears, the file was recreated in the meantime, as database
   * journals often are.
   */
  *#copyMissing(from: Place, to: Place, present: Stats | undefined, tries: number, cause?: unknown): Steps {
    if (from.directory.statusOf(from.name) === undefined && !from.directory.names().includes(from.name))
      return this.#remove(to, present)
    if (tries < MAX_TRIES) return yield* this.#copyEntry(from, to, present, tries + 1)
    const problem = `${shownPath(pathOf(from))} appears in the listing of its directory, but cannot be opened`
    throw new Refusal('DiskFailure', problem, { fix: 'check the disk', cause })
  }

  *#copyDirectory(copying: Copying, target: Stats | undefined): Steps {
    const { from, to, source } = copying
    if (target === undefined) mkdirSync(to.directory.at(to.name), { mode: 0o700 | this.#unfinished })
    const owner = this.#ownerOf(copying, target)
    using original = from.directory.openChild(from.name)
    using copy = to.directory.openChild(to.name)
    // Make a read-only directory writable. Its mode is restored at the end.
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
    const isVisited = (name: string): boolean => this.#init.isLeftAlone?.(to.pathOf(name)) !== true
    const wanted = new Set(from.names().filter(isVisited))
    const present = new Set(to.names().filter(isVisited))
    for (const name of present) {
      if (wanted.has(name) || this.#init.isMerged === true) continue
      const status = to.statusOf(name)
      // Leave sockets, FIFOs and devices in place. They are never copied, so a service would otherwise lose them when its data
      // is copied back.
      if (status !== undefined && isCopied(status)) this.#remove({ directory: to, name }, status)
    }
    for (const name of wanted) {
      yield
      const status = present.has(name) ? to.statusOf(name) : undefined
      if (status !== undefined && this.#isUnchanged(from, name, status)) continue
      yield* this.#copyEntry({ directory: from, name }, { directory: to, name }, status)
    }
  }

  /** A fast check for unchanged files. It matters in the last pass, which runs during the downtime and finds most files unchanged. */
  #isUnchanged(from: HeldDirectory, name: string, copy: Stats): boolean {
    const { copied } = this.#init
    if (copied === undefined || copy.nlink > 1) return false
    const source = from.statusOf(name)
    if (source?.isFile() !== true || !copied.isUnchanged(from.pathOf(name), source, copy)) return false
    this.#counted.bytes += source.size
    return true
  }

  /** Copies a file, preserving hard links. */
  *#copyFile(copying: Copying, present: Stats | undefined): Steps {
    const { from, to, source } = copying
    const original = `${source.dev} ${source.ino}`
    const first = source.nlink > 1 ? this.#linked.get(original) : undefined
    if (first !== undefined && this.#link(first, copying, present)) return
    this.#counted.bytes += source.size
    let target = first === undefined ? present : undefined
    // Break the copy's hard link, because the two names are no longer the same file in the source.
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
    const tracked = yield* this.#takeChanges(file, copying, present)
    const changes = typeof tracked === 'string' ? undefined : tracked
    if (present !== undefined && (changes !== undefined || (yield* this.#isUpdatedInPlace(file, copying, present)))) {
      if (typeof tracked === 'string')
        this.#compared.push(`${shownPath(pathOf(from))} had to be compared in full, because ${tracked}`)
      using copy = openWritable(to)
      const changed = yield* copyDifferences(file.descriptor, copy.descriptor, present.size, changes)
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

  *#takeChanges(
    { descriptor }: HeldFile,
    { from, source }: Copying,
    copy?: Stats
  ): Steps<Changes | string | undefined> {
    const { tracker, isLast = false } = this.#init
    let tracked: Changes | string | undefined
    const taking = tracker?.takeChanges({ place: from, descriptor, source, copy, isLast })?.then((taken) => {
      tracked = taken
    })
    if (taking !== undefined) yield taking
    return tracked
  }

  /** Returns whether to update the existing copy in place rather than replace it with a new file. */
  *#isUpdatedInPlace(file: HeldFile, { to, source }: Copying, present: Stats): Steps<boolean> {
    if (this.#init.replacesFiles === true && isReplacedFaster(source, present)) return false
    if (present.nlink === 1) return true
    // Writing in place would also change the copy's other hard links, so keep the copy only if it is already identical.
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
    const finished = isAdjusted ? fstatSync(copy.descriptor) : now
    this.#init.copied?.noteCopy(pathOf(from), finished)
    this.#init.tracker?.noteCopy(pathOf(from), finished)
  }

  /** Creates a hard link to a file that was already copied. Returns false if that fails, in which case a separate copy is needed. */
  #link(first: LinkedCopy, { from, to }: Copying, target: Stats | undefined): boolean {
    if (target?.ino === first.inode) return true
    this.#remove(to, target)
    try {
      withPlace(first.path, (place) => linkSync(place, to.directory.at(to.name)))
    } catch (error) {
      if (!hasCode(error, ...WITHOUT_LINKS)) throw error
      noteUnkept(this.#unkept, 'a hard link', pathOf(from), error)
      return false
    }
    this.#wroteName(to)
    if (to.directory.statusOf(to.name)?.ino === first.inode) return true
    // The first copy has been replaced by a different file in the meantime.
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
    // A symlink has no mode that could carry the `UNFINISHED` mark. Its timestamp is set last instead, so a root-owned symlink
    // with the right target but the wrong timestamp is unfinished.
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

  /**
   * Returns the owner for a copy, or undefined to accept the system's default. Existing files keep their owners, because a
   * service may run as several users.
   */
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

/** Returns the new location of a path after `moves`, or undefined if none of them affects it. */
export function movedPath(path: string, moves: readonly Move[]): string | undefined {
  const move = moves.find(({ from }) => isWithin(path, from))
  return move === undefined ? undefined : move.to + path.slice(move.from.length)
}

/** Opens a copy for writing. The copy has the mode of its source, so it may have to be made writable first. */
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

/** Returns the nearest directory at or above `path` that exists and was not left unfinished by an interrupted pass. */
function findFinishedAncestor(path: string): string {
  const status = statSync(systemPath(path), { throwIfNoEntry: false })
  return path === '/' || (status !== undefined && !isUnfinished(status)) ? path : findFinishedAncestor(dirname(path))
}

/**
 * Converts a system error into a Refusal that names the real path. Node's message names a path under /proc, which means nothing
 * to an operator.
 */
function toRefusal(error: NodeJS.ErrnoException, from: Place, to: Place): Refusal {
  const { syscall = '', path } = error
  const isTarget =
    path === undefined ? /write|truncate|sync/.test(syscall) : `${path}` === `${to.directory.at(to.name)}`
  const problem = `${shownPath(pathOf(isTarget ? to : from))}: ${obstacle(error)}`
  if (lacksSpace(error)) return new Refusal('NoSpace', problem, { fix: 'free up some space', cause: error })
  const fix = hasCode(error, 'EACCES', 'EPERM')
    ? process.geteuid?.() === 0
      ? 'even root is denied access, so check the mount options of the disk and run "lsattr" on the file'
      : 'run the command as a user that can access both the source and the target, such as root'
    : isTarget
      ? 'fix the cause, or copy to another file system'
      : 'fix the cause and try again'
  return new Refusal('Usage', problem, { fix, cause: error })
}
