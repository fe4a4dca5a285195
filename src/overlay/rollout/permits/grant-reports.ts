/**
 * Tracks which members of this peer's group have *reported* since this peer started, by sending their own record (SPEC P12).
 * Most members report when they become neighbours. This class requests the records of the others.
 */
import { SmallMap, SmallSet } from '../../../small-map.ts'
import type { Membership } from '../../membership/membership.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { PermitRecord } from '../../protocol/record.ts'

/** A neighbour that has not reported within this time is asked for its record. The request is repeated at the same interval. */
const ASK_MS = 1_000

export class GrantReports {
  readonly #context: PeerContext
  readonly #membership: Membership
  readonly #reported = new SmallSet<string>()
  /** The members whose connection has broken since their last report. They may have restarted, so their records prove nothing. */
  #outdated: Set<string> | undefined
  /** For each neighbour that has not reported, the time at which it was last asked or became a neighbour. */
  readonly #askedAt = new SmallMap<string, number>()
  /** The newest roster that any member has adopted, and the newest roster under which any member gives grants. */
  adopted = 0
  active = 0
  /** A counter that increases with every change. */
  changes = 0

  constructor(context: PeerContext, membership: Membership) {
    this.#context = context
    this.#membership = membership
  }

  has(peer: string): boolean {
    return this.#reported.has(peer)
  }

  isOutdated(peer: string): boolean {
    return this.#outdated?.has(peer) === true
  }

  onDisconnected(peer: string): void {
    if (this.has(peer)) this.#outdated = (this.#outdated ?? new Set()).add(peer)
  }

  /**
   * Forgets all reports after a duplicate of this peer has exited, because the duplicate may have given grants that this
   * process does not know of.
   */
  reset(): void {
    this.#reported.clear()
    this.#askedAt.clear()
    this.changes += 1
    this.adopted = 0
    this.active = 0
  }

  /** Records a member's report. Returns whether it contains anything new. */
  receive(peer: string, permit: PermitRecord | undefined): boolean {
    const { adopted = 0, active = 0 } = permit ?? {}
    const isNews =
      this.#outdated?.delete(peer) || !this.#reported.has(peer) || adopted > this.adopted || active > this.active
    this.adopted = Math.max(this.adopted, adopted)
    this.active = Math.max(this.active, active)
    this.#reported.add(peer)
    this.#askedAt.delete(peer)
    if (isNews) this.changes += 1
    return isNews
  }

  /** Asks the neighbours that have not reported. Returns the time of the next run. */
  tick(now: number): number {
    let next = Number.POSITIVE_INFINITY
    for (const peer of this.#membership.groupNeighbours()) {
      if (this.#reported.has(peer) && !this.isOutdated(peer)) continue
      const askedAt = this.#askedAt.get(peer)
      const isDue = askedAt !== undefined && now >= askedAt + ASK_MS
      // The request has the lowest possible stamp, so that the peer always responds with its own record.
      if (isDue) this.#context.outbox.sendMessage(peer, { kind: 'request', records: [[peer, 0, 0]] })
      if (isDue || askedAt === undefined) this.#askedAt.set(peer, now)
      next = Math.min(next, this.#askedAt.get(peer)! + ASK_MS)
    }
    return next
  }
}
