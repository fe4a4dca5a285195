/** Brings a member up to date after downtime, by running a Paxos round for each key that it has missed (SPEC E9). */
import { CallError } from '../../../src/errors.ts'
import type { Entry, Page, PageQuery } from './acceptor.ts'
import { atTime, type Ballot, NO_BALLOT, timeOf } from './ballot.ts'
import { majorityOf } from './quorum.ts'

/**
 * The longest time that a proposal can be in flight. Rows that were older than this when a catch-up round ran need not be
 * checked again.
 */
export const SLACK_MS = 60_000
const AGREEMENTS_AT_ONCE = 16

export interface CatchUpPort<E extends Entry> {
  others(): string[]
  page(peer: string, query: PageQuery): Promise<Page<E>>
  /** Returns the ballot of this member's row for a cell. */
  ballotOf(cell: string): Ballot
}

/** Fetches all pages of another member's rows whose ballots are higher than `since`. */
export async function* pagesOf<E extends Entry>(
  { page }: Pick<CatchUpPort<E>, 'page'>,
  peer: string,
  since: Ballot
): AsyncGenerator<Page<E>> {
  for (let after: string | null = ''; after !== null;) {
    const found: Page<E> = await page(peer, { since, after })
    yield found
    after = found.next
  }
}

/** Runs catch-up rounds. It remembers how far it has caught up with each member, so that later rounds fetch only recent rows. */
export class CatchUp<E extends Entry> {
  readonly #port: CatchUpPort<E>
  /** Maps each of the other members to a ballot. This member has already caught up with all of that member's rows below that ballot. */
  readonly #since = new Map<string, Ballot>()

  constructor(port: CatchUpPort<E>) {
    this.#port = port
  }

  /**
   * Makes the group agree on each key for which another member has a newer row. This updates every member that responds. A
   * voting member cannot simply copy the rows, because it may have promised not to accept the ballots of those rows.
   * @returns the number of keys that were agreed on
   * @throws CallError Unavailable if catching up with any member failed. The remaining members are tried before the error is
   * thrown.
   */
  async round(agree: (cell: string) => Promise<unknown>): Promise<number> {
    let count = 0
    const failures: [peer: string, failure: unknown][] = []
    for (const other of this.#port.others()) {
      try {
        count += (await this.#fetch(other, agree)).count
      } catch (failure) {
        failures.push([other, failure])
      }
    }
    if (failures.length === 0) return count
    const reasons = failures.map(([peer, failure]) => `${peer}: ${(failure as Error).message}`)
    throw new CallError('Unavailable', `could not catch up with ${reasons.join('; ')}`, { cause: failures[0]![1] })
  }

  /**
   * Like `round`, but succeeds once this member and the voting members that it has read are a majority. Every acknowledged write is
   * on one of them (E1).
   * @throws CallError Unavailable
   */
  async roundWithMajority(agree: (cell: string) => Promise<unknown>): Promise<void> {
    const others = this.#port.others()
    const fetched: PromiseSettledResult<{ isWhole: boolean }>[] = []
    // Concurrent rounds for the same key would outbid each other.
    for (const other of others) fetched.push(...(await Promise.allSettled([this.#fetch(other, agree)])))
    const read = 1 + fetched.filter((one) => one.status === 'fulfilled' && one.value.isWhole).length
    if (read >= majorityOf(others.length + 1)) return
    const cause = fetched.find((one) => one.status === 'rejected')?.reason
    throw new CallError('Unavailable', 'could not catch up with a majority of the group', { cause })
  }

  async #fetch(other: string, agree: (cell: string) => Promise<unknown>): Promise<{ count: number; isWhole: boolean }> {
    let count = 0
    let seen: Ballot | undefined
    let isWhole = true
    for await (const page of pagesOf(this.#port, other, this.#since.get(other) ?? NO_BALLOT)) {
      seen ??= page.clock
      // A member that is still recovering may later copy rows with arbitrarily old ballots, so its pages are not complete.
      isWhole &&= page.joined
      const missed = page.rows.filter(([cell, row]) => this.#port.ballotOf(cell) < row.ballot)
      for (let index = 0; index < missed.length; index += AGREEMENTS_AT_ONCE)
        await Promise.all(missed.slice(index, index + AGREEMENTS_AT_ONCE).map(([cell]) => agree(cell)))
      count += missed.length
    }
    if (isWhole && seen !== undefined && seen !== NO_BALLOT) this.#since.set(other, atTime(timeOf(seen) - SLACK_MS))
    return { count, isWhole }
  }
}
