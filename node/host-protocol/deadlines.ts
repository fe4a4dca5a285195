/** Bounds on waiting: for an answer of a process, and for the end of a call (SPEC H10). */
import { CallError, notExecuted } from '../../src/errors.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import type { HostCall } from './host.ts'

/** Rejects with the error that `error` makes after `timeoutMs`. The work itself is not stopped. */
export function within<T>(promise: Promise<T>, timeoutMs: number, error: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(error()), timeoutMs)
    promise.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}

/** Returns how much is left of some milliseconds that begin now. */
export function countdown(ms: number): () => number {
  const end = performance.now() + ms
  return () => end - performance.now()
}

const ONCE = { once: true }

export type Awaited = Pick<HostCall, 'timeoutMs' | 'signal'>

/** Throws if the caller does not wait for an answer any more. */
export function checkAwaited({ timeoutMs, signal }: Awaited): void {
  if (timeoutMs <= 0) throw notExecuted('DeadlineExceeded', 'no time was left for the call; it was not executed')
  if (signal?.aborted) throw notExecuted('Cancelled', 'cancelled before it was executed')
}

/** Calls `end` at the deadline or cancellation of a call, unless the returned function is called before. */
export function onDeadline({ timeoutMs, signal }: Awaited, end: (error: CallError) => void): () => void {
  const stop = (): void => {
    if (timer !== undefined) clearTimeout(timer)
    signal?.removeEventListener('abort', over)
  }
  const over = (): void => {
    stop()
    const isCancelled = signal?.aborted && (signal.reason as Error | null)?.name !== 'DeadlineExceeded'
    end(
      isCancelled
        ? new CallError('Cancelled', 'cancelled; it may have been executed')
        : new CallError('DeadlineExceeded', `no answer within ${exactDuration(timeoutMs)}; it may have been executed`)
    )
  }
  const timer = signal?.includesDeadline ? undefined : setTimeout(over, timeoutMs)
  signal?.addEventListener('abort', over, ONCE)
  return stop
}
