/**
 * Runs the code of custom schedules, one run at a time. The code runs when a condition needs its result and
 * its inputs have changed. Between runs, its last result is used. Results are not stored on disk, so the code runs again after a
 * restart.
 */

import { setBounded } from '../../../caches.ts'
import type { ScheduledPeer, ScheduleFacts } from '../../../schedule/custom-api.ts'
import { type CustomAnswer, MAX_PEERS_LISTED, MIN_INTERVAL_MS, readAnswer } from '../../../schedule/custom-condition.ts'
import { SmallMap } from '../../../small-map.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { BundleTransfer } from '../../bundles/transfer.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'

/** The initial and the maximum back-off before failed code runs again. */
const FIRST_RETRY_MS = 10_000
const LAST_RETRY_MS = 600_000
const MAX_KEPT = 64
const MAX_REASON = 160

/** The state of one custom schedule module for one upgrade of one object. */
interface Question {
  opinion: CustomAnswer
  /** The time of the last result or failure, the time of the last check of the inputs, and the number of consecutive failures. */
  at: number
  lookedAt: number
  failures: number
  /** The change counters of the view, the census, the statements and the upgrade log at the last check of the inputs. */
  looked: string
  /** A hash of the inputs of the last run. */
  seen: number
}

export class CustomSchedules {
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #pieces: BundleTransfer
  readonly #questions = new SmallMap<string, Question>()
  /** The run that is in progress. */
  #pending: { number: number; question: Question } | undefined
  #number = 0

  constructor(context: PeerContext, gossip: Gossip, pieces: BundleTransfer) {
    this.#context = context
    this.#gossip = gossip
    this.#pieces = pieces
  }

  /** Returns the last result, and runs the code again if the result may have changed. */
  opinion(entry: Entry, object: string, module: string, now: number): CustomAnswer {
    const pieces = this.#pieces
    const question = this.#question(`${entry.hash} ${object} ${module}`)
    const { sha256: bundle } = entry.manifest.bundle
    if (this.#pending === undefined && pieces.isReady(bundle) && this.#isDue(question, entry, object, now)) {
      const facts = this.#facts(entry, object, now)
      question.seen = this.#newsIn(facts)
      this.#number += 1
      this.#pending = { number: this.#number, question }
      this.#context.outbox.run({ type: 'ask-schedule', question: this.#number, bundle, module, facts })
    }
    return this.#now(question, pieces.isReady(bundle), now)
  }

  /** Records the result or the failure of a run. */
  onAnswer(event: EventOf<'schedule-answer'>, now: number): void {
    if (event.question !== this.#pending?.number) return
    const { question } = this.#pending
    this.#pending = undefined
    question.at = now
    try {
      if (event.failure !== undefined) throw new Error(event.failure)
      const answer = readAnswer(event.value)
      question.opinion = { known: 'answer', answer, inMs: answer.inMs }
      question.failures = 0
    } catch (error) {
      question.failures += 1
      const againMs = Math.min(LAST_RETRY_MS, FIRST_RETRY_MS * 2 ** (question.failures - 1))
      const reason = (error as Error).message.slice(0, MAX_REASON)
      question.opinion = { known: 'failure', reason, againMs, inMs: againMs }
    }
  }

  #question(key: string): Question {
    const known = this.#questions.get(key)
    if (known !== undefined) return known
    const question: Question = { opinion: { known: 'asked' }, at: 0, lookedAt: 0, failures: 0, looked: '', seen: 0 }
    setBounded(this.#questions, key, question, MAX_KEPT)
    return question
  }

  #isDue(question: Question, entry: Entry, object: string, now: number): boolean {
    const { opinion, at } = question
    const looked = this.#look()
    if (opinion.known === 'asked') {
      question.looked = looked
      return true
    }
    const passedMs = now - at
    if (opinion.known === 'failure') return passedMs >= opinion.againMs
    if (passedMs < MIN_INTERVAL_MS) return false
    if (opinion.inMs !== undefined && passedMs >= opinion.inMs) return true
    if (looked === question.looked || now - question.lookedAt < MIN_INTERVAL_MS) return false
    question.looked = looked
    question.lookedAt = now
    return this.#newsIn(this.#facts(entry, object, now)) !== question.seen
  }

