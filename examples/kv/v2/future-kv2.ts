/**
 * The future adapter, which serves version 2 on a peer whose object is still a KV.
 *
 * The default namespace consists of the object's flat keys. The object casts the votes for these keys, and preserves the fields
 * of an entry that version 1 does not know. The adapter does not need to intercept any call, because every write
 * gives the entry a new stamp, and that stamp is the entry's version. The adapter stores all other namespaces in its own state,
 * which the migration carries over.
 *
 * All members have to be up once to initialize those other namespaces. A rolling upgrade therefore fails no call only if the
 * adapters were started before the first member stopped.
 */
import type { Called, MethodDeclarationInput, SimulationContext } from 'upstart-peer'
import { type Ballot, NO_BALLOT, type Page, type PageQuery, type Row, type Vote } from 'upstart-peer/voting'
import { type CaughtUp, type Replica, Voter } from '../replica.ts'
import type KV from '../v1/kv.ts'
import { cellOfFlat, type Entry2, flatKey, type Space, spaceOf } from './cells.ts'
import { clientMethods, mutator, Namespaces, observer } from './namespaces.ts'
import { StoreCells } from './store-cells.ts'

export default class FutureKV2 extends Namespaces {
  static methods: Record<string, MethodDeclarationInput> = {
    ...clientMethods,
    // These methods are concurrent, like the object's voting methods, so that calls can share an fsync.
    prepare: mutator,
    accept: mutator,
    read: observer,
    page: observer,
    // These methods change the adapter's own state, each in a transaction.
    prepareNamed: 'mutator',
    acceptNamed: 'mutator',
    adopt: 'mutator',
    join: 'mutator'
  }
  static calls = { KV2: 2 }

  readonly #object: Called<KV>
  readonly #cells: StoreCells
  readonly #voter: Voter<Entry2>
  readonly #replica: Replica<Entry2>

  constructor(context: SimulationContext<KV>) {
    super(context)
    this.#object = context.delegate
    const cells = new StoreCells(context.state, 'named')
    const voter = new Voter(cells, this.clock)
    this.#cells = cells
    this.#voter = voter
    this.#replica = this.replicaOf('named', {
      get joined() {
        return voter.joined
      },
      ballotOf: (cell) => cells.get(cell)?.ballot ?? NO_BALLOT
    })
  }

  start(): void {
    this.rounds.start()
  }

  stop(): void {
    this.rounds.stop()
  }

  prepare(cell: string, ballot: Ballot): Promise<Vote<Entry2>> {
    if (spaceOf(cell) === 'flat') return this.#object.prepare(flatKey(cell), ballot)
    return this.context.self.prepareNamed(cell, ballot)
  }

  accept(cell: string, ballot: Ballot, entry: Entry2): Promise<Vote<Entry2>> {
    if (spaceOf(cell) === 'flat') return this.#object.accept(flatKey(cell), ballot, entry)
    return this.context.self.acceptNamed(cell, ballot, entry)
  }

  async read(cell: string): Promise<Row<Entry2> | null> {
    return spaceOf(cell) === 'flat' ? this.#object.read(flatKey(cell)) : this.#voter.read(cell)
  }

  async page(space: Space, query: PageQuery): Promise<Page<Entry2>> {
    if (space === 'named') return this.#voter.page(query)
    const { prefix, after } = query
    const page = await this.#object.page({
      ...query,
      prefix: prefix && flatKey(prefix),
      after: after && flatKey(after)
    })
    const rows = page.rows.map(([key, row]): [string, Row<Entry2>] => [cellOfFlat(key), row])
    return { ...page, rows, next: page.next === null ? null : cellOfFlat(page.next) }
  }

  prepareNamed(cell: string, ballot: Ballot): Vote<Entry2> {
    return this.#voter.prepare(cell, ballot)
  }

  acceptNamed(cell: string, ballot: Ballot, entry: Entry2): Vote<Entry2> {
    return this.#voter.accept(cell, ballot, entry)
  }

  adopt(_space: Space, rows: [string, Row<Entry2>][]): void {
    this.#voter.adopt(rows)
  }

  join(_space: Space, clock: Ballot): void {
    this.#voter.join(clock)
  }

  /** The object catches up on the flat keys itself. The adapter deletes expired flat keys, since version 1 has no expiry. */
  async catchUp(): Promise<CaughtUp> {
    const done = await this.#replica.round()
    await this.sweep(this.#cells.rows('', ''))
    for (let after: string | null = ''; after !== null;) {
      const page: Page<Entry2> = await this.page('flat', { after })
      await this.sweep(page.rows)
      after = page.next
    }
    return done
  }
}
