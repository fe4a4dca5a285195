/** What an application can rely on, on a real peer with the sandbox. The tests follow one application, so each depends on those before it. */

import assert from 'node:assert/strict'
import { globSync, rmSync } from 'node:fs'
import type { Status } from '../../../../node/index.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { Site } from '../rehearsal/daemon/site.ts'

const SETTINGS = `name: Desk
command: node server.cjs
data: [data]
migrate: test "$(pwd -P)" = /application/files/object
hosts: one
`

/** Like Rails, the service refuses to start while its pid file names a running process. */
const server = (release: string, startMs = 0): string => `const fs = require('node:fs')
const PID = 'tmp/pids/server.pid'
if (fs.existsSync(PID) && fs.existsSync('/proc/' + fs.readFileSync(PID))) throw new Error('a server is already running')
fs.mkdirSync('tmp/pids', { recursive: true })
fs.writeFileSync(PID, String(process.pid))
let stopMs = 0
const routes = {
  '/': () => '${release}',
  '/paths': () => [process.cwd(), process.env.HOME, process.env.UPSTART_STATE, fs.realpathSync(process.env.TMPDIR)].join(' '),
  '/crash': () => process.kill(process.pid, 'SIGKILL'),
  '/job': () => String((stopMs = 6000)),
  '/stopped': () => String(fs.existsSync('data/stopped')),
  '/open': () => String(fs.writeSync(fs.openSync('data/open.db', 'a'), 'a row'))
}
process.on('SIGTERM', () => setTimeout(() => { if (stopMs > 0) fs.writeFileSync('data/stopped', ''); process.exit() }, stopMs))
setTimeout(() => require('node:http').createServer((request, response) => {
  if (request.url === '/forever') response.write('begun')
  else response.end(routes[request.url]?.())
}).listen(process.env.PORT), ${startMs})
`

describe('the environment of an application', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let port: number
  const environment = { ...process.env }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    port = await freePort()
    await site.start('a', ['--proxy', `Desk=127.0.0.1:${port}`, '--drain', '300ms'])
    await site.upstart('roster --group g')
    app = new Repository(site.at('desk'))
    await deploy('a')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  function deploy(release: string, more = '', { startMs = 0, code = 0 } = {}) {
    app.commit(`Release ${release}`, {
      'upstart-service.yaml': SETTINGS + more,
      'server.cjs': server(release, startMs)
    })
    return site.upstart('deploy desk', code)
  }
  const request = (path: string, method = 'GET') => fetch(`http://127.0.0.1:${port}${path}`, { method })
  const ask = async (path: string, method?: string) => await (await request(path, method)).text()

  it('Y35: it starts again after it has been killed', async () => {
    await ask('/crash', 'POST')
    await until('it serves again', async () => (await ask('/')) === 'a')
  })

  it('Y35: its old version starts on the copy of a rehearsal, and its paths stay the same', async () => {
    const paths = /^(\/application\/files\/object ){3}\/application-tmp\/program-\w+$/
    assert.match(await ask('/paths'), paths)
    assert.match(await deploy('b'), /^checked: a rehearsal on a \(\d+ reads?, with the rollback/m)
    assert.match(await ask('/paths'), paths)
  })

  it('Y36: it has time to finish its work after its stop signal', async () => {
    await ask('/job', 'POST')
    assert.doesNotMatch(await deploy('c', 'rehearse: none\nstopsWithin: 1s\n'), /killed/)
    assert.equal(await ask('/stopped'), 'true')
  })

  it('Y36: deploy reports a kill and a request that was cut off, each with its setting', async () => {
    await ask('/job', 'POST')
    const endless = await request('/forever', 'POST')
    const [said] = await Promise.all([deploy('d', 'rehearse: none\n'), assert.rejects(endless.text())])
    assert.match(said, /version 3 of Desk was killed on a\b.* 1s after its stop signal.*"stopsWithin"/)
    assert.match(said, /1 request to Desk was cut off on a\b.*"drain"/)
  })

  it('Y34: a rollback has the times of the version that it restores, and restart reports a kill too', async () => {
    await site.upstart('undo Desk')
    await site.untilRuns('Desk', 5)
    assert.equal(await ask('/'), 'c')
    await ask('/job', 'POST')
    assert.match(
      await site.upstart('restart Desk'),
      /warning: version 5 of Desk was killed .* 1s after its stop signal/
    )
  })

  it('Y36: a start that takes too long fails, and names the key', async () => {
    const said = await deploy('e', 'rehearse: none\nstartsWithin: 1s\n', { startMs: 600_000, code: 3 })
    assert.match(said, /within 1 s .*"startsWithin"/)
    await until('the old version serves', async () => (await ask('/')) === 'c')
  })

  it('D44: the peer notices that an open file has been deleted', async () => {
    await ask('/open', 'POST')
    rmSync(globSync(site.at('a/objects/Desk/*/files/object/data/open.db'))[0]!)
    const isReported = ({ peers }: Status) => JSON.stringify(peers[0]!.faults).includes('open.db')
    await site.until('the file is reported', isReported)
  })
})
