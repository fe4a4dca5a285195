/**
 * Migrates an object's state to a new version (SPEC H8). It copies the old state, runs the transform function on the copy, and
 * syncs the new directory before reporting success. The old state is never modified, so an interruption leaves incomplete files
 * only in the new directory. Most of the copying happens while the old object is still serving.
 */

import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { START_EARLY } from '../../../src/http-method.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { withoutCompanionSuffix } from '../../../src/upgrade/application/application-paths.ts'
import type { TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { namingEntry } from '../../../src/versions/failed-entry.ts'
import { CONVERT_GRADUALLY, type MakeConversion } from '../../../src/versions/gradual-transform.ts'
import {
  IN_PLACE,
  type InPlaceOutcome,
  type InPlaceTransform,
  type MakeInPlace,
  type MigrateTrial
} from '../../../src/versions/in-place-transform.ts'
import { KEEPS_STATE } from '../../../src/versions/kept-state.ts'
import { CHAIN_SPACE, QuarantineMarks, simulationSpace } from '../../../src/versions/state-store.ts'
import { bytePath, shownPath } from '../../base/files/byte-paths.ts'
import { CopiedFiles } from '../../base/files/copied-files.ts'
import { type Move, Pass } from '../../base/files/copy-pass.ts'
import { CopyProgress } from '../../base/files/copy-progress.ts'
import { makeDirectories, move } from '../../base/files/directories.ts'
import { syncNow, syncTree } from '../../base/files/file-sync.ts'
import { redirectLinks } from '../../base/files/mirror.ts'
import { emptyDirectory, removeTree, removeTreeSync } from '../../base/files/removed-trees.ts'
import { checkRoom, checkSpace, INPUT, packagesIn } from '../../base/files/state-files.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { lacksSpace, namingFullDisk } from '../../base/os/system-errors.ts'
import { DatabaseTracker } from '../../base/sqlite/database-tracker.ts'
import { checkpointDatabases } from '../../base/sqlite/large-databases.ts'
import { filesOf, ObjectState, STATE_FILE, type StateChanges } from '../../base/sqlite/object-state.ts'
import { noteDeletions, parentsOf, RECORD } from '../../library/program/installation-record.ts'
import { listVolumeLinks, VOLUME_RECORD } from '../../library/program/volume-record.ts'
import { LENT_CODE } from '../process-protocol/code-seals.ts'
import { within } from '../process-protocol/deadlines.ts'
import type { TransformPlan } from '../process-protocol/host.ts'
import { enterStablePaths } from '../process-protocol/stable-paths.ts'
import { ChangeSpool } from './change-spool.ts'
import { staleSymlinkTargets } from './earlier-releases.ts'
import { importDefault } from './object-runtime.ts'
import { ConvertedAhead, CopiedAhead, type Followed } from './store-ahead.ts'
import { missedCalls, OBJECT, type TransformOutward, TransformStores } from './transform-stores.ts'

/** The subdirectory of the new attempt in which a transform function that works in place prepares its files. */
const SPARE = '.spare'

/** When a copy pass runs: concurrently with the old object (`beside`), or after that object has stopped (`last`). */
type Moment = 'beside' | 'last'

/**
 * Builds the state of one upgrade attempt from the old state. It runs in the process of the transform function.
 *
 * The old state is copied to `.input` in the new directory, and the transform function sees only that copy. While the object is
 * serving, the copy is kept current either by comparing it again (`copyAhead`) or by applying the store's changes (`copyApart`,
 * `convertAhead` and `follow`). `run` is called once the object has stopped. It reuses the earlier work if that is still valid,
 * and otherwise starts from scratch. All paths produce the same state, which is durable when `run` resolves.
 */
export class Transform {
  /** What a transform function that works in place has reported. It is set by `run`. */
  outcome: InPlaceOutcome | undefined
  readonly #plan: TransformPlan
  readonly #outward: TransformOutward
  readonly #code: TransformFunction | null
  /** If this is set, `#code` is null, because the state is copied as if there were no transform function. */
  readonly #inPlace: InPlaceTransform | undefined
  /**
   * The skipped versions for which the past simulation object inherits the future simulation object's state. This applies only
   * if no transform function runs.
   */
  readonly #handedOver: readonly number[]
  readonly #input: string
  readonly #databases = new DatabaseTracker()
  /** Undefined until the copy of the old state has begun. */
  #copied: { files: CopiedFiles | undefined; bytes: number; progress: CopyProgress } | undefined
  /** The copy of the store that receives the object's changes while the object is serving. */
  #ahead: CopiedAhead | ConvertedAhead | undefined
  /** Whether the initial copy of the store is complete, so that changes can be applied to it. */
  #isFollowing = false
  /** The changes that arrived before the copy was complete. Later changes queue behind them, so that the order is kept. */
  #spool: ChangeSpool | undefined
  /** What a snapshot leaves out, and the record that makes it a parked state. */
  #omitted: { code: ReadonlySet<string>; record: string } | undefined

  /** @param code the transform function, or null if there is none */
  constructor(plan: TransformPlan, outward: TransformOutward, code: TransformFunction | null) {
    this.#plan = plan
    this.#outward = outward
    const keepsState = code !== null && KEEPS_STATE in code
    this.#inPlace = createInPlace(code, plan, outward)
    this.#code = keepsState || this.#inPlace !== undefined ? null : code
    this.#handedOver = keepsState ? plan.skipped : []
    this.#input = join(plan.newDirectory, INPUT)
  }

  static async warm(plan: TransformPlan, outward: TransformOutward): Promise<Transform> {
    const code = await loadFunction(plan, outward)
    const early = code as { [START_EARLY]?(): void } | null
    if (code !== null && !(IN_PLACE in code)) early?.[START_EARLY]?.()
    return new Transform(plan, outward, code)
  }

  /** Copies the state while the old object is still serving. Later calls copy only what has changed. @throws Refusal NoSpace */
  async copyAhead(reserveBytes: number): Promise<void> {
    if (this.#copied === undefined) await this.#begin(reserveBytes)
    await this.#inPlace?.prepare()
    await (await this.#copyChanges('beside')).sync()
  }

  /**
   * Runs one pass of a plain copy, which is an alternative to `run`. The last pass turns the copy into the contents of the new
   * directory, and does not sync it.
   * @returns the reasons why large databases had to be compared in full
   * @throws Refusal NoSpace
   */
  async copySnapshot(reserveBytes: number, isLast: boolean): Promise<string[]> {
    if (this.#copied === undefined) {
      if (this.#plan.omitsCode === true) await this.#findCode()
      await this.#begin(reserveBytes)
    }
    const { result } = await this.#copyChanges(isLast ? 'last' : 'beside')
    if (!isLast) return result.compared
    await this.#moveCopyUp()
    const record = join(filesOf(this.#plan.newDirectory, OBJECT), RECORD)
    if (this.#omitted !== undefined) writeAtomically(record, this.#omitted.record, { isDurable: false })
    return result.compared
  }

  /** Looks at the code only once, before the object is paused. What the service writes there later is not data. */
  async #findCode(): Promise<void> {
    this.#omitted = await this.#outward.applications?.findCode(filesOf(this.#plan.oldDirectory, OBJECT))
  }

  /**
   * Copies the files of the serving object, and tries an application's `migrate` on them. This is an alternative to `run`.
   * @throws Error if the command fails, or takes longer than the application may take to start
   */
  async tryMigrate(reserveBytes: number): Promise<MigrateTrial> {
    const { application } = this.#plan
    const code = this.#inPlace
    if (code?.tryMigrate === undefined || application === undefined) throw new Error('this version is not a release')
    await this.#begin(reserveBytes)
    await code.prepare()
    await this.#copyFiles('beside')
    await this.#databases.close()
    await this.#moveCopyUp()
    this.#makeInPlaceDirectories()
    const late = () => new Error(`it took longer than "startsWithin", which is ${exactDuration(application.startMs)}`)
    return await within(code.tryMigrate(), application.startMs, late)
  }

  /** Whether the transform function can convert the store while the object is serving. */
  get convertsAhead(): boolean {
    return this.#makeConversion !== undefined
  }
  /** Whether the entries stay as they are, or are only converted by forms. */
  get isDerived(): boolean {
    return this.#code === null || this.convertsAhead
  }

  /** The factory for an incremental conversion, or undefined if the store can only be converted as a whole. */
  get #makeConversion(): MakeConversion | undefined {
    return (this.#code as { [CONVERT_GRADUALLY]?: MakeConversion } | null)?.[CONVERT_GRADUALLY]
  }

  /**
   * Copies the store if `hasStore` is true, and the other files of the state otherwise. The object must not modify the store's
   * main file while it is being copied.
   * @throws Refusal NoSpace
   */
  async copyApart(reserveBytes: number, hasStore: boolean): Promise<void> {
    if (this.#copied === undefined) await this.#begin(reserveBytes, this.convertsAhead)
    const { oldDirectory } = this.#plan
    if (!hasStore) {
      await this.#inPlace?.prepare()
      await (await this.#copyFiles('beside')).sync()
      await this.#ahead?.settle()
      return
    }
    const pass = new Pass({ owner: 'original', isBesideObject: true, onCopied: this.#copied!.progress.onCopied })
    await pass.copy(join(oldDirectory, STATE_FILE), join(this.#input, STATE_FILE))
  }

  /**
   * Converts the copy of the store if the transform function supports incremental conversion. Returns whether it does.
   * @throws Refusal NoSpace or Quarantined, or any error from the transform function
   */
  async convertAhead(reserveBytes: number): Promise<boolean> {
    const make = this.#makeConversion
    if (make === undefined) {
      this.#ahead = new CopiedAhead(this.#input, this.#code === null ? undefined : this.#openStores())
      this.#isFollowing = true
      return false
    }
    const { size } = statSync(join(this.#input, STATE_FILE))
    const stores = this.#openStores()
    await this.#reported(stores, async () => {
      let ahead: ConvertedAhead
      try {
        ahead = new ConvertedAhead(make, stores, this.#plan, this.#copied!.progress.onConverted, reserveBytes)
      } catch (error) {
        stores.close()
        throw error
      }
      this.#ahead = ahead
      await ahead.convert(size)
    })
    this.#isFollowing = true
    return true
  }
  async follow({ entries, left }: StateChanges): Promise<Followed> {
    if (this.#isFollowing && this.#spool === undefined) return await this.#ahead!.follow({ entries, left })
    this.#spool ??= new ChangeSpool(this.#input)
    const spool = this.#spool
    spool.add(entries)
    if (!this.#isFollowing) return { count: 0, left }
    const taken = spool.take()
    if (spool.size === 0) this.#removeSpool()
    return await this.#ahead!.follow({ entries: taken, left: left + spool.size })
  }
  #removeSpool(): void {
    this.#spool?.remove()
    this.#spool = undefined
  }
  endAhead(): void {
    this.#ahead?.end()
  }

  /**
   * Completes the new state after the old object has stopped.
   * @param hasStore whether the copy of the store has received all changes
   * @returns descriptions of the file attributes that could not be preserved
   * @throws Refusal NoSpace, Quarantined or Usage, or any error from the transform function
   */
  async run(reserveBytes: number, hasStore = false, trial?: MigrateTrial): Promise<string[]> {
    this.#removeSpool()
    const ahead = this.#ahead
    const unkept = ahead instanceof ConvertedAhead && hasStore ? await this.#completed(ahead) : undefined
    if (unkept !== undefined) return unkept
    const { newDirectory } = this.#plan
    // A full disk counts against the version only if the disk fills up while the transform function is writing, not while the
    // state is being copied.
    const pass = await this.#copyRest(reserveBytes, hasStore).catch(namingFullDisk)
    if (this.#code === null) await this.#continue(pass).catch(namingFullDisk)
    else {
      checkRoom(newDirectory, this.#copied!.bytes, reserveBytes)
      const opened = ahead instanceof CopiedAhead && hasStore ? ahead.stores : undefined
      for (const reason of checkpointDatabases(filesOf(this.#input, '')))
        this.#outward.log('a database could not be checkpointed, so the migration gets it with its WAL', { reason })
      const recordDeletions = noteDeletions(filesOf(this.#input, OBJECT))
      await this.#transform(this.#code, opened ?? this.#openStores())
      recordDeletions(filesOf(newDirectory, OBJECT))
      if (hasStore && !pass.hasMovedLinks) this.#setInputAside()
      else await removeTree(this.#input)
      // The transform function may have moved symlinks that still point into its input directory.
      if (pass.hasMovedLinks) redirectLinks(newDirectory, [{ from: this.#input, to: newDirectory }])
      await syncTree(newDirectory, INPUT)
    }
    if (this.#inPlace !== undefined) await this.#runInPlace(this.#inPlace, trial)
    syncNow(dirname(newDirectory))
    return this.#unkeptIn(pass)
  }

  #makeInPlaceDirectories(): void {
    const { newDirectory } = this.#plan
    makeDirectories(filesOf(newDirectory, OBJECT))
    makeDirectories(join(newDirectory, SPARE))
  }

  async #runInPlace(code: InPlaceTransform, trial: MigrateTrial | undefined): Promise<void> {
    const { newDirectory } = this.#plan
    this.#makeInPlaceDirectories()
    this.outcome = await code.run(trial)
    // The peer deletes this directory after the downtime.
    move(join(newDirectory, SPARE), this.#input)
    syncNow(filesOf(newDirectory, ''))
    syncNow(newDirectory)
  }

  /**
   * Renames the copied files, which are not deleted until the new version is serving. If the new state still refers to them,
   * renaming them now exposes the problem and makes the upgrade fail before the commit.
   */
  #setInputAside(): void {
    const files = filesOf(this.#input, '')
    if (existsSync(files)) move(files, join(this.#input, 'used'))
  }

  /** Brings the copy fully up to date with the old state. */
  async #copyRest(reserveBytes: number, hasStore: boolean): Promise<Pass> {
    const ahead = this.#ahead
    this.#inPlace?.beforeLastCopy?.()
    if (ahead instanceof CopiedAhead && hasStore) {
      if (ahead.stores === undefined) ahead.close()
      return await this.#copyFiles('last')
    }
    if (ahead instanceof ConvertedAhead) await this.#startOver(ahead)
    else ahead?.drop()
    if (this.#copied === undefined) await this.#begin(reserveBytes)
    return await this.#copyChanges('last')
  }

  #unkeptIn({ result: { leftOut, unkept, compared } }: Pass): string[] {
    for (const reason of compared) this.#outward.log('a large database has increased the downtime', { reason })
    if (leftOut.length > 0)
      this.#outward.log('sockets, FIFOs and devices in the state are not copied', {
        leftOut: leftOut.map((path) => relative(this.#plan.oldDirectory, path))
      })
    return unkept
  }

  /**
   * Tries to finish the incremental conversion. Returns undefined if the state must instead be converted as a whole. Converting
   * the whole state may succeed even if the incremental conversion failed.
   */
  async #completed(ahead: ConvertedAhead): Promise<string[] | undefined> {
    if (!ahead.isValid) return undefined
    try {
      return await this.#complete(ahead)
    } catch (error) {
      const reason = errorMessage(error)
      this.#outward.log('the incremental migration failed, so the whole state is migrated during the downtime', {
        reason
      })
      return undefined
    }
  }

  /**
   * Finishes a conversion that ran while the object was serving, and moves the copied files into the new state. The rest of the
   * copy is deleted after the downtime.
   */
  async #complete(ahead: ConvertedAhead): Promise<string[]> {
    const { stores } = ahead
    const { newDirectory } = this.#plan
    const pass = await this.#copyFiles('last')
    ahead.finish()
    await stores.carryOver()
    stores.finish()
    stores.fresh.close()
    const from = filesOf(this.#input, OBJECT)
    const to = filesOf(newDirectory, OBJECT)
    removeTreeSync(to)
    move(from, to)
    await pass.sync({ from, to })
    for (const name of readdirSync(filesOf(newDirectory, '')))
      if (name !== OBJECT) await syncTree(filesOf(newDirectory, name))
    syncNow(join(newDirectory, STATE_FILE))
    for (const directory of [filesOf(newDirectory, ''), newDirectory, dirname(newDirectory)]) syncNow(directory)
    return this.#unkeptIn(pass)
  }

  async #startOver({ stores }: ConvertedAhead): Promise<void> {
    stores.drop()
    this.#ahead = undefined
    this.#copied = undefined
    await emptyDirectory(this.#plan.newDirectory)
  }

  /**
   * Checks the new directory and the free space before the first copy.
   * @param isConverted whether the store will be converted while the object is serving
   */
  async #begin(reserveBytes: number, isConverted = false): Promise<void> {
    const { oldDirectory, newDirectory } = this.#plan
    makeDirectories(newDirectory)
    if (readdirSync(newDirectory).some((name) => name !== LENT_CODE))
      throw new Refusal('Usage', `${newDirectory} is not empty; every attempt needs a fresh directory`)
    const bytes = await checkSpace(oldDirectory, newDirectory, reserveBytes, this.#omittedFrom(oldDirectory))
    const sizeOf = (name: string): number => statSync(join(oldDirectory, name), { throwIfNoEntry: false })?.size ?? 0
    const convertedBytes = isConverted ? sizeOf(STATE_FILE) + sizeOf(`${STATE_FILE}-wal`) : 0
    const progress = new CopyProgress((fraction) => this.#outward.progress(fraction), bytes, convertedBytes)
    this.#copied = { files: await CopiedFiles.in(oldDirectory), bytes, progress }
  }

  async #copyChanges(moment: Moment): Promise<Pass> {
    const pass = this.#newPass(moment, this.#code === null ? this.#plan.newDirectory : this.#input)
    await pass.copy(this.#plan.oldDirectory, this.#input)
    if (moment === 'last') void this.#databases.close()
    return pass
  }
  async #copyFiles(moment: Moment): Promise<Pass> {
    const { oldDirectory, newDirectory } = this.#plan
    // Only a non-incremental transform function reads the copied files. In all other cases symlinks can point to their final
    // location right away.
    const pass = this.#newPass(moment, this.isDerived ? newDirectory : this.#input)
    await pass.copy(filesOf(oldDirectory, ''), filesOf(this.#input, ''))
    if (moment === 'last') void this.#databases.close()
    return pass
  }
  /** @param to the directory that absolute symlinks into the old state are redirected to */
  #newPass(moment: Moment, to: string): Pass {
    const moves = symlinkMoves(this.#plan, to)
    const packages = bytePath(resolve(packagesIn(this.#input)))
    const isUnneeded = this.#omittedFrom(this.#input)
    const { files, progress } = this.#copied!
    const pace = moment === 'last' ? { isLast: true } : { isBesideObject: true, onCopied: progress.onCopied }
    return new Pass({
      owner: 'original',
      isLeftOut: (path) => path === packages || isUnneeded(path),
      copied: files,
      tracker: this.#databases,
      moves,
      replacesFiles: true,
      ...pace
    })
  }

  /** Returns a test for the byte paths below a state, or below its copy, that the new state does not need. */
  #omittedFrom(state: string): (path: string) => boolean {
    const lent = bytePath(resolve(state, LENT_CODE))
    const own = `${bytePath(resolve(filesOf(state, OBJECT)))}/`
    const only = this.#plan.onlyFiles && new Set(this.#plan.onlyFiles.flatMap((file) => [file, ...parentsOf(file)]))
    const isCopied = (path: string): boolean =>
      this.#inPlace?.isCopied(path) ?? only?.has(withoutCompanionSuffix(path)) ?? this.#omitted?.code.has(path) !== true
    const isSelective = (this.#inPlace ?? only ?? this.#omitted) !== undefined
    // Without a sandbox, a migration could write to a volume through a copy of its symlink (SPEC Y60).
    const ofVolumes = [VOLUME_RECORD, ...listVolumeLinks(filesOf(this.#plan.oldDirectory, OBJECT))]
    const never = new Set([lent, ...ofVolumes.map((path) => own + bytePath(path))])
    return (path) =>
      never.has(path) || (isSelective && path.startsWith(own) && !isCopied(shownPath(path.slice(own.length))))
  }

  async #moveCopyUp(): Promise<void> {
    // The old state may still contain the input directory of the previous upgrade, in which case that directory has been copied
    // too.
    await removeTree(join(this.#input, INPUT))
    for (const name of readdirSync(this.#input)) move(join(this.#input, name), join(this.#plan.newDirectory, name))
    removeTreeSync(this.#input)
  }

  /**
   * Turns the copy into the new state when there is no transform function. The past simulation object later creates its own
   * state in `initial`.
   */
  async #continue(pass: Pass): Promise<void> {
    const { newDirectory, carried } = this.#plan
    await this.#moveCopyUp()
    const state = new ObjectState(newDirectory, { bulk: true })
    try {
      const marks = new QuarantineMarks(state.space(CHAIN_SPACE))
      for (const version of marks.started())
        if (!carried.includes(version) && !this.#isHandedOver(version, marks)) marks.forget(version)
      const kept = new Set([OBJECT, ...marks.started().map(simulationSpace)])
      state.keepSpaces(new Set([CHAIN_SPACE, ...kept]))
      const files = filesOf(newDirectory, '')
      makeDirectories(files)
      await emptyDirectory(files, (name) => kept.has(name))
    } finally {
      state.close()
    }
    syncNow(join(newDirectory, STATE_FILE))
    await pass.sync({ from: this.#input, to: newDirectory })
    syncNow(filesOf(newDirectory, ''))
    syncNow(newDirectory)
  }

  /**
   * Returns whether the state of a future simulation object is kept for the past simulation object of the same version.
   * @throws Refusal Quarantined if the future simulation object missed calls. The same error is thrown when a transform
   * function reads that state.
   */
  #isHandedOver(version: number, marks: QuarantineMarks): boolean {
    if (!this.#handedOver.includes(version)) return false
    const reason = marks.quarantined(version)
    if (reason !== null && this.#plan.futures.includes(version)) throw missedCalls(version, reason)
    return reason === null
  }

  #openStores(): TransformStores {
    return new TransformStores(this.#plan, this.#input, this.#outward)
  }

  async #transform(code: TransformFunction, stores: TransformStores): Promise<void> {
    try {
      await stores.carryOver()
      await this.#reported(stores, () => code(stores.context()))
      stores.finish()
    } finally {
      stores.close()
    }
  }

  /** Runs code of the transform function, and logs the source location if it throws. */
  async #reported(stores: TransformStores, run: () => Promise<void> | void): Promise<void> {
    try {
      await run()
    } catch (error) {
      const details = await describeError(error, this.#plan.module!).catch(() => ({}))
      const position = stores.lastRead === null ? {} : { 'last entry read': stores.lastRead }
      this.#outward.log('the migration failed', { ...details, ...position })
      // The error alone does not show which of many entries caused it.
      const key = error instanceof Refusal || lacksSpace(error) ? null : stores.reading
      throw key === null ? error : namingEntry(error, key, 'after reading the entry')
    }
  }
}

async function loadFunction(
  { module, restore }: TransformPlan,
  { applications }: TransformOutward
): Promise<TransformFunction | null> {
  if (module === null) return null
  if (restore === undefined) return (await importDefault(module)) as TransformFunction
  const undone = filesOf(restore.undoneDirectory, OBJECT)
  return await applications!.restoreOf(await importDefault(module), undone, restore.isOfRollback)
}

function createInPlace(
  code: TransformFunction | null,
  plan: TransformPlan,
  outward: TransformOutward
): InPlaceTransform | undefined {
  const make = (code as { [IN_PLACE]?: MakeInPlace } | null)?.[IN_PLACE]
  if (make === undefined) return undefined
  const { peer, group, from, to, oldDirectory } = plan
  const newDirectory = enterStablePaths(plan, plan.newDirectory)
  return make({
    ...{ peer, group, from, to },
    ...plan.release,
    isRevertNeedless: plan.isRevertNeedless,
    original: filesOf(oldDirectory, OBJECT),
    directory: filesOf(newDirectory, OBJECT),
    spare: join(newDirectory, SPARE),
    mayOverlap: plan.application?.overlap !== undefined,
    caches: plan.application?.caches,
    log: (message, fields = {}) => outward.log(message, fields)
  })
}

/** Returns the redirections for absolute symlinks that point into the state. */
function symlinkMoves({ oldDirectory, newDirectory, restore }: TransformPlan, to: string): Move[] {
  // A kept state has moved since its symlinks were made, from the directory of an earlier attempt.
  const former = staleSymlinkTargets(restore === undefined ? oldDirectory : newDirectory)
  return [oldDirectory, realpathSync(oldDirectory), ...former].map((from) => ({ from, to }))
}

/** Returns the source location and stack trace of an error, for this peer's log. */
async function describeError(error: unknown, module: string): Promise<Record<string, Value>> {
  const { formatStack, positionOf } = await import('./thrown-errors.ts')
  const found = positionOf(error, [module])
  const place = found === undefined ? {} : { at: `${basename(found.file)}:${found.line}`, code: found.text }
  return { ...place, stack: formatStack(error, [module]) }
}
