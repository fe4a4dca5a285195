/** The network in memory, for tests: the same sessions and protocols as over libp2p, without sockets. */
import { createHash } from 'node:crypto'
import { MAX_OUTBOX } from '../../../../node/peer/network/gossipsub.ts'
import { Network } from '../../../../node/peer/network/network.ts'
import {
  type Gossip,
  type GossipEvents,
  type GossipTopic,
  type Transport,
  type TransportEvents,
  unreachable,
  WIRE_WINDOW_BYTES,
  type Wire,
  type WireHandlers
} from '../../../../node/peer/network/wire.ts'

export interface MemoryNetworkInit {
  hub: MemoryHub
  peer: string
  fleet: string
}

export async function createMemoryNetwork(init: MemoryNetworkInit): Promise<Network> {
  const transport = new MemoryTransport(init.hub, init.peer)
  const network = new Network(init, transport, new MemoryGossip(transport, init.fleet), () => init.hub.join(transport))
  await network.open()
  return network
}

/** Connects the peers of one process. */
export class MemoryHub {
  readonly #nodes = new Map<string, MemoryTransport>()

  join(node: MemoryTransport): void {
    this.#nodes.set(node.peer, node)
  }

  leave(node: MemoryTransport): void {
    if (this.#nodes.get(node.peer) === node) this.#nodes.delete(node.peer)
  }

  node(peer: string): MemoryTransport | undefined {
    return this.#nodes.get(peer)
  }

  /** Breaks the connection between two peers, as a network failure does. */
  cut(one: string, other: string): void {
    this.#nodes.get(one)?.disconnected(other)
  }
}

export class MemoryTransport implements Transport {
  readonly peer: string
  gossip: MemoryGossip | undefined
  readonly #hub: MemoryHub
  readonly #protocols = new Map<string, (wire: Wire) => void>()
  readonly #connections = new Map<string, Set<MemoryWire>>()
  #events: TransportEvents | undefined

  constructor(hub: MemoryHub, peer: string) {
    this.#hub = hub
    this.peer = peer
  }

  start(events: TransportEvents): void {
    this.#events = events
  }

  addresses(): string[] {
    return [`/memory/1/p2p/${this.peer}`]
  }

  async listen(): Promise<void> {
    throw new Error('a peer in memory has one address')
  }

  connected(peer: string): boolean {
    return this.#connections.has(peer)
  }

  onOpened(peer: string): void {
    this.#events?.opened(peer)
  }

