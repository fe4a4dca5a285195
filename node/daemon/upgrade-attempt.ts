/**
 * One attempt of an object's upgrade, until its commit (SPEC D22, L6, H15): the process of the new version, and the new state with the
 * process that makes it. Both are prepared while the old object serves.
 */
import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { RefusalName } from '../../src/errors.ts'
import type { Value } from '../../src/versions/author-api.ts'
import { emptyDirectory } from '../files/removed-trees.ts'
import { checkRoom, checkSpace } from '../files/state-files.ts'
import type { NotStarted, ObjectProcess, TransformProcess } from '../host-protocol/host.ts'
import { isAtLimit, lacksSpace, namingFullDisk } from '../os/system-errors.ts'
import { STATE_FILE } from '../sqlite/object-state.ts'
import type { EarlyCopy, FollowedObject } from './early-copy.ts'
import type { Running } from './object-service.ts'

/**
 * How a state is copied while its object serves, by the number of copies that were lost for the same version. The last one cannot be
 * lost, so that an object that keeps dying still gets the version that may repair it.
 */
const MANNERS = ['following', 'following', 'once', 'none'] as const
type Manner = (typeof MANNERS)[number]

const AFTER_LOSS: Record<Manner, string> = {
  following: 'it begins again',
  once: 'it begins again, and is compared and converted when the object has stopped, which takes longer',
  none: 'it is made when the object has stopped, which takes longer'
}

/**
 * A copy waits for a running mutator about as long as the whole store would take in the pause. Then the upgrade goes on without it,
 * since the drain cuts calls that never end.
 */
const [LEAST_HELD_MS, CONVERTED_BYTES_PER_MS] = [1_000, 20_000]

/** The state in the directory of the attempt. */
type NewState =
  | { name: 'empty' }
  /** The process of the TF has imported its code. */
  | { name: 'warm'; transform: TransformProcess }
  /** What was copied is compared with the old state when the object has stopped. */
  | { name: 'unfollowed'; transform: TransformProcess }
  | { name: 'following'; transform: TransformProcess; copy: EarlyCopy }
  /** The store has the last changes of the object, which has stopped. */
  | { name: 'caught up'; transform: TransformProcess }
  | { name: 'transformed' }
  /** `ended`: when the process of the TF has. */
  | { name: 'abandoned'; ended: Promise<void> | undefined }

/** The state that an upgrade begins with. `future`: SOs that its object has. */
export interface OldState {
  attempt: number
  version: number
  future: readonly number[]
}

/** The versions that a process hosts. */
export interface Versions {
  past: readonly number[]
  current: number
  future: number[]
}

export interface UpgradeAttemptInit {
  number: number
  /** Counted over all attempts of the object for this version. */
  losses: { count: number }
  /** Free space that a copy must leave, bytes. */
  reserveBytes: number
  directoryOf(attempt: number): string
  /** @param ahead whether the old object still serves */
  warmProcess(versions: Versions, ahead: boolean): Promise<ObjectProcess>
  warmTransform(from: OldState): Promise<TransformProcess>
  log(message: string, fields: Record<string, Value>): void
  progress(fraction: number): void
  /** A copy that waited for its upgrade does not follow the object any more. */
  copyLost(): void
  /** The new state is complete, and the object is about to start on it. The commit waits for the promise. */
  beforeStart?(): Promise<unknown> | undefined
}

/** What the supervisor does with an attempt. `server-attempt.ts` has the other implementation. */
export type Attempt = Pick<UpgradeAttempt, keyof UpgradeAttempt> & {
  /** Ends the processes that the attempt needed only before its commit. */
  endHooks?(): Promise<void>
}

export class UpgradeAttempt {
  readonly number: number
  /** The attempt whose directory has the state after the commit. */
  readonly stateNumber: number
  readonly #init: UpgradeAttemptInit
  readonly #directory: string
  #state: NewState = { name: 'empty' }
  /** Of the new version: warm, or proven. */
  #process: ObjectProcess | undefined
  /** The last `copy`, which other commands of the object do not wait for. */
  #copying: Promise<unknown> = Promise.resolve()

  constructor(init: UpgradeAttemptInit) {
    this.number = init.number
    this.stateNumber = init.number
    this.#init = init
    this.#directory = init.directoryOf(init.number)
  }

  get process(): ObjectProcess | undefined {
    return this.#process
  }
  get hasTransform(): boolean {
    return 'transform' in this.#state
  }

