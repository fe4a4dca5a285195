import assert from 'node:assert/strict'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import {
  archiveOf,
  decodeModule,
  decodeVersion,
  encodeModule,
  type GeneratedModule,
  isProgramArchive
} from '../../../src/upgrade/module-names.ts'

const RELEASED: [GeneratedModule, string][] = [
  [{ role: 'program' }, './Shop.object.js'],
  [{ role: 'program', repeats: 12 }, './Shop.as-12.object.js'],
  [{ role: 'class' }, './Shop.class.js'],
  [{ role: 'class', repeats: 1 }, './Shop.as-1.class.js'],
  [{ role: 'server' }, './Shop.server.js'],
  [{ role: 'command' }, './Shop.transform.js'],
  [{ role: 'reverseCommand' }, './Shop.undo.js'],
  [{ role: 'wayCommand', from: '0a1b' }, './Shop.from-0a1b.js'],
  [{ role: 'install' }, './Shop.upstart-install.js'],
  [{ role: 'restore' }, './Shop.upstart-restore.js'],
  [{ role: 'revert' }, './Shop.upstart-revert.js'],
  [{ role: 'forwardingPast' }, './Shop.forwarding-past.js'],
  [{ role: 'passingPast' }, './Shop.passing-past.js'],
  [{ role: 'supersedingPast' }, './Shop.superseding-past.js'],
  [{ role: 'supersedingPassing' }, './Shop.superseding-passing.js'],
  [{ role: 'supersedingFuture' }, './Shop.superseding-future.js']
]

const adapter = (module: string) => ({ module, interface: { methods: {}, calls: {} }, intercepts: [] })

const decode = (fields: Partial<ClassUpgrade>) =>
  decodeVersion({
    to: 'Shop',
    object: 'Shop.object.js',
    transform: null,
    past: null,
    future: null,
    ...fields
  } as ClassUpgrade)

describe('the names of generated modules', () => {
  it('are the released ones, and decode to what was encoded', () => {
    for (const [module, name] of RELEASED) {
      assert.equal(encodeModule('Shop', module), name)
      const repeats = 'repeats' in module ? module.repeats : undefined
      assert.deepEqual(decodeModule(`/bundles/1/${name.slice(2)}`), { role: module.role, repeats })
    }
  })

  it('give no role to the modules of an author', () => {
    for (const name of ['object.js', 'transform.js', 'shop.js', 'Shop.as-2.js', 'Shop.object.js.map', 'a.object/b.js'])
      assert.deepEqual(decodeModule(name), { role: undefined, repeats: undefined }, name)
  })

  it('tell the archives of programs, servers and commands from other files', () => {
    const archived = RELEASED.filter(([, name]) => isProgramArchive(archiveOf(name))).map(([{ role }]) => role)
    assert.deepEqual(archived, ['program', 'program', 'server', 'command', 'reverseCommand', 'wayCommand'])
    assert.equal(isProgramArchive('Shop.object.js'), false)
  })

  it('say what kind of version an entry is', () => {
    const kinds = [
      [null, 'unmigrated', false],
      ['Shop.upstart-install.js', 'release', false],
      ['Shop.upstart-restore.js', 'rollback', false],
      ['Shop.upstart-revert.js', 'rollback', true],
      ['Shop.transform.js', 'hand-written', false],
      ['Other.upstart-install.js', 'hand-written', false],
      ['lib/Shop.upstart-revert.js', 'hand-written', false]
    ] as const
    for (const [transform, kind, runsRevert] of kinds)
      assert.partialDeepStrictEqual(decode({ transform }), { kind, runsRevert })
    assert.partialDeepStrictEqual(decode({ object: 'Shop.as-3.object.js' }), { isProgram: true, repeats: 3 })
    assert.partialDeepStrictEqual(decode({ object: 'Shop.as-3.class.js' }), { isProgram: false, repeats: 3 })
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
