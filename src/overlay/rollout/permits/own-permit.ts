/**
 * Connects one peer to the permit protocol in `permits.ts` (SPEC P). It persists the peer's state in the protocol, and decides
 * which members count as down.
 */

import { peersInReason } from '../../../format.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import { isPlacedElsewhere, propertiesOf } from '../../../wait-kinds.ts'
import type { View } from '../../gossip/view.ts'
import { describeDuplicates } from '../../membership/duplicate-election.ts'
import type { Membership } from '../../membership/membership.ts'
import { changedFields } from '../../protocol/annex.ts'
import { BEGUN } from '../../protocol/lifecycle.ts'
import type { ObjectView, PeerContext } from '../../protocol/peer-context.ts'
import { hasLeft, type PeerRecord, type PermitRecord } from '../../protocol/record.ts'
import { crashesOf } from '../../protocol/recorded-kill.ts'
import { type AwaitedMembers, mayRepairNextTo, readUnreadiness } from '../../protocol/turn.ts'
import { MAX_AWAITED, type ObjectRecord } from '../../protocol/version-vector.ts'
import type { Repair } from '../outages/outage-work.ts'
import { findEndedAttempt, listForgottenReleases } from './forgotten-attempts.ts'
import { GrantReports } from './grant-reports.ts'
import {
  decidePermits,
  endAttempt,
  explainPermit,
  noPermits,
  noteReport,
  type PermitState,
  type PermitView,
  type PermitWish,
  permitBlockers,
  permitRecord,
  provesPermit,
  quorum,
  recallPermits,
  startPermits,
  unreported
} from './permits.ts'

/** How long a peer that restarts during an upgrade waits for the members to confirm its permit. */
const PROOF_MS = 10_000
export const UNCONFIRMED = 'waits until members of its group confirm the permit that it held before it restarted'
const NO_GROUP =
  'the schedule upgrades groups member by member and the fleet has rosters, but this peer has no group; start the peer with --group'

type GroupView = { down(peer: string, repair?: Repair): string | undefined } & PermitView
type Wish = PermitWish & { readonly repair: Repair }

export class OwnPermit {
  state: PermitState
  /** This is undefined if the peer has no group. */
  readonly #permitView: GroupView | undefined
  readonly reports: GrantReports
  readonly #context: PeerContext
  readonly #view: View
  readonly #membership: Membership
  /** All inputs of `decidePermits` at its last call. Most steps of a peer do not affect permits. */
  #settled: readonly unknown[] | undefined
  /** The cached permit record for `state`. */
  #record: { readonly of: PermitState; readonly said: PermitRecord } | undefined
  /** The deadline for the members to confirm a permit that was held at startup, or undefined if no confirmation is needed. */
  #confirmationDeadline: number | undefined

  /** @param kept the value that an earlier run stored under the key `permit` */
  constructor(context: PeerContext, view: View, membership: Membership, kept: unknown) {
    this.state = (kept as PermitState | undefined) ?? noPermits
    this.#context = context
    this.#view = view
    this.#membership = membership
    this.reports = new GrantReports(context, membership)
    const { group } = context
    if (group !== null) this.#permitView = permitView(context, view, group, this.reports, this.state.active)
  }

