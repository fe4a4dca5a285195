/** The place of a peer: a number from 0 to 1 that orders the peers for one upgrade, in the same way on every peer (SPEC S7). */
import { setBounded } from '../../caches.ts'

/** The cache holds the places for this many upgrades and peers, which takes a few megabytes at most. */
const MAX_SALTS = 8
const MAX_PLACES = 32_768

interface Hashing {
  hash53(text: string): number
}

/** The places by salt and peer, with the newest salt last. Simulated peers share one authority, and therefore one cache. */
const PLACES = new WeakMap<Hashing, Map<string, Map<string, number>>>()

/** @param salt the hash of the upgrade's entry */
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
