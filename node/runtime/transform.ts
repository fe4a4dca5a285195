/**
 * A transform (SPEC H8): copies the old state, runs the TF on the copy, and syncs the new directory before it reports success. The old
 * state is never written to, so that an interrupted transform leaves incomplete files in the new directory only. Most is copied while
 * the old object still serves.
 */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { Refusal } from '../../src/errors.ts'
import type { TransformFunction, Value } from '../../src/versions/author-api.ts'
import { namingEntry } from '../../src/versions/failed-entry.ts'
import { CONVERT_GRADUALLY, type MakeConversion } from '../../src/versions/gradual-transform.ts'
import { KEEPS_STATE } from '../../src/versions/kept-state.ts'
import { CHAIN_SPACE, QuarantineMarks, simulationSpace } from '../../src/versions/state-store.ts'
import { bytePath } from '../files/byte-paths.ts'
import { CopiedFiles } from '../files/copied-files.ts'
import { type Move, Pass } from '../files/copy-pass.ts'
import { CopyProgress } from '../files/copy-progress.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { syncNow, syncTree } from '../files/file-sync.ts'
import { redirectLinks } from '../files/mirror.ts'
import { emptyDirectory, removeTree, removeTreeSync } from '../files/removed-trees.ts'
import { checkRoom, checkSpace, INPUT, packagesIn } from '../files/state-files.ts'
import type { TransformPlan } from '../host-protocol/host.ts'
import { lacksSpace, namingFullDisk } from '../os/system-errors.ts'
import { filesOf, ObjectState, STATE_FILE, type StateChanges } from '../sqlite/object-state.ts'
import { ChangeSpool } from './change-spool.ts'
import { importDefault } from './object-runtime.ts'
import { ConvertedAhead, CopiedAhead, type Followed } from './store-ahead.ts'
import { missedCalls, OBJECT, type TransformOutward, TransformStores } from './transform-stores.ts'

/** Whether the old object still serves, or this is the last pass. */
type Moment = 'beside' | 'last'

/**
 * Makes the state of one attempt from the old state, in the process of the transform function (TF).
 *
 * The old state is copied to `.input` in the new directory, and the TF sees only that copy. While the object serves, the copy is either
 * compared again (`copyAhead`), or its store follows the object's changes (`copyApart`, `convertAhead` and `follow`). `run` is called once
 * the object has stopped. It uses the earlier work where that is still valid, and otherwise does everything itself. The resulting state is
 * the same on each of these paths, and it is durable when `run` resolves.
 */
export class Transform {
  readonly #plan: TransformPlan
  readonly #outward: TransformOutward
  readonly #code: TransformFunction | null
  /** The skipped versions whose past SOs take over the state of their future SOs, if no TF runs. */
  readonly #handedOver: readonly number[]
  readonly #input: string
  /** Undefined until the copy of the old state has begun. */
  #copied: { files: CopiedFiles | undefined; bytes: number; progress: CopyProgress } | undefined
  /** The copy of the store that follows the object while it serves. */
  #ahead: CopiedAhead | ConvertedAhead | undefined
  /** Whether that copy is complete, so that changes can be applied to it. */
  #isFollowing = false
  /** The changes that arrived before the copy was complete. Later changes queue behind them, so that the order is kept. */
  #spool: ChangeSpool | undefined

  /** @param code null: there is no TF */
  constructor(plan: TransformPlan, outward: TransformOutward, code: TransformFunction | null) {
    this.#plan = plan
    this.#outward = outward
    const keepsState = code !== null && KEEPS_STATE in code
    this.#code = keepsState ? null : code
    this.#handedOver = keepsState ? plan.skipped : []
    this.#input = join(plan.newDirectory, INPUT)
  }

  static async warm(plan: TransformPlan, outward: TransformOutward): Promise<Transform> {
    const code = plan.module === null ? null : ((await importDefault(plan.module)) as TransformFunction)
    return new Transform(plan, outward, code)
  }

