/** An application whose `/health` gives a 404, on a real peer and without clients. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { until } from '../../harness/fleet.ts'
import { freePort } from '../../harness/free-port.ts'
import { Repository } from '../../harness/repository.ts'
import { ContextFleet } from '../cli/context-fleet.ts'
import { inProcess } from '../cli/in-process.ts'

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
const CAUSE = /GET \/ responded with status 500: TypeError: the layout is missing/

describe('a health check that gets only a 404', function () {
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
})
