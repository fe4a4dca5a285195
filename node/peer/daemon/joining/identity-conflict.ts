/**
 * Handles a second process that runs with this peer's identity (SPEC I8, I9). Both processes stop taking part in upgrades, and
 * only one of them keeps serving. Both report the conflict, as does every peer that notices it.
 */

import type { Logger } from 'pino'
import { attempt, CallError, Refusal } from '../../../../src/errors.ts'
import type { DuplicateStatus } from '../../../../src/overlay/membership/duplicate-election.ts'
import type { AlarmName } from '../../../../src/overlay/protocol/alarms.ts'
import { attestationForm } from '../../../../src/overlay/protocol/attestation-signing.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import type { Problem } from '../../config/setting-problems.ts'
import type { PeerKey } from '../../keys/peer-key.ts'
import type { ProcessPair } from '../../network/attest-protocol.ts'
import { OwnDuplicates, PeerDuplicates } from '../../network/duplicate-search.ts'
import type { NetworkHandlers } from '../../network/network.ts'
import type { Store } from '../../store/store.ts'
import type { PeerNetwork } from '../late-network.ts'

/** The suggested retry delay for refused callers. By then this process has disconnected, so the retry reaches the other process. */
const RETRY_MS = 1_000
const ALARM = 'DuplicateIdentity'
/** The store key which records that this peer yielded to another process before its last restart. */
const HAS_YIELDED = 'gave-way'

export interface IdentityConflictInit {
  readonly key: PeerKey
  /** The data directory. */
  readonly directory: string
  readonly network: PeerNetwork
  readonly store: Pick<Store, 'read' | 'commit'>
  readonly log: Logger
  /** See `OwnDuplicatesInit`. @default true */
  readonly maySearch?: boolean
  addressesOf(peer: string): readonly string[]
  post(event: Event): void
  alarm(name: AlarmName, text: string): void
  /** Called when the result of `problems` has changed. */
  changed(): void
  /** Called when this process must stop serving in favour of the other process, which has these addresses. */
  withdrawn(reason: string, duplicates: readonly string[]): void
}

/**
 * Detects duplicates of this peer and of its neighbours. Once this process has yielded to a duplicate, it stays withdrawn from
 * the fleet until it restarts.
 */
export class IdentityConflict {
  readonly #init: IdentityConflictInit
  readonly #duplicates: OwnDuplicates
  readonly #peerDuplicates: PeerDuplicates
  #isWithdrawn = false

  constructor(init: IdentityConflictInit) {
    this.#init = init
    const { key, network, store, log, addressesOf, maySearch } = init
    const form = attestationForm(network.fleet, key.seed)
    const failed = (error: unknown): void =>
      log.error({ error }, 'could not check whether another process has the same identity as this peer')
    this.#duplicates = new OwnDuplicates({
      ...{ network, form, addressesOf, failed, maySearch },
      hasYielded: store.read(HAS_YIELDED).get(HAS_YIELDED) === true,
      changed: (status) => this.#changed(status)
    })
    this.#peerDuplicates = new PeerDuplicates({
      ...{ fleet: network.fleet, form, failed },
      found: (peer, processes) => this.#found(peer, processes)
    })
  }

  /** Called before the network accepts connections. */
  async serve(): Promise<void> {
    await this.#duplicates.serve()
  }

  /** Wraps the network's handlers in order to observe connections. */
  observe(handlers: NetworkHandlers): NetworkHandlers {
    const { network } = this.#init
    return {
      ...handlers,
      connected: (peer) => {
        this.#duplicates.onNeighbours(true)
        handlers.connected(peer)
      },
      disconnected: (peer, reason) => {
        this.#peerDuplicates.onDisconnected(peer)
        this.#duplicates.onNeighbours(network.peers().length > 0)
        handlers.disconnected(peer, reason)
      },
      entered: (wire) => this.#peerDuplicates.onSession(wire)
    }
  }

  /** Called when another process signs records with this peer's key. */
  onContested(addresses: readonly string[]): void {
    this.#duplicates.suspect(addresses)
  }

  /** The error for calls, if this process has stopped serving. */
  get refusal(): CallError | undefined {
    const reason = this.withdrawal
    if (reason === undefined) return undefined
    return new CallError('Unavailable', `${reason}; not executed`, { retryAfterMs: RETRY_MS })
  }

  /** The reason why this process has withdrawn from its fleet, or undefined if it has not. */
  get withdrawal(): string | undefined {
    return this.#isWithdrawn ? this.#reason : undefined
  }

  /** Reports the conflict while the other process is alive, and for as long as this process stays withdrawn. */
  problems(): Problem[] {
    const { role, others } = this.#duplicates.status
    if (role !== 'stopped' && others.length === 0) return []
    const { directory } = this.#init
    return [{ source: 'identity', value: '', grade: 'bad', cause: this.#reason, fix: describeFix(directory) }]
  }

  async close(): Promise<void> {
    this.#peerDuplicates.close()
    await this.#duplicates.close()
  }

  get #reason(): string {
    const { role, others } = this.#duplicates.status
    const own = at(this.#init.network.addresses())
    const elsewhere = at(others.flatMap(({ addresses }) => addresses))
    if (role !== 'stopped')
      return `another process${elsewhere} has the same identity as this process${own}. This process keeps serving, but neither process takes part in upgrades`
    if (others.length === 0)
      return `this process${own} stopped serving because another process had the same identity. The other process no longer responds`
    return `another process${elsewhere} has the same identity as this process${own}, and is serving in its place`
  }

  #changed({ role, others }: DuplicateStatus): void {
    const { store, log, post, alarm, withdrawn, changed } = this.#init
    changed()
    if (this.#isWithdrawn) return
    if (others.length === 0) {
      log.info('there is no longer another process with the identity of this peer')
      return post({ type: 'annex', fields: { duplicates: undefined } })
    }
    alarm(ALARM, this.#reason)
    const duplicates = others.flatMap(({ addresses }) => addresses).slice(0, 8)
    if (role !== 'stopped') return post({ type: 'annex', fields: { duplicates } })
    this.#isWithdrawn = true
    const kept = attempt(() => store.commit({ put: [[HAS_YIELDED, true]], delete: [] }))
    // If the flag could not be stored, this process may displace the other process after a restart. It still has to withdraw
    // now.
    if (kept instanceof Refusal)
      log.warn({ reason: kept.message }, 'could not record that this process has yielded to another process')
    withdrawn(this.#reason, duplicates)
  }

  #found(peer: string, processes: ProcessPair): void {
    const [one, other] = processes.map(({ addresses }) => `one${at(addresses)}`)
    this.#init.alarm(ALARM, `two processes have the identity of peer ${peer}: ${one}, and ${other}`)
  }
}

/** Formats addresses without the peer id, which is the same for both processes. */
const at = (addresses: readonly string[]): string =>
  addresses.length === 0 ? '' : ` at ${addresses.map((address) => address.replace(/\/p2p\/\w+$/, '')).join(', ')}`

const describeFix = (directory: string): string =>
  `stop the duplicate, move its data directory aside (this process uses ${directory}), and restart the duplicate. It then joins as a new peer with an empty state`
