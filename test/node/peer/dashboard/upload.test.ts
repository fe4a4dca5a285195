import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import type { ObservedPeer } from '../../../../node/peer/dashboard/readiness.ts'
import { uploadHandler } from '../../../../node/peer/dashboard/upload.ts'

describe('uploads to the dashboard', () => {
  it('W5: a stalled upload times out quickly, however large its declared length', async () => {
    const upload = uploadHandler({} as ObservedPeer, 50)
    // A client that is disconnected receives no error response.
    const server = createServer((request) => void upload(request).catch(() => undefined)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
    try {
      socket.write(`POST /api/inject HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: ${2 ** 27}\r\n\r\n{`)
      await once(socket.resume(), 'close')
    } finally {
      socket.destroy()
      server.close()
    }
  })
})
