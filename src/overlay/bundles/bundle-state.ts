/** The transfer state of one bundle from the upgrade log (SPEC O7). All times are in milliseconds. */
import { SmallMap } from '../../small-map.ts'
import type { BundleTable } from '../../upgrade/manifest.ts'
import { PieceSet } from './piece-set.ts'

/** The part of a bundle that was on disk at startup. */
export interface Stored {
  pieces: Uint8Array
  unpacked: boolean
}

/** A piece to request, and the neighbour to ask. */
export interface Choice {
  index: number
  from: string
}

/** A piece that was requested from a neighbour. */
export interface PieceRequest {
  readonly from: string
  readonly requestedAt: number
  /** The time at which the request counts as lost. */
  deadline: number
  /** The arrival time that the neighbour first estimated, or undefined if it has not responded. */
  expectedAt: number | undefined
  /** Whether the deadline was extended because it passed while this peer was not getting CPU time. */
  isExtended: boolean
  /**
   * Set when the request is withdrawn. It moves to the neighbour `to` once `from` confirms that it will not send the piece.
   * `too late` means that `from` is already sending it.
   */
  move: { readonly to: string } | 'too late' | undefined
  /** The piece that `from` has begun to send while this request was open. With super-seeding, it may be one that was not requested. */
  arriving: number | undefined
}

/** The state of the search for pieces that no neighbour has announced. */
export interface HolderSearch {
  /** The time of the next request, or undefined if none is scheduled. */
  at: number | undefined
  backoffMs: number
  count: number
  /** When the search began, or undefined if a piece has arrived since. */
  since: number | undefined
  /** The keeper that is being dialled for the next request. */
  dialledKeeper: string | undefined
}

export interface Bundle {
  readonly table: BundleTable
  readonly version: number
  /** Bundles with lower values are fetched first. Infinity means that the bundle is not fetched. */
  priority: number
  /**
   * Whether this peer runs the bundle's code, and so unpacks the bundle when it is complete. Otherwise the peer only stores the
   * bundle for other peers.
   */
  isNeeded: boolean
  held: PieceSet

  // ---- fetching
  readonly holders: PiecesByHolder
  /** The outstanding requests by piece, oldest first. */
  readonly requests: SmallMap<number, PieceRequest>
  /** The last timed-out or overtaken request for each piece. The neighbour may still send the piece. */
  readonly late: SmallMap<number, PieceRequest>
  /** The pieces that have arrived and are being verified and stored, each with its sender. */
  readonly storing: SmallMap<number, string>
  /** This is set once no neighbour is known to have the missing pieces. */
  search: HolderSearch | undefined

  // ---- the disk
  /** The state of copying the pieces that this bundle shares with other local bundles. That happens before the first request. */
  reuse: 'due' | 'under way' | 'done'
  unpacking: 'due' | 'under way' | 'done'
  /**
   * The time of the next attempt to unpack after a disk failure, and the back-off to use if that attempt fails too. `at` is
   * undefined during the attempt.
   */
  retry: { at: number | undefined; backoffMs: number } | undefined
  /** How many times the unpacked content has failed to match its hash. */
  failures: number
  /** Whether the disk was full at the last attempt. */
  isDiskFull: boolean
  /** Whether another sixteenth of the bundle has arrived since progress was last reported to the objects, and the time of that report. */
  hasProgress: boolean
  shownAt: number

  // ---- sending
  /** The pieces in the last announcement, and the time of that announcement. */
  announced: PieceSet
  announcedAt: number
  /** Whether the bundle was removed or lost pieces since the last announcement. */
  isRemovalUnannounced: boolean
  /** For a bundle that an operator uploaded, the pieces that have not been sent to any neighbour yet. */
  unsent: PieceSet
  /** The last time at which another peer requested a piece. */
  lastRequestedAt: number
}

/** The bundles, by hash. */
export type Bundles = SmallMap<string, Bundle>

export function createBundle(table: BundleTable, version: number, stored: Stored | undefined): Bundle {
  const count = table.pieces.length
  const none = PieceSet.none(count)
  const held = stored === undefined ? none : stored.unpacked ? PieceSet.all(count) : PieceSet.of(stored.pieces, count)
  return {
    table,
    version,
    priority: Number.POSITIVE_INFINITY,
    isNeeded: false,
    held,
    holders: new SmallMap(),
    requests: new SmallMap(),
    late: new SmallMap(),
    storing: new SmallMap(),
    search: undefined,
    reuse: 'due',
    unpacking: stored?.unpacked ? 'done' : 'due',
    retry: undefined,
    failures: 0,
    isDiskFull: false,
    hasProgress: false,
    shownAt: 0,
    announced: held,
    announcedAt: 0,
    isRemovalUnannounced: false,
    unsent: none,
    lastRequestedAt: 0
  }
}

export const createRequest = (from: string, requestedAt: number, deadline: number): PieceRequest => ({
  from,
  requestedAt,
  deadline,
  expectedAt: undefined,
  isExtended: false,
  move: undefined,
  arriving: undefined
})

export const lengthOf = ({ table }: Bundle, index: number): number => table.lengths?.[index] ?? table.pieceLength

export const isWanted = ({ held, priority }: Bundle): boolean => !held.isWhole && priority < Number.POSITIVE_INFINITY

/** Counts the pieces that are requested or are being stored. */
export const countInFlight = ({ requests, storing }: Bundle): number => requests.size + storing.size

/** Returns the pieces that are neither stored nor in flight. */
export function unrequested({ held, requests, storing }: Bundle): PieceSet {
  const inFlight = [...requests.keys(), ...storing.keys()]
  for (const { arriving } of requests.values()) if (arriving !== undefined) inFlight.push(arriving)
  return held.complement(inFlight)
}

/**
 * Chooses the piece to send, like super-seeding in BitTorrent. If this peer is the only source of a bundle, it responds with a
 * piece that it has not sent yet, even if another piece was requested. Its neighbours choose their pieces independently, so
 * they would otherwise fetch some pieces several times while other pieces have not been fetched at all.
 * @param isQueued whether a piece is already queued for the receiver
 */
export function superSeed(
  bundle: Bundle,
  receiver: string,
  requested: number,
  isQueued: (index: number) => boolean
): number {
  const { unsent, held, holders } = bundle
  if (unsent.size === 0) return requested
  const isUseful = (index: number): boolean => held.has(index) && !holds(holders, receiver, index) && !isQueued(index)
  const index = unsent.has(requested) ? requested : ([...unsent].find(isUseful) ?? requested)
  bundle.unsent = unsent.without(index)
  return index
}

/** The pieces that each neighbour has. Neighbours are ordered by the time of their first announcement. */
export type PiecesByHolder = SmallMap<string, PieceSet>

export const holds = (holders: PiecesByHolder, peer: string, index: number): boolean =>
  holders.get(peer)?.has(index) === true

export const countHoldersOf = (holders: PiecesByHolder, index: number): number =>
  holders.count((pieces) => pieces.has(index))

/**
 * Records that a neighbour sent a piece. If the neighbour had not announced the piece, an announcement was lost, so the
 * neighbour is assumed to have all pieces. Its `lack` messages correct that assumption.
 */
export function noteSent(holders: PiecesByHolder, peer: string, index: number, count: number): void {
  if (!holds(holders, peer, index)) holders.set(peer, PieceSet.all(count))
}

export function noteMissing(holders: PiecesByHolder, peer: string, index: number): void {
  const pieces = holders.get(peer)
  if (pieces !== undefined) holders.set(peer, pieces.without(index))
}
