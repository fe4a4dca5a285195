import assert from 'node:assert/strict'
import { hash53 } from '../../../../../src/overlay/protocol/record-signing.ts'
import { ForgottenRoute } from '../../../../../src/overlay/rollout/traffic/forgotten-route.ts'
import { RouteIds } from '../../../../../src/overlay/rollout/traffic/route-names.ts'
import { NO_ROUTES } from '../../../../../src/overlay/rollout/traffic/route-table.ts'
import { DEFAULT_SLOWER } from '../../../../../src/schedule/traffic-comparison.ts'

const route = 'POST /comments'

/** Whether 20 successes end the report of a broken route, on a host whose p99 was 10 ms before the upgrade. */
function recovers({ p99FloorMs = 10, isSoleCause = true, guardsLatency = true }): boolean {
  const broken = { route, now: { calls: 5, failed: 5 }, before: { calls: 50, failed: 0 }, others: 0, isSoleCause }
  const report = {
    version: 2,
    served: 1000,
    perSecond: 10,
    recent: { calls: 1000, failed: 5, p99FloorMs },
    baseline: { calls: 1000, failed: 0, p99Ms: 10 },
    routeFindings: { broken }
  }
  const window = [{ route, calls: 20, failed: 0, leading: 20 }]
  const slower = guardsLatency ? DEFAULT_SLOWER : undefined
  return new ForgottenRoute(new RouteIds(hash53)).follow(NO_ROUTES, report, window, slower).ended === 1
}

describe('the recovery of a route whose counts were lost', () => {
  it('S65: ends a report only if that route explains the failures', () => {
    assert.equal(recovers({ isSoleCause: true }), true)
    assert.equal(recovers({ isSoleCause: false }), false)
  })

  it('S65: ends the report of a slower version only if no guard watches the latency', () => {
    assert.equal(recovers({ p99FloorMs: 500, guardsLatency: false }), true)
    assert.equal(recovers({ p99FloorMs: 500, guardsLatency: true }), false)
  })
})
