/** When a new roster asks a member to catch up (SPEC E1): a write may lie only at members that the next roster leaves out. */

/** Calls that began before a member had the new roster have ended after this. Milliseconds. */
const OLD_CALLS_MS = 10_000

export class RosterWatch {
  readonly #members: () => readonly string[]
  readonly #now: () => number
  #known = ''
  /** When rounds are due, ascending: at once, which is soon enough for nearly all writes, and after the last of the old calls. */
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

  /** Runs a round. Answers whether it was the last one that the roster asked for, so that the next roster may come. */
  async during(round: () => Promise<unknown>): Promise<boolean> {
    this.isDue()
    const startedAt = this.#now()
    const awaited = this.#due.length
    await round()
    // A roster that came during the round asks for rounds of its own.
    this.isDue()
    this.#due = this.#due.filter((at) => at > startedAt)
    return awaited > 0 && this.#due.length === 0
  }
}
