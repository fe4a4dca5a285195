/**
 * When a version was last called anywhere in the fleet. The census is not stored on disk, so its times are lost if all
 * peers restart at once.
 */
import { countedVersions, HOUR_MS } from '../../../../src/overlay/gossip/census-line.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { MAX_OLD_CALLS } from '../../../../src/overlay/protocol/annex.ts'

/** If a reported time is more than this far ahead of the current time, it must come from a wrong clock and is ignored. */
const MAX_SKEW_MS = 24 * HOUR_MS

/**
 * Returns a function that gives the start of the last hour in which a version of this object or an older version was called, as
 * Unix time in milliseconds. It gives 0 if no call is known.
 *
 * The census covers the newest versions, and the peers' annexes cover older versions. If annexes are missing or have reached
 * their size limit, the oldest version in the census is included too. In that case the result may be later than the real last
 * call, but it is never earlier.
 */
export function readLastCalls(peer: PeerQueries, object: string): (version: number) => number {
  const { census, log } = peer
  const reports = peer.records().map((record) => peer.annexOf(record.peer).oldCalls ?? [])
  const isComplete = !peer.view.isFull && reports.every(({ length }) => length < MAX_OLD_CALLS)
  const alwaysIncluded = isComplete ? 0 : census.oldestVersion(object)
  const counted = (countedVersions(log.schema).byObject.get(object) ?? []).map(({ entry }) => ({
    version: entry.version <= alwaysIncluded ? 0 : entry.version,
    time: census.lastCall(object, entry)
  }))
  const reported = reports
    .flat()
    .filter((one) => one.object === object && one.hour * HOUR_MS <= peer.now + MAX_SKEW_MS)
    .map(({ version, hour }) => ({ version, time: hour * HOUR_MS }))
  const calls = [...counted, ...reported].filter(({ time }) => time > 0).sort((a, b) => b.time - a.time)
  return (version) => calls.find((one) => one.version <= version)?.time ?? 0
}
