/**
 * Leaves the hosts out of a panel that cannot go now, so that the next host takes the place of such a canary (SPEC S53, S54, S70).
 * That is a held host of any service, and an offline one if the hosts are independent. Peers do not agree on who is offline, and a hold
 * can end at any time, but they all see who has begun. The hosts that have begun therefore come first, which keeps a returning host
 * from displacing its replacement.
 */
import type { Candidate, Filter } from '../../schedule/peer-sample.ts'
import { appliesTo } from '../../statements/pause-scope.ts'
import { hasIndependentHosts } from '../../upgrade/application/independent-hosts.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { ClassUpgrade } from '../../upgrade/manifest.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { PeerRecord } from '../protocol/record.ts'
import { paceStageOf } from '../protocol/version-status.ts'
import type { ObjectRecord } from '../protocol/version-vector.ts'
import type { Judged } from './watched-upgrades.ts'

/** It is undefined for a host that has never been held. */
export type Hold = 'in force' | 'ended' | undefined

export interface PanelHosts {
  readonly version: number
  readonly areIndependent: boolean
  recordOf(peer: string): ObjectRecord
  holdOf(peer: string): Hold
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

/** Returns a function that says whether a host is held at an upgrade, or undefined if no host has ever been. */
export function readHolds(
  context: Pick<PeerContext, 'log' | 'statements' | 'unixTime'>,
  { entry, object }: Judged
): ((host: Pick<PeerRecord, 'peer' | 'labels'>) => Hold) | undefined {
  const { log, statements } = context
  if (!statements.mayHave('pause')) return undefined
  const holds = statements.listHolds(entry.hash)
  if (holds.length === 0) return undefined
  const inForce = statements.pauses(entry.hash, context.unixTime())
  const { from, to } = log.schemaOf(entry.hash).at(object, entry.version)!.upgrade
  return ({ peer, labels }) => {
    const own = holds.filter(({ body }) => appliesTo(body.of!, { peer, labels, classes: [from, to] }))
    if (own.length === 0) return undefined
    return own.some((one) => inForce.includes(one)) ? 'in force' : 'ended'
  }
}

/** Returns the time until the next hold at an upgrade expires, or undefined if none is in force. */
export function findEndOfHold(
  context: Pick<PeerContext, 'statements' | 'unixTime'>,
  { hash }: Judged['entry']
): number | undefined {
  const { statements } = context
  if (!statements.mayHave('pause')) return undefined
  const now = context.unixTime()
  const inForce = statements.pauses(hash, now)
  const holds = statements.listHolds(hash).filter((one) => inForce.includes(one))
  return holds.length === 0 ? undefined : Math.min(...holds.map(({ expires }) => expires)) - now
}

/** Returns the members that go, in that order. @param members the members of the panel, in ascending order of place */
export function arrangePanel(members: readonly Candidate[], filter: Filter, hosts: PanelHosts): readonly Candidate[] {
  if (filter.by === 'class') return members
  const isReplaceable = ({ peer }: Candidate): boolean => hosts.areIndependent || hosts.holdOf(peer) !== undefined
  if (!members.some(isReplaceable)) return members
  const reachable = members
    .filter((one) => !isMissing(one, hosts))
    .map((one) => rank(one, hosts.recordOf(one.peer), hosts.version))
  // An author has put a domain first so that it tries the version, and no other host can do that in its place.
  if (filter.by === 'label' && reachable.length === 0) return members
  const free = reachable.filter(
    ({ candidate, stage }) => stage !== IS_WAITING || hosts.holdOf(candidate.peer) !== 'in force'
  )
  // An operator who holds a whole cohort must not thereby skip it.
  const going = free.length === 0 ? reachable : free
  // The canaries of a class keep their seats by their places, whatever their clocks say.
  if (hosts.areIndependent) going.sort((a, b) => a.triedAt - b.triedAt)
  return going.sort((a, b) => a.stage - b.stage).map(({ candidate }) => candidate)
}

function isMissing(member: Candidate, hosts: PanelHosts): boolean {
  // A failure is evidence against the version, even if its host has gone offline since.
  if (member.state === 'failed' || member.state === 'sick') return false
  return hosts.areIndependent && hosts.isOffline(member)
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
