/** The address of the dashboard that `fleet new` and `deploy` print. The test of the README opens that of a practice fleet. */
import assert from 'node:assert/strict'
import { describeDashboard } from '../../../../node/cli/fleet/dashboard-address.ts'
import { FakeFleet } from '../fake-fleet.ts'

describe('the address of the dashboard', () => {
  function describeAt(http: string | null, ssh?: string, isPractice = false): string {
    const { status } = new FakeFleet()
    const host = { name: 'web-1', group: 'shop', address: `/dns4/web-1.example/tcp/4001/p2p/${status.peer}`, ssh }
    return describeDashboard({ ...status, http }, [host], isPractice).join()
  }

  it('comes with an ssh tunnel if the dashboard listens on the loopback interface of a real host', () => {
    assert.equal(
      describeAt('http://127.0.0.1:7070/', 'admin@web-1'),
      'dashboard: http://127.0.0.1:7070/ while you run: ssh -N -L 7070:127.0.0.1:7070 admin@web-1'
    )
    assert.equal(describeAt('http://127.0.0.1:7070/'), 'dashboard: http://127.0.0.1:7070/ (only on web-1)')
  })

  it('needs no tunnel in a practice fleet, or if the port is open', () => {
    assert.equal(describeAt('http://127.0.0.1:41000/', undefined, true), 'dashboard: http://127.0.0.1:41000/')
    assert.equal(describeAt('http://0.0.0.0:7070/', 'web-1'), 'dashboard: http://web-1.example:7070/')
  })

  it('has the token that the peer of a private fleet has issued', () => {
    const status = { ...new FakeFleet().status, http: 'http://127.0.0.1:7070/?token=abc' }
    const host = { name: 'web-1', group: 'shop', address: `/dns4/web-1/tcp/4001/p2p/${status.peer}`, ssh: 'web-1' }
    for (const isPractice of [true, false])
      assert.match(describeDashboard(status, [host], isPractice).join(), /^dashboard: \S+:7070\/\?token=abc( |$)/)
  })

  it('is omitted if a browser cannot open it', () => {
    for (const http of [null, 'unix:/run/dashboard'])
      for (const isPractice of [true, false]) assert.equal(describeAt(http, 'web-1', isPractice), '')
  })
})
