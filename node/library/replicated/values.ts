/**
 * Reads and changes a group's values on behalf of one version (SPEC E7, E8, E10, E11). This layer adds form conversion and
 * retry deduplication to the Paxos register.
 */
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

/**
 * The new value (or undefined to delete the key), and the result of the call. If the new value equals the old value, nothing is
 * written.
 */
export type Changed<State, Result> = readonly [next: State | undefined, result: Result]

export interface KeyQuery {
  prefix?: string
  /** Restricts the result to keys that sort after this one. */
  after?: string
  /** The maximum number of keys to return. It cannot exceed 500. @default 500 */
  limit?: number
}

export interface ChangesQuery {
  prefix?: string | undefined
  /** The `after` of the previous response for the same prefix. */
  after?: string | undefined
}

/** The changes since a given position. */
export interface Changes<State> {
  /** The position to pass in the next request. */
  after: string
  /** True if the requested position is no longer known. List all keys, and then continue from this response's `after`. */
  listAgain: boolean
  /** True if there are more changes than fit in one response. Request the rest right away. */
  more: boolean
  /** The changed keys with their current values. The list may also include keys that have not changed. */
  changed: [key: string, value: State][]
  deleted: string[]
}

function checkedChange<Result>(changed: Changed<unknown, Result>): [next: Value, result: Result] {
  if (isAbandonedPromise(changed))
    throw new TypeError('the function passed to "change" returns a promise, but must be synchronous; remove "async"')
  if (!Array.isArray(changed)) throw new TypeError('the function passed to "change" must return [new value, result]')
  return [storable(changed[0], 'a new value'), changed[1]]
}

/**
 * Checks that the store can keep a value, and returns a copy. Without this check, every member would reject or alter the entry,
 * and the caller would be told to retry a call that cannot succeed.
 */
function storable(value: unknown, what: string): Value {
  const found = findInexact(value)
  if (found === undefined) return copied(value)
  throw new TypeError(
    `the function passed to "change" returns ${what} with ${describeInexact(found)}, which the store cannot keep; ${fixForInexact(found)}`
  )
}

/** One version's view of the group's values. It keeps no state, and returns only copies of the stored values. */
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

  /** Returns a copy of the value, because a member may hold the same entry in memory. */
  #valueIn(entry: StoredEntry): State | undefined {
    return copied(valueIn(entry, this.#form)) as State | undefined
  }

  /** @param id the call id. If a call with this id has already changed the key, its original result is returned. */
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
        // Do not throw yet. The error is thrown below, once it is certain that no earlier attempt at this change can take
        // effect.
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
    const hasValue = (entry: StoredEntry) => valueIn(entry, this.#form) !== undefined
    const retry = <R>(request: () => Promise<R>) => this.#register.untilMajority(request)
    const found = await collect(query, ask, read, hasValue, undefined, retry)
    return found.map(([key, entry]) => [key, this.#valueIn(entry)!])
  }

  async changes(query: ChangesQuery, port: Omit<ChangesPort<StoredEntry>, 'read'>): Promise<Changes<State>> {
    const read = (cell: string, seen: Ballot) => this.#register.read(cell, seen)
    const { cells, more, after } = await this.#register.untilMajority(() => changedCells(query, { ...port, read }))
    const changes: Changes<State> = { after, listAgain: cells === undefined, more, changed: [], deleted: [] }
    for (const [key, entry] of cells ?? []) {
      const value = entry === null ? undefined : this.#valueIn(entry)
      if (value === undefined) changes.deleted.push(key)
      else changes.changed.push([key, value])
    }
    return changes
  }
}
