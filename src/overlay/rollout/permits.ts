/**
 * Permits: never more than k of a group down for the upgrade (SPEC P). State-based: asks, grants and releases are
 * fields of signed records, so loss, duplication, reordering and replay of messages cannot break what holds:
 *
 *   P1  a holder has ⌊n·k/(k+1)⌋ + 1 own grants, of members of the roster it asked under, for this very attempt;
 *   P2  a member gives a grant only while it has fewer than k outstanding, inherited ones included, all of the same k;
 *   P3  a grant is durable before it is sent, and ends only with the holder's release, never by time;
 *   P4  attempts are durable and only grow; an attempt released is never granted again;
 *   P5  a member that adopted roster r gives no grant under an older one;
 *   P6  it gives grants under r only when a quorum of r − 1 adopted r (roster 1: at once), and then counts what those
 *       members have outstanding as its own burden (inherited);
 *   P14 after a disputed roster r − 1 it gives grants under r only when every member that either statement names has adopted r,
 *       and counts what any of them asks for or holds as its burden, too;
 *   P12 its disk may be an older copy: after each start a member counts every other one as the holder of a grant until
 *       that one reports itself what it asks for and holds, and its attempts go on above those of all earlier lives.
 *
 * k + 1 holders would need more than n·k grants of n members that give at most k each: impossible (P1, P2). Two rosters:
 * the quorum of adopters meets every quorum of r − 1, so every holder there, present or future, is inherited (P5, P6).
 */
import { peersInReason } from '../../format.ts'
import type { Roster } from '../../statements/statement-set.ts'
import type { Grant, PermitRecord } from '../protocol/record.ts'

/** Durable. `released` by holder: the newest known release (P4). */
export interface PermitState {
  adopted: number
  active: number
  attempt: number
  asking: number
  askedUnder: number
  unavailable: number
  holding: boolean
  grants: Grant[]
  released: Record<string, number>
}

export const noPermits: PermitState = {
  adopted: 0,
  active: 0,
  attempt: 0,
  asking: 0,
  askedUnder: 0,
  unavailable: 1,
  holding: false,
  grants: [],
  released: {}
}

/**
 * A record of this peer, of a life that its disk may not know of. Attempts go on from there where the clock was behind at the
 * start: members grant nothing that was released (P4). What was given back then is not held (P1).
 */
export function recallPermits(state: PermitState, said: PermitRecord, self: string): PermitState {
  const attempt = Math.max(said.released, said.asking)
  const isGivenBack = state.asking > 0 && said.released >= state.asking
  // The same record may come many times, from any neighbour.
  if (attempt <= state.attempt && !isGivenBack) return state
  const recalled = { ...state, attempt: Math.max(state.attempt, attempt) }
  return isGivenBack ? endAttempt(recalled, self) : recalled
}

/**
 * P4, P12: with what a peer starts. What it asked for is given back, unless its object is down with the permit. Attempts go
 * on by the clock: a life that this disk does not know of used lower ones.
 * @param begun the object has stopped serving for its upgrade
 * @param now ms
 */
export function startPermits(state: PermitState, self: string, begun: boolean, now: number): PermitState {
  const started = { ...state, attempt: Math.max(state.attempt, Math.floor(now)) }
  return state.asking > 0 && !begun ? endAttempt(started, self) : started
}

/**
 * P12: another member has reported an attempt that it asks for or holds. The attempt may rest on a grant that was given here and that
 * this disk does not know of. So it is a burden until its release: it takes the room of a grant, but its holder cannot count it as
 * one. The same holds for the grants which that member inherited from earlier rosters.
 * @param isFirst since the start: what it asks for later cannot rest on a grant of an earlier life
 */
export function noteReport(state: PermitState, holder: string, said: PermitRecord, isFirst: boolean): PermitState {
  const { asking: attempt, askedUnder: roster, unavailable, active } = said
  const asked = attempt === 0 || !isFirst ? [] : [{ holder, attempt, roster, unavailable, own: false }]
  const inherited = active <= state.active ? [] : said.grants.filter((one) => one.roster < active)
  const isKnown = (grant: Grant) =>
    state.grants.some((one) => one.holder === grant.holder && one.attempt >= grant.attempt) ||
    grant.attempt <= (state.released[grant.holder] ?? 0)
  const burdens = [...asked, ...inherited].filter((one) => !isKnown(one))
  if (burdens.length === 0) return state
  // Its earlier attempts are released by a later one.
  const others = state.grants.filter(({ holder }) => !burdens.some((one) => one.holder === holder))
  return { ...state, grants: [...others, ...burdens.map((one) => ({ ...one, own: false }))] }
}

