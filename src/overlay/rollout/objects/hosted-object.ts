/** One object on this peer: its durable state, and the parts that act on it (SPEC L). */

import type { CallCounts } from '../../../schedule/traffic-comparison.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import type { RecoveryOrder } from '../../../statements/recovery-order.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { propertiesOf, type WaitProperties } from '../../../wait-kinds.ts'
import { shortened } from '../../../waiting-times.ts'
import type { Done, EventOf, HookCommand, HostCommand } from '../../protocol/events.ts'
import type { RecoveryResult } from '../../protocol/lifecycle.ts'
import { attemptOf, BEGUN, commit, emptyObject, enter, type ObjectState, resume } from '../../protocol/lifecycle.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import { isPlannedExit } from '../outages/outage-record.ts'
import { type Claim, LASTING_MS } from '../outages/outage-work.ts'
import type { ObjectHost } from '../rollout-components.ts'
import { Decision, type DecisionOwner } from '../scheduling/decision.ts'
import { storedKill, withKill } from '../servers/server-kill.ts'
import { ServerMember } from '../servers/server-member.ts'
import { Recovery, type RecoveryOwner } from '../switching/recovery.ts'
import { Upgrade, type UpgradeOwner } from '../switching/upgrade.ts'
import { type ObjectTraffic, storedBaseline } from '../traffic/own-traffic.ts'
import type { AdoptedObject } from './adoptions.ts'
import { CurrentObject, type Failure, pastOf, type Service } from './current-object.ts'
import { FutureSimulationObjects } from './future-sos.ts'
import { recordOf } from './object-record.ts'
import { chooseTarget, countRetries } from './target.ts'

const NEVER = Number.POSITIVE_INFINITY

/**
 * Holds the durable state of one object, and passes each event to the part that it concerns. `current` keeps the committed version
 * running, `futureSos` adds the adapters for newer callers, and `upgrade` installs the next version.
 *
 * After a commit or a rollback, the object leaves the last phase, `activating` or `returning`, only when the current version
 * serves, so that the member keeps its permit until then.
 */
export class HostedObject implements AdoptedObject, DecisionOwner, UpgradeOwner, RecoveryOwner {
  state: ObjectState
  readonly host: ObjectHost
  readonly decision: Decision
  readonly futureSos: FutureSimulationObjects
  readonly current: CurrentObject
  /** This is created on demand, because few objects are servers and a simulated fleet has a million objects. */
  server: ServerMember | undefined
  /** This is undefined until the object has had a call or has a baseline. */
  traffic: ObjectTraffic | undefined
  /** This is undefined while the object is idle and has no target. */
  upgrade: Upgrade | undefined
  /** This is undefined unless a recovery is being prepared or carried out. No upgrade begins meanwhile. */
  recovery: Recovery | undefined
  unreadySince: number | undefined
  /** This is a `Reason` if it comes from a schedule, and a plain sentence otherwise. */
  #reason: string | Reason | undefined

  constructor(state: ObjectState, host: ObjectHost) {
    this.state = state
    this.host = host
    this.decision = new Decision(this)
    this.futureSos = new FutureSimulationObjects(this)
    this.current = new CurrentObject(this, this.futureSos)
    if (state.phase.name !== 'idle') this.upgrade = new Upgrade(this)
  }

  get service(): Service {
    return this.current.service
  }
  get isUp(): boolean {
    return this.isServing && (this.server?.isReady ?? true)
  }
  get isUnstable(): boolean {
    return this.current.crashes > 0
  }
  get servingSince(): number {
    return this.current.servingSince
  }
  get isServing(): boolean {
    return this.service === 'serving'
  }
  /** A sentence that says why the object is waiting, or what went wrong. It is for display, and may be empty. */
  get reason(): string {
    return typeof this.#reason === 'string' ? this.#reason : (this.#reason?.sentence ?? '')
  }
  set reason(sentence: string | undefined) {
    this.#reason = sentence
  }
  waitFor(reason: string | Reason): void {
    this.#reason = reason
  }
  get why(): Reason | undefined {
    return typeof this.#reason === 'string' ? undefined : this.#reason
  }
  get waitProperties(): WaitProperties {
    return propertiesOf(this.why)
  }
  /** Whether the schedule assigns the class only to other peers, so that this peer has no state for it and never will. */
  get isElsewhere(): boolean {
    return this.state.current === null && this.waitProperties.member === 'exempt'
  }
  get isReplaced(): boolean {
    return this.state.current !== null && this.host.releases.isTakenBack(this.state.object, this.state.current.entry)
  }
  get publishedTraffic(): TrafficReport | undefined {
    return this.traffic?.published
  }
  get callsDuringAlarm(): CallCounts | undefined {
    return this.traffic?.callsDuringAlarm
  }
  get busy(): boolean {
    return this.state.phase.name === 'warming' || BEGUN.has(this.state.phase.name) || this.isRecovering
  }

