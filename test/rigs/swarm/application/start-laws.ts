/** The laws about what must not happen. They are judged when a host starts a release, a migration begins, or a release is signed. */
import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import { indexOfPeer, peerName } from '../../../../sim/names.ts'
import type { ReleaseFault } from '../../../../sim/swarm/application-episode.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { type Chronicle, isWindowOpen, OBJECT, type ShippedRelease } from './chronicle.ts'
import type { ToldHalt } from './knowledge.ts'
import {
  findCondemningHalt,
  findCurrent,
  isBehindDatabase,
  isCondemned,
  isGood,
  isSound,
  listHalts,
  type Observations
} from './observations.ts'
import { findFailedTest } from './smoke-law.ts'

/** A switch that has begun at the end of the window starts the new code a moment later. */
const SWITCH_MS = 2000
/** The beginning of a run reaches all neighbours within this time. */
const SPREADING_MS = 10_000
/** A host withdraws its alarm within 30 s of the requests that show its recovery (S62), and those come in bursts. */
const RECOVERY_MS = 60_000

export function judgeStart(seen: Observations, machine: Machine, release: ShippedRelease): void {
  const { chronicle, journal } = seen
  const told = seen.told[machine.index]!
  const isNew = !chronicle.installed.has(machine.index)
  const report = (law: number, text: string): void =>
    journal.report(`law ${law}`, `${machine.id} starts version ${release.version}${text}`)
  const halts = listHalts(seen, machine, release)
  for (const halt of halts) {
    if (isNew && !isCondemned(release, halts)) continue
    if (isOnlyRepair(seen, machine, release, halt)) continue
    if (halt.process < machine.process) report(1, ', whose halt it knew before its restart')
    else report(2, `, although ${peerName(halt.reporter)} has not recovered from it`)
  }
  const current = findCurrent(seen, machine)?.version ?? 0
  if (current > 0) meetCurrent(seen, machine, release, current)
  if (isNew && release.version < current) report(3, ` as a new host, although version ${current} is current`)
  const reached = seen.running.filter((other) => told.reaches(other))
  if (isNew && isBehindDatabase(chronicle, reached, release))
    report(3, ' as a new host, two releases behind the database')
  const obstacle = findObstacle(seen, machine, release)
  if (obstacle !== undefined) report(isNew ? 3 : 4, ` ${obstacle}`)
  // A host that had not heard of the next release may have served this one after all.
  const isSuperseded = !release.wasServed && told.head >= (release.supersededBy ?? Number.POSITIVE_INFINITY)
  if (isSuperseded && release.hasCrossed !== true) report(5, ', which it knows to be superseded')
  if (release.origin !== release.version && !chronicle.get(release.origin)!.wasServed)
    report(5, `, a rollback to version ${release.origin}, which no host has served`)
  if (overtakesRun(seen, machine, release)) report(6, ', which has no "migrateOnce", while an earlier run is going')
}

function meetCurrent(
  { chronicle, journal }: Observations,
  machine: Machine,
  release: ShippedRelease,
  current: number
): void {
  if (chronicle.installed.has(machine.index)) {
    if (release.version === current && current < machine.knownVersion)
      journal.meet('law 4: a host takes the current release although it has a newer one')
    return
  }
  journal.meet('law 3: a new host starts while a release is current')
  if (release.wasTroubled && isSound(chronicle, release))
    journal.meet('law 3: a new host starts a good release that has failed elsewhere')
}

/** Whether a host is the first to start a release without `migrateOnce`, although it can see an earlier run change the database. */
function overtakesRun(seen: Observations, { index }: Machine, release: ShippedRelease): boolean {
  const { chronicle, running, told, now } = seen
  if (release.migrateOnce !== undefined || release.origin !== release.version) return false
  if (release.wasStarted || chronicle.isOrdered('hasten', release)) return false
  const going = [...chronicle.runs.values()].filter(
    (run) => run.version < release.version && run.hasSucceeded === undefined
  )
  return going.some(({ node, process, beganMs }) => {
    const host = running.find((one) => one.index === node)
    if (host?.process !== process) return false
    return now - beganMs > SPREADING_MS && told[index]!.reaches(host)
  })
}