const NO_PEERS: readonly string[] = []

/** What a member knows when it decides, by its own view. Safety rests on the signed records alone. */
export interface PermitView {
  self: string
  group: string
  newestRoster(): number
  roster(number: number): Roster | undefined
  /** The newest verified permit record of a member of this group. */
  record(peer: string): PermitRecord | undefined
  /** Whether an operator stated that a member is gone for good, as far as this roster goes (P10). */
  excluded(peer: string, roster: number): boolean
  /** Why a member counts as down, or undefined if it serves. */
  down(peer: string): string | undefined
  hash53(text: string): number
  /** The roster under which this peer granted when it started: its disk knows all that it granted under older ones. */
  readonly startedUnder: number
  /** Whether a member has itself sent its record since this peer started (P12). */
  reported(peer: string): boolean
  /** The newest roster that a member reported to have adopted, and the newest one under which one grants. */
  readonly reportedRoster: number
  readonly reportedActive: number
  /** Why this peer takes no part in permits, in one sentence; undefined if it does. */
  readonly suspended: string | undefined
}

/** The permit that the node needs: its k, or null for none. `begun`: the object has stopped serving, so only its end releases. */
export interface PermitWish {
  unavailable: number | null
  begun: boolean
}

export const quorum = (members: number, unavailable: number): number =>
  Math.floor((members * unavailable) / (unavailable + 1)) + 1

/** One step of the permit protocol: the state that follows from what is seen. The same object if nothing changes. */
export function decidePermits(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  let next = noteReleases(state, view)
  next = adopt(next, view)
  next = release(next, view, wish)
  next = ask(next, view, wish)
  next = grant(next, view)
  if (next.asking > 0 && !next.holding && mayHold(next, view)) next = { ...next, holding: true }
  return next
}

/** P3, P4, P10: a grant ends with the holder's own release, or its exclusion. */
function noteReleases(state: PermitState, view: PermitView): PermitState {
  let { released } = state
  for (const { holder } of state.grants) {
    const heard = holder === view.self ? releasedBy(state) : (view.record(holder)?.released ?? 0)
    if (heard > (released[holder] ?? 0)) released = { ...released, [holder]: heard }
  }
  const grants = state.grants.filter(
    ({ holder, attempt, roster }) => attempt > (released[holder] ?? 0) && !view.excluded(holder, roster)
  )
  if (released === state.released && grants.length === state.grants.length) return state
  return { ...state, released, grants }
}

const releasedBy = (state: PermitState): number => (state.asking > 0 ? state.asking - 1 : state.attempt)

/**
 * P12: members that may hold what this peer granted and does not know of, by its rosters up to this one. What is outstanding
 * under earlier ones, a member that grants under the last has taken over.
 */
export function unreported(view: PermitView, newest = view.newestRoster()): readonly string[] {
  let missing = NO_PEERS
  const first = Math.max(1, view.startedUnder, view.reportedActive)
  for (let number = first; number <= newest; number++) {
    const members = view.roster(number)?.members ?? NO_PEERS
    if (!members.includes(view.self)) continue
    for (const peer of members)
      if (peer !== view.self && !view.reported(peer) && !view.excluded(peer, number) && !missing.includes(peer))
        missing = [...missing, peer]
  }
  return missing
}

/** Members but `holder` that may hold a grant of this peer. */
function otherHolders(state: PermitState, view: PermitView, holder: string): string[] {
  const others = [...state.grants.map((one) => one.holder), ...unreported(view)]
  return [...new Set(others)].filter((peer) => peer !== holder)
}

/** P5: rosters that members adopted are there, whether this peer has their statements or not. */
const newestKnown = (view: PermitView): number => Math.max(view.newestRoster(), view.reportedRoster)

/** P5, P6. */
function adopt(state: PermitState, view: PermitView): PermitState {
  const newest = view.newestRoster()
  // Adopters of a later roster take its grants over from its record, so the record must have all of them (P12).
  const isWhole = state.adopted < newest && unreported(view, newest - 1).length === 0
  let next = isWhole ? { ...state, adopted: newest } : state
  while (next.active < next.adopted) {
    // A new member, which has given no grant, may start at any roster whose predecessor's quorum it knows.
    const candidates = next.active === 0 ? range(1, next.adopted).reverse() : [next.active + 1]
    const found = candidates.map((number) => activate(next, number, view)).find((activated) => activated !== undefined)
    if (found === undefined) return next
    next = found
  }
  return next
}

