/**
 * The census: how many peers of the whole fleet run, simulate or failed a version (SPEC O21 to O24). Each peer adds itself to
 * HyperLogLog sketches, which neighbours merge, so the state is constant in the size of the fleet. Sketches cannot forget, so they are
 * rebuilt in numbered epochs: in a new one each peer adds only what it is then. Peers enter the highest epoch that they receive, and no
 * clocks are compared.
 */

import { shortHash } from '../../names.ts'
import { SmallMap } from '../../small-map.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { type Element, EMPTY, elementOf, estimate, type Sketch, union, withElement } from '../protocol/hyperloglog.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import {
  type Count,
  type Counted,
  type CountedVersion,
  type CountedVersions,
  checksumOf,
  countedVersions,
  HOUR_MS,
  keyOf,
  type Line,
  mergeLines,
  mostUrgentNew
} from './census-line.ts'
import { CensusPace } from './census-pace.ts'
import { countHosts, countPeers, type PeerCounts, type Sketches } from './census-reading.ts'
import { leastNews } from './watched-upgrades.ts'

const NONE: readonly Count[] = []
const NOT_COUNTED: CountedVersions = { byKey: new Map(), byObject: new Map() }

export interface CensusReading extends PeerCounts {
  /** The counts may include peers that changed up to this time ago, ms. */
  ageMs: number
  /** News of the last so many ms has not come from everywhere. */
  newsMs: number
}

type Lines = SmallMap<string, Line>

/** The counts in a message. */
type Counts = Pick<MessageOf<'census'>, 'epoch' | 'lines' | 'before' | 'whole'>

export class Census {
  readonly #context: PeerContext
  readonly #element: Element
  readonly #pace: CensusPace
  #epoch = 1
  #enteredAt: number | undefined
  /** First `tick` of this process. */
  #startedAt: number | undefined
  /** When a new epoch begins, ms; undefined until this one counts a peer as something that it no longer is. */
  #endsAt: number | undefined
  #lines: Lines = new SmallMap()
  /** The lines of the last epoch, which complete the readings until this one has settled. */
  #previous: Lines = new SmallMap()
  #own: readonly Count[] = NONE
  /** All that neighbours counted is merged here. There are no readings before that. */
  #isComplete = false
  #digest: string | undefined
  /** Grows with whatever may change a reading. */
  #changes = 0
  #reads = 0
  /** What lines count, for the log and the statements of these sizes. */
  #counted = NOT_COUNTED
  #knownLog = -1
  #knownStatements = -1

  constructor(context: PeerContext) {
    this.#context = context
    this.#pace = new CensusPace(context)
    this.#element = elementOf(context.hash53(`census/${context.self}`))
  }

