/**
 * The Paxos proposer, or coordinator (SPEC E3, E7). Any member can read or change any key by contacting the members of its
 * group. The coordinator does not hold the object's lock, so a slow member does not delay other calls.
 */
import { CallError } from '../../../src/errors.ts'
import type { Entry, Row, Vote } from './acceptor.ts'
import { type Ballot, type Clock, NO_BALLOT } from './ballot.ts'
import { majorityOf, NoMajority, poll } from './quorum.ts'

/**
 * Sends a message to every member of the group. Each method returns one promise per member, and the local member's promise
 * comes first. The local promise is always awaited, so that no local work continues after the call.
 */
export interface Electorate<E extends Entry> {
  prepare(cell: string, ballot: Ballot): Promise<Vote<E>>[]
  accept(cell: string, ballot: Ballot, entry: E): Promise<Vote<E>>[]
  read(cell: string): Promise<Row<E> | null>[]
}

/**
 * The outcome of a change. `entry` is the new entry to propose, or undefined to leave the entry unchanged. `result` is returned
 * to the caller.
 */
export interface Outcome<E extends Entry, R> {
  entry?: E
  result: R
}
export type Change<E extends Entry, R> = (found: E | null, stamp: Ballot) => Outcome<E, R>

const MAX_BACKOFF_MS = 100

const newest = <E extends Entry>(rows: (Row<E> | null)[]): Row<E> | null =>
  rows.reduce<Row<E> | null>((best, row) => (row && row.ballot > (best?.ballot ?? NO_BALLOT) ? row : best), null)

/**
 * Whether all of the given members have accepted the same proposal, or none has accepted any proposal. If these members form a
 * majority, their value is the agreed value.
 */
const isAgreed = <E extends Entry>(rows: (Row<E> | null)[]): boolean =>
  rows.every((row) => row?.heard !== true && row?.ballot === rows[0]?.ballot)

/**
 * Provides linearizable reads and read-modify-write operations on single keys. It keeps no state of its own between operations,
 * apart from the clock.
 */
export class Register<E extends Entry> {
  /** How long a coordinator keeps trying to reach a majority. It is longer than a member needs to restart. */
  static patienceMs = 4_000
  readonly #clock: Clock
  readonly #electorate: Electorate<E>
  readonly #absent: (stamp: Ballot) => E
  readonly #pause: (maxMs: number) => Promise<void>

  /**
   * @param absent creates the entry for a key that has no value
   * @param pause waits for a random time up to `maxMs`, so that competing coordinators stop pre-empting each other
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
   * Reads a key (E7). This takes one round trip if a majority already agrees. Otherwise it first runs a full Paxos round.
   * @param seen the ballot of a row held by one of the members. By the time the read returns, that proposal either has been
   * agreed on or never will be (E14).
   */
  async read(cell: string, seen: Ballot = NO_BALLOT): Promise<E | null> {
    const answers = this.#electorate.read(cell)
    const { good } = await poll(answers, () => true)
    const isNewest = (good[0]?.ballot ?? NO_BALLOT) >= seen
    if (good.length >= majorityOf(answers.length) && isAgreed(good) && isNewest) return good[0]?.entry ?? null
    this.#clock.observe(seen)
    return this.agree(cell)
  }

  /** Writes the latest entry back to a majority and to every other member that responds, and returns the entry. */
  agree(cell: string): Promise<E | null> {
    return this.change(cell, (found) => (found ? { entry: found, result: found } : { result: null }))
  }

  /**
   * Applies `change` to the entry exactly once, or throws `OutcomeUnknown`. A change that no majority has confirmed may or may
   * not take effect, so hosts let clients retry it with the same call id.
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
      // A proposal from an earlier attempt may be stored on a member that did not respond this time. Only a newer proposal can
      // supersede that proposal.
      if (!outcome.entry && isAgreed(promises.rows) && !proposed) return outcome.result
      const entry = outcome.entry ?? found?.entry ?? this.#absent(ballot)
      if (entry !== found?.entry) proposed = true
      const votes = await this.#ask(this.#electorate.accept(cell, ballot, entry))
      if ('rows' in votes) return outcome.result
      failure = votes.failure
    }
    const reason = failure instanceof Error ? ` (${failure.message})` : ''
    const text = `fewer than a majority of the group responded for ${JSON.stringify(cell)}${reason}; try again with the same id`
    throw new CallError('OutcomeUnknown', text, {
      crash: (failure as Partial<CallError> | undefined)?.crash,
      cause: failure
    })
  }

  /** Repeats a read-only request while too few members respond, for at most `patienceMs`. */
  untilMajority<R>(request: () => Promise<R>): Promise<R> {
    return untilMajority(request, this.#clock.now, this.#pause)
  }

  /**
   * Returns the rows of a majority that voted yes. Without a majority it returns the failure, and advances the clock past any
   * competing ballot.
   */
  async #ask(answers: Promise<Vote<E>>[]): Promise<{ rows: (Row<E> | null)[] } | { failure: unknown }> {
    const { good, bad, failures } = await poll(answers, (vote) => vote.yes)
    if (good.length >= majorityOf(answers.length)) return { rows: good.map((vote) => (vote.yes ? vote.row : null)) }
    for (const vote of bad) if (!vote.yes) this.#clock.observe(vote.ballot)
    return { failure: failures[0] ?? new Error('another member made a competing proposal') }
  }
}

/**
 * Repeats a read-only request for as long as a change would wait for a majority. A member does not vote right after it has
 * started, so a majority can briefly be missing during any upgrade or restart.
 */
export async function untilMajority<R>(
  request: () => Promise<R>,
  now: () => number = () => Date.now(),
  pause: (maxMs: number) => Promise<void> = randomPause
): Promise<R> {
  const givesUpAt = now() + Register.patienceMs
  for (let attempt = 1; ; attempt++) {
    try {
      return await request()
    } catch (error) {
      if (!(error instanceof NoMajority) || now() >= givesUpAt) throw error
    }
    await pause(Math.min(MAX_BACKOFF_MS, 2 ** attempt))
  }
}

function randomPause(maxMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.random() * maxMs))
}
