/** Tests connections to a local service (SPEC Y8). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { connectTo } from '../../../../node/base/http/service-address.ts'

describe('a connection to a service', () => {
  it('succeeds even if the event loop is blocked for a while', async () => {
    const server = createServer((socket) => socket.end())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const socket = connectTo({ port: (server.address() as AddressInfo).port })
    // By default, Node gives up on an address after half a second, and one event loop turn can take that long on a busy
    // host.
    const begun = performance.now()
    while (performance.now() - begun < 900);
    await once(socket, 'connect')
    assert.equal(socket.remoteAddress, '127.0.0.1')
    socket.destroy()
    server.close()
  })
})
