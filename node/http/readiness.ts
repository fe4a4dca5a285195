/** Defines the interface through which the HTTP server observes its peer, and implements the readiness check (SPEC W7). */
import type { Peer } from '../../src/overlay/peer.ts'
import type { Libp2pMetrics } from '../network/libp2p-metrics.ts'
import type { PendingSubmissions } from '../operator/pending-submissions.ts'
import type { RolloutTimeline } from '../operator/rollout-timeline.ts'
import type { Status } from '../operator/status.ts'
import type { ClassCounters } from './class-counters.ts'

export interface ObservedPeer {
  readonly core: Peer
  readonly timeline: RolloutTimeline
  readonly injection: PendingSubmissions
  readonly metering: Libp2pMetrics | undefined
  /** Returns the custom counters of classes, or undefined if no class has used any. */
  counters?(): ClassCounters | undefined
  /** Returns the reason why the peer is not taking part in its fleet, or undefined if it is taking part. */
  outside(): string | undefined
  status(): Status
  injectRoot(bytes: Uint8Array): Promise<string>
}

/** Returns the reason why load balancers should not send calls to the peer, or undefined if it is ready. */
export function unreadiness({ core, outside }: Pick<ObservedPeer, 'core' | 'outside'>): string | undefined {
  if (core.isAway) return `this peer is not participating in its fleet: ${core.leaving}`
  const obstacle = outside()
  if (obstacle !== undefined) return `this peer ${obstacle}`
  const down = [...core.objects].flatMap(([name, object]) => {
    const { serving, phase, target, reason } = object.record()
    if (serving) return []
    const state = target > 0 ? `${phase} version ${target}` : 'does not serve'
    return [`${name}: ${state}${reason === '' ? '' : `, ${reason}`}`]
  })
  return down.length === 0 ? undefined : down.join('; ')
}
