import assert from 'node:assert/strict'
import { HeldBatch } from '../../../../node/peer/daemon/held-batch.ts'
import { batchOf } from '../../../../src/overlay/batch.ts'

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

  it('D40: the calls of all windows are added up, separately for each attempt', () => {
    const window = { type: 'measured', object: 'Cart', attempt: 1, calls: 3, failed: 0, durations: [1, 2] } as const
    const held = new HeldBatch(batchOf([]))
    for (const event of [{ ...window, failed: 2, fault: 'Error: no space' }, window, { ...window, attempt: 2 }])
      held.keep(event)
    assert.deepEqual(
      held.events().filter(({ type }) => type === 'measured'),
      [
        { ...window, calls: 6, failed: 2, durations: [2, 4], fault: 'Error: no space' },
        { ...window, attempt: 2 }
      ]
    )
  })
})
