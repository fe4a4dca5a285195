/**
 * The one machine for every planned stop of a peer (SPEC X21). `outage-record.ts` has its record and the table of its stages.
 *
 *     waiting → handing over → working → reversing → recovering → waiting
 *                     └──────────────────────↗
 *
 * Work asks `findObstacle` and `admit`, and then calls `begin`. The machine keeps these invariants:
 *
 * 1. Only the record keeps a permit. It is durable before the first hook, and survives restarts of the peer. No timeout ends it.
 * 2. A running server is drained or stopped only under a confirmed permit, and only after the members that are down have been
 *    counted again. The exceptions are forced work, and a member that has nobody to ask. A member that may no longer stop reverses
 *    its drain, so that a degraded group never gets worse.
 * 3. The outage ends only when no server is drained, and its objects have been ready for their minimum time.
 * 4. An outage without a confirmed permit shows its objects as down, so that no other member begins in the meantime (P8).
 */

import { formatDuration } from '../../../schedule/duration.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import { shortened } from '../../../waiting-times.ts'
import type { Done, HookCommand } from '../../protocol/events.ts'
import { BEGUN } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import {
  type AwaitedMembers,
  MAX_RESTART_RESULTS,
  MAX_TURN_TEXT,
  NO_AWAITED_MEMBERS,
  type OrderMark,
  type RestartResult,
  type TurnBasis
} from '../../protocol/turn.ts'
import type { OwnPermit } from '../permits/own-permit.ts'
import {
  BLANK,
  isMaintenance,
  isOnHost,
  OUTAGE,
  type OutageRecord,
  restoreOutage,
  STAGES,
  type StoredOutage,
  type Trial,
  toStorable
} from './outage-record.ts'
import {
  type Claim,
  conditionOf,
  hookOf,
  type ImmediateWork,
  LASTING_MS,
  type OutageObject,
  repairOf,
  type Work
} from './outage-work.ts'

/** The delays before a hook runs again after it has responded with "not yet", and after it has failed. */
export const NOT_YET_MS = 1_000
export const BROKEN_MS = 30_000
/** How long a hook may respond with "not yet", unless its recipe says otherwise. */
const DRAIN_MS = 600_000
/** The minimum ready time of a class, a program, or a server whose bundle names none. */
const DEFAULT_STAY_MS = 5_000
/** The least time that a server gets to react to its reload signal, and the delay after a failed final probe. */
const SETTLE_MS = 1_000
/** An object that has lost its readiness this often is not expected to stay ready, until it has done so for this long. */
const MAX_LAPSES = 3
const CALM_MS = 60_000
/** If other members lose their readiness during this many hand-overs for the same work, the hand-over itself may be the cause. */
const MAX_YIELDS = 3
const NEVER = Number.POSITIVE_INFINITY
const EMPTY: StoredOutage = { results: [] }

interface OutageHost {
  /** A run of `migrateOnce` must not be cut off by a planned stop of its host. */
  readonly releases: { readonly runs: { readonly obstacle: string | undefined } | undefined }
  readonly context: PeerContext
  readonly permit: OwnPermit
  readonly departure: { readonly isRequested: boolean }
  readonly adopted: { obstacle(object: string): string | undefined }
  /** The forced request that is waiting. */
  readonly forced: Work['request']
  /** The limit with which work other than an upgrade asks for the permit. */
  readonly turnLimit: 1 | null
}

/** What the machine remembers within one stage. Every transition resets it, and so does a restart of the peer. */
interface StageMemory {
  readonly since: number
  reason?: Reason
  /** The time until which the stage's hook may keep responding with "not yet". */
  deadlineUnixMs?: number
  /** When the stage's hook may run again, and for how long it may respond with "not yet". */
  retryAt?: number
  limitMs?: number | undefined
  /** Why the stage will not end without an operator. */
  stall?: string | undefined
  /** In `handing over`: the work, and how many of its hooks have agreed. */
  work?: Work
  agreed: number
  /** In `handing over`: since when the drained member has not been allowed to stop. */
  blockedSince?: number | undefined
  /** In `reversing`: whether the server was ready when `afterAbort` last began. */
  wasUp?: boolean
  /** The permit that a drained member is waiting for. */
  wish?: Claim | undefined
  /** In `recovering`: since when all objects have been up, the servers that a final probe has confirmed, and the setbacks so far. */
  steady?: { since: number; probed: string[] } | undefined
  lapses: number
}

