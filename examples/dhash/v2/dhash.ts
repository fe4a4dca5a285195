/** Version 2 sends and stores blocks as bytes, which changes every method. */
import type { CallTarget, Declared, ObjectContext } from 'upstart-peer'
import { readReplica, writeReplicas } from '../replicas.ts'
import { keyOf } from '../ring.ts'

export default class DHash {
  static methods = {
    // Clients call these methods on any member. They hold no lock while they wait for the replicas.
    put: { kind: 'mutator', concurrent: true, idempotent: true },
    get: { kind: 'observer', concurrent: true },
    // Members call these methods on each other.
    store: { kind: 'mutator', idempotent: true },
    fetch: 'observer'
  } as const
  static calls = { DHash: 2 }
  readonly context: ObjectContext<typeof DHash, { 'block/': Uint8Array }>

  constructor(context: DHash['context']) {
    this.context = context
  }

  /** Stores a block, and returns its key. */
  async put(block: Uint8Array): Promise<string> {
    const key = keyOf(block)
    await writeReplicas(this.context, key, (target) => this.#member(target).store(block))
    return key
  }

  get(key: string): Promise<Uint8Array | null> {
    return readReplica(this.context, key, (target) => this.#member(target).fetch(key))
  }

  store(block: Uint8Array): void {
    this.context.state.put(`block/${keyOf(block)}`, block)
  }

  fetch(key: string): Uint8Array | null {
    return this.context.state.get(`block/${key}`) ?? null
  }

  #member(target: CallTarget): Declared<typeof DHash> {
    return this.context.object<typeof DHash>('DHash', target)
  }
}
