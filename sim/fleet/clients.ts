/**
 * Simulates client calls in order to measure how a roll-out and faults affect callers. It counts how many calls are
 * served by simulation objects, how many are delayed, and how many fail.
 *
 * Calls come either from external clients or from the fleet's own peers. External clients call continuously and fail over to
 * other peers, as `node/client.ts` does, unless each stays with its host. A peer calls at the version that its code was written
 * for. If the callee does not serve that version yet, the call makes the callee start a simulation object.
 */

import type { Generator } from '../../src/prng.ts'
import type { Point } from '../checks/time-series.ts'
import { otherMembers } from '../inventory.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { hosts } from '../machine/reference-object.ts'
import { objectName } from '../names.ts'
import { listServiceHosts } from '../network/service-hosts.ts'
import { roundTo } from '../numbers.ts'
import type { CallOptions } from '../scenario.ts'
import type { Fleet } from './fleet.ts'
import { Load } from './load.ts'

/** The delay before retrying a call that no peer could serve. */
const RETRY_MS = 200
/** The number of peers that a client tries before it backs off, in a fleet without groups. A real client tries all known peers. */
const TRIED = 8
/**
 * The maximum number of calls per second that are simulated individually. At higher rates, each simulated call represents
 * several calls.
 */
export const MOST_SIMULATED = 250
/** The interval between load measurements for schedules that depend on load. It equals the daemon's measurement period. */
const MEASURED_MS = 10_000
/** The caller index of an external client. */
const OUTSIDE = -1
/** The version of a call that names none, which any version serves. */
const ANY_VERSION = -1

export interface Availability {
  calls: number
  failed: number
  /** The number of failed calls that were rejected because the peers were overloaded. */
  refused: number
  /** The number of calls that a simulation object rejected. */
  disallowed: number
  /** The number of calls that a simulation object served because the callee runs a different version. */
  simulated: number
  /** Of those, the calls at an older and at a newer version than the callee's. */
  past: number
  future: number
  /** The number of calls that were served by a peer other than the first choice. */
  elsewhere: number
  /** The number of calls that succeeded only after a retry or after queueing. */
  waited: number
  /** The longest time that any call took to succeed or fail. */
  longestMs: number
  /** The mean latency that simulation objects added, over all successful calls. */
  simulationMs: number
}

interface Call {
  version: number
  caller: number
  callee: number
  begunAt: number
  /** Whether the call is in a server's queue, in which case it succeeds when the wait is over. */
  isAccepted: boolean
  /** The adapter that has taken the call. It counts once the call has succeeded. */
  adapter?: { kind: 'past' | 'future'; costMs: number }
}

type Outcome = 'answered' | 'disallowed' | 'unavailable'

/** Generates calls, retries them until their deadline, and counts the outcomes. Every call is either finished or in `#waiting`. */
export class Clients {
  readonly counts: Availability = {
    calls: 0,
    failed: 0,
    refused: 0,
    disallowed: 0,
    simulated: 0,
    past: 0,
    future: 0,
    elsewhere: 0,
    waited: 0,
    longestMs: 0,
    simulationMs: 0
  }
  readonly load: Load
  readonly #fleet: Fleet
  readonly #options: CallOptions
  readonly #random: Generator
  /** The object that clients call. An object keeps the name of the class that was installed first. */
  readonly #object: string
  /** The version that each peer currently serves, or 0 if it is not serving. This array avoids cache misses on the machine objects. */
  readonly #served: Int32Array
  /** For each peer, the highest version for which it has been asked to start a simulation object. */
  readonly #wanted: Int32Array
  /** The calls that are queued or waiting for a retry. Most calls complete immediately and are never added to this set. */
  readonly #waiting = new Set<Call>()
  /** The machines whose schedules depend on their load. */
  readonly #watching = new Set<Machine>()
  /** The number of real calls that each simulated call represents. */
  readonly #weight: number
  /** The tick rate, which matches the day's peak load. When the load is lower, each tick adds only a fraction of a call to `#due`. */
  readonly #ticksPerSecond: number
  /** The peers that run the service, or undefined if all do. */
  readonly #hosts: readonly number[] | undefined
  #due = 0
  #answered = 0
  #simulationMs = 0
  #measuredMs = 0

