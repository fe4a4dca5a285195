/** The place of a peer: a number from 0 to 1 that orders the peers for one upgrade, in the same way on every peer (SPEC S7). */
import { setBounded } from '../../caches.ts'
import type { FirstHosts } from '../../schedule/markers.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { decodeVersion } from '../../upgrade/version-facts.ts'

/** The cache holds the places for this many upgrades and peers, which takes a few megabytes at most. */
const MAX_SALTS = 8
const MAX_PLACES = 32_768

interface Hashing {
  hash53(text: string): number
}

/** The places by salt and peer, with the newest salt last. Simulated peers share one authority, and therefore one cache. */
const PLACES = new WeakMap<Hashing, Map<string, Map<string, number>>>()

/** Returns the place of a peer in the schedule of an upgrade. A release that names its first hosts has only one class. */
export function placeIn(authority: Hashing, { hash, manifest }: Entry, peer: string): number {
  const drawn = placeOf(authority, hash, peer)
  const first = decodeVersion(manifest.classes[0])?.firstHosts
  return first === undefined ? drawn : rearrange(first, peer, drawn)
}

/**
 * Gives each named host the share of the places that one host has on average, and spreads the other hosts over the rest (S69). A first
 * wave of some fraction thus keeps its size, and takes no other host if the named ones fill it.
 * @param drawn the place that the hash has given the peer
 */
export function rearrange({ peers, among }: FirstHosts, peer: string, drawn: number): number {
  // A host that joins later needs a place too.
  const shares = Math.max(among, peers.length + 1)
  const position = peers.indexOf(peer)
  if (position >= 0) return (position + 0.5) / shares
  return (peers.length + drawn * (shares - peers.length)) / shares
}

/** Returns the place that the hash alone gives a peer. @param salt the hash of the upgrade's entry, or the name of another order */
export function placeOf(authority: Hashing, salt: string, peer: string): number {
  const places = placesFor(authority, salt)
  const known = places.get(peer)
  if (known !== undefined) return known
  const place = authority.hash53(`${salt}/${peer}`) / 2 ** 53
  if (places.size < MAX_PLACES) places.set(peer, place)
  return place
}

function placesFor(authority: Hashing, salt: string): Map<string, number> {
  const bySalt = PLACES.get(authority) ?? new Map<string, Map<string, number>>()
  const known = bySalt.get(salt)
  if (known !== undefined) return known
  if (bySalt.size === 0) PLACES.set(authority, bySalt)
  const places = new Map<string, number>()
  setBounded(bySalt, salt, places, MAX_SALTS)
  return places
}
