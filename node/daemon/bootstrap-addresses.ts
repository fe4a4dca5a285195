/**
 * Results of dials: why a peer cannot be reached (SPEC J8), and which of the addresses in `--bootstrap` fail, with cause and
 * fix (SPEC J10).
 */
import type { Peer } from '../../src/overlay/peer.ts'
import type { Event } from '../../src/overlay/protocol/events.ts'
import type { Problem } from '../config/setting-problems.ts'
import { withoutPeer } from '../network/addresses.ts'
import { type DialCause, type FailedAddress, failedAddresses, mostTelling } from '../network/dial-failure.ts'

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
