/** The machine for planned stops: who may skip the permit, and the way out of every stage. */
import assert from 'node:assert/strict'
import { OUTAGE, STAGES, type Stage } from '../../../../../src/overlay/rollout/outages/outage-record.ts'
import type { Constraint, Schedule } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { B, C, ClusterMember, LAPSED } from '../cluster-member.ts'
import {
  conditionOf,
  crash,
  crashRepeatedly,
  DOWN_MS,
  force,
  orderChecked,
  outcomeOf,
  request,
  stageOf,
  stayReady,
  turnOf
} from '../turn-steps.ts'

const DRAINS = { beforeStop: true, afterAbort: true } as const
const UNIT = 'db.service'

const scheduleOf = (...constraints: Constraint[]): Schedule => ({ when: { kind: 'immediately' }, constraints })

function unready(member = new ClusterMember({ leader: true, beforeStop: true })): ClusterMember {
  member.probe(false)
  member.passes(DOWN_MS)
  return member
}

function completeRestart(member: ClusterMember): void {
  member.answerAll('drain', 'start')
  member.probe(true)
  stayReady(member)
}

const reportOverdue = (member: ClusterMember, more = {}) =>
  member.step({
    type: 'readiness',
    object: OBJECT,
    version: member.shown.version,
    ready: false,
    overdue: true,
    reason: 'no',
    ...more
  })

