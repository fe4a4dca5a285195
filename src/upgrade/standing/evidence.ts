/**
 * What is known about the versions of one service, as plain data. A peer fills it in from its upgrade log, the operators' commands
 * and what it has stored. The command line fills it in from a status. Nothing here refers to another service.
 */
import type { VersionKind } from '../version-facts.ts'
import { countBelow } from '../version-order.ts'

/** How one version fares on one host that has tried it. */
export interface HostEvidence {
  readonly peer: string
  readonly isReachable: boolean
  /** `failed` is a failed installation or a rehearsal's finding. `migrating` is a migration that has taken unusually long. */
  readonly state: 'failed' | 'migrating' | 'crashing' | 'serving'
  /** Whether more than a few requests fail or are too slow, and whether a route fails that worked before the upgrade. */
  readonly hasBadRequests?: boolean
  readonly hasBrokenRoute?: boolean
  /** Unlike the two fields above, this also counts against a cleared version, unless that version has served requests. */
  readonly failsMostRequests?: boolean
}

/**
 * How far the run of `migrateOnce` has come. Only an operator can help a run that has `failed` after its beginning, or that is `stuck`
 * before it. One that is `overtaken` has made way for the run of a later release.
 */
export type RunStage = 'none' | 'pending' | 'running' | 'succeeded' | 'failed' | 'stuck' | 'overtaken'

export type FaultCause =
  'aborted' | 'halted' | 'migration' | 'long migration' | 'installation' | 'crashes' | 'requests' | 'smoke test'

/** Why a version is faulty. */
export interface VersionFault {
  readonly cause: FaultCause
  /** The hosts that show the fault. */
  readonly peers: readonly string[]
}

export interface VersionEvidence {
  // ---- from the upgrade log
  readonly version: number
  readonly kind: VersionKind
  /** The version whose code this one has. It differs from `version` only for a rollback. */
  readonly origin: number
  /** Whether this version and all later ones belong to an application. */
  readonly isOfApplication: boolean
  /** Whether a later version has replaced, undone or corrected it. */
  readonly isTakenBack: boolean
  readonly hasApproval: boolean
  readonly hasWindow: boolean

  // ---- from the operators' commands
  /** Whether an abort stops it, which may be that of an earlier version. */
  readonly isAborted: boolean
  readonly isApproved: boolean
  readonly isHastened: boolean

  // ---- from the hosts
  readonly run: RunStage
  readonly isServed: boolean
  /** Whether it is served, or is so old that the fleet may have forgotten that. */
  readonly mayBeServed: boolean
  readonly isCleared: boolean
  /** Whether a process of this version has served for a minute or 100 requests, on any host. */
  readonly hasBeenSteady: boolean
  /** Whether one host has counted ten successful requests, and more successes than failures. */
  readonly hasServedRequests: boolean
  /** The faults with which hosts have moved on to a later version, and the failures of its smoke test. No recovery ends them. */
  readonly leftFaults: readonly VersionFault[]
  /** Whether the hosts' faults exceed the limits of the schedule's guard or canaries. */
  readonly exceedsLimits: boolean
  readonly hosts: readonly HostEvidence[]
  /** A status gives the fault that its peer has found, in place of that peer's stored evidence. */
  readonly reportedFault?: VersionFault | undefined
}

export interface ServiceEvidence {
  /** Oldest first. */
  readonly versions: readonly VersionEvidence[]
  /** The newest versions that a host has served. */
  readonly served: readonly number[]
  /** The version of each host that has one. */
  readonly installed: readonly { readonly version: number; readonly isReachable: boolean }[]
}

export function findVersion({ versions }: ServiceEvidence, version: number): VersionEvidence | undefined {
  const found = versions[countBelow(versions, version)]
  return found?.version === version ? found : undefined
}

export const findNext = ({ versions }: ServiceEvidence, { version }: VersionEvidence): VersionEvidence | undefined =>
  versions[countBelow(versions, version + 1)]

/** Returns the newest version of an application that is below `below`, has not been taken back, and fits. */
export function findNewest(
  { versions }: ServiceEvidence,
  below: number,
  fits: (one: VersionEvidence) => boolean
): VersionEvidence | undefined {
  for (let at = countBelow(versions, below) - 1; versions[at]?.isOfApplication === true; at--) {
    const one = versions[at]!
    if (!one.isTakenBack && fits(one)) return one
  }
  return undefined
}
