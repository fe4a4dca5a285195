/** Whether the fix for a fault concerns one host or the version (SPEC C50), by the status of a peer that knows three peers. */

import assert from 'node:assert/strict'
import { describeObject, reportFindings } from '../../../../../node/cli/doctor/object-checks.ts'
import { findUnobserved } from '../../../../../node/peer/status/health/unobserved.ts'
import { withFaultFixes } from '../../../../../node/peer/status/problems/assessment.ts'
import { awaitsListener } from '../../../../../node/peer/status/problems/missing-listeners.ts'
import type { Concern, PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'
import type { UpgradeNote } from '../../../../../src/overlay/gossip/peer-history.ts'
import type { Fault } from '../../../../../src/overlay/protocol/annex.ts'
import { assessed, FakeFleet } from '../../../cli/fake-fleet.ts'

const THIRD = '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq'
const [WELL, FAILING] = [0, 500].map((failed) => ({ calls: 500, failed }))
const OF_FLEET = /upstart (undo|abort)/

describe('a problem of one host, or of the version', () => {
  let status: Status
  let asked: PeerStatus
  let second: PeerStatus
  let third: PeerStatus

  const health = () => assessed(status).health!
  const concerns = (): Concern[] => assessed(status).concerns!
  const fixes = (): string => {
    const found = concerns()
    assert.ok(found.length > 0)
    return found.map(({ fix }) => fix).join('\n')
  }
  const change = (peer: PeerStatus, record: object) => Object.assign(peer.objects['IntSet']!, record)
  const serve = (peer: PeerStatus, figures: object): void => {
    const { version } = peer.objects['IntSet']!
    peer.traffic = { IntSet: { version, served: 1000, perSecond: 5, recent: WELL!, ...figures } }
  }
  const report = (peer: PeerStatus, kind: string, fields: Fault['fields']): void => {
    peer.faults = [{ kind, fields, grade: 'poor', text: 'it is so', fix: 'not used' }]
  }

  beforeEach(() => {
    status = new FakeFleet().status
    status.pauses = []
    status.peers.push({ ...structuredClone(status.peers[1]!), peer: THIRD })
    ;[asked, second, third] = status.peers as [PeerStatus, PeerStatus, PeerStatus]
    status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64), rollback: true })
    for (const peer of status.peers) {
      change(peer, { version: 2, target: 0, phase: 'idle', reason: '' })
      peer.reportsAll = true
    }
  })

  it('one failing peer is a problem of its host only if another peer serves calls well', () => {
    serve(second, { recent: FAILING })
    assert.match(fixes(), /upstart logs IntSet.*upstart undo/)
    serve(third, {})
    assert.doesNotMatch(fixes(), OF_FLEET)
    serve(asked, { recent: FAILING })
    assert.match(fixes(), /^[^;]*upstart undo/)
    assert.doesNotMatch(fixes(), /upstart logs/)
  })

  it('a crash is not explained by the wait for the next version', () => {
    const wait = { phase: 'waiting', target: 3, reason: 'halted: a canary is unhealthy' }
    change(second, { ...wait, serving: false, crashes: 3, why: { kind: 'guard', peers: [] } })
    second.health = { IntSet: { version: 2, restarts: 3, reason: 'the database is gone' } }
    const { cases } = health()[0]!.versions.find(({ version }) => version === 2)!
    assert.equal(cases[0]!.reason, 'crashed 3 times in a row: the database is gone')
  })

  describe('after a failed restart', () => {
    const lastPatch = (change: object = {}): void => {
      const at = Date.parse(status.at) / 1000 - 3600
      const settings = { isSecurity: true, mayReboot: true }
      const last = { at, installed: 3, packages: ['libstart'], restarted: [], rebooted: false, settings }
      second.patch = { last: { ...last, state: 'patched' } }
      second.untriedPatches = { IntSet: { at, installed: 3, packages: ['libstart'], version: 2, ...change } }
    }
    beforeEach(() => {
      change(second, { serving: false, reason: 'it has exited' })
      second.name = 'db-2'
      second.turn = { purpose: 'restart', stage: 'recovering', since: Date.parse(status.at) / 1000, hasFailed: true }
    })

    it('C65: a recent patch is the first suspect, unless the version was installed after it', () => {
      lastPatch()
      assert.match(concerns()[0]!.cause!, /its host was patched 60m ago \(libstart and 2 other packages\)/)
      assert.match(fixes(), /^if that patch is at fault[^;]*upstart host patch db-2 --security/)
      for (const other of [{ at: 0 }, { version: 1 }]) {
        lastPatch(other)
        assert.doesNotMatch(`${concerns()[0]!.cause} ${fixes()}`, /patch/)
      }
    })

    it('the advice for an application mentions a restore', () => {
      assert.doesNotMatch(fixes(), /upstart restore/)
      status.log[1]!.application = 'release'
      assert.match(fixes(), /if its data is damaged.*upstart restore BACKUP --service IntSet --replace/)
    })
  })

  it('a version that worked on the failing peers before is not the first suspect', () => {
    for (const peer of status.peers) serve(peer, { recent: FAILING, usual: WELL })
    assert.equal(health()[0]!.versions[0]!.origin, 'changed')
    assert.match(fixes(), /^check what its hosts share.*upstart undo/)
    serve(third, {})
    assert.match(fixes(), /^since this version has worked before.*upstart logs IntSet.*upstart undo/)
    status.log[1]!.standing = 'faulty'
    assert.doesNotMatch(fixes(), /has worked/)
  })

  it('S63: ten successes make a witness', () => {
    serve(second, { recent: FAILING })
    const suspectWith = (served: number) => {
      serve(third, { served, recent: { calls: served, failed: 0 } })
      return health()[0]!.versions[0]!.suspect
    }
    assert.deepEqual([suspectWith(9), suspectWith(10)], ['none', 'host'])
  })

  it('no rollback is advised while the old version fails too, with a guard or without one', () => {
    change(third, { version: 1 })
    for (const peer of status.peers) serve(peer, { recent: FAILING })
    assert.doesNotMatch(fixes(), /upstart (undo|abort|init)/)
    const halt = { object: 'IntSet', version: 2, text: 'errors rose', peers: [second.peer], waiting: 1 }
    status.halts = [{ ...halt, cause: 'shared-errors', blamesVersion: false }]
    assert.doesNotMatch(fixes(), /upstart (undo|abort|init)/)
    assert.ok(concerns().some(({ kind }) => kind === 'halt'))
  })

  it('a cause that the hosts report is named, even if every peer fails', () => {
    for (const peer of status.peers) {
      change(peer, { serving: false, reason: 'ENOENT' })
      report(peer, 'permission', { object: 'IntSet', need: '/etc/shop' })
    }
    const fault = { kind: 'permission', fields: { object: 'IntSet', need: '/etc/shop' } }
    status.problems = [{ source: '--allow', value: '/etc/shop', grade: 'bad', cause: '', fix: '', since: '', fault }]
    assert.doesNotMatch(fixes(), OF_FLEET)
    const others = concerns().find(({ peers }) => peers.length === 2)!
    assert.deepEqual([others.grade, others.affectsClients], ['bad', true])
    assert.match(others.fix, /upstart host set \S+ allow\+=\/etc\/shop;.*--allow \/etc\/shop/)
  })

  it('a problem of another object explains nothing', () => {
    for (const peer of status.peers) change(peer, { crashes: 3 })
    report(second, 'file', { object: 'Queue', path: '/etc/queue' })
    assert.equal(concerns()[0]!.peers.length, 3)
    assert.match(fixes(), OF_FLEET)
  })

  it('one peer that rolled back from a version that others run is told to retry', () => {
    change(second, { version: 1, failed: [{ version: 2, reason: 'ENOENT' }] })
    report(second, 'file', { object: 'IntSet', path: '/etc/shop' })
    assert.match(concerns()[0]!.fix, /create \/etc\/shop .*; then retry: upstart retry 2 --host \w{8}$/)
    assert.doesNotMatch(fixes(), OF_FLEET)
  })

  it('C50: no field that another peer wrote reaches a command unchecked', () => {
    const fixFor = (kind: string, fields?: Fault['fields']) =>
      withFaultFixes({ ...status, peers: [{ ...second, faults: [{ kind, fields, grade: 'bad', text: '', fix: '' }] }] })
        .peers[0]!.faults![0]!.fix
    const general = fixFor('of a later release')
    assert.equal(fixFor('file', { object: 'IntSet', path: '/a; reboot' }), general)
    assert.equal(fixFor('constructor'), general)
    assert.equal(fixFor('pause', { command: 'reboot' }), general, 'only the reader derives this kind')
    assert.doesNotMatch(fixFor('unreversed', { object: 'A; reboot', hasHook: true }), /reboot/)
  })

  it('X7: the remedy for a wrong "afterAbort" hook gives "init" the newest name of a renamed class', () => {
    status.log.at(-1)!.classes = [{ name: 'ColorSet', object: 'IntSet', calls: {} }]
    report(second, 'unreversed', { object: 'IntSet', hasHook: true })
    assert.match(fixes(), /init --running --service ColorSet.*deploy --service ColorSet/)
  })

  it('a member without a record is unreachable, unless it is excluded or the fleet is still starting', () => {
    const missing = ['missing-1', 'missing-2']
    const members = [...status.peers.map(({ peer }) => peer), ...missing, 'excluded']
    const rosters = [{ group: asked.group!, number: 1, members, disputed: false, excluded: ['excluded'] }]
    const find = (change: Partial<Status>) =>
      assessed({ ...status, rosters, upMs: 120_000, ...change }).concerns!.map(({ kind, peers }) => [kind, peers])
    assert.deepEqual([find({}), find({ upMs: 5_000 }), find({ log: [] })], [[['peer', missing]], [], []])
  })

  it('a dead host does not count as running', () => {
    third.missed = true
    const { run, well, unreachable } = health()[0]!.versions[0]!
    assert.deepEqual({ run, well, unreachable }, { run: 2, well: 2, unreachable: 1 })
  })

  it('a peer without an annex, a large fleet and a roster member without a record are named as unknown', () => {
    const gaps = () => findUnobserved(status).map(({ kind, peers }) => [kind, ...peers])
    assert.deepEqual(gaps(), [])
    second.release = null
    third.reportsAll = false
    status.rosters[0]!.members.push('never')
    assert.deepEqual(gaps(), [
      ['release', second.peer],
      ['overflow', THIRD],
      ['unseen', 'never']
    ])
    second.gone = third.gone = true
    status.tally.by = 'census'
    assert.deepEqual(gaps(), [['view']])
    const findings = reportFindings({ ...status, unobserved: findUnobserved(status) })
    assert.deepEqual(
      findings.map(({ grade }) => grade),
      ['poor']
    )
  })

  it('an HTTP service without a listener is a problem', () => {
    status.objects = { IntSet: { className: 'IntSet', version: 2, entrance: 'none' } as never }
    assert.match(fixes(), /upstart host set proxy\+=IntSet@2=0\.0\.0\.0:8080.*on the host of \S+, add IntSet@2=/s)
    status.log.find(({ version }) => version === 2)!.fromServiceFile = true
    assert.match(fixes(), /proxy\+=IntSet=0\.0\.0\.0:8080.*on the host of \S+, add IntSet=HOST:PORT/s)
  })

  it('a listener is awaited for a minute after the first installation, and not after a later one', () => {
    const note = { object: 'IntSet', from: 0, endedAt: 1_000_000 } as UpgradeNote
    const isAwaited = (one: UpgradeNote, afterMs: number) => awaitsListener([one], 'IntSet', note.endedAt + afterMs)
    assert.deepEqual([isAwaited(note, 1000), isAwaited(note, 61_000)], [true, false])
    assert.deepEqual(
      [isAwaited({ ...note, from: 1 }, 1000), isAwaited({ ...note, object: 'Other' }, 1000)],
      [false, false]
    )
  })

  describe('W14: between two crashes', () => {
    const kinds = (): string[] => assessed(status).fleetProblems.map(({ kind }) => kind)
    beforeEach(() => {
      status.log[1]!.standing = 'on trial'
      second.health = { IntSet: { version: 2, restarts: 1, reason: 'no such table' } }
    })

    it('the status keeps the crash of a version on trial, and does not stop the roll-out for it', () => {
      const { headline, forecast } = assessed(status)
      assert.match(headline!.text, /^IntSet 2 has crashed on \S+ during its roll-out, and has been restarted/)
      assert.equal(headline!.cause, 'no such table')
      assert.notEqual(forecast!.state, 'needs-operator')
      change(second, { crashes: 2 })
      assert.deepEqual(kinds(), ['unhealthy'])
    })

    it('the warning ends once the version is good and on all reachable hosts', () => {
      status.log[1]!.standing = 'good'
      assert.deepEqual(kinds(), [])
      change(third, { version: 1 })
      assert.deepEqual(kinds(), ['crashed'])
      assert.doesNotMatch(fixes(), OF_FLEET)
    })

    it('a kill by another program, or a crash of an earlier version, is no such warning', () => {
      for (const other of [{ cause: 'killed' as const }, { version: 1 }]) {
        second.health = { IntSet: { version: 2, restarts: 1, ...other } }
        assert.deepEqual(kinds(), [])
      }
    })
  })

  it('doctor reports an object that does not serve', () => {
    const graded = (more: object) => {
      const object = {
        className: 'IntSet',
        version: 2,
        phase: 'idle',
        serving: true,
        reason: '',
        entrance: 'calls',
        ...more
      } as const
      return describeObject(asked.peer, 'IntSet', object).map(({ grade }) => grade)
    }
    assert.deepEqual(graded({ entrance: 'listener' }), ['good'])
    assert.deepEqual(graded({ serving: false, reason: 'it exited' }), ['bad'])
    assert.deepEqual(graded({ serving: false, phase: 'waiting', why: { kind: 'window', peers: [] } }), ['bad'])
    assert.deepEqual(graded({ serving: false, version: 0, phase: 'waiting' }), ['poor'])
    assert.deepEqual(graded({ serving: false, version: 0, why: { kind: 'where', peers: [] } }), [])
  })
})
