/**
 * The ways on from a version that must not stay: a rollback, or a corrected version. Each option works in the state
 * that the status shows. `init` and `deploy` find the directory of the service themselves.
 */

import { formatSome } from '../../../../src/format.ts'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import {
  advise,
  option,
  type Remedy,
  type RemedyOption,
  type RemedyStep,
  step,
  upstart
} from '../../../../src/remedy.ts'
import { findVersion } from '../../../../src/upgrade/standing/evidence.ts'
import { keepsItsTurn } from '../../../../src/upgrade/standing/standing.ts'
import { findOtherCanary, listFailedCanaries, listStranded } from '../applications/host-risks.ts'
import { readKind } from '../applications/logged-kind.ts'
import { isServed } from '../applications/served-releases.ts'
import { suspectOf } from '../health/fleet-health.ts'
import { findAwaitedFaulty, findWaitingMigration, standingOf } from '../report/logged-standing.ts'
import { findLogged } from '../report/logged-versions.ts'
import { findFailure, isGone, isHalted, isSwitching, nameIn, nameOf } from '../report/peer-status.ts'
import { listHalting } from '../report/rehearsal-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import { originOf, readServiceEvidence } from '../report/status-evidence.ts'
import { findOpenAbort, findUncorrectedAbort, listAbortsOf } from '../rollout/upgrade-end.ts'
import { peerArgument } from './peer-remedies.ts'
import { findRemovedCallee, listRestoredClasses } from './removed-callees.ts'
import {
  foreseeUndo,
  isUnopposed,
  offerEarlierRelease,
  offerRepeatedRollback,
  stepToReturn
} from './rollback-choice.ts'
import { findMembers, forbidRollback, isFinishing, listRefusingGroups } from './server-rollback.ts'

type Known = Pick<Status, 'at' | 'log' | 'fork' | 'peers' | 'health' | 'halts' | 'tally' | 'migrationRuns'>

/** Returns the newest version of an object. */
export const findNewestOf = ({ log }: Pick<Known, 'log'>, object: string): LoggedUpgrade | undefined =>
  log.findLast(({ classes }) => classes.some((one) => one.object === object))

/** Follows the replacements of a version to the one that has not been replaced, which may be the version itself. */
function findLastReplacement(status: Known, upgrade: LoggedUpgrade): LoggedUpgrade {
  const next = status.log.findLast(({ replaces }) => replaces.includes(upgrade.hash))
  return next === undefined ? upgrade : findLastReplacement(status, next)
}

const listRecords = (status: Known, { classes }: LoggedUpgrade) =>
  classes.flatMap(({ object }) => findMembers(status, object).map(({ objects }) => objects[object]!))

/** Whether a peer has failed to install a version, and is not trying again. */
export const hasFailed = (status: Known, upgrade: LoggedUpgrade): boolean =>
  listRecords(status, upgrade).some(
    (one) => (one.phase === 'idle' || one.phase === 'returning') && findFailure(one, upgrade.version) !== undefined
  )

const hasHalt = ({ halts }: Known, upgrade: LoggedUpgrade): boolean =>
  halts.some(({ version }) => version === upgrade.version)

/** Whether a version is the rollback of a server, and the rules of the undone version keep members from installing it. */
export function isRefusedRollback(status: Known, { servers, replaces, version }: LoggedUpgrade): boolean {
  const undone = status.log.findLast(({ hash }) => replaces.includes(hash))
  const objects = servers.filter(({ downgradeTo }) => downgradeTo !== null).map(({ object }) => object)
  if (undone === undefined || objects.length === 0) return false
  // A member that has rolled back shows that the cluster still accepts the older version.
  if (objects.some((object) => findMembers(status, object).some((one) => one.objects[object]!.version >= version)))
    return false
  return forbidRollback(status, undone) !== undefined || listRefusingGroups(status, undone).length > 0
}