type Adopter = [peer: string, said: PermitRecord]

/** Members of the roster before that have adopted this one, and give no more grants under any earlier one. */
function adoptersOf(state: PermitState, number: number, before: Roster, view: PermitView): Adopter[] {
  return before.members.flatMap((peer): Adopter[] => {
    const said = peer === view.self ? permitRecord(state, view.group) : view.record(peer)
    return said !== undefined && said.adopted >= number && said.active >= number - 1 ? [[peer, said]] : []
  })
}

/** P14: members of a disputed roster that may still grant under it. */
function missingAdopters(state: PermitState, number: number, before: Roster, view: PermitView): string[] {
  const adopters = new Set(adoptersOf(state, number, before, view).map(([peer]) => peer))
  return before.members.filter((peer) => !adopters.has(peer) && !view.excluded(peer, number - 1))
}

/** What a member asks for or holds, as a burden. */
const attemptOf = (holder: string, { asking, askedUnder, unavailable }: PermitRecord): Grant[] =>
  asking === 0 ? [] : [{ holder, attempt: asking, roster: askedUnder, unavailable, own: false }]

function activate(state: PermitState, number: number, view: PermitView): PermitState | undefined {
  if (number === 1) return { ...state, active: 1 }
  const before = view.roster(number - 1)
  if (before === undefined) return undefined
  const adopters = adoptersOf(state, number, before, view)
  // A majority meets every quorum of holders, whatever their k: quorum(n, k) ≥ quorum(n, 1). Under a disputed roster quorums need not meet.
  const isEnough = before.disputed
    ? missingAdopters(state, number, before, view).length === 0
    : adopters.length >= quorum(before.members.length, 1)
  if (!isEnough) return undefined
  const burdens = before.disputed ? adopters.flatMap(([holder, said]) => attemptOf(holder, said)) : []
  let { grants } = state
  for (const grant of [...adopters.flatMap(([, said]) => said.grants), ...burdens]) {
    const known = grants.some((one) => one.holder === grant.holder && one.attempt === grant.attempt)
    if (known || grant.roster >= number) continue
    if (grant.attempt <= (state.released[grant.holder] ?? 0) || view.excluded(grant.holder, grant.roster)) continue
    grants = [...grants, { ...grant, own: false }]
  }
  return { ...state, active: number, grants }
}

/** Releases an attempt that is not needed any more, and one short of the quorum while an earlier member asks. */
function release(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  if (state.asking === 0 || wish.begun) return state
  const unwanted = wish.unavailable === null || (!state.holding && wish.unavailable !== state.unavailable)
  const outdated = !state.holding && state.askedUnder !== state.active
  const yields = !state.holding && !mayHold(state, view) && earlierAsker(state, view) !== undefined
  // A peer that may not begin must not block others: the member that is down may need a permit to come up again (P8).
  const hindered = permitObstacle(state, view) !== undefined
  return unwanted || outdated || yields || hindered ? endAttempt(state, view.self) : state
}

/** The holder's release of its attempt: for ever (P4). */
export function endAttempt(state: PermitState, self: string): PermitState {
  const released = { ...state.released, [self]: state.attempt }
  return {
    ...state,
    asking: 0,
    askedUnder: 0,
    holding: false,
    released,
    grants: state.grants.filter((grant) => grant.holder !== self)
  }
}

function ask(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  if (wish.unavailable === null || wish.begun || state.asking > 0) return state
  const candidate = { ...state, askedUnder: state.active, unavailable: wish.unavailable }
  if (permitObstacle(candidate, view) !== undefined || earlierAsker(candidate, view) !== undefined) return state
  return { ...candidate, attempt: state.attempt + 1, asking: state.attempt + 1 }
}