  get isRecovering(): boolean {
    return this.recovery?.isSwitching === true
  }
  /** The claim for which the next upgrade needs the permit. */
  get wish(): Claim | undefined {
    return this.upgrade?.wish
  }

  /** Resumes from the durable state after the peer has started. */
  boot(): void {
    this.#onVersion()
    const { outage } = this.host
    // A server that its own unit runs restarts with its host, but not with its peer.
    const hasRebooted = outage.isHostAtWork && outage.record!.work === 'reboot'
    const hasProcessEnded = this.server?.isUnit === false || hasRebooted
    if (this.server !== undefined && hasProcessEnded) outage.onProcessEnded(this)
    this.traffic = this.host.restoreTraffic(this)
    const resumption = resume(this.state, countRetries(this.host, this.state))
    if (resumption.state !== this.state) this.persistState(resumption.state)
    if (resumption.serve) return this.#serveAfterBoot()
    this.current.stop()
    const { target, entry } = attemptOf(this.state)
    this.#onTarget(this.host.log.schemaOf(entry).at(this.state.object, target))
    this.upgrade!.resume(resumption.from)
  }

  #serveAfterBoot(): void {
    const { object, current, phase } = this.state
    if (phase.name === 'returning') this.host.adopted.onFailed(this.state, phase.reason)
    this.run({ command: 'clean', object, keep: current?.attempt ?? 0 })
    if (current === null && phase.name === 'returning') this.#becomeIdle()
    const obstacle = this.host.adopted.obstacle(object)
    if (obstacle === undefined) this.current.start()
    else if (current !== null) this.suspend(obstacle)
  }

  /** Takes every step that is possible now. Returns the time of the next run. */
  advance(now: number): number {
    if (this.isRecovering) return this.traffic?.tick(now) ?? NEVER
    // A server that crashes late restarts at once, so this is its only moment to take a repair without a permit (X5).
    const hasServerCrashed = this.service === 'failing' && this.server?.isUnit === false
    if (hasServerCrashed && this.server?.awaitsReplacement) this.#considerUpgrade(now)
    const steadyAt = this.#isChecking ? NEVER : this.current.tick(now)
    this.futureSos.withholdStrays()
    const publishAt = this.traffic?.tick(now) ?? NEVER
    if (this.#isStranded(now)) this.#endSwitch()
    let next = Math.min(this.#watchReadiness(now), this.server?.advance(now) ?? NEVER)
    if (!this.current.isChanging && this.futureSos.precedesUpgrade) this.futureSos.advance(now)
    if (!this.busy && this.recovery === undefined) next = Math.min(next, this.#considerUpgrade(now))
    next = Math.min(next, this.upgrade?.advance(now) ?? NEVER)
    if (!this.current.isChanging) next = Math.min(next, this.futureSos.advance(now))
    this.current.considerRetirement()
    // The copy contains the state of the simulation objects that are being removed, so run again at once to abandon it.
    if (this.current.isRetiring && this.upgrade?.hasWaitingCopy === true) next = now
    return Math.min(next, this.#isChecking ? NEVER : this.current.restartAt, steadyAt, publishAt)
  }

  /** Returns the time at which a lapse will have lasted long enough for a repair. */
  #watchReadiness(now: number): number {
    this.unreadySince = this.isUp || this.state.current === null ? undefined : (this.unreadySince ?? now)
    const at = (this.unreadySince ?? NEVER) + shortened(LASTING_MS)
    return at > now && !BEGUN.has(this.state.phase.name) ? at : NEVER
  }

  onFirstReady(now: number): void {
    this.traffic ??= this.host.createTraffic(this)
    this.traffic.onFirstReady(now)
  }

  /** A crashed server is not restarted while the next version is checked. The restart would wait for the check, and then invalidate it. */
  get #isChecking(): boolean {
    return this.server !== undefined && this.upgrade?.isWarming === true
  }

  // ---- events

  onDied(event: EventOf<'died'>, now: number): void {
    const { phase, current } = this.state
    if (this.current.wasReplaced(event.attempt)) return
    // The host may report that a process has exited before it reports that the process was serving.
    const isCommitted = phase.name === 'activating' || this.recovery?.isCommitted === true
    const activating = isCommitted && current?.attempt === event.attempt
    const hasProcess = this.service === 'serving' || this.service === 'starting'
    if (hasProcess || activating) this.#onFailed(event, now)
  }

  #onFailed(event: Failure, now: number): void {
    const isCommanded = isPlannedExit(this.host.outage.record, event, this.server?.isUnit === true)
    const isPlanned = isCommanded && this.server?.readiness?.spareExit(now) !== false
    this.current.onFailed(event, now, isPlanned)
    this.recovery?.onDied()
    this.server?.onStopped(isPlanned ? undefined : event.reason)
    if (!isPlanned) this.host.outage.onFault(this, event.reason)
    if (this.server?.isUnit === false) this.host.outage.onProcessEnded(this)
  }

  onRepaired(now: number): void {
    this.current.forgetCrashes(now)
    this.server?.readiness?.forgetFault(now)
    this.host.outage.onRepaired()
  }

  onDone(event: Done, now: number): void {
    // The next transition makes a kill durable.
    if (event.killed !== undefined && this.server !== undefined) this.state = withKill(this, event.killed)
    this.host.outage.onDone(this, event, now)
    this.current.onDone(event, now)
    if (this.recovery?.onDone(event, now) === true) return
    switch (event.command) {
      case 'start':
        return this.#onStarted(event, now)
      case 'copy':
      case 'warm':
        return this.upgrade?.onDone(this.server?.assessment.review(event) ?? event, now)
      case 'leader':
        this.server?.excuse.onLeaderHook(event, now)
        return this.server?.order?.onLeaderHook(event, now)
      case 'finish':
        return this.server?.finish?.onDone(event, now)
      case 'renumber':
        return this.state.phase.name === 'warming' ? this.upgrade?.onDone(event, now) : this.#onActivated(event, now)
      case 'serve':
        return this.#onActivated(event, now)
      case 'abandon':
        if (this.state.phase.name === 'returning' && event.attempt === this.state.phase.attempt) this.#returned()
        return
      case 'simulate':
        return this.futureSos.onSimulated(event, now)
      case 'remove':
        return this.current.isRetiring ? this.current.onRetired(event) : this.futureSos.onRemoved(event)
      case 'clean':
        if (!event.ok) this.host.outbox.alarm('CleanFailed', `${this.state.object}: ${event.reason}`)
        return
      default:
        return this.upgrade?.onDone(event, now)
    }
  }

  onMeasured(event: EventOf<'measured'>, now: number): void {
    // Connections that fail before a server is ready for the first time are the downtime of its upgrade, not a fault of the version.
    if (event.attempt !== this.state.current?.attempt || this.server?.trial?.hasBeenReady === false) return
    this.traffic ??= this.host.createTraffic(this)
    this.traffic.onMeasured(event, now)
  }

  // ---- the record

  /** Returns this object's part of the peer's record. `SelfRecord` fills in `since`. */
  record(): ObjectRecord {
    const absence = this.host.outage.absenceOf(this)
    const version = this.state.current?.version ?? 0
    const highest = this.futureSos.highest(version)
    const reason = absence ?? this.publishedReason
    return recordOf(this, reason, this.isUp && absence === undefined, highest, this.current.crashes)
  }

  /** The reason that the record states, unless the object is absent for a planned stop. */
  get publishedReason(): string | Reason | undefined {
    const handOver = this.upgrade?.awaits === 'hooks' ? this.host.outage.reason : undefined
    const reason = handOver ?? this.server?.overrule(this.#reason) ?? this.#reason
    // Other peers ignore the crashes of an object whose reason is a kill (`crashesOf`). The record lists the kill as a failure anyway.
    const isKill = typeof reason === 'object' && reason.kind === 'killed'
    return isKill && this.isUnstable ? undefined : reason
  }

  // ---- the beginning and the end of an upgrade

  /** Called after the current version has changed or was loaded from disk. */
  #onVersion(): void {
    const { current, object, rolledBack, handedOver } = this.state
    const found = current === null ? undefined : this.host.log.schemaOf(current.entry).at(object, current.version)
    const leftByServer = this.host.outage.record?.trials[object] ?? rolledBack ?? handedOver ?? storedKill(this.state)
    if ((decodeVersion(found?.upgrade)?.server ?? leftByServer) !== undefined) this.server ??= new ServerMember(this)
    this.server?.onVersion(found)
  }

  /** The rules for servers apply to the upgrade that installs a server, even if that upgrade is resumed after a restart. */
  #onTarget(target: LineageVersion | undefined): void {
    const facts = decodeVersion(target?.upgrade)
    if ((facts?.server ?? facts?.downgradeTo) !== undefined) this.server ??= new ServerMember(this)
  }

  #considerUpgrade(now: number): number {
    this.decision.awaitsOutage = false
    const choice = chooseTarget(this.state, this.host, now)
    const chooseAgainAt = now + (choice.inMs ?? NEVER)
    if (choice.target !== undefined) {
      this.#onTarget(choice.target)
      this.upgrade ??= new Upgrade(this)
      return Math.min(this.upgrade.approach(choice.target, now), chooseAgainAt)
    }
    this.upgrade?.abandonCopy()
    this.upgrade = undefined
    this.decision.end()
    if (this.state.phase.name !== 'idle') this.#becomeIdle()
    if (this.service === 'serving' || this.service === 'none') this.#reason = choice.reason
    return chooseAgainAt
  }

  /**
   * Makes the version of the attempt current, in a single durable write (L2).
   * @param directory the attempt whose directory holds the state, unless the transform function has built it
   * @param hostedPast the past versions in the process of the new version
   */
  commit(directory: number | undefined, hostedPast: readonly number[]): void {
    this.current.onCommitted(hostedPast)
    this.futureSos.onCommitted(attemptOf(this.state).target)
    const committed = { ...commit(this.state, directory), ...storedBaseline(this.traffic?.nextBaseline()) }
    // Only a switch that has built a new state leaves an earlier one.
    if (directory === undefined && this.host.rehearsals?.comparesData(this.state) === true)
      committed.laterComparisons = this.host.releases.laterComparisons?.planFor(this.state)
    this.persistState(this.server?.withCommit(committed) ?? committed)
    this.traffic?.onVersion()
    this.#onVersion()
  }

  #onActivated(event: Done, now: number): void {
    if (this.state.phase.name !== 'activating' || event.attempt !== this.state.phase.attempt) return
    if (this.service === 'failing' || this.service === 'starting') return
    if (event.ok) this.#serving(now)
    else this.#onFailed(event, now)
  }

  /** Lets the old version serve again after the failed attempt has been deleted. */
  #returned(): void {
    if (this.state.current === null || this.isServing) this.#becomeIdle()
    // An object that crashed while the new code was being imported may already be starting.
    else if (this.service !== 'starting') this.current.start()
  }

  #onStarted(event: Done, now: number): void {
    if (this.service !== 'starting' || event.attempt !== this.state.current?.attempt) return
    if (!event.ok) return this.#onFailed(event, now)
    this.futureSos.onStarted(event.stale ?? [])
    this.#serving(now)
  }

  #serving(now: number): void {
    this.current.onServing(now)
    const { name } = this.state.phase
    if (name === 'idle' || name === 'activating') this.reason = undefined
    if (name === 'activating' || name === 'returning') this.#endSwitch()
  }

  /** Whether an object that does not start is kept by its last phase from taking another version, which may be the repair (L4). */
  #isStranded(now: number): boolean {
    const { name } = this.state.phase
    if (name !== 'activating' && name !== 'returning') return false
    // A server has rules of its own for a repair (X5).
    const isDown = this.service === 'failing' || this.current.failsToStart
    if (!isDown || this.server !== undefined) return false
    return chooseTarget(this.state, this.host, now).target !== undefined
  }

  #endSwitch(): void {
    this.#becomeIdle()
    this.#clean()
  }

  #clean(): void {
    this.run({ command: 'clean', object: this.state.object, keep: this.state.current!.attempt })
  }

  #becomeIdle(): void {
    this.persistState(enter(this.state, { name: 'idle' }))
  }

  // ---- recoveries (SPEC L57)

  /** @param hash that of the directive */
  createRecovery(hash: string, order: RecoveryOrder): Recovery {
    return new Recovery(this, hash, order)
  }

  commitRecovery(attempt: number, recovery: RecoveryResult): void {
    this.persistState({ ...this.state, current: { ...this.state.current!, attempt }, recovery })
    this.traffic?.onRestart()
  }

  onRecovered(served: Done, now: number): void {
    if (this.service === 'stopped' && served.ok) this.#serving(now)
    else if (this.service === 'stopped') this.#onFailed(served, now)
    this.#clean()
  }

  // ---- planned stops

  /**
   * Returns why the object must not stop now even if the schedule allows it, or undefined if it may stop.
   * @param target the version that the object would stop for, or 0 for a restart
   */
  obstacle(target: number): string | undefined {
    const own = this.current.findStopObstacle(target)
    if (own !== undefined) return own
    const isOtherBusy = this.host.context.hosted.some((one) => one.state.object !== this.state.object && one.busy)
    return isOtherBusy ? 'another object on this node is upgrading' : undefined
  }

  /** The `leader` hook of the next version may already be running. */
  runHook(hook: HookCommand): void {
    if (hook.command === 'leader' && hook.version !== this.state.current?.version)
      this.server!.order!.askLeader(hook.attempt)
    else this.run(hook)
  }

  stopForRestart(): boolean {
    const { isServing } = this
    this.upgrade?.abandonCopy()
    this.current.stop()
    this.server?.onStopped()
    // The host starts a unit only after it has stopped that unit, even if the unit has failed (X34).
    const mustDrain = isServing || this.server?.isUnit === true
    if (mustDrain) this.run(this.current.drainCommand({ restarts: true }))
    return mustDrain
  }

  /** Every restart that an operator has ordered tries this first. */
  overlapForRestart(): boolean {
    this.traffic?.onRestart()
    if (!this.current.canOverlap) return false
    this.upgrade?.abandonCopy()
    this.current.replace()
    return true
  }

  start(more?: { restarts: true }): void {
    this.current.start(more)
  }

  /** Marks the object as stopped. The caller ends its process, if it has one. */
  suspend(reason: string | undefined): void {
    this.current.stop()
    this.reason = reason
  }

  /** Abandons any upgrade, because the service has been removed. The caller ends the process, and makes no further calls. */
  end(): void {
    this.host.adopted.onFailed(this.state, 'the service has been removed')
    this.upgrade?.end()
    this.recovery?.abandon()
    this.current.stop()
    this.host.rehearsals?.review(this.state)
  }

  // ---- adopting the data of a service (SPEC Z)

  get isPrepared(): boolean {
    return this.upgrade?.awaits === 'data'
  }
  get awaitsData(): boolean {
    return this.state.phase.name === 'waiting' && this.why?.kind === 'adoption'
  }
  cancel(reason: string): void {
    if ('attempt' in this.state.phase && this.state.phase.name !== 'returning') this.upgrade!.rollBack(reason)
  }
  stop(): void {
    this.suspend(this.host.adopted.obstacle(this.state.object))
    this.run(this.current.drainCommand())
  }
  empty(): void {
    const { object, attempts, current } = this.state
    this.server = undefined
    this.persistState({ ...emptyObject(object), attempts })
    this.traffic?.onVersion()
    this.current.stop()
    this.run({ command: 'abandon', object, attempt: current!.attempt, ...this.host.adopted.flagOf(this.state) })
  }

  // ---- what the parts of the object share

  /** Returns the past versions that this object serves at `version`, without the retired versions (R6). */
  pastOf(version: number): readonly number[] {
    return pastOf(this, version)
  }

  persistState(state: ObjectState): void {
    this.host.history.onTransition(this.state, state)
    this.state = state
    this.host.outbox.persist(`object/${state.object}`, state)
  }

  updateState(state: ObjectState, durable: boolean): void {
    if (durable) this.persistState(state)
    else this.state = state
  }

  run(command: HostCommand): void {
    this.host.outbox.run({ type: 'run', command })
  }
}
