/**
 * Reads from a status which hosts of an application are at risk, and which one could go first instead (SPEC S69, L50). The dashboard
 * uses this file through the remedies, so it imports no schemas.
 */
import { appliesTo, singlesOutHosts } from '../../../../src/statements/pause-scope.ts'
import type { CandidateHost } from '../../../../src/upgrade/standing/first-hosts.ts'
import { listCases, suspectOf } from '../health/fleet-health.ts'
import { findLogged } from '../report/logged-versions.ts'
import { findFailure, hostsService, isGone, isMisplacedOn, isSwitching } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status, Symptom } from '../report/status.ts'
import { type Observed, originOf } from '../report/status-evidence.ts'
import { isCleared } from './served-releases.ts'

/** These symptoms do not make a host go first, because it still serves requests that a bad release could break. */
const MILD: ReadonlySet<Symptom> = new Set(['slow', 'restarting'])

export type Known = Observed & Partial<Pick<Status, 'pauses'>>

export const listServiceHosts = ({ peers }: Pick<Status, 'peers'>, object: string): PeerStatus[] =>
  peers.filter((peer) => !isGone(peer) && hostsService(peer, object) && !isMisplacedOn(peer, object))

/** Whether a hold would apply to the next release of a service. */
function isHeld({ pauses = [], log }: Known, object: string, { peer, labels }: PeerStatus): boolean {
  const names = log.flatMap(({ classes }) => classes.filter((one) => one.object === object)).map(({ name }) => name)
  const subject = { peer, labels, classes: names.slice(-1) }
  const holds = pauses.filter(({ target, of }) => target === null && singlesOutHosts(of))
  return holds.some(({ of }) => appliesTo(of!, subject))
}

/** Describes a host regardless of the next release, whose schedule may keep it from going first too. */
export function describeHost(status: Known, object: string, host: PeerStatus): CandidateHost {
  const record = host.objects[object]
  const installed = record?.version ?? 0
  const isMovingOn = record !== undefined && isSwitching(record) && record.phase !== 'returning'
  const version = isMovingOn ? record.target : installed
  const cases = installed === 0 ? [] : listCases([host], object, installed)
  const isBlamed = findLogged(status, installed)?.fault?.peers.includes(host.peer) === true
  return {
    peer: host.peer,
    version,
    standing: findLogged(status, version)?.standing,
    isFailing: isBlamed || cases.some(({ symptom }) => !MILD.has(symptom)),
    isPassed: false,
    mayGoFirst: !host.missed && !isHeld(status, object, host)
  }
}

/** Lists the reachable hosts that have failed to install the newest good release, including new ones. */
export function listFailedHosts(status: Observed, object: string): PeerStatus[] {
  const good = status.log.findLast(({ classes, standing }) => classes[0]?.object === object && standing === 'good')
  if (good === undefined) return []
  const origin = originOf(status, good.version)
  return listServiceHosts(status, object).filter(({ missed, objects }) => {
    const record = objects[object]!
    if (missed) return false
    // A rollback can be installed only on top of the code that it restores.
    const failure = findFailure(record, good.version) ?? findFailure(record, origin)
    // A host that could not compare its data reports no failure, but it also waits for an operator (L55).
    const isUncompared = record.why?.kind === 'comparison' && record.version < good.version
    return (failure !== undefined || isUncompared) && originOf(status, record.version) !== origin
  })
}

/** Lists those of them that run older code, so that the next `migrateOnce` would wait for them. */
export const listStranded = (status: Observed, object: string): PeerStatus[] =>
  listFailedHosts(status, object).filter(({ objects }) => objects[object]!.version > 0)

/** Lists the failed hosts that other hosts await as their canary. A new host is never stranded, but it can be a canary. */
export function listFailedCanaries(status: Observed, object: string): PeerStatus[] {
  const waits = listServiceHosts(status, object).flatMap(({ objects }) => objects[object]?.why ?? [])
  const awaited = waits.flatMap(({ kind, peers }) => (kind === 'canary' ? peers : []))
  return listFailedHosts(status, object).filter(({ peer }) => awaited.includes(peer))
}

/**
 * Returns another host on which to try a release that has failed only on its single canary, if that canary may be to blame. That is
 * the case if the canary is the suspect, or if it went first because the previous release had failed there too.
 */
export function findOtherCanary(status: Known, faulty: LoggedUpgrade): { doubted: string; other: string } | undefined {
  const { object } = faulty.classes[0]!
  const [doubted, ...alike] = faulty.fault?.peers ?? []
  if (doubted === undefined || alike.length > 0) return undefined
  if (faulty.drawsCanaries !== true || isCleared(faulty)) return undefined
  const hosts = listServiceHosts(status, object)
  const others = hosts.filter(({ peer }) => peer !== doubted).map((host) => describeHost(status, object, host))
  // Once a second host has tried such code, the first one explains nothing.
  if (others.some(({ standing = 'good' }) => standing !== 'good')) return undefined
  const isCorrection = faulty.corrects !== undefined || faulty.replaces.length > 0
  const hasFailedTwice = isCorrection && faulty.firstHosts?.[0] === doubted
  if (!hasFailedTwice && suspectOf(status, faulty.version) !== 'host') return undefined
  const stranded = listStranded(status, object).map(({ peer }) => peer)
  const able = others.filter(({ peer, mayGoFirst }) => mayGoFirst && !stranded.includes(peer))
  const other = able.find((one) => one.version > 0 && !one.isFailing)
  return other && { doubted, other: other.peer }
}
