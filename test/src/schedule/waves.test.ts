import assert from 'node:assert/strict'
import { encode } from '../../../src/canonical-json.ts'
import { PATIENCE_MS } from '../../../src/schedule/cohort-wait.ts'
import { canary, domains, immediately, sequence, waves } from '../../../src/schedule/dsl.ts'
import { MAX_JUDGED, SETTLE_MS, type VersionState } from '../../../src/schedule/peer-sample.ts'
import { conditionSchema } from '../../../src/schedule/schedule.ts'
import { Onlooker } from './onlooker.ts'

const HOUR_MS = 3_600_000

const tenth = (soak: '1h' | '0s' = '1h') => new Onlooker(canary({ fraction: 0.1, soak }))

describe('canary schedules (SPEC S7, S8)', () => {
  it('S70: a waiting peer looks again when the hold of another host expires', () => {
    const early = canary({ where: { ring: 'early' }, soak: '1h' })
    for (const peer of [tenth().see('waits'), new Onlooker(early)]) {
      Object.assign(peer, { holdEndsInMs: 700, wasKnown: false })
      assert.partialDeepStrictEqual(peer.after(0), { go: false, inMs: 700 })
    }
  })

  it('S7: a peer whose place is below the fraction upgrades at once, regardless of the others', () => {
    const peer = tenth().see('failed', 'behind')
    peer.lowest.push({ peer: 'peer-self', place: 0.099, state: 'behind', reason: '' })
    assert.ok(peer.goes(0))
  })

  it('S7: a peer with one of the lowest known places upgrades once its view has settled, but not while it is disconnected', () => {
    for (const condition of [canary({ count: 2, soak: 0 }), canary({ fraction: 0.000001, soak: 0 })]) {
      const peer = new Onlooker(condition)
      peer.lowest = [
        { peer: 'peer-self', place: 0.2, state: 'behind', reason: '' },
        { peer: 'peer-b', place: 0.3, state: 'behind', reason: '' }
      ]
      peer.settledMs = 0
      const early = peer.after(0)
      assert.ok(!early.go && early.inMs === SETTLE_MS && /chosen as a canary/.test(early.reason.sentence))
      peer.settledMs = undefined
      assert.equal(peer.doubt(HOUR_MS), 'cut off')
      peer.settledMs = SETTLE_MS
      assert.ok(peer.goes(0))
      peer.lowest = [{ ...peer.lowest[1]!, place: 0.1 }, { ...peer.lowest[0]!, place: 0.15 }, peer.lowest[0]!].slice(
        0,
        2
      )
      assert.equal(peer.goes(0), 'count' in (condition as { share: object }).share)
    }
  })

  it('S8: the other peers wait until all judged canaries run the version and the soak has passed', () => {
    const peer = tenth()
    assert.equal(peer.says(0), 'waits for canaries: no eligible peer is known')
    assert.match(
      peer.see('behind', 'behind').says(5),
      /^waits for canaries: 0 of 2 run version 2; …anary0 does not run it yet$/
    )
    peer.lowest[0] = { ...peer.lowest[0]!, reason: 'waits for an approval; until 2027-01-01T01:00:00Z at the latest' }
    assert.match(peer.says(5), /; …anary0 does not run it yet: waits for an approval$/)
    assert.match(
      peer.see('runs', 'behind').says(5),
      /^waits for canaries: 1 of 2 run version 2; …anary1 does not run it yet; waits for it/
    )
    const soaking = peer.see('runs', 'runs').after(5)
    assert.ok(!soaking.go && soaking.inMs === HOUR_MS)
    assert.equal(
      soaking.reason.sentence,
      'canaries: 2 of 2 run version 2; soaks until 1970-01-01T01:00:00Z, 60m in all'
    )
    assert.ok(!peer.goes(HOUR_MS - 1))
    assert.ok(peer.goes(1))
    assert.ok(peer.goes(0), 'it stays so')
  })

  it('X5: a peer goes ahead of the canaries only if it is in the way of all that it waits for', () => {
    const goes = (states: VersionState[], blocked: number): boolean => {
      const peer = tenth().see(...states)
      peer.blocked = peer.lowest.slice(0, blocked).map((one) => one.peer)
      return peer.goes(0)
    }
    assert.deepEqual([goes(['behind', 'behind'], 1), goes(['behind', 'behind'], 2)], [false, true])
    assert.deepEqual([goes([], 0), goes(['runs'], 1)], [false, false])
  })

  it('X5: a peer that is no longer in their way waits for the canaries again, also in a sequence', () => {
    const peer = new Onlooker(sequence(canary({ fraction: 0.1, soak: '1h' }), immediately())).see('behind')
    peer.blocked = peer.lowest.map((one) => one.peer)
    assert.ok(peer.goes(0))
    peer.blocked = []
    assert.ok(!peer.goes(0))
  })

  it('S8: the soak excludes the time before the canaries upgraded and the time while the peer was down', () => {
    const peer = tenth().see('behind')
    peer.after(0)
    assert.ok(!peer.see('runs').goes(2 * HOUR_MS))
    assert.ok(!peer.goes(HOUR_MS - 1))
    // After a restart the elapsed time is unknown and counts as zero.
    assert.ok(!peer.goes(0))
    assert.ok(peer.goes(1))
  })

  it('S8: the soak does not run while the view is unsettled or the peer is disconnected', () => {
    const peer = tenth().see('runs')
    peer.settledMs = SETTLE_MS - 1
    assert.equal(peer.doubt(0), 'settling')
    peer.settledMs = undefined
    assert.equal(peer.doubt(2 * HOUR_MS), 'cut off')
    peer.settledMs = SETTLE_MS
    assert.match(peer.says(2 * HOUR_MS), /soaks .*1970-01-01T01:00:00Z/)
    assert.ok(peer.goes(HOUR_MS))
  })

  for (const bad of ['failed', 'sick'] as const) {
    it(`S8: a canary in the state ${bad} blocks the others until it recovers, and the soak then starts over`, () => {
      const peer = tenth().see('runs', 'runs')
      peer.after(0)
      peer.after(HOUR_MS - 1)
      const held = peer.see('runs', bad).after(1)
      const did = bad === 'failed' ? 'failed to install it: no such luck' : 'is unhealthy'
      assert.ok(!held.go && held.inMs === undefined)
      assert.equal(held.reason.sentence, `waits for canaries: 1 of 2 run version 2; …anary1 ${did}`)
      assert.ok(!peer.goes(100 * HOUR_MS))
      peer.see('runs', 'runs')
      assert.ok(!peer.goes(100 * HOUR_MS))
      assert.ok(!peer.goes(HOUR_MS - 1))
      assert.ok(peer.goes(1))
    })
  }

  it('S8: new canaries pause the soak without resetting it, for at most an hour in total', () => {
    const peer = tenth().see('runs', 'runs')
    peer.after(0)
    peer.after(HOUR_MS - 10)
    peer.see('behind', 'runs', 'runs')
    assert.match(
      peer.says(5),
      /2 of 3 run version 2; …anary0 does not run it yet; waits for it until 1970-01-01T01:00:00Z/
    )
    assert.ok(!peer.goes(PATIENCE_MS / 2))
    assert.ok(!peer.see('runs', 'runs', 'runs').goes(5))
    assert.ok(!peer.see('behind', 'runs', 'runs', 'runs').goes(9))
    assert.ok(!peer.goes(PATIENCE_MS / 2 - 1))
    // The patience has run out; 10 ms of soak time remain.
    assert.ok(!peer.goes(1))
    assert.ok(!peer.see('behind', 'behind', 'runs', 'runs').goes(9))
    assert.ok(peer.goes(1))
  })

  it('S8: the wait never ends while fewer than half of the judged canaries run the version', () => {
    const peer = tenth('0s').see('behind', 'behind', 'runs')
    for (let hour = 0; hour < 100; hour++) assert.ok(!peer.goes(HOUR_MS))
    assert.ok(!peer.see('behind', 'runs').goes(0))
    assert.ok(peer.goes(PATIENCE_MS))
  })

  it('S8: a peer skips the soak if most others have upgraded, but a failure still blocks it', () => {
    const peer = tenth().see('runs')
    peer.counted = { known: 10, run: 5 }
    assert.ok(!peer.goes(0))
    peer.counted = { known: 10, run: 6 }
    assert.ok(peer.goes(0))
    assert.ok(!peer.see('failed').goes(0))
  })

  it('S8: at most 64 canaries are judged, or fewer if a count is given', () => {
    const states = Array.from(
      { length: MAX_JUDGED + 1 },
      (_, at): VersionState => (at === MAX_JUDGED ? 'failed' : 'runs')
    )
    assert.ok(
      tenth('0s')
        .see(...states)
        .goes(0)
    )
    assert.ok(new Onlooker(canary({ count: 2, soak: 0 })).see('runs', 'runs', 'failed').goes(0))
    assert.ok(!new Onlooker(canary({ count: 3, soak: 0 })).see('runs', 'runs', 'failed').goes(0))
  })

  it('S7: `success` determines how many canaries may fail, and labelled canaries form a domain', () => {
    const most = new Onlooker(canary({ count: 4, soak: 0, success: 0.75 }))
    assert.ok(most.see('runs', 'failed', 'runs', 'runs').goes(0))
    assert.ok(!most.see('runs', 'failed', 'failed', 'runs').goes(0))
    const early = canary({ where: { ring: ['early', 'first'] }, soak: '1h' })
    assert.deepEqual(early, domains({ by: 'ring', order: [['early', 'first']], every: '1h' }))
    for (const where of [{}, { a: '1', b: '2' }, { ring: [] }])
      assert.throws(() => canary({ where, soak: 0 } as Parameters<typeof canary>[0]), { name: 'Malformed' })
  })

  it('S1: the condition is plain data with only integers, and invalid options are rejected', () => {
    const condition = canary({ fraction: 0.05, soak: '1h' })
    assert.deepEqual(condition, { kind: 'canary', share: { perMillion: 50_000 }, soakMs: HOUR_MS })
    assert.doesNotThrow(() => encode(conditionSchema.parse(condition)))
    for (const few of [
      { fraction: 0 },
      { fraction: 1 },
      { fraction: Number.NaN },
      { count: 0 },
      { count: 65 },
      { count: 1.5 }
    ])
      assert.throws(() => canary({ ...few, soak: '1h' } as Parameters<typeof canary>[0]), { name: 'Malformed' })
    for (const share of [{}, { perMillion: 0.5 }, { count: 1, perMillion: 5 }])
      assert.ok(!conditionSchema.safeParse({ kind: 'canary', share, soakMs: 1 }).success)
  })
})

