/** Version 1 of the hash table. It sends and stores blocks as Base64 strings. */
import type { CallTarget, Declared, ObjectContext } from 'upstart-peer'
import { toBase64, toBytes } from '../base64.ts'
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
  static calls = { DHash: 1 }
  readonly context: ObjectContext<typeof DHash, { 'block/': string }>

  constructor(context: DHash['context']) {
    this.context = context
  }

  /** Stores a block, and returns its key. */
  async put(block: string): Promise<string> {
    const key = keyOf(toBytes(block))
    await writeReplicas(this.context, key, (target) => this.#member(target).store(block))
    return key
  }

  get(key: string): Promise<string | null> {
    return readReplica(this.context, key, (target) => this.#member(target).fetch(key))
  }

  store(block: string): void {
    const bytes = toBytes(block)
    this.context.state.put(`block/${keyOf(bytes)}`, toBase64(bytes))
  }

  fetch(key: string): string | null {
    return this.context.state.get(`block/${key}`) ?? null
  }

  #member(target: CallTarget): Declared<typeof DHash> {
    return this.context.object<typeof DHash>('DHash', target)
  }
}