/** Whether two members of one group keep crashing at a version, so that each keeps the other from getting a permit. */
function isGroupCrashing(status: Known, object: string, version: number): boolean {
  const groups = findMembers(status, object).flatMap(({ group, objects }) => {
    const record = objects[object]!
    return group !== null && record.version === version && (record.crashes ?? 0) > 1 ? [group] : []
  })
  return new Set(groups).size < groups.length
}

/**
 * Whether an ordinary version cannot get past a faulty one. A peer that is behind would have to install the faulty version first,
 * and a server leaves a version that it cannot get ready or finished only for a replacement.
 */
export function needsReplacement(status: Known, upgrade: LoggedUpgrade): boolean {
  const { version, aborted, servers } = upgrade
  const isClusterUnready = status.health.some(
    ({ object, versions }) =>
      servers.some((one) => one.object === object) &&
      versions.some((one) => one.version === version && one.run > one.well)
  )
  // A member that flaps may be ready at this moment, but its outage is stalled all the time.
  const isStuck = servers.some(({ object }) =>
    findMembers(status, object).some(
      (one) =>
        one.objects[object]!.version === version &&
        (isFinishing(status, one.peer, object) || one.conditions?.[object] === 'stalled')
    )
  )
  const isCrashing = upgrade.classes.some(({ object }) => isGroupCrashing(status, object, version))
  const isBehind = listRecords(status, upgrade).some((one) => one.version < version)
  return aborted || isClusterUnready || isStuck || isCrashing || isBehind
}

/**
 * Returns the aborted release that keeps some peers from a rollback. A rollback that replaces nothing can be installed only on top
 * of the release that it rolls back, so the peers that never had that release stay where they are until the next one.
 */
export function findAbortBefore(status: Known, rollback: LoggedUpgrade): LoggedUpgrade | undefined {
  if (rollback.application !== 'rollback') return undefined
  const aborted = findUncorrectedAbort(status, rollback.classes[0]!.object)
  if (aborted === undefined || aborted.version >= rollback.version) return undefined
  return listRecords(status, rollback).some(({ version }) => version < aborted.version) ? aborted : undefined
}

/** Whether it is pointless to wait for a version. */
export function isStopped(status: Known, upgrade: LoggedUpgrade): boolean {
  const isAborted = (listAbortsOf(status, upgrade)[0] ?? findAbortBefore(status, upgrade)) !== undefined
  return isAborted || hasFailed(status, upgrade) || isRefusedRollback(status, upgrade)
}

const isRuledOut = (status: Known, upgrade: LoggedUpgrade): boolean =>
  (forbidRollback(status, upgrade) ?? findRemovedCallee(status, listRestoredClasses(status, upgrade))) !== undefined

/** Whether `upstart undo` would roll this version back, as far as the status tells, and whether peers would install the rollback. */
function mayUndo(status: Known, upgrade: LoggedUpgrade): boolean {
  const isBlocked = status.fork.length > 0 || listAbortsOf(status, upgrade).some((one) => one !== upgrade)
  if (isBlocked || upgrade.version === 1 || status.log.at(-1) !== upgrade) return false
  if (upgrade.application !== undefined && !isUnopposed(foreseeUndo(status, upgrade.classes[0]!.object))) return false
  return upgrade.rollback !== false && !isRuledOut(status, upgrade)
}

/** Whether the corrected copy of a version can follow its rollback, as an ordinary upgrade with canaries and a rollback of its own. */
const isRepeatable = (status: Known, upgrade: LoggedUpgrade): boolean =>
  upgrade.rollback === true && upgrade.replaces.length === 0 && !addsClass(status, upgrade) && mayUndo(status, upgrade)

/** Whether `deploy` may send the rollback of a version by itself, because no peer has any data that it would convert (SPEC C38). */
export function isWithdrawable(status: Known, upgrade: LoggedUpgrade): boolean {
  const isUntouched = ({ missed, objects }: Known['peers'][number]): boolean =>
    upgrade.classes.every(({ object }) => {
      const record = objects[object]
      if (record === undefined) return true
      return !missed && record.version < upgrade.version && (record.phase === 'returning' || !isSwitching(record))
    })
  const isKnown = status.tally.by === 'records'
  return isKnown && isRepeatable(status, upgrade) && status.peers.every((peer) => isGone(peer) || isUntouched(peer))
}

