/** What the members of a group publish about the permit that they need (SPEC C51). */
import assert from 'node:assert/strict'
import { ServiceHosts } from '../service-hosts.ts'

describe('C51: the members that stand between a peer and its permit', () => {
  const MAINTENANCE = { purpose: 'maintenance', note: '', unlessLeader: false, isForced: false } as const
  let hosts: ServiceHosts
  const published = () => hosts.status('peer-b').peers.find(({ peer }) => peer === 'peer-a')!

  function setMaintenance(host: 'peer-a' | 'peer-b', isWanted: boolean): void {
    hosts.network.step(host, { type: 'turn', request: isWanted ? { id: host, ...MAINTENANCE } : null })
    hosts.settle()
  }

  beforeEach(() => {
    hosts = new ServiceHosts()
    hosts.ship('Cart', { kind: 'class' })
    setMaintenance('peer-b', true)
  })

  it('an upgrade names them while it still waits for its schedule, and only for as long as they are in its way', () => {
    hosts.ship('Cart', {
      kind: 'class',
      when: { kind: 'manual' },
      constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
    })
    assert.partialDeepStrictEqual(published().waits, { Cart: { kind: 'manual', awaits: { peers: ['peer-b'] } } })
    setMaintenance('peer-b', false)
    assert.deepEqual(published().waits!['Cart']!.awaits, { peers: [], limit: 1 })
  })

  it('an upgrade that needs no permit names nobody', () => {
    hosts.ship('Cart', { kind: 'class', when: { kind: 'manual' } })
    assert.deepEqual(published().waits!['Cart']!.awaits!.peers, [])
  })

  it('a turn names them until it begins', () => {
    setMaintenance('peer-a', true)
    assert.deepEqual(published().turn!.awaits, { peers: ['peer-b'], limit: 1 })
    setMaintenance('peer-b', false)
    assert.deepEqual([published().turn!.stage, published().turn!.awaits], ['working', undefined])
  })
})
