/**
 * Simulates how libp2p's gossipsub spreads broadcasts. The publisher sends a message to its neighbours. A peer
 * that receives a new message forwards it to its mesh (gossipsub-mesh.ts). At its next heartbeats it also announces the message
 * (IHAVE) to neighbours outside the mesh, which request it (IWANT) if they lack it. To save time, a heartbeat is only scheduled
 * if it will change something.
 */
import type { Topic } from '../../src/overlay/protocol/events.ts'
import type { Generator } from '../../src/prng.ts'
import type { GossipParameters } from '../environment.ts'
import { EventKind, type Kernel } from '../kernel/event-queue.ts'
import { GossipsubMesh } from './gossipsub-mesh.ts'

/** What gossipsub needs from the simulated network. */
export interface GossipTransport {
  /** Returns the nodes that are connected to this node. A connection counts only if both ends know about it. */
  partnersOf(node: number): number[]
  /** Whether the first node dialled its connection with the second. */
  isDialler(node: number, other: number): boolean
  /** Sends a message. Returns the time until it arrives in milliseconds, or undefined if it is lost. */
  carry(from: number, to: number, kind: GossipKind, bytes: number): number | undefined
  /** Counts a copy of a message that the receiver already has. A duplicate costs the receiver CPU time and has no other effect. */
  countDuplicate(to: number): void
  /** Counts control messages whose arrival changes nothing. */
  countControl(from: number, to: number, messages: number, bytes: number): void
  /** Returns the latency of the connection between two nodes, in milliseconds. */
  latencyMs(from: number, to: number): number
  /** Whether a message would arrive, which requires that the receiver is up and that no partition separates the two nodes. */
  reaches(from: number, to: number): boolean
}
/** The names under which messages are counted: copies of broadcasts, and control messages. */
export type GossipKind = 'gossip' | 'gossip-control'

/** The size of an IHAVE, IWANT, IDONTWANT, GRAFT or PRUNE for one message. */
const CONTROL_BYTES = 60
/** The overhead of each copy for its topic, framing and encryption. */
const COPY_BYTES = 100
/**
 * The resolution of the recorded arrival times, in milliseconds. It is finer than the network latency, but coarse enough for
 * the times to fit into 16 bits.
 */
const STEP_MS = 2
const LAST_STEP = 0xffff

/** A broadcast message, identified by its bytes. It tracks which peers have received it, and when. */
export class Publication {
  readonly topic: Topic
  readonly bytes: Uint8Array
  readonly atMs: number
  /** When a peer most recently received the message, in milliseconds. */
  newestMs: number
  /** Each peer's arrival time, as one plus the number of steps since `atMs`. Zero means that the peer has not received the message. */
  readonly #received: Uint16Array
  /** For each peer that lacks the message, the arrival time of the earliest copy in flight, in milliseconds. */
  readonly #due = new Map<number, number>()

  constructor(topic: Topic, bytes: Uint8Array, atMs: number, peers: number) {
    this.topic = topic
    this.bytes = bytes
    this.atMs = atMs
    this.newestMs = atMs
    this.#received = new Uint16Array(peers)
  }

  has(node: number): boolean {
    return this.#received[node] !== 0
  }
  receivedMs(node: number): number {
    return this.atMs + (this.#received[node]! - 1) * STEP_MS
  }
  receive(node: number, now: number): void {
    this.newestMs = now
    this.#received[node] = Math.min(LAST_STEP, 1 + Math.round((now - this.atMs) / STEP_MS))
    this.#due.delete(node)
  }
  forget(node: number): void {
    this.#received[node] = 0
    this.#due.delete(node)
  }
  /** Whether a copy in flight will reach the node by the given time. */
  isDue(node: number, by: number): boolean {
    const first = this.#due.get(node)
    return first !== undefined && first <= by
  }
  /** Records that a copy will arrive at the given time. Returns whether it will be the first to arrive. */
  expect(node: number, at: number): boolean {
    const first = this.#due.get(node)
    if (first !== undefined && first <= at) return false
    this.#due.set(node, at)
    return true
  }
}

/**
 * The gossipsub routers of all simulated peers. Copies and control messages that cannot change anything are counted as traffic,
 * but are not scheduled as events.
 */
export class SimulatedGossipsub {
  /** The number of copies that reached a peer which already had the message. */
  duplicates = 0
  readonly mesh: GossipsubMesh
  readonly #kernel: Kernel
  readonly #transport: GossipTransport
  readonly #random: Generator
  readonly #peers: number
  readonly #passMs: number
  /** The messages published within the last `seenTTL`, keyed by their bytes, oldest first. */
  readonly #known = new Map<Uint8Array, Publication>()
  /** The messages that each node published while it had no connection (N5). */
  readonly #waiting = new Map<number, Publication[]>()
  /** Whether a node's next heartbeat is scheduled as an event. */
  readonly #isScheduled: Uint8Array
  /** For each node, the last heartbeat whose announcements have already been counted as traffic. */
  readonly #countedUntil: Int32Array

