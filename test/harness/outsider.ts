/** A hostile peer: it speaks the fleet's protocols over real libp2p, and sends whatever a test wants. */

import type { RunningPeer } from '../../node/index.ts'
import { createPeerKey, type PeerKey } from '../../node/peer/keys/peer-key.ts'
import type { Network } from '../../node/peer/network/network.ts'
import { createNetwork } from '../../node/peer/network/own-network.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import { authority } from '../../src/overlay/protocol/record-signing.ts'
import type { Trust } from '../../src/trust/trust.ts'

export interface Outsider {
  network: Network
  key: PeerKey
  /** The reasons why its sessions were closed. */
  ended: string[]
  heard: Message[]
  broadcasts: Uint8Array[]
}

/** Creates an outsider that is connected to `victim`. */
export async function outsider(fleet: string, victim: Pick<RunningPeer, 'id' | 'addresses'>): Promise<Outsider> {
  const key = await createPeerKey()
  const network = await createNetwork({ key, listen: [], fleet })
  const one: Outsider = { network, key, ended: [], heard: [], broadcasts: [] }
  network.start({
    connected: () => undefined,
    disconnected: (_, reason) => one.ended.push(reason),
    message: (_, message) => {
      one.heard.push(message)
    },
    validate: () => 'accept',
    published: (_, _topic, bytes) => {
      one.broadcasts.push(bytes)
    },
    addresses: () => undefined
  })
  await network.connect(victim.id, victim.addresses())
  return one
}

/** Returns the validly signed record of a peer that runs no objects. */
export function recordOf(trust: Trust, key: PeerKey, change: Partial<PeerRecord> = {}): Uint8Array {
  const known = {
    format: 1 as const,
    peer: key.peer,
    incarnation: 1,
    counter: 1,
    group: null,
    labels: {},
    addresses: []
  }
  const record = { ...known, head: { version: 0, hash: trust.fleet }, objects: {}, permit: null, ...change }
  return authority(trust, key.seed).sealRecord(record)
}

export const delta = (what: {
  entries?: Uint8Array[]
  statements?: Uint8Array[]
  records?: Uint8Array[]
}): Message => ({
  kind: 'delta',
  entries: [],
  statements: [],
  records: [],
  more: false,
  ...what
})
