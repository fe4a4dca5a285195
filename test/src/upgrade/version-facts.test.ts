/** SPEC S57: what a manifest says about a version. */
import assert from 'node:assert/strict'
import { guard, immediately, rolling } from '../../../src/schedule/dsl.ts'
import type { Marker } from '../../../src/schedule/markers.ts'
import { type Constraint, constraintSchema } from '../../../src/schedule/schedule.ts'
import { defineUpgrade } from '../../../src/upgrade/define.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import {
  decodeVersion,
  findApplicationRole,
  isApplication,
  isFromServiceFile,
  type VersionKind
} from '../../../src/upgrade/version-facts.ts'

const adapter = (module: string) => ({ module, interface: { methods: {}, calls: {} }, intercepts: [] })
const serving = (...names: string[]) => ({
  methods: Object.fromEntries(names.map((name) => [name, { kind: 'mutator' as const }])),
  calls: {}
})
const marked = (...constraints: Constraint[]) => ({ schedule: { when: immediately(), constraints } })

const version = (fields: Partial<ClassUpgrade>): ClassUpgrade => ({
  from: 'Shop',
  to: 'Shop',
  object: 'Shop.object.js',
  interface: serving('http'),
  transform: null,
  past: null,
  future: null,
  ...marked(),
  ...fields
})
const decode = (fields: Partial<ClassUpgrade>) => decodeVersion(version(fields))

const HASH = 'ab'.repeat(32)
const RUN_HOST = { kind: 'migrateOnce', peer: 'peer-a', startId: 's1' } as const
const MARKERS: Marker[] = [
  { kind: 'server', leader: true },
  { kind: 'recipe', uses: ['afterAbort'] },
  { kind: 'unit', name: 'db.service' },
  { kind: 'downgrade', to: 2 },
  { kind: 'restore', to: 3 },
  RUN_HOST,
  { kind: 'migrateWithout', peers: ['peer-b'] },
  { kind: 'firstHosts', peers: ['peer-c'], among: 3 },
  { kind: 'sharesCode', files: [HASH], rollback: [] },
  { kind: 'requires', features: ['workers'] }
]

