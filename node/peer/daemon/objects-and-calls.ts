/** The layer of the daemon that runs a peer's objects and handles outgoing and incoming calls. */

import { join } from 'node:path'
import type { Logger } from 'pino'
import { memoize } from '../../../src/caches.ts'
import { shortPeer } from '../../../src/format.ts'
import { HTTP_METHOD, isFailureStatus } from '../../../src/http-method.ts'
import type { ForcedStop } from '../../../src/overlay/protocol/annex-reports.ts'
import { BEGUN } from '../../../src/overlay/protocol/lifecycle.ts'
import {
  entryOf,
  isServedElsewhere,
  listHosts,
  mayHostForCaller,
  versionsOf,
  viewDirectory
} from '../../../src/overlay/routing/view-directory.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { CHANGED_VALUE } from '../../../src/versions/exact-values.ts'
import { type Calls, createCalls } from '../calls/connections.ts'
import { Router } from '../calls/router.ts'
import type { Serve } from '../calls/server.ts'
import type { ClassCounters } from '../dashboard/class-counters.ts'
import type { ObjectProcess, Outward } from '../process-protocol/host.ts'
import { AttributedCalls } from './calls/attributed-calls.ts'
import { CallMetrics } from './calls/call-metrics.ts'
import { CallerSideCalls } from './calls/caller-side-calls.ts'
import { createDirectCalls } from './calls/direct-calls.ts'
import { ErrorWords } from './calls/error-words.ts'
import { CallerAuthorization, IncomingCalls } from './calls/incoming-calls.ts'
import { Locality } from './calls/locality.ts'
import { OperatorCalls } from './calls/operator-calls.ts'
import { outgoingCallsOf } from './calls/outgoing-calls.ts'
import { RouteWords, type WantedWords } from './calls/route-words.ts'
import { type IsFailure, ServedCalls, type ServedCallsInit } from './calls/served-calls.ts'
import { readHttpStatus } from './calls/tunnelled-requests.ts'
import type { Monitors } from './monitors.ts'
import { KeptStates } from './objects/kept-states.ts'
import { ObjectSupervisor, type ObjectSupervisorInit } from './objects/object-supervisor.ts'
import type { ObjectSite } from './objects/process-plans.ts'
import { DAY_MS } from './objects/state-ledger.ts'
import { StateRetention } from './objects/state-retention.ts'
import type { AttachPlatform, Platform } from './platform.ts'
import { OldCalls } from './reports/old-calls.ts'
import { findUnreversed } from './reports/server-report.ts'
import { reportStates } from './reports/state-reports.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

/** The least time that a shutdown grants to running calls, and the time that it grants to running commands. */
export const STOP_MS = 2_500

type Below = Resources & RunningCore & Monitors

export interface ObjectsAndCalls {
  readonly objects: ObjectSupervisor
  readonly platform: Platform
  /** For each object, the fraction of its state that has been migrated. */
  readonly progress: ReadonlyMap<string, number>
  readonly metrics: CallMetrics
  readonly served: ServedCalls
  readonly counters: LazyClassCounters
  readonly authorization: CallerAuthorization
  readonly calls: Calls
  readonly incomingCalls: IncomingCalls
  readonly callerSideCalls: CallerSideCalls
  readonly router: Router
  readonly locality: Locality
  /** Starts accepting calls from other peers and from clients. */
  serveCalls(): Promise<void>
  /**
   * Stops the processes of objects, and then those of the caller-side simulation objects that their running calls may need. Calling
   * it again returns the same promise.
   */
  stopObjects(boundMs: number): Promise<unknown>
}

