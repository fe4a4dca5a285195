/** The values of a group's keys, as one version reads and changes them (SPEC E7, E8, E10, E11). */
import { isDeepStrictEqual } from 'node:util'
import type { Value } from '../../../src/versions/author-api.ts'
import { describeInexact, findInexact, fixForInexact } from '../../../src/versions/exact-values.ts'
import { copied, isAbandonedPromise } from '../conversions/plain-value.ts'
import type { Page, PageQuery } from './acceptor.ts'
import { type Ballot, timeOf } from './ballot.ts'
import { type ChangesPort, changedCells } from './changes.ts'
import type { Form } from './form.ts'
import { type FormedEntry, slotsAfter, valueIn } from './formed-entry.ts'
import { collect } from './listing.ts'
import type { Expiry } from './member.ts'
import type { Register } from './register.ts'
import { REPETITION_MS, type RememberedCalls, remember, repetitionOf, withoutExpired } from './repetitions.ts'

export interface StoredEntry extends FormedEntry, RememberedCalls {}

export const absentEntry = (stamp: Ballot): StoredEntry => ({ stamp, forms: {}, calls: [] })

export const expiry: Expiry<StoredEntry> = {
  afterMs: REPETITION_MS,
  apply(entry, now) {
    const { calls: _, executed: __, ...others } = entry
    const kept = withoutExpired(entry, now)
    return kept && { ...others, ...kept }
  }
}

/** The new value, undefined to delete it, and what the call answers. A value equal to the one found changes nothing. */
export type Changed<State, Result> = readonly [next: State | undefined, result: Result]

export interface KeyQuery {
  prefix?: string
  /** Keys after this one only. */
  after?: string
  /** @default 500, which is also the most */
  limit?: number
}

export interface ChangesQuery {
  prefix?: string | undefined
  /** That of the last answer for the same prefix. */
  after?: string | undefined
}

/** What has changed since a position. */
export interface Changes<State> {
  /** The position for the next question. */
  after: string
  /** The position is not known any more: list the keys, and go on from the one of this answer. */
  listAgain: boolean
  /** There are more changes than one answer has: ask again at once. */
  more: boolean
  /** Keys with their present values. One may come that has not changed. */
  changed: [key: string, value: State][]
  deleted: string[]
}

function checkedChange<Result>(changed: Changed<unknown, Result>): [next: Value, result: Result] {
  if (isAbandonedPromise(changed))
    throw new TypeError('the function of "change" returns a promise, but it cannot wait; remove "async"')
  if (!Array.isArray(changed)) throw new TypeError('the function of "change" must return [new value, result]')
  return [storable(changed[0], 'a new value'), changed[1]]
}

/** Without this check every member would refuse or change the entry, and the caller would be told to retry. */
function storable(value: unknown, what: string): Value {
  const found = findInexact(value)
  if (found === undefined) return copied(value)
  throw new TypeError(
    `the function of "change" returns ${what} with ${describeInexact(found)}, which the store cannot keep; ${fixForInexact(found)}`
  )
}

export class Values<State> {
  readonly #register: Register<StoredEntry>
  readonly #form: Form<State>

  constructor(register: Register<StoredEntry>, form: Form<State>) {
    this.#register = register
    this.#form = form
  }

  async read(key: string): Promise<State | undefined> {
    const entry = await this.#register.read(key)
    return entry === null ? undefined : this.#valueIn(entry)
  }

  /** A copy, since a member may hold the same entry in memory. */
  #valueIn(entry: StoredEntry): State | undefined {
    return copied(valueIn(entry, this.#form)) as State | undefined
  }

  /** @param id of the call: a change that was made already is answered as the first time */
  async change<Result>(
    id: string,
    key: string,
    change: (found: State | undefined) => Changed<State, Result>
  ): Promise<Result> {
    const outcome = await this.#register.change<{ result: Result } | { error: unknown }>(key, (found, stamp) => {
      const before = found === null ? undefined : repetitionOf(found, id, key)
      if (before !== undefined) return { result: before as { result: Result } | { error: unknown } }
      try {
        const value = found === null ? undefined : valueIn(found, this.#form)
        const [next, result] = checkedChange(change(copied(value) as State | undefined))
        if (isDeepStrictEqual(next, value)) return { result: { result } }
        const calls = remember(found ?? { calls: [] }, { id, result: storable(result, 'a result'), at: timeOf(stamp) })
        const { passed: _, executed: __, ...kept } = found ?? {}
        const forms = slotsAfter(next, stamp, this.#form, found)
        return { entry: { ...kept, stamp, ...calls, forms }, result: { result } }
      } catch (error) {
        // Thrown below, once no earlier try of this change can come up again.
        return { result: { error } }
      }
    })
    if ('error' in outcome) throw outcome.error
    return outcome.result
  }

  async list(
    query: KeyQuery,
    ask: (query: PageQuery) => Promise<Page<StoredEntry>>[]
  ): Promise<[key: string, value: State][]> {
    const read = (cell: string) => this.#register.read(cell)
    const found = await collect(query, ask, read, (entry) => valueIn(entry, this.#form) !== undefined)
    return found.map(([key, entry]) => [key, this.#valueIn(entry)!])
  }

  async changes(query: ChangesQuery, port: Omit<ChangesPort<StoredEntry>, 'read'>): Promise<Changes<State>> {
    const read = (cell: string, seen: Ballot) => this.#register.read(cell, seen)
    const { cells, more, after } = await changedCells(query, { ...port, read })
    const changes: Changes<State> = { after, listAgain: cells === undefined, more, changed: [], deleted: [] }
    for (const [key, entry] of cells ?? []) {
      const value = entry === null ? undefined : this.#valueIn(entry)
      if (value === undefined) changes.deleted.push(key)
      else changes.changed.push([key, value])
    }
    return changes
  }
}
