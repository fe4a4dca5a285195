/** Tests requests that reach an adapter over a connection, with a real service behind the adapter (SPEC Y8, Y9). */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { waitingBytes } from '../../../../node/base/http/body-memory.ts'
import { readResponseHead } from '../../../../node/base/http/framing.ts'
import { HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { HttpSimulation } from '../../../../node/library/program/http.ts'
import { passRequest, reusedConnections } from '../../../../node/library/program/http-request.ts'
import { RequestService } from '../../../../node/peer/runtime/request-service.ts'
import { CallError, type SimulationContext, type Value } from '../../../../src/index.ts'
import { PREVIOUS, packedBy, releases } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { previousModule } from '../../library/forms/packed-histories.ts'

type Receive = (step: Step) => Promise<Value>
type Simulation = new (context: SimulationContext) => { http: Receive }

const GET = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`
const POST = (path: string, body: string) =>
  `POST ${path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`

describe('connections to simulation objects', () => {
  const closing: (() => unknown)[] = []
  afterEach(() => {
    for (const close of closing.splice(0)) close()
  })

  /**
   * Starts a service behind a chain of adapters, of which the first is closest to the service.
   * @returns a connection to the last adapter
   */
  async function open(listener: RequestListener, ...classes: Simulation[]): Promise<Socket> {
    const server = createServer(listener)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = { port: (server.address() as AddressInfo).port }
    const connections = reusedConnections(address)
    const tunnels = new HttpTunnels('me', (request) => passRequest(address, request, connections))
    let http: Receive = (step) => tunnels.receive(step)
    for (const Simulation of classes) {
      const delegate = { http }
      const made = new Simulation({ peer: 'me', delegate } as unknown as SimulationContext)
      http = (step) => made.http(step)
    }
    const service = new RequestService(http)
    const client = await service.connect()
    closing.push(() => {
      client.destroy()
      service.close()
      connections.destroy()
      server.close()
    })
    return client
  }

  /** Sends a request and reads the whole response. */
  async function ask(client: Socket, request: string): Promise<{ status: number; text: string; body: string }> {
    client.write(request, 'latin1')
    let all = Buffer.alloc(0)
    for await (const bytes of client.iterator({ destroyOnReturn: false })) {
      all = Buffer.concat([all, bytes])
      const found = readResponseHead(all, 0, request.split(' ')[0]!)
      if (found === undefined || found.response.status < 200) continue
      const { response, end } = found
      const data: Buffer[] = []
      response.body.read(all, end, (piece) => void data.push(piece))
      if (response.body.isOver) return { ...response, body: String(Buffer.concat(data)) }
    }
    throw new Error('the connection ended within an answer')
  }

  class Untouched extends HttpSimulation {
    fetch(request: Request): Promise<Response> {
      return this.next(request)
    }
  }
  class Texts extends HttpSimulation {
    async fetch(request: Request): Promise<Response> {
      const notes = (await (await this.next(request)).json()) as { text: string }[]
      return Response.json(notes.map(({ text }) => text))
    }
  }
  const echo: RequestListener = (request, response) => {
    response.setHeader('x-target', request.url!)
    request.pipe(response)
  }

  it('a translated response has a Content-Length', async () => {
    const client = await open((_, response) => response.end('[{"text":"a"},{"text":"b"}]'), Texts)
    for (let round = 0; round < 3; round++) {
      const { status, text, body } = await ask(client, GET('/notes'))
      assert.deepEqual([status, body], [200, '["a","b"]'])
      assert.match(text, /content-length: 9\r\n/i)
    }
  })

  it('headers that the adapter does not read are forwarded as the service wrote them', async () => {
    class Marked extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        const answer = await this.next(request)
        answer.headers.set('x-mark', '1')
        return answer
      }
    }
    const listener: RequestListener = (_, response) => void response.setHeader('X-Two', ['a', 'b']).end('x')
    assert.match((await ask(await open(listener, Untouched), GET('/'))).text, /\r\nX-Two: a\r\nX-Two: b\r\n/)
    const { text, body } = await ask(await open(listener, Marked), GET('/'))
    assert.match(text, /\r\nx-mark: 1\r\nx-two: a, b\r\n/)
    assert.equal(body, 'x')
  })

  it('Y9 long bodies pass through two adapters, and no data stays buffered', async () => {
    const before = waitingBytes()
    const client = await open(echo, Untouched, Untouched)
    const body = 'x'.repeat(3_000_000)
    const answer = await ask(client, POST("/%2e/'a'?", body))
    assert.match(answer.text, /x-target: \/%2e\/'a'\?\r\n/)
    assert.ok(answer.body === body)
    assert.equal((await ask(client, POST('/b', 'short'))).body, 'short')
    assert.equal(waitingBytes(), before)
  })

  it('an adapter that reads only the head of a response leaves no connection open', async () => {
    const closed = Promise.withResolvers<void>()
    class HeadOnly extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        return new Response(String((await this.next(request)).status))
      }
    }
    const client = await open((_, response) => {
      response.once('close', () => closed.resolve())
      response.write(Buffer.alloc(10_000_000))
    }, HeadOnly)
    assert.equal((await ask(client, GET('/'))).body, '200')
    await closed.promise
  })

  it('Y8 exceptions are 500, refusals keep their status, and the listener learns their names', async () => {
    class Refusing extends HttpSimulation {
      async fetch({ url }: Request): Promise<Response> {
        if (url.endsWith('/refused')) throw new CallError('Disallowed', 'it has no colour')
        throw new CallError('ApplicationError', 'a mistake')
      }
    }
    const client = await open(echo, Refusing)
    client.write(GET('/refused'))
    const [refused] = (await once(client.resume(), 'data')) as [Buffer]
    assert.match(String(refused), /^HTTP\/1\.1 409 .*"title":"Disallowed"/s)
    assert.equal(readResponseHead(refused, 0, 'GET')!.response.failure, 'Disallowed')
    const { status, text } = await ask(client, POST('/', 'x'.repeat(1_000_000)))
    assert.equal(status, 500)
    assert.doesNotMatch(text, /upstart-error/)
  })

  it('Y8 a request without a translation is refused', async () => {
    const client = await open(echo, Untouched)
    assert.equal((await ask(client, GET('/').replace('\r\n\r\n', '\r\nContent-Length: 1\r\n\r\nx'))).status, 501)
    const upgrade = GET('/').replace('\r\n\r\n', '\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n')
    assert.equal((await ask(client, upgrade)).status, 501)
  })

  it('Y8 the service learns that its client has disconnected, but a half-closed client gets its response', async () => {
    const asked = Promise.withResolvers<void>()
    const gone = Promise.withResolvers<void>()
    const waits: RequestListener = (request, response) => {
      response.once('close', () => gone.resolve())
      asked.resolve()
      if (request.url === '/late') setTimeout(() => response.end('late'), 50)
    }
    const leaving = await open(waits, Untouched)
    leaving.write(GET('/'))
    await asked.promise
    leaving.destroy()
    await gone.promise
    const ending = await open(waits, Untouched)
    ending.end(GET('/late'))
    assert.match(await text(ending), /^HTTP\/1\.1 102 Processing\r\n\r\nHTTP\/1\.1 200 OK\r\n.*late$/s)
  })

  for (const method of ['GET', 'POST'])
    it(`Y8 an adapter's own ${method} is aborted by its signal, and when the client disconnects`, async () => {
      const own = new AbortController()
      class Asking extends HttpSimulation {
        async fetch({ url }: Request): Promise<Response> {
          const signal = url.endsWith('/own') ? own.signal : new AbortController().signal
          const request = new Request(url, { method, signal })
          return await this.next(request).catch((error: Error) => new Response(error.name))
        }
      }
      let asked = Promise.withResolvers<void>()
      let gone = Promise.withResolvers<void>()
      const client = await open((_, response) => {
        response.once('close', () => gone.resolve())
        asked.resolve()
      }, Asking)
      const answer = ask(client, GET('/own'))
      await asked.promise
      own.abort()
      await gone.promise
      assert.equal((await answer).body, 'OutcomeUnknown')
      asked = Promise.withResolvers()
      gone = Promise.withResolvers()
      client.write(GET('/'))
      await asked.promise
      client.destroy()
      await gone.promise
    })

  it('Y9 a truncated response does not look complete', async () => {
    const client = await open((_, response) => {
      response.write('half')
      setTimeout(() => response.destroy(), 20)
    }, Untouched)
    client.write(GET('/'))
    assert.doesNotMatch(await text(client), /0\r\n\r\n$/)
  })

  for (const name of releases)
    it(`J3 an adapter of release ${name} works together with current adapters${name === PREVIOUS ? ' @long' : ''}`, async function () {
      this.timeout(60_000)
      const directory = mkdtempSync(join(tmpdir(), 'release-'))
      closing.push(() => removeDirectory(directory))
      const old =
        name === PREVIOUS
          ? await previousModule(directory, 'library/program/http.js')
          : await import(packedBy(name, 'http-adapter.mjs', directory))
      class Old extends old.HttpSimulation {
        fetch(request: Request): Promise<Response> {
          return this['next'](request)
        }
      }
      const body = 'x'.repeat(3_000_000)
      for (const classes of [[Old], [Untouched, Old], [Old, Untouched]]) {
        const client = await open(echo, ...(classes as Simulation[]))
        assert.ok((await ask(client, POST('/a', body))).body === body)
        assert.equal((await ask(client, POST('/a', 'short'))).body, 'short')
      }
    })
})
