/** The permit of one peer: the object that asks for it or holds it, and this peer's durable part in the permits of its group (SPEC P). */

import { PHRASES } from '../../earlier-releases.ts'
import type { View } from '../gossip/view.ts'
import { describeDuplicates } from '../membership/duplicate-election.ts'
import type { Membership } from '../membership/membership.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, type PeerRecord, type PermitRecord } from '../protocol/record.ts'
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
  recallPermits,
  startPermits
} from './permits.ts'

/** After its start a peer that is down with a permit waits so long for members to confirm it, ms. */
const PROOF_MS = 10_000

/** An object that may want a permit. */
interface Asker {
  readonly state: { readonly object: string }
  readonly wish: PermitWish
}

/** All that `decidePermits` reads, at a time when nothing followed from it. */
interface Settled {
  readonly state: PermitState
  readonly unavailable: number | null
  readonly begun: boolean
  readonly records: number
  readonly statements: number
  readonly reports: number
  readonly connected: readonly string[]
}

export class OwnPermit {
  state: PermitState
  /** The object that asks for it, or holds it: one at a time. */
  #owner = ''
  /** Undefined without a group. */
  readonly #permitView: PermitView | undefined
  readonly #reports: GrantReports
  readonly #context: PeerContext
  readonly #view: View
  readonly #membership: Membership
  #settled: Settled | undefined
  /** What the own record says of `state`. */
  #record: { readonly of: PermitState; readonly said: PermitRecord } | undefined
  /** Until when members may confirm the permit with which an object was down at the start, ms; undefined: they need not. */
  #provedBy: number | undefined

  /** @param kept what an earlier life persisted as `permit` */
  constructor(context: PeerContext, view: View, membership: Membership, kept: unknown) {
    this.state = (kept as PermitState | undefined) ?? noPermits
    this.#context = context
    this.#view = view
    this.#membership = membership
    this.#reports = new GrantReports(context, membership)
    const { group } = context
    if (group !== null) this.#permitView = permitView(context, view, group, this.#reports, this.state.active)
  }

