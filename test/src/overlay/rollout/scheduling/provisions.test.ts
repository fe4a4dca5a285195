import assert from 'node:assert/strict'
import { hash64 } from '../../signers.ts'
import { ServiceHosts } from '../service-hosts.ts'

describe('a host that lacks something for a release (SPEC Y70)', () => {
  it('Y70: it waits without a failure, holds no other host back, and goes on by itself', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shop')
    const lacks = { [hash64('entry 2')]: '/etc/upstart-peer/shop.env is missing on this host' }
    hosts.network.step('peer-b', { type: 'provisions', lacks })
    hosts.ship('Shop')
    const { why, failed } = hosts.record('peer-b', 'Shop')
    assert.deepEqual([hosts.versions('Shop'), why?.kind, failed], [[2, 1], 'provision', []])
    assert.deepEqual(
      hosts.status().fleetProblems!.map(({ kind, peers }) => [kind, peers]),
      [['held', ['peer-b']]]
    )
    hosts.network.step('peer-b', { type: 'provisions', lacks: {} })
    hosts.settle()
    assert.deepEqual(hosts.versions('Shop'), [2, 2])
  })
})
