/** Problems that are easy to miss or to misname, as the status of a peer that knows three peers shows them (SPEC C50). */
import assert from 'node:assert/strict'
import { peerFindings } from '../../../../../node/cli/doctor/peer-checks.ts'
import { statusText } from '../../../../../node/cli/monitoring/status-text.ts'
import { Metrics } from '../../../../../node/peer/dashboard/metrics.ts'
import { findUnobserved } from '../../../../../node/peer/status/health/unobserved.ts'
import { assess } from '../../../../../node/peer/status/problems/assessment.ts'
import { Onsets, type Problem } from '../../../../../node/peer/status/problems/problem.ts'
import { toFault } from '../../../../../node/peer/status/problems/published-faults.ts'
import { fromSetting } from '../../../../../node/peer/status/problems/setting-problems.ts'
import { removePeer } from '../../../../../node/peer/status/remedies/peer-remedies.ts'
import { readConditions } from '../../../../../node/peer/status/remedies/repairs.ts'
import type { PeerStatus, Status, Unreached } from '../../../../../node/peer/status/report/status.ts'
import { Activities } from '../../../../../node/peer/status/rollout/rollout-activity.ts'
import { formatOption, formatRemedy, usualOptions } from '../../../../../src/remedy.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

const THIRD = '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq'

