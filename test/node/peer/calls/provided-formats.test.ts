import assert from 'node:assert/strict'
import { type Call, viaOf } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { FrameReader } from '../../../../node/base/encoding/frames.ts'
import { checkFunctionSupport } from '../../../../node/cli/fleet/old-hosts.ts'
import { toEarlierCall } from '../../../../node/peer/calls/earlier-releases.ts'
import { type CallFrame, MAX_FRAME_BYTES, readFromCaller, writeCall } from '../../../../node/peer/calls/messages.ts'
import { HAS_UNKNOWN_FIELD } from '../../../../node/peer/network/earlier-releases.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { defineUpgrade } from '../../../../src/index.ts'
import { signEntry } from '../../../../src/trust/signed-metadata.ts'
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import { PROVIDED } from '../../../../src/versions/chain-interface.ts'
import { FAR, testFleet, testManifest } from '../../../src/upgrade/fleet.ts'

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
  it('V23 a call says whose call it passes on, except to a peer of 0.11.0', () => {
    const fromGateway: Call = { ...CALL, via: 'gateway' }
    const calls = [CALL, { ...CALL, by: 'Door' }, fromGateway, toEarlierCall(fromGateway)]
    assert.deepEqual(calls.map(transmit).map(viaOf), ['program', 'class', 'gateway', 'program'])
  })

  it('V22 no message can call a provided function', () => {
    assert.throws(() => transmit({ ...CALL, class: PROVIDED }), { name: 'Malformed' })
  })

  it('V22 an entry that needs one is kept from peers of 0.11.0', () => {
    const keys = testFleet()
    const manifest = testManifest(keys.trust.fleet)
    const isKept = (needs: Needs): boolean =>
      HAS_UNKNOWN_FIELD.entry(
        signEntry({ ...manifest, classes: [{ ...manifest.classes[0]!, needs }] }, FAR, keys.release)
      )
    assert.deepEqual([isKept({ network: true }), isKept({ provided: ['add'] })], [false, true])
  })

  it('V22 deploy and inject refuse it while a member runs 0.11.0, even if that one is offline', () => {
    const check = (needs: Needs, peer: object) => () =>
      checkFunctionSupport({ version: 2, classes: [{ needs }] }, {
        peers: [{ peer: 'p', name: 'web-1', ...peer }]
      } as Status)
    const old = { release: '0.11.0+a02fc1c5', connected: false }
    assert.throws(check({ provided: ['add'] }, old), { name: 'PeerTooOld', message: /0.11.0 on web-1/ })
    assert.doesNotThrow(check({ provided: ['add'] }, { ...old, gone: true }))
    assert.doesNotThrow(check({ provided: ['add'] }, { release: '0.12.0' }))
    assert.doesNotThrow(check({ network: true }, old))
  })

  it('V22 a program cannot need one', () => {
    const classes = {
      Shop: { object: { command: ['node', './shop.js'], http: true as const }, needs: { provided: ['add'] } }
    }
    assert.throws(() => defineUpgrade({ version: 1, description: '', classes }), { message: /only a class can call/ })
  })
})
