/** Limits the total memory that requests and responses use across all connections. */
import type { ServerResponse } from 'node:http'
import { CallError } from '../../../src/errors.ts'

const MAX_BYTES = 256 * 1024 * 1024

export class MemoryBudget {
  readonly #maxBytes: number
  #usedBytes = 0

  constructor(maxBytes = MAX_BYTES) {
    this.#maxBytes = maxBytes
  }

  /** Returns an error if this many more bytes would exceed the budget, and undefined otherwise. */
  refusalOf(bytes: number): CallError | undefined {
    if (this.#usedBytes + bytes <= this.#maxBytes) return undefined
    const text = `running requests have reached the memory limit of ${this.#maxBytes} bytes, so this request was not executed; try again later`
    return new CallError('Unavailable', text, { retryAfterMs: 1_000 })
  }

  /** Returns a function that sets how many bytes a response currently uses. The bytes are released when the response closes. */
  track(response: ServerResponse): (bytes: number) => void {
    const set = this.openAccount()
    response.once('close', () => set(0))
    return (bytes) => set(response.destroyed ? 0 : bytes)
  }

  /**
   * Returns a function that sets how many bytes a request currently uses. When the request is finished, the caller must call
   * the function with 0.
   */
  openAccount(): (bytes: number) => void {
    let usedBytes = 0
    return (bytes) => {
      this.#usedBytes += bytes - usedBytes
      usedBytes = bytes
    }
  }
}
