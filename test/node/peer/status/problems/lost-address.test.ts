import assert from 'node:assert/strict'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

function adviseWithBroken(value: string): string {
  const { status } = new FakeFleet()
  Object.assign(status.peers[1]!, { missed: true, connected: false })
  status.problems = [
    { source: 'peer.yaml', value, grade: 'bad', since: status.at, cause: 'it is missing', fix: 'check the VPN' }
  ]
  return assess(status, []).fleetProblems.find(({ kind }) => kind === 'unreachable')!.fix
}

describe('a peer that reaches no other peer', () => {
  it('blames its own lost address, and does not advise replacing the other host', () => {
    const fix = adviseWithBroken('/ip4/10.0.0.1/tcp/4001')
    assert.match(fix, /check the VPN/)
    assert.doesNotMatch(fix, /host replace/)
  })

  it('does not blame an unrelated setting', () => {
    assert.doesNotMatch(adviseWithBroken('10.0.0.1:8080'), /check the VPN/)
  })
})
