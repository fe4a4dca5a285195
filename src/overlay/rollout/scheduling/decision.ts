/**
 * Decides whether an object starts its next upgrade now (SPEC S). It considers the schedule's condition, the operators'
 * statements, other work on this node, and finally the constraints. The verdict is either to start, or to wait for a stated
 * reason.
 */

import type { ErrorParts } from '../../../errors.ts'
import { evaluate } from '../../../schedule/conditions.ts'
import { evaluateConstraints } from '../../../schedule/constraints.ts'
import { earlier, type Reason, type Verdict, type Wait } from '../../../schedule/verdict.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { describeDuplicates } from '../../membership/duplicate-election.ts'
import type { Done } from '../../protocol/events.ts'
import { type AwaitedMembers, NO_AWAITED_MEMBERS } from '../../protocol/turn.ts'
import { ApplicationWaits } from '../applications/application-waits.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { findPause, scheduleFor } from '../objects/target.ts'
import { type Claim, needsRepair, type OutageObject } from '../outages/outage-work.ts'
import type { ServerMember } from '../servers/server-member.ts'
import { findOtherPlace } from './placement.ts'
import { SoakTimer } from './soak-timer.ts'

/** How long to wait after a failure that is not the version's fault. */
const TRY_AGAIN_MS = 30_000

/** The parts of a hosted object that a decision needs. */
export interface DecisionOwner extends OutageObject, Pick<FutureSosOwner, 'host' | 'updateState'> {
  /** This is undefined unless the object is a server or is about to become one. */
  readonly server: ServerMember | undefined
  /** Whether a later version replaces the current one. */
  readonly isReplaced: boolean
  readonly isUnstable: boolean
}

export class Decision {
  readonly #owner: DecisionOwner
  readonly #timer = new SoakTimer()
  /** After a failure that was not the version's fault, the earliest time of the next attempt and the reason for the delay. */
  #postponement: { obstacle: string; parts: ErrorParts; notBefore: number } | undefined
  /** Whether the last verdict was a wait with an end time. Records have no field for that, because earlier releases would reject it. */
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

  onDataUse(reason: Reason | undefined): void {
    this.#dataUse = reason
  }

  /** Whether an attempt that has been prepared may still take the place of the current version. */
  confirms(target: LineageVersion, now: number): boolean {
    return this.judge(target, now).go && this.#dataUse === undefined
  }

  /** Returns why the last attempt was postponed, until the next attempt has had its chance. */
  findPostponement(now: number): ErrorParts | undefined {
    const last = this.#postponement
    return last !== undefined && now < last.notBefore + shortened(TRY_AGAIN_MS) ? last.parts : undefined
  }

  /** Returns what the upgrade asks of the outage, or undefined for a first installation, which stops nothing. */
  claim(target: LineageVersion, now: number): Claim | undefined {
    const owner = this.#owner
    const { state, host, server } = owner
    if (state.current === null) return undefined
    const most = decodeVersion(target.upgrade).schedule.constraints.flatMap((one) =>
      one.kind === 'rolling' ? [one.unavailable] : []
    )
    const isAffected = host.outage.affects(owner)
    return {
      id: `${state.object} ${target.entry.hash}`,
      kind: 'upgrade',
      objects: [owner],
      limit: most.length === 0 || host.isPermitNeedless ? null : Math.min(...most),
      isAlwaysCounted: server?.recipe === undefined && !isAffected,
      isRepair: this.#isRepair(target, now),
      // After an attempt that did not commit, waiting for the old version to become ready could take forever.
      supersedes:
        isAffected && (target.entry.manifest.replaces !== undefined || host.outage.record!.work === 'upgrade'),
      isForced: this.#isForced(target)
    }
  }

