/**
 * The state machine of an object's upgrades: its durable state and its legal transitions (SPEC L). Each step is durable before
 * the next step begins. After a crash, `resume` decides where to continue.
 *
 * - L1: Upgrades run strictly in order, and an object upgrades to at most one version at a time.
 * - L2: The old state is not modified before the commit. The commit is the single write that makes the new attempt current.
 * - L3: A transform function is rerun from its unmodified inputs, into a new attempt.
 * - L4: Any failure before the commit rolls back to the old version. After the commit there is no automatic rollback.
 * - L5: A version that has failed on this peer is not tried again until an operator retries it.
 */

import type { Progress } from '../../schedule/verdict.ts'
import type { FindingLevel, RehearsalLists, RehearsalResult } from '../../upgrade/peer-rehearsal.ts'
import type { LaterComparison } from './later-comparison.ts'
import type { OwnSmokeTest } from './smoke-facts.ts'
import type { Baseline } from './traffic-report.ts'
import type { PhaseName } from './version-vector.ts'

/** `target` and `entry` are the version number and the entry hash of the upgrade in progress. */
export type Phase =
  | { name: 'idle' }
  | { name: 'fetching'; target: number; entry: string }
  | { name: 'waiting'; target: number; entry: string }
  | { name: 'warming'; target: number; entry: string; attempt: number }
  | { name: 'draining'; target: number; entry: string; attempt: number }
  | { name: 'transforming'; target: number; entry: string; attempt: number }
  | { name: 'proving'; target: number; entry: string; attempt: number }
  | { name: 'activating'; target: number; entry: string; attempt: number }
  | { name: 'returning'; target: number; entry: string; attempt: number; reason: string }

/**
 * The phases that may follow each phase. After a crash, `transforming` follows itself with a new attempt (L3). An object that keeps
 * its process, or whose new version was proved while the old one served, goes from `warming` straight to `activating` (X26, L27, Y38).
 * Only the removal of a service leads from any phase to `idle` (L30).
 */
export const TRANSITIONS: Readonly<Record<PhaseName, readonly PhaseName[]>> = {
  idle: ['fetching', 'waiting'],
  fetching: ['waiting', 'fetching', 'idle'],
  waiting: ['warming', 'waiting', 'fetching', 'idle'],
  warming: ['draining', 'transforming', 'activating', 'waiting', 'returning'],
  draining: ['transforming', 'returning'],
  transforming: ['proving', 'transforming', 'returning'],
  proving: ['activating', 'transforming', 'returning'],
  activating: ['idle'],
  returning: ['idle']
}

/** The phases in which the object has stopped serving for the upgrade. */
export const BEGUN: ReadonlySet<PhaseName> = new Set(['draining', 'transforming', 'proving', 'activating', 'returning'])

export interface Failure {
  version: number
  /** The hash of the entry that failed. The same version number on another branch is a different upgrade. */
  entry: string
  reason: string
  /** The number of `retry` statements for the entry at the time of the failure. Any further `retry` statement clears the failure. */
  retries: number
  /** Present if the failure is a finding of a rehearsal or a comparison, which an operator may accept. */
  finding?: FindingLevel
}

export interface StoredResult {
  entry: string
  /** The number of `retry` statements for the entry when the test began. */
  retries: number
  result: RehearsalResult
  /** Release 0.3.0 stored none. */
  lists?: RehearsalLists
  /** If a rehearsal has included the shared database, identifies the run that it was for, and the runs that had begun before (L54). */
  basis?: string
  /** A later version that could not be compared. Without this field, a host that this result halts would try both in turn (L48). */
  displaced?: { entry: string; retries: number }
}

export interface CrashingWorkers {
  names: string[]
  /** The highest number of consecutive exits among them, and a sentence about the last one. */
  crashes: number
  reason: string
  /** How long they have to run to count as recovered, if a minute is not enough. */
  recoveryMs?: number
}

/** How a recovery has ended (L57). The reason may quote users' data, so it is never published. */
export interface RecoveryResult {
  /** The hash of the directive. */
  order: string
  outcome: 'done' | 'failed'
  reason?: string
}

