/**
 * Lets a peer keep its runs of `migrateOnce` across a clean restart (SPEC L43). An order names one process, because a disk cannot
 * show whether it is a restored copy. The right to begin a run therefore has to pass from process to process, and only once:
 *
 * 1. A process that stops begins no further run. It stores a *will*, which names the process of a neighbour as its *witness*.
 * 2. A process that finds the will, and needs it, publishes a claim.
 * 3. The witness confirms only the first claimant. It remembers that in memory, which no backup restores.
 *
 * A disk that holds the will also holds every beginning from before it, and a second process on a copy of that disk is refused.
 * A crash leaves no will, and a witness that has restarted confirms nothing.
 */

import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import { MAX_SUCCESSORS, type Successor } from '../../protocol/run-facts.ts'

export const RUN_WILL = 'run-will'

/** How long a process waits for its witness. */
const PATIENCE_MS = 120_000
/** A witness must never forget a successor, so it confirms no more than this many. */
const MAX_CONFIRMED = 4096

interface Will {
  /** The process that has stopped. */
  readonly startId: string
  /** The earlier processes whose runs it had inherited. */
  readonly inherited: readonly string[]
  readonly witness: { readonly peer: string; readonly startId: string; readonly incarnation: number }
}

/** Whether this process may act for the process that an order names. */
export type Standing = 'entitled' | 'claiming' | 'refused'

export class Succession {
  readonly #context: PeerContext
  readonly #view: View
  readonly #membership: Membership
  readonly #will: Will | undefined
  /** This is undefined until the will is needed. */
  #standing: Standing | undefined
  #givesUpAt = 0
  /** The successors that this process has confirmed, by their peers and predecessors. */
  readonly #confirmed = new Map<string, string>()

  constructor(context: PeerContext, view: View, membership: Membership, stored: unknown) {
    this.#context = context
    this.#view = view
    this.#membership = membership
    this.#will = stored as Will | undefined
  }

  /** Returns the standing of this process towards the one with this id, and claims the will if that is what it takes. */
  claim(startId: string, now: number): Standing {
    const will = this.#will
    if (startId === this.#context.annex.startId) return 'entitled'
    if (will === undefined || ![will.startId, ...will.inherited].includes(startId)) return 'refused'
    if (this.#standing === undefined) {
      this.#standing = 'claiming'
      this.#givesUpAt = now + PATIENCE_MS
    }
    if (this.#standing === 'claiming') this.#standing = this.#readVerdict(will, now)
    return this.#standing
  }

  #readVerdict({ startId, witness }: Will, now: number): Standing {
    const { self, annex: own } = this.#context
    const annex = this.#view.annexes.get(witness.peer)?.annex
    if (annex?.startId === witness.startId) {
      const confirmed = annex.successors?.find((one) => one.peer === self && one.predecessor === startId)
      if (confirmed !== undefined) return confirmed.startId === own.startId ? 'entitled' : 'refused'
    } else if (annex !== undefined && annex.incarnation > witness.incarnation) return 'refused'
    return now < this.#givesUpAt ? 'claiming' : 'refused'
  }

  /** Publishes the claim of this process, and its verdicts as a witness. Returns the time of the next call. */
  advance(now: number): number {
    const context = this.#context
    const will = this.#will
    if (this.#standing === 'claiming') this.#standing = this.#readVerdict(will!, now)
    const isClaiming = this.#standing === 'claiming'
    const claim = isClaiming ? { predecessor: will!.startId, witness: will!.witness.startId } : undefined
    const confirmed = this.#confirmClaims()
    const successors = confirmed.length > 0 ? confirmed : undefined
    const { annex } = context
    if (JSON.stringify([claim, successors]) !== JSON.stringify([annex.claim, annex.successors]))
      context.annex = changedFields(annex, { claim, successors })
    if (!isClaiming) return Number.POSITIVE_INFINITY
    return Math.min(this.#givesUpAt, this.#membership.checkOn(will!.witness.peer, 0, now))
  }

  #confirmClaims(): Successor[] {
    const successors: Successor[] = []
    for (const { record } of this.#view.all()) {
      const { peer } = record
      const { claim, startId: claimant } = this.#view.annexes.get(peer)?.annex ?? {}
      if (claim === undefined || claimant === undefined || claim.witness !== this.#context.annex.startId) continue
      const key = `${peer} ${claim.predecessor}`
      if (!this.#confirmed.has(key) && this.#confirmed.size < MAX_CONFIRMED) this.#confirmed.set(key, claimant)
      const startId = this.#confirmed.get(key)
      if (startId !== undefined) successors.push({ peer, predecessor: claim.predecessor, startId })
    }
    return successors.slice(0, MAX_SUCCESSORS)
  }

  /**
   * Stores the will of this process, which must not begin a run afterwards.
   * @param named the processes that the open runs of this peer name
   */
  bequeath(named: readonly string[]): void {
    const { annex, outbox } = this.#context
    const witness = this.#chooseWitness()
    if (witness === undefined) return
    const earlier = this.#standing === 'entitled' ? [this.#will!.startId, ...this.#will!.inherited] : []
    const will: Will = { startId: annex.startId!, inherited: earlier.filter((id) => named.includes(id)), witness }
    outbox.persist(RUN_WILL, will)
  }

  #chooseWitness(): Will['witness'] | undefined {
    const context = this.#context
    for (const peer of context.neighbours) {
      const record = this.#view.get(peer)
      const annex = this.#view.annexes.get(peer)?.annex
      if (record === undefined || annex?.startId === undefined) continue
      if (context.isConnected(peer) && !isWrittenOff(record, context.statements))
        return { peer, startId: annex.startId, incarnation: annex.incarnation }
    }
    return undefined
  }
}
