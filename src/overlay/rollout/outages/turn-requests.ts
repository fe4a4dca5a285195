/**
 * Supplies the outage with work other than upgrades, and reports on it (SPEC X22, X24). A request is an operator's restart order,
 * the request of a command on this host, or the restart of a server that fails its `alive` hook (X2). Requests are not stored: an
 * order applies only to one process of the peer, and the driver reports the others again after each start.
 */

import { decodeRestartOrder, isOrderFor } from '../../../statements/restart-order.ts'
import { recoveryOrderOf } from '../../../statements/statement.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import { shortened } from '../../../waiting-times.ts'
import type { Done, DoneMember, EventOf, HookCommand } from '../../protocol/events.ts'
import {
  type AwaitedMembers,
  type LocalRequest,
  type LocalTurnState,
  MAX_TURN_TEXT,
  type OrderMark,
  type RestartResult,
  type Turn
} from '../../protocol/turn.ts'
import type { HostedObject } from '../objects/hosted-object.ts'
import type { ObjectHost } from '../rollout-components.ts'
import { describeDone } from '../servers/done-members.ts'
import { type Claim, conditionOf, hookOf, needsRepair, type Work } from './outage-work.ts'

/** An order lapses unless its hooks begin within this time, so that nothing restarts long after the operator has interrupted the command. */
const LAPSE_MS = 300_000
/** A restart without a permit is published for this long first, so that two members do not begin at the same moment. */
const NOTICE_MS = 1_000
const NEVER = Number.POSITIVE_INFINITY
const REMOVED = 'the service has been removed'
const RECOVERY = 'a recovery of its data'
const UNORDERED = { purpose: 'restart', lapsesAt: NEVER } as const

interface TurnRequest extends Partial<Omit<LocalRequest, 'purpose'>> {
  readonly id: string
  readonly note: string
  readonly purpose: Turn['purpose']
  /** When the request arrived, in Unix seconds. */
  readonly since: number
  readonly onlyIfDown?: boolean
  readonly isRescue?: true
  /** The object to restart or reload. This is undefined for a local request. */
  readonly object?: string
  readonly order?: OrderMark
  readonly incarnation?: number
  /** It is present if the object restarts on recovered data (SPEC L57). */
  readonly recovery?: NonNullable<HostedObject['recovery']>
  lapsesAt: number
  passesOffline?: true
  /** When the other members have had the time to learn that this request waits. It is set only with `passesOffline`. */
  noticedAt?: number
  /** The version whose check has passed for this request. */
  checked?: number
  reason?: string | undefined
  awaits?: AwaitedMembers
}

export class TurnRequests {
  /** The claim of the request that is waiting for the permit. */
  wish: Claim | undefined
  readonly #host: ObjectHost
  readonly #objects: ReadonlyMap<string, HostedObject>
  /** The requests whose work has not started, newest first. There is at most one local request, and one other for each object. */
  #requests: readonly TurnRequest[] = []
  /** The object and the cause of the last work, if that was a restart without an order. */
  #unordered: LocalTurnState['unordered']
  /** The request whose hooks are running. */
  #active: { request: TurnRequest; step: 'checking' | 'handing over' } | undefined
  #refused: LocalTurnState['refused']
  readonly #seen = new Set<string>()

  constructor(host: ObjectHost, objects: ReadonlyMap<string, HostedObject>) {
    this.#host = host
    this.#objects = objects
  }

