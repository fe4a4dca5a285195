/** Release 0.10.0 comes after 0.9.0, although it sorts before 0.2.0 as a string. */
import assert from 'node:assert/strict'
import { isAtLeast } from '../../../../node/peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'

const [ninth, tenth] = ['0.9.0', '0.10.0'].map((version) => ({ release: `${version}+1a2b3c4d` }) as PeerStatus) as [
  PeerStatus,
  PeerStatus
]

describe('the order of releases', () => {
  it('puts 0.10.0 after 0.9.0', () => {
    assert.deepEqual([isAtLeast(tenth, '0.9.0'), isAtLeast(ninth, '0.10.0')], [true, false])
  })
})
