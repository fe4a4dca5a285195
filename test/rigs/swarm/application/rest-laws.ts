/** The laws about what must happen without the operator. They are judged once nothing has moved for longer than any pace explains. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { CANARIES, isHeld } from './canary-law.ts'
import { OBJECT, type ShippedRelease } from './chronicle.ts'
import { hasCode, judgeRollbackCode, listReferred } from './code-laws.ts'
import { findCurrent, findPreceding, isBehindDatabase, isSound, type Observations } from './observations.ts'

export const REST_MS = 170_000

export function judgeRest(seen: Observations): void {
  for (const machine of seen.running) {
    judgeCatchingUp(seen, machine)
    judgeOutdated(seen, machine)
    judgeWaitingRun(seen, machine)
    judgeRollbackCode(seen, machine, listReached(seen, machine))
  }
  judgeHeldCanary(seen)
}

const listReached = ({ running, told }: Observations, { index }: Machine): Machine[] =>
  running.filter((other) => told[index]!.reaches(other))

const describeWait = ({ objects }: Machine): string => objects[OBJECT]?.reason || 'it gives no reason'

function judgeCatchingUp(seen: Observations, machine: Machine): void {
  const { chronicle } = seen
  const own = chronicle.installed.get(machine.index) ?? 0
  const current = findCurrent(seen, machine)
  if (current === undefined || own >= current.origin) return
  // `judgeStart` forbids that start (SPEC L47).
  if (own === 0 && isBehindDatabase(chronicle, listReached(seen, machine), current)) return
  // The host may know that a later release is cleared. A halt or a pause of that one makes no older release current.
  const later = chronicle.releases.filter(({ version }) => current.version < version && version <= machine.knownVersion)
  const standing = later.filter((one) => chronicle.isStanding(one, machine.knownVersion))
  const possible = [current, ...standing.filter((one) => chronicle.mayBeCleared(one))]
  if (!possible.every((one) => isFree(seen, machine, one))) return
  // A rollback makes the release that it restores current again, and a host that lacks this release takes it by its own schedule.
  const hasWindow = possible.some(({ origin }) => chronicle.get(origin)!.schedule === 'window')
  const report = (law: number, text: string): void => {
    const finding = `${machine.id} does not take the current version ${current.version} ${text}`
    seen.journal.report(`law ${law}`, `${finding}: ${describeWait(machine)}`, finding)
  }
  if (own === 0) report(3, 'as a new host')
  else if (!hasWindow) report(4, `in place of version ${own}`)
  else if (isOutdated(seen, machine)) report(7, 'before its window, although the database has moved on')
}

/** Whether the fault of some host may keep this one from a release. The guard of a good release protects only hosts that serve. */
function mayBeGuarded({ chronicle }: Observations, machine: Machine, release: ShippedRelease): boolean {
  if (!release.wasTroubled) return false
  if (release.isSuspect) return true
  return chronicle.installed.has(machine.index) || release.triedBy.has(machine)
}

/** Whether a host has the means to take a release, and neither a fault nor the operator is in the way. */
function isFree(seen: Observations, machine: Machine, release: ShippedRelease): boolean {
  const { chronicle } = seen
  const { statements } = seen.told[machine.index]!
  const reached = listReached(seen, machine)
  // A failure of the restored release needs a retry, even if its cause was mended before the rollback.
  if ((release.fault ?? chronicle.get(release.origin)!.fault) !== undefined) return false
  if (seen.troubles.find('no-secrets', machine) !== undefined) return false
  // A host that lacks the code of a rollback has to install the restored release first.
  if ([release, chronicle.get(release.origin)!].some((one) => mayBeGuarded(seen, machine, one))) return false
  // A rehearsal or a run of `migrateOnce` may need the code of the rollback too.
  const referred = (['files', 'rollback'] as const).flatMap((part) => listReferred(seen, release.entry, part))
  if (![release.entry, ...referred].every((entry) => reached.some((one) => hasCode(one, entry)))) return false
  const approvals = chronicle.listOrders('approve', release)
  if (release.schedule === 'manual' && !approvals.some((one) => statements.has(one))) return false
  // A release contains the changes of the earlier ones, so their pauses and aborts hold it back too.
  const contained = chronicle.releases.filter(({ version }) => version <= release.version)
  if (chronicle.buildsOnAborted(release)) return false
  const pauses = contained.flatMap((one) => chronicle.listPauses(one, machine.id))
  return pauses.every((pause) => chronicle.listResumes(pause).some((one) => statements.has(one)))
}

