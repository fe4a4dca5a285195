import assert from 'node:assert/strict'
import { CallQueue } from '../../../node/daemon/object-service.ts'
import { CallError } from '../../../src/errors.ts'

describe('calls that wait while an object does not serve (SPEC D23)', () => {
  it('N20: a full queue evicts a call of the caller with the most', async () => {
    const gate = new CallQueue('KV')
    const flood = Array.from({ length: 1024 }, (_, n) => gate.wait(60_000, undefined, `flooder ${n % 4}`))
    const other = gate.wait(60_000, undefined, 'other')
    await assert.rejects(flood[0]!, { name: 'Unavailable', retryAfterMs: 100 })
    gate.open()
    await Promise.all([other, ...flood.slice(1)])
  })

  it('D23: a peer that stops takes no more calls, though an object has just started', async () => {
    const gate = new CallQueue('KV')
    gate.shut(new CallError('Unavailable', 'this peer is stopping'))
    gate.open()
    assert.equal(gate.isOpen, false)
    await assert.rejects(gate.wait(1000), { name: 'Unavailable', message: /stopping/ })
  })
})