const SEVERITIES: Partial<Record<ReleaseFault, number>> = {
  route: 1,
  refuses: 1,
  flaky: 2,
  errors: 3,
  late: 3,
  crashes: 4,
  leaks: 4
}

/** Lists the ways in which a host's service is down, as its clients see it. */
function listOutages(
  { chronicle, troubles, now }: Observations,
  machine: Machine,
  own: ShippedRelease
): ReleaseFault[] {
  const failedAtMs = own.requests.get(machine.index)?.mostFailedAtMs ?? Number.NEGATIVE_INFINITY
  const outages: ReleaseFault[] = now - failedAtMs < RECOVERY_MS ? ['errors'] : []
  // A process that has crashed counts as crashing until it has stayed up for a minute.
  const upSinceMs = chronicle.upSinceMs.get(machine.index)!
  const crashedAtMs = own.crashes.get(machine.index)?.atMs ?? Number.NEGATIVE_INFINITY
  const isUnsteady = upSinceMs - crashedAtMs < RECOVERY_MS && now - upSinceMs < RECOVERY_MS
  return isUnsteady || troubles.find('crashes', machine) !== undefined ? [...outages, 'crashes'] : outages
}

/** A crash is worse than failing requests, and failing all requests is worse than failing those of one route. */
function isLesserFault(fault: ReleaseFault | undefined, own: ReleaseFault | undefined): boolean {
  const [lesser, worse] = [fault, own].map((one) => SEVERITIES[one ?? 'broken'])
  return lesser !== undefined && worse !== undefined && lesser < worse
}

/** Failing requests do not keep a host on a replaced release that is worse (S22), unless the current release could repair it now. */
function isOnlyRepair(seen: Observations, machine: Machine, release: ShippedRelease, halt: ToldHalt): boolean {
  const own = seen.chronicle.get(seen.chronicle.installed.get(machine.index) ?? 0)
  if (own === undefined) return false
  // A host cannot tell whether its service is down because of the code, or because of a trouble of its own.
  const outages = listOutages(seen, machine, own)
  // A release without a fault fails requests only because of a trouble, and is then no worse than a service that is down.
  const isNoWorse = release.fault === undefined && outages.length > 0 && halt.kind === 'requests'
  if (!isNoWorse && ![own.fault, ...outages].some((one) => isLesserFault(release.fault, one))) return false
  // A correction that follows the version of another service takes a release back without replacing it.
  const isReplaced = seen.chronicle.releases.some(({ entry }) => entry.manifest.replaces?.includes(own.entry.hash))
  if (!isReplaced && own.withdrawnBy === undefined) return false
  const current = findCurrent(seen, machine)
  if (current === undefined || current === release || current.version < own.version) return true
  return current.fault !== undefined || findObstacle(seen, machine, current) !== undefined
}

/** Returns what forbids a host to start a release now. */
function findObstacle(
  { chronicle, told, now }: Observations,
  { id, index }: Machine,
  release: ShippedRelease
): string | undefined {
  const pauses = chronicle.listPauses(release, id).filter((one) => told[index]!.statements.has(one))
  if (pauses.some((one) => chronicle.listResumes(one).length === 0)) return 'during a pause or a hold'
  if (chronicle.isOrdered('hasten', release)) return undefined
  if (release.schedule === 'manual' && !chronicle.isOrdered('approve', release)) return 'without an approval'
  if (release.schedule !== 'window' || isWindowOpen(now, SWITCH_MS)) return undefined
  const { interrupted } = told[index]!
  if (interrupted?.version === release.version && isWindowOpen(interrupted.atMs, SWITCH_MS)) return undefined
  const own = chronicle.installed.get(index)
  const isExempt = own === undefined ? release.wasServed : mayBeOutdated(chronicle, own)
  return isExempt ? undefined : 'outside of its window'
}

/** Whether a run has succeeded for a release that is two or more after a version. */
function mayBeOutdated(chronicle: Chronicle, own: number): boolean {
  const later = chronicle.releases.filter(({ version }) => version > chronicle.get(own)!.origin).slice(1)
  return later.some((one) => chronicle.listRuns(one).some(({ hasSucceeded }) => hasSucceeded))
}