/** The durable state of one object on one node. */
export interface ObjectState {
  object: string
  /**
   * The committed version, its entry's hash, and the attempt whose directory holds its state. The field is null before the
   * first install.
   */
  current: { version: number; entry: string; attempt: number } | null
  phase: Phase
  /** The highest attempt number that has been used. */
  attempts: number
  /** The versions whose future simulation object was started on the current object. */
  futures: number[]
  /** The hash of the entry that each future simulation object came from. After a fork, the version alone is ambiguous (T6). */
  simulated?: Record<number, string>
  /** The progress of each entry's `simulate` condition, by entry hash. */
  simulations?: Record<string, Progress>
  /**
   * The versions in `futures` that are not started, because the object crashed while their simulation objects were running
   * (L14). The transform function still receives these versions.
   */
  withheld: number[]
  /**
   * The number of `retry --discard-future` statements when the versions were withheld. Any further statement ends the
   * withholding (L15).
   */
  discards?: number
  /** A failure of the current version means that the previous server was killed at the stop (`rollout/servers/server-kill.ts`). */
  failures: Failure[]
  /** The counts of `baseline`, or null if there were no calls. A `baseline` that differs from them is replaced when the store opens. */
  before?: Baseline | null
  /** The statistics of this peer's calls before the current version. */
  baseline?: Baseline | null
  /** The last rehearsal. */
  rehearsal?: StoredResult
  /** The last comparison of the real data that had anything to compare (L55). */
  comparison?: StoredResult
  /** The last recovery. */
  recovery?: RecoveryResult
  /** The comparisons that follow the last commits, oldest first (L58). */
  laterComparisons?: readonly LaterComparison[] | undefined
  /** How many times the upgrade in progress has been interrupted because a process was killed (L20). */
  interruptions: number
  /** The progress of the target version's schedule. */
  progress: Progress
  /** The hash of the entry that `progress` belongs to. Progress survives a rollback that was not the version's fault. */
  progressOf?: string
  /** The hash of the current version's entry while its process keeps crashing. A restart of the peer does not make it stable (L4). */
  crashing?: string | undefined
  /** How long that process has to run to count as recovered, if a minute is not enough. */
  recoveryMs?: number | undefined
  /** The workers of the version with this entry that keep crashing (Y39). Excused crashes do not count against it. */
  crashingWorkers?: (CrashingWorkers & { entry: string; isExcused: boolean }) | undefined
  /** How the smoke test of the current version stands on this host, if it has one (L53). */
  smokeTest?: OwnSmokeTest | undefined
  /** The last version of a server that has stayed ready for its minimum time without a crash. */
  stayedReady?: number
  /**
   * The version whose `beforeStop` hook has run against the current version and has not been reversed (X7). `isReported` means that
   * the outage has ended all the same, and that the status says so. `run` is the run of the server's unit that was drained.
   */
  handedOver?: { version: number; entry: string; run?: string; hasAgreed?: true; isReported?: true }
  /** The last run of the server's unit that has been ready. A unit outlives its peer, which has to know whether it has failed (X5). */
  readyRun?: string | undefined
  /** The hashes of the entries whose versions have run on the data and restrict downgrades, oldest first (X8). */
  restricted?: string[]
  /** The last rollback of a server that this object applied to its existing data (X8). */
  rolledBack?: number
  /** The newest version with `while-mixed` or `finish` that precedes this member's first version (X8). */
  joinedAfter?: number
  /** The hash of the entry whose `finish` hook has succeeded on this peer (X9). */
  finished?: string
}

export const emptyObject = (object: string): ObjectState => ({
  object,
  current: null,
  phase: { name: 'idle' },
  attempts: 0,
  futures: [],
  withheld: [],
  failures: [],
  interruptions: 0,
  progress: {}
})

/** After this many interruptions, the upgrade itself is assumed to be the cause, and it fails on this peer (L20). */
export const MOST_INTERRUPTIONS = 5

/** Returns the state in the next phase. An illegal transition throws, because it can only be a bug. */
export function enter(state: ObjectState, phase: Phase): ObjectState {
  if (!TRANSITIONS[state.phase.name].includes(phase.name)) {
    throw new Error(`illegal transition of ${state.object} from ${state.phase.name} to ${phase.name}`)
  }
  const attempts = 'attempt' in phase ? Math.max(state.attempts, phase.attempt) : state.attempts
  return { ...state, phase, attempts }
}

export const targetOf = (phase: Phase): number => ('target' in phase ? phase.target : 0)

/** Returns the attempt in progress. A phase without one throws, because asking for it can only be a bug. */
export function attemptOf({ object, phase }: ObjectState): { target: number; entry: string; attempt: number } {
  if (!('attempt' in phase)) throw new Error(`${object} has no attempt in the phase ${phase.name}`)
  return { target: phase.target, entry: phase.entry, attempt: phase.attempt }
}

/**
 * Commits the upgrade, which takes a single durable write (L2).
 * @param inPlace the attempt whose directory already holds the state (X3, L27, Y38). By default, `transforming` has built that state.
 */
