/** Chooses the releases whose code the peers keep, so that `undo --to` can return to them (SPEC B13). */
import { findVersion, type ServiceEvidence } from './evidence.ts'
import { judgeVersion } from './standing.ts'

export const DEFAULT_KEPT_RELEASES = 5
/** An abridged status lists this many releases without a gap, so `history` can show all kept ones. */
export const MAX_KEPT_RELEASES = 30

/**
 * Returns the last releases that have served and are neither faulty nor withdrawn, newest first. A rollback stands for the release
 * whose code it has.
 * @param served the versions that a host is known to have served, newest first
 */
export function listKeptReleases(service: ServiceEvidence, served: readonly number[], count: number): number[] {
  const kept = new Set<number>()
  for (const version of served) {
    if (kept.size >= count) break
    const one = findVersion(service, version)
    if (one?.isOfApplication !== true) continue
    const { standing } = judgeVersion(service, one)
    if (standing === 'good' || standing === 'on trial') kept.add(one.origin)
  }
  return [...kept]
}
