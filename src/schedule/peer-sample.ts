/**
 * The view that schedules have of other peers (SPEC S8, O9). A *panel* is a bounded set of peers, such as the
 * canaries. All peers eventually agree on its members, whatever the size of the fleet. Each member's state comes from its
 * signed record.
 */

/**
 * Only this many members of a panel are judged, namely the members with the lowest places. That gives enough evidence at a
 * constant cost.
 */
export const MAX_JUDGED = 64
/** A panel is trusted once its members have been the same for this long, because gossip needs a few rounds. */
export const SETTLE_MS = 15_000

/** Selects the members of a panel: by a range of places in millionths, by the values of a label, or by a hosted class. */
export type Filter =
  | { by: 'place'; from: number; to: number }
  | { by: 'label'; label: string; values: readonly string[] }
  | { by: 'class'; class: string; version: number }

/** Which peers are counted when readiness is checked: the peer's neighbours, the members of its group, or all peers that it knows. */
export type ReadinessScope = 'neighbours' | 'group' | 'sample'

/**
 * A peer's state with respect to a version:
 * - `runs`: The object serves this version or a later one.
 * - `sick`: It has this version or a later one, but is crashing or not serving.
 * - `failed`: It rolled back from the version.
 * - `waits`: It knows of the upgrade, and is waiting or upgrading.
 * - `behind`: It does not know of the upgrade.
 */
export type VersionState = 'runs' | 'waits' | 'behind' | 'failed' | 'sick'

export interface Candidate {
  readonly peer: string
  /** The peer's pseudorandom position in the order of the upgrade, from 0 to 1. */
  readonly place: number
  readonly state: VersionState
  /** The reason why the peer is waiting or has failed, taken from its record. */
  readonly reason: string
  /** Among independent hosts, when the peer installed the version or failed to, in Unix milliseconds on its own clock. */
  readonly triedAt?: number
}

export interface Panel {
  /**
   * The members in the order in which they go, possibly including this peer. That is the order of their places, unless the hosts are
   * independent (S54) or one has been held (S70). A panel that selects by label lists all known members.
   */
  readonly judged: readonly Candidate[]
  /** How long the members have been the same, or undefined while this peer has no neighbour. */
  readonly settledMs: number | undefined
  /** For a panel that selects by label, whether any member has been known at any time since the upgrade arrived (S47). */
  readonly wasKnown: boolean
}

/** The peers that a schedule can observe, for one upgrade of one object. */
export interface PeerSample {
  readonly self: string
  readonly version: number
  /** The time until the next hold of a host expires, which may change a panel (S70). */
  readonly holdEndsInMs?: number | undefined
  /** This peer's own place, from 0 to 1. */
  readonly place: number
  /** Whether the hosts are independent (S53). The panels then leave out the offline hosts. @default false */
  readonly areIndependent?: boolean
  /** Whether the version is a cleared release, or one that a cleared rollback restores (L46). @default false */
  isCleared?(): boolean
  panel(filter: Filter): Panel
  /** Counts the other known peers with a place in this range, and how many of them run the version. */
  countBetween(from: number, to: number, except?: readonly Candidate[]): { known: number; run: number }
  /** Counts the known peers including this peer, and how many are ready or upgraded. For `group`, both are 0 if there is no group. */
  countReady(of: ReadinessScope): { known: number; ready: number; settledMs: number | undefined }
}
