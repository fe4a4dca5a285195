/**
 * Decides how a request to a `--proxy` listener reaches its object (SPEC Y8). A request is passed over a direct connection,
 * sent as calls, held until an upgrade finishes, or refused. For schedules, retirements and metrics, requests on direct
 * connections count as calls.
 */

import type { Socket } from 'node:net'
import { memoize } from '../../../../src/caches.ts'
import { CallError } from '../../../../src/errors.ts'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import { BEGUN } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { Resolved } from '../../../../src/overlay/rollout/hosted-objects.ts'
import type { HostedObject } from '../../../../src/overlay/rollout/objects/hosted-object.ts'
import { removedError } from '../../../../src/overlay/routing/directory.ts'
import { candidates, isRemoved } from '../../../../src/overlay/routing/view-directory.ts'
import { decodeVersion, isFromServiceFile } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../../src/upgrade/version-schema.ts'
import { pairsIn } from '../../../base/http/framing.ts'
import type { CallCounter } from '../../calls/call-counter.ts'
import { RequestWatch } from '../../calls/request-watch.ts'
import type { Router } from '../../calls/router.ts'
import type { PassedRequest, Route, Service, SettledRoute } from '../../gateway/passthrough.ts'
import type { Monitors } from '../monitors.ts'
import type { ObjectSupervisor } from '../objects/object-supervisor.ts'
import type { ApplicationRequests, ReturningService } from '../platform-requests.ts'
import type { RunningCore } from '../running-core.ts'
import { tapRequest } from '../sampling/proxy-sampling.ts'
import { serveInProcess } from './in-process-upstream.ts'
import type { IncomingCalls } from './incoming-calls.ts'
import type { Running } from './object-service.ts'
import type { ServedCalls } from './served-calls.ts'

/** How long to wait at most for a process that keeps failing and for a simulation object to start, in milliseconds. */
const RESTART_MS = 5_000
const SIMULATE_MS = 30_000

export interface HttpRoutesInit extends Pick<RunningCore, 'core' | 'changes' | 'post'>, Pick<Monitors, 'conflict'> {
  objects: ObjectSupervisor
  incomingCalls: IncomingCalls
  router: Router
  served: ServedCalls
  applications: Pick<ApplicationRequests, 'findAsset' | 'isOverlapping'>
  /** For each object whose adoption is being undone, the service that is taking the data back. */
  returning: ReadonlyMap<string, ReturningService>
}

/**
 * The part of a routing decision that stays valid until the core's next step.
 * - `direct`: connect to the object's process if it accepts connections. `isTranslated` is true if the connections lead to
 *   simulation objects rather than to the program.
 * - `returning`: a service is taking the object's data back.
 */
type Plan =
  | Route
  | { by: 'direct'; object: string; isTranslated: boolean; addsForwardedFor: boolean }
  | { by: 'returning'; object: string }

/** Computes a route for each class and version, and caches the decision until the core's next step. */
export class HttpRoutes {
  readonly #init: HttpRoutesInit
  readonly #plans = new Map<string, Plan>()
  #plannedAtStep = -1
  /** The connection target for each listener, keyed by class and version. */
  readonly #services = new Map<string, ConnectedObject>()

  constructor(init: HttpRoutesInit) {
    this.#init = init
  }

