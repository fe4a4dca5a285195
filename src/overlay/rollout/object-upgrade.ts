/**
 * Drives one object through its upgrades (SPEC L): decides by log, bundles, schedule and permit, sends commands to the host,
 * and receives their completions. The step that changes `state` persists it. The phases, and what a crash leads to in each, are the table in
 * `lifecycle.ts`. TF: transform function; SO: simulation object.
 */
import { shortHash } from '../../names.ts'
import { earlier, type Reason, type Wait } from '../../schedule/verdict.ts'
import { findDowngrade, findServer } from '../../upgrade/server.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { missingBundle, refusedPermission } from '../bundles/needed-bundles.ts'
import type { Event, HostCommand } from '../protocol/events.ts'
import {
  BEGUN,
  commit,
  emptyObject,
  enter,
  fail,
  goBack,
  type ObjectState,
  repeat,
  resume,
  targetOf
} from '../protocol/lifecycle.ts'
import type { ObjectRecord } from '../protocol/record.ts'
import type { TrafficReport } from '../protocol/traffic-report.ts'
import type { AdoptedObject } from './adoptions.ts'
import { CurrentObject, NO_VERSIONS, pastOf, type Service } from './current-object.ts'
import { Decision, type DecisionOwner } from './decision.ts'
import { FutureSos, type FutureSosOwner } from './future-sos.ts'
import type { ObjectTraffic } from './own-traffic.ts'
import type { PermitWish } from './permits.ts'
import type { ObjectHost } from './rollout-components.ts'
import { ServerMember } from './server-member.ts'
import type { ReadinessEvent } from './server-readiness.ts'
import { chooseTarget, forbidden } from './target.ts'

/** Kinds of reasons that depend on records of other peers, and those that may depend on the census. */
const AWAIT_OTHERS: ReadonlySet<string> = new Set([
  'canary',
  'waves',
  'domains',
  'afterClass',
  'signalled',
  'any',
  'label'
])
const READ_CENSUS: ReadonlySet<string> = new Set(['guard', 'custom', 'any', 'not', 'notWhile'])

/** A call that needs a future SO waits so long for the end of `warming`, ms. Then the SO comes first. */
const SHORT_WARMING_MS = 2_000

type Done = Extract<Event, { type: 'done' }>

/** The state of an object for its next version, copied while it serves. */
interface StateCopy {
  readonly attempt: number
  /** Hash of the entry that it is made for. */
  readonly entry: string
  /** Versions that the object's process hosts: each has a part in the state. */
  readonly hosted: string
}

/** What this process has prepared of the upgrade, beyond the durable phase. */
type Preparation =
  | { readonly name: 'none' }
  /** In `waiting`. `due`: the host is yet to be told to go on with it. `copied`: it has all but the last changes, and follows the object. */
  | { readonly name: 'due' | 'copying' | 'copied'; readonly copy: StateCopy }
  /** In `warming`. An object without state has no copy. */
  | { readonly name: 'warming'; readonly copy: StateCopy | undefined; readonly since: number }
  /** In `warming`: hooks of a server have to agree before the old version stops (SPEC X7). */
  | { readonly name: 'handing over'; readonly copy: StateCopy | undefined }
  /** In `warming`: its process is started, and waits for the data of a service (SPEC Z3). */
  | { readonly name: 'awaiting data' }
  /** In `transforming`: this process started while the object was down for its upgrade, and the TF has to run again. */
  | { readonly name: 'resuming' }

const UNPREPARED: Preparation = { name: 'none' }

/** Members of its group need not wait for that, which may take minutes. */
const COPYING: Reason = { kind: 'turn', sentence: 'its state is copied before its group is asked for a permit' }
const CHECKING: Reason = { kind: 'check', sentence: 'the new version is unpacked and checked while the old one runs' }

/** Shared by most records, and never changed. */
const NO_FAILURES: ObjectRecord['failed'] = []
const NO_PEERS: string[] = []

