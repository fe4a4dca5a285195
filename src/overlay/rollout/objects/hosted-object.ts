/**
 * Drives one object through its upgrades (SPEC L). It decides from the upgrade log, the bundles, the schedule and the permit,
 * sends commands to the host, and handles their completions. `lifecycle.ts` defines the phases, and what happens after a crash
 * in each.
 */

import { shortenAtWord } from '../../../format.ts'
import { earlier, type Reason, type Wait } from '../../../schedule/verdict.ts'
import { findDowngrade, findServer } from '../../../upgrade/server.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { propertiesOf, type WaitProperties } from '../../../wait-kinds.ts'
import { shortened } from '../../../waiting-times.ts'
import { missingBundle, refusedPermission } from '../../bundles/needed-bundles.ts'
import type { Done, EventOf, HookCommand, HostCommand } from '../../protocol/events.ts'
import {
  BEGUN,
  beginRollback,
  commit,
  emptyObject,
  enter,
  fail,
  type ObjectState,
  repeat,
  resume,
  targetOf
} from '../../protocol/lifecycle.ts'
import type { ObjectRecord } from '../../protocol/record.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { afterOverlap, beginOverlap } from '../applications/overlap.ts'
import { isPlannedExit } from '../outages/outage-record.ts'
import { type Claim, LASTING_MS, type Work } from '../outages/outage-work.ts'
import { UNCONFIRMED } from '../permits/own-permit.ts'
import type { ObjectHost } from '../rollout-components.ts'
import { Decision, type DecisionOwner } from '../scheduling/decision.ts'
import { storedKill, withKill } from '../servers/server-kill.ts'
import { ServerMember } from '../servers/server-member.ts'
import { CHECKING, COPYING, type StateCopy, UNPREPARED } from '../switching/preparation.ts'
import { beginTrial, commitInPlace, keepsProcess } from '../switching/renumbering.ts'
import { type ObjectTraffic, storedBaseline } from '../traffic/own-traffic.ts'
import type { AdoptedObject } from './adoptions.ts'
import { CurrentObject, type Failure, NO_VERSIONS, pastOf, type Service } from './current-object.ts'
import { FutureSos, type FutureSosOwner } from './future-sos.ts'
import { findWantedFuture, SHORT_WARMING_MS } from './future-yield.ts'
import { recordOf } from './object-record.ts'
import { findStopObstacle } from './stop-obstacle.ts'
import { isStranded } from './stranded.ts'
import { chooseTarget, forbidden } from './target.ts'

/** One object on this peer. Every change of phase is persisted in the same step, before the host command that follows from it runs. */
export class HostedObject implements AdoptedObject, DecisionOwner, FutureSosOwner {
  state: ObjectState
  readonly host: ObjectHost
  readonly decision: Decision
  readonly futureSos: FutureSos
  readonly #current: CurrentObject
  /** This is created on demand, because few objects are servers and a simulated fleet has a million objects. */
  server: ServerMember | undefined
  /** This is undefined until the object has had a call or has a baseline. */
  traffic: ObjectTraffic | undefined
  #preparation = UNPREPARED
  /** This is a `Reason` if it comes from a schedule, and a plain sentence otherwise. */
  #reason: string | Reason | undefined
  /** The past versions hosted by the most recently warmed process, even if they have since been retired. */
  #warmPast = NO_VERSIONS
  /** The claim for which the next upgrade needs the permit. */
  wish: Claim | undefined
  unreadySince: number | undefined
  /** The highest version whose future simulation object has caused an attempt to be abandoned. */
  #yieldedTo = 0
  restartsFor: string | undefined

  constructor(state: ObjectState, host: ObjectHost) {
    this.state = state
    this.host = host
    this.decision = new Decision(this)
    this.futureSos = new FutureSos(this)
    this.#current = new CurrentObject(this, this.futureSos)
  }

  get service(): Service {
    return this.#current.service
  }
  /** A sentence that says why the object is waiting, or what went wrong. It is for display, and may be empty. */
  get reason(): string {
    return typeof this.#reason === 'string' ? this.#reason : (this.#reason?.sentence ?? '')
  }
  set reason(sentence: string | undefined) {
    this.#reason = sentence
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
    return this.state.current !== null && this.host.log.schema.replaced.has(this.state.current.entry)
  }
  get publishedTraffic(): TrafficReport | undefined {
    return this.traffic?.published
  }
  get busy(): boolean {
    return this.state.phase.name === 'warming' || BEGUN.has(this.state.phase.name)
  }

