/**
 * The rules that an object follows when it is a server, or is about to become a server (SPEC X). `HostedObject` creates this
 * component only for these objects, and `switching/server.ts` consults it at each step of an upgrade.
 */

import { peersInReason } from '../../../format.ts'
import { exactDuration, formatDuration, formatTime } from '../../../schedule/duration.ts'
import type { ServerConstraint } from '../../../schedule/markers.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { propertiesOf, type WaitProperties } from '../../../wait-kinds.ts'
import { BEGUN, type ObjectState } from '../../protocol/lifecycle.ts'
import type { Unreadiness } from '../../protocol/turn.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { isMaintenance, type Trial } from '../outages/outage-record.ts'
import type { OutageObject } from '../outages/outage-work.ts'
import type { OtherMember } from '../rollout-components.ts'
import { ServerAssessment } from './server-assessment.ts'
import { findJoinedAfter, findWitnessed, forbidDowngrade, listRestricted } from './server-downgrade.ts'
import { ServerExcuse } from './server-excuse.ts'
import { ServerFinish } from './server-finish.ts'
import { describeOwnKill, findKillHalt, withoutRetriedKill } from './server-kill.ts'
import { ServerOrder } from './server-order.ts'
import { type ReadinessEvent, ServerReadiness } from './server-readiness.ts'

type Owner = FutureSosOwner &
  OutageObject & {
    readonly decision: { endPostponement(): void }
    readonly isReplaced: boolean
    /** Whether the process keeps crashing. */
    readonly isUnstable: boolean
    readonly waitProperties: WaitProperties
    onFirstReady(now: number): void
  }

const NEVER = Number.POSITIVE_INFINITY

export class ServerMember {
  /** These three values are undefined unless the current version is a server. */
  recipe: ServerConstraint | undefined
  readiness: ServerReadiness | undefined
  finish: ServerFinish | undefined
  /** Whether the server's own systemd unit runs it. */
  isUnit = false
  /** The order of the members for the version that this member is about to install. */
  order: ServerOrder | undefined
  readonly assessment: ServerAssessment
  readonly excuse: ServerExcuse
  readonly #owner: Owner
  #hasExitedSinceReplaced = false

  constructor(owner: Owner) {
    this.#owner = owner
    this.assessment = new ServerAssessment(owner)
    this.excuse = new ServerExcuse(owner)
  }

