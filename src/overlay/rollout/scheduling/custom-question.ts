/** Decides when one custom scheduling function runs, and for how long its answer holds (SPEC S60, S61). */
import type { ScheduleAnswer } from '../../../schedule/custom-api.ts'
import { LOAD_SECONDS, MIN_INTERVAL_MS, readAnswer, type UnmeasuredFacts } from '../../../schedule/custom-condition.ts'
import type { CustomAnswer } from '../../../schedule/facts.ts'
import { earlier } from '../../../schedule/verdict.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { CustomFacts, OtherPeers } from './custom-facts.ts'

/** The initial and the maximum back-off before failed code runs again. */
const FIRST_RETRY_MS = 10_000
const LAST_RETRY_MS = 600_000
const MAX_REASON = 160
/** The load changes all the time, so a function that has read it runs at this interval instead of at each change. */
const LOAD_INTERVAL_MS = 30_000
/** In this time, another peer runs its function and begins, and this peer hears of that and runs its own function again. */
const TURN_MS = 3 * MIN_INTERVAL_MS
const MAX_CONFIRMED = 64

/** The facts that a confirmation takes from the run that it confirms. Otherwise a long preparation would withdraw its own "go". */
type OwnFacts = Pick<UnmeasuredFacts, 'now' | 'callsPerSecond' | 'seed' | 'self'>

interface Run {
  readonly facts: UnmeasuredFacts
  readonly startedAt: number
  readonly isConfirmation: boolean
}

interface Withdrawal {
  /** The peers with lower places that were preparing the version at the same time. */
  readonly rivals: readonly string[]
  /** Whether the withdrawn answer was "go". Under `not`, it is "wait" that lets the upgrade begin. */
  readonly wasGo: boolean
}

const isGo = (answer: ScheduleAnswer): boolean => 'go' in answer
const selectOthers = ({ neighbours, group }: OtherPeers): object =>
  [neighbours, group].map((peers) => peers.map(({ labels: _, ...state }) => state))
/** The time, the random seed and this peer's own phase are omitted, so they do not cause another run. */
const selectNews = ({ now: _now, seed: _seed, self, ...rest }: UnmeasuredFacts): object => ({
  ...rest,
  self: { ...self, phase: '' }
})

/**
 * Holds the last answer of one function for one version of one object. Nothing is durable, so the function runs again after a restart.
 *
 * While the object waits, the function runs when its facts have changed, but at most every few seconds, so its answer may be
 * outdated. That is good enough to begin the preparation. The service stops only on an answer that has been confirmed for the present
 * state of the other peers.
 */
export class CustomQuestion {
  readonly #facts: CustomFacts
  #opinion: CustomAnswer = { known: 'asked' }
  #run: Run | undefined
  #answeredAt = 0
  #failures = 0
  /** When the facts were last compared, their revision at that time, and the hash of those that the last run got. */
  #comparedAt = 0
  #revision = ''
  #news = 0
  #ownFacts: OwnFacts | undefined
  /** The states of the other peers for which the answer holds. Several are kept, so that a flapping peer cannot outrun the function. */
  #confirmed: number[] = []
  #withdrawal: Withdrawal | undefined
  /** Until this time, the peer leaves the next attempt to its rivals. */
  #yieldsUntil = 0

  constructor(facts: CustomFacts) {
    this.#facts = facts
  }

