/**
 * Tracks a peer's connection to its fleet: why dials to other peers fail, which `--bootstrap` addresses do not work,
 * and whether the peer has ever joined since its data directory was created.
 */

import type { Logger } from 'pino'
import { attempt, Refusal } from '../../../../src/errors.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { formatDuration } from '../../../../src/schedule/duration.ts'
import { WAYS_FORWARD } from '../../../../src/supported-releases.ts'
import type { Problem } from '../../config/setting-problems.ts'
import { withoutPeer } from '../../network/address-strings.ts'
import { type DialCause, type FailedAddress, failedAddresses, mostTelling } from '../../network/dial-failure.ts'
import type { Network } from '../../network/network.ts'
import { isAwayAsPlanned } from '../../status/report/turns.ts'
import { JOINED } from '../../store/earlier-releases.ts'
import type { Store } from '../../store/store.ts'

/** The maximum number of peers whose last failure is remembered. It matches the number of dials that the core remembers. */
const MAX_FAILURES = 512

/** Remembers the last dial failure of each peer. The oldest failure is evicted first. */
export class Dials {
  readonly #self: string
  readonly #post: (event: Event) => void
  readonly #failures = new Map<string, FailedAddress>()

  constructor(self: string, post: (event: Event) => void) {
    this.#self = self
    this.#post = post
  }

  /** Returns the reason why the last dial to a peer failed, or undefined if it succeeded. */
  failure(peer: string): FailedAddress | undefined {
    return this.#failures.get(peer)
  }

  onSuccess(peer: string): void {
    this.#failures.delete(peer)
  }

  /** Records a failed dial, and returns the failure for each address that was tried. */
  onFailure(peer: string, addresses: readonly string[], error: unknown): FailedAddress[] {
    const failed = this.examine(addresses, error)
    this.#failures.delete(peer)
    this.#failures.set(peer, mostTelling(failed))
    const [oldest] = this.#failures.keys()
    if (this.#failures.size > MAX_FAILURES) this.#failures.delete(oldest!)
    return failed
  }

  /** Like `onFailure`, but the failure does not become the reason why the peer is unreachable. */
  examine(addresses: readonly string[], error: unknown): FailedAddress[] {
    const failed = failedAddresses(error, addresses)
    for (const one of failed) this.#introduce(one)
    return failed
  }

  /**
   * Tells the core about an unexpected peer that responded at the address, because a reinstalled host has a new key at its old
   * address. Telling the core is safe: the handshake proves the peer's key, and a private fleet still requires a ticket.
   */
  #introduce({ answering, address }: FailedAddress): void {
    if (answering === null || answering === this.#self) return
    this.#post({ type: 'found', peer: answering, addresses: [withPeer(address, answering)] })
  }
}

const withPeer = (address: string, peer: string): string => `${withoutPeer(address)}/p2p/${peer}`

export interface BootstrapInit {
  core: PeerQueries
  /** The addresses as the operator wrote them, each ending in `/p2p/PEER`. */
  addresses: readonly string[]
  /** The flag, environment variable or configuration line that the addresses come from. */
  source: string
  dials: Dials
  network: Pick<Network, 'connect' | 'disconnect'>
  /** Returns the current time in milliseconds. */
  now(): number
}

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** These causes do not resolve themselves, so they are reported even while another address works. */
const LASTING: ReadonlySet<DialCause> = new Set<DialCause>(['other-peer', 'other-fleet'])

const FIXES: Readonly<Record<DialCause, string>> = {
  'other-peer': 'correct the id at the end of the address',
  'other-fleet': 'specify the address of a peer in this fleet, or use the root.json of the other fleet',
  'too-old': formatRemedy(WAYS_FORWARD),
  'expired-ticket': 'renew the ticket of that peer, or specify the address of another peer',
  'no-peer': 'specify an address that a peer listens on, or wait a few seconds if that peer has just started',
  silent: 'start that host, open the port in any firewalls between the hosts, or specify the address of another peer',
  refused: 'start that peer, or specify the address of another peer',
  'no-route': "check this host's network connection, or specify the address of another peer",
  'unknown-name': 'correct the name, or make sure that this host can resolve it',
  'no-address': 'specify the address of another peer',
  other: 'specify the address of another peer'
}

interface Attempt {
  /** Null if the dial succeeded. */
  failure: FailedAddress | null
  at: number
  /** When the current streak of successes or failures began. */
  since: number
}

export const peerIn = (address: string): string => address.slice(address.lastIndexOf('/') + 1)

/** Groups bootstrap addresses into one contact per peer. */
export function contactsOf(bootstrap: readonly string[]): { peer: string; addresses: string[] }[] {
  return [...Map.groupBy(bootstrap, peerIn)].map(([peer, addresses]) => ({ peer, addresses }))
}

/** Tracks the outcome of the last dial to each bootstrap address, and reports the addresses that do not work. */
export class Bootstrap {
  /** The bootstrap addresses, excluding this peer's own. A configuration that all peers share lists this peer too. */
  addresses: readonly string[] = []
  readonly #init: BootstrapInit
  readonly #attempts = new Map<string, Attempt>()
  readonly #checking = new Set<string>()

