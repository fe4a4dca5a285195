/**
 * Dials all addresses of a peer with staggered starts until one connects. The address that worked last is tried
 * first. libp2p waits for each address to time out before it tries the next, so an address that drops packets would delay every
 * call to that peer.
 */
import type { Connection, MultiaddrConnection } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { setAsNewest } from '../../../src/caches.ts'
import { withoutPeer } from './address-strings.ts'

/** The delay between the starts of two attempts. It is short enough to try eight addresses within a second. */
const STAGGER_MS = 125
/** How long a handshake may run before a handshake on another address is started. */
const HANDSHAKE_STAGGER_MS = 1_000
/** This timeout is long because a host that is starting dozens of peers is slow to accept connections. */
const ACCEPT_TIMEOUT_MS = 10_000
export const DIAL_TIMEOUT_MS = 20_000
/** The maximum number of peers whose last working address is remembered. */
const MAX_REMEMBERED = 4_096

/** Opens a connection to one address. If the signal aborts, the function closes anything that it has opened. */
export type Dial = (address: Multiaddr, signal: AbortSignal) => Promise<Connection>

export interface DialFailure {
  address: Multiaddr
  error: Error
}

/** Thrown when a peer could not be reached at any of its addresses. */
export class DialError extends Error {
  /** The failures, in the order in which they occurred. */
  readonly failures: readonly DialFailure[]

  constructor(failures: readonly DialFailure[]) {
    super(failures.map(({ address, error }) => `${address}: ${error.message}`).join('; '))
    this.name = 'DialError'
    this.failures = failures
  }

  /** Returns the error of an address, however that address is written, or undefined if the address was not tried. */
  errorAt(address: string): Error | undefined {
    const wanted = withoutPeer(multiaddr(address).toString())
    return this.failures.findLast((one) => withoutPeer(one.address.toString()) === wanted)?.error
  }
}

/** Runs at most one dial per peer at a time, and remembers which address last worked for each peer. */
export class Dialer {
  readonly #dial: Dial
  readonly #dials = new Map<string, PeerDial>()
  readonly #attempts = new WeakMap<Multiaddr, PeerDial>()
  readonly #worked = new Map<string, string>()

  constructor(dial: Dial) {
    this.#dial = dial
  }

  /**
   * Resolves once a connection exists. Concurrent callers share one dial per peer. Aborting the signal rejects this call, and
   * cancels the dial if no other caller is waiting.
   * @throws DialError, or the signal's reason
   */
  async dial(peer: string, addresses: readonly Multiaddr[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted()
    const dial = this.#dials.get(peer) ?? this.#start(peer, addresses)
    await dial.settled(signal)
  }

  /** Called when the remote host has accepted a connection. Resolves when the handshake may begin. */
  async accepted({ remoteAddr }: Pick<MultiaddrConnection, 'remoteAddr'>): Promise<void> {
    await this.#attempts.get(remoteAddr)?.accepted(remoteAddr)
  }

  /** Called when the peer has connected to us, which makes our dial unnecessary. */
  connected(peer: string): void {
    this.#dials.get(peer)?.connected()
  }

  close(): void {
    for (const dial of this.#dials.values()) dial.cancel(new Error('this peer is stopping'))
  }

  #start(peer: string, addresses: readonly Multiaddr[]): PeerDial {
    const last = this.#worked.get(peer)
    const isLast = (address: Multiaddr): boolean => address.toString() === last
    const ordered = [...addresses.filter(isLast), ...addresses.filter((address) => !isLast(address))]
    const dial = new PeerDial(ordered, this.#dial, (address) => {
      this.#dials.delete(peer)
      if (address !== undefined) setAsNewest(this.#worked, peer, address.toString(), MAX_REMEMBERED)
    })
    for (const address of ordered) this.#attempts.set(address, dial)
    this.#dials.set(peer, dial)
    dial.next()
    return dial
  }
}

/** An attempt to connect to one address. It aborts itself if the connection or the handshake times out. */
class Attempt {
  readonly address: Multiaddr
  readonly #controller = new AbortController()
  readonly #startedAt = performance.now()
  #timer = setTimeout(() => this.abort(noAnswer()), ACCEPT_TIMEOUT_MS)
  /** Starts the handshake. It is set only while the attempt waits for its turn. */
  proceed: (() => void) | undefined
  hasHandshake = false

