import assert from 'node:assert/strict'
import type { PermitRecord } from '../../../../../src/overlay/protocol/record.ts'
import * as permits from '../../../../../src/overlay/rollout/permits/permits.ts'
import {
  decidePermits,
  endAttempt,
  explainPermit,
  noPermits,
  type PermitState,
  type PermitView,
  permitBlockers,
  permitRecord,
  quorum,
  recallPermits,
  startPermits
} from '../../../../../src/overlay/rollout/permits/permits.ts'
import { LonePeer } from '../../lone-peer.ts'
import { defective } from './defective-permits.ts'
import { explore, leadTo, walk } from './permit-model/explore.ts'
import { memberName, type Setting } from './permit-model/model.ts'
import { SETTINGS, WALKS } from './permit-model/settings.ts'

const SAME = { title: 'the same three', rosters: [[0, 1, 2]], attempts: 3, starts: 1 }
const REPLACED = { ...SAME, title: 'one of three is replaced', rosters: [SAME.rosters[0]!, [1, 2, 3]] }

/**
 * Defects that affect a member that starts on an older copy of its disk. Each comes with the steps by which it lets two members
 * hold a permit at once.
 */
const FORGOTTEN: [what: string, text: string, by: string, setting: Setting, steps: string[]][] = [
  [
    'what was granted since the copy is granted again',
    '...unreported(view)]',
    ']',
    { ...SAME, asks: { 0: 1, 1: 1 } },
    ['the disk of 2 is copied', '2 decides', '0 decides', '2 starts on an older copy', '1 decides']
  ],
  [
    'what a member reports to ask for is taken for new',
    'attempt === 0 || !isFirst ?',
    'true ?',
    { ...SAME, asks: { 0: 1, 1: 1 } },
    [
      'the disk of 2',
      '2 decides',
      '0 decides',
      '2 starts on',
      '2 gets the report of 0',
      '2 gets the report of 1',
      '1 decides'
    ]
  ],
  [
    'a permit that was given back since the copy is used again',
    'if (!state.holding || roster === undefined || roster.number < newestKnown(view)) return false',
    'return true',
    { ...SAME, asks: { 0: 1, 1: 1 } },
    [
      '2 decides',
      '0 decides',
      '0 begins',
      'the disk of 0',
      '0 ends',
      '2 decides',
      '1 decides',
      '0 starts on',
      '0 proves its permit'
    ]
  ],
  [
    'its own grant proves a permit though another may have it',
    'peer !== view.self || isOwnGood)',
    'peer !== null)',
    { ...SAME, asks: { 0: 1, 2: 1 } },
    [
      ...['1 decides', '0 decides', '0 begins', 'the disk of 0', '0 ends', '2 decides', '0 starts on'],
      ...['0 gets the report of 1', '0 gets the report of 2', '0 proves its permit']
    ]
  ],
  [
    'it adopts a roster without knowing what it granted under the last one',
    ' && unreported(view, newest - 1).length === 0',
    '',
    { ...REPLACED, asks: { 0: 1, 2: 1 } },
    [
      ...['the disk of 1', '1 decides', '0 decides', '1 starts on', '1 learns of roster 2', '2 learns of roster 2'],
      ...['3 learns of roster 2', '3 decides', '2 decides', '2 decides', '3 decides', '2 decides']
    ]
  ],
  [
    'it grants under a roster that others have left with it',
    'state.adopted < newestKnown(view)) return state',
    'false) return state',
    { ...REPLACED, asks: { 0: 1, 3: 1 } },
    [
      ...['the disk of 1', '1 learns of roster 2', '2 learns of roster 2', '1 starts on', '1 gets the report of 2'],
      ...['1 gets the report of 0', '0 decides', '3 learns of roster 2', '2 decides', '3 decides']
    ]
  ],
  [
    'a permit is used again of which members of a later roster know that it was given back',
    ' || roster.number < newestKnown(view)',
    '',
    { ...REPLACED, asks: { 0: 1, 3: 1 } },
    [
      ...[
        '1 decides',
        '0 decides',
        '0 begins',
        'the disk of 0',
        '0 ends',
        '2 learns of roster 2',
        '1 learns of roster 2'
      ],
      ...['2 decides', '2 decides', '3 learns of roster 2', '3 decides', '2 decides', '3 decides', '0 starts on'],
      ...['0 gets the report of 2', '0 gets the report of 1', '0 proves its permit']
    ]
  ]
]

