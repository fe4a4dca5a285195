/**
 * Decides whether a peer rehearses a version before it upgrades, and acts on the result. A rehearsal runs once the schedule
 * allows the upgrade, and before the permit is requested. The old version keeps serving, and the object stays in `waiting`.
 *
 * A finding is recorded as a failed attempt, so the guards of every release halt the roll-out. The failure is cleared by
 * `upstart retry`, which rehearses again, or by `upstart accept`.
 */
import { peersInReason, shortenAtWord } from '../../format.ts'
import { firstWave } from '../../schedule/canaries-and-waves.ts'
import type { Facts } from '../../schedule/conditions.ts'
import { type Condition, conditionsOf, filtersOf, MILLION } from '../../schedule/schedule.ts'
import type { Reason, Wait } from '../../schedule/verdict.ts'
import {
  isAccepted,
  type RehearsalResult,
  type RehearsalScope,
  type RehearsalWish
} from '../../upgrade/peer-rehearsal.ts'
import { findServer } from '../../upgrade/server.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { View } from '../gossip/view.ts'
import { changedFields } from '../protocol/annex.ts'
import type { Effect, EventOf } from '../protocol/events.ts'
import { fail, type ObjectState } from '../protocol/lifecycle.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isWrittenOff } from '../protocol/record.ts'

/** A peer waits this much longer for other peers than their rehearsals may take, which covers their cleanup and the gossip. */
const HOLD_MARGIN_MS = 60_000

const READING: Reason = { kind: 'turn', sentence: 'the new version is being prepared' }
const REHEARSING: Reason = { kind: 'rehearsal', sentence: 'the upgrade is being rehearsed on a copy of its data' }

type Waiting = Pick<Wait, 'reason' | 'inMs'>
type Request = Extract<Effect, { type: 'rehearsal' }>['request']

interface RehearsedObject {
  readonly state: ObjectState
  persistState(state: ObjectState): void
}

/** What this process knows about the rehearsal of an object's target version. */
interface Plan {
  readonly entry: string
  /** This is null if the version is not rehearsed, and undefined until the daemon has read the bundle. */
  wish?: RehearsalWish | null
  /** The request that the daemon has not completed yet. */
  pending?: { readonly number: number; readonly retries: number } | undefined
  /** When this peer began to wait for the rehearsals of other peers. */
  heldSince?: number
}

/**
 * Has at most one request to the daemon pending for each object. A response to any other request is ignored, so a rehearsal
 * that was cancelled cannot fail a version. Only results are durable: a rehearsal that a restart interrupts runs again.
 */
export class Rehearsals {
  readonly #context: PeerContext
  readonly #view: View
  readonly #plans = new Map<string, Plan>()
  #requests = 0
  /** For each object, the list of failures that its published result reflects. */
  readonly #published = new Map<string, ObjectState['failures']>()

  constructor(context: PeerContext, view: View) {
    this.#context = context
    this.#view = view
  }