  /** Called when the process starts (P12). @param begun whether an outage keeps the permit */
  start(begun: boolean, now: number): void {
    if (this.#permitView === undefined) return
    this.#persist(startPermits(this.state, this.#permitView.self, begun, now))
    if (this.state.holding) this.#confirmationDeadline = now + PROOF_MS
  }

  /** Handles a record that a member of the group has sent about itself. */
  onReport({ peer, group, permit }: PeerRecord): void {
    if (this.#permitView === undefined || group !== this.#permitView.group) return
    const said = permit?.group === group ? permit : undefined
    const isFirst = !this.reports.has(peer)
    if (!this.reports.receive(peer, said)) return
    if (said !== undefined) this.#persist(noteReport(this.state, peer, said, isFirst))
    this.#context.report('grants')
  }

  /** Makes the next `decide` evaluate everything again (SPEC M76). */
  recheck(): void {
    this.#settled = undefined
  }

  /**
   * Whether an object that held a permit when this process started may continue its upgrade. While that is still unknown, it
   * returns the time at which the object will roll back if no confirmation has arrived.
   */
  mayResume(now: number): boolean | number {
    if (this.#isCancelled) return false
    if (this.#confirmationDeadline === undefined || this.#permitView === undefined) return true
    const isProven =
      provesPermit(this.state, this.#permitView) ?? (now >= this.#confirmationDeadline ? false : undefined)
    if (isProven === true) this.#confirmationDeadline = undefined
    return isProven ?? this.#confirmationDeadline!
  }

  get record(): PermitRecord | null {
    if (this.#permitView === undefined) return null
    if (this.#record?.of !== this.state)
      this.#record = { of: this.state, said: permitRecord(this.state, this.#permitView.group) }
    return this.#record.said
  }

  /** Merges a permit record from an earlier process of this peer. The record may be newer than the disk. */
  recall(said: PermitRecord | null): void {
    if (this.#permitView === undefined || said?.group !== this.#permitView.group) return
    this.#persist(recallPermits(this.state, said, this.#permitView.self))
    this.#context.report('grants')
  }

  #persist(state: PermitState): void {
    if (state === this.state) return
    this.state = state
    this.#context.outbox.persist('permit', state)
  }

  /** Whether an exclusion covers this peer's attempt. The members have dropped their grants, and no later roster restores them (P10). */
  get #isCancelled(): boolean {
    const { asking, askedUnder } = this.state
    return asking > 0 && this.#permitView?.excluded(this.#context.self, askedUnder) === true
  }

  /** Whether the members will never confirm the permit that this peer held when it started. */
  get isRefuted(): boolean {
    return this.#confirmationDeadline !== undefined && provesPermit(this.state, this.#permitView!) === false
  }

  /**
   * Returns why this peer has no permit yet, or must not use it now because members have gone down since it was granted.
   * @param isKept whether an outage keeps the permit, which then counts whatever limit it was granted for
   */
  findObstacle(limit: number, repair: Repair, isKept: boolean, now: number): Reason | undefined {
    if (this.#permitView === undefined) return { kind: 'permit', sentence: NO_GROUP, peers: [] }
    const { state } = this
    const view = this.#viewFor(repair)
    const isHeld = (isKept || (state.holding && state.unavailable <= limit)) && !this.#isCancelled
    if (!isHeld || this.#context.duplicates !== undefined)
      return { kind: 'permit', sentence: explainPermit(state, view, limit), peers: permitBlockers(state, view, limit) }
    // A permit for a higher limit does not exclude other holders, so the holder with the lowest id goes first.
    const isAhead = (peer: string) => state.unavailable > limit && peer < view.self && view.record(peer)?.holding
    // A permit from the disk needs no report from each member, and a forwarded record may be from before the member went down.
    const isSilent = (peer: string) => !this.reports.has(peer) && this.#view.get(peer)?.group === view.group
    const down = (peer: string) => view.down(peer) ?? (isSilent(peer) ? 'has not reported its state yet' : undefined)
    const peers = this.listOthers()?.filter((peer) => down(peer) !== undefined || isAhead(peer)) ?? []
    if (peers.length >= limit) {
      const causes = peers.map((peer) => `${peersInReason(peer)} ${down(peer) ?? 'goes first'}`).join(', ')
      return { kind: 'permit', sentence: `may not stop yet, because ${causes}`, peers }
    }
    const lost = this.#findExcludedMajority()
    if (lost !== undefined)
      return {
        kind: 'permit',
        sentence: `may not stop, because ${peersInReason(...lost)} have been excluded`,
        peers: lost
      }
    return this.mayResume(now) === true ? undefined : { kind: 'permit', sentence: UNCONFIRMED }
  }

  /**
   * Returns the members that would keep this peer from a permit if it asked now: those that are down, have not reported since this
   * peer started, or hold a permit. A member that merely asks is left out, because the protocol resolves that by itself.
   * @param unsteady an object whose members also count between their crashes
   */
  findAwaitedMembers(limit: number, repair: Repair, unsteady?: string): AwaitedMembers {
    if (this.#permitView === undefined) return { peers: [], limit }
    const view = this.#viewFor(repair)
    const isInTheWay = (peer: string): boolean => {
      if (view.down(peer) !== undefined || view.record(peer)?.holding === true) return true
      return unsteady !== undefined && this.#keepsCrashing(peer, unsteady)
    }
    const peers = new Set([...(this.listOthers() ?? []).filter(isInTheWay), ...unreported(view)])
    return { peers: [...peers].slice(0, MAX_AWAITED), limit }
  }

  /** The crashes of a worker are in the record too, but they never take its member down. */
  #keepsCrashing(peer: string, object: string): boolean {
    const record = this.#view.get(peer)?.objects[object]
    if (record === undefined || crashesOf(record) === undefined) return false
    const workers = this.#view.annexes.get(peer)?.annex.workers?.[object] ?? []
    return workers.every(({ state }) => state !== 'crashing')
  }

  /** Returns the excluded members if the others are too few to grant a permit. A permit from before that loss is not used. */
  #findExcludedMajority(): string[] | undefined {
    const { self, statements, group } = this.#context
    const members = statements.currentRoster(group)?.members ?? []
    const others = this.listOthers() ?? []
    const excluded = members.filter((peer) => peer !== self && !others.includes(peer))
    return excluded.length > 0 && others.length + 1 < quorum(members.length, 1) ? excluded : undefined
  }

  #viewFor(repair: Repair): PermitView {
    const view = this.#permitView!
    return repair === 'none' ? view : { ...view, down: (peer) => view.down(peer, repair) }
  }

  /** Whether a member counts as down (P8). */
  isDown(peer: string): boolean {
    return this.#permitView?.down(peer) !== undefined
  }

  /** Whether a member is known to be more than merely unready: it cannot be reached, has no process, or has failed. */
  hasFailed(peer: string): boolean {
    const { conditions = {}, unreadiness } = this.#view.annexes.get(peer)?.annex ?? {}
    const isStopped = Object.values(conditions).includes('stopped')
    const isFailing = Object.keys({ ...conditions, ...unreadiness }).some(
      (name) => (readUnreadiness({ conditions, unreadiness }, name) ?? 'lapsed') !== 'lapsed'
    )
    return !this.#context.isConnected(peer) || isStopped || isFailing
  }

  /** Returns the other members of the newest roster that are not excluded, or undefined if there is no roster. */
  listOthers(): string[] | undefined {
    const { self, statements, group } = this.#context
    const roster = statements.currentRoster(group)
    return roster?.members.filter((peer) => peer !== self && !statements.excluded(roster.group, peer, roster.number))
  }

  /**
   * Whether there is no peer to ask for a permit (S20). That is true if the fleet has no rosters and this peer has no group. It
   * is also true if this peer has never known another peer and its group has no roster.
   */
  get isNeedless(): boolean {
    if (this.#permitView === undefined) return !this.#context.statements.hasRosters
    return this.#membership.isAlone && this.#permitView.newestRoster() === 0
  }

  /** Counts the other members of the newest roster that serve an object and that are down. Excluded members are not counted. */
  otherMembers(object: string): { group: string; serving: number; down: number } | undefined {
    const view = this.#permitView
    const others = this.listOthers()
    if (view === undefined || others === undefined) return undefined
    const up = others.filter((peer) => view.down(peer) === undefined)
    const serving = up.filter((peer) => this.#view.get(peer)?.objects[object]?.serving !== false)
    return { group: view.group, serving: serving.length, down: others.length - up.length }
  }

  /**
   * Runs one step of the protocol, and returns whether anything changed. While another process has this peer's identity (SPEC
   * I9), the peer neither gives grants nor requests a permit, and it releases an unused permit. Its earlier grants remain
   * valid.
   */
  decide(wish: Wish): boolean {
    if (this.#permitView === undefined) return false
    const { state: before, reports } = this
    const { statements, connected, duplicates, self, log } = this.#context
    if (this.#isCancelled) {
      this.#persist(endAttempt(before, self))
      return true
    }
    if (duplicates !== undefined) {
      if (before.asking !== 0 && !wish.begun) this.#persist(endAttempt(before, self))
      return this.state !== before
    }
    // The confirmation is accepted as soon as it arrives, because it can no longer be obtained after a change of the roster.
    if (this.#confirmationDeadline !== undefined && provesPermit(before, this.#permitView) === true)
      this.#confirmationDeadline = undefined
    // A permit that the members did not confirm cannot be used for the next upgrade.
    if (this.#confirmationDeadline !== undefined && !wish.begun) {
      this.#confirmationDeadline = undefined
      this.#persist(endAttempt(before, self))
    }
    // The protocol would not see that a member of a newer roster is down, and would keep the permit that this member needs.
    if (before.holding && before.askedUnder < before.active && !wish.begun) this.#persist(endAttempt(this.state, self))
    const { unavailable, begun } = wish
    const signed = statements.size + this.#context.removed.size
    const installed = this.#context.hosted.reduce((count, one) => count + Number(isInstalled(one)), 0)
    const inputs = [
      this.state,
      unavailable,
      begun,
      this.#view.changes,
      signed,
      reports.changes,
      connected,
      log.schema,
      installed
    ]
    // A repair also reads the annexes.
    if (wish.repair === 'none' && this.#settled?.every((input, at) => input === inputs[at])) return false
    this.#settled = wish.repair === 'none' ? inputs : undefined
    const view = this.#viewFor(wish.repair)
    const decided = decidePermits(this.#exchangeForgottenAttempts(wish), view, wish)
    this.#persist(skipEarlierRosters(decided, view, wish))
    return this.state !== before
  }

  /**
   * Tells the members which of their attempts they have forgotten, and returns the state with this peer's own forgotten attempts
   * released (P15). Another member's report never ends a permit that is in use.
   */
  #exchangeForgottenAttempts({ begun }: PermitWish): PermitState {
    const context = this.#context
    // An excluded member must not be able to cancel this peer's requests.
    const members = this.listOthers() ?? []
    const releasedAttempts = listForgottenReleases(this.state, this.#view, members)
    if (releasedAttempts !== context.annex.releasedAttempts)
      context.annex = changedFields(context.annex, { releasedAttempts })
    if (begun) return this.state
    const released = findEndedAttempt(this.state, this.#view, members, context.self)
    return recallPermits(this.state, { released, asking: 0 }, context.self)
  }
}

/**
 * Lets a new member start at a later roster (P6). A peer becomes active in roster 1 even if that roster does not list it, and
 * would then have to go through every roster, which needs the records of members that may be long gone. A peer that none of
 * its active rosters has listed has given no grant, so it is still a new member.
 */
function skipEarlierRosters(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  if (state.adopted <= state.active + 1) return state
  for (let number = 1; number <= state.active; number++)
    if (view.roster(number)?.members.includes(view.self) === true) return state
  const skipped = decidePermits({ ...state, active: 0 }, view, wish)
  return skipped.active > state.active ? skipped : state
}

const isInstalled = (object: ObjectView | undefined): boolean => object !== undefined && object.state.current !== null

/** Whether another member counts as down while it does not serve an object (P8). */
function isExpectedToServe(context: PeerContext, name: string, record: ObjectRecord): boolean {
  // The member may not have ended a removed service yet, or may be unable to.
  if (context.removed.has(name)) return false
  if (record.version > 0) return true
  if (isPlacedElsewhere(record)) return false
  const newest = context.log.schema.versions(name).at(-1)
  if (newest !== undefined && isApplication(decodeVersion(newest.upgrade).kind)) return false
  if (BEGUN.has(record.phase) || isInstalled(context.objects.get(name))) return true
  // The stop of this peer takes nothing from a service that it does not run, unless that service is still outside of the peers' care.
  const isOutside = decodeVersion(newest?.upgrade)?.unit !== undefined || record.why?.kind === 'adoption'
  return isOutside && record.phase !== 'idle'
}

/** Builds the view of the group that the protocol reads. @param startedUnder the roster under which this peer gave grants at startup */
function permitView(
  context: PeerContext,
  view: View,
  group: string,
  reports: GrantReports,
  startedUnder: number
): GroupView {
  const { self, statements } = context
  /** A peer that was told to leave also counts as gone if it is not connected, because its last record may have been lost. */
  const isGone = (peer: string): boolean =>
    hasLeft(view.get(peer)) || (statements.leaveOrders(peer).length > 0 && !context.isConnected(peer))
  const isListed = (peer: string): boolean => statements.currentRoster(group)?.members.includes(peer) === true
  return {
    self,
    group,
    hash53: (text) => context.hash53(text),
    newestRoster: () => statements.newestRoster(group),
    roster: (number) => statements.roster(group, number),
    record: (peer) => {
      const permit = view.get(peer)?.permit ?? undefined
      if (permit === undefined || permit.group === group) return permit
      // The peer has moved to another group. Its attempt numbers carry over to that group, so its record still shows which of
      // its attempts in this group are released.
      return { ...permitRecord(noPermits, group), released: permit.released }
    },
    startedUnder,
    // A peer that is only in earlier rosters may be gone permanently. It released its permit before it left (O12).
    reported: (peer) => reports.has(peer) || (!isListed(peer) && isGone(peer)),
    get reportedRoster() {
      return reports.adopted
    },
    get reportedActive() {
      return reports.active
    },
    get suspended() {
      return context.duplicates === undefined ? undefined : describeDuplicates(context.duplicates)
    },
    excluded: (peer, roster) => statements.excluded(group, peer, roster),
    down: (peer: string, repair: Repair = 'none') => {
      const record = view.get(peer)
      if (record === undefined) return 'has sent no record'
      if (hasLeft(record)) return 'has left'
      if (!context.isConnected(peer) || reports.isOutdated(peer)) return 'cannot be reached'
      // The member may not know of its exclusion yet (P10).
      if (record.permit?.holding === true && statements.excluded(group, peer, record.permit.askedUnder))
        return 'still uses a permit from before its exclusion'
      const annex = repair === 'none' ? undefined : view.annexes.get(peer)?.annex
      const isIgnored = (name: string): boolean =>
        annex !== undefined && mayRepairNextTo(repair === 'failed', readUnreadiness(annex, name))
      const objects = Object.entries(record.objects).filter(([name, one]) => isExpectedToServe(context, name, one))
      const stopped = objects.find(([name, { serving, phase }]) => !serving && (!isIgnored(name) || BEGUN.has(phase)))
      if (stopped !== undefined)
        return `${BEGUN.has(stopped[1].phase) ? 'is upgrading' : 'is not serving'} ${stopped[0]}`
      // A stopped member upgrades without a permit, so a permit alone would not protect its minimum ready time.
      const isUnproven = objects.some(([, one]) => one.serving && propertiesOf(one.why).member === 'down')
      return isUnproven ? 'is within its minimum ready time' : undefined
    }
  }
}