describe('an outage: running is not down (SPEC X5, X23)', () => {
  it('X5: a repair gets the permit although others are merely unready, runs no hook, and keeps the permit until it is ready', () => {
    const member = unready()
    member.others({ ...LAPSED, denies: true })
    orderChecked(member, { onlyIfDown: true, unlessLeader: true })
    assert.deepEqual([member.pending, conditionOf(member)], [[], 'unready'])
    member.others(LAPSED)
    member.answerAll('drain', 'start')
    member.passes(3_600_000)
    assert.deepEqual([member.holdsPermit, conditionOf(member)], [true, undefined])
    reportOverdue(member)
    assert.deepEqual([member.holdsPermit, conditionOf(member), outcomeOf(member)], [true, 'stalled', 'failed'])
  })

  for (const [what, prepare] of Object.entries<(member: ClusterMember) => unknown>({
    'does not say that it runs': (one) => one.others({ serving: false }, [B]),
    'has no process': (one) => one.others({ serving: false, conditions: { [OBJECT]: 'stopped' } }, [B]),
    'is in an outage': (one) => one.others({ serving: false, conditions: { [OBJECT]: 'stalled' } }, [B]),
    'has begun to stop': (one) => one.others({ ...LAPSED, phase: 'draining' }, [B]),
    'is not connected': (one) => one.step({ type: 'disconnected', peer: B })
  }))
    it(`X5: a repair waits for a member that ${what}`, () => {
      const member = unready()
      member.others(LAPSED)
      prepare(member)
      orderChecked(member)
      assert.deepEqual([member.pending, member.peer.queries.permit.asking], [[], 0])
    })

  it('P8: a member that has connected again counts as down until it has sent its record', () => {
    const member = new ClusterMember()
    member.release()
    for (const type of ['disconnected', 'connected'] as const) member.step({ type, peer: B })
    member.answer('copy')
    assert.equal(member.peer.queries.permit.asking, 0)
    member.exchange()
    assert.deepEqual(member.pending, ['warm'])
  })

  it('X5: maintenance and the restart of a ready member are no repairs', () => {
    const maintained = unready()
    const ready = new ClusterMember()
    for (const member of [maintained, ready]) member.others(LAPSED)
    request(maintained)
    orderChecked(ready)
    assert.deepEqual([maintained, ready].map(stageOf), ['waiting', 'waiting'])
  })

  it('X5: a server skips the permit between two crashes, and then counts as down until its outage is over', () => {
    const member = new ClusterMember()
    member.others({ serving: false, denies: true })
    crashRepeatedly(member)
    assert.equal(conditionOf(member), 'stopped')
    orderChecked(member)
    member.answer('start')
    member.probe(true)
    assert.deepEqual([turnOf(member)?.basis, member.shown.serving], ['down', false])
    stayReady(member)
  })

  it('X5: a server that has crashed takes its pending replacement instead of starting the faulty version again', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    member.others({ denies: true })
    member.release({}, [faulty])
    member.prepare()
    crash(member)
    member.answerAll('abandon', 'warm', 'transform', 'prove', 'serve')
    assert.deepEqual([member.shown.version, member.peer.queries.outage?.basis], [3, 'down'])
  })

  it('X5: a unit that keeps crashing counts as unready once it is replaced, until it is stable again', () => {
    const member = new ClusterMember({}, UNIT)
    const faulty = member.inject(scheduleOf({ kind: 'server' }, { kind: 'unit', name: UNIT }))
    member.exchange()
    member.install()
    member.probe(true)
    const servesAfterCrash = (): boolean => {
      member.passes(8_000)
      crash(member)
      while (member.pending.length > 0) member.answer(member.pending[0]!)
      member.probe(true)
      return member.shown.serving
    }
    assert.deepEqual([servesAfterCrash(), servesAfterCrash()], [true, true])
    member.others({ denies: true })
    member.release({}, [faulty])
    assert.deepEqual([member.shown.serving, servesAfterCrash()], [true, false])
    member.passes(61_000)
    assert.deepEqual([member.shown.serving, member.shown.version], [true, 2])
  })

  it('X5: a server that has crashed also takes the replacement for a version that it has never run', () => {
    const member = new ClusterMember()
    member.others({ denies: true })
    const faulty = member.release()
    member.prepare()
    member.release({}, [faulty])
    member.answer('abandon')
    member.prepare()
    crash(member)
    member.answerAll('abandon', 'warm', 'transform', 'prove', 'serve')
    assert.deepEqual([member.shown.version, member.peer.queries.outage?.basis], [3, 'down'])
  })

  it('X5: a unit skips the permit only once its control group is known to be empty', () => {
    const member = new ClusterMember({}, UNIT)
    member.others({ denies: true })
    crashRepeatedly(member)
    request(member)
    member.passes(60_000)
    member.answer('start')
    reportOverdue(member)
    assert.equal(stageOf(member), 'waiting')
    reportOverdue(member, { hasNoProcess: true })
    assert.equal(turnOf(member)?.basis, 'down')
  })

  it('X5: during the back-off, a unit is stopped for as long as its control group is empty', () => {
    const member = new ClusterMember({}, UNIT)
    member.others({ serving: false, denies: true })
    crashRepeatedly(member)
    for (const hasNoProcess of [true, false, true]) {
      reportOverdue(member, { overdue: false, hasNoProcess })
      assert.equal(conditionOf(member), hasNoProcess ? 'stopped' : undefined)
    }
    orderChecked(member)
    assert.deepEqual([turnOf(member)?.basis, member.pending], ['down', ['drain']])
  })

  it('X5: a peer without an object waits for its turn if its host has a managed unit', () => {
    const stages = [true, false].map((hasManagedUnit) => {
      const lone = new LonePeer({ group: 'cluster' })
      lone.state({ what: 'roster', group: 'cluster', number: 1, members: ['peer-a', B, C] })
      lone.step({
        type: 'turn',
        request: { id: 'one', purpose: 'reboot', note: '', unlessLeader: false, isForced: false, hasManagedUnit }
      })
      return turnOf(lone)?.stage
    })
    assert.deepEqual(stages, ['waiting', 'working'])
  })

  it('X23: a forced order installs the pending repair', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    unready(member).others({ serving: false, denies: true })
    member.release(DRAINS, [faulty])
    assert.deepEqual(member.pending, [])
    force(member)
    member.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    member.probe(true)
    stayReady(member)
    assert.deepEqual([member.shown.version, outcomeOf(member)], [3, 'done'])
  })

  it('X23: a forced order spares a ready member, and cannot be replayed', () => {
    const member = new ClusterMember()
    crashRepeatedly(member)
    member.passes(1_000)
    member.answer('start')
    member.probe(true)
    force(member, 7)
    force(unready(member), 7)
    assert.deepEqual([member.pending, outcomeOf(member)], [[], 'not down'])
  })
})

