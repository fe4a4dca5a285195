/** Defines the interface through which the HTTP server observes its peer, and implements the readiness checks (SPEC W7). */

import { didYouMean } from '../../../src/did-you-mean.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import type { PeerRecord } from '../../../src/overlay/protocol/record.ts'
import { trafficAt } from '../../../src/overlay/protocol/traffic-report.ts'
import type { ObjectRecord } from '../../../src/overlay/protocol/version-vector.ts'
import type { HostedObject } from '../../../src/overlay/rollout/objects/hosted-object.ts'
import { type CallCounts, exceedsLimits, failureRate, mostlyFails } from '../../../src/schedule/traffic-comparison.ts'
import { isPlacedElsewhere } from '../../../src/wait-kinds.ts'
import { HttpError } from '../../base/http/problem.ts'
import type { PendingSubmissions } from '../bundles/pending-submissions.ts'
import type { Libp2pMetrics } from '../network/libp2p-metrics.ts'
import type { FleetEvent } from '../status/report/history.ts'
import type { Status, StatusRequest } from '../status/report/status.ts'
import type { PageReader } from '../status/report/whole-log.ts'
import type { RolloutTimeline } from '../status/rollout/rollout-timeline.ts'
import type { ClassCounters } from './class-counters.ts'

export interface ObservedPeer {
  readonly core: PeerQueries
  readonly timeline: RolloutTimeline
  readonly injection: PendingSubmissions
  readonly metering: Libp2pMetrics | undefined
  /** The host names that requests may use. @default none */
  readonly allowedHosts?: readonly string[]
  /** Whether a request with this token, which may be empty, may read the status and the history. */
  mayRead(token: string): boolean
  /** Returns the custom counters of classes, or undefined if no class has used any. */
  counters?(): ClassCounters | undefined
  /** Returns the reason why the peer is not taking part in its fleet, or undefined if it is taking part. */
  outside(): string | undefined
  /** Returns true if most calls to one of this peer's objects have been failing for a while. */
  isFailing(object: string): boolean
  isUnreachable(peer: string): boolean
  status(request?: StatusRequest): Status
  readonly logPage: PageReader
  /** Returns the problems, crashes and ends of roll-outs that the peer has seen. */
  events(): FleetEvent[]
  injectRoot(bytes: Uint8Array): Promise<string>
}

/** Returns the reason why load balancers should not send calls to the peer, or undefined if it is ready. */
export function unreadiness(peer: Pick<ObservedPeer, 'core' | 'outside'>): string | undefined {
  const down = [...peer.core.objects].flatMap(([name, object]) => {
    const record = object.record()
    // During a turn, the record may show an object as not serving although it serves.
    const isMissing = !object.isUp && !isPlacedElsewhere(record) && !peer.core.removed.has(name)
    return isMissing ? [describeDown(name, record)] : []
  })
  return describeAbsence(peer) ?? (down.length === 0 ? undefined : down.join('; '))
}

function describeAbsence({ core, outside }: Pick<ObservedPeer, 'core' | 'outside'>): string | undefined {
  if (core.isAway) return `this peer is not participating in its fleet: ${core.leaving}`
  const obstacle = outside()
  return obstacle === undefined ? undefined : `this peer ${obstacle}`
}

/** A health check needs no token, so it omits the record's reason, which may quote the service's output. */
function describeDown(name: string, { phase, target }: ObjectRecord): string {
  return `${name}: ${target > 0 ? `${phase} version ${target}` : 'does not serve'}`
}

/** A peer that is ready has a reason only if it has a fault that it shares with all of its alternatives. */
export type Readiness = { isReady: true; reason?: string } | { isReady: false; reason: string }

type Judged = Pick<ObservedPeer, 'core' | 'outside' | 'isFailing' | 'isUnreachable'>

type HostWork = 'maintenance' | 'reboot'

/** What a peer has published about one service. */
interface Condition {
  /** Whether clients can reach the service on that peer at all. */
  isUp: boolean
  /** The work on its host that may take the service away at any moment. */
  work: HostWork | undefined
  /** This is undefined if the annex of the peer has not arrived, or has no room for its calls. */
  recent: CallCounts | undefined
}

/**
 * Decides whether a load balancer should send the clients of one service to this host.
 *
 * A host with a fault steps back only for a peer that is doing better. Every peer compares the same published facts, including
 * the facts about itself, so the peer that is doing best never steps back and the load balancer always keeps a host.
 * @throws HttpError if the fleet has no such class
 */
