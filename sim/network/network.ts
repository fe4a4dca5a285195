/**
 * The simulated network (SPEC M5). Broadcasts are in gossipsub.ts.
 *
 * As in libp2p, an open connection delivers all messages in order. A lost message, a crash or a partition breaks the connection,
 * and each side notices that after its own delay. `raw` is a harsher mode in which individual messages are lost, duplicated and
 * reordered.
 */

import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { Generator } from '../../src/prng.ts'
import type { NetworkOptions } from '../environment.ts'
import { EventKind, type Kernel } from '../kernel/event-queue.ts'
import { CONNECTED, Connections, GONE, NEVER, NeighbourTable } from './connections.ts'
import { Flow } from './flow.ts'
import { type GossipKind, type GossipTransport, SimulatedGossipsub } from './gossipsub.ts'
import type { Links } from './message-delay.ts'

/** What the network needs to know about the machines. `processOf` identifies a machine's current process, and changes with each restart. */
export interface Machines {
  processOf(node: number): number
  isUp(node: number): boolean
}

/** What the target of a dial has to be told: that an older connection is gone, and that a new connection is open. */
type DialResult = { gone: boolean; connected: boolean }

/**
 * Opens and breaks the connections between all simulated peers, and carries messages over them. Each end is told at most once
 * that a connection has opened, and at most once that it has closed.
 */
export class Network implements GossipTransport {
  readonly options: NetworkOptions
  readonly gossip: SimulatedGossipsub
  /** The side of the partition that each node is on, or undefined if the network is not partitioned. */
  #cells: Int32Array | undefined
  readonly #neighbours: NeighbourTable
  readonly #connections: Connections
  readonly #kernel: Kernel
  readonly #random: Generator
  readonly #machines: Machines
  readonly #links: Links
  readonly #slownessMs: Float64Array
  /** The flows of pieces, by the end of the connection that receives them. It is undefined if pieces are sent whole. */
  readonly #flows: Map<number, Flow> | undefined
  sent = 0
  /** The number of messages sent, by kind. Gossipsub's messages count as `gossip` (copies) and `gossip-control`. */
  readonly sentByKind: Record<string, number> = {}

  constructor(kernel: Kernel, links: Links, options: NetworkOptions, random: Generator, machines: Machines) {
    const count = links.sentBytes.length
    this.#kernel = kernel
    this.#links = links
    // The options are copied, because faults modify them and the same scenario may be run again.
    this.options = { ...options }
    this.#random = random
    this.#machines = machines
    this.#connections = new Connections(count)
    this.#neighbours = new NeighbourTable(count)
    this.#slownessMs = new Float64Array(count)
    if (!links.areIdeal && !options.raw) this.#flows = new Map()
    this.gossip = new SimulatedGossipsub(kernel, this, random.fork(), count, options.gossip, options.passMs)
  }

  /** Adds a delay to everything that is sent to a node. */
  slow(node: number, delayMs: number): void {
    this.#slownessMs[node] = delayMs
  }

  slownessMs(node: number): number {
    return this.#slownessMs[node]!
  }

  neighbours(node: number): number[] {
    return this.#neighbours.nodesOf(node)
  }

