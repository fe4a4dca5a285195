/**
 * The copy of an object's store that follows it while it serves (SPEC H15), as it is or converted: all of it once, then what has changed
 * since, as the process of the object tells it. The last changes come when the object has stopped.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { GradualConversion, MakeConversion } from '../../src/versions/gradual-transform.ts'
import { CHAIN_SPACE } from '../../src/versions/state-store.ts'
import { syncOne } from '../files/file-sync.ts'
import { checkRoom } from '../files/state-files.ts'
import type { TransformPlan } from '../host-protocol/host.ts'
import { ObjectState, STATE_FILE, type StateChanges } from '../sqlite/object-state.ts'
import { OBJECT, type TransformStores } from './transform-stores.ts'

/** After so much work there is a pause of the same length, so that the object keeps its processor, ms. */
const TURN_MS = 8
/** Turns after which the output is synced. A commit of the object may have to wait for all that its file system has yet to write. */
const TURNS_UNSYNCED = 4

export interface Followed {
  /** Entries that were converted again. */
  count: number
  /** Entries that the object has changed as well. */
  left: number
}

/** It stays as it is until the object has stopped. */
export class CopiedAhead {
  /** Those of a TF, which are opened ahead: to make a store and to open one takes half of the time of a short TF. */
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

  /** Makes all changes so far durable, which would take its time when the object has stopped. */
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

export class ConvertedAhead {
  readonly stores: TransformStores
  readonly #conversion: GradualConversion
  readonly #plan: TransformPlan
  readonly #progress: (fraction: number) => void
  readonly #reserveBytes: number
  /** Which simulation objects there were when the conversion began. It reads their marks only once. */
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

  /** Whether the result is that of a conversion of the state as it is now. */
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
   * Makes what was converted so far durable, which would take its time when the object has stopped.
   *
   * @returns bytes of the new store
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
    for (const key of keys) this.#conversion.note(key)
    this.stores.old.follow(entries)
    for (const key of keys) this.#conversion.note(key)
    await this.#run(this.#conversion.follow(), () => delay(0))
    return { count: entries.length, left }
  }

  /** The copy has all changes, those of files included. @throws what the TF would throw for them */
  finish(): void {
    this.#conversion.finish?.()
  }

  /** What runs stops soon, and the result is of no use. */
  end(): void {
    this.#isEnded = true
  }

  async #run(steps: Iterable<unknown>, pause: (workMs: number) => Promise<unknown>): Promise<void> {
    let begun = performance.now()
    for (const _ of steps) {
      const workMs = performance.now() - begun
      if (workMs < TURN_MS) continue
      await pause(workMs)
      if (this.#isEnded) throw new Error('the conversion was ended')
      begun = performance.now()
    }
  }
}
