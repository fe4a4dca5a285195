/** Stops an application that has long polls, which have reached it through its own listener or as calls (SPEC Y56). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { BytesBody, type HttpResponse } from '../../../../node/base/http/message.ts'
import { type Answer, HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { RequestWatch } from '../../../../node/peer/calls/request-watch.ts'
import { ObjectService, type Running } from '../../../../node/peer/daemon/calls/object-service.ts'
import { PassedRequests } from '../../../../node/peer/daemon/calls/passed-requests.ts'
import { ServedCalls } from '../../../../node/peer/daemon/calls/served-calls.ts'
import type { CallingPeer } from '../../../../node/peer/gateway/calls.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import type { SettledRoute } from '../../../../node/peer/gateway/passthrough.ts'
import type { HostCall } from '../../../../node/peer/process-protocol/host.ts'
import { describeForcedStops } from '../../../../node/peer/status/applications/forced-stops.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { CallError } from '../../../../src/errors.ts'
import { until } from '../../../harness/fleet.ts'
import { callingPeer } from '../gateway/calling-peer.ts'

const LONG_MS = 600_000
/** The head of this response is sent before the news. */
const STREAM = '/poll?stream'
const APPLICATION = { startMs: 1, stopMs: 1, longPolls: ['/poll'] }

for (const way of ['connection', 'calls'] as const)
  describe(`Y56 a stop with requests that have arrived by ${way}`, () => {
    let closing: (() => unknown)[]
    let served: ServedCalls
    let service: ObjectService
    let old: Running
    let gateway: Gateway
    let port: number
    /** Version 1 responds to a request only when its function is called. Version 2 responds at once. */
    let waiting: Map<string, () => void>

    async function start(version: number): Promise<Running> {
      const respond = (target: string, send: () => void) => (version === 1 ? waiting.set(target, send) : send())
      const server = createServer((asked: IncomingMessage, response: ServerResponse) => {
        if (asked.url === STREAM) response.flushHeaders()
        respond(asked.url!, () => response.end(`version ${version}`))
      })
      await once(server.listen(0, '127.0.0.1'), 'listening')
      closing.push(() => server.close().closeAllConnections())
      const lost = Promise.withResolvers<never>()
      lost.promise.catch(() => undefined)
      const answer: Answer = ({ target, signal }) =>
        new Promise<HttpResponse>((resolve, reject) => {
          signal!.addEventListener('abort', () => reject(new Error('the request was aborted')))
          lost.promise.catch(reject)
          if (target === STREAM) {
            const end = Promise.withResolvers<null>()
            resolve({
              status: 200,
              reason: '',
              headers: [],
              body: { length: undefined, read: () => end.promise, cancel: () => end.resolve(null) }
            })
          }
          const body = new BytesBody(Buffer.from(`version ${version}`))
          respond(target, () => resolve({ status: 200, reason: '', headers: [], body }))
        })
      const tunnels = new HttpTunnels('me', answer)
      const process = {
        application: APPLICATION,
        ended: new Promise(() => undefined),
        serve: () => undefined,
        connect: async () => {
          const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
          await once(socket, 'connect')
          return socket
        },
        call: async ({ args }: HostCall) => Encoded.of(await tunnels.receive((args.value as unknown as Step[])[0]!)),
        stop: async () => {
          const ids = (await tunnels.receive({ step: 'cut' })) as string[]
          lost.reject(new CallError('OutcomeUnknown', 'the process has stopped'))
          await new Promise(setImmediate)
          return { cut: ids.length }
        }
      }
      const running = { attempt: version, version, requests: new PassedRequests(), process } as unknown as Running
      service.serve(running)
      return running
    }

    const routeTo = (running: Running): SettledRoute => ({
      by: 'connection',
      service: {
        connect: () => running.process.connect(1),
        begin: (passed, now, target, method) => {
          running.requests.add(passed)
          return new RequestWatch(served.counterOf('A', running, 1), now, target, method)
        },
        end: (passed) => running.requests.delete(passed)
      }
    })

    function createPeer(): CallingPeer {
      const peer = callingPeer(async ({ args }) => {
        const call = {
          version: 1,
          method: 'http',
          args: Encoded.of(args),
          callId: 'a',
          held: false,
          timeoutMs: LONG_MS
        }
        return (await service.call(call, undefined, undefined)).value
      })
      if (way === 'calls') return peer
      const held = { by: 'waiting', maxMs: LONG_MS, refusal: new CallError('Unavailable', 'held') } as const
      const settledRoute = async () => {
        await until('the next version serves', () => service.running !== undefined)
        return routeTo(service.running!)
      }
      return { ...peer, route: () => (service.running === undefined ? held : routeTo(service.running)), settledRoute }
    }

    beforeEach(async () => {
      closing = []
      waiting = new Map()
      served = new ServedCalls({
        now: Date.now,
        isFailure: (_, status) => status >= 500,
        metrics: { onCallEnded() {} }
      })
      service = new ObjectService('A', { served })
      old = await start(1)
      const said: string[] = []
      const log = pino({}, { write: (line) => void said.push(line) })
      gateway = await openGateway({ gateway: [], proxy: ['A@1=127.0.0.1:0'] }, createPeer(), log)
      closing.push(() => gateway.close(0))
      port = Number(/127\.0\.0\.1:(\d+)/.exec(said.join())![1])
    })
    afterEach(async () => {
      for (const close of closing) await close()
    })

    /** Sends a request, and waits until version 1 has it. */
    async function park(path: string, method = 'GET'): Promise<{ reply: Promise<string> }> {
      const sent = request({ host: '127.0.0.1', port, path, method, agent: false }).end()
      const reply = once(sent, 'response').then(async ([one]) =>
        one.statusCode === 200 ? text(one) : `${one.resume().statusCode}`
      )
      await until('the request has arrived', () => waiting.has(path))
      return { reply }
    }
    const countFailures = () => served.counts().reduce((sum, { failed }) => sum + failed, 0)

    it('lets a GET go on to the next version', async () => {
      const { reply } = await park('/poll?after=7')
      assert.deepEqual(await service.stop(LONG_MS), { cut: 0 })
      await start(2)
      assert.deepEqual([await reply, countFailures()], ['version 2', 0])
    })

    it('does so too if the next version already serves', async () => {
      const { reply } = await park('/poll')
      await start(2)
      assert.deepEqual(await service.retire(old, LONG_MS), { cut: 0 })
      assert.deepEqual([await reply, countFailures()], ['version 2', 0])
    })

    it('lets a poll get the news of a running write', async () => {
      const requests = [await park('/poll'), await park('/poll?send', 'POST')]
      if (way === 'connection') requests.push(await park('/say', 'POST'))
      const stopped = service.stop(LONG_MS)
      await new Promise(setImmediate)
      for (const respond of waiting.values()) respond()
      assert.deepEqual(await stopped, { cut: 0 })
      await start(2)
      for (const { reply } of requests) assert.equal(await reply, 'version 1')
    })

    if (way === 'connection')
      it('responds to a GET instead of holding it if the peer is shutting down', async () => {
        const { reply } = await park('/poll')
        const closed = gateway.close(LONG_MS)
        await new Promise(setImmediate)
        assert.deepEqual(await service.stop(LONG_MS), { cut: 0 })
        assert.deepEqual([await reply, countFailures()], ['502', 0])
        await closed
      })

    it('cuts off a POST, which is no failure', async () => {
      const { reply } = await park('/poll', 'POST')
      assert.deepEqual(await service.stop(LONG_MS), { cut: 0 })
      assert.deepEqual([await reply, countFailures()], ['502', 0])
    })

    it('breaks off a response that has begun, so that it does not seem complete', async () => {
      const sent = request({ host: '127.0.0.1', port, path: STREAM, agent: false }).on('error', () => undefined)
      const [response] = await once(sent.end(), 'response')
      await until('the poll waits for its news', () => waiting.has(STREAM))
      const [stopped] = await Promise.all([service.stop(LONG_MS), assert.rejects(text(response))])
      assert.deepEqual([stopped, countFailures()], [{ cut: 0 }, 0])
    })

    it('names an undeclared request that outlasts the drain', async () => {
      const replies = [await park('/poll'), await park('/news?after=7')].map(({ reply }) => reply)
      assert.deepEqual(await service.stop(1), { cut: 1, overdue: { method: 'GET', target: '/news?after=7' } })
      await start(2)
      assert.deepEqual(await Promise.all(replies), ['version 2', '502'])
    })
  })

