/**
 * What `upstart deploy` does about the faults that only the real service shows. The commands talk to peer a, and the service runs
 * on peer b. Each test depends on those before it.
 */
import assert from 'node:assert/strict'
import { familyOf, readProcessFile, unlessGone } from '../../../../../node/base/os/processes.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ask, Site, Traffic } from '../../../platform/rehearsal/daemon/site.ts'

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
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let port: number

  before(async () => {
    process.env['UPSTART_SETTLE'] = '1s'
    site = await Site.create()
    port = await freePort()
    const environment = { UPSTART_TEST_SPEED: '20' }
    await site.start('a', [], undefined, environment)
    await site.start('b', ['--label', 'desk=here', '--proxy', `Desk=127.0.0.1:${port}`], undefined, environment)
    await site.until('both have reported', ({ peers }) => peers.filter(({ release }) => release).length === 2)
    app = new Repository(site.at('desk'))
    app.commit('Add the desk', { ...UNREHEARSED, ...server('first'), 'migrate.cjs': '' })
    await upstart('deploy desk')
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  const upstart = async (line: string, expected = 0): Promise<string> =>
    (await site.upstart(line, expected)).replace(/\s+/g, ' ')
  const request = (path = '/page'): Promise<string> => ask(port, 'GET', path)
  const isMigrating = (): boolean =>
    familyOf(site.fleet.daemons[1]!.process.pid!).some((pid) =>
      unlessGone(() => readProcessFile(pid, 'cmdline'))?.includes('migrate.cjs')
    )

  it('U34: a correction ends a migrate that hangs, and until then the status names the commands', async () => {
    app.commit('Hang', { 'migrate.cjs': 'setInterval(() => {}, 1000)' })
    await upstart('deploy desk --for 1s', 6)
    await site.until('it is reported', ({ fleetProblems }) =>
      fleetProblems!.some(({ kind }) => kind === 'long-migration')
    )
    assert.match(await upstart('status'), /migration to version 2 is still running.*upstart abort 2.*upstart deploy/)
    assert.equal(isMigrating(), true)
    app.commit('Correct it', { ...server('second'), 'migrate.cjs': '' })
    assert.match(await upstart('deploy desk'), /corrects version 2.*real traffic, because none was reported lately/)
    assert.deepEqual([await request(), isMigrating()], ['second', false])
  })

  it('C61: the only host is watched, and --undo-on-failure covers that period', async () => {
    await using _ = new Traffic(async () => await (await fetch(`http://127.0.0.1:${port}/page`)).text(), 100)
    // Only calls that the fleet has heard of are watched, and a fast release could otherwise be over before the first report.
    await site.until('the calls are reported', ({ peers }) =>
      peers.some(({ traffic }) => (traffic?.['Desk']?.perSecond ?? 0) > 1)
    )
    app.commit('Change the page', server('third'))
    assert.match(await upstart('deploy desk'), /checked: \d+ real calls on b/)
    app.commit('Break the page', server('broken', 500))
    assert.match(await upstart('deploy desk --undo-on-failure', 3), /calls.* fail.*version 5 was rolled back/)
    assert.equal(await request(), 'third')
  })

  it('Q40: every release waits once the running version has stopped starting on a copy', async () => {
    app.commit('Rehearse', { ...server('fourth'), 'upstart-service.yaml': SETTINGS })
    await upstart('deploy desk')
    await request('/spoil')
    for (const page of ['fifth', 'sixth']) {
      app.commit('Change the page', server(page))
      const said = await upstart('deploy desk --undo-on-failure', 5)
      assert.match(said, /used to start on a copy.*bad notes.*--only Desk:not-compared:old-version/)
    }
    assert.equal(await request(), 'fourth')
  })
})
