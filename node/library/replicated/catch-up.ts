/** Brings a member that was away up to date with the others, by the votes of the group (SPEC E9). */
import { CallError } from '../../../src/errors.ts'
import type { Entry, Page, PageQuery } from './acceptor.ts'
import { atTime, type Ballot, NO_BALLOT, timeOf } from './ballot.ts'

/** The longest time that a proposal is in flight, ms. Rows older than this before a finished round need no further check. */
export const SLACK_MS = 60_000
const AGREEMENTS_AT_ONCE = 16

export interface CatchUpPort<E extends Entry> {
  others(): string[]
  page(peer: string, query: PageQuery): Promise<Page<E>>
  /** Of the row that this member has. */
  ballotOf(cell: string): Ballot
}

/** All pages of another member. */
export async function* pagesOf<E extends Entry>(
  { page }: Pick<CatchUpPort<E>, 'page'>,
  peer: string,
  since: Ballot
): AsyncGenerator<Page<E>> {
  for (let after: string | null = ''; after !== null; ) {
    const found: Page<E> = await page(peer, { since, after })
    yield found
    after = found.next
  }
}

export class CatchUp<E extends Entry> {
  readonly #port: CatchUpPort<E>
  /** By member: this one has all rows of it with lower ballots. */
  readonly #since = new Map<string, Ballot>()

  constructor(port: CatchUpPort<E>) {
    this.#port = port
  }

  /**
   * Has the group agree on each key that another member holds newer, which brings every member that answers up to date. A member that
   * votes may not simply take rows over, for it may have promised not to.
   *
   * @returns on how many keys
   * @throws once all others were asked, if one of them could not be asked to the end
   */
  async round(agree: (cell: string) => Promise<unknown>): Promise<number> {
    let count = 0
    const failures: [peer: string, failure: unknown][] = []
    for (const other of this.#port.others()) {
      try {
        count += await this.#fetch(other, agree)
      } catch (failure) {
        failures.push([other, failure])
      }
    }
    if (failures.length === 0) return count
    const reasons = failures.map(([peer, failure]) => `${peer}: ${(failure as Error).message}`)
    throw new CallError('Unavailable', `could not catch up with ${reasons.join('; ')}`, { cause: failures[0]![1] })
  }

  async #fetch(other: string, agree: (cell: string) => Promise<unknown>): Promise<number> {
    let count = 0
    let seen: Ballot | undefined
    let isWhole = true
    for await (const page of pagesOf(this.#port, other, this.#since.get(other) ?? NO_BALLOT)) {
      seen ??= page.clock
      // One that still fills itself takes over rows with any ballots.
      isWhole &&= page.joined
      const missed = page.rows.filter(([cell, row]) => this.#port.ballotOf(cell) < row.ballot)
      for (let index = 0; index < missed.length; index += AGREEMENTS_AT_ONCE)
        await Promise.all(missed.slice(index, index + AGREEMENTS_AT_ONCE).map(([cell]) => agree(cell)))
      count += missed.length
    }
    if (isWhole && seen !== undefined && seen !== NO_BALLOT) this.#since.set(other, atTime(timeOf(seen) - SLACK_MS))
    return count
  }
}
