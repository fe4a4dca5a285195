/**
 * The census: how many peers of the whole fleet run, simulate or failed a version (SPEC O21 to O24). Each peer adds itself to
 * HyperLogLog sketches, which neighbours merge, so the state is constant in the size of the fleet. Sketches cannot forget, so they are
 * rebuilt in numbered epochs: in a new one each peer adds only what it is then. Peers enter the highest epoch that they receive, and no
 * clocks are compared.
 */

import { shortHash } from '../../names.ts'
import { SmallMap } from '../../small-map.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import {
  type Element,
  EMPTY,
  elementOf,
  estimate,
  REGISTERS,
  type Sketch,
  union,
  withElement
} from '../protocol/hyperloglog.ts'
import { MAX_COUNTED_VERSIONS, type MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { COUNTED, type Count, type Counted, checksumOf, HOUR_MS, keyOf, type Line, mergeLines } from './census-line.ts'
import { leastNews } from './watched-upgrades.ts'

const NONE: readonly Count[] = []
/** Peers from which on counts are exchanged most rarely; in smaller fleets there is less to send. */
const LARGE = 2000
/** Before all times, ms. */
const LONG_AGO = -(1 << 30)

export interface CensusReading {
  /** Peers at this version or a later one. */
  reached: number
  run: number
  simulate: number
  failed: number
  /** The counts may include peers that changed up to this time ago, ms. */
  ageMs: number
  /** News of the last so many ms has not come from everywhere. */
  newsMs: number
}

type Lines = SmallMap<string, Line>

/** A version that lines count. */
interface CountedVersion {
  /** Of its line. One string for all peers that share a schema, so that tables find it at once. */
  readonly key: string
  readonly object: string
  /** First 16 digits of the entry's hash. */
  readonly short: string
  readonly entry: Entry
}

/** The counted versions of a schema, by key and by object. */
interface CountedVersions {
  readonly byKey: ReadonlyMap<string, CountedVersion>
  readonly byObject: ReadonlyMap<string, readonly CountedVersion[]>
}

const NOT_COUNTED: CountedVersions = { byKey: new Map(), byObject: new Map() }

/** The counts in a message. */
type Counts = Pick<MessageOf<'census'>, 'epoch' | 'lines' | 'before' | 'whole'>

export class Census {
  readonly #context: PeerContext
  readonly #element: Element
  #epoch = 1
  #enteredAt: number | undefined
  /** First `tick` of this process. */
  #startedAt: number | undefined
  /** When a new epoch begins, ms; undefined while no count is outdated. */
  #endsAt: number | undefined
  #lines: Lines = new SmallMap()
  /** The lines of the last epoch, which complete the readings until this one has settled. */
  #previous: Lines = new SmallMap()
  #own: readonly Count[] = NONE
  /** This epoch counts a peer as something that it no longer is. */
  #isOutdated = false
  /** All that neighbours counted is merged here. There are no readings before that. */
  #isComplete = false
  /** Last exchange with a neighbour, and the next one that is due, ms. */
  #sentAt = LONG_AGO
  #dueAt: number | undefined
  /** Peers of the fleet, at most `LARGE`. */
  #size = 0
  /** Until then exchanges are frequent, since schedules may wait for a count that changed, ms. */
  #urgentUntil = LONG_AGO
  #digest: string | undefined
  /** Grows with every change of `#lines` by a merge. */
  #linesChanged = 0
  /** Grows with whatever may change a reading. */
  #changes = 0
  /** What lines count, for the log and the statements of these sizes. */
  #counted = NOT_COUNTED
  #knownLog = -1
  #knownStatements = -1
  constructor(context: PeerContext) {
    this.#context = context
    this.#element = elementOf(context.hash53(`census/${context.self}`))
  }

  #onChange(): void {
    this.#changes += 1
    this.#context.report('counts')
  }
  get changes(): number {
    return this.#changes
  }

  /** Equal on peers with equal lines. */
  get digest(): string {
    this.#refresh()
    if (this.#digest !== undefined) return this.#digest
    let sum = 0
    this.#lines.forEach((line, key) => {
      sum = (sum + checksumOf(key, line)) % 2 ** 32
    })
    this.#digest = this.#lines.size === 0 ? '' : `${this.#epoch}.${sum.toString(16)}`
    return this.#digest
  }

  /** Sets what this peer counts itself as. What it no longer is stays counted until the next epoch. Returns as `onMessage` does. */
  setOwn(counts: readonly Count[], now: number): number | undefined {
    const isStill = (count: Count) => counts.some((one) => same(one, count))
    const hasAll = this.#own.every(isStill)
    // The sketches hold it already: an epoch begins with it, and a merge takes nothing away.
    if (hasAll && counts.length === this.#own.length) return undefined
    if (!hasAll) this.#expire(now)
    // After a change of log or statements this adds what `#own` says, and would hide that it is new.
    this.#refresh()
    this.#own = counts
    const added = this.#addOwn()
    if (added === undefined) return undefined
    this.#noteNews(added.key, added.before, now)
    return this.#schedule(this.#context.limits.censusMs, now)
  }

  /** When counts are to be sent in a large fleet, with a round of anti-entropy or without one, ms; Infinity if there are no new ones. */
  get dueAt(): number {
    return this.#dueAt ?? Number.POSITIVE_INFINITY
  }

  /** The counts to send with a summary now; undefined if none are due. */
  takeDue(now: number): Counts | undefined {
    this.#checkAge(now)
    // Slightly early with a summary that is sent anyway costs less than a summary for it soon after.
    if (now < this.dueAt - this.#intervalMs(now) / 5) return undefined
    this.#sentAt = now
    this.#dueAt = undefined
    // The size grows within an epoch only, so once at its maximum it need not be computed again.
    if (this.#size < LARGE) this.#size = this.#measureSize()
    return this.#countsToSend(false)
  }

  #measureSize(): number {
    const sizes = [...this.#context.log.schema.lineages.keys()].map((object) => this.countHosts(object))
    return Math.min(LARGE, Math.max(...sizes))
  }

  /** A peer left the fleet, or its record was dropped. */
  onRemoved(now: number): void {
    this.#expire(now)
  }

  /** Starts a new epoch when one is due. Returns when that is, ms. */
  tick(now: number): number {
    this.#enteredAt ??= now
    this.#checkAge(now)
    const settlesAt = this.#enteredAt + this.#settleMs
    if (now >= settlesAt && this.#previous.size > 0) {
      this.#previous.clear()
      this.#onChange()
    }
    if (this.#endsAt !== undefined && now >= this.#endsAt) this.#enter(this.#epoch + 1, now)
    const endsAt = this.#endsAt ?? Number.POSITIVE_INFINITY
    return this.#previous.size > 0 ? Math.min(endsAt, this.#enteredAt + this.#settleMs) : endsAt
  }

  /** After some rounds the counts include those of all neighbours. */
  #checkAge(now: number): void {
    this.#startedAt ??= now
    if (now >= this.#startedAt + this.#context.limits.epochMs / 6) this.#markComplete()
  }

  #markComplete(): void {
    if (!this.#isComplete) this.#onChange()
    this.#isComplete = true
  }

  /** If the neighbour's counts differ, both send theirs. Returns as `onMessage` does. */
  onSummary(from: string, { census, counts }: MessageOf<'summary'>, now: number): number | undefined {
    if (counts !== undefined) return this.#receive(from, { ...counts, digest: census, answer: !counts.whole }, now)
    // The digest costs more than all else here.
    if (now < this.#sentAt + this.#intervalMs(now) || census === this.digest) return undefined
    this.#sentAt = now
    this.#send(from, true, false)
    return undefined
  }

  /** Returns within which time a round should spread new counts, ms; undefined if there are none, or `dueAt` covers them. */
  onMessage(from: string, message: MessageOf<'census'>, now: number): number | undefined {
    // The answer to it reaches one neighbour, so this counts as an exchange.
    if (message.answer) this.#sentAt = now
    return this.#receive(from, message, now)
  }

  #receive(from: string, message: Counts & { digest: string; answer: boolean }, now: number): number | undefined {
    this.#enteredAt ??= now
    if (message.epoch > this.#epoch && this.#mayEnter(message.epoch, now)) this.#enter(message.epoch, now)
    let soonMs: number | undefined
    if (message.epoch === this.#epoch) {
      const before = this.#linesChanged
      soonMs = this.#merge(this.#lines, message.lines, now)
      if (message.before.length > 0) {
        this.#merge(this.#previous, message.before, now)
        // `tick` drops them once this epoch has settled.
        this.#context.report('epoch')
      }
      if (message.whole) this.#markComplete()
      // Counts of the last epoch are not new, but spread until all peers have equal lines.
      if (this.#linesChanged !== before) {
        soonMs ??= this.#context.limits.censusMs * 5
        this.#onChange()
      }
    }
    // The digest costs more than all else here, and most messages want no answer.
    const mayLack = message.answer && message.epoch <= this.#epoch
    if (mayLack && ((this.#isComplete && !message.whole) || message.digest !== this.digest))
      this.#send(from, false, !message.whole)
    return soonMs === undefined ? undefined : this.#schedule(soonMs, now)
  }

  /** Schedules may wait for a changed count: then exchanges are frequent for some time. @param before what the line counted as running it */
  #noteNews(key: string, before: Sketch | undefined, now: number): void {
    const share = leastNews(this.#context.log.schema, key)
    if (share === undefined) return
    const count = share === 0 ? 0 : estimate(this.#lines.get(key)?.run ?? EMPTY)
    if (share === 0 || count - estimate(before ?? EMPTY) >= share * count)
      this.#urgentUntil = now + this.#context.limits.censusLargeMs / 2
  }

  /**
   * Schedules the next exchange. In a small fleet a round is brought forward. In a large one counts change all the time while an upgrade
   * rolls out, so each peer limits its rate of exchanges, unless the counts are urgent.
   */
  #schedule(soonMs: number, now: number): number | undefined {
    if (!this.#context.fleet.estimatesByCensus) return soonMs
    const isUrgent = now < this.#urgentUntil
    if (!isUrgent && this.#dueAt !== undefined) return undefined
    const intervalMs = isUrgent ? soonMs : this.#intervalMs(now)
    // Peers that send at different times pass news on several times within an interval, not once.
    const hopMs = Math.ceil(intervalMs * this.#context.generator.fraction())
    this.#dueAt = Math.min(this.dueAt, Math.max(now + hopMs, this.#sentAt + intervalMs))
    this.#context.report('nextRound')
    return undefined
  }

  /** Least time between two exchanges. */
  #intervalMs(now: number): number {
    if (!this.#context.fleet.estimatesByCensus) return 0
    if (now < this.#urgentUntil) return this.#context.limits.censusMs / 12
    return this.#slowMs
  }

  /** The same while counts are not urgent. */
  get #slowMs(): number {
    const { censusMs, censusLargeMs } = this.#context.limits
    return Math.max(2 * censusMs, Math.round((censusLargeMs * this.#size) / LARGE))
  }

  /** The estimated numbers of peers; undefined while the census is incomplete. */
  read(entry: Entry, object: string, now: number): CensusReading | undefined {
    const key = keyOf(object, shortHash(entry.hash))
    if (!this.#isComplete || this.#enteredAt === undefined || !this.#refresh().byKey.has(key)) return undefined
    const [reached, later] = [this.#reached(object, entry.version), this.#reached(object, entry.version + 1)].map(
      estimate
    )
    const run = countCurrent(estimate(this.#sketch(key, 'run')), reached!, later!)
    const simulate = countCurrent(estimate(this.#sketch(key, 'simulate')), this.countHosts(object), reached!)
    // A peer that failed, and later reached the version by a retry, does not count as failed.
    const failedOnce = this.#sketch(key, 'failed')
    const failedOrReached = estimate(union(failedOnce, this.#reached(object, entry.version)))
    const failed = countCurrent(estimate(failedOnce), failedOrReached, reached!)
    const settled = now >= this.#enteredAt + this.#settleMs
    const ageMs = now - this.#enteredAt + (settled ? 0 : this.#epochMs)
    return {
      reached: Math.round(reached!),
      run: Math.round(run),
      simulate: Math.round(simulate),
      failed: Math.round(failed),
      ageMs,
      newsMs: this.#spreadMs(object, key)
    }
  }

  /** How long news takes from any peer to all: in each interval everybody who has it passes it on, so it takes the logarithm of the fleet. */
  #spreadMs(object: string, key: string): number {
    const { fleet, limits, log } = this.#context
    if (!fleet.estimatesByCensus) return 0
    const isFast = leastNews(log.schema, key) === 0 || this.#context.time < this.#urgentUntil
    const intervalMs = isFast ? limits.censusMs : this.#slowMs
    return Math.round(intervalMs * Math.log(Math.max(2, this.countHosts(object))))
  }

  /** How many peers host an object with state. */
  countHosts(object: string): number {
    return Math.round(estimate(this.#reached(object, 1)))
  }

  /** This peer answered a call at this version of an object. */
  onCall(object: string, version: number): void {
    const entry = this.#context.log.schema.at(object, version)?.entry
    const key = keyOf(object, entry === undefined ? '' : shortHash(entry.hash))
    const line = this.#lineAt(this.#lines, key)
    const hour = Math.floor(this.#context.unixTime() / HOUR_MS)
    if (line === undefined || line.called >= hour) return
    this.#lines.set(key, { ...line, called: hour })
    this.#digest = undefined
  }

  /** Start of the hour in which any peer last answered a call at this version, Unix ms; 0 if none is known. */
  lastCall(object: string, entry: Entry): number {
    return (this.#lines.get(keyOf(object, shortHash(entry.hash)))?.called ?? 0) * HOUR_MS
  }

  /** Counts take longer to reach every peer of a large fleet, where exchanges are rarer. */
  get #epochMs(): number {
    return this.#context.limits.epochMs * this.#context.fleet.epochFactor
  }
  get #settleMs(): number {
    return (this.#epochMs * 2) / 3
  }

  /** Limits how fast epochs pass, so that a faulty peer can neither keep the census unsettled nor exhaust their numbers (SPEC O22). */
  #mayEnter(epoch: number, now: number): boolean {
    const leastMs = this.#context.limits.epochMs / 4
    if (epoch > Math.max(this.#epoch + 1, this.#context.unixTime() / leastMs)) return false
    return !this.#isComplete || now >= this.#enteredAt! + leastMs
  }

  #enter(epoch: number, now: number): void {
    this.#previous = new SmallMap([...this.#previous, ...this.#lines])
    const called = [...this.#lines].filter(([, line]) => line.called > 0)
    this.#lines = new SmallMap(called.map(([key, { run: _, simulate: __, failed: ___, ...rest }]) => [key, rest]))
    this.#digest = undefined
    this.#onChange()
    this.#epoch = epoch
    this.#enteredAt = now
    this.#context.report('epoch')
    this.#endsAt = undefined
    this.#isOutdated = false
    this.#size = 0
    this.#addOwn()
  }

  #expire(now: number): void {
    if (this.#isOutdated) return
    this.#isOutdated = true
    // The first peer to start an epoch takes all others along. The random part makes it few that start at once.
    const waitMs = this.#epochMs * (1 + this.#context.generator.fraction() / 2)
    this.#endsAt = Math.ceil(Math.max(now, (this.#enteredAt ?? now) + waitMs))
    this.#context.report('epoch')
  }

  /** Adds this peer to the sketches. Returns a line in which it is new, if any, and what that counted as running it before. */
  #addOwn(): { key: string; before: Sketch | undefined } | undefined {
    let added: { key: string; before: Sketch | undefined } | undefined
    for (const { object, entry, what } of this.#own) {
      const line = this.#lineAt(this.#lines, keyOf(object, entry))
      if (line === undefined) continue
      const sketch = withElement(line[what] ?? EMPTY, this.#element)
      if (sketch === line[what]) continue
      this.#lines.set(keyOf(object, entry), { ...line, [what]: sketch })
      this.#digest = undefined
      this.#onChange()
      added = { key: keyOf(object, entry), before: what === 'failed' ? undefined : line.run }
    }
    return added
  }

  /** A line without failures that a later `retry` invalidated; undefined if the version is not counted. */
  #lineAt(lines: Lines, key: string): Line | undefined {
    const counted = this.#refresh().byKey.get(key)
    return counted === undefined ? undefined : this.#lineOf(lines, counted)
  }

  #lineOf(lines: Lines, { key, object, short, entry }: CountedVersion): Line {
    const retries = this.#context.statements.retries(entry.hash, '')
    const line = lines.get(key) ?? { object, version: entry.version, entry: short, retries, called: 0 }
    if (line.retries === retries) return line
    const { failed: _, ...rest } = line
    return { ...rest, retries }
  }

  /** Merges a neighbour's lines. Returns within which time new counts should spread, ms. */
  #merge(lines: Lines, theirs: MessageOf<'census'>['lines'], now: number): number | undefined {
    let soonMs: number | undefined
    const { byObject } = this.#refresh()
    for (const other of theirs) {
      const counted = byObject.get(other.object)?.find(({ short }) => short === other.entry)
      if (counted === undefined) continue
      const { key } = counted
      const line = this.#lineOf(lines, counted)
      const merged = mergeLines(line, other, this.#context.unixTime())
      if (merged === line && lines.has(key)) continue
      lines.set(key, merged)
      if (lines === this.#lines) {
        this.#digest = undefined
        this.#linesChanged += 1
      }
      const what = this.#mostUrgentNew(key, line, merged)
      if (what === undefined) continue
      this.#noteNews(key, what === 'failed' ? undefined : line.run, now)
      const { censusMs } = this.#context.limits
      soonMs = Math.min(soonMs ?? censusMs, what === 'failed' ? censusMs / 5 : censusMs)
    }
    return soonMs
  }

  /** The most urgent sketch that gained peers. Those that the last epoch had counted are not new. */
  #mostUrgentNew(key: string, line: Line, merged: Line): Counted | undefined {
    const before = this.#previous.get(key)
    const isNew = (what: Counted): boolean => {
      const sketch = merged[what]
      if (sketch === undefined || sketch === line[what]) return false
      const last = before?.[what]
      if (last === undefined) return true
      const known = union(line[what] ?? EMPTY, last)
      return union(known, sketch) !== known
    }
    return isNew('failed') ? 'failed' : COUNTED.find(isNew)
  }

  #send(to: string, answer: boolean, before: boolean): void {
    const message = { kind: 'census' as const, digest: this.digest, ...this.#countsToSend(before), answer }
    this.#context.outbox.send({ type: 'send', to, message })
  }

  #countsToSend(before: boolean): Counts {
    return {
      epoch: this.#epoch,
      lines: [...this.#lines.values()],
      before: before ? [...this.#previous.values()] : [],
      whole: this.#isComplete
    }
  }

  #sketch(key: string, what: Counted): Sketch {
    const line = this.#lineAt(this.#lines, key)
    const last = this.#lineAt(this.#previous, key)
    return union(line?.[what] ?? EMPTY, last?.[what] ?? EMPTY)
  }

  /** Peers that run this version or a later one. */
  #reached(object: string, version: number): Sketch {
    let all = EMPTY
    for (const [key, one] of this.#refresh().byKey)
      if (one.object === object && one.entry.version >= version) all = union(this.#sketch(key, 'run'), all)
    return all
  }

  /** Recomputes the counted versions after a change of log or statements. */
  #refresh(): CountedVersions {
    const { log, statements } = this.#context
    if (log.size === this.#knownLog && statements.size === this.#knownStatements) return this.#counted
    this.#knownLog = log.size
    this.#knownStatements = statements.size
    const counted = countedVersions(log.schema)
    this.#counted = counted
    this.#digest = undefined
    for (const lines of [this.#lines, this.#previous]) {
      for (const [key, known] of lines) {
        const line = this.#lineAt(lines, key)
        if (line === undefined) lines.delete(key)
        else lines.set(key, line)
        // A retry invalidated this peer's failure, which its next record will no longer contain.
        const isLifted = (one: Count) => one.what === 'failed' && keyOf(one.object, one.entry) === key
        if (line !== known) this.#own = this.#own.filter((one) => !isLifted(one))
      }
    }
    this.#addOwn()
    return counted
  }
}

/** Simulated peers that share a schema share this. */
const COUNTED_BY = new WeakMap<Schema, CountedVersions>()

function countedVersions(schema: Schema): CountedVersions {
  const known = COUNTED_BY.get(schema)
  if (known !== undefined) return known
  const byObject = new Map<string, CountedVersion[]>()
  for (const [object, versions] of schema.lineages) {
    const counted = versions.slice(-MAX_COUNTED_VERSIONS).map(({ entry }): CountedVersion => {
      const short = shortHash(entry.hash)
      return { key: keyOf(object, short), object, short, entry }
    })
    byObject.set(object, counted)
  }
  const byKey = new Map([...byObject.values()].flat().map((one) => [one.key, one]))
  const counted = { byKey, byObject }
  COUNTED_BY.set(schema, counted)
  return counted
}

/**
 * Peers that still are what they were counted as. `counted` includes those that moved on, and `all - beyond` does not, but its error grows
 * with `all`: so it is used only where the two differ by more than a standard deviation.
 */
function countCurrent(counted: number, all: number, beyond: number): number {
  const current = Math.max(0, all - beyond)
  return counted - current > Math.sqrt((counted * all) / REGISTERS) ? current : counted
}

const same = (a: Count, b: Count): boolean => a.object === b.object && a.entry === b.entry && a.what === b.what
