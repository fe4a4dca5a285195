/** SPEC N29: a proxy on a peer that does not run an application, while several other peers do. */
import assert from 'node:assert/strict'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ContextFleet } from '../../cli/context-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const SERVER = "require('node:http').createServer((_, response) => response.end('served')).listen(process.env.PORT)"

describe('a proxy in front of several hosts', function () {
  this.timeout(600_000)
  const environment = { ...process.env }
  let fleet: ContextFleet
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

  it('N29: serves an application without data, and refuses one with data without naming its hosts', async () => {
    for (const name of ['first-host', 'second-host']) await fleet.start(name, [], { hasProcesses: true })
    await fleet.upstart('roster --group shop')
    const ports = { Pages: await freePort(), Ledger: await freePort() }
    for (const [name, data] of Object.entries({ Pages: '', Ledger: 'data: [books/]\n' })) {
      const app = new Repository(fleet.path(name))
      const settings = `name: ${name}\ncommand: node server.cjs\nhosts: each\n${data}`
      app.commit('Begin', { 'upstart-service.yaml': settings, 'server.cjs': SERVER })
      const { code, out, error } = await inProcess(app.directory, ['deploy'], 'upstart')
      assert.equal(code, 0, error + out)
    }
    const proxy = Object.entries(ports).map(([name, port]) => `${name}=127.0.0.1:${port}`)
    const door = await fleet.start('door', [], { group: 'doors', classes: ['Other'], proxy })
    const countHosts = (): number => door.status().peers.filter(({ objects }) => objects['Ledger']?.serving).length
    await until('it knows both hosts', () => countHosts() === 2 && door.status().head.version === 2)

    assert.equal(await (await fetch(`http://127.0.0.1:${ports.Pages}/`)).text(), 'served')
    const refused = await fetch(`http://127.0.0.1:${ports.Ledger}/`)
    assert.equal(refused.status, 503)
    assert.doesNotMatch(await refused.text(), /-host/)
  })
})
