/** Reports in the status how versions stand, and what has become of the releases of applications (SPEC L46 to L52). */

import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { findEarlierRun } from '../../../../src/overlay/rollout/applications/run-waits.ts'
import { abortOf } from '../../../../src/overlay/rollout/objects/aborts.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { findVersion, type ServiceEvidence } from '../../../../src/upgrade/standing/evidence.ts'
import { findOutdating } from '../../../../src/upgrade/standing/migration-order.ts'
import { keepsItsTurn } from '../../../../src/upgrade/standing/standing.ts'
import { findApplicationRole } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import { findWorst } from '../report/logged-standing.ts'
import type { LoggedUpgrade, PeerStatus } from '../report/status.ts'
import type { ReleaseStatus } from './run-status.ts'

/** How many versions count as recent while no current release is known. */
const RECENT = 32
const MAX_FAULTY_HOSTS = 8

function isUnderWay(peer: PeerQueries, object: string, release: LineageVersion): boolean {
  const { standings } = peer
  if (abortOf(peer, release.entry) !== undefined) return false
  if (standings.judge(object, release).standing === 'faulty') return false
  return keepsItsTurn(standings.of(object), standings.at(object, release))
}

function describeUnserved(peer: PeerQueries, object: string, release: LineageVersion): ReleaseStatus {
  const { standings } = peer
  const supersededBy = standings.findSuperseding(object, release)
  if (supersededBy !== undefined) return { stage: 'superseded', supersededBy }
  const earlierRun = findEarlierRun({ standings, runs: peer.runs && { ledger: peer.runs } }, object, release)?.id
  const lagging = peer.runs?.runsOf(release.entry.hash).length ? standings.findLagging(object, release) : undefined
  return {
    stage: isUnderWay(peer, object, release) ? 'under way' : 'waiting',
    ...(lagging && { lagging }),
    ...(earlierRun && { earlierRun })
  }
}

export function describeRelease(peer: PeerQueries, { manifest, version, hash }: Entry): Pick<LoggedUpgrade, 'release'> {
  const { standings, log } = peer
  if (log.schema.replaced.has(hash)) return {}
  if (findApplicationRole(manifest.classes) === undefined) return {}
  const { object, ...release } = log.schema.find(manifest.classes[0]!.to, version)!
  const evidence = standings.at(object, release)
  if (!evidence.isOfApplication) return {}
  if (!evidence.mayBeServed) {
    // An older release may have run before the peers began to remember.
    const isRecent = version > (standings.findCurrent(object) ?? log.head.version - RECENT)
    return isRecent ? { release: describeUnserved(peer, object, release) } : {}
  }
  if (!evidence.isCleared) return evidence.isServed ? { release: { stage: 'served' } } : {}
  return { release: { stage: standings.findCurrent(object) === version ? 'current' : 'cleared' } }
}

/** Whether the facts that decide a version's standing are at hand. Only a bounded number of versions needs a look at the hosts. */
function isRemembered(service: ServiceEvidence, version: number): boolean {
  const one = findVersion(service, version)
  if (one === undefined) return false
  if (one.isTakenBack) return true
  // A stored fault outlasts the fact that its release was served.
  if (one.leftFaults.length > 0) return true
  if (service.served.includes(version)) return true
  if (version < (service.versions.at(-RECENT)?.version ?? 0)) return false
  if (one.isOfApplication && service.served.length > 0) return !one.mayBeServed
  // Without stored facts, nothing is known about a version that all hosts have left.
  const { installed } = service
  return installed.length === 0 || installed.some((host) => host.version <= version)
}

export function describeStanding(
  { standings, removed }: PeerQueries,
  entry: Entry,
  objects: readonly string[]
): Pick<LoggedUpgrade, 'standing' | 'fault'> {
  const known = objects.filter((object) => !removed.has(object) && isRemembered(standings.of(object), entry.version))
  const worst = findWorst(known.map((object) => standings.judge(object, entry)))
  if (worst?.fault === undefined) return { ...worst }
  return { ...worst, fault: { ...worst.fault, peers: worst.fault.peers.slice(0, MAX_FAULTY_HOSTS) } }
}

export function describeOutdated(
  { standings }: PeerQueries,
  objects: PeerRecord['objects']
): Pick<PeerStatus, 'outdatedBy'> {
  const found = Object.entries(objects).flatMap(([object, { version }]) => {
    const migrated = version === 0 ? undefined : findOutdating(standings.of(object), version)
    return migrated === undefined ? [] : [[object, migrated.version] as const]
  })
  return found.length === 0 ? {} : { outdatedBy: Object.fromEntries(found) }
}
