import assert from 'node:assert/strict'
import { LonePeer } from '../lone-peer.ts'

describe('an entry that arrives by broadcast', () => {
  it('N42: is announced once, and only to the neighbours that no broadcast reaches', () => {
    const peer = new LonePeer()
    for (const from of ['peer-b', 'peer-c', 'peer-d']) {
      peer.step({ type: 'connected', peer: from })
      peer.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
    }
    const { bytes } = peer.world.makeEntry({
      lineages: ['A'],
      schedule: { when: { kind: 'manual' }, constraints: [] },
      pieces: 1,
      future: true,
      past: true
    })
    const receive = () =>
      peer
        .step({ type: 'published', from: 'peer-b', topic: 'entry', bytes, unreached: ['peer-d', 'peer-e'] })
        .flatMap((effect) => (effect.type === 'send' && effect.message.kind === 'summary' ? [effect.to] : []))
    assert.deepEqual(receive(), ['peer-d'])
    assert.deepEqual(receive(), [])
  })
})
