import assert from 'node:assert/strict'
import { HeldBatch } from '../../../node/daemon/held-batch.ts'
import { batchOf } from '../../../src/overlay/batch.ts'

describe('the events that wait for a held batch', () => {
  it('D40: the last crossing of each load threshold is kept', () => {
    const load = (below: number, quiet: boolean) => ({ type: 'load', below, quiet }) as const
    const held = new HeldBatch(batchOf([]))
    for (const event of [load(5, true), load(5, false), load(50, false)]) held.keep(event)
    assert.deepEqual(
      held.events().filter(({ type }) => type === 'load'),
      [load(5, false), load(50, false)]
    )
  })
})
