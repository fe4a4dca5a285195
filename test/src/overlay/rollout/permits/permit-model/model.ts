/**
 * A group that decides permits, as a state space to be explored (SPEC P): the production decision over the worst possible network. Whenever
 * a member decides, it may have received from each other member no record, or any record that the other ever signed, even an older one than
 * before. This covers every delay, loss, repetition, partition and restart, in any number and order.
 *
 * A state is a short list of integers: members and sets of signed records are interned, and the decisions of a member in one situation are
 * computed once. Members that never ask are interchangeable, and states that differ only in their order count as one.
 */

import type { View } from '../../../../../../src/overlay/gossip/view.ts'
import type { PermitRecord } from '../../../../../../src/overlay/protocol/record.ts'
import {
  findEndedAttempt,
  listForgottenReleases
} from '../../../../../../src/overlay/rollout/permits/forgotten-attempts.ts'
import {
  type decidePermits,
  type endAttempt,
  noPermits,
  type noteReport,
  type PermitState,
  type PermitView,
  permitRecord,
  type provesPermit,
  type recallPermits,
  type startPermits
} from '../../../../../../src/overlay/rollout/permits/permits.ts'
import type { Generator as Random } from '../../../../../../src/prng.ts'

export interface Setting {
  title: string
  /** Members by index; roster r is the entry r − 1. */
  rosters: number[][]
  /** Another statement with the number of one of the rosters. */
  rival?: { roster: number; members: number[] }
  /** k of the constraint that a member asks for; members that are not named never ask. */
  asks: Record<number, number>
  /** The maximum number of attempts of one member. */
  attempts: number
  /** The number of upgrades after which a member wants no more permits. @default 1 */
  rounds?: number
  /** The total number of holders that release their permit before they begin. @default 0 */
  changes?: number
  /** The total number of members that die permanently. An operator excludes them. @default 0 */
  deaths?: number
  /** The total number of members that restart, on their current disk or on any older copy of it. @default 0 */
  starts?: number
  /** The members that may take a turn (X21) instead of an upgrade or right after it, with the same permit. @default none */
  turns?: number[]
  /**
   * This member has run with its clock ahead since its disk was copied, and may restart on that copy with the clock behind (P15).
   * Its attempt numbers are then too low. They come from a clock in milliseconds, so the model assumes that none is used twice.
   */
  forgetful?: number
}

/** The functions under test: `src/overlay/rollout/permits/permits.ts`, or a copy with a planted defect. */
export interface Protocol {
  decidePermits: typeof decidePermits
  endAttempt: typeof endAttempt
  startPermits: typeof startPermits
  noteReport: typeof noteReport
  provesPermit: typeof provesPermit
  recallPermits: typeof recallPermits
}

/** A member: its durable state, what it wants, the statements that it knows, and what it has learnt since it started. */
interface Member {
  state: PermitState
  newestRoster: number
  /** A bit mask of which of the two statements about the disputed roster the member knows. */
  statements: number
  wants: boolean
  begun: boolean
  /** Upgrades that it has finished. */
  rounds: number
  /** A bit mask of the members whose exclusion this member knows of. */
  excluded: number
  /** A bit mask of the members that have reported since this member started. */
  reported: number
  reportedRoster: number
  reportedActive: number
  startedUnder: number
  /**
   * Records by which others reported since it started, −1 for none. The member needs them to prove a permit that it had when it started;
   * empty if it had none.
   */
  reports: readonly number[]
  /** It is down for the upgrade with a permit. A member that started on an older copy is down only after its proof. */
  isDown: boolean
  /** It wants or holds its permit for a turn, which asks with k = 1 and is never given up for lack of a proof. */
  isTurn: boolean
}

/**
 * A state. For each member: ⟨member, set of records that its current process signed, set of those of earlier processes, bits: members of whose
 * current process it has a record⟩. Then the numbers that CHANGES … COPY are the places of.
 */
export type Group = readonly number[]
const FIELDS = 4
const CHANGES = 0
const DEATHS = 1
const DEAD = 2
const EXCLUDED = 3
const STARTS = 4
const COPIED = 5
const COPY = 6

