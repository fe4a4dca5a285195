/** Takes one object from the choice of its next version to the commit or the rollback (SPEC L). `lifecycle.ts` defines the phases. */
import { shortenAtWord } from '../../../format.ts'
import { type Delay, earlier, type Reason } from '../../../schedule/verdict.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { findUnmetNeed, missingBundle } from '../../bundles/needed-bundles.ts'
import type { Done, HostCommand, HostCommandName } from '../../protocol/events.ts'
import {
  attemptOf,
  beginRollback,
  enter,
  fail,
  type ObjectState,
  type Phase,
  repeat,
  targetOf
} from '../../protocol/lifecycle.ts'
import { OverlapSwitch } from '../applications/overlap.ts'
import { type CurrentObject, NO_VERSIONS } from '../objects/current-object.ts'
import type { FutureSimulationObjects, FutureSosOwner } from '../objects/future-sos.ts'
import { chooseTarget, countRetries, findReasonToAbandon, forbidden } from '../objects/target.ts'
import type { Claim, ImmediateWork, OutageObject, Work } from '../outages/outage-work.ts'
import { type Decision, hasCode } from '../scheduling/decision.ts'
import type { Approach } from '../scheduling/live-situation.ts'
import type { ServerMember } from '../servers/server-member.ts'
import { Preparation } from './preparation.ts'
import { RenumberingSwitch } from './renumbering.ts'
import { ServerSwitch } from './server.ts'
import { StopFirstSwitch } from './stop-first.ts'
import type { Continuation, Switch, SwitchControls, Takeover } from './switch.ts'

const NEVER = Number.POSITIVE_INFINITY
/** How long a call that needs a future simulation object waits for `warming` to end. After that, the attempt is abandoned to serve the call. */
const SHORT_WARMING_MS = 2_000

/** The parts of a hosted object that its upgrade needs. */
export interface UpgradeOwner extends FutureSosOwner, OutageObject {
  readonly current: CurrentObject
  readonly decision: Decision
  readonly futureSos: FutureSimulationObjects
  readonly server: ServerMember | undefined
  waitFor(reason: string | Reason): void
  pastOf(version: number): readonly number[]
  commit(directory: number | undefined, hostedPast: readonly number[]): void
}

interface AwaitedCommand {
  readonly name: HostCommandName
  /** This is undefined for a command that applies to the current version. */
  readonly attempt: number | undefined
  readonly onSuccess: Continuation
  readonly onFailure: Continuation | undefined
}

/** A step that waits for the scheduling function. */
interface HeldStep {
  readonly target: LineageVersion
  readonly wasServing: boolean
  readonly proceed: (now: number) => void
}

/**
 * Waits until the next version may be installed, has it prepared, and hands it to a switch. Whatever goes wrong before the commit
 * ends here: the object waits again, repeats a step, or rolls back.
 *
 * An object has an upgrade only while it has a target. Every change of phase is persisted in the same step, before the command that
 * follows from it runs. An attempt that is given up loses its switch and its awaited command, so late completions have no effect.
 */
export class Upgrade implements SwitchControls {
  /** The claim for which the upgrade needs the permit. */
  wish: Claim | undefined
  readonly #owner: UpgradeOwner
  #preparation: Preparation | undefined
  #switch: Switch | undefined
  #awaited: AwaitedCommand | undefined
  #held: HeldStep | undefined
  /** The past versions hosted by the most recently warmed process, even if they have since been retired. */
  #warmPast = NO_VERSIONS

  constructor(owner: UpgradeOwner) {
    this.#owner = owner
  }

  get awaits(): Switch['awaits'] {
    return this.#switch?.awaits
  }
  get isWarming(): boolean {
    return this.#preparation?.warmingSince !== undefined
  }
  get hasWaitingCopy(): boolean {
    return this.#preparation !== undefined && this.state.phase.name === 'waiting'
  }

  // ---- waiting and preparing

  /** Waits for the version's bundles, and then begins when the schedule allows it. Returns the time of the next run. */
  approach(target: LineageVersion, now: number): number {
    const owner = this.#owner
    const { version, entry } = target
    this.wish = undefined
    this.#reviewCopy(target)
    const { phase } = owner.state
    if (!('entry' in phase) || phase.entry !== entry.hash) this.#aimAt(target, now)
    const approach: Approach = {
      target,
      missingBundle: missingBundle(owner, target, owner.host),
      unmetNeed: findUnmetNeed(target, owner.host.context),
      attempt: this.#preparation?.attempt,
      keepsProcess: owner.current.canRenumber(target)
    }
    if (owner.state.phase.name === 'fetching' && hasCode(approach))
      this.enter({ name: 'waiting', target: version, entry: entry.hash })
    return this.#decide(approach, now)
  }

