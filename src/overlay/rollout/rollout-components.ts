/**
 * The facade through which hosted objects and their schedules use the rest of the peer (SPEC L, S). It also owns the components
 * that all objects share, such as the permit and the releases.
 */

import type { ConstraintFacts } from '../../schedule/constraints.ts'
import type { Reason } from '../../schedule/verdict.ts'
import type { StatementSet } from '../../statements/statement-set.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { shortened } from '../../waiting-times.ts'
import type { BundleTransfer } from '../bundles/transfer.ts'
import type { Census } from '../gossip/census.ts'
import type { ClockSkew } from '../gossip/clock-skew.ts'
import type { Gossip } from '../gossip/gossip-components.ts'
import type { PeerHistory } from '../gossip/peer-history.ts'
import { placeOf } from '../gossip/places.ts'
import type { Membership } from '../membership/membership.ts'
import { type AnnexFields, changedFields, type FinishStep, NO_FIELDS } from '../protocol/annex.ts'
import type { Outbox } from '../protocol/outbox.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { explainsAbsence, hasBegun } from '../protocol/turn.ts'
import { MAX_AWAITED } from '../protocol/version-vector.ts'
import type { OtherHost } from './applications/asset-wait.ts'
import { Acceptances } from './documents/acceptances.ts'
import { Directives } from './documents/directives.ts'
import { AdoptedClasses } from './objects/adoptions.ts'
import type { DeletedFiles } from './outages/deleted-files.ts'
import { Outage } from './outages/outage.ts'
import { OUTAGE } from './outages/outage-record.ts'
import type { Work } from './outages/outage-work.ts'
import { Departure } from './permits/departure.ts'
import { OwnPermit } from './permits/own-permit.ts'
import { Releases } from './releases.ts'
import { Callees } from './scheduling/callees.ts'
import { CustomSchedules } from './scheduling/custom-schedules.ts'
import { LocalConditions } from './scheduling/local-conditions.ts'
import { Rehearsals } from './scheduling/rehearsals.ts'
import type { Kill } from './standing/guard-evidence.ts'
import { ObjectTraffic, type TrafficOwner } from './traffic/own-traffic.ts'
import { storedHistories, type TrafficHistory } from './traffic/traffic-history.ts'

/** Each host waits this much longer than the host before it until it dials an awaited host, so that few hosts dial the same canary. */
const CHECK_STEP_MS = 5_000

/** Another member of the cluster that a server of this peer belongs to. */
export interface OtherMember {
  readonly peer: string
  /** This is undefined if the member's record is not known. */
  readonly record: PeerRecord | undefined
  readonly annex: AnnexFields
  readonly isConnected: boolean
}

export class ObjectHost {
  readonly context: PeerContext
  readonly releases: Releases
  readonly #callees: Callees
  readonly conditions: LocalConditions
  readonly departure: Departure
  readonly permit: OwnPermit
  readonly outage: Outage
  readonly adopted: AdoptedClasses
  readonly acceptances: Acceptances | undefined
  readonly directives: Directives | undefined
  readonly rehearsals: Rehearsals | undefined
  readonly pieces: BundleTransfer
  readonly history: PeerHistory
  readonly #gossip: Gossip
  readonly #membership: Membership
  /**
   * Whether a schedule has read the records or clocks of other peers since this flag was reset. If so, the schedule must run
   * again when they change.
   */
  observesPeers = false
  /** The forced request that is waiting. If it is an order, a pending repair of its object carries it out. */
  forced: Work['request']
  /** This is undefined until the driver reports a deleted file. */
  deletedFiles: DeletedFiles | undefined
  #customSchedules: CustomSchedules | undefined
  readonly #histories: ReadonlyMap<string, TrafficHistory> | undefined

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(
    context: PeerContext,
    gossip: Gossip,
    membership: Membership,
    pieces: BundleTransfer,
    snapshot: ReadonlyMap<string, unknown>
  ) {
    const { view, census, clock, ownRecord, history } = gossip
    this.context = context
    this.#gossip = gossip
    this.pieces = pieces
    this.history = history
    this.#membership = membership
    this.#callees = new Callees(context, view, census, (entry, object) => this.facts(entry, object))
    this.conditions = new LocalConditions(context, clock, snapshot.get('locks'))
    this.departure = new Departure(context, view, ownRecord, snapshot)
    this.permit = new OwnPermit(context, view, membership, snapshot.get('permit'))
    this.outage = new Outage(this, snapshot.get(OUTAGE))
    this.adopted = new AdoptedClasses(context.outbox, context.log, context.init.adopt, snapshot)
    this.acceptances = context.init.isLean ? undefined : new Acceptances(context, gossip)
    this.directives = context.init.isLean
      ? undefined
      : new Directives(context, gossip, () => this.releases.runs?.ledger)
    this.rehearsals =
      context.init.rehearses === true ? new Rehearsals(context, view, this.acceptances, membership, this) : undefined
    this.releases = new Releases(this, gossip, membership, snapshot)
    this.#histories = storedHistories(snapshot)
  }

