/**
 * Finds the releases that the next one supersedes, because no host has installed them (SPEC U40). Peers derive the same from what
 * they remember (L49). Only the rollback has to be chosen here, because its code is packed with the release.
 */

import { formatSome } from '../../../src/format.ts'
import { BEGUN } from '../../../src/overlay/protocol/lifecycle.ts'
import { hasNeverRun, isServed } from '../../operator/applications/served-releases.ts'
import { isGone } from '../../operator/status/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../operator/status/status.ts'

type Known = Pick<Status, 'log' | 'peers'>

/** A host that has stopped its old version for a release commits that release, whatever is deployed meanwhile. */
function isBeingInstalled({ peers }: Known, object: string, { version }: LoggedUpgrade): boolean {
  const records = peers.flatMap((peer) => (peer.missed || isGone(peer) ? [] : (peer.objects[object] ?? [])))
  return records.some((one) => one.target === version && one.phase !== 'returning' && BEGUN.has(one.phase))
}

function isSuperseded(status: Known, object: string, upgrade: LoggedUpgrade, isNextMigrating: boolean): boolean {
  const { application, release, migrateOnce } = upgrade
  if (application !== 'release' || isServed(upgrade) || isBeingInstalled(status, object, upgrade)) return false
  // A peer of upstart-peer 0.6.0 remembers nothing.
  if (release === undefined) return hasNeverRun(status, upgrade)
  const sharesDatabase = isNextMigrating || migrateOnce !== undefined
  return !(sharesDatabase && release.stage === 'under way')
}

/**
 * Returns the superseded releases, oldest first, and the version before them, which the rollback restores. That is 0 if there is none.
 * @param good the newest version that is not faulty
 * @param hasMigrateOnce whether the next release has that key
 */
export function listSuperseded(
  status: Known,
  object: string,
  good: number,
  hasMigrateOnce: boolean
): { superseded: LoggedUpgrade[]; restored: number } {
  const own = status.log.filter(({ classes }) => classes.some((one) => one.object === object))
  const superseded: LoggedUpgrade[] = []
  let restored = own.find(({ version }) => version === good)
  while (restored !== undefined && isSuperseded(status, object, restored, hasMigrateOnce)) {
    const { version, corrects = version } = restored
    // A peer knows `corrects` only while it has the bundle, but it remembers what was corrected.
    const earlier = own.findLast((one) => one.version < corrects && !one.aborted && one.corrected !== true)
    // Peers never supersede a first release, but they do supersede its correction.
    if (restored === own[0] && corrects === version) break
    superseded.unshift(restored)
    if (earlier === undefined) return { superseded, restored: 0 }
    restored = earlier
  }
  return { superseded, restored: restored?.version ?? good }
}

/** @param restored the version that the rollback restores, if there is a rollback */
export function describeSuperseded(
  superseded: readonly LoggedUpgrade[],
  restored: number | undefined,
  hasMigrateOnce: boolean
): string[] {
  if (superseded.length === 0) return []
  const name = (some: readonly LoggedUpgrade[]): string =>
    `${some.length === 1 ? 'version' : 'versions'} ${formatSome(some.map(({ version }) => String(version)))}`
  const rollback = restored === undefined ? '' : `, and its rollback restores version ${restored}`
  const fact = `this release supersedes ${name(superseded)}, which no reachable host has installed${rollback}`
  const unmigrated = superseded.filter(({ migrateOnce }) => migrateOnce && migrateOnce.state !== 'succeeded')
  if (unmigrated.length === 0) return [fact]
  const migrations = hasMigrateOnce
    ? `the migrations of ${name(unmigrated)} and of this release will run together, while the hosts still serve their present code`
    : `"migrateOnce" of ${name(unmigrated)} has not succeeded, and this release has none`
  return [fact, migrations]
}
