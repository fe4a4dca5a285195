/**
 * Plays the daemon's part at the callee of a call, and stands in for the code of the object and of its adapters. Like the daemon, it
 * lets a call wait for a stopped object or for a future adapter, and refuses the call if that takes too long.
 */

import { CallError, type CallErrorName, notExecuted, type ServedRange } from '../../src/errors.ts'
import {
  ADAPTER_START_MS,
  maxWaitMs,
  RETRY_AFTER_MS,
  WAIT_WITH_REPLICAS_MS
} from '../../src/overlay/routing/call-waits.ts'
import { canStartNext, isServedElsewhere } from '../../src/overlay/routing/view-directory.ts'
import type { Generator } from '../../src/prng.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { hosts, listVersions, type ServedVersions } from '../machine/reference-object.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import { queriesOf } from './callers.ts'
import type { Fleet } from './fleet.ts'
import type { Load } from './load.ts'
import { describeService } from './requests.ts'

export interface Adapter {
  kind: 'past' | 'future'
  costMs: number
  disallows: number
}

export interface Served {
  adapter: Adapter | undefined
  hasWaited: boolean
}

export interface Request {
  /** Undefined if the request names no version, so that any version serves it. */
  version: number | undefined
  /** Whether the caller could run the adapter itself. */
  isPlaceable: boolean
  /** The version of the adapter on the caller's peer that makes this call. */
  simulates: number | undefined
  /** The time that the caller had left when it sent the request. A real callee does not know how much of it the trips take. */
  timeoutMs: number
  /** The last time at which a response still reaches the caller before its deadline. */
  dueAtMs: number
  /** Called when the object's code runs. */
  onRun(): void
  respond(response: Served | CallError): void
}

interface Waiting {
  readonly request: Request
  readonly process: number
  hasAskedForAdapter: boolean
}

/** The calls share their errors, because nobody reads the messages, and a stack trace costs more than a simulated call. */
export const sharedError = (name: CallErrorName, retryAfterMs?: number): CallError =>
  new CallError(name, `a simulated call has failed with ${name}`, { retryAfterMs })

export const MISSING_ADAPTER = sharedError('Unavailable', RETRY_AFTER_MS.missingAdapter)
export const RETIRED = sharedError('Retired')
export const DISALLOWED = sharedError('Disallowed')
export const OVERLOADED = notExecuted('DeadlineExceeded', 'the queue of the service is full')
const STOPPED = sharedError('Unavailable', RETRY_AFTER_MS.stoppedObject)
const UNKNOWN_VERSION = sharedError('Unavailable', RETRY_AFTER_MS.unknownVersion)
const THROWN = sharedError('ApplicationError')

/** Returns the adapter through which an object at the version `running` serves `version`, if it needs one. */
export function findAdapter(world: SigningWorld, version: number, running: number): Adapter | undefined {
  const shippedBy = (upgrade: number, kind: Adapter['kind']): Adapter => {
    const { costMs = 0, disallows = 0 } = world.efforts.get(upgrade)?.simulation ?? {}
    return { kind, costMs, disallows }
  }
  if (version > running) return shippedBy(running + 1, 'future')
  // A subtype serves the version before it without an adapter.
  for (let older = version; older < running; older++)
    if (world.entries[older]?.manifest.classes[0]?.past !== 'subtype') return shippedBy(older + 1, 'past')
  return undefined
}

const misplaced = (serves: ServedRange): CallError =>
  new CallError('Misplaced', 'other versions are served', { serves })

/** Responds exactly once to each request, no later than its `dueAtMs`. */
export class Callees {
  readonly #fleet: Fleet
  readonly #object: string
  readonly #load: Load
  readonly #random: Generator
  readonly #waiting = new Map<number, Set<Waiting>>()

  constructor(fleet: Fleet, object: string, load: Load, random: Generator) {
    this.#fleet = fleet
    this.#object = object
    this.#load = load
    this.#random = random
  }

  receive(node: number, request: Request): void {
    const machine = this.#fleet.machines[node]!
    if (this.#respondNow(machine, request, false)) return
    const waiting: Waiting = { request, process: machine.process, hasAskedForAdapter: false }
    this.#waiting.set(node, (this.#waiting.get(node) ?? new Set()).add(waiting))
    this.#askForAdapter(machine, waiting)
    this.#after(this.#longestWaitMs(machine, request), request, () => {
      if (this.#endWait(node, waiting)) request.respond(this.#refusal(machine, request))
    })
  }

