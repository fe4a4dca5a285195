/**
 * One attempt to upgrade an object, up to the commit (SPEC H15). It takes the steps of `AttemptDriver`, and copies the
 * state ahead of them while the old version is still serving.
 */

import { once } from 'node:events'
import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { RefusalName } from '../../../../src/errors.ts'
import type { Done } from '../../../../src/overlay/protocol/events.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { emptyDirectory } from '../../../base/files/removed-trees.ts'
import { checkRoom, checkSpace, packagesIn, sizeOf } from '../../../base/files/state-files.ts'
import type { NotStarted } from '../../../base/os/not-started.ts'
import { isAtLimit, lacksSpace, namingFullDisk } from '../../../base/os/system-errors.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { AttemptDriver, importAll } from '../../attempts/attempt-driver.ts'
import { LENT_CODE } from '../../process-protocol/code-seals.ts'
import type { ObjectProcess, TransformProcess } from '../../process-protocol/host.ts'
import { isDamage } from '../bundle-effects.ts'
import type { Running } from '../calls/object-service.ts'
import type { EarlyCopy, FollowedObject } from './early-copy.ts'
import type { AttemptExtension, OldState, ReusedCode, Versions } from './extension.ts'

/**
 * The copy strategies, indexed by the number of copies that were already lost for this version. The last strategy makes no
 * early copy and so cannot fail in this way. This ensures that an object that keeps crashing still gets the version that may
 * fix it.
 */
const COPY_STRATEGIES = ['following', 'following', 'once', 'none'] as const
type CopyStrategy = (typeof COPY_STRATEGIES)[number]

const AFTER_LOSS: Record<CopyStrategy, string> = {
  following: 'the copy will be restarted',
  once: 'the copy will be restarted, but compared and converted only after the object has stopped, which increases the downtime',
  none: 'the state will be copied after the object has stopped, which increases the downtime'
}

/**
 * These constants are used to estimate how long converting the whole store would take. A copy waits up to that long for a
 * running mutator to finish. After that, the upgrade proceeds without the copy, and its drain aborts any call that never
 * finishes.
 */
const LEAST_HELD_MS = 1_000
const CONVERTED_BYTES_PER_MS = 20_000

/** How often an attempt repeats its preparation after a damaged bundle or a lack of space. After that, it is postponed. */
const MAX_OBSTACLES = 3

/** The copy of the old state in the directory of the attempt. */
type NewState =
  | { name: 'empty' }
  /** The copy does not track changes. It is compared with the old state after the object has stopped. */
  | { name: 'unfollowed' }
  | { name: 'following'; copy: EarlyCopy }
  /** The object has stopped, and its final changes have been applied to the copied store. */
  | { name: 'caught up' }

export interface UpgradeAttemptInit {
  number: number
  /** The number of lost copies, across all of the object's attempts at this version. */
  losses: { count: number }
  /** The disk space that a copy must leave free, in bytes. */
  reserveBytes: number
  extension?: AttemptExtension | undefined
  spareCode?: ReusedCode | undefined
  directoryOf(attempt: number): string
  /** @param ahead whether the old version is still serving */
  warmProcess(versions: Versions, ahead: boolean): Promise<ObjectProcess>
  warmTransform(from: OldState): Promise<TransformProcess>
  log(message: string, fields: Record<string, Value>): void
  progress(fraction: number): void
  /** Resolves with true if a bundle has been found damaged since a `performance.now` time. */
  repairCode?(since: number): Promise<boolean | undefined>
  /** Resolves with true if earlier states have made way. */
  makeRoom?(neededBytes: number): Promise<boolean | undefined>
  /** Called when a copy that was waiting for its upgrade has stopped tracking the object. */
  copyLost(): void
  /** Called when the old state is about to be read for the last time. The commit waits for the returned promise. */
  beforeMigration?(from: OldState): Promise<unknown> | undefined
  /** Called when the new state is complete and the object is about to start on it. The commit waits for the returned promise. */
  beforeStart?(): Promise<unknown> | undefined
}

export type Assessment = Pick<Done, 'keepsProcess' | 'isReadyUnproven' | 'hookFailure'>

