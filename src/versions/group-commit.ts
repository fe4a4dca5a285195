/**
 * Group commit (SPEC V8). The mutators that run in one turn of the event loop share a transaction. The transaction is durable
 * before any of those mutators' responses is sent.
 */
import { errorMessage } from '../error-codes.ts'
import { CallError } from '../errors.ts'
import type { ObjectLock } from './object-lock.ts'
import type { ChainStore } from './state-store.ts'

export interface CommitComponents {
  lock: ObjectLock
  store: ChainStore
  /** Runs the callback in a later turn of the event loop, after all work that is ready now. */
  defer(callback: () => void): void
  /** Persists the data that links keep outside the store. Returns undefined if there is nothing to flush. */
  flush(): Promise<void> | undefined
  /** Reports that the store has failed. The state in memory may be ahead of the disk, so the object must stop. */
  fatal(error: Error): void
}

interface Group {
  settled: Promise<void>
  /** The promise for the flush and commit, or null until they have started. */
  finishing: Promise<void> | null
  /** Runs after the commit, before the next transaction can begin. */
  committed: (() => void)[]
  resolve: () => void
  reject: (error: Error) => void
}

/**
 * Manages the open transaction. At most one transaction is open at a time, and the first mutator opens it. The transaction is
 * committed in the next turn of the event loop. If a mutator is running at that time, the commit happens as soon as that
 * mutator has finished. A response therefore waits for at most one turn and one mutator, and no timer is needed.
 */
export class GroupCommit {
  #components: CommitComponents
  #open: Group | null = null

  constructor(components: CommitComponents) {
    this.#components = components
  }

  /**
   * A promise that resolves once all changes so far are durable, or undefined if they already are. It rejects with
   * OutcomeUnknown if the commit fails.
   */
  get pending(): Promise<void> | undefined {
    return this.#open?.settled
  }

  /** Opens a transaction unless one is already open. A mutator calls this right after it has acquired the lock. */
  join(): void {
    if (this.#open !== null) return
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    // A failed commit is reported by `fatal`, so it must not also become an unhandled rejection when no caller is waiting.
    promise.catch(() => undefined)
    this.#components.store.begin()
    this.#open = { settled: promise, finishing: null, committed: [], resolve, reject }
    this.#components.defer(() => void this.#commit())
  }

  /** Runs the callback as soon as the open transaction is durable. It never runs if none is open, or if the commit fails. */
  afterCommit(callback: () => void): void {
    this.#open?.committed.push(callback)
  }

  async #commit(): Promise<void> {
    const { lock } = this.#components
    const sealed = lock.seal()
    if (sealed !== undefined) await sealed
    await this.finish()
    lock.unseal()
  }

  /**
   * Flushes and commits the open transaction. Either the lock must be sealed, or it must be closed and all running calls must
   * have been rolled back.
   */
  async finish(): Promise<void> {
    const group = this.#open
    if (group === null) return
    group.finishing ??= this.#finish(group)
    await group.finishing
  }

  async #finish(group: Group): Promise<void> {
    const { store, flush } = this.#components
    try {
      const flushed = flush()
      if (flushed !== undefined) await flushed
      if (this.#open !== group) return // The transaction was abandoned during the flush.
      store.commit()
    } catch (cause) {
      this.fail(cause)
      return
    }
    this.#open = null
    group.resolve()
    for (const callback of group.committed) callback()
  }

  /** Handles a transaction that cannot be committed. Its calls fail with OutcomeUnknown, and the object stops. */
  fail(cause: unknown): void {
    const text = errorMessage(cause)
    const error = new CallError('OutcomeUnknown', `the state could not be committed: ${text}; the object is stopping`, {
      cause
    })
    if (this.#open !== null) this.#open.finishing ??= Promise.resolve()
    this.#open?.reject(error)
    this.#components.fatal(error)
  }

  /** Discards the open transaction, as a crash would. */
  abandon(error: Error): void {
    this.#open?.reject(error)
    this.#open = null
  }
}
