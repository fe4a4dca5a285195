import assert from 'node:assert/strict'
import type { LocalRequest } from '../../../../src/overlay/protocol/turn.ts'
import { encodeRestartOrder, type RestartOrder } from '../../../../src/statements/restart-order.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'
import { B, because, ClusterMember } from './cluster-member.ts'

const STAY_MS = 5_000
const DOWN_MS = 10_000
let runs = 0

function order(member: LonePeer, flags: Partial<RestartOrder> = {}, peer = 'peer-a'): void {
  member.peer.sign()
  const plain = { isReload: false, unlessLeader: false, onlyIfDown: false, isLast: false }
  const target = encodeRestartOrder(OBJECT, {
    run: ++runs,
    incarnation: member.record!.incarnation,
    ...plain,
    ...flags
  })
  member.state({ what: 'retry', target, peer })
}

function request(member: ClusterMember, said: Partial<LocalRequest> | null = {}): void {
  const plain = { id: 'first', purpose: 'maintenance' as const, note: '', unlessLeader: false, isForced: false }
  member.step({ type: 'turn', request: said && { ...plain, ...said } })
  member.exchange()
}

const turnOf = ({ peer }: LonePeer) => peer.annexOf(peer.id).turn
const outcomeOf = ({ peer }: LonePeer) => peer.annexOf(peer.id).restarts?.[0]?.outcome

/** Orders a restart, passes its check, and lets the other members grant the permit. */
function orderChecked(member: ClusterMember, flags: Partial<RestartOrder> = {}): void {
  order(member, flags)
  assert.equal(member.peer.permit.asking === 0 || turnOf(member)?.stage === 'recovering', true)
  member.answer('check')
  member.exchange()
}

/** Lets a ready server stay ready until its turn is over. */
function stayReady(member: ClusterMember): void {
  member.passes(STAY_MS)
  member.answer('probe')
  assert.deepEqual([turnOf(member), member.holdsPermit, member.pending], [undefined, false, []])
}

function crash(member: ClusterMember): void {
  member.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it exited' })
}

describe("a member's turn: restart (SPEC X21, X22)", () => {
  it('X22: it checks, takes the permit, hands over, restarts, and keeps the permit until a probe after the minimum time', () => {
    const member = new ClusterMember({ leader: true, beforeStop: true, afterAbort: true })
    member.minReady = { firstMs: 60_000, othersMs: 8_000 }
    orderChecked(member, { unlessLeader: true })
    assert.equal(member.holdsPermit, true)
    member.decline('leader')
    member.answerAll('hand-over', 'drain')
    assert.deepEqual([member.shown.serving, member.shown.why?.kind], [false, 'ready'])
    member.answer('start')
    member.passes(60_000)
    member.probe(true)
    member.passes(7_999)
    assert.deepEqual([member.pending, member.holdsPermit], [[], true])
    member.passes(1)
    member.answer('probe', { ok: false, reason: 'it hangs' })
    assert.deepEqual([outcomeOf(member), member.holdsPermit], [undefined, true])
    member.passes(9_000)
    member.answer('probe')
    assert.deepEqual([outcomeOf(member), member.holdsPermit, member.pending], ['done', false, []])
  })

  it('X22: a failed check, a failed hook and leadership each end the order before anything stops', () => {
    const member = new ClusterMember({ leader: true, beforeStop: true, afterAbort: true })
    order(member)
    member.answer('check', { ok: false, reason: 'bad certificate' })
    assert.deepEqual([outcomeOf(member), member.peer.permit.asking, member.pending], ['failed', 0, []])
    orderChecked(member, { unlessLeader: true })
    member.answer('leader')
    assert.deepEqual([outcomeOf(member), member.holdsPermit, member.pending], ['leader', false, []])
    orderChecked(member)
    member.answer('hand-over', { ok: false, reason: 'it broke' })
    assert.deepEqual([outcomeOf(member), member.holdsPermit, member.pending], ['failed', false, ['after-abort']])
  })

  it('X21: it gives the permit back while "beforeStop" says "not yet", and does not stop if a member went down meanwhile', () => {
    const member = new ClusterMember({ beforeStop: true })
    orderChecked(member)
    member.decline('hand-over')
    assert.equal(member.holdsPermit, false)
    member.passes(1_000)
    member.exchange()
    member.fellows({ serving: false }, [B])
    member.answer('hand-over')
    assert.deepEqual([member.pending, turnOf(member)?.stage], [[], 'waiting'])
    member.passes(300_000)
    assert.equal(outcomeOf(member), 'lapsed')
  })

  it('X22: a crash or a kill fails the restart, and a second restart repairs the member under the same permit', () => {
    for (const fault of ['crash', 'kill']) {
      const member = new ClusterMember()
      orderChecked(member)
      member.answer('drain', { ok: true, reason: '', ...(fault === 'kill' ? { killed: 'it was killed' } : {}) })
      member.answer('start')
      member.probe(true)
      if (fault === 'crash') {
        crash(member)
        member.answer('start')
        member.probe(true)
      }
      const { asking } = member.peer.permit
      assert.deepEqual([outcomeOf(member), member.holdsPermit], ['failed', true])
      orderChecked(member)
      member.answerAll('drain', 'start')
      assert.equal(member.peer.permit.asking, asking)
      member.probe(true)
      stayReady(member)
      assert.equal(outcomeOf(member), 'done')
    }
  })

  it('X22: a reload takes the permit and sends the signal, but hands nothing over', () => {
    const member = new ClusterMember({ beforeStop: true })
    orderChecked(member, { isReload: true })
    assert.equal(member.holdsPermit, true)
    member.answer('reload')
    stayReady(member)
    assert.equal(outcomeOf(member), 'done')
  })

  it('X22: it restarts while a version is unfinished, and the next version keeps waiting', () => {
    const member = new ClusterMember()
    member.upgrade({ finish: true })
    member.fellows({ version: 2 })
    member.release()
    orderChecked(member)
    member.answerAll('drain', 'start')
    member.probe(true)
    stayReady(member)
    member.assertWaits('unfinished')
  })

  it('X22: an order applies only to the peer and the process that it names', () => {
    const member = new ClusterMember()
    order(member, {}, B)
    assert.deepEqual(member.pending, [])
    orderChecked(member)
    member.reboot()
    member.probe(true)
    assert.equal(member.holdsPermit, true)
    stayReady(member)
    assert.equal(outcomeOf(member), 'interrupted')
    member.reboot()
    assert.deepEqual([member.pending, outcomeOf(member)], [[], 'interrupted'])
  })

  it('X21: a class on a peer without a group restarts without a permit', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.state({ what: 'roster', group: 'other', number: 1, members: [B] })
    order(lone)
    lone.answerAll('drain', 'start')
    lone.passes(STAY_MS)
    assert.equal(outcomeOf(lone), 'done')
  })
})

