import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { batchOf } from '../../../src/overlay/batch.ts'
import type { Effect, Persist } from '../../../src/overlay/protocol/events.ts'

function write(disk: Map<string, unknown>, persist: Persist | undefined) {
  for (const [key, value] of persist?.put ?? []) disk.set(key, value)
  for (const key of persist?.delete ?? []) disk.delete(key)
  return disk
}

/** Each key is written, or deleted (null), or left alone. */
const persists = fc.dictionary(fc.constantFrom<string>('a', 'b', 'c'), fc.option(fc.nat(9), { freq: 2 })).map(
  (changes): Effect => ({
    type: 'persist',
    put: Object.entries(changes).filter(([, value]) => value !== null),
    delete: Object.keys(changes).filter((key) => changes[key] === null)
  })
)
const wakes = fc.nat().map((at): Effect => ({ type: 'wake', at }))

describe('batches (SPEC D20)', () => {
  it('the merged write has the same result as the separate writes, and actions keep their order', async () => {
    const property = fc.property(fc.array(fc.oneof(persists, wakes)), (effects) => {
      const { persist, actions } = batchOf(effects)
      const oneByOne = new Map<string, unknown>([['a', 'old']])
      for (const effect of effects) if (effect.type === 'persist') write(oneByOne, effect)
      assert.deepEqual(write(new Map([['a', 'old']]), persist), oneByOne)
      assert.deepEqual(
        actions,
        effects.filter(({ type }) => type === 'wake')
      )
    })
    await fc.assert(property, { seed: 1 })
  })

  it('steps that persist nothing need no write', () => {
    assert.equal(batchOf([{ type: 'wake', at: 1 }]).persist, undefined)
  })
})
