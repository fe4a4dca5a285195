import assert from 'node:assert/strict'
import { ServerReadiness } from '../../../../../src/overlay/rollout/servers/server-readiness.ts'

describe('the readiness of a server', () => {
  it('X4: the next run is at the end of an excuse, if that comes before the next look', () => {
    const readiness = new ServerReadiness(false, undefined, true)
    const probed = { ready: false, overdue: false, reason: 'it has no leader' } as Parameters<
      ServerReadiness['onProbed']
    >[0]
    readiness.onProbed(probed, undefined, 0)
    readiness.excuse(() => 'valid', 0)
    readiness.onProbed({ ...probed, overdue: true }, undefined, 100)
    const nextAt = readiness.excuse(() => 'over', 9_500)
    assert.equal(nextAt, 10_000)
    assert.notEqual(typeof readiness.reason, 'string')
    readiness.excuse(() => 'over', nextAt)
    assert.equal(readiness.reason, 'its server is not ready: it has no leader')
  })
})
