/** Decides whether an object starts its next upgrade now (SPEC S). `checks.ts` lists the reasons for which it may have to wait. */

import type { ErrorParts } from '../../../errors.ts'
import { listCustomModules } from '../../../schedule/custom-condition.ts'
import { combinedCondition } from '../../../schedule/schedule.ts'
import { evaluateSchedulingFunction, type SchedulingResult } from '../../../schedule/scheduling-function.ts'
import { type Delay, earlier, type Reason, type Wait } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import type { Done } from '../../protocol/events.ts'
import { type AwaitedMembers, NO_AWAITED_MEMBERS } from '../../protocol/turn.ts'
import { ApplicationWaits } from '../applications/application-waits.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { awaitPause, findExclusion, scheduleFor, skipsCondition } from '../objects/target.ts'
import type { Claim } from '../outages/outage-work.ts'
import { type FailedCheck, findFailedCheck, type Obstacle, precedes, REPEATED_CHECKS } from './checks.ts'
import { type Approach, LiveSituation } from './live-situation.ts'
import { SoakTimer } from './soak-timer.ts'
import { claimOf, isInTheWay, isRepair, isReplacement, type WaitingObject } from './upgrade-claim.ts'

/** How long to wait after a failure that is not the version's fault. */
const TRY_AGAIN_MS = 30_000

export interface DecisionOwner extends WaitingObject, Pick<FutureSosOwner, 'updateState'> {}

export interface UpgradeVerdict {
  /** This is undefined if the upgrade may begin. */
  readonly obstacle: Obstacle | undefined
  /** The claim for which the upgrade needs the permit. */
  readonly wish: Claim | undefined
}

export const hasCode = ({ missingBundle, unmetNeed }: Approach): boolean =>
  missingBundle === undefined && unmetNeed === undefined

/**
 * Holds what one object remembers between two decisions. Each decision first advances the timers, which is the only step that
 * changes the object's stored state, and then makes the checks.
 */
export class Decision {
  readonly #owner: DecisionOwner
  readonly #timer = new SoakTimer()
  /** After a failure that was not the version's fault, the earliest time of the next attempt and the reason for the delay. */
  #postponement: { obstacle: string; parts: ErrorParts; notBefore: number } | undefined
  /** Whether the last verdict was a wait with an end time. Records have no field for that. */
  isWaitTimed = false
  /** Whether only the outage of this peer was in the way at the last verdict. */
  awaitsOutage = false
  /** Whom the permit would have waited for at the last verdict. Only the member of a group that publishes its waits has this. */
  awaitedMembers: AwaitedMembers | undefined
  /** Why the object must not leave its current directory now (Y40, Y41). */
  #dataUse: Reason | undefined
  /** This is created for each target, because a simulated fleet has a million idle objects. */
  #applicationWaits: ApplicationWaits | undefined

  constructor(owner: DecisionOwner) {
    this.#owner = owner
  }

  /** Starts the schedule's timers for a new target version. */
  begin(now: number): void {
    this.#timer.begin(now)
    this.#applicationWaits = undefined
  }

  /** Called while the object has no target. A pace is kept, because the neighbours must also learn that the upgrade is over. */
  end(): void {
    if (!this.isPaced) this.#applicationWaits = undefined
  }

