/**
 * Holds back the responses of the waits that a drain has ended (SPEC N32). Their clients call again at once. If they all did so
 * during the pause, they would compete with the upgrade for the CPU, and fill the queue in which the other calls wait.
 */

/** After the pause, this many responses are sent in each interval, which is 2,000 in a second. */
const SENT_AT_ONCE = 10
const INTERVAL_MS = 5

export class HeldResponses {
  /** The functions that send the responses, oldest first. */
  readonly #held = new Set<() => void>()
  #isHolding = false
  #timer: NodeJS.Timeout | undefined

  get isHolding(): boolean {
    return this.#isHolding
  }

  begin(): void {
    this.#isHolding = true
    clearTimeout(this.#timer)
  }

  /** Resolves when the response may be sent, and after `boundMs` at the latest. */
  hold(boundMs: number): Promise<void> {
    return new Promise((resolve) => {
      const send = (): void => {
        clearTimeout(timer)
        this.#held.delete(send)
        resolve()
      }
      const timer = setTimeout(send, boundMs)
      this.#held.add(send)
    })
  }

  /** Sends the responses a few at a time. The first ones wait for an interval too, so that the queued calls go first. */
  releaseGradually(): void {
    this.#isHolding = false
    clearTimeout(this.#timer)
    if (this.#held.size === 0) return
    this.#timer = setTimeout(() => {
      for (const send of [...this.#held].slice(0, SENT_AT_ONCE)) send()
      this.releaseGradually()
    }, INTERVAL_MS)
  }

  releaseAll(): void {
    this.#isHolding = false
    clearTimeout(this.#timer)
    for (const send of this.#held) send()
  }
}