  constructor(init: BootstrapInit) {
    this.#init = init
    this.configure(init.addresses)
  }

  /** Replaces the addresses, so that an address which was removed from the configuration is no longer checked or reported. */
  configure(addresses: readonly string[]): void {
    this.addresses = addresses.filter((address) => peerIn(address) !== this.#init.core.id)
    for (const address of this.#attempts.keys()) if (!addresses.includes(address)) this.#attempts.delete(address)
  }

  /** Called when a dial requested by the core finishes. @param error undefined if the dial succeeded */
  onDial(peer: string, addresses: readonly string[], error?: unknown): void {
    const { dials } = this.#init
    if (error !== undefined) return this.#onFailed(peer, dials.onFailure(peer, addresses, error))
    dials.onSuccess(peer)
    for (const address of this.#ofPeer(peer)) this.#note(address, null)
  }

  /** @param failed the failure for each address that the dial tried */
  #onFailed(peer: string, failed: readonly FailedAddress[]): void {
    for (const address of this.#ofPeer(peer)) {
      const failure = failed.find((one) => one.address === address)
      if (failure !== undefined) this.#note(address, failure)
      // The dial used the addresses from the peer's record, so the bootstrap address has to be checked separately.
      else void this.#check(address)
    }
  }

  /**
   * Retries failed addresses with a back-off of up to an hour. The retries are needed because the core dials these addresses
   * only while it lacks neighbours.
   */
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
    const { turn } = this.#init.core.annexOf(peerIn(address))
    // An address is not at fault while its host reboots or its peer restarts in a turn.
    const isPlanned = turn !== undefined && isAwayAsPlanned({ turn }, new Date(now).toISOString())
    if (isPlanned && failure !== null && !LASTING.has(failure.cause)) return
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
    const { core, network, dials } = this.#init
    const peer = peerIn(address)
    try {
      await network.connect(peer, [address])
      this.#note(address, null)
      // The connection was made only to check the address.
      if (!core.neighbours.has(peer) && core.neighbours.missingCount === 0)
        network.disconnect(peer, 'its address was checked')
    } catch (error) {
      // A known peer may have moved, so a failure at its bootstrap address does not explain why the peer is unreachable.
      const isKnown = (core.view.get(peer)?.addresses.length ?? 0) > 0
      const failed = isKnown ? dials.examine([address], error) : dials.onFailure(peer, [address], error)
      // Concurrent dials to one peer are merged, so the error may be about other addresses.
      for (const failure of failed) this.#note(address, failure)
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
        cause: 'the address leads to this peer itself, but ends in a different peer id',
        fix: `change it to ${right} or to the address of another peer`
      }
    if (dials.failure(answering)?.cause === 'other-fleet')
      return { cause: `${text}, and belongs to another fleet`, fix: FIXES['other-fleet'] }
    if (core.view.get(answering) === undefined)
      return { cause: text, fix: `if that is the intended peer, change the address to ${right}` }
    return {
      cause: `${text}. That peer is a member of this fleet, so the configured id is outdated`,
      fix: `change it to ${right}`
    }
  }
}

export interface JoiningInit {
  core: PeerQueries
  bootstrap: Bootstrap
  store: Pick<Store, 'commit'>
  /** Whether the peer had joined its fleet before this start. */
  hasJoined: boolean
  log: Logger
  /** Returns the current time in milliseconds. */
  now(): number
}

/** The time within which a member normally accepts a new peer that has no other neighbours. */
const ACCEPT_MS = 15_000

/** Returns true if the store shows that the peer has joined before. @param snapshot the contents of the store at startup */
export function hasJoinedIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  return snapshot.get(JOINED) === true || snapshot.has('contacts')
}

/** Tracks whether this peer has ever joined its fleet. Joining is recorded durably before it is reported, and is never undone. */
export class Joining {
  readonly #settle = Promise.withResolvers<void>()
  /** Resolves when the peer has joined, or immediately for the first peer of a fleet. Rejects with NotJoined after `--join-timeout`. */
  readonly joined = this.#settle.promise
  readonly #init: JoiningInit
  #hasJoined: boolean
  /** When the peer became connected without being accepted as a neighbour, in milliseconds, or null if it is not in that state. */
  #unacceptedAt: number | null = null
  #timer: NodeJS.Timeout | undefined

