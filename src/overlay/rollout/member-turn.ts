/**
 * Takes this member through a restart, a reload, maintenance of its host or the pause of a backup (SPEC X21 to X24).
 *
 *     waiting → handing over ┬────────────→ stopping → recovering → (over)
 *        ↑           │       └→ working ──────↗
 *        └───────────┘
 *
 * The turn competes with this peer's upgrades for the peer's one permit, and asks for it with k = 1. The proof in `permits.ts`
 * therefore covers it, and members of every release grant it. The turn gives only the host commands of an upgrade and of hooks,
 * so it does not depend on who runs a server. It keeps these invariants:
 *
 * - A turn is durable before anything stops, and from then on it ends only when its objects have been ready for their minimum
 *   time. No timeout releases its permit, not even after a restart of the peer.
 * - A permit that was read from the disk may have been released since (P12). It is kept, but nothing that is up stops under it
 *   until the members have confirmed it.
 * - A turn without a permit makes the record show its objects as not serving, so that no other member begins in the meantime (P8).
 */
import type { Reason } from '../../schedule/verdict.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { shortened } from '../../waiting-times.ts'
import type { Done, HookCommand, HostCommand } from '../protocol/events.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import {
  type BegunStage,
  type LocalRequest,
  MAX_TURN_TEXT,
  type OrderMark,
  type RestartResult,
  type Turn,
  type TurnBasis
} from '../protocol/turn.ts'
import type { Service } from './current-object.ts'
import { DownObjects, type WatchedObject } from './down-objects.ts'
import { HandOver, type HandOverHook } from './hand-over.ts'
import type { PermitWish } from './permits.ts'
import type { ObjectHost, TurnRules } from './rollout-components.ts'
import { LAPSE_MS, type RefusedRequest, type TurnRequest, TurnRequests } from './turn-requests.ts'

/** The snapshot key of the turn. It is also the name under which the turn asks for the permit, which no object can have. */
export const TURN = 'member-turn'
const OWNER = `(${TURN})`

/** The minimum ready time of a class, a program, or a server whose bundle names none. */
const DEFAULT_STAY_MS = 5_000
/** The least time that a server gets to react to its reload signal, and the delay after a failed final probe. */
const SETTLE_MS = 1_000
const NEVER = Number.POSITIVE_INFINITY

/** The parts of a hosted object that a turn needs. */
export interface TurnObject extends WatchedObject {
  readonly state: ObjectState
  readonly service: Service
  readonly busy: boolean
  /** Returns why the object must not stop now, or undefined if it may. */
  obstacle(target: number): string | undefined
  /** Begins to stop the object for a restart. Returns false if it has no process to stop. */
  stopForRestart(now: number): boolean
  start(): void
  run(command: HostCommand): void
}

/** A turn that has begun. */
export interface HeldTurn {
  /** The id of its request. */
  readonly id: string
  readonly purpose: Turn['purpose']
  readonly note: string
  readonly since: number
  readonly stage: BegunStage
  readonly basis: TurnBasis
  /** The number of the permit attempt that it holds, or 0 if it has none. */
  readonly permit: number
  /** The objects that have to be ready before it ends. */
  readonly objects: readonly string[]
  /** The order whose result is still open, and the outcome that it will get unless it fails. */
  readonly order?: OrderMark | undefined
  readonly outcome?: 'interrupted'
}

export interface StoredTurn {
  readonly held?: HeldTurn | undefined
  readonly results: readonly RestartResult[]
}

/** What a command on this host needs to know about its request. */
export interface LocalTurnState {
  readonly held: (Pick<HeldTurn, 'id' | 'purpose' | 'stage' | 'basis'> & { reason: string }) | undefined
  /** What the first request in line is waiting for. */
  readonly reason: string
  readonly refused: RefusedRequest | undefined
}

/** The request that is next in line. */
interface Waiting {
  readonly request: TurnRequest
  readonly handOver: HandOver
  isChecking: boolean
  /** Whether the hooks have agreed in this step. If the turn cannot begin at once, they have to agree again. */
  isAgreed: boolean
  wantsPermit: boolean
  reason: string
}

