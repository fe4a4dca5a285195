import assert from 'node:assert/strict'
import { ListenerUse } from '../../../../node/peer/daemon/reports/listener-use.ts'

const HOUR_MS = 3_600_000
const OLD = 'Cart@1=127.0.0.1:8001'
const NEW = 'Cart@2=unix:/run/cart'
const CONFIGURED = { proxy: [OLD], gateway: [NEW] }

describe('the use of listeners', () => {
  const inUse = (use: ListenerUse, now: number) => use.poll(CONFIGURED, [], now).filter((one) => one.inUse)

  it('a listener is in use for a day after its last client, also across a restart', () => {
    const use = new ListenerUse({})
    assert.deepEqual(use.poll(CONFIGURED, [{ flag: 'gateway', text: NEW }], 100 * HOUR_MS), [
      { flag: 'gateway', class: 'Cart', version: 2, address: 'unix:/run/cart', inUse: true },
      { flag: 'proxy', class: 'Cart', version: 1, address: '127.0.0.1:8001', inUse: false }
    ])
    const restarted = new ListenerUse(use.lastHours)
    assert.equal(inUse(restarted, 124 * HOUR_MS).length, 1)
    assert.equal(inUse(restarted, 125 * HOUR_MS).length, 0)
    assert.deepEqual(restarted.lastHours, {})
  })
})
