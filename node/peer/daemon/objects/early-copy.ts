/**
 * Copies an object's state while the object is still serving, to shorten the downtime of an upgrade (SPEC H15). If the
 * transform function can work incrementally, the copied store is also converted. The first round copies the whole state. Each
 * further round copies the changes since the previous round, until little work remains to be done while the object is stopped.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import { within } from '../../process-protocol/deadlines.ts'
import type { FollowingCopy, ObjectProcess } from '../../process-protocol/host.ts'
import { Interrupted } from '../../processes/hosted-process.ts'

/** Up to this many changes can be applied so quickly that callers do not notice. */
const FEW = 200
/** A round of file copying that takes at most this many milliseconds is too short for callers to notice. */
const SHORT_MS = 100
/** Another round of file copying runs only if the last round took at most this fraction of the previous round's time. */
const SHRINKING = 0.75
/**
 * The timeout for the final round, in milliseconds. It is needed because an abort cannot interrupt that round. The fallback,
 * which converts the whole state, can be interrupted.
 */
const LAST_ROUND_MS = 60_000
/** How often the copy is refreshed while it waits for its upgrade, in milliseconds. */
const FOLLOW_MS = 1_000
/** How often the object's change list is drained during the initial copy and conversion, in milliseconds. */
const DRAIN_MS = 100
/** Up to this many changes are left in the object's change list, because the list merges repeated changes to the same entry. */
const UNDRAINED = 5_000
/** Files are compared at most every `FILES_MS`, and the comparison may use at most `FILES_SHARE` of the time. */
const FILES_MS = 30_000
const FILES_SHARE = 0.05

/** An object process that can track its changes. */
export type FollowedObject = ObjectProcess & Required<Pick<ObjectProcess, 'releaseFile' | 'listChanges' | 'changes'>>

/**
 * The last three phases are final. `refused` means that the transform function threw an error. `ended` means that something
 * else failed or that `end` was called.
 */
type Phase = 'new' | 'converting' | 'following' | 'complete' | 'refused' | 'ended'

/**
 * Thrown if a call held the store for so long that the store's file could not be prepared for copying. In that case the copy
 * has the object's files but not its store.
 */
export class StoreHeld extends Error {}

/** A copy of the state that tracks a running object. Any failed round ends the copy permanently. */
export class EarlyCopy {
  readonly #object: FollowedObject
  readonly #copy: FollowingCopy
  readonly #heldMs: number
  #phase: Phase = 'new'
  /** Serializes the rounds, so that changes are applied in order. */
  #rounds: Promise<unknown> = Promise.resolve()
  #endWaiting: (() => void) | undefined

  /** @param heldMs how long to wait for a running mutator to finish before copying the store */
  constructor(object: FollowedObject, copy: FollowingCopy, heldMs: number) {
    this.#heldMs = heldMs
    this.#object = object
    this.#copy = copy
  }

  /** Whether the copy contains everything that the old store held when the object stopped. Files are not covered. */
  get isComplete(): boolean {
    return this.#phase === 'complete'
  }
  /** Whether the transform function threw an error while the old version was still serving. */
  get isRefused(): boolean {
    return this.#phase === 'refused'
  }

  /**
   * Creates the copy, or brings it up to date. Rounds are repeated until they stop getting shorter.
   * @returns the estimated time for the remaining work, in milliseconds
   * @throws StoreHeld, the transform function's error, or another error; the copy is then unusable
   */
  async catchUp(progress: (fraction: number) => void): Promise<number> {
    this.#endWaiting?.()
    return await this.#inTurn(async () => {
      if (this.#phase === 'new') await this.#begin(progress)
      await this.#followStore()
      const filesMs = await this.#followFiles()
      return filesMs + (await this.#followStore())
    })
  }

