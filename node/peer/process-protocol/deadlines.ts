/** Timeouts for requests to hosted processes and for calls. */
import { performance } from 'node:perf_hooks'
import { CallError, type Executed, notExecuted } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { HostCall } from './host.ts'

/** Rejects with `error()` if `promise` has not settled within `timeoutMs`. The underlying work is not cancelled. */
export function within<T>(promise: Promise<T>, timeoutMs: number, error: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(error()), timeoutMs)
    promise.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}

/** Starts a countdown of `ms` milliseconds, and returns a function that reports the remaining time. */
export function countdown(ms: number): () => number {
  const end = performance.now() + ms
  return () => end - performance.now()
}

const ONCE = { once: true }

export type Awaited = Pick<HostCall, 'timeoutMs' | 'signal'>

/** Throws if the call has already timed out or been cancelled. */
export function checkAwaited({ timeoutMs, signal }: Awaited): void {
  if (timeoutMs <= 0) throw notExecuted('DeadlineExceeded', 'no time was left for the call; it was not executed')
  if (signal?.aborted) throw notExecuted('Cancelled', 'cancelled before it was executed')
}

type Interruption = 'Cancelled' | 'DeadlineExceeded'

export const interruption = (name: Interruption, why: string, executed: Executed): CallError =>
  new CallError(name, `${why}; ${executed === 'no' ? 'not executed' : 'it may have been executed'}`, { executed })

/** Calls `end` when the call times out or is cancelled. Returns a function that stops watching. */
export function onDeadline({ timeoutMs, signal }: Awaited, end: (name: Interruption, why: string) => void): () => void {
  const stop = (): void => {
    if (timer !== undefined) clearTimeout(timer)
    signal?.removeEventListener('abort', over)
  }
  const over = (): void => {
    stop()
    const isCancelled = signal?.aborted && (signal.reason as Error | null)?.name !== 'DeadlineExceeded'
    if (isCancelled) end('Cancelled', 'cancelled')
    else end('DeadlineExceeded', `no response within ${exactDuration(Math.round(timeoutMs))}`)
  }
  const timer = signal?.includesDeadline ? undefined : setTimeout(over, timeoutMs)
  signal?.addEventListener('abort', over, ONCE)
  return stop
}