function assert(holds: boolean, invariant: string): void {
  if (!holds) throw new Error(`an invariant of the outage is broken: ${invariant}`)
}

const nameOf = ({ state }: OutageObject): string => state.object
const isDrained = ({ state: { handedOver } }: OutageObject): boolean =>
  handedOver !== undefined && handedOver.isReported !== true
const isSwitching = ({ state }: OutageObject): boolean => state.current !== null && BEGUN.has(state.phase.name)

export class Outage {
  /** All objects of the peer. */
  objects: readonly OutageObject[] = BLANK.objects
  /** This value is replaced at every change. */
  stored: StoredOutage
  readonly #host: OutageHost
  #memory: StageMemory | undefined
  /** The command whose completion the machine is waiting for. */
  #running: HookCommand | { command: 'drain' | 'overlap'; object: string } | undefined
  /** Whether an object has crashed, or has not become ready in time, since the work started. */
  #hasFault = false
  /** The last work to which `beforeStop` has not agreed. It lets the other members go first. */
  #refused: { id: string; reason: Reason; until: number } | undefined
  /** How often the last work has reversed its drain for members that were merely unready. */
  #yields: { id: string; count: number } | undefined

  /** @param stored the value that an earlier run stored under the key `OUTAGE` */
  constructor(host: OutageHost, stored: unknown) {
    this.#host = host
    this.stored = (stored as StoredOutage | undefined) ?? EMPTY
  }

  get record(): OutageRecord | undefined {
    return this.stored.held
  }
  get keepsPermit(): boolean {
    const { holding, asking } = this.#host.permit.state
    return holding && asking === this.record?.permit
  }
  get wish(): Claim | undefined {
    return this.#memory?.wish
  }
  /** What the present stage is waiting for. */
  get reason(): Reason | undefined {
    return this.#memory?.reason
  }
  /** Why the outage will not end without an operator, or undefined if it may. */
  get stall(): string | undefined {
    const hasFailed = this.#hasFault && this.objects.some((one) => this.affects(one) && !one.isUp)
    return this.#memory?.stall ?? (hasFailed && !this.#memory?.work ? 'it has not become ready' : undefined)
  }
  /** The Unix time at which the outage stops waiting for a hook that keeps responding with "not yet". */
  get deadline(): number | undefined {
    return this.stall === undefined ? this.#memory?.deadlineUnixMs : undefined
  }

  get awaitsCommand(): boolean {
    return this.#running !== undefined
  }

  affects(object: OutageObject): boolean {
    return this.record !== undefined && (this.record.objects.includes(nameOf(object)) || isDrained(object))
  }

