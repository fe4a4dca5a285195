/** What the objects of one peer see of it, their schedules included (SPEC L, S): the components of this folder that they share. */
import type { ConstraintFacts } from '../../schedule/constraints.ts'
import type { Reason } from '../../schedule/verdict.ts'
import type { StatementSet } from '../../statements/statement-set.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { PieceTransfer } from '../bundles/transfer.ts'
import type { Census } from '../gossip/census.ts'
import type { ClockSkew } from '../gossip/clock-skew.ts'
import type { Gossip } from '../gossip/gossip-components.ts'
import type { PeerHistory } from '../gossip/peer-history.ts'
import type { Membership } from '../membership/membership.ts'
import { type AnnexFields, changedFields, type FinishStep, NO_FIELDS } from '../protocol/annex.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { Outbox } from '../protocol/outbox.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { AdoptedClasses } from './adoptions.ts'
import { Callees } from './callees.ts'
import { CustomSchedules } from './custom-schedules.ts'
import { Departure } from './departure.ts'
import { Guards } from './guard-evidence.ts'
import { LocalConditions } from './local-conditions.ts'
import { OwnPermit } from './own-permit.ts'
import { ObjectTraffic, storedHistories } from './own-traffic.ts'
import type { TrafficHistory } from './traffic-history.ts'

/** Another member of the cluster that a server of this peer belongs to. */
export interface FellowMember {
  readonly peer: string
  /** Undefined if it has sent none. */
  readonly record: PeerRecord | undefined
  readonly annex: AnnexFields
  readonly isConnected: boolean
}

export class ObjectHost {
  readonly guards: Guards
  readonly #callees: Callees
  readonly conditions: LocalConditions
  readonly departure: Departure
  readonly permit: OwnPermit
  readonly adopted: AdoptedClasses
  readonly pieces: PieceTransfer
  readonly history: PeerHistory
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #membership: Membership
  /** A schedule has read records or clocks of other peers since this was reset: it has to run again when they change. */
  observesPeers = false
  #customSchedules: CustomSchedules | undefined
  readonly #histories: ReadonlyMap<string, TrafficHistory> | undefined

  /** @param snapshot what earlier steps persisted: key → plain value */
  constructor(
    context: PeerContext,
    gossip: Gossip,
    membership: Membership,
    pieces: PieceTransfer,
    snapshot: ReadonlyMap<string, unknown>
  ) {
    const { view, census, clock, ownRecord, history } = gossip
    this.#context = context
    this.#gossip = gossip
    this.pieces = pieces
    this.history = history
    this.#membership = membership
    this.guards = new Guards(context, view, census)
    this.#callees = new Callees(context, view, census, (entry, object) => this.facts(entry, object))
    this.conditions = new LocalConditions(context, clock, snapshot.get('locks'))
    this.departure = new Departure(context, view, ownRecord, snapshot)
    this.permit = new OwnPermit(context, view, membership, snapshot.get('permit'))
    this.adopted = new AdoptedClasses(context.outbox, context.log, context.init.adopt, snapshot)
    this.#histories = storedHistories(snapshot)
  }

  get census(): Census {
    return this.#gossip.census
  }
  get self(): string {
    return this.#context.self
  }
  /** What the operator allows to confined code; undefined: it is not confined. */
  get allowed(): readonly string[] | undefined {
    return this.#context.allowed
  }
  get labels(): Readonly<Record<string, string>> {
    return this.#context.init.labels
  }
  get log(): UpgradeLog {
    return this.#context.log
  }
  get statements(): StatementSet {
    return this.#context.statements
  }
  get outbox(): Outbox {
    return this.#context.outbox
  }
  get drainMs(): number {
    return this.#context.limits.drainMs
  }
  get duplicates(): readonly string[] | undefined {
    return this.#context.duplicates
  }
  /** Few schedules have code to ask. */
  get customSchedules(): CustomSchedules {
    this.#customSchedules ??= new CustomSchedules(this.#context, this.#gossip, this.pieces)
    return this.#customSchedules
  }

