/** SPEC U30, U33: what a release takes from its service file. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { planRelease, type Release } from '../../../../node/authoring/application/release-plan.ts'
import { readServiceFile, serviceSchema } from '../../../../node/authoring/application/service-file.ts'
import { SETTABLE_KEYS } from '../../../../src/upgrade/application/application.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const FILE = 'upstart-service.yaml'
const MINIMAL = 'name: Desk\ncommand: node server.js\nhosts: each\n'
/** Every key of release 0.6.0 except `overlap`, which excludes `data`. */
const MANY_KEYS = `${MINIMAL}data: [db.sqlite3, media]
scratch: ['*.bak']
variables: { MODE: live }
migrate: node server.js migrate
revert: node server.js revert
strict: true
assets: { /static/: public }
startsWithin: 5m
stopsWithin: 90s
workers: { clock: { command: node server.js tick, label: clock=here } }
migrateOnce: node server.js once
caches: [/tmp/cache]
skipNoopMigrate: true
`

describe('the plan of a release', function () {
  this.timeout(60_000)
  let top: string
  let app: Repository
  const { XDG_CACHE_HOME: usual } = process.env

  before(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-plan-'))
    process.env['XDG_CACHE_HOME'] = join(top, 'cache')
    app = new Repository(join(top, 'app')).write({ 'server.js': '', 'public/app.js': '' })
  })
  after(() => {
    if (usual === undefined) delete process.env['XDG_CACHE_HOME']
    else process.env['XDG_CACHE_HOME'] = usual
    removeDirectory(top)
  })

  async function plan(settings: string): Promise<Release> {
    app.commit('Change the settings', { [FILE]: settings })
    const { status } = new FakeFleet()
    const peer = { ...status.peers[0]!, release: '0.6.0', startId: 'first', objects: {}, waits: {} }
    Object.assign(status, { log: [], peers: [peer] })
    const fleet = { status, chain: [], rivals: [], firstFaulty: undefined }
    const quiet = { progress: () => undefined, failure: () => undefined }
    return await planRelease(await readServiceFile(app.path(FILE)), fleet, {}, quiet)
  }
  const applicationOf = async (settings: string) => (await plan(settings)).definition.classes[0]!.application

  it('U30: a service file can set every key of an application, and the release gets each of them', async () => {
    const nested = SETTABLE_KEYS.filter((key) => !(key in serviceSchema.shape))
    assert.deepEqual(nested, ['rehearsalVariables'])
    assert.deepEqual(serviceSchema.shape.rehearse.parse({ variables: { A: 'b' } }), { variables: { A: 'b' } })
    assert.deepEqual(await applicationOf(MANY_KEYS), {
      data: ['db.sqlite3', 'media/'],
      scratch: ['*.bak', '/tmp/cache'],
      variables: { MODE: 'live' },
      migrate: ['node', 'server.js', 'migrate'],
      revert: ['node', 'server.js', 'revert'],
      strict: true,
      assets: { '/static/': 'public' },
      assetSymlinks: [],
      startsWithin: '5m',
      stopsWithin: '90s',
      workers: { clock: { command: ['node', 'server.js', 'tick'], label: 'clock=here' } },
      migrateOnce: ['node', 'server.js', 'once'],
      caches: ['/tmp/cache'],
      skipNoopMigrate: true
    })
    const defaults = { data: [], scratch: [], variables: {}, strict: false }
    assert.deepEqual(await applicationOf(`${MINIMAL}overlap: true`), { ...defaults, overlap: true })
    assert.deepEqual(await applicationOf(`${MINIMAL}overlap: false`), defaults)
  })

  it('U30: a declared file and "network: false" reach the peers in the forms that every release knows', async () => {
    const { definition } = await plan(`${MINIMAL}data: [./storage, { file: ./htpasswd }]\nneeds: { network: false }`)
    assert.deepEqual(definition.classes[0]!.application!.data, ['storage/', 'htpasswd'])
    assert.deepEqual(definition.classes[0]!.needs, (await plan(MINIMAL)).definition.classes[0]!.needs)
  })

  it('U33: the contents have the hash that release 0.6.0 recorded, so an unchanged service is not deployed again', async () => {
    assert.equal(
      (await plan(MINIMAL)).record.contents,
      '6578dadda19e8190a4eb276da298c5c3c091cd2f9b3fcfe316696eb28c0e408f'
    )
    assert.equal(
      (await plan(MANY_KEYS)).record.contents,
      'b34a0be87f25afd5ef1c53459b18d00254b985ebd3cc4ca07a3e494f55188fdc'
    )
  })
})