describe("a member's turn: a broken cluster (SPEC X23)", () => {
  it('X23: a member that has been down for 10 s restarts without a permit or hooks, and counts as down until it has recovered', () => {
    const member = new ClusterMember({ leader: true, beforeStop: true })
    member.fellows({ serving: false, denies: true })
    member.probe(false)
    orderChecked(member, { onlyIfDown: true, unlessLeader: true })
    member.passes(DOWN_MS - 1)
    assert.deepEqual(member.pending, [])
    member.passes(1)
    member.answerAll('drain', 'start')
    member.probe(true)
    assert.deepEqual([member.shown.serving, member.peer.permit.asking], [false, 0])
    stayReady(member)
    assert.deepEqual([outcomeOf(member), member.shown.serving], ['done', true])
  })

  it('X23: a member that was unready only for a moment declines an order for members that are down', () => {
    const member = new ClusterMember()
    member.probe(false)
    orderChecked(member, { onlyIfDown: true })
    member.probe(true)
    assert.deepEqual([outcomeOf(member), member.pending], ['not down', []])
  })

  it("X23: a running server that is unready during another member's turn does not count as down, unless that turn has failed", () => {
    const member = new ClusterMember()
    member.fellows({ ...because('ready'), serving: false, holds: true, denies: true }, [B])
    member.probe(false)
    request(member)
    member.passes(60_000)
    assert.equal(turnOf(member)?.stage, 'waiting')
    member.fellows({ serving: false, reason: 'its server is not ready', holds: true, denies: true }, [B])
    member.passes(DOWN_MS)
    assert.deepEqual([turnOf(member)?.stage, turnOf(member)?.basis], ['working', 'down'])
    member.probe(true)
    assert.equal(member.shown.serving, false, 'the work may still stop the server')
  })

  it('X23: the holder of a turn takes a rollback under its permit, but no ordinary upgrade', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    member.fellows({ version: 2 })
    request(member)
    const { asking } = member.peer.permit
    const next = member.release({ leader: true })
    member.assertWaits('turn')
    member.release({ leader: true }, [faulty, next])
    member.install()
    member.probe(true)
    assert.deepEqual([member.shown.version, member.peer.permit.asking, turnOf(member)?.stage], [4, asking, 'working'])
  })
})