/** Returns a host that a run has to wait for. No fault of the preceding release ends that wait, unless a correction has been signed. */
function findLagging(
  { chronicle, running, told }: Observations,
  { index }: Machine,
  release: ShippedRelease
): { host: Machine; preceding: ShippedRelease } | undefined {
  const earlier = chronicle.releases.filter((one) => one.version < release.version && chronicle.isStanding(one))
  // A peer cannot know that a release has served if all hosts of that release were removed before it heard from them.
  const { cleared, steady, answered } = told[index]!
  const hasWitness = (one: ShippedRelease): boolean =>
    [...one.triedBy].some(({ departed }) => !departed) || [cleared, steady, answered].some((heard) => heard.has(one))
  // A run may pass a faulty release on the operator's command.
  const preceding = earlier.findLast((one) => (one.wasServed && hasWitness(one)) || !chronicle.isGivenUp(one))
  if (preceding === undefined || chronicle.isOrdered('hasten', release)) return undefined
  const { passedHosts } = decodeVersion(release.entry.manifest.classes[0]!)
  const host = running.find((one) => {
    if (passedHosts.includes(one.id)) return false
    const own = chronicle.installed.get(one.index) ?? Number.POSITIVE_INFINITY
    return own < preceding.origin && told[index]!.seesServing(one, own)
  })
  return host && { host, preceding }
}

export function judgeRun(seen: Observations, machine: Machine, release: ShippedRelease): void {
  const lagging = findLagging(seen, machine, release)
  if (lagging === undefined) return
  const behind = `${lagging.host.id} lacks version ${lagging.preceding.version}`
  seen.journal.report('law 6', `"migrateOnce" of version ${release.version} begins while ${behind}`)
}

/** Records the situations in which `judgeRun` would fail if the newest release's run began. */
export function meetWaitingRun(seen: Observations): void {
  const { chronicle, journal, running } = seen
  const release = chronicle.releases.at(-1)
  if (release?.migrateOnce === undefined || chronicle.listRuns(release).length > 0) return
  const { runHost } = decodeVersion(release.entry.manifest.classes[0]!)
  const machine = running.find(({ id }) => id === runHost?.peer)
  const preceding = machine && findLagging(seen, machine, release)?.preceding
  if (preceding === undefined) return
  journal.meet('law 6: a run waits for a host')
  if (chronicle.get(release.version - 1) === undefined)
    journal.meet('law 6: a run waits for a host, with another service in between')
  if (preceding.wasTroubled) journal.meet('law 6: a run waits for a host, and the preceding release has failed')
}

/** Judges what `deploy` does to the earlier releases, before the chronicle takes its word. */
export function judgeOvertaking(
  seen: Observations,
  contacted: Machine,
  corrected: readonly number[],
  superseded: readonly number[]
): void {
  const { chronicle, journal, running } = seen
  const previous = chronicle.releases.at(-1)
  if (previous === undefined) return
  if (superseded.length > 0) journal.meet('law 5: a release is superseded')
  if (findCondemningHalt(seen, contacted, previous) !== undefined) journal.meet('law 5: a release follows a faulty one')
  if (previous.wasTroubled && isGood(seen, contacted, previous))
    journal.meet('law 5: a release follows a good one that has failed on a host')
  // A correction also takes back the releases that build on the faulty one.
  for (const version of [...corrected.slice(0, 1), ...superseded]) {
    const release = chronicle.get(version)!
    const hasCode = running.some(({ disk }) => disk.isUnpacked(release.entry.manifest.bundle.sha256))
    if (hasCode && isGood(seen, contacted, release))
      journal.report('law 5', `a release corrects or supersedes the good version ${version}`)
  }
}

/** Judges the rollback that `deploy` packs, before the release is signed. @param restored the version that the rollback restores */
export function judgeRollback(seen: Observations, contacted: Machine, restored: number): void {
  const { chronicle, journal, running } = seen
  const isServed = ({ version }: ShippedRelease): boolean =>
    running.some((host) => seen.told[contacted.index]!.seesServing(host, version))
  // An abort also stops the releases that build on the aborted one.
  const later = chronicle.releases.filter(({ version }) => version > restored)
  const aborted = later.find((one) => chronicle.isOrdered('abort', one))?.version ?? Number.POSITIVE_INFINITY
  const better = later
    .filter(({ version }) => version < aborted)
    .findLast((one) => isSound(chronicle, one) && isServed(one))
  if (better !== undefined && better.origin !== chronicle.get(restored)?.origin)
    journal.report('law 5', `a rollback would restore version ${restored}, although version ${better.version} serves`)
  if (findCondemningHalt(seen, contacted, chronicle.get(restored)!) !== undefined)
    journal.report('law 5', `a rollback would restore version ${restored}, which is faulty`)
  if (chronicle.get(restored)?.withdrawnBy !== undefined)
    journal.report('law 5', `a rollback would restore version ${restored}, which has been undone or corrected`)
}