export function createObjectsAndCalls(below: Below, attach: AttachPlatform): ObjectsAndCalls {
  const { core, upcalls, changes, logs, post, conflict, annex } = below
  const { metrics, served, isFailure } = createCounting(below, {
    serving: (object) => objects.serving(object),
    onFrontPage: (...response) => platform.applications.onFrontPage(...response)
  })

  const attributed = new AttributedCalls({ post, isObject: (name) => core.log.schema.lineages.has(name) })
  const nameOf = (peer: string): string => core.annexOf(peer).name ?? shortPeer(peer)
  const progress = new Map<string, number>()
  const counters = new LazyClassCounters(logs.objects)
  const locality = new Locality({ core, group: below.options.group, bundles: below.bundles, changes })
  const site = createSite(below, {
    platform: () => platform,
    outward: (object) => ({
      // This is the only dependency cycle: objects make calls through the router, and the router calls objects.
      call: outgoingCallsOf(object, { route: (...call) => router.route(...call), attributed, nameOf, provided: below }),
      members: () => core.members(),
      hosts: (className, version) => listHosts(core, className, version, (peer) => below.network.reachable(peer)),
      watchMembers: (changed) => changes.watch(changed),
      // The fields are nested, so that hosted code cannot forge the daemon's log lines.
      log: (message, fields) => logs.objects[message === CHANGED_VALUE ? 'warn' : 'info']({ object, fields }, message),
      faulty: (version, reason) => {
        attributed.onQuarantined(object, version, reason)
        post({ type: 'quarantined', object, version, reason })
      },
      counted: (...counted) => counters.add(object, ...counted)
    })
  })
  const platform: Platform = attach(
    below,
    site,
    () => objects,
    () => createDirectCalls(below, calls, locality, serve)
  )
  const objects: ObjectSupervisor = createSupervisor(below, site, locality, {
    ...platform.supervision,
    post: (event) => {
      post(event)
      if (event.type === 'died') annex.onDied(event)
    },
    progress: (object, fraction) => progress.set(object, fraction),
    served,
    stops: (object, attempt) => metrics.onStopped(object, attempt)
  })
  upcalls.on('run', (command) => objects.run(command))

  const authorization = new CallerAuthorization(core)
  const shared = { authorization, objects, locality, changes, post, attributed }
  const incomingCalls = new IncomingCalls({ ...shared, peer: core, called: reportCalls(below) })
  const operatorCalls = new OperatorCalls({ core, authorization, log: below.options.log })
  const serve: Serve = (call) => {
    const { refusal } = conflict
    if (refusal === undefined) operatorCalls.note(call)
    return refusal === undefined ? incomingCalls.call(call) : Promise.reject(refusal)
  }
  const calls = createPeerCalls(below, objects, authorization)
  const callerSideCalls = createCallerSideCalls(below, calls, objects, attributed)
  const router: Router = createRouter(below, calls, callerSideCalls, locality, serve, isFailure)

  let stopped: Promise<unknown> | undefined
  return {
    ...{ objects, platform, progress, metrics, served, counters },
    authorization,
    calls,
    incomingCalls,
    callerSideCalls,
    router,
    locality,
    serveCalls: () => calls.serve(serve, (peer, ticket) => authorization.refusal(peer, ticket)),
    stopObjects: (boundMs) => {
      operatorCalls.close()
      attributed.close()
      const stop = () => platform.close(objects.close(boundMs)).finally(() => callerSideCalls.close())
      stopped ??= platform.finishCommands(STOP_MS)?.then(stop) ?? stop()
      return stopped
    }
  }
}

function createCounting(
  { core, upcalls, post, changes, logs }: Below,
  { serving, onFrontPage }: Pick<ObjectSupervisor, 'serving'> & Required<Pick<ServedCallsInit, 'onFrontPage'>>
): { metrics: CallMetrics; served: ServedCalls; isFailure: IsFailure } {
  const onError = (err: unknown): void =>
    logs.objects.warn({ err }, 'the words of failing routes and errors stay hidden, because the code cannot be read')
  const wordsOf = memoize(({ codeDirectory }: ObjectProcess) => new ErrorWords(codeDirectory!, onError))
  const metrics = new CallMetrics({
    post,
    quoteError: (object, attempt, since) => {
      const running = serving(object)
      const error = running?.attempt === attempt ? running.process.quoteError?.(since) : undefined
      return error && wordsOf(running!.process).show(error)
    }
  })
  const routeWords = new RouteWords({ post, findWanted: () => findWantedWords(core, serving), onError })
  changes.watch(() => void routeWords.lookUp())
  upcalls.on('watchLoad', (thresholds) => metrics.watchLoad(thresholds))
  upcalls.on('readLoad', (object, report) => report(metrics.readLoad(object)))
  const isFailure: IsFailure = (object, status) => isFailureStatus(status, serving(object)?.process.failureStatuses)
  const published = (object: string) => core.objects.get(object)?.publishedTraffic?.recent
  return { metrics, isFailure, served: new ServedCalls({ metrics, isFailure, published, onFrontPage, now: Date.now }) }
}