  #aimAt({ version, entry }: LineageVersion, now: number): void {
    const { state } = this
    // A retry has cleared any earlier failure of this entry, so only the new attempt counts.
    const failures = state.failures.filter((one) => one.entry !== entry.hash)
    const next = enter(state, { name: 'fetching', target: version, entry: entry.hash })
    const progress = state.progressOf === entry.hash ? state.progress : {}
    this.#owner.persistState({ ...next, failures, interruptions: 0, progress, progressOf: entry.hash })
    this.#owner.decision.begin(now)
  }

  /** Leaves `waiting` if all checks allow it. */
  #decide(approach: Approach, now: number): number {
    const { decision } = this.#owner
    const { target, keepsProcess } = approach
    const verdict = decision.consider(approach, now)
    const unprepared = decision.needsPreparation(verdict) ? this.#prepare(target, now) : undefined
    this.wish = unprepared === undefined ? verdict.wish : undefined
    const waits = unprepared ?? verdict.obstacle
    if (waits !== undefined) {
      this.#owner.waitFor(waits.reason)
      return now + (earlier(waits.inMs, verdict.obstacle?.inMs) ?? NEVER)
    }
    this.#owner.reason = undefined
    if (keepsProcess) this.#renumber(target, now)
    else this.#warm(target, now)
    return NEVER
  }

  /** Takes the steps that precede the request for a permit. Returns what they are waiting for, or undefined if all are done. */
  #prepare(target: LineageVersion, now: number): Delay | undefined {
    // A copy cannot follow an object that is failing, and the upgrade may be the repair, so do not wait for a copy.
    if (!this.#owner.isServing) return undefined
    this.#preparation ??= new Preparation(this.#owner, target)
    this.#preparation.copy()
    const { obstacle, attempt } = this.#preparation
    if (obstacle !== undefined) return { reason: obstacle, inMs: undefined }
    return this.#owner.decision.awaitOthers(target, attempt, now)
  }

  /** Abandons a copy that the next version can no longer use, or resumes a copy whose attempt went back to waiting. */
  #reviewCopy(target: LineageVersion): void {
    if (this.#preparation === undefined) return
    const { departure, outage } = this.#owner.host
    // A member that is leaving still takes a replacement during its outage.
    const mayUpgrade = !departure.isRequested || outage.affects(this.#owner)
    if (mayUpgrade && this.#preparation.isOfUse(target)) this.#preparation.copy()
    else this.abandonCopy()
  }

  #onCopied(event: Done, now: number): void {
    if (this.#preparation?.isCopying !== true || this.#preparation.attempt !== event.attempt) return
    if (event.ok) this.#preparation.onCopied()
    else if (event.interrupted === true) this.abandonCopy()
    else if (event.again === true) {
      this.#postpone(event, now)
      this.abandonCopy()
    } else this.fail(event.reason, event.attempt)
  }

  onCopyLost(attempt: number): void {
    if (this.hasWaitingCopy && this.#preparation?.attempt === attempt) this.abandonCopy()
  }

  #warm(target: LineageVersion, now: number): void {
    this.#preparation ??= new Preparation(this.#owner, target)
    this.#enterWarming(target, this.#preparation.attempt)
    this.#warmPast = this.#owner.pastOf(target.version)
    this.run(this.#preparation.warm(this.#warmPast, now), (event, warmAt) =>
      this.whenAnswered(target, (at) => this.#onWarm(event, at), warmAt)
    )
  }

  #enterWarming({ version, entry }: LineageVersion, attempt: number): void {
    this.enter({ name: 'warming', target: version, entry: entry.hash, attempt })
  }

  // ---- choosing the switch

  #renumber(target: LineageVersion, now: number): void {
    this.#enterWarming(target, this.state.attempts + 1)
    this.#switch = new RenumberingSwitch(this, this.#owner)
    this.#switch.begin(target, now)
  }

  #onWarm(event: Done, now: number): void {
    this.#preparation?.onWarm()
    const target = this.confirmTarget(now)
    if (target === undefined) return this.waitAgain()
    const { futureSos, isServing } = this.#owner
    const wanted = isServing && futureSos.precedesUpgrade ? futureSos.findHeldUp() : undefined
    if (wanted !== undefined) return this.#yieldTo(wanted)
    this.#switch = this.#chooseSwitch(event)
    this.#switch.begin(target, now)
  }

  /** Only the host can tell whether two versions may run at once, and it finds that out while it warms the new one. */
  #chooseSwitch({ overlaps, longPause }: Done): Switch {
    const { server, isServing } = this.#owner
    const mayOverlap = overlaps === true && isServing
    if (mayOverlap && server === undefined) return new OverlapSwitch(this, this.#owner, this.#warmPast)
    return this.#chooseStoppingSwitch(longPause)
  }

  #chooseStoppingSwitch(longPause?: string): StopFirstSwitch {
    const { server } = this.#owner
    if (server !== undefined) return new ServerSwitch(this, this.#owner, server, longPause)
    return new StopFirstSwitch(this, this.#owner, longPause)
  }

  /** Replaces an attempt that was interrupted after the old version had stopped. The new attempt is already in the state. */
  #replaceAttempt(interrupted: number): StopFirstSwitch {
    this.#abandon(interrupted)
    const next = this.#chooseStoppingSwitch()
    this.#switch = next
    return next
  }

  /** Continues after a restart of the peer has interrupted this attempt (L3). */
  resume(interrupted: number): void {
    this.#replaceAttempt(interrupted).resume()
  }

  // ---- events

  /** Takes the steps that no completion triggers. Returns the time of the next run. */
  advance(now: number): number {
    this.#resumeHeld(now)
    const { name } = this.state.phase
    // While the object serves, the transform function may already be converting the state, which can take a long time.
    const isConverting = name === 'warming' && this.#owner.isServing
    // A drain is never interrupted, because it is short and the old object cannot start again until it ends.
    const isInterruptible = isConverting || name === 'transforming' || name === 'proving'
    // An abort takes effect at once, because a transform function may run for hours (T6, L11, R1).
    const abort = isInterruptible ? this.#findAbort() : undefined
    if (abort !== undefined) this.rollBack(abort)
    else if (isConverting) return this.#considerYield(now)
    return this.#switch?.advance?.(now) ?? NEVER
  }

  #resumeHeld(now: number): void {
    const held = this.#held
    if (held === undefined) return
    this.#held = undefined
    // The preparation was made for the process that ran at the time.
    if (held.wasServing === this.#owner.isServing) this.whenAnswered(held.target, held.proceed, now)
    else {
      this.consumeCopy()
      this.waitAgain()
    }
  }

  #findAbort(): string | undefined {
    const { host, state } = this.#owner
    return forbidden(host, attemptOf(state).entry) ?? findReasonToAbandon(host, state)
  }

  /** Abandons the attempt if a call needs a future simulation object, which cannot start during the minutes that `warming` may take (L8). */
  #considerYield(now: number): number {
    const { futureSos } = this.#owner
    const since = this.#preparation?.warmingSince ?? this.#switch?.warmingSince
    if (since === undefined) return NEVER
    const wanted = futureSos.findHeldUp()
    if (wanted === undefined) return NEVER
    if (now < since + SHORT_WARMING_MS) return since + SHORT_WARMING_MS
    this.#yieldTo(wanted)
    return NEVER
  }

  #yieldTo(version: number): void {
    this.#owner.futureSos.onYielded(version)
    this.consumeCopy()
    this.waitAgain()
  }

  onDone(event: Done, now: number): void {
    if (event.command === 'copy') return this.#onCopied(event, now)
    const awaited = this.#awaited
    if (awaited?.name !== event.command || (awaited.attempt ?? event.attempt) !== event.attempt) return
    this.#awaited = undefined
    if (event.ok) awaited.onSuccess(event, now)
    else if (awaited.onFailure !== undefined) awaited.onFailure(event, now)
    else this.onFailure(event, now)
  }

  // ---- the steps that all switches share (see `SwitchControls`)

  get state(): ObjectState {
    return this.#owner.state
  }
  get id(): SwitchControls['id'] {
    const { attempt, target } = attemptOf(this.state)
    return { object: this.state.object, attempt, version: target }
  }

  belongsTo(owner: Switch): boolean {
    return this.#switch === owner
  }

  enter(phase: Phase): void {
    this.#owner.persistState(enter(this.state, phase))
  }

  run(command: HostCommand, onSuccess: Continuation, onFailure?: Continuation): void {
    const attempt = 'attempt' in command ? command.attempt : undefined
    this.#awaited = { name: command.command, attempt, onSuccess, onFailure }
    this.#owner.run(command)
  }

  consumeCopy(): void {
    this.#preparation = undefined
  }

  awaitsAnswer(target: LineageVersion, now: number): boolean {
    return this.#owner.decision.awaitsAnswer(target, now)
  }

  whenAnswered(target: LineageVersion, proceed: (now: number) => void, now: number): void {
    if (this.awaitsAnswer(target, now)) this.#held = { target, wasServing: this.#owner.isServing, proceed }
    else proceed(now)
  }

  confirmTarget(now: number): LineageVersion | undefined {
    const { target } = chooseTarget(this.state, this.#owner.host, now)
    if (target?.entry.hash !== attemptOf(this.state).entry) return undefined
    return this.#owner.decision.confirms(target, now) ? target : undefined
  }

  claim(target: LineageVersion, now: number): Claim | undefined {
    return this.#owner.decision.claim(target, now)
  }

  isAdmitted(claim: Claim, now: number): boolean {
    const { outage } = this.#owner.host
    return outage.findObstacle(claim, now) === undefined && typeof outage.admit(claim, now) === 'string'
  }

  beginOutage(work: Work | ImmediateWork, claim: Claim, now: number): void {
    const { outage, forced } = this.#owner.host
    outage.begin({ ...work, request: claim.isForced === true ? forced : undefined }, claim, now)
  }

  commit(directory?: number, takeover?: Takeover): void {
    const { id } = this
    this.#preparation = undefined
    this.#switch = undefined
    this.#owner.commit(directory, [...new Set([...this.#warmPast, ...this.#owner.pastOf(id.version)])])
    this.#owner.run({ command: 'serve', ...id, ...takeover })
  }

  // ---- giving up an attempt

  waitAgain(): void {
    const { target, entry, attempt } = attemptOf(this.state)
    this.enter({ name: 'waiting', target, entry })
    this.#switch = undefined
    if (this.#preparation?.hasCopy === true) this.#preparation.suspend()
    else this.#abandon(attempt)
  }

  onFailure(event: Done, now: number): void {
    const { reason } = event
    if (event.interrupted === true) return this.#repeat(reason)
    if (event.again !== true) return this.fail(reason)
    const { state } = this
    const { target, entry, attempt } = attemptOf(state)
    this.#owner.host.adopted.onFailed(state, reason)
    if (state.phase.name === 'warming') this.enter({ name: 'waiting', target, entry })
    else this.#owner.persistState(beginRollback(state, reason))
    this.#postpone(event, now)
    this.#abandon(attempt)
  }

  #postpone(failure: Done, now: number): void {
    this.#owner.decision.postpone(failure, now)
    this.#owner.reason = failure.reason
    this.#owner.host.outbox.alarm('UpgradePostponed', `${this.state.object}: ${failure.reason}`)
  }

  /** Repeats an interrupted step in a new attempt, a limited number of times (L20). */
  #repeat(reason: string): void {
    const again = repeat(this.state)
    if (again === undefined) return this.fail(reason)
    const { attempt } = this.id
    const sentence = `${this.state.phase.name} was interrupted: ${reason}`
    this.#owner.reason = sentence
    this.#owner.persistState(again)
    this.#owner.host.outbox.alarm('UpgradeInterrupted', `${again.object}: ${sentence}`)
    if (again.phase.name === 'transforming') this.#replaceAttempt(attempt).transform()
    else this.#abandon(attempt)
  }

  rollBack(reason: string): void {
    const { version, attempt } = this.id
    this.#owner.reason = `did not install version ${version}: ${reason}`
    this.#owner.host.adopted.onFailed(this.state, reason)
    this.#owner.persistState(beginRollback(this.state, shortenAtWord(reason, 300)))
    this.#abandon(attempt)
  }

  /** @param attempt the attempt of the copy, if the object is still waiting */
  fail(reason: string, attempt = this.id.attempt): void {
    const { state, host } = this.#owner
    const sentence = `failed to install version ${targetOf(state.phase)}: ${reason}`
    this.#owner.reason = sentence
    host.adopted.onFailed(state, reason)
    this.#owner.persistState(fail(state, shortenAtWord(reason, 300), countRetries(host, state)))
    host.outbox.alarm('UpgradeFailed', `${state.object}: ${sentence}`)
    this.#abandon(attempt)
  }

  /** Gives up without a rollback, because the service has been removed. */
  end(): void {
    const { state } = this
    const attempt = 'attempt' in state.phase ? state.phase.attempt : this.#preparation?.attempt
    if (state.phase.name !== 'idle') this.#owner.persistState({ ...state, phase: { name: 'idle' } })
    if (attempt !== undefined && attempt !== state.current?.attempt) this.#abandon(attempt)
  }

  abandonCopy(): void {
    if (this.#preparation !== undefined) this.#abandon(this.#preparation.attempt)
  }

  /** Any adopted data in the attempt is set aside, so that the next attempt need not copy it again. */
  #abandon(attempt: number): void {
    const { state, host } = this.#owner
    if (this.#preparation?.attempt === attempt) this.#preparation = undefined
    this.#switch = undefined
    this.#awaited = undefined
    this.#held = undefined
    this.#owner.run({ command: 'abandon', object: state.object, attempt, ...host.adopted.flagOf(state) })
  }
}
