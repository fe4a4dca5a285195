/**
 * Relays connections between members that cannot reach each other directly, using libp2p's circuit relay (SPEC N24). By
 * default, libp2p limits the size and duration of a relayed connection, which would interrupt calls and bundle transfers. We
 * limit the number of connections and their combined bandwidth instead. A reservation lasts as long as the connection on which
 * it was made.
 */

import { circuitRelayServer } from '@libp2p/circuit-relay-v2'
import type { AbortOptions, Connection, PeerId, Startable, Stream } from '@libp2p/interface'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import { FlowControl } from './stream-wire.ts'

type Components = Parameters<ReturnType<typeof circuitRelayServer>>[0]
type Library = ReturnType<ReturnType<typeof circuitRelayServer>>

export interface RelayLimits {
  /** The total bandwidth for all relayed connections, in bytes per second. */
  bytesPerSecond: number
  /** The maximum number of peers that can be reached through this relay. @default 512 */
  maxReservations?: number
  /**
   * The maximum number of relayed connections. At the limit, the peer with the most connections loses its least recently used
   * connection.
   * @default 512
   */
  maxCircuits?: number
}

/** The current state and traffic of a relay. */
export interface Relayed {
  /** The peers that can be reached through this relay. */
  reservations: string[]
  circuits: { from: string; to: string; bytes: number }[]
  /** The total number of bytes relayed since startup. */
  bytes: number
}

/** The internal methods of libp2p's server that have access to the two streams of a relayed connection. */
interface Hops extends Startable {
  handleReserve(hop: { connection: Connection }, options: AbortOptions): Promise<void>
  handleConnect(hop: { stream: { unwrap(): Stream }; connection: Connection }, options: AbortOptions): Promise<void>
  stopHop(stop: { connection: Connection }, options: AbortOptions): Promise<Stream | undefined>
}

/** One end of a relayed connection. */
interface End {
  readonly stream: Stream
  readonly peer: string
}

/** The longest delay that a timer supports. We use it so that reservations do not expire. */
const FOREVER_MS = 2 ** 31 - 1
/** The maximum number of relayed connections from any one peer, and also to any one peer. */
const MAX_CIRCUITS_PER_PEER = 128

/** Wraps libp2p's relay server to serve only admitted peers, enforce `RelayLimits` and count the relayed traffic. */
export class RelayServer implements Startable {
  readonly #admits: (peer: string) => boolean
  readonly #library: Library & Hops
  readonly #reserved = new Set<string>()
  readonly #circuits = new Set<Circuit>()
  readonly #slots: SlotPool
  readonly #rate: ByteRateLimit
  /** The number of bytes relayed by connections that have since closed. */
  #endedBytes = 0

  /** @param admits Returns whether a peer may use this relay. */
  constructor(
    admits: (peer: string) => boolean,
    { bytesPerSecond, maxReservations = 512, maxCircuits = 512 }: RelayLimits,
    components: Components & { events: EventTarget }
  ) {
    this.#admits = admits
    this.#slots = new SlotPool(maxCircuits)
    this.#rate = new ByteRateLimit(bytesPerSecond)
    const create = circuitRelayServer({
      maxInboundHopStreams: MAX_CIRCUITS_PER_PEER,
      maxOutboundHopStreams: MAX_CIRCUITS_PER_PEER,
      maxOutboundStopStreams: MAX_CIRCUITS_PER_PEER,
      reservations: { maxReservations, applyDefaultLimit: false, reservationTtl: FOREVER_MS }
    })
    this.#library = create(this.#confined(components)) as Library & Hops
    this.#watchReservations(components.events)
    this.#watchCircuits()
  }

  async start(): Promise<void> {
    await this.#library.start()
  }

  async stop(): Promise<void> {
    await this.#library.stop()
  }

