import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { RefusedHosts } from '../../../../node/peer/gateway/refused-hosts.ts'
import { CallError } from '../../../../src/errors.ts'
import { until } from '../../../harness/fleet.ts'
import { callingPeer } from './calling-peer.ts'

describe('W3 a listener that refuses host names', () => {
  for (const flag of ['proxy', 'gateway'] as const)
    it(`is listed while a ${flag} refuses most of its requests`, async () => {
      const said: string[] = []
      const log = pino({}, { write: (line) => void said.push(line) })
      const peer = callingPeer(() => Promise.reject(new CallError('Unavailable', 'nothing serves')))
      const gateway = await openGateway({ gateway: [], proxy: [], [flag]: ['A@1=127.0.0.1:0'] }, peer, log)
      const port = Number(/127\.0\.0\.1:(\d+)/.exec(said.join())![1])
      const visit = async (count: number, host: string) => {
        for (let sent = 0; sent < count; sent++)
          await text((await once(get({ host: '127.0.0.1', port, headers: { host }, agent: false }), 'response'))[0])
      }
      try {
        await visit(9, 'blog.example')
        assert.equal(gateway.refusing().length, 0)
        await visit(1, 'blog.example')
        await until('it is listed', () => gateway.refusing().length === 1)
        await visit(10, 'localhost')
        assert.equal(gateway.refusing().length, 0)
      } finally {
        await gateway.close(0)
      }
    })

  it('is noticed after any number of accepted requests, and forgotten an hour after the last refusal', () => {
    const hosts = new RefusedHosts()
    for (let sent = 0; sent < 10_100; sent++) {
      hosts.countRequest()
      if (sent >= 10_000) hosts.countRefusal(0)
    }
    assert.deepEqual([hosts.areMost(1), hosts.areMost(3_600_000)], [true, false])
  })
})