  route(className: string, version: number): Route {
    const { changes, objects } = this.#init
    if (this.#plannedAtStep !== changes.steps) {
      this.#plannedAtStep = changes.steps
      this.#plans.clear()
    }
    const key = `${className} ${version}`
    let plan = this.#plans.get(key)
    const isPast = plan?.by === 'returning' && !this.#init.returning.has(plan.object)
    if (plan === undefined || isPast) {
      plan = this.#plan(className, version)
      this.#plans.set(key, plan)
    }
    if (plan.by === 'returning')
      return this.#routeToReturningService(plan.object, this.#init.returning.get(plan.object)!)
    if (plan.by !== 'direct') return plan
    const running = objects.serving(plan.object)
    if (running === undefined) return waiting(`${plan.object} is being restarted`, RESTART_MS)
    if (!running.process.acceptsConnections) return { by: 'calls', peer: this.#init.core.id }
    let service = this.#services.get(key)
    if (service?.running !== running) {
      const called = { class: className, version, object: plan.object }
      service = new ConnectedObject(this.#init, running, called, plan.isTranslated)
      this.#services.set(key, service)
    }
    const addsForwardedFor = plan.addsForwardedFor || running.process.application !== undefined
    return { by: 'connection', service, addsForwardedFor }
  }

  /** Returns the route, waiting up to `waitMs` if the object is changing versions or restarting. */
  async settledRoute(className: string, version: number, waitMs: number, signal: AbortSignal): Promise<SettledRoute> {
    const { core, changes, post } = this.#init
    const object = core.resolve(className, version)?.object
    if (object !== undefined && version > (core.objects.get(object)?.record().highest ?? version))
      post({ type: 'wanted', object, version })
    const deadline = performance.now() + waitMs
    for (;;) {
      const route = this.route(className, version)
      if (route.by !== 'waiting') return route
      // A route's own limit counts from when it begins to apply, for example from the failure of a long start.
      const leftMs = Math.min(route.maxMs, deadline - performance.now())
      const hasChanged = (): true | undefined => {
        const next = this.route(className, version)
        return next.by !== 'waiting' || next.maxMs !== route.maxMs || undefined
      }
      if (leftMs > 0) await changes.until(hasChanged, leftMs, signal)
      if (leftMs <= 0 || !hasChanged()) return { by: 'refusal', refusal: route.refusal }
    }
  }

  /** Counts a request that was refused before it reached an object. */
  countRefusal(className: string, version: number, refusal: CallError): void {
    const { core, objects, router } = this.#init
    router.count({ class: className, version, method: HTTP_METHOD }, refusal.name)
    const object = core.resolve(className, version)?.object
    if (object !== undefined && core.objects.has(object)) objects.countRefusal(object, version, refusal)
  }

  #plan(className: string, version: number): Plan {
    const { core, incomingCalls, conflict } = this.#init
    const { refusal } = conflict
    if (refusal !== undefined) return { by: 'refusal', refusal }
    if (isRemoved(core, className, version)) return { by: 'refusal', refusal: removedError(className) }
    const resolved = core.resolve(className, version)
    if (resolved === undefined) return unavailable(`this peer does not know version ${version} of ${className}`)
    if (resolved.upgrade.interface.methods[HTTP_METHOD] === undefined) {
      const text = `${className} ${version} does not accept HTTP requests; its upgrade must have "http: true"`
      return { by: 'refusal', refusal: new CallError('NoSuchMethod', text) }
    }
    try {
      incomingCalls.checkAccess(resolved, { from: core.id, ticket: undefined, by: undefined, method: HTTP_METHOD })
    } catch (error) {
      return { by: 'refusal', refusal: error as CallError }
    }
    const hosted = core.objects.get(resolved.object)
    if (hosted !== undefined && !hosted.isElsewhere) return this.#planOwn(resolved, hosted)
    const hosts = candidates(core, className, version, 'any')
    if (hosts.length === 0) return unavailable(`no known peer hosts ${className}`)
    const { object } = resolved
    const versions = hosts.map(({ peer }) => core.view.get(peer)?.objects[object]?.version ?? 0)
    const addsForwardedFor = versions.every((one) => expectsForwardedFor(core.log.schema, object, one))
    return { by: 'calls', peer: null, addsForwardedFor }
  }

  /** Routes to this peer's own object. There is no fallback to other peers, because each peer may hold different state. */
  #planOwn(resolved: Resolved, hosted: HostedObject): Plan {
    const { object, version } = resolved
    const { core } = this.#init
    const { current } = hosted.state
    if (this.#init.returning.has(object)) return { by: 'returning', object }
    const isChanging = current === null ? hosted.busy : BEGUN.has(hosted.state.phase.name)
    if (isChanging && !this.#servesThroughout(hosted))
      return waiting(`${object} is being upgraded`, Number.POSITIVE_INFINITY)
    if (current === null)
      return unavailable(`${object} is not installed here yet: ${hosted.reason || 'the installation has not started'}`)
    if (core.adoptions.get(object)?.step === 'returned')
      return unavailable(`${object} has stopped here: ${hosted.reason}`)
    if (hosted.service !== 'serving') return this.#planRestart(object, hosted)
    if (version > hosted.record().highest) return this.#planFuture(resolved, hosted, current.version)
    // A direct connection would still serve a retired version, whereas a call is refused with `Retired` (SPEC R6).
    if (version < hosted.record().lowest) return { by: 'calls', peer: core.id }
    // After a fork, the same version number may mean one upgrade to the object and a different upgrade to its clients.
    const isReplaced = version === current.version && resolved.entry.hash !== current.entry
    if (isReplaced) return { by: 'calls', peer: core.id }
    const addsForwardedFor = expectsForwardedFor(core.log.schemaOf(current.entry), object, current.version)
    return { by: 'direct', object, isTranslated: this.#isTranslated(resolved, current), addsForwardedFor }
  }

  /** With `overlap`, requests wait neither for the switch nor for the removal of a failed attempt (SPEC Y38). */
  #servesThroughout({ state: { object, phase }, isServing }: HostedObject): boolean {
    return isServing && 'attempt' in phase && this.#init.applications.isOverlapping(object, phase.attempt)
  }

  /**
   * A stop and a start have time limits of their own, so requests wait for them as they do for an upgrade. They wait only briefly
   * for an object that keeps failing, so that clients and load balancers can turn elsewhere.
   */
  #planRestart(object: string, { service, isUnstable, reason }: HostedObject): Route {
    const isStopping = service === 'stopped' && this.#init.core.outage?.work === 'restart'
    const isStarting = service === 'starting' && !isUnstable
    const text = reason === '' ? `${object} is being restarted` : `${object} is being restarted: ${reason}`
    return waiting(text, isStopping || isStarting ? Number.POSITIVE_INFINITY : RESTART_MS)
  }

  #routeToReturningService(object: string, service: ReturningService): Route {
    switch (service.step) {
      case 'stopping':
      case 'starting':
        return waiting(`the data of ${object} is being returned to the original service`, Number.POSITIVE_INFINITY)
      case 'back':
        return { by: 'connection', service }
      case 'over':
        return unavailable(`${object} has stopped here, and the original service does not respond`)
    }
  }