export function serviceReadiness(peer: Judged, className: string): Readiness {
  const { core } = peer
  const absence = describeAbsence(peer)
  if (absence !== undefined) return { isReady: false, reason: absence }
  const object = core.log.schema.lineageOf(className)
  if (object === undefined) {
    const known = [...core.log.schema.lineages.keys()]
    const name = className.slice(0, 64)
    const detail = `this peer knows no service ${name}${didYouMean(name, known)}`
    throw new HttpError({ status: 404, title: 'Usage', detail })
  }
  if (core.removed.has(object)) return { isReady: false, reason: `${object} has been removed` }
  const others = core.view
    .all()
    .map(({ record }) => record)
    .filter((one) => one.peer !== core.id && !core.isGone(one) && !peer.isUnreachable(one.peer))
  const hosted = core.objects.get(object)
  if (hosted === undefined || hosted.isElsewhere) return forwardingReadiness(core, object, others)
  const record = hosted.record()
  // A peer that has just started has not heard from the others yet, and would take itself for the last host.
  if (record.version === 0 || isBooting(hosted)) return { isReady: false, reason: describeDown(object, record) }

  const own = conditionOf(core, core.id, object, record)
  const group = core.view.get(core.id)?.group ?? null
  const hasOwnListener = hasListener(core, core.id, object) === true
  const alternatives = others
    .filter((one) => isHost(one, object))
    // A peer of another group may hold other data, and a peer without a listener cannot be behind the same load balancer.
    .filter(
      (one) =>
        (group === null || one.group === group) && !(hasOwnListener && hasListener(core, one.peer, object) === false)
    )
    .map((one) => conditionOf(core, one.peer, object, one.objects[object]!))
    .filter(({ isUp }) => isUp)
  if (!own.isUp) {
    const reason = record.serving ? describeClosed(object) : describeDown(object, record)
    return { isReady: alternatives.length === 0, reason }
  }
  const { recent, work } = own
  if (work !== undefined && alternatives.some((other) => canTakeOver(other, isFaulty(own))))
    return { isReady: false, reason: describeWork(object, work) }
  if (recent === undefined || !mostlyFails(recent) || !peer.isFailing(object)) return { isReady: true }
  const isBetter = (other: Condition): boolean =>
    other.recent !== undefined && !mostlyFails(other.recent) && exceedsLimits(recent, other.recent)
  const reason = `${object}: ${Math.round(100 * failureRate(recent))} % of the recent calls have failed`
  return { isReady: !alternatives.some(isBetter), reason }
}

/** A server whose `ready` hook is overdue may serve all the same, because the hook can be wrong. */
function isBooting({ isUp, current, server }: HostedObject): boolean {
  if (isUp || current.hasBeenUp) return false
  return server?.readiness?.last?.overdue !== true
}

const isHost = ({ objects }: PeerRecord, object: string): boolean => (objects[object]?.version ?? 0) > 0

const isFaulty = ({ recent }: Condition): boolean => recent !== undefined && mostlyFails(recent)

/** A host whose calls fail may itself step back for a host that is in maintenance, so it relieves only a host that fails too. */
const canTakeOver = (other: Condition, mayFail: boolean): boolean =>
  other.isUp && other.work === undefined && (mayFail || !isFaulty(other))

/** The work counts from the first hook, which may drain the server. Once it is over, the state of the service decides again. */
function findHostWork(core: PeerQueries, peer: string): HostWork | undefined {
  const { turn } = core.annexOf(peer)
  if (turn === undefined || turn.stage === 'waiting' || turn.stage === 'recovering') return undefined
  return turn.purpose === 'maintenance' || turn.purpose === 'reboot' ? turn.purpose : undefined
}

const describeWork = (object: string, work: HostWork): string => `${object}: the ${work} of this host has begun`

/** A peer that does not host the service passes its requests on, and the router already avoids the peers that fail. */
function forwardingReadiness(core: PeerQueries, object: string, others: readonly PeerRecord[]): Readiness {
  if (hasListener(core, core.id, object) !== true)
    return { isReady: false, reason: `${object}: this peer neither hosts it nor has a listener for it` }
  if (hasClosedPort(core, core.id, object)) return { isReady: false, reason: describeClosed(object) }
  if (!others.some((one) => isHost(one, object)))
    return { isReady: false, reason: `${object}: no reachable peer hosts it` }
  const work = findHostWork(core, core.id)
  const isAlternative = (one: PeerRecord): boolean =>
    hasListener(core, one.peer, object) === true &&
    (isHost(one, object)
      ? canTakeOver(conditionOf(core, one.peer, object, one.objects[object]!), false)
      : !hasClosedPort(core, one.peer, object) && findHostWork(core, one.peer) === undefined)
  return work !== undefined && others.some(isAlternative)
    ? { isReady: false, reason: describeWork(object, work) }
    : { isReady: true }
}

const describeClosed = (object: string): string => `${object}: the port of a listener cannot be opened`

const conditionOf = (
  core: PeerQueries,
  peer: string,
  object: string,
  { serving, version }: ObjectRecord
): Condition => ({
  isUp: serving && !hasClosedPort(core, peer, object),
  work: findHostWork(core, peer),
  recent: trafficAt(core.annexOf(peer), object, version)?.recent
})

const hasClosedPort = (core: PeerQueries, peer: string, object: string): boolean =>
  core.annexOf(peer).faults?.some(({ kind, fields }) => kind === 'port' && fields?.['object'] === object) === true

/** Returns undefined if the peer does not report all of its listeners. */
function hasListener(core: PeerQueries, peer: string, object: string): boolean | undefined {
  const { listeners = [], reportsAll } = core.annexOf(peer)
  if (listeners.some((one) => core.log.schema.lineageOf(one.class) === object)) return true
  return reportsAll === true ? false : undefined
}
