/**
 * Schedules catch-up rounds after the group's roster has changed (SPEC E1). The rounds are needed because a write might exist
 * only on members that the next roster removes.
 */

/** All calls that started under the old roster finish within this time. */
const OLD_CALLS_MS = 10_000

/** Detects roster changes by polling, and tracks the two catch-up rounds that each change requires. */
export class RosterWatch {
  readonly #members: () => readonly string[]
  readonly #now: () => number
  #known = ''
  /**
   * The times at which rounds are due, in ascending order. The first round runs immediately and covers almost all writes. The
   * second runs after the calls under the old roster have finished.
   */
  #due: number[] = []

  constructor(members: () => readonly string[], now: () => number) {
    this.#members = members
    this.#now = now
  }

  isDue(): boolean {
    const members = this.#members().toSorted().join()
    const now = this.#now()
    if (members !== this.#known) {
      this.#known = members
      this.#due = [now, now + OLD_CALLS_MS]
    }
    return this.#due.length > 0 && this.#due[0]! <= now
  }

  /**
   * Runs a round. Returns true if it was the last round that the roster change required. After that round, the roster may
   * safely change again.
   */
  async during(round: () => Promise<unknown>): Promise<boolean> {
    this.isDue()
    const startedAt = this.#now()
    const awaited = this.#due.length
    await round()
    // If the roster changed during the round, the new roster needs its own rounds.
    this.isDue()
    this.#due = this.#due.filter((at) => at > startedAt)
    return awaited > 0 && this.#due.length === 0
  }
}
