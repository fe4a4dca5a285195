/**
 * The permit protocol ensures that at most k of a group's n members are down for a planned stop at once (SPEC P). A member needs
 * grants from a quorum to hold a permit. Requests, grants and releases are fields of signed records, so lost, duplicated,
 * reordered or replayed messages cannot break these invariants:
 *
 * - P1: A holder has ⌊n·k/(k+1)⌋ + 1 direct grants for its current attempt, from members of the roster named in its request.
 * - P2: A member gives a grant only while it has fewer than k outstanding grants, including inherited ones, all for the same k.
 * - P3: A grant is durable before it is sent. It ends only when the holder releases it, never by a timeout.
 * - P4: Attempt numbers are durable and only grow. A released attempt is never granted again.
 * - P5: A member that has adopted roster r gives no grant under an older roster.
 * - P6: A member gives grants under r only after a quorum of roster r − 1 has adopted r (immediately for roster 1). It inherits the
 *   outstanding grants of that quorum, which count against its own limit.
 * - P14: If roster r − 1 is disputed, every member of both conflicting rosters must adopt r first. Everything that those
 *   members request or hold is inherited too.
 * - P12: A member's disk may be an older copy. After each start, it therefore assumes that every other member holds one of its
 *   grants until that member reports its state. Its attempt numbers continue above those of all earlier runs.
 *
 * k + 1 holders would need more than n·k grants, but n members give at most k each (P1, P2). Across two rosters, the quorum of
 * adopters intersects every quorum of roster r − 1, so every current or future holder under r − 1 is inherited (P5, P6).
 */
import { peersInReason } from '../../../format.ts'
import type { Roster } from '../../../statements/statement-set.ts'
import type { Grant, PermitRecord } from '../../protocol/record.ts'

/** A member's durable state. `released` holds the newest known released attempt of each holder (P4). */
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
 * Merges a record from an earlier run of this peer, because the record may be newer than the disk. Attempt numbers continue
 * from that record: the clock may have been behind at startup, and members never grant an attempt number that was already
 * released (P4). If the record shows a permit as released, the permit is dropped (P1).
 */
export function recallPermits(
  state: PermitState,
  said: Pick<PermitRecord, 'released' | 'asking'>,
  self: string
): PermitState {
  const attempt = Math.max(said.released, said.asking)
  const isReleased = state.asking > 0 && said.released >= state.asking
  // The same record may arrive many times, from any neighbour.
  if (attempt <= state.attempt && !isReleased) return state
  const recalled = { ...state, attempt: Math.max(state.attempt, attempt) }
  return isReleased ? endAttempt(recalled, self) : recalled
}

/**
 * Returns the state with which a peer starts (P4, P12). Any request is released, unless the object holds the permit and is down
 * for its upgrade. Attempt numbers are taken from the clock, so that they exceed those of any run that this disk has no record
 * of.
 * @param begun whether the object has stopped serving for its upgrade
 * @param now the time in milliseconds
 */
export function startPermits(state: PermitState, self: string, begun: boolean, now: number): PermitState {
  const started = { ...state, attempt: Math.max(state.attempt, Math.floor(now)) }
  return state.asking > 0 && !begun ? endAttempt(started, self) : started
}

/**
 * Records an attempt that another member reports as requested or held (P12). The attempt may rely on a grant that this member
 * gave but that is missing from its disk. The attempt is therefore a *burden* until it is released: it occupies a grant slot,
 * but does not count as a vote. The same applies to the grants that the other member inherited from earlier rosters.
 * @param isFirst whether this is the member's first report since startup. Later requests cannot rely on a grant of an earlier
 * run.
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
  // A holder's new attempt implies that its earlier attempts are released.
  const others = state.grants.filter(({ holder }) => !burdens.some((one) => one.holder === holder))
  return { ...state, grants: [...others, ...burdens.map((one) => ({ ...one, own: false }))] }
}

const NO_PEERS: readonly string[] = []

/** A member's local knowledge of its group. Safety depends only on the signed records. */
export interface PermitView {
  self: string
  group: string
  newestRoster(): number
  roster(number: number): Roster | undefined
  /** Returns the newest verified permit record of a member of this group. */
  record(peer: string): PermitRecord | undefined
  /** Whether an operator has permanently excluded a member from this roster (P10). */
  excluded(peer: string, roster: number): boolean
  /** Returns why a member counts as down, or undefined if it is serving. */
  down(peer: string): string | undefined
  hash53(text: string): number
  /**
   * The roster under which this peer gave grants at startup. All the grants that the peer gave under older rosters are recorded
   * on its disk.
   */
  readonly startedUnder: number
  /** Whether a member has sent its own record since this peer started (P12). */
  reported(peer: string): boolean
  /** The newest roster that any member has reported as adopted, and the newest roster under which any member gives grants. */
  readonly reportedRoster: number
  readonly reportedActive: number
  /** A sentence that says why this peer is not taking part in permits, or undefined if it is. */
  readonly suspended: string | undefined
}