  constructor(address: Multiaddr) {
    this.address = address
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  accepted(): void {
    clearTimeout(this.#timer)
    const leftMs = DIAL_TIMEOUT_MS - (performance.now() - this.#startedAt)
    this.#timer = setTimeout(() => this.abort(noHandshake()), leftMs)
  }

  abort(reason: Error): void {
    this.#controller.abort(reason)
  }

  end(): void {
    clearTimeout(this.#timer)
  }
}

/**
 * One dial to a peer, covering all of its addresses. It settles exactly once: when a connection exists, when all addresses have
 * failed, or when it is cancelled.
 */
class PeerDial {
  readonly #left: Multiaddr[]
  readonly #dial: Dial
  /** Called when the dial is over, with the address that connected, if any. */
  readonly #ended: (address?: Multiaddr) => void
  readonly #attempts = new Set<Attempt>()
  readonly #failures: DialFailure[] = []
  readonly #outcome = Promise.withResolvers<void>()
  /** The attempt whose handshake is in progress. Handshakes are staggered because each costs CPU time on both ends. */
  #handshaking: Attempt | undefined
  #timer: NodeJS.Timeout | undefined
  #waiting = 0
  #isOver = false

  constructor(addresses: readonly Multiaddr[], dial: Dial, ended: (address?: Multiaddr) => void) {
    this.#left = [...addresses]
    this.#dial = dial
    this.#ended = ended
  }

  /** Starts a waiting handshake if there is one, and otherwise dials the next address. */
  readonly next = (): void => {
    clearTimeout(this.#timer)
    this.#handshaking = undefined
    const held = [...this.#attempts].find(({ proceed }) => proceed !== undefined)
    const address = held === undefined ? this.#left.shift() : undefined
    if (held !== undefined) {
      this.#handshake(held)
    } else if (address !== undefined) {
      this.#timer = setTimeout(this.next, STAGGER_MS)
      void this.#attempt(new Attempt(address))
    } else if (this.#attempts.size === 0) {
      this.#end()
      this.#outcome.reject(new DialError(this.#failures))
    }
  }

  async settled(signal?: AbortSignal): Promise<void> {
    const aborted = Promise.withResolvers<never>()
    const abort = (): void => aborted.reject(signal?.reason)
    signal?.addEventListener('abort', abort)
    this.#waiting += 1
    try {
      await Promise.race([this.#outcome.promise, aborted.promise])
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#waiting -= 1
      if (this.#waiting === 0) this.cancel(new Error('no caller is waiting for the connection'))
    }
  }

  async accepted(address: Multiaddr): Promise<void> {
    const attempt = [...this.#attempts].find((one) => one.address === address)
    if (attempt === undefined) return
    attempt.accepted()
    if (this.#handshaking === undefined) return this.#handshake(attempt)
    await new Promise<void>((proceed) => {
      attempt.proceed = proceed
    })
  }

  /**
   * Finishes the dial because the peer has connected to us. Handshakes in progress continue, since the peer may have cancelled
   * its own dial in favour of our dial.
   */
  connected(): void {
    if (this.#isOver) return
    this.#end()
    for (const attempt of this.#attempts) if (!attempt.hasHandshake) attempt.abort(new Error('the peer has connected'))
    this.#outcome.resolve()
  }

  cancel(reason: Error): void {
    if (this.#isOver) return
    this.#end()
    for (const attempt of this.#attempts) attempt.abort(reason)
    this.#outcome.reject(reason)
  }

  #handshake(attempt: Attempt): void {
    this.#handshaking = attempt
    attempt.hasHandshake = true
    clearTimeout(this.#timer)
    this.#timer = setTimeout(this.next, HANDSHAKE_STAGGER_MS)
    attempt.proceed?.()
    attempt.proceed = undefined
  }

  async #attempt(attempt: Attempt): Promise<void> {
    const { address, signal } = attempt
    this.#attempts.add(attempt)
    try {
      const connection = await this.#dial(address, signal)
      this.#attempts.delete(attempt)
      if (signal.aborted) connection.abort(signal.reason as Error)
      else if (!this.#isOver) this.#answered(address)
    } catch (error) {
      this.#attempts.delete(attempt)
      if (!this.#isOver) this.#failed(attempt, (signal.aborted ? signal.reason : error) as Error)
    } finally {
      attempt.end()
    }
  }

  #answered(address: Multiaddr): void {
    this.#end(address)
    for (const attempt of this.#attempts) attempt.abort(new Error('another address responded first'))
    this.#outcome.resolve()
  }

  #failed(attempt: Attempt, error: Error): void {
    this.#failures.push({ address: attempt.address, error })
    if (this.#handshaking === undefined || this.#handshaking === attempt) this.next()
  }

  #end(address?: Multiaddr): void {
    this.#isOver = true
    clearTimeout(this.#timer)
    this.#ended(address)
  }
}

const noAnswer = (): Error => Object.assign(new Error('no response'), { name: 'TimeoutError' })
/** The error for a host that accepts the connection but does not complete the handshake. */
const noHandshake = (): Error =>
  Object.assign(new Error('the connection was accepted, but the handshake timed out'), {
    name: 'HandshakeTimeoutError'
  })
