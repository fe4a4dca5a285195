/** Checks the exact bytes that a service and its clients receive when requests are tunnelled through calls (SPEC Y8, Y9). */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { createServer } from 'node:http'
import { type AddressInfo, connect, createServer as createRawServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { pino } from 'pino'
import { BytesBody, type HttpRequest } from '../../../../node/base/http/message.ts'
import { forward, HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { HttpSimulation } from '../../../../node/library/program/http.ts'
import { passRequest, reusedConnections } from '../../../../node/library/program/http-request.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import type { SimulationContext, Value } from '../../../../src/index.ts'
import { freePort } from '../../../harness/daemons.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { callingPeer } from '../../peer/gateway/calling-peer.ts'

type Receive = (step: Step) => Promise<Value>

describe('tunnelled requests and responses', () => {
  const servers: Server[] = []
  const gateways: Gateway[] = []
  afterEach(async () => {
    for (const gateway of gateways.splice(0)) await gateway.close(0)
    for (const server of servers.splice(0)) server.close()
  })
  const portOf = async (server: Server): Promise<number> => {
    servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return (server.address() as AddressInfo).port
  }

  /** Starts a service that sends `answer` once it has received `end`, and that records the requests. */
  async function service(answer: string, end = '\r\n\r\n') {
    const requests: string[] = []
    const server = createRawServer((socket) => {
      let received = ''
      socket.on('data', (bytes) => {
        received += bytes.toString('latin1')
        if (!received.endsWith(end)) return
        requests.push(received)
        socket.end(answer, 'latin1')
      })
      socket.on('error', () => undefined)
    })
    const port = await portOf(server)
    const reused = reusedConnections({ port })
    const tunnels = new HttpTunnels('me', (request) => passRequest({ port }, request, reused))
    return { requests, receive: ((step) => tunnels.receive(step)) as Receive }
  }
  /** Opens a listener that tunnels its requests to `receive`. */
  async function listener(receive: Receive): Promise<number> {
    const port = await freePort()
    const peer = callingPeer(({ args }) => receive(args[0] as unknown as Step))
    gateways.push(await openGateway({ gateway: [], proxy: [`A@1=127.0.0.1:${port}`] }, peer, pino({ level: 'silent' })))
    return port
  }
  /** Sends the parts one after another, and returns the response. */
  async function ask(receive: Receive, ...parts: string[]): Promise<string> {
    const client = connect(await listener(receive), '127.0.0.1')
    const answer = text(client)
    for (const part of parts) {
      client.write(part, 'latin1')
      await delay(20)
    }
    return await answer
  }
  const HEAD = 'host: localhost\r\nconnection: close\r\n'
  const EMPTY = 'HTTP/1.1 204 No Content\r\n\r\n'

  /** Creates an adapter of the given class, with `http` as its delegate. */
  const simulation = (Class: new (context: SimulationContext) => HttpSimulation, http: Receive): Receive => {
    const made = new Class({ peer: 'me', delegate: { http } } as unknown as SimulationContext)
    return (step) => made.http(step)
  }
  class Untouched extends HttpSimulation {
    fetch(request: Request): Promise<Response> {
      return this.next(request)
    }
  }
  class Moved extends HttpSimulation {
    fetch(request: Request): Promise<Response> {
      return this.next(new Request(request.url.replace('/old', '/new'), request))
    }
  }

  it('Y8 an empty body keeps its length; a request without a body gets no length', async () => {
    const { requests, receive } = await service(EMPTY)
    await ask(receive, `POST / HTTP/1.1\r\n${HEAD}content-length: 0\r\n\r\n`)
    await ask(receive, `GET / HTTP/1.1\r\n${HEAD}\r\n`)
    assert.match(requests[0]!, /\r\ncontent-length: 0\r\n/i)
    assert.doesNotMatch(requests[1]!, /content-length|transfer-encoding/i)
  })

  it('Y9 the head of a response is sent without waiting for its body', async () => {
    const server = createServer((_, response) => response.flushHeaders())
    const port = await portOf(server)
    const tunnels = new HttpTunnels('me', (request) => passRequest({ port }, request))
    const client = connect(await listener((step) => tunnels.receive(step)), '127.0.0.1')
    client.write(`GET /events HTTP/1.1\r\n${HEAD}\r\n`)
    const [head] = await once(client, 'data')
    assert.match(String(head), /^HTTP\/1\.1 200 OK\r\n/)
    client.destroy()
    server.closeAllConnections()
  })

  it('an adapter forwards the parts that it does not change byte for byte', async () => {
    const body = `${'x'.repeat(2_999_999)}!`
    for (const [Class, path] of [
      [Untouched, '/old/%2e%41'],
      [Moved, '/new/%2e%41']
    ] as const) {
      const { requests, receive } = await service(EMPTY, '!')
      const head = `POST /old/%2e%41?q='1' HTTP/1.1\r\n${HEAD}content-length: ${body.length}\r\n\r\n`
      await ask(simulation(Class, receive), head + body)
      assert.match(requests[0]!.slice(0, 400), /\r\ncontent-length: 3000000\r\n/i)
      assert.ok(requests[0]!.startsWith(`POST ${path}?q='1' HTTP/1.1\r\n`), requests[0]!.slice(0, 100))
    }
  })

  it('a long body that an adapter creates has a Content-Length', async () => {
    class Doubled extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        return this.next(new Request(request, { body: `${await request.text()}${'y'.repeat(1_499_999)}!` }))
      }
    }
    const { requests, receive } = await service(EMPTY, '!')
    const body = 'x'.repeat(1_500_000)
    await ask(simulation(Doubled, receive), `POST / HTTP/1.1\r\n${HEAD}content-length: ${body.length}\r\n\r\n${body}`)
    assert.match(requests[0]!.slice(0, 400), /\r\ncontent-length: 3000000\r\n/i)
    assert.ok(requests[0]!.endsWith(`\r\n\r\n${body}${'y'.repeat(1_499_999)}!`))
  })

  it('an adapter can read a response like a response from fetch', async () => {
    const { receive } = await service('HTTP/1.1 201 Made\r\nX-One: 1\r\nContent-Length: 7\r\n\r\n{"a":1}')
    const answers: Record<string, unknown>[] = []
    class Read extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        const one = await this.next(new Request(request))
        const two = await this.next(new Request(request.url))
        const copy = one.clone()
        answers.push({
          is: one instanceof Response,
          status: [one.status, one.statusText, one.ok, copy.status],
          texts: [one.bodyUsed, await one.text(), one.bodyUsed, await copy.json(), copy.headers.get('x-one')]
        })
        await assert.rejects(one.text(), TypeError)
        return new Response(two.body, two)
      }
    }
    const answer = await ask(simulation(Read, receive), `GET / HTTP/1.1\r\n${HEAD}\r\n`)
    assert.match(answer, /^HTTP\/1\.1 201 Made\r\nx-one: 1\r\nContent-Length: 7\r\n.*\{"a":1\}$/s)
    const texts = [false, '{"a":1}', true, { a: 1 }, '1']
    assert.deepEqual(answers, [{ is: true, status: [201, 'Made', true, 201], texts }])
  })

  it('a response can be used only once, and reusing it is an error', async () => {
    const { receive } = await service('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone')
    let kept: Response | undefined
    class Keeping extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        kept ??= await this.next(request)
        return kept
      }
    }
    const keeping = simulation(Keeping, receive)
    const open = (id: string) =>
      keeping({ step: 'open', id, method: 'GET', path: '/', headers: [], body: new Uint8Array(), more: false })
    assert.equal(String(((await open('a')) as unknown as { body: Buffer }).body), 'done')
    assert.equal(kept!.bodyUsed, true)
    await assert.rejects(open('b'), TypeError)
    await assert.rejects(async () => kept!.text(), TypeError)
  })

  it('Y8 a service behind an adapter learns that its client has disconnected', async () => {
    const reached = Promise.withResolvers<void>()
    const gone = Promise.withResolvers<void>()
    const server = createRawServer((socket) => {
      socket.once('data', () => reached.resolve())
      socket.on('error', () => undefined).once('close', () => gone.resolve())
    })
    const port = await portOf(server)
    const tunnels = new HttpTunnels('me', (request) => passRequest({ port }, request))
    const receive = simulation(Moved, (step) => tunnels.receive(step))
    const cut = assert.rejects(
      receive({
        step: 'open',
        id: 'a',
        method: 'GET',
        path: '/old',
        headers: [],
        body: new Uint8Array(),
        more: false
      }),
      { name: 'OutcomeUnknown' }
    )
    await reached.promise
    await receive({ step: 'cancel', id: 'a' })
    await gone.promise
    await cut
  })

  it("J3 both ends of the tunnel work with the earlier release's copy that bundles contain", async function () {
    this.timeout(60_000)
    const directory = mkdtempSync(join(tmpdir(), 'release-'))
    try {
      const old = await import(packedBy('0.1.0-779d497', 'tunnel.mjs', directory))
      const server = createServer((request, response) => {
        response.setHeader('x-target', request.url!)
        request.pipe(response)
      })
      const port = await portOf(server)
      const tunnels = new old.Exchanges('me', (request: Request) => old.pass({ port }, request))
      const present = new HttpTunnels('me', (request) => passRequest({ port }, request))
      for (const length of [0, 5, 3_000_000]) {
        const body = new Uint8Array(length).fill(120)
        const asked: HttpRequest = {
          method: 'POST',
          target: "/%2e/'a'?",
          headers: [['x-one', '1']],
          body: new BytesBody(body),
          signal: new AbortController().signal
        }
        const byOld = await forward(asked, (step) => tunnels.take(step))
        const parts: Uint8Array[] = []
        for (let part = await byOld.body?.read(); part != null; part = await byOld.body!.read()) parts.push(part)
        assert.deepEqual([byOld.status, Buffer.concat(parts).equals(body)], [200, true])
        const request = new Request('http://object/a?b', { method: 'POST', body })
        const byPresent: Response = await old.forward(request, (step: Step) => present.receive(step))
        assert.equal(byPresent.headers.get('x-target'), '/a?b')
        assert.ok(Buffer.from(await byPresent.arrayBuffer()).equals(body))
      }
    } finally {
      removeDirectory(directory)
    }
  })
})