  #isForced({ entry }: LineageVersion): boolean {
    return entry.manifest.replaces !== undefined && this.#owner.host.forced?.order?.object === this.#owner.state.object
  }

  /** Whether the version replaces another on a server that does not become ready, or the operator has forced it (X5). */
  #isRepair(target: LineageVersion, now: number): boolean {
    const { server } = this.#owner
    if (this.#isForced(target)) return true
    if (server?.recipe === undefined || target.entry.manifest.replaces === undefined) return false
    return server.trial?.hasBeenReady === false || needsRepair(this.#owner, now)
  }

  /**
   * Returns the verdict, with the claim for which a permit is needed. A permit is requested only when everything else allows the upgrade.
   * @param attempt the attempt that is being prepared, if there is one
   * @param keepsProcess whether the version is a rollback that stops nothing here (L27)
   */
  consider(target: LineageVersion, now: number, attempt?: number, keepsProcess = false): Verdict & { wish?: Claim } {
    const verdict = this.#considerOwnTurn(target, now, attempt, keepsProcess)
    const { host } = this.#owner
    if (host.context.group !== null && host.context.annex.publishesWaits === true)
      this.awaitedMembers = keepsProcess ? NO_AWAITED_MEMBERS : this.#findAwaitedMembers(target, now, attempt)
    return this.#application.pace(verdict, target, keepsProcess, now)
  }

  #considerOwnTurn(
    target: LineageVersion,
    now: number,
    attempt: number | undefined,
    keepsProcess: boolean
  ): Verdict & { wish?: Claim } {
    this.#application.reviewTimers(target)
    const verdict = this.judge(target, now)
    this.isWaitTimed = !verdict.go && verdict.inMs !== undefined
    if (!verdict.go) return { ...verdict, inMs: this.#timer.nextEvaluation(verdict, now) }
    const { host, state } = this.#owner
    const awaited = keepsProcess
      ? undefined
      : (host.rehearsals?.awaited(state, target, host.facts(target.entry, state.object), now) ??
        this.#application.awaitAssets(target, now))
    if (awaited !== undefined) {
      const inMs = earlier(awaited.inMs, verdict.forMs)
      return { go: false, progress: verdict.progress, reason: awaited.reason, inMs }
    }
    // This comes after the rehearsal, which need not wait, and before the permit, which must not be held while the object waits.
    if (this.#dataUse !== undefined)
      return { go: false, progress: verdict.progress, reason: this.#dataUse, inMs: verdict.forMs }
    // The run cannot be taken back, so it comes after every other wait of this host.
    const run = this.#application.awaitRun(target)
    if (run !== undefined) return { go: false, progress: verdict.progress, reason: run, inMs: verdict.forMs }
    if (keepsProcess) return verdict
    const claim = this.claim(target, now)
    if (claim === undefined || this.#owner.server?.assessment.skipsTurn(attempt, claim, now)) return verdict
    const obstacle = host.outage.findObstacle(claim, now)
    this.awaitsOutage = obstacle?.kind === 'turn'
    const reason = obstacle ?? host.outage.admit(claim, now)
    if (typeof reason === 'string') return reason === 'permit' ? { ...verdict, wish: claim } : verdict
    const waits = { go: false, progress: verdict.progress, reason, inMs: verdict.forMs } as const
    return obstacle === undefined ? { ...waits, wish: claim } : waits
  }

  #findAwaitedMembers(target: LineageVersion, now: number, attempt: number | undefined): AwaitedMembers {
    const { host, state, server } = this.#owner
    const claim = this.claim(target, now)
    if (claim === undefined || server?.assessment.skipsTurn(attempt, claim, now)) return NO_AWAITED_MEMBERS
    // A version that replaces another is the cure for members that keep crashing, and each crash is their chance to take it.
    const isOrdinary = target.entry.manifest.replaces === undefined
    return host.outage.findAwaitedMembers(claim, now, isOrdinary ? state.object : undefined)
  }

  /** Whether the steps that precede the request for a permit are due. A repair does not wait for a copy or for other members. */
  needsPreparation({ go, wish }: Verdict & { wish?: Claim }): boolean {
    const { server, isUp, host } = this.#owner
    return wish === undefined ? go && server !== undefined && isUp && host.forced === undefined : !wish.isRepair
  }

  /** Returns why a prepared server waits for other members. The leader has no reason to go last if it keeps its process. */
  awaitOthers(target: LineageVersion, attempt: number, now: number): Wait | undefined {
    const { server } = this.#owner
    const order = server?.orderFor(target)
    const isKept = server?.assessment.keepsProcess(attempt, this.claim(target, now))
    return isKept ? order?.awaitPreparations(now) : order?.consider(attempt, now)
  }

  /** Whether the members that the schedule lets go first cannot get the permit until this member has installed a version (X5). */
  #isInTheWay({ upgrade }: LineageVersion): boolean {
    const { host, state, busy, isReplaced, isUp, isUnstable } = this.#owner
    const takesTurns = decodeVersion(upgrade).schedule.constraints.some(({ kind }) => kind === 'rolling')
    if (state.current === null) return state.failures.length > 0 && takesTurns
    if (takesTurns && isReplaced && (!isUp || isUnstable)) return true
    return host.outage.affects(this.#owner) && (host.outage.stall !== undefined || busy)
  }

  /**
   * Returns why this peer is not meant to install the service at all. That comes before any other reason, such as a pause or a
   * download, which would make the service look as if it were missing here.
   */
  findOtherPlace({ upgrade, entry }: LineageVersion): Reason | undefined {
    const { host, state } = this.#owner
    if (state.current !== null) return undefined
    // A further instance of an application would start without data (U32).
    if (host.statements.hastened(entry.hash) && !isApplication(decodeVersion(upgrade).kind)) return undefined
    return findOtherPlace(decodeVersion(upgrade).schedule, () => host.facts(entry, state.object))
  }

  /** Checks everything except the outage and its permit. */
  judge(target: LineageVersion, now: number): Verdict {
    const { host, state, server } = this.#owner
    const elsewhere = this.findOtherPlace(target)
    if (elsewhere !== undefined) return { go: false, progress: state.progress, reason: elsewhere, inMs: undefined }
    const isRepair = this.#isRepair(target, now)
    const facts = host.facts(target.entry, state.object)
    if (isRepair || this.#isInTheWay(target))
      facts.isBlocking = (peer) => host.otherMembers(state.object).some((one) => one.peer === peer)
    const { when, constraints } = scheduleFor(target, state, host)
    const isHastened = host.statements.hastened(target.entry.hash)
    let verdict!: Verdict
    const judged = (passedMs: number): Verdict => {
      verdict = evaluate(when, state.progress, passedMs, facts)
      // A guard reads every record in the view and has no timer, so it is evaluated only when its result matters. Guards must
      // not stop a repair, because members that have rolled back stay unhealthy until a quorum has rolled back.
      const asked = (verdict.go || isHastened) && !isRepair ? facts : { ...facts, evidence: () => [] }
      return evaluateConstraints(constraints, verdict.progress, passedMs, asked, state.current !== null && !isRepair)
    }
    const isHeld = this.#timer.evaluate(state.progress, now, judged, (next, durable) =>
      this.#owner.updateState({ ...this.#owner.state, progress: next }, durable)
    )
    const { progress } = this.#owner.state
    // The schedule's timers keep running while the object waits for something else (S3).
    const dueMs = verdict.go ? undefined : verdict.inMs
    const wait = (reason: Reason, inMs?: number): Wait => ({ go: false, progress, reason, inMs: earlier(inMs, dueMs) })
    const { duplicates } = host.context
    if (duplicates !== undefined) return wait({ kind: 'turn', sentence: describeDuplicates(duplicates) })
    const pause = findPause(target, host, now)
    if (pause !== undefined) {
      const note = pause.body.note === '' ? '' : ` (${pause.body.note})`
      const sentence = `paused by statement ${pause.hash.slice(0, 12)}${note}`
      return wait({ kind: 'pause', sentence, statement: pause.hash }, pause.expires - host.fleetTime(now))
    }
    const incomplete = this.#application.awaitLog(target, now)
    if (!verdict.go && !isHastened) return verdict
    if (incomplete !== undefined) return wait(incomplete.reason, incomplete.inMs)
    // A member can leave only after it has released its permit, which may take a rollback.
    const mustRecover = target.entry.manifest.replaces !== undefined && host.outage.affects(this.#owner)
    if (host.departure.isRequested && !mustRecover)
      return wait({ kind: 'turn', sentence: 'this peer is leaving the fleet' })
    const postponed = this.#postponement
    if (postponed !== undefined && now < postponed.notBefore)
      return wait({ kind: 'turn', sentence: postponed.obstacle }, postponed.notBefore - now)
    if (host.forced !== undefined && !this.#isForced(target))
      return wait({ kind: 'turn', sentence: `waits for the forced ${host.forced.purpose}` })
    const obstacle = host.deletedFiles?.findObstacle(state.object) ?? this.#owner.obstacle(target.version)
    if (obstacle !== undefined) return wait({ kind: 'turn', sentence: obstacle })
    const ofServer = server?.obstacle(target, isRepair)
    if (ofServer !== undefined) return wait(ofServer)
    const uncovered = this.#application.awaitRestoreOrder(target)
    if (uncovered !== undefined) return wait(uncovered)
    if (!isHeld.go) return isHeld
    const callee = state.current === null ? undefined : host.awaitedCallee(target, state.object)
    if (callee !== undefined) return wait(callee)
    // Check this last, because a service is stopped for its adoption only when everything else is ready.
    const adoption = host.adopted.obstacle(state.object)
    if (adoption !== undefined) {
      const hasFailed = host.adopted.all.get(state.object)?.failure !== undefined
      return wait({ kind: 'adoption', sentence: adoption, ...(hasFailed && { hasFailed }) })
    }
    const forMs = earlier(verdict.go ? verdict.forMs : undefined, isHeld.forMs)
    return { go: true, progress, ...(forMs === undefined ? {} : { forMs }) }
  }
}
