/**
 * Measures of a run (SPEC M26): when each peer was informed of the last upgrade, had fetched its bundle, and served it; and a time series of
 * the whole fleet. Every hook takes constant time: nothing iterates over the fleet.
 */

import { type ObjectRecord, PHASES, type PhaseName } from '../../src/overlay/protocol/record.ts'

/** Most points of the series. When it is full, its interval is doubled and points between are dropped. */
const MAX_POINTS = 512
const FIRST_INTERVAL_MS = 20
/** Waiting reasons that are counted separately. */
const MAX_REASONS = 40

export interface Percentiles {
  p50: number
  /** Absent in results of earlier releases. */
  p95?: number
  p99: number
  p9999: number
  max: number
}

/** When peers reached a step, and how many did. Without any the times are 0. */
export interface Reached extends Percentiles {
  peers: number
}

/** The fleet at one moment. */
export interface Point {
  atMs: number
  /** Peers that reached each step of the newest upgrade. */
  informed: number
  fetched: number
  upgraded: number
  /** Peers by the version that they began to serve last. */
  versions: Record<number, number>
  /** Peers by phase, except idle ones. */
  phases: Record<string, number>
  /** Waiting peers by reason. */
  reasons: Record<string, number>
  /** Since the start. */
  bytes: number
  calls: number
  failed: number
  /** Peers that do not serve now, for any reason. Absent in results of earlier releases. */
  down?: number
  /** Calls a second that clients make at the fleet. Absent in results of earlier releases. */
  asked?: number
}

/** When each peer reached a step; NaN: it has not. */
class Times {
  readonly at: Float64Array
  count = 0
  constructor(peers: number) {
    this.at = new Float64Array(peers).fill(Number.NaN)
  }
  note(node: number, now: number): void {
    if (!Number.isNaN(this.at[node])) return
    this.at[node] = now
    this.count += 1
  }
  forget(): void {
    this.at.fill(Number.NaN)
    this.count = 0
  }
}

/** How many peers have each value of something. */
class Tally {
  readonly #of: Int32Array
  readonly counts: number[] = []
  constructor(peers: number) {
    this.#of = new Int32Array(peers).fill(-1)
  }
  at(node: number): number {
    return this.#of[node]!
  }
  /** @param value 0 …; −1: none */
  set(node: number, value: number): void {
    const before = this.#of[node]!
    if (before === value) return
    this.#of[node] = value
    if (before >= 0) this.counts[before]! -= 1
    if (value >= 0) this.counts[value] = (this.counts[value] ?? 0) + 1
  }
}

/** Counters that each point includes. */
export interface Counts {
  bytes(): number
  calls(): number
  failed(): number
  /** Now. */
  down(): number
  asked(): number
}

export class Measures {
  readonly informed: Times
  readonly fetched: Times
  readonly upgraded: Times
  readonly points: Point[] = []
  readonly #versions: Tally
  readonly #phases: Tally
  readonly #waits: Tally
  readonly #reasons: string[] = []
  readonly #reasonOf = new Map<string, number>()
  readonly #counts: Counts
  readonly #now: () => number
  #intervalMs = FIRST_INTERVAL_MS
  #pointAt = 0

  constructor(peers: number, now: () => number, counts: Counts) {
    this.#now = now
    this.#counts = counts
    this.informed = new Times(peers)
    this.fetched = new Times(peers)
    this.upgraded = new Times(peers)
    this.#versions = new Tally(peers)
    this.#phases = new Tally(peers)
    this.#waits = new Tally(peers)
  }

  /** A new version was made: steps are those of the last upgrade. */
  onMade(): void {
    this.#look()
    for (const times of [this.informed, this.fetched, this.upgraded]) times.forget()
  }

  /** The fleet was formed, which is no part of the run: its series begins with all peers. */
  onFormed(): void {
    this.points.length = 0
    this.#point()
  }

