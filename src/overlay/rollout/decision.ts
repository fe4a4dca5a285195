/**
 * Decides whether an object starts its next upgrade now (SPEC S). It considers the schedule's condition, the operators'
 * statements, other work on this node, and finally the constraints. The verdict is either to start, or to wait for a stated
 * reason.
 */

import { evaluate } from '../../schedule/conditions.ts'
import { evaluateConstraints } from '../../schedule/constraints.ts'
import { earlier, type Reason, type Verdict, type Wait } from '../../schedule/verdict.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { shortened } from '../../waiting-times.ts'
import { describeDuplicates } from '../membership/duplicate-election.ts'
import type { FutureSosOwner } from './future-sos.ts'
import type { ServerMember } from './server-member.ts'
import { SoakTimer } from './soak-timer.ts'
import { findPause } from './target.ts'

/** How long to wait after a failure that is not the version's fault. */
const TRY_AGAIN_MS = 30_000

/** The parts of a hosted object that a decision needs. */
export interface DecisionOwner extends Pick<FutureSosOwner, 'state' | 'host' | 'updateState'> {
  /** This is undefined unless the object is a server or is about to become one. */
  readonly server: ServerMember | undefined
  /** Returns why the object must not stop now even if the schedule allows it, or undefined if it may stop. */
  obstacle(target: number): string | undefined
}

export class Decision {
  readonly #owner: DecisionOwner
  readonly #timer = new SoakTimer()
  /** After a failure that was not the version's fault, the earliest time of the next attempt and the reason for the delay. */
  #notBefore = 0
  #obstacle = ''
  /** Whether the last verdict was a wait with an end time. Records have no field for that, because earlier releases would reject it. */
  isWaitTimed = false

  constructor(owner: DecisionOwner) {
    this.#owner = owner
  }

  /** Starts the schedule's timers for a new target version. */
  begin(now: number): void {
    this.#timer.begin(now)
  }

  /** Delays the next attempt after a failure that was not the version's fault. */
  postpone(obstacle: string, now: number): void {
    this.#notBefore = now + shortened(TRY_AGAIN_MS)
    this.#obstacle = obstacle
  }

  /** Returns why the last attempt was postponed, until the next attempt has had its chance. */
  findPostponement(now: number): string | undefined {
    return this.#obstacle !== '' && now < this.#notBefore + shortened(TRY_AGAIN_MS) ? this.#obstacle : undefined
  }

  /** Returns how many members of the group may be down at the same time during this upgrade, or null if the upgrade needs no permit. */
  permitFor(target: LineageVersion, now: number): number | null {
    if (this.#owner.server?.isStranded(target, now) === true) return null
    const { constraints } = target.upgrade.schedule
    const most = constraints.flatMap((one) => (one.kind === 'rolling' ? [one.unavailable] : []))
    const { state, host } = this.#owner
    return state.current === null || most.length === 0 || host.isPermitNeedless ? null : Math.min(...most)
  }

  /** Checks again after the new code was imported and before the object stops, because the permit may have been released (S5). */
  mayBegin(target: LineageVersion, now: number): boolean {
    return this.judge(target, now).go && (this.permitFor(target, now) === null || this.#holdsPermit(target, now))
  }

  /** Returns the verdict together with the permit that it needs. A permit is requested only when everything else allows the upgrade. */
  consider(target: LineageVersion, now: number): Verdict & { permit: number | null } {
    const verdict = this.judge(target, now)
    this.isWaitTimed = !verdict.go && verdict.inMs !== undefined
    if (!verdict.go) return { ...verdict, inMs: this.#timer.nextEvaluation(verdict, now), permit: null }
    const { host, state } = this.#owner
    const awaited = host.rehearsals?.awaited(state, target, host.facts(target.entry, state.object), now)
    if (awaited !== undefined) {
      const inMs = earlier(awaited.inMs, verdict.forMs)
      return { go: false, progress: verdict.progress, reason: awaited.reason, inMs, permit: null }
    }
    const permit = this.permitFor(target, now)
    if (permit === null || this.#holdsPermit(target, now)) return { ...verdict, permit }
    const reason = { kind: 'permit', ...this.#owner.host.permit.explain(permit) } as const
    return { go: false, progress: verdict.progress, reason, inMs: verdict.forMs, permit }
  }

  /** Checks everything except the permit. */
  judge(target: LineageVersion, now: number): Verdict {
    const { host, state, server } = this.#owner
    const isStranded = server?.isStranded(target, now) === true
    const facts = host.facts(target.entry, state.object)
    const { when, constraints } = target.upgrade.schedule
    const isHastened = host.statements.hastened(target.entry.hash)
    let verdict!: Verdict
    const judged = (passedMs: number): Verdict => {
      verdict = evaluate(when, state.progress, passedMs, facts)
      // A guard reads every record in the view and has no timer, so it is evaluated only when its result matters. Guards must
      // not stop a stranded member, because members that have rolled back stay unhealthy until a quorum has rolled back.
      const asked = (verdict.go || isHastened) && !isStranded ? facts : { ...facts, evidence: () => [] }
      return evaluateConstraints(constraints, verdict.progress, passedMs, asked, state.current !== null && !isStranded)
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
    if (!verdict.go && !isHastened) return verdict
    // A stranded member must roll back even if it is leaving: it can leave only after releasing its permit, and it releases the
    // permit only after the rollback.
    const mustRecover = isStranded && state.awaitsReady === true
    if (host.departure.isRequested && !mustRecover)
      return wait({ kind: 'turn', sentence: 'this peer is leaving the fleet' })
    if (now < this.#notBefore) return wait({ kind: 'turn', sentence: this.#obstacle }, this.#notBefore - now)
    const ofTurn = host.turn?.obstacleTo(state.object, target, now)
    if (ofTurn !== undefined) return wait(ofTurn)
    const obstacle = this.#owner.obstacle(target.version)
    if (obstacle !== undefined) return wait({ kind: 'turn', sentence: obstacle })
    const ofServer = server?.obstacle(target, now)
    if (ofServer !== undefined) return wait(ofServer)
    if (!isHeld.go) return isHeld
    const callee = state.current === null ? undefined : host.awaitedCallee(target, state.object)
    if (callee !== undefined) return wait(callee)
    // Check this last, because a service is stopped for its adoption only when everything else is ready.
    const adoption = host.adopted.obstacle(state.object)
    if (adoption !== undefined) return wait({ kind: 'adoption', sentence: adoption })
    const forMs = earlier(verdict.go ? verdict.forMs : undefined, isHeld.forMs)
    return { go: true, progress, ...(forMs === undefined ? {} : { forMs }) }
  }

  #holdsPermit(target: LineageVersion, now: number): boolean {
    const { host, state } = this.#owner
    return host.permit.isHeldFor(state.object) || host.turn?.sharesPermit(state.object, target, now) === true
  }
}
