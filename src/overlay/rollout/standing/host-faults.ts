/**
 * Decides which signed records and annexes are worth storing as evidence of a host's fault, and which later ones take their place
 * (SPEC S58). Whether the evidence makes a version faulty is for `judgeVersion` to say.
 */
import { gatesOf } from '../../../schedule/gates.ts'
import { type CallCounts, DEFAULT_WORSE, failsMore, mostlyFails } from '../../../schedule/traffic-comparison.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Sighting } from '../../gossip/sighting.ts'
import { listCodeFaults, listOpenFaults } from '../../protocol/code-faults.ts'
import { hasBadRequests } from '../../protocol/host-evidence.ts'
import { hasLeft, type PeerRecord, type SignedRecord } from '../../protocol/record.ts'
import { crashesOf, findKill, reportsTrouble } from '../../protocol/recorded-kill.ts'
import { type TrafficReport, trafficAt } from '../../protocol/traffic-report.ts'
import { callsGotWorse, paceStageOf, statusIn } from '../../protocol/version-status.ts'

/**
 * `failed` is a failed installation or a rehearsal's finding, `killed` a server that did not stop in time, `sick` a service or a worker
 * that crashes, `calls` bad traffic figures, and `code` a failing adapter or calls to a missing method.
 */
const FAULT_KINDS = ['failed', 'killed', 'sick', 'calls'] as const

export interface HostFault {
  readonly kind: (typeof FAULT_KINDS)[number] | 'code'
  readonly object: string
  readonly release: LineageVersion
}

/** Whether the fault is a single event, which its host lists until an operator's command. */
export const isFailure = ({ kind }: HostFault): boolean => kind === 'failed' || kind === 'killed'

/** Whether the faults of hosts can halt a version. */
export function heedsFaults({ upgrade }: LineageVersion): boolean {
  const { kind, schedule, server } = decodeVersion(upgrade)
  if (isApplication(kind) || server !== undefined) return true
  return schedule.constraints.some((one) => one.kind === 'guard') || gatesOf(schedule).cohorts.length > 0
}

/** Rules out nearly all records without allocating anything, because every record that arrives is tested. */
export function mayHaveFault({ record, hasFailed }: SignedRecord, annex: Sighting['annex']): boolean {
  if (hasFailed || (annex?.annex.traffic ?? annex?.annex.codeFaults) !== undefined) return true
  for (const object in record.objects) {
    const own = record.objects[object]!
    if (own.version === 0) continue
    if (own.crashes !== undefined || (own.calls?.now.failed ?? 0) > 0) return true
    if (!own.serving && reportsTrouble(own)) return true
  }
  return false
}

export function listFaults(sighting: Sighting, { schema }: UpgradeLog): HostFault[] {
  const faults: HostFault[] = []
  for (const [object, own] of Object.entries(sighting.signed.record.objects))
    for (const { version } of [own, ...own.failed]) {
      const release = schema.at(object, version)
      if (release?.version !== version || !heedsFaults(release)) continue
      faults.push(...FAULT_KINDS.map((kind) => ({ kind, object, release })))
    }
  // The reporter of such a fault may run an older version, or may only call the object.
  for (const { object, version } of sighting.annex?.annex.codeFaults ?? []) {
    const release = schema.at(object, version)
    if (release !== undefined) faults.push({ kind: 'code', object, release })
  }
  return faults.filter((fault) => isEvidenceOf(sighting, fault))
}

export function isEvidenceOf(sighting: Sighting, fault: HostFault): boolean {
  const { kind, object, release } = fault
  const { record } = sighting.signed
  const own = record.objects[object]
  if ((own?.version ?? 0) > release.version) return false
  if (kind === 'code') return listOpenFaults(sighting.annex?.annex, object, release.entry).length > 0
  if (own === undefined) return false
  if (kind === 'calls') {
    // A rebooting host's figures still count, because a peer that first hears of the version during that boot has no earlier report.
    const isInstalled = own.version === release.version && release.entry.hash.startsWith(own.entry)
    return isInstalled && (areCallsBad(sighting, fault) || hasBrokenRoute(sighting, fault))
  }
  if (kind === 'killed') return findKill(own)?.version === release.version
  if (statusIn(record, object, release.entry).state !== kind) return false
  // A member of a cluster may be down or unready only because other members are.
  const needsCrashes = kind === 'sick' && !isApplication(decodeVersion(release.upgrade).kind)
  return !needsCrashes || crashesOf(own) !== undefined
}

