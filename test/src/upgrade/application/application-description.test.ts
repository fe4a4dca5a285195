import assert from 'node:assert/strict'
import {
  type Application,
  applicationSchema,
  FEATURE_KEYS,
  shapeOf
} from '../../../../src/upgrade/application/application.ts'
import {
  type ApplicationProgram,
  checkFeatures,
  compiledCopyOf,
  describeApplication,
  encodeDescriptions,
  FEATURES,
  findDescribedProgram,
  findWrittenDescription,
  resolveProgram,
  withDefaults
} from '../../../../src/upgrade/application/application-description.ts'
import { objectProgramSchema } from '../../../../src/upgrade/program.ts'

const PROGRAM = objectProgramSchema.parse({ command: ['./serve'], http: true, directory: './code' })
const DEFAULTS = { data: [], scratch: [], variables: {}, strict: false }

/** The keys of release 0.6.0. */
const EARLIER_KEYS: Required<
  Omit<
    Application,
    | 'scratchTables'
    | 'stopSignal'
    | 'volumes'
    | 'node'
    | 'healthHost'
    | 'longPolls'
    | 'smokeTest'
    | 'database'
    | 'rehearsalVariables'
  >
> = {
  data: ['db.sqlite3'],
  scratch: ['*.bak'],
  variables: { MODE: 'live' },
  migrate: ['./migrate'],
  revert: ['./revert'],
  strict: true,
  overlap: true,
  assets: { '/static/': 'public' },
  assetSymlinks: ['public/link'],
  startsWithin: '5m',
  stopsWithin: '90s',
  workers: { clock: { command: ['./tick'], label: 'clock=here' } },
  migrateOnce: ['./migrate', 'once'],
  caches: ['/tmp/cache'],
  skipNoopMigrate: true
}
/** The type makes a new key add its value here. */
const EVERY_KEY: Required<Application> = {
  ...EARLIER_KEYS,
  scratchTables: ['cache_*'],
  stopSignal: 'SIGINT',
  healthHost: 'shop.example',
  longPolls: ['/poll'],
  smokeTest: { command: ['./smoke'], limit: '2m' },
  database: { postgres: 'DATABASE_URL', lockLimit: '10s' },
  rehearsalVariables: { CACHE: 'memory' },
  volumes: { files: '/mnt/files' },
  node: { version: 22, path: '/usr/bin/node' }
}
const WITH_EARLIER_KEYS: ApplicationProgram = { ...PROGRAM, application: EARLIER_KEYS }
const WITH_EVERY_KEY: ApplicationProgram = { ...PROGRAM, application: EVERY_KEY }

/** What release 0.6.0 writes for those keys. */
const EARLIER_DESCRIPTION = {
  requires: ['overlap', 'assets', 'time-limits', 'workers', 'migrate-once', 'caches', 'skip-noop-migrate'],
  overlap: { scratch: ['*.bak'] },
  assets: { directories: { '/static/': 'public' }, symlinks: ['public/link'] },
  startMs: 300_000,
  stopMs: 90_000,
  workers: { clock: { command: ['./tick'], label: 'clock=here' } },
  migrateOnce: ['./migrate', 'once'],
  caches: ['/tmp/cache'],
  skipNoopMigrate: true
}

const application = (fields: object = {}): ApplicationProgram => ({
  ...PROGRAM,
  application: applicationSchema.parse({ data: [], ...fields })
})
const read = (written: object) =>
  findWrittenDescription(
    new TextDecoder().decode(encodeDescriptions({ 'a.js': { requires: [], ...written } })),
    'a.js'
  )!

