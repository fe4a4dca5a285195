/** Applications in a fleet where the peer or the command is of release 0.5.0. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import type { Daemon } from '../../../harness/daemons.ts'
import { freePort } from '../../../harness/free-port.ts'
import { FrozenRelease } from '../../../harness/frozen-release.ts'
import { Repository } from '../../../harness/repository.ts'
import { upstart } from '../../../rigs/release-fixtures/programs.ts'
import { Site } from '../rehearsal/daemon/site.ts'

const SETTINGS = 'name: Desk\ncommand: node server.cjs\nhosts: one\nrehearse: none\n'

/** The service refuses to start while it has a pid file. */
const server = (release: string): string => `const fs = require('node:fs')
fs.writeFileSync('server.pid', String(process.pid), { flag: 'wx' })
process.on('SIGTERM', () => { fs.rmSync('server.pid'); process.exit() })
const run = Math.random()
require('node:http').createServer((_, response) => {
  response.end(JSON.stringify({ release: '${release}', cwd: process.cwd(), run }))
}).listen(process.env.PORT)
`

describe('applications and release 0.5.0', function () {
  this.timeout(600_000)
  let site: Site
  let earlier: FrozenRelease
  let app: Repository
  let peer: Daemon | undefined
  let port: number
  let listen: number
  const environment = { ...process.env }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    earlier = new FrozenRelease('0.5.0-ed1b6303', {})
    // The frozen package has no packages of its own, and its command needs the bundler.
    symlinkSync(join(import.meta.dirname, '../../../../node_modules'), join(earlier.old.release, '../node_modules'))
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    port = await freePort()
    listen = await freePort()
    app = new Repository(site.at('desk'))
    await start('earlier')
    await site.upstart('roster --group g')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
    earlier?.remove()
  })

  async function start(release: 'earlier' | 'present', signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
    if (peer !== undefined) await site.fleet.processes.stop(peer, signal)
    const program = release === 'earlier' ? join(earlier.old.release, 'node/bin/upstart-peer.js') : undefined
    const flags = ['--name', 'a', '--listen', `/ip4/127.0.0.1/tcp/${listen}`, '--proxy', `Desk@1=127.0.0.1:${port}`]
    peer = await site.fleet.processes.spawn({
      name: 'a',
      group: 'g',
      bootstrap: [],
      flags,
      ...(program && { program })
    })
    site.client = await site.fleet.client(peer.addresses)
  }
  const commit = (release: string, more = '') =>
    app.commit(`Release ${release}`, { 'upstart-service.yaml': SETTINGS + more, 'server.cjs': server(release) })
  const ask = async (): Promise<any> => await (await fetch(`http://127.0.0.1:${port}/health`)).json()

  it('U35: a service file without a new key deploys, and the command names what the peer lacks', async () => {
    commit('a')
    assert.match(await site.upstart('deploy desk'), /upstart-peer 0\.5\.0 on a\b.* lacks .*stale pid files/s)
    assert.equal((await ask()).release, 'a')
  })

  it('U35: a new key is refused before anything is signed', async () => {
    commit('b', 'stopsWithin: 1m\n')
    assert.match(await site.upstart('deploy desk', 1), /"stopsWithin" needs upstart-peer 0\.6\.0/)
    commit('b', 'migrateOnce: node migrate.cjs\n')
    assert.match(await site.upstart('deploy desk', 1), /"migrateOnce" needs upstart-peer 0\.6\.0/)
    assert.equal((await site.client.status()).head.version, 1)
  })

  it('Y35: an updated peer protects a release that the earlier command has packed', async () => {
    commit('c')
    const access = ['--root', 'root.json', '--peer', site.fleet.bootstrap[0]!, '--sign', 'me']
    const place = {
      ...earlier.old,
      directory: site.directory,
      environment: { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') }
    }
    await upstart(place, 'deploy', 'desk', ...access).catch(({ stdout }) => assert.fail(stdout))
    await start('present', 'SIGKILL')
    await site.untilRuns('Desk', 2)
    const { release, cwd } = await ask()
    assert.deepEqual([release, cwd], ['c', '/application/files/object'])
  })

  it('Y34: a release with a new key follows it, and is rolled back to it', async () => {
    commit('d', 'stopsWithin: 1m\n')
    assert.doesNotMatch(await site.upstart('deploy desk'), /lacks/)
    await site.upstart('undo Desk')
    await site.untilRuns('Desk', 4)
    const { release, cwd } = await ask()
    assert.deepEqual([release, cwd], ['c', '/application/files/object'])
  })

  it('Y34: a bundle with a new key fails on that peer, which does not stop the old version', async () => {
    await start('earlier')
    await site.untilRuns('Desk', 4)
    const before = await ask()
    const object = `{ command: ['node', 'server.cjs'], directory: './code', http: true, listen: 'port', application: { data: [], stopsWithin: '1m' } }`
    const definition = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 5, description: '', classes: { Desk: { object: ${object}, past: 'subtype', rehearse: 'none' } } })`
    new Repository(site.at('numbered')).commit('Five', {
      'v5/upgrade.ts': definition,
      'v5/code/server.cjs': server('b')
    })
    assert.match(await site.upstart('deploy numbered/v5', 3), /needs time-limits, which this upstart-peer lacks/)
    assert.deepEqual(await ask(), before)
  })
})
