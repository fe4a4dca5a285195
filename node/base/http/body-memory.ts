/**
 * Limits the memory used by HTTP bodies that are buffered for a slow client or service (SPEC Y9). The more bytes the process
 * has buffered, the smaller each body's allowance becomes. When there are few bodies, each gets enough memory to run at full
 * speed. When there are thousands, each gets a small share of the budget. No body ever has to wait for another.
 */

/**
 * The total budget for all bodies. Each body may still use MIN_PIECE_BYTES once the budget is exhausted. The budget is smaller
 * than the total size of the calls that a hosted process accepts at once.
 */
const MAX_BYTES = 24 * 1024 * 1024
/** The fraction of the remaining budget that one body may use. */
const SHARE = 1 / 16
/** The minimum and maximum allowance of one body. */
export const MIN_PIECE_BYTES = 32 * 1024
export const MAX_PIECE_BYTES = 1024 * 1024

/**
 * Each upgrade includes its own copy of this module. This global symbol lets all copies in a process share one counter, even
 * across releases.
 */
const NAME = Symbol.for('upstart-peer.waitingBytes')
const shared = globalThis as { [NAME]?: { bytes: number } }
shared[NAME] ??= { bytes: 0 }
const waiting = shared[NAME]

export const waitingBytes = (): number => waiting.bytes

/** Returns how many bytes a body may buffer right now. */
export function allowedBytes(): number {
  const share = Math.floor((MAX_BYTES - waiting.bytes) * SHARE)
  return Math.min(MAX_PIECE_BYTES, Math.max(MIN_PIECE_BYTES, share))
}

/** Tracks one body's share of the budget. Its owner must set the count to 0 when the body completes, fails or is cancelled. */
export class WaitingBytes {
  #count = 0

  get count(): number {
    return this.#count
  }
  set count(count: number) {
    waiting.bytes += count - this.#count
    this.#count = count
  }
}
