/** The chance of a false halt in docs/internals/simulation.md, from more roll-outs than the simulator can run. */
import assert from 'node:assert/strict'
import { CallWindow, WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import {
  addWindow,
  emptyHistory,
  figuresIn,
  nextBaseline
} from '../../../../../src/overlay/rollout/traffic/traffic-history.ts'
import { Generator } from '../../../../../src/prng.ts'
import { failsMore } from '../../../../../src/schedule/traffic-comparison.ts'

/** Ten minutes on the old version and one on the new version, at five requests a second. Every window may halt. */
function isHalted(random: Generator, before: number, after: number): boolean {
  const answer = (history: ReturnType<typeof emptyHistory>, failureRate: number) => {
    const window = new CallWindow()
    for (let call = 0; call < 25; call++) window.count(random.chance(failureRate))
    return addWindow(history, window, WINDOW_MS)
  }
  let old = emptyHistory('old')
  let canary = emptyHistory('new')
  for (let window = 0; window < 120; window++) old = answer(old, before)
  const baseline = nextBaseline(old, undefined, { version: 1, isReplaced: false })!
  for (let window = 0; window < 12; window++) {
    canary = answer(canary, after)
    if (failsMore(figuresIn(canary, baseline).recent, baseline)) return true
  }
  return false
}

function countHalts(runs: number, before: number, after: number): number {
  const random = new Generator(1)
  return Array.from({ length: runs }, () => isHalted(random, before, after)).filter(Boolean).length
}

describe('calls that fail independently of each other', function () {
  this.timeout(600_000)

  for (const rate of [0.001, 0.01, 0.05, 0.2])
    it(`a version that fails ${100 * rate}% of them, as before, is halted in fewer than 1 of 1,000 roll-outs`, () => {
      const halts = countHalts(5000, rate, rate)
      assert.ok(halts < 5, `${halts} of 5,000`)
    })

  it('a rise from 1% to 10% is halted in more than 99 of 100 roll-outs, and a rise to 5% in about 70', () => {
    assert.ok(countHalts(1000, 0.01, 0.1) > 990)
    assert.ok(Math.abs(countHalts(1000, 0.01, 0.05) - 700) < 100)
  })
})