/** Whether a host can see another one serve a release that has migrated the database, and that is two or more after its own. */
function isOutdated(seen: Observations, machine: Machine): boolean {
  const { chronicle } = seen
  const own = chronicle.installed.get(machine.index)
  if (own === undefined) return false
  return listReached(seen, machine).some(({ host }) => {
    const served = chronicle.get(host.servedVersion(OBJECT))
    if (served?.migrateOnce === undefined) return false
    return own < (findPreceding(chronicle, served)?.origin ?? 0)
  })
}

function judgeOutdated(seen: Observations, machine: Machine): void {
  if (!isOutdated(seen, machine)) return
  const { chronicle, journal } = seen
  const { id, index, host } = machine
  const own = chronicle.get(chronicle.installed.get(index)!)!
  journal.meet('law 7: a host is two releases behind the database')
  const mayCrash = own.fault !== undefined || own.wasTroubled
  if (host.servedVersion(OBJECT) === 0 && !mayCrash)
    journal.report('law 7', `${id} is two releases behind the database, and has stopped serving`)
  if (!seen.status(machine).fleetProblems!.some(({ peers }) => peers.includes(id)))
    journal.report('law 7', `${id} is two releases behind the database, and no problem names it`)
}

/** Some host must have begun with the newest release if only holds could be in its way (SPEC S70). */
function judgeHeldCanary(seen: Observations): void {
  const { chronicle, running, journal } = seen
  const release = chronicle.releases.at(-1)
  const previous = chronicle.releases.at(-2)
  if (release === undefined || previous === undefined || CANARIES[release.schedule] === undefined) return
  if (release.triedBy.size > 0 || release.migrateOnce !== undefined || !isSound(chronicle, previous)) return
  if (previous.wasTroubled) return
  const others = running.filter((one) => !isHeld(chronicle, release, one))
  if (others.length === 0 || others.length === running.length) return
  const isReady = (one: Machine): boolean =>
    one.host.servedVersion(OBJECT) === previous.version && isFree(seen, one, release)
  if (!others.every(isReady)) return
  const finding = `no host takes the place of a held canary of version ${release.version}`
  journal.report('law 17', `${finding}: ${describeWait(others[0]!)}`, finding)
}

/** The newest release's run must have begun on its host if only offline hosts lack the release before it. */
function judgeWaitingRun(seen: Observations, machine: Machine): void {
  const { chronicle, running, journal } = seen
  const release = chronicle.releases.at(-1)
  const previous = chronicle.releases.at(-2)
  if (release === undefined || previous === undefined) return
  const hostOf = ({ entry }: ShippedRelease) => decodeVersion(entry.manifest.classes[0]!).runHost
  if (hostOf(release)?.startId !== machine.init.annex!.startId || chronicle.listRuns(release).length > 0) return
  if (release.schedule === 'window' || !isSound(chronicle, previous)) return
  const isReady = (one: Machine): boolean =>
    one.host.servedVersion(OBJECT) === previous.version && isFree(seen, one, release)
  if (!running.every(isReady)) return
  // An earlier run without an outcome, or the absence of its host, is a reason of its own to wait.
  const earlier = chronicle.releases.slice(0, -1).filter(({ migrateOnce }) => migrateOnce !== undefined)
  if (earlier.some((one) => chronicle.listRuns(one).length !== 1)) return
  const runs = [...chronicle.runs.values()]
  if (runs.some(({ node, hasSucceeded }) => node !== machine.index || hasSucceeded === undefined)) return
  const finding = `"migrateOnce" of version ${release.version} does not begin, although all running hosts are ready`
  journal.report('law 7', `${finding}: ${describeWait(machine)}`, finding)
}