/** This many histories find every planted defect that needs a history. `permits.long.test.ts` runs more, and contains the defects. */
const SEEDS = Array.from({ length: 100 }, (_, index) => index + 1)

/** The view of a peer that has received a report from every member since it started. */
const REPORTED = { startedUnder: 0, reported: () => true, reportedRoster: 0, reportedActive: 0, suspended: undefined }

/** Members that hear each other's newest records, in turn, until nothing changes any more. */
class Group {
  readonly states: PermitState[]
  readonly dead = new Set<number>()
  readonly excluded = new Set<number>()
  readonly done = new Set<number>()
  /** The members that stop permanently in the middle of their upgrade. */
  readonly doomed = new Set<number>()
  readonly #unavailable: number

  constructor(size: number, unavailable: number) {
    this.states = Array.from({ length: size }, () => noPermits)
    this.#unavailable = unavailable
  }

  view(self: number): PermitView {
    const index = (peer: string) => Number(peer.slice(4))
    const members = this.states.map((_, i) => memberName(i))
    return {
      ...REPORTED,
      self: memberName(self),
      group: 'g',
      newestRoster: () => 1,
      roster: (number) => (number === 1 ? { group: 'g', number, members, disputed: false } : undefined),
      record: (peer) => permitRecord(this.states[index(peer)]!, 'g'),
      excluded: (peer) => this.excluded.has(index(peer)),
      down: (peer) => (this.dead.has(index(peer)) ? 'cannot be reached' : undefined),
      hash53: (text) => (Number(text.slice(-4)) * 7) % 5
    }
  }

