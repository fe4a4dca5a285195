/** A daemon does not depend on the address of its dashboard. */
import assert from 'node:assert/strict'
import { pino } from 'pino'
import { DashboardPort } from '../../../../node/peer/daemon/dashboard-port.ts'

describe('the port of the dashboard', () => {
  const portAt = (host: string) => new DashboardPort({ host, port: 0 }, {} as never, pino({ enabled: false }))

  it('if the host lacks the address, a daemon reports a problem and an embedded peer refuses to start', async () => {
    const port = portAt('203.0.113.77')
    await assert.rejects(port.open(false), { name: 'Usage' })
    await port.open(true)
    assert.deepEqual([port.url, port.problems('--http', 'x').map(({ grade }) => grade)], [null, ['poor']])
    await port.close()
  })

  it('an address that the host has is accepted', async () => {
    const port = portAt('127.0.0.1')
    await port.open(true)
    assert.deepEqual([port.url?.startsWith('http://127.0.0.1:'), port.problems('--http', 'x')], [true, []])
    await port.close()
  })
})
