/** `upstart deploy` keeps one set of data, and drops none of it. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { inProcess } from '../../in-process.ts'

const UPLOAD = 'tmp/uploads/2026/12/portrait.png'
const SERVER = `const fs = require('node:fs')
require('node:http').createServer(({ method }, response) => {
  if (method === 'POST') fs.mkdirSync('tmp/uploads/2026/12', { recursive: true })
  if (method === 'POST') fs.writeFileSync('${UPLOAD}', 'pixels')
  response.end(fs.existsSync('${UPLOAD}') ? fs.readFileSync('${UPLOAD}') : '')
}).listen(process.env.PORT)`
const settings = (data: string): Record<string, string> => ({
  'upstart-service.yaml': `name: Desk\ncommand: node server.cjs\nhosts: one\n${data}\n`
})

describe('upstart deploy, and the data of a service', function () {
  this.timeout(300_000)
  let fleet: ContextFleet
  let app: Repository
  let port: number
  const environment = { ...process.env }
  const LABELLED = { labels: { desk: 'here' } }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    port = await freePort()
    await fleet.start('a', [], { ...LABELLED, proxy: [`Desk=127.0.0.1:${port}`] })
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('desk'))
    app.commit('Add the desk', { ...settings('data: [db.sqlite3, media]'), 'server.cjs': SERVER })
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
  const request = async (method: string): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${port}/`, { method })).text()

  it('Y30: a halt for uploads in tmp names the file and the line, and that line keeps them', async () => {
    await request('POST')
    app.commit('Add a page', { page: '' })
    const said = await upstart('deploy', 3)
    assert.ok(said.includes(UPLOAD), said)
    const [line = ''] = /data: \[db\.sqlite3, media, tmp\]/.exec(said) ?? assert.fail(said)
    app.commit('Keep the uploads', settings(line))
    await upstart('deploy')
    assert.equal(await request('GET'), 'pixels')
  })

  it('U32: a second host with the label starts no instance, and the next release names that host', async () => {
    const other = await fleet.start('b', [], LABELLED)
    await until('it has decided', () => other.status().objects['Desk']?.why?.kind === 'where')
    await fleet.untilAllKnow(2)
    app.commit('Change the page', { page: 'new' })
    assert.match(await upstart('deploy', 2), /data of Desk is on a .*label desk=here is on b /)
    assert.equal(other.status().objects['Desk']?.version, 0)
  })

  it('U32: once the host with the data has left, a release starts the service on the host with the label', async () => {
    const other = fleet.peers.get('b')!
    app.git('reset', '--quiet', '--hard', 'HEAD~')
    await fleet.upstart('roster --group shop')
    await fleet.upstart('leave a --force')
    await until('it has left', () => other.status().peers.some(({ left }) => left))
    await fleet.stop('a')
    assert.equal(other.status().objects['Desk']?.version, 0)
    await upstart('deploy')
    assert.equal(other.status().objects['Desk']?.serving, true)
  })

  it('U33: a shallow clone says that it could not check the commit', async () => {
    app.commit('Change the page', { page: 'newer' })
    app.git('clone', '--quiet', '--depth=1', `file://${app.directory}`, '../shallow')
    assert.match(await upstart('deploy ../shallow --dry-run'), /because this clone is shallow/)
  })

  it('U33: after a squash merge, a clone without the running commit deploys, and one without its changes does not', async () => {
    const page = (first: string, last: string): Record<string, string> => ({ page: `${first}\n2\n3\n4\n${last}\n` })
    const clone = (name: string, ...options: string[]): string =>
      app.git('clone', '--quiet', '--single-branch', ...options, `file://${app.directory}`, `../${name}`)
    app.commit('Extend the page', page('old', 'old'))
    app.git('checkout', '--quiet', '-b', 'hotfix')
    app.commit('Fix the page', { ...page('fixed', 'old'), 'media/default.txt': 'first' })
    await upstart('deploy')
    app.git('checkout', '--quiet', 'main')
    app.commit('Change the footer', page('old', 'new'))
    clone('behind', '--depth=2')
    assert.match(await upstart('deploy ../behind --dry-run', 1), /would take back its changes/)
    app.git('merge', '--quiet', '--squash', 'hotfix')
    app.commit('Fix the page')
    app.commit('Change the default', { 'media/default.txt': 'second' })
    clone('squashed')
    const said = await upstart('deploy ../squashed --dry-run')
    assert.doesNotMatch(said, /could not be checked whether/)
    assert.match(said, /gets no change to it: media\/default\.txt/)
  })
})