export class MemberTurn implements TurnRules {
  /** The turn is one of the askers of `OwnPermit`. */
  readonly state = { object: OWNER }
  /** A counter that increases whenever the objects or the permit have to react to the turn. */
  changes = 0
  readonly #host: ObjectHost
  readonly #objects: ReadonlyMap<string, TurnObject>
  readonly #requests: TurnRequests
  readonly #down: DownObjects
  #waiting: Waiting | undefined
  #held: HeldTurn | undefined
  /** The command of the held turn that is running. */
  #running: { command: 'drain' | 'reload' | 'probe'; object: string } | undefined
  /** Since when all objects of the turn have been up, and the servers whose final probe has succeeded since. */
  #steady: { since: number; probed: string[] } | undefined
  /** `lapsed` if an object has lost its readiness again, and `failed` if that is a fault. A repair may then take over the turn. */
  #trouble: 'lapsed' | 'failed' | undefined
  #heldReason = ''
  #stored: StoredTurn
  #published = ''

  constructor(host: ObjectHost, objects: ReadonlyMap<string, TurnObject>, stored: StoredTurn = { results: [] }) {
    this.#host = host
    this.#objects = objects
    this.#stored = stored
    // The pause of a backup does not outlast the objects' processes. Every such backup also contains its own turn.
    this.#held = stored.held?.purpose === 'backup' ? undefined : stored.held
    this.#requests = new TurnRequests(host, stored.results)
    this.#down = new DownObjects(host)
  }

