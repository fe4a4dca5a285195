/**
 * Finds the releases that the next one supersedes, because no host has installed them (SPEC U40). Peers derive the same from what
 * they remember (L49). Only the packed rollback has to be chosen here, because its code is included in the release.
 */

import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { BEGUN } from '../../../src/overlay/protocol/lifecycle.ts'
import { option, step } from '../../../src/remedy.ts'
import type { ServiceEvidence, VersionEvidence } from '../../../src/upgrade/standing/evidence.ts'
import { findAwaited, lacksCode } from '../../../src/upgrade/standing/migration-order.ts'
import { foreseeRollbackTarget } from '../../../src/upgrade/standing/rollback-target.ts'
import { findSuperseding, judgeVersion } from '../../../src/upgrade/standing/standing.ts'
import { listServiceHosts } from '../../peer/status/applications/host-risks.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus } from '../../peer/status/report/status.ts'
import { type Observed, readServiceEvidence } from '../../peer/status/report/status-evidence.ts'

/** A host that has stopped its old version for a release commits that release, whatever is deployed meanwhile. */
function isBeingInstalled({ peers }: Observed, object: string, version: number): boolean {
  const records = peers.flatMap((peer) => (peer.missed || isGone(peer) ? [] : (peer.objects[object] ?? [])))
  return records.some((one) => one.target === version && one.phase !== 'returning' && BEGUN.has(one.phase))
}

/** Returns the evidence as it will be once the next release follows the version `good`. */
function foreseeRelease(status: Observed, object: string, good: number, hasMigrateOnce: boolean): ServiceEvidence {
  const service = readServiceEvidence(status, object)
  const foresee = (one: VersionEvidence): VersionEvidence => {
    if (one.mayBeServed || isBeingInstalled(status, object, one.version)) return { ...one, mayBeServed: true }
    // A release that the peer no longer remembers does not keep its turn.
    const isPassed = one.kind === 'release' && findLogged(status, one.version)!.release === undefined
    return isPassed ? { ...one, run: 'overtaken' } : one
  }
  const kept = service.versions.filter(({ version }) => version <= good).map(foresee)
  // Only the kind and the run of a release bear on the releases before it.
  const run = hasMigrateOnce ? 'pending' : 'none'
  return { ...service, versions: [...kept, { ...kept.at(-1)!, version: good + 1, kind: 'release', run }] }
}

/** Returns the release that has to reach the hosts before the next `migrateOnce` begins, and the reachable hosts that lack it (L50). */
export function foreseeLagging(
  status: Observed,
  object: string,
  good: number
): { preceding: number; hosts: PeerStatus[] } | undefined {
  const service = foreseeRelease(status, object, good, true)
  const awaited = findAwaited(service, { ...service.versions.at(-1)!, mayBeServed: false, isHastened: false })
  if (awaited === undefined) return undefined
  const hosts = listServiceHosts(status, object).filter(({ missed, objects }) => {
    const held = objects[object]?.version ?? 0
    return !missed && held > 0 && lacksCode(service, held, awaited)
  })
  return { preceding: awaited.version, hosts }
}

/** A version that keeps its turn is served before the next release, and so before the rollback of that release. */
function foreseeServing(service: ServiceEvidence, one: VersionEvidence): VersionEvidence {
  const { standing } = judgeVersion(service, one)
  return standing === 'on trial' || standing === 'good' ? { ...one, mayBeServed: true } : one
}

/**
 * Returns the superseded releases, oldest first, and the version before them, which the rollback restores. That is 0 if there is none.
 * @param good the newest version that is not faulty
 * @param hasMigrateOnce whether the next release has that key
 */
export function listSuperseded(
  status: Observed,
  object: string,
  good: number,
  hasMigrateOnce: boolean
): { superseded: LoggedUpgrade[]; restored: number } {
  if (good === 0) return { superseded: [], restored: 0 }
  const service = foreseeRelease(status, object, good, hasMigrateOnce)
  const earlier = service.versions.slice(0, -1).filter(({ isTakenBack }) => !isTakenBack)
  const target = foreseeRollbackTarget({ ...service, versions: earlier.map((one) => foreseeServing(service, one)) })
  // No rollback can pass a version with a hand-written definition.
  const restored = target ?? earlier.findLast((one) => !one.isOfApplication)?.version ?? 0
  const superseded = earlier.filter((one) => one.version > restored && findSuperseding(service, one) !== undefined)
  return { superseded: superseded.map(({ version }) => findLogged(status, version)!), restored }
}

function nameVersions(some: readonly LoggedUpgrade[]): string {
  const versions = formatSome(some.map(({ version }) => String(version)))
  return `${some.length === 1 ? 'version' : 'versions'} ${versions}`
}

const listUnmigrated = (some: readonly LoggedUpgrade[]): LoggedUpgrade[] =>
  some.filter(({ migrateOnce }) => migrateOnce && migrateOnce.state !== 'succeeded')

export function describeSuperseded(superseded: readonly LoggedUpgrade[], hasMigrateOnce: boolean): string[] {
  if (superseded.length === 0) return []
  const fact = `this release supersedes ${nameVersions(superseded)}, which no reachable host has installed`
  const unmigrated = listUnmigrated(superseded)
  if (!hasMigrateOnce || unmigrated.length === 0) return [fact]
  return [
    fact,
    `the migrations of ${nameVersions(unmigrated)} and of this release will run together, while the hosts still serve their present code`
  ]
}

/**
 * Checks a release without `migrateOnce`, whose code may need the schema of a migration that has failed or has never run.
 * @param passed the releases that it corrects or supersedes
 * @returns a note, if it is forced
 * @throws Refusal if it leaves such a migration behind
 */
export function checkLeftMigrations(passed: readonly LoggedUpgrade[], isForced: boolean): string[] {
  const unmigrated = listUnmigrated(passed)
  if (unmigrated.length === 0) return []
  const problem = `"migrateOnce" of ${nameVersions(unmigrated)} has not succeeded, and this release has none`
  if (isForced) return [problem]
  throw new Refusal('Usage', `${problem}, so its code would start on a schema that it may not expect`, {
    fix: [
      option('repair', null, step('put "migrateOnce" back into the service file, and correct the migration')),
      option('force', 'if this code works on the present schema', step('pass --force'))
    ]
  })
}