  constructor(init: JoiningInit) {
    this.#init = init
    this.#hasJoined = init.hasJoined
    if (this.#hasJoined) this.#settle.resolve()
  }

  /** The store entry to write at each start. Once the key exists, a stored upgrade no longer counts as proof of having joined. */
  get record(): [key: string, value: boolean] {
    return [JOINED, this.#hasJoined]
  }

  /** Whether this peer has joined its fleet, or is the fleet's first peer and therefore has no other peer to join. */
  get isIn(): boolean {
    return this.#hasJoined || this.#init.bootstrap.addresses.length === 0
  }

  /** The reason why this peer has not joined, or undefined if it has joined. The text completes a sentence that starts with "this peer". */
  get obstacle(): string | undefined {
    if (this.isIn) return undefined
    const causes = this.#init.bootstrap.problems().map(({ value, cause }) => `${value}: ${cause}`)
    const refusing = this.refusing()
    if (refusing !== undefined) causes.push(`${refusing} responds, but does not admit this peer`)
    return `has not joined its fleet yet${causes.length === 0 ? '' : ` (${causes.join('; ')})`}`
  }

  /** Called after every step of the core. */
  poll(): void {
    if (this.#hasJoined) return
    const { core, store, log } = this.#init
    // The peer has joined once it has a neighbour and all of that neighbour's upgrades. Until then it does not know what to
    // host.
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

  /**
   * In a private fleet, returns a connected member that does not admit this peer, or undefined if there is none. A peer that has shown
   * no valid ticket is itself the reason why the two are no neighbours.
   */
  refusing(): string | undefined {
    const { core, now } = this.#init
    const peer = core.neighbours.connected.find((one) => core.admission.admits(one))
    const isAlone = core.roots.trust.isPrivate && core.neighbours.size === 0 && peer !== undefined
    this.#unacceptedAt = isAlone ? (this.#unacceptedAt ?? now()) : null
    return this.#unacceptedAt !== null && now() >= this.#unacceptedAt + ACCEPT_MS ? peer : undefined
  }

  /** @param timeoutMs the time limit for joining, or null to keep trying forever */
  start(timeoutMs: number | null): void {
    if (this.isIn) return this.#settle.resolve()
    if (timeoutMs === null) return
    this.#timer = setTimeout(() => {
      const text = `this peer ${this.obstacle}, and gave up after ${formatDuration(timeoutMs)} (--join-timeout)`
      const fix = 'correct the --bootstrap addresses, or start the peers at those addresses'
      this.#settle.reject(new Refusal('NotJoined', text, { fix }))
    }, timeoutMs)
  }

  close(): void {
    clearTimeout(this.#timer)
  }
}
