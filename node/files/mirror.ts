/**
 * Makes a copy equal to its source by content (SPEC H8, Z4): only what differs is written, and what the source lacks is removed. It
 * is repeated while a service or an object still writes, so that little is left to copy while it stands still. One copier serves
 * upgrades, backups, restores and adoptions.
 */

import {
  chmodSync,
  closeSync,
  constants,
  fstatSync,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  readlinkSync,
  realpathSync,
  rmdirSync,
  type Stats,
  statSync,
  symlinkSync,
  unlinkSync
} from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { errorCode, hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { yieldTurn } from '../os/event-loop.ts'
import { lacksSpace, obstacle } from '../os/system-errors.ts'
import { bytePath, shownPath, systemPath } from './byte-paths.ts'
import type { CopiedFiles } from './copied-files.ts'
import { makeDirectories } from './directories.ts'
import { copyAttributes, hasSameTime, isUnfinished, secondsOf, UNFINISHED } from './file-attributes.ts'
import { fileCalls, MISSING_LIBRARY } from './file-calls.ts'
import { type ContentsInit, copyContents, copyDifferences, hasSameContents, isReplacedFaster } from './file-contents.ts'
import { syncAll } from './file-sync.ts'
import { HeldDirectory, openReadable, withPlace } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/** A file or directory, and the path of its copy in the state directory. An empty one stands for that whole directory. */
export interface Source {
  path: string
  name: string
}

export interface Pair {
  from: string
  to: string
  /** It need not exist. */
  isOptional?: boolean
  /** To whom its new files belong if root copies. @default that of the whole copy */
  owner?: Owner
}

/** Files that SQLite keeps beside a database, and that belong to it. */
const COMPANIONS = ['-wal', '-shm', '-journal']

/** A file with those beside it; a directory by itself. */
export const withCompanions = (pair: Pair): Pair[] =>
  [pair.from, pair.to].some((path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true)
    ? [pair]
    : [pair, ...COMPANIONS.map((end) => ({ ...pair, from: pair.from + end, to: pair.to + end, isOptional: true }))]

export interface Mirrored {
  /** Of all files, and of those that differed. */
  bytes: number
  changedBytes: number
  changedFiles: number
  /** Sockets, FIFOs and devices, which are not copied. */
  leftOut: string[]
  /** Links that lead out of what is copied. */
  links: string[]
  /** What the system did not let the copy have, each kind once, with the first file. */
  unkept: string[]
  ms: number
}

/** What lies at one path by now lies at another, which links into it follow. */
export interface Move {
  from: string
  to: string
}

export interface CopyInit extends ContentsInit {
  /** A service that runs in its state directory has links there in place of its packages: these do not replace directories. @default false */
  keepsPackages?: boolean
  /**
   * To whom new files belong if root copies: to the owner of the original, or of the directory that they are in, or to this one.
   * @default 'directory'
   */
  owner?: 'original' | 'directory' | Owner
  /** @default none */
  moves?: readonly Move[]
  /**
   * Directories that the operator named. Links above them are followed; one below them that leads to the source or to the copy is
   * refused, since another user may have put it there. @default [], all are followed
   */
  bases?: readonly string[]
  /** Whether the copy has what a link leads to in its place. @param path of the copy, as a byte path. @default links are copied */
  isFollowed?(path: string): boolean
  /** Whether the copy does without something. @param path of the copy, as a byte path. @default it has all */
  isLeftOut?(path: string): boolean
  /** What earlier calls copied, which is not read again if it has not changed. @default every file is compared by content */
  copied?: CopiedFiles | undefined
}

/**
 * Copies what differs. Durable when it resolves.
 *
 * @param init or only `keepsPackages`
 * @throws Refusal if something can be neither copied nor left out, with its path
 */
export async function mirror(pairs: readonly Pair[], init: CopyInit | boolean = {}): Promise<Mirrored> {
  const begun = performance.now()
  const pass = new Pass(typeof init === 'boolean' ? { keepsPackages: init } : init)
  for (const { from, to, isOptional = false, owner } of pairs) {
    if (!isOptional && lstatSync(from, { throwIfNoEntry: false }) === undefined)
      throw new Refusal('Usage', `${from} is missing, and nothing was copied`, { fix: 'is its disk mounted?' })
    await pass.copy(from, to, owner)
  }
  await pass.sync()
  return { ...pass.result, ms: performance.now() - begun }
}

interface PassInit extends CopyInit {
  /** Whether links may be put into the paths by somebody who then reads or changes what only this process may. @default true */
  isGuarded?: boolean
  /** A path of the source that is left out. @default none */
  except?: string
  /** No later pass needs to know what this one has copied, which takes a sync of each original. @default false */
  isLast?: boolean
  /** Whether a large file that has changed is copied again where that shares its blocks. All of it counts as changed. @default false */
  replacesFiles?: boolean
}

/** A name in a directory that is held open. */
export interface Place {
  directory: HeldDirectory
  name: string
}

/** One comparison of a source with its copy. Paths in it are byte paths. */
export class Pass {
  readonly result: Omit<Mirrored, 'ms'> = {
    ...{ bytes: 0, changedBytes: 0, changedFiles: 0 },
    ...{ leftOut: [], links: [], unkept: [] }
  }
  /** Files and directories that were written, each with its device. */
  readonly #written = new Map<string, number>()
  readonly #unkept: Map<string, string>
  /** The copies of files that have several names. */
  readonly #linked = new Map<string, LinkedCopy>()
  readonly #linkedCopies = new Set<number>()
  /** A directory gets its owner after its entries, which may need to know it. */
  readonly #ownersToBe = new WeakMap<HeldDirectory, Owner>()
  readonly #roots: string[] = []
  /** Whether links with a whole path were changed, since what they lead to has moved. */
  hasMovedLinks = false
  readonly #moves: readonly Move[]
  readonly #except: string | undefined
  readonly #isRoot = process.geteuid?.() === 0
  /** Part of the mode of what is made. */
  readonly #unfinished = this.#isRoot ? UNFINISHED : 0
  readonly #init: PassInit
  /** Of what is copied at present. */
  #owner: CopyInit['owner']

  constructor(init: PassInit) {
    this.#init = init
    this.#unkept = init.copied?.unkept ?? new Map()
    this.result.unkept.push(...this.#unkept.values())
    this.#except = init.except === undefined ? undefined : bytePath(init.except)
    this.#moves = (init.moves ?? []).map(({ from, to }) => ({ from: bytePath(from), to: bytePath(to) }))
  }

  /** A path that vanishes meanwhile counts as missing: the service may still run. @throws Refusal */
  async copy(source: string, target: string, owner = this.#init.owner): Promise<void> {
    this.#owner = owner
    const [from, to] = [bytePath(resolve(source)), bytePath(resolve(target))]
    this.#roots.push(from)
    if (fileCalls() === undefined) this.#miss(ATTRIBUTES, dirname(from), new Error(MISSING_LIBRARY))
    const above = this.#open(dirname(from), false)
    try {
      const below = this.#open(dirname(to), true)!
      try {
        const place = { directory: below, name: basename(to) }
        const present = below.statusOf(place.name)
        if (above?.statusOf(basename(from)) === undefined) this.#remove(place, present)
        else await this.#copyEntry({ directory: above, name: basename(from) }, place, present)
      } finally {
        below.close()
      }
    } finally {
      above?.close()
    }
  }

  /** @param isMade whether missing directories are made, each for the owner of the one that it is in */
  #open(path: string, isMade: boolean): HeldDirectory | undefined {
    const { bases = [], isGuarded } = this.#init
    const base = bases.map(bytePath).find((one) => path === one || path.startsWith(`${one}/`)) ?? presentIn(path)
    let directory = HeldDirectory.open(base, isGuarded)
    for (const name of path
      .slice(base.length)
      .split('/')
      .filter((one) => one !== '')) {
      const parent = directory
      try {
        const isMissing = parent.statusOf(name) === undefined
        if (isMissing && !isMade) return undefined
        if (isMissing) makeDirectory(parent, name)
        directory = parent.openChild(name)
      } catch (cause) {
        const why = hasCode(cause, 'ENOTDIR') ? 'it is a link or a file' : obstacle(cause)
        throw new Refusal('Usage', `${shownPath(parent.pathOf(name))}: ${why}; a directory is expected`, { cause })
      } finally {
        parent.close()
      }
    }
    return directory
  }

  /** @param move where the copies are by now */
  async sync(move?: Move): Promise<void> {
    const moves = move === undefined ? [] : [{ from: bytePath(move.from), to: bytePath(move.to) }]
    await syncAll(new Map([...this.#written].map(([path, device]) => [moved(path, moves) ?? path, device])))
  }

  async #copyEntry(from: Place, to: Place, present: Stats | undefined, tries = 1): Promise<void> {
    const source = from.directory.statusOf(from.name)
    if (source === undefined) return await this.#copyMissing(from, to, present, tries)
    if (this.#init.isLeftOut?.(pathOf(to)) === true) return this.#remove(to, present)
    if (source.isSymbolicLink() && this.#init.isFollowed?.(pathOf(to)) === true)
      return await this.#copyFollowed(from, to, source, present)
    if (this.#except !== undefined && pathOf(from) === this.#except) return this.#remove(to, present)
    if (this.#init.keepsPackages && source.isSymbolicLink() && present?.isDirectory() === true) return
    let target = present
    if (target !== undefined && kindOf(source) !== kindOf(target)) {
      this.#remove(to, target)
      target = undefined
    }
    try {
      if (source.isDirectory()) await this.#copyDirectory(from, to, source, target)
      else if (source.isFile()) await this.#copyFile(from, to, source, target)
      else if (source.isSymbolicLink()) this.#copyLink(from, to, source, target)
      else this.result.leftOut.push(shownPath(pathOf(from)))
    } catch (error) {
      if (error instanceof Refusal) throw error
      const code = errorCode(error)
      const now = to.directory.statusOf(to.name)
      if (code === 'ENOENT') return await this.#copyMissing(from, to, now, tries, error)
      // It has become something else since it was looked at.
      if (CHANGED_KIND.has(code) && tries < MAX_TRIES) return await this.#copyEntry(from, to, now, tries + 1)
      throw refusalOf(error as NodeJS.ErrnoException, from, to)
    }
  }

  async #copyFollowed(from: Place, to: Place, link: Stats, present: Stats | undefined): Promise<void> {
    let path: string
    try {
      path = realpathSync(from.directory.at(from.name), { encoding: 'latin1' })
    } catch (cause) {
      throw new Refusal('Usage', `${shownPath(pathOf(from))} leads nowhere`, { fix: 'is its disk mounted?', cause })
    }
    const directory = HeldDirectory.open(dirname(path))
    try {
      const name = basename(path)
      const owner = directory.statusOf(name)?.uid
      // Another user would have root copy what only root may read.
      if (this.#isRoot && link.uid !== 0 && owner !== undefined && owner !== link.uid) {
        const text = `${shownPath(pathOf(from))} is a link of user ${link.uid} to ${shownPath(path)}, which belongs to user ${owner}`
        throw new Refusal('Usage', text, { fix: 'give both to the user of the peer, or run the command as that user' })
      }
      await this.#copyEntry({ directory, name }, to, present)
    } finally {
      directory.close()
    }
  }

  /**
   * Only what is missing from a second listing is gone: some file systems list names that they do not find. A name that is found again
   * was given to another file meanwhile, as databases do with their journals.
   */
  async #copyMissing(
    from: Place,
    to: Place,
    present: Stats | undefined,
    tries: number,
    cause?: unknown
  ): Promise<void> {
    if (from.directory.statusOf(from.name) === undefined && !from.directory.names().includes(from.name))
      return this.#remove(to, present)
    if (tries < MAX_TRIES) return await this.#copyEntry(from, to, present, tries + 1)
    const path = shownPath(pathOf(from))
    throw new Refusal('Usage', `${path}: its directory lists it, but it cannot be opened`, {
      fix: 'check the disk',
      cause
    })
  }

  async #copyDirectory(from: Place, to: Place, source: Stats, target: Stats | undefined): Promise<void> {
    if (target === undefined) mkdirSync(to.directory.at(to.name), { mode: 0o700 | this.#unfinished })
    const owner = this.#ownerOf(to, source, target)
    const inner = from.directory.openChild(from.name)
    try {
      const copy = to.directory.openChild(to.name)
      try {
        // What a program closed to its owner is closed again at the end.
        if (target !== undefined && (target.mode & 0o700) !== 0o700) copy.unlock()
        if (owner !== undefined) this.#ownersToBe.set(copy, owner)
        await this.#copyEntries(inner, copy)
        this.#finishDirectory(inner, copy, { from, to, source, owner }, target)
      } finally {
        copy.close()
      }
    } finally {
      inner.close()
    }
  }

  #finishDirectory(from: HeldDirectory, to: HeldDirectory, copied: Copied, target: Stats | undefined): void {
    const { copied: files } = this.#init
    // Entries that were made or removed have changed the copy's times.
    const now = files === undefined ? undefined : copied.to.directory.statusOf(copied.to.name)
    if (target !== undefined && now !== undefined && files?.isUnchanged(from.path, copied.source, now) === true) return
    files?.note(from.path, copied.source)
    const original = openSync(from.at('.'), constants.O_RDONLY)
    try {
      const copy = openSync(to.at('.'), constants.O_RDONLY)
      try {
        this.#finish(original, copy, copied, target === undefined)
      } finally {
        closeSync(copy)
      }
    } finally {
      closeSync(original)
    }
  }

  async #copyEntries(from: HeldDirectory, to: HeldDirectory): Promise<void> {
    const names = from.names()
    const [wanted, present] = [new Set(names), new Set(to.names())]
    for (const name of present) {
      if (wanted.has(name)) continue
      const status = to.statusOf(name)
      // What is never copied is not missing from a copy: a service has it back when its data returns.
      if (status !== undefined && isCopied(status)) this.#remove({ directory: to, name }, status)
    }
    for (const name of names) {
      await yieldTurn()
      const status = present.has(name) ? to.statusOf(name) : undefined
      if (status !== undefined && this.#isUnchanged(from, name, status)) continue
      await this.#copyEntry({ directory: from, name }, { directory: to, name }, status)
    }
  }

  /** Most files are, when the object stands still: for these, nothing else is done. */
  #isUnchanged(from: HeldDirectory, name: string, copy: Stats): boolean {
    const { copied } = this.#init
    if (copied === undefined || copy.nlink > 1) return false
    const source = from.statusOf(name)
    if (source?.isFile() !== true || !copied.isUnchanged(from.pathOf(name), source, copy)) return false
    this.result.bytes += source.size
    return true
  }

  async #copyFile(from: Place, to: Place, source: Stats, present: Stats | undefined): Promise<void> {
    const original = `${source.dev} ${source.ino}`
    const first = source.nlink > 1 ? this.#linked.get(original) : undefined
    if (first !== undefined && this.#link(first, from, to, present)) return
    this.result.bytes += source.size
    let target = first === undefined ? present : undefined
    if (target !== undefined && target.nlink > 1 && (source.nlink === 1 || this.#linkedCopies.has(target.ino))) {
      this.#remove(to, target)
      target = undefined
    }
    const { copied } = this.#init
    const path = pathOf(from)
    if (target === undefined || copied?.isUnchanged(path, source, target) !== true) {
      const file = openReadable(from.directory.at(from.name))
      try {
        if (this.#init.isLast !== true) copied?.note(path, source, file)
        await this.#copyOpened(file, from, to, source, target)
      } finally {
        closeSync(file)
      }
    }
    if (source.nlink === 1 || first !== undefined) return
    const inode = to.directory.statusOf(to.name)!.ino
    this.#linked.set(original, { path: pathOf(to), inode })
    this.#linkedCopies.add(inode)
  }

  async #copyOpened(file: number, from: Place, to: Place, source: Stats, present: Stats | undefined): Promise<void> {
    let target = present
    if (target !== undefined && this.#init.replacesFiles === true && isReplacedFaster(source, target)) {
      this.#remove(to, target)
      target = undefined
    }
    // The other names of the copy would change with it.
    if (target !== undefined && target.nlink > 1) {
      const held = openReadable(to.directory.at(to.name))
      const isEqual = await hasSameContents(file, held).finally(() => closeSync(held))
      if (!isEqual) {
        this.#remove(to, target)
        target = undefined
      }
    }
    const copy = target === undefined ? openEntry(to, NEW_FILE, 0o600 | this.#unfinished) : openWritable(to)
    try {
      if (target === undefined) await copyContents(file, copy, this.#init)
      const changed = target === undefined ? source.size : await copyDifferences(file, copy, source.size, target.size)
      if (target === undefined || changed > 0) this.#changed(changed)
      const owner = this.#ownerOf(to, source, present)
      this.#finish(file, copy, { from, to, source, owner }, target === undefined || changed > 0)
      if (target === undefined) this.#written.set(to.directory.path, to.directory.status.dev)
    } finally {
      closeSync(copy)
    }
  }

  /** Attributes and times, after which a file or directory is complete. */
  #finish(original: number, copy: number, { from, to, source, owner }: Copied, isWritten: boolean): void {
    const now = fstatSync(copy)
    const refused = (what: string, cause: unknown) => this.#miss(what, pathOf(from), cause)
    const wanted = { status: source, owner, keepsSetuid: this.#init.owner === 'original' }
    const isAdjusted = copyAttributes(original, copy, wanted, now, refused)
    if (isWritten || isAdjusted) this.#written.set(pathOf(to), now.dev)
    this.#init.copied?.noteCopy(pathOf(from), isAdjusted ? fstatSync(copy) : now)
  }

  /** Another name of a file that was copied already. @returns false if the system refuses: then it becomes a file of its own */
  #link(first: LinkedCopy, from: Place, to: Place, target: Stats | undefined): boolean {
    if (target?.ino === first.inode) return true
    this.#remove(to, target)
    try {
      withPlace(first.path, (place) => linkSync(place, to.directory.at(to.name)))
    } catch (error) {
      const code = errorCode(error)
      if (!WITHOUT_LINKS.has(code)) throw error
      this.#miss('the link to its other name', pathOf(from), error)
      return false
    }
    this.#written.set(to.directory.path, to.directory.status.dev)
    if (to.directory.statusOf(to.name)?.ino === first.inode) return true
    // The path leads elsewhere by now.
    unlinkSync(to.directory.at(to.name))
    return false
  }

  #copyLink(from: Place, to: Place, source: Stats, target: Stats | undefined): void {
    const text = readLink(from)
    const followed = text.startsWith('/') ? moved(text, this.#moves) : undefined
    if (followed === undefined && this.#leadsOut(from, text)) this.result.links.push(shownPath(pathOf(from)))
    const wanted = followed ?? text
    if (wanted !== text) this.hasMovedLinks = true
    const isEqual = target !== undefined && readLink(to) === wanted
    if (isEqual && hasSameTime(source, target)) return
    // A link has no mode. Its time is set last, so an equal one of root with another time is unfinished.
    const owner = this.#ownerOf(to, source, isEqual && target.uid === 0 ? undefined : target)
    const path = to.directory.at(to.name)
    if (!isEqual) {
      this.#remove(to, target)
      symlinkSync(systemPath(wanted), path)
      this.#changed(0)
    }
    if (this.#isRoot && owner !== undefined) lchownSync(path, owner.uid, owner.gid)
    lutimesSync(path, secondsOf(source.atimeMs), secondsOf(source.mtimeMs))
    this.#written.set(to.directory.path, to.directory.status.dev)
  }

  #leadsOut({ directory }: Place, text: string): boolean {
    if (text.startsWith('/')) return true
    const end = join(directory.path, text)
    return !this.#roots.some((root) => end === root || end.startsWith(`${root}/`))
  }

  #remove(place: Place, status: Stats | undefined): void {
    if (status === undefined) return
    removeEntry(place, status)
    this.#written.set(place.directory.path, place.directory.status.dev)
    this.#changed(0)
  }

  /** Undefined: the one that the system gives it. Existing files keep theirs, since a service may have several users. */
  #ownerOf(to: Place, source: Stats, present: Stats | undefined): Owner | undefined {
    const owner = this.#owner ?? 'directory'
    if (owner === 'original') return source
    if (!this.#isRoot) return undefined
    if (present !== undefined && !isUnfinished(present)) return present
    return owner === 'directory' ? (this.#ownersToBe.get(to.directory) ?? to.directory.status) : owner
  }

  /** Each kind once, since a file system that lacks something lacks it for all files. */
  #miss(what: string, path: string, cause: unknown): void {
    if (this.#unkept.has(what)) return
    const text = `${shownPath(path)}: not kept in the copy: ${what} (${obstacle(cause)})`
    this.#unkept.set(what, text)
    this.result.unkept.push(text)
  }

  #changed(bytes: number): void {
    this.result.changedBytes += bytes
    this.result.changedFiles += 1
  }
}

interface Copied {
  from: Place
  to: Place
  source: Stats
  owner: Owner | undefined
}

interface LinkedCopy {
  path: string
  inode: number
}

const ATTRIBUTES = 'extended attributes and access lists (ACL)'
/** Looks at a name that keeps changing. */
const MAX_TRIES = 20
/** What opening a name reports that has become a link, a directory or a file. */
const CHANGED_KIND: ReadonlySet<unknown> = new Set(['ELOOP', 'ENOTDIR', 'EISDIR', 'ENXIO'])
/** Of file systems that have no links, or of a file that has as many names as it can have. */
const WITHOUT_LINKS: ReadonlySet<unknown> = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'EMLINK', 'ENOSYS'])

const pathOf = ({ directory, name }: Place): string => directory.pathOf(name)
const kindOf = (status: Stats): number => status.mode & constants.S_IFMT
const isCopied = (status: Stats): boolean => status.isFile() || status.isDirectory() || status.isSymbolicLink()
const readLink = ({ directory, name }: Place): string => readlinkSync(directory.at(name), { encoding: 'latin1' })

/** Changes links that have a whole path into one of the places which have moved. */
export function redirectLinks(tree: string, moves: readonly Move[]): void {
  const places = moves.map(({ from, to }) => ({ from: bytePath(from), to: bytePath(to) }))
  const redirect = (directory: HeldDirectory): void => {
    try {
      for (const name of directory.names()) {
        const status = directory.statusOf(name)
        if (status?.isDirectory() === true) redirect(directory.openChild(name))
        if (status?.isSymbolicLink() !== true) continue
        const wanted = moved(readLink({ directory, name }), places)
        if (wanted === undefined) continue
        unlinkSync(directory.at(name))
        symlinkSync(systemPath(wanted), directory.at(name))
      }
    } finally {
      directory.close()
    }
  }
  redirect(HeldDirectory.open(bytePath(tree)))
}

/** Where a path leads by now; undefined if it is in none of the places that have moved. */
function moved(path: string, moves: readonly Move[]): string | undefined {
  const move = moves.find(({ from }) => path === from || path.startsWith(`${from}/`))
  return move === undefined ? undefined : move.to + path.slice(move.from.length)
}

const NEW_FILE = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_TRUNC

/** Opens a file itself, no link that has taken its name, and does not wait for the other end of a FIFO. */
export const openEntry = ({ directory, name }: Place, flags: number, mode = 0o600): number =>
  openSync(directory.at(name), flags | constants.O_NOFOLLOW | constants.O_NONBLOCK, mode)

/** A copy has the mode of its original, which may forbid writing. */
function openWritable(place: Place): number {
  try {
    return openEntry(place, constants.O_RDWR)
  } catch (error) {
    if (!hasCode(error, 'EACCES')) throw error
    chmodSync(place.directory.at(place.name), 0o600)
    return openEntry(place, constants.O_RDWR)
  }
}

function removeEntry({ directory, name }: Place, status: Stats): void {
  if (!status.isDirectory()) return unlinkSync(directory.at(name))
  const inner = directory.openChild(name)
  try {
    if ((status.mode & 0o700) !== 0o700) inner.unlock()
    for (const one of inner.names()) removeEntry({ directory: inner, name: one }, inner.statusOf(one)!)
  } finally {
    inner.close()
  }
  rmdirSync(directory.at(name))
}

/** The directory itself, or the first above it that exists. */
function presentIn(path: string): string {
  const isThere = statSync(systemPath(path), { throwIfNoEntry: false }) !== undefined
  return isThere ? path : presentIn(dirname(path))
}

function makeDirectory(parent: HeldDirectory, name: string): void {
  mkdirSync(parent.at(name), { mode: 0o700 })
  const { uid, gid } = parent.status
  if (process.geteuid?.() === 0) lchownSync(parent.at(name), uid, gid)
}

/** @param error of node, whose message has the path by which the copier reaches the file */
function refusalOf(error: NodeJS.ErrnoException, from: Place, to: Place): Refusal {
  const { code, syscall = '', path } = error
  const isTarget = path === undefined ? /write|truncate/.test(syscall) : `${path}` === `${to.directory.at(to.name)}`
  const file = shownPath(pathOf(isTarget ? to : from))
  if (lacksSpace(error))
    return new Refusal('NoSpace', `${file}: ${obstacle(error)}`, { fix: 'free some space', cause: error })
  const fix =
    code === 'EACCES' || code === 'EPERM'
      ? process.geteuid?.() === 0
        ? 'not even root may do this: see how the disk is mounted, and what "lsattr" says of the file'
        : 'run the command as a user that may read the data of both, such as root'
      : isTarget
        ? 'remove the obstacle, or copy to another file system'
        : 'remove the obstacle'
  return new Refusal('Usage', `${file}: ${obstacle(error)}`, { fix, cause: error })
}

/**
 * Copies a directory with all that it has. Blocks are shared if the file system supports it.
 * @param except a path below `from` that is not copied
 * @returns the paths of sockets, FIFOs and devices, which are not copied
 */
export async function copyTree(from: string, to: string, except?: string): Promise<string[]> {
  makeDirectories(dirname(to))
  const pass = new Pass({ owner: 'original', ...(except === undefined ? {} : { except }) })
  await pass.copy(from, to)
  return pass.result.leftOut
}
