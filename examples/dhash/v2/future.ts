/** Serves the clients and members of version 2 on a peer that has not upgraded, or has rolled back. */
import { adapterOf, type SimulationContext } from 'upstart-peer'
import { toBase64, toBytes } from '../base64.ts'
import type Former from '../v1/dhash.ts'
import DHash from './dhash.ts'

export default class Future extends adapterOf(DHash) {
  declare readonly context: SimulationContext<typeof Former>

  put(block: Uint8Array): Promise<string> {
    return this.context.delegate.put(toBase64(block))
  }

  async get(key: string): Promise<Uint8Array | null> {
    const block = await this.context.delegate.get(key)
    return block === null ? null : toBytes(block)
  }

  store(block: Uint8Array): Promise<void> {
    return this.context.delegate.store(toBase64(block))
  }

  async fetch(key: string): Promise<Uint8Array | null> {
    const block = await this.context.delegate.fetch(key)
    return block === null ? null : toBytes(block)
  }
}