describe('problems that are easy to miss', () => {
  let status: Status
  let second: PeerStatus
  let third: PeerStatus
  const concerns = () => assess(status, []).concerns
  const change = (peer: PeerStatus, record: object) => Object.assign(peer.objects['IntSet']!, record)

  beforeEach(() => {
    status = { ...new FakeFleet().status, pauses: [], addresses: [] }
    status.peers.push({ ...structuredClone(status.peers[1]!), peer: THIRD })
    ;[, second, third] = status.peers as [PeerStatus, PeerStatus, PeerStatus]
    status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64), rollback: true })
    for (const [index, peer] of status.peers.entries()) {
      change(peer, { version: 2, target: 0, phase: 'idle', reason: '' })
      Object.assign(peer, { name: `p${index + 1}`, reportsAll: true })
    }
  })

  it('two faulty hosts are both named, and the one that fails all requests comes first', () => {
    second.health = { IntSet: { version: 2, restarts: 5 } }
    third.traffic = { IntSet: { version: 2, served: 900, perSecond: 5, recent: { calls: 500, failed: 500 } } }
    const [concern, ...others] = concerns()
    assert.deepEqual([concern?.grade, concern?.peers, others], ['bad', [THIRD, second.peer], []])
    assert.match(concern!.cause!, /^p3 \S+ 100 % of its calls fail; p2 \S+ its process exited 5 times/)
  })

  it('the fix for a crash names the command that shows all output', () => {
    for (const peer of status.peers) change(peer, { serving: false, reason: 'it exited with code 2: usage' })
    assert.match(concerns()[0]!.fix, /upstart undo.*upstart logs IntSet/)
  })

  it('a lost member is to be excluded only if the other members are a majority', () => {
    const peers = [...status.peers, ...['fourth', 'fifth'].map((peer) => ({ ...second, peer }))]
    const advise = (...members: string[]): string =>
      formatOption(
        removePeer({ peers, rosters: [{ group: 'g', number: 1, members, disputed: false, excluded: [] }] }, THIRD)
      )
    assert.match(advise(status.peers[0]!.peer, second.peer, THIRD), /upstart exclude/)
    assert.match(advise(second.peer, THIRD), /restore its peer from a backup[^:]*: upstart host replace p3 [^:]*$/)
    second.connected = false
    assert.match(advise(status.peers[0]!.peer, second.peer, THIRD), /restore .* needs 2 of its 3 members: /)
    assert.match(advise(status.peers[0]!.peer, second.peer, THIRD, 'fourth', 'fifth'), /upstart exclude/)
  })

  it('the fix for a hook that has timed out names the setting of its limit', () => {
    const reason = 'the "ready" hook did not exit within 10s (to allow more time, set "timeouts.ready" in the recipe)'
    for (const peer of status.peers) {
      change(peer, { serving: false, reason })
      peer.probeTimeouts = { IntSet: true }
    }
    assert.match(concerns()[0]!.fix, /^if the hook needs more time, .*"timeouts.ready".*; otherwise, .*upstart undo/)
  })

  it('a peer of this release publishes that its probe has timed out, so the wording of its reason does not matter', () => {
    for (const peer of status.peers) {
      change(peer, { serving: false, reason: 'the hook printed: to allow more time, set "timeouts.ready"' })
      peer.waits = {}
    }
    assert.doesNotMatch(concerns()[0]!.fix, /timeouts/)
    for (const peer of status.peers) {
      change(peer, { reason: 'other words' })
      Object.assign(peer, readConditions({ unreadiness: { IntSet: 'lapsed' }, probeTimeouts: { IntSet: true } }))
    }
    assert.match(concerns()[0]!.fix, /^if the hook needs more time, .*"timeouts.ready"/)
  })

  it('an unreachable peer is said to be stopped only if its port refuses connections', () => {
    const fixFor = (cause?: Unreached['cause']): string => {
      Object.assign(second, { connected: false, missed: true, unreached: cause && { cause, text: 'it failed' } })
      return concerns()[0]!.fix
    }
    assert.match(fixFor('refused'), /^on the host of p2, start the peer again/)
    for (const cause of ['silent', 'no-route', undefined] as const) {
      assert.doesNotMatch(fixFor(cause), /start it/)
      assert.match(fixFor(cause), /firewall.*upstart explain/)
    }
  })

  it('a dead peer is one problem, whoever bootstraps from it, and its remedy restores its host', () => {
    const failing = (peer: string): Problem => {
      const setting = { source: 'bootstrap', value: `/ip4/192.0.2.1/tcp/4001/p2p/${peer}`, since: status.at }
      return fromSetting({ ...setting, grade: 'poor', cause: 'refused', fix: 'start it', fault: { kind: 'bootstrap' } })
    }
    second.faults = [{ ...toFault(failing(THIRD)), fix: '' }]
    const kinds = (own: Problem) => assess(status, [own]).fleetProblems.map(({ kind }) => kind)
    const stateOfSecond = () => new Activities({ ...status, ...assess(status, []) }).inFleet(second, 'IntSet').state
    assert.deepEqual([kinds(failing(THIRD)), stateOfSecond()], [['bootstrap', 'bootstrap'], 'failed'])

    Object.assign(third, { connected: false, missed: true })
    assert.deepEqual([kinds(failing(THIRD)), stateOfSecond()], [['unreachable'], 'done'])
    assert.deepEqual(kinds(failing('another')), ['unreachable', 'bootstrap'])
    const shown = formatRemedy(usualOptions(concerns()[0]!.remedy!))
    assert.match(shown, /upstart host replace p3 DESTINATION --backup DIR; if it does not come back/)

    third.gone = true
    assert.deepEqual(kinds(failing(THIRD)), ['bootstrap', 'bootstrap'], 'the address of a former peer is outdated')
  })

  it('P10: a former member for which the group waits is named with its exclusion, and no new roster is advised', () => {
    status.peers.pop()
    status.upMs = 61_000
    status.rosters = [
      {
        group: 'g',
        number: 3,
        members: status.peers.map(({ peer }) => peer),
        awaited: [THIRD],
        disputed: false,
        excluded: []
      }
    ]
    change(second, { phase: 'waiting', target: 3, since: 1, why: { kind: 'permit', peers: [] } })
    const { fleetProblems } = assess(status, [])
    assert.deepEqual(
      fleetProblems.map(({ kind }) => kind),
      ['unreachable', 'held']
    )
    for (const { fix } of fleetProblems) {
      assert.ok(fix.includes(`upstart exclude ${THIRD} --group g --roster 3`), fix)
      assert.doesNotMatch(fix, /upstart roster/)
    }
  })

  it('a peer whose annex has not arrived is a gap in the status', () => {
    second.release = null
    assert.match(findUnobserved(status)[0]!.text, /no report has arrived/)
  })

  it('X9: a version that needs "upstart finish" is shown once all members run it, and until it is finished or replaced', () => {
    const newest = status.log[1]!
    const servers = [{ object: 'IntSet', ports: [], finish: true, undo: null, downgradeTo: null }]
    for (const one of status.log) one.servers = servers
    assert.partialDeepStrictEqual(concerns(), [{ grade: 'asks', object: 'IntSet', version: 2 }])
    assert.match(concerns()[0]!.fix, /upstart finish 2$/)
    change(third, { version: 1 })
    assert.deepEqual(concerns(), [], 'the roll-out is still under way')
    change(second, { target: 3, phase: 'waiting', why: { kind: 'unfinished', peers: [] } })
    assert.deepEqual(
      concerns().map(({ text }) => text),
      ['version 2 of IntSet is not finished, so version 3 is waiting']
    )
    newest.ordered = ['finish']
    assert.deepEqual(concerns(), [])
    newest.ordered = []
    status.log.push({ ...newest, version: 3, hash: 'c'.repeat(64), replaces: [newest.hash], servers: [] })
    assert.deepEqual(concerns(), [])
  })

  it('D34: the age of the last good backup is in the status, in doctor and in the metrics', async () => {
    status.peers[0]!.lastBackupAt = '2030-01-01T09:00:00.000Z'
    second.lastBackupAt = '2030-01-01T07:00:00.000Z'
    assert.match(
      statusText(status, { verbose: true }),
      /^last good backup: p3 \S+ none known, p2 \S+ 5h ago, p1 \S+ 3h ago$/m
    )
    const findings = await peerFindings({ own: { status, aheadMs: 0 }, neighbours: [], release: '0' })
    assert.match(findings.find(({ about }) => about === 'backup')!.text, /3h ago/)
    assert.match((await new Metrics().text(status)).text, /^upstart_backup_age_seconds 10800$/m)
  })

  it('a problem keeps its key and its start while others come and go, and starts anew when it returns', () => {
    const onsets = new Onsets()
    const lookAt = (hour: number) =>
      assess({ ...status, at: `2030-01-01T${hour}:00:00.000Z` }, [], onsets).fleetProblems.map(
        ({ key, since }) => `${key} ${since.slice(11, 13)}`
      )
    second.missed = true
    assert.deepEqual(lookAt(12), [`unreachable/${second.peer} 12`])
    third.missed = true
    assert.deepEqual(lookAt(13), [`unreachable/${second.peer} 12`, `unreachable/${THIRD} 13`])
    assert.equal(concerns()[0]!.kind, 'isolated')
    second.missed = false
    lookAt(14)
    second.missed = true
    assert.deepEqual(lookAt(15), [`unreachable/${second.peer} 15`, `unreachable/${THIRD} 13`])
  })

  it('several faults of one kind without an id are all shown', () => {
    second.faults = ['a', 'b'].map((text) => ({ kind: 'setting', grade: 'bad', text, fix: '' }))
    assert.equal(concerns().length, 2)
  })

  describe('of secrets and volumes', () => {
    const FILE = '/etc/upstart-peer/shop.env'
    const SENDING = /^send the secrets: upstart secrets FILE --host p3/
    beforeEach(() =>
      Object.assign(status.log[1]!, { fromServiceFile: true, application: 'release', secretsFile: FILE })
    )

    it('C68: a host that fails alone is advised to get the secrets before a restart, if the service has any', () => {
      third.traffic = { IntSet: { version: 2, served: 900, perSecond: 5, recent: { calls: 500, failed: 500 } } }
      assert.match(concerns()[0]!.fix, /upstart secrets FILE --host p3.*upstart restart/)
      delete status.log[1]!.secretsFile
      assert.doesNotMatch(concerns()[0]!.fix, /secrets/)
    })

    it('C68: a new host is advised to get the secrets first, unless it lacks only another permission', () => {
      const why = { kind: 'allow', peers: [] }
      change(third, { version: 0, target: 2, phase: 'waiting', serving: false, why, reason: `version 2 needs ${FILE}` })
      assert.match(concerns()[0]!.fix, SENDING)
      change(third, { reason: 'version 2 needs the network' })
      assert.doesNotMatch(concerns()[0]!.fix, /secrets/)
    })

    it('C68: so is a host that has lost the file or its permission', () => {
      for (const kind of ['file', 'permission']) {
        third.faults = [{ kind, grade: 'bad', text: 'it is missing', fix: '', fields: { path: FILE, need: FILE } }]
        assert.match(concerns()[0]!.fix, SENDING)
      }
    })

    it('Y62: the fix for a pinned volume names only the hosts that have it', () => {
      const fields = { path: '/mnt/files', reason: 'pinned' }
      for (const peer of [second, third])
        peer.faults = [{ kind: 'volume', grade: 'bad', text: 'replaced', fix: '', fields }]
      assert.match(concerns()[0]!.fix, /upstart host set p2 p3 allow\+=write:\/mnt\/files/)
    })
  })
})