/** Grants to askers in the order of a salted hash, this peer included. */
function grant(state: PermitState, view: PermitView): PermitState {
  const roster = view.roster(state.active)
  if (roster === undefined || roster.disputed || state.active !== state.adopted || !roster.members.includes(view.self))
    return state
  // P5, P12: a roster that others adopted may be one that an earlier life of this peer had adopted, too.
  if (view.suspended !== undefined || state.adopted < newestKnown(view)) return state
  let { grants } = state
  for (const holder of inOrder(roster, view)) {
    const asked = holder === view.self ? permitRecord(state, view.group) : view.record(holder)
    if (asked === undefined || asked.asking === 0 || asked.askedUnder !== state.active) continue
    const { asking: attempt, unavailable } = asked
    if (view.excluded(holder, state.active)) continue
    if (attempt <= (state.released[holder] ?? 0)) continue
    const known = grants.find((one) => one.holder === holder)
    // P12: an attempt that is only known from its holder's report becomes a grant of this member if there is room for it.
    if (known !== undefined && (known.own || known.attempt !== attempt || known.roster !== state.active)) continue
    const others = otherHolders({ ...state, grants }, view, holder)
    const sameK = grants.every((one) => one.unavailable === unavailable)
    if (others.length >= unavailable || !sameK) continue
    const rest = grants.filter((one) => one !== known)
    grants = [...rest, { holder, attempt, roster: state.active, unavailable, own: true }]
  }
  return grants === state.grants ? state : { ...state, grants }
}

/**
 * P12: whether the permit of a peer that started while its object was down with it stands: its quorum is counted again, by
 * what the members report since. An older copy may hold a permit that was given back. Undefined: not known yet.
 */
export function provesPermit(state: PermitState, view: PermitView): boolean | undefined {
  const roster = view.roster(state.askedUnder)
  // Members of a later roster may have taken it over, and dropped it when it was given back.
  if (!state.holding || roster === undefined || roster.number < newestKnown(view)) return false
  const needed = quorum(roster.members.length, state.unavailable)
  const granters = grantsFor(
    state,
    view,
    roster.members.filter((peer) => peer === view.self || view.reported(peer))
  )
  const isOwnGood = otherHolders(state, view, view.self).length < state.unavailable
  const good = granters.filter((peer) => peer !== view.self || isOwnGood)
  if (good.length >= needed) return true
  return granters.length < needed && unreported(view).length === 0 ? false : undefined
}

/** It has the quorum, and no more than k members would be down with it. */
function mayHold(state: PermitState, view: PermitView): boolean {
  const roster = view.roster(state.askedUnder)
  return (
    roster !== undefined &&
    permitObstacle(state, view) === undefined &&
    grantsFor(state, view, roster.members).length >= quorum(roster.members.length, state.unavailable)
  )
}

/** Of these members those that granted what this peer asks for, or holds. */
function grantsFor(state: PermitState, view: PermitView, members: readonly string[]): string[] {
  return members.filter((peer) => {
    const grants = peer === view.self ? state.grants : (view.record(peer)?.grants ?? [])
    return grants.some(
      (one) => one.own && one.holder === view.self && one.attempt === state.asking && one.roster === state.askedUnder
    )
  })
}

const sayDisputed = ({ group, number }: Roster): string =>
  `roster ${number} of group ${group} is disputed: two statements name different members; sign the next roster: upstart roster --group ${group}`

const sayMissing = ({ group, number }: Roster, missing: readonly string[]): string =>
  `roster ${number} of group ${group} was disputed, so roster ${number + 1} waits until ${peersInReason(...missing)} adopted it; exclude members that are gone for good: upstart exclude`

const sayUnreported = (missing: readonly string[]): string =>
  `waits for reports of ${peersInReason(...missing)}: after a start a peer does not know all that it granted`

/** Why no permit can be asked for now, in one sentence; undefined if it can. */
export function permitObstacle(state: PermitState, view: PermitView): string | undefined {
  if (view.suspended !== undefined) return view.suspended
  const newest = view.newestRoster()
  if (state.adopted < newest) return sayUnreported(unreported(view, newest - 1))
  if (state.active === 0 || state.active !== state.adopted) {
    if (state.adopted === 0) return `group ${view.group} has no roster; sign one: upstart roster --group ${view.group}`
    const before = view.roster(state.adopted - 1)
    const missing = before?.disputed === true ? missingAdopters(state, state.adopted, before, view) : []
    if (missing.length > 0) return sayMissing(before!, missing)
    return `roster ${state.adopted} of group ${view.group} waits until a majority of roster ${state.active === 0 ? state.adopted - 1 : state.active} adopted it`
  }
  const roster = view.roster(state.askedUnder === 0 ? state.active : state.askedUnder)
  if (roster === undefined) return `roster ${state.askedUnder} of group ${view.group} is not known`
  if (roster.disputed) return sayDisputed(roster)
  if (!roster.members.includes(view.self))
    return `this peer is not in roster ${roster.number} of group ${view.group}; sign the next roster: upstart roster --group ${view.group}`
  if (view.excluded(view.self, roster.number))
    return `this peer is excluded from group ${view.group}; a new roster that names it admits it again`
  const others = roster.members.filter((peer) => peer !== view.self && !view.excluded(peer, roster.number))
  const needed = quorum(roster.members.length, state.unavailable)
  if (others.length + 1 < needed)
    return `of roster ${roster.number} of group ${view.group} ${others.length + 1} of ${roster.members.length} are not excluded, and a permit needs ${needed} grants; sign roster ${roster.number + 1} without those excluded`
  const down = others.map((peer) => ({ peer, why: view.down(peer) }))
  const missing = down.filter((one) => one.why !== undefined)
  const silent = unreported(view)
  if (missing.length < state.unavailable) return silent.length < state.unavailable ? undefined : sayUnreported(silent)
  // `upstart doctor` finds ⟨peer⟩ ⟨why⟩ in this text, of every release.
  const causes = missing.map((one) => `${peersInReason(one.peer)} ${one.why}`).join(', ')
  const members = state.unavailable === 1 ? '1 member' : `${state.unavailable} members`
  return `waits since ${causes}: at most ${members} of group ${view.group} may be down`
}