/** The interface through which the supervisor uses an attempt. `server-attempt.ts` contains the other implementation. */
export type Attempt = Omit<UpgradeAttempt, 'prove' | 'overlap'> & {
  /** For a server, it resolves with the reason if the previous version had to be killed in this step. */
  prove(versions: Versions): Promise<unknown>
  /** Stops the processes that the attempt needed only before its commit. */
  endHooks?(): Promise<void>
  /** For a server, tries the new hooks and finds out whether the process can be kept. */
  assess?(old: Running | undefined): Promise<Assessment>
  /** Gives the committed version to the running server, and ends the attempt. */
  switchOver?(old: Running | undefined): Promise<void>
}

/**
 * Builds the new state in a directory of its own, so that the old state survives a failure. Once the attempt is abandoned, it
 * starts no further processes.
 */
export class UpgradeAttempt {
  readonly number: number
  /** The number of the attempt whose directory holds the state after the commit. */
  readonly stateNumber: number
  readonly #init: UpgradeAttemptInit
  readonly #directory: string
  #state: NewState = { name: 'empty' }
  readonly #driver = new AttemptDriver()
  /** The most recent `copy` or `overlap`. It is tracked here because the object's command queue does not wait for it. */
  #copying: Promise<unknown> = Promise.resolve()
  readonly #interrupted = new AbortController()
  readonly #begun = performance.now()
  #obstacles = 0

  constructor(init: UpgradeAttemptInit) {
    this.number = init.number
    this.stateNumber = init.number
    this.#init = init
    this.#directory = init.directoryOf(init.number)
  }

  get process(): ObjectProcess | undefined {
    return this.#driver.process
  }
  get hasTransform(): boolean {
    return this.#driver.transform !== undefined
  }

