/** Stores the rows of a replicated class in the host's key-value store, whose transactions make each vote durable. */
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { checkUnreserved, withWriteCheck } from '../../../src/versions/state-store.ts'
import type { Entry, Row } from './acceptor.ts'
import { type Ballot, NO_BALLOT } from './ballot.ts'
import type { Bounds, MemberCells, Stage } from './member.ts'

const CHUNK = 256
/** The prefix of all replication data. The author's own keys are in the same store. */
const PREFIX = 'replicated/'
const STAGES = `${PREFIX}stage/`

/** The group name for a node without a group. No real group has an empty name. */
const ALONE = ''

const spacesIn = (state: KeyValueStore): string[] =>
  [...state.entries({ prefix: STAGES })].map(([key]) => key.slice(STAGES.length))

/** Returns the groups for which an object has stored state. */
export const groupsIn = (state: KeyValueStore): string[] => spacesIn(state).filter((space) => space !== ALONE)

/** Whether a key holds replication data rather than the author's own data. */
export const isOfGroups = (key: string): boolean => key.startsWith(PREFIX)

const RESERVED_PREFIXES = ['row', 'stage', 'reserved', 'bounds'].map((part) => `${PREFIX}${part}/`)

/**
 * Wraps the store for the author's code, rejecting writes to replication data. Such a write could change a vote that the group
 * relies on.
 */
export function withoutReservedKeys(state: KeyValueStore): KeyValueStore {
  return withWriteCheck(state, (key) => {
    checkUnreserved(key)
    const prefix = RESERVED_PREFIXES.find((one) => String(key).startsWith(one))
    if (prefix !== undefined) throw new TypeError(`keys that begin with '${prefix}' are reserved; choose another key`)
  })
}

/**
 * The stored rows, stage and bounds of one member in one group. It caches nothing, so it stays correct when a transaction is
 * rolled back.
 */
export class StateCells<E extends Entry> implements MemberCells<E> {
  readonly #state: KeyValueStore
  readonly #space: string
  readonly #rows: string
  readonly #complete: (entry: E) => E

  /**
   * @param group the group, or null if the node has none. Each group has separate rows, because values that were agreed on in
   * another group would otherwise overwrite this group's values (E5).
   * @param complete adds any data that readers need but that the entry's writer omitted
   */
  constructor(state: KeyValueStore, group: string | null, complete: (entry: E) => E = (entry) => entry) {
    this.#complete = complete
    this.#state = state
    this.#space = group ?? ALONE
    this.#rows = `${PREFIX}row/${this.#space}/`
  }

  /** Returns the other groups for which this node has stored state. Null stands for state from a time when the node had no group. */
  others(): (string | null)[] {
    return spacesIn(this.#state)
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
    for (let from: string | undefined = after === '' ? undefined : this.#rows + after; ;) {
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