  get isPaced(): boolean {
    return this.#applicationWaits?.isPaced === true
  }
  get #application(): ApplicationWaits {
    this.#applicationWaits ??= new ApplicationWaits(this.#owner)
    return this.#applicationWaits
  }

  /** Delays the next attempt after a failure that was not the version's fault. */
  postpone({ reason, parts = { problem: reason } }: Done, now: number): void {
    // The driver decides how long a process that it has found after the stop holds the next attempt back (Y41).
    if (this.#dataUse?.kind === 'database') return
    this.#postponement = { obstacle: reason, parts, notBefore: now + shortened(TRY_AGAIN_MS) }
  }

  endPostponement(): void {
    this.#postponement = undefined
  }

  /** Why the object must not leave its directory, because other processes use the data there. */
  get dataUse(): Reason | undefined {
    return this.#dataUse
  }

  onDataUse(reason: Reason | undefined): void {
    this.#dataUse = reason
  }

  /** Returns why the last attempt was postponed, until the next attempt has had its chance. */
  findPostponement(now: number): ErrorParts | undefined {
    const last = this.#postponement
    return last !== undefined && now < last.notBefore + shortened(TRY_AGAIN_MS) ? last.parts : undefined
  }

  /** Decides whether the upgrade begins now. */
  consider(approach: Approach, now: number): UpgradeVerdict {
    const { target } = approach
    const situation = this.#observe(approach, now)
    if (!hasCode(approach)) return { obstacle: findFailedCheck(situation), wish: undefined }
    this.#application.reviewTimers(target)
    this.#advanceTimers(situation, target, now)
    const failed = findFailedCheck(situation)
    this.#noteWait(failed, situation, target, now)
    if (failed !== undefined && precedes(failed.name, 'smoke test')) this.#application.withdrawClaim()
    if (failed?.name === 'pace') return { obstacle: failed, wish: undefined }
    return { obstacle: failed && this.#watch(failed, target, now), wish: situation.wish }
  }

  /** Whether an attempt that has been prepared may still take the place of the current version. */
  confirms(target: LineageVersion, now: number): boolean {
    const situation = this.#observe({ target, keepsProcess: false }, now)
    this.#advanceTimers(situation, target, now)
    return findFailedCheck(situation, REPEATED_CHECKS) === undefined
  }

  /** Whether `confirms` would rely on an outdated answer of a custom function. The function is then asked again (S60). */
  awaitsAnswer({ entry, upgrade }: LineageVersion, now: number): boolean {
    const { host, state } = this.#owner
    const { schedule } = decodeVersion(upgrade)
    const when = host.statements.hastened(entry.hash) ? ({ kind: 'immediately' } as const) : schedule.when
    const modules = listCustomModules(combinedCondition({ ...schedule, when }))
    return modules.length > 0 && !host.customSchedules.confirm(entry, state.object, modules, now)
  }

  #observe(approach: Approach, now: number): LiveSituation {
    const situation = new LiveSituation(this.#owner, approach, this.#application, now)
    situation.otherPlace = findExclusion(approach.target, this.#owner.state, this.#owner.host)
    situation.postponement = this.#awaitPostponement(now)
    situation.dataUse = this.#dataUse
    return situation
  }

  #awaitPostponement(now: number): Delay | undefined {
    const last = this.#postponement
    if (last === undefined || now >= last.notBefore) return undefined
    return { reason: { kind: 'turn', sentence: last.obstacle }, inMs: last.notBefore - now }
  }

  /** The timers run whichever check the object waits at (S3), unless the service is meant for other peers. */
  #advanceTimers(situation: LiveSituation, target: LineageVersion, now: number): void {
    if (situation.otherPlace !== undefined) return
    const owner = this.#owner
    situation.schedule = this.#evaluateSchedule(target, now)
    const { progress, pause } = situation.schedule
    const change = this.#timer.advance(owner.state.progress, progress, now)
    if (change !== undefined) owner.updateState({ ...owner.state, progress }, change === 'durable')
    // The time limit for a neighbour's later versions runs concurrently with the condition.
    const isSuspended = pause !== undefined || owner.host.context.duplicates !== undefined
    if (!isSuspended) situation.missingVersions = this.#application.awaitLog(target, now)
  }

  #evaluateSchedule(target: LineageVersion, now: number): SchedulingResult {
    const { host, state } = this.#owner
    const repairs = isRepair(this.#owner, target, now)
    const facts = host.facts(target.entry, state.object)
    if (repairs || isInTheWay(this.#owner, target))
      facts.isBlocking = (peer) => host.otherMembers(state.object).some((one) => one.peer === peer)
    return evaluateSchedulingFunction(scheduleFor(target, state, host), {
      facts,
      progress: state.progress,
      passedMs: this.#timer.passedMs(now),
      pause: awaitPause(target, host, now),
      isHastened: skipsCondition(target, state.object, host),
      stopsService: state.current !== null,
      isRepair: repairs
    })
  }

  /** Updates what the rest of the peer reads about the wait. */
  #noteWait(failed: FailedCheck | undefined, situation: LiveSituation, target: LineageVersion, now: number): void {
    const { group, init } = this.#owner.host.context
    this.isWaitTimed = failed?.stage === 'schedule' && failed.inMs !== undefined
    this.awaitsOutage = failed?.name === 'outage' && situation.outage?.kind === 'turn'
    if (group !== null && !init.isLean) this.awaitedMembers = this.#findAwaitedMembers(situation, target, now)
  }

  #findAwaitedMembers(situation: LiveSituation, target: LineageVersion, now: number): AwaitedMembers {
    const { host, state } = this.#owner
    if (situation.keepsProcess || situation.claim === undefined) return NO_AWAITED_MEMBERS
    // A version that replaces another is the cure for members that keep crashing, and each crash is their chance to take it.
    return host.outage.findAwaitedMembers(situation.claim, now, isReplacement(target) ? undefined : state.object)
  }

  /** Shortens a wait if the progress has to be stored sooner, or if an awaited host may have gone offline by then. */
  #watch({ stage, reason, inMs }: FailedCheck, target: LineageVersion, now: number): Obstacle {
    const evaluateInMs = stage === 'schedule' ? this.#timer.nextEvaluation(inMs, now) : inMs
    const peers = typeof reason === 'string' ? undefined : reason.peers
    return { reason, inMs: earlier(evaluateInMs, this.#application.standBy(target, peers ?? [], now)) }
  }

  /** Returns what the upgrade asks of the outage, or undefined for a first installation. */
  claim(target: LineageVersion, now: number): Claim | undefined {
    return claimOf(this.#owner, target, now)
  }

  /** Whether the steps that precede the request for a permit are due. A repair does not wait for a copy or for other members. */
  needsPreparation({ obstacle, wish }: UpgradeVerdict): boolean {
    const { server, isUp, host } = this.#owner
    if (wish !== undefined) return !wish.isRepair
    if (obstacle !== undefined || host.forced !== undefined) return false
    return server !== undefined && isUp
  }

  /** Returns why a prepared server waits for other members. The leader has no reason to go last if it keeps its process. */
  awaitOthers(target: LineageVersion, attempt: number, now: number): Wait | undefined {
    const { server } = this.#owner
    const order = server?.orderFor(target)
    const isKept = server?.assessment.keepsProcess(attempt, this.claim(target, now))
    return isKept ? order?.awaitPreparations(now) : order?.consider(attempt, now)
  }
}
