/**
 * Copies the state of an object while it serves, and has its store converted if the TF can do that in parts (SPEC L6, H15): all of it once,
 * then in rounds what has changed since, until little is left for the time when the object has stopped.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { exactDuration } from '../../src/schedule/duration.ts'
import { Interrupted } from '../host/hosted-process.ts'
import { within } from '../host-protocol/deadlines.ts'
import type { FollowingCopy, ObjectProcess } from '../host-protocol/host.ts'
import { repeat } from '../os/repeating.ts'

/** So few changes take no time that callers would notice. */
const FEW = 200
/** Nor does a round of files that is so short, ms. */
const SHORT_MS = 100
/** A further round of files follows one that took at most this share of the round before. */
const SHRINKING = 0.75
/** Bound on the last round, ms. An abort cannot end it, while it can end the conversion of the whole state. */
const LAST_ROUND_MS = 60_000
/** How often a copy that waits for its upgrade is brought up to date, ms. */
const FOLLOW_MS = 1_000
/** How often the object's list of changes is drained while the store is copied and converted for the first time, ms. */
const DRAIN_MS = 100
/** So many changes may stay in that list, where an entry that changes again costs nothing. */
const UNDRAINED = 5_000
/** Files are compared more rarely, and take at most this share of the time. */
const FILES_MS = 30_000
const FILES_SHARE = 0.05

/** The process of an object that lists its changes. */
export type FollowedObject = ObjectProcess & Required<Pick<ObjectProcess, 'releaseFile' | 'listChanges' | 'changes'>>

/** The last three are final. `refused`: the code of the TF has thrown. `ended`: by another failure, or by `end`. */
type Phase = 'new' | 'converting' | 'following' | 'complete' | 'refused' | 'ended'

/** A call has held the store for too long, so that its file could not be completed. Only files were copied. */
export class StoreHeld extends Error {}

export class EarlyCopy {
  readonly #object: FollowedObject
  readonly #copy: FollowingCopy
  readonly #heldMs: number
  #phase: Phase = 'new'
  /** Rounds run one after another, so that no change overtakes a later one. */
  #rounds: Promise<unknown> = Promise.resolve()
  #endWaiting: (() => void) | undefined

  /** @param heldMs how long the copy of the store waits for the end of a mutator that runs */
  constructor(object: FollowedObject, copy: FollowingCopy, heldMs: number) {
    this.#heldMs = heldMs
    this.#object = object
    this.#copy = copy
  }

  /** Whether it has all that the old state had when its object stopped, but for files. */
  get isComplete(): boolean {
    return this.#phase === 'complete'
  }
  /** Whether the version has failed, while the old one serves. */
  get isRefused(): boolean {
    return this.#phase === 'refused'
  }

  /**
   * Makes the copy, or brings it up to date.
   *
   * @returns about how long the changes take that are left because rounds did not get shorter, ms
   * @throws StoreHeld, the error of the TF, and others; the copy is of no use then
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
   * Follows the object from time to time, until `catchUp` or `end` is called, or the object has ended.
   *
   * @param check throws if it must not go on
   * @param lost called once, if a round fails
   */
  keepUp(check: () => void, lost: (error: Error) => void): void {
    if (this.#isOver) return
    let isBusy = false
    let filesAt = performance.now() + FILES_MS
    const follow = async (): Promise<void> => {
      check()
      await this.#followStore()
      if (performance.now() < filesAt) return
      const tookMs = await timed(() => this.#copy.copyFiles())
      filesAt = performance.now() + Math.max(FILES_MS, tookMs / FILES_SHARE)
    }
    this.#endWaiting?.()
    this.#endWaiting = repeat(FOLLOW_MS, () => {
      if (isBusy) return
      isBusy = true
      const onEnd = (): void => {
        isBusy = false
      }
      void this.#inTurn(follow, lost).then(onEnd, onEnd)
    })
  }

  /** The object has stopped, and its process has not ended. @returns why the state has to be copied and converted as a whole */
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

  /** From now on it asks nothing of the object, whose list of changes may belong to another copy soon. */
  end(): void {
    this.#end('ended')
  }

  async #begin(progress: (fraction: number) => void): Promise<void> {
    this.#phase = 'converting'
    void this.#object.ended.then(() => this.end())
    await this.#copy.copyFiles(progress)
    const held = () => new StoreHeld(`a call has held the object for ${exactDuration(this.#heldMs)}`)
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

  /** Passes changes on to the copy while `run` takes its time, since the object can list only so many. */
  async #draining(run: () => Promise<void>): Promise<void> {
    const done = new AbortController()
    const drain = async (): Promise<void> => {
      while (await delay(DRAIN_MS, true, { signal: done.signal }).catch(() => false))
        while (!done.signal.aborted && (await this.#follow()).left > UNDRAINED);
    }
    await Promise.all([run().finally(() => done.abort()), drain()])
  }

  /** Each round has what has changed during the last one, while rounds get shorter. @returns the time that the rest takes, ms */
  async #followStore(): Promise<number> {
    let { left } = await this.#follow()
    let msForOne = 0
    for (let before = Number.POSITIVE_INFINITY; left > FEW && left < before; ) {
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

  /** The same for files. Each round also syncs what was converted. */
  async #followFiles(): Promise<number> {
    for (let beforeMs = Number.POSITIVE_INFINITY; ; ) {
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

  /** A failure ends the copy. @param lost called unless it had ended before */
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
    if (this.#isOver) throw new Error('the copy does not follow the object any more')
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

/** @returns how long it took, ms */
async function timed(run: () => Promise<void>): Promise<number> {
  const begun = performance.now()
  await run()
  return performance.now() - begun
}