function findWantedWords(core: Below['core'], serving: ObjectSupervisor['serving']): WantedWords | undefined {
  for (const [object, { traffic }] of core.objects) {
    const words = traffic?.uncheckedWords ?? []
    const directory = words.length === 0 ? undefined : serving(object)?.process.codeDirectory
    if (directory !== undefined) return { object, words, directory }
  }
  return undefined
}

function createSite(
  { options, host, release, core, loop, logs, settings, annex, bundles }: Below,
  { outward, platform }: Pick<ObjectSite, 'outward'> & { platform(): Platform }
): ObjectSite {
  const previous = createStateRetention({ options, core, loop, bundles, logs }, platform)
  const kept = new KeptStates(join(options.data, 'kept'), (object, text) => {
    loop.alarm('StateKept', `${object}: ${text}`)
    annex.publishChanges()
    void previous.sweep()
  })
  settings.add(() => kept.problems())
  return {
    host,
    outward,
    kept,
    previous,
    directory: join(options.data, 'objects'),
    peer: core.id,
    group: options.group,
    schema: (object, version) => core.schemaFor(object, version),
    futureSchema: (object, version) => core.log.schemaOf(core.objects.get(object)?.state.simulated?.[version] ?? ''),
    bundlePath: (sha256) => loop.bundles.codeOf(sha256),
    repairCode: (object, version, since) =>
      loop.bundles.repair(core.schemaFor(object, version).versions(object), since),
    replaced: () => release.replaced()
  }
}

function createSupervisor(
  { sandbox, network, core, loop, upcalls, logs, settings }: Below,
  site: ObjectSite,
  locality: Locality,
  handlers: Platform['supervision'] & Pick<ObjectSupervisorInit, 'post' | 'progress' | 'served' | 'stops'>
): ObjectSupervisor {
  settings.add(() => findUnreversed(core))
  return new ObjectSupervisor({
    ...site,
    ...handlers,
    isConfined: sandbox.bwrap !== null,
    mustEnd: (reason) => upcalls.emit('replaced', reason),
    isServedElsewhere: (object, { isUntargeted }) =>
      (isUntargeted !== true || locality.hasStandIns(object)) &&
      isServedElsewhere(core, object, (peer) => network.reachable(peer)),
    forced: reportForcedStops(logs.objects, loop)
  })
}

/** The report is posted before the upgrade continues, so that it spreads no later than the new version. */
function reportForcedStops(log: Logger, loop: Below['loop']): ObjectSupervisorInit['forced'] {
  let forcedStops: Record<string, ForcedStop> = {}
  const publish = (object: string, stop: ForcedStop): void => {
    forcedStops = { ...forcedStops, [object]: stop }
    loop.post({ type: 'annex', fields: { forcedStops } })
  }
  return (object, stop, route) => {
    const { cut: calls, killedAfterMs } = stop
    if (calls !== undefined)
      log.warn({ object, calls }, 'calls that exceeded the drain timeout were aborted (OutcomeUnknown)')
    if (killedAfterMs !== undefined)
      log.warn({ object, killedAfterMs }, 'the application did not exit after its stop signal, and was killed')
    const report = { ...stop, at: Date.now() }
    publish(object, report)
    // The upgrade must not wait while the code is searched for the words of the route.
    route?.then(
      (name) => forcedStops[object] === report && publish(object, { ...report, route: name }),
      (err) =>
        log.warn({ object, err }, 'the route of an aborted request stays hidden, because the code cannot be read')
    )
  }
}

