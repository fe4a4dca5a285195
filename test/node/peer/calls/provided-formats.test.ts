import assert from 'node:assert/strict'
import { type Call, viaOf } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { FrameReader } from '../../../../node/base/encoding/frames.ts'
import { type CallFrame, MAX_FRAME_BYTES, readFromCaller, writeCall } from '../../../../node/peer/calls/messages.ts'
import { defineUpgrade } from '../../../../src/index.ts'
import { PROVIDED } from '../../../../src/versions/chain-interface.ts'

const CALL: Call = {
  class: 'Chat',
  version: 1,
  method: 'list',
  args: Encoded.of([]),
  callId: '1',
  timeoutMs: 1,
  held: false,
  observersOnly: false
}

function transmit(call: Call): CallFrame {
  const reader = new FrameReader(MAX_FRAME_BYTES)
  for (const part of writeCall(call, 1)) reader.push(part)
  return readFromCaller(reader.next()!) as CallFrame
}

describe('provided functions and callers in messages and entries', () => {
  it('V23 a call says whose call it passes on', () => {
    const fromGateway: Call = { ...CALL, via: 'gateway' }
    const calls = [CALL, { ...CALL, by: 'Door' }, fromGateway]
    assert.deepEqual(calls.map(transmit).map(viaOf), ['program', 'class', 'gateway'])
  })

  it('V22 no message can call a provided function', () => {
    assert.throws(() => transmit({ ...CALL, class: PROVIDED }), { name: 'Malformed' })
  })

  it('V22 a program cannot need one', () => {
    const classes = {
      Shop: { object: { command: ['node', './shop.js'], http: true as const }, needs: { provided: ['add'] } }
    }
    assert.throws(() => defineUpgrade({ version: 1, description: '', classes }), { message: /only a class can call/ })
  })
})
