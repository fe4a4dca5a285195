/**
 * Keeps a copy of an object's store up to date while the object is serving (SPEC H15), so that little work has to be done
 * during the downtime. The store is copied once. After that, the object's process reports changed entries in rounds. The last
 * round happens after the object has stopped.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { GradualConversion, MakeConversion } from '../../../src/versions/gradual-transform.ts'
import { CHAIN_SPACE } from '../../../src/versions/state-store.ts'
import { syncOne } from '../../base/files/file-sync.ts'
import { checkRoom } from '../../base/files/state-files.ts'
import { ObjectState, STATE_FILE, type StateChanges } from '../../base/sqlite/object-state.ts'
import type { TransformPlan } from '../process-protocol/host.ts'
import { OBJECT, type TransformStores } from './transform-stores.ts'

/** After working for this many milliseconds, the conversion pauses for the same time, so that the object gets its share of the CPU. */
const TURN_MS = 8
/** The output is synced after this many turns, because the object's commits may have to wait for all unsynced data on the same disk. */
const TURNS_UNSYNCED = 4

export interface Followed {
  /** The number of changed entries that this round has applied. */
  count: number
  /** The number of changed entries that are left for later rounds. */
  left: number
}

/**
 * A copy that is not converted while the object is serving, either because there is no transform function or because the
 * function needs the whole state.
 *
 * Only `follow` writes to the copy. Between rounds, the copy does not necessarily match any single commit of the object. It
 * equals the object's store once the object has stopped and all changes have been applied.
 */
export class CopiedAhead {
  /**
   * The transform function's stores, if there is a transform function. They are opened early, because opening them accounts for
   * half the duration of a short transform.
   */
  readonly stores: TransformStores | undefined
  readonly #directory: string
  readonly #store: ObjectState

  constructor(directory: string, stores: TransformStores | undefined) {
    this.stores = stores
    this.#directory = directory
    this.#store = stores?.old ?? new ObjectState(directory, { bulk: true })
  }

  async follow({ entries, left }: StateChanges): Promise<Followed> {
    this.#store.follow(entries)
    return { count: entries.length, left }
  }

  /** Makes the changes so far durable, so that the sync during the downtime is short. */
  async settle(): Promise<void> {
    this.#store.settle()
    await syncOne(join(this.#directory, STATE_FILE))
  }

  end(): void {}
  close(): void {
    this.#store.close()
  }
  drop(): void {
    this.#store.drop()
    this.stores?.drop()
  }
}

/**
 * A copy that is also converted while the object is serving. This requires a transform function that can convert individual
 * entries.
 *
 * `convert` runs once, before any call to `follow`. After each `follow`, the new store holds the converted contents of the
 * copy. This guarantee holds only while the set of simulation objects is unchanged and `end` has not been called. `isValid`
 * checks both conditions. The caller must discard an invalid result and convert the whole state. The work is done in short
 * turns, so that this process can still handle the daemon's requests.
 */
export class ConvertedAhead {
  readonly stores: TransformStores
  readonly #conversion: GradualConversion
  readonly #plan: TransformPlan
  readonly #progress: (fraction: number) => void
  readonly #reserveBytes: number
  /** The simulation objects that existed when the conversion began. The conversion reads this information only once. */
  readonly #marks: string
  #isEnded = false

  constructor(
    make: MakeConversion,
    stores: TransformStores,
    plan: TransformPlan,
    progress: (fraction: number) => void,
    reserveBytes: number
  ) {
    this.stores = stores
    this.#conversion = make(stores.context())
    this.#plan = plan
    this.#progress = progress
    this.#reserveBytes = reserveBytes
    this.#marks = this.#readMarks()
  }

  /** Whether the new store still matches the result of converting the whole copy. */
  get isValid(): boolean {
    return !this.#isEnded && this.#marks === this.#readMarks()
  }
  #readMarks(): string {
    return JSON.stringify([...this.stores.old.space(CHAIN_SPACE).entries()])
  }

  async convert(oldBytes: number): Promise<void> {
    let turns = 0
    await this.#run(this.#conversion.convert(), async (workMs) => {
      turns += 1
      if (turns % TURNS_UNSYNCED === 0) this.#progress((await this.settle()) / oldBytes)
      await delay(workMs)
    })
    await this.settle()
  }

  /**
   * Makes the output so far durable, so that the sync during the downtime is short.
   *
   * @returns the size of the new store in bytes
   * @throws Refusal NoSpace
   */
  async settle(): Promise<number> {
    this.stores.fresh.settle()
    const file = join(this.#plan.newDirectory, STATE_FILE)
    await syncOne(file)
    checkRoom(this.#plan.newDirectory, 0, this.#reserveBytes)
    return statSync(file).size
  }

  async follow({ entries, left }: StateChanges): Promise<Followed> {
    const keys = entries.flatMap(([space, key]) => (space === OBJECT ? [key] : []))
    // The entry that a key belongs to may depend on the stored value, so each key is noted both before and after it changes.
    for (const key of keys) this.#conversion.note(key)
    this.stores.old.follow(entries)
    for (const key of keys) this.#conversion.note(key)
    await this.#run(this.#conversion.follow(), () => delay(0))
    return { count: entries.length, left }
  }

  /**
   * Completes the conversion once the copy has received all changes, including changes to files.
   * @throws any error that the transform function would throw for the final state
   */
  finish(): void {
    this.#conversion.finish?.()
  }

  /** Makes a running conversion stop at its next pause, and invalidates the result. */
  end(): void {
    this.#isEnded = true
  }

  async #run(steps: Iterable<unknown>, pause: (workMs: number) => Promise<unknown>): Promise<void> {
    let begun = performance.now()
    for (const _ of steps) {
      const workMs = performance.now() - begun
      if (workMs < TURN_MS) continue
      await pause(workMs)
      if (this.#isEnded) throw new Error('the conversion was cancelled')
      begun = performance.now()
    }
  }
}
