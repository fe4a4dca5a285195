/**
 * Computes how long messages take. The delay is the latency between two places, plus the time that the message needs
 * to cross the slowest of the sender's link, the links between regions, and the receiver's link. This module also counts the bytes that each
 * peer sends.
 */

import type { Message } from '../../src/overlay/protocol/messages.ts'
import { listedPeer } from '../inventory.ts'
import type { Kernel } from '../kernel/event-queue.ts'
import type { Scenario } from '../scenario.ts'
import type { CpuContention } from './cpu-contention.ts'
import { type Path, ROUTER_QUEUE_MS } from './flow.ts'
import { LineTraffic } from './line-traffic.ts'
import { type BundleSizes, messageBytes } from './message-size.ts'
import { Relays } from './relays.ts'
import { SiteTraffic } from './site-traffic.ts'
import { type Sites, sitesOf, WITHIN_SITE_MS } from './sites.ts'
import { labelsOf, matches, placeOf } from './topology.ts'

/** A message shorter than this waits no longer than a router's queue, because a long message is really many packets. */
const SHORT_BYTES = 16 * 1024

/** One direction of a set of links with limited bandwidth. Each link transmits bytes in the order in which they were sent. */
class Lines {
  readonly #freeAt: Float64Array
  readonly bytesPerMs: Float64Array
  constructor(count: number, bytesPerMs: (index: number) => number) {
    this.#freeAt = new Float64Array(count)
    this.bytesPerMs = Float64Array.from({ length: count }, (_, index) => bytesPerMs(index))
  }
  /** Returns how long a packet that reaches a link now waits in its router's queue. */
  queueMs(line: number, now: number): number {
    return Math.min(ROUTER_QUEUE_MS, Math.max(0, this.#freeAt[line]! - now))
  }
  /** Queues a message that reaches a link at time `from`, and returns the time at which its last byte has crossed the link. */
  pass(line: number, bytes: number, from: number, mostWaitMs: number): number {
    const takesMs = bytes / this.bytesPerMs[line]!
    if (takesMs === 0) return from
    const begun = Math.max(from, this.#freeAt[line]!)
    this.#freeAt[line] = begun + takesMs
    return Math.min(begun, from + mostWaitMs) + takesMs
  }
}

/**
 * The bandwidth limits and latencies of the whole simulated network. It remembers how busy each link is, so earlier messages
 * delay later ones.
 */
export class Links {
  /** The bytes that each peer has sent since the start of the run. */
  readonly sentBytes: Float64Array
  /** The bytes that each peer has received. They are counted only if a caller provides this array. */
  receivedBytes: Float64Array | undefined
  bytes = 0
  readonly traffic: LineTraffic
  readonly #kernel: Kernel
  readonly #scenario: Scenario
  readonly #bundles: Pick<BundleSizes, 'pieceBytes'>
  /** The shared CPUs, or undefined if sending takes no CPU time. */
  readonly processors: CpuContention | undefined
  readonly #places: Uint16Array | undefined
  readonly #sites: Sites | undefined
  readonly #relays: Relays | undefined
  readonly siteTraffic: SiteTraffic | undefined
  /** The uplinks and downlinks of peers or sites, and the outgoing and incoming links of regions. Each is undefined if it is unlimited. */
  readonly #up: Lines | undefined
  readonly #down: Lines | undefined
  readonly #out: Lines | undefined
  readonly #in: Lines | undefined

  constructor(
    kernel: Kernel,
    scenario: Scenario,
    bundles: Pick<BundleSizes, 'pieceBytes'>,
    processors?: CpuContention
  ) {
    const { peers, places, bandwidth } = scenario
    this.#kernel = kernel
    this.processors = processors
    this.#scenario = scenario
    this.#bundles = bundles
    this.sentBytes = new Float64Array(peers)
    this.traffic = new LineTraffic(scenario)
    if (scenario.network.nat !== undefined) this.#relays = new Relays(scenario, scenario.network.nat)
    const sites = sitesOf(scenario)
    if (sites !== undefined) this.siteTraffic = new SiteTraffic(sites)
    if (sites?.shareLine) this.#sites = sites
    if (places !== null) {
      this.#places = Uint16Array.from({ length: peers }, (_, node) => placeOf(scenario, node))
      if (Number.isFinite(places.linkBytesPerMs)) {
        this.#out = new Lines(places.names.length, () => places.linkBytesPerMs)
        this.#in = new Lines(places.names.length, () => places.linkBytesPerMs)
      }
    }
    const hasListed = scenario.inventory?.rows.some((one) => one.upBytesPerMs !== null || one.downBytesPerMs !== null)
    if (bandwidth.length === 0 && hasListed !== true) return
    const bound = (node: number, way: 'upBytesPerMs' | 'downBytesPerMs') =>
      listedPeer(scenario, node)?.[way] ??
      bandwidth.find((one) => matches(labelsOf(scenario, node), one.where))?.[way] ??
      Number.POSITIVE_INFINITY
    // A site's link has the bandwidth of the site's first peer.
    const first = this.#sites?.first
    const count = first?.length ?? peers
    this.#up = new Lines(count, (line) => bound(first?.[line] ?? line, 'upBytesPerMs'))
    this.#down = new Lines(count, (line) => bound(first?.[line] ?? line, 'downBytesPerMs'))
  }

  /** Whether the scenario describes neither bandwidths, regions nor packet loss. A piece is then as fast as any message. */
  get areIdeal(): boolean {
    const { places, network } = this.#scenario
    if (network.packetLoss) return false
    return this.#up === undefined && places === null
  }

  /** Returns the link of a peer, which it may share with its site, or undefined if the scenario gives no bandwidths. */
  linkOf(node: number): { index: number; upBytesPerMs: number; downBytesPerMs: number } | undefined {
    if (this.#up === undefined || this.#down === undefined) return undefined
    const index = this.#sites?.of[node] ?? node
    return { index, upBytesPerMs: this.#up.bytesPerMs[index]!, downBytesPerMs: this.#down.bytesPerMs[index]! }
  }

  #areTogether(one: number, other: number): boolean {
    return this.#sites !== undefined && this.#sites.of[one] === this.#sites.of[other]
  }

  #relayBetween(one: number, other: number): number {
    if (this.#relays === undefined || this.#areTogether(one, other)) return -1
    return this.#relays.between(one, other)
  }

  /** Returns the mean latency from one node to another, in milliseconds. */
  delayMs(from: number, to: number): number {
    if (this.#areTogether(from, to)) return WITHIN_SITE_MS
    const relay = this.#relayBetween(from, to)
    if (relay >= 0) return this.delayMs(from, relay) + this.delayMs(relay, to)
    const { places, network } = this.#scenario
    if (places === null || this.#places === undefined) return network.delayMs
    return places.delaysMs[this.#places[from]!]![this.#places[to]!]!
  }

  /** Returns what TCP sees of a route. A relayed route consists of two TCP connections, and the longer one limits it. */
  describeRoute(from: number, to: number): Pick<Path, 'roundTripMs' | 'packetLoss'> {
    const relay = this.#relayBetween(from, to)
    if (relay >= 0)
      return this.delayMs(from, relay) > this.delayMs(relay, to)
        ? this.describeRoute(from, relay)
        : this.describeRoute(relay, to)
    const { jitterMs, packetLoss = 0 } = this.#scenario.network
    const isLocal = this.#places === undefined ? this.#areTogether(from, to) : this.#places[from] === this.#places[to]
    return { roundTripMs: 2 * this.delayMs(from, to) + jitterMs, packetLoss: isLocal ? 0 : packetLoss }
  }

  /** Returns how long a packet would now wait behind other traffic on the links of both peers. It reserves no bandwidth. */
  queueMs(from: number, to: number): number {
    if (from === to || this.#areTogether(from, to)) return 0
    const relay = this.#relayBetween(from, to)
    if (relay >= 0) return this.queueMs(from, relay) + this.queueMs(relay, to)
    const waitAt = (lines: Lines | undefined, node: number): number =>
      lines?.queueMs(this.#sites?.of[node] ?? node, this.#kernel.now) ?? 0
    return waitAt(this.#up, from) + waitAt(this.#down, to)
  }

  sizeOf(message: Message): number {
    return messageBytes(message, this.#bundles)
  }

  /** Sends a message, and returns its transmission time in milliseconds, not including latency. */
  carry(from: number, to: number, message: Message): number {
    return this.carryBytes(from, to, this.sizeOf(message))
  }

  carryBytes(from: number, to: number, bytes: number): number {
    const sentMs = this.processors?.send(from, bytes) ?? 0
    return this.cross(from, to, bytes, sentMs, bytes < SHORT_BYTES ? ROUTER_QUEUE_MS : Number.POSITIVE_INFINITY)
  }

  /**
   * Returns the time until bytes have crossed all links. They use the links at the same time, because a router forwards each
   * packet without waiting for the next.
   */
  cross(from: number, to: number, bytes: number, afterMs = 0, mostWaitMs = Number.POSITIVE_INFINITY): number {
    const relay = this.#relayBetween(from, to)
    if (relay >= 0)
      return Math.max(
        this.cross(from, relay, bytes, afterMs, mostWaitMs),
        this.cross(relay, to, bytes, afterMs, mostWaitMs)
      )
    this.bytes += bytes
    this.sentBytes[from]! += bytes
    if (this.receivedBytes !== undefined) this.receivedBytes[to]! += bytes
    if (this.#areTogether(from, to)) return afterMs
    const { now } = this.#kernel
    const begun = now + afterMs
    const left = this.#up?.pass(this.#sites?.of[from] ?? from, bytes, begun, mostWaitMs) ?? begun
    let at = left
    const here = this.#places?.[from] ?? 0
    const there = this.#places?.[to] ?? 0
    if (this.#out !== undefined && here !== there) {
      at = Math.max(at, this.#out.pass(here, bytes, begun, mostWaitMs))
      at = Math.max(at, this.#in!.pass(there, bytes, begun, mostWaitMs))
    }
    if (this.#down !== undefined)
      at = Math.max(at, this.#down.pass(this.#sites?.of[to] ?? to, bytes, begun, mostWaitMs))
    this.traffic.add(from, to, bytes, left, at)
    this.siteTraffic?.add(from, to, bytes, left, at)
    return at - now
  }
}
