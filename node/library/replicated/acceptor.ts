/**
 * A member's votes (SPEC E3 to E6). Every key is a register that a majority of the group agrees on by Paxos; this is
 * the acceptor. It neither waits nor does I/O: `Cells` keeps what must outlive a restart.
 */
import { serialize } from 'node:v8'
import { atTime, type Ballot, type Clock, higher, NO_BALLOT, timeOf } from './ballot.ts'

/** What is agreed on for one key. Members keep fields that their version does not know as they came. */
export interface Entry {
  /** Ballot of the change that made the value; survives repairs, which give the row a new ballot. */
  stamp: Ballot
}

/** The newest proposal that a member accepted. */
export interface Row<E extends Entry = Entry> {
  ballot: Ballot
  entry: E
  /** The member did not accept it itself: it took it over from another one when it filled itself, so it is no vote (E6). */
  heard?: true
}

export type Vote<E extends Entry = Entry> = { yes: true; row: Row<E> | null } | { yes: false; ballot: Ballot }

export interface PageQuery {
  prefix?: string
  /** Cells after this one only. */
  after?: string
  /** Rows with a higher ballot only. */
  since?: Ballot
  limit?: number
}
export interface Page<E extends Entry = Entry> {
  rows: [cell: string, row: Row<E>][]
  /** Where the next page starts, null at the end. */
  next: string | null
  /** Whether this member votes: rows of one that does not prove nothing. */
  joined: boolean
  /** At least as high as every ballot that this member had seen or issued. */
  clock: Ballot
}

/** The durable part. Writes are durable before the reply that follows from them leaves the member. */
export interface Cells<E extends Entry = Entry> {
  get(cell: string): Row<E> | undefined
  put(cell: string, row: Row<E>): void
  /** Ascending by cell. */
  rows(prefix: string, after: string): Iterable<[string, Row<E>]>
  /** The member has promised and accepted no higher ballot (E4). */
  readonly reserved: Ballot
  reserve(ballot: Ballot): void
}

/** Ballots are reserved this far ahead, so that hardly a vote costs a write or a message of its own. Milliseconds. */
export const RESERVE_MS = 10_000
const MAX_PROMISES = 50_000
const MAX_PAGE_ROWS = 500
const MAX_PAGE_BYTES = 512 * 1024
/** Bounds the time of a page of which most rows are old. */
const MAX_SCANNED = 2_000

export class Acceptor<E extends Entry = Entry> {
  readonly #cells: Cells<E>
  readonly #clock: Clock
  readonly #promised = new Map<string, Ballot>()
  #floor: Ballot

  /** Promises are volatile. After a restart the member assumes the highest possible one, `reserved`. */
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
    let [bytes, scanned, last] = [0, 0, null as string | null]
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

  /** Takes over what others accepted, while this member does not vote (E6). */
  adopt(rows: readonly [string, Row<E>][]): void {
    for (const [cell, { ballot, entry }] of rows)
      if (ballot > (this.#cells.get(cell)?.ballot ?? NO_BALLOT)) this.#cells.put(cell, { ballot, entry, heard: true })
  }

  /** Promises to accept nothing up to this ballot, for any key. */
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

  /** Bounds the memory: a higher promise than the real one is always safe. */
  #forgetPromises(): void {
    for (const ballot of this.#promised.values()) this.#floor = higher(this.#floor, ballot)
    this.#promised.clear()
  }
}
