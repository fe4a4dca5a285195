import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { testNotification } from '../../../../node/cli/doctor/test-notification.ts'
import type { Notification } from '../../../../node/peer/daemon/history/notifier.ts'
import type { History } from '../../../../node/peer/status/report/history.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'

describe('what real peers announce and remember (SPEC C81, W7)', function () {
  this.timeout(240_000)
  const fleet = LiveFleet.ofSuite()
  const received: Notification[] = []
  let code = 200
  const receiver = createServer(async (request, response) => {
    received.push((await json(request)) as Notification)
    response.writeHead(code).end()
  })
  after(() => receiver.close().closeAllConnections())

  it('C81: both peers announce the end of a roll-out with one key, and the survivor announces an outage and sends a test message', async () => {
    await once(receiver.listen(0, '127.0.0.1'), 'listening')
    const notify = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hook`
    const settings = { notify, reportIntervalMs: 500, http: '127.0.0.1:0' }
    const first = await fleet.embed('first', null, settings)
    const second = await fleet.embed('second', null, settings)
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('kv/v1'))
    const completions = () => received.filter(({ event }) => event === 'completed')
    await until('both have announced it', () => completions().length === 2, 120_000)
    assert.deepEqual([new Set(completions().map(({ key }) => key)).size, completions()[0]!.version], [1, 1])
    assert.equal(await (await fetch(new URL('/readyz/KV', first.http!))).text(), 'ready\n')

    await second.close()
    const isOutage = ({ kind, peer }: { kind: string; peer?: string }) => kind === 'unreachable' && peer === second.id
    await until('the outage is announced', () => received.some(isOutage), 120_000)
    const ofDashboard = (await (await fetch(new URL('/api/history', first.http!))).json()) as History
    for (const { events } of [ofDashboard, await client.history()]) assert.ok(events!.some(isOutage))

    const data = join(fleet.directory, 'first')
    const grades = [await testNotification(client, undefined), await testNotification(client, data)].map(
      ({ grade }) => grade
    )
    assert.deepEqual([grades, received.filter(({ event }) => event === 'test').length], [['bad', 'good'], 1])
    code = 404
    assert.match((await testNotification(client, data)).text, /not delivered: the receiver responds with status 404/)
  })
})