  get census(): Census {
    return this.#gossip.census
  }
  get self(): string {
    return this.context.self
  }
  get incarnation(): number {
    return this.#gossip.ownRecord.incarnation
  }
  get labels(): Readonly<Record<string, string>> {
    return this.context.labels
  }
  get log(): UpgradeLog {
    return this.context.log
  }
  get statements(): StatementSet {
    return this.context.statements
  }
  get removed(): ReadonlySet<string> {
    return this.context.removed
  }
  get outbox(): Outbox {
    return this.context.outbox
  }
  /** This is created on demand, because few schedules have custom code. */
  get customSchedules(): CustomSchedules {
    this.#customSchedules ??= new CustomSchedules(this.context, this.#gossip, this.pieces)
    return this.#customSchedules
  }

  createTraffic(owner: TrafficOwner): ObjectTraffic {
    const stored = this.#histories?.get(owner.state.object)
    return new ObjectTraffic(owner, this.context, this.#gossip.view, stored, this.releases.runs)
  }
  /** Returns undefined if earlier processes have stored nothing about the object's calls. */
  restoreTraffic(owner: TrafficOwner): ObjectTraffic | undefined {
    const { before, object } = owner.state
    return before != null || this.#histories?.has(object) === true ? this.createTraffic(owner) : undefined
  }

  /** Returns the wall-clock time that is used to decide whether a pause has expired (S27). */
  fleetTime(now: number): number {
    return this.#clock.fleetTime(now)
  }

  /** If the clocks disagree, the result depends on the neighbours, so a schedule that reads the clock observes other peers. */
  get #clock(): ClockSkew {
    const { clock } = this.#gossip
    if (clock.areApart) this.observesPeers = true
    return clock
  }

