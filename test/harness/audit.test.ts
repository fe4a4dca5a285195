import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { mostAtOnce, Polls, type Stretch, union } from './audit.ts'

const stretch = (fromMs: number, toMs: number): Stretch => ({ fromMs, toMs })

describe('counting the members of a group that were down (test harness)', () => {
  it('members that are down one after the other are not down together, even without a gap', () => {
    assert.equal(mostAtOnce([]), 0)
    assert.equal(mostAtOnce([[stretch(0, 10)], [stretch(10, 20)], [stretch(20, 21)]]), 1)
    assert.equal(mostAtOnce([[stretch(0, 11)], [stretch(10, 20)], [stretch(5, 10.5)]]), 3)
  })

  it('a member counts as down once, however many records report it', () => {
    assert.equal(mostAtOnce([[stretch(0, 10), stretch(2, 8), stretch(5, 15)], [stretch(20, 30)]]), 1)
    assert.deepEqual(union([stretch(5, 15), stretch(0, 5), stretch(20, 30)]), [stretch(0, 15), stretch(20, 30)])
  })

  it('the maximum equals the result of counting at every moment', async () => {
    const stretches = fc.array(
      fc.tuple(fc.nat(30), fc.integer({ min: 1, max: 8 })).map(([from, length]) => stretch(from, from + length)),
      { maxLength: 4 }
    )
    await fc.assert(
      fc.property(fc.array(stretches, { maxLength: 5 }), (members) => {
        const downAt = (atMs: number): number =>
          members.filter((one) => one.some(({ fromMs, toMs }) => fromMs <= atMs && atMs < toMs)).length
        const counted = Math.max(...Array.from({ length: 40 }, (_, atMs) => downAt(atMs)))
        assert.equal(mostAtOnce(members), counted)
      })
    )
  })

  it('a single poll proves nothing, and consecutive polls prove the time between a response and the next request', () => {
    const polls = new Polls()
    polls.add(true, 0, 5)
    assert.deepEqual(polls.proven, [])
    polls.add(true, 100, 110)
    polls.add(true, 200, 210)
    polls.add(false, 300, 310)
    polls.add(true, 400, 410)
    polls.miss()
    polls.add(true, 500, 510)
    assert.deepEqual(polls.proven, [stretch(5, 200)])
  })

  it('an upgrade that was running before and after a crash counts as running in between', () => {
    const polls = new Polls(true)
    polls.add(true, 0, 5)
    polls.miss()
    polls.miss()
    polls.add(true, 100, 110)
    polls.add(false, 200, 210)
    polls.miss()
    polls.add(true, 300, 310)
    assert.deepEqual(polls.proven, [stretch(5, 100)])
  })
})
