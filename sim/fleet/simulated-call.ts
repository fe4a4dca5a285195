/**
 * Takes one call over the simulated network. As in `node/peer/calls/router.ts`, the call's `Route` decides where each attempt goes
 * and what follows a failure, and `place` decides whether the calling peer runs the adapter.
 */

import { CallError, type ServedRange } from '../../src/errors.ts'
import { RETRY_AFTER_MS } from '../../src/overlay/routing/call-waits.ts'
import { Route, type RoutedCall } from '../../src/overlay/routing/route.ts'
import { mayHostForCaller } from '../../src/overlay/routing/view-directory.ts'
import type { MethodDeclaration } from '../../src/upgrade/manifest.ts'
import type { CallTarget } from '../../src/versions/author-api.ts'
import { mayBePlaced, place } from '../../src/versions/placement.ts'
import { EventKind } from '../kernel/event-queue.ts'
import { indexOfPeer } from '../names.ts'
import type { CallConnection } from '../network/call-connections.ts'
import {
  type Adapter,
  type Callees,
  DISALLOWED,
  findAdapter,
  MISSING_ADAPTER,
  OVERLOADED,
  RETIRED,
  type Request,
  type Served,
  sharedError
} from './callees.ts'
import type { Caller } from './callers.ts'
import type { Fleet } from './fleet.ts'

const UNREACHED = sharedError('Unavailable', RETRY_AFTER_MS.unreachedPeer)
const BROKEN = sharedError('OutcomeUnknown')
const TIMED_OUT = sharedError('DeadlineExceeded')
const CALLER_STOPPED = sharedError('Cancelled')

export interface CallContext {
  readonly fleet: Fleet
  readonly callees: Callees
  onEnd(call: SimulatedCall): void
}

export interface CallPlan extends RoutedCall {
  declaration: MethodDeclaration
}

/** Has at most one event or one waiting request at a time, and ends exactly once, by its deadline. */
export class SimulatedCall {
  readonly plan: CallPlan
  readonly begunAtMs: number
  /** Undefined if the call has succeeded or is still going on. */
  error: CallError | undefined
  attempts = 0
  firstCallee = -1
  callee = -1
  adapter: Adapter | undefined
  isAdapterOnCaller = false
  hasWaited = false
  isOverloaded = false
  readonly #context: CallContext
  readonly #caller: Caller
  readonly #route: Route
  #connection: CallConnection | undefined
  #runs = 0

  constructor(context: CallContext, caller: Caller, plan: CallPlan, to: CallTarget['to']) {
    this.plan = plan
    this.begunAtMs = caller.now()
    this.#context = context
    this.#caller = caller
    this.#route = new Route(caller, plan, to)
  }

