/**
 * Decides when a host compares its data again after a commit, and what follows if values have been blanked since (SPEC L58).
 *
 * A finding has two effects. It is a *problem* of this host until its values are back, even if the host has left the version. It also
 * *halts* the version for the hosts that follow. A recovery ends only the problem, because the code would do the same to their data.
 * An acceptance or a retry ends both.
 */
import { shortenAtWord } from '../../../format.ts'
import { shortHash } from '../../../names.ts'
import { gatesOf } from '../../../schedule/gates.ts'
import { SmallMap } from '../../../small-map.ts'
import { isFindingAccepted, uncomparedDataId } from '../../../upgrade/peer-rehearsal.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { changedFields } from '../../protocol/annex.ts'
import { MAX_FAULT_LENGTH, type PublishedFault } from '../../protocol/code-faults.ts'
import type { EventOf } from '../../protocol/events.ts'
import {
  type Blanking,
  isExcusedItem,
  type LaterComparison,
  type StoredBlanking
} from '../../protocol/later-comparison.ts'
import { attemptOf, type ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isSameJson } from '../../protocol/same-json.ts'
import type { SmokeGate } from '../applications/smoke-gate.ts'
import { SETTLED, type TestedObject } from '../applications/smoke-runs.ts'
import type { Standings } from '../standing/standings.ts'
import type { KnownAcceptances } from './findings.ts'

const NEVER = Number.POSITIVE_INFINITY
const DELAY_MS = 60_000
/** A soak that ends this much earlier needs no second comparison. */
const SLACK_MS = 5_000
/** Releases may follow each other within their minute. Only so many wait for a comparison, because few earlier states are kept. */
const MAX_WAITING = 4

interface Owner extends KnownAcceptances {
  readonly context: PeerContext
  readonly standings: Standings
  readonly smokeGate: Pick<SmokeGate, 'isCanary'>
}

/** What this process knows about the state that an object serves. */
interface Watch {
  readonly attempt: number
  readonly since: number
  /** The entries whose comparisons have run on this state. */
  readonly compared: Set<string>
  pending?: { number: number; entry: string; startedAt: number } | undefined
}

/**
 * A comparison is stored with its commit, and stays due until the daemon has responded, so a restart only begins its minute again.
 * Each object has at most one request pending, and a response to any other is ignored.
 */
export class LaterComparisons {
  readonly #owner: Owner
  readonly #watches = new SmallMap<string, Watch>()
  #requests = 0

  constructor(owner: Owner) {
    this.#owner = owner
  }

  /** Returns the comparisons to store with the commit of the attempt in progress. */
  planFor(state: ObjectState): LaterComparison[] {
    const { object, current, comparison, laterComparisons: earlier = [] } = state
    const { target: version, entry } = attemptOf(state)
    // The comparison before the commit has judged these changes, and has let them pass.
    const changed = (comparison?.entry === entry && comparison.lists?.changed) || []
    // What the old version was allowed to blank is its ordinary use of that column.
    const last = earlier.at(-1)
    const usual = last?.findings.filter((one) => this.#isExcused(state, last, one)).map(({ item }) => item) ?? []
    const soakMs = this.#findSoakMs(object, entry)
    const isCanary = soakMs > 0 && this.#owner.smokeGate.isCanary(object, this.#releaseOf(object, entry))
    const soakEndsAt = isCanary ? this.#owner.context.unixTime() + soakMs : undefined
    const kept = earlier.filter((one, at) => one.findings.length > 0 || at > earlier.length - MAX_WAITING)
    return [
      ...kept.map((one) => ({ ...one, soakEndsAt: undefined, excused: [...new Set([...one.excused, ...changed])] })),
      { version, entry, from: current!.version, soakEndsAt, excused: [...changed, ...usual], findings: [] }
    ]
  }

  #releaseOf(object: string, entry: string): LineageVersion {
    const { log } = this.#owner
    return log.schemaOf(entry).at(object, log.get(entry)!.version)!
  }

  /** Returns the shortest soak of a version's schedule, because the hosts that wait for it must not wait for a longer one. */
  #findSoakMs(object: string, entry: string): number {
    const release = this.#releaseOf(object, entry)
    if (this.#owner.standings.hosts.skipsCanaries(release)) return 0
    const { cohorts } = gatesOf(decodeVersion(release.upgrade).schedule)
    const soaks = cohorts.map((one) => (one.kind === 'canary' ? one.soakMs : one.everyMs)).filter((ms) => ms > 0)
    return soaks.length === 0 ? 0 : Math.min(...soaks)
  }

