import assert from 'node:assert/strict'
import { RareChecks } from '../../../../node/peer/processes/rare-checks.ts'

/** Counts the checks of an hour. @param statuses what the clients get every ten seconds */
function countChecks(...statuses: (number | undefined)[]): number {
  let now = 0
  let count = 0
  const checks = new RareChecks(() => now)
  for (; now <= 3_600_000; now += 10_000) {
    count += Number(checks.takeTurn())
    for (const status of statuses) checks.onClientRequest(status)
  }
  return count
}

describe('the health checks that an application rejects', () => {
  it('Y52: are rare without clients, and needless while those get responses', () => {
    assert.deepEqual([countChecks(), countChecks(200, 500)], [6, 0])
  })

  it('Y52: have the usual interval while some requests hang', () => {
    assert.deepEqual([countChecks(undefined, 200), countChecks(502, 200)], [360, 360])
  })
})
