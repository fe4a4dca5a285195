/** The simulated half of `scripts/hosts --on simulator`, and its verdict. */
import assert from 'node:assert/strict'
import { compareTimelines, describeTimelines, type Timeline } from './faulty-group.ts'
import { simulateGroups } from './simulated-groups.ts'

describe('a group with a fault for each member', function () {
  this.timeout(60_000)

  it('simulated groups wait for the late member, retry the killed migration, and wait for the partition to heal', () => {
    const timelines = simulateGroups(6, 1, { start: [1000, 1000], stopped: [8000, 8000], between: [500, 500] })
    assert.equal(timelines.length, 2)
    for (const timeline of timelines) {
      const between = (from: string, to: string): number => timeline.get(to)! - timeline.get(from)!
      assert.ok(timeline.get('the first stops')! >= 11_500)
      // The member is killed after 3 s, is down for 5 s, starts within 1 s, and then reruns the whole migration.
      assert.ok(Math.abs(between('the first stops', 'the first serves') - 17_000) <= 700)
      assert.ok(Math.abs(between('the second stops', 'the second serves') - 8000) <= 200)
      assert.ok(between('the cut ends', 'the third stops') > 0)
    }
  })

  it('a different order, or a time outside its bound, counts as a disagreement', () => {
    const timelineOf = (events: Record<string, number>): Timeline => new Map(Object.entries(events))
    const real = [timelineOf({ stops: 1000, serves: 1100 })]
    const verdict = (events: Record<string, number>) => compareTimelines(real, [timelineOf(events)])
    assert.equal(verdict({ stops: 1140, serves: 1200 }).agree, true)
    const late = verdict({ stops: 1160, serves: 1200 })
    const turned = verdict({ serves: 1000, stops: 1100 })
    assert.deepEqual([late.agree, turned.agree], [false, false])
    assert.match(describeTimelines(late), /\nstops .* 16 % \/ 16 % +OUTSIDE\n/)
    assert.match(describeTimelines(turned), /ANOTHER order \(serves, stops\): 0 real and 1 simulated/)
  })
})
