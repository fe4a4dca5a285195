import type { CallSignal } from '../encoding/call.ts'

/** A pending wait for a condition on the core's state. The condition is checked after each step. */
interface Waiter {
  poll(): boolean
  end(): void
}

/** Watchers are called at most this often. */
const WATCH_MS = 500

/** Lets other components wait for, or subscribe to, changes in the core's state. */
export class PeerChanges {
  readonly #waiters = new Set<Waiter>()
  readonly #watchers = new Set<() => void>()
  #notifiedAt = Number.NEGATIVE_INFINITY
  #timer: NodeJS.Timeout | undefined
  #steps = 0

  /** Resolves with the first defined value of `poll`, or with undefined after `boundMs` or when `signal` is aborted. */
  until<T>(poll: () => T | undefined, boundMs: number, signal?: CallSignal): Promise<T | undefined> {
    if (signal?.aborted) return Promise.resolve(undefined)
    return new Promise((resolve) => {
      const timer = setTimeout(() => waiter.end(), boundMs)
      const abort = () => waiter.end()
      const cleanUp = () => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', abort)
      }
      const waiter: Waiter = {
        poll: () => {
          const found = poll()
          if (found === undefined) return false
          cleanUp()
          resolve(found)
          return true
        },
        end: () => {
          cleanUp()
          this.#waiters.delete(waiter)
          resolve(undefined)
        }
      }
      signal?.addEventListener('abort', abort, { once: true })
      this.#waiters.add(waiter)
    })
  }

  /** Calls `changed` after steps of the core, at most twice a second. Returns a function that unsubscribes. */
  watch(changed: () => void): () => void {
    this.#watchers.add(changed)
    return () => this.#watchers.delete(changed)
  }

  /** A counter that increases with each step of the core. Values read from the core stay valid until the counter changes. */
  get steps(): number {
    return this.#steps
  }

  /** Called after each step of the core, and after other changes that waiters depend on. */
  notify(): void {
    this.#steps += 1
    for (const waiter of this.#waiters) if (waiter.poll()) this.#waiters.delete(waiter)
    if (this.#watchers.size === 0 || this.#timer !== undefined) return
    const waitMs = this.#notifiedAt + WATCH_MS - performance.now()
    if (waitMs <= 0) this.#notifyWatchers()
    else this.#timer = setTimeout(() => this.#notifyWatchers(), waitMs).unref()
  }

  #notifyWatchers(): void {
    this.#timer = undefined
    this.#notifiedAt = performance.now()
    for (const changed of this.#watchers) changed()
  }

  close(): void {
    clearTimeout(this.#timer)
    this.#watchers.clear()
    for (const waiter of [...this.#waiters]) waiter.end()
  }
}