const hasOtherClasses = ({ log }: Known, { classes }: LoggedUpgrade): boolean =>
  log.some((one) => one.classes.some(({ object }) => !classes.some((own) => own.object === object)))

/** The class is named if the fleet has several, so that the command cannot hit a version that was deployed in the meantime. */
const stepToUndo = (status: Known, upgrade: LoggedUpgrade): RemedyStep =>
  step('roll back', hasOtherClasses(status, upgrade) ? upstart`undo ${upgrade.classes[0]!.name}` : upstart`undo`)

const currentNameOf = (status: Known, object: string): string =>
  findNewestOf(status, object)!.classes.find((one) => one.object === object)!.name

/** The class is named if the fleet has several, because the current directory may belong to another service. */
export function stepToDeploy(
  status: Known,
  upgrade: LoggedUpgrade,
  text = DEPLOY.text,
  flags: string[] = []
): RemedyStep {
  if (!hasOtherClasses(status, upgrade)) return step(text, upstart`deploy ${flags}`)
  return step(text, upstart`deploy --service ${currentNameOf(status, upgrade.classes[0]!.object)} ${flags}`)
}

const stepToAbort = ({ version }: LoggedUpgrade): RemedyStep =>
  step(`stop version ${version}`, upstart`abort ${version}`)
const GENERATE = step('generate a replacement', upstart`init --running`)
const DEPLOY = step('correct it and deploy it', upstart`deploy`)

/** Returns the steps that ship a corrected copy of a version that has been rolled back. */
export const stepsToRepeat = (version: number, deploy = DEPLOY): RemedyStep[] => [
  step(`copy version ${version}`, upstart`init --again ${version}`),
  deploy
]

/**
 * Whether `deploy` gets past a version by itself (SPEC U34). It does if the service comes from a service file, unless it would
 * have to replace a version of another service too.
 */
export function isCorrectedByDeploy(status: Pick<Known, 'log'>, upgrade: LoggedUpgrade): boolean {
  const { object } = upgrade.classes[0]!
  const next = { classes: [{ object }], application: upgrade.application && ('release' as const) }
  const aborted = findOpenAbort(status, next)?.version ?? Number.POSITIVE_INFINITY
  return (
    readKind(upgrade) !== undefined &&
    readKind(findNewestOf(status, object)!) !== undefined &&
    status.log.every(({ version, classes }) => version < aborted || classes.every((one) => one.object === object))
  )
}

/** Whether a reachable host has yet to install a release, so that a later migration would wait for that host (L50). */
const hasHostsBehind = (status: Known, { version, classes }: LoggedUpgrade): boolean =>
  findMembers(status, classes[0]!.object).some(({ missed, objects }) => {
    const held = objects[classes[0]!.object]!.version
    return !missed && held > 0 && held < version
  })

/** A release that is not faulty is followed by ordinary ones. It has to be aborted if the next one is to correct it. */
export interface Obstructing {
  release: LoggedUpgrade
  /** `guard` means that its halt holds back hosts that the next migration would wait for. */
  because: 'suspect' | 'guard'
}

/** Lists the releases, oldest first, that a host may have to install before the next migration, and that `deploy` does not correct. */
function listAwaited(status: Known, own: readonly LoggedUpgrade[]): LoggedUpgrade[] {
  const kept = own.filter(({ standing }) => standing === 'good' || standing === 'on trial')
  const good = kept.findLast(({ standing }) => standing === 'good')
  const served = kept.findLast((one) => one === good || isServed(one))
  const awaited = kept.filter((one) => one === good || one.version >= (served?.version ?? 0))
  // A host that is behind can reach a rollback only through the release that it restores.
  const versions = new Set(awaited.flatMap(({ version }) => [version, originOf(status, version)]))
  return kept.filter(({ version }) => versions.has(version))
}