describe('an outage: a failing "alive" hook (SPEC X2)', () => {
  const hang = (member: ClusterMember, ready: boolean): void => {
    reportOverdue(member, { ready, overdue: !ready, hang: 'no response' })
    member.exchange()
  }

  it('X2: a server that hangs restarts as a repair, and only with the permit', () => {
    const member = unready()
    member.others({ ...LAPSED, denies: true })
    hang(member, false)
    member.passes(3_600_000)
    assert.deepEqual([member.pending, turnOf(member)?.stage], [[], 'waiting'])
    member.others(LAPSED)
    member.answerAll('drain', 'start')
    assert.equal(member.peer.queries.turn?.unordered?.cause, 'hang')
    const { attempt } = member.peer.queries.permit
    hang(unready(member), false)
    completeRestart(member)
    assert.equal(member.peer.queries.permit.attempt, attempt)
  })

  it('X2: the request ends when the hook succeeds again', () => {
    const member = new ClusterMember()
    member.others({ denies: true })
    hang(member, true)
    assert.notEqual(member.peer.queries.permit.asking, 0)
    member.probe(true)
    assert.deepEqual([member.pending, member.peer.queries.permit.asking, turnOf(member)], [[], 0, undefined])
  })

  it('X2: a server whose "beforeStop" refuses keeps running for as long as it is ready', () => {
    const member = new ClusterMember(DRAINS)
    hang(member, true)
    member.answer('hand-over', { ok: false, reason: 'no' })
    member.answer('after-abort')
    member.passes(3_600_000)
    assert.deepEqual([member.pending, member.peer.queries.permit.asking], [[], 0])
    hang(member, false)
    member.passes(DOWN_MS)
    member.exchange()
    completeRestart(member)
  })

  it('X2: a server that a failed "beforeStop" may have drained does not stop without an order', () => {
    const member = new ClusterMember({ beforeStop: true })
    hang(member, true)
    member.answer('hand-over', { ok: false, reason: 'no' })
    hang(member, false)
    member.passes(3_600_000)
    member.exchange()
    assert.deepEqual([member.pending, conditionOf(member)], [[], 'stalled'])
  })
})

describe('an outage: a drain that takes long (SPEC X7)', () => {
  function draining(hooks: { afterAbort?: true }, limit: { drainMs?: number }): ClusterMember {
    const member = new ClusterMember()
    member.release({ beforeStop: true, ...hooks })
    member.prepare()
    member.answer('warm')
    for (let quarter = 0; quarter < 4; quarter++) {
      const outcome = { ok: false, declined: true, reason: 'not yet', ...limit }
      member.answer('hand-over', outcome)
      assert.deepEqual(
        [member.holdsPermit, member.shown.why?.kind, conditionOf(member)],
        [true, 'beforeStop', undefined]
      )
      member.passes((limit.drainMs ?? 600_000) / 4)
    }
    return member
  }

  for (const limit of [{}, { drainMs: 20_000 }])
    it(`X7: the member keeps the permit for ${limit.drainMs ?? 600_000} ms, reverses the drain, and lets the others go first`, () => {
      const member = draining({ afterAbort: true }, limit)
      assert.equal(member.holdsPermit, true)
      member.answerAll('after-abort', 'copy')
      member.passes(29_000)
      assert.equal(member.peer.queries.permit.asking, 0)
      member.passes(1_000)
      member.exchange()
      member.answerAll('warm', 'hand-over', 'drain')
    })

  it('X22: an order does not lapse during a drain that only its restart can reverse', () => {
    const member = new ClusterMember({ beforeStop: true })
    orderChecked(member)
    member.decline('hand-over')
    assert.equal(Math.round((turnOf(member)!.deadline! - turnOf(member)!.since) / 60), 10)
    member.passes(3_600_000)
    assert.deepEqual([outcomeOf(member), conditionOf(member), turnOf(member)?.hasFailed], [undefined, 'stalled', true])
    assert.equal(turnOf(member)!.deadline, undefined)
    member.answer('hand-over')
    completeRestart(member)
  })

  it('X7: without "afterAbort" it keeps asking, and reports that', () => {
    const member = draining({}, {})
    assert.deepEqual([member.pending, member.holdsPermit, conditionOf(member)], [['hand-over'], true, 'stalled'])
  })
})

