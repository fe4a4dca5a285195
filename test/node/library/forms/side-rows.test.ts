/** SPEC V17: side rows that no version needs any more are deleted. */
import assert from 'node:assert/strict'
import { SideRows } from '../../../../node/library/forms/side-rows.ts'
import { MemoryStore } from '../../../../src/spec/stages/memory-store.ts'

describe('side rows', () => {
  it('are gradually deleted once no version can need them', () => {
    const store = new MemoryStore()
    store.begin()
    const state = store.space('object')
    const written = new SideRows(state, 4)
    // Versions 1 to 3 are past versions, and version 5 is a future version that missed calls.
    const spaces = ['1/0', '2/0', '3/0', '5/1']
    for (const space of spaces) for (let at = 0; at < 50; at++) written.put(space, `entry ${at}`, at)
    const rows = new SideRows(state, 4)
    rows.use('2/0')
    const calls = (count: number) => {
      for (let call = 0; call < count; call++) rows.changed('another entry', false)
    }
    calls(20)
    // The rows of the previous version are kept because a rollback may need them.
    assert.deepEqual(rows.spaces(), ['2/0', '3/0'])
    assert.equal([...rows.entries('2/0')].length, 50)
    rows.release('2/0')
    calls(20)
    assert.deepEqual(rows.spaces(), ['3/0'])
  })

  it('are still detected after the call that wrote the first row was rolled back', () => {
    const store = new MemoryStore()
    store.begin()
    const rows = new SideRows(store.space('object'), 2)
    store.savepoint()
    rows.put('1/0', 'entry', 1)
    store.rollback()
    assert.equal(rows.isEmpty, true)
    rows.put('1/0', 'entry', 1)
    assert.equal(rows.isEmpty, false)
  })
})