  /** The work of a command is over as soon as its request no longer stands. */
  onLocalRequest(request: LocalRequest | null): void {
    const { outage } = this.#host
    const isHeld = request !== null && request.id === outage.record?.id
    outage.onHostWork(isHeld ? request.purpose : null)
    if (request === null || isHeld || request.id === this.#refused?.id)
      this.#requests = this.#requests.filter(({ object }) => object !== undefined)
    else this.#add({ ...request, lapsesAt: NEVER })
  }

  onForcedOrder({ order, incarnation, note }: EventOf<'forced-restart'>, now: number): void {
    const id = `forced ${order.sequence}`
    if (this.#seen.has(id)) return
    this.#seen.add(id)
    const flags = { object: order.object, isForced: true, onlyIfDown: true }
    this.#add({ id, purpose: 'restart', note, order, incarnation, ...flags, lapsesAt: now + shortened(LAPSE_MS) })
  }

  onPassOffline({ object, sequence }: EventOf<'pass-offline'>): void {
    const request = this.#requests.find(({ order }) => order?.object === object && order.sequence === sequence)
    if (request !== undefined) request.passesOffline = true
  }

  get orders(): OrderMark[] {
    return this.#requests.flatMap(({ order }) => order ?? [])
  }

  onChecked({ ok, version, reason }: Done, now: number): void {
    if (this.#active?.step !== 'checking') return
    const { request } = this.#active
    this.#active = undefined
    request.checked = version
    request.lapsesAt = now + shortened(LAPSE_MS)
    if (!ok) this.#refuse(request, 'failed', reason)
  }

  /** Refuses the request for an object that is no longer hosted. */
  forget(object: string): void {
    const request = this.#requests.find((one) => one.object === object)
    if (request !== undefined) this.#refuse(request, 'failed', REMOVED)
    this.#host.deletedFiles?.onReport({ type: 'deleted-files', object, files: 'intact' })
  }

  /** Reads new orders, and drops the requests that have started or no longer apply. */
  collect(now: number): void {
    const { statements, self, incarnation, outage } = this.#host
    for (const { hash: id, body, expires } of statements.restartOrders(self)) {
      const decoded = this.#seen.has(id) ? undefined : decodeRestartOrder(body.target)
      this.#seen.add(id)
      if (decoded?.incarnation !== incarnation) continue
      const object = [...this.#objects.keys()].find((name) => isOrderFor(body.target, name))
      if (object === undefined) continue
      const { run, isReload, isLast, ...flags } = decoded
      const order = { object, sequence: body.sequence, run, isReload, isLast }
      const purpose = isReload ? 'reload' : 'restart'
      if (expires > this.#host.fleetTime(now))
        this.#add({ id, purpose, note: body.note, object, order, ...flags, lapsesAt: now + shortened(LAPSE_MS) })
      else outage.report(order, 'failed', 'the order had expired when it arrived; check the clock of this host')
    }
    this.#collectRecoveries(now)
    // Two commands that continue the same procedure may both have given the order.
    const isDone = ({ order }: TurnRequest): boolean =>
      outage.stored.results.some(
        (one) => one.object === order?.object && one.run === order.run && one.outcome === 'done'
      )
    this.#requests = this.#requests.filter(
      (one) => one.id !== outage.record?.id && (one.incarnation ?? incarnation) === incarnation && !isDone(one)
    )
    for (const request of this.#requests)
      if (this.#isRemoved(request.object ?? '') && request.order !== undefined) this.#refuse(request, 'failed', REMOVED)
    for (const request of this.#requests) if (request !== this.#active?.request) this.#review(request, now)
    this.#reviewDeletedFiles()
    for (const object of this.#objects.values()) this.#reviewHang(object, now)
    this.#host.forced = this.#requests.find(({ isForced, purpose }) => isForced && purpose !== 'backup')
  }

  #collectRecoveries(now: number): void {
    const { directives, self, incarnation } = this.#host
    for (const { hash: id, body } of directives?.inForce ?? []) {
      const order = recoveryOrderOf(body)
      if (order?.peer !== self || order.incarnation !== incarnation || this.#seen.has(id)) continue
      this.#seen.add(id)
      const { object } = order
      const recovery = this.#objects.get(object)?.createRecovery(id, order)
      const lapsesAt = now + shortened(LAPSE_MS)
      if (recovery !== undefined) this.#add({ id, purpose: 'restart', note: RECOVERY, object, recovery, lapsesAt })
    }
    this.#requests = this.#requests.filter(({ recovery }) => recovery?.isOver !== true)
  }

  #isRemoved(object: string): boolean {
    return this.#host.removed.has(object) || this.#host.context.takenOff.has(object)
  }

  /** While an object has deleted files open, only its rescue or forced work may stop it. */
  #reviewDeletedFiles(): void {
    const { deletedFiles } = this.#host
    if (deletedFiles === undefined) return
    const { rescues } = deletedFiles
    this.#requests = this.#requests.filter(({ id, isRescue }) => !isRescue || rescues.some((one) => one.id === id))
    for (const request of this.#requests) {
      const obstacle =
        request.isRescue || request.isForced ? undefined : deletedFiles.findObstacleToStop(request.object)
      if (obstacle !== undefined) this.#refuse(request, 'failed', obstacle)
    }
    for (const rescue of rescues)
      if (!this.#requests.some(({ object }) => object === rescue.object))
        this.#add({ ...rescue, ...UNORDERED, note: 'files were deleted', isRescue: true })
  }

  /** Requests a restart for as long as the `alive` hook calls for it. An operator's order takes the place of that request. */
  #reviewHang(hosted: HostedObject, now: number): void {
    const { object } = hosted.state
    const hang = hosted.server?.readiness?.hang
    const { departure, incarnation } = this.#host
    if (this.#host.deletedFiles?.findObstacle(object) !== undefined) return
    const request = this.#requests.find((one) => one.object === object)
    if (request?.recovery !== undefined) return
    // A drain may be why the server is not ready, and a server whose `beforeStop` has not agreed stops only on an operator's order.
    const mayRepair = hosted.state.handedOver === undefined && needsRepair(hosted, now)
    const isDue = hang !== undefined && hosted.isServing && !departure.isRequested && (!hang.isRefused || mayRepair)
    // A drain that has begun is completed even if the hook succeeds again, because there may be no way to reverse it.
    const isDraining = request === this.#active?.request && hosted.isUp
    if (isDue && request === undefined)
      this.#add({ ...UNORDERED, id: `${object} ${incarnation} ${now}`, note: hang.reason, object })
    else if (!isDue && !isDraining && request?.order === undefined)
      this.#requests = this.#requests.filter((one) => one !== request)
  }

  #review(request: TurnRequest, now: number): void {
    const { order, recovery, onlyIfDown, isForced } = request
    const { outage } = this.#host
    if (order === undefined && recovery === undefined) return
    const [object] = this.#objectsOf(request)
    if (object === undefined) return this.#refuse(request, 'failed', 'this peer does not run it')
    const refusal = recovery?.findRefusal()
    if (refusal !== undefined) return this.#refuse(request, 'failed', refusal)
    // The time for the turn begins when the copy is complete.
    const copiedAt = recovery?.isCopying === true ? now : recovery?.copiedAt
    if (copiedAt !== undefined) request.lapsesAt = Math.max(request.lapsesAt, copiedAt + shortened(LAPSE_MS))
    if (order?.isReload && object.server?.recipe === undefined)
      return this.#refuse(request, 'failed', 'only a server can be reloaded')
    const isStuck = outage.affects(object) && (outage.stall ?? object.state.handedOver) !== undefined
    const mayForce = isStuck || (object.server === undefined && object.isUnstable)
    if (onlyIfDown && object.isUp && !(isForced && mayForce)) return this.#refuse(request, 'not down', '')
    if (now >= request.lapsesAt) this.#refuse(request, 'lapsed', request.reason ?? '')
  }

  /** Takes the first request as far as it can go. Returns the time of the next run. */
  advance(now: number): number {
    this.collect(now)
    this.wish = undefined
    const request = this.#first
    if (request !== undefined && this.#active === undefined) request.reason = this.#offer(request, now)
    const waiting = this.#requests.filter((one) => one !== this.#active?.request)
    const notices = waiting.flatMap(({ noticedAt = now }) => (noticedAt > now ? noticedAt : []))
    return Math.min(...waiting.map(({ lapsesAt }) => lapsesAt), ...notices)
  }

  /** A restart goes before a local request, because it may be a repair. An order goes first, because it lapses soon. */
  get #first(): TurnRequest | undefined {
    const all = this.#requests
    return all.find((one) => one.isForced) ?? all.find((one) => one.order) ?? all.find((one) => one.object) ?? all[0]
  }

  /** Begins the work of a request, or returns what it is waiting for. */
  #offer(request: TurnRequest, now: number): string | undefined {
    if (request.passesOffline) request.noticedAt ??= now + NOTICE_MS
    const { outage } = this.#host
    const claim = this.#claimOf(request, now)
    request.awaits = outage.findAwaitedMembers(claim, now)
    const obstacle = outage.findObstacle(claim, now)?.sentence ?? this.#prepare(request, claim)
    if (obstacle !== undefined) return obstacle
    const admission = outage.admit(claim, now)
    if (typeof admission !== 'string') {
      this.wish = claim
      return admission.sentence
    }
    this.#active = { request, step: 'handing over' }
    outage.begin(this.#workOf(request, now), claim, now)
    return undefined
  }

  /** Takes the steps that precede the request for a permit. Returns what they are waiting for, or undefined if all are done. */
  #prepare(request: TurnRequest, { isRepair }: Claim): string | undefined {
    const { order, isForced, onlyIfDown, checked } = request
    if (isForced && request.object === undefined) return undefined
    const busy = [...this.#objects.values()].find((object) => object.busy)
    if (busy !== undefined) return `waits until the upgrade of ${busy.state.object} on this host is over`
    if (request.object === undefined) return undefined
    const object = this.#objects.get(request.object)!
    if (isForced && order && object.state.phase.name === 'fetching' && object.isReplaced) return 'downloads its repair'
    if (!isForced && !request.isRescue && object.server?.isLeftToStart === true)
      return `waits until ${request.object} has started`
    const obstacle = object.obstacle(0)
    if (obstacle === undefined && request.recovery !== undefined) return request.recovery.prepare()
    if (obstacle !== undefined || order === undefined) return obstacle
    if (object.server?.recipe !== undefined && checked !== object.state.current!.version) {
      this.#active = { request, step: 'checking' }
      object.run(hookOf('check', object))
      return 'checks its settings'
    }
    return onlyIfDown && !isRepair && !isForced ? `waits to see whether ${order.object} stays down` : undefined
  }

  #claimOf(request: TurnRequest, now: number): Claim {
    const { id, purpose: kind, isForced = false, isPeerOnly } = request
    const objects = this.#objectsOf(request)
    const isRepair = request.object !== undefined && objects.every((object) => needsRepair(object, now))
    // A unit may be serving although the peer has not taken it over yet.
    const awaitsUnit = ({ state: { object, current }, isElsewhere }: HostedObject): boolean =>
      current === null &&
      !isElsewhere &&
      decodeVersion(this.#host.log.schema.versions(object).at(-1)?.upgrade)?.unit !== undefined
    const hasUnseenUnit =
      (request.hasManagedUnit === true && !objects.some(({ server }) => server?.isUnit)) ||
      [...this.#objects.values()].some(awaitsUnit)
    const isAlwaysCounted = hasUnseenUnit && isPeerOnly !== true && (kind === 'maintenance' || kind === 'reboot')
    const isNoticed = now >= (request.noticedAt ?? NEVER)
    const limit = isNoticed && this.#host.isHeldOnlyByOfflineMembers(request.object!) ? null : this.#host.turnLimit
    return { id, kind, objects, limit, isRepair, isForced, isAlwaysCounted }
  }

  #workOf(request: TurnRequest, now: number): Work {
    const { id, purpose, object, order, recovery, isPeerOnly } = request
    const { outage } = this.#host
    const objects = this.#objectsOf(request)
    // A stop of the peer does not affect a server that systemd runs, unless the peer holds a port for it.
    const isSpared = ({ server }: HostedObject) => isPeerOnly && server?.isUnit && server.recipe?.ports === undefined
    const running = objects.filter((one) => one.isServing && conditionOf(one, now) !== 'stopped' && !isSpared(one))
    const hooks = (name: 'leader' | 'beforeStop', commandFor: (one: HostedObject) => HookCommand) =>
      running.flatMap((one) =>
        one.server?.recipe?.[name] ? { hook: commandFor(one), entry: one.state.current!.entry } : []
      )
    const askLeader = (one: HostedObject): HookCommand => hookOf('leader', one)
    const handOver = (one: HostedObject): HookCommand => ({
      ...hookOf('hand-over', one),
      command: 'hand-over',
      done: this.#listDone(request, one.state.object)
    })
    // A hand-over that does not end gives way to whatever the operator tries next.
    const givesWay = (): boolean =>
      (this.#host.forced?.id ?? id) !== id ||
      (outage.stall !== undefined && (this.#first?.id !== id || objects.some(({ decision }) => decision.awaitsOutage)))
    return {
      request,
      hooks: [
        // A member that is in an outage blocks the others, so it cannot let them go first.
        ...(request.unlessLeader && outage.record === undefined ? hooks('leader', askLeader) : []),
        ...(purpose === 'reload' || purpose === 'backup' ? [] : hooks('beforeStop', handOver))
      ],
      claim: (at) => {
        const standing = this.#requests.find((one) => one.id === id)
        const canStop =
          object === undefined || (outage.isMeantToRun(objects[0]!) && objects[0]!.obstacle(0) === undefined)
        return standing === undefined || !canStop || givesWay() ? undefined : this.#claimOf(standing, at)
      },
      start: () => {
        this.#active = undefined
        const cause = request.isRescue ? 'rescue' : 'hang'
        const isOrdered = order !== undefined || recovery !== undefined
        this.#unordered = object === undefined || isOrdered ? undefined : { object, cause }
        if (recovery !== undefined) return recovery.begin((at) => this.#findObstacleToStop(request, at))
        if (request.isRescue) this.#host.deletedFiles!.endRescue(object!, id)
        if (order?.isReload && running.length > 0) outage.run(objects[0]!, hookOf('reload', objects[0]!))
        else if (order !== undefined) outage.replace(objects[0]!)
        else if (object !== undefined) outage.restart(objects[0]!)
      },
      cancel: (cause, reason, leader) => {
        this.#active = undefined
        if (cause === 'leader' || cause === 'failed') this.#refuse(request, cause, reason, leader)
        else if (cause === 'overdue' && object !== undefined) this.#refuse(request, 'lapsed', reason)
      }
    }
  }

  /** Another member may have failed since the outage began. */
  #findObstacleToStop(request: TurnRequest, now: number): string | undefined {
    const admission = this.#host.outage.admit(this.#claimOf(request, now), now)
    return typeof admission === 'string' ? undefined : admission.sentence
  }

  /** The members report how far a restart has come. Only a command on the host knows that of its own work. */
  #listDone({ order, done = [] }: TurnRequest, object: string): DoneMember[] {
    const isOfRun = (one: RestartResult): boolean =>
      one.object === object && one.run === order?.run && one.outcome === 'done'
    const members = this.#host
      .otherMembers(object)
      .filter(
        ({ peer, annex }) => done.includes(peer) || done.includes(annex.name ?? peer) || annex.restarts?.some(isOfRun)
      )
    return describeDone(members)
  }

  #objectsOf({ object: name }: TurnRequest): HostedObject[] {
    const all = [...this.#objects.values()].filter((object) => this.#host.outage.isMeantToRun(object))
    return all.filter(({ state }) => name === undefined || name === state.object)
  }

  #add(request: Omit<TurnRequest, 'since'>): void {
    const since =
      this.#requests.find(({ id }) => id === request.id)?.since ?? Math.floor(this.#host.context.unixTime() / 1000)
    const displaced = this.#requests.find(({ object }) => object === request.object)
    displaced?.recovery?.fail('a later order has taken its place')
    this.#requests = [{ ...request, since }, ...this.#requests.filter(({ object }) => object !== request.object)]
  }

  #refuse(request: TurnRequest, outcome: RestartResult['outcome'], reason: string, leader?: string): void {
    const { id, object, order, isRescue } = request
    this.#requests = this.#requests.filter((one) => one.id !== id)
    const hang = object === undefined ? undefined : this.#objects.get(object)?.server?.readiness?.hang
    if (order !== undefined) this.#host.outage.report(order, outcome, reason)
    else if (request.recovery !== undefined)
      request.recovery.fail(outcome === 'lapsed' ? `it did not get its turn in time: ${reason}` : reason)
    else if (object === undefined) this.#refused = { id, outcome, reason, ...(leader && { object: leader }) }
    else if (isRescue) this.#host.deletedFiles!.endRescue(object, id, reason)
    else if (hang !== undefined) hang.isRefused = true
  }

  // ---- reports

  /** The outage, unless it consists only of an upgrade. */
  get #held(): (Turn & NonNullable<LocalTurnState['held']>) | undefined {
    const { record, reason, isHostAtWork } = this.#host.outage
    if (record === undefined || record.purpose === 'upgrade') return undefined
    const stage = isHostAtWork ? 'working' : record.stage === 'working' ? 'stopping' : 'recovering'
    return { ...record, purpose: record.purpose, stage, reason: reason?.sentence ?? '' }
  }

  get #waiting(): Turn | undefined {
    if (this.#active?.step !== 'handing over') return this.#first && { ...this.#first, stage: 'waiting' }
    return { ...this.#active.request, stage: 'handing over', reason: this.#host.outage.reason?.sentence }
  }

  get local(): LocalTurnState {
    const turn = this.#held
    const held = turn?.id
      ? { id: turn.id, purpose: turn.purpose, stage: turn.stage, basis: turn.basis, reason: turn.reason }
      : undefined
    const unordered = held && this.#unordered
    const hasLostPermit =
      held?.basis === 'permit' && this.#host.outage.record!.permit > 0 && !this.#host.outage.keepsPermit
    const flags = { ...(unordered && { unordered }), ...(hasLostPermit && { hasLostPermit }) }
    return { held, reason: this.#waiting?.reason ?? '', refused: this.#refused, ...flags }
  }

  get published(): Turn | undefined {
    const turn = this.#active?.step === 'handing over' ? this.#waiting : (this.#held ?? this.#waiting)
    if (turn === undefined) return undefined
    const { purpose, since, basis, order, stage } = turn
    const [note, reason] = [turn.note, turn.reason].map((text) => text?.slice(0, MAX_TURN_TEXT) || undefined)
    const { stall, deadline: deadlineMs } = this.#host.outage
    const hasFailed = (stage !== 'waiting' && stall !== undefined) || undefined
    const deadline = deadlineMs && Math.ceil(deadlineMs / 1000)
    const awaits = stage === 'waiting' ? turn.awaits : undefined
    const fields = { purpose, since, basis, note, order, stage, reason, awaits, deadline, hasFailed }
    return JSON.parse(JSON.stringify(fields))
  }
}
