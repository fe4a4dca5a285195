/**
 * The client methods of version 2, shared by the object and by the future adapter that runs on version 1 peers. Any member can
 * coordinate a call. It calls the other members of its group at version 2.
 */
import type { MethodDeclarationInput, ObjectContext, Value } from 'upstart-peer'
import {
  type Ballot,
  Clock,
  collect,
  type Page,
  type PageQuery,
  PEER_TIMEOUT_MS,
  Register,
  type Rounds,
  type Row
} from 'upstart-peer/voting'
import { absent, askMembers, type CaughtUp, hasValue, once, othersOf, Replica, remember, roundsOf } from '../replica.ts'
import { cellOf, type Entry2, keyOf, type Space, spaceOf } from './cells.ts'

const MAX_VALUE_LENGTH = 64 * 1024
const MAX_TTL_MS = 366 * 24 * 3600 * 1000

/** A value and its version, which is the stamp of the write that stored it. Equal versions mean the same write. */
export type Versioned = { value: string; version: string }
export type SetOutcome = { ok: true; version: string } | { ok: false; current: Versioned | null }

export const observer = { kind: 'observer', concurrent: true, idempotent: true } as const
export const mutator = { kind: 'mutator', concurrent: true, idempotent: true } as const

export const clientMethods: Record<string, MethodDeclarationInput> = {
  get: observer,
  list: observer,
  compareAndSet: mutator,
  remove: mutator,
  // Only members call this method, like prepare, accept, read and page:
  catchUp: mutator
}

export abstract class Namespaces {
  protected readonly context: ObjectContext
  protected readonly clock: Clock
  protected readonly register: Register<Entry2>
  protected readonly rounds: Rounds

  constructor(context: ObjectContext) {
    this.context = context
    this.clock = new Clock(context.peer, context.version)
    const ask = (method: string, args: unknown[]) => askMembers(context, 'KV2', method, args)
    const electorate = {
      prepare: (cell: string, ballot: Ballot) => ask('prepare', [cell, ballot]),
      accept: (cell: string, ballot: Ballot, entry: Entry2) => ask('accept', [cell, ballot, entry]),
      read: (cell: string) => ask('read', [cell])
    }
    this.register = new Register<Entry2>(this.clock, electorate, absent)
    this.rounds = roundsOf(context)
  }

  /** Runs one catch-up round for each space that this object or adapter stores, and deletes expired entries. */
  abstract catchUp(): Promise<CaughtUp>

  async get(namespace: string, key: string): Promise<Versioned | null> {
    return versioned(await this.look(cellOf(namespace, key)))
  }

  /**
   * Writes `value` if the key's version is `expected`. Pass null to require that the key has no value. A retry of a successful
   * call, with the same call id, gets the same response as the original call.
   *
   * If a retry reports that it did not write, no attempt that has ended can take effect any more. An attempt may still be running
   * on another member for up to 4 s, and can write, but only if it requires that the key has no value.
   */
  async compareAndSet(
    namespace: string,
    key: string,
    expected: string | null,
    value: string,
    options: { ttlMs?: number } = {}
  ): Promise<SetOutcome> {
    if (typeof value !== 'string' || value.length > MAX_VALUE_LENGTH) {
      throw new RangeError(`a value is a string of at most ${MAX_VALUE_LENGTH} characters; keep larger ones in parts`)
    }
    const expiresAt = options?.ttlMs === undefined ? undefined : this.clock.now() + checkedTtl(options.ttlMs)
    const id = this.context.callId ?? this.clock.next()
    return this.register.change<SetOutcome>(cellOf(namespace, key), (found, stamp) => {
      const before = once(found, id)
      if (before) return { result: { ok: true, version: before.stamp } }
      const live = this.#living(found, stamp)
      const current = versioned(live.entry)
      if ((current?.version ?? null) !== expected) {
        // The group agrees on the entry again, so that a proposal from an earlier attempt of this call cannot win after this
        // response.
        return { entry: live.buried ?? found ?? undefined, result: { ok: false, current } }
      }
      const entry: Entry2 = { stamp, value, calls: remember(live.entry, id, stamp) }
      if (expiresAt !== undefined) entry.expiresAt = expiresAt
      return { entry, result: { ok: true, version: stamp } }
    })
  }

