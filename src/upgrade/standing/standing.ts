/** Says how a version stands (SPEC L46, L49, L52). The peers, the status and the commands all use this answer. */
import {
  type FaultCause,
  findNewest,
  findNext,
  type HostEvidence,
  type RunStage,
  type ServiceEvidence,
  type VersionEvidence,
  type VersionFault
} from './evidence.ts'

export type Standing = 'on trial' | 'good' | 'faulty' | 'withdrawn'

export interface Judgement {
  readonly standing: Standing
  readonly fault?: VersionFault
}

const NO_LIMIT = Number.POSITIVE_INFINITY
const BEGUN: ReadonlySet<RunStage> = new Set(['running', 'succeeded', 'failed'])
const UNSUCCESSFUL: ReadonlySet<RunStage> = new Set(['failed', 'stuck', 'overtaken'])

export function judgeVersion(service: ServiceEvidence, one: VersionEvidence): Judgement {
  if (isWithdrawn(service, one)) return { standing: 'withdrawn' }
  const fault = one.reportedFault ?? findFault(one)
  if (fault !== undefined) return { standing: 'faulty', fault }
  // A first release is cleared before any host has started it, which lets hosts install it but shows nothing about its code.
  return { standing: one.isCleared && one.mayBeServed ? 'good' : 'on trial' }
}

// ---- faulty

const faultOn = (cause: FaultCause, hosts: readonly HostEvidence[]): VersionFault | undefined =>
  hosts.length === 0 ? undefined : { cause, peers: hosts.map(({ peer }) => peer) }

const inState = (hosts: readonly HostEvidence[], wanted: HostEvidence['state']): HostEvidence[] =>
  hosts.filter(({ state }) => state === wanted)

function findFault(one: VersionEvidence): VersionFault | undefined {
  if (one.isAborted) return { cause: 'aborted', peers: [] }
  const unfinished = one.mayBeServed ? undefined : findInstallationFault(one)
  if (unfinished !== undefined) return unfinished
  if (one.isCleared) return findLastingFault(one)
  if (!one.exceedsLimits) return one.leftFaults[0]
  return { cause: 'halted', peers: one.hosts.filter(isTroubled).map(({ peer }) => peer) }
}

export const isTroubled = ({ state, hasBadRequests = false, hasBrokenRoute = false }: HostEvidence): boolean =>
  state !== 'serving' || hasBadRequests || hasBrokenRoute

/** Once a host has served a version, its migration and its installation have shown that they can succeed. */
function findInstallationFault({ run, hosts }: VersionEvidence): VersionFault | undefined {
  if (UNSUCCESSFUL.has(run)) return { cause: 'migration', peers: [] }
  const migrating = inState(hosts, 'migrating').filter(({ isReachable }) => isReachable)
  return faultOn('installation', inState(hosts, 'failed')) ?? faultOn('long migration', migrating)
}

/** A cleared version is faulty only if it has never worked. Both facts are stored, so no later outage changes what a rollback starts. */
function findLastingFault(one: VersionEvidence): VersionFault | undefined {
  if (one.hasBeenSteady && one.hasServedRequests) return undefined
  const { hosts, leftFaults } = one
  const find = (cause: FaultCause, showing: readonly HostEvidence[]): VersionFault | undefined =>
    faultOn(cause, showing) ?? leftFaults.find((fault) => fault.cause === cause)
  const serving = inState(hosts, 'serving')
  const canStayUp = one.hasBeenSteady || serving.some(({ isReachable }) => isReachable)
  const crashes = canStayUp ? undefined : find('crashes', inState(hosts, 'crashing'))
  if (crashes !== undefined || one.hasServedRequests) return crashes
  // A crash fails requests too, so such a host is judged by its crashes.
  const failing = serving.filter(({ failsMostRequests }) => failsMostRequests)
  return find('requests', failing)
}

// ---- withdrawn

/** No fault withdraws a version, so this part of the standing needs no evidence about faults. */
export const isWithdrawn = (service: ServiceEvidence, one: VersionEvidence): boolean =>
  one.isTakenBack || findSuperseding(service, one) !== undefined

/**
 * Returns the release that has taken the place of one that no host is known to have served.
 * @param below hosts that have passed the release count only if they run a version below this one
 */
export function findSuperseding(
  service: ServiceEvidence,
  one: VersionEvidence,
  below = NO_LIMIT
): VersionEvidence | undefined {
  const next = findNext(service, one)
  if (one.kind !== 'release' || next?.kind !== 'release') return undefined
  if (one.mayBeServed) return undefined
  const sharesDatabase = one.run !== 'none' || leadsToRun(service, next, below)
  return sharesDatabase && keepsItsTurn(service, one, below) ? undefined : next
}

/** Whether a release has `migrateOnce`, and no release without that key has taken its place. */
function leadsToRun(service: ServiceEvidence, release: VersionEvidence, below: number): boolean {
  let one: VersionEvidence | undefined = release
  while (one !== undefined && one.run !== 'none') one = findSuperseding(service, one, below)
  return one === undefined
}

/**
 * Whether a later migration has to wait for a version that no host has served. A fault does not cost the version its turn, because
 * that would start a migration that was not signed as its correction.
 */
export function keepsItsTurn(service: ServiceEvidence, one: VersionEvidence, below = NO_LIMIT): boolean {
  if (one.isTakenBack || one.run === 'overtaken') return false
  if (awaitsGate(one)) return false
  const hasPassed = (version: number): boolean => one.version < version && version < below
  return !service.served.some(hasPassed) && !service.installed.some(({ version }) => hasPassed(version))
}

/** A release with a window counts as waiting until its run begins. */
function awaitsGate({ run, isHastened, hasWindow, hasApproval, isApproved }: VersionEvidence): boolean {
  if (BEGUN.has(run) || isHastened) return false
  const lacksApproval = hasApproval && !isApproved
  return hasWindow || lacksApproval
}

// ---- the releases that have a role

/** Returns the newest cleared release that has not been undone or corrected. A fault makes no older release current. */
export const findCurrent = (service: ServiceEvidence): VersionEvidence | undefined =>
  findNewest(service, NO_LIMIT, ({ isCleared }) => isCleared)
