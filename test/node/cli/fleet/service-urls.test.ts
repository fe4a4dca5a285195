/** The URLs that the first `deploy` to real hosts prints. */
import assert from 'node:assert/strict'
import { listNewServices } from '../../../../node/cli/deploy/missing-listeners.ts'
import { describeSomeListeners, listServiceUrls } from '../../../../node/cli/fleet/service-urls.ts'
import { FakeFleet } from '../fake-fleet.ts'

describe('the URL of a service on a real host', () => {
  function describeAt(listener: string, reached = '/dns4/web-1.example'): string {
    const { status } = new FakeFleet()
    const [peer] = status.peers
    peer!.listeners = [{ flag: 'proxy', class: 'Desk', version: 1, address: listener, inUse: false }]
    const host = { name: 'web-1', group: 'shop', address: `${reached}/tcp/4001/p2p/${peer!.peer}` }
    return describeSomeListeners(listServiceUrls(status, [host], ['Desk'])).join()
  }

  it('has the address of the host in place of a wildcard', () => {
    assert.equal(describeAt('0.0.0.0:8080'), 'Desk is at http://web-1.example:8080/ (web-1)')
    assert.equal(describeAt('[::]:80', '/ip6/2001:db8::1'), 'Desk is at http://[2001:db8::1]:80/ (web-1)')
  })

  it('says if it works only on the host, and does not exist for a socket', () => {
    assert.equal(describeAt('127.0.0.1:8080'), 'Desk is at http://127.0.0.1:8080/ (only on web-1)')
    assert.equal(describeAt('unix:/run/desk'), '')
  })

  it('is printed until a version of the service has run', () => {
    const classes = [
      { from: null, to: 'Desk' },
      { from: 'Failed', to: 'Failed' },
      { from: 'IntSet', to: 'IntSet' }
    ]
    assert.deepEqual(listNewServices({ classes } as never, new FakeFleet().status), ['Desk', 'Failed'])
  })
})
