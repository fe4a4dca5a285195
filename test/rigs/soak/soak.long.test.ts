import assert from 'node:assert/strict'
import { type Sample, slope, soak } from './soak.ts'

describe('scripts/soak', function () {
  this.timeout(120_000)

  it('the slope is the least-squares slope per minute', () => {
    const samples = [0, 1, 2, 3].map((minute): Sample => {
      const noise = minute % 3 === 0 ? 1 : -1
      return {
        atMs: minute * 60_000 + 5,
        heapKb: 100 + 7 * minute,
        rssKb: 50 + noise,
        handles: 9 - minute,
        descriptors: 4
      }
    })
    const slopes = (['heapKb', 'rssKb', 'handles', 'descriptors'] as const).map((one) => slope(samples, one))
    for (const [index, expected] of [7, 0, -1, 0].entries()) assert.ok(Math.abs(slopes[index]! - expected) < 1e-9)
    assert.throws(() => slope(samples.slice(0, 1), 'heapKb'), /1 samples have no slope/)
  })

  it("the daemons' resources are sampled while they upgrade under load", async () => {
    // Each sample forces a full garbage collection, so samples must be rare enough to leave the daemons time to upgrade.
    const report = await soak({ minutes: 0.07, peers: 3, sampleMs: 750 }, () => undefined)
    assert.ok(report.upgrades >= 1 && report.acknowledged > 0, JSON.stringify(report))
    assert.deepEqual([report.lost, report.failures], [[], []])
    assert.equal(report.samples.length, 3)
    for (const samples of report.samples) {
      assert.ok(samples.length > 3)
      for (const sample of samples)
        assert.ok(sample.heapKb > 5_000 && sample.handles > 3 && sample.descriptors > 10, JSON.stringify(sample))
    }
  })
})