  /** Copies the state, and keeps the copy up to date until `warm` is called. Kills any process that an earlier `warm` started. */
  async copy(old: Running | undefined, future: readonly number[]): Promise<void> {
    this.#init.extension?.onWaiting?.()
    this.#copying = (async () => {
      await this.#driver.discardProcess()
      if (!this.hasTransform) await this.#init.extension?.beforeCopy?.(old, future, this.#interrupted.signal)
      if (old !== undefined) await this.#copyState(old, future)
      await this.#init.extension?.afterCopy?.()
      // Reset the progress, because the object now waits for its upgrade and `status` shows the reason instead.
      this.#init.progress(0)
      if (this.#state.name === 'following') this.#keepUp(this.#state.copy)
    })()
    await this.#copying
  }

  #keepUp(copy: EarlyCopy): void {
    const { reserveBytes, losses, log, copyLost } = this.#init
    // The state may keep growing for days. If disk space runs low, abandon the copy, because the live object has priority.
    const check = (): void => checkRoom(this.#directory, 0, reserveBytes)
    copy.keepUp(check, (error) => {
      if (!isTransient(error)) losses.count += 1
      log('the copy of the state no longer tracks changes to its object', { reason: error.message })
      copyLost()
    })
  }

  /**
   * Preloads the code of the new version and of the transform function, and brings the copy up to date. No other writer of the
   * state may start between this call and `transform`.
   * @param future the versions of the old object's future simulation objects
   * @returns the estimated time needed to apply the changes that the copy still lacks, in milliseconds
   */
  async warm(old: Running | undefined, versions: Versions, future: readonly number[]): Promise<number> {
    await this.#copying
    await this.#init.extension?.beforeCopy?.(old, future, this.#interrupted.signal)
    await importAll([
      this.#driver.warmProcess(() => this.#init.warmProcess(versions, old !== undefined)),
      old === undefined ? undefined : this.#prepareTransform(old, future)
    ])
    return old === undefined ? 0 : await this.#copyState(old, future)
  }

  async #prepareTransform(
    { attempt, version, process: { ended } }: Running,
    future: readonly number[]
  ): Promise<TransformProcess> {
    const old = this.#init.directoryOf(attempt)
    // Check before the old version stops, so that a lack of space causes no downtime.
    // An early copy makes its own check, and leaves out the code of a large application.
    const checksItself = this.#strategy !== 'none' && this.#init.spareCode?.measure(old) !== undefined
    if (!this.hasTransform && !checksItself) await this.#checkSpace(old, ended)
    return await this.#driver.warmTransform(() => this.#init.warmTransform({ attempt, version, future }))
  }

  async #checkSpace(old: string, ended: Promise<unknown>): Promise<void> {
    for (;;) {
      const outcome = await checkSpace(old, dirname(old), this.#init.reserveBytes).catch(asError)
      if (typeof outcome === 'number') return
      if (!(await this.#removeObstacle(outcome, old, ended))) throw outcome
    }
  }

  /**
   * Resolves with true if the peer has done something about a failure of its own disk. It gives up waiting if the old process exits
   * or the attempt is abandoned, because the object's next command waits for this one.
   */
  async #removeObstacle(failure: Error, old: string, ended: Promise<unknown>): Promise<boolean> {
    const { signal } = this.#interrupted
    if (!isDamage(failure) && !lacksSpace(failure)) return false
    if (signal.aborted || ++this.#obstacles > MAX_OBSTACLES) return false
    const removed = isDamage(failure) ? this.#init.repairCode?.(this.#begun) : this.#makeRoom(old)
    return (await Promise.race([removed, ended, once(signal, 'abort')])) === true
  }

  async #makeRoom(old: string): Promise<boolean | undefined> {
    const { spareCode, reserveBytes, makeRoom } = this.#init
    const copiedBytes = (await sizeOf(old, packagesIn(old))) - (spareCode?.measure(old) ?? 0)
    return await makeRoom?.(2 * copiedBytes + reserveBytes)
  }

  /**
   * Copies the state. A lost copy is discarded and restarted with the next strategy. If the object dies, the core decides what
   * happens next.
   */
  async #copyState(old: Running, future: readonly number[]): Promise<number> {
    const { losses, log } = this.#init
    let isDead = false
    const died = old.process.ended.then((reason) => {
      isDead = true
      return new ObjectDied(reason)
    })
    for (;;) {
      const transform = await this.#prepareTransform(old, future)
      if (isDead) return 0
      // Stop copying if the object dies. The object cannot restart until this command returns, and the copy may take minutes.
      const outcome = await Promise.race([died, this.#copyOnce(transform, old).catch(asError)])
      if (typeof outcome === 'number') return outcome
      const hasDied = outcome instanceof ObjectDied
      if (!hasDied && (await this.#removeObstacle(outcome, this.#init.directoryOf(old.attempt), died))) {
        await this.#discard()
        continue
      }
      if (!hasDied && this.#isFinal(outcome)) throw outcome
      losses.count += 1
      this.#driver.checkWanted()
      log(`the copy of the state was lost; ${AFTER_LOSS[this.#strategy]}`, { reason: outcome.message })
      await this.#discard()
      if (hasDied) return 0
    }
  }

  get #strategy(): CopyStrategy {
    const strategy = COPY_STRATEGIES[this.#init.losses.count] ?? 'none'
    return strategy === 'following' && this.#init.extension?.followsObject === false ? 'once' : strategy
  }

  async #copyOnce(transform: TransformProcess, old: Running): Promise<number> {
    const { progress } = this.#init
    const state = this.#state
    const strategy = this.#strategy
    if (state.name === 'following') return await state.copy.catchUp(progress)
    if (state.name === 'caught up') throw new Error('the object has resumed serving since its last changes were copied')
    if (strategy === 'none') return 0
    const leftMs = state.name === 'empty' && strategy === 'following' ? await this.#follow(transform, old) : undefined
    if (leftMs !== undefined) return leftMs
    this.#advance(transform, { name: 'unfollowed' })
    await transform.copyAhead(progress)
    return 0
  }

  /** Starts a copy that tracks the object's changes. Returns undefined if the changes cannot be tracked. */
  async #follow(transform: TransformProcess, { process, attempt }: Running): Promise<number | undefined> {
    if (transform.following === undefined || process.listChanges === undefined) return undefined
    // Loaded on demand, because some peers never upgrade an object.
    const { EarlyCopy, StoreHeld } = await import('./early-copy.ts')
    const { size } = await stat(join(this.#init.directoryOf(attempt), STATE_FILE))
    const heldMs = LEAST_HELD_MS + Math.round(size / CONVERTED_BYTES_PER_MS)
    const copy = new EarlyCopy(process as FollowedObject, transform.following, heldMs)
    this.#advance(transform, { name: 'following', copy })
    try {
      return await copy.catchUp(this.#init.progress)
    } catch (error) {
      if (!(error instanceof StoreHeld)) throw error
      this.#init.log('the store will be compared and converted after the object has stopped', { reason: error.message })
      return undefined
    }
  }

  /**
   * Returns true if an error should fail the attempt right away, before the object stops. Such an error would only recur if the
   * copy were retried during the downtime.
   */
  #isFinal(error: Error): boolean {
    const isRefused = this.#state.name === 'following' && this.#state.copy.isRefused
    return this.#driver.isAbandoned || isRefused || isTransient(error) || LASTING_ERRORS.has(error.name)
  }

  async #discard(): Promise<void> {
    this.#endCopy()
    this.#state = { name: 'empty' }
    await this.#driver.discardTransform()
    // Empty the directory rather than removing it, because the process of the new version has it open.
    await emptyDirectory(this.#directory, (name) => name === LENT_CODE)
    this.#init.progress(0)
  }

  /** Applies the final changes to the copy. Called after the old version has stopped serving and before its process exits. */
  async copyLast(): Promise<void> {
    if (this.#state.name !== 'following') return
    const reason = await this.#state.copy.finish()
    if (this.#driver.isAbandoned) return
    this.#state = { name: reason === undefined ? 'caught up' : 'unfollowed' }
    if (reason !== undefined)
      this.#init.log('the whole state has to be copied and converted, which increases the downtime', { reason })
  }

  async transform(from: OldState): Promise<void> {
    const { extension } = this.#init
    const trial = await extension?.beforeTransform?.(from)
    // If the copy is still tracking changes, the object died instead of stopping cleanly.
    this.#endCopy()
    // The transform function has not written anything yet, so it is not to blame if the disk is full.
    const warm = () => this.#init.warmTransform(from).catch(namingFullDisk)
    await Promise.all([
      this.#init.beforeMigration?.(from)?.catch(namingFullDisk),
      this.#driver.migrate(warm, this.#init.progress, this.#state.name === 'caught up', trial)
    ])
    await extension?.afterTransform?.(from)
  }

  async prove(versions: Versions): Promise<void> {
    const starting = () => this.#init.beforeStart?.()
    await this.#driver.prove(() => this.#init.warmProcess(versions, false), { starting })
  }

  /**
   * Completes the new directory, and proves the new version, while the old one keeps serving (SPEC Y38). The service has no data, so
   * neither its old state nor that of a failed start has to be kept.
   * @param beforeCopy is called unless the attempt has been abandoned
   */
  async overlap(from: OldState, versions: Versions, beforeCopy: () => Promise<void>): Promise<void> {
    this.#copying = (async () => {
      const warm = () => this.#init.warmProcess(versions, true)
      await this.copyLast()
      this.#driver.checkWanted()
      await beforeCopy()
      const hasStore = this.#state.name === 'caught up'
      await this.#driver.migrate(() => this.#init.warmTransform(from), this.#init.progress, hasStore)
      await this.#driver.prove(warm)
    })()
    await this.#copying
  }

  /** Kills the process of the transform function immediately, which unblocks any command that is waiting for it. */
  interrupt(): void {
    this.#interrupted.abort()
    this.#endCopy()
    this.#state = { name: 'empty' }
    this.#driver.interrupt()
  }

  /** Abandons the attempt, and resolves when all of its processes have exited. */
  async end(): Promise<void> {
    this.interrupt()
    await Promise.allSettled([this.#driver.end(), this.#init.extension?.end?.(), this.#copying])
    this.#init.progress(0)
  }

  #endCopy(): void {
    if (this.#state.name === 'following') this.#state.copy.end()
  }

  /** Advances the state of the copy that `transform` makes. Throws if the copy was discarded in the meantime. */
  #advance(transform: TransformProcess, state: NewState): void {
    if (this.#driver.transform !== transform) throw new Error('the copy was discarded')
    this.#state = state
  }
}

class ObjectDied extends Error {
  constructor(reason: string) {
    super(`the object's process has exited: ${reason}`)
  }
}

export const asError = (error: unknown): Error => (error instanceof Error ? error : new Error(errorMessage(error)))

const LASTING_ERRORS: ReadonlySet<string> = new Set<RefusalName>(['Usage', 'StrayFiles', 'UnknownRevert'])

const TRANSIENT_ERRORS: ReadonlySet<string> = new Set<RefusalName | NotStarted['name']>([
  'NoSpace',
  'WrongBundle',
  'NotStarted'
])

/**
 * Returns true if a failure is transient and not the code's fault, so the command may be retried. That is the case if the disk
 * is full, the bundle is damaged, or the host has run out of processes or file descriptors.
 * @param isTransform whether the error comes from a full run of a transform function. If so, a full disk counts as the fault of
 * the transform function.
 */
export const isTransient = (failure: unknown, isTransform = false): boolean =>
  (failure instanceof Error && TRANSIENT_ERRORS.has(failure.name)) ||
  isAtLimit(failure) ||
  (!isTransform && lacksSpace(failure))
