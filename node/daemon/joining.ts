/**
 * How a peer reaches its fleet: why a peer cannot be dialled (SPEC J8), which addresses of `--bootstrap` fail (J10), and whether this
 * peer has joined since its data directory was made (J11).
 */

import type { Logger } from 'pino'
import { attempt, Refusal } from '../../src/errors.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import type { Event } from '../../src/overlay/protocol/events.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { Problem } from '../config/setting-problems.ts'
import { withoutPeer } from '../network/addresses.ts'
import { type DialCause, type FailedAddress, failedAddresses, mostTelling } from '../network/dial-failure.ts'
import type { Store } from '../store/store.ts'

/** Peers whose last failure is remembered; the core remembers as many dials. */
const MAX_FAILURES = 512

export class Dials {
  readonly #self: string
  readonly #post: (event: Event) => void
  readonly #failures = new Map<string, FailedAddress>()

  constructor(self: string, post: (event: Event) => void) {
    this.#self = self
    this.#post = post
  }

  /** Why the last dial of a peer failed; undefined if it succeeded. */
  failure(peer: string): FailedAddress | undefined {
    return this.#failures.get(peer)
  }

  onSuccess(peer: string): void {
    this.#failures.delete(peer)
  }

  /** @returns the failure at each address that was tried */
  onFailure(peer: string, addresses: readonly string[], error: unknown): FailedAddress[] {
    const failed = failedAddresses(error, addresses)
    this.#failures.delete(peer)
    this.#failures.set(peer, mostTelling(failed))
    const [oldest] = this.#failures.keys()
    if (this.#failures.size > MAX_FAILURES) this.#failures.delete(oldest!)
    for (const one of failed) this.#introduce(one)
    return failed
  }

  /**
   * A host that was reinstalled has a new key at its old address, so the core dials the peer that answered there. The handshake
   * proves that peer's key, and a private fleet asks it for a ticket like any other.
   */
  #introduce({ answering, address }: FailedAddress): void {
    if (answering === null || answering === this.#self) return
    this.#post({ type: 'found', peer: answering, addresses: [withPeer(address, answering)] })
  }
}

const withPeer = (address: string, peer: string): string => `${withoutPeer(address)}/p2p/${peer}`

export interface BootstrapInit {
  core: Peer
  /** As the operator wrote them, each ending in `/p2p/PEER`. */
  addresses: readonly string[]
  /** The flag, variable or line of a file that they come from. */
  source: string
  dials: Dials
  /** Resolves when there is a session; rejects with the error of the dial. */
  connect(peer: string, addresses: string[]): Promise<void>
  disconnect(peer: string, reason: string): void
  /** ms */
  now(): number
}

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** These causes do not end by themselves, so they are reported even while another address works. */
const LASTING: ReadonlySet<DialCause> = new Set<DialCause>(['other-peer', 'other-fleet'])

const FIXES: Readonly<Record<DialCause, string>> = {
  'other-peer': 'correct the id at the end of the address',
  'other-fleet': 'give the address of a peer of this fleet, or the root.json of that one',
  'no-peer': 'give the address at which a peer listens; a peer that has just been started needs some seconds',
  silent: 'start that host, open the port in the firewalls between, or give the address of another peer',
  refused: 'start that peer, or give the address of another',
  'no-route': 'check the network of this host, or give the address of another peer',
  'unknown-name': 'correct the name, or add it to the name service of this host',
  'no-address': 'give the address of another peer',
  other: 'give the address of another peer'
}

interface Attempt {
  /** Null: it succeeded. */
  failure: FailedAddress | null
  at: number
  /** When the present series of successes or of failures began. */
  since: number
}

export const peerIn = (address: string): string => address.slice(address.lastIndexOf('/') + 1)

/** One contact for each peer, with all of its addresses. */
export function contactsOf(bootstrap: readonly string[]): { peer: string; addresses: string[] }[] {
  return [...Map.groupBy(bootstrap, peerIn)].map(([peer, addresses]) => ({ peer, addresses }))
}

export class Bootstrap {
  /** Without those of this peer, which a configuration shared by all peers names too. */
  readonly addresses: readonly string[]
  readonly #init: BootstrapInit
  readonly #attempts = new Map<string, Attempt>()
  readonly #checking = new Set<string>()