  /** Resumes from the durable state after the peer has started. */
  boot(): void {
    this.#onVersion()
    const { outage } = this.host
    // A server that its own unit runs restarts with its host, but not with its peer.
    if (this.server !== undefined && (!this.server.isUnit || (outage.isHostAtWork && outage.record!.work === 'reboot')))
      outage.onProcessEnded(this)
    this.traffic = this.host.restoreTraffic(this)
    const resumption = resume(this.state, this.#retries())
    if (resumption.state !== this.state) this.persistState(resumption.state)
    if (resumption.serve) {
      if (this.state.phase.name === 'returning') this.#endAdoption(this.state.phase.reason)
      this.run({ command: 'clean', object: this.state.object, keep: this.state.current?.attempt ?? 0 })
      if (this.state.current === null && this.state.phase.name === 'returning')
        this.persistState(enter(this.state, { name: 'idle' }))
      const obstacle = this.host.adopted.obstacle(this.state.object)
      if (obstacle === undefined) this.#current.start()
      else if (this.state.current !== null) this.suspend(obstacle)
      return
    }
    this.#current.stop()
    const { target, entry } = this.#attempt()
    this.#onTarget(this.host.log.schemaOf(entry).at(this.state.object, target))
    this.#abandon(resumption.from)
    this.#preparation = { name: 'resuming' }
  }

  /** Takes every step that is possible now. Returns the time of the next run. */
  advance(now: number): number {
    // A server that crashes late restarts at once, so this is its only moment to take a repair without a permit (X5).
    if (this.service === 'failing' && this.server?.isUnit === false && this.server.awaitsReplacement)
      this.#considerUpgrade(now)
    const steadyAt = this.#isChecking ? Number.POSITIVE_INFINITY : this.#current.tick(now)
    this.futureSos.withholdStrays()
    const publishAt = this.traffic?.tick(now) ?? Number.POSITIVE_INFINITY
    if (isStranded(this, now)) this.#endSwitch()
    const { name } = this.state.phase
    let next = Math.min(this.#watchReadiness(now), this.server?.advance(now) ?? Number.POSITIVE_INFINITY)
    if (name === 'idle' || name === 'fetching' || name === 'waiting') next = Math.min(next, this.#considerUpgrade(now))
    if (this.isPrepared && this.host.adopted.all.get(this.state.object)?.step === 'given') this.#beginTransform()
    // A drain is never interrupted, because it is short and the old object cannot start again until it ends.
    if (name === 'transforming' || name === 'proving' || this.#isConverting) this.#considerAbort()
    if (this.#preparation.name === 'warming') next = Math.min(next, this.#considerYield(this.#preparation.since, now))
    if (this.#preparation.name === 'resuming') next = Math.min(next, this.#resume(now))
    if (!this.#current.isChanging) next = Math.min(next, this.futureSos.advance(now))
    this.#current.considerRetirement()
    // The copy contains the state of the simulation objects that are being removed, so run again at once to abandon it.
    if (this.#current.isRetiring && this.#copy !== undefined && this.state.phase.name === 'waiting') next = now
    return Math.min(next, this.#isChecking ? Number.POSITIVE_INFINITY : this.#current.restartAt, steadyAt, publishAt)
  }

  /** Returns the time at which a lapse will have lasted long enough for a repair. */
  #watchReadiness(now: number): number {
    this.unreadySince = this.isUp || this.state.current === null ? undefined : (this.unreadySince ?? now)
    const at = (this.unreadySince ?? Number.POSITIVE_INFINITY) + shortened(LASTING_MS)
    return at > now && !BEGUN.has(this.state.phase.name) ? at : Number.POSITIVE_INFINITY
  }

  onFirstReady(now: number): void {
    this.traffic ??= this.host.createTraffic(this)
    this.traffic.onFirstReady(now)
  }

  /** A crashed server is not restarted while the next version is checked. The restart would wait for the check, and then invalidate it. */
  get #isChecking(): boolean {
    return this.server !== undefined && this.#preparation.name === 'warming'
  }

  onDied(event: EventOf<'died'>, now: number): void {
    const { phase, current } = this.state
    if (this.#current.wasReplaced(event.attempt)) return
    // The host may report that a process has exited before it reports that the process was serving.
    const activating = phase.name === 'activating' && current?.attempt === event.attempt
    if (this.service === 'serving' || this.service === 'starting' || activating) this.#onFailed(event, now)
  }

  #onFailed(event: Failure, now: number): void {
    const isCommanded = isPlannedExit(this.host.outage.record, event, this.server?.isUnit === true)
    const isPlanned = isCommanded && this.server?.readiness?.spareExit(now) !== false
    this.#current.onFailed(event, now, isPlanned)
    this.server?.onStopped(isPlanned ? undefined : event.reason)
    if (!isPlanned) this.host.outage.onFault(this, event.reason)
    if (this.server?.isUnit === false) this.host.outage.onProcessEnded(this)
  }

  onRepaired(now: number): void {
    this.#current.forgetCrashes(now)
    this.server?.readiness?.forgetFault(now)
    this.host.outage.onRepaired()
  }

  onDone(event: Done, now: number): void {
    // The next transition makes a kill durable.
    if (event.killed !== undefined && this.server !== undefined) this.state = withKill(this, event.killed)
    this.host.outage.onDone(this, event, now)
    this.#current.onDone(event, now)
    switch (event.command) {
      case 'start':
        return this.#onStarted(event, now)
      case 'copy':
        return this.#onCopied(this.server?.assessment.review(event) ?? event, now)
      case 'warm':
      case 'overlap':
        return this.#onWarm(this.server?.assessment.review(event) ?? event, now)
      case 'leader':
        this.server?.excuse.onLeaderHook(event, now)
        return this.server?.order?.onLeaderHook(event, now)
      case 'finish':
        return this.server?.finish?.onDone(event, now)
      case 'drain':
        return this.#onStep(event, 'draining', now, () => this.#beginTransform())
      case 'transform':
        return this.#onStep(event, 'transforming', now, () => this.#prove())
      case 'prove':
        return this.#onStep(event, 'proving', now, () => this.#commit())
      case 'renumber':
        return this.state.phase.name === 'warming' ? this.#onTried(event, now) : this.#onActivated(event, now)
      case 'serve':
        return this.#onActivated(event, now)
      case 'abandon':
        if (this.state.phase.name === 'returning' && event.attempt === this.state.phase.attempt) this.#returned()
        return
      case 'simulate':
        return this.futureSos.onSimulated(event, now)
      case 'remove':
        return this.#current.isRetiring ? this.#current.onRetired(event) : this.futureSos.onRemoved(event)
      case 'clean':
        if (!event.ok) this.host.outbox.alarm('CleanFailed', `${this.state.object}: ${event.reason}`)
    }
  }

  #onActivated(event: Done, now: number): void {
    if (this.state.phase.name !== 'activating' || event.attempt !== this.state.phase.attempt) return
    if (this.service === 'failing' || this.service === 'starting') return
    if (event.ok) this.#serving(now)
    else this.#onFailed(event, now)
  }

  onMeasured(event: EventOf<'measured'>, now: number): void {
    // Connections that fail before a server is ready for the first time are the downtime of its upgrade, not a fault of the version.
    if (event.attempt !== this.state.current?.attempt || this.server?.trial?.hasBeenReady === false) return
    this.traffic ??= this.host.createTraffic(this)
    this.traffic.onMeasured(event, now)
  }

  /** Returns this object's part of the peer's record. `SelfRecord` fills in `since`. */
  record(): ObjectRecord {
    const absence = this.host.outage.absenceOf(this)
    const version = this.state.current?.version ?? 0
    const highest = this.futureSos.highest(version)
    const reason = absence ?? this.publishedReason
    return recordOf(this, reason, this.isUp && absence === undefined, highest, this.#current.crashes)
  }

  /** The reason that the record states, unless the object is absent for a planned stop. */
  get publishedReason(): string | Reason | undefined {
    const handOver = this.#preparation.name === 'handing over' ? this.host.outage.reason : undefined
    return handOver ?? this.server?.overrule(this.#reason) ?? this.#reason
  }

  /** Called after the current version has changed or was loaded from disk. */
  #onVersion(): void {
    const { current, object, rolledBack, handedOver } = this.state
    const found = current === null ? undefined : this.host.log.schemaOf(current.entry).at(object, current.version)
    const leftByServer = this.host.outage.record?.trials[object] ?? rolledBack ?? handedOver ?? storedKill(this.state)
    if ((findServer(found?.upgrade) ?? leftByServer) !== undefined) this.server ??= new ServerMember(this)
    this.server?.onVersion(found)
  }

  /** The rules for servers apply to the upgrade that installs a server, even if that upgrade is resumed after a restart. */
  #onTarget(target: LineageVersion | undefined): void {
    if (target !== undefined && (findServer(target.upgrade) ?? findDowngrade(target.upgrade)) !== undefined)
      this.server ??= new ServerMember(this)
  }

  // ---- choosing and scheduling the next version

  #considerUpgrade(now: number): number {
    this.wish = undefined
    this.decision.awaitsOutage = false
    const choice = chooseTarget(this.state, this.host, now)
    const { target } = choice
    this.#checkCopy(target)
    if (target === undefined) {
      if (this.state.phase.name !== 'idle') this.persistState(enter(this.state, { name: 'idle' }))
      if (this.service === 'serving' || this.service === 'none') this.reason = choice.reason
      return Number.POSITIVE_INFINITY
    }
    return Math.min(this.#approach(target, now), now + (choice.inMs ?? Number.POSITIVE_INFINITY))
  }

  /** Waits for the version's bundles, and then starts the upgrade when the schedule allows it. */
  #approach(target: LineageVersion, now: number): number {
    const { version, entry } = target
    this.#onTarget(target)
    if (!('entry' in this.state.phase) || this.state.phase.entry !== entry.hash) {
      // A retry has cleared any earlier failure of this entry, so only the new attempt counts.
      const failures = this.state.failures.filter((one) => one.entry !== entry.hash)
      const next = enter(this.state, { name: 'fetching', target: version, entry: entry.hash })
      const progress = this.state.progressOf === entry.hash ? this.state.progress : {}
      this.persistState({ ...next, failures, interruptions: 0, progress, progressOf: entry.hash })
      this.decision.begin(now)
    }
    const missing = missingBundle(this, target, this.host)
    const refused = refusedPermission(target, this.host.context.allowed)
    if (missing !== undefined || refused !== undefined) {
      this.#reason = this.decision.findOtherPlace(target) ?? missing ?? { kind: 'allow', sentence: refused! }
      return Number.POSITIVE_INFINITY
    }
    if (this.state.phase.name === 'fetching')
      this.persistState(enter(this.state, { name: 'waiting', target: version, entry: entry.hash }))
    return this.#decide(target, now)
  }

  /** Starts warming if the schedule's condition, its constraints and the permit all allow it. */
  #decide(target: LineageVersion, now: number): number {
    const verdict = this.decision.consider(target, now, this.#copy?.attempt, keepsProcess(this, target))
    const unprepared = this.decision.needsPreparation(verdict) ? this.#prepare(target, now) : undefined
    this.wish = unprepared === undefined ? verdict.wish : undefined
    const waits = unprepared ?? (verdict.go ? undefined : verdict)
    if (waits !== undefined) {
      this.#reason = waits.reason
      return now + (earlier(waits.inMs, verdict.go ? undefined : verdict.inMs) ?? Number.POSITIVE_INFINITY)
    }
    this.reason = undefined
    if (keepsProcess(this, target)) return beginTrial(this, target)
    const copy = this.#copy ?? (this.state.current === null ? undefined : this.#newCopy(target))
    const attempt = copy?.attempt ?? this.state.attempts + 1
    this.#preparation = { name: 'warming', copy, since: now }
    this.persistState(enter(this.state, { name: 'warming', target: target.version, entry: target.entry.hash, attempt }))
    const past = this.pastOf(target.version)
    const future = this.futureSos.loaded()
    this.#warmPast = past
    const { object } = this.state
    this.run({ command: 'warm', object, attempt, version: target.version, past, future, ...this.server?.inPlace })
    return Number.POSITIVE_INFINITY
  }

  /** Takes the steps that precede the request for a permit. Returns what they are waiting for, or undefined if all are done. */
  #prepare(target: LineageVersion, now: number): Pick<Wait, 'reason' | 'inMs'> | undefined {
    if (!this.#isCopied(target))
      return { reason: this.server?.inPlace === undefined ? COPYING : CHECKING, inMs: undefined }
    return this.#copy && this.decision.awaitOthers(target, this.#copy.attempt, now)
  }

  // ---- the copy of its state

  get #copy(): StateCopy | undefined {
    return 'copy' in this.#preparation ? this.#preparation.copy : undefined
  }

  /** Whether the copy of the state for this version has caught up. It starts the copy if there is none. */
  #isCopied(target: LineageVersion): boolean {
    // A copy cannot follow an object that is failing, and the upgrade may be the repair, so do not wait for a copy.
    if (this.service !== 'serving') return true
    if (this.#copy === undefined) {
      const copy = this.#newCopy(target)
      // Persist the attempt number, so that it is never reused, even after a restart.
      this.persistState({ ...this.state, attempts: copy.attempt })
      this.#startCopy(copy, target)
    }
    return this.#preparation.name === 'copied'
  }
  #newCopy({ entry }: LineageVersion): StateCopy {
    return { attempt: this.state.attempts + 1, entry: entry.hash, hosted: this.#current.hosted }
  }
  #startCopy(copy: StateCopy, { version }: LineageVersion): void {
    const { object } = this.state
    const { attempt } = copy
    this.#preparation = { name: 'copying', copy }
    this.run({ command: 'copy', object, attempt, version, future: this.futureSos.loaded(), ...this.server?.inPlace })
  }

  /** Abandons a copy that the next version can no longer use, or resumes a copy whose attempt went back to waiting. */
  #checkCopy(target: LineageVersion | undefined): void {
    const copy = this.#copy
    if (copy === undefined) return
    // A member that is leaving still takes a replacement during its outage.
    const mayUpgrade = !this.host.departure.isRequested || this.host.outage.affects(this)
    const isOfUse = this.isServing && copy.hosted === this.#current.hosted && mayUpgrade
    if (target === undefined || copy.entry !== target.entry.hash || !isOfUse) this.#abandon(copy.attempt)
    else if (this.#preparation.name === 'due') this.#startCopy(copy, target)
  }

  #onCopied(event: Done, now: number): void {
    const preparation = this.#preparation
    if (preparation.name !== 'copying' || preparation.copy.attempt !== event.attempt) return
    if (event.ok) this.#preparation = { ...preparation, name: 'copied' }
    else if (event.interrupted === true) this.#abandon(event.attempt)
    else if (event.again === true) {
      this.#postpone(event, now)
      this.#abandon(event.attempt)
    } else this.#fail(event.reason, event.attempt)
  }
  onCopyLost({ attempt }: EventOf<'copy-lost'>): void {
    if (this.#copy?.attempt === attempt && this.state.phase.name === 'waiting') this.#abandon(attempt)
  }

  /**
   * Abandons the attempt if a call needs a future simulation object, which cannot start during the minutes that `warming` may
   * take. This happens only once per version, since the simulation object may fail to start. Returns the time of the next run.
   */
  #considerYield(since: number, now: number): number {
    const wanted = this.#isConverting ? findWantedFuture(this, this.futureSos) : undefined
    if (wanted === undefined || wanted <= this.#yieldedTo) return Number.POSITIVE_INFINITY
    if (now < since + SHORT_WARMING_MS) return since + SHORT_WARMING_MS
    this.#yieldedTo = wanted
    this.#preparation = UNPREPARED
    this.#waitAgain()
    return Number.POSITIVE_INFINITY
  }

  /** Returns why the object must not stop now even if the schedule allows it, or undefined if it may stop. */
  obstacle(target: number): string | undefined {
    return findStopObstacle(this, this.#current, target)
  }

  // ---- steps of an upgrade

  #onWarm(event: Done, now: number): void {
    if (this.state.phase.name !== 'warming' || event.attempt !== this.state.phase.attempt) return
    if (event.command === 'overlap') this.state = afterOverlap(this.state)
    if (!event.ok) return this.#unsuccessful(event, now)
    const target = this.#confirmTarget(now)
    if (target === undefined) return this.#waitAgain()
    if (event.overlaps === true && this.isServing && this.server === undefined) return this.#overlap(now)
    const { outage } = this.host
    const claim = this.decision.claim(target, now)
    if (claim === undefined) return this.#stopCurrent()
    if (this.server?.assessment.skipsTurn(event.attempt, claim, now)) return this.#commit({ keepsProcess: true })
    // The permit may have been released while the new code was imported (S5).
    if (typeof (outage.findObstacle(claim, now) ?? outage.admit(claim, now)) !== 'string') return this.#waitAgain()
    if (event.longPause !== undefined && this.isServing) this.reason = event.longPause
    this.#preparation = { name: 'handing over', copy: this.#copy }
    const work = this.#workOf(target, claim, now)
    if (event.command === 'overlap') work.start = () => this.#commit(this.#current.handOver(), event.attempt)
    outage.begin(work, claim, now)
  }

  /** Proves the new version while the old one serves (Y38). That uses up the copy, so the attempt cannot go back to waiting. */
  #overlap(now: number): void {
    const { target: version, attempt } = this.#attempt()
    this.#preparation = { name: 'warming', copy: undefined, since: now }
    const failure = beginOverlap(this, { attempt, version, past: this.#warmPast, future: this.futureSos.loaded() })
    if (failure !== undefined) this.#fail(failure)
  }

  /** If the trial of a rollback in the running process has failed, the ordinary upgrade finds out whether the version is at fault. */
  #onTried(event: Done, now: number): void {
    if (event.attempt !== this.#attempt().attempt) return
    if (!event.ok) this.restartsFor = this.#attempt().entry
    const target = this.#confirmTarget(now)
    if (target === undefined || !keepsProcess(this, target)) return this.#waitAgain()
    this.#current.onCommitted(this.pastOf(target.version))
    commitInPlace(this, target)
  }

  #workOf(target: LineageVersion, claim: Claim, now: number): Work {
    const preparation = this.#preparation
    const isCurrent = (): boolean => this.#preparation === preparation
    const { attempt } = this.#attempt()
    const isKept = this.server?.assessment.keepsProcess(attempt, claim) === true
    const hooks = isKept ? [] : (this.server?.orderFor(target)?.listHooks(attempt, now) ?? [])
    return {
      request: claim.isForced === true ? this.host.forced : undefined,
      hooks: hooks.map((hook) => ({ hook, entry: target.entry.hash })),
      claim: (at) =>
        isCurrent() && this.host.forced === undefined && this.#confirmTarget(at)
          ? this.decision.claim(target, at)
          : undefined,
      start: () => (isKept ? this.#commit({ keepsProcess: true }) : this.#stopCurrent()),
      cancel: () => (isCurrent() ? this.#waitAgain() : undefined)
    }
  }

  /** The `leader` hook of the next version may already be running. */
  runHook(hook: HookCommand): void {
    if (hook.command === 'leader' && hook.version !== this.state.current?.version)
      this.server!.order!.askLeader(hook.attempt)
    else this.run(hook)
  }

  /** Returns the version of this attempt, or undefined if the object may no longer stop for it. */
  #confirmTarget(now: number): LineageVersion | undefined {
    const { target } = chooseTarget(this.state, this.host, now)
    return target?.entry.hash === this.#attempt().entry && this.decision.confirms(target, now) ? target : undefined
  }

  #waitAgain(): void {
    const { target, entry, attempt } = this.#attempt()
    const copy = this.#copy
    this.persistState(enter(this.state, { name: 'waiting', target, entry }))
    if (copy === undefined) return this.#abandon(attempt)
    // Keep the copy until the conditions hold again. A server without a migration has no copy to resume, so it stays `copied`.
    this.#preparation = { name: this.server?.inPlace === undefined ? 'due' : 'copied', copy }
  }

  #stopCurrent(): void {
    const { isServing } = this
    this.#preparation = UNPREPARED
    this.#current.stop()
    this.server?.onStopped()
    if (this.server !== undefined) this.host.outage.onProcessEnded(this)
    if (isServing) {
      this.persistState(enter(this.state, { name: 'draining', ...this.#attempt() }))
      this.#drain()
      return
    }
    if (this.host.adopted.all.get(this.state.object)?.step === 'prepared') this.#preparation = { name: 'awaiting data' }
    else this.#beginTransform()
  }

  #drain(more?: { restarts: true }): void {
    this.run({ command: 'drain', object: this.state.object, boundMs: this.host.context.limits.drainMs, ...more })
  }

  #beginTransform(): void {
    this.#preparation = UNPREPARED
    this.persistState(enter(this.state, { name: 'transforming', ...this.#attempt() }))
    this.#transform()
  }

  /**
   * Resumes an upgrade after a restart. The disk may be an older copy whose permit has since been released (P12). In that case
   * the old version serves, and the upgrade requests a new permit. Returns the time of the next run.
   */
  #resume(now: number): number {
    // A unit that was stopped may have started since, and then needs the permit.
    const { outage, turnLimit } = this.host
    const lacksPermit = this.server?.isUnit && turnLimit && outage.record?.basis === 'down' && !outage.keepsPermit
    const isAllowed = this.state.current === null || (!lacksPermit && this.host.permit.mayResume(now))
    if (typeof isAllowed === 'number') {
      this.reason = UNCONFIRMED
      return isAllowed
    }
    this.#preparation = UNPREPARED
    this.reason = undefined
    if (isAllowed) this.#transform()
    else if (lacksPermit) this.#rollBack('its peer restarted, and its unit may be running again')
    else this.#rollBack('members of its group did not confirm the permit that it held before it restarted')
    return Number.POSITIVE_INFINITY
  }

  /** Handles the completion of the current phase, and ignores completions from earlier attempts. */
  #onStep(event: Done, phase: 'draining' | 'transforming' | 'proving', now: number, go: () => void): void {
    if (this.state.phase.name !== phase) return
    if (phase !== 'draining' && event.attempt !== this.state.phase.attempt) return
    if (event.ok) go()
    else this.#unsuccessful(event, now)
  }

  #transform(): void {
    const { target, attempt } = this.#attempt()
    const { current, futures, object } = this.state
    const from = current === null ? null : { attempt: current.attempt, version: current.version, future: futures }
    const data = { ...this.#adopted, ...this.server?.inPlace }
    this.run({ command: 'transform', object, attempt, version: target, from, ...data })
  }

  #prove(): void {
    const { target: version, attempt } = this.#attempt()
    this.persistState(enter(this.state, { ...this.#attempt(), name: 'proving' }))
    // The future simulation objects above the new version keep running, with the new version as their delegate.
    const past = this.pastOf(version)
    const future = this.futureSos.loaded().filter((one) => one > version)
    this.run({ command: 'prove', object: this.state.object, attempt, version, past, future, ...this.server?.inPlace })
  }

  #commit(kept?: { keepsProcess: true } | { drainMs: number }, directory = this.server?.inPlace?.inPlace): void {
    this.#preparation = UNPREPARED
    const { target, attempt } = this.#attempt()
    this.#current.onCommitted([...new Set([...this.#warmPast, ...this.pastOf(target)])])
    if (this.server !== undefined && this.state.current !== null && kept === undefined)
      this.host.outage.setTrial(this.state.object, { hasBeenReady: false, hasCrashed: false })
    const committed = { ...commit(this.state, directory), ...storedBaseline(this.traffic?.nextBaseline()) }
    this.persistState(this.server?.withCommit(committed) ?? committed)
    this.traffic?.onVersion()
    this.#onVersion()
    this.run({ command: 'serve', object: this.state.object, attempt, version: target, ...kept })
  }

  /** Handles a failed step. A failure of the version is recorded, but a failure of the node is retried later. */
  #unsuccessful(event: Done, now: number): void {
    if (event.interrupted === true) return this.#repeat(event.reason)
    if (event.again !== true) return this.#fail(event.reason)
    this.#endAdoption(event.reason)
    const { target, entry, attempt } = this.#attempt()
    const warming = this.state.phase.name === 'warming'
    this.persistState(
      warming ? enter(this.state, { name: 'waiting', target, entry }) : beginRollback(this.state, event.reason)
    )
    this.#postpone(event, now)
    this.#abandon(attempt)
  }
  #postpone(failure: Done, now: number): void {
    this.decision.postpone(failure, now)
    this.reason = failure.reason
    this.host.outbox.alarm('UpgradePostponed', `${this.state.object}: ${failure.reason}`)
  }

  /** Repeats an interrupted step in a new attempt, a limited number of times (L20). */
  #repeat(reason: string): void {
    const again = repeat(this.state)
    if (again === undefined) return this.#fail(reason)
    const { attempt } = this.#attempt()
    this.reason = `${this.state.phase.name} was interrupted: ${reason}`
    this.persistState(again)
    this.host.outbox.alarm('UpgradeInterrupted', `${again.object}: ${this.reason}`)
    this.#abandon(attempt)
    if (again.phase.name === 'transforming') this.#transform()
  }

  /** Whether the transform function may be converting the state while the object still serves, which can take a long time. */
  get #isConverting(): boolean {
    return this.state.phase.name === 'warming' && this.service === 'serving'
  }

