import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import type { Statement, StatementBody } from '../../../src/statements/statement.ts'
import { StatementIndex } from '../../../src/statements/statement-index.ts'
import { StatementSet } from '../../../src/statements/statement-set.ts'

const FLEET = '0'.repeat(64)
const hashOf = (serial: number): string => serial.toString(16).padStart(64, '0')

function statement(
  serial: number,
  body: Partial<StatementBody> & { what: string },
  change: Partial<Statement> = {}
): Statement {
  const whole = { format: 1, fleet: FLEET, sequence: serial, note: '', ...body } as StatementBody
  return { hash: hashOf(serial), keys: ['key'], expires: 1_000, bytes: new Uint8Array(), body: whole, ...change }
}

const setOf = (statements: readonly Statement[]): StatementSet => {
  const set = new StatementSet(hash53)
  for (const one of statements) set.add(one)
  return set
}

const UPGRADE = hashOf(999)

describe('statements (SPEC T)', () => {
  it('a pause applies until it expires or a resume names it, in any order of arrival', () => {
    const pause = statement(1, { what: 'pause', target: UPGRADE })
    const whole = statement(2, { what: 'pause', target: null })
    const resume = statement(3, { what: 'resume', lifts: pause.hash })
    assert.deepEqual(setOf([pause]).pauses(UPGRADE, 999), [pause])
    assert.deepEqual(setOf([pause]).pauses(UPGRADE, 1_000), [])
    assert.deepEqual(setOf([pause]).pauses(hashOf(998), 0), [])
    assert.deepEqual(setOf([whole]).pauses(hashOf(998), 0), [whole])
    for (const order of [
      [pause, resume],
      [resume, pause]
    ])
      assert.deepEqual(setOf(order).pauses(UPGRADE, 0), [])
    assert.deepEqual(setOf([resume, whole, pause]).pauses(UPGRADE, 0), [whole])
  })

  it('a pause that is limited to a peer, a label or a class applies only to objects that match all its limits', () => {
    const pause = statement(1, { what: 'pause', target: null, of: { labels: { region: 'eu' }, class: 'KV' } })
    const who = { peer: 'peer00001', labels: { region: 'eu', rack: '7' }, classes: ['KV', 'KV2'] }
    const set = setOf([pause])
    assert.deepEqual(set.pauses(UPGRADE, 0, who), [pause])
    assert.deepEqual(set.pauses(UPGRADE, 0), [pause], 'operators see it, whoever it is for')
    assert.deepEqual(set.pauses(UPGRADE, 0, { ...who, labels: { region: 'us' } }), [])
    assert.deepEqual(set.pauses(UPGRADE, 0, { ...who, classes: ['IntSet', null] }), [])
    const node = setOf([statement(2, { what: 'pause', target: UPGRADE, of: { peer: 'peer00002' } })])
    assert.deepEqual(node.pauses(UPGRADE, 0, who), [])
    assert.equal(node.pauses(UPGRADE, 0, { ...who, peer: 'peer00002' }).length, 1)
    const resume = statement(3, { what: 'resume', lifts: pause.hash })
    assert.deepEqual(setOf([resume, pause]).pauses(UPGRADE, 0, who), [])
  })

  it('T7: if operators in two partitions disagree, the more cautious statement wins, and a replay changes nothing', () => {
    const mine = statement(1, { what: 'pause', target: UPGRADE })
    const theirs = statement(2, { what: 'pause', target: null })
    const resume = statement(3, { what: 'resume', lifts: mine.hash })
    const approve = statement(4, { what: 'approve', target: UPGRADE })
    const abort = statement(5, { what: 'abort', target: UPGRADE })
    const here = [mine, resume, approve]
    const there = [theirs, abort]
    for (const order of [
      [...here, ...there],
      [...there, ...here]
    ]) {
      const set = setOf(order)
      assert.deepEqual(
        set.pauses(UPGRADE, 0),
        [theirs],
        'a resume lifts what it names, not what another operator paused'
      )
      assert.equal(set.abort(UPGRADE), abort, 'an abort stands beside an approval')
      const { digest } = set
      for (const one of [mine, theirs, approve]) assert.equal(set.add(one), 'known')
      assert.deepEqual([set.digest, set.pauses(UPGRADE, 0)], [digest, [theirs]], 'what was lifted is not paused anew')
    }
  })

  it('two different statements with one key and sequence are equivocation, and both count', () => {
    const one = statement(1, { what: 'pause', target: UPGRADE })
    const two = statement(2, { what: 'resume', lifts: hashOf(7), sequence: 1 })
    const set = setOf([one])
    assert.equal(set.add(two), 'equivocation')
    assert.equal(set.size, 2)
    assert.deepEqual(set.pauses(UPGRADE, 0), [one])
  })

  it('two rosters with the same number and different members are disputed, in any order of arrival', () => {
    const one = statement(1, { what: 'roster', group: 'g', number: 1, members: ['peer00001', 'peer00002'] })
    const same = statement(2, { what: 'roster', group: 'g', number: 1, members: ['peer00002', 'peer00001'] })
    const other = statement(3, { what: 'roster', group: 'g', number: 1, members: ['peer00001', 'peer00003'] })
    assert.equal(setOf([one, same]).roster('g', 1)?.disputed, false)
    assert.equal(setOf([one, other]).roster('g', 1)?.disputed, true)
    assert.equal(setOf([other, same, one]).roster('g', 1)?.disputed, true)
  })

  it('the newest roster is the last of an unbroken run', () => {
    const roster = (number: number) => statement(number, { what: 'roster', group: 'g', number, members: ['peer00001'] })
    assert.equal(setOf([roster(2), roster(3)]).newestRoster('g'), 0)
    assert.equal(setOf([roster(2), roster(3), roster(1), roster(5)]).newestRoster('g'), 3)
  })

  it('property: equal sets have equal digests, different ones do not', async () => {
    const serials = fc.uniqueArray(fc.integer({ min: 1, max: 50 }), { minLength: 1, maxLength: 20 })
    await fc.assert(
      fc.property(serials, fc.nat(), (list, at) => {
        const all = list.map((serial) => statement(serial, { what: 'pause', target: UPGRADE }))
        const reversed = setOf([...all].reverse())
        assert.equal(setOf(all).digest, reversed.digest)
        assert.notEqual(setOf(all.toSpliced(at % all.length, 1)).digest, reversed.digest)
      })
    )
  })
})