function hasStarted(record: PeerRecord, { object, release }: HostFault): boolean {
  const { state } = statusIn(record, object, release.entry)
  return state === 'runs' || state === 'sick'
}

export const trafficIn = ({ annex }: Sighting, { object, release }: HostFault): TrafficReport | undefined =>
  trafficAt(annex?.annex, object, release.version)

const hasBrokenRoute = (sighting: Sighting, fault: HostFault): boolean =>
  trafficIn(sighting, fault)?.routeFindings?.broken !== undefined

/** A guard adds up the calls of many hosts, so it also needs figures that prove nothing by themselves. */
function areCallsBad(sighting: Sighting, fault: HostFault): boolean {
  const host = { record: sighting.signed.record.objects[fault.object]!, traffic: trafficIn(sighting, fault) }
  const guards = decodeVersion(fault.release.upgrade).schedule.constraints.filter((one) => one.kind === 'guard')
  if (hasBadRequests(host, guards.find(({ slower }) => slower)?.slower)) return true
  const { calls } = host.record
  if (calls === undefined) return false
  return guards.some(({ worse }) => worse && (callsGotWorse(calls) || failsMore(calls.now, calls.before, worse)))
}

/**
 * Whether a later sighting tells how a reported fault stands now. A host that has just rebooted, or was restored, tells nothing yet.
 * @param reported the sighting with the fault, unless it has been lost
 */
export function tellsAbout(later: Sighting, fault: HostFault, reported?: Sighting): boolean {
  const { record } = later.signed
  const own = record.objects[fault.object]
  if (hasLeft(record)) return false
  if ((own?.version ?? 0) > fault.release.version) return true
  if (fault.kind === 'code') return listCodeFaults(later.annex?.annex, fault.object, fault.release.entry).length > 0
  if (own === undefined) return false
  if (fault.kind === 'calls') return hasStarted(record, fault) && tellsAboutCalls(later, fault, reported)
  if (isEvidenceOf(later, fault)) return true
  // A host that stops its processes for the next version has not recovered.
  if (fault.kind === 'sick' && paceStageOf(own) === 'switching' && own.target > own.version) return false
  if (fault.kind === 'sick') return statusIn(record, fault.object, fault.release.entry).state === 'runs'
  // A running peer drops a failure only after an operator's command, but one that was restored from a backup has merely lost it.
  return record.incarnation === reported?.signed.record.incarnation || hasStarted(record, fault)
}

/** A running peer withdraws its alarms only after a recovery (S52). A restart may lose them, so then the figures have to prove it. */
function tellsAboutCalls(later: Sighting, fault: HostFault, reported: Sighting | undefined): boolean {
  if (reported === undefined) return countRecent(later, fault).calls >= DEFAULT_WORSE.calls
  if (later.signed.record.incarnation === reported.signed.record.incarnation) return true
  if (later.annex === undefined) return false
  if (hasBrokenRoute(reported, fault) && !mostlyFails(countRecent(reported, fault))) {
    // The requests for other routes prove nothing.
    const countEnded = (one: Sighting): number => trafficIn(one, fault)?.routeFindings?.ended ?? 0
    return hasBrokenRoute(later, fault) || countEnded(later) > countEnded(reported)
  }
  const now = countRecent(later, fault)
  const isDecisive = now.calls >= DEFAULT_WORSE.calls || mostlyFails(now)
  const hasImproved = trafficIn(later, fault)?.hasRecovered === true || failsMore(countRecent(reported, fault), now)
  if (areCallsBad(later, fault) && !hasImproved) return isDecisive
  return hasNewCalls(trafficIn(later, fault), trafficIn(reported, fault)) && (isDecisive || hasImproved)
}

const countRecent = (sighting: Sighting, fault: HostFault): CallCounts =>
  trafficIn(sighting, fault)?.recent ??
  sighting.signed.record.objects[fault.object]?.calls?.now ?? { calls: 0, failed: 0 }

/** Restored figures may date from before the fault. The rate is never restored. Without a report, only the record's counts can tell. */
function hasNewCalls(now: TrafficReport | undefined, before: TrafficReport | undefined): boolean {
  if (now === undefined || before === undefined) return true
  return now.perSecond > 0 || now.served > before.served
}
