/** SPEC Y8: which requests reuse a connection to a program. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, createServer as createRawServer, type Server, type Socket } from 'node:net'
import { BytesBody, type HttpRequest } from '../../../../node/base/http/message.ts'
import { passRequest, reusedConnections, sendRequest } from '../../../../node/library/program/http-request.ts'
import type { ReusedConnections } from '../../../../node/library/program/reused-connections.ts'

describe('connections to programs', () => {
  let server: Server
  let reused: ReusedConnections | undefined
  afterEach(() => {
    reused?.destroy()
    server.close()
  })

  async function open(made: Server) {
    server = made
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = { port: (server.address() as AddressInfo).port }
    reused = reusedConnections(address)
    return async (method: string, target = '/'): Promise<string> => {
      const body = method === 'POST' ? new BytesBody(Buffer.from('x')) : null
      const { signal } = new AbortController()
      const request: HttpRequest = { method, target, headers: [], body, signal }
      const answer = await passRequest(address, request, reused)
      const parts: Uint8Array[] = []
      for (let part = await answer.body?.read(); part != null; part = await answer.body!.read()) parts.push(part)
      return String(Buffer.concat(parts))
    }
  }
  const times = <T>(count: number, make: () => Promise<T>) => Promise.all(Array.from({ length: count }, make))

  it('Y8 only requests that are safe to retry reuse a connection', async () => {
    let connections = 0
    const service = createServer((request, response) => request.resume().once('end', () => response.end('done')))
    const ask = await open(service.on('connection', () => (connections += 1)))
    while (connections < 1000) {
      const before = connections
      await times(4, () => ask('GET'))
      if (connections === before) break
    }
    assert.ok(connections < 1000)
    const before = connections
    for (let count = 0; count < 5; count++) assert.equal(await ask('POST'), 'done')
    assert.equal(connections, before + 5)
  })

  it('Y8 a service that serves one connection at a time is not blocked by an idle connection', async () => {
    const waiting: Socket[] = []
    const answer = (): void => {
      const [socket] = waiting
      if (socket === undefined) return
      socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone'))
      socket.once('close', () => {
        waiting.shift()
        answer()
      })
    }
    const ask = await open(
      createRawServer((socket) => {
        socket.on('error', () => undefined)
        if (waiting.push(socket) === 1) answer()
      })
    )
    assert.deepEqual(await times(6, () => ask('GET')), Array(6).fill('done'))
    assert.equal(await ask('POST'), 'done')
  })

  it('Y8 a request is retried if the service has closed the reused connection', async () => {
    let refused = 0
    const ask = await open(
      createRawServer((socket) => {
        let isFirst = true
        socket.on('error', () => undefined)
        socket.on('data', () => {
          if (isFirst) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone')
          else {
            refused += 1
            socket.destroy()
          }
          isFirst = false
        })
      })
    )
    while (refused < 3) assert.equal(await ask('GET'), 'done')
  })

  it('Y8 responses with any framing are read correctly, however they are split into packets', async () => {
    const answers: [text: string, body: string][] = [
      ['HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone', 'done'],
      ['HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n', ''],
      ['HTTP/1.1 204 No Content\r\n\r\n', ''],
      ['HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx', 'x'],
      [
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3;a=b\r\nabc\r\n0A\r\n0123456789\r\n0\r\nX-Sum: 7\r\n\r\n',
        'abc0123456789'
      ]
    ]
    let pieceBytes = 1
    let next = 0
    const ask = await open(
      createRawServer((socket) => {
        socket.on('error', () => undefined)
        socket.on('data', async () => {
          const [text] = answers[next]!
          for (let at = 0; at < text.length; at += pieceBytes) {
            socket.write(text.slice(at, at + pieceBytes))
            await new Promise(setImmediate)
          }
        })
      })
    )
    for (pieceBytes of [1, 7, 1000])
      for (next = 0; next < answers.length; next++) assert.equal(await ask('GET'), answers[next]![1])
  })

  it('a program that listens only on the IPv6 loopback address is reached', async () => {
    server = createServer((request, response) => response.end(request.method)).listen(0, '::1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    for (const method of ['GET', 'POST']) {
      const { status, body } = await sendRequest({ port }, { method, path: '/', headers: {} })
      assert.deepEqual([status, String(body)], [200, method])
    }
  })

  it('Y8 closing the connection completes a response without framing, but fails a truncated or malformed response', async () => {
    let answer = 'HTTP/1.0 200 OK\r\n\r\nall of it'
    const ask = await open(
      createRawServer((socket) => {
        socket.on('error', () => undefined).on('data', () => socket.end(answer))
      })
    )
    assert.equal(await ask('GET'), 'all of it')
    for (answer of [
      'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nhalf',
      'HTTP/1.1 200 OK\r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\nhalf',
      'HTTP/1.1 200 OK\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\nhalf',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nz\r\n',
      'HTTP/1.1 200 OK\r\nno header\r\n\r\n',
      'nothing of HTTP\r\n\r\n',
      ''
    ])
      await assert.rejects(ask('GET'), Error, answer)
  })
})
