/**
 * Reports call statistics to the core. The calls of each object are reported in windows of a few seconds. The
 * load of the whole peer is measured only while a schedule depends on it, and is reported when it crosses a threshold.
 */

import { performance } from 'node:perf_hooks'
import { CallError } from '../../../../src/errors.ts'
import { CallWindow, WINDOW_MS } from '../../../../src/overlay/protocol/call-sample.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import { type RouteCalls, RouteWindow } from '../../../../src/overlay/protocol/route-window.ts'
import { staysQuiet } from '../../../../src/overlay/rollout/scheduling/load-thresholds.ts'
import { LOAD_SECONDS } from '../../../../src/schedule/custom-condition.ts'
import { Abandonment } from '../../calls/call-counter.ts'
import type { Mask } from '../../processes/secret-mask.ts'
import { CallRate } from './call-rate.ts'
import { hideSecrets } from './route-words.ts'
import { isFault, isOfLaterVersion, type RequestKind, type RouteOutcome } from './served-calls.ts'

type MetricEvent = Extract<Event, { type: 'measured' | 'load' }>

export interface CallMetricsInit {
  post(event: MetricEvent): void
  /** Returns the latest error that the process of an attempt has printed since a time of `now`, in a form that may leave the host. */
  quoteError?(object: string, attempt: number, since: number): string | undefined
  /** A monotonic clock in milliseconds. @default performance.now */
  now?(): number
}

interface AttemptCalls {
  readonly attempt: number
  window: CallWindow
  /** The HTTP requests in the window that the core treats specially. */
  requests: { probes?: number; failedProbes?: number; rejected?: number; abandoned?: number }
  routes?: RouteWindow | undefined
  responses?: RouteWindow | undefined
  maskSecrets?: Mask | undefined
  /** The error of the last failed call in the window. */
  error: unknown
  /** The timer that flushes the window. It is set only while the window contains calls. */
  timer: NodeJS.Timeout | undefined
  /** Until this time, `Unavailable` errors do not count as failures, because the replica is still catching up. */
  settledAt: number
}

/** How long a replica may need to process its backlog after it last refused a vote, in milliseconds. */
const SETTLING_MS = 10_000

const MAX_FAULT_TEXT = 200
/** How long after a response an application may take to print the error of that request. */
const PRINTED_MS = 100

/** Formats an error as one short line. Errors from hosted code already start with the class, version and method. */
export const faultText = (error: unknown): string => {
  const text = error instanceof Error ? `${error.name}: ${error.message}` : String(error)
  return text
    .slice(0, 2 * MAX_FAULT_TEXT)
    .replaceAll(/\s+/g, ' ')
    .trim()
    .slice(0, MAX_FAULT_TEXT)
}

function withoutSecrets(window: RouteWindow, mask: Mask | undefined): RouteCalls[] {
  if (mask === undefined) return window.list()
  const cleaned = new RouteWindow(Number.POSITIVE_INFINITY)
  for (const one of window.list()) cleaned.add({ ...one, route: hideSecrets(one.route, mask) })
  return cleaned.list()
}

/** Keeps one open window per object. A window never mixes the calls of two upgrade attempts. */
export class CallMetrics {
  readonly #post: (event: MetricEvent) => void
  readonly #now: () => number
  readonly #quoteError: CallMetricsInit['quoteError']
  readonly #objects = new Map<string, AttemptCalls>()
  /** A rate outlives an upgrade, so that the next scheduling function does not see an idle object. */
  readonly #rates = new Map<string, CallRate>()
  /** The number of calls in each recent second, oldest first. */
  #seconds: number[] = []
  /** For each threshold, whether the last event reported that the load was below the threshold. */
  #watched = new Map<number, boolean | undefined>()
  #timer: NodeJS.Timeout | undefined

  constructor({ post, now, quoteError }: CallMetricsInit) {
    this.#quoteError = quoteError
    this.#post = post
    this.#now = now ?? (() => performance.now())
  }

