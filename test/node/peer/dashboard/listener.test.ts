import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type IncomingMessage, request } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { isOwnHost, type Place, placeOf } from '../../../../node/peer/config/http-address.ts'
import { type Listener, listen } from '../../../../node/peer/dashboard/listener.ts'
import type { ObservedPeer } from '../../../../node/peer/dashboard/readiness.ts'
import type { ServerLimits } from '../../../../node/peer/dashboard/server.ts'
import { limitConnections, originProblem } from '../../../../node/peer/listeners/request-origin.ts'
import { until } from '../../../harness/fleet.ts'

/** The access checks do not need a real peer. */
const NOBODY = {} as ObservedPeer
const LOOPBACK: Place = { host: '127.0.0.1', port: 0 }

interface Answer {
  status: number
  body: string
  type: string | undefined
}

async function ask(at: URL | string, headers: Record<string, string> = {}, method = 'GET'): Promise<Answer> {
  const options = { headers, method, agent: false as const }
  const asked =
    typeof at === 'string' ? request({ ...options, socketPath: at, path: '/healthz' }) : request(at, options)
  asked.end()
  const [response] = (await once(asked, 'response')) as [IncomingMessage]
  let body = ''
  for await (const chunk of response) body += chunk
  return { status: response.statusCode!, body, type: response.headers['content-type'] }
}

