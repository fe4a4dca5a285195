/** Lets a process that has been replaced finish its requests, and then stops it (SPEC Y38). */
import { setTimeout as delay } from 'node:timers/promises'
import type { ObjectProcess, Stopped } from '../../process-protocol/host.ts'
import type { PassedRequests } from './passed-requests.ts'

const POLL_MS = 50
/** When the time to drain is over, an event stream gets this long to reach the end of a chunk, where it can be closed cleanly. */
const LAST_MS = 250

interface Replaced {
  readonly process: ObjectProcess
  readonly requests: PassedRequests
}

export interface RetirementInit {
  /** How long the requests may take, in milliseconds. */
  drainMs: number
  /** Whether a request that has arrived as calls is still in progress. */
  hasTunnelled(): boolean
}

/** No request waits for this process, so its WebSockets and event streams stay open until the time to drain is over. */
export class Retirement {
  readonly stopped: Promise<Stopped>
  readonly #running: Replaced
  #deadline: number
  #isWaiting = true

  constructor(running: Replaced, init: RetirementInit) {
    this.#running = running
    this.#deadline = performance.now() + init.drainMs
    void running.process.ended.then(() => this.hasten(0))
    this.stopped = this.#stop(init)
  }

  /** Closes the streams now, and gives the other requests at most `boundMs`. */
  hasten(boundMs: number): void {
    this.#isWaiting = false
    this.#deadline = Math.min(this.#deadline, performance.now() + boundMs)
  }

  get #leftMs(): number {
    return this.#deadline - performance.now()
  }

  async #stop({ hasTunnelled }: RetirementInit): Promise<Stopped> {
    const { requests, process } = this.#running
    const isBusy = (): boolean => !requests.isIdle || hasTunnelled()
    while (this.#isWaiting && this.#leftMs > 0 && isBusy()) await delay(POLL_MS)
    const drained = await requests.drain(Math.max(LAST_MS, this.#leftMs))
    const { cut, ...ending } = await process.stop(Math.max(LAST_MS, this.#leftMs))
    return { ...ending, ...drained, cut: cut + drained.cut }
  }
}
