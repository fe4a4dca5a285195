/**
 * Reports the directives, and keeps removed services out of the rest of the status (SPEC L30, T18). The problems, the forecast and
 * the dashboard all follow from the status, so none of them needs to know about a peer that has yet to end such a service.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { abbreviateHash, listReceived, NO_FIELDS } from '../../../../src/overlay/protocol/annex.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { type Directive, hostRemovalOf, removedBy, restoreOrderOf } from '../../../../src/statements/statement.ts'
import type { DirectiveStatus, PeerStatus, Status } from './status.ts'

/** The fields of a peer that have an entry for each object. */
const BY_OBJECT = [
  ...(['objects', 'waits', 'health', 'conditions', 'unreadiness', 'probeTimeouts'] as const),
  ...([
    'voting',
    'finish',
    'rehearsals',
    'rehearsalNeedsMib',
    'rehearsalSteps',
    'traffic',
    'forcedStops',
    'oldCodeFailures'
  ] as const),
  ...(['workers', 'workerLabels', 'workerKills', 'untriedPatches', 'frontPages'] as const)
] satisfies (keyof PeerStatus)[]

export function withoutRemoved(status: Status, { removed, log }: PeerQueries): Status {
  if (removed.size === 0) return status
  const isKept = ({ object }: { object?: unknown }): boolean => !removed.has(object as string)
  const pruned = <Value>(byObject: Readonly<Record<string, Value>>): Record<string, Value> =>
    Object.fromEntries(Object.entries(byObject).filter(([object]) => isKept({ object })))
  const prunePeer = (one: PeerStatus): PeerStatus => ({
    ...one,
    ...Object.fromEntries(BY_OBJECT.flatMap((field) => (one[field] ? [[field, pruned<unknown>(one[field])]] : []))),
    ...(one.faults && { faults: one.faults.filter(({ fields = {} }) => isKept(fields)) }),
    // The advice to free such a state would delete all data of a removed service.
    ...(one.previousStates && { previousStates: one.previousStates.filter(isKept) }),
    ...(one.seenStates && { seenStates: one.seenStates.filter(isKept) }),
    ...(one.evictedStates && { evictedStates: one.evictedStates.filter(isKept) }),
    ...(one.ports && { ports: one.ports.filter(isKept) }),
    ...(one.listeners && {
      listeners: one.listeners.filter((listener) => isKept({ object: log.schema.lineageOf(listener.class) }))
    })
  })
  return { ...status, objects: pruned(status.objects), peers: status.peers.map(prunePeer) }
}

export function listDirectives(peer: PeerQueries): Pick<Status, 'directives'> {
  const directives = peer.directivesInForce
  if (directives.length === 0) return {}
  const records = peer.knownRecords().filter((record) => !peer.isGone(record))
  return { directives: directives.map((one) => describeDirective(peer, one, records)) }
}

function describeDirective(peer: PeerQueries, directive: Directive, present: readonly PeerRecord[]): DirectiveStatus {
  const { hash, body, isLapsed } = directive
  const object = removedBy(body)
  // A restore, or a removal from one host, asks nothing of the peers that it does not name.
  const order = restoreOrderOf(body)
  const host = hostRemovalOf(body)?.peer
  const records = present
    .filter((record) => order === undefined || Object.hasOwn(order.copies, record.peer))
    .filter((record) => host === undefined || host === record.peer)
  // An annex may arrive after its record.
  const cannotObey = records.filter((record) => {
    const annex = peer.lastAnnexOf(record.peer)
    return annex !== NO_FIELDS && annex.obeys?.includes(body.what) !== true
  })
  const pending = records.filter((record) => {
    const { directives, removing = [] } = peer.lastAnnexOf(record.peer)
    const isRunning = object !== undefined && (object in record.objects || removing.includes(object))
    const lacksIt = !isLapsed && !listReceived(directives).includes(abbreviateHash(directive))
    return !cannotObey.includes(record) && (isRunning || lacksIt)
  })
  return {
    hash,
    what: body.what,
    ...(object !== undefined && { object }),
    ...(order !== undefined && { covers: { target: order.target, peers: Object.keys(order.copies) } }),
    note: body.note,
    isLapsed,
    pending: pending.map((record) => record.peer),
    cannotObey: cannotObey.map((record) => record.peer)
  }
}