  #observing(): this {
    this.observesPeers = true
    return this
  }

  /** Whether a rolling upgrade needs no permit, because there is no member to ask. */
  get isPermitNeedless(): boolean {
    return this.#observing().permit.isNeedless
  }

  get turnLimit(): 1 | null {
    return this.context.group === null || this.isPermitNeedless ? null : 1
  }

  /** Whether only offline members keep a restart from its permit. Of two members that wait to restart, the lower id goes first. */
  isHeldOnlyByOfflineMembers(object: string): boolean {
    const others = this.otherMembers(object)
    const isOffline = ({ peer }: OtherMember): boolean => this.#membership.neighbours.isUnreachable(peer)
    const isInTheWay = (other: OtherMember): boolean => {
      const { peer, annex, record } = other
      if (isOffline(other)) return explainsAbsence(annex.turn, this.context.unixTime())
      if (this.permit.isDown(peer) || record?.permit?.holding === true) return true
      return hasBegun(annex.turn) || (annex.turn?.order !== undefined && peer < this.self)
    }
    return others.some(isOffline) && !others.some(isInTheWay)
  }

  /** Whether this peer knows other peers, but belongs to no group. */
  get lacksGroup(): boolean {
    return this.context.group === null && !this.#observing().#membership.isAlone
  }

  /** Whether this peer belongs to a group and knows other peers, but has no roster. In that case it cannot tell who the members are. */
  get lacksRoster(): boolean {
    const { group, statements } = this.context
    return group !== null && statements.newestRoster(group) === 0 && !this.isPermitNeedless
  }

  /**
   * Returns the other members of the newest roster that are not excluded. Without a roster, it returns the known peers of the
   * same group that host the object.
   */
  otherMembers(object: string): OtherMember[] {
    const { self, group, statements } = this.context
    const { view } = this.#observing().#gossip
    const isOtherMember = (record: PeerRecord): boolean =>
      record.group === group && object in record.objects && !isWrittenOff(record, statements)
    const peers =
      this.permit.listOthers() ?? view.all().flatMap(({ record }) => (isOtherMember(record) ? [record.peer] : []))
    return peers
      .filter((peer) => peer !== self)
      .map((peer) => ({
        peer,
        record: view.get(peer),
        annex: view.annexes.get(peer)?.annex ?? NO_FIELDS,
        isConnected: this.context.isConnected(peer)
      }))
  }

  /** Returns the records of the neighbours that run an object. */
  listHostingNeighbours(object: string): PeerRecord[] {
    const { view } = this.#observing().#gossip
    const records = this.context.neighbours.flatMap((peer) => view.get(peer) ?? [])
    return records.filter(({ objects }) => (objects[object]?.version ?? 0) > 0)
  }

  /** Returns all other known hosts that run an object. @param version the version that they should have heard of */
  listOtherHosts(object: string, version: number): OtherHost[] {
    const { view } = this.#observing().#gossip
    const isHost = (record: PeerRecord): boolean =>
      (record.objects[object]?.version ?? 0) > 0 && !isWrittenOff(record, this.statements)
    const records = view.all().flatMap(({ record }) => (record.peer !== this.self && isHost(record) ? [record] : []))
    return records.map((record) => {
      const isBehind = record.head.version < version && !this.context.isNeighbour(record.peer)
      const isSilent = this.#membership.isSilent(record.peer)
      return { record, annex: view.annexes.get(record.peer)?.annex ?? NO_FIELDS, isSilent, isBehind }
    })
  }

  /** Finds out whether the hosts that an upgrade waits for have gone offline (S54). Returns the delay until the next check. */
  checkOnHosts(peers: readonly string[], entry: Entry, object: string, now: number): number | undefined {
    const { authority, self, fleet } = this.context
    const { view, census } = this.#gossip
    const hosts = fleet.estimatesByCensus ? Math.max(view.size, census.countHosts(object)) : view.size
    const rank = Math.floor(placeOf(authority, entry.hash, self) * hosts)
    const afterMs = shortened(CHECK_STEP_MS) * (1 + rank)
    const at = Math.min(...peers.slice(0, MAX_AWAITED).map((peer) => this.#membership.checkOn(peer, afterMs, now)))
    return Number.isFinite(at) ? at - now : undefined
  }

  /** Publishes a fact about a server in this peer's annex. */
  publish(
    field: 'rolledBack' | 'joinedAfter' | 'stayedReady' | 'finish',
    object: string,
    value: number | FinishStep
  ): void {
    const { annex } = this.context
    this.context.annex = changedFields(annex, { [field]: { ...annex[field], [object]: value } })
  }

  /** Returns the kills on other peers that halt the roll-out of a server. */
  kills(object: string): readonly Kill[] {
    return this.#observing().releases.guards.kills(object)
  }

  /** Returns why an object must wait for another class to upgrade first, or undefined if it need not wait (S49). */
  awaitedCallee(target: LineageVersion, object: string): Reason | undefined {
    const reason = this.#callees.awaited(target, object)
    if (reason !== undefined) this.observesPeers = true
    return reason
  }

  /**
   * Returns the inputs of an upgrade's schedule. They are built for every evaluation, so expensive inputs are functions, which
   * are called only by the conditions that need them.
   */
  facts(entry: Entry, object: string): ConstraintFacts {
    const { log, statements, generator, time, init } = this.context
    return {
      approved: statements.approved(entry.hash),
      now: this.context.unixTime(),
      peer: init.peer,
      labels: this.labels,
      place: (salt) => this.context.hash53(`${entry.hash} ${init.peer} ${salt}`) / 2 ** 53,
      random: () => generator.fraction(),
      classes: () =>
        log
          .schemaOf(entry.hash)
          .versions(object)
          .map((one) => one.className),
      isRemoved: (className) => this.removed.has(log.schemaOf(entry.hash).lineageOf(className) ?? ''),
      clockError: () => this.#clock.problem(time),
      isQuiet: (below) => this.conditions.load.isQuiet(below, time),
      locks: this.conditions.locks(time),
      customAnswer: (module) => this.#observing().customSchedules.opinion(entry, object, module, time),
      others: () =>
        this.#observing().#gossip.view.judged.others(
          entry,
          object,
          time,
          this.#membership,
          this.releases.halts?.listReported(entry, object),
          this.#gossip.hosts
        ),
      served: (peer) => this.releases.guards.served(peer, entry, object),
      probes: (peer) => this.releases.guards.probes(peer, object),
      isComparing: (peer) => this.releases.isComparing(peer, object, entry.version),
      evidence: () => this.#observing().releases.guards.evidence(entry, object),
      groupMembers: () => this.#observing().permit.otherMembers(object)
    }
  }
}
