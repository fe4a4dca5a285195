/** Reads from a host's signed record and annex whether a release has a fault there, and whether that fault has ended (SPEC S58). */

import {
  type CallCounts,
  DEFAULT_WORSE,
  failsMore,
  isSlower,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import { type Accepted, isAccepted } from '../../../upgrade/peer-rehearsal.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../upgrade/version-schema.ts'
import type { Sighting } from '../../gossip/sighting.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { hasLeft, type PeerRecord } from '../../protocol/record.ts'
import { type TrafficReport, trafficAt } from '../../protocol/traffic-report.ts'
import { callsGotWorse, statusIn } from '../../protocol/version-status.ts'

/** `failed` is a failed installation or a rehearsal's finding, `sick` a service or a worker that crashes, and `calls` bad traffic figures. */
const FAULT_KINDS = ['failed', 'sick', 'calls'] as const

export interface ReleaseFault {
  readonly kind: (typeof FAULT_KINDS)[number]
  readonly object: string
  readonly release: LineageVersion
}

export const hasApplication = (schema: Schema): boolean => listApplications(schema).length > 0

function findRelease({ schema }: UpgradeLog, object: string, version: number): LineageVersion | undefined {
  const found = schema.at(object, version)
  return found?.version === version && isApplication(decodeVersion(found.upgrade).kind) ? found : undefined
}

export function listFaults(sighting: Sighting, log: UpgradeLog): ReleaseFault[] {
  const faults: ReleaseFault[] = []
  for (const [object, own] of Object.entries(sighting.signed.record.objects))
    for (const { version } of [own, ...own.failed]) {
      const release = findRelease(log, object, version)
      if (release !== undefined) faults.push(...FAULT_KINDS.map((kind) => ({ kind, object, release })))
    }
  return faults.filter((fault) => showsFault(sighting, fault))
}

export function showsFault(sighting: Sighting, fault: ReleaseFault): boolean {
  const { record } = sighting.signed
  const own = record.objects[fault.object]
  if (own === undefined || own.version > fault.release.version) return false
  if (fault.kind === 'calls') return hasStarted(record, fault) && areCallsBad(sighting, fault)
  return statusIn(record, fault.object, fault.release.entry).state === fault.kind
}

function hasStarted(record: PeerRecord, { object, release }: ReleaseFault): boolean {
  const { state } = statusIn(record, object, release.entry)
  return state === 'runs' || state === 'sick'
}

export const trafficIn = ({ annex }: Sighting, { object, release }: ReleaseFault): TrafficReport | undefined =>
  trafficAt(annex?.annex, object, release.version)

function areCallsBad(sighting: Sighting, fault: ReleaseFault): boolean {
  const { recent, baseline } = trafficIn(sighting, fault) ?? {}
  const { calls } = sighting.signed.record.objects[fault.object]!
  return decodeVersion(fault.release.upgrade).schedule.constraints.some((guard) => {
    if (guard.kind !== 'guard') return false
    const { worse, slower } = guard
    if (worse !== undefined) {
      if (recent !== undefined && mostlyFails(recent)) return true
      if (calls !== undefined && failsMore(calls.now, calls.before, worse)) return true
      if (callsGotWorse(calls)) return true
    }
    if (recent === undefined || baseline === undefined) return false
    return slower !== undefined && isSlower(recent, baseline, slower)
  })
}

/** Whether a later sighting tells how a reported fault stands now. A host that has just rebooted tells nothing yet. */
export function tellsAbout(later: Sighting, fault: ReleaseFault, reported: Sighting): boolean {
  const { record } = later.signed
  if (hasLeft(record)) return true
  if (record.head.version < fault.release.version) return false
  const own = record.objects[fault.object]
  if (own === undefined || own.version > fault.release.version) return true
  if (fault.kind === 'failed') return tellsAboutFailure(later, fault, reported)
  if (!hasStarted(record, fault)) return false
  return fault.kind === 'sick' || tellsAboutCalls(later, fault, reported)
}

/** A running peer drops a failure only after an operator's command, but one that was restored from a backup has merely lost it. */
function tellsAboutFailure(later: Sighting, fault: ReleaseFault, reported: Sighting): boolean {
  const { record } = later.signed
  if (record.incarnation === reported.signed.record.incarnation) return true
  // Without these details, `isFailureCleared` cannot apply a command, so only the host can end its failure.
  if (reported.annex?.annex.lastFailures?.[fault.object]?.version !== fault.release.version) return true
  return showsFault(later, fault) || hasStarted(record, fault)
}

/** A running peer withdraws its alarms only after a recovery (S52). A restart may lose them, so then the figures have to prove it. */
function tellsAboutCalls(later: Sighting, fault: ReleaseFault, reported: Sighting): boolean {
  if (later.signed.record.incarnation === reported.signed.record.incarnation) return true
  if (later.annex === undefined) return false
  const now = countRecent(later, fault)
  const isDecisive = now.calls >= DEFAULT_WORSE.calls || mostlyFails(now)
  const hasImproved = trafficIn(later, fault)?.hasRecovered === true || failsMore(countRecent(reported, fault), now)
  if (areCallsBad(later, fault) && !hasImproved) return isDecisive
  return hasNewCalls(trafficIn(later, fault), trafficIn(reported, fault)) && (isDecisive || hasImproved)
}

const countRecent = (sighting: Sighting, fault: ReleaseFault): CallCounts =>
  trafficIn(sighting, fault)?.recent ??
  sighting.signed.record.objects[fault.object]?.calls?.now ?? { calls: 0, failed: 0 }

/** Restored figures may date from before the fault. The rate is never restored. Without a report, only the record's counts can tell. */
function hasNewCalls(now: TrafficReport | undefined, before: TrafficReport | undefined): boolean {
  if (now === undefined || before === undefined) return true
  return now.perSecond > 0 || now.served > before.served
}

/** Whether the host will drop its failure as soon as it learns of the operators' commands. The others need not wait until it is back. */
export function isFailureCleared(
  { signed, annex }: Sighting,
  { object, release: { entry } }: ReleaseFault,
  commands: Accepted & Pick<PeerContext, 'statements'>
): boolean {
  const { lastFailures, rehearsals, findings = [] } = annex?.annex ?? {}
  const failure = lastFailures?.[object]
  if (failure?.version !== entry.version) return false
  if (failure.retries < commands.statements.retries(entry.hash, signed.record.peer)) return true
  if (failure.finding === undefined) return false
  if (isAccepted(commands.statements, entry.hash, failure.finding)) return true
  const result = rehearsals?.[object]
  const open = findings.filter((one) => one.object === object && one.accepted !== true)
  const areAllListed = result?.version === entry.version && result.totals?.open === open.length
  if (!areAllListed || open.length === 0) return false
  return open.every(({ id }) => commands.acceptances?.has(entry.hash, id) === true)
}

/** Returns this peer's annex with the facts that `isFailureCleared` reads, or the same annex if they have not changed. */
export function withLastFailures({ annex, hosted, log }: PeerContext): AnnexFields {
  let lastFailures: AnnexFields['lastFailures']
  for (const { state } of hosted) {
    const failure = state.failures.at(-1)
    if (failure === undefined || failure.version <= (state.current?.version ?? 0)) continue
    const { version, retries, finding } = failure
    if (findRelease(log, state.object, version) === undefined) continue
    lastFailures = { ...lastFailures, [state.object]: { version, retries, ...(finding && { finding }) } }
  }
  if (lastFailures === annex.lastFailures) return annex
  const isSame = JSON.stringify(lastFailures) === JSON.stringify(annex.lastFailures)
  return isSame ? annex : changedFields(annex, { lastFailures })
}