/** Each function brings a member into a stage that does not end by itself, and returns the way out. */
const STUCK: Record<Stage, Record<string, (member: ClusterMember) => () => void>> = {
  waiting: {
    'a cancelled request': (member) => {
      member.others({ denies: true })
      request(member)
      return () => request(member, null)
    },
    'a forced restart': (member) => {
      unready(member).others({ denies: true })
      orderChecked(member)
      return () => {
        force(member)
        member.answer('check')
        completeRestart(member)
      }
    }
  },
  'handing over': {
    'an abort': (member) => {
      const { hash } = member.release(DRAINS)
      member.prepare()
      member.answer('warm')
      member.decline('hand-over')
      return () => {
        member.state({ what: 'abort', target: hash })
        member.answerAll('after-abort', 'abandon')
      }
    },
    'the end of the turn': (member) => {
      request(member)
      member.decline('hand-over')
      assert.equal(member.peer.queries.turn?.held, undefined)
      return () => {
        request(member, null)
        member.answer('after-abort')
      }
    },
    'a forced restart': (member) => {
      orderChecked(member)
      member.decline('hand-over')
      return () => {
        force(member)
        member.answer('check')
        completeRestart(member)
      }
    }
  },
  working: {
    'the end of the turn': (member) => {
      request(member)
      member.answer('hand-over')
      return () => {
        request(member, null)
        member.answer('after-abort')
        stayReady(member)
      }
    }
  },
  reversing: {
    'a restart': (member) => {
      breakReversal(member)
      return () => {
        orderChecked(member)
        member.answer('hand-over')
        completeRestart(member)
      }
    },
    'an ordinary version': (member) => {
      breakReversal(member)
      return () => {
        member.upgrade()
        stayReady(member)
      }
    }
  },
  recovering: {
    'the restart of a member that flaps after its upgrade': (member) => {
      member.minReady = { firstMs: 60_000, othersMs: 1_000 }
      member.upgrade()
      for (const isReady of [false, true, false, true, false, true]) member.probe(isReady)
      assert.equal(conditionOf(member), 'stalled')
      return () => {
        orderChecked(member)
        member.answerAll('drain', 'start')
        member.probe(true, 60_000)
        stayReady(member)
      }
    },
    'the rollback of a member that is leaving after a failed restart': (member) => {
      const faulty = member.upgrade()
      orderChecked(member)
      member.answerAll('drain', 'start')
      reportOverdue(unready(member))
      member.changeRoster([B, C])
      // A peer that is leaving accepts no injection.
      member.release({}, [faulty], 1)
      member.state({ what: 'leave', peer: 'peer-a' })
      return () => {
        member.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
        member.probe(true)
        stayReady(member)
      }
    }
  }
}

function breakReversal(member: ClusterMember): void {
  request(member)
  member.answer('hand-over')
  request(member, null)
  member.answer('after-abort', { ok: false, reason: 'a typing error' })
  assert.equal(conditionOf(member), 'stalled')
}

