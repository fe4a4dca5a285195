/**
 * Whether the server of an object has caught up with its cluster (SPEC X4), as the host last reported it. The peer's record says that a
 * server serves only while it is ready, so the other members count a server that is running but not ready as down.
 */
import type { Reason } from '../../../schedule/verdict.ts'
import { shortened } from '../../../waiting-times.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { Unreadiness } from '../../protocol/turn.ts'

export type ReadinessEvent = EventOf<'readiness'>

/**
 * - `valid`: The planned stop of another member explains the lapse.
 * - `over`: No other member is stopped now, but the server may still be catching up after such a stop.
 * - `void`: Nothing excuses the server, not even an earlier stop.
 */
export type Excuse = 'valid' | 'over' | 'void'

/** A server flaps if it has lost its readiness this often, and each time within this long of the time before. */
const MANY_LAPSES = 5
const CALM_MS = 60_000
/** The least time that a server gets to catch up after the planned stop of another member, and how often it checks for that stop. */
const RECONNECT_MS = 10_000
const LOOK_MS = 1_000
/** How long the peer may need to notice that maintenance has stopped or started a server. */
const NOTICE_MS = 10_000

export class ServerReadiness {
  /** The last report about the server's present run. */
  last: ReadinessEvent | undefined
  /** When the server last became ready. */
  readySince = 0
  /** Why the `alive` hook calls for a restart, and whether `beforeStop` has refused that restart. */
  hang: { readonly reason: string; isRefused?: true } | undefined
  /** The reason why the server is not ready, if that is a fault. It is kept across restarts of the server until the server is ready. */
  #fault: string | undefined
  #excusedUntil = 0
  /** Until when maintenance on the server's own host explains that it is not ready. */
  #sparedUntil = 0
  /** Whether an exit has been put down to maintenance since its work ended. */
  #hasLateExit = false
  /**
   * Whether the present process has been ready, and has not failed `alive` since. This is undefined until the peer has read the
   * state of a unit that it found running.
   */
  #hasBeenReady: boolean | undefined
  /** The latest series of lapses in the server's present run. It is over at `endsAt`, unless another lapse follows. */
  #lapses: { count: number; endsAt: number; reason: string } | undefined

  /**
   * @param before the readiness of the previous version, whose process this version may keep (X26)
   * @param isUp whether that process is ready, which counts until the new hook has run
   */
  constructor(isUnit: boolean, before: ServerReadiness | undefined, isUp: boolean) {
    const kept = isUp ? before : undefined
    this.last = kept?.last && { ...kept.last, readyMs: 0 }
    this.readySince = kept?.readySince ?? 0
    if (before !== undefined) this.#hasBeenReady = before.#hasBeenReady
    else if (!isUnit) this.#hasBeenReady = false
  }