  /** Every live member requests a permit, uses it, and releases it. */
  settle(): void {
    for (let round = 0; round < 100; round++) {
      const before = [...this.states]
      for (let i = 0; i < this.states.length; i++) {
        if (this.dead.has(i)) continue
        const wish = { unavailable: this.done.has(i) ? null : this.#unavailable, begun: false }
        this.states[i] = decidePermits(this.states[i]!, this.view(i), wish)
        if (!this.states[i]!.holding) continue
        if (this.doomed.has(i)) {
          this.dead.add(i)
          continue
        }
        this.states[i] = endAttempt(this.states[i]!, memberName(i))
        this.done.add(i)
      }
      if (this.states.every((state, i) => state === before[i])) return
    }
    assert.fail('it does not settle')
  }

  says(i: number): string {
    return explainPermit(this.states[i]!, this.view(i), this.#unavailable)
  }
}

describe('permits (SPEC P)', () => {
  it('P1: k + 1 quorums need more grants than n members may give', () => {
    for (let n = 1; n <= 64; n++) for (let k = 1; k <= n; k++) assert.ok((k + 1) * quorum(n, k) > n * k)
  })

  for (const { states, ...setting } of SETTINGS) {
    it(`P1 to P12: never more than k hold, in every state within the bound: ${setting.title}${setting.title === SETTINGS[2]!.title ? '' : ' @long'}`, () => {
      const found = explore(setting, permits, states)
      assert.deepEqual(found.violation, undefined)
      assert.ok(found.complete || found.states >= states)
      assert.ok(found.holders > 0, 'nobody ever held a permit')
    }).timeout(600_000)
  }

  for (const setting of WALKS) {
    it(`P1 to P12: never more than k hold in long random histories, in which permits are held: ${setting.title}${setting === WALKS[0] ? '' : ' @long'}`, () => {
      let held = 0
      for (const seed of SEEDS) {
        const one = walk(setting, permits, seed, 200)
        assert.deepEqual(one.violation, undefined, `seed ${seed}`)
        held += one.held
      }
      assert.ok(held > SEEDS.length, `only ${held} permits were held in ${SEEDS.length} histories`)
    })
  }

  for (const [what, text, by, setting, steps] of FORGOTTEN) {
    it(`P12: a member that starts on an older copy is safe, and would not be if ${what}`, async () => {
      assert.ok(!leadTo(setting, permits, steps))
      assert.ok(leadTo(setting, await defective(text, by), steps))
    })
  }

  it('X21: a permit for k = 2 does not pass to a turn, which would otherwise share its stop with an upgrade', async () => {
    const setting = { title: '', rosters: [[0, 1, 2]], asks: { 0: 2, 1: 2 }, turns: [0], attempts: 2 }
    const steps = [...[2, 1, 0, 1, 2, 0, 1].map((member) => `${member} decides`), '0 wants a turn instead']
    assert.ok(!leadTo(setting, permits, steps))
    assert.ok(leadTo(setting, await defective('wish.unavailable < state.unavailable', 'false'), steps))
  })

  it('P4, P12: a member that starts on an older copy gets its turn: members grant it attempts that it never used', () => {
    const group = new Group(3, 1)
    const older = group.states[0]!
    group.settle()
    group.done.clear()
    group.states[0] = older
    group.settle()
    assert.ok(!group.done.has(0), 'it asks for what it released: no member grants that')
    group.states[0] = startPermits(older, memberName(0), false, 1000)
    group.settle()
    assert.ok(group.done.has(0))
  })

  it('P1, P4: a record from a run that the disk does not know shows which attempts are used and which are released', () => {
    const holding = { ...noPermits, adopted: 1, active: 1, attempt: 3, asking: 3, askedUnder: 1, holding: true }
    const recalled = (said: PermitState) => recallPermits(holding, permitRecord(said, 'g'), memberName(0))
    assert.equal(recalled(holding), holding, 'the same life')
    const { attempt, asking, holding: holds } = recalled(endAttempt({ ...holding, attempt: 7 }, memberName(0)))
    assert.deepEqual([attempt, asking, holds], [7, 0, false])
    const later = { ...holding, attempt: 4, asking: 4, holding: false }
    assert.equal(recallPermits(later, permitRecord(holding, 'g'), memberName(0)), later, 'an earlier one')
  })

  it('P4: if the clock was behind at startup, the peer continues from the last of its own records that it receives', () => {
    const lone = new LonePeer({ group: 'g' })
    const started = lone.peer.queries.permit.attempt
    assert.equal(started, lone.now, 'attempts go on by the clock')
    for (const ahead of [3, 7])
      lone.hear('peer-a', {
        incarnation: 5_000,
        counter: ahead,
        group: 'g',
        permit: { ...permitRecord(noPermits, 'g'), released: started + ahead }
      })
    assert.equal(lone.peer.queries.permit.attempt, started + 7)
    assert.deepEqual(lone.durable.get('permit'), lone.peer.queries.permit)
  })

  it('P8: a member that may not begin releases its request or permit, but a member that has begun keeps it', () => {
    let down = ''
    const excluded = ''
    const view: PermitView = {
      ...REPORTED,
      self: memberName(0),
      group: 'g',
      newestRoster: () => 1,
      roster: (number) =>
        number === 1 ? { group: 'g', number, members: [0, 1, 2].map(memberName), disputed: false } : undefined,
      record: () => undefined,
      excluded: (peer, roster) => peer === excluded && roster === 1,
      down: (peer) => (peer === down ? 'does not serve (idle)' : undefined),
      hash53: (text) => Number(text.slice(-4))
    }
    const wish = { unavailable: 1, begun: false }
    const asking = decidePermits(noPermits, view, wish)
    assert.equal(asking.asking, 1)
    const grants = { ...permitRecord(asking, 'g'), grants: asking.grants }
    const holding = decidePermits(asking, { ...view, record: () => grants }, wish)
    assert.ok(holding.holding)
    down = memberName(2)
    for (const state of [asking, holding]) {
      const given = decidePermits(state, view, wish)
      assert.deepEqual([given.asking, given.holding, given.grants], [0, false, []])
      assert.equal(decidePermits(state, view, { unavailable: 1, begun: true }).asking, 1)
    }
  })

  it('P10: an excluded member holds no permit, gets no permit, and is not waited for', () => {
    let excluded = ''
    const asks = (attempt: number): PermitRecord => ({
      ...permitRecord(noPermits, 'g'),
      adopted: 1,
      active: 1,
      asking: attempt,
      askedUnder: 1
    })
    const view: PermitView = {
      ...REPORTED,
      self: memberName(0),
      group: 'g',
      newestRoster: () => 1,
      roster: (number) =>
        number === 1 ? { group: 'g', number, members: [0, 1, 2].map(memberName), disputed: false } : undefined,
      record: (peer) => (peer === memberName(1) ? asks(3) : undefined),
      excluded: (peer, roster) => peer === excluded && roster === 1,
      down: (peer) => (peer === memberName(1) ? 'cannot be reached' : undefined),
      hash53: (text) => Number(text.slice(-4))
    }
    const nothing = { unavailable: null, begun: false }
    const wish = { unavailable: 1, begun: false }
    const granted = decidePermits(noPermits, view, nothing)
    assert.deepEqual(
      granted.grants.map((one) => one.holder),
      [memberName(1)]
    )
    assert.equal(decidePermits(granted, view, wish).asking, 0, 'the dead member is waited for')
    excluded = memberName(1)
    const freed = decidePermits(granted, view, wish)
    assert.deepEqual(
      freed.grants.map((one) => one.holder),
      [memberName(0)]
    )
    assert.equal(freed.asking, 1)
    excluded = memberName(0)
    assert.equal(decidePermits(noPermits, view, wish).asking, 0, 'an excluded member asks')
  })

  it('a peer that the roster does not name waits for an operator, and for no member', () => {
    const view: PermitView = { ...new Group(3, 1).view(0), self: memberName(3) }
    const state = decidePermits(noPermits, view, { unavailable: 1, begun: false })
    assert.match(explainPermit(state, view, 1), /not in roster 1 .*upstart roster --group g$/)
    assert.deepEqual(permitBlockers(state, view, 1), [])
  })

  it('T9, P14: a disputed roster ends with the next one, which all members of both have adopted', () => {
    const members = [0, 1, 2].map(memberName)
    let late = memberName(2)
    const of = (newest: number): PermitView => ({
      ...REPORTED,
      self: memberName(0),
      group: 'g',
      newestRoster: () => newest,
      roster: (number) => ({ group: 'g', number, members, disputed: number === 1 }),
      record: (peer) => ({ ...permitRecord(noPermits, 'g'), adopted: peer === late ? 1 : newest, active: 1 }),
      excluded: () => false,
      down: () => undefined,
      hash53: (text) => Number(text.slice(-4))
    })
    const wish = { unavailable: 1, begun: false }
    const decided = (newest: number) => decidePermits(decidePermits(noPermits, of(newest), wish), of(newest), wish)
    for (const [newest, reason] of [
      [1, /^roster 1 .* disputed.*upstart roster --group g$/],
      [2, /^roster 1 .* disputed.* roster 2 [^…]*…er0002;/]
    ] as const) {
      const state = decided(newest)
      assert.deepEqual(state.grants, [])
      assert.match(explainPermit(state, of(newest), 1), reason)
    }
    late = ''
    assert.equal(decided(2).active, 2)
    assert.equal(decided(2).asking, 1)
  })

  for (const [size, unavailable] of [
    [3, 1],
    [5, 1],
    [5, 2]
  ] as const) {
    it(`P7: of ${size} that ask at once, k ${unavailable}, all get their turn`, () => {
      const group = new Group(size, unavailable)
      group.settle()
      assert.equal(group.done.size, size)
    })

    it(`P8, P10: in a group of ${size} with k ${unavailable}, if k holders die, the others wait, name them, and continue after their exclusion`, () => {
      const group = new Group(size, unavailable)
      for (let i = 0; i < unavailable; i++) group.doomed.add(i)
      group.settle()
      assert.equal(group.dead.size, unavailable)
      const before = group.done.size
      assert.ok(before < size - unavailable)
      for (let i = 0; i < size; i++) {
        if (group.dead.has(i) || group.done.has(i)) continue
        for (const dead of group.dead)
          assert.match(group.says(i), new RegExp(`…${memberName(dead).slice(-6)} cannot be reached`))
      }
      for (const dead of group.dead) group.excluded.add(dead)
      group.settle()
      if (size - unavailable >= quorum(size, unavailable)) return assert.equal(group.done.size, size - unavailable)
      // The remaining members cannot give as many grants as a permit under this roster needs.
      for (let i = 0; i < size; i++)
        if (!group.dead.has(i) && !group.done.has(i)) assert.match(group.says(i), /sign roster 2 without/)
    })
  }
})
