/** What follows when a server has to be killed at the stop for its upgrade. */
import assert from 'node:assert/strict'
import { recordSchema } from '../../../../../src/overlay/protocol/record.ts'
import { statusIn } from '../../../../../src/overlay/protocol/version-status.ts'
import { OBJECT } from '../../lone-peer.ts'
import { B, ClusterMember } from '../cluster-member.ts'
import { crashRepeatedly } from '../turn-steps.ts'

const KILLED = { ok: true, reason: '', killed: 'it did not stop in time' }

/** Takes the released version, for which the old server has to be killed. */
function installWithKill(member: ClusterMember): void {
  member.prepare()
  member.answer('warm')
  member.answer('drain', KILLED)
  assert.deepEqual(member.shown.failed, [])
  member.answerAll('transform', 'prove', 'serve', 'clean')
  member.probe(true)
}

describe('overlay/rollout: a server that is killed at a planned stop', () => {
  it('X4: the member completes its upgrade, and halts its group until a retry, also across a restart', () => {
    const member = new ClusterMember()
    const entry = member.release()
    member.state({ what: 'retry', target: entry.hash, peer: null })
    installWithKill(member)
    member.reboot()
    member.probe(true)
    member.assertWaits('killed')
    assert.deepEqual([member.shown.version, member.shown.serving, member.holdsPermit], [2, true, true])
    member.state({ what: 'retry', target: entry.hash, peer: null })
    const { failed, reason, crashes } = member.shown
    assert.deepEqual([failed, reason, crashes, member.holdsPermit], [[], '', undefined, false])
  })

  it('X35: a kill of a unit that is reported just before the commit halts the group too', () => {
    const member = new ClusterMember()
    member.release()
    member.prepare()
    member.answerAll('warm', 'drain', 'transform')
    member.answer('prove', KILLED)
    member.answerAll('serve', 'clean')
    member.probe(true)
    member.assertWaits('killed')
  })

  it('X4: the kill is remembered if the peer crashes before the commit', () => {
    const member = new ClusterMember()
    member.release()
    member.prepare()
    member.answer('warm')
    member.answer('drain', KILLED)
    member.restart()
    assert.equal(member.peer.queries.objects.get(OBJECT)!.state.failures[0]?.reason, KILLED.killed)
  })

  it('X4: a later failure of the upgrade does not hide the kill', () => {
    const member = new ClusterMember()
    member.release()
    member.prepare()
    member.answer('warm')
    member.answer('drain', KILLED)
    member.answer('transform', { ok: false, reason: 'unclean data' })
    assert.match(member.shown.failed[0]!.reason, /did not stop in time; then: unclean data/)
  })

  it('X4: after an abort, the member keeps no permit and does not ask for a retry', () => {
    const member = new ClusterMember()
    const entry = member.release()
    installWithKill(member)
    member.state({ what: 'abort', target: entry.hash })
    assert.deepEqual([member.shown.why, member.holdsPermit], [undefined, false])
  })

  it('X4: a kill is no crash, even if a record of release 0.11.0 says so', () => {
    const member = new ClusterMember()
    const entry = member.release()
    installWithKill(member)
    recordSchema.shape.objects.parse({ Av1: member.shown })
    assert.equal(member.shown.crashes, undefined)
    for (const record of [member.shown, { ...member.shown, crashes: 2 }])
      assert.equal(statusIn({ head: entry, objects: { [OBJECT]: record } }, OBJECT, entry).state, 'runs')
  })

  it('X20: a kill does not hide the crashes of the new version, even if it halts a further version', () => {
    const member = new ClusterMember()
    const entry = member.release()
    member.others({ version: 2 })
    installWithKill(member)
    const readState = () => statusIn({ head: entry, objects: { [OBJECT]: member.shown } }, OBJECT, entry).state
    crashRepeatedly(member)
    member.passes(10_000)
    member.answer('start')
    member.probe(true)
    assert.deepEqual([member.shown.serving, readState()], [true, 'sick'])
    member.release()
    assert.deepEqual([readState(), member.shown.failed.length, member.pending], ['sick', 1, []])
  })

  it('S58: a kill on another peer is remembered across a restart and the exclusion of that peer, until a retry', () => {
    const member = new ClusterMember()
    member.others({ version: 2, failed: [{ version: 2, reason: 'killed' }] }, [B])
    const entry = member.release()
    member.state({ what: 'exclude', group: member.record!.group, peer: B, roster: 1 })
    member.reboot()
    member.probe(true)
    member.assertWaits('guard')
    assert.deepEqual(member.peer.queries.haltOf(member.peer.queries.log.schema.at(OBJECT, 2)!, OBJECT)?.unconfirmed, [
      B
    ])
    member.now += 1000
    member.state({ what: 'retry', target: entry.hash, peer: null })
    assert.notEqual(member.shown.why?.kind, 'guard')
  })

  it('X4: a kill on another peer halts this member, even without a guard and a held permit', () => {
    const member = new ClusterMember()
    member.others({ version: 2, failed: [{ version: 2, reason: 'killed' }] }, [B])
    const entry = member.release()
    member.assertWaits('guard', [B])
    member.release({}, [entry])
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X4: the kill of the last member halts the next version, but keeps no permit', () => {
    const member = new ClusterMember()
    member.release()
    member.others({ version: 2 })
    installWithKill(member)
    member.release()
    member.assertWaits('killed')
    assert.equal(member.holdsPermit, false)
  })

  it('X4: it never halts a rollback, and a kill for that rollback only raises an alarm', () => {
    const member = new ClusterMember()
    const entry = member.release()
    installWithKill(member)
    member.release({}, [entry], 1)
    member.prepare()
    member.answer('warm')
    member.answer('drain', KILLED)
    member.answerAll('transform', 'prove', 'serve', 'clean')
    member.probe(true)
    assert.deepEqual([member.shown.version, member.shown.reason, member.holdsPermit], [3, '', false])
    assert.deepEqual(member.alarms, ['ServerKilled'])
  })
})
