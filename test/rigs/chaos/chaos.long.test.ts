import assert from 'node:assert/strict'
import { chaos } from './chaos.ts'

describe('scripts/chaos', () => {
  const said: string[] = []
  // Without these lines, a timeout would not show whether the fleet was stuck or merely slow.
  afterEach(function () {
    if (this.currentTest!.isFailed()) console.error(said.join('\n'))
  })

  it('peers reach each version with all their writes despite kills, suspensions, full disks and wrong clocks', async () => {
    const report = await chaos({ rounds: 12, versions: 3, seed: 7, peers: 3 }, (line) => said.push(line))
    assert.deepEqual(report.lost, [])
    assert.deepEqual(report.twice, [])
    assert.ok(Math.max(...Object.values(report.cut)) > 0, 'a fault has met a call')
    const { faults, acknowledged, reads } = report
    assert.ok(faults.length >= 12 && acknowledged > 100 && reads > 300, JSON.stringify(report))
    assert.ok(new Set(faults.map(({ fault }) => fault)).size >= 3)
  }).timeout(240_000)
})
