/**
 * Adapts a panel to independent hosts (SPEC S53, S54). Offline hosts are left out, so the next reachable host takes the place of
 * an offline canary. Peers do not agree on who is offline, but they all see who has begun. The hosts that have begun therefore
 * come first, which also keeps a returning host from displacing its replacement.
 */
import type { Candidate } from '../../schedule/peer-sample.ts'
import type { Filter } from '../../schedule/schedule.ts'
import { hasIndependentHosts } from '../../upgrade/application/independent-hosts.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { ClassUpgrade } from '../../upgrade/manifest.ts'
import type { ObjectRecord } from '../protocol/record.ts'
import { paceStageOf } from '../protocol/version-status.ts'
import type { Judged } from './watched-upgrades.ts'

export interface PanelHosts {
  readonly version: number
  recordOf(peer: string): ObjectRecord
  isOffline(candidate: Candidate): boolean
}

const HAS_TRIED = 0
const IS_AT_WORK = 1
const IS_WAITING = 2
const PREPARING: ReadonlySet<string | undefined> = new Set(['rehearsal', 'assets', 'migrateOnce'])

/** Returns the upgrade of an object if its hosts are independent. */
export function findIndependent(log: UpgradeLog, { entry, object }: Judged): ClassUpgrade | undefined {
  const upgrade = log.schemaOf(entry.hash).at(object, entry.version)?.upgrade
  return upgrade !== undefined && hasIndependentHosts(upgrade) ? upgrade : undefined
}

/** @param members the members of the panel, in ascending order of place */
export function listReachable(members: readonly Candidate[], filter: Filter, hosts: PanelHosts): readonly Candidate[] {
  if (filter.by === 'class') return members
  // A failure is evidence against the version, even if its host has gone offline since.
  const kept = members.filter((one) => one.state === 'failed' || one.state === 'sick' || !hosts.isOffline(one))
  // An author has put a domain first so that it tries the version, and no other host can do that in its place.
  if (filter.by === 'label' && kept.length === 0) return members
  return kept
    .map((one) => rank(one, hosts.recordOf(one.peer), hosts.version))
    .sort((a, b) => a.stage - b.stage || a.triedAt - b.triedAt)
    .map(({ candidate }) => candidate)
}

function rank(candidate: Candidate, record: ObjectRecord, version: number) {
  if (record.version < version && candidate.state !== 'failed') {
    const isAtWork = PREPARING.has(record.why?.kind) || paceStageOf(record) !== undefined
    return { candidate, stage: isAtWork && record.target === version ? IS_AT_WORK : IS_WAITING, triedAt: 0 }
  }
  // A host that runs a later version has left the soak of this version behind.
  const triedAt = record.version > version ? 0 : 1000 * (record.since ?? Number.MAX_SAFE_INTEGER)
  return { candidate: { ...candidate, triedAt }, stage: HAS_TRIED, triedAt }
}
