/** Runs the questions in docs/reference/simulator.md that need a day of simulated time, with small fleets. */
import assert from 'node:assert/strict'
import { answerOf, HOUR } from './questions.ts'

describe('docs/reference/simulator.md: long questions', function () {
  this.timeout(600_000)

  it('shops upgrade at night in their own time zone, and the last zone starts three hours after the first', async () => {
    const [one] = await answerOf('shops-at-night', '--peers', '16')
    assert.equal(one!.upgraded.peers, 16)
    // The upgrade is injected at 00:01 in New York. The window opens there at 01:00, and in Los Angeles at 04:00 New York time.
    assert.ok(one!.upgraded.p50 >= 0.98 * HOUR && one!.upgraded.p50 < 2.5 * HOUR, `${one!.upgraded.p50}`)
    assert.ok(one!.upgraded.max >= 3.98 * HOUR && one!.upgraded.max < 4.5 * HOUR, `${one!.upgraded.max}`)
  })

  it('a member that upgrades at noon overloads the other members', async () => {
    const smaller = ['--peers', '9', '--set', 'calls.perSecond=9', '--set', 'calls.capacity=2.5']
    const [, spread, evening] = await answerOf('load-at-noon', ...smaller)
    // Each peer gets one call per second, and twice as many at noon. Two of the three peers share that load.
    assert.equal(Math.round(spread!.load.highest * 100), 300)
    assert.ok(spread!.load.aboveMs! > 0)
    assert.deepEqual([Math.round(evening!.load.highest * 100), evening!.load.aboveMs], [200, 0])
  })

  it('peers that are online for two fifths of the day upgrade within 29 hours', async () => {
    const [one] = await answerOf('part-time', '--peers', '22')
    assert.equal(one!.upgraded.peers, 22)
    assert.ok(one!.upgraded.max > 4 * HOUR && one!.upgraded.max < 29 * HOUR, `${one!.upgraded.max}`)
  })
})