  /** What it means that the server's process is not ready (X5). A state that cannot be read proves no failure. */
  get unreadiness(): Unreadiness {
    if (this.hang !== undefined) return 'failed'
    if (this.#hasBeenReady !== false) return 'lapsed'
    return this.last?.overdue === true ? 'failed' : 'starting'
  }

  /**
   * Why the server is not ready. The value is a string if the cause is a fault, or a reason of the kind `ready` while the delay
   * is still normal.
   */
  get reason(): string | Reason {
    if (this.#fault !== undefined) return this.#fault
    // The first probe runs only after the packages have been installed and the server has been started.
    if (this.last === undefined)
      return { kind: 'ready', sentence: 'its server is being set up and started', isLaunching: true }
    const sentence = `waits until its server is ready${this.last.reason ? `: ${this.last.reason}` : ''}`
    return { kind: 'ready', sentence }
  }

  /** @param readyRun the last run of the server's unit that has been ready */
  onProbed(event: ReadinessEvent, readyRun: string | undefined, now: number): void {
    const { ready, hasNoProcess, hang, run } = event
    if (run !== undefined && (this.#hasBeenReady === undefined || run !== readyRun))
      this.#hasBeenReady = run === readyRun
    if (ready) this.#hasBeenReady = true
    else if (hang !== undefined || hasNoProcess === true) this.#hasBeenReady = false
    if (ready && (this.last?.ready !== true || this.last.version !== event.version)) this.readySince = now
    this.last = event
    this.hang = hang === undefined ? undefined : (this.hang ?? { reason: hang })
    if (ready || hasNoProcess === true || hang !== undefined) this.#excusedUntil = 0
    if (ready) this.#fault = undefined
    else this.#blameIfOverdue(now)
  }

  /**
   * Keeps a lapse from counting as a fault while it is excused, and afterwards for as long as the server may take to start. A fault
   * from before the excuse remains. Returns the time of the next run.
   */
  excuse(findExcuse: (isOverdue: boolean) => Excuse, now: number): number {
    if (this.last?.ready !== false || this.#fault !== undefined) return Number.POSITIVE_INFINITY
    const { hasNoProcess, overdue, startMs = 0 } = this.last
    const excuse = hasNoProcess === true || this.hang !== undefined ? 'void' : findExcuse(overdue)
    if (excuse === 'valid') this.#excusedUntil = now + Math.max(shortened(RECONNECT_MS), startMs)
    if (excuse === 'void') this.#excusedUntil = 0
    this.#blameIfOverdue(now)
    const lookAt = now + shortened(LOOK_MS)
    return now < this.#excusedUntil ? Math.min(lookAt, this.#excusedUntil) : lookAt
  }

  /**
   * Keeps a lapse from becoming a fault during maintenance, which may stop the server for any length of time. A new process then has
   * its own time for a start. Returns the time of the next run.
   */
  spare(maintenance: 'working' | 'over' | 'none', now: number): number {
    const wasSpared = this.#sparedUntil > 0
    this.#hasLateExit &&= maintenance === 'over'
    if (maintenance === 'working') this.#sparedUntil = Number.POSITIVE_INFINITY
    else this.#sparedUntil = Math.min(this.#sparedUntil, now + shortened(NOTICE_MS))
    if (maintenance !== 'none' && this.isSpared(now)) return this.#sparedUntil
    this.#sparedUntil = 0
    if (wasSpared && this.#fault === undefined) this.#blameIfOverdue(now)
    return Number.POSITIVE_INFINITY
  }

  isSpared(now: number): boolean {
    return now < this.#sparedUntil
  }

  /**
   * Returns whether maintenance explains that a command has stopped the server. The peer may notice one stop late. After that, a
   * watchdog that keeps restarting an unready server would get it a new time for its start again and again.
   */
  spareExit(now: number): boolean {
    const isSpared = this.isSpared(now) || !this.#hasLateExit
    this.#hasLateExit = true
    return isSpared
  }

  /** Forgets a fault whose cause has been repaired. It stays if the server is already overdue, and is no longer spared. */
  forgetFault(now: number): void {
    this.#fault = undefined
    this.#blameIfOverdue(now)
  }

  #blameIfOverdue(now: number): void {
    if (this.last?.overdue !== true || now < this.#excusedUntil || this.isSpared(now)) return
    this.#fault = `its server is not ready: ${this.last.reason}`
  }

  onLapse(reason: string, now: number): void {
    const { count = 0, endsAt = 0 } = this.#lapses ?? {}
    this.#lapses = { count: now < endsAt ? count + 1 : 1, endsAt: now + shortened(CALM_MS), reason }
  }

  /** Returns the reason of the last lapse if the server flaps. Each lapse may be too short to count as a fault. */
  findFlapping(now: number): string | undefined {
    const { count = 0, endsAt = 0, reason } = this.#lapses ?? {}
    return count >= MANY_LAPSES && now < endsAt ? reason : undefined
  }

  /** @param fault why the server exited, unless its stop was planned */
  onStopped(fault: string | undefined): void {
    this.last = this.hang = this.#lapses = undefined
    this.#fault = fault
    this.#hasBeenReady = false
    this.#excusedUntil = 0
  }
}