  /**
   * Refreshes the copy periodically until `catchUp` or `end` is called, or the object's process exits.
   * @param check runs before each round, and throws if the copy must stop
   * @param lost called once if a round fails
   */
  keepUp(check: () => void, lost: (error: Error) => void): void {
    if (this.#isOver) return
    let filesAt = performance.now() + FILES_MS
    const follow = async (): Promise<void> => {
      check()
      await this.#followStore()
      if (performance.now() < filesAt) return
      const tookMs = await timed(() => this.#copy.copyFiles())
      filesAt = performance.now() + Math.max(FILES_MS, tookMs / FILES_SHARE)
    }
    this.#endWaiting?.()
    // `#inTurn` passes a failure to `lost`.
    this.#endWaiting = repeatWithoutOverlap(FOLLOW_MS, () => Promise.allSettled([this.#inTurn(follow, lost)]))
  }

  /**
   * Applies the final changes. The object must have stopped serving, and its process must still be running.
   * @returns undefined on success, or the reason why the whole state has to be copied and converted instead
   */
  async finish(boundMs = LAST_ROUND_MS): Promise<string | undefined> {
    this.#endWaiting?.()
    try {
      const late = () => new Error(`the last changes were not converted within ${exactDuration(boundMs)}`)
      await within(
        this.#inTurn(() => this.#followAll()),
        boundMs,
        late
      )
      this.#phase = 'complete'
      return undefined
    } catch (error) {
      this.end()
      return (error as Error).message
    }
  }

  /** Ends the copy. The copy makes no further requests to the object, because the object's change list may soon belong to another copy. */
  end(): void {
    this.#end('ended')
  }

  async #begin(progress: (fraction: number) => void): Promise<void> {
    this.#phase = 'converting'
    void this.#object.ended.then(() => this.end())
    await this.#copy.copyFiles(progress)
    const held = () => new StoreHeld(`a call has held the object's lock for ${exactDuration(this.#heldMs)}`)
    await within(this.#followed.listChanges(true), this.#heldMs, held)
    await this.#draining(async () => {
      await this.#copy.copyStore(progress)
      this.#followed.releaseFile()
      await this.#copy.convert(progress).catch((error) => {
        if (!(error instanceof Interrupted)) this.#end('refused')
        throw error
      })
    })
    this.#checkOpen()
    this.#phase = 'following'
  }

  /** Forwards changes to the copy while `run` is in progress, because the object's change list has a limited size. */
  async #draining(run: () => Promise<void>): Promise<void> {
    const done = new AbortController()
    const drain = async (): Promise<void> => {
      while (await delay(DRAIN_MS, true, { signal: done.signal }).catch(() => false))
        while (!done.signal.aborted && (await this.#follow()).left > UNDRAINED);
    }
    await Promise.all([run().finally(() => done.abort()), drain()])
  }

  /** Applies changes in rounds for as long as the rounds get shorter. Returns the estimated time for the rest, in milliseconds. */
  async #followStore(): Promise<number> {
    let { left } = await this.#follow()
    let msForOne = 0
    for (let before = Number.POSITIVE_INFINITY; left > FEW && left < before;) {
      const begun = performance.now()
      before = left
      let done = 0
      while (done < before && left > 0) {
        const followed = await this.#follow()
        done += followed.count
        left = followed.left
      }
      msForOne = (performance.now() - begun) / done
    }
    return left > FEW ? left * msForOne : 0
  }

  /** Like `#followStore`, but for files. Each round also syncs the converted data to disk. */
  async #followFiles(): Promise<number> {
    for (let beforeMs = Number.POSITIVE_INFINITY; ;) {
      const tookMs = await timed(() => this.#copy.copyFiles())
      if (tookMs <= SHORT_MS) return 0
      if (tookMs > SHRINKING * beforeMs) return tookMs
      beforeMs = tookMs
      await this.#followStore()
    }
  }

  async #follow(): Promise<{ count: number; left: number }> {
    return await this.#copy.follow(await this.#followed.changes())
  }
  async #followAll(): Promise<void> {
    while ((await this.#follow()).left > 0);
  }

  /** Runs `run` after all earlier rounds. A failure ends the copy. @param lost called on failure, unless the copy had already ended */
  #inTurn<Result>(run: () => Promise<Result>, lost?: (error: Error) => void): Promise<Result> {
    const ended = this.#rounds.then(() => {
      this.#checkOpen()
      return run()
    })
    this.#rounds = ended.catch((error) => {
      if (this.#isOver) return
      this.end()
      lost?.(error)
    })
    return ended
  }

  get #followed(): FollowedObject {
    this.#checkOpen()
    return this.#object
  }
  #checkOpen(): void {
    if (this.#isOver) throw new Error('the copy no longer tracks changes to the object')
  }
  get #isOver(): boolean {
    return this.#phase === 'complete' || this.#phase === 'refused' || this.#phase === 'ended'
  }
  #end(phase: 'refused' | 'ended'): void {
    if (this.#isOver) return
    this.#phase = phase
    this.#endWaiting?.()
    this.#copy.end()
    void this.#object.listChanges(false)
  }
}

/** Returns how long `run` took, in milliseconds. */
async function timed(run: () => Promise<void>): Promise<number> {
  const begun = performance.now()
  await run()
  return performance.now() - begun
}
