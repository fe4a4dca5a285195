/**
 * Counts the traffic that this peer's objects serve: method calls, HTTP requests, and connections to a server's `ports`
 * (SPEC Y25). Each is counted once, under the version that the client requested and the version that was running. The guards,
 * `status` and the metrics all use these counts, so they always agree on what is a failure.
 */

import { CallError, type CallErrorName } from '../../../../src/errors.ts'
import { DEFAULT_HEALTH_PATH } from '../../../../src/http-method.ts'
import { NO_CALLS } from '../../../../src/overlay/protocol/call-sample.ts'
import { DIVERTED, OPERATION, routeOf } from '../../../../src/overlay/protocol/route-window.ts'
import { type CallCounts, mostlyFails } from '../../../../src/schedule/traffic-comparison.ts'
import { isLongPoll } from '../../../../src/upgrade/application/long-polls.ts'
import { isReadingMethod } from '../../../base/http/operations.ts'
import { ABANDONED_CONNECTION, type CallCounter, type HttpFacts, isCancellation } from '../../calls/call-counter.ts'
import type { ObjectProcess } from '../../process-protocol/host.ts'
import type { Mask } from '../../processes/secret-mask.ts'
import { DURATION_BOUNDS_MS, type ServedCount } from '../../status/report/served-counts.ts'
import { FailureStreak } from './failure-streak.ts'

/** Identifies the process that serves an object. */
interface Served {
  readonly attempt: number
  readonly version: number
  readonly process?: Pick<
    ObjectProcess,
    'failureStatuses' | 'healthPath' | 'onClientProbe' | 'onWrite' | 'rareChecks' | 'application' | 'maskSecrets'
  >
}

/** An HTTP request is a `probe` of the health path, or was `rejected` with a 4xx status or GraphQL errors, or was `accepted`. */
export type RequestKind = 'probe' | 'rejected' | 'accepted'

/** A number is the status with which a request that writes was refused. */
export type RouteOutcome = 'worked' | 'failed' | number

/** A removed route responds with 405 or 410, and a rate limit with 429. A 404 is counted as diverted. */
const HARMLESS_REFUSALS: ReadonlySet<number> = new Set([405, 410, 429])

/** The errors that count as failures of the object. Declared refusals and caller mistakes do not count. */
const FAULTS: ReadonlySet<string> = new Set<CallErrorName>([
  'ApplicationError',
  'OutcomeUnknown',
  'Unavailable',
  'DeadlineExceeded'
])

/** Returns true if an HTTP status counts as a failure for the version that the object is running. */
export type IsFailure = (object: string, status: number) => boolean

export interface ServedCallsInit {
  metrics: {
    onCallEnded(object: string, attempt: number, error: unknown, durationMs?: number, kind?: RequestKind): void
    /** Follows `onCallEnded` for a request to an application. */
    onRouteEnded?(object: string, attempt: number, route: string, outcome: RouteOutcome, maskSecrets?: Mask): void
    /** Follows it too if that request was `rejected` or `accepted`. */
    onResponse?(object: string, attempt: number, route: string, isRejected: boolean, maskSecrets?: Mask): void
  }
  /** Called when an application has responded to a client's request of `/` without a failure. */
  onFrontPage?(object: string, version: number, status: number): void
  isFailure: IsFailure
  /** Returns the recent calls of an object as this peer has published them. @default none */
  published?(object: string): CallCounts | undefined
  /** Returns the wall-clock time in milliseconds. */
  now(): number
}

type Totals = Omit<ServedCount, 'lastCallAt'> & { lastCallMs: number }

export class ServedCalls {
  readonly #init: ServedCallsInit
  /** Keyed by object, requested version and running version. */
  readonly #totals = new Map<string, Totals>()
  readonly #counters = new WeakMap<Served, Map<number, CallCounter>>()
  /** For each object, the attempt that served most recently. */
  readonly #latest = new Map<string, { attempt: number; streak: FailureStreak }>()

