/**
 * The census estimates how many peers in the whole fleet run, simulate or have failed each version (SPEC O21 to O24). Each peer
 * adds itself to HyperLogLog sketches, and neighbours merge them, so the size of the state does not depend on the size of the
 * fleet.
 *
 * Elements cannot be removed from a sketch, so the sketches are rebuilt in numbered epochs. In a new epoch, each peer adds only
 * its current state. Peers adopt the highest epoch that they receive, so their clocks need not agree.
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
  countedVersions,
  HOUR_MS,
  keyOf,
  type Line,
  lineChecksum,
  mergeLines,
  mostUrgentNew
} from './census-line.ts'
import { CensusPace } from './census-pace.ts'
import { countHosts, countPeers, type PeerCounts, type Sketches } from './census-reading.ts'
import { urgentGrowthShare } from './watched-upgrades.ts'

const NONE: readonly Count[] = []
const NOT_COUNTED: CountedVersions = { byKey: new Map(), byObject: new Map() }

export interface CensusReading extends PeerCounts {
  /** The maximum age of the counts. They may include states that peers have left within this time. */
  ageMs: number
  /** Changes more recent than this may not have arrived from all peers yet. */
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
  /** The time of the first `tick` in this process. */
  #startedAt: number | undefined
  /** The time at which the next epoch starts. It is undefined as long as no count in this epoch is outdated. */
  #endsAt: number | undefined
  #lines: Lines = new SmallMap()
  /** The lines of the previous epoch. Readings include them until the current epoch has settled. */
  #previous: Lines = new SmallMap()
  #own: readonly Count[] = NONE
  /** Whether the counts of the neighbours have been merged. No readings are available before then. */
  #isComplete = false
  #digest: string | undefined
  /** A counter that increases whenever a reading may have changed. */
  #changes = 0
  #reads = 0
  /** The counted versions, and the sizes of the upgrade log and the statement set from which they were computed. */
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
  /** Returns the change counter. A caller can cache results that are based on readings until the counter increases. */
  readChanges(): number {
    this.#reads += 1
    return this.#changes
  }
  /** The number of calls to `read` and `readChanges`. If the number increases during a decision, the decision depends on the census. */
  get reads(): number {
    return this.#reads
  }

  /** A digest that is equal on peers whose lines are equal. */
  get digest(): string {
    this.#refresh()
    if (this.#digest !== undefined) return this.#digest
    let sum = 0
    this.#lines.forEach((line, key) => {
      sum = (sum + lineChecksum(key, line)) % 2 ** 32
    })
    this.#digest = this.#lines.size === 0 ? '' : `${this.#epoch}.${sum.toString(16)}`
    return this.#digest
  }

  /**
   * Sets the sketches that this peer belongs in. The peer also stays in its old sketches until the next epoch. The return value
   * is the same as for `onMessage`.
   */
  setOwn(counts: readonly Count[], now: number): number | undefined {
    const isStill = (count: Count) => counts.some((one) => same(one, count))
    const hasAll = this.#own.every(isStill)
    // The sketches already contain this peer, because it is added at the start of each epoch and merges never remove it.
    if (hasAll && counts.length === this.#own.length) return undefined
    if (!hasAll) this.#expire(now)
    // Refresh before `#own` changes. Otherwise the refresh could add the new counts, and `#addOwn` would not report them as
    // new.
    this.#refresh()
    this.#own = counts
    const added = this.#addOwn()
    if (added === undefined) return undefined
    this.#noteNews(added.key, added.before, now)
    return this.#pace.schedule(this.#context.limits.censusMs, now)
  }

  /** In a large fleet, the time at which this peer sends its new counts, even if no round is due. It is Infinity if there are none. */
  get dueAt(): number {
    return this.#pace.dueAt
  }

  /** Returns the counts to attach to a summary now, or undefined if none are due. */
  takeDue(now: number): Counts | undefined {
    this.#checkAge(now)
    if (!this.#pace.isDue(now)) return undefined
    const { lineages } = this.#context.log.schema
    this.#pace.onSpread(now, () => Math.max(...[...lineages.keys()].map((object) => this.countHosts(object))))
    return this.#countsToSend(false)
  }

  /** Schedules a new epoch, because a peer has left the fleet or its record was dropped. */
  onRemoved(now: number): void {
    this.#expire(now)
  }

  /** Starts a new epoch if one is due. Returns the time at which to run again. */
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

  /** Assumes that the counts of all neighbours have arrived once this peer has run for several rounds. */
  #checkAge(now: number): void {
    this.#startedAt ??= now
    if (now >= this.#startedAt + this.#context.limits.epochMs / 6) this.#markComplete()
  }

  #markComplete(): void {
    if (!this.#isComplete) this.#onChange()
    this.#isComplete = true
  }

  /** Starts an exchange of counts if the neighbour's digest differs. The return value is the same as for `onMessage`. */
  onSummary(from: string, { census, counts }: MessageOf<'summary'>, now: number): number | undefined {
    if (counts !== undefined) return this.#receive(from, { ...counts, digest: census, answer: !counts.whole }, now)
    // Check the rate limit first, because computing the digest is the most expensive part.
    if (!this.#pace.mayExchange(now) || census === this.digest) return undefined
    this.#pace.onExchanged(now)
    this.#send(from, true, false)
    return undefined
  }

  /** Returns the delay within which a round should spread new counts, or undefined if there are none or `dueAt` covers them. */
  onMessage(from: string, message: MessageOf<'census'>, now: number): number | undefined {
    // The response sends the counts to one neighbour, so this counts as an exchange.
    if (message.answer) this.#pace.onExchanged(now)
    return this.#receive(from, message, now)
  }

  #receive(from: string, message: Counts & { digest: string; answer: boolean }, now: number): number | undefined {
    this.#enteredAt ??= now
    if (message.epoch > this.#epoch && this.#mayEnter(message.epoch, now)) this.#enter(message.epoch, now)
    let soonMs: number | undefined
    if (message.epoch === this.#epoch) {
      // The counts that a newly started peer learns from an established peer are not new to the rest of the fleet.
      const isNews = this.#isComplete || !message.whole
      soonMs = this.#merge(this.#lines, message.lines, isNews, now)
      if (message.before.length > 0) {
        this.#merge(this.#previous, message.before, isNews, now)
        // `tick` drops the lines of the previous epoch once this epoch has settled.
        this.#context.report('epoch')
      }
      if (message.whole) this.#markComplete()
      if (soonMs !== undefined) this.#onChange()
    }
    // Avoid computing the digest, which is expensive, for the many messages that need no response.
    const mayLack = message.answer && message.epoch <= this.#epoch
    if (mayLack && ((this.#isComplete && !message.whole) || message.digest !== this.digest))
      this.#send(from, false, !message.whole)
    return soonMs === undefined ? undefined : this.#pace.schedule(soonMs, now)
  }

  /** Speeds up exchanges if schedules may be waiting for the changed count. @param before the line's `run` sketch before the change */
  #noteNews(key: string, before: Sketch | undefined, now: number): void {
    const share = urgentGrowthShare(this.#context.log.schema, key)
    if (share === undefined) return
    if (share === 0 || this.#hasGrown(key, before ?? EMPTY, share)) this.#pace.onUrgentNews(now)
  }

  /** Ignores the peers that the previous epoch counted. Otherwise every epoch would start with a burst of messages. */
  #hasGrown(key: string, before: Sketch, share: number): boolean {
    const last = this.#previous.get(key)?.run ?? EMPTY
    const count = estimate(union(this.#lines.get(key)?.run ?? EMPTY, last))
    return count - estimate(union(before, last)) >= share * count
  }

  /** Returns the estimated numbers of peers, or undefined if the census is incomplete or does not count the version. */
  read(entry: Entry, object: string, now: number): CensusReading | undefined {
    this.#reads += 1
    const key = keyOf(object, shortHash(entry.hash))
    if (!this.#isComplete || this.#enteredAt === undefined || !this.#refresh().byKey.has(key)) return undefined
    const sketches = this.#sketchesOf(object)
    const isSettled = now >= this.#enteredAt + this.#settleMs
    return {
      ...countPeers(sketches, entry.version),
      ageMs: now - this.#enteredAt + (isSettled ? 0 : this.#epochMs),
      newsMs: this.#pace.spreadMs(countHosts(sketches), urgentGrowthShare(this.#context.log.schema, key) === 0)
    }
  }

  /** Estimates the number of peers that run any version of an object. */
  countHosts(object: string): number {
    return countHosts(this.#sketchesOf(object))
  }

  /** Returns the union of the sketches of the current and the previous epoch. */
  #sketchesOf(object: string): Sketches {
    const sketches = new SmallMap<number, Record<Counted, Sketch>>()
    for (const counted of this.#refresh().byObject.get(object) ?? []) {
      const line = this.#lineOf(this.#lines, counted)
      const last = this.#lineOf(this.#previous, counted)
      const both = (what: Counted): Sketch => union(line[what] ?? EMPTY, last[what] ?? EMPTY)
      sketches.set(counted.entry.version, { run: both('run'), simulate: both('simulate'), failed: both('failed') })
    }
    return sketches
  }

  /** Records that this peer has served a call to this version of an object. */
  onCall(object: string, version: number): void {
    this.#refresh()
    this.#noteCall(object, version, Math.floor(this.#context.unixTime() / HOUR_MS))
  }

  /**
   * A call to a version without a line is credited to the oldest line, because retiring that line's version also retires older
   * versions.
   */
  #noteCall(object: string, version: number, hour: number): void {
    const versions = this.#counted.byObject.get(object) ?? []
    const counted = versions.findLast(({ entry }) => entry.version <= version) ?? versions[0]
    if (counted === undefined) return
    const line = this.#lineOf(this.#lines, counted)
    if (line.called >= hour) return
    this.#lines.set(counted.key, { ...line, called: hour })
    this.#digest = undefined
  }

  /** Returns the oldest version of an object that has a line, or 0 if the object is unknown. */
  oldestVersion(object: string): number {
    return this.#refresh().byObject.get(object)?.[0]?.entry.version ?? 0
  }

  /** Returns the start of the last hour in which any peer served a call to this version, in Unix milliseconds, or 0 if none is known. */
  lastCall(object: string, entry: Entry): number {
    this.#refresh()
    return (this.#lines.get(keyOf(object, shortHash(entry.hash)))?.called ?? 0) * HOUR_MS
  }

  /** Epochs are longer in a large fleet, because counts take longer to reach every peer. */
  get #epochMs(): number {
    return this.#context.limits.epochMs * this.#context.fleet.epochFactor
  }
  get #settleMs(): number {
    return (this.#epochMs * 2) / 3
  }

  /**
   * Limits how fast epochs advance, so that a faulty peer can neither keep the census unsettled nor exhaust the epoch numbers
   * (SPEC O22).
   */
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
    // All peers follow the first peer that starts an epoch. The jitter keeps many peers from starting it at the same time.
    const waitMs = this.#epochMs * (1 + this.#context.generator.fraction() / 2)
    this.#endsAt = Math.ceil(Math.max(now, (this.#enteredAt ?? now) + waitMs))
    this.#context.report('epoch')
  }

  /** Adds this peer to its sketches. If a line changed, returns the key of that line and its previous `run` sketch. */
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

  /** Returns a line without the failures that a later `retry` has invalidated, or undefined if the version is not counted. */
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

  /** Merges a neighbour's lines. Returns the delay within which the result should be sent on, or undefined if nothing changed. */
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
      // Counts that were already known in the previous epoch are not urgent, but they must still spread until all peers have
      // the same lines.
      const { censusMs } = this.#context.limits
      const withinMs = what === undefined ? censusMs * 5 : what === 'failed' ? censusMs / 5 : censusMs
      soonMs = Math.min(soonMs ?? withinMs, withinMs)
    }
    return soonMs
  }

  #send(to: string, answer: boolean, before: boolean): void {
    const message = { kind: 'census' as const, digest: this.digest, ...this.#countsToSend(before), answer }
    this.#context.outbox.sendMessage(to, message)
  }

  #countsToSend(before: boolean): Counts {
    return {
      epoch: this.#epoch,
      lines: [...this.#lines.values()],
      before: before ? [...this.#previous.values()] : [],
      whole: this.#isComplete
    }
  }

  /** Recomputes the counted versions if the upgrade log or the statements have changed. */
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
        // A retry has cleared this peer's failure, so its next record will no longer contain the failure.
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
