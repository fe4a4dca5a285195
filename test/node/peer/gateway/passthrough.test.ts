/** Tests requests that are passed through to a service byte for byte, using a fake peer (SPEC Y8, Y9). */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import { connectionPair } from '../../../../node/base/http/connection.ts'
import { RequestConnection } from '../../../../node/base/http/request-connection.ts'
import { ABANDONED_MS } from '../../../../node/peer/calls/call-counter.ts'
import { RequestWatch } from '../../../../node/peer/calls/request-watch.ts'
import type { CallingPeer } from '../../../../node/peer/gateway/calls.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import type { PassedRequest, SettledRoute } from '../../../../node/peer/gateway/passthrough.ts'
import { sendAsset } from '../../../../node/platform/applications/daemon/assets/asset-response.ts'
import { CallError } from '../../../../src/errors.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { callingPeer } from './calling-peer.ts'

const HOST = 'Host: localhost\r\n'
const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'

describe('requests that pass through', () => {
  const closing: (() => unknown)[] = []
  /** The requests that are in progress. `outcomes` lists the results of the finished requests. */
  let running: Set<PassedRequest>
  let outcomes: string[]
  let route: SettledRoute
  /** While this is defined, requests are held. Each of its functions releases one request. */
  let held: (() => void)[] | undefined
  /** The number of times that a route has been looked up. */
  let routed: number
  /** The lines of the peer's log. */
  let said: string[]
  beforeEach(() => {
    held = undefined
    routed = 0
    running = new Set()
    outcomes = []
  })
  afterEach(async () => {
    for (const close of closing.splice(0).reverse()) await close()
  })

  /** Starts a service and a listener for it. @returns the port of the listener */
  async function serve(
    onConnection: (socket: Socket) => void,
    proxyNames: string[] = [],
    overwriteForwardedFor: string[] = []
  ): Promise<number> {
    const server: Server = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on('error', () => undefined)
      closing.push(() => socket.destroy())
      onConnection(socket)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    closing.push(() => server.close())
    const { port } = server.address() as AddressInfo
    route = {
      by: 'connection',
      service: {
        connect: async () => {
          const socket = connect(port, '127.0.0.1')
          await once(socket, 'connect')
          return socket
        },
        begin: (request, now) => {
          running.add(request)
          const count = (error: unknown) => void outcomes.push((error as Error | undefined)?.name ?? 'ok')
          return new RequestWatch({ count, failureOf: () => undefined }, now)
        },
        end: (request) => void running.delete(request)
      }
    }
    said = []
    const log = pino({ level: 'info' }, { write: (line) => void said.push(line) })
    const peer: CallingPeer = {
      ...callingPeer(() => Promise.reject(new CallError('Unavailable', 'secret of another peer'))),
      route: () => {
        routed += 1
        return held === undefined ? route : { by: 'waiting', maxMs: 1, refusal: new CallError('Unavailable', 'held') }
      },
      settledRoute: () => new Promise((resolve) => held!.push(() => resolve(route)))
    }
    const gateway: Gateway = await openGateway(
      { gateway: [], proxy: ['A@1=127.0.0.1:0'], proxyNames, overwriteForwardedFor },
      peer,
      log
    )
    closing.push(() => gateway.close(0))
    return Number(/127\.0\.0\.1:(\d+)/.exec(said.join())![1])
  }

  /** Sends the next item of `answers` whenever `isWhole` reports that a request is complete. */
  const answering = (answers: string[], isWhole = (all: string) => all.endsWith('\r\n\r\n'), seen: string[] = []) => {
    const next = answers.values()
    return (socket: Socket) => {
      let all = ''
      socket.on('data', (bytes) => {
        all += bytes.toString('latin1')
        if (!isWhole(all)) return
        seen.push(all)
        all = ''
        socket.write(next.next().value ?? OK, 'latin1')
      })
    }
  }
  const send = (port: number, bytes: string): Socket => {
    const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true })
    closing.push(() => client.destroy())
    client.write(bytes, 'latin1')
    return client
  }
  /** Reads from the client until the received text contains `end`. */
  async function received(client: Socket, end: string): Promise<string> {
    let all = ''
    for await (const bytes of client.iterator({ destroyOnReturn: false })) {
      all += bytes.toString('latin1')
      if (all.includes(end)) return all
    }
    return all
  }

  it('Y8 trailers, interim responses and chunks arrive unchanged in both directions', async () => {
    const seen: string[] = []
    const answer =
      'HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 Fine By Me\r\nTrailer: X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n2;x=1\r\nok\r\n0\r\nX-Sum: 7\r\n\r\n'
    const port = await serve(answering([answer], (all) => all.endsWith('X-End: 1\r\n\r\n'), seen))
    const asked = `PUT /a?  HTTP/1.1`.replace('  ', ' ')
    const whole = `${asked}\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-End: 1\r\n\r\n`
    const client = send(port, whole)
    assert.equal(await received(client, 'X-Sum: 7\r\n\r\n'), answer)
    assert.deepEqual(seen, [whole])
    client.destroy()
  })

  it('Y42 the fallback replaces a 404 once, and the next requests on the connection reach the service again', async () => {
    const missing = 'HTTP/1.1 404 Not Found\r\nContent-Length: 7\r\n\r\nmissing'
    const port = await serve(answering([missing, missing, missing, missing, OK], (all) => /(\r\n\r\n|!)$/.test(all)))
    assert.ok(route.by === 'connection')
    route.service.findFallback = ({ target }, { status }) => {
      if (status !== 404) return undefined
      const [near, far] = connectionPair()
      const response = { status: target === '/lost' ? 404 : 200, reason: '', headers: [], body: null }
      new RequestConnection(far, async (_, respond) => await respond(response))
      return target === '/other' ? undefined : { connect: async () => near }
    }
    const client = send(port, '')
    const ask = (head: string, end: string, body = ''): Promise<string> => {
      client.write(`GET ${head}\r\n${HOST}\r\n${body}`)
      return received(client, end)
    }
    assert.equal(await ask('/old.js HTTP/1.1', '\r\n\r\n'), 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')
    assert.equal(await ask('/lost HTTP/1.1', '\r\n\r\n'), 'HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n')
    assert.equal(await ask('/other HTTP/1.1', 'missing'), missing)
    // The body of a request has been consumed, so the request cannot be sent again.
    assert.equal(await ask('/old.js HTTP/1.1\r\nContent-Length: 1', 'missing', '!'), missing)
    assert.equal(await ask('/old.js HTTP/1.1', 'ok'), OK)
    assert.deepEqual([outcomes, running.size], [Array(5).fill('ok'), 0])
  })

  it('Y42 a large file replaces a large 404, for GET and for HEAD', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-asset-'))
    closing.push(() => removeDirectory(directory))
    const file = join(directory, 'large.bin')
    const contents = randomBytes(3_000_000)
    writeFileSync(file, contents)
    const missing = `HTTP/1.1 404 Not Found\r\nContent-Length: 200000\r\n\r\n${' '.repeat(200_000)}`
    const port = await serve(answering([missing, missing, missing]))
    assert.ok(route.by === 'connection')
    route.service.findFallback = () => {
      const [near, far] = connectionPair()
      new RequestConnection(far, async (request, respond) => await respond(await sendAsset(file, request)))
      return { connect: async () => near }
    }
    for (const method of ['GET', 'HEAD', 'GET']) {
      const response = await fetch(`http://127.0.0.1:${port}/large.bin`, { method })
      assert.equal(response.headers.get('content-length'), String(contents.length))
      assert.equal(contents.equals(await response.bytes()), method === 'GET')
    }
  })

  it('Y8 a client that half-closes its connection gets its response, even with HTTP/1.0 and no Host header', async () => {
    const port = await serve((socket) => {
      socket.resume().once('end', () => socket.end('HTTP/1.0 200 OK\r\n\r\nuntil the end'))
    })
    const client = send(port, 'GET / HTTP/1.0\r\n\r\n')
    client.end()
    assert.match(await text(client), /^HTTP\/1\.1 200 OK\r\nConnection: close\r\n\r\nuntil the end$/)
  })

  it('Y8 held requests are sent in order, and no request overtakes a write whose client may have left', async () => {
    const events: string[] = []
    const port = await serve((socket) => {
      socket.once('data', async (bytes) => {
        const path = String(bytes).split(' ')[1]!
        events.push(path)
        if (path === '/old') {
          await delay(30)
          events.push('/old is done')
        }
        socket.end(OK)
      })
    })
    const request = (path: string) => send(port, `POST ${path} HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`)
    const releases: (() => void)[] = []
    held = releases
    const halfClosed = request('/old').end()
    await until('one request is held', () => releases.length === 1)
    request('/second')
    await until('two requests are held', () => releases.length === 2)
    // The object is serving again, but the held requests have not been woken yet.
    held = undefined
    request('/new')
    await until('the new request has arrived', () => routed === 3)
    for (const release of releases) release()
    await until('all requests are served', () => events.length === 4)
    assert.deepEqual(events, ['/old', '/old is done', '/second', '/new'])
    assert.match(await text(halfClosed), /^HTTP\/1\.1 200 /)
  })

  it('Y8 a held request is dropped if its client gives up', async () => {
    const paths: string[] = []
    const port = await serve((socket) => {
      socket.once('data', (bytes) => {
        paths.push(String(bytes).split(' ')[1]!)
        socket.end(OK)
      })
    })
    const request = (path: string) => send(port, `POST ${path} HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`)
    const releases: (() => void)[] = []
    held = releases
    const impatient = request('/first-attempt')
    await until('the request is held', () => releases.length === 1)
    await delay(2 * ABANDONED_MS)
    const told = text(impatient.end())
    await until('the listener has noticed', () => said.some((line) => line.includes('while the request was held')))
    const patient = request('/second-attempt')
    await until('both have been held', () => releases.length === 2)
    held = undefined
    for (const release of releases) release()
    await received(patient, 'ok')
    assert.deepEqual(paths, ['/second-attempt'])
    assert.match(await told, /^HTTP\/1\.1 503 .*not executed/s)
  })

  it('Y8 a connection can switch protocols', async () => {
    const port = await serve((socket) => {
      socket.once('data', (bytes) => {
        assert.match(String(bytes), /Upgrade: odd\r\nConnection: Upgrade/)
        socket.write('HTTP/1.1 101 Switching Protocols\r\nUpgrade: odd\r\nConnection: upgrade\r\n\r\nhello')
        socket.pipe(socket)
      })
    })
    const client = send(port, `GET / HTTP/1.1\r\n${HOST}Connection: Upgrade\r\nUpgrade: odd\r\n\r\n`)
    assert.match(await received(client, 'hello'), /^HTTP\/1\.1 101 .*Upgrade: odd\r\nConnection: Upgrade\r\n\r\nhello/s)
    client.end('\0\r\n\r\nback')
    assert.equal(await text(client), '\0\r\n\r\nback')
  })

  it('Y9 an early error response arrives while the client is still sending, although the service has disconnected', async () => {
    const port = await serve((socket) => {
      socket.once('data', () => socket.end('HTTP/1.1 413 Too Much\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno'))
    })
    const size = 32 * 1024 * 1024
    const client = send(port, `POST / HTTP/1.1\r\n${HOST}Content-Length: ${size}\r\n\r\n`)
    await new Promise((resolve) => client.write(Buffer.alloc(size), resolve))
    assert.match(await received(client, 'no'), /^HTTP\/1\.1 413 Too Much/)
    // The proxy has read the rest of the body, so the connection can be reused.
    client.write(`GET / HTTP/1.1\r\n${HOST}\r\n`)
    assert.match(await received(client, 'no'), /^HTTP\/1\.1 413 Too Much/)
    client.destroy()
  })

  for (const [what, connection, end] of [
    ['closes', 'keep-alive', (socket: Socket) => socket.destroySoon()],
    ['waits for its client to close', 'close', () => undefined]
  ] as const)
    it(`Y9 an early error response arrives from a service that stops reading and ${what}`, async () => {
      const port = await serve((socket) => {
        socket.once('data', async () => {
          socket.pause()
          // Wait until all buffers between the client and the service are full.
          await delay(500)
          socket.write(`HTTP/1.1 413 Too Much\r\nContent-Length: 2\r\nConnection: ${connection}\r\n\r\nno`)
          end(socket)
        })
      })
      const size = 32 * 1024 * 1024
      const client = send(port, `POST / HTTP/1.1\r\n${HOST}Content-Length: ${size}\r\n\r\n`)
      await new Promise((resolve) => client.write(Buffer.alloc(size), resolve))
      assert.match(await received(client, 'no'), /^HTTP\/1\.1 413 Too Much/)
      client.destroy()
    })

  it('Y8 a request is not retried if the service closes the connection without responding', async () => {
    const seen: string[] = []
    const port = await serve((socket) => {
      socket.once('data', (bytes) => {
        seen.push(String(bytes))
        socket.end()
      })
    })
    const client = send(port, `POST / HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`)
    assert.match(await text(client), /^HTTP\/1\.1 502 .*OutcomeUnknown/s)
    assert.equal(seen.length, 1)
    assert.deepEqual(outcomes, ['OutcomeUnknown'])
  })

  it('Y8 a POST does not reuse a connection that the service may be closing', async () => {
    const port = await serve((socket) => {
      // Behave like a service that limits the requests per connection without announcing the limit.
      socket.once('data', () => {
        socket.write(OK)
        socket.once('data', () => socket.destroy())
      })
    })
    const client = send(port, '')
    for (const method of ['GET', 'POST', 'POST', 'GET']) {
      client.write(`${method} / HTTP/1.1\r\n${HOST}${method === 'POST' ? 'Content-Length: 0\r\n' : ''}\r\n`)
      assert.equal(await received(client, 'ok'), OK)
    }
    client.destroy()
    assert.deepEqual(outcomes, ['ok', 'ok', 'ok', 'ok'])
  })

  it('Y8 loosely formatted responses are normalised', async () => {
    for (const [answer, expected] of [
      [OK.replaceAll('\r', ''), OK],
      ['HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok', OK],
      [
        'HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n',
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n'
      ]
    ] as const) {
      const client = send(await serve(answering([answer])), `GET / HTTP/1.1\r\n${HOST}\r\n`)
      assert.equal(await received(client, expected.slice(-7)), expected)
      client.destroy()
    }
  })

  it('Y8 foreign host names are rejected unless --proxy-name allows them', async () => {
    const port = await serve(answering([]), ['shop.example'])
    const status = async (host: string) =>
      (await text(send(port, `GET / HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`))).slice(9, 12)
    assert.deepEqual(
      [await status('localhost'), await status('Shop.example:8080'), await status('evil.example')],
      ['200', '200', '421']
    )
  })

  it('Y9 a client that does not read applies backpressure to the service, in bounded memory', async () => {
    let written = 0
    const port = await serve((socket) => {
      socket.once('data', () => {
        socket.write('HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n')
        const piece = Buffer.alloc(1024 * 1024)
        const write = (): void => {
          socket.write(piece, (error) => {
            if (error != null) return
            written += piece.length
            write()
          })
        }
        write()
      })
    })
    const client = connect(port, '127.0.0.1').pause()
    client.write(`GET / HTTP/1.1\r\n${HOST}\r\n`)
    let last = -1
    await until('the service waits', () => {
      const same = written > 0 && written === last
      last = written
      return same
    })
    assert.ok(written < 100_000_000, `${written} bytes are on their way`)
    client.destroy()
    await until('the request has ended', () => outcomes.length === 1)
    assert.equal(running.size, 0)
    assert.deepEqual(outcomes, ['ok'], 'the service has responded, and is not at fault')
  })

  it('Y9 when an object stops, a request is cut off and an event stream ends between two events', async () => {
    const port = await serve((socket) => {
      socket.once('data', (bytes) => {
        const isStream = bytes.includes('/events')
        const head = isStream ? 'Content-Type: text/event-stream\r\nTransfer-Encoding: chunked' : 'Content-Length: 9'
        socket.write(`HTTP/1.1 200 OK\r\n${head}\r\n\r\n${isStream ? '2\r\nhi\r\n' : 'half'}`)
      })
    })
    const events = send(port, `GET /events HTTP/1.1\r\n${HOST}\r\n`)
    await received(events, 'hi\r\n')
    assert.equal([...running][0]!.onStopping(), false)
    assert.equal(await text(events), '0\r\n\r\n')
    const half = send(port, `GET / HTTP/1.1\r\n${HOST}\r\n`)
    await received(half, 'half')
    const [request] = running
    assert.equal(request!.onStopping(), false)
    request!.cut()
    await assert.rejects(text(half), { code: 'ECONNRESET' })
    assert.deepEqual(outcomes, ['ok', 'OutcomeUnknown'])
  })

  it('Y8 a request that cannot be served now gets status 503 with Retry-After immediately', async () => {
    const port = await serve(answering([]))
    route = { by: 'refusal', refusal: new CallError('Unavailable', 'no version 9', { retryAfterMs: 1000 }) }
    const answer = await text(send(port, `GET / HTTP/1.1\r\n${HOST}\r\n`))
    assert.match(answer, /^HTTP\/1\.1 503 Service Unavailable\r\n.*retry-after: 1\r\n/s)
  })

  it("Y26 only an application gets the client's address, and only if the request has none", async () => {
    const seen: string[] = []
    const port = await serve(answering([], undefined, seen))
    const head = (lines = ''): string => `GET / HTTP/1.1\r\n${HOST}${lines}\r\n`
    const pass = async (lines = ''): Promise<string> => {
      await received(send(port, head(lines)), 'ok')
      return seen.at(-1)!
    }
    const own = 'X-Forwarded-For: 127.0.0.1\r\n'
    const claimed = 'x-forwarded-FOR: 198.51.100.7\r\n'
    assert.equal(await pass(), head())
    Object.assign(route, { addsForwardedFor: true })
    assert.equal(await pass(), head(own))
    assert.equal(await pass(claimed), head(claimed))
    assert.equal(await pass(`Connection: x-forwarded-for\r\n${claimed}`), head(own))
    const upgrade = 'Upgrade: websocket\r\nConnection: Upgrade\r\n'
    assert.equal(await pass(upgrade), head(upgrade + own))
  })

  it('Y26 a listener that clients reach directly replaces every claim about their address', async () => {
    const names = ['X-Forwarded-For', 'x_forwarded_for', 'X-Forwarded-For', 'Forwarded', 'X-Real-IP', 'True-Client-IP']
    const claims = names.map((name) => `${name}: 198.51.100.7\r\n`).join('')
    for (const value of ['A', '127.0.0.1:0', 'B']) {
      const seen: string[] = []
      const port = await serve(answering([], undefined, seen), [], [value])
      await received(send(port, `GET / HTTP/1.1\r\n${HOST}${claims}Accept: */*\r\n\r\n`), 'ok')
      const lines = value === 'B' ? `${claims}Accept: */*\r\n` : 'Accept: */*\r\nX-Forwarded-For: 127.0.0.1\r\n'
      assert.deepEqual(seen, [`GET / HTTP/1.1\r\n${HOST}${lines}\r\n`])
    }
  })

  it('Y8 the cause of a 502, 503 or 504 goes to the log once, and on no route to the client', async () => {
    const port = await serve(answering([]))
    const { service } = route as Extract<SettledRoute, { by: 'connection' }>
    const fail = (error: Error) => () => Promise.reject(error)
    const translating = (error: Error): SettledRoute => {
      const connect = async () => {
        const [near, far] = connectionPair()
        new RequestConnection(far, fail(error))
        return near
      }
      return { by: 'connection', service: { ...service, connect } }
    }
    const routes: [SettledRoute, status: number, cause: string][] = [
      [{ by: 'refusal', refusal: new CallError('Unavailable', 'secret 1') }, 503, 'secret 1'],
      [{ by: 'connection', service: { ...service, connect: fail(new Error('secret 2')) } }, 503, 'secret 2'],
      [translating(new CallError('OutcomeUnknown', 'secret 3\r\nä')), 502, 'secret 3\\r\\nä'],
      [translating(new CallError('DeadlineExceeded', 'secret 4')), 504, 'secret 4'],
      [{ by: 'calls', peer: null }, 503, 'secret of another peer']
    ]
    for (const [one, status, cause] of routes) {
      route = one
      for (const _ of [1, 2]) {
        const answer = await text(send(port, `GET / HTTP/1.1\r\n${HOST}Connection: close\r\n\r\n`))
        assert.match(answer, new RegExp(`^HTTP/1.1 ${status} .*"detail":"the service `, 's'))
        assert.doesNotMatch(answer, /secret|upstart-cause/)
      }
      assert.equal(said.filter((line) => line.includes(cause)).length, 1, cause)
    }
  })
})