describe('the facts of a version', () => {
  it('have one kind, which says whether the version belongs to an application', () => {
    const kinds: [Partial<ClassUpgrade>, string, boolean][] = [
      [{ from: null }, 'first', true],
      [{ transform: 'Shop.upstart-install.js' }, 'release', true],
      [{ transform: 'Shop.upstart-restore.js' }, 'rollback', true],
      [{ transform: 'Shop.upstart-revert.js' }, 'rollback', true],
      [{}, 'program', false],
      [{ from: null, interface: serving('http', 'count') }, 'program', false],
      [{ transform: 'Shop.transform.js' }, 'program', false],
      [{ transform: 'Other.upstart-install.js' }, 'program', false],
      [{ transform: 'lib/Shop.upstart-revert.js' }, 'program', false],
      [{ from: null, object: 'shop.js' }, 'class', false],
      [{ from: null, object: 'Shop.server.js', ...marked({ kind: 'server' }) }, 'server', false]
    ]
    for (const [fields, kind, expected] of kinds) {
      assert.equal(decode(fields).kind, kind, JSON.stringify(fields))
      assert.equal(isApplication(decode(fields).kind), expected, kind)
    }
  })

  it('leave it to the bundle whether a first version came from a service file', () => {
    const ask = (kind: VersionKind): boolean[] =>
      [undefined, true, false].map((hasReleaseRecord) => isFromServiceFile(kind, hasReleaseRecord))
    assert.deepEqual(ask('first'), [false, true, false])
    assert.deepEqual(ask('release'), [true, true, false])
    assert.deepEqual(ask('rollback'), [true, true, true])
    for (const kind of ['class', 'server', 'program'] as const) assert.deepEqual(ask(kind), [false, false, false], kind)
  })

  it('give an entry with several classes no role for an application', () => {
    const first = version({ from: null })
    assert.equal(findApplicationRole([first]), 'release')
    assert.equal(findApplicationRole([version({ transform: 'Shop.upstart-revert.js' })]), 'rollback')
    assert.equal(findApplicationRole([first, first]), undefined)
  })

  it('say what the migration does', () => {
    const migrations = [
      [null, 'none', false, false],
      ['Shop.upstart-install.js', 'install', true, false],
      ['Shop.upstart-restore.js', 'restore', true, false],
      ['Shop.upstart-revert.js', 'revert', true, true],
      ['Shop.transform.js', 'hand-written', false, false]
    ] as const
    for (const [transform, migration, installsCode, runsRevert] of migrations)
      assert.partialDeepStrictEqual(decode({ transform }), { migration, installsCode, runsRevert })
  })

  it('call the rollback from an application to a class a class', () => {
    const facts = decode({ object: 'Shop.as-1.class.js', transform: 'Shop.upstart-restore.js' })
    assert.partialDeepStrictEqual(facts, { kind: 'rollback', isClass: true })
    assert.equal(decode({ transform: 'Shop.upstart-restore.js' }).isClass, false)
  })

  it('name the earlier version with the same code', () => {
    assert.partialDeepStrictEqual(decode({ object: 'Shop.as-3.object.js' }), { isProgram: true, repeats: 3 })
    assert.partialDeepStrictEqual(decode({ object: 'Shop.as-3.class.js' }), { isProgram: false, repeats: 3 })
  })

  it('S57: hold every marker, next to a schedule that has only the real constraints', () => {
    const real = [rolling({ by: 'group', unavailable: 1 }), guard({ failedAbove: 0 })]
    const facts = decode(marked(real[0]!, ...MARKERS, real[1]!))
    assert.deepEqual(facts.schedule, { when: immediately(), constraints: real })
    assert.partialDeepStrictEqual(facts, {
      server: { leader: true },
      recipeFields: ['afterAbort'],
      unit: { name: 'db.service' },
      downgradeTo: 2,
      restoreTo: 3,
      runHost: RUN_HOST,
      passedHosts: ['peer-b'],
      firstHosts: { peers: ['peer-c'], among: 3 },
      sharedCode: { files: [HASH], rollback: [] },
      requiredFeatures: ['workers']
    })
  })

  it('S57: only "pack" writes a marker', () => {
    for (const marker of MARKERS) {
      const classes = { Shop: { object: './shop.ts', ...marked(marker) } } as const
      assert.throws(() => defineUpgrade({ version: 1, description: '', classes }), { name: 'Malformed' }, marker.kind)
    }
  })

  it('S57: the names of required features are bounded, and cannot hold control characters', () => {
    const isValid = (features: string[]) => constraintSchema.safeParse({ kind: 'requires', features }).success
    assert.ok(isValid(['stop-signal']))
    for (const features of [[], [''], ['a\nb'], ['a'.repeat(65)], Array(65).fill('a')]) assert.ok(!isValid(features))
  })

  it('say what the adapters of a version do', () => {
    const pasts = [
      [null, 'none', false],
      ['subtype', 'subtype', false],
      [adapter('past.js'), 'own', true],
      [adapter('Shop.forwarding-past.js'), 'forwarding', true],
      [adapter('Shop.passing-past.js'), 'passing', true],
      [adapter('Shop.superseding-past.js'), 'superseding', true],
      [adapter('Shop.superseding-passing.js'), 'superseding-passing', false]
    ] as const
    for (const [past, kind, isTranslating] of pasts)
      assert.partialDeepStrictEqual(decode({ past }), { past: kind, isTranslating })
    assert.equal(decode({ future: adapter('Shop.superseding-future.js') }).future, 'superseding')
    assert.equal(decode({ future: adapter('future.js') }).future, 'own')
  })
})
