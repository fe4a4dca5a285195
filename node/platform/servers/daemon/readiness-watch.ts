/** Runs the `ready` hook of a server for as long as the server runs, and reports changes (SPEC X4). A failure never restarts the server. */
import { setTimeout as delay } from 'node:timers/promises'
import type { MinReady } from '../../../../src/overlay/protocol/events.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import type { HookResult } from '../sandbox/hook.ts'

export interface Readiness {
  ready: boolean
  /** Whether the server has been unready for longer than expected, or the hook cannot run. */
  overdue: boolean
  reason: string
  minReady?: MinReady
  /** Set if the server was ready before, and has now stayed ready for one of the durations in `minReady`. */
  readyMs?: number
  hasNoProcess?: true
  isTimedOut?: true
  run?: string
  startMs?: number
  /** Why the `alive` hook calls for a restart. */
  hang?: string
}

export interface ReadinessWatchInit {
  probe(): Promise<HookResult>
  hasNoProcess?(): boolean
  report(readiness: Readiness): void
  isRollingOut(): boolean
  /** How long the server may take to become ready after it starts, in milliseconds. */
  startMs: number
  minReady?: MinReady | null
  /** Whether an earlier watch has reported on this process, so that the first result is news whatever it is. */
  isContinued?: boolean
  signal: AbortSignal
}

/** While the server is not ready, the pause between probes is this fraction of the time that it has been unready. */
const PAUSE_SHARE = 0.05
const SHORTEST_PAUSE_MS = 5
const LONGEST_PAUSE_MS = 1_000
/** The interval between probes of a ready server when no rollout is in progress, in milliseconds. */
const QUIET_MS = 5_000
/** How long a previously ready server may be unready before that counts as a fault, in milliseconds. Leader elections take less time. */
export const LAPSE_MS = 10_000
/**
 * The minimum interval between reports in which only the hook's output has changed, in milliseconds. Reports are limited
 * because each one is sent to other peers.
 */
const OUTPUT_MS = 2_000

/** Resolves when `signal` is aborted. */
export async function watchReadiness({
  probe,
  hasNoProcess,
  report,
  isRollingOut,
  startMs,
  minReady = null,
  isContinued = false,
  signal
}: ReadinessWatchInit): Promise<void> {
  let last: Readiness = { ready: false, overdue: false, reason: '' }
  let unreadySince = performance.now()
  let allowedMs = startMs
  let reportedAt = performance.now()
  /** When the server became ready, and the durations of `minReady` that have not been reported since, shortest first. */
  let readySince = 0
  let pendingMs = [] as number[]
  const durationsMs = minReady === null ? [] : [minReady.firstMs, minReady.othersMs].sort((a, b) => a - b)
  const pause = (ms: number): Promise<void> => delay(ms, undefined, { ref: false })
  for (let isDue = isContinued; !signal.aborted; isDue = false) {
    const { code, hasRun, text, cause } = await probe().catch(
      (error: Error): HookResult => ({
        code: null,
        hasRun: true,
        text: error.message
      })
    )
    if (signal.aborted) return
    const now = performance.now()
    const ready = code === 0
    if (last.ready) [unreadySince, allowedMs] = [now, shortened(LAPSE_MS)]
    else [readySince, pendingMs] = [now, durationsMs.filter((ms) => ms > 0)]
    const isEmpty = (!ready && hasNoProcess?.()) || undefined
    // A unit that has been stopped for a while still gets the whole time for its start.
    if (last.hasNoProcess && !isEmpty) [unreadySince, allowedMs] = [now, startMs]
    const overdue = !ready && (!hasRun || now - unreadySince >= allowedMs)
    const reason = ready ? '' : text
    const hasChanged = ready !== last.ready || overdue !== last.overdue || isEmpty !== last.hasNoProcess
    if (isDue || hasChanged || (reason !== last.reason && now - reportedAt >= OUTPUT_MS)) {
      last = {
        ready,
        overdue,
        reason,
        ...(isEmpty && { hasNoProcess: isEmpty }),
        ...(cause === 'timeout' && { isTimedOut: true }),
        ...(minReady === null ? {} : { minReady })
      }
      reportedAt = now
      report(last)
    }
    // Only a probe proves that the server has stayed ready. A timer would miss a server that hangs.
    const readyMs = now - readySince
    if (ready && pendingMs.some((ms) => ms <= readyMs)) {
      pendingMs = pendingMs.filter((ms) => ms > readyMs)
      report({ ...last, readyMs })
    }
    if (!ready) await pause(Math.min(LONGEST_PAUSE_MS, Math.max(SHORTEST_PAUSE_MS, PAUSE_SHARE * (now - unreadySince))))
    else
      do await pause(LONGEST_PAUSE_MS)
      while (
        !isRollingOut() &&
        performance.now() < Math.min(now + shortened(QUIET_MS), readySince + (pendingMs[0] ?? Infinity))
      )
  }
}
