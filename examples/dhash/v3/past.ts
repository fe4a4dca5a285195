/** Serves the clients and members of version 2 on a peer that has upgraded. */
import { adapterOf, type SimulationContext } from 'upstart-peer'
import Former from '../v2/dhash.ts'
import { compress, expand } from './compression.ts'
import type DHash from './dhash.ts'

export default class Past extends adapterOf(Former, { forwards: ['put'] }) {
  declare readonly context: SimulationContext<typeof DHash>

  async get(key: string): Promise<Uint8Array | null> {
    const [block] = await this.context.delegate.getMany([key])
    return block ?? null
  }

  store(block: Uint8Array): Promise<void> {
    return this.context.delegate.storeCompressed(compress(block))
  }

  async fetch(key: string): Promise<Uint8Array | null> {
    const compressed = await this.context.delegate.fetchCompressed(key)
    return compressed && expand(compressed)
  }
}