/**
 * A release on trial can hold hosts back without being faulty. A damaged report halts it (S58). And once its first hosts have left it,
 * nothing shows that it works, so its guard counts their crashes on the later releases (L48).
 */
function holdsHostsBack(status: Known, release: LoggedUpgrade): boolean {
  if (!hasHostsBehind(status, release)) return false
  if (hasHalt(status, release)) return true
  const reached = listRecords(status, release).filter(({ version }) => version >= release.version)
  const isUnproven = release.standing === 'on trial' && reached.every(({ version }) => version > release.version)
  return isUnproven && reached.some((record) => crashesOf(record) !== undefined)
}

/** Whether the newest release has `migrateOnce`, even if it was rolled back, so that the next one will probably have it too. */
function hasMigrateOnce({ log }: Known, object: string): boolean {
  const deployed = log.findLast(
    ({ classes, application }) => classes[0]?.object === object && application !== 'rollback'
  )
  return deployed?.migrateOnce !== undefined
}

/** Lists the releases with `migrateOnce` that no host has served. Even a release without that key builds on them (L50). */
const listQueuedMigrations = ({ log }: Known, object: string): LoggedUpgrade[] =>
  log
    .filter(({ standing }) => standing === 'on trial' || standing === 'faulty')
    .filter((one) => one.migrateOnce?.object === object && !isServed(one))

/** Whether the next release will wait for a migration, which is its own or an earlier one. */
const usesMigrateOnce = (status: Known, object: string): boolean =>
  hasMigrateOnce(status, object) || listQueuedMigrations(status, object).length > 0

/** An abort makes the releases before the aborted one the awaited ones, and one of those may hold hosts back too. */
function findFirstToAbort(status: Known, stopped: LoggedUpgrade): LoggedUpgrade {
  const { object } = stopped.classes[0]!
  if (!usesMigrateOnce(status, object)) return stopped
  const earlier = status.log.filter(
    ({ classes, version }) => classes[0]?.object === object && version < stopped.version
  )
  const halted = listAwaited(status, earlier).find((one) => holdsHostsBack(status, one))
  return halted !== undefined && isAbortContained(status, halted) ? findFirstToAbort(status, halted) : stopped
}

/** Whether no version of another service follows a release, so that its abort hits nothing else. */
const isAbortContained = ({ log }: Known, { version, classes }: LoggedUpgrade): boolean =>
  log.every((one) => one.version < version || one.classes.every(({ object }) => object === classes[0]!.object))

/** @param migrates whether the next release has `migrateOnce` @default whether it will wait for a migration */
export function findObstructing(status: Known, object: string, migrates?: boolean): Obstructing | undefined {
  const own = status.log.filter(({ classes }) => classes[0]?.object === object)
  const awaited = (migrates ?? usesMigrateOnce(status, object)) ? listAwaited(status, own) : []
  const halted = awaited.find((one) => holdsHostsBack(status, one))
  if (halted !== undefined && isCorrectedByDeploy(status, halted)) return { release: halted, because: 'guard' }
  const release = findNewestOf(status, object)
  if (release?.standing !== 'good' || !isCorrectedByDeploy(status, release)) return undefined
  return suspectOf(status, release.version) === 'version' ? { release, because: 'suspect' } : undefined
}

/** Whether the next release would wait for one that no host has served, and would not supersede it (L50). */
function precedesNextMigration(status: Known, upgrade: LoggedUpgrade): boolean {
  const { object } = upgrade.classes[0]!
  if (isServed(upgrade) || !usesMigrateOnce(status, object)) return false
  const service = readServiceEvidence(status, object)
  return keepsItsTurn(service, findVersion(service, upgrade.version)!)
}

