import assert from 'node:assert/strict'
import { noPermits, type PermitState, permitRecord } from '../../../../src/overlay/rollout/permits.ts'
import { LonePeer } from '../lone-peer.ts'
import { PeerNetwork } from '../peer-network.ts'

const permitOf = ({ durable }: LonePeer): PermitState => durable.get('permit') as PermitState

describe('a member that joins after others have gone (SPEC P6)', () => {
  it('P6: it takes part in permits and can leave, although the record of a former member was revoked', () => {
    const network = new PeerNetwork()
    network.world.isPrivate = true
    const add = (name: string): LonePeer =>
      network.add(name, undefined, { group: 'g', ticket: network.world.admit(name) })
    const [former, staying] = [add('peer-a'), add('peer-b')]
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
    assert.equal(staying.peer.view.get('peer-a'), undefined)

    const joining = add('peer-c')
    network.join('peer-c', 'peer-b')
    network.run(10_000)
    signRoster(3, 'peer-b', 'peer-c')
    const { active } = permitOf(joining)
    staying.state({ what: 'leave', peer: 'peer-c' })
    signRoster(4, 'peer-b')
    assert.equal(joining.record?.left, true, joining.peer.leaving ?? '')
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
