import assert from 'node:assert/strict'
import { ASSETS_PATIENCE_MS } from '../../../../../src/overlay/rollout/applications/asset-wait.ts'
import { type HOSTS, ServiceHosts } from '../service-hosts.ts'

describe('S56: the wait for the assets of other hosts', () => {
  let hosts: ServiceHosts
  beforeEach(() => {
    hosts = new ServiceHosts()
    hosts.ship('Shop')
  })
  const report = (host: (typeof HOSTS)[number], version: number): void => {
    hosts.network.step(host, { type: 'annex', fields: { assets: { Shop: version } } })
    hosts.network.run(3_000)
  }
  /** Ships a release for which only the first host has the assets, and may go. */
  const ship = (kind: 'install' | 'restore' = 'install') => {
    report('peer-a', 2)
    return hosts.ship('Shop', { kind, when: { kind: 'where', labels: { role: ['peer-a'] } } })
  }

  it('ends when the other host reports them', () => {
    report('peer-b', 1)
    ship()
    const { version, why, serving } = hosts.record('peer-a', 'Shop')
    assert.deepEqual([version, serving, why], [1, true, { kind: 'assets', peers: ['peer-b'] }])
    report('peer-b', 2)
    assert.deepEqual(hosts.versions('Shop'), [2, 1])
  })

  it('is limited for a slow host', () => {
    ship()
    assert.deepEqual(hosts.versions('Shop'), [1, 1])
    hosts.network.run(ASSETS_PATIENCE_MS - 25_000)
    assert.deepEqual(hosts.versions('Shop'), [2, 1])
  })

  it('leaves out an offline host', () => {
    hosts.network.remove('peer-b')
    ship()
    assert.equal(hosts.record('peer-a', 'Shop').version, 2)
  })

  it('does not delay a rollback', () => {
    ship('restore')
    assert.deepEqual(hosts.versions('Shop'), [2, 1])
  })

  it('does not delay a hastened release', () => {
    hosts.network.driver('peer-a').state({ what: 'hasten', target: ship().hash })
    hosts.network.run(3_000)
    assert.equal(hosts.record('peer-a', 'Shop').version, 2)
  })
})