/** `deploy` corrects a faulty release by itself. Any other one that the correction would have to wait for is aborted first. */
function listStepsToCorrect(status: Known, upgrade: LoggedUpgrade): RemedyStep[] {
  const { object } = upgrade.classes[0]!
  const isSpreading = isServed(upgrade) && hasHostsBehind(status, upgrade)
  const isInTheWay = upgrade.standing === 'on trial' && (isSpreading || precedesNextMigration(status, upgrade))
  const stopped = findObstructing(status, object)?.release ?? (isInTheWay ? upgrade : undefined)
  return listStepsToDeploy(
    status,
    upgrade,
    'correct it, and deploy again',
    [],
    stopped && findFirstToAbort(status, stopped)
  )
}

/** Returns the option that gets past a release of this service that is not faulty, if that is in the way of the next one. */
export function correctObstructing(status: Known, upgrade: LoggedUpgrade | undefined, when: string | null): Remedy {
  const found = upgrade && findObstructing(status, upgrade.classes[0]!.object)
  return found ? [option('replace', when, ...listStepsToCorrect(status, found.release))] : []
}

function listStepsToReplace(status: Known, upgrade: LoggedUpgrade): RemedyStep[] {
  if (isCorrectedByDeploy(status, upgrade)) return listStepsToCorrect(status, upgrade)
  const { version, classes, servers } = upgrade
  const deploy = stepToDeploy(status, upgrade)
  // A server is spared the downgrade, since it has no canaries and its replacement inherits the rollback.
  if (servers.length === 0 && isRepeatable(status, upgrade))
    return [
      ...(isWithdrawable(status, upgrade) ? [] : [stepToUndo(status, upgrade)]),
      ...stepsToRepeat(version, deploy)
    ]
  const aborted = findOpenAbort(status, { classes })
  if (aborted !== undefined && aborted.version <= version) return [GENERATE, deploy]
  if (aborted !== undefined || status.log.at(-1) === upgrade || needsReplacement(status, upgrade))
    return [stepToAbort(upgrade), GENERATE, deploy]
  // An abort would also hit the later versions of other services.
  return [stepToGenerateNext(status, upgrade), deploy]
}

function stepToGenerateNext(status: Known, { classes }: LoggedUpgrade): RemedyStep {
  const flags = classes.flatMap(({ object }) => ['--service', currentNameOf(status, object)])
  return step('generate the next version', upstart`init --running ${flags}`)
}

/**
 * Whether a version is good and not the suspect, and an ordinary version can follow it. A class or a server cannot skip a version,
 * so only a replacement helps a host that is unable to get through it.
 */
export function mayStay(status: Known, version: number): boolean {
  if (standingOf(status, version) !== 'good' || suspectOf(status, version) === 'version') return false
  const upgrade = findLogged(status, version)!
  if (isCorrectedByDeploy(status, upgrade)) return true
  return findOpenAbort(status, upgrade) === undefined && !needsReplacement(status, upgrade)
}

/** A correction takes back a migration that has not succeeded, and the new code may need it. */
function listStepsToKeepMigration(status: Known, object: string, aborted: LoggedUpgrade | undefined): RemedyStep[] {
  if (hasMigrateOnce(status, object)) return []
  const queued = listQueuedMigrations(status, object)
  const dropped = queued.findLast(({ migrateOnce }) => migrateOnce!.state !== 'succeeded')?.version ?? 0
  const isCorrected = (one: LoggedUpgrade): boolean =>
    one.classes[0]?.object === object && (one === aborted || one.standing === 'faulty')
  if (!status.log.some((one) => one.version <= dropped && isCorrected(one))) return []
  return [step(`put "migrateOnce" of version ${dropped} back into the service file, because it has not succeeded`)]
}

/**
 * Returns the first queued release that may wait for a stranded host, as its canary or before its run. The next `migrateOnce` would
 * wait for that release, and `--migrate-without` applies only to the release that is signed with it (L50).
 */