  onInformed(node: number): void {
    this.informed.note(node, this.#now())
    this.#look()
  }
  onFetched(node: number): void {
    this.fetched.note(node, this.#now())
    this.#look()
  }
  onUpgraded(node: number): void {
    this.upgraded.note(node, this.#now())
    this.#look()
  }
  onServing(node: number, version: number): void {
    this.#versions.set(node, version)
    this.#look()
  }
  onPhase(node: number, phase: PhaseName): void {
    this.#phases.set(node, phase === 'idle' ? -1 : PHASES.indexOf(phase))
    this.#look()
  }
  /** What a peer says of its objects: the reason of the first one that waits counts. */
  onShown(node: number, objects: Readonly<Record<string, ObjectRecord>>): void {
    let reason = -1
    for (const name in objects) {
      if (objects[name]!.phase !== 'waiting') continue
      reason = this.#reason(objects[name]!.reason)
      break
    }
    this.#waits.set(node, reason)
    this.#look()
  }

  /** The version that a peer came to serve last; −1: none yet. */
  servedLast(node: number): number {
    return this.#versions.at(node)
  }

  /** Adds the end of the run, and returns the series. */
  end(): Point[] {
    this.#point()
    return this.points
  }

  #look(): void {
    if (this.#now() >= this.#pointAt) this.#point()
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
      bytes: this.#counts.bytes(),
      calls: this.#counts.calls(),
      failed: this.#counts.failed(),
      down: this.#counts.down(),
      asked: this.#counts.asked()
    }
  }

  #point(): void {
    this.points.push(this.now())
    // By time, not by index: otherwise a quiet period after a burst would lose all its points.
    while (this.points.length >= MAX_POINTS) {
      this.#intervalMs *= 2
      let lastMs = Number.NEGATIVE_INFINITY
      const kept = this.points.filter(({ atMs }) => {
        if (atMs - lastMs < this.#intervalMs) return false
        lastMs = atMs
        return true
      })
      this.points.splice(0, this.points.length, ...kept)
    }
    this.#pointAt = this.#now() + this.#intervalMs
  }

  /** Index of a reason without its names and numbers, so that equal waits are counted together. */
  #reason(sentence: string): number {
    const reason = withoutNames(sentence)
    let index = this.#reasonOf.get(reason)
    if (index === undefined) {
      index = Math.min(this.#reasons.length, MAX_REASONS)
      if (index === this.#reasons.length) this.#reasons.push(index === MAX_REASONS ? 'something else' : reason)
      // Reasons above the bound share an index, and are not stored.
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

const ALTERNATIVES = 'any of these: '

/** The first part of a waiting reason, up to its details, without names and numbers of peers. */
export function withoutNames(sentence: string): string {
  let text = sentence.replace(/^(step \d+ of \d+: )+/, '').replace(/\d{4}-\d\d-\d\dT[\d:]+Z/g, '…')
  if (text.startsWith(ALTERNATIVES)) {
    text = text.slice(ALTERNATIVES.length)
    // Those of other labels will never come true for this peer.
    const own = text.replace(/^(is for peers with [^;]*; this peer has [^;]*; )+/, '')
    if (!/^(this node never|waits until this condition)/.test(own)) text = own
  }
  const [first = ''] = text.split(/[:;(]/, 1)
  if (text.includes('; soaks until ') && !first.startsWith('waits')) return `soak of ${first}`
  return first.trim().replace(/…?\b[PG]?\d[\w.]*/g, '…')
}

/** Percentiles of times since a moment, ms; peers without a time do not count. */
export function percentiles(times: Float64Array, since: number): Reached {
  const passed = times
    .filter((time) => !Number.isNaN(time))
    .map((time) => Math.max(0, time - since))
    .sort()
  const at = (share: number) =>
    Math.round(passed[Math.min(passed.length - 1, Math.ceil(share * passed.length) - 1)] ?? 0)
  return { peers: passed.length, p50: at(0.5), p95: at(0.95), p99: at(0.99), p9999: at(0.9999), max: at(1) }
}

/** 201 quantiles of times since a moment, from the least to the most, ms; none if there are no times. */
export function quantilesOf(times: Float64Array, since: number): number[] {
  const passed = times
    .filter((time) => !Number.isNaN(time))
    .map((time) => Math.max(0, time - since))
    .sort()
  if (passed.length === 0) return []
  const at = (index: number) => passed[Math.min(passed.length - 1, Math.floor((index / 200) * passed.length))]!
  return Array.from({ length: 201 }, (_, index) => Math.round(at(index) * 1000) / 1000)
}
