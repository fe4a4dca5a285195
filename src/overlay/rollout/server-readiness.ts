/**
 * Whether the server of an object has caught up with its cluster (SPEC X4), as the host last reported it. The peer's record says that a
 * server serves only while it is ready, so the other members count a server that is running but not ready as down.
 */
import type { Reason } from '../../schedule/verdict.ts'
import { shortened } from '../../waiting-times.ts'
import type { EventOf } from '../protocol/events.ts'

export type ReadinessEvent = EventOf<'readiness'>

/** A server flaps if it has lost its readiness this often, and each time within this long of the time before. */
const [MANY_LAPSES, CALM_MS] = [5, 60_000]
/** How long a server gets to reconnect after the planned stop of another member, and how often it checks for that stop. */
const [RECONNECT_MS, LOOK_MS] = [10_000, 1_000]

export class ServerReadiness {
  /** The last report about the server's present run. */
  last: ReadinessEvent | undefined
  /** When the server last became ready. */
  readySince = 0
  /** Why the `alive` hook calls for a restart, and whether `beforeStop` has refused that restart. */
  hang: { readonly reason: string; isRefused?: true } | undefined
  /** The reason why the server is not ready, if that is a fault. It is kept across restarts of the server until the server is ready. */
  #fault = ''
  #excusedUntil = 0
  /** The latest series of lapses in the server's present run. It is over at `endsAt`, unless another lapse follows. */
  #lapses: { count: number; endsAt: number; reason: string } | undefined

  /** @param kept the readiness of a ready process that the version keeps. It counts until the new hook has run (X26). */
  constructor(kept?: ServerReadiness) {
    this.last = kept?.last && { ...kept.last, readyMs: 0 }
    this.readySince = kept?.readySince ?? 0
  }

  /**
   * Why the server is not ready. The value is a string if the cause is a fault, or a reason of the kind `ready` while the delay
   * is still normal.
   */
  get reason(): string | Reason {
    if (this.#fault !== '') return this.#fault
    const sentence = `waits until its server is ready${this.last?.reason ? `: ${this.last.reason}` : ''}`
    return { kind: 'ready', sentence }
  }

  onProbed(event: ReadinessEvent, now: number): void {
    const { ready, hasNoProcess, hang } = event
    if (ready && (this.last?.ready !== true || this.last.version !== event.version)) this.readySince = now
    this.last = event
    this.hang = hang === undefined ? undefined : (this.hang ?? { reason: hang })
    if (ready || hasNoProcess === true) this.#excusedUntil = 0
    if (ready) this.#fault = ''
    else this.#blameIfOverdue(now)
  }

  /**
   * A replica is not ready while its primary is down. That is no fault of its version, so it does not count as one during the planned
   * stop of another member. A fault from before that stop remains. Returns the time of the next run.
   */
  excuse(isOtherStopped: () => boolean, now: number): number {
    if (this.last?.ready !== false || this.#fault !== '') return Number.POSITIVE_INFINITY
    if (this.last.hasNoProcess !== true && isOtherStopped()) this.#excusedUntil = now + shortened(RECONNECT_MS)
    this.#blameIfOverdue(now)
    return now + shortened(LOOK_MS)
  }

  #blameIfOverdue(now: number): void {
    if (this.last!.overdue && now >= this.#excusedUntil) this.#fault = `its server is not ready: ${this.last!.reason}`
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

  /** @param fault why the server exited, or an empty string if the peer stopped it */
  onStopped(fault: string): void {
    this.last = this.hang = this.#lapses = undefined
    this.#fault = fault
    this.#excusedUntil = 0
  }
}