function findQueuedBehind(status: Known, object: string, stranded: readonly PeerStatus[]): LoggedUpgrade | undefined {
  const hasStranded = (peers: readonly string[]): boolean => stranded.some(({ peer }) => peers.includes(peer))
  const mayWait = ({ release, drawsCanaries, firstHosts }: LoggedUpgrade): boolean => {
    if (hasStranded(release?.lagging?.peers ?? [])) return true
    return drawsCanaries === true && (firstHosts === undefined || hasStranded(firstHosts))
  }
  return status.log
    .filter(({ classes, standing }) => classes[0]?.object === object && standing === 'on trial')
    .find((one) => mayWait(one) && isAbortContained(status, one) && precedesNextMigration(status, one))
}

/**
 * Returns the steps that deploy the next release. A host that has failed to install a good release is no reason to abort that one
 * (C61), but the next `migrateOnce` would wait for the host forever (L50).
 * @param stopped a release that has to be aborted first
 */
function listStepsToDeploy(
  status: Known,
  upgrade: LoggedUpgrade,
  text: string,
  flags: string[] = [],
  stopped?: LoggedUpgrade
): RemedyStep[] {
  const { object } = upgrade.classes[0]!
  // A host that has failed to install an aborted release is not stranded, and `deploy` would refuse to pass it.
  const remaining = {
    ...status,
    log: status.log.filter(({ version }) => version < (stopped?.version ?? Number.POSITIVE_INFINITY))
  }
  const stranded = listStranded(remaining, object)
  const prepare = (aborted?: LoggedUpgrade): RemedyStep[] => [
    ...(aborted === undefined ? [] : [stepToAbort(aborted)]),
    ...listStepsToKeepMigration(status, object, aborted)
  ]
  const blocking = [...stranded, ...listFailedCanaries(remaining, object)]
  const queued = blocking.length === 0 ? undefined : findQueuedBehind(status, object, blocking)
  const aborted = queued !== undefined && remaining.log.includes(queued) ? queued : stopped
  const migrates = hasMigrateOnce(status, object) || listStepsToKeepMigration(status, object, aborted).length > 0
  if (stranded.length === 0 || !migrates)
    return [...prepare(migrates ? aborted : stopped), stepToDeploy(status, upgrade, text, flags)]
  const passing = stranded.flatMap(({ peer }) => ['--migrate-without', peerArgument(status, peer)])
  const caveat = `migrates the database while older code still serves on ${formatSome(stranded.map(nameOf))}`
  const deploy = stepToDeploy(status, upgrade, `${text}, which ${caveat}`, [...flags, ...passing])
  return [...prepare(aborted), deploy]
}

/** Returns the option that signs a waiting release again, if its run waits for hosts that cannot install the preceding release. */
export function passStranded(status: Known, waiting: LoggedUpgrade | undefined): Remedy {
  if (waiting === undefined) return []
  const { object } = waiting.classes[0]!
  const stranded = listStranded(status, object)
  const { preceding = 0, peers = [] } = waiting.release?.lagging ?? {}
  if (standingOf(status, preceding) !== 'good' || !stranded.some(({ peer }) => peers.includes(peer))) return []
  // The run would still wait for the hosts behind the guard.
  if (isHalted(status, object, preceding)) return []
  const when = `if version ${preceding} cannot be installed there`
  return [option('replace', when, ...listStepsToDeploy(status, waiting, 'deploy again', [], waiting))]
}

/** Even the fault of a host may need other code, which then ships as an ordinary version. */
function shipNext(status: Known, good: LoggedUpgrade): RemedyOption {
  const [correction] = correctObstructing(status, good, 'if the code has to change')
  if (correction !== undefined) return correction
  const steps = isCorrectedByDeploy(status, good)
    ? listStepsToDeploy(status, good, 'deploy the next release')
    : [stepToGenerateNext(status, good), stepToDeploy(status, good, 'deploy it')]
  return option('repair', 'if the code has to change', ...steps)
}

