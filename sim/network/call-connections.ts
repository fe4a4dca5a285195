/**
 * The connections that carry one caller's calls. They have the delays, losses and partitions of the overlay's connections, but are
 * separate from them, because an external client is no node of the overlay.
 */

import { CONNECT_MS, WIRE_IDLE_MS } from '../../src/overlay/routing/call-waits.ts'
import type { Generator } from '../../src/prng.ts'
import type { Kernel } from '../kernel/event-queue.ts'
import type { Links } from './message-delay.ts'
import type { Network } from './network.ts'

/** A dial negotiates TCP, the choice of the encryption, Noise and the multiplexer. One more round trip opens the stream. */
const DIAL_ROUND_TRIPS = 4

export type Trip = 'request' | 'response'

export interface CallNetwork {
  readonly kernel: Kernel
  readonly network: Network
  readonly links: Links
  readonly random: Generator
  processOf(node: number): number
  reaches(caller: number, callee: number): boolean
  /** Returns when a callee that is down or cut off was last reachable. */
  lostAtMs(callee: number): number
}

export interface CallConnection {
  readonly callee: number
  /** The callee's process at the time of the dial. */
  readonly process: number
  readonly delayMs: number
  /** The end of the handshake. */
  readonly readyAtMs: number
  usedAtMs: number
  inFlight: number
  /** When the caller learns that the connection has broken. Until then, it sends calls whose outcome it will not know. */
  noticedAtMs: number | undefined
}

/** Breaks are found only when a connection is looked at, so that a connection without calls costs no events. */
export class CallConnections {
  readonly #world: CallNetwork
  readonly #node: number
  readonly #open = new Map<number, CallConnection>()

  /** @param node the caller's machine, or the machine next to which an external client runs */
  constructor(world: CallNetwork, node: number) {
    this.#world = world
    this.#node = node
  }

  /** Returns the connection that the caller believes to be open. */
  find(callee: number): CallConnection | undefined {
    const connection = this.#open.get(callee)
    if (connection === undefined || this.#isIntact(connection)) return connection
    if (this.#world.kernel.now < connection.noticedAtMs!) return connection
    this.#open.delete(callee)
    return undefined
  }

  /** Dials if necessary. Returns undefined if the dial fails. @param roundTrips the length of the handshake */
  connect(callee: number, roundTrips = DIAL_ROUND_TRIPS + 1): CallConnection | undefined {
    const { kernel, links, random } = this.#world
    const known = this.find(callee)
    if (known !== undefined) {
      known.usedAtMs = kernel.now
      return known
    }
    if (!this.#world.reaches(this.#node, callee)) return undefined
    const delayMs = links.delayMs(this.#node, callee) * (0.5 + random.fraction())
    const connection: CallConnection = {
      callee,
      process: this.#world.processOf(callee),
      delayMs,
      readyAtMs: kernel.now + 2 * delayMs * roundTrips,
      usedAtMs: kernel.now,
      inFlight: 0,
      noticedAtMs: undefined
    }
    this.#open.set(callee, connection)
    return connection
  }

  /** As in the overlay, a machine that is down refuses a dial, and a dial across a partition times out. */
  failedDialMs(callee: number): number {
    const { network, links } = this.#world
    return network.reaches(callee, callee) ? CONNECT_MS : 2 * links.delayMs(this.#node, callee)
  }

  /** Returns the time that a request or a response takes, including the rest of the handshake and the wait behind downloads. */
  drawTripMs({ callee, delayMs, readyAtMs }: CallConnection, trip: Trip): number {
    const { kernel, network, links, random } = this.#world
    const queueMs = trip === 'request' ? links.queueMs(this.#node, callee) : links.queueMs(callee, this.#node)
    const jitterMs = random.fraction() * network.options.jitterMs
    return Math.max(0, readyAtMs - kernel.now) + delayMs + queueMs + jitterMs + network.slownessMs(callee) / 2
  }

  /** Decides whether a message arrives. If it does not, the connection has its `noticedAtMs`. */
  delivers(connection: CallConnection): boolean {
    const { kernel, network, random } = this.#world
    if (this.#isIntact(connection) && random.chance(network.options.loss)) this.#break(connection, kernel.now)
    return connection.noticedAtMs === undefined
  }

  closeIdle(): void {
    const { now } = this.#world.kernel
    for (const { callee, usedAtMs } of this.#open.values()) if (now - usedAtMs > WIRE_IDLE_MS) this.#open.delete(callee)
  }

  #isIntact(connection: CallConnection): boolean {
    const { callee, process, noticedAtMs } = connection
    if (noticedAtMs !== undefined) return false
    if (this.#world.processOf(callee) === process && this.#world.reaches(this.#node, callee)) return true
    this.#break(connection, this.#world.lostAtMs(callee))
    return false
  }

  #break(connection: CallConnection, atMs: number): void {
    connection.noticedAtMs = atMs + this.#world.network.drawDetectionMs(this.#world.random)
  }
}
