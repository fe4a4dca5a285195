/** Limits the memory of the requests and answers of all connections together (SPEC Y7). */
import type { ServerResponse } from 'node:http'
import { CallError } from '../../../src/errors.ts'

const MAX_BYTES = 256 * 1024 * 1024

export class MemoryBudget {
  readonly #maxBytes: number
  #usedBytes = 0

  constructor(maxBytes = MAX_BYTES) {
    this.#maxBytes = maxBytes
  }

  /** Reserves memory for a request until it is answered. @returns the refusal if there is not enough */
  reserve(response: ServerResponse, bytes: number): CallError | undefined {
    const refusal = this.refusalOf(bytes)
    if (refusal === undefined) this.track(response)(bytes)
    return refusal
  }

  /** @returns undefined if there is room for this many bytes */
  refusalOf(bytes: number): CallError | undefined {
    if (this.#usedBytes + bytes <= this.#maxBytes) return undefined
    const text = `running requests use all of the ${this.#maxBytes} bytes that they may, so this one was not executed; try again later`
    return new CallError('Unavailable', text, { retryAfterMs: 1_000 })
  }

  /** @returns function that records the bytes which an answer uses now; they are released when the response closes */
  track(response: ServerResponse): (bytes: number) => void {
    const set = this.openAccount()
    response.once('close', () => set(0))
    return (bytes) => set(response.destroyed ? 0 : bytes)
  }

  /** @returns a function that records the bytes which one request uses now; its last call must pass 0 */
  openAccount(): (bytes: number) => void {
    let usedBytes = 0
    return (bytes) => {
      this.#usedBytes += bytes - usedBytes
      usedBytes = bytes
    }
  }
}
