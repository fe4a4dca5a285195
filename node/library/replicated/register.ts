/**
 * The coordinator (SPEC E3, E7): any member reads and changes any key by asking the members of its group.
 * It runs without the lock of the object, so a slow member does not delay other calls.
 */
import { CallError } from '../../../src/errors.ts'
import type { Entry, Row, Vote } from './acceptor.ts'
import { type Ballot, type Clock, NO_BALLOT } from './ballot.ts'
import { majorityOf, poll } from './quorum.ts'

/**
 * Sends one message to every member of the group: as many promises as members, its own first. The own one is always
 * waited for, so that nothing of a call still runs at this member when it has ended.
 */
export interface Electorate<E extends Entry> {
  prepare(cell: string, ballot: Ballot): Promise<Vote<E>>[]
  accept(cell: string, ballot: Ballot, entry: E): Promise<Vote<E>>[]
  read(cell: string): Promise<Row<E> | null>[]
}

/** What a change makes of the entry it found: another entry to agree on, or none to leave it; and the call's result. */
export interface Outcome<E extends Entry, R> {
  entry?: E
  result: R
}
export type Change<E extends Entry, R> = (found: E | null, stamp: Ballot) => Outcome<E, R>

const MAX_BACKOFF_MS = 100

const newest = <E extends Entry>(rows: (Row<E> | null)[]): Row<E> | null =>
  rows.reduce<Row<E> | null>((best, row) => (row && row.ballot > (best?.ballot ?? NO_BALLOT) ? row : best), null)

/** Whether all of them accepted the same proposal, or none: if they are a majority, that is what the group agrees on. */
const isAgreed = <E extends Entry>(rows: (Row<E> | null)[]): boolean =>
  rows.every((row) => row?.heard !== true && row?.ballot === rows[0]?.ballot)

export class Register<E extends Entry> {
  /** How long a coordinator tries to win a majority: longer than a member takes to restart. Milliseconds. */
  static patienceMs = 4_000
  readonly #clock: Clock
  readonly #electorate: Electorate<E>
  readonly #absent: (stamp: Ballot) => E
  readonly #pause: (maxMs: number) => Promise<void>

  /**
   * @param absent the entry of a key that has no value
   * @param pause waits for a random part of this time, which separates coordinators that outbid each other
   */
  constructor(
    clock: Clock,
    electorate: Electorate<E>,
    absent: (stamp: Ballot) => E,
    pause: (maxMs: number) => Promise<void> = randomPause
  ) {
    this.#clock = clock
    this.#electorate = electorate
    this.#absent = absent
    this.#pause = pause
  }

  /**
   * E7: one round where a majority agrees already; otherwise the group is made to agree first.
   *
   * @param seen ballot of a row that some member has: it is agreed on by then, or never will be (E14)
   */
  async read(cell: string, seen: Ballot = NO_BALLOT): Promise<E | null> {
    const answers = this.#electorate.read(cell)
    const { good } = await poll(answers, () => true)
    const isNewest = (good[0]?.ballot ?? NO_BALLOT) >= seen
    if (good.length >= majorityOf(answers.length) && isAgreed(good) && isNewest) return good[0]?.entry ?? null
    this.#clock.observe(seen)
    return this.agree(cell)
  }

  /** Brings a majority, and every member that answers, to the newest entry, and gives it. */
  agree(cell: string): Promise<E | null> {
    return this.change(cell, (found) => (found ? { entry: found, result: found } : { result: null }))
  }

  /**
   * Applies `change` to the entry exactly once, or ends `OutcomeUnknown`: nothing is promised about a change that no
   * majority said yes to, and after this error hosts let clients retry with the same id.
   */
  async change<R>(cell: string, change: Change<E, R>): Promise<R> {
    const givesUpAt = this.#clock.now() + Register.patienceMs
    let proposed = false
    let failure: unknown
    for (let attempt = 0; attempt === 0 || this.#clock.now() < givesUpAt; attempt++) {
      if (attempt > 0) await this.#pause(Math.min(MAX_BACKOFF_MS, 2 ** attempt))
      const ballot = this.#clock.next()
      const promises = await this.#ask(this.#electorate.prepare(cell, ballot))
      if ('failure' in promises) {
        failure = promises.failure
        continue
      }
      const found = newest(promises.rows)
      const outcome = change(found?.entry ?? null, ballot)
      // An earlier attempt's proposal may lie at a member that did not answer now: only a newer one buries it.
      if (!outcome.entry && isAgreed(promises.rows) && !proposed) return outcome.result
      const entry = outcome.entry ?? found?.entry ?? this.#absent(ballot)
      if (entry !== found?.entry) proposed = true
      const votes = await this.#ask(this.#electorate.accept(cell, ballot, entry))
      if ('rows' in votes) return outcome.result
      failure = votes.failure
    }
    const reason = failure instanceof Error ? ` (${failure.message})` : ''
    const text = `no majority of the group answered for ${JSON.stringify(cell)}${reason}; try again with the same id`
    throw new CallError('OutcomeUnknown', text, { cause: failure })
  }

  /** The rows of a majority that accepted. Otherwise the attempt failed, and the clock moves past the higher ballot. */
  async #ask(answers: Promise<Vote<E>>[]): Promise<{ rows: (Row<E> | null)[] } | { failure: unknown }> {
    const { good, bad, failures } = await poll(answers, (vote) => vote.yes)
    if (good.length >= majorityOf(answers.length)) return { rows: good.map((vote) => (vote.yes ? vote.row : null)) }
    for (const vote of bad) if (!vote.yes) this.#clock.observe(vote.ballot)
    return { failure: failures[0] ?? new Error('outbid') }
  }
}

function randomPause(maxMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.random() * maxMs))
}