  /** Whether the last answer may not hold for the present state of the other peers. */
  get needsConfirmation(): boolean {
    if (this.#opinion.known !== 'answer') return false
    if (this.#run !== undefined) return true
    return !this.#confirmed.includes(this.#facts.hash(selectOthers(this.#facts.readOthers())))
  }

  /** Returns the input of the run. */
  beginConfirmation(now: number): UnmeasuredFacts {
    const facts = { ...this.#facts.read(now), ...this.#ownFacts }
    this.#run = { facts, startedAt: now, isConfirmation: true }
    return facts
  }

  /** Returns the input of an ordinary run, or undefined if none is due. */
  beginIfDue(now: number): UnmeasuredFacts | undefined {
    if (this.#isActedOn) return undefined
    const isDue = this.#opinion.known === 'asked' || now >= this.#dueAt
    if (!isDue && now < this.#findComparisonTime()) return undefined
    this.#comparedAt = now
    this.#revision = this.#facts.readRevision()
    const facts = this.#facts.read(now)
    const news = this.#facts.hash(selectNews(facts))
    if (!isDue && news === this.#news) return undefined
    this.#news = news
    this.#run = { facts, startedAt: now, isConfirmation: false }
    return facts
  }

  get #isActedOn(): boolean {
    return this.#opinion.known !== 'asked' && this.#facts.isPreparing
  }

  /** The time at which the function runs again even if no fact has changed. */
  get #dueAt(): number {
    const inMs = this.#opinion.known === 'asked' ? undefined : this.#opinion.inMs
    return this.#answeredAt + (inMs ?? Number.POSITIVE_INFINITY)
  }

  #findComparisonTime(): number {
    const mayHaveNews = this.#opinion.known === 'answer' && this.#revision !== this.#facts.readRevision()
    return mayHaveNews ? Math.max(this.#answeredAt, this.#comparedAt) + MIN_INTERVAL_MS : Number.POSITIVE_INFINITY
  }

  /** @param canRun if it is false, no timer is needed, because the end of another run or the arrival of the bundle wakes the peer */
  describe(canRun: boolean, now: number): CustomAnswer {
    const opinion = this.#opinion
    if (opinion.known === 'asked') return opinion
    if (this.#isActedOn) return { ...opinion, inMs: undefined }
    const nextAt = Math.min(this.#dueAt, this.#findComparisonTime())
    const inMs = canRun && Number.isFinite(nextAt) ? Math.max(1, nextAt - now) : undefined
    if (now >= this.#yieldsUntil) return { ...opinion, inMs }
    const reason = 'lets the peers that began at the same time, and have earlier places, try first'
    return { known: 'delayed', reason, inMs: earlier(inMs, this.#yieldsUntil - now) }
  }

  onAnswer(event: EventOf<'schedule-answer'>, now: number): void {
    const run = this.#run!
    this.#run = undefined
    this.#answeredAt = now
    if (event.failure !== undefined) return this.#onFailure(event.failure)
    let answer: ScheduleAnswer
    try {
      answer = readAnswer(event.value)
    } catch (error) {
      return this.#onFailure((error as Error).message)
    }
    this.#failures = 0
    const measuredAt = this.#facts.findStart(now) + 1000 * LOAD_SECONDS
    if (event.readsLoad === true && run.startedAt < measuredAt) {
      const reason = 'has just started, and measures its load for the scheduling function'
      this.#opinion = { known: 'delayed', reason, inMs: Math.max(1, measuredAt - now) }
    } else this.#accept(answer, run, event, now)
  }

  #onFailure(message: string): void {
    this.#failures += 1
    this.#yieldsUntil = 0
    const againMs = Math.min(LAST_RETRY_MS, FIRST_RETRY_MS * 2 ** (this.#failures - 1))
    this.#opinion = { known: 'failure', reason: message.slice(0, MAX_REASON), againMs, inMs: againMs }
  }

  #accept(answer: ScheduleAnswer, run: Run, event: EventOf<'schedule-answer'>, now: number): void {
    const { facts, isConfirmation } = run
    const isSame = this.#opinion.known === 'answer' && isGo(this.#opinion.answer) === isGo(answer)
    const kept = isConfirmation && isSame ? this.#confirmed.slice(1 - MAX_CONFIRMED) : []
    this.#confirmed = [...kept, this.#facts.hash(selectOthers(facts))]
    this.#ownFacts = { now: facts.now, seed: facts.seed, self: facts.self, callsPerSecond: event.callsPerSecond }
    if (!isSame) this.#onChangedAnswer(answer, facts, now)
    const pollMs = event.readsLoad === true ? LOAD_INTERVAL_MS : undefined
    // A confirmation has seen an old time, so an object that goes back to waiting needs an ordinary run.
    const inMs = isConfirmation ? MIN_INTERVAL_MS : earlier(answer.inMs, pollMs)
    this.#opinion = { known: 'answer', answer, inMs }
  }

  /** Peers that have seen each other begin all withdraw. If they tried again together, that would repeat forever. */
  #onChangedAnswer(answer: ScheduleAnswer, facts: UnmeasuredFacts, now: number): void {
    const known = this.#withdrawal?.rivals ?? []
    const others = new Map([...facts.neighbours, ...facts.group].map((one) => [one.peer, one]))
    const behind = [...others.values()].filter((one) => one.reachable && one.version < facts.version)
    if (this.#facts.isPreparing) {
      const rivals = behind
        .filter(({ peer, phase }) => phase === 'warming' || known.includes(peer))
        .filter(({ peer }) => this.#facts.placeOf(peer) < facts.place)
      this.#withdrawal = { rivals: rivals.map(({ peer }) => peer), wasGo: !isGo(answer) }
    }
    const mayBegin = this.#withdrawal?.wasGo === isGo(answer)
    const ahead = behind.filter(({ peer }) => known.includes(peer))
    // Rivals that let their turn pass may be held or have failed, and the next chance may be as short as this one.
    const wasTurnUnused = now < this.#yieldsUntil && ahead.every(({ phase }) => phase === 'waiting' || phase === 'idle')
    if (wasTurnUnused) this.#withdrawal = undefined
    this.#yieldsUntil = mayBegin ? now + ahead.length * TURN_MS : 0
  }
}
