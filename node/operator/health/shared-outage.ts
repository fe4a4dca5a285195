/** Recognizes an application that has served well and then fails on all hosts together, most likely because of what they share (SPEC S63). */
import type { WorkerReport } from '../../../src/overlay/protocol/annex-reports.ts'
import { failureRate, MANY_FAILED, mostlyFails } from '../../../src/schedule/traffic-comparison.ts'
import { isGone, listWorkers } from '../status/peer-status.ts'
import type { PeerStatus, Status } from '../status/status.ts'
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
  const hosts = listRunning(peers, object)
  const newest = hosts.reduce((most, one) => Math.max(most, versionOf(one)), 0)
  const hasChanged = hosts.some((one) => versionOf(one) === newest && one.traffic?.[object]?.hadWorked === true)
  if (hasChanged && failTogether(hosts, object)) return 'requests'
  if (hosts.some((one) => listCrashing(one, object).length === 0)) return undefined
  const crashing = hosts.filter((one) => versionOf(one) === newest).flatMap((one) => listCrashing(one, object))
  return crashing.some(({ wasSteady }) => wasSteady === true) ? 'workers' : undefined
}

/**
 * Whether the hosts that wait for a release fail like its canaries, so that a rollback would not help. Workers crash within seconds of
 * an outage, long before the requests of a quiet site show it.
 */
export function isHaltShared(peers: readonly PeerStatus[], object: string): boolean {
  if (findSharedOutage(peers, object) === 'requests') return true
  const hosts = listRunning(peers, object)
  const hasOnlyWorkersCrashing = (host: PeerStatus): boolean => {
    const symptom = findCase(host, object, host.objects[object]!)?.symptom
    if (symptom === 'down' || symptom === 'crashing') return false
    if (failsAlone(host, hosts, object)) return false
    return listCrashing(host, object).length > 0
  }
  return new Set(hosts.map(({ objects }) => objects[object]!.version)).size > 1 && hosts.every(hasOnlyWorkersCrashing)
}

/** Whether it is wrong or too early to blame the new schema for failures of old code. Its hosts first hear those of newer code (L45). */
export function mayBeOutage(
  { peers, migrationRuns }: Pick<Status, 'peers' | 'migrationRuns'>,
  object: string,
  oldVersion: number
): boolean {
  if ((migrationRuns?.broken[object] ?? 0) >= oldVersion) return findSharedOutage(peers, object) === 'requests'
  return listRunning(peers, object).some(({ objects }) => objects[object]!.version > oldVersion)
}

const listRunning = (peers: readonly PeerStatus[], object: string): PeerStatus[] =>
  peers.filter((one) => !isGone(one) && !one.missed).filter(({ objects }) => (objects[object]?.version ?? 0) > 0)

const listCrashing = (host: PeerStatus, object: string): WorkerReport[] =>
  listWorkers(host, object).filter(({ fault }) => fault !== undefined)

/** Whether most requests fail on a host where they have never worked, while every older host serves well. */
function failsAlone({ objects, traffic }: PeerStatus, hosts: readonly PeerStatus[], object: string): boolean {
  const report = traffic?.[object]
  if (report === undefined || report.hadWorked === true || !mostlyFails(report.recent)) return false
  const older = hosts.filter((one) => one.objects[object]!.version < objects[object]!.version)
  return older.length > 0 && older.every((one) => isServingWell(one, object))
}

function failTogether(hosts: readonly PeerStatus[], object: string): boolean {
  const fails = (host: PeerStatus): boolean => {
    const symptom = findCase(host, object, host.objects[object]!)?.symptom
    return symptom !== undefined && symptom !== 'slow' && symptom !== 'restarting'
  }
  const byVersion = [...Map.groupBy(hosts, ({ objects }) => objects[object]!.version).values()]
  return byVersion.every((some) => some.some(fails)) && hosts.every((one) => fails(one) || !isServingWell(one, object))
}
