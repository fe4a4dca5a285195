/** How the status judges hosts that the queried peer knows only from its disk (SPEC O31). */

import assert from 'node:assert/strict'
import { peerFindings } from '../../../../../node/cli/doctor/peer-checks.ts'
import { findFleetObstacle } from '../../../../../node/peer/status/health/patch-gate.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { assessed, FakeFleet } from '../../../cli/fake-fleet.ts'

/** The queried peer has restarted, and has heard from neither of two other hosts. */
function afterRestart(upMs: number): Status {
  const { status } = new FakeFleet()
  const off = { ...status.peers[1]!, missed: true, connected: false, unreached: null, remembered: true } as const
  return { ...status, upMs, rosters: [], peers: [status.peers[0]!, off, { ...off, peer: `${off.peer}2` }] }
}

const findUnreachable = (status: Status) => assess(status, []).concerns!.find(({ kind }) => kind === 'isolated')

describe('remembered hosts in the status', () => {
  it('O31: they raise no alarm in the first seconds, and the first host of the morning is then told to start them', () => {
    assert.equal(findUnreachable(afterRestart(1000)), undefined)
    assert.match(findUnreachable(afterRestart(60_000))!.fix, /^start the peers.*--bootstrap/)
  })

  it('C50: doctor gives the remedy of the status, and no other one for the same hosts', async () => {
    const status = assessed({ ...afterRestart(60_000), addresses: [] })
    const findings = await peerFindings({ own: { status, aheadMs: 0 }, neighbours: [], release: status.release })
    const fixes = findings.filter(({ grade }) => grade === 'bad').map(({ mend }) => mend)
    assert.deepEqual(fixes, [findUnreachable(status)!.fix])
  })

  it('O31: a host that the roster has left out no longer stops the patch timers', () => {
    const status = afterRestart(60_000)
    for (const peer of status.peers) peer.group = 'shops'
    assert.match(findFleetObstacle(status)!, /cannot be reached/)
    status.rosters = [{ group: 'shops', number: 2, members: [status.peer], disputed: false, excluded: [] }]
    assert.doesNotMatch(findFleetObstacle(status) ?? '', /cannot be reached/)
  })
})