  #onChange(): void {
    this.#changes += 1
    this.#context.report('counts')
  }
  /** For one that keeps what it made of earlier readings until this grows. */
  readChanges(): number {
    this.#reads += 1
    return this.#changes
  }
  /** Calls of `read` and `readChanges`. What was decided while this grew has to be decided again when the counts change. */
  get reads(): number {
    return this.#reads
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
    return this.#pace.schedule(this.#context.limits.censusMs, now)
  }

  /** When counts are to be sent in a large fleet, with a round of anti-entropy or without one, ms; Infinity if there are no new ones. */
  get dueAt(): number {
    return this.#pace.dueAt
  }

  /** The counts to send with a summary now; undefined if none are due. */
  takeDue(now: number): Counts | undefined {
    this.#checkAge(now)
    if (!this.#pace.isDue(now)) return undefined
    const { lineages } = this.#context.log.schema
    this.#pace.onSpread(now, () => Math.max(...[...lineages.keys()].map((object) => this.countHosts(object))))
    return this.#countsToSend(false)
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
    if (!this.#pace.mayExchange(now) || census === this.digest) return undefined
    this.#pace.onExchanged(now)
    this.#send(from, true, false)
    return undefined
  }

  /** Returns within which time a round should spread new counts, ms; undefined if there are none, or `dueAt` covers them. */
  onMessage(from: string, message: MessageOf<'census'>, now: number): number | undefined {
    // The answer to it reaches one neighbour, so this counts as an exchange.
    if (message.answer) this.#pace.onExchanged(now)
    return this.#receive(from, message, now)
  }

  #receive(from: string, message: Counts & { digest: string; answer: boolean }, now: number): number | undefined {
    this.#enteredAt ??= now
    if (message.epoch > this.#epoch && this.#mayEnter(message.epoch, now)) this.#enter(message.epoch, now)
    let soonMs: number | undefined
    if (message.epoch === this.#epoch) {
      // What a peer that has just started learns from one that ran is no news to others.
      const isNews = this.#isComplete || !message.whole
      soonMs = this.#merge(this.#lines, message.lines, isNews, now)
      if (message.before.length > 0) {
        this.#merge(this.#previous, message.before, isNews, now)
        // `tick` drops them once this epoch has settled.
        this.#context.report('epoch')
      }
      if (message.whole) this.#markComplete()
      if (soonMs !== undefined) this.#onChange()
    }
    // The digest costs more than all else here, and most messages want no answer.
    const mayLack = message.answer && message.epoch <= this.#epoch
    if (mayLack && ((this.#isComplete && !message.whole) || message.digest !== this.digest))
      this.#send(from, false, !message.whole)
    return soonMs === undefined ? undefined : this.#pace.schedule(soonMs, now)
  }

  /** Schedules may wait for a changed count: then exchanges are frequent for some time. @param before what the line counted as running it */
  #noteNews(key: string, before: Sketch | undefined, now: number): void {
    const share = leastNews(this.#context.log.schema, key)
    if (share === undefined) return
    if (share === 0 || this.#hasGrown(key, before ?? EMPTY, share)) this.#pace.onUrgentNews(now)
  }

  /** Peers that the last epoch had counted are not new: each epoch would begin with a burst. */
  #hasGrown(key: string, before: Sketch, share: number): boolean {
    const last = this.#previous.get(key)?.run ?? EMPTY
    const count = estimate(union(this.#lines.get(key)?.run ?? EMPTY, last))
    return count - estimate(union(before, last)) >= share * count
  }

  /** The estimated numbers of peers; undefined while the census is incomplete. */
  read(entry: Entry, object: string, now: number): CensusReading | undefined {
    this.#reads += 1
    const key = keyOf(object, shortHash(entry.hash))
    if (!this.#isComplete || this.#enteredAt === undefined || !this.#refresh().byKey.has(key)) return undefined
    const sketches = this.#sketchesOf(object)
    const isSettled = now >= this.#enteredAt + this.#settleMs
    return {
      ...countPeers(sketches, entry.version),
      ageMs: now - this.#enteredAt + (isSettled ? 0 : this.#epochMs),
      newsMs: this.#pace.spreadMs(countHosts(sketches), leastNews(this.#context.log.schema, key) === 0)
    }
  }

  /** How many peers host an object with state. */
  countHosts(object: string): number {
    return countHosts(this.#sketchesOf(object))
  }

  /** Of this epoch and the last together. */
  #sketchesOf(object: string): Sketches {
    const sketches = new SmallMap<number, Record<Counted, Sketch>>()
    for (const counted of this.#refresh().byObject.get(object) ?? []) {
      const [line, last] = [this.#lineOf(this.#lines, counted), this.#lineOf(this.#previous, counted)]
      const both = (what: Counted): Sketch => union(line[what] ?? EMPTY, last[what] ?? EMPTY)
      sketches.set(counted.entry.version, { run: both('run'), simulate: both('simulate'), failed: both('failed') })
    }
    return sketches
  }

  /** This peer has served a call at this version of an object. */
  onCall(object: string, version: number): void {
    this.#refresh()
    this.#noteCall(object, version, Math.floor(this.#context.unixTime() / HOUR_MS))
  }

  /** A version without a line counts for the oldest one that has a line: retiring that version would retire the older ones, too. */
  #noteCall(object: string, version: number, hour: number): void {
    const versions = this.#counted.byObject.get(object) ?? []
    const counted = versions.findLast(({ entry }) => entry.version <= version) ?? versions[0]
    if (counted === undefined) return
    const line = this.#lineOf(this.#lines, counted)
    if (line.called >= hour) return
    this.#lines.set(counted.key, { ...line, called: hour })
    this.#digest = undefined
  }

  /** The oldest version of an object that has a line; 0 if the object is not known. */
  oldestVersion(object: string): number {
    return this.#refresh().byObject.get(object)?.[0]?.entry.version ?? 0
  }

  /** Start of the hour in which any peer last answered a call at this version, Unix ms; 0 if none is known. */
  lastCall(object: string, entry: Entry): number {
    this.#refresh()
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
    this.#pace.onNewEpoch()
    this.#addOwn()
  }

  #expire(now: number): void {
    if (this.#endsAt !== undefined) return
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

  /** Merges a neighbour's lines. Returns within which time the result should spread, ms; undefined if nothing changed. */
  #merge(lines: Lines, theirs: MessageOf<'census'>['lines'], isNews: boolean, now: number): number | undefined {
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
      this.#digest = undefined
      const what = mostUrgentNew(line, merged, this.#previous.get(key))
      if (isNews && what !== undefined) this.#noteNews(key, what === 'failed' ? undefined : line.run, now)
      // Counts of the last epoch are not new, but spread until all peers have equal lines.
      const { censusMs } = this.#context.limits
      const withinMs = what === undefined ? censusMs * 5 : what === 'failed' ? censusMs / 5 : censusMs
      soonMs = Math.min(soonMs ?? withinMs, withinMs)
    }
    return soonMs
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

  /** Recomputes the counted versions after a change of log or statements. */
  #refresh(): CountedVersions {
    const { log, statements } = this.#context
    if (log.size === this.#knownLog && statements.size === this.#knownStatements) return this.#counted
    this.#knownLog = log.size
    this.#knownStatements = statements.size
    const counted = countedVersions(log.schema)
    this.#counted = counted
    this.#digest = undefined
    const tooOld = [...this.#lines.values()].filter(({ object, version }) => version < this.oldestVersion(object))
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
    for (const { object, version, called } of tooOld) this.#noteCall(object, version, called)
    this.#addOwn()
    return counted
  }
}

const same = (a: Count, b: Count): boolean => a.object === b.object && a.entry === b.entry && a.what === b.what
