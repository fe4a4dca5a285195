/** Tracks the HTTP requests that are passed directly to an object's process, so that they can finish before it stops (SPEC Y8, Y9). */
import { setTimeout as delay } from 'node:timers/promises'
import type { PassedRequest } from '../../gateway/passthrough.ts'
import type { Stopped } from '../../process-protocol/host.ts'

/** The interval between checks for stalled clients during a drain. */
const POLL_MS = 50

const awaitsNews = ({ watch }: PassedRequest): boolean => watch?.awaitsNews === true

export class PassedRequests {
  readonly #running = new Set<PassedRequest>()
  #drained: (() => void) | undefined

  /** Whether no request is running, apart from long polls. */
  get isIdle(): boolean {
    for (const request of this.#running) if (!awaitsNews(request)) return false
    return true
  }

  add(request: PassedRequest): void {
    this.#running.add(request)
  }

  delete(request: PassedRequest): void {
    this.#running.delete(request)
    if (this.#running.size === 0) this.#drained?.()
  }

  /** Waits up to `boundMs` for all requests to finish, and aborts the rest. Long polls do not count as aborted. */
  async drain(boundMs: number): Promise<Pick<Stopped, 'cut' | 'overdue'>> {
    const end = performance.now() + boundMs
    const drained = new Promise<void>((resolve) => {
      this.#drained = resolve
    })
    let cut = 0
    for (let left = boundMs; this.#running.size > 0 && left > 0; left = end - performance.now()) {
      for (const request of [...this.#running]) if (request.onStopping()) cut += 1
      // The long polls go last, because the other requests may still produce their news.
      if (this.isIdle) this.#interruptParked()
      if (this.#running.size > 0) await Promise.race([drained, delay(Math.min(POLL_MS, left))])
    }
    const late = [...this.#running].filter((request) => !awaitsNews(request))
    const overdue = late[0]?.watch?.line
    for (const request of [...this.#running]) request.cut()
    return { cut: cut + late.length, ...(overdue && { overdue }) }
  }

  #interruptParked(): void {
    const now = performance.now()
    for (const request of [...this.#running]) if (request.watch!.isParked(now)) request.cut()
  }
}
