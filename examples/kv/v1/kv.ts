/**
 * Version 1 of the replicated key-value store. Keys are flat, and the last write wins.
 *
 * Clients call get, put, delete and keys on any member, which then consults the group through `Register`. Members call prepare,
 * accept, read and page on each other; these methods implement the acceptor. All methods are `concurrent`, so that many writes
 * can share one fsync. This is safe because no method awaits between reading a row and changing it.
 *
 * The methods that members call on each other must stay compatible with the first published release of this example, so that
 * existing groups can upgrade one member at a time.
 */
import type { MethodDeclarationInput, ObjectContext } from 'upstart-peer'
import {
  type Ballot,
  Clock,
  collect,
  NO_BALLOT,
  type Page,
  type PageQuery,
  PEER_TIMEOUT_MS,
  Register,
  type Rounds,
  type Row,
  type Vote
} from 'upstart-peer/voting'
import {
  absent,
  askMembers,
  type CaughtUp,
  type Entry,
  hasValue,
  once,
  othersOf,
  Replica,
  type ReplicaPort,
  remember,
  roundsOf,
  Voter
} from '../replica.ts'
import { FileCells } from './file-cells.ts'

export const MAX_KEY_BYTES = 512
export const MAX_VALUE_LENGTH = 64 * 1024

export interface KeyQuery {
  prefix?: string
  after?: string
  limit?: number
}

const observer: MethodDeclarationInput = { kind: 'observer', concurrent: true, idempotent: true }
const mutator: MethodDeclarationInput = { kind: 'mutator', concurrent: true, idempotent: true }

export default class KV {
  static interchangeable = true
  static methods: Record<string, MethodDeclarationInput> = {
    get: observer,
    keys: observer,
    put: mutator,
    delete: mutator,
    // Only members call these methods:
    prepare: mutator,
    accept: mutator,
    read: observer,
    page: observer,
    catchUp: mutator
  }
  static calls = { KV: 1 }

  readonly #context: ObjectContext<KV>
  readonly #clock: Clock
  readonly #register: Register<Entry>
  readonly #replica: Replica
  readonly #rounds: Rounds
  #cells!: FileCells
  #voter!: Voter

  constructor(context: ObjectContext<KV>) {
    this.#context = context
    this.#clock = new Clock(context.peer, context.version)
    const ask = (method: string, args: unknown[]) => askMembers(context, 'KV', method, args)
    const electorate = {
      prepare: (cell: string, ballot: Ballot) => ask('prepare', [cell, ballot]),
      accept: (cell: string, ballot: Ballot, entry: Entry) => ask('accept', [cell, ballot, entry]),
      read: (cell: string) => ask('read', [cell])
    }
    this.#register = new Register<Entry>(this.#clock, electorate, absent)
    this.#replica = new Replica(this.#port())
    this.#rounds = roundsOf(context)
  }

  async start(): Promise<void> {
    const { cells, cutBytes } = await FileCells.open(this.#context.directory)
    if (cutBytes > 0) this.#context.log('cut the torn end off the log file', { cutBytes })
    this.#cells = cells
    this.#voter = new Voter(cells, this.#clock)
    this.#rounds.start()
  }

  async stop(): Promise<void> {
    this.#rounds.stop()
    await this.#cells.close()
  }

  health(): void {
    this.#cells.check()
  }

  /** Returns the value of a key, or null if it has none. */
  async get(key: string): Promise<string | null> {
    return (await this.#register.read(checked(key)))?.value ?? null
  }

  async put(key: string, value: string): Promise<void> {
    if (typeof value !== 'string' || value.length > MAX_VALUE_LENGTH) {
      throw new RangeError(`a value is a string of at most ${MAX_VALUE_LENGTH} characters; keep larger ones in parts`)
    }
    await this.#write(key, value)
  }

  /** Deletes a key, and returns whether it had a value. */
  delete(key: string): Promise<boolean> {
    return this.#write(key, null)
  }

  /** Returns up to 500 keys that have a value, in order. To get the next page, pass the last key as `after`. */
  async keys(query: KeyQuery = {}): Promise<string[]> {
    const pages = (pageQuery: PageQuery): Promise<Page<Entry>>[] => askMembers(this.#context, 'KV', 'page', [pageQuery])
    const found = await collect(query, pages, (cell) => this.#register.read(cell), hasValue)
    return found.map(([cell]) => cell)
  }

  async prepare(cell: string, ballot: Ballot): Promise<Vote<Entry>> {
    return this.#durable(this.#voter.prepare(cell, ballot))
  }

  async accept(cell: string, ballot: Ballot, entry: Entry): Promise<Vote<Entry>> {
    return this.#durable(this.#voter.accept(cell, ballot, entry))
  }

  async read(cell: string): Promise<Row<Entry> | null> {
    return this.#durable(this.#voter.read(cell))
  }

  async page(query: PageQuery): Promise<Page<Entry>> {
    return this.#durable(this.#voter.page(query))
  }

  catchUp(): Promise<CaughtUp> {
    return this.#replica.round()
  }

  #write(key: string, value: string | null): Promise<boolean> {
    const id = this.#context.callId ?? this.#clock.next()
    return this.#register.change(checked(key), (found, stamp) => {
      const before = once(found, id)
      if (before) return { result: before.existed }
      const calls = remember(found, id, stamp)
      return { entry: { stamp, value, calls }, result: calls.at(-1)!.existed }
    })
  }

  /** Delays a response until the state that it reports is on disk. */
  async #durable<T>(answer: T): Promise<T> {
    await this.#cells.durable()
    return answer
  }

  #port(): ReplicaPort<Entry> {
    const object = this
    const context = this.#context
    return {
      get joined() {
        return object.#voter.joined
      },
      others: () => othersOf(context),
      page: (peer, query) => context.call('KV', 'page', [{ ...query }], { to: { peer }, timeoutMs: PEER_TIMEOUT_MS }),
      adopt: (rows) => this.#durable(this.#voter.adopt(rows)),
      join: (clock) => this.#durable(this.#voter.join(clock)),
      ballotOf: (cell) => this.#cells.get(cell)?.ballot ?? NO_BALLOT,
      agree: (cell) => this.#register.agree(cell)
    }
  }
}

function checked(key: string): string {
  if (typeof key === 'string' && key.length > 0 && Buffer.byteLength(key) <= MAX_KEY_BYTES && key.isWellFormed())
    return key
  throw new RangeError(`a key is a text of 1 to ${MAX_KEY_BYTES} bytes in UTF-8`)
}