/** Whether the contacted peer knows of a host that is on older code than a release, whether or not that host is online. */
function hasHostBehind({ chronicle }: Observations, contacted: Machine, { origin }: ShippedRelease): boolean {
  return [...contacted.known()].some(({ peer, objects }) => {
    const own = chronicle.get(objects[OBJECT]?.version ?? 0)
    return own !== undefined && own.origin < origin && !chronicle.isRemoved(indexOfPeer(peer))
  })
}

/** Judges the target of an `undo` without `--force`. @param isPlain whether the operator has named no target */
export function judgeUndo(seen: Observations, contacted: Machine, restored: number, isPlain: boolean): void {
  const { chronicle, journal } = seen
  const target = chronicle.get(restored)!
  const report = (text: string): void => journal.report('law 5', `an undo restores version ${restored}, ${text}`)
  if (findCondemningHalt(seen, contacted, target) !== undefined) report('which is faulty')
  if (findFailedTest(seen, contacted, target) !== undefined) report('which has failed its smoke test')
  if (target.withdrawnBy !== undefined) report('which has been undone or corrected')
  if (!isPlain) return
  const wouldSpread = (one: ShippedRelease): boolean =>
    one.wasServed === true && !one.wasCleared && hasHostBehind(seen, contacted, one)
  if (wouldSpread(target)) report('which moves a host forward to uncleared code')
  const passed = chronicle.releases.slice(0, -1).filter((one) => one.version > restored && one.origin !== target.origin)
  if (passed.some((one) => isSound(chronicle, one) && wouldSpread(one)))
    journal.meet('law 5: a plain undo passes a release that is on trial on some hosts')
  const better = passed.findLast((one) => isGood(seen, contacted, one))
  if (better !== undefined) report(`although the later version ${better.version} is good`)
}

/** What `deploy` does has to agree with the standings that the operator has just read. Lost code has rules of its own. */
export function judgeCorrected(
  { chronicle, journal, running }: Observations,
  status: Status,
  corrected: readonly number[],
  restored = 0
): void {
  const hasCode = (version: number): boolean =>
    running.some(({ disk }) => disk.isUnpacked(chronicle.get(version)!.entry.manifest.bundle.sha256))
  if (!corrected.every(hasCode)) return
  // A correction also passes the rollback of the release that it corrects, but it keeps that rollback's code as its own rollback.
  const dropped = corrected.filter((version) => chronicle.get(version)!.origin !== chronicle.get(restored)?.origin)
  // The operator who aborts a release gives up the rollbacks that restore it too.
  const isAborted = (version: number): boolean =>
    chronicle.isOrdered('abort', chronicle.get(chronicle.get(version)!.origin)!)
  const isWanted = (version: number): boolean => chronicle.get(version)!.origin === version || !isAborted(version)
  const good = status.log.find(
    ({ version, standing }) => standing === 'good' && dropped.includes(version) && isWanted(version)
  )
  if (good !== undefined)
    journal.report('law 5', `a release corrects version ${good.version}, which the status calls good`)
}

/** Whether the next release has to supersede a release, whatever `deploy` says. */
export function mustSupersede({ chronicle, now }: Observations, release: ShippedRelease, migrates: boolean): boolean {
  // A first release is cleared by its schedule alone.
  if (release === chronicle.releases[0]) return false
  if (release.wasStarted || release.origin !== release.version) return false
  if (release.migrateOnce === undefined && !migrates) return true
  if (chronicle.listRuns(release).length > 0 || chronicle.isOrdered('hasten', release)) return false
  if (release.schedule === 'window') return !isWindowOpen(now, SWITCH_MS)
  return release.schedule === 'manual' && !chronicle.isOrdered('approve', release)
}