  /** Called when the peer starts, and after each commit. */
  onVersion(current: LineageVersion | undefined): void {
    const { host, state } = this.#owner
    const witnessed = findWitnessed(this.#owner)
    if (witnessed !== undefined) host.publish('rolledBack', state.object, witnessed)
    if (state.joinedAfter !== undefined) host.publish('joinedAfter', state.object, state.joinedAfter)
    if (state.stayedReady !== undefined) host.publish('stayedReady', state.object, state.stayedReady)
    this.isUnit = decodeVersion(current?.upgrade)?.unit !== undefined
    this.order = undefined
    this.#hasExitedSinceReplaced = false
    this.recipe = decodeVersion(current?.upgrade)?.server
    this.readiness = this.recipe && new ServerReadiness(this.isUnit, this.readiness, this.#owner.isUp)
    this.finish = this.recipe?.finish === true ? new ServerFinish(this.#owner, current!) : undefined
  }

  /** Adds the server-specific fields to the state that a commit is about to store. */
  withCommit({ handedOver: _, ...state }: ObjectState): ObjectState {
    const { version, entry } = state.current!
    const committed = this.#owner.host.log.schemaOf(entry).at(state.object, version)!
    const isFirst = this.#owner.state.current === null
    const isRolledBack = !isFirst && decodeVersion(committed.upgrade).downgradeTo !== undefined
    const joinedAfter = isFirst ? findJoinedAfter(this.#owner, committed) : undefined
    return {
      ...state,
      restricted: listRestricted(this.#owner, committed),
      ...(isRolledBack ? { rolledBack: version } : {}),
      ...(joinedAfter !== undefined && { joinedAfter })
    }
  }

  /**
   * systemd may restart a unit so fast that it is never seen stopped, while each crash cancels the steps towards its replacement.
   * Such a unit counts as unready, which makes the replacement a repair (X5).
   */
  get isReady(): boolean {
    if (this.isUnit && this.#owner.isUnstable && this.#hasExitedSinceReplaced) return false
    return this.readiness === undefined || this.readiness.last?.ready === true
  }

  /** What it means that a running server is not ready (X5). The value is undefined if it is ready, or is not known to run. */
  get unreadiness(): Unreadiness | undefined {
    const { isUp, service, isUnstable } = this.#owner
    if (this.readiness === undefined || isUp || service !== 'serving') return undefined
    const { unreadiness, last } = this.readiness
    if (last?.hasNoProcess === true) return undefined
    // Each crash begins a new start, so a server that keeps crashing would be left to start for good.
    return isUnstable && (unreadiness === 'starting' || last?.ready === true) ? 'failed' : unreadiness
  }

  /** A repair would throw away what the server has done since its start. A member that is in an outage is down as planned anyway. */
  get isLeftToStart(): boolean {
    const { outage, turnLimit } = this.#owner.host
    return this.unreadiness === 'starting' && turnLimit !== null && !outage.affects(this.#owner)
  }

  /** Why a ready member holds up the roll-out of its version, or undefined if it does not. */
  get hold(): Reason | undefined {
    const owner = this.#owner
    if (!owner.isUp || owner.isReplaced) return undefined
    const kill = describeOwnKill(owner)
    if (kill !== undefined || this.trial === undefined || this.readiness === undefined) return kill
    const ms = this.#trialMs
    const duration = ms < 3_600_000 ? exactDuration(ms) : formatDuration(ms)
    const until = owner.host.context.timeAt(this.readiness.readySince + ms)
    const sentence = `has to stay ready for ${duration} after its upgrade, until ${formatTime(until)}`
    return { kind: 'minReady', sentence, until }
  }

  /**
   * The minimum ready time of a new version (X19), which may crash only at its first checkpoint or compaction. The longer time applies
   * until a member reports that the version has stayed ready. A member that merely runs the version may have just joined.
   */
  get #trialMs(): number {
    const { host, state } = this.#owner
    const { firstMs = 0, othersMs = 0 } = this.readiness?.last?.minReady ?? {}
    const others = host.context.group === null ? [] : host.otherMembers(state.object)
    const { version } = state.current!
    if (others.length === 0) return 0
    if (state.rolledBack === version) return othersMs
    if (this.trial?.hasCrashed === true) return Math.max(firstMs, othersMs)
    return others.some(({ annex }) => annex.stayedReady?.[state.object] === version) ? othersMs : firstMs
  }

  get trial(): Trial | undefined {
    return this.#owner.host.outage.record?.trials[this.#owner.state.object]
  }

  /** Whether the member waits to install a version that replaces another one, which the member itself may never have run. */
  get awaitsReplacement(): boolean {
    const { object, phase } = this.#owner.state
    if (phase.name !== 'waiting') return false
    return this.#owner.host.log.schemaOf(phase.entry).at(object, phase.target)?.entry.manifest.replaces !== undefined
  }

  /** A server without a migration keeps its existing state directory (X3). */
  get inPlace(): { inPlace: number } | undefined {
    const { current, object, phase } = this.#owner.state
    if (current === null || !('entry' in phase)) return undefined
    const schema = this.#owner.host.log.schemaOf(phase.entry)
    const target = schema.at(object, phase.target)
    if (target === undefined || decodeVersion(target.upgrade).server === undefined) return undefined
    return schema.wayTo(object, target, current.entry)?.transform === null ? { inPlace: current.attempt } : undefined
  }

  /** If a server is not ready or holds up its roll-out, that takes priority as the reason, unless its next upgrade is waiting for an operator. */
  overrule(reason: string | Reason | undefined): string | Reason | undefined {
    if (this.#owner.busy || this.#owner.service === 'stopped') return undefined
    if (this.#owner.isUp) return this.hold ?? (reason === undefined ? this.finish?.reason : undefined)
    const isHeld = typeof reason === 'object' && (reason.kind === 'downgrade' || reason.kind === 'pause')
    if (isHeld) return undefined
    return this.readiness?.last?.ready === true && this.#hasExitedSinceReplaced
      ? 'its server keeps crashing'
      : this.readiness?.reason
  }

  onReadiness(event: ReadinessEvent, now: number): void {
    const owner = this.#owner
    const { outage } = this.#owner.host
    const { readiness } = this
    // The probe may have finished just before the server was told to stop.
    const isStale = event.ready && owner.service === 'stopped' && owner.state.phase.name !== 'activating'
    if (readiness === undefined || isStale || event.version !== owner.state.current?.version) return
    // A fault from before a reload is no news.
    const isOld = outage.record?.work === 'reload' && typeof readiness.reason === 'string'
    // A stopped unit postpones its upgrade, and a faulty version may not keep running until the next try.
    if (readiness.last?.hasNoProcess && event.hasNoProcess !== true) owner.decision.endPostponement()
    // The planned stop of any member may cause an election.
    const isPlanned = outage.record !== undefined || owner.host.permit.state.grants.length > 0
    if (readiness.last?.ready === true && !event.ready && !isPlanned) readiness.onLapse(event.reason, now)
    readiness.onProbed(event, owner.state.readyRun, now)
    // A run that has failed `alive` stays failed until it is ready again, also if the peer restarts in the meantime.
    const readyRun = event.ready ? event.run : event.hang === undefined ? owner.state.readyRun : undefined
    if (readyRun !== owner.state.readyRun) owner.persistState({ ...owner.state, readyRun })
    const isFault = event.overdue && !isOld && !readiness.isSpared(now)
    if (isFault && owner.isServing) outage.onFault(owner, `it is not ready: ${event.reason}`)
    // A unit can restart unseen, as it does in a reboot.
    const isNewRun = event.run !== undefined && event.run !== (owner.state.handedOver?.run ?? event.run)
    if (event.hasNoProcess === true || isNewRun) outage.onProcessEnded(owner)
  }

  /** @param fault why the server exited, unless its stop was planned */
  onStopped(fault?: string): void {
    const { host, state } = this.#owner
    const { trial } = this
    const hasExited = fault !== undefined
    if (hasExited && trial?.hasCrashed === false) host.outage.setTrial(state.object, { ...trial, hasCrashed: true })
    this.#hasExitedSinceReplaced = hasExited && this.#owner.isReplaced
    this.readiness?.onStopped(fault)
  }

  /** The process counts as ended from now on, because the upgrade is about to stop it. */
  onStoppedForUpgrade(): void {
    this.onStopped()
    this.#owner.host.outage.onProcessEnded(this.#owner)
  }

  /** Forgets a kill that has been retried, and advances `finish` and the readiness. Returns the time of the next run. */
  advance(now: number): number {
    const owner = this.#owner
    const { context } = this.#owner.host
    const state = withoutRetriedKill(owner)
    if (state !== owner.state) owner.persistState(state)
    const blameAt = this.readiness?.spare(this.#maintenance, now)
    const findExcuse = (isOverdue: boolean) => this.excuse.judge(this.recipe?.leader === true, isOverdue, now)
    const lookAt = context.group === null ? undefined : this.readiness?.excuse(findExcuse, now)
    const finishAt = this.finish?.advance(owner.isUp, !BEGUN.has(state.phase.name), now)
    return Math.min(blameAt ?? NEVER, lookAt ?? NEVER, finishAt ?? NEVER)
  }

  get #maintenance(): 'working' | 'over' | 'none' {
    const { record, isHostAtWork } = this.#owner.host.outage
    if (!isMaintenance(record)) return 'none'
    return isHostAtWork ? 'working' : 'over'
  }

  /** Ends the trial of a ready server once that is due. Returns whether the other members may follow. */
  settle(now: number): boolean {
    const owner = this.#owner
    const { trial, readiness } = this
    const { host, state } = owner
    if (trial?.hasBeenReady === false) {
      host.outage.setTrial(state.object, { ...trial, hasBeenReady: true })
      owner.onFirstReady(now)
    }
    if (trial !== undefined && readiness?.last?.minReady !== undefined) {
      const hasStayed = (readiness.last.readyMs ?? 0) >= this.#trialMs
      // A replaced version may never stay ready, so the member keeps waiting only if it can install the replacement under its permit.
      const hasPermit = host.outage.keepsPermit && host.permit.mayResume(now) !== false
      const givesWay =
        owner.isReplaced && (!hasPermit || owner.waitProperties.awaitsRecords || host.departure.isRequested)
      if (!hasStayed && !givesWay) return false
      if (hasStayed && !trial.hasCrashed) {
        owner.persistState({ ...state, stayedReady: state.current!.version })
        host.publish('stayedReady', state.object, state.current!.version)
      }
    }
    if (trial !== undefined) host.outage.setTrial(state.object, undefined)
    // After a kill, the permit also halts the members whose schedule has no guard.
    return !host.outage.keepsPermit || describeOwnKill(owner) === undefined || this.#findMembersBehind().length === 0
  }

  /**
   * Returns the reason why the member must not stop for this version even if the schedule allows it, or undefined if the member
   * may stop.
   */
  obstacle(target: LineageVersion, isRepair: boolean): Reason | undefined {
    const { host, state } = this.#owner
    if (state.current === null) return undefined
    const forbidden = forbidDowngrade(this.#owner, target)
    if (forbidden !== undefined) return { kind: 'downgrade', sentence: `refuses the rollback: ${forbidden}` }
    const unfinished = findKillHalt(this.#owner, target) ?? this.finish?.obstacle()
    if (unfinished !== undefined || isRepair) return unfinished
    if (this.isLeftToStart && target.entry.manifest.replaces !== undefined)
      return { kind: 'ready', sentence: 'waits until its server has started' }
    if (this.trial !== undefined && !this.#owner.isReplaced)
      return this.hold ?? { kind: 'ready', sentence: 'waits until its last upgrade is complete' }
    const peers = this.#findMembersBehind()
    if (peers.length > 0) {
      const sentence = `waits for ${peersInReason(...peers)} to reach version ${state.current.version}, so that the cluster never mixes three versions`
      return { kind: 'turn', sentence, peers }
    }
    if (decodeVersion(target.upgrade).server?.leader !== true || !host.lacksGroup) return undefined
    const sentence = 'its server has a leader, but this peer has no group; start every member with the same --group'
    return { kind: 'permit', sentence }
  }

  /**
   * The members that have not yet reached the version that this member runs. Vendors support a mix of only two consecutive
   * versions, so no member upgrades further ahead. The exception is a version that has been replaced: a member upgrades from it
   * immediately, because the other members will never run it.
   */
  #findMembersBehind(): string[] {
    const { host, state } = this.#owner
    const { version } = state.current!
    if (this.recipe === undefined || this.#owner.isReplaced) return []
    const isBehind = ({ record }: OtherMember): boolean => {
      const { version: runs = 0, why } = record?.objects[state.object] ?? {}
      return runs > 0 && runs < version && propertiesOf(why).member !== 'exempt'
    }
    return host.otherMembers(state.object).flatMap((member) => (isBehind(member) ? [member.peer] : []))
  }

  /** Returns undefined if no hook applies. A server that is not running has nothing to hand over. */
  orderFor(target: LineageVersion): ServerOrder | undefined {
    if (decodeVersion(target.upgrade).server === undefined || !this.#owner.isServing) return undefined
    if (this.order?.target.entry.hash !== target.entry.hash) this.order = new ServerOrder(this.#owner, target)
    return this.order
  }
}