/** The attempt number from which a forgetful member counts while its clock is ahead. */
const AHEAD = 1

/** The result of `#relevantPart` for a record that has no effect on a member. */
const NOTHING = JSON.stringify([[], [], 0, []])

/** What happens to a member before it decides. */
interface Change {
  what: string
  group: Group
  member: Member
}

/** A step, with a function that describes it. */
export type Step = [describe: () => string, after: Group]

export const memberName = (index: number): string => `peer${String(index).padStart(4, '0')}`
const indexOf = (peer: string): number => Number(peer.slice(4))
const has = (bits: number, index: number): boolean => (bits & (1 << index)) !== 0

/** Gives equal values one number each. */
class Interned<Value> {
  readonly values: Value[] = []
  readonly #numbers = new Map<string, number>()

  number(key: string, value: () => Value): number {
    const known = this.#numbers.get(key)
    if (known !== undefined) return known
    this.#numbers.set(key, this.values.length)
    return this.values.push(value()) - 1
  }
}

/** Records that a member may have of each other one when it decides; −1: none. */
type Options = readonly number[]

export class Model {
  readonly setting: Setting
  readonly size: number
  readonly begin: Group
  readonly #protocol: Protocol
  readonly #members = new Interned<Member>()
  readonly #records = new Interned<PermitRecord>()
  /** By member: the record that it signs. */
  readonly #recordOf: number[] = []
  /** Sets of records, ascending. */
  readonly #recordSets = new Interned<readonly number[]>()
  readonly #options = new Interned<Options>()
  readonly #optionsOf = new Map<string, number>()
  readonly #decided = new Map<string, number>()
  readonly #decisions = new Map<string, [member: number, received: Options][]>()
  readonly #permutations: number[][]

  constructor(setting: Setting, protocol: Protocol) {
    this.setting = setting
    this.#protocol = protocol
    this.size = Math.max(...setting.rosters.flat(), ...(setting.rival?.members ?? [])) + 1
    // With restarts members differ in whose records they have.
    this.#permutations = (setting.starts ?? 0) > 0 ? [] : permutationsOf(setting, this.size)
    const begin: number[] = []
    let copy = -1
    for (let i = 0; i < this.size; i++) {
      const fresh: Member = {
        state: noPermits,
        newestRoster: 1,
        statements: 0,
        wants: i in setting.asks,
        begun: false,
        rounds: 0,
        excluded: 0,
        reported: (1 << this.size) - 1,
        reportedRoster: 0,
        reportedActive: 0,
        startedUnder: -1,
        reports: [],
        isDown: false,
        isTurn: false
      }
      if (i === setting.forgetful) copy = this.#member(fresh)
      const state = i === setting.forgetful ? { ...noPermits, attempt: AHEAD } : noPermits
      const first = this.#decide(this.#member({ ...fresh, state }), i, this.#nothing)
      begin.push(first, this.#recordSet([this.#recordOf[first]!]), this.#recordSet([]), 0)
    }
    this.begin = [
      ...begin,
      setting.changes ?? 0,
      setting.deaths ?? 0,
      0,
      0,
      setting.starts ?? 0,
      setting.forgetful ?? -1,
      copy
    ]
  }

  get #nothing(): number[] {
    return Array.from({ length: this.size }, () => -1)
  }