  /** Deletes a key, and returns whether it had a value. */
  async remove(namespace: string, key: string): Promise<boolean> {
    const id = this.context.callId ?? this.clock.next()
    return this.register.change(cellOf(namespace, key), (found, stamp) => {
      const before = once(found, id)
      if (before) return { result: before.existed }
      const { entry } = this.#living(found, stamp)
      const calls = remember(entry, id, stamp)
      return { entry: { stamp, value: null, calls }, result: calls.at(-1)!.existed }
    })
  }

  /** Returns up to 500 keys of a namespace that have a value, in order, each with its version. */
  async list(
    namespace: string,
    query: { prefix?: string; after?: string; limit?: number } = {}
  ): Promise<{ key: string; version: string }[]> {
    const within = cellOf(namespace, '-').slice(0, -1)
    const space = spaceOf(within)
    const pages = (page: PageQuery): Promise<Page<Entry2>>[] => askMembers(this.context, 'KV2', 'page', [space, page])
    const found = await collect(
      { prefix: within + (query.prefix ?? ''), after: within + (query.after ?? ''), limit: query.limit },
      pages,
      (cell) => this.look(cell),
      hasValue,
      (entry) => !this.#expired(entry)
    )
    return found.map(([cell, entry]) => ({ key: keyOf(cell), version: entry.stamp }))
  }

  /**
   * Reads an entry. If the entry has expired, the first reader has the group agree on its deletion. Clients of version 1
   * see the value until then, or until a catch-up round of version 2 deletes it.
   */
  protected async look(cell: string): Promise<Entry2 | null> {
    const entry = await this.register.read(cell)
    if (!entry || !this.#expired(entry)) return entry
    return this.register.change(cell, (found, stamp) => {
      const live = this.#living(found, stamp)
      return { entry: live.buried, result: live.entry }
    })
  }

  protected replicaOf(space: Space, replica: { readonly joined: boolean; ballotOf(cell: string): Ballot }) {
    const { context } = this
    return new Replica<Entry2>({
      get joined() {
        return replica.joined
      },
      ballotOf: (cell) => replica.ballotOf(cell),
      others: () => othersOf(context),
      page: (peer, query) =>
        context.call('KV2', 'page', [space, { ...query }], { to: { peer }, timeoutMs: PEER_TIMEOUT_MS }),
      adopt: (rows) => context.self.adopt(space, rows as unknown as Value[]),
      join: (clock) => context.self.join(space, clock),
      agree: (cell) => this.register.agree(cell)
    })
  }

  /** Deletes the expired entries among `rows`, since they might never be read again. */
  protected async sweep(rows: Iterable<[string, Row<Entry2>]>): Promise<void> {
    for (const [cell, row] of rows) if (this.#expired(row.entry)) await this.look(cell)
  }

  #expired(entry: Entry2): boolean {
    return entry.value !== null && entry.expiresAt !== undefined && entry.expiresAt <= this.clock.now()
  }

  /** Returns the effective entry. If the entry has expired, `buried` is the tombstone that the group must agree on. */
  #living(found: Entry2 | null, stamp: Ballot): { entry: Entry2 | null; buried?: Entry2 } {
    if (!found || !this.#expired(found)) return { entry: found }
    const buried = { stamp, value: null, calls: found.calls }
    return { entry: buried, buried }
  }
}

const versioned = (entry: Entry2 | null): Versioned | null =>
  entry === null || entry.value === null ? null : { value: entry.value, version: entry.stamp }

function checkedTtl(ttlMs: number): number {
  if (Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= MAX_TTL_MS) return ttlMs
  throw new RangeError(`ttlMs is a whole number of milliseconds from 1 to ${MAX_TTL_MS} (366 days)`)
}