  /** @param passMs The time that a peer takes to verify a copy before it forwards it. */
  constructor(
    kernel: Kernel,
    transport: GossipTransport,
    random: Generator,
    peers: number,
    parameters: GossipParameters,
    passMs: number
  ) {
    this.#kernel = kernel
    this.#transport = transport
    this.#random = random
    this.#peers = peers
    this.#passMs = passMs
    this.mesh = new GossipsubMesh(peers, parameters, (node, other) => transport.isDialler(node, other), random)
    this.#isScheduled = new Uint8Array(peers)
    this.#countedUntil = new Int32Array(peers)
  }

  // ---- connections

  /** Called once both ends know about a new connection. */
  opened(node: number, other: number): void {
    this.#countControl(node, other, 2 + this.mesh.onConnection(node, other, this.#kernel.now))
    this.#publishWaiting(node)
    this.#publishWaiting(other)
    this.#scheduleIfNeeded(node)
    this.#scheduleIfNeeded(other)
    if (this.mesh.has(node, other)) return
    for (const publication of this.#known.values()) {
      this.#announceIfLacking(node, other, publication)
      this.#announceIfLacking(other, node, publication)
    }
  }

  #announceIfLacking(node: number, other: number, publication: Publication): void {
    if (publication.has(other)) return
    if (this.#announces(node, publication, this.#nextHeartbeat(node, this.#kernel.now))) this.#scheduleHeartbeat(node)
  }

  /** Called when one end notices that a connection is gone. */
  closed(node: number, other: number): void {
    this.mesh.remove(node, other)
    this.#scheduleIfNeeded(node)
  }

