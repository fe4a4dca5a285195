/** Serves the clients and members of version 1 on a peer that has upgraded. */
import { adapterOf, type SimulationContext } from 'upstart-peer'
import { toBase64, toBytes } from '../base64.ts'
import Former from '../v1/dhash.ts'
import type DHash from './dhash.ts'

export default class Past extends adapterOf(Former) {
  declare readonly context: SimulationContext<typeof DHash>

  put(block: string): Promise<string> {
    return this.context.delegate.put(toBytes(block))
  }

  async get(key: string): Promise<string | null> {
    const block = await this.context.delegate.get(key)
    return block === null ? null : toBase64(block)
  }

  store(block: string): Promise<void> {
    return this.context.delegate.store(toBytes(block))
  }

  async fetch(key: string): Promise<string | null> {
    const block = await this.context.delegate.fetch(key)
    return block === null ? null : toBase64(block)
  }
}
