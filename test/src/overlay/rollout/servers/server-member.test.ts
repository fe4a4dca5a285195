/** When a member of a cluster stops, and how long it counts as down. */
import assert from 'node:assert/strict'
import { OBJECT } from '../../lone-peer.ts'
import { B, because, C, ClusterMember, LAPSED } from '../cluster-member.ts'

describe('overlay/rollout: a server is down until it is ready', () => {
  it('X4: it keeps its permit and does not serve until it is ready, however long that takes', () => {
    const member = new ClusterMember()
    member.release()
    member.install()
    member.passes(3_600_000)
    assert.deepEqual([member.shown.version, member.shown.serving, member.holdsPermit], [2, false, true])
    member.assertWaits('ready')
    member.probe(true)
    assert.deepEqual([member.shown.serving, member.holdsPermit], [true, false])
  })

  describe('X4: a lapse that lasts', () => {
    type MemberReport = Parameters<ClusterMember['others']>[0]
    const STARTING: MemberReport = { serving: false, holds: true, why: { kind: 'ready', peers: [] } }
    const turn = { purpose: 'reboot', stage: 'working', since: Date.UTC(2027, 0) / 1000 } as const
    const disconnect = (member: ClusterMember): void => void member.step({ type: 'disconnected', peer: B })
    const isFaulty = ({ shown }: ClusterMember): boolean => !shown.serving && shown.why === undefined
    const overrun = (member: ClusterMember, more = {}) =>
      member.step({ type: 'readiness', object: OBJECT, version: 1, ready: false, overdue: true, reason: 'no', ...more })
    const lapse = (
      other: MemberReport,
      more = {},
      before = (_: ClusterMember): unknown => undefined
    ): ClusterMember => {
      const member = new ClusterMember({}, 'db.service')
      member.others(other, [B])
      before(member)
      member.step({ type: 'readiness', object: OBJECT, version: 1, ready: false, overdue: false, reason: 'no' })
      member.passes(9_000)
      member.passes(1_000)
      overrun(member, more)
      return member
    }

    for (const [what, other, isFault] of [
      ['starts its new version', STARTING, false],
      ['migrates', { serving: false, holds: true, phase: 'transforming' }, false],
      ['is down for maintenance', { serving: false, turn }, false],
      ['serves during its maintenance', { turn }, true],
      ['serves under its permit', { holds: true }, true],
      ['has a fault under its permit', { serving: false, holds: true, reason: 'it has exited' }, true],
      ['is unready without a permit', { serving: false, why: { kind: 'ready', peers: [] } }, true]
    ] satisfies [string, MemberReport, boolean][])
      it(`is ${isFault ? 'a' : 'no'} fault while another member ${what}`, () => {
        const member = lapse(other)
        assert.deepEqual([member.shown.serving, isFaulty(member)], [false, isFault])
      })

    for (const [what, other, before] of [
      ['reboot', { turn }, disconnect],
      ['maintenance', { ...STARTING, turn: { ...turn, purpose: 'maintenance' } }, undefined]
    ] satisfies [string, MemberReport, unknown][])
      it(`is no fault until the ${what} of another member is overdue`, () => {
        const member = lapse(other, {}, before)
        member.passes(29 * 60_000)
        assert.equal(isFaulty(member), false)
        member.passes(60_000)
        assert.equal(isFaulty(member), true)
      })

    it('is a fault if the other member has become unreachable during its upgrade or its backup', () => {
      for (const other of [STARTING, { turn: { ...turn, purpose: 'backup' } }] satisfies MemberReport[])
        assert.equal(isFaulty(lapse(other, {}, disconnect)), true)
    })

    it('becomes a fault although a turn of the member itself has begun in the meantime', () => {
      const member = lapse(STARTING)
      const request = { id: 'a', purpose: 'maintenance', note: '', unlessLeader: false, isForced: true } as const
      member.step({ type: 'turn', request })
      member.step({ type: 'turn', request: null })
      member.passes(11_000)
      assert.deepEqual(
        [isFaulty(member), member.peer.queries.annexOf('peer-a').conditions],
        [true, { [OBJECT]: 'stalled' }]
      )
    })

    it('is a fault at once if the server has no process', () => {
      assert.equal(isFaulty(lapse(STARTING, { hasNoProcess: true })), true)
    })

    it('becomes a fault 10 seconds after the other member is back, and stays one during the next stop', () => {
      const member = lapse(STARTING)
      member.passes(600_000)
      member.others({}, [B])
      member.passes(9_000)
      assert.equal(isFaulty(member), false)
      member.passes(1_000)
      assert.equal(isFaulty(member), true)
      member.others(STARTING, [B])
      member.passes(1_000)
      overrun(member)
      assert.equal(isFaulty(member), true)
    })
  })

  it('connections that fail before the new version is ready do not count against it', () => {
    const member = new ClusterMember()
    const object = member.peer.queries.objects.get(OBJECT)!
    const fail = () =>
      member.step({ type: 'measured', object: OBJECT, attempt: object.state.current!.attempt, calls: 50, failed: 50 })
    member.release()
    member.install()
    fail()
    member.probe(true)
    fail()
    assert.equal(object.traffic!.report(member.now)!.served, 0)
    member.passes(5_000)
    fail()
    assert.deepEqual(object.traffic!.report(member.now)!.recent, { calls: 50, failed: 50 })
  })

  it('X4: it keeps its permit across restarts of the peer and of the server', () => {
    const member = new ClusterMember()
    member.release()
    member.install()
    member.reboot()
    assert.deepEqual([member.shown.serving, member.holdsPermit], [false, true])
    member.step({ type: 'died', object: OBJECT, attempt: 2, reason: 'it exited' })
    member.answer('start')
    assert.deepEqual([member.shown.serving, member.holdsPermit], [false, true])
    member.probe(true)
    assert.equal(member.holdsPermit, false)
  })

  it('X4: it does not stop while another member is running but not ready', () => {
    const member = new ClusterMember()
    member.others({ serving: false }, [B])
    member.release()
    member.prepare()
    member.assertWaits('permit', [B])
  })

  it('X4: a version that has never been ready halts the versions that follow it', () => {
    const member = new ClusterMember()
    member.release()
    member.install()
    member.others({ version: 2 })
    member.release()
    member.passes(60_000)
    member.assertWaits('ready')
  })

  it('X4: after an attempt that did not commit it tries again, although the old version never gets ready', () => {
    const member = new ClusterMember()
    member.probe(false)
    member.release()
    member.prepare()
    member.answerAll('warm', 'drain')
    member.answer('transform', { ok: false, again: true, reason: 'the disk is full' })
    member.answerAll('abandon', 'start', 'clean')
    member.passes(30_000)
    member.install()
    assert.deepEqual([member.shown.version, member.holdsPermit], [2, true])
  })

  it('X4: it does not take a third version into the cluster', () => {
    const member = new ClusterMember()
    member.upgrade()
    member.others({ version: 2 }, [B])
    member.release()
    member.assertWaits('turn', [C])
    member.others({ version: 2 })
    assert.deepEqual(member.pending, ['copy'])
  })
})

