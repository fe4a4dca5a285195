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

export class RestartBackoff {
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
  constructor(wasUnstable = false) {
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
  add(wasServing: boolean, cause: Cause, now: number): number {
    const servedMs = wasServing ? now - this.servingSince : 0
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
    return own >= UNSTEADY ? own : 0
  }

  /** Forgets the crashes of an object that has served long enough. Returns the time at which an unstable object becomes stable. */
  tick(serves: boolean, now: number, isSettled = false): number {
    if (this.count === 0 || !serves) return NEVER
    const steadyAt = this.#readySince + (isSettled ? findRecoveryMs(this.#longestRunMs) : shortened(STEADY_MS))
    if (now <= steadyAt) return this.crashes === 0 ? NEVER : steadyAt + 1
    this.count = this.#kills = 0
    return NEVER
  }

  /** Whether the object should be started without its future simulation objects. */
  get blameFutures(): boolean {
    return this.count - this.#kills >= DEATHS_WITH_FUTURES || this.count >= KILLS_WITH_FUTURES
  }
}