  /** Called when a node's process exits. The node forgets its mesh and all messages. */
  crashed(node: number): void {
    this.mesh.clear(node)
    this.#waiting.delete(node)
    this.#countedUntil[node] = 0
    for (const publication of this.#known.values()) publication.forget(node)
  }

  // ---- broadcast

  publish(node: number, topic: Topic, bytes: Uint8Array): void {
    this.#forgetOld()
    const publication = this.#known.getOrInsertComputed(
      bytes,
      () => new Publication(topic, bytes, this.#kernel.now, this.#peers)
    )
    this.#publish(node, publication)
  }

  /**
   * Handles an event of kind `gossip`. If it returns a message, that message is new to the node; the caller then verifies it,
   * and calls `forward` if it is valid.
   * @param payload a copy of a message, the list of messages that an IHAVE announces, or undefined for a heartbeat
   */
  act(node: number, from: number, payload: unknown): Publication | undefined {
    if (payload instanceof Publication) return this.#onCopy(node, from, payload) ? payload : undefined
    if (Array.isArray(payload)) this.#onAnnouncement(node, from, payload)
    else this.#heartbeat(node)
    return undefined
  }

  forward(node: number, from: number, publication: Publication): void {
    const { mesh } = this
    for (let index = 0; index < mesh.size(node); index++) {
      const other = mesh.linkAt(node, index)
      if (other !== from && !this.#isDeclined(node, other, publication)) this.#copy(node, other, publication)
    }
    this.#announceLater(node, publication)
  }

  #publish(node: number, publication: Publication): void {
    if (publication.has(node)) return
    const partners = this.#transport.partnersOf(node)
    if (partners.length === 0) {
      this.#waiting.set(node, [...(this.#waiting.get(node) ?? []), publication])
      return
    }
    publication.receive(node, this.#kernel.now)
    for (const other of this.#targets(node, partners)) this.#copy(node, other, publication)
    this.#announceLater(node, publication)
  }

  #targets(node: number, partners: readonly number[]): readonly number[] {
    const { D, floodPublish } = this.mesh.parameters
    if (floodPublish) return partners
    const mesh = this.mesh.of(node)
    const others = partners.filter((one) => !mesh.includes(one))
    return [...mesh, ...this.#random.sample(others, Math.max(0, D - mesh.length))]
  }

  #publishWaiting(node: number): void {
    const waiting = this.#waiting.get(node)
    if (waiting === undefined) return
    this.#waiting.delete(node)
    for (const publication of waiting) this.#publish(node, publication)
  }

  /** Sends a copy of a message. If the receiver already has the message or will get it sooner, the copy is only counted. */
  #copy(from: number, to: number, publication: Publication): void {
    const ms = this.#transport.carry(from, to, 'gossip', COPY_BYTES + publication.bytes.byteLength)
    if (ms === undefined) return
    const delayMs = ms + this.#passMs
    if (publication.has(to) || !publication.expect(to, this.#kernel.now + delayMs)) {
      this.duplicates += 1
      this.#transport.countDuplicate(to)
    } else this.#kernel.after(delayMs, EventKind.gossip, to, from, publication)
  }

  /** Delivers a copy, and returns whether the message is new to its receiver. */
  #onCopy(node: number, from: number, publication: Publication): boolean {
    if (!this.#transport.reaches(from, node)) {
      if (publication.has(node)) return false
      publication.forget(node)
      // This copy is lost. The neighbours skipped their announcements while it was in flight, so they have to announce the
      // message now.
      for (const other of this.#transport.partnersOf(node)) if (publication.has(other)) this.#scheduleHeartbeat(other)
      return false
    }
    if (publication.has(node)) {
      this.duplicates += 1
      return false
    }
    publication.receive(node, this.#kernel.now)
    const { mesh } = this
    if (!this.#isLong(publication)) return true
    for (let index = 0; index < mesh.size(node); index++)
      if (mesh.linkAt(node, index) !== from) this.#countControl(node, mesh.linkAt(node, index), 1)
    return true
  }

  /** Whether a neighbour's IDONTWANT for this message has arrived. */
  #isDeclined(node: number, other: number, publication: Publication): boolean {
    if (!this.#isLong(publication) || !publication.has(other)) return false
    return publication.receivedMs(other) + this.#transport.latencyMs(other, node) <= this.#kernel.now
  }

  #isLong({ bytes }: Publication): boolean {
    return bytes.byteLength >= this.mesh.parameters.idontwantMinDataSize
  }

  #countControl(from: number, to: number, messages: number): void {
    if (messages > 0) this.#transport.countControl(from, to, messages, messages * CONTROL_BYTES)
  }

  #forgetOld(): void {
    for (const [bytes, { atMs }] of this.#known) {
      if (atMs + this.mesh.parameters.seenTTL > this.#kernel.now) break
      this.#known.delete(bytes)
    }
  }

  // ---- announcements

  /**
   * Arranges for a node to announce a message at its next heartbeats. The traffic of all those announcements is counted here in
   * advance.
   */
  #announceLater(node: number, publication: Publication): void {
    const { mcacheGossip } = this.mesh.parameters
    const next = this.#nextHeartbeat(node, this.#kernel.now)
    const last = next + mcacheGossip - 1
    const added = Math.min(mcacheGossip, last - this.#countedUntil[node]!)
    this.#countedUntil[node] = last
    const listeners = this.#listeners(node)
    for (const other of listeners) this.#countControl(node, other, added)
    const announcesAt = this.#timeOf(node, next)
    const lacks = (other: number): boolean => !publication.has(other) && !publication.isDue(other, announcesAt)
    if (listeners.some(lacks)) this.#scheduleHeartbeat(node)
  }

  /** Picks the neighbours outside the mesh to which a heartbeat sends its announcements. */
  #listeners(node: number): number[] {
    const { Dlazy, gossipFactor } = this.mesh.parameters
    const others = this.#transport.partnersOf(node).filter((one) => !this.mesh.has(node, one))
    const most = Math.floor(Math.max(Dlazy, gossipFactor * others.length))
    return others.length > most ? this.#random.sample(others, most) : others
  }

  /** Whether a node announces a message at the heartbeat with this number. */
  #announces(node: number, publication: Publication, heartbeat: number): boolean {
    const { mcacheGossip, heartbeatInterval } = this.mesh.parameters
    if (publication.newestMs + (mcacheGossip + 1) * heartbeatInterval < this.#kernel.now) return false
    return publication.has(node) && heartbeat < this.#nextHeartbeat(node, publication.receivedMs(node)) + mcacheGossip
  }

  #heartbeat(node: number): void {
    this.#isScheduled[node] = 0
    const partners = this.#transport.partnersOf(node)
    if (this.mesh.needsHeartbeat(node, partners)) this.#maintainMesh(node, partners)
    const listeners = this.#listeners(node)
    const heartbeat = this.#nextHeartbeat(node, this.#kernel.now) - 1
    const announcements = new Map<number, Publication[]>()
    for (const publication of this.#known.values()) {
      if (!this.#announces(node, publication, heartbeat)) continue
      const lacking = listeners.filter((other) => !publication.has(other))
      for (const other of lacking) announcements.set(other, [...(announcements.get(other) ?? []), publication])
      // The request or its response may be lost, so the message is announced again at the next heartbeat.
      if (lacking.length > 0 && this.#announces(node, publication, heartbeat + 1)) this.#scheduleHeartbeat(node)
    }
    for (const [other, publications] of announcements) {
      const ms = this.#transport.carry(node, other, 'gossip-control', publications.length * CONTROL_BYTES)
      if (ms !== undefined) this.#kernel.after(ms, EventKind.gossip, other, node, publications)
    }
  }

  /** The receiver of an announcement requests the messages that it lacks (IWANT), and the announcer sends them. */
  #onAnnouncement(node: number, from: number, publications: readonly Publication[]): void {
    if (!this.#transport.reaches(from, node)) return
    const lacking = publications.filter((one) => !one.has(node))
    if (lacking.length === 0) return
    const thereMs = this.#transport.carry(node, from, 'gossip-control', lacking.length * CONTROL_BYTES)
    if (thereMs === undefined || !this.#transport.reaches(node, from)) return
    for (const publication of lacking) {
      const backMs = this.#transport.carry(from, node, 'gossip', COPY_BYTES + publication.bytes.byteLength)
      if (backMs === undefined) continue
      this.#kernel.after(thereMs + backMs + this.#passMs, EventKind.gossip, node, from, publication)
    }
  }

  #maintainMesh(node: number, partners: readonly number[]): void {
    const before = this.mesh.of(node)
    const sent = this.mesh.heartbeat(node, partners, this.#kernel.now)
    const changed = partners.find((one) => before.includes(one) !== this.mesh.has(node, one))
    if (changed !== undefined) this.#countControl(node, changed, sent)
  }

  // ---- heartbeats

  /** Returns the number of a node's first heartbeat after the given time. Each node's heartbeats have their own offset. */
  #nextHeartbeat(node: number, now: number): number {
    return Math.floor((now - this.#phase(node)) / this.mesh.parameters.heartbeatInterval) + 1
  }

  /** Returns the time of a node's heartbeat with the given number, in milliseconds. */
  #timeOf(node: number, heartbeat: number): number {
    return this.#phase(node) + heartbeat * this.mesh.parameters.heartbeatInterval
  }

  #phase(node: number): number {
    return (Math.imul(node + 1, 0x9e3779b1) >>> 0) % this.mesh.parameters.heartbeatInterval
  }

  #scheduleIfNeeded(node: number): void {
    if (this.#isScheduled[node] === 1 || this.mesh.isBalanced(node)) return
    if (this.mesh.needsHeartbeat(node, this.#transport.partnersOf(node))) this.#scheduleHeartbeat(node)
  }

  #scheduleHeartbeat(node: number): void {
    if (this.#isScheduled[node] === 1) return
    this.#isScheduled[node] = 1
    this.#kernel.at(this.#timeOf(node, this.#nextHeartbeat(node, this.#kernel.now)), EventKind.gossip, node, -1)
  }
}