  /** Returns the reason under which the peer's record shows an object as down, or undefined if the outage does not change the record. */
  absenceOf(object: OutageObject): Reason | undefined {
    // Work on the host also reaches an object that was down, or not yet installed, when it began.
    if (!(this.affects(object) || (this.isHostAtWork && object.isUp)) || isSwitching(object)) return undefined
    const { purpose, work } = this.record!
    const { permit, context } = this.#host
    // The guards of every release read the kind `ready` as a normal start, and not as a fault.
    if (!object.isUp) {
      const isStarting = work !== 'upgrade' && (object.service === 'stopped' || object.service === 'starting')
      return isStarting && !this.#hasFault ? { kind: 'ready', sentence: 'is restarting' } : undefined
    }
    const isCovered = this.keepsPermit && permit.mayResume(context.time) === true
    if (isCovered || this.#host.turnLimit === null || object.server?.hold !== undefined) return undefined
    return { kind: 'ready', sentence: `counts as down until its ${purpose} is over` }
  }

  // ---- waiting

  /** Returns what has to end on this peer before the work may ask for the permit, or undefined if there is nothing. */
  findObstacle(claim: Claim, now: number): Reason | undefined {
    const refused = this.#refused?.id === claim.id && !this.#skipsHooks(claim, now) ? this.#refused : undefined
    if (now < (refused?.until ?? 0)) return refused!.reason
    const migrating = isOnHost(claim.kind) && claim.isForced !== true ? this.#host.releases.runs?.obstacle : undefined
    if (migrating !== undefined) return { kind: 'turn', sentence: migrating }
    if (this.record === undefined || this.#mayTakeOver(claim, this.record)) return undefined
    // The reversal of a failed hand-over may take long, and must not hide that failure.
    if (refused !== undefined) return refused.reason
    const { deadline } = this
    const sentence = `waits until the ${this.record.purpose} on this host is over`
    return { kind: 'turn', sentence, ...(deadline !== undefined && { deadline }) }
  }

  #mayTakeOver({ kind, objects, limit, isForced, isRepair, supersedes }: Claim, { stage }: OutageRecord): boolean {
    if (stage === 'handing over' || kind === 'backup' || (this.#running?.command ?? 'probe') !== 'probe') return false
    // A forced command is already running on the host, whatever the peer is doing.
    if (isForced === true) return stage !== 'working' || isOnHost(kind)
    if (stage === 'working') return false
    if (isRepair === true || (supersedes === true && stage === 'recovering')) return true
    if (this.#hasFault || this.#memory!.lapses > 0 || this.stall !== undefined) return true
    return stage === 'recovering' && limit === null && !objects.some((object) => this.affects(object))
  }

  /** Returns what entitles the work to stop its objects now, or why it has to wait for the permit. */
  admit(claim: Claim, now: number): TurnBasis | Reason {
    const { limit } = claim
    if (claim.isForced === true) return 'forced'
    if (this.#isStopped(claim, now)) return 'down'
    if (limit === null) return 'alone'
    return this.#host.permit.findObstacle(limit, repairOf(claim), this.keepsPermit, now) ?? 'permit'
  }

  /** Returns whom `admit` would make the work wait for. @param unsteady an object whose members also count between their crashes */
  findAwaitedMembers(claim: Claim, now: number, unsteady?: string): AwaitedMembers {
    if (claim.limit === null || claim.isForced === true) return NO_AWAITED_MEMBERS
    if (this.#isStopped(claim, now)) return NO_AWAITED_MEMBERS
    return this.#host.permit.findAwaitedMembers(claim.limit, repairOf(claim), unsteady)
  }

  #isStopped({ objects, isAlwaysCounted }: Claim, now: number): boolean {
    return isAlwaysCounted !== true && objects.every((object) => conditionOf(object, now) === 'stopped')
  }

  #skipsHooks(claim: Claim, now: number): boolean {
    return claim.isForced === true || claim.isRepair === true || this.#isStopped(claim, now)
  }

  /** Begins work that has been admitted. If an outage is in progress, the work inherits its permit and its objects. */
  begin(work: Work | ImmediateWork, claim: Claim, now: number): void {
    assert(this.findObstacle(claim, now) === undefined, 'work begins only when nothing is in its way')
    this.#running = undefined
    const hasHooks = 'hooks' in work && work.hooks.length > 0
    if (!hasHooks || this.#skipsHooks(claim, now)) return this.#start(work, claim, now)
    // Work that tries again after neither its hook nor the reversal has succeeded still needs the operator.
    const refused = this.#refused?.id === claim.id && this.#memory?.stall !== undefined ? this.#refused : undefined
    this.#enter({ ...this.#entitle(claim, now), stage: 'handing over' })
    Object.assign(this.#memory!, { work }, refused && { reason: refused.reason, stall: refused.reason.sentence })
    this.#handOver(this.#memory!, now)
  }

  /** Returns the record under which a claim may take its objects out of service. Every hand-over and every stop passes here. */
  #entitle(claim: Claim, now: number): Omit<OutageRecord, 'stage'> {
    const basis = this.admit(claim, now)
    const { holding, asking } = this.#host.permit.state
    assert(typeof basis === 'string', 'nothing that runs is stopped without the permit')
    const record = this.record ?? { ...BLANK, work: claim.kind, purpose: claim.kind, since: this.#unixSeconds }
    return { ...record, basis: basis as TurnBasis, permit: holding ? asking : 0 }
  }

  /**
   * Called while work is waiting for the permit. Members can never confirm a permit from the disk after their roster has changed
   * (P12), so the member asks for a new one. It has counted as down ever since its peer started. A peer that the new roster leaves
   * out keeps the old permit until its outage ends, because nothing else makes the members wait for it.
   */
  renewPermit(): void {
    const { statements, group, self } = this.#host.context
    const roster = statements.currentRoster(group)
    if (roster?.members.includes(self) !== true) return
    // A member's report can arrive before the roster that it has adopted.
    if (this.#host.permit.reports.adopted > roster.number) return
    if (this.keepsPermit && this.record!.stage !== 'working' && this.#host.permit.isRefuted) this.#update({ permit: 0 })
  }

  // ---- events

  /** Called when the peer starts, before its objects do. */
  restore(now: number): void {
    const { holding, asking } = this.#host.permit.state
    const held = restoreOutage(this.record, this.objects, holding ? asking : 0, this.#unixSeconds)
    if (held !== this.record) this.#store({ held })
    this.#memory = held && { since: now, agreed: 0, lapses: 0 }
  }

  /** Takes every step that is possible now. Returns the time of the next run. */
  advance(now: number): number {
    let next = NEVER
    for (let memory: StageMemory | undefined; this.#memory !== undefined && memory !== this.#memory;) {
      memory = this.#memory
      next = this.#advanceStage(this.record!, memory, now)
    }
    const until = this.#refused?.until ?? 0
    return until > now ? Math.min(next, until) : next
  }

  #advanceStage(record: OutageRecord, memory: StageMemory, now: number): number {
    const objects = this.objects.filter((object) => this.affects(object) && this.isMeantToRun(object))
    const unsettled = objects.filter((one) => !one.isUp || isSwitching(one) || one.server?.settle(now) === false)
    if (record.stage === 'recovering') return this.#recover(objects, unsettled.length === 0, memory, now)
    if (this.#running !== undefined) return NEVER
    if (record.stage === 'handing over') return this.#handOver(memory, now)
    if (record.stage === 'reversing') return this.#reverse(objects.find(isDrained), memory, now)
    const isAtWork = objects.some((one) => isSwitching(one) || one.isRecovering === true)
    if (!isOnHost(record.work) && !isAtWork) this.#moveTo('reversing')
    return NEVER
  }

  /** Handles the completion of a hook or a stop. Commands that the machine is not waiting for are ignored. */
  onDone(object: OutageObject, event: Done, now: number): void {
    const running = this.#running
    const memory = this.#memory!
    const { command, ok, reason, killed } = event
    if (running?.command !== command || running.object !== event.object) return
    if ('attempt' in running && running.attempt !== event.attempt) return
    this.#running = undefined
    if (command === 'leader' || command === 'hand-over') return this.#onHandOverHook(object, event, memory, now)
    if (command === 'after-abort') return this.#onAfterAbort(object, event, memory, now)
    if (command === 'probe') {
      if (ok) memory.steady?.probed.push(event.object)
      else this.#onLapse(object, memory, { since: now + SETTLE_MS, probed: [] })
      return
    }
    if (command === 'overlap' && event.declined === true && object.isUp) return this.restart(object)
    if (command === 'drain' && ok) this.#markDrained(object, undefined)
    if (command === 'drain' && this.isMeantToRun(object)) object.start()
    if (!ok || killed !== undefined) this.onFault(object, killed ?? reason)
  }

  /** Called when an object has crashed, could not start, or has not become ready in time. */
  onFault(object: OutageObject, reason: string): void {
    if (!this.affects(object) || this.isHostAtWork) return
    this.#hasFault = true
    const { order } = this.record!
    if (order?.object !== nameOf(object)) return
    this.report(order, 'failed', reason)
    this.#update({ order: undefined })
  }

  /** Called when the work on the host has repaired an object. A fault that remains is reported again. */
  onRepaired(): void {
    if (isMaintenance(this.record)) this.#hasFault = false
  }

  /** Called when the process of a server has ended, which is all the reversal that a version without `afterAbort` gets. */
  onProcessEnded(object: OutageObject): void {
    // The drained member is now down as after a stop, so it keeps the permit until it is ready again.
    if (isDrained(object) && this.record?.objects.includes(nameOf(object)) === false)
      this.#update({ objects: [...this.record.objects, nameOf(object)] })
    if (!this.canReverse(object)) this.#markDrained(object, undefined)
  }

  /** Called when the service of an object has been removed. The outage then ends as soon as its other objects are ready. */
  forget(object: OutageObject): void {
    assert(!this.awaitsCommand, 'an object is forgotten only between two commands')
    const name = nameOf(object)
    // The hooks of the work may be those of this object. Work that still applies begins again.
    if (this.record?.stage === 'handing over') this.#cancel('withdrawn', '')
    const wasAffected = this.affects(object)
    this.#markDrained(object, undefined)
    if (!wasAffected) return
    const { order, objects, trials } = this.record!
    if (order?.object === name) this.report(order, 'failed', 'the service has been removed')
    this.#update({
      order: order?.object === name ? undefined : order,
      objects: objects.filter((one) => one !== name),
      trials: { ...trials, [name]: undefined }
    })
    this.#memory!.stall = undefined
  }

  // ---- handing over

  #handOver(memory: StageMemory, now: number): number {
    const { work, since, retryAt = 0, limitMs = shortened(DRAIN_MS) } = memory
    const claim = work?.claim(now)
    if (work === undefined || claim === undefined) return this.#cancel('withdrawn', '')
    if (work.isUndecided?.(now) === true) return NEVER
    const admission = this.admit(claim, now)
    const next = admission === 'forced' || admission === 'down' ? undefined : work.hooks[memory.agreed]
    if (typeof admission === 'string' && next === undefined) {
      this.#start(work, claim, now)
      return NEVER
    }
    if (typeof admission !== 'string') return this.#yield(admission, claim, memory, now)
    if (memory.blockedSince !== undefined) memory.blockedSince = memory.stall = undefined
    const isOverdue = now >= since + limitMs
    if (isOverdue) {
      memory.stall = `it has not been able to stop for ${formatDuration(limitMs)}, and ${memory.reason?.sentence ?? 'runs its hooks'}`
      if (this.#isReversible) return this.#cancel('overdue', memory.stall, claim)
    } else if (this.#refused?.id === claim.id && retryAt > 0) memory.stall = this.#refused.reason.sentence
    if (now < retryAt) return isOverdue ? retryAt : Math.min(retryAt, since + limitMs)
    const { hook, entry } = next!
    const object = this.objects.find((one) => nameOf(one) === hook.object)!
    // An `afterAbort` hook that is already due stays due, unless this version brings its own.
    const run = object.server?.readiness?.last?.run
    const mark = { version: hook.version, entry, ...(run && { run }) }
    if (hook.command === 'hand-over' && (!this.canReverse(object) || this.canReverse(object, mark)))
      this.#markDrained(object, mark)
    return this.run(object, hook)
  }

  /**
   * Ends the hand-over of a member that may no longer stop. The member that is down may need the permit for its repair. A hand-over
   * can cause an election, so the member first waits for a short while, unless the other member is known to have failed.
   */
  #yield(obstacle: Reason, claim: Claim, memory: StageMemory, now: number): number {
    if (!this.objects.some(isDrained)) return this.#cancel('withdrawn', '')
    // An agreement may be outdated by the time the other member is back.
    memory.agreed = memory.work!.hooks.findIndex(({ hook }) => hook.command === 'hand-over')
    memory.reason = obstacle
    // An exclusion has ended the permit under which the drain began.
    if (!this.keepsPermit) memory.wish = claim
    memory.blockedSince ??= now
    const hasOtherFailed = obstacle.peers?.some((peer) => this.#host.permit.hasFailed(peer)) === true
    const dueAt = memory.blockedSince + shortened(LASTING_MS)
    if (!hasOtherFailed && now < dueAt) return dueAt
    if (!this.#isReversible) {
      memory.stall = `it is drained, and ${obstacle.sentence}`
      return NEVER
    }
    const earlier = this.#yields?.id === claim.id ? this.#yields.count : 0
    this.#yields = hasOtherFailed ? undefined : { id: claim.id, count: earlier + 1 }
    if ((this.#yields?.count ?? 0) < MAX_YIELDS) return this.#cancel('withdrawn', '')
    return this.#cancel('overdue', 'other members lose their readiness whenever its "beforeStop" hook runs', claim)
  }

  get #isReversible(): boolean {
    return this.objects.filter(isDrained).every((one) => this.canReverse(one))
  }

  #onHandOverHook(object: OutageObject, event: Done, memory: StageMemory, now: number): void {
    const { command, ok, declined, reason, drainMs } = event
    const { handedOver } = object.state
    memory.limitMs = drainMs ?? memory.limitMs
    // A `leader` hook that fails counts as "is the leader", because that at worst delays the member.
    if (command === 'leader' ? declined === true : ok) {
      memory.agreed += 1
      if (ok && handedOver !== undefined) this.#markDrained(object, { ...handedOver, hasAgreed: true })
    } else if (declined === true) {
      memory.retryAt = now + NOT_YET_MS
      const deadline = this.#host.context.timeAt(memory.since + (memory.limitMs ?? shortened(DRAIN_MS)))
      memory.reason = { kind: 'beforeStop', sentence: `waits until it is allowed to stop: ${reason}`, deadline }
      memory.deadlineUnixMs = deadline
    } else if (command === 'leader') this.#cancel('leader', reason, undefined, nameOf(object))
    else this.#cancel('failed', reason, memory.work!.claim(now))
  }

  /** @param refused the claim, if it must not ask again at once @param object the object whose hook is the cause */
  #cancel(cause: Parameters<Work['cancel']>[0], why: string, refused?: Claim, object?: string): number {
    const { work, stall } = this.#memory!
    const reason = { kind: 'hook', sentence: `cannot stop, and keeps running: ${why}` } as const
    if (refused !== undefined)
      this.#refused = { id: refused.id, reason, until: this.#host.context.time + shortened(BROKEN_MS) }
    this.#moveTo('reversing')
    if (cause === 'failed') this.#memory!.stall = stall
    work?.cancel(cause, why, object)
    return NEVER
  }

  // ---- working

  #start(work: ImmediateWork, claim: Claim, now: number): void {
    const earlier = this.#entitle(claim, now)
    const { request } = work
    if (earlier.order !== undefined && request?.order !== undefined)
      this.report(earlier.order, 'failed', 'it was not ready yet when another restart began')
    // A pause cannot make an object ready, so a backup does not wait for one that was not.
    const taken = claim.objects.filter(({ isUp }) => isUp || claim.kind !== 'backup').map(nameOf)
    this.#enter({
      ...earlier,
      ...(request && { id: request.id, purpose: request.purpose, note: request.note, since: this.#unixSeconds }),
      ...(request?.order && { order: request.order, outcome: undefined }),
      ...{ stage: 'working', work: claim.kind, objects: [...new Set([...earlier.objects, ...taken])] }
    })
    // The peer restarts a hanging server without an order again and again, and that is no progress.
    this.#hasFault &&= claim.kind === 'restart' && request !== undefined && request.order === undefined
    this.#refused = this.#yields = undefined
    work.start(now)
  }

  get isHostAtWork(): boolean {
    return this.record?.stage === 'working' && isOnHost(this.record.work)
  }

  /** Called when the command on the host has changed its purpose or, with null, has done its work. */
  onHostWork(purpose: OutageRecord['purpose'] | null): void {
    if (!this.isHostAtWork) return
    if (purpose === null) this.#moveTo('reversing')
    else this.#update({ purpose, work: purpose })
  }

  /** Restarts an object. As after an upgrade, nothing is left to reverse once it has stopped. */
  restart(object: OutageObject): void {
    assert(this.record?.stage === 'working', 'an object restarts only as the work of an outage')
    if (object.stopForRestart()) this.#running = { command: 'drain', object: nameOf(object) }
    else object.start(object.server === undefined ? { restarts: true } : undefined)
    if (this.#running === undefined) this.#markDrained(object, undefined)
  }

  /** Restarts an object without stopping it first, if its version allows that. */
  replace(object: OutageObject): void {
    assert(this.record?.stage === 'working', 'an object restarts only as the work of an outage')
    if (object.overlapForRestart()) this.#running = { command: 'overlap', object: nameOf(object) }
    else this.restart(object)
  }

  /** Runs a hook, and stays in the present stage until it has exited. Returns the time of the next run. */
  run(object: OutageObject, hook: HookCommand): number {
    assert(this.record !== undefined && this.#running === undefined, 'hooks run one at a time, and under the record')
    this.#running = hook
    object.runHook(hook)
    return NEVER
  }

  // ---- reversing

  #reverse(object: OutageObject | undefined, memory: StageMemory, now: number): number {
    memory.wish = undefined
    if (object === undefined) this.#moveTo('recovering')
    if (object === undefined || object.busy) return NEVER
    const mark = object.state.handedOver!
    memory.reason = { kind: 'turn', sentence: `puts ${nameOf(object)} back into service` }
    const hasNoWay = !this.canReverse(object) && mark.hasAgreed !== true
    if (hasNoWay) memory.stall = 'the server may still be drained'
    // A member that leaves, or whose drain needed no permit, reports the drain and does not hold up its group. One that has lost
    // its permit to a new roster or an exclusion keeps counting as down, even after forced work.
    const { basis } = this.record!
    const neededPermit = basis === 'permit' || (basis === 'forced' && this.#host.turnLimit !== null)
    if (
      (hasNoWay && !this.keepsPermit && !neededPermit) ||
      (memory.stall !== undefined && this.#host.departure.isRequested)
    ) {
      this.#markDrained(object, { ...mark, isReported: true })
      return now
    }
    if (object.service !== 'serving' || hasNoWay || this.#host.forced !== undefined) return NEVER
    if (!this.canReverse(object)) return this.#restartDrained(object, memory, now)
    if (now < (memory.retryAt ?? 0)) return memory.retryAt!
    memory.wasUp = object.isUp
    return this.run(object, { ...hookOf('after-abort', object), version: mark.version })
  }

  #restartDrained(object: OutageObject, memory: StageMemory, now: number): number {
    const claim: Claim = { id: '', kind: 'restart', objects: [object], limit: this.#host.turnLimit }
    const admission = this.admit(claim, now)
    if (typeof admission === 'string') {
      // Only a probe tells whether the drained process is still the one that runs.
      const isSeen = object.state.handedOver!.run === undefined || object.server?.readiness?.last !== undefined
      if (isSeen && object.obstacle(0) === undefined) this.#start({ start: () => this.restart(object) }, claim, now)
      return NEVER
    }
    memory.wish = claim
    memory.reason = { ...admission, sentence: `has to restart ${nameOf(object)}, but ${admission.sentence}` }
    if (now < memory.since + shortened(BROKEN_MS)) return memory.since + shortened(BROKEN_MS)
    memory.stall = `it ${memory.reason.sentence}`
    return NEVER
  }

  #onAfterAbort(object: OutageObject, event: Done, memory: StageMemory, now: number): void {
    const { ok, declined, reason, drainMs = shortened(DRAIN_MS) } = event
    // The hook may have failed only because the server was still starting.
    const wasUp = memory.wasUp === true && object.isUp
    const hasFault = this.#hasFault || typeof object.server?.readiness?.reason === 'string'
    const isPassing = declined === true || (!wasUp && !hasFault)
    memory.retryAt = ok ? 0 : now + (isPassing ? NOT_YET_MS : shortened(BROKEN_MS))
    memory.stall = ok || (isPassing && now < memory.since + drainMs) ? undefined : reason
    if (isPassing) memory.deadlineUnixMs ??= 1000 * this.#unixSeconds + memory.since + drainMs - now
    if (ok) this.#markDrained(object, undefined)
    // The other members get their chance only once the permit is free.
    if (ok && this.#refused !== undefined) this.#refused.until = now + shortened(BROKEN_MS)
  }

  /** Whether the version whose `beforeStop` hook has run has an `afterAbort` hook. */
  canReverse({ state }: OutageObject, mark = state.handedOver): boolean {
    const version = mark && this.#host.context.log.schemaOf(mark.entry).at(state.object, mark.version)
    return decodeVersion(version?.upgrade)?.recipeFields.includes('afterAbort') === true
  }

  #markDrained(object: OutageObject, mark: OutageObject['state']['handedOver']): void {
    const { handedOver, ...state } = object.state
    if (JSON.stringify(mark) !== JSON.stringify(handedOver))
      object.persistState(mark === undefined ? state : { ...state, handedOver: mark })
  }

  // ---- recovering

  #recover(objects: readonly OutageObject[], isSettled: boolean, memory: StageMemory, now: number): number {
    const unready = objects.find(({ isUp }) => !isUp)
    if (unready !== undefined) {
      if (memory.steady !== undefined) this.#onLapse(unready, memory, undefined)
      // A server's fault may be older than this stage, and is then not reported again.
      this.#hasFault ||= typeof unready.server?.readiness?.reason === 'string'
      memory.reason = { kind: 'ready', sentence: `waits until ${nameOf(unready)} is ready` }
      return NEVER
    }
    memory.steady ??= { since: now, probed: [] }
    memory.reason = { kind: 'minReady', sentence: 'has to stay ready for its minimum time' }
    const { since, probed } = memory.steady
    const { purpose, work, order, outcome } = this.record!
    // A new version has a minimum time of its own, which `isSettled` covers.
    const watched = purpose === 'upgrade' && work === 'upgrade' ? [] : objects
    const endsAt = since + Math.max(0, ...watched.map((object) => this.#stayMs(object)))
    if (now >= since + shortened(CALM_MS)) memory.stall = undefined
    const calmAt = memory.stall === undefined ? NEVER : since + shortened(CALM_MS)
    if (now < endsAt) return Math.min(endsAt, calmAt)
    if (!isSettled || this.#running !== undefined) return calmAt
    // The last result of the `ready` hook may be several seconds old, so only a new probe proves that a server has stayed ready.
    const unproven = watched.find((one) => one.server?.readiness !== undefined && !probed.includes(nameOf(one)))
    if (unproven !== undefined) return this.run(unproven, hookOf('probe', unproven))
    assert(!objects.some(isDrained), 'the permit is kept while a server is drained')
    if (order !== undefined) this.report(order, outcome ?? 'done')
    this.#hasFault = false
    this.#enter(undefined)
    return NEVER
  }

  #onLapse(object: OutageObject, memory: StageMemory, steady: StageMemory['steady']): void {
    memory.steady = steady
    memory.lapses += 1
    if (memory.lapses < MAX_LAPSES) return
    memory.stall = 'it does not stay ready'
    this.onFault(object, memory.stall)
  }

  /** A version that has been replaced may never stay ready, and the other members need the permit for the replacement. */
  #stayMs({ isReplaced, server }: OutageObject): number {
    const { purpose } = this.record!
    if (purpose === 'backup' || isReplaced) return 0
    return Math.max(
      server?.readiness?.last?.minReady?.othersMs ?? shortened(DEFAULT_STAY_MS),
      purpose === 'reload' ? SETTLE_MS : 0
    )
  }

  // ---- the record

  /** The data of an object may have been given back to its original service. */
  isMeantToRun({ state }: OutageObject): boolean {
    return state.current !== null && this.#host.adopted.obstacle(state.object) === undefined
  }

  setTrial(object: string, trial: Trial | undefined): void {
    assert(this.record?.objects.includes(object) === true, 'a server is upgraded only within an outage')
    this.#update({ trials: { ...this.record!.trials, [object]: trial } })
  }

  report(order: OrderMark, outcome: RestartResult['outcome'], reason = ''): void {
    const { results } = this.stored
    if (results.some(({ object, sequence }) => object === order.object && sequence > order.sequence)) return
    const result = { ...order, outcome, reason: reason.slice(0, MAX_TURN_TEXT) }
    const others = results.filter(({ object }) => object !== order.object)
    this.#store({ results: [...others, result].slice(-MAX_RESTART_RESULTS) })
  }

  #moveTo(stage: OutageRecord['stage']): void {
    this.#enter({ ...this.record!, stage })
  }

  #enter(held: OutageRecord | undefined): void {
    const from = this.record?.stage ?? 'waiting'
    const to = held?.stage ?? 'waiting'
    const isLegal = STAGES[from].next.includes(to) || (from === to && held?.basis === 'forced')
    assert(isLegal, 'only the transitions of the table are taken')
    this.#memory = held && { since: this.#host.context.time, agreed: 0, lapses: 0 }
    this.#store({ held })
  }

  #update(change: Partial<Omit<OutageRecord, 'stage'>>): void {
    this.#store({ held: { ...this.record!, ...change } })
  }

  /** The writes of a step are durable before its commands run. */
  #store(change: Partial<StoredOutage>): void {
    const stored = { ...this.stored, ...change }
    const { outbox } = this.#host.context
    this.stored = stored.held === undefined && stored.results.length === 0 ? EMPTY : stored
    if (this.stored === EMPTY) outbox.forget(OUTAGE)
    else outbox.persist(OUTAGE, toStorable(stored))
  }

  get #unixSeconds(): number {
    return Math.floor(this.#host.context.unixTime() / 1000)
  }
}
