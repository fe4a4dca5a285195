/**
 * Takes a peer out of the fleet when a signed `leave` command tells it to (SPEC O12, P11). The peer starts no new upgrade,
 * finishes the current upgrade, waits until it has been removed from its group's roster, sends its last record, and exits.
 * After a crash, the next process continues the departure. A peer that has left stays inactive until an operator runs `upstart
 * return` on its host.
 */
import { peersInReason } from '../../../format.ts'
import type { Statement } from '../../../statements/statement.ts'
import type { SelfRecord } from '../../gossip/self-record.ts'
import type { View } from '../../gossip/view.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { MAX_OBEYED, type PermitRecord } from '../../protocol/record.ts'
import type { PermitState } from './permits.ts'

/** How long the process waits for its last record to be sent before it exits. */
const FAREWELL_MS = 500
const NONE: readonly string[] = []
/** The snapshot key that marks a peer that has left. */
export const AWAY = 'away'

/**
 * Whether the peer with this snapshot has left the fleet and has not rejoined it. The key stores the incarnation in which the
 * peer left, because the presence of the key is not enough: an older release ignores the key, and makes the peer rejoin simply
 * by starting a new incarnation.
 */
export function isAwayIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  const peer = snapshot.get('peer') as { incarnation: number } | undefined
  return peer !== undefined && snapshot.get(AWAY) === peer.incarnation
}

export class Departure {
  readonly #context: PeerContext
  readonly #view: View
  readonly #ownRecord: SelfRecord
  /** The hashes of the `leave` commands that were carried out. A peer that has returned does not obey them again. */
  #obeyed: readonly string[]
  /** The time at which the process exits, or undefined before the last record is sent. */
  #endsAt: number | undefined
  #isAway: boolean

  /** @param snapshot the key-value pairs that earlier runs persisted */
  constructor(context: PeerContext, view: View, ownRecord: SelfRecord, snapshot: ReadonlyMap<string, unknown>) {
    this.#context = context
    this.#view = view
    this.#ownRecord = ownRecord
    this.#obeyed = (snapshot.get('left') as string[] | undefined) ?? NONE
    this.#isAway = isAwayIn(snapshot)
  }

  /** Whether an earlier process left the fleet, and no operator has made the peer rejoin since. */
  get isAway(): boolean {
    return this.#isAway
  }

  /** Makes the peer rejoin the fleet if it had left. */
  join(): void {
    if (!this.#isAway) return
    this.#isAway = false
    this.#context.outbox.forget(AWAY)
  }

  /** Whether this peer has been told to leave. If so, it starts no upgrade. */
  get isRequested(): boolean {
    return this.#pendingCommands().length > 0
  }
  /** The number of `leave` commands that earlier runs carried out. */
  get obeyed(): number {
    return this.#obeyed.length
  }
  /** Whether the peer has sent its last record, in this process or in an earlier one. */
  get isGone(): boolean {
    return this.#isAway || this.#endsAt !== undefined
  }

  /** Returns a sentence that says why the peer cannot leave yet, or undefined if it can. */
  obstacle(permit: PermitState, busy: string | undefined): string | undefined {
    if (busy !== undefined) return `waits until the upgrade of ${busy} ends`
    if (permit.asking > 0) return 'releases its permit'
    const roster = this.#context.statements.currentRoster(this.#context.group)
    if (roster === undefined) return undefined
    const { group, number: newest, members } = roster
    const others = members.filter((peer) => peer !== this.#context.self)
    // No other member remains that could need this peer's grant.
    if (others.length === 0) return undefined
    if (others.length < members.length)
      return `waits for a roster of group ${group} that omits this peer; sign the roster with "upstart leave" or "upstart roster"`
    const successors = others.filter((peer) => this.#hasTakenOver(peer, newest))
    if (permit.adopted < newest || successors.length === 0)
      return `waits until one of these members of group ${group} has adopted roster ${newest}: ${peersInReason(...others)}`
    // This peer cannot resend the release of its permit after it has left, so members that are unreachable now must learn of
    // the release from another member.
    const uninformed = others.filter((peer) => this.#countsGrant(peer))
    const isPassedOn = successors.some((peer) => !uninformed.includes(peer))
    if (isPassedOn && !uninformed.some((peer) => this.#context.isConnected(peer))) return undefined
    return `waits for ${peersInReason(...uninformed)} to learn that it has released its permit`
  }

  /**
   * Whether a member still has a grant outstanding for this peer. If so, the member cannot give that grant to another peer
   * until it sees that the permit was released.
   */
  #countsGrant(peer: string): boolean {
    return this.#permitOf(peer)?.grants.some(({ holder }) => holder === this.#context.self) === true
  }

  /** Whether a member gives grants under the new roster, which shows that a majority of the old roster has adopted it. */
  #hasTakenOver(peer: string, roster: number): boolean {
    return (this.#permitOf(peer)?.active ?? 0) >= roster
  }

  /** Returns a member's permit record, if it is for this peer's group. */
  #permitOf(peer: string): PermitRecord | undefined {
    const permit = this.#view.get(peer)?.permit
    return permit?.group === this.#context.group ? permit : undefined
  }

  farewell(now: number): void {
    this.#endsAt = now + FAREWELL_MS
  }

  /** Makes the process exit once the last record has had time to be sent. Returns the time of the exit. */
  tick(now: number): number {
    if (this.#endsAt === undefined) return Number.POSITIVE_INFINITY
    if (now < this.#endsAt) return this.#endsAt
    const hashes = this.#pendingCommands().map(({ hash }) => hash)
    if (hashes.length === 0) return Number.POSITIVE_INFINITY
    this.#obeyed = [...this.#obeyed, ...hashes].slice(-MAX_OBEYED)
    this.#context.outbox.persist('left', this.#obeyed)
    this.#context.outbox.persist(AWAY, this.#ownRecord.incarnation)
    this.#context.outbox.send({ type: 'left' })
    return Number.POSITIVE_INFINITY
  }

  #pendingCommands(): readonly Statement[] {
    const stated = this.#context.statements.leaveOrders(this.#context.self)
    return stated.length === 0 ? stated : stated.filter(({ hash }) => !this.#obeyed.includes(hash))
  }
}
