/** How long an upgraded member has to stay ready before the next member may stop. */

import assert from 'node:assert/strict'
import { OBJECT } from '../../lone-peer.ts'
import { B, C, ClusterMember, LAPSED } from '../cluster-member.ts'
import { crashRepeatedly } from '../turn-steps.ts'

const FIRST_MS = 60_000
const OTHERS_MS = 10_000

/** Returns a member that has just become ready at version 2. */
function upgraded(prepare: (member: ClusterMember) => void = () => undefined) {
  const member = new ClusterMember()
  member.minReady = { firstMs: FIRST_MS, othersMs: OTHERS_MS }
  const entry = member.release()
  prepare(member)
  member.install()
  member.probe(true)
  return { member, entry }
}

function crash(member: ClusterMember): void {
  const { attempt } = member.peer.queries.objects.get(OBJECT)!.state.current!
  member.step({ type: 'died', object: OBJECT, attempt, reason: 'it exited' })
  member.answer('start')
}

const proofOf = ({ peer }: ClusterMember) => peer.queries.annexOf(peer.queries.id).stayedReady?.[OBJECT]

describe('overlay/rollout: the minimum ready time of a server', () => {
  it('X4: the first member serves at once, but keeps its permit until a probe succeeds after the longer time', () => {
    const { member } = upgraded()
    assert.deepEqual([member.shown.serving, member.holdsPermit], [true, true])
    assert.equal(member.shown.reason, 'has to stay ready for 1m after its upgrade, until 2027-01-01T00:01:00Z')
    member.probe(true, OTHERS_MS)
    member.passes(2 * FIRST_MS)
    member.assertWaits('minReady')
    assert.deepEqual([member.holdsPermit, proofOf(member)], [true, undefined])
    member.probe(true, FIRST_MS)
    assert.deepEqual([member.holdsPermit, member.shown.reason, proofOf(member)], [false, '', 2])
    member.reboot()
    assert.equal(proofOf(member), 2)
  })

  it('X4: the shorter time applies once the version has stayed ready on another member, and not because it merely runs there', () => {
    const { member } = upgraded((one) => one.others({ version: 2, stayedReady: { [OBJECT]: 1 } }, [B]))
    member.probe(true, OTHERS_MS)
    assert.equal(member.holdsPermit, true)
    member.others({ version: 2, stayedReady: { [OBJECT]: 2 } }, [B])
    assert.equal(member.holdsPermit, false)
  })

  for (const [what, interrupt] of [
    ['a failed probe', (member: ClusterMember) => member.probe(false)],
    ['a crash of the server', crash],
    ['a restart of the peer', (member: ClusterMember) => member.reboot()]
  ] as const)
    it(`X4: the time starts again after ${what}`, () => {
      const { member } = upgraded()
      member.passes(50_000)
      interrupt(member)
      member.probe(true)
      assert.match(member.shown.reason, /until 2027-01-01T00:01:50Z/)
      assert.equal(member.holdsPermit, true)
      member.probe(true, FIRST_MS)
      assert.equal(member.holdsPermit, false)
    })

  it('X4: a member that has crashed needs the longer time, and does not shorten the time of the others', () => {
    const { member } = upgraded((one) => one.others({ version: 2, stayedReady: { [OBJECT]: 2 } }, [B]))
    crash(member)
    member.probe(true, OTHERS_MS)
    assert.equal(member.holdsPermit, true)
    member.probe(true, FIRST_MS)
    assert.deepEqual([member.holdsPermit, proofOf(member)], [false, undefined])
  })

  it('X4: it does not apply to a first installation, to a group of one, to a failed attempt, or if it is zero', () => {
    const installed = new ClusterMember()
    installed.minReady = { firstMs: FIRST_MS, othersMs: OTHERS_MS }
    installed.probe(true)
    assert.equal(installed.shown.reason, '')

    installed.release()
    installed.prepare()
    installed.answerAll('warm', 'drain')
    installed.answer('transform', { ok: false, reason: 'it failed' })
    installed.answerAll('abandon', 'start', 'clean')
    installed.probe(true)
    assert.equal(installed.holdsPermit, false)

    const { member: alone } = upgraded()
    for (const peer of [B, C]) alone.state({ what: 'exclude', group: 'cluster', peer, roster: 1 })
    assert.deepEqual([alone.holdsPermit, alone.shown.reason], [false, ''])

    const { member: hasty } = upgraded((one) => {
      one.minReady = { firstMs: 0, othersMs: 0 }
    })
    assert.equal(hasty.holdsPermit, false)
  })

  it('X4: the next version waits for the time to end', () => {
    const { member } = upgraded((one) => one.others({ version: 2 }))
    member.release()
    member.assertWaits('minReady')
    member.probe(true, FIRST_MS)
    assert.deepEqual(member.pending, ['copy'])
  })

  it('X4, X6: a leader takes a rollback first, under the permit that it holds, and then needs the shorter time', () => {
    const { member, entry } = upgraded()
    const { asking } = member.peer.queries.permit
    member.release({ leader: true, beforeStop: true }, [entry], 1)
    member.prepare()
    member.answerAll('warm', 'hand-over', 'drain', 'transform', 'prove', 'serve', 'clean')
    member.probe(true)
    assert.deepEqual([member.shown.version, member.peer.queries.permit.asking, member.holdsPermit], [3, asking, true])
    member.probe(true, OTHERS_MS)
    assert.equal(member.holdsPermit, false)
  })

  it('X4: it does not use that permit while another member is down', () => {
    const { member, entry } = upgraded()
    member.others({ serving: false }, [B])
    member.release({}, [entry])
    member.prepare()
    member.assertWaits('permit', [B])
    assert.equal(member.holdsPermit, true)
    member.others({ version: 3, why: { kind: 'minReady', peers: [] } }, [B])
    member.assertWaits('permit', [B])
    member.others({}, [B])
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X4: it releases that permit if the replacement has to start on other peers', () => {
    const { member, entry } = upgraded()
    const when = { kind: 'signalled', of: 'group', share: 1_000_000 } as const
    member.inject({ when, constraints: [{ kind: 'server' }] }, [entry])
    member.probe(true)
    assert.deepEqual([member.shown.why?.kind, member.holdsPermit], ['signalled', false])
  })

  it('X5: a member that loses its quorum within the time is repaired like any other', () => {
    const { member, entry } = upgraded()
    member.others(LAPSED)
    member.probe(false)
    member.release({}, [entry])
    member.prepare()
    assert.deepEqual(member.pending, [])
    member.passes(10_000)
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X5: a member that has upgraded without a permit asks for one if its version is replaced again', () => {
    const member = new ClusterMember()
    const bad = member.upgrade()
    member.minReady = { firstMs: FIRST_MS, othersMs: OTHERS_MS }
    crashRepeatedly(member)
    const repair = member.release({}, [bad])
    member.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
    member.probe(true)
    assert.deepEqual([member.shown.why?.kind, member.holdsPermit], ['minReady', false])
    member.release({}, [repair])
    member.prepare()
    assert.deepEqual([member.pending, member.holdsPermit], [['warm'], true])
  })

  it('X4: a member counts as down within its time, even if it holds no permit', () => {
    const member = new ClusterMember()
    member.others({ version: 2, why: { kind: 'minReady', peers: [] } }, [B])
    member.release()
    member.prepare()
    member.assertWaits('permit', [B])
  })
})