describe('Y56 a long poll during a drain', () => {
  const counter = { count() {}, failureOf: () => undefined, isLongPoll: () => true }

  it('gets time to receive the news that was ready when it arrived, even if it could go on to the next version', () => {
    const watch = new RequestWatch(counter, 0, '/poll', 'GET')
    assert.deepEqual([watch.isMovable, watch.isParked(100), watch.isParked(500)], [true, false, true])
  })

  it('is not interrupted while its client is still sending', () => {
    const watch = new RequestWatch(counter, 0, '/poll', 'POST')
    watch.onProgress(2_000)
    assert.deepEqual([watch.isParked(2_100), watch.isParked(2_500)], [false, true])
  })

  it('gets time to send its news after the head, which no heartbeat prolongs', () => {
    const watch = new RequestWatch(counter, 0, '/poll', 'GET')
    watch.onResponse({ status: 200, hasLength: false, isEndless: false }, 20_000)
    watch.onProgress(20_400)
    assert.deepEqual([watch.isParked(20_401), watch.isParked(20_500)], [false, true])
  })
})

describe('Y56 the warning about a drain that has timed out', () => {
  it('names the route and the key', () => {
    const stop = { at: 1, version: 1, drainMs: 10_000, cut: 1, route: 'GET /news' }
    const after = { peers: [{ peer: 'a', name: 'web-1', forcedStops: { Chat: stop } }] } as unknown as Status
    const [warning] = describeForcedStops({ peers: [] }, after, 'Chat')
    assert.match(
      warning!,
      /^1 request to Chat was cut off on web-1 .* If GET \/news waits for news, list it in "longPolls"/
    )
  })
})
