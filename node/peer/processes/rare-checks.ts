/** Spares an application most of the health checks that it rejects, because Django emails its admins about each one (SPEC Y52). */

const SILENCE_MS = 10 * 60_000

/** Such a check shows only that the process responds, and the requests of its clients show that too. */
export class RareChecks {
  readonly #now: () => number
  #aliveAt: number
  #isSuspect = false

  constructor(now = (): number => performance.now()) {
    this.#now = now
    this.#aliveAt = now()
  }

  /** @param status it is undefined if the request has hung, or its connection broke */
  onClientRequest(status: number | undefined): void {
    // A web server gives the statuses from 502 on for a process behind it.
    if (status === undefined || status >= 502) this.#isSuspect = true
    else this.#aliveAt = this.#now()
  }

  /** Returns whether a check is due, which the caller then has to make. */
  takeTurn(): boolean {
    if (!this.#isSuspect && this.#now() - this.#aliveAt < SILENCE_MS) return false
    this.#isSuspect = false
    this.#aliveAt = this.#now()
    return true
  }
}