  /**
   * Handles a version that is newer than any version that this peer serves. The request waits if every missing version has a
   * simulation object that can be started.
   */
  #planFuture({ object, version }: Resolved, hosted: HostedObject, running: number): Plan {
    const versions = this.#init.core.log.schema.versions(object)
    const missing = versions.filter((one) => one.version > hosted.record().highest && one.version <= version)
    const text = `${object} runs version ${running} here and does not serve ${version} yet`
    const canStart = missing.every(({ upgrade }) => upgrade.future !== null) && hosted.futureSos.reason === undefined
    const reason = hosted.futureSos.reason ?? hosted.reason
    return canStart ? waiting(text, SIMULATE_MS) : unavailable(reason === '' ? text : `${text}: ${reason}`)
  }

  /** Returns true if a simulation object translates requests between the requested version and the running version. */
  #isTranslated({ object, version }: Resolved, current: { version: number; entry: string }): boolean {
    if (version >= current.version) return version > current.version
    const versions = this.#init.core.log.schemaOf(current.entry).versions(object)
    return listAdapting(versions).some((one) => one.version > version && one.version <= current.version)
  }
}

/** Connects the clients of one version to an object's process, and counts their requests. */
class ConnectedObject implements Service {
  readonly running: Running
  /** Whether idle connections are known to stay open. The object's process never closes them, but a user's program may. */
  readonly leavesOpen: boolean
  readonly tap: NonNullable<Service['tap']>
  readonly findFallback: NonNullable<Service['findFallback']>
  readonly #version: number
  readonly #counter: CallCounter

  constructor(
    init: HttpRoutesInit,
    running: Running,
    called: { class: string; version: number; object: string },
    isTranslated: boolean
  ) {
    const { object, version } = called
    this.running = running
    this.#version = version
    this.leavesOpen = isTranslated
    const sample = init.objects.sampleOf(object)
    this.findFallback = ({ method, target }, { status, text }) => {
      const answer = init.applications.findAsset(object, method, target)?.(status, pairsIn(text))
      return answer && serveInProcess(answer)
    }
    const served = init.served.counterOf(object, running, version)
    // Long polls are not sampled. In a rehearsal they would wait for events that never come, and use up its time limit.
    this.tap = (head) => (served.isLongPoll?.(head.target) === true ? undefined : tapRequest(sample, called, head))
    const call = { class: called.class, version, method: HTTP_METHOD }
    let reportedAt: number | undefined
    // This peer is both the caller and the callee, so the request is counted on both sides.
    this.#counter = {
      ...served,
      count: (error, durationMs, http) => {
        const outcome = (error as CallError | undefined)?.name ?? 'ok'
        served.count(error, durationMs, http)
        init.router.count(call, outcome)
        // Report at most once per step of the core. A report depends only on the core's time, which is constant between steps.
        if (outcome === 'Retired' || reportedAt === init.core.now) return
        reportedAt = init.core.now
        init.incomingCalls.reportCalled(object, call)
      }
    }
  }

  connect(): Promise<Socket> {
    return this.running.process.connect(this.#version)
  }

  begin(request: PassedRequest, now: number, target: string, method: string): RequestWatch {
    this.running.requests.add(request)
    return new RequestWatch(this.#counter, now, target, method)
  }

  end(request: PassedRequest): void {
    this.running.requests.delete(request)
  }
}

/** The requests to a hand-written program pass through unchanged. */
function expectsForwardedFor(schema: Schema, object: string, version: number): boolean {
  return isFromServiceFile(decodeVersion(schema.at(object, version)?.upgrade)?.kind)
}

/** Few of the thousands of releases of a service have an adapter. */
const listAdapting = memoize((versions: readonly LineageVersion[]) =>
  versions.filter(({ upgrade }) => upgrade.past !== 'subtype')
)

const RETRY_MS = 1_000

const unavailableError = (text: string): CallError =>
  new CallError('Unavailable', `${text}; not executed`, { retryAfterMs: RETRY_MS })

const unavailable = (text: string): Route => ({ by: 'refusal', refusal: unavailableError(text) })

const waiting = (text: string, maxMs: number): Route => ({ by: 'waiting', maxMs, refusal: unavailableError(text) })
