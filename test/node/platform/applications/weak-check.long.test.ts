/** An application whose `/health` gives a 404, on a real peer and without clients. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ContextFleet } from '../../cli/context-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const SETTINGS = 'name: Site\ncommand: node server.cjs\nhosts: each\nrehearse: none\nschedule: { when: immediately }\n'
/** A request of `/toggle` breaks or repairs the page of the running process. */
const server = (isBroken: boolean): Record<string, string> => ({
  'server.cjs': `let isBroken = ${isBroken}
require('node:http').createServer(({ url }, response) => {
  if (url === '/toggle') isBroken = !isBroken
  if (url === '/' && isBroken) console.error(new TypeError('the layout is missing'))
  response.writeHead(url !== '/' ? 404 : isBroken ? 500 : 200).end()
}).listen(process.env.PORT)`
})
/** Like Django, it rejects other names than its own. `/rejected` counts those requests, and `/hang` blocks the process. */
const strictServer = (refusal: number, page: number): Record<string, string> => ({
  'server.cjs': `let rejected = 0
require('node:http').createServer(({ url, headers }, response) => {
  if (url === '/hang') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  if (url === '/rejected') return response.end(JSON.stringify(rejected))
  if (headers.host !== 'shop.example') return response.writeHead(${refusal}).end(String(++rejected))
  response.writeHead(url === '/' ? ${page} : 404).end()
}).listen(process.env.PORT)`
})
const CAUSE = /GET \/ responded with status 500: TypeError: the layout is missing/

describe('a health check that gets only a 4xx status', function () {
  this.timeout(300_000)
  let fleet: ContextFleet
  let app: Repository
  let port: number
  const environment = { ...process.env }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    port = await freePort()
    await fleet.start('a', [], { hasProcesses: true, proxy: [`Site=127.0.0.1:${port}`] })
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('site'))
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  async function upstart(line: string, expected: number): Promise<string> {
    const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return (error + out).replace(/\s+/g, ' ')
  }
  function deploy(files: Record<string, string>, expected: number): Promise<string> {
    app.commit('Change the site', files)
    return upstart('deploy', expected)
  }
  const request = async (path: string): Promise<number> => (await fetch(`http://127.0.0.1:${port}${path}`)).status
  const status = () => fleet.peers.get('a')!.status()

  it('Y52: a first release that fails its page stays installed, but deploy fails with its error', async () => {
    const said = await deploy({ 'upstart-service.yaml': SETTINGS, ...server(true) }, 5)
    assert.match(said, CAUSE)
    assert.match(said, /healthPath/)
    assert.equal(status().objects['Site']?.serving, true)
  })

  it('Y52: deploy says that the check is weak', async () => {
    assert.match(await deploy(server(false), 0), /health check is weak.*healthPath/)
  })

  it('Y52: a later release that fails its page does not replace one that works, with or without overlap', async () => {
    assert.match(await deploy(server(true), 3), CAUSE)
    assert.match(await deploy({ 'upstart-service.yaml': `${SETTINGS}overlap: true\n` }, 3), CAUSE)
    assert.equal(status().objects['Site']?.version, 2)
  })

  it('Y52: it does replace one that fails too, and the note is not repeated', async () => {
    await request('/toggle')
    const said = await deploy({ 'upstart-service.yaml': SETTINGS }, 0)
    assert.match(said, CAUSE)
    assert.doesNotMatch(said, /is weak/)
  })

  it('Y52: a restart that breaks the page is a problem until a client gets that page', async () => {
    const isUnhealthy = (): boolean => status().fleetProblems!.some(({ kind }) => kind === 'unhealthy')
    await request('/toggle')
    await upstart('restart Site', 0)
    assert.ok(isUnhealthy())
    await request('/toggle')
    assert.equal(await request('/'), 200)
    await until('the problem has ended', () => !isUnhealthy())
  })

  it('Y52: any other 4xx status is weak too', async () => {
    assert.match(await deploy(strictServer(403, 200), 0), /is weak, because \/health gives a 403; set "healthHost"/)
  })

  it('Y52: deploy warns of a 400 from any path, and a hung service is still restarted', async () => {
    const files = { ...strictServer(400, 200), 'upstart-service.yaml': `${SETTINGS}healthPath: /up\n` }
    assert.match(await deploy(files, 0), /gets a 400.*healthHost.*10 minutes/)
    await assert.rejects(fetch(`http://127.0.0.1:${port}/hang`, { signal: AbortSignal.timeout(3_000) }))
    const findRestarts = (): number => status().peers[0]!.health?.['Site']?.restarts ?? 0
    await until(
      'the service has been restarted',
      () => findRestarts() > 0 && status().objects['Site']!.serving,
      120_000
    )
  })

  it('Y52: with healthHost, no request is rejected, and a release whose page fails is refused', async () => {
    await deploy({ 'upstart-service.yaml': `${SETTINGS}healthHost: shop.example\n` }, 0)
    assert.equal(await (await fetch(`http://127.0.0.1:${port}/rejected`)).json(), 0)
    assert.match(await deploy(strictServer(400, 500), 3), /GET \/ responded with status 500/)
  })
})