  get wish(): PermitWish {
    return { unavailable: this.#waiting?.wantsPermit === true ? 1 : null, begun: this.#retainsPermit }
  }

  get hasBegun(): boolean {
    return this.#held !== undefined
  }

  get local(): LocalTurnState {
    const turn = this.#held
    const held = turn && {
      id: turn.id,
      purpose: turn.purpose,
      stage: turn.stage,
      basis: turn.basis,
      reason: this.#heldReason
    }
    return { held, reason: this.#waiting?.reason ?? '', refused: this.#requests.refused }
  }

  /** Called when the peer starts, after it has begun to start its objects. */
  boot(): void {
    const held = this.#held
    if (held === undefined) return
    // A server that its own unit runs restarts with its host, but not with its peer.
    for (const { server } of this.#find(held.objects))
      if (server?.isUnit !== true || held.purpose === 'reboot') server?.reversal.onRestart(false)
    if (held.stage === 'stopping') this.#held = { ...held, stage: 'recovering', outcome: 'interrupted' }
  }

  /** Handles the request of a command on this host. The work of a turn is over as soon as its request no longer stands. */
  onLocalRequest(request: LocalRequest | null): void {
    const held = this.#held
    const isHeld = request !== null && request.id === held?.id
    if (isHeld) this.#held = { ...held, purpose: request.purpose }
    else if (held?.stage === 'working') this.#held = { ...held, stage: 'stopping' }
    this.#requests.setLocal(isHeld ? null : request)
  }

  /** Takes every step that is possible now. Returns the time of the next run. */
  advance(now: number): number {
    const [held, wasHandingOver] = [this.#held, this.#isHandingOver]
    this.#select(now)
    const isIdle = this.#waiting === undefined && held === undefined
    const downAt = this.#down.watch(isIdle ? [] : this.#find(undefined), now)
    const next = Math.min(downAt, this.#advanceHeld(now), this.#advanceWaiting(now))
    if (held !== this.#held || wasHandingOver !== this.#isHandingOver) this.changes += 1
    this.#store()
    this.#publish()
    return next
  }

  /** Handles the completion of a hook of the running version, or of a `drain`. Commands that the turn did not give are ignored. */
  onDone(event: Done, now: number): void {
    const { command, object, ok, reason, killed } = event
    if (command === 'check' || command === 'leader' || command === 'hand-over') return this.#onHook(event, now)
    if (this.#running?.command !== command || this.#running.object !== object) return
    this.#running = undefined
    if (command === 'probe') {
      if (ok) this.#steady?.probed.push(object)
      else this.#steady = { since: now + SETTLE_MS, probed: [] }
      return
    }
    if (command === 'drain') this.#start(this.#objects.get(object)!)
    if (!ok || killed !== undefined) this.onFault(object, killed ?? reason)
  }

  /** Called when an object has crashed, could not start, or has not become ready in time. */
  onFault(object: string, reason: string): void {
    const held = this.#held
    if (held === undefined || held.stage === 'working' || !held.objects.includes(object)) return
    this.#trouble = 'failed'
    this.#steady = undefined
    if (held.order?.object !== object) return
    this.#requests.report(held.order, 'failed', reason)
    this.#held = { ...held, order: undefined }
  }

  /** Called when a server has not been ready for too long. That is no news if it was down before its reload. */
  onOverdue(object: string, reason: string): void {
    if (this.#held?.purpose !== 'reload' || this.#held.basis !== 'down') this.onFault(object, reason)
  }

  // ---- what the turn means for the objects

  /** Returns the reason under which the record shows an object as not serving, or undefined if the turn does not affect the record. */
  absenceOf(name: string): Reason | undefined {
    const [held, object] = [this.#held, this.#objects.get(name)!]
    if (held === undefined || object.busy || !held.objects.includes(name)) return undefined
    // The guards of every release read the kind `ready` as a normal start, and not as a fault.
    if (!object.isUp) {
      const isStarting = object.service === 'stopped' || object.service === 'starting'
      return isStarting && this.#trouble !== 'failed' ? { kind: 'ready', sentence: 'is restarting' } : undefined
    }
    if (this.#retainsPermit || this.#isAlone) return undefined
    return { kind: 'ready', sentence: `counts as down until its ${held.purpose} is over` }
  }

  /** Returns why an object must not begin an upgrade now, or undefined if it may. Only a repair may begin during a turn. */
  obstacleTo(name: string, target: LineageVersion, now: number): Reason | undefined {
    const [held, object] = [this.#held, this.#objects.get(name)!]
    const waitsFor = ({ purpose }: Pick<HeldTurn, 'purpose'>): Reason => ({
      kind: 'turn',
      sentence: `waits until the ${purpose} on this host is over`
    })
    if (object.state.current === null) return undefined
    if (this.#isHandingOver) return waitsFor(this.#waiting!.request)
    if (held === undefined || !held.objects.includes(name)) return undefined
    return held.stage !== 'stopping' && this.#isRepair(object, target, now) ? undefined : waitsFor(held)
  }

  /** Whether an object may upgrade under the permit that the turn holds. */
  sharesPermit(name: string, target: LineageVersion, now: number): boolean {
    const object = this.#objects.get(name)!
    if (!this.#retainsPermit || !this.#isRepair(object, target, now)) return false
    return this.#down.isDown(object, now) || this.#mayUsePermit(now)
  }

  #isRepair(object: TurnObject, { entry }: LineageVersion, now: number): boolean {
    return entry.manifest.replaces !== undefined || (this.#trouble === 'failed' && this.#down.isDown(object, now))
  }

  /** Whether the effect of `beforeStop` is still needed, or will be needed again `soon`. Otherwise it may be reversed. */
  get needsHandOver(): 'now' | 'soon' | undefined {
    if (this.#isHandingOver || (this.#held !== undefined && this.#held.stage !== 'recovering')) return 'now'
    return this.#waiting === undefined ? undefined : 'soon'
  }

  // ---- waiting and handing over

  get #isHandingOver(): boolean {
    return this.#waiting !== undefined && (this.#waiting.handOver.isRunning || this.#waiting.isAgreed)
  }

  /** A request stays first in line while one of its hooks is running, so that no hook ever runs twice at once. */
  #select(now: number): void {
    const waiting = this.#waiting
    if (waiting?.isChecking === true || waiting?.handOver.isRunning === true) return
    const request = this.#requests.first(now)
    if (request === waiting?.request) return
    const handOver = new HandOver((hook) => this.#runHandOverHook(hook))
    this.#waiting = request && { request, handOver, isChecking: false, isAgreed: false, wantsPermit: false, reason: '' }
  }

  #advanceWaiting(now: number): number {
    const waiting = this.#waiting
    if (waiting === undefined || waiting.isChecking || waiting.handOver.isRunning) return NEVER
    const { request, isAgreed } = waiting
    waiting.isAgreed = waiting.wantsPermit = false
    const objects = this.#find(request.order && [request.order.object])
    if (request.isForced) {
      const isStopping = this.#running !== undefined && this.#running.command !== 'probe'
      return isStopping ? NEVER : this.#begin(request, objects, 'forced', now)
    }
    const refusal = this.#findRefusal(waiting, objects, now)
    if (refusal !== undefined) return this.#refuse(...refusal, now)
    const isDown = objects.every((object) => this.#down.isDown(object, now))
    const obstacle = this.#findObstacle(request, objects, isDown)
    const backOff = isDown ? undefined : waiting.handOver.backOff(now)
    if (obstacle !== undefined || backOff !== undefined) {
      waiting.reason = obstacle ?? backOff!.reason.sentence
      return Math.min(request.lapsesAt, now + (backOff?.inMs ?? NEVER))
    }
    if (this.#beginCheck(waiting, objects)) return NEVER
    if (isDown) return this.#begin(request, objects, 'down', now)
    waiting.wantsPermit = !request.onlyIfDown && !this.#isAlone
    if (request.onlyIfDown || (waiting.wantsPermit && !this.#mayUsePermit(now))) {
      const isUnready = objects.every(({ isUp }) => !isUp)
      waiting.reason = isUnready ? this.#down.explain(objects[0]!) : this.#explainPermit()
      return request.lapsesAt
    }
    waiting.reason = ''
    if (!isAgreed && waiting.handOver.begin(this.#listHooks(request, objects, now))) return NEVER
    return this.#begin(request, objects, waiting.wantsPermit ? 'permit' : 'alone', now)
  }

  #findRefusal(
    { request, reason }: Waiting,
    [object]: readonly TurnObject[],
    now: number
  ): [RestartResult['outcome'], string] | undefined {
    if (request.order === undefined) return undefined
    if (object === undefined) return ['failed', 'this peer does not run it']
    if (request.order.isReload && object.server?.recipe === undefined)
      return ['failed', 'only a server can be reloaded']
    if (request.onlyIfDown && object.isUp) return ['not down', '']
    return now >= request.lapsesAt ? ['lapsed', reason] : undefined
  }

  /** Returns what else on this peer has to end first, or undefined if there is nothing. */
  #findObstacle({ purpose, order }: TurnRequest, objects: readonly TurnObject[], isDown: boolean): string | undefined {
    const held = this.#held
    const isRepair = held?.stage === 'recovering' && purpose !== 'backup' && (isDown || this.#trouble !== undefined)
    if (held !== undefined && !isRepair) return `waits until the ${held.purpose} on this host is over`
    const busy = [...this.#objects.values()].find((object) => object.busy)
    if (busy !== undefined) return `waits until the upgrade of ${busy.state.object} on this host is over`
    if (objects.some(({ server }) => server?.reversal.isRunning)) return 'waits for the "afterAbort" hook'
    return order && objects[0]!.obstacle(0)
  }

  /** Starts the check of a server that is about to restart. Returns false if no check is needed. */
  #beginCheck(waiting: Waiting, [object]: readonly TurnObject[]): boolean {
    const { order, checked } = waiting.request
    if (order === undefined || object?.server?.recipe === undefined || checked === object.state.current!.version)
      return false
    waiting.isChecking = true
    waiting.reason = 'checks its settings'
    object.run(hookOf('check', object))
    return true
  }

  /** A reload and a backup do not stop the server, so they hand nothing over. */
  #listHooks(
    { purpose, unlessLeader, isPeerOnly }: TurnRequest,
    objects: readonly TurnObject[],
    now: number
  ): HandOverHook[] {
    const affected = objects.filter(({ server }) => isPeerOnly !== true || server?.outlivesPeer !== true)
    const running = affected.filter((object) => object.isServing && !this.#down.isDown(object, now))
    const having = (hook: 'leader' | 'beforeStop') => running.filter(({ server }) => server?.recipe?.[hook] === true)
    const stops = purpose !== 'reload' && purpose !== 'backup'
    return [
      ...(unlessLeader ? having('leader') : []).map((object) => hookOf('leader', object)),
      ...(stops ? having('beforeStop') : []).map((object) => hookOf('hand-over', object))
    ]
  }

  #runHandOverHook(hook: HandOverHook): void {
    const object = this.#objects.get(hook.object)!
    if (hook.command === 'hand-over') object.server!.reversal.onOwnHandOver()
    object.run(hook)
  }

  #onHook(event: Done, now: number): void {
    const waiting = this.#waiting
    if (waiting === undefined) return
    const { request, handOver } = waiting
    if (event.command === 'check') {
      waiting.isChecking = false
      request.checked = event.version
      request.lapsesAt = now + shortened(LAPSE_MS)
      if (!event.ok) this.#refuse('failed', event.reason, now)
      return
    }
    const result = handOver.onDone(event, now)
    if (result === 'agreed') waiting.isAgreed = true
    else if (result === 'leader' || result === 'failed') this.#refuse(result, event.reason, now)
  }

  /** Ends the request that is first in line. Returns the time of the next run, because another request may be waiting. */
  #refuse(outcome: RestartResult['outcome'], reason: string, now: number): number {
    this.#requests.refuse(this.#waiting!.request, outcome, reason)
    this.#waiting = undefined
    this.changes += 1
    return now
  }

  // ---- the permit

  get #isAlone(): boolean {
    return this.#host.context.group === null || this.#host.isPermitNeedless
  }

  get #retainsPermit(): boolean {
    const { holding, asking } = this.#host.permit.state
    return holding && asking === this.#held?.permit
  }

  get #holdsPermit(): boolean {
    const { permit } = this.#host
    return this.#retainsPermit || (permit.isHeldFor(OWNER) && permit.state.unavailable === 1)
  }

  /** Members may have gone down since the permit was granted, so they are counted again. */
  #mayUsePermit(now: number): boolean {
    const { permit, context } = this.#host
    if (!this.#holdsPermit || context.duplicates !== undefined) return false
    return permit.mayResume(now) === true && permit.otherMembers()?.down === 0
  }

  #explainPermit(): string {
    const { permit } = this.#host
    if (!this.#retainsPermit || permit.otherMembers()?.down !== 0) return permit.explain(1).sentence
    return 'waits until members of its group confirm the permit that it held before it restarted'
  }

  // ---- the turn itself

  /** Begins the turn. If an earlier turn is not over, the new turn inherits its permit and its objects. */
  #begin(request: TurnRequest, objects: readonly TurnObject[], basis: TurnBasis, now: number): number {
    const { id, purpose, note, order } = request
    const earlier = this.#held
    if (earlier?.order !== undefined && order !== undefined)
      this.#requests.report(earlier.order, 'failed', 'it was not ready yet when another restart began')
    this.#held = {
      ...{ id, purpose, note, basis, order: order ?? earlier?.order },
      ...(order === undefined && earlier?.outcome !== undefined ? { outcome: earlier.outcome } : {}),
      since: Math.floor(this.#host.context.unixTime() / 1000),
      stage: order === undefined ? 'working' : 'stopping',
      permit: this.#holdsPermit ? this.#host.permit.state.asking : 0,
      objects: [...new Set([...(earlier?.objects ?? []), ...objects.map(({ state }) => state.object)])]
    }
    this.#requests.remove(request)
    this.#waiting = this.#steady = this.#trouble = this.#running = undefined
    this.#heldReason = ''
    if (order === undefined) return now
    const object = objects[0]!
    if (order.isReload && object.isServing) this.#run(hookOf('reload', object))
    else this.#restart(object, now)
    return now
  }

  #run(hook: HookCommand & { command: 'reload' | 'probe' }): void {
    this.#running = hook
    this.#objects.get(hook.object)!.run(hook)
  }

  #restart(object: TurnObject, now: number): void {
    object.server?.reversal.onRestart(true)
    if (object.stopForRestart(now)) this.#running = { command: 'drain', object: object.state.object }
    else this.#start(object)
  }

  /** The object's data may have been given back to its original service in the meantime. */
  #start(object: TurnObject): void {
    if (this.#host.adopted.obstacle(object.state.object) === undefined) object.start()
  }

  #advanceHeld(now: number): number {
    const held = this.#held
    if (held === undefined || held.stage === 'working' || this.#running?.command === 'drain') return NEVER
    if (this.#running?.command === 'reload') return NEVER
    const objects = this.#find(held.objects)
    if (held.stage === 'recovering') return this.#recover(held, objects, now)
    // Without an `afterAbort` hook, only a restart reverses `beforeStop`. A turn that has begun cannot obtain a permit, so without
    // one it leaves the server running, and the reversal tells the operator.
    const canRestart = (object: TurnObject): boolean =>
      this.#isAlone || this.#retainsPermit || this.#down.isDown(object, now)
    const drained = objects.find((one) => one.isServing && one.server?.reversal.needsRestart && canRestart(one))
    if (drained === undefined) {
      this.#held = { ...held, stage: 'recovering' }
      return now
    }
    const mayStop = this.#isAlone || this.#down.isDown(drained, now) || this.#mayUsePermit(now)
    const obstacle = drained.busy ? 'waits for its upgrade' : mayStop ? drained.obstacle(0) : this.#explainPermit()
    this.#heldReason = obstacle === undefined ? '' : `has to restart ${drained.state.object}, but ${obstacle}`
    if (obstacle === undefined) this.#restart(drained, now)
    return NEVER
  }

  #recover(held: HeldTurn, objects: readonly TurnObject[], now: number): number {
    if (held.purpose === 'backup' && held.basis === 'down') return this.#end(held, now)
    const unready = objects.find(({ busy, isUp, server }) => busy || !isUp || server?.reversal.isDue)
    if (unready !== undefined) {
      if (this.#steady !== undefined) this.#trouble ??= 'lapsed'
      // A server's fault may be older than this stage, and is then not reported again.
      if (!unready.isUp && typeof unready.server?.reason === 'string') this.#trouble = 'failed'
      this.#steady = undefined
      this.#heldReason = `waits until ${unready.state.object} is ready`
      return NEVER
    }
    this.#steady ??= { since: now, probed: [] }
    const { since, probed } = this.#steady
    const stayMs = Math.max(0, ...objects.map((object) => this.#stayMs(held, object)))
    this.#heldReason = 'has to stay ready for its minimum time'
    if (now < since + stayMs) return since + stayMs
    if (this.#running !== undefined) return NEVER
    // The last result of the `ready` hook may be several seconds old, so only a new probe proves that a server has stayed ready.
    const unproven = objects.find(({ server, state }) => server?.recipe !== undefined && !probed.includes(state.object))
    if (unproven === undefined) return this.#end(held, now)
    this.#run(hookOf('probe', unproven))
    return NEVER
  }

  /** A version that has been replaced may never stay ready, and the other members need the permit for the replacement. */
  #stayMs({ purpose }: HeldTurn, { state, server }: TurnObject): number {
    if (purpose === 'backup' || this.#host.log.schema.replaced.has(state.current!.entry)) return 0
    return Math.max(server?.minReady?.othersMs ?? shortened(DEFAULT_STAY_MS), purpose === 'reload' ? SETTLE_MS : 0)
  }

  #end({ order, outcome }: HeldTurn, now: number): number {
    if (order !== undefined) this.#requests.report(order, outcome ?? 'done')
    this.#held = this.#steady = this.#trouble = undefined
    this.#heldReason = ''
    return now
  }

  /** Returns the objects that are meant to run on this peer. @param names undefined for all of them */
  #find(names: readonly string[] | undefined): TurnObject[] {
    return [...this.#objects.values()].filter(
      ({ state: { object, current } }) =>
        current !== null && (names?.includes(object) ?? true) && this.#host.adopted.obstacle(object) === undefined
    )
  }

  /** A step's writes are durable before its commands run, so it is enough to store the turn at the end of the step. */
  #store(): void {
    const [held, { results }] = [this.#held, this.#requests]
    if (held === this.#stored.held && results === this.#stored.results) return
    this.#stored = held === undefined ? { results } : { held, results }
    this.#host.outbox.persist(TURN, withoutUndefined(this.#stored))
  }

  #publish(): void {
    const { results } = this.#requests
    const text = JSON.stringify({ turn: this.#describe(), restarts: results.length === 0 ? undefined : results })
    if (text === this.#published) return
    this.#published = text
    const { turn, restarts } = JSON.parse(text) as { turn?: Turn; restarts?: RestartResult[] }
    this.#host.publishTurn(turn, restarts)
  }

  #describe(): Turn | undefined {
    const [held, waiting] = [this.#held, this.#waiting]
    const turn = held ?? waiting?.request
    if (turn === undefined) return undefined
    const cut = (text: string): string | undefined => text.slice(0, MAX_TURN_TEXT) || undefined
    return {
      ...{ purpose: turn.purpose, since: turn.since, basis: held?.basis, note: cut(turn.note), order: turn.order },
      stage: held?.stage ?? (this.#isHandingOver ? 'handing over' : 'waiting'),
      reason: cut(held === undefined ? waiting!.reason : this.#heldReason),
      hasFailed: (this.#trouble === 'failed' && this.#steady === undefined) || undefined
    }
  }
}

const withoutUndefined = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

/** Returns the command that runs a hook of an object's current version. */
function hookOf<Name extends HookCommand['command']>(command: Name, { state }: TurnObject) {
  const { version, attempt } = state.current!
  return { command, object: state.object, attempt, version }
}
