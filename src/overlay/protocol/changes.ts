/**
 * What can change in a peer and concern another component (SPEC O13). The place where it changes reports it, by `PeerContext.report`.
 * The table in `reconcile.ts` says which components each change wakes.
 */
export type Change =
  // ---- what is signed
  /** An entry or a statement was stored. */
  | 'signed'
  | 'root'
  // ---- this peer
  /** What its record says beside the objects: incarnation, addresses, ticket. */
  | 'identity'
  /** Another process signs records with its key, or has stopped doing so. */
  | 'foreignRecord'
  /** Its clock, its load, a lock, its annex, or what the operator allows. */
  | 'conditions'
  /** The host, an operator or the code of a schedule has reported on an object. */
  | 'objectEvent'
  /** Objects have run: their phases, wishes and reasons may be others. */
  | 'objectStates'
  /** What is known of the grants of its group. */
  | 'grants'
  // ---- other peers
  /** Connections, neighbours or contacts. */
  | 'contacts'
  /** The first neighbour has come, or the last one is gone. */
  | 'isolation'
  /** More contacts are needed, or have come while neighbours or members of the group are missing. */
  | 'shuffles'
  /** A record or an annex was stored or dropped. */
  | 'view'
  /** A judged peer has shown something new. */
  | 'judgedPeers'
  /** The census counts other peers. */
  | 'counts'
  /** An epoch of the census has begun, or is to end. */
  | 'epoch'
  /** The next round of anti-entropy was brought forward. */
  | 'nextRound'
  // ---- bundles
  /** A bundle is ready or lost, or a sixteenth more of it is here. */
  | 'bundles'
  /** Pieces do not come. */
  | 'stalledTransfer'
  /** Pieces may be requested or announced, or a request of another peer waits. */
  | 'transfer'
