/**
 * Group commit (SPEC V8): mutators of one turn of the event loop share one transaction, which is durable before their replies
 * leave. A group opens with its first mutator and is committed in the turn after, or once the mutator that runs then has ended.
 * So a reply waits for at most one turn and one mutator, and no timer is needed.
 */
import { errorMessage } from '../error-codes.ts'
import { CallError } from '../errors.ts'
import type { ObjectLock } from './object-lock.ts'
import type { ChainStore } from './state-store.ts'

export interface CommitComponents {
  lock: ObjectLock
  store: ChainStore
  /** Runs the callback in a later turn, after what is ready to run now. */
  defer(callback: () => void): void
  /** Makes durable what links keep outside of the store; undefined if there is nothing. */
  flush(): Promise<void> | undefined
  /** The store failed: memory may be ahead of the disk, so the object must stop. */
  fatal(error: Error): void
}

interface Group {
  settled: Promise<void>
  /** The flush and commit, once they have begun. */
  finishing: Promise<void> | null
  resolve: () => void
  reject: (error: Error) => void
}

export class GroupCommit {
  #components: CommitComponents
  #open: Group | null = null

  constructor(components: CommitComponents) {
    this.#components = components
  }

  /** Resolves once all changes so far are durable; undefined if they are. Rejects with OutcomeUnknown. */
  get pending(): Promise<void> | undefined {
    return this.#open?.settled
  }

  /** Called by a mutator that has just acquired the lock. */
  join(): void {
    if (this.#open !== null) return
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    // A failed commit is reported by `fatal`: without a waiting caller it must not be an unhandled rejection, too.
    promise.catch(() => undefined)
    this.#components.store.begin()
    this.#open = { settled: promise, finishing: null, resolve, reject }
    this.#components.defer(() => void this.#commit())
  }

  async #commit(): Promise<void> {
    const { lock } = this.#components
    const sealed = lock.seal()
    if (sealed !== undefined) await sealed
    await this.finish()
    lock.unseal()
  }

  /** Flushes and commits the open group. Called while the lock is sealed, or closed with all running calls rolled back. */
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
      if (this.#open !== group) return // abandoned meanwhile
      store.commit()
    } catch (cause) {
      this.fail(cause)
      return
    }
    this.#open = null
    group.resolve()
  }

  /** The open group cannot be committed: its calls end as OutcomeUnknown, and the object stops. */
  fail(cause: unknown): void {
    const text = errorMessage(cause)
    const error = new CallError('OutcomeUnknown', `the state could not be committed: ${text}; the object stops`, {
      cause
    })
    if (this.#open !== null) this.#open.finishing ??= Promise.resolve()
    this.#open?.reject(error)
    this.#components.fatal(error)
  }

  /** Drops the open group, as a crash would. */
  abandon(error: Error): void {
    this.#open?.reject(error)
    this.#open = null
  }
}