describe('the HTTP listener of a peer', () => {
  const opened: Listener[] = []
  const open = async (place: Place = LOOPBACK, limits?: ServerLimits): Promise<Listener> => {
    const listener = await listen(place, NOBODY, pino({ level: 'silent' }), limits)
    opened.push(listener)
    return listener
  }
  afterEach(async () => {
    for (const listener of opened.splice(0)) await listener.close()
  })

  it('recovers after its first client arrives at the open file limit', () => {
    const fixture = join(import.meta.dirname, '../../../fixtures/http/at-limit.ts')
    const args = ['-c', 'ulimit -n 256 && exec "$0" "$@"', process.execPath, fixture]
    assert.deepEqual(JSON.parse(execFileSync('sh', args, { encoding: 'utf8' })), ['ECONNRESET', 404])
  }).timeout(60_000)

  it('parses a host and port, or the path of a socket', () => {
    assert.deepEqual(placeOf('127.0.0.1:7070'), { host: '127.0.0.1', port: 7070 })
    assert.deepEqual(placeOf('[::1]:0'), { host: '::1', port: 0 })
    assert.deepEqual(placeOf('unix:/run/upstart.sock'), { path: '/run/upstart.sock' })
    assert.equal(placeOf('off'), null)
    for (const wrong of [
      '',
      '7070',
      'host',
      'host:',
      ':80',
      '127.0.0.1:65536',
      '[zz]:1',
      'unix:',
      `unix:/${'x'.repeat(104)}`
    ])
      assert.equal(placeOf(wrong), undefined, wrong)
    assert.deepEqual(
      ['0.0.0.0:1', '127.0.0.2:1', '[::1]:1', 'unix:/x'].map((one) => isOwnHost(placeOf(one)!)),
      [false, true, true, true]
    )
  })

  it('a port that is in use is reported with a fix', async () => {
    const port = Number(new URL((await open()).url).port)
    await assert.rejects(open({ host: '127.0.0.1', port }), {
      name: 'AddressInUse',
      message: new RegExp(`:${port}`),
      fix: /another port/
    })
  })

  it('localhost listens on IPv4 and IPv6, and both are released on close', async () => {
    const place = { host: 'localhost', port: 0 }
    const listener = await open(place)
    place.port = Number(new URL(listener.url).port)
    for (const host of ['127.0.0.1', '[::1]'])
      assert.equal((await ask(new URL(`http://${host}:${place.port}/healthz`))).status, 200)
    await listener.close()
    await open(place)
  })

  it('a stale Unix socket is replaced, but a socket that is in use is not', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-web-'))
    try {
      const path = join(directory, 'http.sock')
      // Kill a process so that it leaves its socket file behind.
      const { execFileSync } = await import('node:child_process')
      const leave = `require('node:net').createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, 'SIGKILL'))`
      assert.throws(() => execFileSync(process.execPath, ['-e', leave], { stdio: 'ignore' }))
      const listener = await open({ path })
      assert.equal(listener.url, `unix:${path}`)
      assert.equal((await ask(path)).body, 'alive\n')
      await assert.rejects(open({ path }), { name: 'AddressInUse' })
      assert.equal((await ask(path)).status, 200)
    } finally {
      await rm(directory, { recursive: true })
    }
  })

  it('W3: foreign host names and origins are rejected', async () => {
    const url = new URL('healthz', (await open()).url)
    const { host, port } = url
    for (const own of [host, `localhost:${port}`, `[::1]:${port}`, '10.1.2.3'])
      assert.equal((await ask(url, { host: own })).status, 200, own)
    for (const foreign of [`evil.example:${port}`, 'localhost.evil.example', '127.0.0.1.evil.example']) {
      const { status, type, body } = await ask(url, { host: foreign })
      assert.equal(status, 421, foreign)
      assert.equal(type, 'application/problem+json')
      assert.match((JSON.parse(body) as { detail: string }).detail, /--allowed-host$/)
    }
    assert.equal((await ask(url, { origin: `http://${host}` })).status, 200)
    for (const origin of ['http://evil.example', 'null', `http://localhost:${port}`, `http://${host}.evil.example`])
      assert.equal((await ask(url, { origin })).status, 403, origin)
    assert.equal((await ask(url, {}, 'POST')).status, 405)
  })

  it('W3: allowed host names are accepted, and so is a health check without a host name', async () => {
    const peer = { allowedHosts: ['ops.example'] } as Partial<ObservedPeer> as ObservedPeer
    const listener = await listen(LOOPBACK, peer, pino({ level: 'silent' }))
    opened.push(listener)
    const url = new URL('healthz', listener.url)
    for (const host of ['ops.example', `OPS.example:${url.port}`, 'ops.example.'])
      assert.equal((await ask(url, { host, origin: `https://${host}` })).status, 200, host)
    assert.equal((await ask(url, { host: 'www.ops.example' })).status, 421)
    assert.equal((await ask(url, { host: 'ops.example', origin: 'http://other.example' })).status, 403)
    const socket = connect(Number(url.port), url.hostname)
    socket.write('GET /healthz HTTP/1.0\r\n\r\n')
    assert.match(await text(socket), /^HTTP\/1\.1 200 /)
  })

  it('W3: behind a TLS proxy, only same-origin requests are accepted', async () => {
    const url = new URL('healthz', (await open()).url)
    const { host } = url
    const asked = async (headers: Record<string, string>) => (await ask(url, headers)).status
    assert.equal(await asked({ origin: `https://${host}` }), 200, 'the proxy keeps the name')
    const renamed = { origin: 'https://ops.example', host }
    assert.equal(await asked(renamed), 403, 'nobody says that they belong together')
    assert.equal(await asked({ ...renamed, 'sec-fetch-site': 'same-origin' }), 200)
    for (const site of ['same-site', 'cross-site', 'none'])
      assert.equal(await asked({ origin: `https://${host}`, 'sec-fetch-site': site }), 403, site)
    assert.equal(await asked({ host: 'evil.example', 'sec-fetch-site': 'same-origin' }), 421)
  })

  it('connections that never finish a request do not lock other clients out', async () => {
    const url = new URL('healthz', (await open(LOOPBACK, { connections: 4 })).url)
    const slow: Socket[] = []
    for (let i = 0; i < 12; i++) {
      const socket = connect(Number(url.port), url.hostname)
      socket.on('error', () => socket.destroy())
      await once(socket, 'connect')
      socket.write('GET / HTTP/1.1\r\nhost: 127.0.0.1\r\nx-slow: ')
      slow.push(socket)
    }
    assert.equal((await ask(url)).status, 200)
    await Promise.all(slow.slice(0, 8).map(async (socket) => socket.closed || (await once(socket, 'close'))))
    for (const socket of slow) socket.destroy()
  })

  it('a client that does not read its response cannot lock other clients out for long', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'listener-'))
    const path = join(directory, 'http.sock')
    // The response is larger than the socket buffers.
    const server = createServer((_, response) => response.end(Buffer.alloc(8 * 1024 * 1024)))
    limitConnections(server, 1, 200)
    await once(server.listen(path), 'listening')
    const deaf = connect(path)
    try {
      deaf.write('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n')
      await once(deaf, 'readable')
      await assert.rejects(ask(path), 'the only place is taken')
      await until('there is a place', () =>
        ask(path).then(
          ({ status }) => status === 200,
          () => false
        )
      )
    } finally {
      deaf.destroy()
      server.close().closeAllConnections()
      await rm(directory, { recursive: true })
    }
  })

  it('a client may wait for a slow call without being disconnected', async () => {
    const server = createServer((_, response) => void setTimeout(() => response.end('late'), 1_000))
    limitConnections(server, 1, 200)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    try {
      const { port } = server.address() as AddressInfo
      assert.equal((await ask(new URL(`http://127.0.0.1:${port}/`))).status, 200)
    } finally {
      server.close().closeAllConnections()
    }
  })

  it('W3: host names are case-insensitive', () => {
    const asked = { headers: { host: 'peer.example:80' } } as IncomingMessage
    assert.equal(originProblem(asked, { host: 'Peer.Example', port: 80 }), undefined)
  })

  it('the connection is closed if the headers do not arrive in time', async () => {
    const { url } = await open(LOOPBACK, { headersMs: 50 })
    const socket = connect(Number(new URL(url).port), '127.0.0.1')
    socket.write('GET / HTTP/1.1\r\nx-slow: ')
    const [answer] = (await once(socket, 'data')) as [Buffer]
    assert.match(String(answer), /^HTTP\/1\.1 408 /)
    await once(socket, 'close')
  })

  it('headers are bounded', async () => {
    const url = new URL('healthz', (await open()).url)
    assert.equal((await ask(url, { 'x-long': 'x'.repeat(20_000) })).status, 431)
  })
})
