/** What counts as a fault of a unit that maintenance stops, starts or repairs (SPEC X35, C65). */
import assert from 'node:assert/strict'
import type { EventOf } from '../../../../../src/overlay/protocol/events.ts'
import { OBJECT } from '../../lone-peer.ts'
import { ClusterMember } from '../cluster-member.ts'
import { request, stayReady, turnOf } from '../turn-steps.ts'

const NOTICE_MS = 10_000
const STARTING = ['ready', undefined, undefined]
const STOPPED = { hasNoProcess: true, overdue: true } as const

describe('a unit under maintenance', () => {
  let member: ClusterMember

  function exit(interrupted: boolean): void {
    const { attempt } = member.peer.queries.objects.get(OBJECT)!.state.current!
    member.step({ type: 'died', object: OBJECT, attempt, reason: 'it has ended', interrupted })
    for (let waits = 0; member.pending.length === 0 && waits < 30; waits++) member.passes(1_000)
    member.answer('start')
  }
  function report(seen: Partial<EventOf<'readiness'>> = {}): void {
    member.step({ type: 'readiness', object: OBJECT, version: 1, ready: false, overdue: false, reason: 'no', ...seen })
    member.exchange()
  }
  /** A record without the kind `ready` shows a fault. */
  const shown = () => [member.shown.why?.kind, turnOf(member)?.hasFailed, member.shown.crashes]

  beforeEach(() => {
    member = new ClusterMember({}, 'db.service')
  })

  for (const isSeenLate of [false, true])
    it(`X35: a restart that is seen ${isSeenLate ? 'after' : 'during'} the work has the time for a start`, () => {
      request(member)
      // A server may take longer to stop than a lapse may last.
      report({ overdue: true })
      if (isSeenLate) request(member, null)
      exit(true)
      request(member, null)
      report()
      member.passes(3 * NOTICE_MS)
      assert.deepEqual(shown(), STARTING)
      member.probe(true)
      stayReady(member)
    })

  it('X35: a unit that the work stops and starts again has no fault, even if its start is seen only afterwards', () => {
    request(member)
    exit(true)
    report(STOPPED)
    member.passes(30 * NOTICE_MS)
    request(member, null)
    assert.deepEqual(shown(), STARTING)
    report()
    member.passes(3 * NOTICE_MS)
    assert.deepEqual(shown(), STARTING)
  })

  it('X35: a unit that stays stopped, misses its time for a start, or crashes has a fault', () => {
    const failures = [
      () => {
        report(STOPPED)
        request(member, null)
        member.passes(NOTICE_MS)
      },
      () => {
        request(member, null)
        member.passes(3 * NOTICE_MS)
        report({ overdue: true })
      },
      () => {
        exit(false)
        request(member, null)
      }
    ]
    for (const fail of failures) {
      member = new ClusterMember({}, 'db.service')
      request(member)
      exit(true)
      fail()
      assert.deepEqual(shown(), [undefined, true, undefined])
    }
  })

  it('X35: a watchdog that keeps restarting an unready unit after the work does not hide its fault', () => {
    const restart = () => {
      member.passes(3 * NOTICE_MS)
      exit(true)
      report()
    }
    request(member)
    report()
    request(member, null)
    restart()
    assert.deepEqual(shown(), STARTING)
    restart()
    assert.deepEqual(shown(), [undefined, true, undefined])
  })

  it('C65: only the crashes after a repair count, also when the peer restarts', () => {
    for (let crashes = 0; crashes < 3; crashes++) exit(false)
    report(STOPPED)
    request(member)
    request(member, null)
    report()
    assert.deepEqual(shown(), [undefined, true, 3])
    member.step({ type: 'repaired', object: OBJECT })
    assert.deepEqual(shown(), STARTING)
    member.reboot()
    assert.equal(member.shown.crashes, undefined)
    exit(false)
    exit(false)
    assert.deepEqual(shown(), [undefined, true, 2])
  })

  it('C65: a unit that a repair has left stopped keeps its fault', () => {
    exit(false)
    report(STOPPED)
    request(member)
    request(member, null)
    member.step({ type: 'repaired', object: OBJECT })
    member.passes(NOTICE_MS)
    assert.deepEqual(shown(), [undefined, true, undefined])
  })
})