  neighbours(): MemoryTransport[] {
    return [...this.#connections.keys()].flatMap((peer) => this.#hub.node(peer) ?? [])
  }

  inUse(peer: string, except: readonly string[]): boolean {
    return [...(this.#connections.get(peer) ?? [])].some((wire) => wire.open && !except.includes(wire.protocol))
  }

  async dial(peer: string, addresses: string[]): Promise<void> {
    if (this.connected(peer)) return
    await ticks()
    const other = this.#hub.node(peer)
    if (addresses.length === 0 || other === undefined) throw unreachable(peer, 'the hub has no peer of that id')
    if (this.connected(peer)) return
    this.#connections.set(peer, new Set())
    other.#connections.set(this.peer, new Set())
    for (const [node, opened] of [
      [other, this.peer],
      [this, peer]
    ] as const) {
      node.onOpened(opened)
      node.gossip?.flush()
    }
  }

  async open(peer: string, protocol: string): Promise<Wire | undefined> {
    await ticks()
    const other = this.#hub.node(peer)
    const mine = this.#connections.get(peer)
    if (other === undefined || mine === undefined) throw unreachable(peer, 'not connected')
    const accept = other.#protocols.get(protocol)
    if (accept === undefined) return undefined
    const [near, far] = MemoryWire.pair(this, other, protocol)
    mine.add(near)
    other.#connections.get(this.peer)?.add(far)
    setImmediate(() => accept(far))
    return near
  }

  async handle(protocol: string, accept: (wire: Wire) => void): Promise<void> {
    this.#protocols.set(protocol, accept)
  }

  async unhandle(protocol: string): Promise<void> {
    this.#protocols.delete(protocol)
  }

  async hangUp(peer: string, abrupt: boolean): Promise<void> {
    // Data that was sent before is delivered first, as on a connection that is closed in order.
    if (!abrupt) await ticks(2)
    this.disconnected(peer)
  }

  async close(): Promise<void> {
    await ticks(2)
    for (const peer of [...this.#connections.keys()]) this.disconnected(peer)
    this.#hub.leave(this)
  }

  disconnected(peer: string): void {
    const wires = this.#connections.get(peer)
    if (wires === undefined) return
    this.#connections.delete(peer)
    for (const wire of wires) wire.abort('the connection ended')
    this.#hub.node(peer)?.disconnected(this.peer)
    this.#events?.closed(peer)
  }
}

function ticks(count = 1): Promise<void> {
  return new Promise((resolve) => setImmediate(() => (count > 1 ? resolve(ticks(count - 1)) : resolve())))
}

class MemoryWire implements Wire {
  readonly peer: string
  readonly protocol: string
  readonly #transport: MemoryTransport
  #open = true
  #other: MemoryWire | undefined
  #handlers: WireHandlers | undefined
  #inbox: Uint8Array[] = []
  #inboxBytes = 0
  #paused = false
  #isFull = false
  #scheduled = false
  #finished: string | undefined
  #isClosed = false

  static pair(near: MemoryTransport, far: MemoryTransport, protocol: string): [MemoryWire, MemoryWire] {
    const one = new MemoryWire(near, far.peer, protocol)
    const other = new MemoryWire(far, near.peer, protocol)
    one.#other = other
    other.#other = one
    return [one, other]
  }

  constructor(transport: MemoryTransport, peer: string, protocol: string) {
    this.#transport = transport
    this.peer = peer
    this.protocol = protocol
  }

  get open(): boolean {
    return this.#open
  }

  send(bytes: Uint8Array): boolean {
    if (!this.#open) throw new Error('the wire is closed')
    const other = this.#other!
    other.#inbox.push(Uint8Array.from(bytes))
    other.#inboxBytes += bytes.byteLength
    other.#schedule()
    this.#isFull = other.#inboxBytes >= WIRE_WINDOW_BYTES
    return !this.#isFull
  }

  listen(handlers: WireHandlers): void {
    this.#handlers = handlers
    this.#schedule()
  }

  pause(): void {
    this.#paused = true
  }

  resume(): void {
    this.#paused = false
    this.#schedule()
  }

  async close(): Promise<void> {
    if (!this.#open) return
    this.#open = false
    this.#other!.#finished ??= 'closed by the other end'
    this.#other!.#schedule()
  }

  abort(reason: string): void {
    this.#end(reason)
    this.#other!.#end('reset by the other end')
  }

  beside(protocol: string): Promise<Wire | undefined> {
    return this.#transport.open(this.peer, protocol)
  }

  drained(): void {
    this.#handlers?.drained?.()
  }

  #end(reason: string): void {
    this.#open = false
    this.#inbox = []
    this.#paused = false
    this.#finished ??= reason
    this.#schedule()
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    setImmediate(() => {
      this.#scheduled = false
      this.#deliver()
    })
  }

  #deliver(): void {
    const handlers = this.#handlers
    if (handlers === undefined) return
    while (!this.#paused && this.#inbox.length > 0) {
      const chunk = this.#inbox.shift()!
      this.#inboxBytes -= chunk.byteLength
      handlers.data(chunk)
    }
    const other = this.#other!
    if (other.#isFull && this.#inboxBytes < WIRE_WINDOW_BYTES) {
      other.#isFull = false
      other.drained()
    }
    if (this.#finished === undefined || this.#inbox.length > 0 || this.#isClosed) return
    this.#isClosed = true
    void this.close()
    handlers.closed(this.#finished)
  }
}

/** Floods to all connected peers, which suffices at the scale of one process. */
class MemoryGossip implements Gossip {
  readonly #transport: MemoryTransport
  readonly fleet: string
  readonly #seen = new Set<string>()
  readonly #outbox = new Map<string, { topic: GossipTopic; bytes: Uint8Array }>()
  #events: GossipEvents | undefined

  constructor(transport: MemoryTransport, fleet: string) {
    this.#transport = transport
    this.fleet = fleet
  }

  start(events: GossipEvents): void {
    this.#events = events
    this.#transport.gossip = this
  }

  publish(topic: GossipTopic, bytes: Uint8Array): void {
    const id = idOf(topic, bytes)
    if (this.#seen.has(id)) return
    this.#seen.add(id)
    this.#outbox.set(id, { topic, bytes })
    if (this.#outbox.size > MAX_OUTBOX) this.#outbox.delete(this.#outbox.keys().next().value!)
    this.flush()
  }

  partners(): string[] {
    return this.#others().map((other) => other.#transport.peer)
  }

  close(): void {
    this.#events = undefined
    this.#transport.gossip = undefined
  }

  flush(): void {
    if (this.#others().length === 0) return
    for (const { topic, bytes } of this.#outbox.values()) this.#flood(topic, bytes)
    this.#outbox.clear()
  }

  #others(): MemoryGossip[] {
    return this.#transport.neighbours().flatMap(({ gossip }) => (gossip?.fleet === this.fleet ? [gossip] : []))
  }

  #flood(topic: GossipTopic, bytes: Uint8Array, except?: string): void {
    const from = this.#transport.peer
    for (const other of this.#others()) {
      if (other.#transport.peer !== except) setImmediate(() => other.#receive(from, topic, bytes))
    }
  }

  #receive(from: string, topic: GossipTopic, bytes: Uint8Array): void {
    const id = idOf(topic, bytes)
    if (this.#events === undefined || !this.#transport.connected(from) || this.#seen.has(id)) return
    this.#seen.add(id)
    const verdict = this.#events.validate(topic, bytes, from)
    if (verdict === 'reject') this.#events.rejected(from, topic)
    if (verdict !== 'accept') return
    this.#events.deliver(from, topic, bytes)
    this.#flood(topic, bytes, from)
  }
}

const idOf = (topic: GossipTopic, bytes: Uint8Array): string =>
  createHash('sha256').update(topic).update(bytes).digest('hex')