  /** `error` is undefined if the call succeeded. */
  onCallEnded(object: string, attempt: number, error: unknown, durationMs?: number, kind?: RequestKind): void {
    if (this.#seconds.length > 0) this.#seconds[this.#seconds.length - 1]! += 1
    if (kind !== 'probe') this.#rateOf(object).count(this.#now())
    const name = error instanceof CallError ? error.name : undefined
    // Such a call is neither a success nor a failure of the running version.
    if (name === 'Cancelled' || isOfLaterVersion(error)) return
    const failed = isFault(error)
    const counted = this.#callsOf(object, attempt)
    if (name === 'NotCommitted') counted.settledAt = this.#now() + SETTLING_MS
    if (name === 'Unavailable' && this.#now() < counted.settledAt) return
    // The words of an error are looked up in the background when it is first quoted, so that has to happen before the window ends.
    if (failed && counted.error === undefined)
      setTimeout(() => this.#describeFault(object, attempt, error), PRINTED_MS).unref()
    if (failed) counted.error = error
    counted.window.count(failed, durationMs)
    const { requests } = counted
    if (error instanceof Abandonment) requests.abandoned = (requests.abandoned ?? 0) + 1
    if (kind === 'probe' && failed) requests.failedProbes = (requests.failedProbes ?? 0) + 1
    if (kind === 'probe') requests.probes = (requests.probes ?? 0) + 1
    else if (kind !== undefined) requests.rejected = (requests.rejected ?? 0) + Number(kind === 'rejected')
    counted.timer ??= setTimeout(() => this.#flush(object, counted), WINDOW_MS).unref()
  }

  onRouteEnded(object: string, attempt: number, route: string, outcome: RouteOutcome, maskSecrets?: Mask): void {
    const counted = this.#callsOf(object, attempt)
    counted.routes ??= new RouteWindow()
    counted.maskSecrets = maskSecrets
    if (typeof outcome === 'number') counted.routes.countRefusal(route, outcome)
    else counted.routes.count(route, outcome === 'failed')
  }

  onResponse(object: string, attempt: number, route: string, isRejected: boolean, maskSecrets?: Mask): void {
    const counted = this.#callsOf(object, attempt)
    counted.responses ??= new RouteWindow()
    counted.maskSecrets = maskSecrets
    counted.responses.count(route, isRejected)
  }

  /**
   * Flushes the window when a process stops for an upgrade, because its last calls belong to the baseline against which the
   * next version is compared.
   */
  onStopped(object: string, attempt: number): void {
    this.#flush(object, this.#callsOf(object, attempt))
    this.#objects.delete(object)
  }

  #flush(object: string, counted: AttemptCalls): void {
    const { attempt, window, requests, routes, responses, error, timer } = counted
    clearTimeout(timer)
    counted.routes = counted.responses = undefined
    Object.assign(counted, { window: new CallWindow(), requests: {}, error: undefined, timer: undefined })
    if (window.calls === 0) return
    const { calls, failed, durations } = window
    this.#post({
      type: 'measured',
      object,
      attempt,
      calls,
      failed,
      durations,
      ...requests,
      ...(routes && { routes: withoutSecrets(routes, counted.maskSecrets) }),
      ...(responses && { responses: withoutSecrets(responses, counted.maskSecrets) }),
      ...(failed === 0 ? {} : { fault: this.#describeFault(object, attempt, error) })
    })
  }

  /** The application's own error says more than its status. It may have been printed just before the window began. */
  #describeFault(object: string, attempt: number, error: unknown): string {
    return faultText(this.#quoteError?.(object, attempt, this.#now() - 2 * WINDOW_MS) ?? error)
  }

  /** Returns the recent calls per second of one object. */
  readLoad(object: string): number {
    return this.#rateOf(object).read(this.#now())
  }

  #rateOf(object: string): CallRate {
    return this.#rates.getOrInsertComputed(object, () => new CallRate())
  }

  watchLoad(thresholds: readonly number[]): void {
    this.#watched = new Map(thresholds.map((below) => [below, this.#watched.get(below)]))
    if (thresholds.length === 0) return this.#stopWatching()
    if (this.#timer !== undefined) return
    this.#seconds = [0]
    this.#timer = setInterval(() => this.tick(), 1000).unref()
  }

  /** Called every second. */
  tick(): void {
    if (this.#seconds.length >= LOAD_SECONDS) {
      const load = this.#seconds.reduce((all, one) => all + one, 0) / this.#seconds.length
      for (const [below, was] of this.#watched) {
        const quiet = staysQuiet(was ?? true, load, below)
        this.#watched.set(below, quiet)
        if (quiet !== was) this.#post({ type: 'load', below, quiet })
      }
    }
    this.#seconds = [...this.#seconds.slice(1 - LOAD_SECONDS), 0]
  }

  close(): void {
    this.#stopWatching()
    for (const { timer } of this.#objects.values()) clearTimeout(timer)
    this.#objects.clear()
  }

  #stopWatching(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#seconds = []
  }

  #callsOf(object: string, attempt: number): AttemptCalls {
    let counted = this.#objects.get(object)
    if (counted?.attempt !== attempt) {
      if (counted !== undefined) this.#flush(object, counted)
      counted = { attempt, window: new CallWindow(), requests: {}, error: undefined, timer: undefined, settledAt: 0 }
      this.#objects.set(object, counted)
    }
    return counted
  }
}
