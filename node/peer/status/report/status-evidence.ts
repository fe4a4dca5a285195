/**
 * Presents a status as the input of `judgeVersion` and its relatives (SPEC U34). It judges nothing itself. The dashboard uses it too,
 * so it imports no schemas.
 */

import { hasWorkedBy, readHostEvidence, STEADY_REQUESTS } from '../../../../src/overlay/protocol/host-evidence.ts'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { VersionState } from '../../../../src/schedule/peer-sample.ts'
import type {
  HostEvidence,
  RunStage,
  ServiceEvidence,
  VersionEvidence
} from '../../../../src/upgrade/standing/evidence.ts'
import { isUnmetNeed } from '../../../../src/wait-kinds.ts'
import { readKind } from '../applications/logged-kind.ts'
import { isRunHalted } from '../applications/migration-runs.ts'
import { hasNeverRun, isCleared, isServed } from '../applications/served-releases.ts'
import { findLogged } from './logged-versions.ts'
import { findFailure, isGone } from './peer-status.ts'
import { isHaltedByRehearsal } from './rehearsal-status.ts'
import type { LoggedUpgrade, PeerStatus, Status, VersionHealth } from './status.ts'

export type Observed = Pick<Status, 'at' | 'log' | 'peers' | 'health' | 'halts' | 'migrationRuns'>

type Faults = Pick<VersionEvidence, 'hosts' | 'exceedsLimits' | 'hasBeenSteady' | 'hasServedRequests' | 'reportedFault'>

const listHosts = ({ peers }: Observed, object: string): PeerStatus[] =>
  peers.filter((peer) => !isGone(peer) && object in peer.objects)

function isPermittedNowhere(status: Observed, object: string, version: number): boolean {
  const records = listHosts(status, object)
    .flatMap(({ missed, objects }) => (missed ? [] : objects[object]!))
    .filter((record) => record.version > 0)
  return records.length > 0 && records.every(({ target, why }) => target === version && isUnmetNeed(why?.kind))
}

/** A run is also stuck if it needs a host that is out of reach, or if no host permits its release. Only a status shows that. */
export function readRunStage(status: Observed, upgrade: LoggedUpgrade): RunStage {
  const { migrateOnce: run, version, release, standing } = upgrade
  if (run === undefined) return 'none'
  switch (run.state) {
    case 'succeeded':
      // The success may be that of a later release.
      return release?.stage === 'superseded' || standing === 'withdrawn' ? 'overtaken' : 'succeeded'
    case 'skipped':
    case 'stopped':
      return 'overtaken'
    case 'pending':
    case 'running':
      return isRunHalted(status, upgrade) || isPermittedNowhere(status, run.object, version) ? 'stuck' : run.state
    default:
      return 'failed'
  }
}

function readState(host: PeerStatus, object: string, version: number, health: VersionHealth | undefined): VersionState {
  const record = host.objects[object]!
  if (findFailure(record, version) !== undefined || isHaltedByRehearsal(host, object, version)) return 'failed'
  if (record.version < version) return 'waits'
  const isDown = health?.cases.some(({ peer, symptom }) => peer === host.peer && symptom === 'down') === true
  if (isDown || crashesOf(record) !== undefined) return 'sick'
  return record.serving ? 'runs' : 'waits'
}

const showsFault = ({ state, hasBadRequests = false }: HostEvidence): boolean =>
  state === 'serving' ? hasBadRequests : state !== 'migrating'

