/** Reports in the status what has become of the releases of applications (SPEC L46 to L51). */

import type { Peer } from '../../../src/overlay/peer.ts'
import type { PeerRecord } from '../../../src/overlay/protocol/record.ts'
import type { Releases } from '../../../src/overlay/rollout/applications/releases.ts'
import { findEarlierRun } from '../../../src/overlay/rollout/applications/run-waits.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { findApplicationRole } from '../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../src/upgrade/version-schema.ts'
import type { LoggedUpgrade, PeerStatus } from '../status/status.ts'
import type { ReleaseStatus } from './run-status.ts'

/** How many versions count as recent while no current release is known. */
const RECENT = 32

function describeUnserved(peer: Peer, releases: Releases, object: string, release: LineageVersion): ReleaseStatus {
  const supersededBy = releases.findSuperseding(object, release)?.version
  if (supersededBy !== undefined) return { stage: 'superseded', supersededBy }
  const known = { statements: peer.statements, releases, runs: peer.runs && { ledger: peer.runs } }
  const earlierRun = findEarlierRun(known, object, release)?.id
  const lagging = peer.runs?.runsOf(release.entry.hash).length ? releases.findLagging(object, release) : undefined
  return {
    stage: releases.isUnderWay(object, release) ? 'under way' : 'waiting',
    ...(lagging && { lagging }),
    ...(earlierRun && { earlierRun })
  }
}

export function describeRelease(peer: Peer, { manifest, version, hash }: Entry): Pick<LoggedUpgrade, 'release'> {
  const { releases, log } = peer
  if (releases === undefined || log.schema.replaced.has(hash)) return {}
  if (findApplicationRole(manifest.classes) === undefined) return {}
  const { object, ...release } = log.schema.find(manifest.classes[0]!.to, version)!
  const { ledger } = releases
  if (!ledger.mayBeServed(object, release)) {
    // An older release may have run before the peers began to remember.
    const isRecent = version > (releases.findCurrent(object)?.version ?? log.head.version - RECENT)
    return isRecent ? { release: describeUnserved(peer, releases, object, release) } : {}
  }
  if (!ledger.isCleared(object, release))
    return ledger.isServed(object, release) ? { release: { stage: 'served' } } : {}
  return { release: { stage: releases.findCurrent(object)?.version === version ? 'current' : 'cleared' } }
}

export function describeOutdated({ releases }: Peer, objects: PeerRecord['objects']): Pick<PeerStatus, 'outdatedBy'> {
  const found = Object.entries(objects).flatMap(([object, { version }]) => {
    const migrated = version === 0 ? undefined : releases?.findOutdating(object, version)
    return migrated === undefined ? [] : [[object, migrated.version] as const]
  })
  return found.length === 0 ? {} : { outdatedBy: Object.fromEntries(found) }
}
