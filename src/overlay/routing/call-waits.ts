/** How long an attempt waits for a connection or at its callee, and when its caller is told to retry. The simulator uses these too. */

/** The timeout for dialling and opening a wire. It is short enough to leave time for trying another replica. */
export const CONNECT_MS = 3_000
/** How long a wire may be idle before its caller closes it. */
export const WIRE_IDLE_MS = 60_000
/** The longest wait for an object, a log entry or a bundle. After that, the caller is told to try a replica. */
export const MAX_WAIT_MS = 5_000
/** The longest wait if another member of the group is serving, since callers can use that member instead. */
export const WAIT_WITH_REPLICAS_MS = 100
/** The longest wait for a future SO if the caller could run the SO itself. It is enough to start an SO whose code is on the peer. */
export const ADAPTER_START_MS = 1_000
/** The time reserved for the response, which must arrive before the caller's deadline. */
const MARGIN_MS = 100

/** The suggested retry delay in milliseconds, by the cause of a refusal. */
export const RETRY_AFTER_MS = {
  stoppedObject: 100,
  unreachedPeer: 200,
  missingAdapter: 200,
  unknownVersion: 500
} as const

/** Returns how long a call may wait, given the time that remains until its deadline. */
export function maxWaitMs(leftMs: number): number {
  return Math.max(1, Math.min(MAX_WAIT_MS, leftMs - Math.max(0.2 * leftMs, MARGIN_MS)))
}
