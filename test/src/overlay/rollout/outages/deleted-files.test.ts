import assert from 'node:assert/strict'
import type { RescueWish } from '../../../../../src/overlay/protocol/turn.ts'
import { OBJECT } from '../../lone-peer.ts'
import { ClusterMember } from '../cluster-member.ts'
import { DOWN_MS, order, outcomeOf, request, stayReady } from '../turn-steps.ts'

function report(member: ClusterMember, files: 'open' | 'intact', rescue?: RescueWish): void {
  member.step({ type: 'deleted-files', object: OBJECT, files, rescue })
  member.exchange()
}

describe('planned stops while files are deleted (SPEC D44)', () => {
  it('no restart, maintenance, update, rollback or repair asks for the permit', () => {
    const member = new ClusterMember()
    const second = member.upgrade()
    report(member, 'open')
    order(member)
    assert.equal(outcomeOf(member), 'failed')
    for (const isPeerOnly of [false, true]) {
      request(member, { id: `${isPeerOnly}`, isPeerOnly })
      assert.equal(member.peer.queries.turn?.refused?.id, `${isPeerOnly}`)
    }
    member.release({}, [second], 1)
    member.probe(false)
    member.passes(DOWN_MS)
    assert.deepEqual([member.pending, member.peer.queries.permit.asking], [[], 0])
    report(member, 'intact')
    assert.notEqual(member.pending.length, 0)
  })

  it('D44: a rescue restarts once, under the permit and after "beforeStop"', () => {
    const member = new ClusterMember({ beforeStop: true })
    report(member, 'open', { id: 'one', isForced: false })
    assert.equal(member.holdsPermit, true)
    member.answerAll('hand-over', 'drain', 'start')
    member.probe(true)
    stayReady(member)
  })

  it('D44: a failed hook refuses a rescue, and a forced rescue runs no hook', () => {
    const member = new ClusterMember({ beforeStop: true })
    report(member, 'open', { id: 'one', isForced: false })
    member.answer('hand-over', { ok: false, reason: 'it broke' })
    assert.equal(member.peer.queries.objects.get(OBJECT)!.host.deletedFiles!.refusalOf(OBJECT, 'one'), 'it broke')
    report(member, 'open', { id: 'two', isForced: true })
    assert.deepEqual(member.pending, ['drain'])
  })
})
