/** SPEC Y30 to Y32: the packed code of an application, in real processes and on a real peer. */
import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { writeModules } from '../../../../node/authoring/pack/modules/author-modules.ts'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import { findApplication } from '../../../../node/authoring/pack/programs/programs.ts'
import { AttemptDriver } from '../../../../node/peer/attempts/attempt-driver.ts'
import { listEarlierStates } from '../../../../node/peer/daemon/objects/earlier-states.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { defineUpgrade } from '../../../../src/index.ts'
import type { ApplicationFields } from '../../../../src/upgrade/application/application.ts'
import {
  DESCRIPTION_FILE,
  describeApplication,
  encodeDescriptions
} from '../../../../src/upgrade/application/application-description.ts'
import { ApplicationPeer, fetchText, writeDuring } from '../../../harness/application-peer.ts'
import { until } from '../../../harness/fleet.ts'
import { Place, World } from '../../peer/processes/fixture.ts'
import { shell, writeFiles } from './application-fixture.ts'

const SERVER = `const fs = require('node:fs')
const run = String(Math.random())
require('node:http').createServer(({ url }, response) => {
  if (url === '/write') fs.appendFileSync('db', 'row\\n', { flush: true })
  if (url === '/stray') fs.writeFileSync('stray.txt', 'unlisted')
  response.end(url === '/run' ? run : url.startsWith('/file/') ? fs.readFileSync(url.slice(6)) : '')
}).listen(process.env.PORT)`
const COMMAND = ['node', 'server.cjs']
const SETTLE_MS = 120_000

describe('an application on a real peer', function () {
  this.timeout(300_000)
  let peer: ApplicationPeer
  let written = 0
  before(async () => {
    peer = await ApplicationPeer.start()
  })
  after(() => peer.close())

  const read = (path: string): Promise<string> => fetchText(peer.port, `/file/${path}`)
  const write = async (): Promise<void> => {
    await fetchText(peer.port, '/write', 'POST')
    written += 1
  }
  const send = async (code: string, application: Partial<ApplicationFields>): Promise<void> => {
    writeFiles(peer.sources, { 'server.cjs': SERVER, code })
    await peer.pack(COMMAND, { data: ['db'], ...application })
    await peer.inject()
  }
  /** Checks that no acknowledged write is lost, and returns the other lines of the data. */
  const readSteps = async (): Promise<string[]> => {
    const lines = (await read('db')).trimEnd().split('\n')
    assert.equal(lines.filter((line) => line === 'row').length, written)
    return lines.filter((line) => line !== 'row')
  }
  const keptVersions = (): number[] => listEarlierStates(peer.data).map(({ version }) => version)

  for (const code of ['a', 'b']) {
    it(`Y31: a crash during the ${code === 'a' ? 'first' : 'next'} migration loses nothing, and nothing is migrated twice`, async () => {
      await send(code, { migrate: shell(`echo began ${code} >> db; touch ${code}.tmp; sleep 3; echo ended >> db`) })
      const hasBegun = () => globSync(`objects/App/*/files/object/${code}.tmp`, { cwd: peer.data }).length > 0
      await until('the migration has begun', hasBegun, SETTLE_MS)
      await peer.crash()
      assert.equal(await peer.settle(SETTLE_MS), undefined)
      await write()
      assert.deepEqual(await readSteps(), ['began a', 'ended', ...(code === 'b' ? ['began b', 'ended'] : [])])
    })
  }

  it('Y31: without a rehearsal, the old state is kept even if "migrate" has changed nothing', async () => {
    await send('c', { migrate: ['true'] })
    await writeDuring(20, write, () => peer.settle(SETTLE_MS))
    assert.equal(await read('code'), 'c')
    assert.equal((await readSteps()).length, 4)
    assert.deepEqual(keptVersions(), [1, 2])
  })

  it('Y32: "undo" warns of "revert", which then runs in the newer code', async () => {
    const revert = shell('echo $(cat code) back to $(cat $UPSTART_PREVIOUS_CODE/code) >> db')
    await send('d', { migrate: shell('echo to d >> db'), revert })
    await writeDuring(20, write, () => peer.settle(SETTLE_MS))
    await fetchText(peer.port, '/stray')
    assert.match((await peer.undo()).error, /^warning: this rollback runs the "revert" command of App/)
    await writeDuring(20, write, () => peer.settle(SETTLE_MS))
    assert.equal(await read('code'), 'c')
    assert.deepEqual((await readSteps()).slice(4), ['to d', 'd back to c'])
    assert.equal(await read('.upstart-saved/1/stray.txt'), 'unlisted')
  })

  it('Y31: after a failed migration, the old version serves its unchanged data', async () => {
    await send('e', { migrate: shell('echo damage > db; echo no such table >&2; false') })
    await writeDuring(20, write, async () => assert.match((await peer.settle(SETTLE_MS))!, /"migrate" .*no such table/))
    assert.equal(await read('code'), 'c')
    assert.equal((await readSteps()).length, 6)
    assert.doesNotMatch((await peer.undo()).error, /revert/)
    assert.equal(await peer.settle(SETTLE_MS), undefined)
  })

  it('Y30: a stray file fails the upgrade without stopping the service', async () => {
    await fetchText(peer.port, '/stray')
    const run = await fetchText(peer.port, '/run')
    await send('f', {})
    assert.match((await peer.settle(SETTLE_MS))!, /stray\.txt.*"data: \[\{ file: db \}, stray\.txt\]"/)
    assert.equal(await fetchText(peer.port, '/run'), run)
  })
})

describe('the first installation of an application', function () {
  this.timeout(120_000)
  const START_MS = 5_000
  let place: Place
  let host: ProcessHost
  beforeEach(() => {
    place = new Place()
    const codeDirectories = [join(place.directory, 'code')]
    host = new ProcessHost({ directory: join(place.directory, 'host'), codeDirectories, startTimeoutMs: START_MS })
  })
  afterEach(async () => {
    await host.close()
    place.remove()
  })
  const database = (): string => join(place.attempt(1), 'files/object/db')

  async function prove(driver: AttemptDriver, migrate: string[]): Promise<unknown> {
    writeFiles(place.directory, { 'application/server.cjs': SERVER })
    const application = { data: ['db'], migrate }
    const object = { command: COMMAND, directory: './application', http: true, listen: 'port', application } as const
    const { classes, programs } = defineUpgrade({ version: 1, description: '', classes: { App: { object } } })
    const bundle = join(place.directory, 'code/1')
    const module = classes[0]!.object
    const modules = await buildModules(place.directory, [module], 'copied', programs)
    const described = describeApplication(findApplication(programs[module])!)
    await writeModules(
      bundle,
      new Map([...modules, [DESCRIPTION_FILE, encodeDescriptions({ [basename(module)]: described })]])
    )
    const link = { version: 1, className: 'App', role: 'current', module: join(bundle, module) } as const
    const plan = place.plan(1, { ...link, interface: { methods: {}, calls: {} }, intercepts: [] })
    return await driver.prove(() => host.warm(plan, new World()))
  }

  it('Y31: its migration may take longer than a start', async () => {
    await using driver = new AttemptDriver()
    await prove(driver, shell(`sleep ${START_MS / 1000 + 1}; echo done > db`))
    assert.equal(readFileSync(database(), 'utf8'), 'done\n')
  })

  it('Y31: an abort ends its migration', async () => {
    await using driver = new AttemptDriver()
    const proving = assert.rejects(prove(driver, shell('touch db; sleep 600')))
    await until('the migration has begun', () => existsSync(database()), 60_000)
    driver.interrupt()
    await proving
  })
})
