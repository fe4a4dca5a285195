/**
 * The keepers of a bundle are the peers that store it for others, even if they do not need it (SPEC B2). They are chosen by
 * rendezvous hashing: each peer hashes the bundle with every peer in its view, and the lowest few hashes win.
 */
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft } from '../protocol/record.ts'

/** The number of keepers of each bundle. */
export const KEEPERS = 3
/** The number of peers that are asked for a bundle. It exceeds `KEEPERS`, because other peers have different views. */
const ASKED = 8

const hashWith = (context: PeerContext, sha256: string, peer: string): number => context.hash53(`${sha256}/${peer}`)

function* others({ self }: PeerContext, view: View): Generator<string> {
  for (const { record } of view.all()) if (record.peer !== self && !hasLeft(record)) yield record.peer
}

/** Whether this peer is a keeper according to its own view. */
export function isKeeper(context: PeerContext, view: View, sha256: string): boolean {
  const own = hashWith(context, sha256, context.self)
  let lower = 0
  // This loop avoids allocations, because every peer of a large fleet runs it several times for each upgrade.
  for (const { record } of view.all()) {
    if (record.peer === context.self || hasLeft(record) || hashWith(context, sha256, record.peer) >= own) continue
    lower += 1
    if (lower === KEEPERS) return false
  }
  return true
}

/** Returns the peers that should have a bundle, most likely first. */
export function likelyKeepers(context: PeerContext, view: View, { passive }: Membership, sha256: string): string[] {
  const hashes: [hash: number, peer: string][] = []
  // In a large fleet the view may contain no keeper, so the passive view supplies more candidates.
  for (const peer of new Set([...others(context, view), ...passive.peers()]))
    hashes.push([hashWith(context, sha256, peer), peer])
  hashes.sort((a, b) => a[0] - b[0])
  return hashes.slice(0, ASKED).map(([, peer]) => peer)
}
