/**
 * How a peer leaves the fleet when a signed statement orders it to (SPEC O12, P11). It starts no upgrade, ends the one under
 * way, waits until its group has a roster without it, sends its last record, and exits. After a crash the next process
 * goes on with that. A peer that has left takes no part until its host's operator returns it.
 */
import { peersInReason } from '../../format.ts'
import type { Statement } from '../../statements/statement.ts'
import type { SelfRecord } from '../gossip/self-record.ts'
import type { View } from '../gossip/view.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { MAX_OBEYED, type PermitRecord } from '../protocol/record.ts'
import type { PermitState } from './permits.ts'

/** From the last record to the end of the process: time to send it. */
const FAREWELL_MS = 500
const NONE: readonly string[] = []
/** Key of the snapshot. */
export const AWAY = 'away'

/**
 * Whether the peer with this snapshot has left and was not returned. `away` holds the incarnation that left: a release that
 * knows no `away` returns a peer by starting it, in a later incarnation.
 */
export function isAwayIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  const peer = snapshot.get('peer') as { incarnation: number } | undefined
  return peer !== undefined && snapshot.get(AWAY) === peer.incarnation
}

export class Departure {
  readonly #context: PeerContext
  readonly #view: View
  readonly #ownRecord: SelfRecord
  /** Hashes of orders that were carried out: a returned peer does not obey them again. */
  #obeyed: readonly string[]
  /** When the process ends, ms; undefined before the last record. */
  #endsAt: number | undefined
  #isAway: boolean

  /** @param snapshot what earlier lives persisted, `left` and `away` among it */
  constructor(context: PeerContext, view: View, ownRecord: SelfRecord, snapshot: ReadonlyMap<string, unknown>) {
    this.#context = context
    this.#view = view
    this.#ownRecord = ownRecord
    this.#obeyed = (snapshot.get('left') as string[] | undefined) ?? NONE
    this.#isAway = isAwayIn(snapshot)
  }

  /** An earlier process left the fleet, and no operator returned the peer since. */
  get isAway(): boolean {
    return this.#isAway
  }

  /** The peer takes part from now on. */
  join(): void {
    if (!this.#isAway) return
    this.#isAway = false
    this.#context.outbox.forget(AWAY)
  }

  /** Whether this peer is ordered to leave: it starts no upgrade. */
  get isOrdered(): boolean {
    return this.#orders().length > 0
  }
  /** Orders that earlier lives carried out. */
  get obeyed(): number {
    return this.#obeyed.length
  }
  /** It has sent its last record, in this process or in an earlier one. */
  get isGone(): boolean {
    return this.#isAway || this.#endsAt !== undefined
  }

  /** Why it is still here, in one sentence; undefined if nothing holds it. */
  obstacle(permit: PermitState, busy: string | undefined): string | undefined {
    if (busy !== undefined) return `waits until the upgrade of ${busy} ends`
    if (permit.asking > 0) return 'releases its permit'
    if (this.#context.group === null) return undefined
    const newest = this.#context.statements.newestRoster(this.#context.group)
    const members = this.#context.statements.roster(this.#context.group, newest)?.members ?? []
    const others = members.filter((peer) => peer !== this.#context.self)
    // No other member is left whose permits could need this peer.
    if (others.length === 0) return undefined
    if (others.length < members.length)
      return `waits for a roster of group ${this.#context.group} without it; "upstart leave" or "upstart roster" states one`
    const successors = others.filter((peer) => this.#hasTakenOver(peer, newest))
    if (permit.adopted < newest || successors.length === 0)
      return `waits until a member of roster ${newest} of group ${this.#context.group} has adopted it: ${peersInReason(...others)}`
    // Members that cannot be reached now receive the release from the others. This peer cannot send it again once it has left.
    const uninformed = others.filter((peer) => this.#countsGrant(peer))
    const isPassedOn = successors.some((peer) => !uninformed.includes(peer))
    if (isPassedOn && !uninformed.some((peer) => this.#context.isConnected(peer))) return undefined
    return `waits until ${peersInReason(...uninformed)} received the release of its permit`
  }

  /** A member counts its grant until it receives the release, and grants no other permit meanwhile. */
  #countsGrant(peer: string): boolean {
    return this.#permitOf(peer)?.grants.some(({ holder }) => holder === this.#context.self) === true
  }

  /** A member that grants under the new roster knows that a majority of the old one adopted it. */
  #hasTakenOver(peer: string, roster: number): boolean {
    return (this.#permitOf(peer)?.active ?? 0) >= roster
  }

  /** What a member says of the permits of this peer's group. */
  #permitOf(peer: string): PermitRecord | undefined {
    const permit = this.#view.get(peer)?.permit
    return permit?.group === this.#context.group ? permit : undefined
  }

  farewell(now: number): void {
    this.#endsAt = now + FAREWELL_MS
  }

  /** After the last record: ends the process when it is time. Returns when that is, ms. */
  tick(now: number): number {
    if (this.#endsAt === undefined) return Number.POSITIVE_INFINITY
    if (now < this.#endsAt) return this.#endsAt
    const hashes = this.#orders().map(({ hash }) => hash)
    if (hashes.length === 0) return Number.POSITIVE_INFINITY
    this.#obeyed = [...this.#obeyed, ...hashes].slice(-MAX_OBEYED)
    this.#context.outbox.persist('left', this.#obeyed)
    this.#context.outbox.persist(AWAY, this.#ownRecord.incarnation)
    this.#context.outbox.send({ type: 'left' })
    return Number.POSITIVE_INFINITY
  }

  #orders(): readonly Statement[] {
    const stated = this.#context.statements.leaveOrders(this.#context.self)
    return stated.length === 0 ? stated : stated.filter(({ hash }) => !this.#obeyed.includes(hash))
  }
}
