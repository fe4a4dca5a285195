/** `skipNoopMigrate` and `caches` on a real peer with the sandbox. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { lastLines, outputDirectory } from '../../../../node/peer/processes/output-log.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { BOUND_MS, Site } from '../rehearsal/daemon/site.ts'

const SETTINGS = `name: Desk
command: node server.cjs
needs: { network: true }
data: [data]
caches: [/compiled]
migrate: node migrate.cjs
skipNoopMigrate: true
rehearse: none
hosts: one
`
const server = (release: string): string => `const fs = require('node:fs')
if (!fs.existsSync('compiled')) fs.writeFileSync('compiled', '${release}')
const state = ['${release}', fs.readFileSync('data/schema', 'utf8'), fs.readFileSync('compiled', 'utf8')].join(' ')
require('node:http').createServer((_, response) => response.end(state)).listen(process.env.PORT)
`
/** It reports each run that has the network. @param offline what it does otherwise */
const migration = (port: number, schema: string, offline: string): string => `const fs = require('node:fs')
if (!fs.existsSync('data/schema') || fs.readFileSync('data/schema', 'utf8') !== '${schema}') fs.writeFileSync('data/schema', '${schema}')
require('node:http').get('http://127.0.0.1:${port}/', { agent: false }, (response) => response.resume()).on('error', () => { ${offline} })
`
const HANG = "console.log('hanging'); setInterval(() => {}, 1000)"

describe('a migration that may have nothing to do', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let port: number
  let witness: Server
  let runs = 0
  const environment = { ...process.env }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    witness = createServer((_, response) => response.end(String(++runs)))
    await once(witness.listen(0, '127.0.0.1'), 'listening')
    port = await freePort()
    await site.start('a', ['--proxy', `Desk=127.0.0.1:${port}`, '--allow', 'network'])
    await site.upstart('roster --group g')
    app = new Repository(site.at('desk'))
    commit('a', 'first')
    await site.upstart('deploy desk')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    witness?.close()
    await site?.close()
  })

  function commit(release: string, schema: string, offline = '', more = ''): void {
    app.commit(`Release ${release}`, {
      'upstart-service.yaml': SETTINGS + more,
      'server.cjs': server(release),
      'migrate.cjs': migration((witness.address() as AddressInfo).port, schema, offline)
    })
  }
  const ask = async () => await (await fetch(`http://127.0.0.1:${port}/`)).text()
  const readLog = async () =>
    (await lastLines(outputDirectory(site.at('a')), 'Desk', { last: 1000 })).map(({ by, text }) => `${by}: ${text}`)
  const untilLogged = (line: RegExp) =>
    until(`${line}`, async () => (await readLog()).some((one) => line.test(one)), BOUND_MS)
  const listTrials = () => globSync(site.at('a/objects/Desk/*.trial'))

  it('Y30, Y31: a release of code keeps the cache, and runs "migrate" only on a copy without the network', async () => {
    commit('b', 'first')
    await site.upstart('deploy desk')
    assert.deepEqual([await ask(), runs, listTrials()], ['b first a', 1, []])
    await untilLogged(/@2: "migrate" is skipped/)
  })

  it('Y31: a new migration runs on the real data', async () => {
    commit('c', 'second')
    await site.upstart('deploy desk')
    assert.deepEqual([await ask(), runs], ['c second a', 2])
    await untilLogged(/@3: "migrate" runs while requests wait, because it has changed a copy/)
  })

  it('Y31: a trial that fails does not fail the release', async () => {
    commit('d', 'second', 'process.exit(1)')
    await site.upstart('deploy desk')
    assert.deepEqual([await ask(), runs], ['d second a', 3])
  })

  it('Y31: the old version serves during a trial, and neither a crash nor an abort leaves its copy', async () => {
    commit('e', 'third', HANG, 'startsWithin: 1h\n')
    await site.upstart('deploy desk --for 1s', 6)
    await untilLogged(/@5 \(trial\): hanging/)
    assert.equal(await ask(), 'd second a')
    const [first] = listTrials()
    const { processes, daemons } = site.fleet
    await processes.stop(daemons[0]!, 'SIGKILL')
    await processes.restart(daemons[0]!)
    await until('the trial begins again', () => listTrials().some((one) => one !== first), BOUND_MS)
    await site.upstart('abort 5')
    await until('both copies are removed', () => listTrials().length === 0, BOUND_MS)
    assert.deepEqual([await ask(), runs], ['d second a', 3])
  })
})
