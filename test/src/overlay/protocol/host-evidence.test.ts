import assert from 'node:assert/strict'
import { hasWorkedBy } from '../../../../src/overlay/protocol/host-evidence.ts'

describe('the published figures of a peer', () => {
  const outage = { version: 2, perSecond: 1, recent: { calls: 50, failed: 30 }, usual: { calls: 200, failed: 0 } }

  it('L52: the requests before an outage show that a version has worked', () =>
    assert.equal(hasWorkedBy({ ...outage, served: 40 }), true))

  it('L52: the health checks before an outage do not', () =>
    assert.equal(hasWorkedBy({ ...outage, served: 39 }), false))
})
