/** When a version was last called anywhere in the fleet (SPEC R7). */
import type { Peer } from '../../src/overlay/peer.ts'

/**
 * The start of the last hour with a call at this version of an object or at an older one, Unix ms; 0 if no call is known. For a version
 * that is too old for the census, the result is the hour of the oldest line. That hour may be too late, but it is never too early.
 */
export function lastCallAt({ census, log }: Peer, object: string, version: number): number {
  const newest = Math.max(version, census.oldestVersion(object))
  const counted = log.schema.versions(object).filter((one) => one.version <= newest)
  return Math.max(0, ...counted.map(({ entry }) => census.lastCall(object, entry)))
}
