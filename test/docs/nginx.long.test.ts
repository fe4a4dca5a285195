/** Runs the manual's configuration of nginx in front of a real peer. Only its paths and ports are changed. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { until } from '../harness/fleet.ts'
import { freePort } from '../harness/free-port.ts'
import { ReleaseFleet } from '../harness/release-fleet.ts'
import { removeDirectory } from '../harness/removal.ts'
import { blocksUnder, readPage } from './pages.ts'

const NGINX = '/usr/sbin/nginx'
const NAME = 'shop.example.com'
const PAGE = '<h1>We will be back soon.</h1>'
const EVENT = 'data: tick\n\n'
/** Together they exceed the 4 KiB that nginx allows for a response's headers by default. */
const COOKIES = ['first', 'second', 'third'].map((name) => `${name}=${'x'.repeat(2000)}`)

const serverOf = (release: number): string => `require('node:http')
  .createServer(({ url, headers }, response) => {
    if (url === '/events') return response.writeHead(200, { 'content-type': 'text/event-stream' }).write(${JSON.stringify(EVENT)})
    if (url === '/login') response.setHeader('set-cookie', ${JSON.stringify(COOKIES)})
    response.end(JSON.stringify({ release: ${release}, headers }))
  })
  .on('upgrade', (_, socket) => socket.end('HTTP/1.1 101 OK\\r\\nConnection: upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n'))
  .listen(process.env.PORT)
`

function writeSite(directory: string, port: number, listener: number): void {
  const [site] = blocksUnder(readPage('docs/tasks/clients.md'), 'Put nginx in front of a peer')
  const local = site!.text
    .replaceAll(/\/etc\/ssl\/shop|\/var\/log\/nginx|\/var\/www\/shop/g, directory)
    .replace('listen 443', `listen 127.0.0.1:${port}`)
    .replace(':8080', `:${listener}`)
  const spools = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`)
  const http = ['access_log off;', ...spools, local].join('\n')
  writeFileSync(join(directory, 'nginx.conf'), `daemon off; pid pid; events {} http {\n${http}\n}`)
  writeFileSync(join(directory, 'outage.html'), PAGE)
  const certify = `req -x509 -newkey ed25519 -nodes -keyout privkey.pem -out fullchain.pem -subj /CN=${NAME}`
  execFileSync('openssl', certify.split(' '), { cwd: directory, stdio: 'pipe' })
  // Under root, the workers of nginx run as another user.
  chmodSync(directory, 0o755)
}

describe('docs/tasks/clients.md: nginx in front of a peer', function () {
  this.timeout(300_000)
  let fleet: ReleaseFleet
  let nginx: ChildProcess | undefined
  let directory: string
  let port: number

  const send = (method: string, headers = {}, path = '/cart') => {
    const ca = readFileSync(join(directory, 'fullchain.pem'))
    const target = { host: '127.0.0.1', port, path, servername: NAME }
    return request({ ...target, method, ca, agent: false, headers: { host: NAME, ...headers } }).end()
  }
  async function ask(method = 'GET', headers = {}) {
    const [response] = await once(send(method, headers), 'response')
    return { status: response.statusCode, body: await text(response) }
  }
  async function deploy(release: number): Promise<void> {
    fleet.app.commit(`Release ${release}`, { 'upstart-service.yaml': fleet.settings, 'server.cjs': serverOf(release) })
    await fleet.upstart(['deploy', '--sign', fleet.path('me')], fleet.path('app'))
  }

  before(async function () {
    if (!existsSync(NGINX)) return this.skip() // lacks: nginx
    fleet = await ReleaseFleet.start({ UPSTART_PEER_ALLOWED_HOST: NAME })
    directory = mkdtempSync(join(tmpdir(), 'upstart-nginx-'))
    port = await freePort()
    writeSite(directory, port, fleet.first.port)
    nginx = spawn(NGINX, ['-p', directory, '-c', 'nginx.conf', '-e', 'error.log'], { stdio: 'inherit' })
    await until('nginx listens', () => existsSync(join(directory, 'pid')))
  })
  after(async () => {
    if (nginx?.kill()) await once(nginx, 'exit')
    await fleet?.close()
    if (directory !== undefined) removeDirectory(directory)
  })

  it('shows the page while the peer has no service', async () => {
    assert.deepEqual(await ask(), { status: 503, body: PAGE })
  })

  it('gives the application the name, the scheme and the true address, and logs the request', async () => {
    await deploy(1)
    const { body } = await ask('PUT', { 'x-forwarded-for': '192.0.2.7', forwarded: 'for=192.0.2.7' })
    const expected = { host: NAME, 'x-forwarded-proto': 'https', 'x-forwarded-for': '127.0.0.1' }
    assert.partialDeepStrictEqual(JSON.parse(body).headers, expected)
    assert.doesNotMatch(body, /192\.0\.2\.7/)
    const isLogged = () => readFileSync(join(directory, 'shop.log'), 'utf8').includes('"PUT /cart HTTP/1.1" 200')
    await until('the request is logged', isLogged)
  })

  it('does not let a client choose the forwarded host or port', async () => {
    const { body } = await ask('GET', { 'x-forwarded-host': 'other.example', 'x-forwarded-port': '1' })
    const { headers } = JSON.parse(body)
    assert.deepEqual([headers['x-forwarded-host'], headers['x-forwarded-port']], [NAME, undefined])
  })

  it('passes a server-sent event on while its stream is open', async () => {
    const signal = AbortSignal.timeout(30_000)
    const [response] = await once(send('GET', {}, '/events'), 'response', { signal })
    const [event] = await once(response, 'data', { signal })
    response.destroy()
    assert.equal(String(event), EVENT)
  })

  it('passes large cookies on in both directions', async () => {
    const cookie = COOKIES.join('; ')
    const [response] = await once(send('POST', { cookie }, '/login'), 'response')
    assert.deepEqual(response.headers['set-cookie'], COOKIES)
    assert.equal(JSON.parse(await text(response)).headers.cookie, cookie)
  })

  it('passes a WebSocket on', async () => {
    const [response, socket] = await once(send('GET', { connection: 'upgrade', upgrade: 'websocket' }), 'upgrade')
    socket.destroy()
    assert.equal(response.statusCode, 101)
  })

  it('shows no page during a release', async () => {
    const statuses = new Set<number>()
    const isReleased = async () => {
      const { status, body } = await ask('POST')
      statuses.add(status)
      return body.includes('"release":2')
    }
    await Promise.all([deploy(2), until('release 2 responds', isReleased, 240_000)])
    assert.deepEqual([...statuses], [200])
  })

  it('shows the page for reads and writes while the peer is down', async () => {
    await fleet.stop(fleet.first)
    for (const method of ['GET', 'POST']) assert.deepEqual(await ask(method), { status: 502, body: PAGE })
  })
})