  constructor(init: ServedCallsInit) {
    this.#init = init
  }

  /** Returns the totals since this peer started. */
  counts(): ServedCount[] {
    return [...this.#totals.values()]
      .filter(({ lastCallMs }) => lastCallMs > 0)
      .map(({ lastCallMs, durations, ...totals }) => ({
        ...totals,
        durations: [...durations],
        lastCallAt: new Date(lastCallMs).toISOString()
      }))
  }

  /** Whether most calls to the object have been failing for a while. */
  isFailing(object: string): boolean {
    return this.#latest.get(object)?.streak.isFailing(this.#init.now()) === true
  }

  /** @param version the version that the clients call */
  counterOf(object: string, served: Served, version: number): CallCounter {
    const counters = this.#counters.getOrInsertComputed(served, () => {
      if (this.#latest.get(object)?.attempt !== served.attempt) {
        const streak = new FailureStreak(() => mostlyFails(this.#init.published?.(object) ?? NO_CALLS))
        this.#latest.set(object, { attempt: served.attempt, streak })
      }
      return new Map()
    })
    return counters.getOrInsertComputed(version, () => this.#createCounter(object, served, version))
  }

  #createCounter(object: string, served: Served, version: number): CallCounter {
    const { attempt, process } = served
    const { metrics, isFailure, now } = this.#init
    let totals = this.#totalsOf(object, version, served.version)
    // Cache the errors, because creating an error takes longer than forwarding a response.
    const failures = new Map<number, CallError>()
    let namedVersion = served.version
    return {
      count: (error, durationMs, http) => {
        // A process that is kept for the next version keeps its counters too.
        if (totals.running !== served.version) totals = this.#totalsOf(object, version, served.version)
        totals.lastCallMs = now()
        const kind = http && kindOf(http, error, process)
        if (kind === 'probe') process?.onClientProbe?.()
        if (http !== undefined && mayHaveWritten(http))
          process?.onWrite?.({ beganAt: totals.lastCallMs - (durationMs ?? 0), endedAt: totals.lastCallMs })
        // A request that ends after the next version has started says nothing about that version.
        const latest = this.#latest.get(object)!
        if (latest.attempt === attempt) metrics.onCallEnded(object, attempt, error, durationMs, kind)
        if (error === ABANDONED_CONNECTION) totals.abandoned = (totals.abandoned ?? 0) + 1
        if (isCancellation(error)) return
        process?.rareChecks?.onClientRequest(hasHung(error) ? undefined : http?.status)
        if (latest.attempt === attempt && !isOfLaterVersion(error))
          latest.streak.count(isFault(error), totals.lastCallMs)
        if (latest.attempt === attempt && http !== undefined) this.#countRoute(object, served, http, error, kind)
        totals.calls += 1
        if (kind === 'probe') totals.probes = (totals.probes ?? 0) + 1
        if (kind === 'probe' && isFault(error)) totals.failedProbes = (totals.failedProbes ?? 0) + 1
        if (kind === 'rejected') totals.rejected = (totals.rejected ?? 0) + 1
        if (isFault(error)) totals.failed += 1
        if (durationMs === undefined) return
        let bucket = 0
        while (bucket < DURATION_BOUNDS_MS.length && durationMs > DURATION_BOUNDS_MS[bucket]!) bucket += 1
        totals.durations[bucket]! += 1
        totals.durationSumMs += durationMs
      },
      isLongPoll: (target) => isLongPoll(process?.application?.longPolls, target),
      failureOf: (status) => {
        if (!isFailure(object, status)) return undefined
        if (namedVersion !== served.version) failures.clear()
        namedVersion = served.version
        if (!failures.has(status))
          failures.set(
            status,
            new CallError('ApplicationError', `${object}@${served.version} responded with status ${status}`)
          )
        return failures.get(status)
      }
    }
  }

  #countRoute(object: string, served: Served, http: HttpFacts, error: unknown, kind: RequestKind | undefined): void {
    const { attempt, version, process } = served
    if (process?.application === undefined) return
    const { method = 'GET', target, status, operation } = http
    const route = routeOf(method, target)
    const narrowest = operation === undefined ? route : route + OPERATION + operation.name
    // No label tells a crash from a refusal, but the guard can tell that an operation no longer returns data.
    if (operation !== undefined) {
      const outcome = operation.hasData ? 'worked' : 'failed'
      this.#init.metrics.onRouteEnded?.(object, attempt, narrowest, outcome, process.maskSecrets)
    }
    if (kind === 'rejected' || kind === 'accepted')
      this.#init.metrics.onResponse?.(object, attempt, narrowest, kind === 'rejected', process.maskSecrets)
    const outcome = judgeRequest(method, status, error, process)
    if (outcome === undefined) return
    const hasWorked = outcome === 'worked' && status !== undefined
    const suffix = hasWorked && isDiverted(route, status) ? DIVERTED : ''
    this.#init.metrics.onRouteEnded?.(object, attempt, route + suffix, outcome, process.maskSecrets)
    if (hasWorked && route === 'GET /') this.#init.onFrontPage?.(object, version, status)
  }

