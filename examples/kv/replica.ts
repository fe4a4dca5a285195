/**
 * The replication code that both versions share, each with its own storage. It adds two features to `upstart-peer/voting`.
 * Entries remember the calls that changed them, and an empty member does not vote until it has copied the data of the
 * other members.
 *
 * The group survives the loss of one disk at a time. Unlike the member of a replicated class, a member does not notice if its disk
 * is replaced by an older copy. A deleted key keeps a small row forever, and every catch-up round reads every row.
 */
import { CallError, type ObjectContext, type Value } from 'upstart-peer'
import {
  Acceptor,
  askAll,
  type Ballot,
  CatchUp,
  type CatchUpPort,
  type Clock,
  higher,
  NO_BALLOT,
  type Page,
  type PageQuery,
  PEER_TIMEOUT_MS,
  pagesOf,
  RosterWatch,
  Rounds,
  type Row,
  type Vote,
  type Cells as VotedCells,
  type Entry as VotedEntry
} from 'upstart-peer/voting'

/** A call that changed the entry. It is stored so that a retry with the same id can be recognised. */
export interface Remembered {
  id: string
  /** The stamp that the call gave to the entry. */
  stamp: Ballot
  /** Whether the key had a value before the call. */
  existed: boolean
}

export interface Entry extends VotedEntry {
  /** The value, or null if the key was deleted. */
  value: string | null
  /** The most recent calls that changed the entry, oldest first. */
  calls: Remembered[]
}

export interface Cells<E extends Entry = Entry> extends VotedCells<E> {
  /** Whether this member votes. */
  readonly joined: boolean
  join(): void
}

/**
 * A retry is recognised until the same key has been changed this many more times. A compare-and-set that did not write is
 * not remembered.
 */
const REMEMBERED_CALLS = 16

export const hasValue = ({ value }: Entry): boolean => value !== null

export const absent = <E extends Entry>(stamp: Ballot): E => ({ stamp, value: null, calls: [] }) as Entry as E

/** Returns the record of the call with this id, if that call has already changed the entry. */
export function once(found: Entry | null, id: string): Remembered | undefined {
  return found?.calls.find((call) => call.id === id)
}
export function remember(found: Entry | null, id: string, stamp: Ballot): Remembered[] {
  const call = { id, stamp, existed: found !== null && found.value !== null }
  return [...(found?.calls ?? []), call].slice(-REMEMBERED_CALLS)
}

export class Voter<E extends Entry = Entry> {
  readonly #cells: Cells<E>
  readonly #acceptor: Acceptor<E>

  constructor(cells: Cells<E>, clock: Clock) {
    this.#cells = cells
    this.#acceptor = new Acceptor(cells, clock)
  }

  get joined(): boolean {
    return this.#cells.joined
  }

  prepare(cell: string, ballot: Ballot): Vote<E> {
    return this.#open().prepare(cell, ballot)
  }

  accept(cell: string, ballot: Ballot, entry: E): Vote<E> {
    return this.#open().accept(cell, ballot, entry)
  }

  read(cell: string): Row<E> | null {
    return this.#open().read(cell)
  }

  /** Responds even before this member has joined, so that two empty members can each see that the other is empty. */
  page(query: PageQuery): Page<E> {
    return { ...this.#acceptor.page(query), joined: this.joined }
  }

  /** Copies rows that other members have accepted. An empty member does this before its first vote. */
  adopt(rows: [string, Row<E>][]): void {
    if (this.joined) throw new Error('only a member that does not vote yet may adopt rows')
    this.#acceptor.adopt(rows)
  }

  /** Starts voting. Any promise that this member made before it lost its state is below `clock`. */
  join(clock: Ballot): void {
    this.#acceptor.refuse(clock)
    this.#cells.join()
  }

  #open(): Acceptor<E> {
    if (this.joined) return this.#acceptor
    throw new CallError('Unavailable', 'this member is empty and still fills itself from the others of its group', {
      retryAfterMs: 200
    })
  }
}

/** The operations that a member needs to catch up and to stay up to date. */
export interface ReplicaPort<E extends Entry> extends CatchUpPort<E> {
  readonly joined: boolean
  adopt(rows: [string, Row<E>][]): Promise<unknown>
  join(clock: Ballot): Promise<unknown>
  agree(cell: string): Promise<unknown>
}

export interface CaughtUp {
  joined: boolean
  /** The number of rows that were copied or agreed on again. */
  rows: number
}

export class Replica<E extends Entry = Entry> {
  readonly #port: ReplicaPort<E>
  readonly #catchUp: CatchUp<E>
  #running: Promise<CaughtUp> | undefined

  constructor(port: ReplicaPort<E>) {
    this.#port = port
    this.#catchUp = new CatchUp(port)
  }

  /**
   * Runs one catch-up round with all other members, or joins the round that is already running. Throws if the data of any
   * member could not be read completely.
   */
  round(): Promise<CaughtUp> {
    this.#running ??= (this.#port.joined ? this.#agree() : this.#fill()).finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  async #agree(): Promise<CaughtUp> {
    return { joined: true, rows: await this.#catchUp.round((cell) => this.#port.agree(cell)) }
  }

  /**
   * Copies the data of *every* other member. This member may have been part of a majority before it lost its disk,
   * and so may the member that it replaces. Any one of the other members may therefore hold the only remaining copy of an
   * acknowledged write.
   */
  async #fill(): Promise<CaughtUp> {
    let rows = 0
    let clock = NO_BALLOT
    for (const peer of this.#port.others())
      for await (const page of pagesOf(this.#port, peer, NO_BALLOT)) {
        await this.#port.adopt(page.rows)
        rows += page.rows.length
        clock = higher(clock, page.clock)
      }
    await this.#port.join(clock)
    return { joined: true, rows }
  }
}

/** Calls a method on every member of the group, starting with this member. */
export const askMembers = (
  context: ObjectContext,
  className: string,
  method: string,
  args: unknown[]
): Promise<any>[] =>
  askAll(context, (peer) =>
    peer === context.peer
      ? context.self[method](...args)
      : context.call(className, method, args as Value[], { to: { peer }, timeoutMs: PEER_TIMEOUT_MS })
  )

export const othersOf = (context: ObjectContext): string[] =>
  context.members().flatMap((member) => (member.self ? [] : [member.peer]))

/** Creates the background loop that calls the object's `catchUp` method. */
export function roundsOf(context: ObjectContext): Rounds {
  const roster = () => context.members().map(({ peer }) => peer)
  const watch = new RosterWatch(roster, () => Date.now())
  return new Rounds(
    async () => {
      if (await watch.during(() => context.self.catchUp()))
        context.log('this member has what the others of the newest roster have; the next roster may come', {
          members: roster()
        })
    },
    (error, retryMs) => context.log('could not catch up with the group', { error: String(error), retryMs }),
    undefined,
    () => watch.isDue()
  )
}