/**
 * The permit that the node needs. `unavailable` is its k, or null if no permit is needed. `begun` means that the object has
 * stopped serving, so the permit must be kept until the upgrade ends.
 */
export interface PermitWish {
  unavailable: number | null
  begun: boolean
}

export const quorum = (members: number, unavailable: number): number =>
  Math.floor((members * unavailable) / (unavailable + 1)) + 1

/** Runs one step of the protocol and returns the new state, or `state` itself if nothing changes. */
export function decidePermits(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  let next = noteReleases(state, view)
  next = adopt(next, view)
  next = release(next, view, wish)
  next = ask(next, view, wish)
  next = grant(next, view)
  if (next.asking > 0 && !next.holding && mayHold(next, view)) next = { ...next, holding: true }
  return next
}

/** Drops the grants whose holders have released them or have been excluded (P3, P4, P10). */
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
 * Returns the members that may hold a grant which this peer has forgotten, from all rosters up to `newest` (P12). A roster is
 * skipped if a member already gives grants under a later roster, because that member has inherited the skipped roster's
 * outstanding grants.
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

/** Returns the members other than `holder` that may hold a grant from this peer. */
function otherHolders(state: PermitState, view: PermitView, holder: string): string[] {
  const others = [...state.grants.map((one) => one.holder), ...unreported(view)]
  return [...new Set(others)].filter((peer) => peer !== holder)
}

/** Includes the rosters that other members have adopted, even if this peer does not have their statements yet (P5). */
const newestKnown = (view: PermitView): number => Math.max(view.newestRoster(), view.reportedRoster)

/** Adopts the newest roster, and starts to give grants under it once that is safe (P5, P6). */
function adopt(state: PermitState, view: PermitView): PermitState {
  const newest = view.newestRoster()
  // When this member adopts a roster, other members inherit its grants from its record, so the record must be complete first
  // (P12).
  const isWhole = state.adopted < newest && unreported(view, newest - 1).length === 0
  let next = isWhole ? { ...state, adopted: newest } : state
  while (next.active < next.adopted) {
    // A new member has given no grants, so it may start at any roster that a quorum of the previous roster has adopted.
    const candidates = next.active === 0 ? range(1, next.adopted).reverse() : [next.active + 1]
    const found = candidates.map((number) => activate(next, number, view)).find((activated) => activated !== undefined)
    if (found === undefined) return next
    next = found
  }
  return next
}

type Adopter = [peer: string, said: PermitRecord]

/** Returns the members of the previous roster that have adopted roster `number`, and so give no more grants under earlier rosters. */
function adoptersOf(state: PermitState, number: number, before: Roster, view: PermitView): Adopter[] {
  return before.members.flatMap((peer): Adopter[] => {
    const said = peer === view.self ? permitRecord(state, view.group) : view.record(peer)
    return said !== undefined && said.adopted >= number && said.active >= number - 1 ? [[peer, said]] : []
  })
}

/** Returns the members of a disputed roster that may still give grants under it (P14). */
function missingAdopters(state: PermitState, number: number, before: Roster, view: PermitView): string[] {
  const adopters = new Set(adoptersOf(state, number, before, view).map(([peer]) => peer))
  return before.members.filter((peer) => !adopters.has(peer) && !view.excluded(peer, number - 1))
}

