import assert from 'node:assert/strict'
import { CHANGES, ChangeSet } from '../../../../src/overlay/protocol/changes.ts'

describe('a set of changes', () => {
  it('has room for every kind, and returns each reported one once', () => {
    const changes = new ChangeSet()
    for (const change of [...CHANGES, ...CHANGES]) changes.add(change)
    const taken = []
    while (!changes.isEmpty) taken.push(CHANGES[changes.take()])
    assert.deepEqual(taken.toSorted(), CHANGES.toSorted())
  })
})