describe('statements that several peers of one process hold (SPEC T8)', () => {
  const all = [
    statement(1, { what: 'roster', group: 'g', number: 1, members: ['peer00001'] }),
    statement(2, { what: 'roster', group: 'g', number: 2, members: ['peer00001', 'peer00002'] }),
    statement(3, { what: 'roster', group: 'g', number: 2, members: ['peer00003'] }),
    statement(4, { what: 'pause', target: UPGRADE }, { expires: 9 }),
    statement(5, { what: 'pause', target: null }, { expires: 7 }),
    statement(6, { what: 'resume', lifts: hashOf(4) }),
    statement(7, { what: 'exclude', group: 'g', peer: 'peer00001', roster: 2 }),
    statement(8, { what: 'abort', target: UPGRADE }),
    statement(9, { what: 'retry', target: UPGRADE, peer: null, discardFuture: true }),
    statement(10, { what: 'retire', target: UPGRADE, callers: true }),
    statement(11, { what: 'leave', peer: 'peer00001', sequence: 10 }),
    statement(12, { what: 'revoke', peer: 'peer00001', upTo: 3 })
  ]

  /** Returns the results of all queries that a peer can make. */
  const meaningOf = (set: StatementSet) => [
    [...set.all()].map(({ hash }) => hash).sort(),
    all.map(({ hash }) => [set.has(hash), set.get(hash)?.hash]),
    [set.size, set.digest, set.newestRoster('g'), set.roster('g', 2)?.disputed, set.pauses(UPGRADE, 7)],
    [set.pauses(UPGRADE, 0), set.abort(UPGRADE), set.retired(UPGRADE), set.leaveOrders('peer00001')],
    [set.retries(UPGRADE, 'peer00001'), set.discardRetries('peer00001'), set.revokedUpTo('peer00001')],
    [set.excluded('g', 'peer00001', 1), set.excludedAnywhere('peer00001')]
  ]

  it('property: a peer with a shared index gets the same results as a peer with its own index', async () => {
    const heard = fc.array(fc.record({ peer: fc.nat(2), one: fc.constantFrom(...all) }), { maxLength: 40 })
    await fc.assert(
      fc.property(heard, (events) => {
        const known = new StatementIndex(hash53)
        const together = [0, 1, 2].map(() => new StatementSet(hash53, known))
        const alone = [0, 1, 2].map(() => new StatementSet(hash53))
        for (const { peer, one } of events) assert.equal(together[peer]!.add(one), alone[peer]!.add(one))
        for (const [peer, set] of together.entries()) assert.deepEqual(meaningOf(set), meaningOf(alone[peer]!))
      })
    )
  })
})

