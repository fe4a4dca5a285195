/** Tests states that resemble a problem, but are none. */

import assert from 'node:assert/strict'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { assessed, FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'

const find = (status: Status, kind: string) => assessed(status).fleetProblems!.find((one) => one.kind === kind)

describe('false problems', () => {
  it('a member that collects its grants right after the long turn of another member is not held', () => {
    const isHeldAfter = (seconds: number): boolean => {
      const { status } = new FakeFleet()
      const now = Date.parse(status.at) / 1000
      const [done, next] = status.peers.map(({ objects }) => objects['IntSet']!)
      status.rosters = [{ group: 'g', number: 1, members: [...MEMBERS], disputed: false, excluded: [] }]
      Object.assign(done!, { version: 2, target: 0, phase: 'idle', reason: '', since: now - seconds })
      Object.assign(next!, { since: now - 300, why: { kind: 'permit', peers: [] } })
      return find(status, 'held') !== undefined
    }
    assert.deepEqual([1, 61].map(isHeldAfter), [false, true])
  })

  it('a peer that is alone does not miss the excluded members', () => {
    const { status } = new FakeFleet()
    const rosters = [
      { group: 'g', number: 1, members: [status.peer, 'down', 'lost'], excluded: ['lost'], disputed: false }
    ]
    assert.deepEqual(find({ ...status, rosters, peers: status.peers.slice(0, 1), upMs: 61_000 }, 'alone')?.peers, [
      'down'
    ])
  })
})