  /** Starts the rehearsal if one is due. Returns what the upgrade waits for, or undefined if it may continue. */
  awaited(state: ObjectState, target: LineageVersion, facts: Facts, now: number): Waiting | undefined {
    const { statements, self } = this.#context
    const { hash } = target.entry
    if (state.current === null || findServer(target.upgrade) !== undefined || this.#isWaived(hash)) return undefined
    const plan = this.#planFor(state.object, hash)
    if (plan.wish === null) return undefined
    if (plan.wish === undefined) return this.#ask(state.object, plan, { step: 'read' }, READING)
    if (plan.pending !== undefined) return { reason: REHEARSING, inMs: undefined }
    const isDone = state.rehearsal?.entry === hash && state.rehearsal.retries === statements.retries(hash, self)
    const isLeading = plan.wish.peers === 'all' || goesFirst(target.upgrade.schedule.when, facts)
    const isUntried = facts.others().countBetween(-1, 1).run === 0
    const held = isUntried && (isDone || !isLeading) ? this.#hold(state.object, target, plan, now) : undefined
    if (held !== undefined || isDone) return held
    // A peer that goes ahead because the canaries are late is the first to run the version, so it rehearses like a canary.
    if (!isLeading && !isUntried && !plan.wish.hasForm) return undefined
    const scope = isLeading || isUntried ? this.#fullScope(state.current.entry, target) : 'conversions'
    return this.#ask(state.object, plan, { step: 'run', scope }, REHEARSING)
  }

  /** Cancels a rehearsal that the object no longer waits for. It is called after each of the object's steps. */
  review({ object, phase, rehearsal, failures }: ObjectState): void {
    if (rehearsal !== undefined && this.#published.get(object) !== failures) this.#publish()
    const plan = this.#plans.get(object)
    if (plan === undefined) return
    const isTarget = 'entry' in phase && phase.entry === plan.entry
    if (!isTarget || (plan.pending !== undefined && this.#isWaived(plan.entry))) this.#drop(object)
  }

  onEvent(owner: RehearsedObject, { number, wish, result }: EventOf<'rehearsal'>): void {
    const { object, phase } = owner.state
    const plan = this.#plans.get(object)
    if (plan?.pending?.number !== number) return
    const { retries } = plan.pending
    plan.pending = undefined
    if (result === undefined) plan.wish = wish ?? null
    else if (phase.name === 'waiting' && phase.entry === plan.entry) this.#record(owner, plan.entry, retries, result)
  }

  #record(owner: RehearsedObject, entry: string, retries: number, result: RehearsalResult): void {
    const { statements, self, outbox } = this.#context
    const { level, findings, version } = result
    let state = owner.state
    if (level !== undefined && !isAccepted(statements, entry, level)) {
      const reason = shortenAtWord(`its rehearsal on a copy of the data found: ${findings.join('; ')}`, 300)
      state = fail(state, reason, statements.retries(entry, self))
      state.failures = state.failures.map((one) => (one.entry === entry ? { ...one, finding: level } : one))
      outbox.alarm('UpgradeFailed', `${state.object}: version ${version} was not installed, because ${reason}`)
    }
    owner.persistState({ ...state, rehearsal: { entry, retries, result } })
    this.#publish()
  }

  #isWaived(entry: string): boolean {
    const { statements } = this.#context
    return statements.hastened(entry) || isAccepted(statements, entry, 'data')
  }

  /** The replacement of a faulty version is meant to respond differently from that version, but not from earlier versions. */
  #fullScope(current: string, { entry }: LineageVersion): RehearsalScope {
    const isRepair = entry.manifest.replaces?.includes(current) === true
    return isRepair || isAccepted(this.#context.statements, entry.hash, 'responses') ? 'data' : 'all'
  }

  /**
   * Waits while other peers rehearse a version that no peer runs yet, even if the deadline of the schedule has passed. The wait
   * is limited, because the record of a peer that has died during its rehearsal never changes.
   */
  #hold(object: string, { version }: LineageVersion, plan: Plan, now: number): Waiting | undefined {
    const { self, statements } = this.#context
    const peers = this.#view.all().flatMap(({ record }) => {
      const other = record.objects[object]
      const isRehearsing = other?.target === version && other.why?.kind === 'rehearsal'
      return isRehearsing && record.peer !== self && !isWrittenOff(record, statements) ? [record.peer] : []
    })
    if (peers.length === 0) return undefined
    plan.heldSince ??= now
    const inMs = plan.heldSince + plan.wish!.limitMs + HOLD_MARGIN_MS - now
    if (inMs <= 0) return undefined
    const sentence = `waits until ${peersInReason(peers[0]!)} has rehearsed version ${version}`
    return { reason: { kind: 'otherRehearsal', sentence, peers }, inMs }
  }

  #planFor(object: string, entry: string): Plan {
    if (this.#plans.get(object)?.entry !== entry) {
      this.#drop(object)
      this.#plans.set(object, { entry })
    }
    return this.#plans.get(object)!
  }

  #ask(object: string, plan: Plan, request: Request, reason: Reason): Waiting {
    const { statements, self, outbox } = this.#context
    if (plan.pending === undefined) {
      const { entry } = plan
      plan.pending = { number: ++this.#requests, retries: statements.retries(entry, self) }
      outbox.run({ type: 'rehearsal', object, entry, number: plan.pending.number, request })
    }
    return { reason, inMs: undefined }
  }

  #drop(object: string): void {
    const plan = this.#plans.get(object)
    this.#plans.delete(object)
    if (plan?.pending === undefined) return
    const { entry, pending } = plan
    this.#context.outbox.run({ type: 'rehearsal', object, entry, number: pending.number, request: { step: 'cancel' } })
  }

  /** Publishes the results. A result has its level only for as long as its finding halts this peer. */
  #publish(): void {
    const results = this.#context.hosted.flatMap(({ state: { object, rehearsal, failures } }) => {
      if (rehearsal === undefined) return []
      this.#published.set(object, failures)
      const { level: _, ...overridden } = rehearsal.result
      const halts = failures.some(({ entry, finding }) => entry === rehearsal.entry && finding !== undefined)
      return [[object, halts ? rehearsal.result : overridden] as const]
    })
    // The annex may omit the last results, so the newest versions come first.
    const rehearsals = Object.fromEntries(results.sort(([, a], [, b]) => b.version - a.version))
    this.#context.annex = changedFields(this.#context.annex, { rehearsals })
  }
}

/** Whether this peer is a canary, or in the first wave or domain. If the schedule has none of these, every peer goes first. */
function goesFirst(when: Condition, facts: Facts): boolean {
  const verdicts = [...conditionsOf(when, facts.classes())].flatMap((one) => {
    if (one.kind === 'domains') return [one.order[0]!.includes(facts.labels[one.by] ?? '')]
    if (one.kind !== 'canary' && one.kind !== 'waves') return []
    const share = one.kind === 'canary' ? one.share : { perMillion: one.ends[0]! }
    const peers = facts.others()
    if ('perMillion' in share && peers.place * MILLION < share.perMillion) return [true]
    return [firstWave(share, peers.panel(filtersOf(one)[0]!)).some(({ peer }) => peer === peers.self)]
  })
  return verdicts.length === 0 || verdicts.includes(true)
}