  constructor(fleet: Fleet, random: Generator) {
    const { calls, lineages, peers } = fleet.scenario
    const highest = calls.perSecond * Math.max(...(calls.overDay ?? [[0, 1]]).map(([, factor]) => factor))
    this.#fleet = fleet
    this.#options = calls
    this.#random = random
    this.#object = objectName(lineages[0]!)
    this.#served = new Int32Array(peers)
    this.#wanted = new Int32Array(highest > 0 ? peers : 0)
    this.#weight = Math.max(1, Math.ceil(highest / MOST_SIMULATED))
    this.#ticksPerSecond = highest / this.#weight
    this.#hosts = listServiceHosts(fleet.scenario)
    this.load = new Load(
      { ...fleet.scenario, peers: this.#hosts?.length ?? peers },
      fleet.downtime.called,
      () => fleet.kernel.now
    )
    if (highest > 0) this.#scheduleNext()
  }

  /** Handles a call event. The payload is the call to resume, or undefined for a tick that may start a new call. */
  act(payload: unknown): void {
    if (payload !== undefined) return this.#try(payload as Call)
    this.#scheduleNext()
    this.#due += this.load.fleetAt(this.#fleet.kernel.now) / this.#weight / this.#ticksPerSecond
    if (this.#due < 1 - 1e-9) return
    this.#due -= 1
    const call = this.#options.from === 'clients' ? this.#callFromOutside() : this.#callOfPeer()
    if (call === undefined) return
    if (this.#options.isUnversioned === true) call.version = ANY_VERSION
    this.counts.calls += this.#weight
    this.#try(call)
  }

  onServing(node: number, object: string, version: number): void {
    if (object === this.#object) this.#served[node] = version
  }
  /** @param object the object that stopped, or undefined if all of the peer's objects stopped */
  onStopped(node: number, object: string | undefined): void {
    if (object === undefined || object === this.#object) this.#served[node] = 0
  }

  /** Called when a schedule on the machine starts or stops depending on its load. */
  onWatched(machine: Machine, isWatched: boolean): void {
    if (isWatched) this.#watching.add(machine)
    else this.#watching.delete(machine)
  }

  readLoad(node: number, object: string): number {
    return object === this.#object ? this.load.of(node) : 0
  }

  /** Called once per second. Periodically reports the current load to the machines whose schedules depend on it. */
  measure(): void {
    const { now } = this.#fleet.kernel
    if (this.#watching.size === 0 || now < this.#measuredMs + MEASURED_MS) return
    this.#measuredMs = now
    for (const machine of this.#watching) machine.load.share(this.load.of(machine.index))
  }

  /** Returns the running totals for the time series. */
  totals(): Pick<Point, 'calls' | 'failed' | 'finished' | 'disallowed' | 'past' | 'future'> {
    const { calls, failed, disallowed, past, future } = this.counts
    return { calls, failed, finished: this.#answered + failed + disallowed, disallowed, past, future }
  }

  /** Checks that every call has succeeded or failed by its deadline (M44). Returns a description of the problem, if any. */
  unfinished(): string | undefined {
    const { calls, failed, disallowed } = this.counts
    const { now } = this.#fleet.kernel
    for (const { version, begunAt } of this.#waiting)
      if (now - begunAt > this.#options.deadlineMs)
        return `a call at version ${version} that started at ${begunAt} ms has neither succeeded nor failed`
    const finished = this.#answered + failed + disallowed
    return finished + this.#waiting.size * this.#weight === calls
      ? undefined
      : `${calls} calls were made, but ${finished} have finished and ${this.#waiting.size} are waiting`
  }

  end(): Availability {
    const answered = this.counts.calls - this.counts.failed - this.counts.disallowed
    this.counts.simulationMs = roundTo(this.#simulationMs / Math.max(1, answered), 3)
    return this.counts
  }

  #pickHost(): number {
    return this.#hosts === undefined ? this.#random.below(this.#served.length) : this.#random.pick(this.#hosts)
  }

  #scheduleNext(): void {
    this.#fleet.kernel.after(1000 / this.#ticksPerSecond, EventKind.call, 0, 1)
  }

  /**
   * Creates a call from an external client. Clients upgrade at the same pace as the peers, so the call uses the version that a
   * random peer most recently served, even if that peer is now down.
   */
  #callFromOutside(): Call | undefined {
    const { kernel, downtime, measures } = this.#fleet
    const callee = this.#pickHost()
    const other = this.#pickHost()
    if (!downtime.isMember(callee)) return undefined
    const version = this.#options.version ?? measures.servedLast(downtime.isMember(other) ? other : callee)
    return { version, caller: OUTSIDE, callee, begunAt: kernel.now, isAccepted: false }
  }

  #callOfPeer(): Call | undefined {
    const { machines, kernel, world } = this.#fleet
    const caller = this.#pickHost()
    const callee = this.#pickHost()
    const version = this.#served[caller]!
    // The caller must be serving. The callee must have started, must not have departed, and must be within its online hours.
    const { process, departed, isSwitchedOff } = machines[callee]!
    if (version === 0 || process === 0 || departed || isSwitchedOff) return undefined
    const declared = world.entries[version - 1]?.manifest.classes[0]?.interface.calls[this.#object]
    return { version: declared ?? version, caller, callee, begunAt: kernel.now, isAccepted: false }
  }

  #try(call: Call): void {
    if (call.isAccepted) return this.#finish(call, 'answered')
    const { kernel, downtime } = this.#fleet
    const outcome = this.#call(call)
    const leftMs = this.#options.deadlineMs - (kernel.now - call.begunAt)
    if (outcome === 'unavailable' && RETRY_MS <= leftMs) return this.#wait(call, RETRY_MS)
    if (outcome !== 'answered') return this.#finish(call, outcome)
    const waitMs = this.load.waitOf(downtime.serviceOf(call.callee), this.#random.fraction())
    if (waitMs > leftMs) {
      this.counts.refused += this.#weight
      this.#finish(call, 'unavailable')
    } else if (waitMs > 0) {
      call.isAccepted = true
      this.#wait(call, waitMs)
    } else this.#finish(call, outcome)
  }

  #wait(call: Call, delayMs: number): void {
    this.#waiting.add(call)
    this.#fleet.kernel.after(delayMs, EventKind.call, 0, 1, call)
  }

  #finish(call: Call, outcome: Outcome): void {
    const passedMs = this.#fleet.kernel.now - call.begunAt
    if (this.#waiting.size > 0) this.#waiting.delete(call)
    this.counts.longestMs = Math.max(this.counts.longestMs, Math.round(passedMs))
    if (outcome === 'disallowed') this.counts.disallowed += this.#weight
    else if (outcome === 'unavailable') this.counts.failed += this.#weight
    else {
      this.#answered += this.#weight
      if (passedMs > 0) this.counts.waited += this.#weight
      if (call.adapter === undefined) return
      this.counts.simulated += this.#weight
      this.counts[call.adapter.kind] += this.#weight
      this.#simulationMs += call.adapter.costMs * this.#weight
    }
  }

  #call(call: Call): Outcome {
    const { caller, callee, version } = call
    const { failover } = this.#options
    if (failover === false) return this.#callAt(call, callee)
    const triesAnyPeer = failover === true && this.#fleet.scenario.groupSize === 0
    const choosesPeer = caller === OUTSIDE || triesAnyPeer
    // An external client knows which versions the peers serve, and prefers peers that serve its own version.
    const isFirst = !choosesPeer || this.#fits(callee, version)
    const first = isFirst ? this.#callAt(call, callee) : 'unavailable'
    if (first !== 'unavailable') return first
    for (const node of isFirst ? otherMembers(this.#fleet.scenario, callee) : this.#fittingFirst(callee, version)) {
      const outcome = this.#callAt(call, node)
      if (outcome === 'unavailable') continue
      if (node !== callee) this.counts.elsewhere += this.#weight
      return outcome
    }
    return 'unavailable'
  }

  /**
   * Returns the peers to try when the callee does not serve the version. If there is a replica that serves the version, that
   * replica comes first. In a fleet without groups, every peer is a replica.
   */
  #fittingFirst(callee: number, version: number): number[] {
    const { machines } = this.#fleet
    const others = otherMembers(this.#fleet.scenario, callee)
    if (machines[callee]!.group < 0) for (let tried = 1; tried < TRIED; tried++) others.push(this.#pickHost())
    const fitting = others.findIndex((node) => this.#fits(node, version))
    return fitting < 0 ? [callee, ...others] : [others[fitting]!, callee, ...others.toSpliced(fitting, 1)]
  }

  #fits(node: number, version: number): boolean {
    const { machines, downtime } = this.#fleet
    const current = this.#served[node]!
    if (current === 0 || !downtime.isReachable(node)) return false
    if (version === ANY_VERSION) return true
    return current === version || hosts(machines[node]!.host.links(this.#object)!, version)
  }

  #callAt(call: Call, callee: number): Outcome {
    const { caller, version } = call
    if (caller !== callee && !this.#isDelivered(caller, callee)) return 'unavailable'
    const current = this.#served[callee]!
    if (current === 0) return 'unavailable'
    if (current === version || version === ANY_VERSION) return 'answered'
    const machine = this.#fleet.machines[callee]!
    if (!hosts(machine.host.links(this.#object)!, version)) {
      if (version > current) this.#wantVersion(machine, version)
      return 'unavailable'
    }
    if (version > current) return this.#simulate(call, 'future', current + 1)
    // A subtype serves the version before it without an adapter.
    for (let older = version; older < current; older++) {
      const { past } = this.#fleet.world.entries[older]?.manifest.classes[0] ?? {}
      if (past !== 'subtype') return this.#simulate(call, 'past', older + 1)
    }
    return 'answered'
  }

  /** Returns whether both the request and its response are delivered. */
  #isDelivered(caller: number, callee: number): boolean {
    const { network, downtime } = this.#fleet
    const { loss } = network.options
    const reaches = caller === OUTSIDE ? downtime.isReachable(callee) : network.reaches(caller, callee)
    return reaches && !this.#random.chance(loss * (2 - loss))
  }

  /** @param upgrade the version whose upgrade contains the simulation object */
  #simulate(call: Call, kind: 'past' | 'future', upgrade: number): Outcome {
    const simulation = this.#fleet.world.efforts.get(upgrade)?.simulation
    if (this.#random.chance(simulation?.disallows ?? 0)) return 'disallowed'
    call.adapter = { kind, costMs: simulation?.costMs ?? 0 }
    return 'answered'
  }

  #wantVersion(machine: Machine, version: number): void {
    if (this.#wanted[machine.index]! >= version) return
    this.#wanted[machine.index] = version
    machine.step({ type: 'wanted', object: this.#object, version })
  }
}