describe('waves', () => {
  const SHARES = [0.01, 0.1, 0.5, 1]
  const inWave = (place: number, every: '1h' | '0s' = '1h', success = 1): Onlooker => {
    const peer = new Onlooker(waves(SHARES, { every, success }))
    peer.place = place
    return peer
  }
  const at = (place: number, state: VersionState = 'runs') => ({ place, state })

  it('the first wave upgrades at once, and each later wave after the previous wave has soaked', () => {
    assert.ok(
      inWave(0.009)
        .seeAll([at(0.001, 'behind')])
        .goes(0)
    )
    const second = inWave(0.05).seeAll([at(0.001), at(0.06, 'behind'), at(0.2, 'behind')])
    assert.equal(second.says(0), 'wave 1 of 4: 1 of 1 run version 2; soaks until 1970-01-01T01:00:00Z, 60m in all')
    assert.ok(!second.goes(HOUR_MS - 1) && second.goes(1))
    const third = inWave(0.3).seeAll([at(0.001), at(0.06, 'waits')])
    assert.deepEqual(third.awaits(0), ['waves', 'peer-other1'])
    assert.match(third.says(0), /wave 2 of 4/)
    third.seeAll([at(0.001), at(0.06), at(0.31, 'waits')])
    assert.ok(!third.goes(2 * HOUR_MS), 'time before they ran is no soak')
    assert.ok(third.goes(HOUR_MS))
  })

  it('a failure blocks all later waves, but not earlier waves', () => {
    const last = inWave(0.9, '0s')
    for (const place of [0.001, 0.05, 0.4]) {
      last.seeAll([0.001, 0.05, 0.4].map((one) => at(one, one === place ? 'failed' : 'runs')))
      assert.deepEqual(last.awaits(0), ['waves', last.lowest.find(({ state }) => state === 'failed')!.peer])
    }
    assert.ok(
      inWave(0.05, '0s')
        .seeAll([at(0.001), at(0.06, 'failed'), at(0.3, 'sick')])
        .goes(0)
    )
  })

  it('`success` determines how many peers of a wave may fail', () => {
    const states = (bad: number) =>
      Array.from({ length: 10 }, (_, index) => at(0.02 + index / 200, index < bad ? 'failed' : 'runs'))
    const peer = inWave(0.3, '0s', 0.8)
    assert.ok(!peer.seeAll([at(0.001), ...states(3)]).goes(0))
    assert.ok(peer.seeAll([at(0.001), ...states(2)]).goes(0))
    assert.ok(
      !inWave(0.3, '0s')
        .seeAll([at(0.001), ...states(1)])
        .goes(0)
    )
  })

  it('the peer with the lowest known place fills an empty first wave, and other empty waves are skipped', () => {
    const lowest = inWave(0.7)
    lowest.lowest = [{ peer: 'peer-self', place: 0.7, state: 'behind', reason: '' }]
    assert.ok(lowest.goes(0))
    const peer = inWave(0.8)
    assert.deepEqual(peer.awaits(0), ['waves'])
    assert.match(peer.says(0), /wave 1 of 4/)
    peer.seeAll([at(0.7, 'waits')])
    assert.deepEqual(peer.awaits(0), ['waves', 'peer-other0'])
    assert.match(peer.seeAll([at(0.7)]).says(0), /soaks .*1970-01-01T01:00:00Z/)
    assert.ok(peer.goes(HOUR_MS))
  })

  it('the soak continues after a restart without counting any time twice', () => {
    const peer = inWave(0.05).seeAll([at(0.001)])
    peer.after(0)
    peer.after(HOUR_MS / 2)
    assert.ok(!peer.goes(0))
    assert.ok(!peer.goes(HOUR_MS / 2 - 1))
    assert.ok(peer.goes(1))
  })

  it('silent peers delay the next wave by an hour if they are half of a wave, and indefinitely if they are more', () => {
    const peer = inWave(0.3, '0s').seeAll([at(0.001), at(0.05), at(0.06, 'behind')])
    assert.ok(!peer.goes(0) && !peer.goes(PATIENCE_MS - 1) && peer.goes(1))
    peer.seeAll([at(0.001), at(0.05), at(0.06, 'behind'), at(0.07, 'behind')])
    for (let hour = 0; hour < 10; hour++) assert.ok(!peer.goes(HOUR_MS))
  })

  it('S1: the fractions must be valid and ascending, and must end with 1', () => {
    for (const shares of [[], [0.5], [0.5, 0.5, 1], [0.5, 0.1, 1], [0, 1], [-0.1, 1], [0.5, 1.5], [0.5, Number.NaN, 1]])
      assert.throws(() => waves(shares, { every: '1h' }), { name: 'Malformed' }, JSON.stringify(shares))
    for (const success of [0, 1.1, -1]) assert.throws(() => waves([1], { every: 0, success }), { name: 'Malformed' })
    assert.doesNotThrow(() => encode(conditionSchema.parse(waves(SHARES, { every: '1h', success: 0.98 }))))
  })
})