describe("a member's turn: maintenance (SPEC X21, X24)", () => {
  it('X21, P9: the turn keeps its permit across a reboot for any length of time, even if no member confirms it', () => {
    const member = new ClusterMember()
    request(member, { purpose: 'reboot' })
    const { asking } = member.peer.permit
    member.fellows({ denies: true })
    member.reboot()
    member.probe(true)
    member.passes(86_400_000)
    assert.deepEqual([member.pending, turnOf(member)?.stage, member.peer.permit.asking], [[], 'working', asking])
    member.probe(false)
    request(member, null)
    member.passes(86_400_000)
    assert.deepEqual([turnOf(member)?.stage, member.holdsPermit], ['recovering', true])
    member.probe(true)
    stayReady(member)
  })

  it('X21, P12: nothing that is up stops under a permit from the disk that the members do not confirm', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    request(member)
    member.fellows({ version: 2, denies: true })
    member.reboot()
    member.probe(true)
    member.release({}, [faulty])
    member.prepare()
    member.assertWaits('permit')
  })

  it('X21: it waits for an upgrade that holds the permit, and a withdrawn request leaves nothing behind', () => {
    const member = new ClusterMember()
    member.release()
    member.install()
    request(member)
    assert.equal(turnOf(member)?.stage, 'waiting')
    request(member, null)
    member.probe(true)
    assert.deepEqual([turnOf(member), member.holdsPermit], [undefined, false])
  })

  it('X21: "beforeStop" is reversed by "afterAbort" or else by a restart, before the permit is released', () => {
    for (const reversal of [['after-abort'], ['drain', 'start']] as const) {
      const member = new ClusterMember({ beforeStop: true, ...(reversal.length === 1 ? { afterAbort: true } : {}) })
      request(member)
      member.answer('hand-over')
      member.passes(60_000)
      assert.deepEqual(member.pending, [])
      request(member, null)
      member.answerAll(...reversal)
      member.probe(true)
      assert.equal(member.holdsPermit, true)
      stayReady(member)
    }
  })

  it('X21: a turn without a permit ends although it cannot reverse "beforeStop", and reports the hook', () => {
    const member = new ClusterMember({ beforeStop: true })
    request(member)
    member.decline('hand-over')
    request(member, { id: 'second', isForced: true })
    assert.deepEqual([turnOf(member)?.basis, member.holdsPermit], ['forced', false])
    request(member, null)
    assert.notEqual(member.peer.objects.get(OBJECT)!.server!.reversal.unreversed, undefined)
    stayReady(member)
  })

  it('X24: a backup runs no "beforeStop", and has no minimum time', () => {
    const member = new ClusterMember({ beforeStop: true })
    request(member, { purpose: 'backup' })
    assert.deepEqual([member.pending, turnOf(member)?.stage, member.holdsPermit], [[], 'working', true])
    request(member, null)
    member.answer('probe')
    assert.equal(member.holdsPermit, false)
  })

  it('X24: a peer that is restored from a backup does not hold the turn of that backup', () => {
    const member = new ClusterMember()
    request(member, { purpose: 'backup' })
    member.reboot()
    assert.deepEqual([turnOf(member), member.holdsPermit], [undefined, false])
  })

  it('X24: a forced turn has no permit, so its record shows the member as down', () => {
    const member = new ClusterMember({ beforeStop: true })
    member.fellows({ denies: true })
    request(member, { isForced: true })
    assert.deepEqual([member.pending, turnOf(member)?.basis, member.shown.serving], [[], 'forced', false])
  })
})

describe("a member's turn: a server under its own unit (SPEC X35)", () => {
  const cases: [title: string, member: () => ClusterMember, isPeerOnly: boolean, hooks: string[]][] = [
    [
      'hands nothing over if only its peer stops',
      () => new ClusterMember({ beforeStop: true }, 'db.service'),
      true,
      []
    ],
    ['hands over for other work', () => new ClusterMember({ beforeStop: true }, 'db.service'), false, ['hand-over']],
    [
      'hands over if its clients pass through the peer',
      () => new ClusterMember({ beforeStop: true, ports: [[80, 8080]] }, 'db.service'),
      true,
      ['hand-over']
    ],
    [
      'differs from a server that stops with its peer',
      () => new ClusterMember({ beforeStop: true }),
      true,
      ['hand-over']
    ]
  ]
  for (const [title, create, isPeerOnly, hooks] of cases)
    it(`X35: it ${title}`, () => {
      const member = create()
      request(member, { isPeerOnly })
      assert.deepEqual([member.holdsPermit, member.pending], [true, hooks])
    })

  it('X34: a restart stops the unit even between two attempts to watch it', () => {
    const member = new ClusterMember({}, 'db.service')
    for (let crashes = 0; crashes < 3; crashes++) {
      member.passes(10_000)
      if (member.pending.length > 0) member.answer('start')
      crash(member)
    }
    assert.deepEqual(member.pending, [])
    orderChecked(member)
    member.answerAll('drain', 'start')
  })
})
