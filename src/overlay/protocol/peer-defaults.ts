/** The configuration of a peer (SPEC O1), and the defaults for its limits, intervals and timeouts. All times are in milliseconds. */

import type { DailyWindow } from '../../schedule/window.ts'
import type { Ticket } from '../../trust/ticket.ts'
import { DEFAULT_KEPT_RELEASES } from '../../upgrade/standing/kept-releases.ts'
import type { AnnexFields } from './annex.ts'

/** The complete configuration of one peer. The core reads nothing from the environment. */
export interface PeerInit {
  peer: string
  group: string | null
  labels: Record<string, string>
  addresses: string[]
  /** The classes that this node hosts, or null for every class of the fleet. */
  classes: string[] | null
  /** The classes that start with the data of an existing service on this host. */
  adopt?: readonly string[]
  /** The permissions that the operator grants to confined code, or undefined if code is not confined (H11). */
  allowed?: readonly string[] | undefined
  /** The names of the functions that the program around this peer provides (V22). @default none */
  provided?: readonly string[] | undefined
  /** Why the peer may run no code that it does not run already. It is set if code would be unconfined without consent (H9). */
  sandboxFault?: string | undefined
  /** Whether the driver performs `rehearsal` effects. Otherwise no version is rehearsed. */
  rehearses?: boolean
  /**
   * A lean peer publishes no waits or verdicts, takes no acceptances or directives, and remembers no hosts (O31). A simulation of a
   * million peers needs that to fit into memory.
   */
  isLean?: boolean
  /** The hours in which the peer sends bundles to other peers. By default, it sends them at any time. */
  uploadHours?: DailyWindow | undefined
  /** The signed ticket that admits this peer to a private fleet. */
  ticket?: string | undefined
  /** The contents of `ticket`, if the peer is to start with it even if the newest root does not accept its signatures (SPEC A10). */
  unverifiedTicket?: Ticket | undefined
  /** The initial fields of the peer's annex. */
  annex?: AnnexFields
  /** The peers to dial at startup. */
  bootstrap: { peer: string; addresses: string[] }[]
  /** The seed of the peer's random generator. */
  seed: number
  limits?: Partial<PeerLimits>
}

export interface PeerLimits {
  /** The target number of neighbours. @default 8 */
  degree: number
  /** The maximum number of neighbours. @default 12 */
  degreeMax: number
  /** The number of spare contacts, which are used to replace neighbours and to detect partitions. @default 32 */
  passive: number
  /** The maximum number of stored records. @default 256 */
  view: number
  /**
   * The maximum number of records of randomly sampled peers, once the fleet is known to be larger than the view. Each record
   * costs about 200 bytes, plus a stamp in every digest. Guards rely on this sample, whose error is about 1/√n.
   * @default 256
   */
  strangers: number
  /** A peer leaves the view if it has been silent for this long and then cannot be dialled. @default 259200000 */
  silentMs: number
  /** The initial and the maximum interval between rounds of anti-entropy. @default 1000, 60000 */
  roundMs: number
  roundMaxMs: number
  /**
   * In a fleet larger than the view, the maximum interval between rounds, and between full exchanges of records. A peer whose
   * schedule waits for other peers uses a sixth of `roundMaxLargeMs`.
   * @default 1800000, 7200000
   */
  roundMaxLargeMs: number
  recordsMs: number
  /** The minimum length of a census epoch. It is several times longer than it takes for counts to reach every peer. @default 5400000 */
  epochMs: number
  /** Changed census counts are sent within this time, and counts of failures within a fifth of it. @default 60000 */
  censusMs: number
  /**
   * In a fleet of 2000 or more peers, the minimum interval at which each peer sends changed counts, unless a schedule reads the
   * counts.
   * @default 1200000
   */
  censusLargeMs: number
  /** How long an upgrade waits for running calls to finish. @default 10000 */
  drainMs: number
  /** The maximum number of outstanding piece requests, across all neighbours. Distant neighbours get more (O7). @default 8 */
  piecesInFlight: number
  /** How long a bundle is kept once no peer, including this one, needs it. @default 600000 */
  keepMs: number
  /** How many releases of each application keep their code for a rollback. @default 5 */
  keepReleases: number
  /** If a piece does not arrive within this time, it is requested from another peer. @default 10000 */
  pieceTimeoutMs: number
}

export const DEFAULT_LIMITS: PeerLimits = {
  degree: 8,
  degreeMax: 12,
  passive: 32,
  view: 256,
  strangers: 256,
  silentMs: 3 * 24 * 3_600_000,
  roundMs: 1_000,
  roundMaxMs: 60_000,
  roundMaxLargeMs: 30 * 60_000,
  recordsMs: 2 * 60 * 60_000,
  epochMs: 90 * 60_000,
  censusMs: 60_000,
  censusLargeMs: 20 * 60_000,
  drainMs: 10_000,
  piecesInFlight: 8,
  keepMs: 600_000,
  keepReleases: DEFAULT_KEPT_RELEASES,
  pieceTimeoutMs: 10_000
}