describe('overlay/rollout: the repair of a server', () => {
  it('X5: it takes a replacing version with the permit but without hooks, once it has not been ready for 10 s', () => {
    const member = new ClusterMember()
    const bad = member.upgrade()
    member.others({ version: 2, ...LAPSED })
    member.probe(false)
    member.release({ leader: true, beforeStop: true }, [bad])
    member.prepare()
    member.passes(9_999)
    assert.deepEqual(member.pending, [])
    member.passes(1)
    member.exchange()
    member.answerAll('warm', 'drain', 'transform', 'prove', 'serve')
    assert.deepEqual([member.shown.version, member.holdsPermit], [3, true])
  })

  it('X5: a server that crashes while the rollback is checked is not restarted, so a slow check still ends in the commit', () => {
    const member = new ClusterMember()
    const bad = member.release()
    member.install()
    member.release({}, [bad])
    const { attempt } = member.peer.queries.objects.get(OBJECT)!.state.current!
    member.step({ type: 'died', object: OBJECT, attempt, reason: 'it exited' })
    member.passes(60_000)
    assert.deepEqual(member.pending, ['warm'])
    member.answerAll('warm', 'transform', 'prove', 'serve')
    assert.equal(member.shown.version, 3)
  })

  it('X5: it counts unready members again if it gets ready before it stops', () => {
    const member = new ClusterMember()
    const bad = member.release()
    member.install()
    member.others(LAPSED, [B])
    member.release({}, [bad])
    member.probe(true)
    member.answer('warm')
    assert.deepEqual([member.shown.phase, member.pending.includes('drain')], ['waiting', false])
  })

  it('X5: it needs a permit for a version that replaces nothing', () => {
    const member = new ClusterMember()
    member.others({ serving: false })
    member.probe(false)
    member.release()
    member.prepare()
    member.passes(60_000)
    assert.deepEqual(member.pending, [])
  })

  it('X5: it takes the rollback although it is ordered to leave, because it cannot leave with its permit', () => {
    const member = new ClusterMember()
    const bad = member.release()
    member.install()
    member.release({}, [bad], 1)
    member.state({ what: 'leave', peer: 'peer-a' })
    member.answerAll('warm', 'drain')
  })
})