  // ---- what the findings mean

  #isExcused({ object }: ObjectState, { entry, excused }: LaterComparison, finding: Blanking): boolean {
    const owner = this.#owner
    if (isExcusedItem(excused, finding.item) || owner.acceptances?.has(entry, uncomparedDataId(object))) return true
    return isFindingAccepted(owner, entry, finding)
  }

  #listHalting(state: ObjectState, comparison: LaterComparison): StoredBlanking[] {
    const retries = this.#countRetries(comparison.entry)
    return comparison.findings.filter((one) => one.retries >= retries && !this.#isExcused(state, comparison, one))
  }

  #countRetries(entry: string): number {
    const { statements, self } = this.#owner.context
    return statements.retries(entry, self)
  }

  /** Lists an object's problems, each with only the findings that are still open. */
  listProblems(state: ObjectState): LaterComparison[] {
    return (state.laterComparisons ?? [])
      .map((one) => ({ ...one, findings: this.#listHalting(state, one).filter(({ isRepaired }) => !isRepaired) }))
      .filter(({ findings }) => findings.length > 0)
  }

  /** Returns the facts by which other peers halt. One that has ended stays listed, because only that ends their stored reports. */
  listFaults(state: ObjectState): PublishedFault[] {
    const found = state.laterComparisons?.filter(({ findings }) => findings.length > 0) ?? []
    return found.toReversed().map((comparison) => {
      const halting = this.#listHalting(state, comparison)
      const { retries, count, text } = halting[0] ?? comparison.findings[0]!
      return {
        object: state.object,
        version: comparison.version,
        entry: shortHash(comparison.entry),
        source: 'data',
        isBlanking: true,
        retries,
        failed: count,
        error: shortenAtWord(text, MAX_FAULT_LENGTH),
        ...(halting.length === 0 && { hasEnded: true })
      }
    })
  }

  // ---- when the data is compared

  /** Returns the time of the next call. */
  tick(objects: readonly TestedObject[], now: number): number {
    for (const object of [...this.#watches.keys()]) {
      if (objects.some(({ state }) => state.object === object)) continue
      this.#cancel(object)
      this.#watches.delete(object)
    }
    const next = Math.min(...objects.map((hosted) => this.#advance(hosted, now)))
    // The release may be cleared now, and that was judged before.
    return this.#publishSoaks(objects) ? now : next
  }

  #advance(hosted: TestedObject, now: number): number {
    this.#dropFinished(hosted)
    const { state, isServing } = hosted
    const { object, current, phase, laterComparisons = [] } = state
    const isSettled = isServing && SETTLED.has(phase.name)
    if (!isSettled || this.#watches.get(object)?.attempt !== current?.attempt) this.#cancel(object)
    if (!isSettled || laterComparisons.length === 0) return NEVER
    if (this.#watches.get(object)?.attempt !== current!.attempt)
      this.#watches.set(object, { attempt: current!.attempt, since: now, compared: new Set() })
    const watch = this.#watches.get(object)!
    if (watch.pending !== undefined) return NEVER
    // The newest comes first, so that a blanking is blamed on the last version whose earlier state has the values.
    const due = laterComparisons.findLast((one) => this.#findDueTime(state, one, watch, now) <= now)
    if (due === undefined) return Math.min(...laterComparisons.map((one) => this.#findDueTime(state, one, watch, now)))
    const { entry, from, excused } = due
    const number = ++this.#requests
    watch.pending = { number, entry, startedAt: now }
    const request = { entry, from, excused, isFirst: isFirst(due) }
    this.#owner.context.outbox.run({ type: 'compare-later', object, number, request })
    return NEVER
  }

  #findDueTime(state: ObjectState, comparison: LaterComparison, watch: Watch, now: number): number {
    // A recovery or a rollback may have brought the values back. After a restart, the examples have to be found again.
    const isNewState = !watch.compared.has(comparison.entry)
    if (isNewState && this.#hasProblem(state, comparison)) return now
    const minuteAt = this.#awaitsMinute(state, comparison) ? watch.since + shortened(DELAY_MS) : NEVER
    return Math.min(minuteAt, this.#findSoakEnd(state, comparison, watch, now))
  }

  #hasProblem(state: ObjectState, { entry }: LaterComparison): boolean {
    return this.listProblems(state).some((one) => one.entry === entry)
  }

  /** A recovery starts the same code again, which may blank the values again. */
  #awaitsMinute(state: ObjectState, comparison: LaterComparison): boolean {
    const { comparedAttempt } = comparison
    if (comparedAttempt === undefined) return true
    return comparedAttempt !== state.current?.attempt && this.#listHalting(state, comparison).length > 0
  }

  /** A clock that was set back must not prolong the soak. */
  #findSoakEnd({ object }: ObjectState, { entry, soakEndsAt }: LaterComparison, watch: Watch, now: number): number {
    if (soakEndsAt === undefined) return NEVER
    const leftMs = soakEndsAt - this.#owner.context.unixTime()
    return Math.min(now + leftMs, watch.since + this.#findSoakMs(object, entry))
  }

  #dropFinished(hosted: TestedObject): void {
    const { state } = hosted
    const isNeeded = (one: LaterComparison): boolean =>
      one.entry === state.current?.entry || this.#awaitsMinute(state, one) || this.#hasProblem(state, one)
    if (state.laterComparisons?.every(isNeeded) !== false) return
    hosted.persistState({ ...state, laterComparisons: state.laterComparisons.filter(isNeeded) })
  }

  #cancel(object: string): void {
    const watch = this.#watches.get(object)
    if (watch?.pending === undefined) return
    this.#owner.context.outbox.run({ type: 'compare-later', object, number: watch.pending.number })
    watch.pending = undefined
  }

  onCompared(hosted: TestedObject, event: EventOf<'compared-later'>, now: number): void {
    const { state } = hosted
    const watch = this.#watches.get(state.object)
    if (watch?.pending?.number !== event.number) return
    const { entry, startedAt } = watch.pending
    watch.pending = undefined
    watch.compared.add(entry)
    const isAfterMinute = startedAt >= watch.since + shortened(DELAY_MS - SLACK_MS)
    const update = (one: LaterComparison): LaterComparison => ({
      ...one,
      comparedAttempt: isAfterMinute ? watch.attempt : one.comparedAttempt,
      soakEndsAt:
        startedAt + shortened(SLACK_MS) >= this.#findSoakEnd(state, one, watch, now) ? undefined : one.soakEndsAt,
      findings: this.#merge(state, one, event)
    })
    const laterComparisons = state.laterComparisons?.map((one) => (one.entry === entry ? update(one) : one))
    hosted.persistState({ ...state, laterComparisons })
  }

  #merge(state: ObjectState, comparison: LaterComparison, event: EventOf<'compared-later'>): StoredBlanking[] {
    const { blankings, isComplete } = event
    const isBlank = ({ item }: Blanking): boolean => blankings.some((one) => one.item === item)
    // Values that were not read are not known to be back. The end of the problem would let a short disk evict their only copy.
    const isRepaired = (one: StoredBlanking): boolean => !isBlank(one) && (isComplete || one.isRepaired)
    const known = comparison.findings.map((one) => ({ ...one, isRepaired: isRepaired(one) }))
    // Days of ordinary use may lie between the earlier state and a recovery, so only the first comparisons raise an alarm.
    if (!isFirst(comparison)) return known
    const blamed = state.laterComparisons!.filter(({ version }) => version >= comparison.version)
    const isNew = ({ item }: Blanking): boolean => !blamed.some((one) => one.findings.some((old) => old.item === item))
    const retries = this.#countRetries(comparison.entry)
    const found = blankings.filter((one) => !one.isOrdinary && isNew(one))
    return [...known, ...found.map((one) => ({ ...one, retries, isRepaired: false }))]
  }

  /** Returns whether anything has changed. */
  #publishSoaks(objects: readonly TestedObject[]): boolean {
    const { context } = this.#owner
    const soaks = objects.flatMap(({ state: { object, current, laterComparisons } }) => {
      const own = laterComparisons?.find(({ entry }) => entry === current?.entry)
      return own?.soakEndsAt === undefined ? [] : [[object, own.version] as const]
    })
    const comparing = soaks.length === 0 ? undefined : Object.fromEntries(soaks)
    if (isSameJson(comparing, context.annex.comparing)) return false
    context.annex = changedFields(context.annex, { comparing })
    return true
  }
}

const isFirst = ({ comparedAttempt, soakEndsAt }: LaterComparison): boolean =>
  comparedAttempt === undefined || soakEndsAt !== undefined
