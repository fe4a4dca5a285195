import assert from 'node:assert/strict'
import { CallQueue } from '../../../../node/peer/daemon/calls/object-service.ts'
import { CallError } from '../../../../src/errors.ts'

describe('calls that wait while an object is not serving', () => {
  it('N20: a full queue evicts a call from the caller that has the most calls queued', async () => {
    const gate = new CallQueue('KV')
    const flood = Array.from({ length: 1024 }, (_, n) => gate.wait(60_000, undefined, `flooder ${n % 4}`))
    const other = gate.wait(60_000, undefined, 'other')
    await assert.rejects(flood[0]!, { name: 'Unavailable', retryAfterMs: 100 })
    gate.open()
    await Promise.all([other, ...flood.slice(1)])
  })

  it('a stopping peer accepts no more calls, even if an object has just started', async () => {
    const gate = new CallQueue('KV')
    gate.shut(new CallError('Unavailable', 'this peer is stopping'))
    gate.open()
    assert.equal(gate.isOpen, false)
    await assert.rejects(gate.wait(1000), { name: 'Unavailable', message: /stopping/ })
  })
})
