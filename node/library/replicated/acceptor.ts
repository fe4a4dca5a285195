/**
 * The Paxos acceptor of a group member (SPEC E3 to E6). Each key, called a cell, is an independent register. A majority of the
 * group agrees on the value of each register. The acceptor is synchronous and does no I/O itself. Everything that must survive
 * a restart is stored through `Cells`.
 */
import { serialize } from 'node:v8'
import { atTime, type Ballot, type Clock, higher, NO_BALLOT, timeOf } from './ballot.ts'

/** The value that the group agrees on for one key. Members preserve any fields that their version does not know. */
export interface Entry {
  /** The ballot of the change that produced the value. Repairs give the row a new ballot, but leave the stamp unchanged. */
  stamp: Ballot
}

/** The latest proposal that a member has accepted for a key. */
export interface Row<E extends Entry = Entry> {
  ballot: Ballot
  entry: E
  /**
   * Set if the member copied the row from another member during recovery instead of accepting it. Such a row does not count as
   * a vote (E6).
   */
  heard?: true
}

export type Vote<E extends Entry = Entry> = { yes: true; row: Row<E> | null } | { yes: false; ballot: Ballot }

export interface PageQuery {
  prefix?: string
  /** Restricts the page to cells that sort after this one. */
  after?: string
  /** Restricts the page to rows whose ballot is higher than this one. */
  since?: Ballot
  limit?: number
}
export interface Page<E extends Entry = Entry> {
  rows: [cell: string, row: Row<E>][]
  /** The `after` value for the next page, or null if this is the last page. */
  next: string | null
  /** Whether the member votes. The rows of a member that does not vote may be incomplete. */
  joined: boolean
  /** A ballot at least as high as any that the member had seen or issued. */
  clock: Ballot
}

/** The acceptor's durable storage. A write must be durable before the member sends any response that depends on it. */
export interface Cells<E extends Entry = Entry> {
  get(cell: string): Row<E> | undefined
  put(cell: string, row: Row<E>): void
  /** Lists the rows in ascending order of their cells. */
  rows(prefix: string, after: string): Iterable<[string, Row<E>]>
  /** An upper bound on all ballots that the member has promised or accepted (E4). */
  readonly reserved: Ballot
  reserve(ballot: Ballot): void
}

/** How far ahead ballots are reserved, in milliseconds. Reserving ahead means that few votes need an extra write or message. */
export const RESERVE_MS = 10_000
const MAX_PROMISES = 50_000
const MAX_PAGE_ROWS = 500
const MAX_PAGE_BYTES = 512 * 1024
/** The maximum number of rows scanned for one page. It bounds the time spent when `since` filters out most rows. */
const MAX_SCANNED = 2_000

/**
 * Responds to prepare and accept requests. Once the acceptor has promised or accepted a ballot for a cell, it never accepts a
 * lower ballot for that cell, even across restarts.
 */
export class Acceptor<E extends Entry = Entry> {
  readonly #cells: Cells<E>
  readonly #clock: Clock
  readonly #promised = new Map<string, Ballot>()
  #floor: Ballot

  /**
   * Paxos promises are kept only in memory. After a restart, the member therefore assumes that it has promised `reserved`, the
   * highest ballot that it could have promised.
   */
  constructor(cells: Cells<E>, clock: Clock) {
    this.#cells = cells
    this.#clock = clock
    this.#floor = cells.reserved
    clock.observe(this.#floor)
  }

  prepare(cell: string, ballot: Ballot): Vote<E> {
    const row = this.#cells.get(cell)
    this.#clock.observe(ballot)
    const bar = higher(this.#promise(cell), row?.ballot ?? NO_BALLOT)
    if (ballot <= bar) return { yes: false, ballot: bar }
    if (this.#promised.size >= MAX_PROMISES) this.#forgetPromises()
    this.#promised.set(cell, ballot)
    this.#reserveUpTo(ballot)
    return { yes: true, row: row ?? null }
  }

  accept(cell: string, ballot: Ballot, entry: E): Vote<E> {
    const row = this.#cells.get(cell)
    this.#clock.observe(ballot)
    if (row?.ballot === ballot && row.heard !== true) return { yes: true, row }
    const bar = higher(this.#promise(cell), row?.ballot ?? NO_BALLOT)
    if (ballot < bar) return { yes: false, ballot: bar }
    const accepted: Row<E> = { ballot, entry }
    this.#reserveUpTo(ballot)
    this.#cells.put(cell, accepted)
    this.#promised.delete(cell)
    return { yes: true, row: accepted }
  }

  read(cell: string): Row<E> | null {
    return this.#cells.get(cell) ?? null
  }

  page(query: PageQuery): Omit<Page<E>, 'joined'> {
    const { prefix = '', after = '', since = NO_BALLOT } = query
    const limit = Math.min(query.limit ?? MAX_PAGE_ROWS, MAX_PAGE_ROWS)
    const rows: Page<E>['rows'] = []
    let bytes = 0
    let scanned = 0
    let last = null as string | null
    for (const [cell, row] of this.#cells.rows(prefix, after)) {
      if (rows.length >= limit || bytes > MAX_PAGE_BYTES || scanned >= MAX_SCANNED)
        return { rows, next: last, clock: this.#clock.latest }
      scanned += 1
      last = cell
      if (row.ballot <= since) continue
      rows.push([cell, row])
      bytes += serialize(row).length
    }
    return { rows, next: null, clock: this.#clock.latest }
  }

  /** Copies rows that other members have accepted. This is allowed only while this member does not vote (E6). */
  adopt(rows: readonly [string, Row<E>][]): void {
    for (const [cell, { ballot, entry }] of rows)
      if (ballot > (this.#cells.get(cell)?.ballot ?? NO_BALLOT)) this.#cells.put(cell, { ballot, entry, heard: true })
  }

  /** Promises not to accept any ballot lower than this one, for any key. */
  refuse(ballot: Ballot): void {
    this.#clock.observe(ballot)
    this.#floor = higher(this.#floor, ballot)
    if (ballot > this.#cells.reserved) this.#cells.reserve(ballot)
  }

  #reserveUpTo(ballot: Ballot): void {
    if (ballot > this.#cells.reserved) this.#cells.reserve(atTime(timeOf(ballot) + RESERVE_MS))
  }

  #promise(cell: string): Ballot {
    return higher(this.#promised.get(cell) ?? NO_BALLOT, this.#floor)
  }

  /**
   * Frees memory by replacing all Paxos promises with their maximum. It is always safe to assume a higher ballot than was
   * really promised.
   */
  #forgetPromises(): void {
    for (const ballot of this.#promised.values()) this.#floor = higher(this.#floor, ballot)
    this.#promised.clear()
  }
}
