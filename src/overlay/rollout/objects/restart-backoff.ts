/**
 * Counts the crashes of one object, to decide how long its restart is delayed and whether its future simulation objects are
 * presumed to be the cause (SPEC L4, L14, L20).
 *
 * The first restart is immediate. While the object keeps exiting within five seconds, the delay doubles from 200 ms up to 30 s.
 * Two consecutive crashes make the object unstable, and after three crashes it is started without its future simulation
 * objects. Serving for a minute resets the count, and less time is enough for a settled release.
 */
import { shortened } from '../../../waiting-times.ts'

const FIRST_RESTART_MS = 200
const LAST_RESTART_MS = 30_000
/** After this many consecutive crashes, the future simulation objects are presumed to be the cause. */
const DEATHS_WITH_FUTURES = 3
/** Like `DEATHS_WITH_FUTURES`, but kills by other programs count towards this limit too. */
const KILLS_WITH_FUTURES = 10
/** An object that has served for this long is restarted without a delay. */
const PROMPT_MS = 5_000
/** After this many consecutive crashes, the object counts as unstable. */
const UNSTEADY = 2
/** This long after an object has first been ready, its earlier crashes are forgotten. */
export const STEADY_MS = 60_000
/** Two crashes within this time halt a version that is still rolling out. */
const REPEATED_MS = 60 * 60_000
const LEAST_RECOVERY_MS = 10_000
const RECOVERY_FACTOR = 3
const NEVER = Number.POSITIVE_INFINITY

/** Why a process exited: it crashed, another program killed it, or the disk was full. */
export type Cause = 'own' | 'kill' | 'space'

/** Returns the longest run that has ended in a crash, given one more such run. A steady run begins a new series. */
export const extendLongestRun = (longestMs: number, ranMs: number): number =>
  ranMs >= shortened(STEADY_MS) ? 0 : Math.max(longestMs, ranMs)

/** Returns how long a process of a settled release has to run to show that the cause of its crashes is gone. */
export const findRecoveryMs = (longestRunMs: number): number =>
  Math.min(shortened(STEADY_MS), Math.max(shortened(LEAST_RECOVERY_MS), RECOVERY_FACTOR * longestRunMs))

/**
 * Notices a process that crashes too seldom for two crashes to count as consecutive. It is told only of the crashes of a version
 * that is still rolling out, whose halt must last from one crash to the next.
 */
export class SlowCrashes {
  /** How long a process has to run before it counts as recovered. It is undefined unless the process keeps crashing. */
  recoveryMs: number | undefined
  #lastAt = Number.NEGATIVE_INFINITY

  /** @param recoveryMs the value that the peer had stored when it stopped */
  constructor(recoveryMs?: number) {
    this.recoveryMs = recoveryMs
  }

  add(ranMs: number, now: number): void {
    const isRepeated = this.recoveryMs !== undefined || now - this.#lastAt <= shortened(REPEATED_MS)
    const neededMs = Math.round(Math.max(2 * ranMs, this.recoveryMs ?? 0))
    if (isRepeated && neededMs > shortened(STEADY_MS)) this.recoveryMs = neededMs
    this.#lastAt = now
  }
}

export class RestartBackoff {
  readonly slow: SlowCrashes
  /** The number of consecutive crashes and kills. */
  count = 0
  /** The number of consecutive exits that happened soon after a start. */
  #earlyExits = 0
  #kills = 0
  #longestRunMs = 0
  servingSince = 0
  /** When the process was first ready. A server may spend minutes on its start, and still crash as soon as it serves. */
  #readySince = NEVER

  /** @param wasUnstable whether the object was unstable when its peer stopped */
  constructor(wasUnstable = false, recoveryMs?: number) {
    this.slow = new SlowCrashes(wasUnstable ? recoveryMs : undefined)
    if (!wasUnstable) return
    this.count = UNSTEADY
    // How long the earlier processes ran is not stored.
    this.#longestRunMs = STEADY_MS
  }

  served(now: number, isReady = true): void {
    this.servingSince = now
    this.#readySince = isReady ? now : NEVER
  }

  onReady(now: number): void {
    this.#readySince = Math.min(this.#readySince, now)
  }

  /** Records an exit, and returns the delay before the restart. An exit for lack of disk space adds to the delay but is not counted. */
  add(wasServing: boolean, cause: Cause, now: number, isRollingOut = false): number {
    const servedMs = wasServing ? now - this.servingSince : 0
    if (isRollingOut && cause === 'own') this.slow.add(wasServing ? Math.max(0, now - this.#readySince) : 0, now)
    if (wasServing && now > this.#readySince + shortened(STEADY_MS)) this.count = this.#kills = 0
    this.#longestRunMs = extendLongestRun(this.#longestRunMs, servedMs)
    if (servedMs > PROMPT_MS) this.#earlyExits = 0
    const waitMs =
      this.#earlyExits === 0
        ? 0
        : Math.min(shortened(LAST_RESTART_MS), FIRST_RESTART_MS * 2 ** Math.min(this.#earlyExits - 1, 10))
    this.#earlyExits += 1
    if (cause === 'space') return waitMs
    this.count += 1
    if (cause === 'kill') this.#kills += 1
    return waitMs
  }

  /** The number of consecutive crashes if the object is unstable, and 0 otherwise. */
  get crashes(): number {
    const own = this.count - this.#kills
    if (own >= UNSTEADY) return own
    return this.slow.recoveryMs === undefined ? 0 : UNSTEADY
  }

  /** Forgets the crashes of an object that has served long enough. Returns the time at which an unstable object becomes stable. */
  tick(serves: boolean, now: number, isSettled = false): number {
    if (!serves) return NEVER
    if (this.count === 0 && this.slow.recoveryMs === undefined) return NEVER
    const steadyAt =
      this.#readySince +
      (isSettled ? findRecoveryMs(this.#longestRunMs) : (this.slow.recoveryMs ?? shortened(STEADY_MS)))
    if (now <= steadyAt) return this.crashes === 0 ? NEVER : steadyAt + 1
    this.count = this.#kills = 0
    this.slow.recoveryMs = undefined
    return NEVER
  }

  /** Whether the object should be started without its future simulation objects. */
  get blameFutures(): boolean {
    return this.count - this.#kills >= DEATHS_WITH_FUTURES || this.count >= KILLS_WITH_FUTURES
  }
}