  constructor(init: BootstrapInit) {
    this.#init = init
    this.addresses = init.addresses.filter((address) => peerIn(address) !== init.core.id)
  }

  /** A dial of the core has ended. @param error undefined if there is a session */
  onDial(peer: string, addresses: readonly string[], error?: unknown): void {
    const { dials } = this.#init
    if (error !== undefined) return this.#onFailed(peer, dials.onFailure(peer, addresses, error))
    dials.onSuccess(peer)
    for (const address of this.#ofPeer(peer)) this.#note(address, null)
  }

  /** @param failed the failure at each address that a dial of the peer tried */
  #onFailed(peer: string, failed: readonly FailedAddress[]): void {
    for (const address of this.#ofPeer(peer)) {
      const failure = failed.find((one) => one.address === address)
      if (failure !== undefined) this.#note(address, failure)
      // The dial used the addresses in the peer's record, not this one.
      else void this.#check(address)
    }
  }

  /** Retries failed addresses with a back-off of up to an hour, since the core dials them only while it lacks neighbours. */
  tick(): void {
    const now = this.#init.now()
    for (const [address, { failure, at, since }] of this.#attempts)
      if (failure !== null && now >= at + Math.min(Math.max(at - since, MINUTE_MS), HOUR_MS)) void this.#check(address)
  }

  problems(): Problem[] {
    const { source, core } = this.#init
    const grade = core.neighbours.size > 0 ? 'poor' : 'bad'
    const failed = this.addresses.flatMap((address) => {
      const failure = this.#failureAt(address)
      return failure === null ? [] : [{ address, failure }]
    })
    const areAll = failed.length === this.addresses.length
    return failed
      .filter(({ failure }) => areAll || LASTING.has(failure.cause))
      .map(({ address, failure }) => ({ source, value: address, grade, ...this.#explain(address, failure) }))
  }

  #failureAt(address: string): FailedAddress | null {
    if (this.#init.core.neighbours.isConnected(peerIn(address))) return null
    return this.#attempts.get(address)?.failure ?? null
  }

  #note(address: string, failure: FailedAddress | null): void {
    const now = this.#init.now()
    const before = this.#attempts.get(address)
    const isSame = before !== undefined && (before.failure === null) === (failure === null)
    this.#attempts.set(address, { failure, at: now, since: isSame ? before.since : now })
  }

  #ofPeer(peer: string): string[] {
    return this.addresses.filter((address) => peerIn(address) === peer)
  }

  async #check(address: string): Promise<void> {
    if (this.#checking.has(address)) return
    this.#checking.add(address)
    const { core, connect, disconnect, dials } = this.#init
    const peer = peerIn(address)
    try {
      await connect(peer, [address])
      this.#note(address, null)
      // The connection was made only to check the address.
      if (!core.neighbours.has(peer) && core.neighbours.missingCount === 0) disconnect(peer, 'its address was checked')
    } catch (error) {
      // The network shares dials of one peer, so this one may have tried other addresses.
      for (const failure of dials.onFailure(peer, [address], error)) this.#note(address, failure)
    } finally {
      this.#checking.delete(address)
    }
  }

  #explain(address: string, { cause, answering, text }: FailedAddress): Pick<Problem, 'cause' | 'fix'> {
    const { core, dials } = this.#init
    if (answering === null) return { cause: text, fix: FIXES[cause] }
    const right = withPeer(address, answering)
    if (answering === core.id)
      return {
        cause: 'this peer itself answers there, with another id',
        fix: `write ${right} or the address of another peer`
      }
    if (dials.failure(answering)?.cause === 'other-fleet')
      return { cause: `${text}, and belongs to another fleet`, fix: FIXES['other-fleet'] }
    if (core.view.get(answering) === undefined)
      return { cause: text, fix: `if that is the intended peer, write ${right}` }
    return { cause: `${text}, a member of this fleet: the configured id is outdated`, fix: `write ${right}` }
  }
}

export interface JoiningInit {
  core: Peer
  bootstrap: Bootstrap
  store: Pick<Store, 'commit'>
  /** Whether it joined before this start. */
  hasJoined: boolean
  log: Logger
  /** ms */
  now(): number
}

/** Key of the store. */
const JOINED = 'joined'
/** Within this time a member accepts a new neighbour that has no other. */
const ACCEPT_MS = 15_000

/** @param snapshot the store at the start */
export function hasJoinedIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  // Releases without this key store contacts from the first neighbour on. In their stores an upgrade proves it as well.
  if (snapshot.get(JOINED) === true || snapshot.has('contacts')) return true
  return !snapshot.has(JOINED) && [...snapshot.keys()].some((key) => key.startsWith('entry/'))
}

export class Joining {
  /** Resolves when the peer has joined, at once for the first peer of a fleet; rejects with NotJoined after `--join-timeout`. */
  readonly joined: Promise<void>
  readonly #init: JoiningInit
  readonly #settle: Pick<PromiseWithResolvers<void>, 'resolve' | 'reject'>
  #hasJoined: boolean
  /** Since when it has been connected without being accepted as a neighbour, ms; null: not at present. */
  #unacceptedAt: number | null = null
  #timer: NodeJS.Timeout | undefined