describe('an outage: the ways out (SPEC X21)', () => {
  it('P12: a peer that restarts without its group does not stop under the permit on its disk', () => {
    const member = new ClusterMember()
    member.release()
    member.prepare()
    assert.deepEqual([member.holdsPermit, member.pending], [true, ['warm']])
    member.restart({ group: null })
    member.hearDigest()
    member.answerAll('clean', 'start')
    member.probe(true)
    member.prepare()
    member.assertWaits('permit')
    assert.match(member.shown.reason, /start the peer with --group/)
  })

  for (const stage of Object.keys(STAGES) as Stage[])
    for (const [way, enter] of Object.entries(STUCK[stage]))
      it(`X21: ${way} leads out of "${stage}", without a new permit`, () => {
        const member = new ClusterMember(DRAINS)
        const leave = enter(member)
        const { attempt } = member.peer.queries.permit
        assert.deepEqual([stageOf(member), member.holdsPermit], [stage, stage !== 'waiting'])
        leave()
        assert.deepEqual(
          [stageOf(member), member.peer.queries.permit.asking, member.peer.queries.permit.attempt],
          ['waiting', 0, attempt]
        )
      })

  it('X7: a server whose hook has not agreed and cannot be reversed keeps running, and keeps the permit', () => {
    const member = new ClusterMember({ beforeStop: true })
    request(member)
    member.decline('hand-over')
    request(member, null)
    member.passes(86_400_000)
    assert.deepEqual([member.pending, member.holdsPermit, conditionOf(member)], [[], true, 'stalled'])
    force(member)
    member.answer('check')
    completeRestart(member)
  })

  it('X21: a rollback waits while a command works on the host, and then inherits its permit', () => {
    const member = new ClusterMember()
    const faulty = member.upgrade()
    request(member)
    unready(member).release({}, [faulty])
    assert.deepEqual(member.pending, [])
    const { attempt } = member.peer.queries.permit
    request(member, null)
    member.answerAll('warm', 'drain')
    assert.deepEqual([member.holdsPermit, member.peer.queries.permit.attempt], [true, attempt])
  })

  it('X7: a unit stays marked as drained until it has stopped', () => {
    const member = new ClusterMember(DRAINS, UNIT)
    orderChecked(member)
    member.answer('hand-over')
    member.reboot()
    assert.deepEqual([member.pending, member.holdsPermit], [['after-abort'], true])
  })

  it('X7: a failed "afterAbort" that began before the server was ready is simply retried', () => {
    const member = new ClusterMember(DRAINS, UNIT)
    orderChecked(member)
    member.answer('hand-over')
    member.reboot()
    assert.deepEqual([member.pending, member.shown.serving], [['after-abort'], false])
    member.probe(true)
    member.answer('after-abort', { ok: false, reason: 'connection refused' })
    assert.notEqual(conditionOf(member), 'stalled')
    member.passes(1_000)
    member.answer('after-abort', { ok: false, reason: 'a typing error' })
    assert.equal(conditionOf(member), 'stalled')
  })

  it('X7: a drained unit restarts after a restart of its peer, but not a second time after a reboot', () => {
    const pendingAfter = (run: string) => {
      const member = new ClusterMember({ beforeStop: true }, UNIT)
      member.unitRun = 'first'
      member.probe(true)
      request(member)
      member.answer('hand-over')
      member.reboot()
      request(member, null)
      member.unitRun = run
      member.probe(true)
      return member.pending
    }
    assert.deepEqual([pendingAfter('first'), pendingAfter('second')], [['drain'], []])
  })

  it('X21, P12: a permit that a new roster cannot confirm is exchanged for a new one, so that a drained unit can restart', () => {
    const member = new ClusterMember({ beforeStop: true }, UNIT)
    request(member)
    member.answer('hand-over')
    member.changeRoster()
    member.reboot()
    member.probe(true)
    assert.deepEqual([member.holdsPermit, member.shown.serving], [true, false])
    request(member, null)
    assert.deepEqual([member.holdsPermit, member.peer.queries.permit.askedUnder], [true, 2])
    completeRestart(member)
  })

  it('X7, X24: a drained unit without its permit still counts as down after a forced maintenance', () => {
    const member = new ClusterMember({ beforeStop: true }, UNIT)
    request(member)
    member.others({ denies: true })
    member.changeRoster()
    member.reboot()
    member.probe(true)
    request(member, { id: 'second' })
    assert.equal(member.holdsPermit, false)
    request(member, { id: 'forced', isForced: true })
    request(member, null)
    member.probe(true)
    member.passes(600_000)
    assert.deepEqual([stageOf(member), conditionOf(member), member.shown.serving], ['reversing', 'stalled', false])
  })
})

