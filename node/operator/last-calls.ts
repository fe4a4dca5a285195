/**
 * When a version was last called anywhere in the fleet. The census is not stored on disk, so its times are lost if all
 * peers restart at once.
 */
import { HOUR_MS } from '../../src/overlay/gossip/census-line.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { MAX_OLD_CALLS } from '../../src/overlay/protocol/annex.ts'

/** If a reported time is more than this far ahead of the current time, it must come from a wrong clock and is ignored. */
const MAX_SKEW_MS = 24 * HOUR_MS

/**
 * Returns the start of the last hour in which this version or an older version was called, as Unix time in milliseconds.
 * Returns 0 if no call is known.
 *
 * The census covers the newest versions, and the peers' annexes cover older versions. If annexes are missing or have reached
 * their size limit, the oldest version in the census is included too. In that case the result may be later than the real last
 * call, but it is never earlier.
 */
export function lastCallAt(peer: Peer, object: string, version: number): number {
  const { census, log } = peer
  const reports = peer.records().map((record) => peer.annexOf(record.peer).oldCalls ?? [])
  const isComplete = !peer.view.isFull && reports.every(({ length }) => length < MAX_OLD_CALLS)
  const newest = isComplete ? version : Math.max(version, census.oldestVersion(object))
  const counted = log.schema.versions(object).filter((one) => one.version <= newest)
  const reported = reports.flat().filter((one) => one.object === object && one.version <= version)
  return Math.max(
    0,
    ...counted.map(({ entry }) => census.lastCall(object, entry)),
    ...reported.map(({ hour }) => hour * HOUR_MS).filter((time) => time <= peer.now + MAX_SKEW_MS)
  )
}
