/** The listeners that `upstart adopt` configures, and the requests with which it finally checks them. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { AdoptedListeners } from '../../../../../node/peer/daemon/calls/adopted-listeners.ts'
import { probeAddresses } from '../../../../../node/platform/adoption/old-addresses.ts'

describe('the listeners of an adopted service', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-listeners-'))
    mkdirSync(join(data, 'adoptions/Notes'), { recursive: true })
  })
  afterEach(() => rmSync(data, { recursive: true }))

  /** Returns the listeners after a restart of the peer. */
  function after(configured: string[], addresses: string[], later = configured): readonly string[] {
    new AdoptedListeners(data, ['Notes']).set('Notes', configured, { version: 2, port: 80, addresses })
    return new AdoptedListeners(data, ['Notes']).applyTo(later)
  }
  const LOOPBACK = 'Notes@2=127.0.0.1:80'

  it('they cover every address of the service without conflicting with each other', () => {
    assert.deepEqual(after([], ['0.0.0.0', '::']), ['Notes@2=[::]:80'])
    assert.deepEqual(after([LOOPBACK, 'Notes@3=[::1]:81'], ['0.0.0.0']), ['Notes@3=[::1]:81', 'Notes@2=0.0.0.0:80'])
    assert.deepEqual(after([LOOPBACK], ['192.0.2.1']), ['Notes@2=192.0.2.1:80', LOOPBACK])
    assert.deepEqual(after(['Notes@2=localhost:80'], ['127.0.0.1', '::1']), ['Notes@2=localhost:80'])
  })

  it('they are replaced if the operator later configures listeners for the port', () => {
    assert.deepEqual(after([LOOPBACK], ['0.0.0.0'], ['Notes@3=127.0.0.1:80']), ['Notes@3=127.0.0.1:80'])
    assert.deepEqual(after([LOOPBACK], ['0.0.0.0'], []), ['Notes@2=0.0.0.0:80'])
  })

  it('an address counts as reached only if the service responds there', async () => {
    const statuses = [404, 503]
    const server = createServer((_, response) => response.writeHead(statuses.shift()!).end()).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const places = [{ address: '127.0.0.1', port: (server.address() as AddressInfo).port }]
    const reached = async () => (await probeAddresses(places, true))[0]!.reached
    const whileOpen = [await reached(), await reached()]
    await once(server.close(), 'close')
    assert.deepEqual([...whileOpen, await reached()], [true, false, false])
  })
})