  /** Takes the next step of the route, after the error of an attempt if there was one. */
  proceed(error?: CallError): void {
    if (!this.#caller.isRunning) return this.#end(CALLER_STOPPED)
    let next: ReturnType<Route['next']>
    try {
      if (error !== undefined && this.#route.onFailure(error) === 'unknown')
        this.#route.onDeclaration(this.plan.declaration)
      next = this.#route.next()
    } catch (final) {
      if (!(final instanceof CallError)) throw final
      return this.#end(final)
    }
    if (next.kind === 'pause') {
      this.hasWaited = true
      return this.#after(next.ms, () => this.proceed())
    }
    this.attempts += 1
    this.callee = indexOfPeer(next.candidate.peer)
    if (this.attempts === 1) this.firstCallee = this.callee
    this.#sendDirectly()
  }

  #sendDirectly(): void {
    this.adapter = undefined
    this.isAdapterOnCaller = false
    this.#send(this.#context.fleet.scenario.calls.isUnversioned ? undefined : this.plan.version, undefined)
  }

  #send(version: number | undefined, simulates: number | undefined): void {
    const { fleet, callees } = this.#context
    const { connections, queries, self } = this.#caller
    const request: Request = {
      version,
      simulates,
      isPlaceable: false,
      timeoutMs: this.#route.leftMs,
      dueAtMs: this.begunAtMs + this.plan.timeoutMs,
      onRun: () => this.#onRun(),
      respond: (response) => this.#after(0, () => this.#onResponse(response))
    }
    if (fleet.machines[this.callee]!.id === self) return callees.receive(this.callee, request)
    const connection = this.#caller.connect(this.callee)
    if (connection === undefined)
      return this.#after(connections.failedDialMs(this.callee), () => this.proceed(UNREACHED))
    this.#connection = connection
    connection.inFlight += 1
    request.timeoutMs -= Math.max(0, connection.readyAtMs - fleet.kernel.now)
    this.#travel(connection, connections.drawTripMs(connection, 'request'), () => {
      const backMs = connections.drawTripMs(connection, 'response')
      request.isPlaceable =
        queries !== undefined && mayBePlaced(queries.log.schema.versions(this.plan.class), this.plan)
      // One millisecond covers the rounding of times.
      request.dueAtMs -= backMs + 1
      request.respond = (response) => this.#travel(connection, backMs, () => this.#onResponse(response))
      callees.receive(this.callee, request)
    })
  }

  #travel(connection: CallConnection, ms: number, arrive: () => void): void {
    this.#after(ms, () => {
      if (this.#caller.connections.delivers(connection)) return arrive()
      this.#after(connection.noticedAtMs! - this.#caller.now(), () => this.#onResponse(BROKEN))
    })
  }

  #onResponse(response: Served | CallError): void {
    this.#release()
    if (response instanceof CallError) {
      this.isOverloaded = response === OVERLOADED
      return response.serves === undefined ? this.proceed(response) : this.#place(response.serves)
    }
    this.adapter ??= response.adapter
    this.hasWaited ||= response.hasWaited || this.attempts > 1
    this.#end(undefined)
  }

  /** Follows a response that says which versions the callee serves instead of the called one. */
  #place(serves: ServedRange): void {
    const { plan } = this
    const queries = this.#caller.queries!
    const versions = queries.log.schema.versions(plan.class)
    const placement = place(versions, plan, serves, (version) => mayHostForCaller(queries, versions, version))
    if (placement.where === 'callee') return this.#sendDirectly()
    if (placement.where === 'nowhere') return this.proceed(plan.version < serves[0] ? RETIRED : MISSING_ADAPTER)
    const hasCode = placement.links.every(
      ({ simulation, entry }) => simulation === 'subtype' || queries.pieces.isReady(entry.manifest.bundle.sha256)
    )
    if (!hasCode) return this.proceed(MISSING_ADAPTER)
    const adapter = findAdapter(this.#context.fleet.world, plan.version, placement.delegate.version)
    if (this.#caller.random() < (adapter?.disallows ?? 0)) return this.proceed(DISALLOWED)
    this.adapter = adapter
    this.isAdapterOnCaller = adapter !== undefined
    this.#after(adapter?.costMs ?? 0, () => this.#send(placement.delegate.version, plan.version))
  }

  #onRun(): void {
    const { kind, idempotent } = this.plan.declaration
    this.#runs += 1
    if (this.#runs > 1 && kind !== 'observer' && idempotent !== true) this.#violate('is not idempotent, but runs again')
  }

  #end(error: CallError | undefined): void {
    this.#release()
    if (this.#runs > 0 && error?.executed === 'no') this.#violate(`has run, but fails with ${error.name}`)
    this.error = error
    this.#context.onEnd(this)
  }

  #violate(text: string): void {
    const { checkers, machines } = this.#context.fleet
    checkers.violation('M45', machines[this.callee]!, `a call that began at ${Math.round(this.begunAtMs)} ms ${text}`)
  }

  #release(): void {
    if (this.#connection !== undefined) this.#connection.inFlight -= 1
    this.#connection = undefined
  }

  /** A call needs no timer for its deadline, because it knows how long each of its steps takes. */
  #after(ms: number, act: () => void): void {
    const leftMs = Math.max(0, this.#route.leftMs)
    const next = ms > leftMs ? () => this.#end(TIMED_OUT) : act
    this.#context.fleet.kernel.after(Math.max(0, Math.min(ms, leftMs)), EventKind.call, 0, 1, next)
  }
}
