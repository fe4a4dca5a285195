import assert from 'node:assert/strict'
import { listApis } from '../../../../src/upgrade/application/api-versions.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { testManifest } from '../fleet.ts'

const TEMPLATE = testManifest('0'.repeat(64)).classes[0]!
const nameOf = (module: Parameters<typeof encodeModule>[1]): string => encodeModule(TEMPLATE.to, module).slice(2)
const PAST_MODULES = {
  plain: undefined,
  breaking: 'past.js',
  'new API': nameOf({ role: 'supersedingPast' }),
  'old API': nameOf({ role: 'supersedingPassing' })
}

/** A number is a rollback to that version. */
function apisOf(...later: (keyof typeof PAST_MODULES | number)[]): number[] {
  const upgrades = ['plain' as const, ...later].map((kind): ClassUpgrade => {
    const isRollback = typeof kind === 'number'
    const module = PAST_MODULES[isRollback ? 'breaking' : kind]
    return {
      ...TEMPLATE,
      object: nameOf({ role: 'program', repeats: isRollback ? kind : undefined }),
      transform: nameOf({ role: isRollback ? 'restore' : 'install' }),
      past: module === undefined ? 'subtype' : { module, interface: TEMPLATE.interface, intercepts: [] }
    }
  })
  return [...listApis(upgrades.map((upgrade, at) => ({ version: at + 1, upgrade }))).values()]
}

describe('U41 the APIs of the versions of an application', () => {
  it('change with each breaking release, and with no other', () => {
    assert.deepEqual(apisOf('plain', 'breaking', 'plain', 'breaking'), [0, 0, 3, 3, 5])
  })

  it('return with a rollback, and stay for a release that keeps the old API', () => {
    assert.deepEqual(apisOf('breaking', 'breaking', 2, 'old API', 'plain'), [0, 2, 3, 2, 2, 2])
    assert.deepEqual(apisOf('breaking', 1, 'new API'), [0, 2, 0, 4])
  })

  it('return with a correction that has the old API, also after one that had the new API', () => {
    assert.deepEqual(apisOf('breaking', 'breaking', 'new API', 'old API'), [0, 2, 3, 4, 2])
  })
})
