/**
 * The settings that differ between a small fleet, in which every peer stores every record, and a large fleet, in which each
 * peer stores a sample. The cost per peer must not grow with the fleet, so a large fleet turns off whatever is only worthwhile
 * when all peers know each other.
 */
const MINUTE_MS = 60_000

export interface FleetSize {
  /** Whether a peer fetches every record that a neighbour lists. If not, an unknown record is simply left out of the peer's sample. */
  readonly keepsEveryRecord: boolean
  /** Whether the number of peers on a version is estimated by the census, instead of being counted in the view. */
  readonly estimatesByCensus: boolean
  /**
   * Whether every change of a record brings the next round forward. Otherwise the round is brought forward only for records
   * that schedules depend on.
   */
  readonly awaitsEveryChange: boolean
  /** Whether neighbours exchange only the important updates. If so, they rarely compare whole views, because no two views are equal. */
  readonly comparesSamples: boolean
  /** Whether an unreachable peer is simply replaced by another peer, instead of being searched for. */
  readonly replacesStrangers: boolean
  /** Whether the members of a group search for each other, because they may never meet by chance. */
  readonly searchesForGroup: boolean
  /**
   * The interval at which a peer connects to a random contact. A single connection across a partition heals it, so a fleet of
   * fifty peers heals in about a minute. A large fleet can use a longer interval, because more peers are trying, and because
   * each new neighbour changes the content of views that are at capacity.
   */
  readonly exploreMs: number
  /** The longest interval between the shuffles that a peer starts while its neighbours stay the same. */
  readonly shuffleMaxMs: number
  /** The factor by which an epoch of the census exceeds `epochMs`. In a large fleet, counts take longer to reach every peer. */
  readonly epochFactor: number
}

export const WITHIN_VIEW: FleetSize = {
  keepsEveryRecord: true,
  estimatesByCensus: false,
  awaitsEveryChange: true,
  comparesSamples: false,
  replacesStrangers: false,
  searchesForGroup: false,
  exploreMs: 30 * MINUTE_MS,
  shuffleMaxMs: 30 * MINUTE_MS,
  epochFactor: 1
}

export const BEYOND_VIEW: FleetSize = {
  keepsEveryRecord: false,
  estimatesByCensus: true,
  awaitsEveryChange: false,
  comparesSamples: true,
  replacesStrangers: true,
  searchesForGroup: true,
  exploreMs: 4 * 60 * MINUTE_MS,
  shuffleMaxMs: 2 * 60 * MINUTE_MS,
  epochFactor: 3
}