/** One sentence for operators: where the permit stands. */
export function explainPermit(state: PermitState, view: PermitView, unavailable: number): string {
  const candidate = state.asking > 0 ? state : { ...state, askedUnder: state.active, unavailable }
  const obstacle = permitObstacle(candidate, view)
  if (obstacle !== undefined) return obstacle
  if (state.asking === 0) {
    const earlier = earlierAsker(candidate, view)
    return earlier === undefined
      ? `asks group ${view.group} for a permit`
      : `waits for ${peersInReason(earlier)}, the next member of group ${view.group} to get a permit`
  }
  const roster = view.roster(state.askedUnder)!
  return `has ${grantsFor(state, view, roster.members).length} of the ${quorum(roster.members.length, state.unavailable)} grants that a permit of group ${view.group} needs`
}

/** The members that keep this one from its permit: those down, the next one in order, or the holders of missing grants. */
export function permitBlockers(state: PermitState, view: PermitView, unavailable: number): string[] {
  const candidate = state.asking > 0 ? state : { ...state, askedUnder: state.active, unavailable }
  const roster = view.roster(candidate.askedUnder)
  // No member can help a peer that the roster does not name.
  if (roster?.members.includes(view.self) !== true) return []
  const others = roster.members.filter((peer) => peer !== view.self && !view.excluded(peer, roster.number))
  const down = others.filter((peer) => view.down(peer) !== undefined)
  if (down.length >= candidate.unavailable) return down
  const silent = unreported(view)
  if (silent.length >= candidate.unavailable) return [...silent]
  const earlier = state.asking === 0 ? earlierAsker(candidate, view) : undefined
  if (earlier !== undefined) return [earlier]
  const given = [...state.grants, ...others.flatMap((peer) => view.record(peer)?.grants ?? [])]
  return [...new Set(given.map((one) => one.holder))].filter((peer) => peer !== view.self)
}

/** An earlier member in salted order that asks, has not its quorum yet, and can be reached. */
function earlierAsker(state: PermitState, view: PermitView): string | undefined {
  const roster = view.roster(state.askedUnder)
  if (roster === undefined) return undefined
  for (const peer of inOrder(roster, view)) {
    if (peer === view.self) return undefined
    const record = view.record(peer)
    if (view.excluded(peer, state.askedUnder)) continue
    const waits = record !== undefined && record.asking > 0 && !record.holding && record.askedUnder === state.askedUnder
    if (waits && view.down(peer) === undefined) return peer
  }
  return undefined
}

/** Members by salted hash. Rosters are shared, and never change. */
const ORDERS = new WeakMap<Roster, readonly string[]>()

function inOrder(roster: Roster, view: Pick<PermitView, 'hash53'>): readonly string[] {
  const known = ORDERS.get(roster)
  if (known !== undefined) return known
  const places = new Map(roster.members.map((peer) => [peer, view.hash53(`${roster.group}/${roster.number}/${peer}`)]))
  const order = [...roster.members].sort((a, b) => places.get(a)! - places.get(b)! || (a < b ? -1 : 1))
  ORDERS.set(roster, order)
  return order
}

export function permitRecord(state: PermitState, group: string): PermitRecord {
  const { adopted, active, asking, askedUnder, unavailable, holding, grants } = state
  return { group, adopted, active, asking, askedUnder, unavailable, holding, released: releasedBy(state), grants }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, i) => from + i)
