/**
 * The interfaces between our protocols and the underlying network: ordered byte streams between authenticated peers,
 * and broadcast. `transport.ts` and `gossipsub.ts` implement them with libp2p. The tests have an in-memory implementation.
 */

import { Refusal } from '../../../src/errors.ts'
import { MAX_STATEMENT_BYTES } from '../../../src/statements/statement.ts'
import { MAX_ENTRY_BYTES } from '../../../src/upgrade/manifest.ts'

export interface WireHandlers {
  data(chunk: Uint8Array): void
  /** Called when sending may continue after `send` returned false. */
  drained?(): void
  /** Called once, when nothing more can be sent or received. */
  closed(reason: string): void
}

/** One ordered, reliable stream of bytes between two peers. */
export interface Wire {
  /** The authenticated peer at the other end. */
  readonly peer: string
  readonly open: boolean
  /**
   * Whether the wire is relayed although a direct connection to the peer now exists. If so, the next wire should use the direct
   * connection.
   */
  readonly isSuperseded?: boolean
  /** Queues the bytes. Returns false if the caller should wait for `drained` before it sends more. Throws if the wire is closed. */
  send(bytes: Uint8Array): boolean
  /** Starts delivering data, including any that has already arrived. It must be called only once. */
  listen(handlers: WireHandlers): void
  /**
   * Marks the buffer that holds these bytes, so that it is freed once its last byte has been sent. Call this before sending the
   * last byte.
   */
  spend?(bytes: Uint8Array): void
  /** Frees a received chunk that the receiver has copied and no longer needs. */
  release?(chunk: Uint8Array): void
  /** Raises the window from WIRE_WINDOW_BYTES to WIDE_WINDOW_BYTES, for a download over a long distance. */
  widen?(): void
  /** Returns the shortest recent round trip of the connection, or undefined if none has been measured. */
  roundTripMs?(): number | undefined
  /** Stops delivery. The sender can send at most one window more before it has to wait. */
  pause(): void
  resume(): void
  /** Flushes queued data and closes the wire. If that fails, the wire is aborted. The promise never rejects. */
  close(): Promise<void>
  /** Closes at once and discards what is queued. */
  abort(reason: string): void
  /**
   * Opens another wire on the same connection, which therefore leads to the same process. Returns undefined if that process
   * does not support the protocol. Throws Refusal `Unreachable`.
   */
  beside(protocol: string, signal?: AbortSignal): Promise<Wire | undefined>
}

/** The maximum number of bytes that a paused wire buffers. libp2p would abort a stream whose read buffer exceeds 4 MiB. */
export const WIRE_WINDOW_BYTES = 2 * 1024 * 1024
/** The window of a wire that carries pieces. A window is renewed by halves, so this is twice the largest send window. */
export const WIDE_WINDOW_BYTES = 8 * 1024 * 1024

export interface TransportEvents {
  /**
   * Called when the first connection to a peer opens. `closed` is called when the last connection closes, so the two strictly
   * alternate.
   */
  opened(peer: string): void
  closed(peer: string): void
  addresses(): void
}

export interface Transport {
  readonly peer: string
  /** Returns the addresses at which this peer can be dialled, each ending in `/p2p/<peer>`. A peer that only dials has none. */
  addresses(): string[]
  /** Returns the addresses for which `addresses` has no room. */
  omittedAddresses?(): string[]
  /** Replaces the listen addresses. System errors are thrown unchanged. */
  listen(addresses: readonly string[]): Promise<void>
  /** Starts accepting connections. */
  start(events: TransportEvents): void
  connected(peer: string): boolean
  /** Whether any of our protocols, other than those in `except`, has an open wire to the peer. */
  inUse(peer: string, except: readonly string[]): boolean
  /** Resolves when a connection exists. Throws Refusal `Unreachable`. */
  dial(peer: string, addresses: string[], signal?: AbortSignal): Promise<void>
  /** Opens a wire to a connected peer, or returns undefined if the peer does not support the protocol. Throws Refusal `Unreachable`. */
  open(peer: string, protocol: string, signal?: AbortSignal): Promise<Wire | undefined>
  handle(protocol: string, accept: (wire: Wire) => void): Promise<void>
  /** Stops accepting new wires for the protocol. Existing wires stay open. */
  unhandle(protocol: string): Promise<void>
  /** Closes all connections to a peer. If `abrupt` is true, queued data is discarded. */
  hangUp(peer: string, abrupt: boolean): Promise<void>
  close(): Promise<void>
}

export type Verdict = 'accept' | 'ignore' | 'reject'
export type GossipTopic = 'entry' | 'statement'

export const MAX_BYTES: Record<GossipTopic, number> = { entry: MAX_ENTRY_BYTES * 2, statement: MAX_STATEMENT_BYTES }

export interface GossipEvents {
  /** Whether messages are forwarded to a peer. */
  admits(peer: string): boolean
  /** Called before a message is delivered or forwarded. It is synchronous, since waiting would stall all gossip. */
  validate(topic: GossipTopic, bytes: Uint8Array, from: string): Verdict
  /** Called once for each message that `validate` accepted. */
  deliver(from: string, topic: GossipTopic, bytes: Uint8Array): void
  /** Called when `from` has forwarded a message that it should have rejected. */
  rejected(from: string, topic: GossipTopic): void
}

/** Fast, best-effort epidemic broadcast. Delivery is guaranteed separately, by anti-entropy. */
export interface Gossip {
  start(events: GossipEvents): void
  publish(topic: GossipTopic, bytes: Uint8Array): void
  /** Returns the peers that gossip with this peer on both topics. */
  partners(): string[]
  close(): void
}

export const protocolPrefix = (fleet: string): string => `/upstart/${fleet.slice(0, 16)}/`

/** Returns the fleet-specific id of a protocol. `name` may include a version, as in `call/1.3.0`. The default version is 1.0.0. */
export const protocolOf = (fleet: string, name: string): string =>
  protocolPrefix(fleet) + (name.includes('/') ? name : `${name}/1.0.0`)

export function unreachable(peer: string, why: string, cause?: unknown): Refusal {
  return new Refusal('Unreachable', `peer ${peer} cannot be reached: ${why.replaceAll(`/p2p/${peer}`, '')}`, { cause })
}
