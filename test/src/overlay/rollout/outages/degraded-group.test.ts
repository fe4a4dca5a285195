/** A group that is already in trouble: who is repaired first, who gives way, and who is blamed. */
import assert from 'node:assert/strict'
import { OBJECT } from '../../lone-peer.ts'
import { B, C, ClusterMember, LAPSED } from '../cluster-member.ts'
import { conditionOf, crash, DOWN_MS, order, orderChecked, request, stageOf } from '../turn-steps.ts'

const UNIT = 'db.service'
const DRAINS = { beforeStop: true, afterAbort: true } as const
const saying = (cause: 'starting' | 'failed') => ({ serving: false, unreadiness: { [OBJECT]: cause } })
const OTHERS = {
  'is merely unready': LAPSED,
  'is starting again': saying('starting'),
  'has failed': saying('failed'),
  'runs release 0.4.0 and is unready': { serving: false, conditions: { [OBJECT]: 'unready' } }
} as const

const unreadinessOf = ({ peer }: ClusterMember) => peer.queries.annexOf(peer.queries.id).unreadiness?.[OBJECT]

function report(member: ClusterMember, more = {}): void {
  const { version } = member.shown
  const plain = { ready: false, overdue: true, reason: 'no', run: member.unitRun }
  member.step({ type: 'readiness', object: OBJECT, version, ...plain, ...more })
  member.exchange()
}

function lapse(member: ClusterMember): void {
  member.probe(false)
  member.passes(DOWN_MS)
}

function crashAndStart(member: ClusterMember): void {
  crash(member)
  member.answer('start')
  lapse(member)
}

describe('a degraded group: the member that has failed goes first (SPEC X5)', () => {
  const REPAIRS: Record<string, (member: ClusterMember) => () => unknown> = {
    restart: (member) => () => orderChecked(member, { onlyIfDown: true }),
    rollback: (member) => {
      const faulty = member.upgrade()
      return () => member.release({}, [faulty])
    }
  }

  for (const [repair, prepare] of Object.entries(REPAIRS))
    for (const [what, other] of Object.entries(OTHERS))
      for (const hasFailed of [false, true]) {
        const mayStop = hasFailed || other === LAPSED
        it(`X5: the ${repair} of ${hasFailed ? 'a failed' : 'a merely unready'} member ${mayStop ? 'begins' : 'waits'} while another one ${what}`, () => {
          const member = new ClusterMember()
          const begin = prepare(member)
          if (hasFailed) crashAndStart(member)
          else lapse(member)
          report(member)
          member.others(LAPSED, [B])
          member.others(other, [C])
          begin()
          assert.equal(member.holdsPermit, mayStop)
        })
      }

  it('X2: the automatic restart of a member that hangs goes ahead next to one that has failed too', () => {
    const member = new ClusterMember()
    lapse(member)
    assert.deepEqual([unreadinessOf(member), conditionOf(member)], ['lapsed', 'unready'])
    member.others({ ...saying('failed'), denies: true })
    report(member, { hang: 'no response' })
    // Release 0.4.0 would stop a merely unready member next to one that says "unready".
    assert.deepEqual([unreadinessOf(member), conditionOf(member)], ['failed', undefined])
    member.others(saying('failed'))
    assert.deepEqual(member.pending, ['drain'])
  })

  it('X5: a server that has failed "alive" stays failed until it is ready again', () => {
    const member = new ClusterMember()
    member.others({ denies: true })
    lapse(member)
    report(member, { hang: 'no response' })
    report(member)
    assert.equal(unreadinessOf(member), 'failed')
    member.probe(true)
    lapse(member)
    assert.equal(unreadinessOf(member), 'lapsed')
  })

  it('X5: a member is left to start, and takes a restart or a rollback only when its time is over', () => {
    for (const isRollback of [false, true]) {
      const member = new ClusterMember()
      const faulty = member.upgrade()
      crashAndStart(member)
      if (isRollback) member.release({}, [faulty])
      else order(member)
      member.passes(120_000)
      member.exchange()
      assert.deepEqual([unreadinessOf(member), member.pending, member.peer.queries.permit.asking], ['starting', [], 0])
      report(member)
      assert.deepEqual(member.pending, [isRollback ? 'warm' : 'check'])
    }
  })

  it('X5: a member that holds the permit takes its rollback within its time for a start', () => {
    const member = new ClusterMember()
    const faulty = member.release()
    member.install()
    member.others(saying('failed'), [B])
    assert.equal(unreadinessOf(member), undefined)
    member.release({}, [faulty])
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X5: a server counts as down for every repair until a probe shows that it has been launched', () => {
    const member = new ClusterMember()
    crash(member)
    member.answer('start')
    member.passes(DOWN_MS)
    assert.deepEqual([member.shown.serving, unreadinessOf(member)], [false, undefined])
    member.probe(false)
    assert.equal(unreadinessOf(member), 'starting')
  })

  it('X5: a unit that keeps crashing is not left to start', () => {
    const member = new ClusterMember({}, UNIT)
    for (const expected of ['starting', 'failed']) {
      crash(member)
      member.passes(1_000)
      member.answer('start')
      member.probe(false)
      assert.equal(unreadinessOf(member), expected)
    }
  })

  it('X5: after a restart of its peer, a unit is merely unready only if the same run has been ready, or cannot be read', () => {
    const afterRestart = (run: string | undefined) => {
      const member = new ClusterMember({}, UNIT)
      member.unitRun = 'first'
      member.probe(true)
      member.reboot()
      member.unitRun = run
      lapse(member)
      report(member)
      return unreadinessOf(member)
    }
    assert.deepEqual(['first', 'second', undefined].map(afterRestart), ['lapsed', 'failed', 'lapsed'])
  })
})