  /** Members that hold a permit or are down with one. An excluded member has been stopped. */
  holders(group: Group): number[] {
    const holders: number[] = []
    for (let i = 0; i < this.size; i++) {
      const { state, begun, isDown } = this.#at(group, i)
      if ((begun ? isDown : state.holding) && !has(this.#left(group, EXCLUDED), i)) holders.push(i)
    }
    return holders
  }

  /** How many may hold a permit at once: the smallest k among those that do. */
  allowed(group: Group): number {
    return Math.min(...this.holders(group).map((i) => (this.#at(group, i).isTurn ? 1 : this.setting.asks[i]!)))
  }

  /** Every state that may follow, always in the same order. */
  *next(group: Group): Generator<Step> {
    for (let i = 0; i < this.size; i++)
      for (const change of [...this.#changesOf(group, i), ...this.#starts(group, i, this.#at(group, i))])
        for (const [id, received] of this.#decisionsOf(change.group, i, this.#member(change.member)))
          if ((id !== group[FIELDS * i] || change.group !== group) && !this.#isReused(change, i, id))
            yield this.#step(change, i, id, received)
    yield* this.#ends(group)
    yield* this.#copies(group)
  }

  /** A random one of them, without computing all; undefined if it changes nothing. */
  draw(group: Group, random: Random): Step | undefined {
    const i = random.below(this.size)
    const ends = [...this.#ends(group)]
    if (ends.length > 0 && random.chance(0.01)) return random.pick(ends)
    const copies = [...this.#copies(group)]
    if (copies.length > 0 && random.chance(0.02)) return random.pick(copies)
    const changes = [...this.#changesOf(group, i)]
    if (changes.length === 0) return undefined
    // There are few restarts, so they must not all happen at the beginning.
    const isStart = this.#left(group, STARTS) > 0 && random.chance(0.04)
    const starts = isStart ? [...this.#starts(group, i, this.#at(group, i))] : []
    const change = random.pick(starts.length > 0 ? starts : changes)
    const from = this.#member(change.member)
    const received = Array.from({ length: this.size }, (_, j) =>
      i === j ? -1 : this.#drawRecord(change.group, i, j, random)
    )
    const id = this.#decide(from, i, received)
    const isBeyond = this.#members.values[id]!.state.attempt > this.setting.attempts
    const isSame = id === group[FIELDS * i] && change.group === group
    return isBeyond || isSame || this.#isReused(change, i, id) ? undefined : this.#step(change, i, id, received)
  }

  /** Whether a forgetful member makes a new request with a number that an earlier process has used. */
  #isReused({ group, member }: Change, i: number, id: number): boolean {
    const { asking } = this.#members.values[id]!.state
    if (i !== this.setting.forgetful || asking === 0 || asking === member.state.asking) return false
    return this.#recordSets.values[group[FIELDS * i + 2]!]!.some((one) => this.#records.values[one]!.asking === asking)
  }

  /** Mostly the newest record, else any or none. */
  #drawRecord(group: Group, i: number, j: number, random: Random): number {
    if (random.chance(0.7)) return this.#recordOf[group[FIELDS * j]!]!
    return random.chance(0.2) ? -1 : random.pick(this.#recordSets.values[this.#receivable(group, i, j)]!)
  }

  /**
   * The records that member i may have of member j. Records of a later process are newer than those of all earlier ones: a member that has one
   * accepts no older one until it restarts.
   */
  #receivable(group: Group, i: number, j: number): number {
    const signed = group[FIELDS * j + 1]!
    const before = group[FIELDS * j + 2]!
    if (has(group[FIELDS * i + 3]!, j) || this.#recordSets.values[before]!.length === 0) return signed
    return this.#recordSet([...new Set([...this.#recordSets.values[signed]!, ...this.#recordSets.values[before]!])])
  }

  // ---- changes before a decision

  *#changesOf(group: Group, i: number): Generator<Change> {
    if (has(this.#left(group, DEAD), i)) return
    const member = this.#at(group, i)
    yield { what: 'decides', group, member }
    yield* this.#ownChanges(group, i, member)
    yield* this.#statements(group, member)
    yield* this.#reports(group, i, member)
    yield* this.#turns(group, i, member)
    yield* this.#forgottenAttempts(group, i, member)
  }

  /** The peer's one permit passes from an upgrade to the turn without a release. */
  *#turns(group: Group, i: number, member: Member): Generator<Change> {
    if (this.setting.turns?.includes(i) !== true || member.isTurn) return
    const turn = { ...member, wants: true, isTurn: true }
    if (!member.begun) yield { what: 'wants a turn instead', group, member: turn }
    else if (member.isDown && member.reports.length === 0)
      yield { what: 'takes a turn after its upgrade', group, member: { ...turn, begun: false, isDown: false } }
  }

  /** P15: another member tells a restored member of the attempts that it has forgotten. */
  *#forgottenAttempts(group: Group, i: number, member: Member): Generator<Change> {
    if (i !== this.setting.forgetful || member.begun) return
    const self = memberName(i)
    for (let j = 0; j < this.size; j++) {
      if (j === i || has(this.#left(group, DEAD), j)) continue
      const other = this.#at(group, j).state
      const get = (peer: string) => ({ permit: permitRecord(peer === self ? member.state : other, 'g') })
      const releasedAttempts = listForgottenReleases(other, { get } as unknown as View, [self])
      const view = { get, annexes: { get: () => ({ annex: { releasedAttempts } }) } } as unknown as View
      const released = findEndedAttempt(member.state, view, [memberName(j)], self)
      const state = this.#protocol.recallPermits(member.state, { released, asking: 0 }, self)
      if (state !== member.state)
        yield { what: `learns of forgotten attempts from ${j}`, group, member: { ...member, state } }
    }
  }

  *#ownChanges(group: Group, i: number, member: Member): Generator<Change> {
    const { asks, rounds = 1 } = this.setting
    if (i in asks && !member.wants && member.rounds < rounds)
      yield { what: 'wants a permit again', group, member: { ...member, wants: true } }
    if (member.state.holding && !member.begun) {
      yield { what: 'begins', group, member: { ...member, begun: true, isDown: true } }
      if (this.#left(group, CHANGES) > 0)
        yield {
          what: 'changes its mind',
          group: this.#changed(group, CHANGES, -1),
          member: { ...member, wants: false }
        }
    }
    if (!member.begun) return
    const isProven = member.reports.length === 0 || this.#proves(member, i)
    if (!member.isDown && isProven)
      yield { what: 'proves its permit', group, member: { ...member, isDown: true, reports: [] } }
    const state = this.#protocol.endAttempt(member.state, memberName(i))
    const ended = { ...member, state, begun: false, isDown: false, reports: [] }
    // Without the proof it rolls back to the old version, and still wants to upgrade.
    if (!isProven && !member.isTurn) yield { what: 'rolls back', group, member: ended }
    // A turn ends only when the member is up again, whether or not its permit was proven.
    else if (member.isDown || member.isTurn)
      yield { what: 'ends', group, member: { ...ended, wants: false, isTurn: false, rounds: member.rounds + 1 } }
  }

  #proves(member: Member, i: number): boolean {
    return this.#protocol.provesPermit(member.state, this.#viewOf(member, i, member.reports)) === true
  }

  /** P12: a member sends its current record to one that has started, whose own record it therefore has. */
  *#reports(group: Group, i: number, member: Member): Generator<Change> {
    for (let j = 0; j < this.size; j++) {
      const recordId = this.#recordOf[group[FIELDS * j]!]!
      const record = this.#records.values[recordId]!
      const { adopted, active } = record
      const isFirst = !has(member.reported, j)
      const isNews = isFirst || adopted > member.reportedRoster || active > member.reportedActive
      // Reports matter only to a member that has restarted.
      if (member.startedUnder < 0 || !isNews || i === j || has(this.#left(group, DEAD), j)) continue
      const state = this.#protocol.noteReport(member.state, memberName(j), record, isFirst)
      const reports = member.reports.map((one, k) => (k === j ? recordId : one))
      const reportedRoster = Math.max(member.reportedRoster, adopted)
      const reportedActive = Math.max(member.reportedActive, active)
      const after = [...group]
      after[FIELDS * j + 3]! |= 1 << i
      if (this.#recordSets.values[group[FIELDS * j + 2]!]!.length > 0) after[FIELDS * i + 3]! |= 1 << j
      yield {
        what: `gets the report of ${j}`,
        group: after,
        member: { ...member, state, reports, reported: member.reported | (1 << j), reportedRoster, reportedActive }
      }
    }
  }

  /** A member restarts, on its disk or on the copy of it. */
  *#starts(group: Group, i: number, member: Member): Generator<Change> {
    if (this.#left(group, STARTS) === 0 || has(this.#left(group, DEAD), i)) return
    const copy = this.#left(group, COPIED) === i ? this.#members.values[this.#left(group, COPY)]! : undefined
    for (const [what, disk] of [['starts again', member] as const, ['starts on an older copy', copy] as const]) {
      if (disk === undefined) continue
      const after = [...this.#changed(group, STARTS, -1)]
      const signed = after[FIELDS * i + 1]!
      const before = after[FIELDS * i + 2]!
      const all = [...new Set([...this.#recordSets.values[signed]!, ...this.#recordSets.values[before]!])]
      after[FIELDS * i + 1] = this.#recordSet([])
      after[FIELDS * i + 2] = this.#recordSet(all)
      for (let j = 0; j < this.size; j++) after[FIELDS * j + 3]! &= ~(1 << i)
      after[FIELDS * i + 3] = 0
      yield { what, group: after, member: this.#started(disk, i, all, disk === member && member.isDown) }
      if (disk !== member && i === this.setting.forgetful)
        yield { what: `${what}, with its clock behind`, group: after, member: this.#started(disk, i, [], false) }
    }
  }

  #started(disk: Member, i: number, signed: readonly number[], isDown: boolean): Member {
    // The attempt must be above those of all earlier processes, as the clock provides.
    const used = signed
      .map((one) => this.#records.values[one]!)
      .map(({ asking, released }) => Math.max(asking, released))
    const state = this.#protocol.startPermits(disk.state, memberName(i), disk.begun, Math.max(0, ...used))
    const reports = disk.begun ? this.#nothing : []
    const since = { reported: 1 << i, reportedRoster: 0, reportedActive: 0, startedUnder: disk.state.active }
    return { ...disk, ...since, state, reports, isDown }
  }

  *#copies(group: Group): Generator<Step> {
    if (this.#left(group, STARTS) === 0 || this.setting.forgetful !== undefined) return
    for (let i = 0; i < this.size; i++) {
      const id = group[FIELDS * i]!
      if (has(this.#left(group, DEAD), i)) continue
      if (this.#left(group, COPIED) === i && this.#left(group, COPY) === id) continue
      const after = [...group]
      after[FIELDS * this.size + COPIED] = i
      after[FIELDS * this.size + COPY] = id
      yield [() => `the disk of ${i} is copied`, after]
    }
  }

  /** Statements reach each member separately. */
  *#statements(group: Group, member: Member): Generator<Change> {
    const newestRoster = member.newestRoster + 1
    const { rosters, rival } = this.setting
    const isDisputed = newestRoster === rival?.roster
    if (newestRoster <= rosters.length)
      yield {
        what: `learns of roster ${newestRoster}`,
        group,
        member: { ...member, newestRoster, statements: isDisputed ? 1 : member.statements }
      }
    if (isDisputed)
      yield {
        what: `learns of the other roster ${newestRoster}`,
        group,
        member: { ...member, newestRoster, statements: 2 }
      }
    if (member.statements === 1 || member.statements === 2)
      yield { what: 'learns of the dispute', group, member: { ...member, statements: 3 } }
    for (let j = 0; j < this.size; j++) {
      if (!has(this.#left(group, EXCLUDED), j) || has(member.excluded, j)) continue
      yield { what: `learns that ${j} is excluded`, group, member: { ...member, excluded: member.excluded | (1 << j) } }
    }
  }

  *#ends(group: Group): Generator<Step> {
    const dead = this.#left(group, DEAD)
    for (let i = 0; i < this.size; i++) {
      if (!(i in this.setting.asks)) continue
      if (!has(dead, i) && this.#left(group, DEATHS) > 0) {
        const after = this.#changed(this.#changed(group, DEATHS, -1), DEAD, 1 << i)
        yield [() => `${i} dies for good`, this.#canonical(after)]
      }
      if (has(dead, i) && !has(this.#left(group, EXCLUDED), i))
        yield [() => `an operator excludes ${i}`, this.#canonical(this.#changed(group, EXCLUDED, 1 << i))]
    }
  }

  // ---- decisions

  #step({ what, group }: Change, i: number, id: number, received: Options): Step {
    const after = [...group]
    after[FIELDS * i] = id
    const signed = this.#recordSets.values[after[FIELDS * i + 1]!]!
    const recordId = this.#recordOf[id]!
    if (!signed.includes(recordId)) after[FIELDS * i + 1] = this.#recordSet([...signed, recordId])
    return [() => `${i} ${what}${this.#describeRecords(received)}`, this.#canonical(after)]
  }

  /** All decisions of a member: ⟨the member afterwards, the records that it had⟩. */
  #decisionsOf(group: Group, i: number, from: number): readonly [member: number, received: Options][] {
    const choices: number[] = []
    for (let j = 0; j < this.size; j++)
      choices.push(i === j ? -1 : this.#choices(this.#receivable(group, i, j), j, i, from))
    const key = `${i}/${from}/${choices.join()}`
    const known = this.#decisions.get(key)
    if (known !== undefined) return known
    const outcomes = new Map<number, Options>()
    for (const received of combinations(choices.map((one) => (one < 0 ? [-1] : this.#options.values[one]!)))) {
      const id = this.#decide(from, i, received)
      if (this.#members.values[id]!.state.attempt <= this.setting.attempts && !outcomes.has(id))
        outcomes.set(id, received)
    }
    const decisions = [...outcomes]
    this.#decisions.set(key, decisions)
    return decisions
  }

  /** Returns those records of another member that lead to different decisions. */
  #choices(signed: number, j: number, self: number, member: number): number {
    const key = `${signed}/${j}/${self}/${member}`
    const known = this.#optionsOf.get(key)
    if (known !== undefined) return known
    const apart = new Map<string, number>([[NOTHING, -1]])
    for (const one of this.#recordSets.values[signed]!) {
      const seen = this.#relevantPart(this.#records.values[one]!, j, self, this.#members.values[member]!)
      if (!apart.has(seen)) apart.set(seen, one)
    }
    const options = [...apart.values()]
    const number = this.#options.number(options.join(), () => options)
    this.#optionsOf.set(key, number)
    return number
  }

  /** The part of another's record that a member's decision depends on. */
  #relevantPart(record: PermitRecord, j: number, self: number, { state, newestRoster }: Member): string {
    const { asking, askedUnder, unavailable, holding, released, adopted, active } = record
    const asked = asking === 0 ? [] : [asking, askedUnder, unavailable, holding]
    // Grants under an older roster are taken over from a member that has adopted a newer one.
    const adopts = state.active < newestRoster && adopted > state.active ? [adopted, active] : []
    const grants = record.grants.filter((grant) => adopts.length > 0 || indexOf(grant.holder) === self)
    const heeded = state.grants.some((grant) => indexOf(grant.holder) === j) ? released : 0
    return JSON.stringify([asked, grants, heeded, adopts])
  }

  #decide(from: number, i: number, received: Options): number {
    const key = `${i}/${from}/${received.join()}`
    const known = this.#decided.get(key)
    if (known !== undefined) return known
    const member = this.#members.values[from]!
    const wanted = member.wants || member.begun ? (member.isTurn ? 1 : (this.setting.asks[i] ?? null)) : null
    const wish = { unavailable: wanted, begun: member.begun }
    const state = this.#protocol.decidePermits(member.state, this.#viewOf(member, i, received), wish)
    const id = this.#member({ ...member, state })
    this.#decided.set(key, id)
    return id
  }

  #viewOf(member: Member, self: number, received: Options): PermitView {
    return {
      self: memberName(self),
      group: 'g',
      newestRoster: () => member.newestRoster,
      roster: (number) => {
        const indexes = number <= member.newestRoster ? this.#roster(number, member.statements) : undefined
        const disputed = number === this.setting.rival?.roster && member.statements === 3
        return indexes && { group: 'g', number, members: indexes.map(memberName), disputed }
      },
      record: (peer) => this.#records.values[received[indexOf(peer)]!],
      // Reachability is advisory: in the worst case all members seem to be reachable.
      down: () => undefined,
      excluded: (peer) => has(member.excluded, indexOf(peer)),
      startedUnder: member.startedUnder,
      reported: (peer) => has(member.reported, indexOf(peer)),
      reportedRoster: member.reportedRoster,
      reportedActive: member.reportedActive,
      suspended: undefined,
      hash53: (text) => (Number(text.slice(-4)) * 7) % 5
    }
  }

  #roster(number: number, statements: number): number[] | undefined {
    const { rosters, rival } = this.setting
    if (number !== rival?.roster || statements === 1) return rosters[number - 1]
    return statements === 2 ? rival.members : [...new Set([...rosters[number - 1]!, ...rival.members])].sort()
  }

  #describeRecords(received: Options): string {
    const known = received.flatMap((record, j) =>
      record < 0 ? [] : [`${j}: ${JSON.stringify(this.#records.values[record])}`]
    )
    return known.length === 0 ? '' : `, with the records of ${known.join(', ')}`
  }

  // ---- states

  #at(group: Group, i: number): Member {
    return this.#members.values[group[FIELDS * i]!]!
  }

  #left(group: Group, what: number): number {
    return group[FIELDS * this.size + what]!
  }

  #changed(group: Group, what: number, by: number): Group {
    const next = [...group]
    next[FIELDS * this.size + what]! += by
    return next
  }

  #member(member: Member): number {
    const grants = [...member.state.grants].sort((a, b) => (a.holder < b.holder ? -1 : 1))
    const released = Object.fromEntries(Object.entries(member.state.released).sort(([a], [b]) => (a < b ? -1 : 1)))
    const plain: Member = { ...member, state: { ...member.state, grants, released } }
    const number = this.#members.number(JSON.stringify(Object.values(plain)), () => plain)
    if (number === this.#recordOf.length) {
      const record = permitRecord(plain.state, 'g')
      this.#recordOf.push(this.#records.number(JSON.stringify(record), () => record))
    }
    return number
  }

  #recordSet(records: number[]): number {
    const sorted = [...records].sort((a, b) => a - b)
    return this.#recordSets.number(sorted.join(), () => sorted)
  }

  /** The representative of all states that differ only in the order of interchangeable members. */
  #canonical(group: Group): Group {
    let least = group
    for (const order of this.#permutations) {
      const other = [...group]
      for (let i = 0; i < this.size; i++) {
        for (let field = 0; field < FIELDS; field++) other[FIELDS * i + field] = group[FIELDS * order[i]! + field]!
      }
      if (isLess(other, least)) least = other
    }
    return least
  }
}

function* combinations(lists: readonly Options[]): Generator<Options> {
  const at = lists.map(() => 0)
  for (;;) {
    yield lists.map((list, index) => list[at[index]!]!)
    let place = 0
    while (place < lists.length && ++at[place]! === lists[place]!.length) at[place++] = 0
    if (place === lists.length) return
  }
}

function isLess(a: readonly number[], b: readonly number[]): boolean {
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return a[at]! < b[at]!
  return false
}

/** Permutations of the members that keep the asking members and the rosters as they are, without the identity. */
function permutationsOf({ rosters, rival, asks }: Setting, size: number): number[][] {
  const stated = [...rosters, rival?.members ?? []]
  const kind = (i: number) => (i in asks ? `asks ${i}` : stated.map((members) => members.includes(i)).join())
  let orders: number[][] = [[]]
  for (let i = 0; i < size; i++) {
    orders = orders.flatMap((order) =>
      Array.from({ length: size }, (_, j) => j)
        .filter((j) => !order.includes(j) && kind(j) === kind(i))
        .map((j) => [...order, j])
    )
  }
  return orders.filter((order) => order.some((j, i) => i !== j))
}
