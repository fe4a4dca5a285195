/** Chooses the version that a host installs, from the standings of that service alone (SPEC L47, L48). */
import { isFromServiceFile } from '../version-facts.ts'
import { findNewest, findVersion, type ServiceEvidence, type VersionEvidence, type VersionFault } from './evidence.ts'
import { findAwaited, findOutdating, findPrerequisite } from './migration-order.ts'
import { findCurrent, isWithdrawn, judgeVersion } from './standing.ts'

/** Only the target has timers, so the delay of any other version never gets shorter. These minimums keep a host from spinning. */
const LEAST_WAIT_MS = 5_000
export const LEAST_FIRST_WAIT_MS = 60_000
const NEVER = Number.POSITIVE_INFINITY

/** What only the host itself knows about a version. */
export interface ChoosingHost {
  /** The version that the host runs, or 0 for a new host. */
  readonly held: number
  /** Returns the first version that a running host installs on its way to a goal, which is by default the newest open version. */
  stepTo(goal?: number): number | undefined
  /** Whether a running host would run `revert` to install a rollback. @default false */
  wouldRevert?(version: number): boolean
  /** Whether an abort stops the version, or its installation has failed here. */
  isBarred(version: number): boolean
  isPermitted(version: number): boolean
  isForOtherHosts(version: number): boolean
  hasCode(version: number): boolean
  /** Whether the host has been searching in vain for a peer that has the code. @default false */
  isCodeOutOfReach?(version: number): boolean
  /** Whether an operator lets the `migrateOnce` of a release begin without this host. @default false */
  isPassedBy?(version: number): boolean
  /** Returns how long the scheduling function and `migrateOnce` delay a version. It is Infinity if the end is not known. */
  delayOf(version: number, ignoresPace?: boolean): number
}

export interface ChosenVersion {
  /** The version that the host installs or waits for. It is a barred one only if there is no other. */
  readonly version: number | undefined
  /** The delay after which the choice may change, even if nothing else does. */
  readonly inMs?: number
}

export function chooseVersion(service: ServiceEvidence, host: ChoosingHost): ChosenVersion {
  if (host.held > 0) return chooseForRunningHost(service, host)
  const candidates = listForNewHost(service)
  const offered = new Set<VersionEvidence | undefined>(candidates)
  // The host waits for an earlier release whose migration has to come first.
  const isNext = (one: VersionEvidence): boolean =>
    host.isForOtherHosts(one.version) || !offered.has(findAwaited(service, one))
  // Only the newest version is passed. The search for an older one would stop, and the host would alternate between two targets.
  const newest = service.versions.at(-1)?.version
  const delayOf = (version: number): number =>
    version === newest && host.isCodeOutOfReach?.(version) ? NEVER : host.delayOf(version)
  return chooseFirst(candidates.filter(isNext), { ...host, delayOf })
}

/** Chooses the newest version that its schedule allows now, or else the newest one (S10). @param candidates newest first */
export function chooseFirst(candidates: readonly { version: number }[], host: ChoosingHost): ChosenVersion {
  let newest: number | undefined
  let inMs = NEVER
  for (const { version } of candidates) {
    if (host.isBarred(version)) continue
    const delayMs = host.delayOf(version)
    if (delayMs === 0) return { version }
    // Only older versions need a timer here, because the object evaluates the newest version's schedule itself.
    if (newest !== undefined) inMs = Math.min(inMs, Math.max(LEAST_FIRST_WAIT_MS, delayMs))
    newest ??= version
    // An earlier release must not bring a service to a host that a later one leaves out.
    if (host.isForOtherHosts(version)) break
  }
  return { version: newest ?? candidates[0]?.version, inMs }
}

/** Lists the versions that a new host may start, newest first. None is older than the current release. */
function listForNewHost(service: ServiceEvidence): VersionEvidence[] {
  const oldest = findCurrent(service) ?? findNewest(service, NEVER, ({ mayBeServed }) => mayBeServed)
  const found: VersionEvidence[] = []
  for (const one of service.versions.slice(oldest && service.versions.lastIndexOf(oldest)).reverse()) {
    if (isWithdrawn(service, one)) continue
    if (isBehindDatabase(service, one) || isBehindAllHosts(service, found)) break
    found.push(one)
  }
  // Avoid versions that a host has left with a fault. No guard halts those any more, so the schedule would let a new host choose them.
  const open = found.filter((one) => one === oldest || one.leftFaults.length === 0)
  return open.length > 0 ? open : found
}

const listReachable = ({ installed }: ServiceEvidence): number[] =>
  installed.flatMap(({ version, isReachable }) => (isReachable ? version : []))

/** The database is not too far ahead if an operator has let it pass hosts that still run this code. */
function isBehindDatabase(service: ServiceEvidence, { version }: VersionEvidence): boolean {
  const migrated = findOutdating(service, version, true)
  if (migrated === undefined) return false
  return !migrated.isHastened || !listReachable(service).includes(version)
}

