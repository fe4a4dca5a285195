import assert from 'node:assert/strict'
import { PeerChanges } from '../../../../node/peer/daemon/peer-changes.ts'
import { until } from '../../../harness/fleet.ts'

describe('changes of the core', () => {
  it('watchers are called at once, then rate-limited', async () => {
    const changes = new PeerChanges()
    let told = 0
    const end = changes.watch(() => {
      told += 1
    })
    changes.notify()
    assert.equal(told, 1)
    for (let step = 0; step < 100; step++) changes.notify()
    assert.equal(told, 1)
    await until('the last change is told', () => told === 2)
    end()
    changes.notify()
    changes.close()
    assert.equal(told, 2)
  })
})