  createTraffic(owner: { readonly state: ObjectState }): ObjectTraffic {
    return new ObjectTraffic(owner, this.#context, this.#gossip.view.judged, this.#histories?.get(owner.state.object))
  }
  /** Undefined if earlier processes have stored nothing about the object's calls. */
  restoreTraffic(owner: { readonly state: ObjectState }): ObjectTraffic | undefined {
    const { before, object } = owner.state
    return before != null || this.#histories?.has(object) === true ? this.createTraffic(owner) : undefined
  }

  /** The time of day by which pauses end (S27). */
  fleetTime(now: number): number {
    return this.#clock.fleetTime(now)
  }
  /** Another object of this peer is between warming and serving again. */
  isOtherBusy(name: string): boolean {
    for (const object of this.#context.hosted) if (object.state.object !== name && object.busy) return true
    return false
  }

  /** Where clocks are apart it matters who the neighbours are. */
  get #clock(): ClockSkew {
    const { clock } = this.#gossip
    if (clock.areApart) this.observesPeers = true
    return clock
  }

  #observing(): this {
    this.observesPeers = true
    return this
  }

  /** Whether an upgrade needs no permit though its schedule names one: there is no member to ask. */
  get isPermitNeedless(): boolean {
    return this.#observing().permit.isNeedless
  }

  /** Whether this peer knows other peers, but belongs to no group. */
  get lacksGroup(): boolean {
    return this.#context.group === null && !this.#observing().#membership.isAlone
  }

  /** Whether this peer belongs to a group and knows other peers, but has no roster. It cannot tell then who the members are. */
  get lacksRoster(): boolean {
    const { group, statements } = this.#context
    return group !== null && statements.newestRoster(group) === 0 && !this.isPermitNeedless
  }

  /** The other members of the newest roster that are not excluded. Without a roster: the known peers of the same group that host the object. */
  fellowMembers(object: string): FellowMember[] {
    const { self, group, statements } = this.#context
    const { view } = this.#observing().#gossip
    const roster = group === null ? undefined : statements.roster(group, statements.newestRoster(group))
    const isFellow = (record: PeerRecord): boolean =>
      record.group === group && object in record.objects && !isWrittenOff(record, statements)
    const peers =
      roster?.members.filter((peer) => !statements.excluded(roster.group, peer, roster.number)) ??
      view.all().flatMap(({ record }) => (isFellow(record) ? [record.peer] : []))
    return peers
      .filter((peer) => peer !== self)
      .map((peer) => ({
        peer,
        record: view.get(peer),
        annex: view.annexes.get(peer)?.annex ?? NO_FIELDS,
        isConnected: this.#context.isConnected(peer)
      }))
  }

  /** Says in this peer's annex that an object has taken a rollback, and did not merely join the cluster at that version. */
  publishRollback(object: string, version: number): void {
    const { annex } = this.#context
    this.#context.annex = changedFields(annex, { rolledBack: { ...annex.rolledBack, [object]: version } })
  }

  /** Says in this peer's annex how far a server is with `upstart finish`. */
  publishFinish(object: string, step: FinishStep): void {
    const { annex } = this.#context
    this.#context.annex = changedFields(annex, { finish: { ...annex.finish, [object]: step } })
  }

  /** Why an object does not begin a version before another class has upgraded (S49); undefined: it need not wait. */
  awaitedCallee(target: LineageVersion, object: string): Reason | undefined {
    const reason = this.#callees.awaited(target, object)
    if (reason !== undefined) this.observesPeers = true
    return reason
  }

  /**
   * The inputs of the schedule of an upgrade. They are made for each evaluation, so what costs more than a look-up is a
   * function, called only where a condition names it.
   */
  facts(entry: Entry, object: string): ConstraintFacts {
    const { log, statements, generator, time, init } = this.#context
    return {
      approved: statements.approved(entry.hash),
      now: this.#context.unixTime(),
      labels: init.labels,
      place: (salt) => this.#context.hash53(`${entry.hash} ${init.peer} ${salt}`) / 2 ** 53,
      random: () => generator.fraction(),
      classes: () =>
        log
          .schemaOf(entry.hash)
          .versions(object)
          .map((one) => one.className),
      clockError: () => this.#clock.problem(time),
      isQuiet: (below) => this.conditions.load.isQuiet(below, time),
      locks: this.conditions.locks(time),
      customAnswer: (module) => this.#observing().customSchedules.opinion(entry, object, module, time),
      others: () => this.#observing().#gossip.view.judged.others(entry, object, time, this.#membership),
      served: (peer) => this.guards.served(peer, entry, object),
      evidence: () => this.#observing().guards.evidence(entry, object),
      groupMembers: () => this.#observing().permit.otherMembers()
    }
  }
}
