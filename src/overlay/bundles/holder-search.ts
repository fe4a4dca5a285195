/**
 * Searches for a peer that has the missing pieces of a bundle (SPEC O7). The search starts when no piece is in flight and
 * no neighbour is known to have the missing pieces. That happens if an announcement was lost, every holder has timed out, or
 * only keepers have the bundle. The search requests pieces from peers that did not announce them, with exponential back-off.
 */
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { Bundle, Choice, HolderSearch } from './bundle-state.ts'
import { likelyKeepers } from './keepers.ts'
import type { UploadHours } from './upload-hours.ts'

export interface Searcher {
  readonly context: PeerContext
  readonly view: View
  readonly membership: Membership
  /** This is undefined if the peer may send pieces at any time. */
  readonly hours: UploadHours | undefined
}

/** Returns the request to make now, or the time of the next request. */
export function searchHolder(searcher: Searcher, bundle: Bundle, now: number): Choice | number {
  const { context, hours } = searcher
  const { roundMaxMs, keepMs, pieceTimeoutMs } = context.limits
  bundle.search ??= { at: undefined, backoffMs: pieceTimeoutMs, count: 0, since: undefined, dialledKeeper: undefined }
  const { search } = bundle
  search.since ??= now
  // Wait less than `keepMs`. Otherwise a holder that does not need the bundle could delete it between two requests.
  const mostMs = Math.max(Math.min(roundMaxMs, keepMs / 2), pieceTimeoutMs, hours?.pauseMs(bundle.version) ?? 0)
  // The wait ends early if the version is hastened, a later version arrives, or the clock is set.
  search.at = Math.min(search.at ?? now + search.backoffMs, now + mostMs)
  if (now < search.at) return search.at
  search.backoffMs = Math.min(2 * search.backoffMs, mostMs)
  search.at = now + search.backoffMs
  search.count += 1
  const index = context.generator.pick([...bundle.held.complement()])
  // The download may be stalled for a long time, so the objects should report its progress.
  context.report('stalledTransfer')
  const keeper = nextKeeper(searcher, search, bundle.table.sha256, now)
  // A neighbour that did not send the piece in time may still be the only peer that has it.
  const late = (search.count + 1) % 4 > 1 ? bundle.late.get(index)?.from : undefined
  return { index, from: keeper ?? late ?? context.generator.pick(context.neighbours) }
}

/**
 * Sends every second request to one of the bundle's keepers. If the keeper has to be dialled first, it gets the next request
 * instead, which follows after `pieceTimeoutMs`.
 */
function nextKeeper(searcher: Searcher, search: HolderSearch, sha256: string, now: number): string | undefined {
  const { context, view, membership } = searcher
  const dialled = search.dialledKeeper
  search.dialledKeeper = undefined
  if (dialled !== undefined && membership.book.connect(dialled)) return dialled
  if (search.count % 2 === 0) return undefined
  const keepers = likelyKeepers(context, view, membership, sha256)
  const keeper = keepers[((search.count - 1) / 2) % Math.max(1, keepers.length)]
  if (keeper === undefined || membership.book.connect(keeper)) return keeper
  search.dialledKeeper = keeper
  search.at = now + context.limits.pieceTimeoutMs
  return undefined
}