function createStateRetention(
  { options, core, loop, bundles, logs }: Pick<Below, 'options' | 'core' | 'loop' | 'bundles' | 'logs'>,
  platform: () => Platform
): StateRetention {
  const { data, keepStatesMs } = options
  const isOfServer = (object: string, version: number): boolean =>
    decodeVersion(core.log.schema.at(object, version)?.upgrade)?.server !== undefined
  return new StateRetention({
    data,
    now: Date.now,
    monotonicNow: () => performance.now(),
    // Nothing can be recovered into a server, whose data is often far larger than that of other services.
    keepMsOf: ({ object, version }) => (isOfServer(object, version) ? Math.min(DAY_MS, keepStatesMs) : keepStatesMs),
    log: (message, fields) => logs.objects.info(fields, message),
    removeSpareCode: () => bundles.awaitRoom(() => loop.makeRoom(undefined, false)),
    isSwitching: () =>
      core.objects.values().some(({ state }) => state.phase.name === 'warming' || BEGUN.has(state.phase.name)),
    isOrdered: (state) => platform().applications.isOrdered(state),
    listRestorable: (object) => platform().applications.listRestorable(object),
    weighLack: (earlier, successor) => platform().weighLack(earlier, successor),
    publish: (states, deletions) => {
      const restorable = states.filter(({ kind }) => kind !== 'seen')
      loop.post({ type: 'earlier-states', states: restorable.map(({ object, version }) => ({ object, version })) })
      loop.post({ type: 'annex', fields: reportStates(states, deletions) })
    }
  })
}

/** Returns a function that tells the fleet that a version is in use. */
function reportCalls({ core, annex, snapshot, upcalls, post }: Below): (object: string, version: number) => void {
  const oldCalls = new OldCalls({ core, annex, snapshot, post })
  upcalls.on('settled', () => oldCalls.onSettled())
  return (object, version) => {
    post({ type: 'called', object, version })
    oldCalls.onCalled(object, version)
  }
}

function createPeerCalls(
  { network, core, post }: Below,
  objects: ObjectSupervisor,
  authorization: CallerAuthorization
): Calls {
  return createCalls({
    wires: network,
    isForDrain: ({ from, ticket }) => objects.isDraining && authorization.isMember(from, ticket),
    head: () => ({ head: core.log.head, statements: core.statements.digest }),
    headSeen: (from, head, statements) => post({ type: 'head-seen', from, head, statements }),
    unreached: (peer) => post({ type: 'unreached', peer }),
    ticket: () => core.admission.own?.text
  })
}

function createCallerSideCalls(
  { host, release, core, loop, logs }: Below,
  calls: Calls,
  objects: ObjectSupervisor,
  attributed: AttributedCalls
): CallerSideCalls {
  return new CallerSideCalls({
    peer: core.id,
    host: release.guarded(host),
    calls,
    attributed,
    versions: (className, version) => versionsOf(core, className, version),
    isReady: (sha256) => core.pieces.isReady(sha256),
    bundlePath: (sha256) => loop.bundles.codeOf(sha256),
    mayHost: (versions, version) => mayHostForCaller(core, versions, version),
    place: (object, plan, needs) => objects.place(object, plan, needs),
    log: logs.objects
  })
}

function createRouter(
  { network, core }: Below,
  calls: Calls,
  callerSideCalls: CallerSideCalls,
  locality: Locality,
  local: Serve,
  isFailure: IsFailure
): Router {
  return new Router({
    ...viewDirectory(core),
    self: core.id,
    calls,
    local,
    attempt: (candidate, call) => callerSideCalls.call(candidate, call),
    isFailure: ({ class: className, version, method }, result) => {
      const status = method === HTTP_METHOD ? readHttpStatus(result) : undefined
      return status !== undefined && isFailure(core.resolve(className, version)?.object ?? className, status)
    },
    reachable: (peer) => network.reachable(peer),
    ownCandidates: (className, version) => locality.ownCandidates(className, version),
    entry: (className, version) => entryOf(core, className, version),
    declaration: (call) => core.resolve(call.class, call.version)?.upgrade.interface.methods[call.method]
  })
}

/** Holds the custom counters of classes. Few classes use counters, so the code is loaded on first use. */
export class LazyClassCounters {
  readonly #log: Logger
  #loaded: ClassCounters | undefined

  constructor(log: Logger) {
    this.#log = log
  }

  /** Undefined until a class has used a counter. */
  get loaded(): ClassCounters | undefined {
    return this.#loaded
  }

  add(object: string, ...counted: Parameters<NonNullable<Outward['counted']>>): void {
    import('../dashboard/class-counters.ts').then(
      ({ ClassCounters }) => {
        this.#loaded ??= new ClassCounters()
        this.#loaded.add(object, ...counted)
      },
      (error) => this.#log.warn({ object, error: String(error) }, 'could not record the counters of a service')
    )
  }
}
