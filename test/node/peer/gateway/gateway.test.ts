/** Tests the HTTP gateway for local programs against real peers (SPEC Y8). */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir } from 'node:fs/promises'
import { type ClientRequest, type IncomingMessage, type RequestOptions, request } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { buffer, json, text } from 'node:stream/consumers'
import { pino } from 'pino'
import { decode, encode } from '../../../../node/base/encoding/cbor.ts'
import { signaturesIn } from '../../../../node/base/types/method-types.ts'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { memberOf } from '../../../../src/overlay/routing/candidate-order.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { callingPeer } from './calling-peer.ts'

const PROGRAM = join(import.meta.dirname, '../../../fixtures/program')

describe('the gateway', function () {
  this.timeout(60_000)
  let fleet: LiveFleet
  let calls: string
  let raw: string
  let port: number
  before(async () => {
    fleet = await LiveFleet.create()
    calls = join(fleet.directory, 'calls')
    raw = join(fleet.directory, 'raw')
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    port = (server.address() as AddressInfo).port
    server.close()
    // The second peer hosts nothing, so its clients reach the first peer over the network.
    const host = await fleet.embed('host')
    await fleet.embed('door', 'g0', {
      classes: ['Nothing'],
      gateway: [`Value@1=unix:${calls}`, `Value@1=127.0.0.1:${port}`],
      proxy: [`Value@1=unix:${raw}`]
    })
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('program', PROGRAM))
    await until('it serves', () => allAt(host.status(), 'Value', 1, 1))
  })
  after(async () => await fleet.close())

  /** Starts a request without ending it. */
  function begun(socketPath: string, path: string, options: RequestOptions = {}) {
    const sent: ClientRequest = request({ socketPath, path, ...options })
    const answer = new Promise<IncomingMessage>((resolve, reject) =>
      sent.once('response', resolve).once('error', reject)
    )
    return { sent, answer }
  }
  async function asked(socketPath: string, path: string, body?: string | Uint8Array, options: RequestOptions = {}) {
    const { sent, answer } = begun(socketPath, path, { method: body === undefined ? 'GET' : 'POST', ...options })
    sent.end(body)
    return await answer
  }

  it('calls in JSON and in CBOR', async () => {
    assert.equal(await json(await asked(calls, '/call/Value/set', '[{"a":[1,"ä"]}]')), null)
    assert.deepEqual(await json(await asked(calls, '/call/Value/get', '[]')), { a: [1, 'ä'] })
    const headers = { 'content-type': 'application/cbor', accept: 'application/cbor' }
    const answer = await asked(calls, '/call/Value/get', encode([]), { headers })
    assert.equal(answer.headers['content-type'], 'application/cbor')
    assert.deepEqual(decode(await buffer(answer)), { a: [1, 'ä'] })
  })

  it('errors have a name and a status', async () => {
    const cases: [path: string, body: string, headers: Record<string, string>, status: number, title: string][] = [
      ['/call/Value/refuse', '[]', {}, 422, 'ApplicationError'],
      ['/call/Value/fly', '[]', {}, 404, 'NoSuchMethod'],
      ['/call/Other/get', '[]', {}, 404, 'NoSuchMethod'],
      ['/call/Value/get', '{"a":1}', {}, 400, 'Malformed'],
      ['/call/Value/get', '[', {}, 400, 'Malformed'],
      ['/call/Value/set', '['.repeat(65) + ']'.repeat(65), {}, 400, 'Malformed'],
      ['/call/Value/get', '[]', { 'upstart-deadline': 'soon' }, 400, 'Malformed'],
      ['/call/Value/get', '[]', { 'upstart-group': 'nobody', 'upstart-deadline': '100' }, 503, 'Unavailable'],
      ['/call/Value/get', '[]', { 'upstart-group': 'g0', 'upstart-roster': '1' }, 400, 'Malformed'],
      [
        '/call/Value/get',
        '[]',
        { 'upstart-group': 'g0', 'upstart-key': 'k', 'upstart-roster': '9', 'upstart-deadline': '100' },
        503,
        'Unavailable'
      ],
      ['/call/Value/set', `["${'a'.repeat(9 * 1024 * 1024)}"]`, {}, 413, 'Oversize']
    ]
    for (const [path, body, headers, status, title] of cases) {
      const answer = await asked(calls, path, body, { headers })
      assert.equal(answer.headers['content-type'], 'application/problem+json')
      const problem = (await json(answer)) as { title: string; detail: string; executed?: string }
      assert.deepEqual([answer.statusCode, problem.title], [status, title], problem.detail)
      if (status !== 404) assert.equal(problem.executed, status === 422 ? 'maybe' : 'no', problem.detail)
      if (status === 503) assert.equal(problem.detail, 'the service is unavailable; not executed')
    }
    assert.equal((await asked(calls, '/call/Value/get')).statusCode, 405)
  })

  it('N9: a call that exceeds a limit is reported as not executed, with that limit', async () => {
    const cases: [body: string, headers: Record<string, string>, limit: RegExp][] = [
      ['[]', { 'upstart-call-id': 'i'.repeat(201) }, /200 characters/],
      ['[]', { 'upstart-deadline': '99999999' }, /timeout is not between/],
      [`[${'0,'.repeat(256)}0]`, {}, /256 arguments/],
      ['[{"__proto__":1}]', {}, /__proto__/],
      // Each of these numbers takes nine bytes in CBOR.
      [`[[${'0.1,'.repeat(1e6)}0]]`, {}, /at most \d+/]
    ]
    for (const [body, headers, limit] of cases) {
      const problem = (await json(await asked(calls, '/call/Value/set', body, { headers }))) as Record<string, string>
      assert.match(problem.detail!, limit)
      assert.equal(problem.executed, 'no', problem.detail)
    }
  })

  it('its interface is an OpenAPI document', async () => {
    const { openapi, paths } = (await json(await asked(calls, '/openapi.json'))) as any
    assert.equal(openapi, '3.1.0')
    assert.deepEqual(Object.keys(paths).sort(), [
      '/call/Value/get',
      '/call/Value/http',
      '/call/Value/refuse',
      '/call/Value/set'
    ])
    assert.equal(paths['/call/Value/get'].post.operationId, 'get')
  })

  it('N27 a key and a roster choose one member, and no other answers', async () => {
    const [host, door] = fleet.peers.map((peer) => peer.status().peer)
    const members = [host!, door!]
    const roster = fleet.statement({ what: 'roster', group: 'g0', number: 1, members })
    await fleet.clients[0]!.injectStatement(roster)
    const statusOf = async (peer: string) => {
      const key = Array.from({ length: 100 }, (_, index) => `${index}`).find((one) => memberOf(one, members) === peer)!
      const headers = { 'upstart-group': 'g0', 'upstart-key': key, 'upstart-roster': '1', 'upstart-deadline': '2000' }
      return (await asked(calls, '/call/Value/get', '[]', { headers })).statusCode
    }
    assert.equal(await statusOf(host!), 200)
    assert.equal(await statusOf(door!), 503, 'it hosts nothing')
  })

  it('Y8 a request and its response are passed unchanged', async () => {
    const headers = { 'content-type': 'text/x-odd', 'x-mine': 'yes' }
    assert.equal(await text(await asked(raw, '/echo', 'hello', { method: 'PUT', headers })), 'hello')
    const refused = await asked(raw, '/refuse', '[]')
    assert.deepEqual([refused.statusCode, refused.headers['content-type']], [409, 'application/problem+json'])
    assert.equal(((await json(refused)) as any).detail, 'not today')
  })

  it('Y9 long bodies are streamed in both directions at once', async () => {
    const bytes = randomBytes(20 * 1024 * 1024)
    assert.ok(bytes.equals(await buffer(await asked(raw, '/echo', bytes))))
  })

  it('Y9 a response that is sent before the request has ended reaches the client', async () => {
    const { sent, answer } = begun(raw, '/early', { method: 'POST' })
    // The write fails once the service stops reading, but the client only cares about the response.
    sent.on('error', () => undefined)
    sent.write(randomBytes(4 * 1024 * 1024))
    assert.equal((await answer).statusCode, 413)
    assert.equal(await text(await answer), 'too much')
    sent.destroy()
  })

  it('foreign Host and Origin headers are rejected', async () => {
    const ask = async (headers: Record<string, string>) => {
      const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>()
      const options = { host: '127.0.0.1', port, path: '/call/Value/get', method: 'POST', headers }
      request(options, resolve).once('error', reject).end('[]')
      return (await promise).statusCode
    }
    assert.equal(await ask({}), 200)
    assert.equal(await ask({ host: 'evil.example' }), 421)
    assert.equal(await ask({ origin: 'http://evil.example' }), 403)
  })

  it('Y9 available data is forwarded without waiting for more', async () => {
    const { sent, answer } = begun(raw, '/events')
    sent.end()
    const response = await answer
    const chunks = response.iterator({ destroyOnReturn: false })
    assert.equal(String((await chunks.next()).value), 'begin')
    await asked(raw, '/say?more')
    assert.equal(String((await chunks.next()).value), 'more')
    response.destroy()

    const echo = begun(raw, '/echo', { method: 'POST' })
    echo.sent.write('one')
    const back = (await echo.answer).iterator({ destroyOnReturn: false })
    assert.equal(String((await back.next()).value), 'one')
    echo.sent.end('two')
    assert.equal(String((await back.next()).value), 'two')
    assert.equal((await back.next()).done, true)
  })

  it('J9: a listener whose port is in use reports the reason, and opens once the port is free', async () => {
    const taken = createServer().listen(0, '127.0.0.1')
    await once(taken, 'listening')
    const text = `Value@1=127.0.0.1:${(taken.address() as AddressInfo).port}`
    const served = callingPeer(async () => null)
    const log = pino({ level: 'silent' })
    const told = { gateway: [], proxy: [text] }
    await assert.rejects(openGateway(told, served, log), { name: 'AddressInUse' })
    const gateway = await openGateway({ ...told, awaitsPorts: true }, served, log)
    try {
      assert.deepEqual(
        gateway.closed().map((one) => [one.flag, one.text, one.refusal.name]),
        [['proxy', text, 'AddressInUse']]
      )
      taken.close()
      await until('it listens', () => gateway.closed().length === 0)
    } finally {
      await gateway.close(0)
    }
  })

  const nobody = callingPeer(async () => null)
  const silent = pino({ level: 'silent' })

  /** Rejects if the port is in use. */
  const assertFree = async (at: number): Promise<void> => {
    const server = createServer().listen(at, '127.0.0.1')
    await once(server, 'listening')
    server.close()
  }

  it('N34: without the types of its version, it passes only the objects that fit the running version', async () => {
    const source = 'export interface Value { put(plain: { base64: string }, bytes?: Uint8Array, text?: string): void }'
    const peer = {
      ...callingPeer(async ({ args }) => args),
      signaturesOf: () => undefined,
      runningSignaturesOf: () => signaturesIn(source, 'Value')
    }
    const free = await freePort()
    const gateway = await openGateway({ gateway: [`Value@1=127.0.0.1:${free}`], proxy: [] }, peer, silent)
    const post = (method: string, args: unknown[]) =>
      fetch(`http://127.0.0.1:${free}/call/Value/${method}`, { method: 'POST', body: JSON.stringify(args) })
    const like = { base64: 'AQI=' }
    try {
      assert.deepEqual(await (await post('put', [like])).json(), [like])
      assert.equal((await post('put', [like, like])).status, 503)
      assert.equal((await post('put', [like, null, like])).status, 503)
      assert.equal((await post('put', [like, null, '', like])).status, 503)
      assert.equal((await post('removed', [like])).status, 503)
    } finally {
      await gateway.close(0)
    }
  })

  it('the later of two concurrent updates wins', async () => {
    const gateway = await openGateway({ gateway: [], proxy: [] }, nobody, silent)
    try {
      const free = await freePort()
      const kept = `Value@1=unix:${join(fleet.directory, 'kept')}`
      const dropped = `Value@1=127.0.0.1:${free}`
      await Promise.all([
        gateway.update({ gateway: [kept, dropped], proxy: [] }),
        gateway.update({ gateway: [kept], proxy: [] })
      ])
      await assertFree(free)
    } finally {
      await gateway.close(0)
    }
  })

  it('a new listener that cannot open yet is reported, opens later, and does not block other listeners', async () => {
    const gateway = await openGateway({ gateway: [], proxy: [] }, nobody, silent)
    const later = join(fleet.directory, 'later', 'socket')
    const other = join(fleet.directory, 'other')
    try {
      await gateway.update({ gateway: [], proxy: [`Value@1=unix:${later}`, `Value@1=unix:${other}`] })
      await asked(other, '/')
      assert.deepEqual(
        gateway.closed().map(({ text: told, refusal }) => [told, refusal.name]),
        [[`Value@1=unix:${later}`, 'Usage']]
      )
      await mkdir(join(fleet.directory, 'later'))
      await until('it listens', () => gateway.closed().length === 0)
      await asked(later, '/')
    } finally {
      await gateway.close(0)
    }
  })

  it("an update that races with the peer's shutdown opens no listener", async () => {
    const gateway = await openGateway({ gateway: [], proxy: [] }, nobody, silent)
    const free = await freePort()
    const changed = gateway.update({ gateway: [`Value@1=127.0.0.1:${free}`], proxy: [] })
    await gateway.close(0)
    await changed
    await assertFree(free)
  })
})