describe('a degraded group: a member that may no longer stop (SPEC X7)', () => {
  function draining(hooks: { beforeStop: true; afterAbort?: true } = DRAINS): ClusterMember {
    const member = new ClusterMember(hooks)
    request(member)
    member.decline('hand-over')
    return member
  }

  for (const [what, fail] of Object.entries<(member: ClusterMember) => unknown>({
    'has failed': (one) => one.others(saying('failed'), [B]),
    'runs release 0.4.0 and is unready': (one) => one.others(OTHERS['runs release 0.4.0 and is unready'], [B]),
    'has no process': (one) => one.others({ serving: false, conditions: { [OBJECT]: 'stopped' } }, [B]),
    'cannot be reached': (one) => one.step({ type: 'disconnected', peer: B })
  }))
    it(`X7: it reverses its drain at once if another member ${what}, and releases the permit`, () => {
      const member = draining()
      fail(member)
      member.answer('after-abort')
      assert.deepEqual([member.holdsPermit, stageOf(member), member.pending], [false, 'waiting', []])
    })

  it('X7: it releases the permit although the failure has made it unready too, and continues when the group is whole', () => {
    const member = draining()
    member.probe(false)
    member.others(saying('failed'), [B])
    member.answer('after-abort')
    assert.equal(member.peer.queries.permit.asking, 0)
    member.probe(true)
    member.others({}, [B])
    member.exchange()
    assert.deepEqual(member.pending, ['hand-over'])
  })

  it('X7: it sits out an election, but not a lapse that lasts', () => {
    const member = draining()
    member.others({ serving: false }, [B])
    member.passes(DOWN_MS - 1_000)
    member.others({}, [B])
    member.decline('hand-over')
    member.others({ serving: false }, [B])
    member.passes(DOWN_MS - 1_000)
    assert.deepEqual(member.pending, [])
    member.passes(1_000)
    assert.deepEqual(member.pending, ['after-abort'])
  })

  it('X7: it does not give way at once to a member that says that it is merely unready', () => {
    const member = draining()
    member.others(LAPSED, [B])
    assert.deepEqual([stageOf(member), member.holdsPermit], ['handing over', true])
  })

  it('X7: an upgrade whose drain makes the others unready every time says so, instead of trying for good', () => {
    const member = new ClusterMember()
    member.release(DRAINS)
    const kinds = [1, 2, 3].map(() => {
      while (member.pending[0] !== 'hand-over') {
        member.answer(member.pending[0]!)
        member.exchange()
      }
      member.others({ serving: false })
      member.answer('hand-over')
      member.passes(DOWN_MS)
      while (member.pending.length > 0) member.answer(member.pending[0]!)
      const kind = member.shown.why?.kind
      member.others({})
      member.exchange()
      return kind
    })
    assert.deepEqual(kinds, ['permit', 'permit', 'hook'])
  })

  it('X7: without "afterAbort" it needs an operator at once, and continues when the other member is back', () => {
    const member = draining({ beforeStop: true })
    member.others(saying('failed'), [B])
    assert.deepEqual([conditionOf(member), member.holdsPermit], ['stalled', true])
    member.passes(1_000)
    member.others({}, [B])
    assert.deepEqual([conditionOf(member), member.pending], [undefined, ['hand-over']])
  })
})

