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
  /** The process follows a crash or another version, so it has to replay its log. */
  mustReplay?: boolean | undefined
  drainedAtMs?: number | undefined
  /** The process has received its stop signal. */
  isStopping?: boolean | undefined
  /** The process responds to nothing but its stop signal. */
  isHung?: boolean | undefined
}

export interface Situation {
  quirks: ClusterQuirks
  /** The member's process, or undefined if it has none. */
  process: ToyProcess | undefined
  /** The process of each member of the cluster, in the order in which they become the primary. It contains `process` itself. */
  cluster: readonly (ToyProcess | undefined)[]
  /** All members have been stopped at once since the cluster was last bootstrapped. */
  hasStoppedEntirely: boolean
  nowMs: number
}

const isRunning = (process: ToyProcess | undefined): process is ToyProcess =>
  process !== undefined && process.isStopping !== true

const replayedAtMs = ({ replayMs = 0 }: ClusterQuirks, { startedAtMs, mustReplay }: ToyProcess): number =>
  startedAtMs + (mustReplay === true ? replayMs : 0)

function hasQuorum({ quirks, cluster, nowMs }: Situation): boolean {
  const isSilent = (one: ToyProcess): boolean => one.isHung === true || nowMs < replayedAtMs(quirks, one)
  const voters = cluster.filter((one) => isRunning(one) && !(quirks.dropsSilentMembers === true && isSilent(one)))
  return 2 * voters.length > cluster.length
}

/** If readiness depends on the primary, nothing fails over: the first member is the primary until the operator removes it. */
const findPrimary = ({ quirks, cluster }: Situation): ToyProcess | undefined =>
  (quirks.readiness === 'primary' ? cluster.slice(0, 1) : cluster).find(isRunning)

/** Whether the member could serve if it were not drained. */
function isWorking(situation: Situation): boolean {
  const { quirks, process, hasStoppedEntirely, nowMs } = situation
  if (!isRunning(process) || process.isHung === true) return false
  if (quirks.needsBootstrap && hasStoppedEntirely) return false
  if (quirks.readiness === 'quorum' && !hasQuorum(situation)) return false
  const caughtUpMs = nowMs - replayedAtMs(quirks, process) - quirks.catchUpMs
  if (caughtUpMs < 0) return false
  return process.defect?.kind !== 'flaps' || Math.floor(caughtUpMs / process.defect.afterMs) % 2 === 0
}

/** Whether the member responds to clients. A replica without its primary still serves reads. */
export const isServing = (situation: Situation): boolean =>
  isWorking(situation) && situation.process?.drainedAtMs === undefined

export const acceptsWrites = (situation: Situation): boolean => isServing(situation) && hasQuorum(situation)

/** What a correct `ready` hook reports. A drained member is still ready, because it keeps up with its cluster. */
function isReady(situation: Situation): boolean {
  const { quirks, cluster } = situation
  if (!isWorking(situation)) return false
  if (quirks.readiness === 'cluster') return cluster.every((process) => isWorking({ ...situation, process }))
  return quirks.readiness !== 'primary' || findPrimary(situation) !== undefined
}

/** Returns when a process exits by itself, and with which code, or undefined if it keeps running. */
export function findExit(quirks: ClusterQuirks, process: ToyProcess): { atMs: number; code: number } | undefined {
  const { defect } = process
  if (defect?.kind !== 'crashes-late' && defect?.kind !== 'exits-zero') return undefined
  const atMs = replayedAtMs(quirks, process) + quirks.catchUpMs + defect.afterMs
  return { atMs, code: defect.kind === 'exits-zero' ? 0 : 1 }
}

/** Returns the recipe's `start.within`. The author knows how long a replay takes. */
export const startLimitMs = ({ replayMs = 0 }: ClusterQuirks, usualMs: number): number => usualMs + replayMs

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
  const { quirks, process, nowMs } = situation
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
      return respond(findPrimary(situation) === process)
    case 'afterAbort':
      return { outcome: 'succeeds', effect: 'reverse' }
    case 'beforeStop':
      if (quirks.drainMs === null) return respond(true)
      if (process.drainedAtMs === undefined) return { ...respond(quirks.drainMs === 0), effect: 'drain' }
      return respond(nowMs - process.drainedAtMs >= quirks.drainMs)
  }
}
