/**
 * The past adapter, which serves version 1 on a peer whose object is a KV2. Flat keys are the keys of the default
 * namespace, so the adapter needs no state. It translates both client calls and voting calls into calls of version 2.
 */

import type { Called, MethodDeclarationInput, SimulationContext } from 'upstart-peer'
import { CallError } from 'upstart-peer'
import type { Ballot, Page, PageQuery, Row, Vote } from 'upstart-peer/voting'
import type { CaughtUp, Entry } from '../replica.ts'
import type { KeyQuery } from '../v1/kv.ts'
import { cellOfFlat, DEFAULT_NAMESPACE, flatKey } from './cells.ts'
import type KV2 from './kv2.ts'
import { mutator, observer } from './namespaces.ts'

/** A put fails after this many conflicts with other writes. */
const MAX_TRIES = 100

/** A stateless method calls the object only once, so the caller's peer can run it after the past adapter has been retired (SPEC G). */
const stateless = { stateless: true } as const

export default class PastKV {
  static methods: Record<string, MethodDeclarationInput> = {
    get: { ...observer, ...stateless },
    keys: { ...observer, ...stateless },
    put: mutator,
    delete: { ...mutator, ...stateless },
    prepare: { ...mutator, ...stateless },
    accept: { ...mutator, ...stateless },
    read: { ...observer, ...stateless },
    page: { ...observer, ...stateless },
    catchUp: { ...mutator, ...stateless }
  }
  static calls = {}

  readonly #object: Called<KV2>

  constructor(context: SimulationContext<KV2>) {
    this.#object = context.delegate
  }

  async get(key: string): Promise<string | null> {
    return (await this.#object.get(DEFAULT_NAMESPACE, key))?.value ?? null
  }

  /**
   * Overwrites the value and clears any expiry, as a put does on a version 1 peer. Every attempt carries the same
   * call id, so a retry can detect that the put has already taken effect.
   */
  async put(key: string, value: string): Promise<void> {
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const seen = await this.#object.get(DEFAULT_NAMESPACE, key)
      const outcome = await this.#object.compareAndSet(DEFAULT_NAMESPACE, key, seen?.version ?? null, value, {})
      if (outcome.ok) return
    }
    throw new CallError('OutcomeUnknown', `${JSON.stringify(key)} is written by too many others; try again`)
  }

  delete(key: string): Promise<boolean> {
    return this.#object.remove(DEFAULT_NAMESPACE, key)
  }

  async keys(query: KeyQuery = {}): Promise<string[]> {
    return (await this.#object.list(DEFAULT_NAMESPACE, query)).map(({ key }) => key)
  }

  prepare(key: string, ballot: Ballot): Promise<Vote> {
    return this.#object.prepare(cellOfFlat(key), ballot)
  }

  accept(key: string, ballot: Ballot, entry: Entry): Promise<Vote> {
    return this.#object.accept(cellOfFlat(key), ballot, entry)
  }

  read(key: string): Promise<Row | null> {
    return this.#object.read(cellOfFlat(key))
  }

  async page(query: PageQuery): Promise<Page> {
    const page = await this.#object.page('flat', {
      ...query,
      prefix: cellOfFlat(query.prefix ?? ''),
      after: query.after && cellOfFlat(query.after)
    })
    const rows = page.rows.map(([cell, row]): [string, Row] => [flatKey(cell), row])
    return { ...page, rows, next: page.next === null ? null : flatKey(page.next) }
  }

  catchUp(): Promise<CaughtUp> {
    return this.#object.catchUp()
  }
}
