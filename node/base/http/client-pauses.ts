/**
 * Tracks how long a client has neither sent nor received data (SPEC Y9). An object that is stopping for an upgrade waits
 * only briefly for a stalled client, because other clients are waiting for the object. A slow client that has paused before is
 * given more time.
 */

/** How long a client may stall by default while its object is stopping. */
export const STOPPING_IDLE_MS = 2_000

export class ClientPauses {
  #movedAt: number
  #longestMs = 0

  /** All times are in milliseconds. Any clock will do, as long as all times come from the same clock. */
  constructor(now: number) {
    this.#movedAt = now
  }

  /** Records that the client has sent or received data. */
  move(now: number): void {
    this.#longestMs = Math.max(this.#longestMs, now - this.#movedAt)
    this.#movedAt = now
  }

  /** Restarts the timer without counting the elapsed time as a pause by the client. */
  restart(now: number): void {
    this.#movedAt = now
  }

  /** The time at which the current pause began. */
  get movedAt(): number {
    return this.#movedAt
  }

  lastsMs(now: number): number {
    return now - this.#movedAt
  }

  /** Returns how long a stopping object should wait for this client. */
  patienceMs(leastMs = STOPPING_IDLE_MS): number {
    return Math.max(leastMs, 2 * this.#longestMs)
  }
}
