/** The objects that one peer hosts. They upgrade one at a time, and share the peer's outage with its turns (SPEC L, P, X21). */

import { listOf, type SmallMap } from '../../small-map.ts'
import { recoveryOrderOf } from '../../statements/statement.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { changedFields } from '../protocol/annex.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { EndedObjects } from '../protocol/snapshot.ts'
import type { PublishedCondition, Unreadiness } from '../protocol/turn.ts'
import { HostedObject } from './objects/hosted-object.ts'
import { Removals } from './objects/removals.ts'
import { conditionOf, needsRepair, repairOf } from './outages/outage-work.ts'
import { TurnRequests } from './outages/turn-requests.ts'
import type { ObjectHost } from './rollout-components.ts'

/** The maximum number of times that the objects and the permit react to each other in one tick. */
const MAX_ADVANCES = 4

export class HostedObjects {
  readonly #context: PeerContext
  readonly #host: ObjectHost
  readonly byName: SmallMap<string, HostedObject>
  all: readonly HostedObject[] = []
  /** This is undefined until the first turn is requested, because a simulated fleet has a million peers. */
  turns: TurnRequests | undefined
  #removals: Removals | undefined
  /**
   * Whether any object read the census or waited for it in the last tick. A guard or a custom schedule can halt an object even
   * while it waits for its permit.
   */
  readsCensus = false

  /**
   * @param byName an empty map, which lower layers read as `context.objects`
   */
  constructor(
    context: PeerContext,
    host: ObjectHost,
    byName: SmallMap<string, HostedObject>,
    { ended, takenOff = [] }: EndedObjects
  ) {
    this.#context = context
    this.#host = host
    this.byName = byName
    const { held, results } = host.outage.stored
    if (results.length > 0 || (held !== undefined && held.purpose !== 'upgrade')) this.openTurns()
    if (ended.length + takenOff.length === 0) return
    context.removed = new Set(ended)
    context.takenOff = new Set(takenOff)
    this.#removals = new Removals(host, this, [...ended, ...takenOff])
  }

  /** This is undefined until a service is removed. */
  get removals(): Removals | undefined {
    const { removed, takenOff } = this.#context
    if (removed.size + takenOff.size > 0) this.#removals ??= new Removals(this.#host, this, [])
    return this.#removals
  }