  /** Returns the last result, with the time that remains until the code has to run again. */
  #now(question: Question, canAsk: boolean, now: number): CustomAnswer {
    const { opinion, at, looked, lookedAt } = question
    if (opinion.known === 'asked') return opinion
    // No timer is needed, because the end of any pending run wakes the peer, and so does the arrival of the bundle.
    if (this.#pending !== undefined || !canAsk) return { ...opinion, inMs: undefined }
    const left = (ms: number, since = at) => Math.max(1, since + ms - now)
    if (opinion.known === 'failure') return { ...opinion, inMs: left(opinion.againMs) }
    const rests = looked === this.#look() ? [] : [left(MIN_INTERVAL_MS, Math.max(at, lookedAt))]
    const asks = opinion.inMs === undefined ? [] : [left(opinion.inMs)]
    const next = [...rests, ...asks]
    return { ...opinion, inMs: next.length === 0 ? undefined : Math.min(...next) }
  }

  /** Returns a string that changes whenever an input of the code may have changed. */
  #look(): string {
    const { statements, log, fleet } = this.#context
    const { view, census } = this.#gossip
    return `${view.changes} ${fleet.estimatesByCensus ? census.readChanges() : ''} ${statements.size} ${log.size}`
  }

  /** Hashes the inputs. The time, the random seed and this peer's own phase are omitted, so they do not cause another run. */
  #newsIn({ now: _now, seed: _seed, self, ...rest }: ScheduleFacts): number {
    return this.#context.hash53(JSON.stringify({ ...rest, self: { ...self, phase: '' } }))
  }

  #facts(entry: Entry, object: string, now: number): ScheduleFacts {
    const { init, statements, generator, objects } = this.#context
    const { view } = this.#gossip
    const isOther = (record: PeerRecord): boolean => record.peer !== init.peer && !isWrittenOff(record, statements)
    const show = (record: PeerRecord): ScheduledPeer => shown(record, record.objects[object], entry.version)
    const listKnown = (isWanted: (record: PeerRecord) => boolean): ScheduledPeer[] =>
      view.all().flatMap(({ record }) => (isWanted(record) && isOther(record) ? show(record) : []))
    const self = shown(init, objects.get(object)?.record(), entry.version)
    const neighbours = this.#context.neighbours
      .flatMap((peer) => view.get(peer) ?? [])
      .filter(isOther)
      .map(show)
    const group = init.group === null ? [] : listKnown((record) => record.group === init.group)
    const census =
      this.#estimate(entry, object, now) ??
      count([self, ...listKnown((record) => record.objects[object] !== undefined)], entry.version)
    return {
      object,
      version: entry.version,
      self,
      place: this.#context.hash53(`${entry.hash}/${init.peer}`) / 2 ** 53,
      neighbours: bounded(neighbours),
      group: bounded(group),
      census,
      approved: statements.approved(entry.hash),
      now: this.#context.unixTime(),
      seed: generator.bits()
    }
  }

  /** Reads the census if the view is at capacity, because the view is then only a sample of the fleet. */
  #estimate(entry: Entry, object: string, now: number): ScheduleFacts['census'] | undefined {
    const { census } = this.#gossip
    const reading = this.#context.fleet.estimatesByCensus ? census.read(entry, object, now) : undefined
    if (reading === undefined) return undefined
    const { reached, simulate, failed } = reading
    return { known: census.countHosts(object), run: reached, simulate, failed }
  }
}

function count(peers: readonly ScheduledPeer[], version: number): ScheduleFacts['census'] {
  const census = { known: peers.length, run: 0, simulate: 0, failed: 0 }
  for (const one of peers) {
    if (one.version >= version) census.run += 1
    else if (one.highest >= version) census.simulate += 1
    if (one.failed !== null) census.failed += 1
  }
  return census
}

/** Sorts and truncates the list. Without sorting, a different order of arrival would look like a change. */
const bounded = (peers: ScheduledPeer[]): ScheduledPeer[] =>
  peers.sort((a, b) => (a.peer < b.peer ? -1 : 1)).slice(0, MAX_PEERS_LISTED)

function shown(
  { peer, group, labels }: Pick<PeerRecord, 'peer' | 'group' | 'labels'>,
  object: PeerRecord['objects'][string] | undefined,
  version: number
): ScheduledPeer {
  const failure = object?.failed.find((one) => one.version === version)
  return {
    peer,
    group,
    labels,
    version: object?.version ?? 0,
    lowest: object?.lowest ?? 0,
    highest: object?.highest ?? 0,
    phase: object?.phase ?? 'idle',
    serving: object?.serving ?? false,
    failed: failure?.reason ?? null
  }
}