  /** The process starts (P12). `begun`: an object is down for its upgrade. */
  start(begun: boolean, now: number): void {
    if (this.#permitView === undefined) return
    this.#persist(startPermits(this.state, this.#permitView.self, begun, now))
    if (this.state.holding) this.#provedBy = now + PROOF_MS
  }

  /** A member of the group has sent its own record. */
  onReport({ peer, group, permit }: PeerRecord): void {
    if (this.#permitView === undefined || group !== this.#permitView.group) return
    const said = permit?.group === group ? permit : undefined
    const isFirst = !this.#reports.has(peer)
    if (!this.#reports.receive(peer, said)) return
    if (said !== undefined) this.#persist(noteReport(this.state, peer, said, isFirst))
    this.#context.report('grants')
  }

  /** No other process has this peer's identity any more (SPEC I9): members have to report again, as after a start. */
  onDuplicatesEnded(): void {
    this.#reports.reset()
  }

  /** The next `decide` evaluates everything again (SPEC M76). */
  recheck(): void {
    this.#settled = undefined
  }

  /** Asks members for their reports. Returns when to run again, ms. */
  tick(now: number): number {
    return this.#permitView === undefined ? Number.POSITIVE_INFINITY : this.#reports.tick(now)
  }

  /**
   * Whether an object that was down with a permit when this process started may go on with its upgrade. A number: not known
   * yet, and the time at which it rolls back without an answer, ms.
   */
  mayGoOn(now: number): boolean | number {
    if (this.#provedBy === undefined || this.#permitView === undefined) return true
    const isProven = provesPermit(this.state, this.#permitView) ?? (now >= this.#provedBy ? false : undefined)
    if (isProven === true) this.#provedBy = undefined
    return isProven ?? this.#provedBy!
  }

  get record(): PermitRecord | null {
    if (this.#permitView === undefined) return null
    if (this.#record?.of !== this.state)
      this.#record = { of: this.state, said: permitRecord(this.state, this.#permitView.group) }
    return this.#record.said
  }

  /** Takes over what an earlier process of this peer signed, which its disk may not know of. */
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

  isHeldFor(object: string): boolean {
    return this.state.holding && this.#owner === object
  }

  /** There is no peer to ask (S20): the fleet has no groups, or this peer never knew another, and no roster names members of its group. */
  get isNeedless(): boolean {
    if (this.#permitView === undefined) return !this.#context.statements.hasRosters
    return this.#membership.isAlone && this.#permitView.newestRoster() === 0
  }

  /** Why this peer has no permit yet, for operators, and the members that it waits for. */
  explain(unavailable: number): { sentence: string; peers: string[] } {
    if (this.#permitView === undefined) {
      const sentence =
        'its schedule is rolling by group, the fleet has rosters, but this peer has no group; start it with --group'
      return { sentence, peers: [] }
    }
    const sentence = explainPermit(this.state, this.#permitView, unavailable)
    return { sentence, peers: permitBlockers(this.state, this.#permitView, unavailable) }
  }

  /** How many other members of the newest roster serve, without those excluded. */
  otherMembers(): { group: string; serving: number; down: number } | undefined {
    const view = this.#permitView
    if (view === undefined) return undefined
    const { group } = view
    const number = view.newestRoster()
    const roster = view.roster(number)
    if (roster === undefined) return undefined
    const others = roster.members.filter((peer) => peer !== view.self && !view.excluded(peer, number))
    const down = others.filter((peer) => view.down(peer) !== undefined).length
    return { group, serving: others.length - down, down }
  }

  /**
   * One step of the protocol. Returns whether anything changed. While another process has this peer's identity (SPEC I9)
   * nothing is granted or asked for, and what has not begun is given back; what was granted counts on.
   */
  decide(objects: readonly Asker[]): boolean {
    if (this.#permitView === undefined) return false
    if (this.#context.duplicates !== undefined) return this.#suspend(objects)
    const owner = this.#nextOwner(objects)
    const moved = this.#owner !== (owner?.state.object ?? '')
    this.#owner = owner?.state.object ?? ''
    const wish = owner?.wish ?? { unavailable: null, begun: false }
    // A permit that members did not confirm cannot be used for the next upgrade.
    if (this.#provedBy !== undefined && !wish.begun) {
      this.#provedBy = undefined
      this.#persist(endAttempt(this.state, this.#permitView.self))
    }
    if (this.#isSettled(wish)) return moved && this.state.holding
    const next = decidePermits(this.state, this.#permitView, wish)
    if (next === this.state) {
      this.#settle(wish)
      // Held for another object now: it may begin.
      return moved && next.holding
    }
    this.state = next
    this.#context.outbox.persist('permit', next)
    return true
  }

  /** One that is down for its upgrade, else the one that asks already, else the first that needs a permit. */
  #nextOwner(objects: readonly Asker[]): Asker | undefined {
    let first: Asker | undefined
    let last: Asker | undefined
    for (let at = 0; at < objects.length; at++) {
      const object = objects[at]!
      const { begun, unavailable } = object.wish
      if (begun) return object
      if (unavailable === null) continue
      first ??= object
      if (object.state.object === this.#owner) last ??= object
    }
    return last ?? first
  }

  /** Whether all is as it was when nothing followed from it: most steps of a peer change nothing that permits depend on. */
  #isSettled({ unavailable, begun }: PermitWish): boolean {
    const settled = this.#settled
    return (
      settled !== undefined &&
      settled.state === this.state &&
      settled.unavailable === unavailable &&
      settled.begun === begun &&
      settled.records === this.#view.changes &&
      settled.statements === this.#context.statements.size &&
      settled.reports === this.#reports.changes &&
      settled.connected === this.#context.connected
    )
  }

  #settle({ unavailable, begun }: PermitWish): void {
    const { statements, connected } = this.#context
    const records = this.#view.changes
    const reports = this.#reports.changes
    this.#settled = { state: this.state, unavailable, begun, records, statements: statements.size, reports, connected }
  }

  #suspend(objects: readonly Asker[]): boolean {
    const isUsed = objects.some((object) => object.wish.begun)
    if (this.state.asking === 0 || isUsed) return false
    this.state = endAttempt(this.state, this.#permitView!.self)
    this.#context.outbox.persist('permit', this.state)
    return true
  }
}

/** What this peer knows of its group when it decides about permits. @param startedUnder the roster under which this peer granted when it started */
function permitView(
  context: PeerContext,
  view: View,
  group: string,
  reports: GrantReports,
  startedUnder: number
): PermitView {
  const { self, statements } = context
  /** The last record of a peer that was ordered to leave may be lost: then it is enough that it is not connected. */
  const isGone = (peer: string): boolean =>
    hasLeft(view.get(peer)) || (statements.leaveOrders(peer).length > 0 && !context.isConnected(peer))
  const isListed = (peer: string): boolean =>
    statements.roster(group, statements.newestRoster(group))?.members.includes(peer) === true
  return {
    self,
    group,
    hash53: (text) => context.hash53(text),
    newestRoster: () => statements.newestRoster(group),
    roster: (number) => statements.roster(group, number),
    record: (peer) => {
      const permit = view.get(peer)?.permit ?? undefined
      if (permit === undefined || permit.group === group) return permit
      // It started in another group since. Attempts go on there, so its record releases what it asked for in this one.
      return { ...permitRecord(noPermits, group), released: permit.released }
    },
    startedUnder,
    // A peer that only earlier rosters name may be gone for good: it gives its permit back before it leaves (O12).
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
    down: (peer) => {
      const record = view.get(peer)
      if (record === undefined) return PHRASES.noRecord
      if (hasLeft(record)) return 'has left'
      if (!context.isConnected(peer)) return PHRASES.unreachable
      const stopped = Object.values(record.objects).find((object) => !object.serving)
      return stopped === undefined ? undefined : `does not serve (${stopped.phase})`
    }
  }
}