  relayed(): Relayed {
    const circuits = Array.from(this.#circuits, ({ from, to, bytes }) => ({ from, to, bytes }))
    return {
      reservations: [...this.#reserved],
      circuits,
      bytes: circuits.reduce((sum, { bytes }) => sum + bytes, this.#endedBytes)
    }
  }

  /** Whether the connection to a peer is needed because the peer has a reservation or a relayed connection here. */
  needs(peer: string): boolean {
    if (this.#reserved.has(peer)) return true
    return [...this.#circuits].some(({ from, to }) => from === peer || to === peer)
  }

  /** Restricts the components that libp2p's server can use. */
  #confined(components: Components): Components {
    const { registrar, peerStore, addressManager, peerId, privateKey, connectionManager, logger } = components
    const isAdmitted = (peer: PeerId): boolean => this.#admits(peer.toString())
    return {
      ...{ registrar, peerStore, addressManager, peerId, privateKey, logger },
      connectionGater: {
        denyInboundRelayReservation: (peer) => !isAdmitted(peer),
        denyOutboundRelayedConnection: (from, to) => !isAdmitted(from) || !isAdmitted(to)
      },
      // Hide relayed connections. The server picks the first connection to a peer, and a relayed connection cannot be used for
      // relaying.
      connectionManager: Object.assign(Object.create(connectionManager) as typeof connectionManager, {
        getConnections: (peer?: PeerId) => connectionManager.getConnections(peer).filter(({ direct }) => direct)
      })
    }
  }

  #watchReservations(events: EventTarget): void {
    const reserve = this.#library.handleReserve.bind(this.#library)
    this.#library.handleReserve = async (hop, options) => {
      await reserve(hop, options)
      const { remotePeer } = hop.connection
      const signal = this.#library.reservations.get(remotePeer)?.signal
      if (signal === undefined) return
      this.#reserved.add(remotePeer.toString())
      signal.clear()
      // Prevent libp2p from restarting the expiry timer when the reservation is renewed.
      signal.reset = () => undefined
    }
    events.addEventListener('peer:disconnect', (event) => {
      const { detail } = event as CustomEvent<PeerId>
      this.#library.reservations.delete(detail)
      this.#reserved.delete(detail.toString())
    })
  }

  /**
   * Hooks into libp2p to capture both streams of each relayed connection. libp2p opens the destination stream first, and
   * unwraps the source stream when it pipes the two together.
   */
  #watchCircuits(): void {
    const destinations = new WeakMap<AbortOptions, End>()
    const connect = this.#library.handleConnect.bind(this.#library)
    const stop = this.#library.stopHop.bind(this.#library)
    this.#library.stopHop = async (request, options) => {
      const stream = await stop(request, options)
      if (stream !== undefined) destinations.set(options, { stream, peer: request.connection.remotePeer.toString() })
      return stream
    }
    this.#library.handleConnect = async (hop, options) => {
      const unwrap = hop.stream.unwrap.bind(hop.stream)
      hop.stream.unwrap = () => {
        const stream = unwrap()
        this.#join({ stream, peer: hop.connection.remotePeer.toString() }, destinations.get(options)!)
        return stream
      }
      await connect(hop, options)
    }
  }

  #join(source: End, destination: End): void {
    const circuit = new Circuit(source, destination, this.#rate, () => {
      if (!this.#circuits.delete(circuit)) return
      this.#slots.release(circuit)
      this.#endedBytes += circuit.bytes
    })
    this.#circuits.add(circuit)
    this.#slots.acquire(circuit)
  }
}

/** The number of bytes buffered per direction before reading from the faster end is paused. */
const MAX_QUEUED_BYTES = 256 * 1024
/** The burst allowance after an idle period, expressed as time at the full rate. */
const BURST_MS = 250

/** A rate limit that all relayed connections share. */
export class ByteRateLimit {
  readonly #bytesPerMs: number
  /** The time by which the rate limit will have absorbed all traffic relayed so far, as a `performance.now()` timestamp. */
  #clearAt = 0

  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1000
  }

  /** Accounts for relayed bytes and returns how long the caller must pause, in milliseconds. */
  spend(bytes: number): number {
    const now = performance.now()
    this.#clearAt = Math.max(this.#clearAt, now - BURST_MS) + bytes / this.#bytesPerMs
    return Math.max(0, this.#clearAt - now)
  }
}

/**
 * A relayed connection with backpressure. libp2p pipes the two streams regardless of how fast either end reads. This class
 * reads from each stream no faster than the other stream can send.
 */
class Circuit implements SlotHolder {
  readonly from: string
  readonly to: string
  /** The number of bytes relayed so far in both directions. */
  bytes = 0
  readonly #streams: readonly Stream[]
  #usedAt = performance.now()

  /** @param source The end that opened the connection. */
  constructor(source: End, destination: End, rate: ByteRateLimit, ended: () => void) {
    this.from = source.peer
    this.to = destination.peer
    this.#streams = [source.stream, destination.stream]
    const passed = (bytes: number): void => {
      this.bytes += bytes
      this.#usedAt = performance.now()
    }
    pace(source.stream, destination.stream, rate, passed)
    pace(destination.stream, source.stream, rate, passed)
    for (const stream of this.#streams) stream.addEventListener('close', ended)
  }

  get holder(): string {
    return this.from
  }

  value(): number {
    return this.#usedAt
  }

  evict(): void {
    const reason = 'other peers need the relay, and this connection was used least recently'
    for (const stream of this.#streams) stream.abort(new Error(reason))
  }
}

/**
 * Paces reads from `from` so that they exceed neither the rate limit nor the speed at which `to` can send. `passed` is called
 * with the size of each chunk.
 */
function pace(from: Stream, to: Stream, rate: ByteRateLimit, passed: (bytes: number) => void): void {
  let queuedBytes = 0
  let pause: NodeJS.Timeout | undefined
  const flow = new FlowControl(from)
  const update = (): void => flow.pause(pause !== undefined || queuedBytes > MAX_QUEUED_BYTES)
  const send = to.send.bind(to)
  to.send = (data) => {
    queuedBytes = Math.max(0, queuedBytes - data.byteLength)
    update()
    return send(data)
  }
  from.addEventListener('message', ({ data }) => {
    queuedBytes += data.byteLength
    passed(data.byteLength)
    const pauseMs = rate.spend(data.byteLength)
    if (pauseMs >= 1) {
      clearTimeout(pause)
      pause = setTimeout(() => {
        pause = undefined
        update()
      }, pauseMs).unref()
    }
    update()
  })
  from.addEventListener('close', () => clearTimeout(pause))
}
