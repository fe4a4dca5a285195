/**
 * Models the load on the peers. Client demand varies with the time of day and is shared among the serving peers, so
 * a peer that is down increases the load on the rest of its service. When demand exceeds capacity, calls are queued, and calls
 * that would miss their deadline are rejected.
 *
 * The load is modelled as a continuous flow and computed exactly whenever the number of serving peers changes, so it needs no
 * events.
 */
import { listedPeer } from '../inventory.ts'
import { roundTo, sum } from '../numbers.ts'
import type { CallOptions, Scenario } from '../scenario.ts'
import type { Downtime } from './downtime.ts'

const DAY_MS = 86_400_000
const ALWAYS: NonNullable<CallOptions['overDay']> = [[0, 1]]

export interface LoadReport {
  /** The peak number of calls per second per peer, averaged within the busiest service, and the virtual time of that peak. */
  highest: number
  atMs: number
  /**
   * The peak load as a fraction of capacity, and the largest total time that any service was overloaded. Both are absent if the
   * scenario specifies no capacity.
   */
  ofCapacity?: number
  aboveMs?: number
}

type LoadedFleet = Pick<Scenario, 'calls' | 'peers' | 'startsAtMs' | 'timezones' | 'inventory'>

/** Keeps the backlog of each service. A service's backlog is brought up to date before its set of serving peers changes. */
export class Load {
  readonly #calls: CallOptions
  readonly #overDay: NonNullable<CallOptions['overDay']>
  /** The time of day at virtual time 0, in milliseconds since midnight. */
  readonly #beginsAtMs: number
  readonly #peers: number
  readonly #hasCapacity: boolean
  readonly #downtime: Downtime
  readonly #now: () => number
  /** For each service: the time up to which the flow has been computed, the number of queued calls, and the total time overloaded. */
  readonly #untilMs: Float64Array
  readonly #backlog: Float64Array
  readonly #aboveMs: Float64Array
  /** The peak load per unit of weight. A peer's weight is its capacity. */
  #highest = 0
  #highestPerPeer = 0
  #highestAtMs = 0