/** Returns a member's requested or held attempt as an inherited grant. */
const attemptOf = (holder: string, { asking, askedUnder, unavailable }: PermitRecord): Grant[] =>
  asking === 0 ? [] : [{ holder, attempt: asking, roster: askedUnder, unavailable, own: false }]

function activate(state: PermitState, number: number, view: PermitView): PermitState | undefined {
  if (number === 1) return { ...state, active: 1 }
  const before = view.roster(number - 1)
  if (before === undefined) return undefined
  const adopters = adoptersOf(state, number, before, view)
  // A majority intersects every holder's quorum for any k, because quorum(n, k) ≥ quorum(n, 1). A majority is not enough for a
  // disputed roster.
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

/** Releases an attempt if it is no longer needed, or if it lacks a quorum while a member with a higher priority is asking. */
function release(state: PermitState, view: PermitView, wish: PermitWish): PermitState {
  if (state.asking === 0 || wish.begun) return state
  // A permit that passes to another object or to a turn is only good for the same k or a larger k.
  const unwanted =
    wish.unavailable === null ||
    (state.holding ? wish.unavailable < state.unavailable : wish.unavailable !== state.unavailable)
  const outdated = !state.holding && state.askedUnder !== state.active
  const yields = !state.holding && !mayHold(state, view) && earlierAsker(state, view) !== undefined
  // A peer that cannot start its upgrade must not block others, because the member that is down may need a permit to recover
  // (P8).
  const hindered = permitObstacle(state, view) !== undefined
  return unwanted || outdated || yields || hindered ? endAttempt(state, view.self) : state
}

/** Releases this peer's attempt permanently (P4). */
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

/** Gives grants to the members that are asking, including this peer, in the order of a salted hash. */
function grant(state: PermitState, view: PermitView): PermitState {
  const roster = view.roster(state.active)
  if (roster === undefined || roster.disputed || state.active !== state.adopted || !roster.members.includes(view.self))
    return state
  // If other members have adopted a roster, an earlier run of this peer may have adopted it too (P5, P12).
  if (view.suspended !== undefined || state.adopted < newestKnown(view)) return state
  let { grants } = state
  for (const holder of inOrder(roster, view)) {
    const asked = holder === view.self ? permitRecord(state, view.group) : view.record(holder)
    if (asked === undefined || asked.asking === 0 || asked.askedUnder !== state.active) continue
    const { asking: attempt, unavailable } = asked
    if (view.excluded(holder, state.active)) continue
    if (attempt <= (state.released[holder] ?? 0)) continue
    const known = grants.find((one) => one.holder === holder)
    // An attempt that is known only from its holder's report becomes a real grant if there is room for it (P12).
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
 * Whether the permit of a peer that restarted during its upgrade is still valid, or undefined if that is not known yet (P12).
 * The quorum is counted again from the members' new reports, because an older copy of the disk may hold a permit that has since
 * been released.
 */
export function provesPermit(state: PermitState, view: PermitView): boolean | undefined {
  const roster = view.roster(state.askedUnder)
  // The members of a later roster may have inherited the permit, and dropped it when it was released.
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

/** Whether this peer has a quorum, and at most k members would be down if it stopped. */
function mayHold(state: PermitState, view: PermitView): boolean {
  const roster = view.roster(state.askedUnder)
  return (
    roster !== undefined &&
    permitObstacle(state, view) === undefined &&
    grantsFor(state, view, roster.members).length >= quorum(roster.members.length, state.unavailable)
  )
}

/** Returns the given members that have granted this peer's current attempt. */
function grantsFor(state: PermitState, view: PermitView, members: readonly string[]): string[] {
  return members.filter((peer) => {
    const grants = peer === view.self ? state.grants : (view.record(peer)?.grants ?? [])
    return grants.some(
      (one) => one.own && one.holder === view.self && one.attempt === state.asking && one.roster === state.askedUnder
    )
  })
}

const describeDisputed = ({ group, number }: Roster): string =>
  `roster ${number} of group ${group} is disputed, because two statements list different members; sign the next roster: upstart roster --group ${group}`

const describeMissing = ({ group, number }: Roster, missing: readonly string[]): string =>
  `roster ${number} of group ${group} was disputed, so roster ${number + 1} must first be adopted by ${peersInReason(...missing)}; exclude members that are permanently gone: upstart exclude`

const describeUnreported = (missing: readonly string[]): string =>
  `waits for reports from ${peersInReason(...missing)}: after a restart, this peer has to confirm which permits it has granted`

/** Returns a sentence that says why no permit can be requested now, or undefined if one can. */
export function permitObstacle(state: PermitState, view: PermitView): string | undefined {
  if (view.suspended !== undefined) return view.suspended
  const newest = view.newestRoster()
  if (state.adopted < newest) return describeUnreported(unreported(view, newest - 1))
  if (state.active === 0 || state.active !== state.adopted) {
    if (state.adopted === 0) return `group ${view.group} has no roster; sign one: upstart roster --group ${view.group}`
    const before = view.roster(state.adopted - 1)
    const missing = before?.disputed === true ? missingAdopters(state, state.adopted, before, view) : []
    if (missing.length > 0) return describeMissing(before!, missing)
    return `roster ${state.adopted} of group ${view.group} cannot take effect until a majority of roster ${state.active === 0 ? state.adopted - 1 : state.active} has adopted it`
  }
  const roster = view.roster(state.askedUnder === 0 ? state.active : state.askedUnder)
  if (roster === undefined) return `roster ${state.askedUnder} of group ${view.group} is not known`
  if (roster.disputed) return describeDisputed(roster)
  if (!roster.members.includes(view.self))
    return `this peer is not in roster ${roster.number} of group ${view.group}; sign the next roster: upstart roster --group ${view.group}`
  if (view.excluded(view.self, roster.number))
    return `this peer is excluded from group ${view.group}; to readmit it, sign a new roster that lists it`
  const others = roster.members.filter((peer) => peer !== view.self && !view.excluded(peer, roster.number))
  const needed = quorum(roster.members.length, state.unavailable)
  if (others.length + 1 < needed)
    return `a permit needs ${needed} grants, but exclusions leave only ${others.length + 1} of the ${roster.members.length} members in roster ${roster.number} of group ${view.group}; sign roster ${roster.number + 1} without the excluded members`
  const down = others.map((peer) => ({ peer, why: view.down(peer) }))
  const missing = down.filter((one) => one.why !== undefined)
  const silent = unreported(view)
  if (missing.length < state.unavailable)
    return silent.length < state.unavailable ? undefined : describeUnreported(silent)
  const causes = missing.map((one) => `${peersInReason(one.peer)} ${one.why}`).join(', ')
  const members = state.unavailable === 1 ? '1 member' : `${state.unavailable} members`
  return `waits because ${causes}: at most ${members} of group ${view.group} may be down`
}

/** Describes the state of the permit in one sentence for operators. */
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

/**
 * Returns the members that block this peer's permit. They are the members that are down or silent, the member that is next in
 * line, or the holders of grants.
 */
export function permitBlockers(state: PermitState, view: PermitView, unavailable: number): string[] {
  const candidate = state.asking > 0 ? state : { ...state, askedUnder: state.active, unavailable }
  const roster = view.roster(candidate.askedUnder)
  // If this peer is not in the roster, no member is to blame.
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

/** Returns a reachable member that precedes this peer in the salted order, and is asking but has no quorum yet. */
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

/** A cache of each roster's members in salted order. Rosters are shared and immutable. */
const ORDERS = new WeakMap<Roster, readonly string[]>()

function inOrder(roster: Roster, view: Pick<PermitView, 'hash53'>): readonly string[] {
  return ORDERS.getOrInsertComputed(roster, () => {
    const places = new Map(
      roster.members.map((peer) => [peer, view.hash53(`${roster.group}/${roster.number}/${peer}`)])
    )
    return [...roster.members].sort((a, b) => places.get(a)! - places.get(b)! || (a < b ? -1 : 1))
  })
}

export function permitRecord(state: PermitState, group: string): PermitRecord {
  const { adopted, active, asking, askedUnder, unavailable, holding, grants } = state
  return { group, adopted, active, asking, askedUnder, unavailable, holding, released: releasedBy(state), grants }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, i) => from + i)
