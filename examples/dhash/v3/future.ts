/** Serves the clients and members of version 3 on a peer that has not upgraded, or has rolled back. */
import { adapterOf, type SimulationContext } from 'upstart-peer'
import type Former from '../v2/dhash.ts'
import { compress, expand } from './compression.ts'
import DHash from './dhash.ts'

export default class Future extends adapterOf(DHash, { forwards: ['put'] }) {
  declare readonly context: SimulationContext<typeof Former>

  getMany(keys: string[]): Promise<(Uint8Array | null)[]> {
    return Promise.all(keys.map((key) => this.context.delegate.get(key)))
  }

  storeCompressed(compressed: Uint8Array): Promise<void> {
    return this.context.delegate.store(expand(compressed))
  }

  async fetchCompressed(key: string): Promise<Uint8Array | null> {
    const block = await this.context.delegate.fetch(key)
    return block && compress(block)
  }
}
