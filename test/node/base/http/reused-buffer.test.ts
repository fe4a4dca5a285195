/** Tests connections that reuse their read buffer (SPEC Y8). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { withReusedBuffer } from '../../../../node/base/http/reused-buffer.ts'
import { until } from '../../../harness/fleet.ts'

describe('a reused read buffer', () => {
  it('Y8 bytes that are still in use are preserved, and otherwise the buffer is reused', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const received = connect((server.address() as AddressInfo).port, '127.0.0.1')
    const [[service]] = (await Promise.all([once(server, 'connection'), once(received, 'connect')])) as [
      [Socket],
      unknown
    ]
    const pieces: Buffer[] = []
    const socket = withReusedBuffer(received, (_, bytes) => pieces.push(bytes) <= 2)
    for (const [index, text] of ['one', 'two', 'six', 'ten'].entries()) {
      service.write(text)
      await until(`${text} has come`, () => pieces.length > index)
    }
    assert.deepEqual(pieces.map(String), ['one', 'two', 'ten', 'ten'])
    const ended = once(socket, 'end')
    socket.resume()
    service.end()
    await ended
    socket.destroy()
    server.close()
  })
})
