import assert from 'node:assert/strict'
import { Contents } from '../../../sim/machine/reference-object.ts'
import { ObjectTable } from '../../../sim/machine/simulated-object.ts'

function idleHost(copied: number): ObjectTable {
  const table = new ObjectTable()
  const own = table.edit('Thing')
  own.attempts.set(1, { version: 1, contents: new Contents(), complete: true })
  own.highestAttempt = 2
  own.copied = copied
  table.share('Thing')
  return table
}

describe('the objects of simulated hosts', () => {
  it('idle hosts share an object only if they have the same copy in progress', () => {
    const abandoned = idleHost(0)
    const alike = idleHost(0)
    const copying = idleHost(2)
    assert.equal(alike.get('Thing'), abandoned.get('Thing'))
    assert.equal(copying.get('Thing')!.copied, 2)
  })
})