  /**
   * Sends a message over the connection between two nodes. If the connection is not open, the message is silently lost.
   * @returns The time until the message has been transmitted, in milliseconds. For a piece, that may depend on later traffic.
   * The result is then undefined, and `onSent` is called at that time.
   */
  send(from: number, to: number, message: Message, extraMs = 0, onSent?: () => void): number | undefined {
    this.#count(message.kind)
    const id = this.#neighbours.get(from, to)
    if (id === undefined || !this.#connections.isOpen(id)) return 0
    if (this.#random.chance(this.options.loss)) {
      if (!this.options.raw) this.#break(id)
      return 0
    }
    if (this.#flows !== undefined && onSent !== undefined) {
      this.#sendInFlow(id, from, to, message, extraMs, onSent)
      return undefined
    }
    const heldMs = extraMs + this.#links.carry(from, to, message)
    const flow = this.#flows?.get(this.#connections.end(id, to))
    if (flow?.isBusy) {
      flow.sendMessage(message, this.#kernel.now + heldMs)
      return heldMs
    }
    // Real peers send a piece in parts, interleaved with other messages, so a piece joins the ordered stream only when its last
    // part has been sent.
    if (message.kind === 'piece' && heldMs > 0) this.#kernel.after(heldMs, EventKind.pieceLeft, to, id, message)
    else this.#deliver(id, to, message, heldMs)
    if (this.options.raw && this.#random.chance(this.options.duplication)) this.#deliver(id, to, message, heldMs)
    return heldMs
  }

  #sendInFlow(id: number, from: number, to: number, message: Message, readMs: number, onSent: () => void): void {
    const bytes = this.#links.sizeOf(message)
    const readyMs = readMs + (this.#links.processors?.send(from, bytes) ?? 0)
    this.#kernel.after(readyMs, EventKind.flow, from, 0, () => {
      const flow = this.#flows!.get(this.#connections.end(id, to)) ?? this.#addFlow(id, from, to)
      flow.sendPiece(message, bytes, onSent)
    })
  }

  #addFlow(id: number, from: number, to: number): Flow {
    const end = this.#connections.end(id, to)
    const flow = new Flow(this.#kernel, this.#random, {
      ...this.#links.describeRoute(from, to),
      isOpen: () => this.#connections.isOpen(id),
      cross: (bytes) => this.#links.cross(from, to, bytes),
      deliver: (message, at) => this.#kernel.at(at, EventKind.pieceLeft, to, id, message),
      discard: () => this.#flows!.delete(end)
    })
    this.#flows!.set(end, flow)
    return flow
  }

  onPieceLeft(to: number, id: number, message: Message): void {
    this.#deliver(id, to, message, 0)
  }

  #count(kind: string, messages = 1): void {
    this.sent += messages
    this.sentByKind[kind] = (this.sentByKind[kind] ?? 0) + messages
  }

  #deliver(id: number, to: number, message: Message, extraMs: number): void {
    const { options } = this
    const late = options.raw ? options.jitterMs * 20 : options.jitterMs
    const delayMs = this.#connections.latencyMs(id) + this.#random.fraction() * late + this.#slownessMs[to]!
    const at = this.#kernel.now + extraMs + delayMs
    this.#kernel.at(options.raw ? at : this.#inOrder(id, to, at), EventKind.arrive, to, id, message)
  }

  #inOrder(id: number, to: number, at: number): number {
    return this.#connections.inOrder(this.#connections.end(id, to), at)
  }

  /** Returns the sender of an arriving message, or −1 if the connection broke while the message was in flight. */
  senderOf(node: number, id: number): number {
    const end = this.#connections.end(id, node)
    const alive = !this.#connections.isCut(end) && this.#connections.told(end) === CONNECTED
    return alive ? this.#connections.otherAt(end) : -1
  }

  /** Connects two nodes immediately, for a fleet that starts already formed. */
  join(a: number, b: number): void {
    const latencyMs = this.#links.delayMs(a, b) * (0.5 + this.#random.fraction())
    const id = this.#connections.add(a, b, latencyMs)
    for (const end of [2 * id, 2 * id + 1]) this.#connections.tell(end, CONNECTED)
    this.#neighbours.set(a, b, id)
    this.#neighbours.set(b, a, id)
    this.gossip.mesh.onConnection(a, b, this.#kernel.now)
  }

  dial(from: number, to: number, reachable: boolean): void {
    const existing = this.#neighbours.get(from, to)
    if (existing !== undefined && this.#isConnected(existing, from)) return
    if (!reachable) return this.#failDial(from, to, this.options.delayMs, 'no such address')
    const latencyMs = this.#links.delayMs(from, to) * (0.5 + this.#random.fraction()) + this.#slownessMs[to]!
    this.#kernel.after(latencyMs, EventKind.dial, to, from, this.#machines.processOf(from))
  }

  /** Tells the dialler's current process, after a delay, that its connection attempt failed. */
  #failDial(from: number, to: number, delayMs: number, reason: string): void {
    this.#kernel.after(delayMs, EventKind.connectFailed, from, to, { process: this.#machines.processOf(from), reason })
  }

  /** Whether the connection is open, and this end knows it. */
  #isConnected(id: number, node: number): boolean {
    return this.#connections.isOpen(id) && this.#connections.told(this.#connections.end(id, node)) === CONNECTED
  }

  /** Handles a dial that reaches its target. */
  onDial(to: number, from: number, process: number): DialResult {
    const nothing = { gone: false, connected: false }
    if (!this.#machines.isUp(from) || this.#machines.processOf(from) !== process) return nothing
    const backMs = this.#links.delayMs(to, from) * (0.5 + this.#random.fraction())
    if (this.#isSeparated(from, to)) {
      this.#failDial(from, to, this.options.dialTimeoutMs, 'timed out')
      return nothing
    }
    if (!this.#machines.isUp(to)) {
      this.#failDial(from, to, backMs, 'refused')
      return nothing
    }
    const existing = this.#neighbours.get(to, from)
    // If both nodes dialled at the same time, they share one connection, and each side is told about it once.
    if (existing !== undefined && this.#connections.isOpen(existing)) {
      this.#kernel.after(backMs, EventKind.connected, from, existing)
      return { gone: false, connected: this.#tell(existing, to) }
    }
    return this.#open(to, from, backMs, existing)
  }

  #open(to: number, from: number, latencyMs: number, existing: number | undefined): DialResult {
    const at = this.#kernel.now + latencyMs + this.#slownessMs[from]!
    // If the dialler has not noticed that its previous connection broke, it is told about the break before it is told about the
    // new connection.
    const stale = this.#neighbours.get(from, to)
    if (stale !== undefined) this.#kernel.after(0, EventKind.disconnected, from, stale)
    const gone = existing !== undefined && this.onDisconnected(to, existing) >= 0
    const id = this.#connections.add(from, to, latencyMs)
    this.#connections.inOrder(2 * id, at)
    this.#neighbours.set(from, to, id)
    this.#neighbours.set(to, from, id)
    this.#kernel.at(at, EventKind.connected, from, id)
    return { gone, connected: this.#tell(id, to) }
  }

  /** Tells one end that the connection is open. Returns false if that end has been told before. */
  #tell(id: number, node: number): boolean {
    const end = this.#connections.end(id, node)
    if (this.#connections.told(end) !== NEVER) return false
    this.#connections.tell(end, CONNECTED)
    this.#ready(end)
    return true
  }

  /** Starts gossip on a connection once both ends know about it. */
  #ready(end: number): void {
    const connections = this.#connections
    if (connections.told(end ^ 1) === CONNECTED) this.gossip.opened(connections.nodeAt(end), connections.otherAt(end))
  }

  /**
   * Tells the dialling side about its connection. Returns the other node, or −1 if the dialler already knew or the connection
   * has broken.
   */
  onConnected(node: number, id: number): number {
    const end = this.#connections.end(id, node)
    if (this.#connections.told(end) !== NEVER) return -1
    const other = this.#connections.otherAt(end)
    if (this.#connections.isOpen(id)) {
      this.#tell(id, node)
      return other
    }
    this.#connections.tell(end, GONE)
    if (this.#neighbours.get(node, other) === id) this.#neighbours.delete(node, other)
    this.#failDial(node, other, 0, 'broke at once')
    return -1
  }

  /**
   * Tells one side that its connection is gone. Returns the other node, or −1 if this side already knew or never learned of the
   * connection.
   */
  onDisconnected(node: number, id: number): number {
    const end = this.#connections.end(id, node)
    const other = this.#connections.otherAt(end)
    if (this.#connections.told(end) !== CONNECTED) return -1
    this.#connections.tell(end, GONE)
    if (this.#neighbours.get(node, other) === id) this.#neighbours.delete(node, other)
    this.gossip.closed(node, other)
    return other
  }

  /** Closes a connection. Messages that were sent before still arrive, unless they are waiting behind a piece. */
  close(node: number, other: number): void {
    const id = this.#neighbours.get(node, other)
    if (id === undefined) return
    this.#kernel.after(0, EventKind.disconnected, node, id)
    if (!this.#connections.isOpen(id)) return
    this.#connections.shut(id)
    const at = this.#kernel.now + this.#connections.latencyMs(id)
    this.#kernel.at(this.#inOrder(id, other, at), EventKind.disconnected, other, id)
  }

  #break(id: number): void {
    this.#connections.shut(id)
    for (const end of [2 * id, 2 * id + 1]) {
      this.#connections.cut(end)
      this.#kernel.after(this.drawDetectionMs(), EventKind.disconnected, this.#connections.nodeAt(end), id)
    }
  }

  /** Returns how long one end takes to notice that its connection has broken. */
  drawDetectionMs(random = this.#random): number {
    const { detectionMs, detectionMaxMs } = this.options
    return detectionMs + random.fraction() * (detectionMaxMs - detectionMs)
  }

  /** Handles the exit of a node's process. Messages that it has sent still arrive, but messages in flight to it are lost. */
  crash(node: number): void {
    for (const id of this.#neighbours.connectionsOf(node)) {
      const end = this.#connections.end(id, node)
      const other = this.#connections.otherAt(end)
      this.#connections.cut(end)
      this.#connections.tell(end, GONE)
      if (this.#connections.isOpen(id)) this.#kernel.after(this.drawDetectionMs(), EventKind.disconnected, other, id)
      this.#connections.shut(id)
    }
    this.#neighbours.clear(node)
    this.gossip.crashed(node)
  }

  /** Breaks a random share of a node's connections. */
  flap(node: number, share: number): void {
    for (const id of this.#neighbours.connectionsOf(node)) {
      if (this.#connections.isOpen(id) && this.#random.chance(share)) this.#break(id)
    }
  }

  /** Partitions the network so that nodes in different cells cannot reach each other. Passing undefined heals the partition. */
  partition(cells: Int32Array | undefined): void {
    this.#cells = cells
    if (cells === undefined) return
    for (let node = 0; node < this.#neighbours.nodes; node++) {
      for (const id of this.#neighbours.connectionsOf(node)) {
        const a = this.#connections.nodeAt(2 * id)
        const b = this.#connections.nodeAt(2 * id + 1)
        if (this.#connections.isOpen(id) && this.#isSeparated(a, b)) this.#break(id)
      }
    }
  }

  #isSeparated(a: number, b: number): boolean {
    return this.#cells !== undefined && this.#cells[a] !== this.#cells[b]
  }

  // ---- for gossipsub

  partnersOf(node: number): number[] {
    const connections = this.#connections
    const partners: number[] = []
    for (const id of this.#neighbours.connectionsOf(node)) {
      const end = connections.end(id, node)
      if (connections.told(end) === CONNECTED && connections.told(end ^ 1) !== NEVER)
        partners.push(connections.otherAt(end))
    }
    return partners
  }

  isDialler(node: number, other: number): boolean {
    const id = this.#neighbours.get(node, other)
    return id !== undefined && this.#connections.nodeAt(2 * id) === node
  }

  carry(from: number, to: number, kind: GossipKind, bytes: number): number | undefined {
    this.#count(kind)
    const id = this.#neighbours.get(from, to)
    if (id === undefined || !this.#connections.isOpen(id) || this.#random.chance(this.options.loss)) return undefined
    const heldMs = this.#links.carryBytes(from, to, bytes)
    const wayMs = this.#connections.latencyMs(id) + this.#random.fraction() * this.options.jitterMs
    return heldMs + wayMs + this.#slownessMs[to]!
  }

  countDuplicate(to: number): void {
    this.#links.processors?.receiveDuplicate(to)
  }

  countControl(from: number, to: number, messages: number, bytes: number): void {
    this.#count('gossip-control', messages)
    this.#links.carryBytes(from, to, bytes)
  }

  latencyMs(from: number, to: number): number {
    const id = this.#neighbours.get(from, to)
    return id === undefined ? Number.POSITIVE_INFINITY : this.#connections.latencyMs(id)
  }

  reaches(from: number, to: number): boolean {
    return !this.#isSeparated(from, to) && this.#machines.isUp(to)
  }
}
