/**
 * Collects the metrics of a run: when each peer learned of the latest upgrade, fetched its bundle and began to serve
 * it, and a time series for the whole fleet. A callback iterates over the fleet only for a new upgrade.
 */

import { PHASES, type PhaseName, type VersionVector } from '../../src/overlay/protocol/version-vector.ts'
import { roundTo, sum } from '../numbers.ts'
import type { Scenario } from '../scenario.ts'
import { ClassTimes } from './class-measures.ts'
import { summarizeReason } from './reason-summary.ts'
import { type Point, TimeSeries } from './time-series.ts'

/** The maximum number of waiting reasons that are counted separately. */
const MAX_REASONS = 40

/** The time of a peer that never reaches a stage. It is later than any limit, but JSON and spreadsheets still hold it as a number. */
export const NEVER = Number.MAX_SAFE_INTEGER

export interface Percentiles {
  p50: number
  p95: number
  p99: number
  p9999: number
  max: number
}

/** How many peers reached a stage of the upgrade, and when. If no peer did, all times are 0. */
export interface Reached extends Percentiles {
  peers: number
  /** How many peers should have reached the stage but did not, and the time of the last one that did. */
  missing: number
  lastMs: number
}

const DOWN_PHASES: readonly PhaseName[] = ['draining', 'transforming', 'proving', 'activating', 'returning']

/** Returns the number of peers that are down for an upgrade. */
export const countUpgrading = ({ phases }: Point): number => sum(DOWN_PHASES.map((phase) => phases[phase] ?? 0))

/** The time at which each peer reached a stage of the upgrade, or NaN if it has not reached it yet. */
class Times {
  readonly at: Float64Array
  count = 0
  /** How many of the peers had been up ever since the injection, and when the last of them reached the stage. */
  stayedUp = { peers: 0, lastAtMs: 0 }
  constructor(peers: number) {
    this.at = new Float64Array(peers).fill(Number.NaN)
  }
  note(node: number, now: number, hasStayedUp: boolean): void {
    if (!Number.isNaN(this.at[node])) return
    this.at[node] = now
    this.count += 1
    if (hasStayedUp) this.stayedUp = { peers: this.stayedUp.peers + 1, lastAtMs: now }
  }
  forget(): void {
    this.at.fill(Number.NaN)
    this.count = 0
    this.stayedUp = { peers: 0, lastAtMs: 0 }
  }
}

/** Stores one small integer per peer, and counts how many peers have each value. */
class Tally {
  readonly #of: Int32Array
  readonly counts: number[] = []
  constructor(peers: number) {
    this.#of = new Int32Array(peers).fill(-1)
  }
  at(node: number): number {
    return this.#of[node]!
  }
  /** @param value a non-negative integer, or −1 to clear the peer's value */
  set(node: number, value: number): void {
    const before = this.#of[node]!
    if (before === value) return
    this.#of[node] = value
    if (before >= 0) this.counts[before]! -= 1
    if (value >= 0) this.counts[value] = (this.counts[value] ?? 0) + 1
  }
}

/** The fields of a point that other parts of the simulator count. */
type Counts = Omit<Point, 'atMs' | Stage | 'versions' | 'phases' | 'reasons'>

export const STAGES = ['informed', 'fetched', 'upgraded'] as const
export type Stage = (typeof STAGES)[number]

/** Accumulates the metrics of one run. The times at which peers reached each stage always refer to the newest upgrade. */
export class Measures {
  readonly informed: Times
  readonly fetched: Times
  readonly upgraded: Times
  readonly classes: ClassTimes
  /** The bytes that were sent from the newest upgrade's injection until the latest peer had upgraded. */
  rolloutBytes = 0
  #bytesAtInjection = 0
  readonly #bootedSinceInjection: Uint8Array
  readonly #series: TimeSeries
  readonly #versions: Tally
  readonly #phases: Tally
  readonly #waits: Tally
  readonly #reasons: string[] = []
  readonly #reasonOf = new Map<string, number>()
  readonly #counts: () => Counts
  readonly #now: () => number
  #upgrading = 0
  #mostUpgrading = 0

  constructor(
    { peers, lineages }: Pick<Scenario, 'peers' | 'lineages'>,
    now: () => number,
    counts: () => Counts,
    takeMostDown: () => number
  ) {
    this.#series = new TimeSeries(() => this.#takePoint(takeMostDown()))
    this.#now = now
    this.#counts = counts
    this.informed = new Times(peers)
    this.fetched = new Times(peers)
    this.upgraded = new Times(peers)
    this.classes = new ClassTimes(lineages, peers)
    this.#bootedSinceInjection = new Uint8Array(peers)
    this.#versions = new Tally(peers)
    this.#phases = new Tally(peers)
    this.#waits = new Tally(peers)
  }

  /** Called when a new version is created. Resets the stage times, which refer only to the newest upgrade. */
  onMade(): void {
    this.onChange()
    for (const stage of STAGES) this[stage].forget()
    this.classes.forget()
  }

  /** Starts the time series. It starts again after a warm start, which is not part of the run. */
  begin(): void {
    this.#series.begin()
  }

