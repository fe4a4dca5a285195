import assert from 'node:assert/strict'
import { MINUTE_MS, rollOut } from './real-traffic.ts'

describe('the default schedule at five requests a second on each peer', () => {
  it('a version that fails every request reaches one peer', () => {
    const { upgraded, halts } = rollOut({ peers: 3, errors: [0, 1], watchMs: 3 * MINUTE_MS })
    assert.deepEqual([upgraded, Object.keys(halts)], [1, ['errors']])
  })

  it('a service that always fails a fifth of its requests is not halted', () => {
    assert.deepEqual(rollOut({ peers: 3, errors: [0.2, 0.2] }), { upgraded: 3, halts: {} })
  })
})