  openTurns(): TurnRequests {
    this.turns ??= new TurnRequests(this.#host, this.byName)
    return this.turns
  }

  /** Hosts an object, unless it is hosted already or its service has been ended. */
  add(state: ObjectState): void {
    if (this.byName.has(state.object) || this.#removals?.isOver(state.object) === true) return
    this.byName.set(state.object, new HostedObject(state, this.#host))
    this.#host.outage.objects = this.all = listOf(this.byName.values())
  }

  drop({ state }: HostedObject): void {
    this.byName.delete(state.object)
    this.#host.outage.objects = this.all = listOf(this.byName.values())
    this.#context.recount()
    this.turns?.forget(state.object)
  }

  /**
   * Advances the objects and the permit until they are stable: an object's request changes the permit, the permit lets an
   * object start, and a finished upgrade lets the next object start. Returns the time of the next run.
   */
  tick(now: number): number {
    this.#context.report('objectStates')
    const { census, statements, self, outage, releases } = this.#host
    const soakedAt = releases.tickBeforeObjects(now)
    if (statements.mayHave('retry') && statements.restartOrders(self).length > 0) this.openTurns()
    if (this.#host.directives?.inForce.some(({ body }) => recoveryOrderOf(body)?.peer === self)) this.openTurns()
    let next = now
    let reads = census.reads
    for (let time = 0; time < MAX_ADVANCES; time++) {
      next = this.removals?.tick(now) ?? Number.POSITIVE_INFINITY
      this.#host.observesPeers = false
      reads = census.reads
      const busy = this.#countBusy()
      this.turns?.collect(now)
      // The outage runs before the objects too, so that the next work can use the permit of an outage that ends now.
      outage.advance(now)
      const { stored, stall } = outage
      let haveOtherFutures = false
      for (const object of this.all) {
        const { futures } = object.state
        next = Math.min(next, object.advance(now))
        this.#host.rehearsals?.review(object.state)
        // A future simulation object starts after its object has made its decision, and invalidates any earlier copy of the
        // state.
        haveOtherFutures ||= object.state.futures.length !== futures.length
      }
      next = Math.min(next, this.turns?.advance(now) ?? next, outage.advance(now))
      const hasPermitChanged = this.#decidePermit()
      const isSame = this.#countBusy() === busy && outage.stored === stored && outage.stall === stall
      if (isSame && !hasPermitChanged && !haveOtherFutures) break
      // If this was the last pass, the remaining work is done in another step.
      next = now
    }
    this.readsCensus = census.reads > reads || this.all.some((object) => object.waitProperties.readsCensus)
    this.#publish(now)
    return Math.min(next, soakedAt, releases.tickAfterObjects(this.all, now))
  }

  /** A repair asks first, because it can get a permit that other work cannot. Returns whether the permit has changed. */
  #decidePermit(): boolean {
    const { outage, permit } = this.#host
    let claim = this.turns?.wish ?? outage.wish
    for (let at = this.all.length - 1; at >= 0; at--) if (claim?.isRepair !== true) claim = this.all[at]!.wish ?? claim
    if (claim !== undefined) outage.renewPermit()
    return permit.decide({
      unavailable: claim?.limit ?? null,
      begun: outage.keepsPermit,
      repair: repairOf(claim)
    })
  }

  #publish(now: number): void {
    const { outage } = this.#host
    const { annex } = this.#context
    let conditions: Record<string, PublishedCondition> | undefined
    let unreadiness: Record<string, Unreadiness> | undefined
    let probeTimeouts: Record<string, boolean> | undefined
    for (const object of this.all) {
      if (object.server?.recipe === undefined) continue
      const cause = this.#describeUnreadiness(object, now)
      const condition = this.#describeCondition(object, cause, now)
      if (cause !== undefined) unreadiness = { ...unreadiness, [object.state.object]: cause }
      if (cause !== undefined && object.server.readiness?.last?.isTimedOut === true)
        probeTimeouts = { ...probeTimeouts, [object.state.object]: true }
      if (condition !== undefined) conditions = { ...conditions, [object.state.object]: condition }
    }
    if ((conditions ?? unreadiness ?? annex.conditions ?? annex.unreadiness ?? this.turns) === undefined) return
    const { results } = outage.stored
    const restarts = results.length === 0 ? undefined : results
    const fields = { conditions, unreadiness, probeTimeouts, turn: this.turns?.published, restarts }
    const published = Object.keys(fields).map((name) => annex[name as keyof typeof fields])
    if (JSON.stringify(Object.values(fields)) !== JSON.stringify(published))
      this.#context.annex = changedFields(annex, fields)
  }

  /** A member in an outage is down as planned, so no repair may ignore it, unless the outage has stalled because its server failed. */
  #describeUnreadiness(object: HostedObject, now: number): Unreadiness | undefined {
    const { record, stall } = this.#host.outage
    const { unreadiness, readiness } = object.server!
    // Before its first probe, a server may still be being installed, and so have no process.
    if (readiness?.last === undefined) return undefined
    const hasStalled = record?.stage === 'recovering' && stall !== undefined
    // The member's other servers may lack their quorum, and must not block the repair that would restore it.
    const hasFailed = hasStalled && this.all.some(({ server }) => server?.unreadiness === 'failed')
    if (record !== undefined && !hasFailed) return undefined
    return unreadiness === 'lapsed' && !needsRepair(object, now) ? undefined : unreadiness
  }

  #describeCondition(
    object: HostedObject,
    cause: Unreadiness | undefined,
    now: number
  ): PublishedCondition | undefined {
    const { outage } = this.#host
    if (outage.affects(object) && outage.stall !== undefined) return 'stalled'
    if (conditionOf(object, now) === 'stopped') return 'stopped'
    return cause === 'lapsed' ? 'unready' : undefined
  }

  #countBusy(): number {
    return this.all.reduce((count, { busy }) => count + Number(busy), 0)
  }
}

/** `object` is the name of the object, which stays the same if its class is renamed. */
export type Resolved = LineageVersion & { object: string }

/**
 * Resolves a class using the upgrade log. If a local object runs another branch of a fork, that branch is used too, because the
 * object keeps serving (T6).
 */
export function resolveClass(
  log: UpgradeLog,
  objects: Iterable<HostedObject>,
  className: string,
  version: number
): Resolved | undefined {
  const found = log.schema.find(className, version)
  if (found !== undefined || log.fork.length === 0) return found
  for (const { state } of objects) {
    const branch = state.current === null ? undefined : log.schemaOf(state.current.entry)
    const known = branch?.find(className, version)
    if (known !== undefined) return known
  }
  return undefined
}
