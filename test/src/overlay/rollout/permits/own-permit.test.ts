import assert from 'node:assert/strict'
import { noPermits, type PermitState, permitRecord } from '../../../../../src/overlay/rollout/permits/permits.ts'
import { LonePeer } from '../../lone-peer.ts'
import { PeerNetwork } from '../../peer-network.ts'
import { B, ClusterMember } from '../cluster-member.ts'
import { orderChecked, request, stageOf } from '../turn-steps.ts'

const permitOf = ({ durable }: LonePeer): PermitState => durable.get('permit') as PermitState

describe('a member that joins after others have gone (SPEC P6)', () => {
  it('P6: it takes part in permits and can leave, although the record of a former member was revoked', () => {
    const network = new PeerNetwork()
    network.world.isPrivate = true
    const add = (name: string): LonePeer => network.add(name, { group: 'g', ticket: network.world.admit(name) })
    const former = add('peer-a')
    const staying = add('peer-b')
    const signRoster = (number: number, ...members: string[]): void => {
      staying.state({ what: 'roster', group: 'g', number, members })
      network.run(10_000)
    }
    network.join('peer-a', 'peer-b')
    signRoster(1, 'peer-a', 'peer-b')
    staying.state({ what: 'leave', peer: 'peer-a' })
    signRoster(2, 'peer-b')
    assert.equal(former.record?.left, true)
    network.remove('peer-a')
    staying.state({ what: 'revoke', peer: 'peer-a', upTo: 1 })
    assert.equal(staying.peer.queries.view.get('peer-a'), undefined)

    const joining = add('peer-c')
    network.join('peer-c', 'peer-b')
    network.run(10_000)
    signRoster(3, 'peer-b', 'peer-c')
    const { active } = permitOf(joining)
    staying.state({ what: 'leave', peer: 'peer-c' })
    signRoster(4, 'peer-b')
    assert.equal(joining.record?.left, true, joining.peer.queries.leaving ?? '')
    assert.deepEqual([active, permitOf(staying).active], [3, 4])
  })

  it('P6: it still waits for a majority of the previous roster, and inherits their grants', () => {
    const lone = new LonePeer({ group: 'g' })
    lone.state({ what: 'roster', group: 'g', number: 1, members: ['peer-x', 'peer-y'] })
    lone.state({ what: 'roster', group: 'g', number: 2, members: ['peer-b', 'peer-c'] })
    lone.state({ what: 'roster', group: 'g', number: 3, members: ['peer-a', 'peer-b', 'peer-c'] })
    lone.restart()
    const grant = { holder: 'peer-b', attempt: 1, roster: 2, unavailable: 1, own: true }
    const permit = { ...permitRecord(noPermits, 'g'), adopted: 3, active: 2, grants: [grant] }
    lone.hear('peer-b', { group: 'g', permit })
    assert.equal(permitOf(lone).active, 1)
    lone.hear('peer-c', { group: 'g', permit })
    assert.equal(permitOf(lone).active, 3)
    assert.deepEqual(permitOf(lone).grants, [{ ...grant, own: false }])
  })
})

describe('a member that is excluded while it holds the permit (SPEC P10)', () => {
  const exclude = (member: ClusterMember, roster = 1): void => {
    member.state({ what: 'exclude', group: 'cluster', peer: 'peer-a', roster })
  }

  for (const isListedFirst of [false, true])
    it(`P10: its next maintenance needs a new permit, if it learns of the new roster ${isListedFirst ? 'first' : 'last'}`, () => {
      const member = new ClusterMember()
      request(member)
      const old = member.peer.queries.permit.asking
      request(member, null)
      // A server that does not stay ready lets the next work take over the outage.
      member.probe(false)
      member.probe(true)
      member.others({ holds: true, denies: true })
      if (isListedFirst) member.changeRoster()
      exclude(member)
      if (!isListedFirst) member.changeRoster()
      request(member, { id: 'second' })
      assert.deepEqual([stageOf(member), member.holdsPermit], ['recovering', false])
      member.others({})
      member.exchange()
      assert.deepEqual([stageOf(member), member.holdsPermit], ['working', true])
      assert.ok(member.peer.queries.permit.asking > old)
    })

  it('P10: it counts as down while its command still runs, so that the others wait once it is readmitted', () => {
    const member = new ClusterMember()
    request(member)
    assert.equal(member.shown.serving, true)
    exclude(member)
    member.changeRoster()
    assert.deepEqual([stageOf(member), member.holdsPermit, member.shown.serving], ['working', false, false])
  })

  it('P10: it tells the running command, but not after a mere restart or a new roster', () => {
    const member = new ClusterMember()
    request(member)
    member.changeRoster()
    member.reboot()
    request(member)
    assert.deepEqual(
      [member.peer.queries.turn?.held?.id, member.peer.queries.turn?.hasLostPermit],
      ['first', undefined]
    )
    exclude(member)
    assert.equal(member.peer.queries.turn?.hasLostPermit, true)
    request(member, null)
    assert.equal(member.peer.queries.turn?.hasLostPermit, true)
  })

  it('P10: it does not stop a server whose hand-over had begun', () => {
    const member = new ClusterMember({ beforeStop: true, afterAbort: true })
    orderChecked(member)
    member.others({ denies: true })
    exclude(member)
    member.changeRoster()
    member.answer('hand-over')
    assert.ok(!member.pending.includes('drain'), member.pending.join())
  })

  it('P10: it asks for a new permit if it cannot reverse its drain', () => {
    const member = new ClusterMember({ beforeStop: true })
    request(member)
    exclude(member)
    member.answer('hand-over')
    member.changeRoster()
    member.exchange()
    member.answer('hand-over')
    assert.deepEqual([stageOf(member), member.holdsPermit], ['working', true])
  })

  it('P10: the others count it as down until it has released that permit, which earlier releases do only after the work', () => {
    const member = new ClusterMember()
    member.others({ holds: true }, [B])
    member.state({ what: 'exclude', group: 'cluster', peer: B, roster: 1 })
    member.changeRoster()
    request(member)
    assert.equal(stageOf(member), 'waiting')
    member.others({}, [B])
    assert.equal(stageOf(member), 'working')
  })

  it('P10: an exclusion from an earlier roster does not end a later permit', () => {
    const member = new ClusterMember()
    member.changeRoster()
    request(member)
    exclude(member, 1)
    assert.equal(member.holdsPermit, true)
  })
})
