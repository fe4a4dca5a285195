import assert from 'node:assert/strict'
import { listRosters } from '../../../../../node/peer/status/report/roster-status.ts'
import { LonePeer } from '../../../../src/overlay/lone-peer.ts'

describe('the former members for which a group waits (SPEC P10, P12)', () => {
  const group = 'g'
  const peer = 'peer-c'
  let member: LonePeer
  const sign = (number: number, ...others: string[]) =>
    member.state({ what: 'roster', group, number, members: ['peer-a', 'peer-b', ...others] })
  const awaited = () => listRosters(member.peer.queries)[0]!.awaited

  beforeEach(() => {
    member = new LonePeer({ group })
    sign(1, peer)
  })

  it('a member that a roster has dropped before its report is awaited until it is told to leave', () => {
    assert.equal(awaited(), undefined)
    sign(2)
    assert.deepEqual(awaited(), [peer])
    member.state({ what: 'leave', peer })
    assert.equal(awaited(), undefined)
  })

  it('an exclusion counts only if it covers the last roster that lists the member', () => {
    member.hear(peer, { group })
    member.state({ what: 'exclude', group, peer, roster: 1 })
    sign(2, peer)
    sign(3)
    assert.deepEqual(awaited(), [peer])
    member.state({ what: 'exclude', group, peer, roster: 3 })
    assert.equal(awaited(), undefined)
  })
})
