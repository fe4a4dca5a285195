/**
 * Keeps the deleted files of one object, and puts them back when its process has exited (SPEC D44). A file that was moved or
 * replaced counts as deleted. The invariants are:
 *
 * 1. The peer has a lost file open until a final copy of it is durable, so no exit of the object destroys the data.
 * 2. The record names only a complete copy, and the verdict is durable before the state is touched.
 * 3. The object does not start while there is a record. Only the operator accepts a copy that is not final, or none.
 * 4. A SQLite database and its WAL are kept, put back and given up together.
 */
import { constants, existsSync, fstatSync, type Stats, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { Logger } from 'pino'
import { errorMessage } from '../../../src/error-codes.ts'
import { sayBytes } from '../../../src/format.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { emptyDirectory, removeFile, removeTree } from '../../base/files/removed-trees.ts'
import { copyOpenFiles, moveCopiesBack, removeFromState } from '../../base/files/rescued-files.ts'
import { allocatedBytes, freeBytes, sizeOf } from '../../base/files/state-files.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { mayHaveInode } from '../../base/os/open-files.ts'
import { unlessGone, unlessUnreadable } from '../../base/os/processes.ts'
import { ObjectState, STATE_FILE } from '../../base/sqlite/object-state.ts'
import type { Running } from '../../peer/daemon/calls/object-service.ts'
import { type DeletedFile, type StateFile, statusIn } from '../../peer/processes/deleted-files.ts'
import { hasDataName, isLog, isSuperseded } from '../../peer/processes/deliberate-changes.ts'
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import type { OwnProblem } from '../../peer/status/problems/kinds.ts'
import {
  type LossRecord,
  listStatePaths,
  lossDirectory,
  lossFile,
  type RescueFindings,
  readLoss
} from '../../peer/store/rescue-files.ts'
import { checkRescued, findMissing, type Sandboxing } from './rescued-state.ts'

/** A program that deletes a file on purpose closes it within this time. Redis, for example, does so in a background thread. */
const GRACE_MS = 2_000
/** A file that was younger than this when it was deleted, and that the program then closes, was a temporary file. */
const TEMPORARY_MS = 60_000
/** After a copy, this many times its duration passes before the next periodic copy. */
const REST_FACTOR = 20

export interface StateLossInit {
  data: string
  object: string
  log: Pick<Logger, 'warn' | 'error'>
  /** @default 'auto' */
  sandbox?: Sandboxing
  directoryOf(attempt: number): string
  serving(): Running | undefined
  /** Whether the object serves and, if it is a server, is ready. */
  isUp(): boolean
  /** Called when `record` has changed. */
  changed(): void
  /** Called with the new paths of files that had taken the place of deleted files. */
  displaced(paths: string[]): void
}

interface Held {
  readonly path: string
  readonly file: HeldFile
  readonly isDatabase: boolean
  readonly isWritable: boolean
  readonly isYoung: boolean
  readonly siblings: readonly string[]
  readonly since: number
  isLost: boolean
  /** Since when the object has not had the file open. */
  closedAt?: number | undefined
}

type Deleted = ReadonlyMap<number, DeletedFile>

/** The system reuses the numbers of inodes. */
const identityOf = (status: Stats | undefined): string => `${status?.ino} ${status?.birthtimeMs}`

const inodeOf = ({ file }: Held): number => fstatSync(file.descriptor).ino

/** A deletion or a rename sets only the change time, and a later write sets both times. */
const isUnwritten = ({ status }: StateFile): boolean => status.mtimeMs < status.ctimeMs

export class StateLoss {
  /** This is undefined while nothing is lost. */
  record: LossRecord | undefined
  /** What the operator has chosen instead of a complete rescue. */
  choice: 'use copy' | 'discard' | undefined
  /** Whether a command is waiting to hear what has come back. The check of the databases prolongs the downtime. */
  isAwaited = false
  /** How the last loss has ended. */
  result: (RescueFindings & { verdict: LossRecord['verdict']; displaced: string[] }) | undefined
  /** Why the files could not be copied or put back at the last attempt. */
  failure: string | undefined
  readonly #init: StateLossInit
  readonly #held = new Map<number, Held>()
  /** The deleted files that seem to be obsolete, and their WALs, by inode. A later write proves that one is not. */
  #obsolete = new Map<number, StateFile>()
  #attempt = 0
  #installed = ''
  #copying: Promise<void> | undefined
  #copied = { stamp: '', notBefore: 0 }

  constructor(init: StateLossInit) {
    this.#init = init
    this.record = readLoss(init.data, init.object)
  }

  get holdsFiles(): boolean {
    return this.#held.size > 0
  }
  /** Whether a scan may find something new although no directory has changed. */
  get isWary(): boolean {
    const hasChanged = ({ source, status }: StateFile): boolean =>
      !mayHaveInode(source, (inode) => inode === status.ino) ||
      unlessUnreadable(() => statSync(source))?.mtimeMs !== status.mtimeMs
    return this.holdsFiles || [...this.#obsolete.values()].some(hasChanged)
  }
  /** Whether the files went away with an earlier process of the peer. */
  get isClosed(): boolean {
    return this.record !== undefined && this.record.verdict === undefined && !this.holdsFiles
  }
  /** Whether somebody has moved the very same files back after they were closed. */
  get isBack(): boolean {
    const unmoved = this.isClosed ? this.#findInPlace(this.record!) : []
    return unmoved.length > 0 && this.record!.paths.every((path) => unmoved.includes(path))
  }
  get bytes(): number {
    return [...this.#held.values()].reduce((sum, { file }) => sum + allocatedBytes(fstatSync(file.descriptor)), 0)
  }
  /** The time after which another scan decides about a file that has just been deleted or closed. */
  get undecidedMs(): number | undefined {
    const isUndecided = (one: Held): boolean => !one.isLost || (one.closedAt !== undefined && this.#isGivenUp(one))
    // A timer may fire a little early.
    return [...this.#held.values()].some(isUndecided) ? GRACE_MS + 10 : undefined
  }

  get problems(): OwnProblem[] {
    if (this.record === undefined) return []
    const { paths, copy, missing = [] } = this.record
    const facts = { isOpen: !this.isClosed, copiedAt: this.isClosed ? (copy?.at ?? 0) : 0 }
    const failure = this.failure === undefined ? '' : ` (${this.failure})`
    const advice = facts.isOpen ? ', so first let the service save its data elsewhere' : ''
    const gone = missing.length === 0 ? '' : `; a rescue cannot bring back ${listStatePaths(missing)}${advice}`
    const detail = listStatePaths(paths) + failure + gone
    return [{ kind: 'deleted', subject: { object: this.#init.object }, severity: 'bad', facts, detail }]
  }

  /**
   * Takes the result of a scan.
   * @param known the paths that are known to have been more than anonymous files
   * @param installed the record of the shipped files, as it was when the process started
   */
  review(attempt: number, deleted: Deleted, known: ReadonlySet<string>, installed: string): void {
    const now = performance.now()
    const obsolete = new Map<number, StateFile>()
    this.#attempt = attempt
    this.#installed = installed
    // A database precedes its WAL, and the files that are written precede those that are only read.
    const rank = ({ isWritable, content }: DeletedFile): number => (isWritable ? Number(content === 'wal') : 2)
    for (const one of [...deleted.values()].sort((a, b) => rank(a) - rank(b))) {
      if (this.#held.has(one.status.ino) || !this.#mayHoldData(one, known)) continue
      if (!this.#isHarmful(one, deleted) && !this.#isObsolete(one, deleted)) this.#keep(one)
      else if (one.isWritable) for (const file of [one, one.wal ?? one]) obsolete.set(file.status.ino, file)
    }
    this.#obsolete = obsolete
    this.#releaseReturned()
    for (const [inode, held] of this.#held) {
      const database = this.#findDatabase(held.path)
      const isOpen = deleted.has(inode) || (database !== undefined && deleted.has(inodeOf(database)))
      // A process that is exiting closes its files too, but has not given them up.
      held.closedAt = isOpen || (held.isLost && !this.#init.isUp()) ? undefined : (held.closedAt ?? now)
      if (held.closedAt === undefined) held.isLost ||= database?.isLost === true || now - held.since >= GRACE_MS
      else if (!held.isLost || (now - held.closedAt >= GRACE_MS && this.#isGivenUp(held))) this.#release(inode)
    }
    this.#releaseReturned()
    this.#updateRecord()
    if (this.record !== undefined && now >= this.#copied.notBefore) void this.copyEarly()
  }

  get #state(): string {
    return this.#init.directoryOf(this.#attempt)
  }

  /** Returns the held database to which a WAL belongs. */
  #findDatabase(path: string): Held | undefined {
    return [...this.#held.values()].find((one) => one.isDatabase && `${one.path}-wal` === path)
  }

  #mayHoldData({ path, content, isWritable }: DeletedFile, known: ReadonlySet<string>): boolean {
    if (!isWritable && !this.holdsFiles) return false
    const isOfSqlite = (isWritable && content !== 'other') || this.#findDatabase(path) !== undefined
    return isOfSqlite || known.has(path) || hasDataName(path)
  }

  /** A rollback journal that came back after its commit would undo that commit, and the WAL of a replaced database would corrupt the new one. */
  #isHarmful({ path, content }: DeletedFile, deleted: Deleted): boolean {
    const [, stem, ending] = /^(.+)-(journal|wal)$/s.exec(path) ?? []
    if (stem === undefined || content === 'database') return false
    const database = [...deleted.values()].find((one) => one.path === stem)
    if (ending === 'wal') return database !== undefined && !this.#held.has(database.status.ino)
    return (database ?? statusIn(this.#state, stem)) !== undefined
  }

  #isWrittenSinceScan({ status }: StateFile): boolean {
    return (this.#obsolete.get(status.ino)?.status ?? status).mtimeMs !== status.mtimeMs
  }

  #isObsolete(found: DeletedFile, deleted: Deleted): boolean {
    const { path, status, content, isWritable, isRenamed, isSuccessorOpen } = found
    // SQLite deletes a WAL only when no connection has it open, so a new file with its name proves nothing.
    if (found.isConnected || this.#findDatabase(path) !== undefined) return false
    // PostgreSQL empties the file of a dropped table before it deletes the file.
    if (status.size === 0) return true
    if (this.#isWrittenSinceScan(found)) return false
    const successor = statusIn(this.#state, path)
    if (content === 'database' && isWritable) {
      if (successor === undefined || !isUnwritten(found) || this.#isWalInUse(found, deleted)) return false
      // A replacement is older than the deletion, whereas SQLite creates an empty database after it.
      return (successor.birthtimeMs > 0 && successor.birthtimeMs < status.ctimeMs) || (isRenamed && isSuccessorOpen)
    }
    if (successor !== undefined) return isSuccessorOpen || isLog(path) || status.mtimeMs <= successor.ctimeMs
    return isUnwritten(found) && ((isRenamed && !hasDataName(path)) || isSuperseded(this.#state, path))
  }

  /** Writes go to the WAL, and not to the database. The next start would also apply a WAL that is in its place to the replacement. */
  #isWalInUse({ path, wal }: DeletedFile, deleted: Deleted): boolean {
    if (wal !== undefined) return wal.status.size > 0
    const gone = [...deleted.values()].find((one) => one.path === `${path}-wal`)
    if (gone === undefined || gone.status.size === 0) return false
    return this.#held.has(gone.status.ino) || !isUnwritten(gone) || this.#isWrittenSinceScan(gone)
  }

  #keep(found: DeletedFile): void {
    const { content, isWritable, siblings, wal } = found
    const isDatabase = isWritable && content === 'database'
    if (this.#hold(found, { isDatabase, isWritable, siblings }) && isDatabase && wal !== undefined)
      this.#hold(wal, { isDatabase: false, isWritable, siblings })
  }

  /** Returns whether the peer now has the file open. */
  #hold({ path, source, status }: StateFile, traits: Pick<Held, 'isDatabase' | 'isWritable' | 'siblings'>): boolean {
    // Only one file can return to a path, and the first one has the older data.
    if ([...this.#held.values()].some((one) => one.path === path)) return false
    using stack = new DisposableStack()
    const file = stack.use(unlessGone(() => new HeldFile(source, constants.O_RDONLY | constants.O_NONBLOCK)))
    if (file === null || fstatSync(file.descriptor).ino !== status.ino) return false
    const isYoung = Date.now() - status.birthtimeMs < TEMPORARY_MS
    this.#held.set(status.ino, { ...traits, path, file, isYoung, since: performance.now(), isLost: false })
    stack.move()
    return true
  }

  /** Whether the object has no further use for a file that it has closed. A pool also closes files that are still wanted. */
  #isGivenUp({ path, file, isYoung, isDatabase }: Held): boolean {
    if (isDatabase || this.#findDatabase(path) !== undefined) return false
    const { size, mtimeMs } = fstatSync(file.descriptor)
    const database = path.endsWith('-wal') ? statusIn(this.#state, path.slice(0, -'-wal'.length)) : undefined
    // Only the last connection moves the contents of a WAL into its database when it closes them.
    if (database !== undefined) return size === 0 || database.mtimeMs >= mtimeMs
    return isYoung || size === 0 || isSuperseded(this.#state, path)
  }

  #isInPlace(held: Held): boolean {
    return statusIn(this.#state, held.path)?.ino === inodeOf(held)
  }

  /** Releases the files that have been moved back, and those that were held only for their sake. */
  #releaseReturned(): void {
    const isWal = ([, { path }]: [number, Held]): number => Number(path.endsWith('-wal'))
    for (const [inode, held] of [...this.#held].sort((a, b) => isWal(a) - isWal(b)))
      if (this.#isInPlace(held) && this.#findDatabase(held.path) === undefined) this.#release(inode)
    // A file that is only read is saved together with the others, but is no loss by itself.
    if (![...this.#held.values()].some(({ isWritable }) => isWritable))
      for (const inode of this.#held.keys()) this.#release(inode)
  }

  /** Returns the recorded paths that name the recorded files. */
  #findInPlace({ attempt, identities = [] }: LossRecord): string[] {
    const state = this.#init.directoryOf(attempt)
    return identities.flatMap(([path, identity]) => (identityOf(statusIn(state, path)) === identity ? [path] : []))
  }

  #release(inode: number): void {
    const { file } = this.#held.get(inode)!
    this.#held.delete(inode)
    // A copy may still be reading from the descriptor.
    void Promise.resolve(this.#copying).then(() => file[Symbol.dispose]())
  }

  get #lost(): Held[] {
    return [...this.#held.values()].filter(({ isLost }) => isLost)
  }

  #updateRecord(): void {
    const { object, log, changed } = this.#init
    const lost = this.#lost
    const paths = lost.filter((held) => !this.#isInPlace(held)).map(({ path }) => path)
    if (paths.join('\0') === (this.record?.paths ?? []).join('\0')) return
    if (paths.length === 0) return this.#forget()
    log.error(
      { object, files: listStatePaths(paths) },
      'files of the state were deleted or moved while they are in use'
    )
    const identities = lost.map(({ path, file }): [string, string] => [path, identityOf(fstatSync(file.descriptor))])
    const missing = findMissing(this.#state, [...this.#held.values()], this.#installed)
    // The problem is reported even if the disk has no room for the record.
    this.record = { ...this.record, attempt: this.#attempt, paths, identities, missing }
    this.result = undefined
    try {
      this.#store(this.record)
    } catch (error) {
      this.failure = errorMessage(error)
    }
    changed()
  }

  #store(record: LossRecord): void {
    const { data, object } = this.#init
    makeDirectories(this.#directory, 0o700)
    for (const parent of [data, dirname(this.#directory)]) syncNow(parent)
    writeAtomically(lossFile(data, object), `${JSON.stringify(record)}\n`, { mode: 0o600 })
    this.record = record
  }

  #forget(): void {
    const { data, object, changed } = this.#init
    removeFile(lossFile(data, object))
    if (existsSync(this.#directory)) syncNow(this.#directory)
    this.record = this.choice = this.failure = undefined
    this.#copied = { stamp: '', notBefore: 0 }
    void this.#inBackground(() => this.#sweep())
    changed()
  }

  get #directory(): string {
    return lossDirectory(this.#init.data, this.#init.object)
  }

  /** Removes the copies that the record does not name. */
  async #sweep(): Promise<void> {
    const kept = [basename(lossFile('', '')), String(this.record?.copy?.at)]
    if (existsSync(this.#directory)) await emptyDirectory(this.#directory, (name) => kept.includes(name))
  }

  #inBackground(task: () => Promise<void>): Promise<void> {
    const running = Promise.resolve(this.#copying)
      .then(task)
      .catch((error: unknown) => {
        this.failure = errorMessage(error)
      })
      .finally(() => {
        if (this.#copying === running) this.#copying = undefined
      })
    this.#copying = running
    return running
  }

  /** Copies the files while the object serves, so that a crash of the host does not lose everything. An error is put into `failure`. */
  copyEarly(): Promise<void> {
    this.#copied.notBefore = Number.POSITIVE_INFINITY
    return this.#inBackground(async () => {
      const begun = performance.now()
      const before = this.record?.copy
      const stamp = this.#lost.map(({ file }) => fstatSync(file.descriptor).ctimeMs).join()
      try {
        if (stamp !== '' && stamp !== this.#copied.stamp) await this.#copy(undefined)
        if (this.record?.copy !== before) this.#copied.stamp = stamp
        this.failure = undefined
      } finally {
        this.#copied.notBefore = begun + REST_FACTOR * (performance.now() - begun)
      }
    })
  }

  async #copy(verdict: 'put back' | undefined): Promise<void> {
    const lost = this.#lost
    const at = Math.max(Date.now(), (this.record?.copy?.at ?? 0) + 1)
    makeDirectories(this.#directory, 0o700)
    // The final copy matters more than an early one, and may take its room.
    const missing = this.bytes - freeBytes(this.#init.data)
    const stillMissing = missing - (await sizeOf(this.#directory))
    if (stillMissing > 0) throw new Error(`a copy needs ${sayBytes(stillMissing)} more free space`)
    if (verdict === undefined && missing + HOST_DEFAULTS.reserveBytes > 0) return
    if (missing > 0) {
      this.#store({ ...this.record!, copy: undefined })
      await this.#sweep()
    }
    try {
      const descriptors = lost.map(({ file }) => file.descriptor)
      await copyOpenFiles(descriptors, join(this.#directory, String(at)))
      if (this.record !== undefined)
        this.#store({ ...this.record, copy: { at, paths: lost.map(({ path }) => path) }, verdict })
    } finally {
      await this.#sweep()
    }
  }

  /** Called while the object has no process. Returns whether the state has changed. @throws if the state still lacks files */
  async settle(): Promise<boolean> {
    const hadRecord = this.record !== undefined
    if (this.holdsFiles) {
      this.#releaseReturned()
      // There is no time left to see whether the object would have closed a file, and putting it back can be undone.
      for (const held of this.#held.values()) held.isLost = true
      this.#updateRecord()
    } else if (this.isBack) this.#forget()
    while (this.#copying !== undefined) await this.#copying
    const isLost = this.record !== undefined
    try {
      if (isLost) await this.#decide(this.record!)
      for (const inode of this.#held.keys()) this.#release(inode)
      if (isLost) await this.#apply(this.record!)
    } catch (error) {
      if (!this.isClosed) this.failure = errorMessage(error)
      this.#init.changed()
      throw error
    }
    await this.#copying
    await removeTree(this.#directory)
    return isLost || hadRecord
  }

  async #decide(record: LossRecord): Promise<void> {
    if (this.choice === 'discard') return this.#store({ ...record, verdict: 'discard' })
    if (record.verdict !== undefined) return
    if (this.holdsFiles) return await this.#copy('put back')
    if (this.choice === 'use copy' && record.copy !== undefined) return this.#store({ ...record, verdict: 'put back' })
    throw new Error(`its state lacks files that were deleted: ${listStatePaths(record.paths)}`)
  }

  async #apply(record: LossRecord): Promise<void> {
    const { attempt, paths, copy, verdict } = record
    const { object, directoryOf, log, sandbox = 'auto' } = this.#init
    const state = directoryOf(attempt)
    const wals = this.#findInPlace(record).filter((path) => !paths.includes(path))
    const isPutBack = verdict === 'put back' && copy !== undefined
    const displaced = isPutBack
      ? await moveCopiesBack(join(this.#directory, String(copy.at)), copy.paths, state, `.displaced-${copy.at}`, wals)
      : []
    // SQLite would apply such a WAL to the database that has taken the place of its own.
    if (verdict === 'discard') for (const path of wals) removeFromState(state, path)
    // An early copy lacks the files that were deleted after it.
    const missing = [...(record.missing ?? []), ...paths].filter((path) => statusIn(state, path) === undefined)
    const databases =
      isPutBack && this.isAwaited ? await checkRescued(state, paths, join(this.#directory, 'check'), sandbox) : []
    // No object starts without a store. A server has an empty one, which it does not keep open.
    if (!existsSync(join(state, STATE_FILE))) new ObjectState(state).close()
    if (displaced.length > 0) this.#init.displaced(displaced)
    const what = verdict === 'discard' ? 'given up' : 'put back'
    const fields = { object, files: listStatePaths(paths), missing: listStatePaths(missing) || undefined }
    log.warn(fields, `the deleted files of the state were ${what}`)
    this.result = { verdict, displaced, ...(isPutBack && { missing, databases }) }
    this.#forget()
  }
}
