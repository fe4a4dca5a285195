/** Stock libp2p nodes, with and without the service, in a fleet of tests. */

import { join } from 'node:path'
import { identify } from '@libp2p/identify'
import type { Libp2p } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p, type Libp2pOptions } from 'libp2p'
import { type Upstart, type UpstartEvents, type UpstartInit, upstart } from '../../../node/libp2p.ts'
import { type LiveFleet, until } from '../../harness/fleet.ts'

export type ServiceNode = Libp2p<{ upstart: Upstart }>

const stock = () => ({
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()],
  // All nodes of a test have the same host.
  connectionManager: { inboundConnectionThreshold: 100 }
})

export class Nodes {
  readonly #fleet: LiveFleet
  readonly #all: Libp2p[] = []

  constructor(fleet: LiveFleet) {
    this.#fleet = fleet
  }

  async start(name: string, init: Partial<UpstartInit> = {}, options: Libp2pOptions<any> = {}): Promise<ServiceNode> {
    const { directory, keys } = this.#fleet
    const service = upstart({ data: join(directory, name), root: keys.rootBytes, name, sandbox: 'none', ...init })
    const services = { identify: identify(), upstart: service, ...options.services }
    const node = await createLibp2p<any>({ ...stock(), ...options, services })
    this.#all.push(node)
    return node
  }

  /** Starts a node without the service. */
  async stranger(options: Libp2pOptions<any> = {}): Promise<Libp2p> {
    const node = await createLibp2p<any>({ ...stock(), services: { identify: identify() }, ...options })
    this.#all.push(node)
    return node
  }

  async stop(): Promise<void> {
    await Promise.all(this.#all.splice(0).map((node) => node.stop()))
  }
}

export const addressesOf = (node: Libp2p): string[] => node.getMultiaddrs().map(String)

/** Returns a list to which the details of all future events of one type are appended. */
export function record<Type extends keyof UpstartEvents>(
  node: ServiceNode,
  type: Type
): UpstartEvents[Type]['detail'][] {
  const details: UpstartEvents[Type]['detail'][] = []
  node.services.upstart.addEventListener(type, (event: CustomEvent) => details.push(event.detail))
  return details
}

export const isTagged = async (node: Libp2p, other: Pick<Libp2p, 'peerId'>): Promise<boolean> =>
  (await node.peerStore.has(other.peerId)) &&
  [...(await node.peerStore.get(other.peerId)).tags.keys()].some((tag) => tag.startsWith('upstart-'))

export const untilNeighbours = (one: Libp2p, other: Libp2p): Promise<void> =>
  until('the nodes are neighbours', async () => (await isTagged(one, other)) && (await isTagged(other, one)))

export const isListed = (node: ServiceNode, other: Libp2p): boolean =>
  node.services.upstart.status().peers.some(({ peer }) => peer === `${other.peerId}`)

export const untilListed = (node: ServiceNode, other: Libp2p): Promise<void> =>
  until('the status lists the other node', () => isListed(node, other))

/** Returns the protocols of the service that have an open stream between two nodes. */
export const streamsBetween = (node: Libp2p, other: Libp2p): string[] =>
  node
    .getConnections(other.peerId)
    .flatMap(({ streams }) => streams.map(({ protocol }) => protocol))
    .filter((protocol) => protocol.startsWith('/upstart/'))

/** Opens a stream of another protocol, and returns a function that resolves once a message has made the round trip. */
export async function openChat(from: Libp2p, to: Libp2p): Promise<() => Promise<void>> {
  await to.handle('/chat/1', (stream) => stream.addEventListener('message', ({ data }) => stream.send(data)))
  const chat = await from.dialProtocol(to.getMultiaddrs(), '/chat/1')
  return async () => {
    const echoed = new Promise((resolve) => chat.addEventListener('message', resolve, { once: true }))
    chat.send(Uint8Array.of(1))
    await echoed
  }
}
