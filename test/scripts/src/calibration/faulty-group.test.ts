/** The simulated half of `scripts/hosts --on simulator`, and its verdict (SPEC M77). */
import assert from 'node:assert/strict'
import { compareTimelines, describeTimelines, type Timeline } from '../../../../scripts/src/calibration/faulty-group.ts'
import { simulateGroups } from '../../../../scripts/src/calibration/simulated-groups.ts'

describe('a group with a fault for each member (SPEC M77)', function () {
  this.timeout(60_000)

  it('simulated groups wait for the late member, repeat the transform that was killed, and wait for the end of the cut', () => {
    const timelines = simulateGroups(6, 1, { start: [1000, 1000], stopped: [8000, 8000], between: [500, 500] })
    assert.equal(timelines.length, 2)
    for (const timeline of timelines) {
      const between = (from: string, to: string): number => timeline.get(to)! - timeline.get(from)!
      assert.ok(timeline.get('the first stops')! >= 11_500)
      // Killed after 3 s, off for 5, started within 1, and the whole transform again.
      assert.ok(Math.abs(between('the first stops', 'the first serves') - 17_000) <= 700)
      assert.ok(Math.abs(between('the second stops', 'the second serves') - 8000) <= 200)
      assert.ok(between('the cut ends', 'the third stops') > 0)
    }
  })

  it('another order, or a time beyond its bound, is no agreement', () => {
    const timelineOf = (events: Record<string, number>): Timeline => new Map(Object.entries(events))
    const real = [timelineOf({ stops: 1000, serves: 1100 })]
    const verdict = (events: Record<string, number>) => compareTimelines(real, [timelineOf(events)])
    assert.equal(verdict({ stops: 1140, serves: 1200 }).agree, true)
    const [late, turned] = [verdict({ stops: 1160, serves: 1200 }), verdict({ serves: 1000, stops: 1100 })]
    assert.deepEqual([late.agree, turned.agree], [false, false])
    assert.match(describeTimelines(late), /\nstops .* 16 % \/ 16 % +OUTSIDE\n/)
    assert.match(describeTimelines(turned), /ANOTHER order \(serves, stops\): 0 real and 1 simulated/)
  })
})