  constructor(init: JoiningInit) {
    this.#init = init
    this.#hasJoined = init.hasJoined
    const { promise, ...settle } = Promise.withResolvers<void>()
    this.joined = promise
    this.#settle = settle
    if (this.#hasJoined) settle.resolve()
  }

  /** Written at each start: once the key exists, an upgrade in the log no longer counts as proof of having joined. */
  get record(): [key: string, value: boolean] {
    return [JOINED, this.#hasJoined]
  }

  /** Whether this peer has joined, or is the first of its fleet, which has no peer to join. */
  get isIn(): boolean {
    return this.#hasJoined || this.#init.bootstrap.addresses.length === 0
  }

  /** Why this peer has not joined, as a clause after "this peer"; undefined if it has. */
  get obstacle(): string | undefined {
    if (this.isIn) return undefined
    const causes = this.#init.bootstrap.problems().map(({ value, cause }) => `${value}: ${cause}`)
    const refusing = this.refusing()
    if (refusing !== undefined) causes.push(`${refusing} answers, but does not admit this peer`)
    return `has not joined its fleet yet${causes.length === 0 ? '' : ` (${causes.join('; ')})`}`
  }

  /** Called after every step of the core. */
  poll(): void {
    if (this.#hasJoined) return
    const { core, store, log } = this.#init
    // Joining takes a neighbour and the upgrades that it knows: before that this peer does not know what to host.
    const isCaughtUp = (peer: string): boolean => {
      const head = core.view.get(peer)?.head
      return head !== undefined && (head.version === 0 || core.log.has(head.hash))
    }
    if (!core.neighbours.all().some(isCaughtUp)) return
    const failure = attempt(() => store.commit({ put: [[JOINED, true]], delete: [] }))
    // The next poll tries again.
    if (failure instanceof Refusal && failure.code === 'NoSpace') return
    if (failure instanceof Refusal) throw failure
    this.#hasJoined = true
    clearTimeout(this.#timer)
    this.#settle.resolve()
    log.info('this peer has joined its fleet')
  }

  /** A connected peer of a private fleet that does not accept this one; undefined if there is none. */
  refusing(): string | undefined {
    const { core, now } = this.#init
    const [peer] = core.neighbours.connected
    const isAlone = core.roots.trust.isPrivate && core.neighbours.size === 0 && peer !== undefined
    this.#unacceptedAt = isAlone ? (this.#unacceptedAt ?? now()) : null
    return this.#unacceptedAt !== null && now() >= this.#unacceptedAt + ACCEPT_MS ? peer : undefined
  }

  /** @param timeoutMs bound on joining; null: the peer retries without end */
  start(timeoutMs: number | null): void {
    if (this.isIn) return this.#settle.resolve()
    if (timeoutMs === null) return
    this.#timer = setTimeout(() => {
      const text = `this peer ${this.obstacle}, and was to end after ${formatDuration(timeoutMs)} (--join-timeout)`
      const fix = 'correct --bootstrap, or start the peers that it names'
      this.#settle.reject(new Refusal('NotJoined', text, { fix }))
    }, timeoutMs)
  }

  close(): void {
    clearTimeout(this.#timer)
  }
}
