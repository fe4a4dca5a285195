/**
 * Version 2 of the key-value store. It adds namespaces and expiry, replaces put with compare-and-set, and keeps its data in the
 * host's key-value store. The voting methods are plain mutators: the host runs each call in a transaction,
 * and commits simultaneous calls together.
 */
import type { MethodDeclarationInput, ObjectContext } from 'upstart-peer'
import { type Ballot, NO_BALLOT, type Page, type PageQuery, type Row, type Vote } from 'upstart-peer/voting'
import { type CaughtUp, type Replica, Voter } from '../replica.ts'
import { type Entry2, type Space, spaceOf } from './cells.ts'
import { clientMethods, Namespaces, observer } from './namespaces.ts'
import { StoreCells } from './store-cells.ts'

const SPACES: readonly Space[] = ['flat', 'named']

export default class KV2 extends Namespaces {
  static interchangeable = true
  static methods: Record<string, MethodDeclarationInput> = {
    ...clientMethods,
    prepare: 'mutator',
    accept: 'mutator',
    read: observer,
    page: observer,
    adopt: 'mutator',
    join: 'mutator'
  }
  static calls = { KV2: 2 }

  readonly #cells: Record<Space, StoreCells>
  readonly #voters: Record<Space, Voter<Entry2>>
  readonly #replicas: Record<Space, Replica<Entry2>>

  constructor(context: ObjectContext) {
    super(context)
    this.#cells = { flat: new StoreCells(context.state, 'flat'), named: new StoreCells(context.state, 'named') }
    this.#voters = {
      flat: new Voter(this.#cells.flat, this.clock),
      named: new Voter(this.#cells.named, this.clock)
    }
    this.#replicas = { flat: this.#replicaOf('flat'), named: this.#replicaOf('named') }
  }

  start(): void {
    this.rounds.start()
  }

  stop(): void {
    this.rounds.stop()
  }

  prepare(cell: string, ballot: Ballot): Vote<Entry2> {
    return this.#voters[spaceOf(cell)].prepare(cell, ballot)
  }

  accept(cell: string, ballot: Ballot, entry: Entry2): Vote<Entry2> {
    return this.#voters[spaceOf(cell)].accept(cell, ballot, entry)
  }

  read(cell: string): Row<Entry2> | null {
    return this.#voters[spaceOf(cell)].read(cell)
  }

  page(space: Space, query: PageQuery): Page<Entry2> {
    return this.#voters[space].page(query)
  }

  adopt(space: Space, rows: [string, Row<Entry2>][]): void {
    this.#voters[space].adopt(rows)
  }

  join(space: Space, clock: Ballot): void {
    this.#voters[space].join(clock)
  }

  async catchUp(): Promise<CaughtUp> {
    let rows = 0
    for (const space of SPACES) {
      rows += (await this.#replicas[space].round()).rows
      await this.sweep(this.#cells[space].rows('', ''))
    }
    return { joined: true, rows }
  }

  #replicaOf(space: Space): Replica<Entry2> {
    const voter = this.#voters[space]
    const cells = this.#cells[space]
    return this.replicaOf(space, {
      get joined() {
        return voter.joined
      },
      ballotOf: (cell) => cells.get(cell)?.ballot ?? NO_BALLOT
    })
  }
}
