/** A worker whose label no host has. At first, the second of two hosts has that label. */
import assert from 'node:assert/strict'
import { listUnplacedWorkers, warnOfLastHost } from '../../../../../node/peer/status/applications/unplaced-workers.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

describe('a worker that runs nowhere', () => {
  let status: Status
  let other: PeerStatus
  let holder: PeerStatus
  const list = (): string[] => listUnplacedWorkers(status).map(({ name }) => name)

  beforeEach(() => {
    status = { ...new FakeFleet().status, rosters: [] }
    ;[other, holder] = status.peers as [PeerStatus, PeerStatus]
    for (const peer of status.peers) {
      peer.objects = { IntSet: { ...peer.objects['IntSet']!, version: 1 } }
      peer.workerLabels = { IntSet: { version: 1, labels: { clock: 'clock=here' } } }
    }
    holder.labels = { clock: 'here' }
  })

  it('Y39: is a problem once its host is gone, and not while that host is offline', () => {
    holder.missed = true
    assert.deepEqual(list(), [])
    holder.gone = true
    const concern = assess(status, []).concerns.find(({ text }) => text.includes('the worker clock runs nowhere'))
    assert.match(concern!.fix, /upstart host set HOST label\+=clock=here/)
  })

  it('Y39: is not placed by the label of a peer without the service', () => {
    holder.objects = {}
    assert.deepEqual(list(), ['clock'])
  })

  it('Y39: is not reported while a host is unknown', () => {
    holder.labels = {}
    status.rosters = [{ group: 'g', number: 1, members: ['unseen'], disputed: false, excluded: [] } as never]
    assert.deepEqual(list(), [])
    status = { ...status, rosters: [], tally: { ...status.tally, by: 'census' } }
    assert.deepEqual(list(), [])
  })

  it('Y39: is not reported while an earlier version runs it, or once a later version has dropped it', () => {
    holder.labels = {}
    holder.workers = { IntSet: [{ name: 'clock', version: 1, state: 'running' }] }
    assert.deepEqual(list(), [])
    holder.workers = {}
    Object.assign(other.objects['IntSet']!, { version: 2 })
    assert.deepEqual(list(), [])
  })

  it('Y39: is predicted only for the removal of its last host', () => {
    assert.match(warnOfLastHost(status, holder.peer).join(), /the worker clock of IntSet runs nowhere; .*label\+=/)
    assert.deepEqual(warnOfLastHost(status, other.peer), [])
    status.tally = { ...status.tally, by: 'census' }
    other.labels = { clock: 'there' }
    assert.match(warnOfLastHost(status, holder.peer).join(), /on no known host; .*in place of its value for clock/)
    other.labels = holder.labels
    assert.deepEqual(warnOfLastHost(status, holder.peer), [])
  })
})
