/**
 * Injects one fault per member into the rolling upgrade of a group of three. One member is down when the upgrade
 * arrives. The first member to stop for the upgrade is killed during its transform function, and the second is partitioned from
 * the others during its transform function. The same code drives real hosts and the groups of a simulated fleet, and records
 * what it observes.
 */
import { aligned } from '../../../sim/runs/statistics.ts'
import type { ObjectRecord } from '../../../src/overlay/protocol/version-vector.ts'
import { BOUNDS, quantileOf } from './comparison.ts'

export const MEMBERS = 3
/** How long the transform function sleeps, in milliseconds. */
export const TRANSFORM_MS = 8_000
/** The late member goes down `BEFORE_MS` before the upgrade, and comes back `LATE_MS` after the upgrade. */
export const BEFORE_MS = 5_000
export const LATE_MS = 10_000
/** The delay between a member's stop and its fault, the downtime after a kill, and the duration of the partition. */
const STRIKES_MS = 3_000
const OFF_MS = 5_000
const CUT_MS = 20_000
const LATE = MEMBERS - 1
const TURNS = ['first', 'second', 'third'] as const
const STOPPED: ReadonlySet<string> = new Set(['draining', 'transforming', 'proving', 'activating'])

export interface Group {
  /** Returns a member's record of its object, or undefined while the member is down. */
  look(member: number): ObjectRecord | undefined
  /** Kills a member's processes, and restarts its peer after `forMs`. */
  crash(member: number, forMs: number): void
  /** Drops all traffic between a member and the other peers for `forMs`. */
  cut(member: number, forMs: number): void
}

/** The events in the order in which they happened, each with its time in milliseconds since the upgrade was accepted. */
export type Timeline = ReadonlyMap<string, number>

export class FaultyGroup {
  readonly timeline = new Map<string, number>()
  readonly #group: Group
  readonly #version: number
  /** Members in the order in which they stopped for the upgrade. */
  readonly #turns: number[] = []

  /** Must be called `BEFORE_MS` before the upgrade to `version` is injected. */
  constructor(group: Group, version: number) {
    this.#group = group
    this.#version = version
    group.crash(LATE, BEFORE_MS + LATE_MS)
  }

  get isOver(): boolean {
    return TURNS.every((turn) => this.timeline.has(`the ${turn} serves`))
  }

  /** Observes the members, and injects the faults that are due. @param atMs the time since the upgrade was accepted */
  step(atMs: number): void {
    const objects = Array.from({ length: MEMBERS }, (_, member) => this.#group.look(member))
    const note = (what: string, holds: boolean): boolean => {
      const isNew = holds && !this.timeline.has(what)
      if (isNew) this.timeline.set(what, atMs)
      return isNew
    }
    const hasPassed = (ms: number, since: string): boolean => atMs >= (this.timeline.get(since) ?? Infinity) + ms
    note('the late one has the bundle', this.#hasBundle(objects[LATE]))
    for (const [member, object] of objects.entries()) {
      if (STOPPED.has(object?.phase ?? '') && !this.#turns.includes(member)) this.#turns.push(member)
      const turn = TURNS[this.#turns.indexOf(member)]
      if (turn === undefined) continue
      note(`the ${turn} stops`, true)
      note(`the ${turn} serves`, object?.version === this.#version && object.serving)
    }
    const [first = 0, second = 0] = this.#turns
    note('the first is back', objects[first] !== undefined && hasPassed(OFF_MS, 'the first is killed'))
    if (note('the first is killed', hasPassed(STRIKES_MS, 'the first stops'))) this.#group.crash(first, OFF_MS)
    if (note('the second is cut off', hasPassed(STRIKES_MS, 'the second stops'))) this.#group.cut(second, CUT_MS)
    note('the cut ends', hasPassed(CUT_MS, 'the second is cut off'))
  }

  #hasBundle(object: ObjectRecord | undefined): boolean {
    return object?.target === this.#version && object.phase !== 'fetching' && object.phase !== 'idle'
  }
}

export interface ComparedEvent {
  event: string
  /** The p50 and p95 over all timelines, in milliseconds. */
  real: [number, number]
  simulated: [number, number]
  isWithin: boolean
}

export interface ComparedTimelines {
  /** Each order of events that occurred, with the number of timelines that had this order. */
  orders: { events: string[]; real: number; simulated: number }[]
  events: ComparedEvent[]
  /** Whether all timelines have the same order of events, and all times are within their bounds. */
  agree: boolean
}

/** @param real at least one timeline */
export function compareTimelines(real: readonly Timeline[], simulated: readonly Timeline[]): ComparedTimelines {
  const orderOf = (one: Timeline): string => [...one.keys()].join()
  const orders = [...new Set([...real, ...simulated].map(orderOf))].map((order) => {
    const count = (all: readonly Timeline[]) => all.filter((one) => orderOf(one) === order).length
    return { events: order.split(','), real: count(real), simulated: count(simulated) }
  })
  const events = orders[0]!.events.map((event): ComparedEvent => {
    const percentilesOf = (all: readonly Timeline[]): [number, number] => {
      const sorted = all.flatMap((one) => one.get(event) ?? []).sort((a, b) => a - b)
      return [Math.round(quantileOf(sorted, 0.5)), Math.round(quantileOf(sorted, 0.95))]
    }
    const here = percentilesOf(real)
    const there = percentilesOf(simulated)
    const isWithin = [BOUNDS.p50, BOUNDS.p95].every((bound, at) => Math.abs(there[at]! / here[at]! - 1) <= bound)
    return { event, real: here, simulated: there, isWithin }
  })
  return { orders, events, agree: orders.length === 1 && events.every(({ isWithin }) => isWithin) }
}

export function describeTimelines({ orders, events }: ComparedTimelines): string {
  const seconds = (both: readonly number[]) => both.map((ms) => (ms / 1000).toFixed(1)).join(' / ')
  const rows = events.map(({ event, real, simulated, isWithin }) => [
    event,
    seconds(real),
    seconds(simulated),
    real.map((ms, at) => `${Math.round((simulated[at]! / ms - 1) * 100)} %`).join(' / '),
    isWithin ? 'within' : 'OUTSIDE'
  ])
  const counted = orders.map(({ events: order, real, simulated }, at) => {
    const which = at === 0 ? 'in this order' : `in ANOTHER order (${order.join(', ')})`
    return `${which}: ${real} real and ${simulated} simulated roll-outs of a group`
  })
  return [aligned([['s after acceptance, p50 / p95', 'real', 'simulated', 'deviation', ''], ...rows]), ...counted].join(
    '\n'
  )
}
