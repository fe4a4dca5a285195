/** SPEC Y8: connections that the daemon lends to the process of an object. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { setImmediate as turn } from 'node:timers/promises'
import type { Step } from '../../../node/http1/tunnel.ts'
import { ArrivingClients, type ClientHandle } from '../../../node/runtime/arriving-clients.ts'
import { RequestService } from '../../../node/runtime/request-service.ts'

describe('lent clients that arrive', () => {
  const server = createServer({ pauseOnConnect: true })
  let client: Socket
  let handle: ClientHandle

  beforeEach(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    client = connect((server.address() as AddressInfo).port, '127.0.0.1')
    const [accepted] = await once(server, 'connection')
    handle = accepted._handle
    accepted._handle = null
  })
  afterEach(() => {
    client.destroy()
    server.close()
  })

  it('Y8 what a client sends before it is announced is answered', async () => {
    const service = new RequestService(async (step: Step) => {
      if (step.step === 'answer') await step.respond({ status: 200, reason: '', headers: [], body: null })
      return true
    })
    const arriving = new ArrivingClients()
    arriving.arrive(1, handle)
    await new Promise((resolve) => client.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n', resolve))
    for (let turns = 0; turns < 20; turns++) await turn()
    const lent = service.lend((await arriving.take(1, 1_000))!, 'a')
    const [answer] = await once(client, 'data')
    assert.match(String(answer), /^HTTP\/1\.1 200 /)
    client.destroy()
    assert.equal((await lent.returned).isClosed, true)
  })

  it('Y8 one that comes too late is closed here', async () => {
    const arriving = new ArrivingClients()
    assert.equal(await arriving.take(1, 1), undefined)
    client.resume()
    arriving.arrive(1, handle)
    await once(client, 'end')
  })
})
