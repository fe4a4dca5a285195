/** Creates the network of a peer that has a libp2p node of its own (SPEC N1). */

import { GossipsubGossip, gossipTopics } from './gossipsub.ts'
import { Network, type SessionsInit } from './network.ts'
import type { RelayLimits } from './relay-server.ts'
import { Relays } from './relays.ts'
import { createNode, Libp2pTransport, type TransportInit } from './transport.ts'

export interface NetworkInit extends SessionsInit, Omit<TransportInit, 'gossip' | 'discover' | 'relays'> {
  /** Whether to discover peers on the local network and be discoverable there. @default false */
  mdns?: boolean
  /** Limits on the traffic that this peer relays for others (SPEC N24). By default the peer does not act as a relay. */
  relay?: RelayLimits
}

export async function createNetwork(init: NetworkInit): Promise<Network> {
  let accepting = false
  const discover = init.mdns === true ? init.fleet : undefined
  const gossip = { topics: gossipTopics(init.fleet), admits: (peer: string): boolean => broadcast.admits(peer) }
  const relays = new Relays(init.relay)
  const node = await createNode({ ...init, gossip, discover, relays }, () => accepting)
  const broadcast = new GossipsubGossip(node, init.fleet)
  const transport = new Libp2pTransport(node, relays)
  const accept = (): void => {
    accepting = true
  }
  const { mdns } = node.services
  const discovery = mdns && new (await import('./discovery.ts')).Discovery(mdns)
  const network = new Network(init, transport, broadcast, accept, discovery, relays)
  await network.open()
  return network
}
