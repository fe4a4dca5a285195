/**
 * Whether the server of an object has caught up with its cluster (SPEC X4), as the host last reported it. The peer's record says that a
 * server serves only while it is ready, so the other members count a server that is running but not ready as down.
 */
import type { Reason } from '../../schedule/verdict.ts'
import { shortened } from '../../waiting-times.ts'
import type { EventOf, MinReady } from '../protocol/events.ts'

/**
 * A member counts as down after its first failed probe, but it installs a rollback without a permit only after this long. The
 * delay is needed because an election after another member's restart also makes probes fail briefly.
 */
export const STRANDED_MS = 10_000

export type ReadinessEvent = EventOf<'readiness'>

export class ServerReadiness {
  /** The minimum ready time of the version, which the host reads from the bundle. It is undefined if the version has none. */
  minReady: MinReady | undefined
  /** When the server last became ready, and for how long since then probes have confirmed that it is ready. */
  readySince = 0
  readyMs = 0
  /** The id of the running server's main process on the host. */
  pid: number | undefined
  #isReady = false
  #unreadySince: number
  /** The reason why the server is not ready, if that is a fault. It is kept across restarts of the server until the server is ready. */
  #fault = ''
  /** The last output of the `ready` hook. */
  #output = ''

  constructor(now: number) {
    this.#unreadySince = now
  }

  get isReady(): boolean {
    return this.#isReady
  }

  /**
   * The time from which the server counts as stranded: it will have been unready for so long that there is no point in waiting
   * for a permit.
   */
  get strandedAt(): number {
    return this.#isReady ? Number.POSITIVE_INFINITY : this.#unreadySince + shortened(STRANDED_MS)
  }

  /**
   * Why the server is not ready. The value is a string if the cause is a fault, or a reason of the kind `ready` while the delay
   * is still normal.
   */
  get reason(): string | Reason {
    if (this.#fault !== '') return this.#fault
    const sentence = `waits until its server is ready${this.#output === '' ? '' : `: ${this.#output}`}`
    return { kind: 'ready', sentence }
  }

  onProbed({ ready, overdue, reason, minReady, readyMs = 0, pid }: ReadinessEvent, now: number): void {
    if (ready && !this.#isReady) this.readySince = now
    this.minReady = minReady
    this.readyMs = readyMs
    this.pid = pid
    if (this.#isReady && !ready) this.#unreadySince = now
    this.#isReady = ready
    this.#output = reason
    if (ready) this.#fault = ''
    else if (overdue) this.#fault = `its server is not ready: ${reason}`
  }

  /** @param fault why the server exited, or an empty string if the peer stopped it */
  onStopped(fault: string, now: number): void {
    if (this.#isReady) this.#unreadySince = now
    this.#isReady = false
    this.pid = undefined
    this.#output = ''
    this.#fault = fault
  }
}
