import assert from 'node:assert/strict'
import { ClockSkew } from '../../../../src/overlay/gossip/clock-skew.ts'
import type { PeerContext } from '../../../../src/overlay/protocol/peer-context.ts'

const HOUR_MS = 3_600_000
const NOW = Date.UTC(2026, 5)

/** @param aheadMs the clocks of its neighbours */
function problems(...aheadMs: number[]): (string | undefined)[] {
  const neighbours = aheadMs.map((_, at) => `neighbour${at}`)
  const timeAt = (now: number) => now
  const context = { neighbours, clockAheadMs: 0, signedAt: 0, timeAt, startTimeAt: timeAt, report: () => undefined }
  const clock = new ClockSkew(context as unknown as PeerContext)
  for (const [at, ms] of aheadMs.entries()) clock.onPeerTime(neighbours[at]!, NOW + ms, NOW)
  return [clock.problem(NOW), clock.problem(NOW, 2)]
}

describe('the clock of a peer compared with the clocks of its neighbours (SPEC S27)', () => {
  it('a decision takes three neighbours, but two that agree are enough to warn an operator', () => {
    const text = (count: number) => `the clock of this peer is 60m behind the clocks of ${count} neighbours`
    assert.deepEqual(problems(HOUR_MS, HOUR_MS, HOUR_MS), [text(3), text(3)])
    assert.deepEqual(problems(HOUR_MS, HOUR_MS), [undefined, text(2)])
    assert.deepEqual(problems(HOUR_MS), [undefined, undefined])
  })

  it('one neighbour with a wrong clock does not outweigh the others', () => {
    assert.deepEqual(problems(0, HOUR_MS), [undefined, undefined])
    assert.deepEqual(problems(0, 0, HOUR_MS), [undefined, undefined])
  })

  it("a rejected change of the host's clock is adopted as soon as a neighbour confirms it", () => {
    const timeAt = (now: number) => now + context.clockAheadMs
    const startTimeAt = (now: number) => now
    const context = { neighbours: ['one'], clockAheadMs: 0, signedAt: 0, timeAt, startTimeAt, report: () => undefined }
    const clock = new ClockSkew(context as unknown as PeerContext)
    clock.onPeerTime('one', NOW, NOW)
    clock.onHostClock(400_000, NOW)
    assert.equal(context.clockAheadMs, 0)
    clock.onPeerTime('one', NOW + 200_000, NOW)
    assert.equal(context.clockAheadMs, 400_000)
  })

  it('a peer reports no clock problem before its first event', () => {
    const context = { neighbours: [], clockAheadMs: 0, timeAt: (now: number) => now }
    const clock = new ClockSkew(context as unknown as PeerContext)
    assert.equal(clock.problem(0), undefined)
    assert.match(clock.problem(1)!, /1970-01-01/)
  })
})
