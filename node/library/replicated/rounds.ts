/** Schedules a member's recurring background work: joining the group, removing expired data and catching up. */

export const IDLE_MS = 60_000
const FIRST_RETRY_MS = 100
const POLL_MS = 1_000

/**
 * Runs a task right after `start`, then once a minute, or sooner when it is due. A failed run is retried with exponential
 * backoff. There is at most one timer, so runs never overlap.
 */
export class Rounds {
  readonly #work: () => Promise<void>
  readonly #onFailure: (error: unknown, retryMs: number) => void
  readonly #maxRetryMs: () => number
  readonly #isDue: () => boolean
  #timer: NodeJS.Timeout | undefined
  #stopped = false

  /** @param isDue returns true if the work should run now instead of at the next full interval. It is polled every second. */
  constructor(
    work: () => Promise<void>,
    onFailure: (error: unknown, retryMs: number) => void,
    maxRetryMs: () => number = () => IDLE_MS,
    isDue: () => boolean = () => false
  ) {
    this.#work = work
    this.#onFailure = onFailure
    this.#maxRetryMs = maxRetryMs
    this.#isDue = isDue
  }

  /** Schedules the first run. It is deferred because an object cannot make calls while it is starting. */
  start(): void {
    this.#schedule(0, FIRST_RETRY_MS)
  }

  stop(): void {
    this.#stopped = true
    clearTimeout(this.#timer)
  }

  #run(retryMs: number): void {
    this.#work().then(
      () => this.#schedule(IDLE_MS, FIRST_RETRY_MS),
      (error) => {
        if (!this.#stopped) this.#onFailure(error, retryMs)
        this.#schedule(retryMs, Math.min(retryMs * 2, this.#maxRetryMs()))
      }
    )
  }

  #schedule(ms: number, retryMs: number): void {
    if (this.#stopped) return
    const next = () => (ms <= POLL_MS || this.#isDue() ? this.#run(retryMs) : this.#schedule(ms - POLL_MS, retryMs))
    this.#timer = setTimeout(next, Math.min(ms, POLL_MS))
    this.#timer.unref()
  }
}
