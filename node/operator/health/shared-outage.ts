/** Recognizes an application that has served well and then fails on all hosts together, most likely because of what they share (SPEC S63). */
import { failureRate, MANY_FAILED } from '../../../src/schedule/traffic-comparison.ts'
import { isGone, listWorkers } from '../status/peer-status.ts'
import type { PeerStatus } from '../status/status.ts'
import { findCase } from './fleet-health.ts'

/** A host without requests shows nothing, and one whose few requests have failed is about to raise its alarm. */
function isServingWell({ traffic }: PeerStatus, object: string): boolean {
  const report = traffic?.[object]
  // The status has a report for an idle host too, so this one does not tell how it is doing.
  if (report === undefined) return true
  return report.served > 0 && report.perSecond > 0 && failureRate(report.recent) < MANY_FAILED
}

/**
 * Returns what has begun to fail everywhere, or undefined if some host does well or the newest running version has never done so.
 * Workers are weaker evidence, because the peer cannot see whether they have ever had a job.
 */
export function findSharedOutage(peers: readonly PeerStatus[], object: string): 'requests' | 'workers' | undefined {
  const versionOf = ({ objects }: PeerStatus): number => objects[object]?.version ?? 0
  const hosts = peers.filter((one) => !isGone(one) && !one.missed && versionOf(one) > 0)
  const newest = hosts.reduce((most, one) => Math.max(most, versionOf(one)), 0)
  const hasChanged = hosts.some((one) => versionOf(one) === newest && one.traffic?.[object]?.hadWorked === true)
  if (hasChanged && failTogether(hosts, object)) return 'requests'
  const listCrashing = (host: PeerStatus) => listWorkers(host, object).filter(({ fault }) => fault !== undefined)
  if (hosts.some((one) => listCrashing(one).length === 0)) return undefined
  return hosts.flatMap(listCrashing).some(({ wasSteady }) => wasSteady === true) ? 'workers' : undefined
}

function failTogether(hosts: readonly PeerStatus[], object: string): boolean {
  const fails = (host: PeerStatus): boolean => {
    const symptom = findCase(host, object, host.objects[object]!)?.symptom
    return symptom !== undefined && symptom !== 'slow' && symptom !== 'restarting'
  }
  const byVersion = [...Map.groupBy(hosts, ({ objects }) => objects[object]!.version).values()]
  return byVersion.every((some) => some.some(fails)) && hosts.every((one) => fails(one) || !isServingWell(one, object))
}