/** Returns the option that tries the contents of a faulty release on another canary, if its only canary may be at fault (S69). */
export function offerOtherCanary(status: Known, version: number): Remedy {
  const faulty = findLogged(status, version)
  if (faulty === undefined || findNewestOf(status, faulty.classes[0]!.object) !== faulty) return []
  const { doubted, other } = findOtherCanary(status, faulty) ?? {}
  if (other === undefined || !isCorrectedByDeploy(status, faulty)) return []
  const deploy = listStepsToDeploy(status, faulty, 'try it on another host', ['--canary', peerArgument(status, other)])
  return [option('replace', `if ${nameIn(status, doubted!)} is at fault`, ...deploy)]
}

const addsClass = ({ log }: Known, { version, classes }: LoggedUpgrade): boolean =>
  classes.some(({ object }) => findNewestOf({ log: log.filter((one) => one.version < version) }, object) === undefined)

/** Returns the option that ships a corrected version in place of a faulty, aborted or forked one, or the next one after a good one. */
export function replaceVersion(status: Known, version: number, when: string | null): RemedyOption {
  const newest = status.log.at(-1)
  if (status.fork.length > 0 && newest?.fromServiceFile === true && !hasOtherClasses(status, newest))
    return option('replace', when, step('merge the commits of all branches, and deploy the result', upstart`deploy`))
  if (status.fork.length > 0)
    return option(
      'replace',
      when,
      step('generate a version that replaces all branches', upstart`init --running`),
      step('merge their changes into it and deploy it', upstart`deploy`)
    )
  const upgrade = status.log.find((one) => one.version === version)
  if (mayStay(status, version)) return shipNext(status, upgrade!)
  const steps =
    upgrade === undefined ? [GENERATE, DEPLOY] : listStepsToReplace(status, findLastReplacement(status, upgrade))
  return option('replace', when, ...steps)
}

/** Returns the option that ships the code from before a version, when versions of other services have followed that version. */
export function appendRollback(status: Known, upgrade: LoggedUpgrade, name: string, when: string | null): RemedyOption {
  const append = step('ship the previous code as a new version', upstart`undo ${name} --append`)
  const { classes, application } = upgrade
  const aborted = findOpenAbort(status, { classes, application: application && 'rollback' })
  if (aborted === undefined && !needsReplacement(status, upgrade)) return option('roll-back', when, append)
  const stop = listAbortsOf(status, upgrade).length > 0 ? [] : [stepToAbort(upgrade)]
  // The hosts that lack an aborted release of an application keep their code, and skip to the next release.
  if (application !== undefined) return option('roll-back', when, ...stop, append)
  const skip = step(`generate the version with which peers skip version ${upgrade.version}`, upstart`init --running`)
  return option('roll-back', when, ...stop, append, skip, stepToDeploy(status, upgrade, 'deploy it unchanged'))
}

const IF_URGENT = 'if clients cannot wait for that'

/**
 * A correction needs no rollback, but it takes time to write, and meanwhile the peers that run the release may serve errors. A
 * fault that a peer has found before its commit has reached no client.
 */
function offerRelief(status: Known, release: LoggedUpgrade): Remedy {
  const { version } = release
  const isRunning = listRecords(status, release).some((one) => one.version === version)
  const isContained = hasFailed(status, release) || listHalting(status, version).length > 0
  if (!isRunning || (isContained && !hasHalt(status, release))) return []
  if (mayUndo(status, release)) return [option('roll-back', IF_URGENT, stepToUndo(status, release))]
  const { object } = release.classes[0]!
  const choice = foreseeUndo(status, object)
  if (choice.outcome === 'repeated') return offerEarlierRelease(status, object, version, IF_URGENT)
  // A plain `undo` would ask for more words, for example because another service has a later version.
  const isNameable = choice.outcome === 'chosen' && choice.objections.length === 0
  return isNameable ? [option('roll-back', IF_URGENT, stepToReturn(status, choice.target.version))] : []
}

export const IF_OLD_CODE_WORKS = 'if the older code works on the new schema'

