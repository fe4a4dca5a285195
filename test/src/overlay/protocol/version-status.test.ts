import assert from 'node:assert/strict'
import { statusIn } from '../../../../src/overlay/protocol/version-status.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { ClusterMember } from '../rollout/cluster-member.ts'

function describeFault(fields: Partial<ObjectRecord>): string {
  const member = new ClusterMember()
  const entry = member.release()
  const record = { ...member.shown, version: entry.version, entry: entry.hash, serving: false, ...fields }
  const { state, reason } = statusIn({ head: entry, objects: { Shop: record } }, 'Shop', entry)
  assert.equal(state, 'sick')
  return reason
}

describe('the fault that a record shows', () => {
  it('quotes the cause of a crash', () =>
    assert.equal(describeFault({ crashes: 3, reason: 'out of memory' }), 'crashed 3 times in a row: out of memory'))

  it('does not quote a wait that is about the faults of other hosts', () => {
    for (const kind of ['guard', 'canary', 'waves'] as const) {
      const wait = { reason: 'halted: another host has crashed', why: { kind, peers: [] } }
      assert.equal(describeFault({ ...wait, crashes: 3 }), 'crashed 3 times in a row')
      assert.equal(describeFault(wait), 'does not serve')
    }
  })
})
