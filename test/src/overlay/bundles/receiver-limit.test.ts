import assert from 'node:assert/strict'
import { ReceiverLimit } from '../../../../src/overlay/bundles/receiver-limit.ts'

const BYTES = 262_144

/** Returns how many of eight receivers are served in each round, after one of them has been served alone. */
function countServed(uplinkKbit: number, receiverKbit: number): number[] {
  const limit = new ReceiverLimit()
  const serve = (waiting: string): number => {
    const served: string[] = []
    for (const one of waiting) if (limit.admits(one, served)) served.push(one)
    const ms = (8 * BYTES) / Math.min(receiverKbit, uplinkKbit / served.length)
    for (const one of served) limit.onSent(one, BYTES, ms, served)
    return served.length
  }
  serve('a')
  return Array.from({ length: 20 }, () => serve('abcdefgh'))
}

describe('the number of concurrent receivers (SPEC O7)', () => {
  it('grows until a fast link serves all of its slow receivers', () => {
    for (const kbit of [128, 500, 1500]) assert.equal(countServed(40_000, kbit).at(-1), 8, `${kbit} kbit/s`)
  })

  it('stays at two on a link of 128 kbit/s', () => {
    assert.equal(Math.max(...countServed(128, 40_000)), 2)
  })
})
