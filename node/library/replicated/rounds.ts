/** Runs work soon, again with back-off while it fails, when it is due, and every minute otherwise: one timer, never two. */

export const IDLE_MS = 60_000
const FIRST_RETRY_MS = 100
const LOOK_MS = 1_000

export class Rounds {
  readonly #work: () => Promise<void>
  readonly #onFailure: (error: unknown, retryMs: number) => void
  readonly #maxRetryMs: () => number
  readonly #isDue: () => boolean
  #timer: NodeJS.Timeout | undefined
  #stopped = false

  /** @param isDue whether the work cannot wait for its minute; asked every second */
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

  /** Later, since an object cannot make calls while it starts. */
  start(): void {
    this.#again(0, FIRST_RETRY_MS)
  }

  stop(): void {
    this.#stopped = true
    clearTimeout(this.#timer)
  }

  #run(retryMs: number): void {
    this.#work().then(
      () => this.#again(IDLE_MS, FIRST_RETRY_MS),
      (error) => {
        if (!this.#stopped) this.#onFailure(error, retryMs)
        this.#again(retryMs, Math.min(retryMs * 2, this.#maxRetryMs()))
      }
    )
  }

  #again(ms: number, retryMs: number): void {
    if (this.#stopped) return
    const next = () => (ms <= LOOK_MS || this.#isDue() ? this.#run(retryMs) : this.#again(ms - LOOK_MS, retryMs))
    this.#timer = setTimeout(next, Math.min(ms, LOOK_MS))
    this.#timer.unref()
  }
}