describe('the description of an application', () => {
  it('Y34: an application without a new key requires nothing, and leaves the times to the peer', () => {
    const written = describeApplication(application())
    assert.deepEqual(written, { requires: [], program: PROGRAM, ...DEFAULTS })
    assert.deepEqual(withDefaults(written), { requires: [], startMs: 60_000, stopMs: 30_000 })
  })

  it('Y34: the description alone yields the program with every key', () => {
    assert.deepEqual(findDescribedProgram(read(describeApplication(WITH_EVERY_KEY))), WITH_EVERY_KEY)
  })

  it('Y34: the description keeps the fields that release 0.6.0 reads', () => {
    const written = read(describeApplication(WITH_EARLIER_KEYS))
    assert.deepEqual({ ...written, ...EARLIER_DESCRIPTION }, written)
  })

  it('Y34: the compiled copy has exactly the keys of release 0.5.0, in their order', () => {
    assert.equal(
      JSON.stringify(compiledCopyOf(WITH_EVERY_KEY).application),
      '{"data":["db.sqlite3"],"scratch":["*.bak"],"variables":{"MODE":"live"},"migrate":["./migrate"],"revert":["./revert"],"strict":true}'
    )
    assert.deepEqual(compiledCopyOf(application()).application, DEFAULTS)
  })

  it('Y34: the compiled copy completes a description of release 0.6.0', () => {
    const written = read(EARLIER_DESCRIPTION)
    assert.equal(findDescribedProgram(written), undefined)
    assert.deepEqual(resolveProgram(written, compiledCopyOf(WITH_EVERY_KEY)), WITH_EARLIER_KEYS)
  })

  it('Y34: a complete description takes nothing from the compiled copy', () => {
    const compiled = { ...compiledCopyOf(WITH_EVERY_KEY), command: ['./other'], health: ['./check'] }
    assert.deepEqual(resolveProgram(read(describeApplication(application())), compiled), application())
  })

  it('Y34: a new key requires its feature, and only if it is written', () => {
    const written = describeApplication(application({ startsWithin: '5m', stopsWithin: '90s' }))
    assert.deepEqual(written.requires, ['time-limits'])
    assert.deepEqual(FEATURES['time-limits'], { since: '0.6.0', keys: ['startsWithin', 'stopsWithin'] })
    assert.deepEqual(FEATURES.assets.keys, ['assets'])
    for (const [key, schema] of Object.entries(shapeOf(FEATURE_KEYS)))
      assert.equal(schema.parse(undefined), undefined, key)
  })

  it('Y38: "overlap" requires its feature only if it is true, and excludes data', () => {
    assert.deepEqual(describeApplication(application({ overlap: true })).requires, ['overlap'])
    assert.deepEqual(describeApplication(application({ overlap: false })), describeApplication(application()))
    assert.throws(() => application({ overlap: true, data: ['media/'] }), /excludes/)
  })

  it('Y30, Y31: "caches" and "skipNoopMigrate" require their features, and are not compiled', () => {
    const given = application({ migrate: ['true'], skipNoopMigrate: true, caches: ['/tmp/cache'] })
    assert.deepEqual(describeApplication(given).requires, ['caches', 'skip-noop-migrate'])
    assert.deepEqual(compiledCopyOf(given), application({ migrate: ['true'] }))
    assert.deepEqual(describeApplication(application({ skipNoopMigrate: false })), describeApplication(application()))
  })

  it('Y34: an unknown field is ignored and passed on, but an unknown feature is refused', () => {
    assert.deepEqual(read({ later: 1 }), { requires: [], later: 1 })
    const workers = { jobs: { command: ['./work'], later: 1 } }
    assert.deepEqual(withDefaults(read({ workers })).workers, { jobs: { command: ['./work'] } })
    checkFeatures(withDefaults(read({ later: 1, requires: ['time-limits'] })))
    assert.throws(
      () => checkFeatures(withDefaults(read({ requires: ['teleport'] }))),
      /needs teleport.*update this peer/
    )
  })

  it('Y34: a document that cannot be read does not count as absent', () => {
    for (const text of ['', '{}', '{"modules":{"a.js":{"requires":[],"stopMs":-1}}}'])
      assert.throws(() => findWrittenDescription(text, 'a.js'), { name: 'Malformed' })
    assert.throws(() => read({ program: PROGRAM }), { name: 'Malformed' })
    assert.throws(() => read({ program: {}, data: [] }), { name: 'Malformed' })
    assert.equal(findWrittenDescription('{"modules":{}}', 'constructor'), undefined)
  })

  it('refuses a time without a unit, or outside of the bounds', () => {
    for (const stopsWithin of [30, '30', '0s', '2h', 'soon'])
      assert.equal(applicationSchema.safeParse({ data: [], stopsWithin }).success, false)
  })
})