describe('overlay/rollout: the leader goes last', () => {
  function leading(): ClusterMember {
    const member = new ClusterMember()
    member.release({ leader: true })
    member.prepare()
    member.answer('leader')
    return member
  }

  it('X6: the leader waits for the others without a permit', () => {
    const member = leading()
    member.assertWaits('leader', [B, C])
    assert.equal(member.peer.queries.permit.asking, 0)
    member.others({ version: 2 })
    member.exchange()
    member.answerAll('warm', 'drain')
  })

  it('X6: it goes at once when it has lost the leadership, and steps back if it regains it before its stop', () => {
    const member = leading()
    member.passes(1000)
    member.decline('leader')
    member.answerAll('warm', 'leader', 'copy')
    assert.deepEqual([member.shown.why?.kind, member.holdsPermit], ['leader', false])
  })

  it('X6: it does not wait for a member that is held, or on which the version has failed', () => {
    const member = leading()
    member.others(because('pause'), [B])
    member.assertWaits('leader', [C])
    member.others({ target: 0 }, [C])
    member.exchange()
    member.answerAll('warm', 'drain')
  })

  it('X6: it does not wait for an excluded member', () => {
    const member = leading()
    member.state({ what: 'exclude', peer: B, group: 'cluster', roster: 1 })
    member.assertWaits('leader', [C])
  })

  it('X6: of two members that believe they lead, the one with the lower id goes first', () => {
    const member = leading()
    member.others(because('leader'))
    member.exchange()
    member.answerAll('warm', 'drain')
  })

  it('X6: it waits only for a minute for members that may be waiting for it', () => {
    const member = leading()
    member.others(because('canary'))
    member.assertWaits('leader', [B, C])
    member.passes(60_000)
    member.exchange()
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X6: it wakes up when that minute ends, even if its "leader" hook hangs', () => {
    const member = leading()
    const endsAt = member.now + 60_000
    member.others(because('canary'))
    member.passes(1_000)
    assert.deepEqual([member.pending, member.peer.plannedRuns['objects']], [['leader'], endsAt])
  })
})

describe('overlay/rollout: the first member', () => {
  for (const preparing of [{ phase: 'fetching' }, { phase: 'waiting', why: { kind: 'check', peers: [] } }] as const)
    it(`X6: it waits for a member that is ${preparing.phase} before its check, but not for ever`, () => {
      for (const isDone of [true, false]) {
        const member = new ClusterMember()
        member.others(structuredClone(preparing) as never, [B])
        member.release()
        member.prepare()
        member.assertWaits('turn', [B])
        if (isDone) member.others({}, [B])
        else member.passes(60_000)
        member.exchange()
        assert.deepEqual(member.pending, ['warm'])
      }
    })
})

describe('overlay/rollout: beforeStop', () => {
  function handingOver(): ClusterMember {
    const member = new ClusterMember()
    member.release({ beforeStop: true })
    member.prepare()
    member.answer('warm')
    return member
  }

  it('X7: it runs with the permit, while the old version serves', () => {
    const member = handingOver()
    assert.deepEqual([member.pending, member.holdsPermit, member.shown.serving], [['hand-over'], true, true])
    member.answerAll('hand-over', 'drain')
  })

  it('X7: after a failure that nothing can reverse, the member keeps its permit, and tries again later', () => {
    const member = handingOver()
    member.answer('hand-over', { ok: false, reason: 'it did not exit in time' })
    member.answer('copy')
    member.passes(29_999)
    member.assertWaits('hook')
    assert.deepEqual([member.holdsPermit, member.shown.failed], [true, []])
    member.passes(1)
    member.answerAll('warm', 'hand-over', 'drain')
  })

  it('X7: the member does not stop if the hand-over has left another member not ready', () => {
    const member = handingOver()
    member.others({ serving: false }, [B])
    member.answer('hand-over')
    member.assertWaits('permit', [B])
  })

  it('X7: a late result of the leader hook does not start it a second time', () => {
    const member = new ClusterMember()
    member.release({ leader: true, beforeStop: true })
    member.prepare()
    const [slow] = member.commands.splice(0)
    member.others({ version: 2 })
    member.exchange()
    member.answer('warm')
    member.commands.unshift(slow!)
    member.answer('leader')
    assert.deepEqual(member.pending, ['hand-over'])
  })
})
