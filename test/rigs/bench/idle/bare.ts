/** The baseline of `scripts/bench idle`, run by a `Worker`: libp2p and gossipsub with default settings, and no application. */
import { type GossipSub, gossipsub } from '@chainsafe/libp2p-gossipsub'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2p } from 'libp2p'

let node: Libp2p<{ pubsub: GossipSub }>

/** Starts listening, and connects to the nodes at the given addresses. @returns the address of this node */
export async function start(others: readonly string[]): Promise<string> {
  node = (await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    connectionManager: { inboundConnectionThreshold: 1000 },
    services: { identify: identify(), ping: ping(), pubsub: gossipsub() }
  })) as unknown as typeof node
  node.services.pubsub.subscribe('news')
  for (const other of others) await node.dial(multiaddr(other))
  return node.getMultiaddrs()[0]!.toString()
}

export async function close(): Promise<void> {
  await node.stop()
}
