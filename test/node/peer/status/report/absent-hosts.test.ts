/** How the views of a status show a host that is offline, with and without `may-be-off` (SPEC C52). */

import assert from 'node:assert/strict'
import { unreachedMembers } from '../../../../../node/cli/doctor/reachability.ts'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { acceptsFollowers } from '../../../../../node/cli/monitoring/wait.ts'
import { EventTracker } from '../../../../../node/peer/daemon/history/event-tracker.ts'
import { buildPeerRows } from '../../../../../node/peer/dashboard/page/status-summary.ts'
import { withAllowedAbsences } from '../../../../../node/peer/status/report/absent-hosts.ts'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import { defaultSchedule } from '../../../../../src/schedule/dsl.ts'
import { assessed, FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'
import { loadPageText } from '../../dashboard/page-text.ts'
import { assertOneVerdict } from '../one-verdict.ts'

const HOUR_MS = 3_600_000
const HEAD = { version: 2, hash: '2'.repeat(64) }
type Change = (absent: PeerStatus, status: Status) => unknown

/** Two tills run version 2. The second was last seen ten hours ago, and may be offline for three days. */
function tills(...changes: Change[]): Status {
  const { status } = new FakeFleet()
  Object.assign(status, { head: HEAD, pauses: [], rosters: [], unobserved: [] })
  status.log.push({ ...status.log[0]!, ...HEAD, hasIndependentHosts: true })
  status.peers = status.peers.map((one, at) => ({
    ...one,
    name: `till-${at + 1}`,
    head: HEAD,
    objects: { IntSet: { ...one.objects['IntSet']!, version: 2, phase: 'idle', target: 0, reason: '' } }
  }))
  status.tally.objects[0]!.versions = [{ version: 2, run: 1, unreachable: 1, simulate: 0, failed: 0, phases: {} }]
  const lastSeenAt = new Date(Date.parse(status.at) - 10 * HOUR_MS).toISOString()
  Object.assign(status.peers[1]!, { connected: false, missed: true, lastSeenAt, mayBeOffMs: 72 * HOUR_MS })
  for (const change of changes) change(status.peers[1]!, status)
  return assessed(withAllowedAbsences(status))
}

const withoutSetting: Change = (absent) => delete absent.mayBeOffMs
const overdue: Change = (absent) => Object.assign(absent, { mayBeOffMs: 10 * HOUR_MS })
const behind: Change = ({ objects }) => Object.assign(objects['IntSet']!, { version: 1 })
const reporting =
  (kind: string): Change =>
  (absent) =>
    Object.assign(absent, { faults: [{ kind, grade: 'bad', text: 'it is wrong', fix: '' }] })
const kindsIn = ({ fleetProblems }: Status): string[] => fleetProblems!.map(({ kind }) => kind)

describe('C52: an absent host', () => {
  it('is counted, and listed with its version and its last sign of life, and the advice is not a backup', () => {
    const text = statusText(tills(withoutSetting))
    assert.match(text, /^1 thing needs you \(1 of 2 peers run version 2; 1 peer is unreachable\)/)
    assert.match(text, /^till-2 \S+ +IntSet +2 +cannot be reached \(last seen 10h ago\)$/m)
    assert.match(text, /host set HOST may-be-off=3d/)
    assert.doesNotMatch(text, /backup/)
  })

  it('is no problem in any view while may-be-off lasts, and neither are its old reports and waits', async () => {
    const waiting: Change = ({ objects }) =>
      Object.assign(objects['IntSet']!, { version: 1, target: 2, phase: 'waiting', why: { kind: 'manual', peers: [] } })
    const page = await loadPageText()
    for (const status of [tills(reporting('backup')), tills(waiting)]) {
      assert.deepEqual(kindsIn(status), [])
      assert.match(statusText(status), /^nothing needs you: 1 of 2 peers run version 2; 1 peer is offline as allowed/)
      assert.deepEqual(unreachedMembers([status]), [])
      assert.deepEqual(new EventTracker().observe(status), { recorded: [], announced: [] })
      assert.equal(buildPeerRows(status).at(-1)!.standing, 'offline')
      await assertOneVerdict(status, page)
    }
  })

  it('becomes a problem when that time has passed', () => {
    const status = tills(overdue, reporting('backup'))
    assert.deepEqual(kindsIn(status), ['unreachable', 'backup'])
    assert.match(statusText(status), /offline for longer than may-be-off allows/)
    assert.equal(unreachedMembers([status]).length, 1)
  })

  it('stays a problem if it has halted a roll-out or the patches, holds a permit, or has failed', () => {
    const halt = { object: 'IntSet', version: 2, text: 'calls fail', peers: [MEMBERS[1]], waiting: 1, cause: 'errors' }
    const rows: [string, Change][] = [
      ['halted', (_, status) => Object.assign(status, { halts: [halt] })],
      [
        'rolled-back',
        ({ objects }) => Object.assign(objects['IntSet']!, { version: 1, failed: [{ version: 2, reason: 'no' }] })
      ],
      ['patch-failed', reporting('patch-failed')],
      ['exited', reporting('exited')],
      ['unreachable', (absent) => Object.assign(absent, { holdsPermit: true })]
    ]
    for (const [kind, change] of rows) assert.ok(kindsIn(tills(change)).includes(kind), kind)
  })

  it('lets deploy and wait succeed only while may-be-off lasts, or with --accept-absent', () => {
    const accepts = (status: Status, flag = false): boolean => acceptsFollowers(status.forecast!, status, flag)
    assert.deepEqual(tills(behind).forecast!.following, [MEMBERS[1]])
    assert.equal(accepts(tills(behind)), true)
    assert.equal(accepts(tills(behind, overdue)), false)
    assert.equal(accepts(tills(behind, withoutSetting)), false)
    assert.equal(accepts(tills(behind, withoutSetting), true), true)
  })

  it('follows the first release of an application too', () => {
    const first: Change = (absent, status) => {
      status.log = [{ ...status.log[0]!, ...HEAD, fromServiceFile: true }]
      Object.assign(absent, { objects: {}, head: { ...HEAD, version: 0 } })
    }
    assert.deepEqual(tills(first, withoutSetting).forecast!.following, [MEMBERS[1]])
  })

  it('is awaited if it is the only host of the service', () => {
    const alone: Change = (_, { peers }) => Object.assign(peers[0]!, { objects: {} })
    assert.equal(tills(alone).forecast!.state, 'done')
    const { state, following } = tills(alone, behind).forecast!
    assert.deepEqual([state, following], ['needs-operator', undefined])
  })

  it('is named as the obstacle if another member needs it for a permit', () => {
    const { forecast } = tills(behind, (absent, status) => {
      status.log[1] = { ...status.log[0]!, ...HEAD, schedules: { IntSet: defaultSchedule() } }
      status.rosters = [{ group: 'g', number: 1, members: [...MEMBERS], disputed: false, excluded: [] }]
      const why = { kind: 'permit', peers: [absent.peer] }
      Object.assign(status.peers[0]!.objects['IntSet']!, { version: 1, target: 2, phase: 'waiting', why })
    })
    assert.deepEqual([forecast!.state, forecast!.peers], ['needs-operator', [MEMBERS[1]]])
    assert.match(formatRemedy(forecast!.remedy), /switch the host on/)
  })
})
