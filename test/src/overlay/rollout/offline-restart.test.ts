import assert from 'node:assert/strict'
import { rolling } from '../../../../src/schedule/dsl.ts'
import { encodeRestartOrder } from '../../../../src/statements/restart-order.ts'
import { ServiceHosts } from './service-hosts.ts'

describe('an ordered restart while another host is offline (SPEC S53)', () => {
  type Version = Parameters<ServiceHosts['ship']>[1]

  /** Returns the outcome of a restart on `peer-a`. The order is given before anybody has noticed that `peer-b` is gone. */
  function restartAlone(...versions: Version[]): string | undefined {
    const hosts = new ServiceHosts()
    for (const version of versions) hosts.ship('Shop', version)
    return restartWithoutOther(hosts)
  }

  function restartWithoutOther(hosts: ServiceHosts): string | undefined {
    hosts.network.remove('peer-b')
    const { incarnation } = hosts.network.driver('peer-a').record!
    const flags = { isReload: false, unlessLeader: false, onlyIfDown: false, isLast: true }
    hosts.state({
      what: 'retry',
      target: encodeRestartOrder('Shop', { run: 1, incarnation, ...flags }),
      peer: 'peer-a'
    })
    hosts.settle()
    return hosts.network.annex('peer-a', 'peer-a')?.restarts?.[0]?.outcome
  }

  it('S53: an application restarts, at its first version and at a later one', () => {
    assert.deepEqual([restartAlone({}), restartAlone({}, {})], ['done', 'done'])
  })

  it('S53: an application waits for a host that is rebooting in its turn', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shop')
    const request = { id: 'b', purpose: 'reboot' as const, note: '', unlessLeader: false, isForced: false }
    hosts.network.step('peer-b', { type: 'turn', request })
    hosts.settle()
    assert.equal(restartWithoutOther(hosts), undefined)
  })

  it('S53: a class waits for the permit, and so does an application with "rolling"', () => {
    const constraints = [rolling({ by: 'group', unavailable: 1 })]
    assert.deepEqual([restartAlone({ kind: 'class' }), restartAlone({}, { constraints })], [undefined, undefined])
  })
})