export function commit(state: ObjectState, inPlace?: number): ObjectState {
  if (state.phase.name !== 'proving' && (state.phase.name !== 'warming' || inPlace === undefined))
    throw new Error(`${state.object} cannot commit in the phase ${state.phase.name}`)
  const { target, entry, attempt } = state.phase
  const next = enter(state, { name: 'activating', target, entry, attempt })
  return {
    ...next,
    current: { version: target, entry, attempt: inPlace ?? attempt },
    futures: state.futures.filter((one) => one > target),
    withheld: state.withheld.filter((one) => one > target),
    ...(state.simulated === undefined ? {} : { simulated: above(state.simulated, target) }),
    interruptions: 0,
    progress: {}
  }
}

const above = <Value>(byVersion: Readonly<Record<number, Value>>, target: number): Record<number, Value> =>
  Object.fromEntries(Object.entries(byVersion).filter(([version]) => Number(version) > target))

/** Starts a rollback to the old version without recording a failure of the new version (L4). */
export function beginRollback(state: ObjectState, reason: string): ObjectState {
  if (!('attempt' in state.phase)) throw new Error(`${state.object} cannot roll back in the phase ${state.phase.name}`)
  const { target, entry, attempt } = state.phase
  return enter(state, { name: 'returning', target, entry, attempt, reason })
}

/** Records that the target version has failed, and starts a rollback unless the object was still waiting (L5). */
export function fail(state: ObjectState, reason: string, retries: number): ObjectState {
  const next = state.phase.name === 'waiting' ? enter(state, { name: 'idle' }) : beginRollback(state, reason)
  return { ...next, failures: withFailure(state, reason, retries).failures, interruptions: 0, progress: {} }
}

/** Records a failure of the target version without changing the phase. */
export function withFailure(state: ObjectState, reason: string, retries: number): ObjectState {
  if (!('entry' in state.phase))
    throw new Error(`${state.object} has no upgrade to mark as failed in the phase ${state.phase.name}`)
  const { target, entry } = state.phase
  // Within one attempt, an earlier failure is the kill of the old server, which the operator must still learn about.
  const kill = state.phase.name === 'waiting' ? undefined : state.failures.find((one) => one.entry === entry)
  const reasons = kill === undefined ? reason : `${kill.reason}; then: ${reason}`.slice(0, 300)
  return addFailure(state, { version: target, entry, reason: reasons, retries })
}

/** Records a failure of any version, in place of its earlier one. */
export function addFailure(state: ObjectState, failure: Failure): ObjectState {
  return { ...state, failures: [...state.failures.filter(({ entry }) => entry !== failure.entry), failure].slice(-8) }
}

/** Repeats an interrupted step in a new attempt. Returns undefined after too many interruptions (L20). */
export function repeat(state: ObjectState): ObjectState | undefined {
  const { phase } = state
  if (!('attempt' in phase)) throw new Error(`${state.object} has no step to repeat in the phase ${phase.name}`)
  const interruptions = state.interruptions + 1
  if (interruptions >= MOST_INTERRUPTIONS) return undefined
  const { target, entry } = phase
  const next: Phase =
    phase.name === 'warming'
      ? { name: 'waiting', target, entry }
      : { name: 'transforming', target, entry, attempt: state.attempts + 1 }
  return { ...enter(state, next), interruptions }
}

/** Describes how an object continues after a restart (L3, L4, L20). */
export type Resumption =
  /** Serve the committed version. An attempt is dropped if it had not yet stopped that version. */
  | { serve: true; state: ObjectState }
  /** The old object had already stopped, so run the transform function again in a new attempt. */
  | { serve: false; state: ObjectState; from: number }

/** @param retries the number of `retry` statements for the target entry, which is recorded if the upgrade fails now */
export function resume(state: ObjectState, retries: number): Resumption {
  const { phase } = state
  switch (phase.name) {
    case 'idle':
    case 'fetching':
    case 'waiting':
    case 'activating':
    case 'returning':
      return { serve: true, state }
    case 'warming':
      return { serve: true, state: enter(state, { name: 'waiting', target: phase.target, entry: phase.entry }) }
    case 'draining':
    case 'transforming':
    case 'proving': {
      const again = repeat(state)
      if (again !== undefined) return { serve: false, state: again, from: phase.attempt }
      const reason = `this node's daemon or its processes were killed ${MOST_INTERRUPTIONS} times while ${phase.name}`
      return { serve: true, state: fail(state, reason, retries) }
    }
  }
}
