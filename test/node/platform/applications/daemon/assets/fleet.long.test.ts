/** SPEC Y42 and S56 on real peers. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { trySandbox } from '../../../../../../node/peer/processes/sandbox.ts'
import type { Daemon } from '../../../../../harness/daemons.ts'
import { until } from '../../../../../harness/fleet.ts'
import { freePort } from '../../../../../harness/free-port.ts'
import { Repository } from '../../../../../harness/repository.ts'
import { BOUND_MS, Site } from '../../../rehearsal/daemon/site.ts'

const SETTINGS = `name: Shop
command: node server.cjs
hosts: { label: role=web }
failureStatuses: [404, 5xx]
strict: true
`
const ASSETS = 'assets: { /static/: public }\n'
const AT_ONCE = 'schedule: immediately\nrehearse: none\n'
const LARGE = 'x'.repeat(3_000_000)

/** The application serves its own scripts, and no other file. It responds with its page if the first script is gone. */
const SERVER = `const fs = require('node:fs')
require('node:http').createServer(({ url }, response) => {
  const file = url.replace('/static/', 'public/')
  response.setHeader('access-control-allow-origin', 'https://shop.example')
  if (url === '/' || url === '/health') response.end('page')
  else if (/^public\\/app-\\w+\\.js$/.test(file) && fs.existsSync(file)) response.end(fs.readFileSync(file))
  else if (url.endsWith('app-one.js')) response.writeHead(200, { 'content-type': 'text/html' }).end('<p>page')
  else response.writeHead(404).end('not found'.padEnd(url.includes('large') ? 200000 : 0))
}).listen(process.env.PORT)
`

