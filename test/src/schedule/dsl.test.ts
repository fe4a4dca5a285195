import assert from 'node:assert/strict'
import * as schedules from '../../../src/schedule/dsl.ts'

/** The DSL as called from plain JavaScript, without type checking. */
const written = schedules as unknown as Record<string, (...options: unknown[]) => unknown>

const misspelt: Record<string, [unknown[], string]> = {
  after: [[{ class: 'Store', version: 2, fracton: 0.5 }], 'fracton'],
  canary: [[{ fraction: 0.1, soak: '1h', sucess: 0.9 }], 'sucess'],
  waves: [[[0.1, 1], { every: '1h', sucess: 0.9 }], 'sucess'],
  domains: [[{ by: 'zone', order: ['a', 'b'], evry: '1h' }], 'evry'],
  signalled: [[{ fraction: 0.9, off: 'group' }], 'off'],
  random: [[{ within: '1h', shape: 'even' }], 'shape'],
  gradual: [[{ over: '1h', shap: 'even' }], 'shap'],
  window: [[{ cron: '0 2 * * *', duration: '1h', timeZone: 'Europe/Berlin' }], 'timeZone'],
  quiet: [[{ loadBelow: 5, for: '1m', fro: '1m' }], 'fro'],
  lock: [[{ timeout: '1h', name: 'backup' }], 'name'],
  deadline: [[{ kind: 'manual' }, { after: '1h', delay: '1h' }], 'delay'],
  rolling: [[{ by: 'group', unavailable: 1, minimumAliev: 2 }], 'minimumAliev'],
  guard: [[{ failedAbove: 0.1, unhealthyAbov: 0.1 }], 'unhealthyAbov']
}

describe('schedule/combinators', () => {
  for (const [name, [options, option]] of Object.entries(misspelt))
    it(`${name}: a misspelt option is rejected by name instead of being ignored`, () => {
      assert.throws(() => written[name]!(...options), {
        code: 'Malformed',
        message: new RegExp(`^${name}: .*"${option}"`)
      })
    })

  it('a missing options object is reported', () => {
    for (const name of ['waves', 'rolling', 'guard', 'window'])
      assert.throws(() => written[name]!(...(name === 'waves' ? [[0.1, 1]] : [])), /takes an object with /)
  })

  it('a missing duration is reported with the name of its option', () => {
    assert.throws(() => written['canary']!({ fraction: 0.1 }), { message: /^canary: soak: / })
  })
})
