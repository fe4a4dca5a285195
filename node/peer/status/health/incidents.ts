/** Presents a status as the input of `findSuspect`, and writes the answers into the status. It judges nothing itself. */
import { isWitness, type TrafficReport, WITNESS_SUCCESSES } from '../../../../src/overlay/protocol/traffic-report.ts'
import { type CallCounts, mostlyFails } from '../../../../src/schedule/traffic-comparison.ts'
import { isOldCodeCrashing, listRunning } from '../applications/migration-runs.ts'
import type { RunStatus } from '../applications/run-status.ts'
import type { Problem } from '../problems/problem.ts'
import { findLogged } from '../report/logged-versions.ts'
import { findFailure, isAboutCalls, isGone, listWorkers } from '../report/peer-status.ts'
import { isOnlyIncomplete } from '../report/rehearsal-status.ts'
import type { PeerStatus, Status, Symptom } from '../report/status.ts'
import type { HaltStatus } from '../report/traffic-status.ts'
import { findCase, healthOf } from './fleet-health.ts'
import { findSuspect, type HostSigns, type Incident } from './suspect.ts'

type IsExplained = (peer: string, object: string) => boolean

const countSuccesses = ({ calls, failed }: CallCounts): number => calls - failed

function readTraffic(report: TrafficReport | undefined): HostSigns['traffic'] {
  if (report === undefined) return 'unreported'
  return isWitness(report) ? 'witness' : undefined
}

function hadWorked(report: TrafficReport | undefined): boolean {
  if (report?.hadWorked === true) return true
  if (report?.usual === undefined) return false
  // A host that counts routes would have said so if the routes that fail most requests had worked.
  if (report.route !== undefined && mostlyFails(report.recent)) return false
  return countSuccesses(report.usual) >= WITNESS_SUCCESSES
}

function readWorkers(host: PeerStatus, object: string): HostSigns['crashingWorker'] {
  const crashing = listWorkers(host, object).filter(({ fault }) => fault !== undefined)
  if (crashing.length === 0) return undefined
  return crashing.some(({ wasSteady }) => wasSteady === true) ? 'steady' : 'unproven'
}

const findHalt = ({ halts }: Status, object: string, version: number): HaltStatus | undefined =>
  halts.find((one) => one.object === object && one.version === version)

function readSymptom(status: Status, host: PeerStatus, object: string): Symptom | undefined {
  const record = host.objects[object]!
  const symptom = findCase(host, object, record)?.symptom
  const recent = host.traffic[object]?.recent
  if (symptom === 'worker' && recent !== undefined && mostlyFails(recent)) return 'failing'
  if (symptom !== undefined) return symptom
  // The limits of a guard may be stricter than those of the status.
  const halt = findHalt(status, object, record.version)
  if (halt === undefined || !isAboutCalls(halt) || !halt.peers.includes(host.peer)) return undefined
  return halt.cause === 'latency' || halt.cause === 'shared-latency' ? 'slow' : 'worse'
}

function readHosts(status: Status, object: string, isExplained: IsExplained): HostSigns[] {
  return status.peers
    .filter((host) => !isGone(host) && !host.missed)
    .filter(({ objects }) => (objects[object]?.version ?? 0) > 0)
    .map((host) => {
      const { version } = host.objects[object]!
      return {
        version,
        symptom: readSymptom(status, host, object),
        isExplained: isExplained(host.peer, object),
        traffic: readTraffic(host.traffic[object]),
        hadWorked: hadWorked(host.traffic[object]),
        hadWitness: host.traffic[object]?.hadWitness === true,
        mayPass: host.traffic[object]?.mayPass === true,
        crashingWorker: readWorkers(host, object),
        failsAfterRun: host.oldCodeFailures?.[object]?.version === version || isOldCodeCrashing(status, host, object)
      }
    })
}

function readFailures(
  { peers, tally }: Status,
  object: string,
  version: number,
  isExplained: IsExplained
): HostSigns[] {
  const failure = { version, symptom: 'installation' } as const
  const known = peers
    .filter((host) => !isGone(host) && findFailure(host.objects[object], version) !== undefined)
    .map(({ peer }) => ({ ...failure, isExplained: isExplained(peer, object) }))
  // In a large fleet the census also counts peers whose records are not known here. It matters only whether there are several.
  const counts = tally.objects.find((one) => one.object === object)?.versions.find((one) => one.version === version)
  const unknown = (counts?.failed ?? 0) - known.length
  return [...known, ...[failure, failure].slice(0, Math.max(0, unknown))]
}

/** Returns the `migrateOnce` that is changing the database under a version. */
export const findRunAfter = (status: Status, object: string, version: number): RunStatus | undefined =>
  listRunning(status).find((run) => run.object === object && run.version > version)

function beganDuringRun(status: Status, object: string, version: number, earlier: readonly Problem[]): boolean {
  const since = findRunAfter(status, object, version)?.since
  if (since === undefined) return false
  return earlier
    .filter(({ kind }) => kind === 'unhealthy' || kind === 'old-code-fails')
    .filter(({ subject, severity }) => subject.object === object && severity === 'bad')
    .every((problem) => Date.parse(problem.since) >= Date.parse(since))
}

/**
 * Returns the health of all versions and the halts, each with its suspect.
 * @param isExplained returns true if a problem of a peer's host explains why the object fails there
 * @param earlier the problems of the previous status, which tell when the failures began
 */
export function assessHealth(
  status: Status,
  isExplained: IsExplained = () => false,
  earlier: readonly Problem[] = []
): Required<Pick<Status, 'health' | 'halts'>> {
  const standingOf = (version: number): Incident['standing'] => {
    const upgrade = findLogged(status, version)
    return upgrade?.standing ?? (upgrade?.aborted === true ? 'faulty' : undefined)
  }
  const judge = (object: string, version: number, hosts = readHosts(status, object, isExplained)) =>
    findSuspect({
      version,
      standing: standingOf(version),
      // The hosts that still run an aborted version say nothing about the other versions.
      hosts: hosts.filter((host) => host.version === version || findLogged(status, host.version)?.aborted !== true),
      failed: readFailures(status, object, version, isExplained),
      halt: findHalt(status, object, version)?.cause,
      hasFailedSmokeTest: findLogged(status, version)?.smokeTest?.state === 'failed',
      isUntested: isOnlyIncomplete(status, version),
      beganDuringRun: beganDuringRun(status, object, version, earlier),
      breaksOnSchema: (status.migrationRuns?.broken[object] ?? 0) >= version
    })
  const health = healthOf(status.peers, status.tally.objects, isExplained).map((lineage) => {
    const hosts = readHosts(status, lineage.object, isExplained)
    const versions = lineage.versions.map((one) => ({ ...one, ...judge(lineage.object, one.version, hosts) }))
    return { ...lineage, versions }
  })
  const halts = status.halts.map((halt) => ({
    ...halt,
    blamesVersion: judge(halt.object, halt.version)?.suspect === 'version'
  }))
  return { health, halts }
}
