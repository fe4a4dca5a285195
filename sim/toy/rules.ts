/**
 * The behaviour of the toy server, as pure functions of its state. The simulator and the real process each keep that state in
 * their own way, and both ask these functions whether a member serves and what a hook does.
 */
import type { HookName } from '../../src/upgrade/server-recipe.ts'
import type { ClusterQuirks, Defect, WrongHook } from './quirks.ts'

/** One process of the toy server. A drain ends with the process. */
export interface ToyProcess {
  startedAtMs: number
  defect?: Defect | undefined
  drainedAtMs?: number | undefined
  /** The process has received its stop signal. */
  isStopping?: boolean | undefined
  /** The process responds to nothing but its stop signal. */
  isHung?: boolean | undefined
}

/** The cluster as one member sees it. */
export interface ClusterView {
  /** The number of members, whether or not they run. */
  size: number
  /** The number of members with a process that this member reaches, including itself. */
  running: number
  /** Where the primary runs, or `none` if this member does not reach it. */
  primary: 'self' | 'other' | 'none'
  /** All members have been stopped at once since the cluster was last bootstrapped. */
  hasStoppedEntirely: boolean
}

export interface Situation {
  quirks: ClusterQuirks
  /** The member's process, or undefined if it has none. */
  process: ToyProcess | undefined
  view: ClusterView
  nowMs: number
}

export const hasQuorum = ({ size, running }: ClusterView): boolean => 2 * running > size

/** Whether the member could serve if it were not drained. */
function isWorking({ quirks, process, view, nowMs }: Situation): boolean {
  if (process === undefined || process.isStopping === true || process.isHung === true) return false
  if (quirks.needsBootstrap && view.hasStoppedEntirely) return false
  if (quirks.readiness === 'quorum' && !hasQuorum(view)) return false
  const caughtUpMs = nowMs - process.startedAtMs - quirks.catchUpMs
  if (caughtUpMs < 0) return false
  return process.defect?.kind !== 'flaps' || Math.floor(caughtUpMs / process.defect.afterMs) % 2 === 0
}

/** Whether the member responds to clients. A replica without its primary still serves reads. */
export const isServing = (situation: Situation): boolean =>
  isWorking(situation) && situation.process?.drainedAtMs === undefined

export const acceptsWrites = (situation: Situation): boolean => isServing(situation) && hasQuorum(situation.view)

/** What a correct `ready` hook reports. A drained member is still ready, because it keeps up with its cluster. */
export const isReady = (situation: Situation): boolean =>
  isWorking(situation) && (situation.quirks.readiness !== 'primary' || situation.view.primary !== 'none')

/** Returns how long after its start a process exits by itself, and with which code, or undefined if it keeps running. */
export function findExit(
  { catchUpMs }: ClusterQuirks,
  defect: Defect | undefined
): { afterMs: number; code: number } | undefined {
  if (defect?.kind !== 'crashes-late' && defect?.kind !== 'exits-zero') return undefined
  return { afterMs: catchUpMs + defect.afterMs, code: defect.kind === 'exits-zero' ? 0 : 1 }
}

/** Returns the time from the stop signal until the process exits. */
export const savingMs = (defect: Defect | undefined): number => (defect?.kind === 'saves-slowly' ? defect.afterMs : 0)

export interface HookResult {
  /** `declines` is the exit code 75 of `beforeStop`, and the exit code 1 of the other hooks. */
  outcome: 'succeeds' | WrongHook['how']
  /** What the caller has to do to the process: set `drainedAtMs`, or clear it. */
  effect?: 'drain' | 'reverse'
}

/** @param wrong the mistake in the recipe that the hook belongs to, and the hooks that are wrong in every version */
export function runHook(hook: HookName, member: number, wrong: readonly WrongHook[], situation: Situation): HookResult {
  const mistake = wrong.find((one) => one.hook === hook && (one.member ?? member) === member)
  if (mistake !== undefined) return { outcome: mistake.how }
  const { quirks, process, view, nowMs } = situation
  const respond = (isYes: boolean): HookResult => ({ outcome: isYes ? 'succeeds' : 'declines' })
  if (hook === 'check') return respond(true)
  if (process === undefined) return { outcome: 'fails' }
  if (process.isHung === true) return { outcome: 'hangs' }
  switch (hook) {
    case 'alive':
    case 'finish':
      return respond(true)
    case 'ready':
      return respond(isReady(situation))
    case 'leader':
      return respond(view.primary === 'self')
    case 'afterAbort':
      return { outcome: 'succeeds', effect: 'reverse' }
    case 'beforeStop':
      if (quirks.drainMs === null) return respond(true)
      if (process.drainedAtMs === undefined) return { ...respond(quirks.drainMs === 0), effect: 'drain' }
      return respond(nowMs - process.drainedAtMs >= quirks.drainMs)
  }
}
