/** What `upstart deploy` does about the faults that only the real service shows. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ContextFleet } from '../context-fleet.ts'
import { inProcess } from '../in-process.ts'

const BOUND_MS = 120_000
const SETTINGS = 'name: Desk\ncommand: node server.cjs\nmigrate: node migrate.cjs\ndata: [notes.txt]\nhosts: one\n'
const UNREHEARSED = { 'upstart-service.yaml': `${SETTINGS}rehearse: none\n` }

const server = (page: string, status = 200): Record<string, string> => ({
  'server.cjs': `const fs = require('node:fs')
if (fs.existsSync('notes.txt') && fs.readFileSync('notes.txt', 'utf8') === 'spoilt') throw new Error('bad notes')
require('node:http').createServer(({ url }, response) => {
  if (url === '/spoil') fs.writeFileSync('notes.txt', 'spoilt')
  response.writeHead(url === '/page' ? ${status} : 200).end('${page}')
}).listen(process.env.PORT)`
})

describe('upstart deploy, and what only the real service shows', function () {
  this.timeout(300_000)
  let fleet: ContextFleet
  let app: Repository
  let port: number
  const environment = { ...process.env }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    port = await freePort()
    await fleet.start('a', [], { proxy: [`Desk=127.0.0.1:${port}`] })
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('desk'))
    app.commit('Add the desk', { ...UNREHEARSED, ...server('first'), 'migrate.cjs': '' })
    await upstart('deploy')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  async function upstart(line: string, expected = 0): Promise<string> {
    const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return (error + out).replace(/\s+/g, ' ')
  }
  const request = async (path = '/page'): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${port}${path}`)).text()
  const status = () => fleet.peers.get('a')!.status()

  async function underLoad(run: () => Promise<void>): Promise<void> {
    let isRunning = true
    const load = async (): Promise<void> => {
      for (; isRunning; await delay(100)) await request()
    }
    const stop = (): void => {
      isRunning = false
    }
    await Promise.all([load(), run().finally(stop)])
  }

  it('U34: a correction ends a migrate that hangs, and until then the status names the commands', async () => {
    app.commit('Hang', { 'migrate.cjs': 'setInterval(() => {}, 1000)' })
    await upstart('deploy --for 1s', 6)
    await until('it is reported', () => status().fleetProblems!.some(({ kind }) => kind === 'long-migration'), BOUND_MS)
    assert.match(await upstart('status'), /migration to version 2 is still running.*upstart abort 2.*upstart deploy/)
    app.commit('Correct it', { ...server('second'), 'migrate.cjs': '' })
    assert.match(await upstart('deploy'), /corrects version 2.*real traffic, because there was none lately/)
    assert.equal(await request(), 'second')
  })

  it('C61: the only host is watched, and --undo-on-failure covers that period', () =>
    underLoad(async () => {
      app.commit('Change the page', server('third'))
      assert.match(await upstart('deploy'), /checked: \d+ real calls on a/)
      app.commit('Break the page', server('broken', 500))
      assert.match(await upstart('deploy --undo-on-failure', 3), /of its calls fail.*version 5 was rolled back/)
      assert.equal(await request(), 'third')
    }))
})