  /** Called when a machine's object or process has changed. The machine is in the middle of a step, so the calls go on afterwards. */
  onChange(node: number): void {
    if (!this.#waiting.has(node)) return
    this.#fleet.kernel.after(0, EventKind.call, 0, 1, () => {
      const machine = this.#fleet.machines[node]!
      for (const waiting of [...(this.#waiting.get(node) ?? [])]) {
        const isLost = !machine.up || machine.process !== waiting.process
        // The response of a process that has exited never arrives, so its caller learns only that the connection has broken.
        if (isLost) waiting.request.respond(STOPPED)
        if (isLost || this.#respondNow(machine, waiting.request, true)) this.#endWait(node, waiting)
        else this.#askForAdapter(machine, waiting)
      }
    })
  }

  /** Returns false if the wait had ended before. */
  #endWait(node: number, waiting: Waiting): boolean {
    const all = this.#waiting.get(node)
    if (all?.delete(waiting) !== true) return false
    if (all.size === 0) this.#waiting.delete(node)
    return true
  }

  /** Returns false if the request has to wait. */
  #respondNow(machine: Machine, request: Request, hasWaited: boolean): boolean {
    const links = machine.host.links(this.#object)
    if (links === undefined) return false
    const { version = links.version, simulates, isPlaceable } = request
    const isServed = hosts(links, version)
    if (!isServed && version > links.version) return false
    if (simulates !== undefined && hosts(links, simulates)) request.respond(misplaced(rangeOf(links)))
    else if (isServed) this.#run(machine, links.version, request, hasWaited)
    else request.respond(isPlaceable && version < rangeOf(links)[0] ? misplaced(rangeOf(links)) : RETIRED)
    return true
  }

  #run(machine: Machine, running: number, request: Request, hasWaited: boolean): void {
    const { world, downtime, scenario, kernel } = this.#fleet
    const adapter = findAdapter(world, request.version ?? running, running)
    if (adapter !== undefined && this.#random.chance(adapter.disallows)) return request.respond(DISALLOWED)
    const queuedMs = this.#load.waitOf(downtime.called.serviceOf(machine.index), this.#random.fraction())
    if (queuedMs === Number.POSITIVE_INFINITY) return request.respond(OVERLOADED)
    request.onRun()
    const { failureRate, medianMs } = describeService(scenario.requests, world, running, kernel.now)
    const response = this.#random.chance(failureRate) ? THROWN : { adapter, hasWaited: hasWaited || queuedMs > 0 }
    // The queue admits only the calls that it can serve in time. The work itself may exceed the deadline.
    const busyMs = Math.min(queuedMs, request.dueAtMs - kernel.now) + medianMs + (adapter?.costMs ?? 0)
    if (busyMs <= 0) request.respond(response)
    else this.#after(busyMs, request, () => request.respond(response))
  }

  #lacksAdapter(machine: Machine, { version }: Request): boolean {
    const links = machine.host.links(this.#object)
    const highest = links === undefined ? (machine.objects[this.#object]?.highest ?? 0) : rangeOf(links)[1]
    return version !== undefined && version > highest
  }

  #askForAdapter(machine: Machine, waiting: Waiting): void {
    const { version = 0 } = waiting.request
    if (waiting.hasAskedForAdapter || version > machine.knownVersion) return
    if (!this.#lacksAdapter(machine, waiting.request)) return
    waiting.hasAskedForAdapter = true
    machine.step({ type: 'wanted', object: this.#object, version })
  }

  #longestWaitMs(machine: Machine, request: Request): number {
    const longestMs = maxWaitMs(request.timeoutMs)
    const queries = queriesOf(machine)
    if (queries === undefined) return longestMs
    if (queries.objects.get(this.#object)?.isElsewhere === true) return 0
    if (!this.#lacksAdapter(machine, request)) {
      const hasReplica = isServedElsewhere(queries, this.#object, (peer) => queries.neighbours.isConnected(peer))
      return hasReplica ? Math.min(longestMs, WAIT_WITH_REPLICAS_MS) : longestMs
    }
    if (!request.isPlaceable) return longestMs
    return canStartNext(queries, this.#object) ? Math.min(longestMs, ADAPTER_START_MS) : 0
  }

  #refusal(machine: Machine, request: Request): CallError {
    if (!this.#lacksAdapter(machine, request)) return STOPPED
    const links = machine.host.links(this.#object)
    if (request.isPlaceable && links !== undefined) return misplaced(rangeOf(links))
    return request.version! > machine.knownVersion ? UNKNOWN_VERSION : MISSING_ADAPTER
  }

  #after(ms: number, { dueAtMs }: Request, act: () => void): void {
    const { kernel } = this.#fleet
    kernel.after(Math.max(0, Math.min(ms, dueAtMs - kernel.now)), EventKind.call, 0, 1, act)
  }
}

function rangeOf(links: ServedVersions): ServedRange {
  const versions = listVersions(links)
  return [Math.min(...versions), Math.max(...versions)]
}