/** A peer that reports a standing has stored more than its status shows, so the records then add only the passing of time. */
function readFaults(status: Observed, object: string, upgrade: LoggedUpgrade): Faults {
  const { version, standing, fault } = upgrade
  const health = status.health.find((one) => one.object === object)?.versions.find((one) => one.version === version)
  const observed = listHosts(status, object).map((host) => ({
    peer: host.peer,
    isReachable: !host.missed,
    record: host.objects[object]!,
    state: readState(host, object, version, health),
    traffic: host.traffic[object]?.version === version ? host.traffic[object] : undefined
  }))
  const judged = { version, isOfApplication: readKind(upgrade) !== undefined }
  const hosts = observed.flatMap((host) => readHostEvidence(host, judged, Date.parse(status.at)) ?? [])
  if (standing !== undefined) {
    const migrating = hosts.filter(({ state }) => state === 'migrating')
    return {
      hosts: migrating,
      exceedsLimits: false,
      hasBeenSteady: false,
      hasServedRequests: false,
      reportedFault: fault
    }
  }
  const isHalted = status.halts.some((one) => one.object === object && one.version === version)
  const hasServedMany = observed.some(({ traffic }) => (traffic?.served ?? 0) >= STEADY_REQUESTS)
  return {
    hosts,
    // A status lists a halt only while it holds a host back. The default schedule tolerates no fault.
    exceedsLimits: isHalted || hosts.some(showsFault),
    hasBeenSteady: hasServedMany,
    hasServedRequests: observed.some(({ traffic }) => traffic !== undefined && hasWorkedBy(traffic))
  }
}

/** Reads from a status what `isTakenBack` says on a peer. @param own the versions of one service */
export function listTakenBack(own: readonly LoggedUpgrade[]): Set<LoggedUpgrade> {
  const replaced = new Set(own.flatMap(({ replaces }) => replaces))
  const found = new Set(own.filter(({ hash, corrected }) => corrected === true || replaced.has(hash)))
  let lastKept = Number.POSITIVE_INFINITY
  for (const one of own.toReversed()) {
    const { version, corrects = version, restores = version } = one
    if (version > lastKept) found.add(one)
    lastKept = Math.min(lastKept, corrects - 1, restores)
  }
  return found
}

/** Follows a rollback to the release whose code it has. */
export function originOf(status: Observed, version: number): number {
  const restores = findLogged(status, version)?.restores ?? version
  return restores < version ? originOf(status, restores) : version
}

/** The records decide if the peer remembers nothing about a version. @param reached the newest version that is known to have run */
function mayBeServed(status: Observed, upgrade: LoggedUpgrade, reached: number): boolean {
  if (upgrade.release !== undefined) return isServed(upgrade)
  if (upgrade.standing === 'withdrawn') return false
  return upgrade.version <= reached && !hasNeverRun(status, upgrade)
}

export function readServiceEvidence(status: Observed, object: string): ServiceEvidence {
  const own = status.log.filter(({ classes }) => classes.some((one) => one.object === object))
  const served = own.filter(isServed).map(({ version }) => version)
  const installed = listHosts(status, object)
    .map(({ objects, missed }) => ({ version: objects[object]!.version, isReachable: !missed }))
    .filter(({ version }) => version > 0)
  const reached = Math.max(0, ...served, ...installed.map(({ version }) => version))
  const takenBack = listTakenBack(own)
  const lastOfClass = own.findLastIndex(({ application }) => application === undefined)
  const versions = own.map((upgrade, at): VersionEvidence => {
    const { version, application, release, standing, ordered } = upgrade
    const isFirst = at === 0 && upgrade.corrects === undefined
    return {
      version,
      kind: isFirst ? 'first' : (application ?? 'class'),
      origin: originOf(status, version),
      isOfApplication: at > lastOfClass,
      isTakenBack: takenBack.has(upgrade),
      // The stage says that a release waits, but not whether it waits for an approval or for a window.
      hasApproval: false,
      hasWindow: release?.stage !== 'under way' && standing !== 'faulty',
      isAborted: upgrade.aborted,
      isApproved: ordered.includes('approve'),
      isHastened: ordered.includes('hasten'),
      run: readRunStage(status, upgrade),
      isServed: isServed(upgrade),
      mayBeServed: mayBeServed(status, upgrade, reached),
      isCleared: standing === 'good' || isCleared(upgrade),
      leftFaults: [],
      ...readFaults(status, object, upgrade)
    }
  })
  return { versions, served, installed }
}
