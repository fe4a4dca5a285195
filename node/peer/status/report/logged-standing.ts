/** Says how the versions of a status stand (SPEC U34, U41). Every answer comes from `judgeVersion`, on the peer or here. */
import { isLongMigration } from '../../../../src/overlay/protocol/host-evidence.ts'
import { findVersion } from '../../../../src/upgrade/standing/evidence.ts'
import { findAwaited } from '../../../../src/upgrade/standing/migration-order.ts'
import { type Judgement, judgeVersion, type Standing } from '../../../../src/upgrade/standing/standing.ts'
import { findLogged } from './logged-versions.ts'
import { isGone } from './peer-status.ts'
import type { LoggedUpgrade, Status } from './status.ts'
import { type Observed, originOf, readRunStage, readServiceEvidence } from './status-evidence.ts'

const PRECEDENCE: readonly Standing[] = ['withdrawn', 'faulty', 'on trial', 'good']

/** A version that has several classes stands as its worst class does. */
export const findWorst = (judgements: readonly Judgement[]): Judgement | undefined =>
  judgements.toSorted((a, b) => PRECEDENCE.indexOf(a.standing) - PRECEDENCE.indexOf(b.standing))[0]

function judgeByStatus(status: Observed, { version, classes }: LoggedUpgrade): Judgement | undefined {
  const services = classes.map(({ object }) => readServiceEvidence(status, object))
  return findWorst(services.map((service) => judgeVersion(service, findVersion(service, version)!)))
}

/** Returns the peer's answer, or derives one if the peer gives none. It is undefined if the status does not list the version. */
export function standingOf(status: Observed, version: number): Standing | undefined {
  const upgrade = findLogged(status, version)
  return upgrade && (upgrade.standing ?? judgeByStatus(status, upgrade)?.standing)
}

/** Judges the releases again whose migrations are stuck. The core does not see a stuck run, and its clock stands still while it is idle. */
export function withStuckMigrations(status: Status): Status {
  const records = status.peers.flatMap(({ objects }) => Object.values(objects))
  const isStuck = (one: LoggedUpgrade): boolean => {
    if (one.standing !== 'on trial' && one.standing !== 'good') return false
    if (readRunStage(status, one) === 'stuck') return true
    return records.some((record) => isLongMigration(record, one.version, Date.parse(status.at)))
  }
  return { ...status, log: status.log.map((one) => (isStuck(one) ? { ...one, ...judgeByStatus(status, one) } : one)) }
}

/**
 * Returns the release whose `migrateOnce` waits for hosts, and keeps this release from starting. That is the release itself, or the one
 * on whose schema it builds (L50).
 */
export function findWaitingMigration(status: Observed, upgrade: LoggedUpgrade): LoggedUpgrade | undefined {
  if (upgrade.release?.lagging !== undefined) return upgrade
  if (upgrade.application !== 'release' || upgrade.migrateOnce !== undefined) return undefined
  const service = readServiceEvidence(status, upgrade.classes[0]!.object)
  const awaited = findAwaited(service, findVersion(service, upgrade.version)!)
  return awaited && findWaitingMigration(status, findLogged(status, awaited.version)!)
}

/** Returns the aborted release that a rollback restores, if a host lacks it. That host can reach the rollback only through it. */
export function findAbortedOrigin(status: Observed, version: number): number | undefined {
  const origin = findLogged(status, originOf(status, version))
  if (origin === undefined || origin.version === version || origin.fault?.cause !== 'aborted') return undefined
  const { object } = origin.classes[0]!
  const held = status.peers.flatMap((peer) => (isGone(peer) ? [] : (peer.objects[object]?.version ?? [])))
  return held.some((one) => one > 0 && one < origin.version) ? origin.version : undefined
}

/** Returns the faulty release for which a later one waits, because that one was not signed as its correction (L50). */
export function findAwaitedFaulty(status: Observed, upgrade: LoggedUpgrade): number | undefined {
  if (upgrade.standing !== 'on trial' || upgrade.application !== 'release') return undefined
  if (!status.log.some(({ standing }) => standing === 'faulty')) return undefined
  const service = readServiceEvidence(status, upgrade.classes[0]!.object)
  const awaited = findAwaited(service, findVersion(service, upgrade.version)!)
  if (awaited === undefined) return undefined
  if (awaited.mayBeServed && upgrade.release?.lagging === undefined) return undefined
  const preceding = findLogged(status, awaited.version)!
  if (preceding.standing === 'faulty') return preceding.version
  return findAbortedOrigin(status, preceding.version) ?? findAwaitedFaulty(status, preceding)
}
