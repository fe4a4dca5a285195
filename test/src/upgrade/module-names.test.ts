import assert from 'node:assert/strict'
import {
  archiveOf,
  decodeModule,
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
})
