/** What the rig can ask of a Helia node. This file needs no Helia, so both the checkout and the rig's project can import it. */
import type { Upstart, UpstartInit } from 'upstart-peer/libp2p'

export interface NodeInit {
  listen: string
  /** The only address in Helia's bootstrap list. */
  daemon: string
  settings: UpstartInit
}

export interface HeliaNode extends Pick<Upstart, 'inject' | 'call' | 'versionVectors'> {
  readId(): string
  start(init: NodeInit): Promise<void>
  /** Returns the events `version:halted` and `stopped` since the start. */
  listFailures(): string[]
  listConnections(peer: string): { id: string; address: string }[]
  /** Stores a random block of this size, and returns its CID. */
  addBlock(bytes: number): Promise<string>
  /** Fetches a block with Bitswap, which verifies it, and returns its size. */
  fetchBlock(cid: string): Promise<number>
  deleteBlock(cid: string): Promise<void>
}
