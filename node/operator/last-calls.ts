/** When a version was last called anywhere in the fleet (SPEC R7). */
import { HOUR_MS } from '../../src/overlay/gossip/census-line.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { MAX_OLD_CALLS } from '../../src/overlay/protocol/annex.ts'

/** An hour that is further ahead comes from a wrong clock. */
const MAX_SKEW_MS = 24 * HOUR_MS

/**
 * The start of the last hour with a call at this version of an object or at an older one, Unix ms; 0 if no call is known.
 *
 * The census knows this for the newest versions, and the annexes of the peers know it for the older ones. Where annexes are missing or
 * full, the result is the hour of the oldest line of the census. That hour may be too late, but it is never too early.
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