describe('an outage: what follows the work (SPEC X21)', () => {
  /** Aborts a version without `afterAbort` while its `beforeStop` hook is running. */
  function abortDuringDrain(member: ClusterMember, unavailable = 1): void {
    const { hash } = member.inject(
      scheduleOf({ kind: 'rolling', by: 'group', unavailable }, { kind: 'server', beforeStop: true })
    )
    member.exchange()
    member.prepare()
    member.answer('warm')
    member.state({ what: 'abort', target: hash })
  }

  it('X7: the restart that reverses an aborted upgrade has a minimum ready time', () => {
    const member = new ClusterMember()
    abortDuringDrain(member)
    member.answerAll('hand-over', 'abandon', 'drain')
    assert.equal(member.shown.reason, 'is restarting')
    member.answer('start')
    member.probe(true)
    assert.deepEqual([member.pending, member.holdsPermit], [[], true])
    stayReady(member)
  })

  it('X21: of two drained members that hold permits at once, the one with the lower id restarts first', () => {
    const member = new ClusterMember()
    const lower = 'peer-0'
    member.others({}, [lower])
    member.changeRoster([lower, 'peer-a', B, C])
    member.connect()
    abortDuringDrain(member, 2)
    member.others({ holds: true }, [lower])
    member.answerAll('hand-over', 'abandon')
    member.others({ holds: true }, [B])
    assert.deepEqual([stageOf(member), member.pending], ['reversing', []])
    member.others({}, [lower])
    assert.deepEqual(member.pending, ['drain'])
  })

  it('X7: after a failed "beforeStop" without "afterAbort", only a forced restart gets past the hook', () => {
    const member = new ClusterMember({ beforeStop: true })
    for (let tries = 0; tries < 2; tries++) {
      orderChecked(member)
      member.answer('hand-over', { ok: false, reason: 'a typing error' })
      assert.deepEqual([member.pending, member.holdsPermit, conditionOf(member)], [[], true, 'stalled'])
    }
    force(member)
    member.answer('check')
    completeRestart(member)
  })

  it('X21: a member that has flapped is no longer stalled after a steady minute, and declines a forced order', () => {
    const member = new ClusterMember()
    member.minReady = { firstMs: 3_600_000, othersMs: 1_000 }
    member.upgrade()
    for (const isReady of [false, true, false, true, false, true]) member.probe(isReady)
    member.passes(59_000)
    assert.equal(conditionOf(member), 'stalled')
    member.passes(1_000)
    force(member)
    assert.deepEqual([conditionOf(member), member.holdsPermit, outcomeOf(member)], [undefined, true, 'not down'])
  })

  for (const needsPermit of [false, true])
    it(`X21: next to an unready server, another object upgrades ${needsPermit ? 'under the permit once the server is overdue' : 'at once if it needs no permit'}`, () => {
      const member = new ClusterMember()
      const versionOfOther = (): number => {
        for (member.exchange(); member.pending.length > 0; member.exchange()) member.answerNext()
        return Object.entries(member.peer.queries.versionVector).find(([name]) => name !== OBJECT)![1].version
      }
      const releaseOther = (schedule: Schedule): number => {
        const { bytes, version, manifest } = member.world.makeEntry({
          lineages: ['B'],
          schedule,
          pieces: 1,
          future: false,
          past: false
        })
        if (version === 3) Object.assign(manifest.classes[0]!, { from: null, transform: null })
        member.submit('entry', bytes)
        return versionOfOther()
      }
      member.release()
      member.install()
      assert.equal(releaseOther(scheduleOf()), 3)
      const schedule = needsPermit ? scheduleOf({ kind: 'rolling', by: 'group', unavailable: 1 }) : scheduleOf()
      assert.equal(releaseOther(schedule), needsPermit ? 3 : 4)
      reportOverdue(member)
      assert.deepEqual([versionOfOther(), member.holdsPermit, conditionOf(member)], [4, true, 'stalled'])
    })

  it('X21: a unit without a group continues an upgrade of release 0.3.0, which has stored no outage', () => {
    const lone = new LonePeer()
    const schedule = scheduleOf({ kind: 'server' }, { kind: 'unit', name: UNIT })
    lone.past = false
    lone.inject(schedule)
    lone.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
    lone.inject(schedule)
    lone.answerAll('warm', 'drain')
    lone.durable.delete(OUTAGE)
    lone.restart()
    lone.answerAll('abandon', 'transform', 'prove', 'serve')
    assert.equal(lone.peer.queries.versionVector[OBJECT]!.version, 2)
  })
})
