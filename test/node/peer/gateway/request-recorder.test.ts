/** Tests how requests are recorded, and how they are replayed against another instance that has its own sessions (SPEC Q34). */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, stat } from 'node:fs/promises'
import { createServer, type Server } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { pino } from 'pino'
import { secretIn } from '../../../../node/authoring/pack/checks/secrets.ts'
import { parseRequests } from '../../../../node/base/http/recorded-request.ts'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { RequestRecorder } from '../../../../node/peer/gateway/request-recorder.ts'
import { Player } from '../../../../node/platform/rehearsal/replay/player.ts'
import { callingPeer } from './calling-peer.ts'

/** Starts a service that authenticates clients with a cookie or token that no other instance accepts. */
async function startService(): Promise<{ server: Server; port: number; done: string[] }> {
  const cookie = randomUUID()
  const token = randomUUID()
  const done: string[] = []
  const server = createServer(async (request, response) => {
    const { url, headers } = request
    const body = await text(request)
    if (url === '/login') {
      response.setHeader('set-cookie', [`theme=dark`, `sid=${cookie}; HttpOnly`])
      response.setHeader('content-type', 'application/json')
      const answer = JSON.stringify({ user: { tokens: [token] } })
      if (!/gzip/.test(String(headers['accept-encoding']))) return response.end(answer)
      response.setHeader('content-encoding', 'gzip')
      return response.end(gzipSync(answer))
    }
    const isKnown =
      headers.authorization === `Bearer ${token}` ||
      headers.cookie === `theme=dark; sid=${cookie}` ||
      headers['x-api-key'] === 'fixed key'
    if (isKnown) done.push(`${url} ${body}`)
    response.writeHead(isKnown ? 200 : 401).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { server, port: (server.address() as AddressInfo).port, done }
}

describe('recorded requests', () => {
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-recorded-'))
  })
  after(() => rm(directory, { recursive: true }))

  it('contain no credentials in their headers, and are replayed with the credentials of another instance', async () => {
    const services = [await startService(), await startService()]
    const [first, second] = services as [(typeof services)[0], (typeof services)[0]]
    const connectTo = async (port: number) => {
      const socket = connect(port, '127.0.0.1')
      await once(socket, 'connect')
      return socket
    }
    const said: string[] = []
    const log = pino({ level: 'info' }, { write: (line) => void said.push(line) })
    const service = { connect: () => connectTo(first.port), begin: () => undefined, end: () => undefined }
    const peer = callingPeer(
      async () => null,
      () => ({ by: 'connection', service })
    )
    const file = join(directory, 'requests')
    const gateway = await openGateway({ gateway: [], proxy: ['A@1=127.0.0.1:0'], recordRequests: file }, peer, log)
    assert.match(said.join(), /protect it .*state/)
    const at = `http://127.0.0.1:${/127\.0\.0\.1:(\d+)/.exec(said.join())![1]}`
    const login = await fetch(`${at}/login`, { method: 'POST', body: '{"password":"x"}' })
    const cookie = login.headers.getSetCookie().map((one) => one.replace(/;.*/, ''))
    const { user } = (await login.json()) as any
    const clients = [
      { cookie: cookie.join('; ') },
      { authorization: `Bearer ${user.tokens[0]}` },
      { 'x-api-key': 'fixed key' }
    ]
    for (const headers of clients)
      assert.equal((await fetch(`${at}/put`, { method: 'POST', body: Buffer.from([255, 1]), headers })).status, 200)
    await gateway.close(1000)
    assert.equal((await stat(file)).mode & 0o777, 0o600)

    const written = await readFile(file, 'utf8')
    for (const secret of [...cookie.map((one) => one.split('=')[1]!), user.tokens[0], 'fixed key'])
      if (secret !== 'dark') assert.ok(!written.includes(secret), secret)
    assert.equal(secretIn('requests.jsonl', Buffer.from(written))?.kind, 'secret', 'it stays out of bundles')
    const requests = parseRequests(`${written}{"half of a li`, file)
    assert.equal(requests.length, 4)
    const process = { connect: () => connectTo(second.port) } as never
    const target = { process, links: [{ className: 'A', version: 1 }], outwardCalls: () => 0, check: () => undefined }
    const statusesOf = async (one: Player) =>
      [...(await one.play(target, requests)).values()].map(({ status }) => status)
    const player = new Player(requests)
    assert.deepEqual(await statusesOf(player), ['200', '200', '200'], 'the key is in no answer')
    const [key] = player.lacking
    assert.match(key!, /^x_api_key_/)
    assert.equal(second.done.length, 2)
    const statuses = await statusesOf(new Player(requests, { [key!]: 'wrong key' }))
    assert.deepEqual(statuses.toSorted(), ['200', '200', '200', '401'])
    assert.deepEqual(second.done, Array(4).fill(second.done[0]))
    for (const { server } of services) server.close()
  })

  /** Records one request. */
  const record = async (lines: string[], answer: string) => {
    const file = join(directory, `one-${randomUUID()}`)
    const recorder = new RequestRecorder(file, pino({ level: 'silent' }))
    const text = ['GET / HTTP/1.1', ...lines, '', ''].join('\r\n')
    const tap = recorder.tap({ class: 'A', version: 1 } as never, { method: 'GET', target: '/', text } as never)!
    tap.received(Buffer.from(answer))
    tap.end({ status: 200, text: 'HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n\r\n' } as never)
    tap.close()
    await recorder.close()
    return await readFile(file, 'utf8')
  }

  it('contain no credentials, whatever the names of the headers', async () => {
    const headers = [
      'Cookie: theme=of cookie; bare cookie',
      'X-Password: of password',
      'X-Goog-IAP-JWT-Assertion: of jwt',
      'Ocp-Apim-Subscription-Key: of subscription',
      'Idempotency-Key: once'
    ]
    const written = await record(headers, '{}')
    assert.doesNotMatch(written, / of |of (cookie|password|jwt|subscription)|bare cookie/)
    assert.match(written, /"theme=\{\{theme_\w+\}\}; \{\{cookie_\w+\}\}"/)
    assert.match(written, /"once"/)
  })

  it('may have any response, including deeply nested JSON', async () => {
    assert.match(await record([], '['.repeat(30_000) + ']'.repeat(30_000)), /"status":200/)
  })

  it('are skipped while other requests occupy too much memory', async () => {
    const file = join(directory, 'many')
    const recorder = new RequestRecorder(file, pino({ level: 'silent' }))
    const begin = (target: string, body: Buffer) => {
      const head = { method: 'PUT', target, text: 'PUT / HTTP/1.1\r\n\r\n' }
      const tap = recorder.tap({ class: 'A', version: 1 } as never, head as never)!
      tap.sent(body)
      return tap
    }
    const end = (tap: ReturnType<typeof begin>) => {
      tap.end({ status: 200, text: 'HTTP/1.1 200 OK\r\n\r\n' } as never)
      tap.close()
    }
    const running = Array.from({ length: 32 }, () => begin('/running', Buffer.alloc(1024 * 1024)))
    end(begin('/no-room', Buffer.from('x')))
    for (const tap of running) tap.close()
    end(begin('/room', Buffer.from('x')))
    await recorder.close()
    const targets = parseRequests(await readFile(file, 'utf8'), file).map(({ target }) => target)
    assert.deepEqual(targets, ['/room'])
  })

  it('are rejected with the line number if the file is malformed', () => {
    const line = JSON.stringify({ id: '1', class: 'A' })
    assert.throws(() => parseRequests(`${line}\n`, 'file'), { message: /^file, line 1: .*--record-requests/ })
    assert.throws(() => parseRequests('hello\n', 'file'), { message: /^file, line 1: .*JSON/ })
  })
})
