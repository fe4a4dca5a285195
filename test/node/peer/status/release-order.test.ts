/** Release 0.10.0 comes after 0.9.0, although it sorts before 0.2.0 as a string and begins like 0.1.0. */
import assert from 'node:assert/strict'
import { isAtLeast } from '../../../../node/authoring/application/release-hosts.ts'
import { hasCoupledServices } from '../../../../node/peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { predatesRollbackTurns } from '../../../../node/peer/status/rollout/rollback-turns.ts'

const [first, ninth, tenth] = ['0.1.0', '0.9.0', '0.10.0'].map(
  (version) => ({ release: `${version}+1a2b3c4d` }) as PeerStatus
) as [PeerStatus, PeerStatus, PeerStatus]

describe('the order of releases', () => {
  it('puts 0.10.0 after 0.9.0', () => {
    assert.deepEqual([isAtLeast(tenth, '0.9.0'), isAtLeast(ninth, '0.10.0')], [true, false])
  })

  it('does not take 0.10.0 for 0.1.0', () => {
    for (const isOld of [predatesRollbackTurns, hasCoupledServices])
      assert.deepEqual([isOld(first), isOld(tenth)], [true, false], isOld.name)
  })
})