export const goOnAtOnce = (when: string, version: number): RemedyOption =>
  option('force', when, step('go on, which also skips the schedule of the release', upstart`hasten ${version}`))

/** A release that waits for a faulty one may already contain the fix, so its contents need not change. */
export function signAsCorrection(status: Known, waiting: LoggedUpgrade, when: string | null): RemedyOption {
  const stopped = findObstructing(status, waiting.classes[0]!.object)?.release
  const text = 'deploy the release again as a correction'
  return option(
    'replace',
    when,
    ...listStepsToDeploy(status, waiting, text, [], stopped && findFirstToAbort(status, stopped))
  )
}

/** Whether the run of a release waits until hosts have the code of a version, directly or through the runs before it (L50). */
function isWaitingFor(status: Known, { release }: LoggedUpgrade, version: number): boolean {
  const preceding = release?.lagging && findLogged(status, release.lagging.preceding)
  if (preceding === undefined) return false
  const needed = [preceding.version, originOf(status, preceding.version)]
  return needed.includes(version) || isWaitingFor(status, preceding, version)
}

/** Returns the ways on from a faulty version: its successor if that is on its way, or else a rollback where that is possible, and a correction. */
export function leaveVersion(status: Known, version: number, when: string | null): Remedy {
  const faulty = status.log.find((one) => one.version === version)
  if (faulty === undefined || status.fork.length > 0) return [replaceVersion(status, version, when)]
  const isRelease = isCorrectedByDeploy(status, faulty)
  // Peers skip a release for any later one.
  const last = isRelease ? findNewestOf(status, faulty.classes[0]!.object)! : findLastReplacement(status, faulty)
  if (last !== faulty) {
    if (findAwaitedFaulty(status, last) !== undefined) return [signAsCorrection(status, last, when)]
    const isHalted = hasHalt(status, last) || standingOf(status, last.version) === 'faulty'
    if (isHalted || isStopped(status, last)) return leaveVersion(status, last.version, when)
    const waiting = findWaitingMigration(status, last)
    if (waiting !== undefined && isWaitingFor(status, waiting, version))
      return [...correctObstructing(status, faulty, when), goOnAtOnce(IF_OLD_CODE_WORKS, waiting.version)]
    // A rollback to this version has the same code, so it repairs nothing.
    if (originOf(status, last.version) === originOf(status, version))
      return [
        replaceVersion(status, last.version, when),
        ...offerEarlierRelease(status, faulty.classes[0]!.object, version, IF_URGENT)
      ]
    return advise('wait', `wait for version ${last.version}, which replaces it`, upstart`wait ${last.version}`)
  }
  if (mayStay(status, version)) return [shipNext(status, faulty)]
  if (isRelease)
    return [
      ...offerRepeatedRollback(status, faulty),
      replaceVersion(status, version, when),
      ...offerRelief(status, faulty),
      ...offerOtherCanary(status, version)
    ]
  // The rollback of a version that no peer has installed would only be a detour.
  const isDirect = faulty.servers.length === 0 && isWithdrawable(status, faulty)
  if (isDirect && standingOf(status, version) === 'faulty') return [replaceVersion(status, version, when)]
  const instead = replaceVersion(status, version, 'to ship a correction')
  if (mayUndo(status, faulty)) return [option('roll-back', when, stepToUndo(status, faulty)), instead]
  const isCurrent = faulty.classes.every(({ object }) => findNewestOf(status, object) === faulty)
  // The status tells only for the newest version whether it has a rollback. If this one has none, `undo` names the other way.
  const isOrdinary = faulty.replaces.length === 0 && !addsClass(status, faulty)
  const mayAppend = isCurrent && isOrdinary && status.log.at(-1) !== faulty && !isRuledOut(status, faulty)
  return mayAppend
    ? [appendRollback(status, faulty, faulty.classes[0]!.name, when), instead]
    : [replaceVersion(status, version, when)]
}
