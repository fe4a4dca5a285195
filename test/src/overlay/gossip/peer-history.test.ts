/** The history of one peer, over restarts. */
import assert from 'node:assert/strict'
import { LonePeer, OBJECT } from '../lone-peer.ts'

describe('history of a peer', () => {
  it('records when entries and statements were received, also across a restart', () => {
    const lone = new LonePeer()
    const at = lone.now
    const entry = lone.installed()
    lone.passes(60_000)
    lone.state({ what: 'pause', target: null })
    const [pause] = [...lone.peer.queries.statements.all()]
    const heard = () => [entry.hash, pause!.hash].map((hash) => lone.peer.queries.history.receivedAt(hash))
    assert.deepEqual(heard(), [at, at + 60_000])
    lone.passes(60_000)
    lone.restart()
    assert.deepEqual(heard(), [at, at + 60_000], 'what is read from the disk is not heard anew')
  })

  it("records each upgrade's versions, its time in each phase, and why it was rolled back", () => {
    const lone = new LonePeer()
    lone.installed()
    lone.inject()
    lone.passes(100)
    lone.answer('warm')
    lone.passes(20)
    lone.answer('drain')
    lone.passes(3_000)
    lone.answer('transform', { ok: false, reason: 'the TF threw' })
    const [first, second] = lone.peer.queries.history.upgrades
    assert.deepEqual([first!.from, first!.version, first!.result], [0, 1, 'upgraded'])
    assert.deepEqual([second!.from, second!.version, second!.result, second!.reason], [1, 2, 'failed', 'the TF threw'])
    const { warming, draining, transforming } = second!.phases
    assert.deepEqual([warming, draining, transforming], [100, 20, 3_000])
    lone.restart()
    assert.deepEqual(lone.peer.queries.history.upgrades, [first, second])
  })

  it('keeps only the newest 64 entries and statements and the last 32 upgrades', () => {
    const lone = new LonePeer()
    lone.installed()
    for (let index = 0; index < 80; index++) lone.state({ what: 'leave', peer: `peer-other-${index}` })
    assert.equal([...lone.durable.keys()].filter((key) => key.startsWith('heard/')).length, 64)
    const [oldest] = [...lone.peer.queries.statements.all()]
    assert.equal(lone.peer.queries.history.receivedAt(oldest!.hash), undefined)
  })

  it('the record says since when an object has been waiting, why, and for which statement', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.state({ what: 'pause', target: null })
    const [pause] = [...lone.peer.queries.statements.all()]
    lone.inject()
    const since = Math.floor(lone.now / 1000)
    const { why, phase } = lone.record!.objects[OBJECT]!
    assert.deepEqual(
      [phase, why, lone.record!.objects[OBJECT]!.since],
      ['waiting', { kind: 'pause', peers: [], statement: pause!.hash }, since]
    )
    const { counter } = lone.record!
    lone.passes(3_600_000)
    assert.equal(lone.record!.counter, counter, 'waiting on makes no new record')
    lone.state({ what: 'resume', lifts: pause!.hash })
    assert.equal(lone.record!.objects[OBJECT]!.phase, 'warming')
    assert.equal(lone.record!.objects[OBJECT]!.since, since + 3600)
  })
})
