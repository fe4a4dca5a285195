/** Decides which peers receive a change of this peer's record, and how soon (SPEC O5, O21). */

import type { Components } from './components.ts'
import { countsOf } from './gossip/census-line.ts'
import type { RecordContent } from './gossip/self-record.ts'
import { hasCustomCondition } from './gossip/watched-upgrades.ts'
import type { PeerContext } from './protocol/peer-context.ts'
import { paceStageOf } from './protocol/version-status.ts'
import type { ObjectRecord, VersionVector } from './protocol/version-vector.ts'
import type { HostedObject } from './rollout/objects/hosted-object.ts'
import { withWaits } from './rollout/objects/object-record.ts'
import { withRetries } from './rollout/standing/report-retries.ts'

/** Immediately pushes a change to the group members if they act on it. Other changes are sent in the next round, which may start early. */
export function announce(peer: Components, now: number): void {
  const { context, gossip, membership } = peer
  const { ownRecord, census, antiEntropy, view } = gossip
  const { neighbours, fleet } = context
  const present = buildContent(peer)
  const hadChanged = ownRecord.hasChanged
  const change = ownRecord.update(present, now)
  // The census counts changes even before they are signed, so it must also be updated when an unsigned change is reverted.
  if (change !== undefined || hadChanged)
    antiEntropy.scheduleWithin(census.setOwn(countsOf(present, context.log), now), now)
  if (change === undefined) return
  // In a large fleet, only neighbours track this peer's record closely, so a change in readiness is pushed to them at once.
  const isCounted = !fleet.awaitsEveryChange && view.judged.isReadinessNews(present)
  const isForNeighbours = isCounted || change.isUrgent === true || hasNewPaceStage(peer, present)
  if (present.left || isForNeighbours) antiEntropy.push(neighbours, ownRecord.seal())
  else if (context.group !== null && (change.forGroup || peer.objects.all.some(isServer)))
    antiEntropy.push(membership.groupNeighbours(), ownRecord.seal())
  else if (neighbours.length === 0) ownRecord.seal()
  // In a large fleet, other peers wait only for failures, new addresses, and the records that schedules depend on.
  const isAwaited = change.forAll || (change.isMinor !== true && view.judged.isAwaited(context.self))
  if (isAwaited || fleet.awaitsEveryChange) antiEntropy.wake(now, isAwaited ? [context.self] : [])
  peer.host.releases.halts?.onOwnChange()
}

/** Independent hosts take turns with their neighbours (SPEC S55), and a scheduling function must see even a short preparation (S61). */
function hasNewPaceStage({ context, gossip, objects }: Components, present: RecordContent): boolean {
  const isReadByGroup = context.group !== null && hasCustomCondition(context.log.schema)
  return objects.all.some(({ decision, state: { object } }) => {
    if (!decision.isPaced && !isReadByGroup) return false
    return paceStageOf(present.objects[object]) !== paceStageOf(gossip.view.get(context.self)?.objects[object])
  })
}

/** The members of a cluster also act on each other's versions, log heads and reasons (SPEC X6, X8). */
const isServer = ({ server }: HostedObject): boolean => server !== undefined

function buildContent(peer: Components): RecordContent {
  const { context, host } = peer
  if (!context.init.isLean) context.annex = withWaits(context.annex, peer.objects.all)
  context.annex = withRetries(context)
  const { log, labels, addresses, annex } = context
  const objects = buildVersionVector(context)
  const { isGone: left, obeyed } = host.departure
  return { head: log.head, labels, addresses, annex, objects, permit: host.permit.record, left, obeyed }
}

function buildVersionVector({ hosted }: PeerContext): VersionVector {
  const vector: Record<string, ObjectRecord> = {}
  for (const object of hosted) vector[object.state.object] = object.record()
  return vector
}
