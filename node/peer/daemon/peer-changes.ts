/** Lets the layers of the daemon wait for changes in the core's state, or subscribe to them, without polling on a timer. */
import type { CallSignal } from '../../base/encoding/call.ts'

/** A pending wait for a condition on the core's state. The condition is checked after each step. */
interface Waiter {
  poll(): unknown
  settle(found: unknown): void
}

/** Watchers are called at most this often. */
const WATCH_MS = 500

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
      const settle = (found: T | undefined): void => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', giveUp)
        this.#waiters.delete(waiter)
        resolve(found)
      }
      const waiter: Waiter = { poll, settle }
      const giveUp = (): void => settle(undefined)
      const timer = setTimeout(giveUp, boundMs)
      signal?.addEventListener('abort', giveUp, { once: true })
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
    for (const { poll, settle } of this.#waiters) {
      const found = poll()
      if (found !== undefined) settle(found)
    }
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
    for (const { settle } of this.#waiters) settle(undefined)
  }
}
