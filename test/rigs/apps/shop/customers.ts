/** Clients that load pages and place orders through nginx without a pause, and record every response. They never retry. */
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'

const CLIENTS = 3
const PAUSE_MS = 200
const TIMEOUT_MS = 60_000

export interface Visit {
  /** When the response arrived, as a Unix time in milliseconds. */
  at: number
  ms: number
  /** The address of the listener that nginx chose. */
  host: string | null
  release: string | null
  /** Identifies the web process that has responded. */
  process?: string | null
  failure?: string
}

export async function visit(url: string, method = 'GET'): Promise<Visit> {
  const began = Date.now()
  const timed = () => ({ at: Date.now(), ms: Date.now() - began })
  try {
    const response = await fetch(url, { method, signal: AbortSignal.timeout(TIMEOUT_MS) })
    await response.arrayBuffer()
    const { ok, status, headers } = response
    const failure = ok ? {} : { failure: `${method} responded with ${status}` }
    const sender = {
      host: headers.get('x-upstream'),
      release: headers.get('x-release'),
      process: headers.get('x-process')
    }
    return { ...timed(), ...sender, ...failure }
  } catch (error) {
    return { ...timed(), host: null, release: null, failure: errorMessage(error) }
  }
}

export class Customers implements AsyncDisposable {
  /** The keys of the orders that were acknowledged. */
  readonly orders: string[] = []
  /** How long each client waits between two orders. */
  pauseMs = PAUSE_MS
  readonly #visits: Visit[] = []
  readonly #loops: Promise<void>[]
  #isStopped = false

  constructor(origin: string) {
    this.#loops = Array.from({ length: CLIENTS }, (_, client) => this.#run(origin, client))
  }

  /** Returns the visits that have ended at or after a Unix time in milliseconds. */
  since(time: number): Visit[] {
    return this.#visits.filter(({ at }) => at >= time)
  }

  async #run(origin: string, client: number): Promise<void> {
    for (let round = 0; !this.#isStopped; round++) {
      const key = `order-${client}-${round}`
      const order = await visit(`${origin}/orders/${key}`, 'POST')
      if (order.failure === undefined) this.orders.push(key)
      this.#visits.push(order)
      this.#visits.push(await visit(origin))
      await delay(this.pauseMs)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#loops)
  }
}

export const listFailed = (visits: readonly Visit[]): Visit[] => visits.filter(({ failure }) => failure !== undefined)