describe('the assets of an application', function () {
  this.timeout(900_000)
  /** The edge has a listener, but does not run the service. */
  const HOSTS = ['a', 'b', 'edge'] as const
  type Host = (typeof HOSTS)[number]
  const ports = {} as Record<Host, number>
  const daemons = {} as Record<Host, Daemon>
  const environment = { ...process.env }
  let site: Site
  let app: Repository
  /** The first releases have no data, because the edge does not choose between hosts with separate data (N29). */
  let data = ''

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    for (const host of HOSTS) {
      ports[host] = await freePort()
      const label = ['--label', `role=${host === 'edge' ? 'edge' : 'web'}`, '--label', `host=${host}`]
      daemons[host] = await site.start(host, ['--proxy', `Shop=127.0.0.1:${ports[host]}`, ...label])
    }
    await site.until('the peers know each other', ({ peers }) => peers.length === HOSTS.length)
    await site.upstart('roster --group g')
    app = new Repository(site.at('shop')).write({
      'server.cjs': SERVER,
      'private.txt': 'private',
      'public/.hidden': 'private',
      'public/large [1].txt': LARGE
    })
    writeFileSync(site.at('outside.txt'), 'private')
    symlinkSync('../private.txt', app.path('public/inner.txt'))
    symlinkSync('../../outside.txt', app.path('public/outer.txt'))
    await deploy('one')
    await untilRuns(1)
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  function deploy(release: string, more = ASSETS + AT_ONCE, wait = '--accept-absent', code = 0): Promise<string> {
    for (const name of readdirSync(app.path('public'))) if (name.startsWith('app-')) rmSync(app.path(`public/${name}`))
    const files = { [`public/app-${release}.js`]: release, 'public/style.css': release }
    app.commit(`Release ${release}`, { 'upstart-service.yaml': SETTINGS + data + more, ...files })
    return site.upstart(`deploy shop ${wait}`, code)
  }
  const untilRuns = (version: number, hosts: readonly Host[] = ['a', 'b']) =>
    site.until(`version ${version} serves on ${hosts}`, ({ peers }) =>
      hosts.every((host) => {
        const one = peers.find(({ name }) => name === host)?.objects['Shop']
        return one?.version === version && one.serving && one.phase === 'idle'
      })
    )
  async function get(host: Host, name: string, method = 'GET'): Promise<string | number> {
    const response = await fetch(`http://127.0.0.1:${ports[host]}/static/${name}`, { method })
    const text = await response.text()
    if (response.ok) assert.equal(response.headers.get('access-control-allow-origin'), 'https://shop.example')
    return response.ok ? text : response.status
  }
  const getEverywhere = (name: string) => Promise.all(HOSTS.map((host) => get(host, name)))
  const everywhere = (text: string | number) => HOSTS.map(() => text)
  function untilGets(host: Host, name: string, expected: string | number): Promise<void> {
    const ask = () => get(host, name).catch(String)
    return until(`${host} responds to ${name}`, async () => (await ask()) === expected, BOUND_MS, ask)
  }

  it('the peer sends what the application lacks, also through another peer, and counts no failure', async () => {
    await untilGets('edge', 'style.css', 'one')
    assert.deepEqual(await getEverywhere('style.css?v=1'), everywhere('one'))
    for (const text of await getEverywhere('large%20%5B1%5D.txt')) assert.ok(text === LARGE)
    for (const host of HOSTS) assert.equal(await get(host, 'style.css', 'HEAD'), '')
    const counts = (await site.client.status()).served!.filter(({ object }) => object === 'Shop')
    assert.ok(counts.some(({ calls }) => calls > 0))
    assert.ok(counts.every(({ failed }) => failed === 0))
  })

  it('the first host starts a release only when the other has its files, and the rehearsal accepts the lost script', async () => {
    for (const host of HOSTS) assert.equal(await get(host, 'app-one.js'), 'one')
    const first = 'schedule: { domains: { by: host, order: [a, b], every: 1h } }\n'
    await deploy('two', ASSETS + first, '--for 1s', 6)
    await untilRuns(2, ['a'])
    assert.deepEqual(await getEverywhere('app-two.js'), everywhere('two'))
    assert.deepEqual(await getEverywhere('app-one.js'), everywhere('one'))
    assert.deepEqual([await get('a', 'style.css'), await get('b', 'style.css')], ['two', 'one'])
    assert.deepEqual((await site.rehearsal('Shop', 2)).findings, [])
  })

  it('after a rollback and a restart, the hosts still have the files of the release that was rolled back', async () => {
    await site.upstart('undo')
    await untilRuns(3)
    await site.fleet.processes.stop(daemons.b)
    await site.fleet.processes.restart(daemons.b)
    await untilGets('b', 'style.css', 'one')
    for (const host of ['a', 'b'] as const)
      assert.deepEqual([await get(host, 'app-two.js'), await get(host, 'style.css')], ['two', 'one'])
  })

  it('an offline host stops nobody, and later gets the files of the release that it has skipped', async () => {
    data = 'data: [public/uploads]\n'
    app.write({ 'public/uploads/initial.txt': 'private' })
    await site.fleet.processes.stop(daemons.b)
    for (const [at, release] of ['four', 'five'].entries()) {
      await deploy(release)
      await untilRuns(4 + at, ['a'])
    }
    await site.fleet.processes.restart(daemons.b)
    await untilGets('b', 'style.css', 'five')
    assert.deepEqual([await get('b', 'app-four.js'), await get('b', 'app-one.js')], ['four', 'one'])
  })

  it('it never sends data, hidden files or the target of a symlink, and responds to no other method', async () => {
    const names = ['.hidden', 'uploads/initial.txt', 'inner.txt', 'outer.txt', '..%2Fprivate.txt', '', '%']
    for (const name of names) assert.equal(await get('a', name), 404, name)
    assert.equal(await get('a', 'style.css', 'DELETE'), 404)
  })

  it('the files of earlier releases stay for a day', async () => {
    assert.deepEqual([await get('a', 'app-one.js'), await get('a', 'app-two.js')], ['one', 'two'])
    await site.fleet.processes.stop(daemons.a)
    const file = site.at('a/assets/Shop/replaced.json')
    const times: [string, number][] = JSON.parse(readFileSync(file, 'utf8'))
    writeFileSync(file, JSON.stringify(times.map(([entry]) => [entry, Date.now() - 24 * 3_600_000 + 8_000])))
    await site.fleet.processes.restart(daemons.a)
    await untilGets('a', 'app-two.js', 404)
    assert.equal(await get('a', 'app-four.js'), 'four')
    // Two releases have a script and a style sheet each, and share the large file.
    await until('the older files are gone', () => readdirSync(site.at('a/assets/Shop/files')).length === 5, BOUND_MS)
    assert.equal(existsSync(site.at('edge/assets/Shop')), false)
  })

  it('an abort withdraws the files of a release that no host has run', async () => {
    await deploy('six', `${ASSETS}schedule: { after: { delay: 1h } }\n`, '--for 1s', 6)
    await untilGets('b', 'app-six.js', 'six')
    await site.upstart('abort 6')
    await untilGets('b', 'app-six.js', 404)
  })

  it('a release withdraws the prefixes that it drops, and all files if it drops the key', async () => {
    await deploy('seven', `assets: { /other/: public }\n${AT_ONCE}`)
    await untilRuns(7)
    assert.equal(await get('a', 'app-five.js'), 404)
    await deploy('eight', AT_ONCE)
    await until('the files are gone', () => !existsSync(site.at('a/assets/Shop')), BOUND_MS)
  })

  it('the files of a release stay private until it is approved', async () => {
    const schedule = 'schedule: { all: [manual, { after: { delay: 1h } }] }\n'
    assert.match(await deploy('nine', ASSETS + schedule, '--for 5m', 5), /waits for you: .* requires an approval/)
    const { head } = await site.client.status()
    await site.until('the hosts have the release', ({ peers }) =>
      peers.some(({ name, objects }) => name === 'a' && objects['Shop']?.phase === 'waiting')
    )
    assert.equal(await get('a', 'app-nine.js'), 404)
    await site.upstart(`approve ${head.version} --root root.json --sign me --peer ${site.fleet.bootstrap[0]}`)
    await untilGets('a', 'app-nine.js', 'nine')
  })
})
