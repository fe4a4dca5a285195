/** The state of the transfer of one bundle that the log names (SPEC O7). */
import { SmallMap } from '../../small-map.ts'
import type { BundleTable } from '../../upgrade/manifest.ts'
import { PieceSet } from './piece-set.ts'

/** What the disk held of a bundle at the start. */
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
  /** When it counts as lost, ms. */
  deadline: number
  /** When the piece is expected, by the neighbour's first answer, ms; undefined: it has not answered. */
  expectedAt: number | undefined
  /** Its deadline passed while this peer did not run. */
  isExtended: boolean
  /**
   * Undefined unless it was withdrawn. Then it is made `to` another neighbour once `from` has confirmed that it will not send the piece;
   * `too late`: it is sending it.
   */
  move: { readonly to: string } | 'too late' | undefined
}

/** Requests for pieces that no neighbour has announced. */
export interface HolderSearch {
  /** When the next one is made, ms; undefined: none is planned. */
  at: number | undefined
  backoffMs: number
  count: number
  /** The keeper that is dialled for the next one. */
  dialledKeeper: string | undefined
}

export interface Bundle {
  readonly table: BundleTable
  readonly version: number
  /** The lowest is fetched first; Infinity: it is not fetched. */
  priority: number
  /** This peer runs its code, so it is unpacked when complete; otherwise it is only held for others. */
  isNeeded: boolean
  held: PieceSet

  // ---- fetching
  readonly holders: PiecesByHolder
  /** By piece, the oldest first. */
  readonly requests: SmallMap<number, PieceRequest>
  /** Pieces that were given up at a neighbour, which may still send them: the last request of each. */
  readonly late: SmallMap<number, PieceRequest>
  /** Pieces that have arrived, and that the disk verifies and stores, with their senders. */
  readonly storing: SmallMap<number, string>
  /** Undefined until no neighbour is known to hold what is missing. */
  search: HolderSearch | undefined

  // ---- the disk
  /** Copying of pieces that other bundles on this disk have in common with it; it precedes the first request. */
  reuse: 'due' | 'under way' | 'done'
  unpacking: 'due' | 'under way' | 'done'
  /** After a failure of the disk: when unpacking is retried, ms (undefined: that has begun), and the back-off after that. */
  retry: { at: number | undefined; backoffMs: number } | undefined
  /** How often its pieces did not unpack to what its hash says. */
  failures: number
  /** The disk had no space for it at the last attempt. */
  isDiskFull: boolean
  /** A sixteenth more of it is here than objects were told, and when they were told last, ms. */
  hasProgress: boolean
  shownAt: number

  // ---- sending
  /** What neighbours were told last, and when, ms. */
  announced: PieceSet
  announcedAt: number
  /** It was removed, or pieces of it were lost, and neighbours were not told yet. */
  isRemovalUnannounced: boolean
  /** Pieces of an uploaded bundle that were not sent to any neighbour yet. */
  unsent: PieceSet
  /** When a peer last requested a piece of it, ms. */
  lastRequestedAt: number
}

/** By their hashes. */
export type Bundles = SmallMap<string, Bundle>

export function bundleOf(table: BundleTable, version: number, stored: Stored | undefined): Bundle {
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

export const requestOf = (from: string, requestedAt: number, deadline: number): PieceRequest => ({
  from,
  requestedAt,
  deadline,
  expectedAt: undefined,
  isExtended: false,
  move: undefined
})

export const lengthOf = ({ table }: Bundle, index: number): number => table.lengths?.[index] ?? table.pieceLength

export const isWanted = ({ held, priority }: Bundle): boolean => !held.isWhole && priority < Number.POSITIVE_INFINITY

/** Pieces that are requested, or that the disk stores. */
export const countInFlight = ({ requests, storing }: Bundle): number => requests.size + storing.size

/** Pieces that are neither here nor in flight. */
export const unrequested = ({ held, requests, storing }: Bundle): PieceSet =>
  held.complement([...requests.keys(), ...storing.keys()])

/**
 * Like BitTorrent's super-seeding: the only source of a bundle answers with a piece that it has not sent yet, whichever was
 * requested. Its neighbours choose independently, and would request some pieces many times before others once.
 * @param isQueued whether the piece is on its way to the receiver already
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

/** By neighbour, in the order of their first announcements. */
export type PiecesByHolder = SmallMap<string, PieceSet>

export const holds = (holders: PiecesByHolder, peer: string, index: number): boolean =>
  holders.get(peer)?.has(index) === true

export const countHoldersOf = (holders: PiecesByHolder, index: number): number =>
  holders.count((pieces) => pieces.has(index))

/**
 * The neighbour sent a piece. If it had not announced it an announcement was lost, so it is assumed to hold all; its `lack`
 * messages correct that.
 */
export function noteSent(holders: PiecesByHolder, peer: string, index: number, count: number): void {
  if (!holds(holders, peer, index)) holders.set(peer, PieceSet.all(count))
}

export function noteMissing(holders: PiecesByHolder, peer: string, index: number): void {
  const pieces = holders.get(peer)
  if (pieces !== undefined) holders.set(peer, pieces.without(index))
}
