import assert from 'node:assert/strict'
import type { Refusal } from '../../../src/errors.ts'
import { LonePeer } from './lone-peer.ts'

describe('injections', () => {
  it('T5: a repeated injection gets a response that says that it was already known', () => {
    const lone = new LonePeer()
    const { bytes } = lone.installed()
    const effects = lone.step({ type: 'inject', request: 7, topic: 'entry', bytes })
    const answer = effects.find((effect) => effect.type === 'answer')
    assert.equal(answer?.ok, true)
    assert.match(answer!.text, /^version 1 \(\w+\) was known here already/)
  })

  it('T7: a pause that was lifted is refused, and a new one counts', () => {
    const lone = new LonePeer()
    lone.state({ what: 'pause', target: null })
    const [pause] = lone.peer.queries.statements.all()
    const again = () => lone.step({ type: 'inject', request: 7, topic: 'statement', bytes: pause!.bytes })
    const answer = () => again().find((effect) => effect.type === 'answer')!
    assert.match(answer().text, / was known here already/)
    lone.state({ what: 'resume', lifts: pause!.hash })
    assert.deepEqual([answer().ok, answer().refusal], [false, 'Expired'])
    assert.match(answer().text, /lifted/)
    lone.state({ what: 'pause', target: null })
    assert.equal(lone.peer.queries.statements.pauses('', lone.now).length, 1)
  })

  it('T5: an entry is checked without its bundle, and the check changes nothing', () => {
    const lone = new LonePeer()
    const { peer, world } = lone
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    const [first, second] = [1, 2].map(() =>
      world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true })
    )
    assert.equal(peer.queries.checkEntry(first!.bytes), first)
    assert.equal((peer.queries.checkEntry(second!.bytes) as Refusal).code, 'StaleParent')
    assert.equal(peer.queries.log.size, 0)
    lone.state({ what: 'leave', peer: peer.queries.id })
    assert.equal((peer.queries.checkEntry(first!.bytes) as Refusal).code, 'Unreachable')
  })
})