describe('statements that stop, retry and exclude (SPEC T)', () => {
  it('an abort is permanent, and a retry counts for its peer or for all peers', () => {
    const set = setOf([
      statement(1, { what: 'abort', target: UPGRADE }, { expires: 0 }),
      statement(2, { what: 'retry', target: UPGRADE, peer: null }),
      statement(3, { what: 'retry', target: UPGRADE, peer: 'peer00001' })
    ])
    assert.equal(set.abort(UPGRADE)?.hash, hashOf(1))
    assert.equal(set.abort(hashOf(7)), undefined)
    assert.equal(set.retries(UPGRADE, 'peer00001'), 2)
    assert.equal(set.retries(UPGRADE, 'peer00002'), 1)
    assert.equal(set.retries(hashOf(7), 'peer00001'), 0)
  })

  it('an exclusion applies up to its roster, in any order of arrival', () => {
    const exclude = (serial: number, roster: number) =>
      statement(serial, { what: 'exclude', group: 'g', peer: 'peer00001', roster })
    for (const order of [
      [exclude(1, 2), exclude(2, 1)],
      [exclude(2, 1), exclude(1, 2)]
    ]) {
      const set = setOf(order)
      assert.ok(set.excluded('g', 'peer00001', 1) && set.excluded('g', 'peer00001', 2))
      assert.ok(!set.excluded('g', 'peer00001', 3))
      assert.ok(!set.excluded('g', 'peer00002', 1))
    }
  })

  it('a peer is excluded anywhere until a newer roster of that group names it again', () => {
    const roster = (number: number, members = ['peer00001']) =>
      statement(number, { what: 'roster', group: 'g', number, members })
    const excluded = statement(9, { what: 'exclude', group: 'g', peer: 'peer00001', roster: 1 })
    assert.ok(setOf([excluded]).excludedAnywhere('peer00001'))
    assert.ok(setOf([roster(1), excluded]).excludedAnywhere('peer00001'))
    assert.ok(!setOf([roster(1), roster(2), excluded]).excludedAnywhere('peer00001'))
    assert.ok(!setOf([roster(1), excluded]).excludedAnywhere('peer00002'))
    const without = roster(2, ['peer00002'])
    assert.ok(setOf([roster(1), without, excluded]).excludedAnywhere('peer00001'))
    assert.ok(!setOf([roster(1), without, roster(3), excluded]).excludedAnywhere('peer00001'))
  })

  it('B6: a forget applies to one entry, and does not expire', () => {
    const set = setOf([statement(1, { what: 'forget', target: UPGRADE }, { expires: 0 })])
    assert.ok(set.forgotten(UPGRADE))
    assert.ok(!set.forgotten(hashOf(7)))
  })

  it('peers that share an index verify a common list of statements once, and are independent afterwards', () => {
    const all = [1, 2, 3].map((serial) => statement(serial, { what: 'forget', target: hashOf(100 + serial) }))
    const bytes = new Map<Uint8Array, Statement>(all.map((one) => [new Uint8Array([one.body.sequence]), one]))
    const stored = [...bytes.keys()].map((one, at): [string, unknown] => [`statement/${at}`, one])
    const index = new StatementIndex(hash53)
    let opened = 0
    const open = (one: Uint8Array): Statement => {
      opened += 1
      return bytes.get(one)!
    }
    const sets = [1, 2, 3].map(() => new StatementSet(hash53, index))
    for (const set of sets) set.restore(stored, open)
    assert.equal(opened, all.length)
    sets[0]!.add(statement(4, { what: 'forget', target: UPGRADE }))
    assert.deepEqual(
      sets.map((set) => [set.size, set.forgotten(UPGRADE), set.forgotten(hashOf(103))]),
      [
        [4, true, true],
        [3, false, true],
        [3, false, true]
      ]
    )
    assert.equal(sets[1]!.digest, setOf(all).digest)
    assert.notEqual(sets[0]!.digest, sets[1]!.digest)
  })
})