/**
 * Releases that follow each other within their soak are never cleared. Once all hosts are two of them further, a new host waits for
 * the end of the present soak instead of starting much older code.
 * @param later the candidates after the one in question, newest first
 */
function isBehindAllHosts(service: ServiceEvidence, later: readonly VersionEvidence[]): boolean {
  const [soaking, previous] = later.filter((one) => one.isOfApplication && one.isServed)
  if (soaking === undefined || previous === undefined) return false
  if (soaking.hasApproval || isFaulty(service, soaking.version)) return false
  const reachable = listReachable(service)
  return reachable.length > 0 && reachable.every((version) => version === soaking.version)
}

const isFaulty = (service: ServiceEvidence, version: number): boolean =>
  judgeVersion(service, findVersion(service, version)!).standing === 'faulty'

/** A running host aims at the newest release, and takes the current one while that cannot go on. */
function chooseForRunningHost(service: ServiceEvidence, host: ChoosingHost): ChosenVersion {
  const newest = host.stepTo()
  if (newest === undefined) return { version: undefined }
  const isPassed = host.isPassedBy?.(newest) === true
  const prerequisite = isPassed ? undefined : findPrerequisite(service, findVersion(service, newest)!, host.held)
  const next = (prerequisite && host.stepTo(prerequisite.version)) ?? newest
  const fallback = findStepToCurrent(service, host, next)
  if (fallback === undefined) return { version: next }
  if (!isOpen(host, next)) return { version: fallback }
  // A guard spares a host whose replaced release fails too, but the current release is the better repair.
  const nextInMs = host.hasCode(next) && !isFaulty(service, next) ? host.delayOf(next) : NEVER
  if (nextInMs === 0) return { version: next }
  // The window of the current release must not hold up an urgent release that only waits for its turn.
  const fallbackInMs = host.delayOf(fallback, true)
  if (fallbackInMs > 0) return { version: next, inMs: Math.max(LEAST_WAIT_MS, fallbackInMs) }
  return { version: fallback, inMs: Math.max(LEAST_WAIT_MS, nextInMs) }
}

const isOpen = (host: ChoosingHost, version: number): boolean => !host.isBarred(version) && host.isPermitted(version)

/**
 * Returns the version by which a host gets the code of the current release. A rollback that follows the version of another service
 * can be installed only on top of the release that it undoes. If that one is aborted, the host takes the restored release itself.
 */
function findCurrentFor(service: ServiceEvidence, host: ChoosingHost): number {
  const { version, origin } = findCurrent(service) ?? { version: 0, origin: 0 }
  if (origin === version || origin <= host.held) return version
  const step = host.stepTo(version)
  if (step === undefined || !host.isBarred(step)) return version
  return findVersion(service, step)!.isTakenBack ? origin : version
}

function findStepToCurrent(service: ServiceEvidence, host: ChoosingHost, next: number): number | undefined {
  const current = findCurrentFor(service, host)
  if (current <= host.held || current >= next) return undefined
  const step = isOpen(host, current) ? host.stepTo(current) : undefined
  if (step === undefined || !isOpen(host, step)) return undefined
  // `revert` drops rows that the next release may keep, so the host waits for that release until it has proved faulty.
  if (host.wouldRevert?.(step) === true && !isFaulty(service, next)) return undefined
  return isFaulty(service, step) ? undefined : step
}

// ---- the terms on which a host takes the chosen version

/** The parts of a version's schedule that do not apply to a host. */
export type Waiver = 'nothing' | 'timing' | 'timing and guard'

/** A host that is new, or whose code is too old for the database, has no working service that a delay would protect (L47, L51). */
export function findWaiver(service: ServiceEvidence, one: VersionEvidence, held: number): Waiver {
  if (one.version > (findCurrent(service)?.version ?? 0)) return 'nothing'
  if (held > 0 && findOutdating(service, held) === undefined) return 'nothing'
  if (isFaulty(service, one.version)) return 'nothing'
  return held === 0 ? 'timing and guard' : 'timing'
}

/**
 * Returns the fault that keeps a host from a version, even if its schedule has no guard. Until a release is cleared, its schedule
 * decides how many hosts may try it, as long as the hosts that have halted it are there to show that.
 */
export function findBarringFault(
  service: ServiceEvidence,
  one: VersionEvidence,
  held: number
): VersionFault | undefined {
  // The version may be the only repair for a host whose own has been taken back, so its guard weighs the two.
  if (findVersion(service, held)?.isTakenBack === true) return undefined
  if (!one.isCleared) return one.leftFaults[0]
  // A first version may be that of a hand-written program, which can fail until its other hosts have started.
  const isJudged = (one.isOfApplication && isFromServiceFile(one.kind)) || one.leftFaults.length > 0
  return isJudged ? judgeVersion(service, one).fault : undefined
}
