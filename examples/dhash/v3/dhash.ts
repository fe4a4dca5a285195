/** Version 3 compresses blocks on disk and between members, and its clients read several blocks in one call. */
import type { CallTarget, Declared, ObjectContext } from 'upstart-peer'
import { readReplica, writeReplicas } from '../replicas.ts'
import { keyOf } from '../ring.ts'
import { compress, expand } from './compression.ts'

export default class DHash {
  static methods = {
    // Clients call these methods on any member. They hold no lock while they wait for the replicas.
    put: { kind: 'mutator', concurrent: true, idempotent: true },
    getMany: { kind: 'observer', concurrent: true },
    // Members call these methods on each other.
    storeCompressed: { kind: 'mutator', idempotent: true },
    fetchCompressed: 'observer'
  } as const
  static calls = { DHash: 3 }
  readonly context: ObjectContext<typeof DHash, { 'block/': Uint8Array }>

  constructor(context: DHash['context']) {
    this.context = context
  }

  /** Stores a block, and returns its key. */
  async put(block: Uint8Array): Promise<string> {
    const key = keyOf(block)
    const compressed = compress(block)
    await writeReplicas(this.context, key, (target) => this.#member(target).storeCompressed(compressed))
    return key
  }

  getMany(keys: string[]): Promise<(Uint8Array | null)[]> {
    const get = async (key: string): Promise<Uint8Array | null> => {
      const compressed = await readReplica(this.context, key, (target) => this.#member(target).fetchCompressed(key))
      return compressed && expand(compressed)
    }
    return Promise.all(keys.map(get))
  }

  storeCompressed(compressed: Uint8Array): void {
    this.context.state.put(`block/${keyOf(expand(compressed))}`, compressed)
  }

  fetchCompressed(key: string): Uint8Array | null {
    return this.context.state.get(`block/${key}`) ?? null
  }

  #member(target: CallTarget): Declared<typeof DHash> {
    return this.context.object<typeof DHash>('DHash', target)
  }
}
