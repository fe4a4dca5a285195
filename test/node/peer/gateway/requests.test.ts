/** Tests the gateway with clients that are not aware of it, using a fake peer (SPEC Y8, Y9). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { type Answer, HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { answerOf } from '../../../../node/library/program/http.ts'
import { MAX_BODY_BYTES } from '../../../../node/library/program/http-call.ts'
import { Router } from '../../../../node/peer/calls/router.ts'
import type { CallingPeer } from '../../../../node/peer/gateway/calls.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { MemoryBudget } from '../../../../node/peer/gateway/memory-budget.ts'
import { CallError } from '../../../../src/errors.ts'
import type { CallRequest, Value } from '../../../../src/index.ts'
import { until } from '../../../harness/fleet.ts'
import { callingPeer } from './calling-peer.ts'

const MUCH = 64 * 1024 * 1024

describe('requests of local programs', () => {
  const gateways: Gateway[] = []
  afterEach(async () => {
    for (const gateway of gateways.splice(0)) await gateway.close(0)
  })

  /** Opens a listener and returns its port. */
  async function listen(flag: 'gateway' | 'proxy', call: CallingPeer['call'], room?: MemoryBudget): Promise<number> {
    const told = { gateway: [], proxy: [], [flag]: ['Value@1=127.0.0.1:0'] }
    const said: string[] = []
    const log = pino({ level: 'info' }, { write: (line) => void said.push(line) })
    gateways.push(await openGateway(told, callingPeer(call), log, room))
    return Number(/127\.0\.0\.1:(\d+)/.exec(said.join())![1])
  }
  /** Connects a client to a service that is implemented by `fetch`. */
  const open = (fetch: (request: Request) => Promise<Response>): Promise<Socket> => openTo(answerOf(fetch))
  async function openTo(answer: Answer): Promise<Socket> {
    const exchanges = new HttpTunnels('me', answer)
    const port = await listen('proxy', ({ args }: CallRequest) => exchanges.receive(args[0] as unknown as Step))
    return connect(port, '127.0.0.1')
  }
  const head = (line: string, length: number): string =>
    `${line} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: ${length}\r\n\r\n`

  it('a client that sends oversized arguments before reading gets status 413', async () => {
    const client = connect(await listen('gateway', async () => null), '127.0.0.1')
    client.write(head('POST /call/Value/set', MUCH))
    await new Promise<void>((resolve, reject) =>
      client.write(Buffer.alloc(MUCH), (error) => (error ? reject(error) : resolve()))
    )
    assert.match(await text(client), /^HTTP\/1\.1 413 /)
  })

  it('Y9 an early response reaches a client that sends its whole request before reading', async () => {
    const client = await open(async () => new Response('too much', { status: 413 }))
    client.write(head('POST /', MUCH).replace('connection: close\r\n', ''))
    await new Promise<void>((resolve, reject) =>
      client.write(Buffer.alloc(MUCH), (error) => (error ? reject(error) : resolve()))
    )
    const [answer] = (await once(client, 'data')) as [Buffer]
    assert.match(String(answer), /^HTTP\/1\.1 413 /)
    client.destroy()
  })

  it('a request that arrives before the peer stops still gets its response', async () => {
    const { promise: asked, resolve: ask } = Promise.withResolvers<void>()
    const { promise: result, resolve: answer } = Promise.withResolvers<Value>()
    const port = await listen('gateway', () => {
      ask()
      return result
    })
    const client = connect(port, '127.0.0.1')
    client.write(head('POST /call/Value/set', 0))
    await asked
    const closed = gateways.pop()!.close(10_000)
    answer('written')
    assert.match(await text(client), /^HTTP\/1\.1 200 .*"written"/s)
    await closed
  })

  it('a request that exceeds the shared memory budget gets status 503 with Retry-After', async () => {
    const { promise: result, resolve: answer } = Promise.withResolvers<Value>()
    const { promise: asked, resolve: ask } = Promise.withResolvers<void>()
    const call = ({ method }: CallRequest): Promise<Value> => {
      ask()
      if (method !== 'http') return result
      return Promise.resolve({ peer: 'me', status: 204, headers: [], body: new Uint8Array(), more: false } as never)
    }
    const room = new MemoryBudget(610_000)
    const calls = await listen('gateway', call, room)
    const raw = await listen('proxy', call, room)
    const send = (port: number, path = '/call/Value/set') =>
      fetch(`http://127.0.0.1:${port}${path}`, { method: 'POST', body: `["${'x'.repeat(600_000)}"]` })
    const first = send(calls)
    await asked
    for (const port of [calls, raw]) {
      const refused = await send(port)
      assert.deepEqual([refused.status, refused.headers.get('retry-after')], [503, '1'])
      assert.equal(((await refused.json()) as { title: string }).title, 'Unavailable')
    }
    assert.equal((await fetch(`http://127.0.0.1:${calls}/openapi.json`)).status, 503, 'small ones still pass')
    answer('written')
    assert.equal(await (await first).json(), 'written')
    await until('its room is free again', async () => (await send(raw, '/')).status === 204)
  })

  it('N32 a waiting call with a chunked body keeps only the memory that it uses', async () => {
    const { promise: result, resolve: answer } = Promise.withResolvers<Value>()
    let asked = 0
    const call = (): Promise<Value> => {
      asked += 1
      return result
    }
    const port = await listen('gateway', call, new MemoryBudget(MAX_BODY_BYTES + 1000))
    const responses: Promise<string>[] = []
    for (const count of [1, 2]) {
      const client = connect(port, '127.0.0.1')
      const chunked = head('POST /call/Value/set', 0).replace('content-length: 0', 'transfer-encoding: chunked')
      client.write(`${chunked}2\r\n[]\r\n0\r\n\r\n`)
      responses.push(text(client))
      await until('the call is made', () => asked === count)
    }
    answer(null)
    for (const response of await Promise.all(responses)) assert.match(response, /^HTTP\/1\.1 200 /)
  })

  it('Y8 a service that has not responded yet learns that its client has disconnected', async () => {
    const { promise: asked, resolve: ask } = Promise.withResolvers<AbortSignal>()
    const client = await open(({ signal }) => {
      ask(signal)
      return new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('the client is gone'))))
    })
    client.write(head('GET /news', 0))
    const signal = await asked
    const gone = once(signal, 'abort')
    client.destroy()
    await gone
  })

  for (const refusals of [0, 1])
    it(`Y9 a short request is cancelled on the peer that runs it, after ${refusals} refused attempts`, async () => {
      const opened = Promise.withResolvers<string>()
      const cancelled = Promise.withResolvers<string>()
      const running = new Set<string>()
      const candidates = ['a', 'b', 'c'].map((peer) => ({
        peer,
        addresses: [],
        serving: true,
        serves: [1, 1] as const
      }))
      let refused = 0
      const router = new Router({
        self: null,
        reachable: () => true,
        roster: () => undefined,
        candidates: (_, __, to) =>
          candidates.filter(({ peer }) => typeof to !== 'object' || ('peer' in to && to.peer === peer)),
        calls: {
          // The router prefers idle peers, so a cancellation that is routed anew avoids the peer that runs the request.
          inFlight: (peer) => Number(running.has(peer)),
          async call(peer, _, { args }) {
            const [{ step }] = args.value as unknown as [Step]
            if (step === 'cancel') cancelled.resolve(peer)
            else if (refused++ < refusals) throw new CallError('Unavailable', 'the object is restarting')
            else {
              running.add(peer)
              opened.resolve(peer)
              await cancelled.promise
              throw new CallError('Cancelled', 'the client has disconnected')
            }
            return Encoded.of(null)
          }
        }
      })
      const client = connect(await listen('proxy', (request) => router.call(request)), '127.0.0.1')
      client.write(head('GET /news', 0))
      const peer = await opened.promise
      client.destroy()
      assert.equal(await cancelled.promise, peer)
    })

  it('Y9 a truncated response does not look complete to an HTTP/1.0 client', async () => {
    const { promise: heard, resolve: hear } = Promise.withResolvers<void>()
    const body = new ReadableStream({
      start: (controller) => controller.enqueue(Buffer.from('begin')),
      pull: async (controller) => {
        await heard
        controller.error(new Error('the service died'))
      }
    })
    const client = await open(async () => new Response(body))
    client.write('GET /long HTTP/1.0\r\nhost: localhost\r\n\r\n')
    client.once('data', () => hear())
    await assert.rejects(text(client), { code: 'ECONNRESET' })
  })
})
