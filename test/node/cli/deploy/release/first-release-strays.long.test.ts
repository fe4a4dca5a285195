/** SPEC C68: `deploy` finds the stray files of a first version, whose manifest does not show that it came from a service file. */
import assert from 'node:assert/strict'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { inProcess } from '../../in-process.ts'

const FILE = 'upstart-service.yaml'
const SETTINGS = 'name: Desk\ncommand: node server.mjs\nhosts: each\nrehearse: none\nschedule: immediately\n'
const SERVER = `import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
createServer(({ method }, response) => {
  if (method === 'POST') writeFileSync('upload.png', 'pixels')
  response.end()
}).listen(process.env.PORT)
`

describe('the second deploy of an application', function () {
  this.timeout(300_000)
  let fleet: ContextFleet
  const environment = { ...process.env }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  it('C68: sends nothing if the first release has written a stray file', async () => {
    const port = await freePort()
    await fleet.start('a', [], { proxy: [`Desk=127.0.0.1:${port}`], hasProcesses: true })
    const app = new Repository(fleet.path('desk'))
    const deploy = () => inProcess(app.directory, ['deploy', '--json'], 'upstart')
    app.commit('Accept uploads', { [FILE]: SETTINGS, 'server.mjs': SERVER })
    const first = await deploy()
    assert.equal(first.code, 0, first.error + first.out)
    await until('the upload', async () => (await fetch(`http://127.0.0.1:${port}/`, { method: 'POST' })).ok)

    app.commit('Add a page', { 'page.html': 'new' })
    const { error } = JSON.parse((await deploy()).out)
    assert.equal(error.name, 'StrayFiles')
    assert.match(error.message, /upload\.png/)
    assert.equal(fleet.peers.get('a')!.status().head.version, 1)
  })
})