  /** Copies the state, which then follows the object until `warm`. A process that an earlier `warm` has started ends. */
  async copy(old: Running | undefined, future: readonly number[]): Promise<void> {
    const process = this.#process
    this.#process = undefined
    this.#copying = (async () => {
      await process?.kill()
      if (old !== undefined) await this.#copyState(old, future)
      // It waits for its upgrade now, and `status` says why.
      this.#init.progress(0)
      if (this.#state.name === 'following') this.#keepUp(this.#state.copy)
    })()
    await this.#copying
  }

  #keepUp(copy: EarlyCopy): void {
    const { reserveBytes, losses, log, copyLost } = this.#init
    // The state may grow for days, and its object needs the room more than the copy does.
    const check = (): void => checkRoom(this.#directory, 0, reserveBytes)
    copy.keepUp(check, (error) => {
      if (!isPassing(error)) losses.count += 1
      log('the copy of the state does not follow its object any more', { reason: error.message })
      copyLost()
    })
  }

  /**
   * Has the processes of the new version and of the TF import their code, and the copy catch up.
   *
   * @param future SOs that the old object has
   * @returns how long the changes take that the copy could not catch up with, ms
   */
  async warm(old: Running | undefined, versions: Versions, future: readonly number[]): Promise<number> {
    await this.#copying
    const imported = await Promise.allSettled([
      this.#warmProcess(versions, old !== undefined),
      old === undefined ? undefined : this.#transformBeside(old, future)
    ])
    for (const one of imported) if (one.status === 'rejected') throw one.reason
    return old === undefined ? 0 : await this.#copyState(old, future)
  }

  async #warmProcess(versions: Versions, ahead: boolean): Promise<ObjectProcess> {
    this.#checkWanted()
    this.#process ??= await this.#init.warmProcess(versions, ahead)
    return this.#process
  }

  async #transformBeside({ attempt, version }: Running, future: readonly number[]): Promise<TransformProcess> {
    const old = this.#init.directoryOf(attempt)
    // Before the old object stops, so that a lack of space causes no downtime.
    if (this.#state.name === 'empty') await checkSpace(old, dirname(old), this.#init.reserveBytes)
    return await this.#transformOf({ attempt, version, future })
  }

  async #transformOf(from: OldState): Promise<TransformProcess> {
    if ('transform' in this.#state) return this.#state.transform
    this.#checkWanted()
    const transform = await this.#init.warmTransform(from)
    if (this.#isAbandoned) await transform.kill()
    this.#enter({ name: 'warm', transform })
    return transform
  }

  /** A copy that is lost is removed, and begun again in the next manner. If its object has died, the core decides what follows. */
  async #copyState(old: Running, future: readonly number[]): Promise<number> {
    const { losses, log } = this.#init
    let isDead = false
    const died = old.process.ended.then((reason) => {
      isDead = true
      return new ObjectDied(reason)
    })
    for (;;) {
      const transform = await this.#transformBeside(old, future)
      if (isDead) return 0
      // The object starts again only after this command, so a copy of minutes must not go on without it.
      const outcome = await Promise.race([died, this.#copyOnce(transform, old).catch(asError)])
      if (typeof outcome === 'number') return outcome
      const hasDied = outcome instanceof ObjectDied
      if (!hasDied && this.#isFinal(outcome)) throw outcome
      losses.count += 1
      this.#checkWanted()
      log(`the copy of the state has ended; ${AFTER_LOSS[this.#manner]}`, { reason: outcome.message })
      await this.#discard()
      if (hasDied) return 0
    }
  }

  get #manner(): Manner {
    return MANNERS[this.#init.losses.count] ?? 'none'
  }

  async #copyOnce(transform: TransformProcess, old: Running): Promise<number> {
    const { progress } = this.#init
    const [state, manner] = [this.#state, this.#manner]
    if (state.name === 'following') return await state.copy.catchUp(progress)
    if (state.name === 'caught up') throw new Error('the object has served again since its last changes were copied')
    if (manner === 'none') return 0
    const leftMs = state.name === 'warm' && manner === 'following' ? await this.#follow(transform, old) : undefined
    if (leftMs !== undefined) return leftMs
    this.#advance({ name: 'unfollowed', transform })
    await transform.copyAhead(progress)
    return 0
  }

  /** Begins a copy that follows the object. @returns undefined if there can be none */
  async #follow(transform: TransformProcess, { process, attempt }: Running): Promise<number | undefined> {
    if (transform.following === undefined || process.listChanges === undefined) return undefined
    // Peers that never upgrade an object do not load it.
    const { EarlyCopy, StoreHeld } = await import('./early-copy.ts')
    const { size } = await stat(join(this.#init.directoryOf(attempt), STATE_FILE))
    const heldMs = LEAST_HELD_MS + Math.round(size / CONVERTED_BYTES_PER_MS)
    const copy = new EarlyCopy(process as FollowedObject, transform.following, heldMs)
    this.#advance({ name: 'following', transform, copy })
    try {
      return await copy.catchUp(this.#init.progress)
    } catch (error) {
      if (!(error instanceof StoreHeld)) throw error
      this.#init.log('the store is compared and converted when the object has stopped', { reason: error.message })
      return undefined
    }
  }

  /** Whether an error ends the attempt while the object serves. What cannot be copied or converted now could not in the pause either. */
  #isFinal(error: Error): boolean {
    const isRefused = this.#state.name === 'following' && this.#state.copy.isRefused
    return this.#isAbandoned || isRefused || isPassing(error) || error.name === ('Usage' satisfies RefusalName)
  }

  async #discard(): Promise<void> {
    const state = this.#state
    this.#enter({ name: 'empty' })
    await endTransform(state)
    // The directory itself is open in the process of the new version.
    await emptyDirectory(this.#directory)
    this.#init.progress(0)
  }

  /** The old object has stopped, and its process has not ended: the copy gets the last changes. */
  async copyLast(): Promise<void> {
    if (this.#state.name !== 'following') return
    const { transform, copy } = this.#state
    const reason = await copy.finish()
    if (this.#isAbandoned) return
    this.#enter({ name: reason === undefined ? 'caught up' : 'unfollowed', transform })
    if (reason !== undefined)
      this.#init.log('the state is copied and converted as a whole, which takes longer', { reason })
  }

  async transform(from: OldState): Promise<void> {
    // The object has died instead of stopping.
    if (this.#state.name === 'following') this.#state.copy.end()
    // No code of the TF has written anything yet, so it is not at fault for a full disk.
    const transform = await this.#transformOf(from).catch(namingFullDisk)
    this.#init.progress(0)
    await transform.run(this.#init.progress, this.#state.name === 'caught up')
    this.#enter({ name: 'transformed' })
  }

  async prove(versions: Versions): Promise<void> {
    const process = await this.#warmProcess(versions, false)
    await Promise.all([this.#init.beforeStart?.(), process.start()])
    await process.health()
  }

  /** Kills the process of the TF at once, so that a command which waits for it ends. */
  interrupt(): void {
    if (!this.#isAbandoned) this.#state = { name: 'abandoned', ended: endTransform(this.#state) }
  }

  /** Resolves when no process of the attempt runs any more. */
  async end(): Promise<void> {
    this.interrupt()
    const ended = this.#state.name === 'abandoned' ? this.#state.ended : undefined
    await Promise.allSettled([this.#process?.kill(), ended, this.#copying])
    this.#init.progress(0)
  }

  get #isAbandoned(): boolean {
    return this.#state.name === 'abandoned'
  }
  #checkWanted(): void {
    if (this.#isAbandoned) throw new Error('the attempt was abandoned')
  }
  /** A step of a copy, which may have been discarded while it waited. */
  #advance(state: Extract<NewState, { transform: unknown }>): void {
    if (!('transform' in this.#state) || this.#state.transform !== state.transform)
      throw new Error('the copy was ended')
    this.#state = state
  }
  #enter(state: NewState): void {
    this.#checkWanted()
    this.#state = state
  }
}

function endTransform(state: NewState): Promise<void> | undefined {
  if (state.name === 'following') state.copy.end()
  return 'transform' in state ? state.transform.kill() : undefined
}

class ObjectDied extends Error {
  constructor(reason: string) {
    super(`the process of the object has ended: ${reason}`)
  }
}

export const asError = (error: unknown): Error => (error instanceof Error ? error : new Error(String(error)))

const PASSING: ReadonlySet<string> = new Set<RefusalName | NotStarted['name']>(['NoSpace', 'WrongBundle', 'NotStarted'])

/**
 * Whether a command may be retried since the code is not at fault: the disk is full or damaged the code, or the host is at a limit of
 * processes or files.
 *
 * @param isTransform whether the error is of a TF that ran as a whole, which has failed if it fills the disk
 */
export const isPassing = (failure: unknown, isTransform = false): boolean =>
  (failure instanceof Error && PASSING.has(failure.name)) || isAtLimit(failure) || (!isTransform && lacksSpace(failure))