export class HostedObject implements AdoptedObject, DecisionOwner, FutureSosOwner {
  state: ObjectState
  readonly host: ObjectHost
  readonly #decision: Decision
  readonly #futures: FutureSos
  readonly #current: CurrentObject
  /** Few objects are servers, and a simulated fleet has a million objects. */
  server: ServerMember | undefined
  /** Undefined until the object has had a call or a baseline. */
  traffic: ObjectTraffic | undefined
  #preparation = UNPREPARED
  /** As data where a schedule gives it. */
  #reason: string | Reason = ''
  /** Past SOs of the process that was warmed last, those retired since included. */
  #warmPast = NO_VERSIONS
  #permitWish: number | null = null
  /** The highest version whose future SO an attempt was given up for. */
  #yieldedTo = 0

  constructor(state: ObjectState, host: ObjectHost) {
    this.state = state
    this.host = host
    this.#decision = new Decision(this)
    this.#futures = new FutureSos(this)
    this.#current = new CurrentObject(this, this.#futures)
  }

  get service(): Service {
    return this.#current.service
  }
  /** The driver has stopped it. */
  set service(_: 'stopped') {
    this.#current.stop()
  }
  /** Why it waits, or what went wrong: one sentence. */
  get reason(): string {
    return typeof this.#reason === 'string' ? this.#reason : this.#reason.sentence
  }
  set reason(sentence: string) {
    this.#reason = sentence
  }
  get #why(): Reason | undefined {
    return typeof this.#reason === 'string' ? undefined : this.#reason
  }
  /** Whether what it waits for may depend on the census: a guard, or a custom schedule. */
  get readsCensus(): boolean {
    return READ_CENSUS.has(this.#why?.kind ?? '')
  }
  /** Whether it waits for what records of other peers show. */
  get awaitsOthers(): boolean {
    return AWAIT_OTHERS.has(this.#why?.kind ?? '')
  }
  get countsReadyPeers(): boolean {
    return this.#why?.kind === 'signalled' || this.#why?.kind === 'any'
  }
  /** Its schedule gives the class to other peers, by label: this one has no state of it, and never will. */
  get isElsewhere(): boolean {
    return this.state.current === null && (this.#why?.kind === 'where' || this.#why?.kind === 'never')
  }
  get wish(): PermitWish {
    return { unavailable: this.#permitWish, begun: this.begun }
  }
  get begun(): boolean {
    const { current, phase, awaitsReady } = this.state
    return current !== null && (BEGUN.has(phase.name) || awaitsReady === true)
  }
  /** Why the next future SO that a schedule starts is not started yet; empty if there is none. */
  get futureReason(): string {
    return this.#futures.reason
  }
  get publishedTraffic(): TrafficReport | undefined {
    return this.traffic?.published
  }
  get busy(): boolean {
    return this.state.phase.name === 'warming' || BEGUN.has(this.state.phase.name)
  }

  /** After construction from durable state. */
  boot(now: number): void {
    this.#onVersion(now)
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
      else if (this.state.current !== null) this.#suspend(obstacle)
      return
    }
    this.#current.stop()
    this.#abandon(resumption.from)
    this.#preparation = { name: 'resuming' }
  }

  /** Takes every step that is possible now. Returns when to run again without an event, ms. */
  advance(now: number): number {
    const steadyAt = this.#isChecking ? Number.POSITIVE_INFINITY : this.#current.tick(now)
    this.#futures.withholdStrays()
    const publishAt = this.traffic?.tick(now) ?? Number.POSITIVE_INFINITY
    const { name } = this.state.phase
    let next = this.#advanceServer(now)
    if (name === 'idle' || name === 'fetching' || name === 'waiting') next = Math.min(next, this.#considerUpgrade(now))
    if (this.isPrepared && this.host.adopted.all.get(this.state.object)?.step === 'given') this.#beginTransform()
    // A drain is not interrupted: it is short, and the old object cannot start again before its end.
    if (name === 'transforming' || name === 'proving' || this.#isConverting) this.#considerAbort()
    if (this.#preparation.name === 'warming') next = Math.min(next, this.#considerYield(this.#preparation.since, now))
    if (this.#preparation.name === 'resuming') next = Math.min(next, this.#resume(now))
    if (!this.#current.isRetiring) next = Math.min(next, this.#futures.advance(now))
    this.#current.considerRetirement()
    // The copy has the state of the SOs that are removed: the next run gives it up.
    if (this.#current.isRetiring && this.#copy !== undefined && this.state.phase.name === 'waiting') next = now
    return Math.min(next, this.#isChecking ? Number.POSITIVE_INFINITY : this.#current.restartAt, steadyAt, publishAt)
  }

  #advanceServer(now: number): number {
    const wasUnproven = this.state.isUnproven === true
    const next = this.server?.advance(now) ?? Number.POSITIVE_INFINITY
    if (wasUnproven && this.state.isUnproven !== true) {
      this.traffic ??= this.host.createTraffic(this)
      this.traffic.onFirstReady(now)
    }
    return next
  }

  /** A server that crashes is not restarted meanwhile. The restart would wait behind the next version's check, and then void its result. */
  get #isChecking(): boolean {
    return this.server !== undefined && this.#preparation.name === 'warming'
  }

  onWanted(version: number): void {
    this.#futures.want(version)
  }

  onQuarantined(version: number, reason: string): void {
    this.#futures.onQuarantined(version, reason)
  }

  onDied(event: Extract<Event, { type: 'died' }>, now: number): void {
    const { phase, current } = this.state
    // The host may report the end of a process before it reports that the process serves.
    const activating = phase.name === 'activating' && current?.attempt === event.attempt
    if (this.service === 'serving' || this.service === 'starting' || activating) this.#onFailed(event, now)
  }

  #onFailed(event: Pick<Done, 'reason' | 'interrupted' | 'again'>, now: number): void {
    this.#current.onFailed(event, now)
    this.server?.onStopped(event.reason, now)
  }

  onReadiness(event: ReadinessEvent, now: number): void {
    // The probe may have ended just before the server was told to stop.
    const isStale = event.ready && this.service === 'stopped' && this.state.phase.name !== 'activating'
    if (!isStale) this.server?.onProbed(event, now)
  }

  onDone(event: Done, now: number): void {
    switch (event.command) {
      case 'start':
        return this.#onStarted(event, now)
      case 'copy':
        return this.#onCopied(event, now)
      case 'warm':
        return this.#onWarm(event, now)
      case 'leader':
      case 'hand-over':
      case 'finish':
        return this.#onHook(event, now)
      case 'drain':
        return this.#onStep(event, 'draining', now, () => {
          this.persistState(enter(this.state, { ...this.#attempt(), name: 'transforming' }))
          this.#transform()
        })
      case 'transform':
        return this.#onStep(event, 'transforming', now, () => this.#prove())
      case 'prove':
        return this.#onStep(event, 'proving', now, () => this.#commit(now))
      case 'serve':
        if (this.state.phase.name !== 'activating' || event.attempt !== this.state.phase.attempt) return
        if (this.service === 'failing' || this.service === 'starting') return
        if (event.ok) this.#serving(now)
        else this.#onFailed(event, now)
        return
      case 'abandon':
        if (this.state.phase.name === 'returning' && event.attempt === this.state.phase.attempt) this.#returned()
        return
      case 'simulate':
        return this.#futures.onSimulated(event, now)
      case 'remove':
        return this.#current.isRetiring ? this.#current.onRetired(event) : this.#futures.onRemoved(event)
      case 'clean':
        if (event.ok) return
        this.host.outbox.send({ type: 'alarm', name: 'CleanFailed', text: `${this.state.object}: ${event.reason}` })
        return
    }
  }

  onMeasured(event: Extract<Event, { type: 'measured' }>, now: number): void {
    // Connections that fail before a server is ready for the first time are the downtime of its upgrade, not a fault of the version.
    if (event.attempt !== this.state.current?.attempt || this.state.isUnproven === true) return
    this.traffic ??= this.host.createTraffic(this)
    this.traffic.onMeasured(event, now)
  }

  /** Its part of the own record; `SelfRecord` fills `since` in. */
  record(): ObjectRecord {
    const { current, phase, failures, object } = this.state
    const version = current?.version ?? 0
    const said = this.#publishedReason
    const reason = typeof said === 'string' ? said : said.sentence
    const record: ObjectRecord = {
      version,
      entry: current === null ? '' : shortHash(current.entry),
      lowest: current === null ? 0 : (this.pastOf(version)[0] ?? version),
      highest: this.#futures.highest(version),
      phase: phase.name,
      target: targetOf(phase),
      serving: this.server?.isReady ?? this.isServing,
      reason: (reason === '' && this.isServing ? (this.traffic?.failures ?? '') : reason).slice(0, 300),
      since: 0,
      failed:
        failures.length === 0
          ? NO_FAILURES
          : failures.map(({ version, reason }) => ({ version, reason: `${object}: ${reason}`.slice(0, 300) }))
    }
    if (typeof said !== 'string') {
      const { kind, peers, statement } = said
      record.why = { kind, peers: peers === undefined ? NO_PEERS : [...peers] }
      if (statement !== undefined) record.why.statement = statement
    }
    const { crashes } = this.#current
    if (crashes > 0) record.crashes = crashes
    const calls = this.traffic?.compared
    if (calls !== undefined) record.calls = calls
    return record
  }

  /** That a server is not ready matters more than what its next upgrade waits for, unless only an operator can end that wait. */
  get #publishedReason(): string | Reason {
    const ofServer = this.busy || this.service === 'stopped' ? undefined : this.server?.reason
    if (ofServer === undefined) return this.#reason
    if (this.server!.isReady) return this.reason === '' ? ofServer : this.#reason
    return this.#why?.kind === 'downgrade' || this.#why?.kind === 'pause' ? this.#reason : ofServer
  }

  /** The current version has changed, or is read from the disk. */
  #onVersion(now: number): void {
    const { current, object, awaitsReady, rolledBack } = this.state
    const found = current === null ? undefined : this.host.log.schemaOf(current.entry).at(object, current.version)
    if (findServer(found?.upgrade) !== undefined || awaitsReady === true || rolledBack !== undefined)
      this.server ??= new ServerMember(this)
    this.server?.onVersion(found, now)
  }

  // ---- choosing and scheduling the next version

  #considerUpgrade(now: number): number {
    this.#permitWish = null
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

  /** Fetches what the version needs, and then begins when its schedule says so. */
  #approach(target: LineageVersion, now: number): number {
    const { version, entry } = target
    if ((findServer(target.upgrade) ?? findDowngrade(target.upgrade)) !== undefined)
      this.server ??= new ServerMember(this)
    if (!('entry' in this.state.phase) || this.state.phase.entry !== entry.hash) {
      // A retry has lifted an earlier failure: only the new attempt counts.
      const failures = this.state.failures.filter((one) => one.entry !== entry.hash)
      const next = enter(this.state, { name: 'fetching', target: version, entry: entry.hash })
      const progress = this.state.progressOf === entry.hash ? this.state.progress : {}
      this.persistState({ ...next, failures, interruptions: 0, progress, progressOf: entry.hash })
      this.#decision.begin(now)
    }
    const missing = missingBundle(this, target, this.host)
    const refused = refusedPermission(target, this.host.allowed)
    if (missing !== undefined || refused !== undefined) {
      this.#reason = missing ?? { kind: 'allow', sentence: refused! }
      return Number.POSITIVE_INFINITY
    }
    if (this.state.phase.name === 'fetching')
      this.persistState(enter(this.state, { name: 'waiting', target: version, entry: entry.hash }))
    return this.#decide(target, now)
  }

  /** By scheduling function, constraints and permit. */
  #decide(target: LineageVersion, now: number): number {
    const verdict = this.#decision.consider(target, now)
    const isDue = verdict.permit !== null || (verdict.go && this.server?.isReady === true)
    const unprepared = isDue ? this.#prepare(target, now) : undefined
    this.#permitWish = unprepared === undefined ? verdict.permit : null
    const waits = unprepared ?? (verdict.go ? undefined : verdict)
    if (waits !== undefined) {
      this.#reason = waits.reason
      return now + (earlier(waits.inMs, verdict.go ? undefined : verdict.inMs) ?? Number.POSITIVE_INFINITY)
    }
    const copy = this.#copy ?? (this.state.current === null ? undefined : this.#newCopy(target))
    const attempt = copy?.attempt ?? this.state.attempts + 1
    this.#preparation = { name: 'warming', copy, since: now }
    this.reason = ''
    this.persistState(enter(this.state, { name: 'warming', target: target.version, entry: target.entry.hash, attempt }))
    const past = this.pastOf(target.version)
    const future = this.#futures.loaded()
    this.#warmPast = past
    const { object } = this.state
    this.run({ command: 'warm', object, attempt, version: target.version, past, future, ...this.#inPlace })
    return Number.POSITIVE_INFINITY
  }

  /** Takes the steps that come before the request for a permit. Returns what it waits for; undefined if all of them are done. */
  #prepare(target: LineageVersion, now: number): Pick<Wait, 'reason' | 'inMs'> | undefined {
    if (!this.#isCopied(target))
      return { reason: this.#inPlace.inPlace === undefined ? COPYING : CHECKING, inMs: undefined }
    const copy = this.#copy
    return copy === undefined ? undefined : this.server?.awaitTurn(target, copy.attempt, now)
  }

  /** A server without a migration keeps the directory that it has (X3). */
  get #inPlace(): { inPlace?: number } {
    const { current, object, phase } = this.state
    if (this.server === undefined || current === null || !('entry' in phase)) return {}
    const schema = this.host.log.schemaOf(phase.entry)
    const target = schema.at(object, phase.target)
    if (target === undefined || findServer(target.upgrade) === undefined) return {}
    return schema.wayTo(object, target, current.entry)?.transform === null ? { inPlace: current.attempt } : {}
  }

  // ---- the copy of its state

  get #copy(): StateCopy | undefined {
    return 'copy' in this.#preparation ? this.#preparation.copy : undefined
  }

  /** Whether the state is copied for a version, but for the last changes (L6). If not, that begins. */
  #isCopied(target: LineageVersion): boolean {
    // The upgrade may repair an object that fails, which no copy could follow.
    if (this.service !== 'serving') return true
    if (this.#copy === undefined) {
      const copy = this.#newCopy(target)
      // The number is never used again, by later processes neither.
      this.persistState({ ...this.state, attempts: copy.attempt })
      this.#orderCopy(copy, target)
    }
    return this.#preparation.name === 'copied'
  }
  #newCopy({ entry }: LineageVersion): StateCopy {
    return { attempt: this.state.attempts + 1, entry: entry.hash, hosted: this.#current.hosted }
  }
  #orderCopy(copy: StateCopy, { version }: LineageVersion): void {
    const [{ object }, { attempt }] = [this.state, copy]
    this.#preparation = { name: 'copying', copy }
    this.run({ command: 'copy', object, attempt, version, future: this.#futures.loaded(), ...this.#inPlace })
  }

  /** Drops a copy that cannot become the state of the next version, and has one go on that was made for an attempt which did not begin. */
  #checkCopy(target: LineageVersion | undefined): void {
    const copy = this.#copy
    if (copy === undefined) return
    const isOfUse = this.isServing && copy.hosted === this.#current.hosted && !this.host.departure.isOrdered
    if (target === undefined || copy.entry !== target.entry.hash || !isOfUse) this.#abandon(copy.attempt)
    else if (this.#preparation.name === 'due') this.#orderCopy(copy, target)
  }

  #onCopied(event: Done, now: number): void {
    const preparation = this.#preparation
    if (preparation.name !== 'copying' || preparation.copy.attempt !== event.attempt) return
    if (event.ok) this.#preparation = { ...preparation, name: 'copied' }
    else if (event.interrupted === true) this.#abandon(event.attempt)
    else if (event.again === true) {
      this.#postpone(event.reason, now)
      this.#abandon(event.attempt)
    } else this.#fail(event.reason, event.attempt)
  }
  onCopyLost({ attempt }: Extract<Event, { type: 'copy-lost' }>): void {
    if (this.#copy?.attempt === attempt && this.state.phase.name === 'waiting') this.#abandon(attempt)
  }

  /**
   * No future SO starts in `warming`, which lasts minutes for a large state. So the attempt is given up for calls that need one, and the
   * next copy has its state, too. Once for each version, since the SO may fail to start. Returns when to run again, ms.
   */
  #considerYield(since: number, now: number): number {
    const never = Number.POSITIVE_INFINITY
    const { current, object } = this.state
    if (this.#futures.wanted === 0 || current === null || !this.#isConverting) return never
    const next = this.host.log.schema.next(object, this.#futures.highest(current.version))
    if (next === undefined || next.upgrade.future === null) return never
    if (next.version > this.#futures.wanted || next.version <= this.#yieldedTo) return never
    if (!this.host.pieces.isReady(next.entry.manifest.bundle.sha256)) return never
    if (now < since + SHORT_WARMING_MS) return since + SHORT_WARMING_MS
    this.#yieldedTo = next.version
    const { target, entry, attempt } = this.#attempt()
    this.persistState(enter(this.state, { name: 'waiting', target, entry }))
    this.#abandon(attempt)
    return never
  }

  /** Why the object must not stop now, whatever the schedule says; undefined if it may. */
  obstacle(target: number): string | undefined {
    if (this.service === 'starting') return 'the current object is starting'
    if (this.#futures.obstacle !== undefined) return this.#futures.obstacle
    if (this.#current.isRetiring) return 'past SOs are being removed'
    const stale = this.#futures.stale(target)
    if (stale > 0)
      return `the future SO of version ${stale} missed calls; "upstart retry --discard-future" starts it again without its state`
    return this.host.isOtherBusy(this.state.object) ? 'another object of this node is upgrading' : undefined
  }

  // ---- steps of an upgrade

  #onWarm(event: Done, now: number): void {
    if (this.state.phase.name !== 'warming' || event.attempt !== this.state.phase.attempt) return
    if (!event.ok) return this.#unsuccessful(event, now)
    const target = this.#confirmTarget(now)
    if (target === undefined) return this.#waitAgain()
    // How long the pause will be, if the host expects a long one.
    if (event.reason !== '' && this.isServing) this.reason = event.reason
    if (this.server?.askHooks(target, event.attempt, now) !== true) return this.#stopCurrent(now)
    this.#preparation = { name: 'handing over', copy: this.#copy }
  }

  #onHook(event: Done, now: number): void {
    const isStopping = this.#preparation.name === 'handing over' && this.#attempt().attempt === event.attempt
    const outcome = this.server?.onHook(event, isStopping, now)
    if (!isStopping || outcome === 'pending') return
    // A hook may take a while, and a hand-over may leave another member not ready.
    if (outcome === 'stop' && this.#confirmTarget(now) !== undefined) this.#stopCurrent(now)
    else this.#waitAgain()
  }

  /** The version of this attempt, if the object may still stop for it. */
  #confirmTarget(now: number): LineageVersion | undefined {
    const { target } = chooseTarget(this.state, this.host, now)
    return target?.entry.hash === this.#attempt().entry && this.#decision.mayBegin(target, now) ? target : undefined
  }

  #waitAgain(): void {
    const { target, entry, attempt } = this.#attempt()
    const copy = this.#copy
    this.persistState(enter(this.state, { name: 'waiting', target, entry }))
    if (copy === undefined) return this.#abandon(attempt)
    // It is of use when the conditions hold again. A server's attempt without a migration is still complete.
    this.#preparation = { name: this.#inPlace.inPlace === undefined ? 'due' : 'copied', copy }
  }

  #stopCurrent(now: number): void {
    const { target, entry, attempt } = this.#attempt()
    const { isServing } = this
    this.#preparation = UNPREPARED
    this.#current.stop()
    this.server?.onStopped('', now)
    // The next transition makes this durable.
    if (this.server !== undefined && this.state.current !== null) this.state = { ...this.state, awaitsReady: true }
    if (isServing) {
      this.persistState(enter(this.state, { name: 'draining', target, entry, attempt }))
      this.run({ command: 'drain', object: this.state.object, boundMs: this.host.drainMs })
      return
    }
    if (this.host.adopted.all.get(this.state.object)?.step === 'prepared') this.#preparation = { name: 'awaiting data' }
    else this.#beginTransform()
  }

  #beginTransform(): void {
    this.#preparation = UNPREPARED
    this.persistState(enter(this.state, { name: 'transforming', ...this.#attempt() }))
    this.#transform()
  }

  /**
   * The disk may be an older copy, and the permit may have been released since (P12). Then the old version serves, and the
   * upgrade asks for a permit again. Returns when to run again, ms.
   */
  #resume(now: number): number {
    const isAllowed = this.state.current === null || this.host.permit.mayGoOn(now)
    if (typeof isAllowed === 'number') {
      this.reason = 'waits until members of its group confirm the permit that it held when its process ended'
      return isAllowed
    }
    this.#preparation = UNPREPARED
    this.reason = ''
    if (isAllowed) this.#transform()
    else this.#rollBack('members of its group do not confirm the permit that it held when its process ended')
    return Number.POSITIVE_INFINITY
  }

  /** Handles a completion of the current phase, and ignores those of earlier attempts. */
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
    this.run({ command: 'transform', object, attempt, version: target, from, ...this.#adopted, ...this.#inPlace })
  }

  #prove(): void {
    const { target: version, attempt } = this.#attempt()
    this.persistState(enter(this.state, { ...this.#attempt(), name: 'proving' }))
    const [past, future] = [this.pastOf(version), this.#rebased(version)]
    this.run({ command: 'prove', object: this.state.object, attempt, version, past, future, ...this.#inPlace })
  }

  #commit(now: number): void {
    const { target, attempt } = this.#attempt()
    this.#current.onCommitted([...new Set([...this.#warmPast, ...this.pastOf(target)])])
    const committed = { ...commit(this.state, this.#inPlace.inPlace), before: this.traffic?.nextBaseline() ?? null }
    this.persistState(this.server?.withCommit(committed) ?? committed)
    this.traffic?.onVersion()
    this.#onVersion(now)
    this.run({ command: 'serve', object: this.state.object, attempt, version: target })
  }

  /** A step failed: through the version, which is then remembered, or through the node, which retries later (L12). */
  #unsuccessful(event: Done, now: number): void {
    if (event.interrupted === true) return this.#repeat(event.reason)
    if (event.again !== true) return this.#fail(event.reason)
    this.#endAdoption(event.reason)
    const { target, entry, attempt } = this.#attempt()
    const warming = this.state.phase.name === 'warming'
    this.persistState(
      warming ? enter(this.state, { name: 'waiting', target, entry }) : goBack(this.state, event.reason)
    )
    this.#postpone(event.reason, now)
    this.#abandon(attempt)
  }
  #postpone(reason: string, now: number): void {
    this.#decision.postpone(reason, now)
    this.reason = reason
    this.host.outbox.send({ type: 'alarm', name: 'UpgradePostponed', text: `${this.state.object}: ${reason}` })
  }

  /** After an interruption from outside the step runs again in a fresh attempt, a bounded number of times (L20). */
  #repeat(reason: string): void {
    const again = repeat(this.state)
    if (again === undefined) return this.#fail(reason)
    const { attempt } = this.#attempt()
    this.reason = `${this.state.phase.name} was interrupted: ${reason}`
    this.persistState(again)
    this.host.outbox.send({ type: 'alarm', name: 'UpgradeInterrupted', text: `${again.object}: ${this.reason}` })
    this.#abandon(attempt)
    if (again.phase.name === 'transforming') this.#transform()
  }

  /** Its state may be converted while it serves, for as long as a TF runs. */
  get #isConverting(): boolean {
    return this.state.phase.name === 'warming' && this.service === 'serving'
  }

  /** Rolls back at once if the target was aborted, replaced or forked (T6, L11, R1): a TF may run for hours. */
  #considerAbort(): void {
    const reason = forbidden(this.host, this.#attempt().entry)
    if (reason !== undefined) this.#rollBack(reason)
  }

  #rollBack(reason: string): void {
    const { target, attempt } = this.#attempt()
    this.reason = `rolled back from version ${target}: ${reason}`
    this.#endAdoption(reason)
    this.persistState(goBack(this.state, reason.slice(0, 300)))
    this.#abandon(attempt)
  }

  /** The version failed here: rolls back and remembers it (L4, L5). */
  #fail(reason: string, attempt = this.#attempt().attempt): void {
    this.reason = `rolled back from version ${targetOf(this.state.phase)}: ${reason}`
    this.#endAdoption(reason)
    this.persistState(fail(this.state, reason.slice(0, 300), this.#retries()))
    this.host.outbox.send({ type: 'alarm', name: 'UpgradeFailed', text: `${this.state.object}: ${this.reason}` })
    this.#abandon(attempt)
  }

  /** The failed attempt is deleted: the old version serves again. */
  #returned(): void {
    if (this.state.current === null || this.service === 'serving') {
      this.#permitWish = null
      this.persistState(enter(this.state, { name: 'idle' }))
      // An object that died while the new code was imported may be starting already.
    } else if (this.service !== 'starting') this.#current.start()
  }

  /** Ends an attempt. The data of a service that it began with is set aside, so that the next attempt need not copy it. */
  #abandon(attempt: number): void {
    if ((this.#copy?.attempt ?? attempt) === attempt) this.#preparation = UNPREPARED
    this.run({ command: 'abandon', object: this.state.object, attempt, ...this.#adopted })
  }

  // ---- the service whose data it adopts (SPEC Z)

  get #adopted(): { adopted?: true } {
    const isAdopted = this.state.current === null && this.host.adopted.all.has(this.state.object)
    return isAdopted ? { adopted: true } : {}
  }
  /** An installation that does not reach its commit leaves the data to the service. */
  #endAdoption(reason: string): void {
    if (this.state.current === null) this.host.adopted.onFailed(this.state.object, reason)
  }
  get isPrepared(): boolean {
    return this.#preparation.name === 'awaiting data'
  }
  get awaitsData(): boolean {
    return this.state.phase.name === 'waiting' && this.#why?.kind === 'adoption'
  }
  cancel(reason: string): void {
    if ('attempt' in this.state.phase && this.state.phase.name !== 'returning') this.#rollBack(reason)
  }
  stop(): void {
    this.#suspend(this.host.adopted.obstacle(this.state.object) ?? '')
    this.run({ command: 'drain', object: this.state.object, boundMs: this.host.drainMs })
  }
  #suspend(reason: string): void {
    this.#current.stop()
    this.reason = reason
  }
  start(): void {
    this.#current.start()
  }
  empty(): void {
    const { object, attempts, current } = this.state
    this.server = undefined
    this.persistState({ ...emptyObject(object), attempts })
    this.traffic?.onVersion()
    this.#current.stop()
    this.#abandon(current!.attempt)
  }

  // ---- the current object's service

  #onStarted(event: Done, now: number): void {
    if (this.service !== 'starting' || event.attempt !== this.state.current?.attempt) return
    if (!event.ok) return this.#onFailed(event, now)
    this.#futures.onStarted(event.stale ?? [])
    this.#serving(now)
  }

  #serving(now: number): void {
    this.#current.onServing(now)
    const { name } = this.state.phase
    if (name !== 'activating' && name !== 'returning') {
      if (name === 'idle') this.reason = ''
      return
    }
    if (name === 'activating') this.reason = ''
    this.#permitWish = null
    this.persistState(enter(this.state, { name: 'idle' }))
    this.run({ command: 'clean', object: this.state.object, keep: this.state.current!.attempt })
  }

  // ---- for its decision and its future SOs

  get isServing(): boolean {
    return this.service === 'serving'
  }
  setStateInMemory(state: ObjectState): void {
    this.state = state
  }
  progress(progress: ObjectState['progress'], durable: boolean): void {
    if (durable) this.persistState({ ...this.state, progress })
    else this.state = { ...this.state, progress }
  }

  // ---- small

  #attempt(): { target: number; entry: string; attempt: number } {
    const { phase } = this.state
    if (!('attempt' in phase)) throw new Error(`${this.state.object} has no attempt while ${phase.name}`)
    return { target: phase.target, entry: phase.entry, attempt: phase.attempt }
  }

  /** Retries that statements ordered for the target. */
  #retries(): number {
    const { phase } = this.state
    return 'entry' in phase ? this.host.statements.retries(phase.entry, this.host.self) : 0
  }

  /** Versions of the past that an object at `version` serves: what the schema can, less what is retired (R6). */
  pastOf(version: number): readonly number[] {
    return pastOf(this, version)
  }

  /** Future SOs above the new version: they go on with it as their delegate. */
  #rebased(target: number): number[] {
    return this.#futures.loaded().filter((version) => version > target)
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