  #totalsOf(object: string, version: number, running: number): Totals {
    const key = `${object} ${version} ${running}`
    return this.#totals.getOrInsertComputed(key, () => {
      const durations = new Array<number>(DURATION_BOUNDS_MS.length + 1).fill(0)
      return { object, version, running, calls: 0, failed: 0, durations, durationSumMs: 0, lastCallMs: 0 }
    })
  }
}

/** Returns undefined if the request has failed, or if the author has decided which statuses are failures. */
function kindOf(
  { target, status, operation }: HttpFacts,
  error: unknown,
  process: Served['process']
): RequestKind | undefined {
  const path = process?.healthPath ?? DEFAULT_HEALTH_PATH
  if (target.startsWith(path) && (target.length === path.length || target[path.length] === '?')) return 'probe'
  if (error !== undefined || status === undefined || process?.failureStatuses !== undefined) return undefined
  if (operation?.hasData === false) return 'rejected'
  return status >= 400 && status < 500 ? 'rejected' : 'accepted'
}

const mayHaveWritten = ({ method = 'GET', status = 500 }: HttpFacts): boolean =>
  !isReadingMethod(method) && status < 400

const hasHung = (error: unknown): boolean => error instanceof CallError && error.name === 'DeadlineExceeded'

/** Such a request has usually not reached the code of its route. A 404 may well be what the database has said. */
const isTurnedAway = (status: number): boolean => status >= 400 && status !== 404

/** Returns undefined if the request says nothing about its route. */
function judgeRequest(
  method: string,
  status: number | undefined,
  error: unknown,
  { failureStatuses }: NonNullable<Served['process']>
): RouteOutcome | undefined {
  if (isFault(error)) return 'failed'
  if (error !== undefined || status === undefined) return undefined
  if (!isTurnedAway(status)) return 'worked'
  // If the author lists the failure statuses, no other status counts as a failure.
  if (failureStatuses !== undefined || isReadingMethod(method)) return undefined
  return status >= 500 || HARMLESS_REFUSALS.has(status) ? undefined : status
}

/** A redirect is the usual end of a form's POST, and 304 is that of a page that the client has cached. */
function isDiverted(route: string, status: number): boolean {
  if (status < 300 || status === 304) return false
  return status === 404 || route.startsWith('GET ')
}

/** Whether a call has failed in a future adapter, whose code is not part of the running version (SPEC S68). */
export const isOfLaterVersion = (error: unknown): boolean =>
  error instanceof CallError && error.adapter?.role === 'future'

export const isFault = (error: unknown): boolean =>
  error instanceof CallError ? FAULTS.has(error.name) : error !== undefined
