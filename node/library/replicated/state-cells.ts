/** Where a replicated class keeps its rows: in the host's key-value store, whose transactions make each vote durable. */
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { checkUnreserved } from '../../../src/versions/state-store.ts'
import type { Entry, Row } from './acceptor.ts'
import { type Ballot, NO_BALLOT } from './ballot.ts'
import type { Bounds, MemberCells, Stage } from './member.ts'

const CHUNK = 256
/** The author's own keys are beside it. */
const PREFIX = 'replicated/'
const STAGES = `${PREFIX}stage/`

/** No group has it. */
const ALONE = ''

/** The groups of which an object has values. */
export const groupsIn = (state: KeyValueStore): string[] =>
  [...state.entries({ prefix: STAGES })].map(([key]) => key.slice(STAGES.length)).filter((space) => space !== ALONE)

/** Whether a key belongs to what a replicated class keeps, and not to its author. */
export const isOfGroups = (key: string): boolean => key.startsWith(PREFIX)

const RESERVED_PREFIXES = ['row', 'stage', 'reserved', 'bounds'].map((part) => `${PREFIX}${part}/`)

/** The store as the author's code gets it: a write to a member's rows would change a vote that the group relies on. */
export function withoutReservedKeys(state: KeyValueStore): KeyValueStore {
  const checked = (key: string): string => {
    checkUnreserved(key)
    const prefix = RESERVED_PREFIXES.find((one) => String(key).startsWith(one))
    if (prefix === undefined) return key
    throw new TypeError(`keys that begin with '${prefix}' are reserved; choose another key`)
  }
  return {
    get: (key) => state.get(key),
    put: (key, value) => state.put(checked(key), value),
    delete: (key) => state.delete(checked(key)),
    entries: (options) => state.entries(options)
  }
}

export class StateCells<E extends Entry> implements MemberCells<E> {
  readonly #state: KeyValueStore
  readonly #space: string
  readonly #rows: string
  readonly #complete: (entry: E) => E

  /**
   * @param group null: a node without one. Each has rows of its own: what a node agreed on elsewhere says nothing about this group,
   * and would replace what the others have agreed on (E5).
   * @param complete adds to a stored entry what readers need and its writer has left out
   */
  constructor(state: KeyValueStore, group: string | null, complete: (entry: E) => E = (entry) => entry) {
    this.#complete = complete
    this.#state = state
    this.#space = group ?? ALONE
    this.#rows = `${PREFIX}row/${this.#space}/`
  }

  /** Other groups of which this node has values; null: those from a time without a group. */
  others(): (string | null)[] {
    return [...this.#state.entries({ prefix: STAGES })]
      .map(([key]) => key.slice(STAGES.length))
      .filter((space) => space !== this.#space)
      .map((space) => (space === ALONE ? null : space))
  }

  get(cell: string): Row<E> | undefined {
    const stored = this.#state.get(this.#rows + cell)
    return stored === undefined ? undefined : this.#rowOf(stored)
  }

  #rowOf(stored: Value): Row<E> {
    const row = stored as unknown as Row<E>
    const entry = this.#complete(row.entry)
    return entry === row.entry ? row : { ...row, entry }
  }

  put(cell: string, row: Row<E>): void {
    this.#state.put(this.#rows + cell, row as unknown as Value)
  }

  *rows(prefix: string, after: string): Iterable<[string, Row<E>]> {
    for (let from: string | undefined = after === '' ? undefined : this.#rows + after; ; ) {
      const chunk = [...this.#state.entries({ prefix: this.#rows + prefix, after: from, limit: CHUNK })]
      for (const [key, row] of chunk) yield [key.slice(this.#rows.length), this.#rowOf(row)]
      if (chunk.length < CHUNK) return
      from = chunk.at(-1)![0]
    }
  }

  get reserved(): Ballot {
    return (this.#state.get(`${PREFIX}reserved/${this.#space}`) as Ballot | undefined) ?? NO_BALLOT
  }

  reserve(ballot: Ballot): void {
    this.#state.put(`${PREFIX}reserved/${this.#space}`, ballot)
  }

  get stage(): Stage {
    return (this.#state.get(STAGES + this.#space) as Stage | undefined) ?? 'empty'
  }

  enter(stage: Stage): void {
    this.#state.put(STAGES + this.#space, stage)
  }

  get bounds(): Bounds {
    return (this.#state.get(`${PREFIX}bounds/${this.#space}`) as Bounds | undefined) ?? {}
  }

  keep(bounds: Bounds): void {
    this.#state.put(`${PREFIX}bounds/${this.#space}`, bounds)
  }
}