  onReached(node: number, stage: Stage): void {
    const { count } = this[stage]
    if (stage === 'informed' && count === 0) {
      this.#bytesAtInjection = this.#counts().bytes
      this.#bootedSinceInjection.fill(0)
    }
    this[stage].note(node, this.#now(), this.#bootedSinceInjection[node] === 0)
    if (stage === 'upgraded' && this.upgraded.count > count) this.rolloutBytes = this.bytesSinceInjection
    this.onChange()
  }
  get bytesSinceInjection(): number {
    return this.#counts().bytes - this.#bytesAtInjection
  }
  onBooted(node: number): void {
    this.#bootedSinceInjection[node] = 1
  }
  hasBootedSinceInjection(node: number): boolean {
    return this.#bootedSinceInjection[node] === 1
  }
  onServing(node: number, version: number): void {
    this.#versions.set(node, version)
    this.onChange()
  }
  onPhase(node: number, phase: PhaseName): void {
    const before = this.#phases.at(node)
    if (before >= 0 && DOWN_PHASES.includes(PHASES[before]!)) this.#upgrading -= 1
    if (DOWN_PHASES.includes(phase)) this.#upgrading += 1
    this.#mostUpgrading = Math.max(this.#mostUpgrading, this.#upgrading)
    this.#phases.set(node, phase === 'idle' ? -1 : PHASES.indexOf(phase))
    this.onChange()
  }
  /** Called when a peer publishes the status of its objects. Only the reason of the first waiting object is counted. */
  onShown(node: number, objects: VersionVector): void {
    let reason = -1
    for (const name in objects) {
      if (objects[name]!.phase !== 'waiting') continue
      reason = this.#reason(objects[name]!.reason)
      break
    }
    this.#waits.set(node, reason)
    this.onChange()
  }

  /** Returns the version that a peer most recently began to serve, or −1 if it has not served yet. */
  servedLast(node: number): number {
    return this.#versions.at(node)
  }

  /** Adds a final point and returns the time series. */
  end(): Point[] {
    return this.#series.end()
  }

  onChange(): void {
    this.#series.onChange(this.#now())
  }
  beforeEvent(now: number): void {
    if (now >= this.#series.overdueAtMs) this.#series.onChange(now)
  }
  /** Called once per second. */
  onTick(): void {
    this.#series.onTick(this.#now())
  }

  now(): Point {
    return {
      atMs: this.#now(),
      informed: this.informed.count,
      fetched: this.fetched.count,
      upgraded: this.upgraded.count,
      versions: named(this.#versions.counts, String),
      phases: named(this.#phases.counts, (phase) => PHASES[phase]!),
      reasons: named(this.#waits.counts, (reason) => this.#reasons[reason]!),
      ...this.#counts()
    }
  }

  #takePoint(mostDown: number): Point {
    // A version that starts next to the old one passes through `activating` without being down.
    const mostUpgrading = Math.min(this.#mostUpgrading, mostDown)
    this.#mostUpgrading = this.#upgrading
    return { ...this.now(), mostDown, mostUpgrading }
  }

  /** Returns the index of a reason. Names and numbers are ignored, so that similar reasons are counted together. */
  #reason(sentence: string): number {
    const reason = summarizeReason(sentence)
    let index = this.#reasonOf.get(reason)
    if (index === undefined) {
      index = Math.min(this.#reasons.length, MAX_REASONS)
      if (index === this.#reasons.length) this.#reasons.push(index === MAX_REASONS ? 'something else' : reason)
      // Reasons beyond the limit share one index and are not stored.
      if (index < MAX_REASONS) this.#reasonOf.set(reason, index)
    }
    return index
  }
}

function named(counts: readonly number[], name: (index: number) => string): Record<string, number> {
  const all: Record<string, number> = {}
  for (let index = 0; index < counts.length; index++) {
    const count = counts[index] ?? 0
    if (count > 0) all[name(index)] = count
  }
  return all
}

const sortedElapsed = (times: Float64Array, since: number): Float64Array =>
  times
    .filter((time) => !Number.isNaN(time))
    .map((time) => Math.max(0, time - since))
    .sort()

/**
 * Returns percentiles of the time elapsed after `since`, in milliseconds.
 * @param missing how many of the peers without a time count as `NEVER`. The others are ignored.
 */
export function percentiles(times: Float64Array, since: number, missing = 0): Reached {
  const passed = sortedElapsed(times, since)
  const peers = passed.length
  const at = (share: number): number => {
    const rank = Math.ceil(share * (peers + missing))
    return rank > peers ? NEVER : Math.round(passed[rank - 1] ?? 0)
  }
  const lastMs = Math.round(passed.at(-1) ?? 0)
  return { peers, p50: at(0.5), p95: at(0.95), p99: at(0.99), p9999: at(0.9999), max: at(1), missing, lastMs }
}

/** Returns 201 ascending quantiles of the time elapsed after `since`, in milliseconds, or an empty array if there are no times. */
export function quantilesOf(times: Float64Array, since: number): number[] {
  const passed = sortedElapsed(times, since)
  if (passed.length === 0) return []
  const at = (index: number) => passed[Math.min(passed.length - 1, Math.floor((index / 200) * passed.length))]!
  return Array.from({ length: 201 }, (_, index) => roundTo(at(index), 3))
}
