import assert from 'node:assert/strict'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { B, ClusterMember } from '../cluster-member.ts'
import { crash, order, orderChecked, outcomeOf, request, STAY_MS, stayReady, turnOf } from '../turn-steps.ts'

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
    assert.deepEqual([outcomeOf(member), member.peer.queries.permit.asking, member.pending], ['failed', 0, []])
    orderChecked(member, { unlessLeader: true })
    member.answer('leader')
    assert.deepEqual([outcomeOf(member), member.holdsPermit, member.pending], ['leader', false, []])
    orderChecked(member)
    member.answer('hand-over', { ok: false, reason: 'it broke' })
    assert.deepEqual([outcomeOf(member), member.holdsPermit, member.pending], ['failed', true, ['after-abort']])
    member.answer('after-abort')
    assert.equal(member.holdsPermit, false)
  })

  it('X21: it keeps the permit while "beforeStop" says "not yet", and does not stop if a member went down meanwhile', () => {
    const member = new ClusterMember({ beforeStop: true })
    orderChecked(member)
    member.decline('hand-over')
    assert.equal(member.holdsPermit, true)
    member.passes(1_000)
    member.exchange()
    member.others({ serving: false }, [B])
    member.answer('hand-over')
    assert.deepEqual([member.pending, turnOf(member)?.stage], [[], 'handing over'])
    member.others({})
    member.answerAll('hand-over', 'drain')
  })

  it('X22: an order lapses if it does not get the permit', () => {
    const member = new ClusterMember()
    member.others({ denies: true })
    orderChecked(member)
    member.passes(300_000)
    assert.deepEqual([outcomeOf(member), member.peer.queries.permit.asking], ['lapsed', 0])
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
      const { asking } = member.peer.queries.permit
      assert.deepEqual([outcomeOf(member), member.holdsPermit], ['failed', true])
      orderChecked(member)
      member.answerAll('drain', 'start')
      assert.equal(member.peer.queries.permit.asking, asking)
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
    member.others({ version: 2 })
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
  it('X23: a member that was unready only for a moment declines an order for members that are down', () => {
    const member = new ClusterMember()
    member.probe(false)
    orderChecked(member, { onlyIfDown: true })
    member.probe(true)
    assert.deepEqual([outcomeOf(member), member.pending], ['not down', []])
  })

  it('X23: the holder of a turn takes a rollback under its permit once its command is done, but no ordinary upgrade', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    member.others({ version: 2 })
    request(member)
    const { asking } = member.peer.queries.permit
    const next = member.release({ leader: true })
    member.assertWaits('turn')
    member.release({ leader: true }, [faulty, next])
    member.assertWaits('turn')
    member.probe(false)
    request(member, null)
    member.install()
    member.probe(true)
    assert.deepEqual(
      [member.shown.version, member.peer.queries.permit.asking, turnOf(member)?.stage],
      [4, asking, 'recovering']
    )
  })
})

describe("a member's turn: maintenance (SPEC X21, X24)", () => {
  it('X21, P9: the turn keeps its permit across a reboot for any length of time, even if no member confirms it', () => {
    const member = new ClusterMember()
    request(member, { purpose: 'reboot' })
    const { asking } = member.peer.queries.permit
    member.others({ denies: true })
    member.reboot()
    member.probe(true)
    member.passes(86_400_000)
    assert.deepEqual(
      [member.pending, turnOf(member)?.stage, member.peer.queries.permit.asking],
      [[], 'working', asking]
    )
    member.probe(false)
    request(member, null)
    member.passes(86_400_000)
    assert.deepEqual([turnOf(member)?.stage, member.holdsPermit], ['recovering', true])
    member.probe(true)
    stayReady(member)
  })

  it('X21, P12: nothing that runs stops under a permit from the disk that the members do not confirm', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    request(member)
    member.others({ version: 2, denies: true })
    member.reboot()
    request(member, null)
    member.release({}, [faulty])
    member.prepare()
    member.passes(60_000)
    assert.deepEqual([member.pending, member.shown.serving], [[], false])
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
    member.others({ denies: true })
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

  it('X35: a restart of the unit raises no alarm during maintenance, but a crash or a lack of memory does', () => {
    const alarmsAfter = (
      said: Parameters<typeof request>[1],
      interrupted: boolean,
      cause?: 'killed' | 'out-of-memory'
    ) => {
      const member = new ClusterMember({}, 'db.service')
      request(member, said)
      const { attempt } = member.peer.queries.objects.get(OBJECT)!.state.current!
      member.step({ type: 'died', object: OBJECT, attempt, reason: 'it has ended', interrupted, cause })
      return member.alarms
    }
    assert.deepEqual(alarmsAfter({}, true, 'killed'), [])
    assert.deepEqual(alarmsAfter({}, true, 'out-of-memory'), ['ObjectFailing'])
    for (const alarms of [alarmsAfter({}, false), alarmsAfter({ purpose: 'backup' }, true), alarmsAfter(null, true)])
      assert.deepEqual(alarms, ['ObjectFailing'])
  })

  it('X35: a restart of the unit that is seen only after the maintenance raises no alarm', () => {
    const member = new ClusterMember({}, 'db.service')
    request(member)
    request(member, null)
    const { attempt } = member.peer.queries.objects.get(OBJECT)!.state.current!
    member.step({ type: 'died', object: OBJECT, attempt, reason: 'it was restarted', interrupted: true })
    assert.deepEqual([member.alarms, turnOf(member)?.stage], [[], 'recovering'])
  })

  it('X24: a request that yields to a leader names its server', () => {
    const member = new ClusterMember({ leader: true }, 'db.service')
    request(member, { unlessLeader: true })
    member.answer('leader')
    assert.partialDeepStrictEqual(member.peer.queries.turn!.refused, { outcome: 'leader', object: OBJECT })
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