  constructor(scenario: LoadedFleet, downtime: Downtime, now: () => number) {
    const { calls, peers, startsAtMs, timezones } = scenario
    const services = downtime.serving.length
    this.#calls = calls
    this.#overDay = calls.overDay ?? ALWAYS
    this.#beginsAtMs = timeOfDay(startsAtMs, timezones.otherwise)
    this.#peers = peers
    this.#downtime = downtime
    this.#now = now
    this.#untilMs = new Float64Array(services)
    this.#backlog = new Float64Array(services)
    this.#aboveMs = new Float64Array(services)
    const listed = scenario.inventory?.rows.flatMap(({ capacity }) => (capacity === null ? [] : [capacity])) ?? []
    const usual = calls.capacity ?? sum(listed) / listed.length
    this.#hasCapacity = !Number.isNaN(usual)
    if (this.#hasCapacity) downtime.weightOf = (node) => listedPeer(scenario, node)?.capacity ?? usual
    downtime.beforeChange = (service) => this.#advance(service)
  }

  /** Returns the number of client calls per second across the fleet at the given time. */
  fleetAt(atMs: number): number {
    return this.#calls.perSecond * factorAt(this.#overDay, this.#timeAt(atMs))
  }

  /** Returns the number of calls per second that a peer is currently serving. */
  of(node: number): number {
    if (!this.#downtime.serves(node)) return 0
    return this.fleetAt(this.#now()) * this.#share(this.#downtime.serviceOf(node)) * this.#downtime.weightOf(node)
  }

  /**
   * Returns how long a call waits in a service's queue, in milliseconds, or Infinity if the call is rejected.
   * @param luck a random number between 0 and 1
   */
  waitOf(service: number, luck: number): number {
    if (!this.#hasCapacity) return 0
    this.#advance(service)
    const waitMs = (this.#backlog[service]! / this.#downtime.weight[service]!) * 1000
    const above = this.fleetAt(this.#now()) * this.#share(service)
    // When the queue is full, calls are admitted only as fast as they are served.
    if (waitMs >= this.#calls.deadlineMs * 0.999 && luck > 1 / above) return Number.POSITIVE_INFINITY
    return waitMs
  }

  end(): LoadReport {
    for (let service = 0; service < this.#untilMs.length; service++) this.#advance(service)
    const aboveMs = this.#aboveMs.reduce((most, one) => Math.max(most, one), 0)
    return {
      highest: roundTo(this.#highestPerPeer, 3),
      atMs: Math.round(this.#highestAtMs),
      ...(this.#hasCapacity ? { ofCapacity: roundTo(this.#highest, 3), aboveMs: Math.round(aboveMs) } : {})
    }
  }

  #timeAt(atMs: number): number {
    return (this.#beginsAtMs + atMs) % DAY_MS
  }

  /** Returns the fraction of all calls that each unit of weight serves. A peer's share of the demand starts when it first serves. */
  #share(service: number): number {
    return this.#downtime.enrolled[service]! / this.#peers / this.#downtime.weight[service]!
  }

  /** Computes the flow from the last update until now. The set of serving peers was constant during this period. */
  #advance(service: number): void {
    const fromMs = this.#untilMs[service]!
    const toMs = this.#now()
    this.#untilMs[service] = toMs
    if (this.#calls.perSecond === 0) return
    if (this.#downtime.serving[service] === 0) {
      this.#backlog[service] = 0
      return
    }
    const share = this.#share(service)
    for (let at = fromMs; at < toMs;) {
      const next = Math.min(toMs, at + untilTurn(this.#overDay, this.#timeAt(at)))
      this.#flow(service, [at, this.fleetAt(at) * share], [next, this.fleetAt(next) * share])
      at = next
    }
  }

  /**
   * Computes the flow over a period in which the load per unit of weight changes linearly. `from` and `to` are [time, calls per
   * second].
   */
  #flow(service: number, from: readonly [number, number], to: readonly [number, number]): void {
    const weight = this.#downtime.weight[service]!
    for (const [atMs, load] of [from, to]) {
      if (load <= this.#highest) continue
      this.#highest = load
      this.#highestPerPeer = (load * weight) / this.#downtime.serving[service]!
      this.#highestAtMs = atMs
    }
    if (!this.#hasCapacity) return
    const over = from[1] - 1
    const overAfter = to[1] - 1
    if (over * overAfter < 0) {
      const crossesMs = from[0] + ((to[0] - from[0]) * over) / (over - overAfter)
      this.#flow(service, from, [crossesMs, 1])
      this.#flow(service, [crossesMs, 1], to)
      return
    }
    const passedMs = to[0] - from[0]
    const mean = (over + overAfter) / 2
    if (mean > 0) this.#aboveMs[service]! += passedMs
    const longest = (weight * this.#calls.deadlineMs) / 1000
    const waiting = this.#backlog[service]! + (mean * weight * passedMs) / 1000
    this.#backlog[service] = Math.min(longest, Math.max(0, waiting))
  }
}

/** Returns the milliseconds since midnight in a time zone. */
function timeOfDay(unixMs: number, timeZone: string): number {
  const [hours, minutes, seconds] = new Date(unixMs)
    .toLocaleTimeString('en-GB', { timeZone, hourCycle: 'h23' })
    .split(':')
    .map(Number)
  return ((hours! * 60 + minutes!) * 60 + seconds!) * 1000 + (unixMs % 1000)
}

/** Interpolates the load factor linearly between two times of day, wrapping around at midnight. */
function factorAt(overDay: readonly (readonly [number, number])[], time: number): number {
  if (overDay.length === 1) return overDay[0]![1]
  const next = overDay.findIndex(([from]) => from > time)
  const [fromMs, before] = overDay.at(next - 1 < 0 ? -1 : next - 1)!
  const [toMs, after] = overDay[Math.max(next, 0)]!
  const lengthMs = (toMs - fromMs + DAY_MS) % DAY_MS || DAY_MS
  return before + ((after - before) * ((time - fromMs + DAY_MS) % DAY_MS)) / lengthMs
}

/** Returns the milliseconds until the next point of the daily load profile. */
function untilTurn(overDay: readonly (readonly [number, number])[], time: number): number {
  if (overDay.length === 1) return Number.POSITIVE_INFINITY
  const [next] = overDay.find(([from]) => from > time) ?? [overDay[0]![0] + DAY_MS]
  // Enforce a lower bound, because adding a tiny result to a floating-point time might leave that time unchanged.
  return Math.max(next - time, 0.001)
}