  /**
   * Copies the state while the old object still serves. A later call copies what has changed since.
   *
   * @throws Refusal NoSpace
   */
  async copyAhead(reserveBytes: number): Promise<void> {
    if (this.#copied === undefined) await this.#begin(reserveBytes)
    await (await this.#copyChanges('beside')).sync()
  }

  /** Whether the TF can convert the store while the object serves. */
  get convertsAhead(): boolean {
    return this.#makeConversion !== undefined
  }
  /** Undefined where the store can only be converted as a whole. */
  get #makeConversion(): MakeConversion | undefined {
    return (this.#code as { [CONVERT_GRADUALLY]?: MakeConversion } | null)?.[CONVERT_GRADUALLY]
  }

  /** Copies either the files of the state or its store. The object must not change the store's file meanwhile. @throws Refusal NoSpace */
  async copyApart(reserveBytes: number, hasStore: boolean): Promise<void> {
    if (this.#copied === undefined) await this.#begin(reserveBytes, this.convertsAhead)
    const { oldDirectory } = this.#plan
    if (!hasStore) {
      await (await this.#copyFiles('beside')).sync()
      await this.#ahead?.settle()
      return
    }
    const pass = new Pass({ owner: 'original', isBesideObject: true, onCopied: this.#copied!.progress.onCopied })
    await pass.copy(join(oldDirectory, STATE_FILE), join(this.#input, STATE_FILE))
  }

  /**
   * Converts the copy of the store, if the TF can do that in parts. Returns whether it can.
   *
   * @throws Refusal NoSpace, Quarantined; and errors of the TF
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
   * @param hasStore whether the copy that follows the store has all changes
   * @returns what the system did not let the copy have
   * @throws Refusal NoSpace, Quarantined, Usage; and errors of the TF
   */
  async run(reserveBytes: number, hasStore = false): Promise<string[]> {
    this.#removeSpool()
    const ahead = this.#ahead
    const unkept = ahead instanceof ConvertedAhead && hasStore ? await this.#completed(ahead) : undefined
    if (unkept !== undefined) return unkept
    const { newDirectory } = this.#plan
    // A full disk fails the version only where its TF was writing.
    const pass = await this.#copyRest(reserveBytes, hasStore).catch(namingFullDisk)
    if (this.#code === null) await this.#continue(pass).catch(namingFullDisk)
    else {
      checkRoom(newDirectory, this.#copied!.bytes, reserveBytes)
      const opened = ahead instanceof CopiedAhead && hasStore ? ahead.stores : undefined
      await this.#transform(this.#code, opened ?? this.#openStores())
      if (hasStore && !pass.hasMovedLinks) this.#setInputAside()
      else await removeTree(this.#input)
      // The transform may have moved links that lead into its input.
      if (pass.hasMovedLinks) redirectLinks(newDirectory, [{ from: this.#input, to: newDirectory }])
      await syncTree(newDirectory, INPUT)
    }
    syncNow(dirname(newDirectory))
    return this.#unkeptIn(pass)
  }

  /**
   * A copy that has followed its object is removed with the old state, when the new one serves. A new state that still refers to its
   * files must fail before the commit, though.
   */
  #setInputAside(): void {
    const files = filesOf(this.#input, '')
    if (existsSync(files)) move(files, join(this.#input, 'used'))
  }

  /** Makes the copy equal to the old state. */
  async #copyRest(reserveBytes: number, hasStore: boolean): Promise<Pass> {
    const ahead = this.#ahead
    if (ahead instanceof CopiedAhead && hasStore) {
      if (ahead.stores === undefined) ahead.close()
      return await this.#copyFiles('last')
    }
    if (ahead instanceof ConvertedAhead) await this.#startOver(ahead)
    else ahead?.drop()
    if (this.#copied === undefined) await this.#begin(reserveBytes)
    return await this.#copyChanges('last')
  }

  #unkeptIn({ result: { leftOut, unkept } }: Pass): string[] {
    if (leftOut.length > 0)
      this.#outward.log('sockets, FIFOs and devices in the state are not copied', {
        leftOut: leftOut.map((path) => relative(this.#plan.oldDirectory, path))
      })
    return unkept
  }

  /** @returns undefined if the state has to be converted as a whole, which may succeed where this did not */
  async #completed(ahead: ConvertedAhead): Promise<string[] | undefined> {
    if (!ahead.isValid) return undefined
    try {
      return await this.#complete(ahead)
    } catch (error) {
      const reason = (error as Error).message
      this.#outward.log('the state is converted as a whole, which takes longer', { reason })
      return undefined
    }
  }

  /** Finishes a conversion that ran while the object served. The files are moved. The rest of the copy is removed after the downtime. */
  async #complete(ahead: ConvertedAhead): Promise<string[]> {
    const { stores } = ahead
    const { newDirectory } = this.#plan
    const pass = await this.#copyFiles('last')
    ahead.finish()
    await stores.carryOver()
    stores.finish()
    stores.fresh.close()
    const [from, to] = [filesOf(this.#input, OBJECT), filesOf(newDirectory, OBJECT)]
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

  /** @param isConverted whether the store is converted while the object serves */
  async #begin(reserveBytes: number, isConverted = false): Promise<void> {
    const { oldDirectory, newDirectory } = this.#plan
    makeDirectories(newDirectory)
    if (readdirSync(newDirectory).length > 0)
      throw new Refusal('Usage', `${newDirectory} is not empty; every attempt needs a fresh directory`)
    const bytes = await checkSpace(oldDirectory, newDirectory, reserveBytes)
    const sizeOf = (name: string): number => statSync(join(oldDirectory, name), { throwIfNoEntry: false })?.size ?? 0
    const convertedBytes = isConverted ? sizeOf(STATE_FILE) + sizeOf(`${STATE_FILE}-wal`) : 0
    const progress = new CopyProgress((fraction) => this.#outward.progress(fraction), bytes, convertedBytes)
    this.#copied = { files: await CopiedFiles.in(oldDirectory), bytes, progress }
  }

  async #copyChanges(moment: Moment): Promise<Pass> {
    const pass = this.#newPass(moment, this.#code === null ? this.#plan.newDirectory : this.#input)
    await pass.copy(this.#plan.oldDirectory, this.#input)
    return pass
  }
  async #copyFiles(moment: Moment): Promise<Pass> {
    const { oldDirectory, newDirectory } = this.#plan
    // Only a TF that runs as a whole reads the files in the copy. Otherwise symlinks can lead to the final place at once.
    const isMoved = this.#code === null || this.convertsAhead
    const pass = this.#newPass(moment, isMoved ? newDirectory : this.#input)
    await pass.copy(filesOf(oldDirectory, ''), filesOf(this.#input, ''))
    return pass
  }
  /** @param to where the copies will be */
  #newPass(moment: Moment, to: string): Pass {
    const { oldDirectory } = this.#plan
    const moves = movesOf(oldDirectory, to)
    const packages = bytePath(resolve(packagesIn(this.#input)))
    const { files, progress } = this.#copied!
    const pace = moment === 'last' ? { isLast: true } : { isBesideObject: true, onCopied: progress.onCopied }
    return new Pass({
      owner: 'original',
      isLeftOut: (path) => path === packages,
      copied: files,
      moves,
      replacesFiles: true,
      ...pace
    })
  }

  /** Without a TF the new object goes on with the copy, and `initial` creates the state of the past SO. */
  async #continue(pass: Pass): Promise<void> {
    const { newDirectory, carried } = this.#plan
    // What the last upgrade has left of its own copy may not have been removed yet.
    await removeTree(join(this.#input, INPUT))
    for (const name of readdirSync(this.#input)) move(join(this.#input, name), join(newDirectory, name))
    removeTreeSync(this.#input)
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

  /** @throws Refusal Quarantined as where a TF is given the state of the SO */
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

  /** Logs where the code of the TF has failed. */
  async #reported(stores: TransformStores, run: () => Promise<void> | void): Promise<void> {
    try {
      await run()
    } catch (error) {
      const details = await detailsOf(error, this.#plan.module!).catch(() => ({}))
      this.#outward.log('the transform failed', { ...details, 'last entry read': stores.lastRead })
      // The error alone does not show which of many entries caused it.
      const key = error instanceof Refusal || lacksSpace(error) ? null : stores.reading
      throw key === null ? error : namingEntry(error, key, 'after reading the entry')
    }
  }
}

/**
 * Absolute symlinks into the state are redirected to its new place. In a state that an earlier release has copied, they may still lead
 * into the directory of an earlier attempt.
 */
function movesOf(oldDirectory: string, to: string): Move[] {
  const [object, attempt] = [dirname(oldDirectory), Number(basename(oldDirectory))]
  const earlier = Number.isInteger(attempt)
    ? Array.from({ length: attempt }, (_, one) => join(object, String(one)))
    : []
  return [oldDirectory, realpathSync(oldDirectory), ...earlier].map((from) => ({ from, to }))
}

/** What the log of this node gets of an error, beside its message. */
async function detailsOf(error: unknown, module: string): Promise<Record<string, Value>> {
  const { positionOf, stackOf } = await import('./thrown-errors.ts')
  const found = positionOf(error, [module])
  const place = found === undefined ? {} : { at: `${basename(found.file)}:${found.line}`, code: found.text }
  return { ...place, stack: stackOf(error, [module]) }
}