describe('a degraded group: who is excused (SPEC X4)', () => {
  const STARTING = { serving: false, holds: true as const, why: { kind: 'ready', peers: [] } }
  const isBlamed = ({ shown }: ClusterMember): boolean => !shown.serving && shown.why === undefined

  function lapseDuringStop(member = new ClusterMember(), more = {}): ClusterMember {
    member.others(STARTING, [B])
    lapse(member)
    report(member, more)
    member.passes(1_000)
    return member
  }

  const DECLINED = { ok: false, declined: true, reason: 'no' }

  for (const [what, outcome, expected] of [
    ['the leader', { ok: true, reason: '' }, true],
    ['a member whose "leader" hook fails', { ok: false, reason: 'it timed out' }, true],
    ['a follower', DECLINED, false]
  ] as const)
    it(`X4: the stop of another member ${expected ? 'does not excuse' : 'excuses'} ${what}`, () => {
      const member = lapseDuringStop(new ClusterMember({ leader: true }))
      assert.equal(isBlamed(member), false)
      member.answer('leader', outcome)
      member.passes(1_000)
      assert.deepEqual([isBlamed(member), member.pending], [expected, []])
    })

  it('X4: the leader gets no time to catch up with a follower whose stop ends just after the lapse has begun', () => {
    const member = new ClusterMember({ leader: true })
    member.others(STARTING, [B])
    report(member, { overdue: false, startMs: 600_000 })
    member.others({}, [B])
    member.passes(DOWN_MS)
    report(member, { startMs: 600_000 })
    member.answer('leader')
    member.passes(1_000)
    assert.equal(isBlamed(member), true)
  })

  it('X4: a member that was a follower a moment ago may have taken over from the member that has stopped', () => {
    const member = new ClusterMember({ leader: true })
    request(member, { unlessLeader: true })
    member.decline('leader')
    request(member, null)
    member.passes(5_000)
    member.answer('probe')
    lapseDuringStop(member)
    assert.deepEqual([isBlamed(member), member.pending], [false, []])
  })

  it('X4: nothing excuses a member that fails "alive"', () => {
    assert.equal(isBlamed(lapseDuringStop(undefined, { hang: 'no response' })), true)
  })

  it('X4: the upgrade of another member excuses a lapse for 30 minutes', () => {
    const member = lapseDuringStop(undefined, { startMs: 3_600_000 })
    member.passes(29 * 60_000)
    assert.equal(isBlamed(member), false)
    member.passes(60_000)
    assert.equal(isBlamed(member), true)
  })

  it("X4: after the other member has returned, a member gets the recipe's time for a start to catch up", () => {
    const member = lapseDuringStop(undefined, { startMs: 120_000 })
    member.others({}, [B])
    member.passes(119_000)
    assert.equal(isBlamed(member), false)
    member.passes(1_000)
    assert.equal(isBlamed(member), true)
  })
})
