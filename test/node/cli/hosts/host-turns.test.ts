import assert from 'node:assert/strict'
import type { FleetHost } from '../../../../node/cli/context/context-file.ts'
import type { HostSetup } from '../../../../node/cli/hosts/host-setup.ts'
import { findUnsettledMember, visitInOrder } from '../../../../node/cli/hosts/host-turns.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'

describe('the order in which hosts are stopped', () => {
  const hosts = ['a', 'b', 'c'].map((name) => ({ name, group: 'shop', address: '' }))
  async function orderOf(down: string, isLeader: (name: string) => boolean): Promise<string> {
    const statusOf = async ({ name }: FleetHost) => ({ objects: { Cart: { version: 1, serving: name !== down } } })
    let order = ''
    await visitInOrder({ statusOf, say: () => undefined } as unknown as HostSetup, hosts, async (host, mayPostpone) => {
      if (mayPostpone && isLeader(host.name)) return false
      order += host.name
      return true
    })
    return order
  }

  it('C64: a host that is down goes first, and the leader goes last', async () => {
    assert.equal(await orderOf('c', (name) => name === 'a'), 'cba')
  })

  it('C64: with two leaders, the other host goes first, and the output says whose leader each host has', async () => {
    const said: string[] = []
    const leaders: Record<string, string> = { a: 'Patroni', b: 'Etcd' }
    const say = ({ name }: FleetHost, text: string) => said.push(`${name}: ${text}`)
    const setup = { statusOf: async () => ({ objects: {} }), say } as unknown as HostSetup
    await visitInOrder(setup, hosts, async ({ name }, mayPostpone) => {
      if (mayPostpone && name in leaders) return { leaderOf: leaders[name] }
      return said.push(`${name} stops`) > 0
    })
    assert.deepEqual(
      [...new Set(said)],
      [
        'a: postponed, because it has the leader of Patroni',
        'b: postponed, because it has the leader of Etcd',
        'c stops',
        'a: goes next although it has the leader of Patroni, because each remaining host has a leader too',
        'a stops',
        'b stops'
      ]
    )
  })

  it('C64: every host is stopped once, even if each of them claims to be the leader', async () => {
    assert.equal(await orderOf('', () => true), 'abc')
  })
})

describe('whether the group of a host is settled', () => {
  const member = (peer: string, object: object = {}, more: object = {}) => ({
    ...{ peer, missed: false, gone: false, ...more },
    objects: { Cart: { version: 1, serving: true, phase: 'idle', ...object } }
  })
  const mayStop = (peers: object[], excluded: string[] = []): boolean => {
    const status = { peer: 'own', peers, rosters: [{ group: 'shop', members: ['own', 'other'], excluded }] }
    return findUnsettledMember(status as unknown as Status, 'shop') === undefined
  }

  it('C64: not while another member is down, unknown or upgrading, or while the host itself is upgrading', () => {
    const own = member('own')
    assert.ok(mayStop([own, member('other')]))
    assert.ok(!mayStop([own]))
    assert.ok(!mayStop([own, member('other', {}, { missed: true })]))
    assert.ok(!mayStop([own, member('other', { serving: false })]))
    assert.ok(!mayStop([own, member('other', { phase: 'draining' })]))
    assert.ok(!mayStop([member('own', { phase: 'transforming' }), member('other')]))
  })

  it('C64: its own failure, an excluded member and other groups do not prevent it', () => {
    assert.ok(mayStop([member('own', { serving: false }), member('other'), member('third', { serving: false })]))
    assert.ok(mayStop([member('own')], ['other']))
  })
})
