/** Tracks the HTTP requests that are passed directly to an object's process, so that they can finish before it stops (SPEC Y8, Y9). */
import { setTimeout as delay } from 'node:timers/promises'
import type { PassedRequest } from '../../http/gateway/passthrough.ts'

/** The interval between checks for stalled clients during a drain. */
const POLL_MS = 50

export class PassedRequests {
  readonly #running = new Set<PassedRequest>()
  #drained: (() => void) | undefined

  get isEmpty(): boolean {
    return this.#running.size === 0
  }

  add(request: PassedRequest): void {
    this.#running.add(request)
  }

  delete(request: PassedRequest): void {
    this.#running.delete(request)
    if (this.#running.size === 0) this.#drained?.()
  }

  /** Waits up to `boundMs` for all requests to finish, and aborts the rest. Returns the number of aborted requests. */
  async drain(boundMs: number): Promise<number> {
    const end = performance.now() + boundMs
    const drained = new Promise<void>((resolve) => {
      this.#drained = resolve
    })
    let cut = 0
    for (let left = boundMs; this.#running.size > 0 && left > 0; left = end - performance.now()) {
      for (const request of [...this.#running]) if (request.onStopping()) cut += 1
      if (this.#running.size > 0) await Promise.race([drained, delay(Math.min(POLL_MS, left))])
    }
    for (const request of [...this.#running]) {
      request.cut()
      cut += 1
    }
    return cut
  }
}
