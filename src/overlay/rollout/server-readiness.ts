/**
 * Whether the server of an object has caught up with its cluster (SPEC X4), as the host last reported it. The peer's record says that a
 * server serves only while it is ready, so the other members count a server that is running but not ready as down.
 */
import type { Reason } from '../../schedule/verdict.ts'
import type { EventOf, MinReady } from '../protocol/events.ts'

export type ReadinessEvent = EventOf<'readiness'>

export class ServerReadiness {
  /** The minimum ready time of the version, which the host reads from the bundle. It is undefined if the version has none. */
  minReady: MinReady | undefined
  /** When the server last became ready, and for how long since then probes have confirmed that it is ready. */
  readySince = 0
  readyMs = 0
  /** The id of the running server's main process on the host. */
  pid: number | undefined
  /** Whether the last probe found the control group of the server's unit empty. */
  hasNoProcess = false
  /** Why the `alive` hook calls for a restart, and whether `beforeStop` has refused that restart. */
  hang: { readonly reason: string; isRefused?: true } | undefined
  isReady = false
  /** The reason why the server is not ready, if that is a fault. It is kept across restarts of the server until the server is ready. */
  #fault = ''
  /** The last output of the `ready` hook. */
  #output = ''

  /**
   * Why the server is not ready. The value is a string if the cause is a fault, or a reason of the kind `ready` while the delay
   * is still normal.
   */
  get reason(): string | Reason {
    if (this.#fault !== '') return this.#fault
    const sentence = `waits until its server is ready${this.#output === '' ? '' : `: ${this.#output}`}`
    return { kind: 'ready', sentence }
  }

  onProbed(
    { ready, overdue, reason, minReady, readyMs = 0, pid, hasNoProcess, hang }: ReadinessEvent,
    now: number
  ): void {
    if (ready && !this.isReady) this.readySince = now
    this.minReady = minReady
    this.readyMs = readyMs
    this.pid = pid
    this.hasNoProcess = hasNoProcess === true
    this.hang = hang === undefined ? undefined : (this.hang ?? { reason: hang })
    this.isReady = ready
    this.#output = reason
    if (ready) this.#fault = ''
    else if (overdue) this.#fault = `its server is not ready: ${reason}`
  }

  /** @param fault why the server exited, or an empty string if the peer stopped it */
  onStopped(fault: string): void {
    this.isReady = this.hasNoProcess = false
    this.pid = this.hang = undefined
    this.#output = ''
    this.#fault = fault
  }
}