  /** Rolls back at once if the target was aborted, replaced or forked, because a transform function may run for hours (T6, L11, R1). */
  #considerAbort(): void {
    const reason = forbidden(this.host, this.#attempt().entry)
    if (reason !== undefined) this.#rollBack(reason)
  }

  #rollBack(reason: string): void {
    const { target, attempt } = this.#attempt()
    this.reason = `did not install version ${target}: ${reason}`
    this.#endAdoption(reason)
    this.persistState(beginRollback(this.state, shortenAtWord(reason, 300)))
    this.#abandon(attempt)
  }

  /** Records that the version has failed on this peer, and rolls back (L4, L5). */
  #fail(reason: string, attempt = this.#attempt().attempt): void {
    this.reason = `failed to install version ${targetOf(this.state.phase)}: ${reason}`
    this.#endAdoption(reason)
    this.persistState(fail(this.state, shortenAtWord(reason, 300), this.#retries()))
    this.host.outbox.alarm('UpgradeFailed', `${this.state.object}: ${this.reason}`)
    this.#abandon(attempt)
  }

  /** Lets the old version serve again after the failed attempt has been deleted. */
  #returned(): void {
    if (this.state.current === null || this.service === 'serving') {
      this.wish = undefined
      this.persistState(enter(this.state, { name: 'idle' }))
      // An object that crashed while the new code was being imported may already be starting.
    } else if (this.service !== 'starting') this.#current.start()
  }

  /** Abandons an attempt. Any adopted data in it is set aside, so that the next attempt need not copy it again. */
  #abandon(attempt: number): void {
    if ((this.#copy?.attempt ?? attempt) === attempt) this.#preparation = UNPREPARED
    this.run({ command: 'abandon', object: this.state.object, attempt, ...this.#adopted })
  }

  // ---- adopting the data of a service (SPEC Z)

  get #adopted(): { adopted?: true } {
    const isAdopted = this.state.current === null && this.host.adopted.all.has(this.state.object)
    return isAdopted ? { adopted: true } : {}
  }
  /** Leaves the data with the service, because the installation was never committed. */
  #endAdoption(reason: string): void {
    if (this.state.current === null) this.host.adopted.onFailed(this.state.object, reason)
  }
  get isPrepared(): boolean {
    return this.#preparation.name === 'awaiting data'
  }
  get awaitsData(): boolean {
    return this.state.phase.name === 'waiting' && this.why?.kind === 'adoption'
  }
  cancel(reason: string): void {
    if ('attempt' in this.state.phase && this.state.phase.name !== 'returning') this.#rollBack(reason)
  }
  stop(): void {
    this.suspend(this.host.adopted.obstacle(this.state.object))
    this.#drain()
  }
  /** Marks the object as stopped. The caller ends its process, if it has one. */
  suspend(reason: string | undefined): void {
    this.#current.stop()
    this.reason = reason
  }
  start(more?: { restarts: true }): void {
    this.#current.start(more)
  }
  empty(): void {
    const { object, attempts, current } = this.state
    this.server = undefined
    this.persistState({ ...emptyObject(object), attempts })
    this.traffic?.onVersion()
    this.#current.stop()
    this.#abandon(current!.attempt)
  }

  /** Abandons any upgrade, because the service has been removed. The caller ends the process, and makes no further calls. */
  end(): void {
    const { phase, current } = this.state
    const attempt = 'attempt' in phase ? phase.attempt : this.#copy?.attempt
    this.#endAdoption('the service has been removed')
    if (phase.name !== 'idle') this.persistState({ ...this.state, phase: { name: 'idle' } })
    if (attempt !== undefined && attempt !== current?.attempt) this.#abandon(attempt)
    this.#current.stop()
    this.host.rehearsals?.review(this.state)
  }

  // ---- starting the current object

  stopForRestart(): boolean {
    const { isServing } = this
    if (this.#copy !== undefined) this.#abandon(this.#copy.attempt)
    this.#current.stop()
    this.server?.onStopped()
    // The host starts a unit only after it has stopped that unit, even if the unit has failed (X34).
    const mustDrain = isServing || this.server?.isUnit === true
    if (mustDrain) this.#drain({ restarts: true })
    return mustDrain
  }

  overlapForRestart(): boolean {
    if (!this.#current.canOverlap) return false
    if (this.#copy !== undefined) this.#abandon(this.#copy.attempt)
    this.#current.replace()
    return true
  }

  #onStarted(event: Done, now: number): void {
    if (this.service !== 'starting' || event.attempt !== this.state.current?.attempt) return
    if (!event.ok) return this.#onFailed(event, now)
    this.futureSos.onStarted(event.stale ?? [])
    this.#serving(now)
  }

  #serving(now: number): void {
    this.#current.onServing(now)
    const { name } = this.state.phase
    if (name === 'idle' || name === 'activating') this.reason = undefined
    if (name === 'activating' || name === 'returning') this.#endSwitch()
  }

  #endSwitch(): void {
    this.wish = undefined
    this.persistState(enter(this.state, { name: 'idle' }))
    this.run({ command: 'clean', object: this.state.object, keep: this.state.current!.attempt })
  }

  // ---- callbacks for `Decision`, `FutureSos` and `Outage`

  get isUp(): boolean {
    return this.isServing && (this.server?.isReady ?? true)
  }
  get isUnstable(): boolean {
    return this.#current.crashes > 0
  }
  get isServing(): boolean {
    return this.service === 'serving'
  }
  updateState(state: ObjectState, durable: boolean): void {
    if (durable) this.persistState(state)
    else this.state = state
  }

  // ---- helpers

  #attempt(): { target: number; entry: string; attempt: number } {
    const { phase } = this.state
    if (!('attempt' in phase)) throw new Error(`${this.state.object} has no attempt in the phase ${phase.name}`)
    return { target: phase.target, entry: phase.entry, attempt: phase.attempt }
  }

  /** Returns the number of `retry` statements for the target version. */
  #retries(): number {
    const { phase } = this.state
    return 'entry' in phase ? this.host.statements.retries(phase.entry, this.host.self) : 0
  }

  /** Returns the past versions that this object serves at `version`, without the retired versions (R6). */
  pastOf(version: number): readonly number[] {
    return pastOf(this, version)
  }

  persistState(state: ObjectState): void {
    this.host.history.onTransition(this.state, state)
    this.state = state
    this.host.outbox.persist(`object/${state.object}`, state)
  }

  run(command: HostCommand): void {
    this.host.outbox.run({ type: 'run', command })
  }
}
