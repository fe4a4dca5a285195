/**
 * The kinds of change that one component of a peer reports to the others. The code that makes a change calls
 * `PeerContext.report`. The table in `reconcile.ts` lists the components that each change wakes.
 */
export const CHANGES = [
  // ---- signed data
  /** An entry, a statement, an acceptance or a directive was stored. */
  'signed',
  'root',
  // ---- this peer
  /** The incarnation, the addresses or the ticket in this peer's record changed. */
  'identity',
  /** Another process has started or stopped signing records with this peer's key. */
  'foreignRecord',
  /** The clock, the load, a lock, the annex, the labels, or the permissions that the operator grants have changed. */
  'conditions',
  /** The host, an operator or a custom schedule has reported an event for an object. */
  'objectEvent',
  /** The objects were evaluated, so their phases, requests and reasons may have changed. */
  'objectStates',
  /** This peer has learned something new about the grants in its group. */
  'grants',
  // ---- other peers
  /** The connections, neighbours or contacts changed. */
  'contacts',
  /** The peer gained its first neighbour, or lost its last. */
  'isolation',
  /** More contacts are needed, or new contacts arrived while neighbours or group members are missing. */
  'shuffles',
  /** A record or an annex was stored or dropped. */
  'view',
  /** A peer that a schedule depends on, such as a canary, has published a new state. */
  'judgedPeers',
  /** The counts of the census changed. */
  'counts',
  /** A census epoch has begun, or the end of the current epoch has been scheduled. */
  'epoch',
  /** The next round of anti-entropy was brought forward. */
  'nextRound',
  // ---- bundles
  /** A bundle is ready or was lost, or another sixteenth of it has arrived. */
  'bundles',
  /** A download has stalled. */
  'stalledTransfer',
  /** Pieces can be requested or announced, or another peer's request is waiting. */
  'transfer'
] as const

export type Change = (typeof CHANGES)[number]

const BITS = new Map(CHANGES.map((change, index) => [change, 1 << index]))

/** A set of changes as the bits of one number. Nearly every step reports several changes, and this way it allocates nothing. */
export class ChangeSet {
  #bits = 0

  get isEmpty(): boolean {
    return this.#bits === 0
  }
  has(change: Change): boolean {
    return (this.#bits & BITS.get(change)!) !== 0
  }
  add(change: Change): void {
    this.#bits |= BITS.get(change)!
  }
  clear(): void {
    this.#bits = 0
  }

  /** Removes one change from a set that is not empty, and returns its index in `CHANGES`. */
  take(): number {
    const index = 31 - Math.clz32(this.#bits)
    this.#bits ^= 1 << index
    return index
  }
}
