import assert from 'node:assert/strict'
import { ClockSkew } from '../../../../../src/overlay/gossip/clock-skew.ts'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import { after, all, at, lock, quiet } from '../../../../../src/schedule/dsl.ts'
import type { StatementSet } from '../../../../../src/statements/statement-set.ts'
import { contextOf } from '../../context.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const MINUTE = 60_000
const HOUR_MS = 60 * MINUTE
/** The time for which the statements of a lone peer are valid. */
const PAUSE_MS = 1e9
const waitKind = (peer: LonePeer) => peer.peer.queries.objects.get(OBJECT)!.record().why?.kind
const reason = (peer: LonePeer) => peer.peer.queries.objects.get(OBJECT)!.reason
const names = (peer: LonePeer) => peer.commands.map(({ command }) => command)
const answers = (effects: Effect[]) => effects.flatMap((one) => (one.type === 'answer' ? [one] : []))
const hold = (peer: LonePeer, name: string, forMs: number) =>
  answers(peer.step({ type: 'lock', request: 5, name, reason: 'a backup runs', forMs }))[0]!

/** The value of `now` at which the clocks are checked. The host's clock was correct when the peer started. */
const NOW = Date.UTC(2027, 5, 1)
const YEAR = 365 * 24 * 60 * MINUTE
const names9 = Array.from({ length: 9 }, (_, index) => `peer-${index}`)

/** Creates a clock whose neighbours are ahead of it by the given offsets. */
function clockAmong(aheadMs: readonly number[], { now = NOW, signedAt = 0 } = {}) {
  const given = { neighbours: names9, statements: { signedAt } as StatementSet }
  const context = contextOf('peer-self', {}, given)
  const clock = new ClockSkew(context)
  clock.tick(now)
  for (const [index, ahead] of aheadMs.entries()) clock.onPeerTime(names9[index]!, now + ahead, now)
  const alarms = () => context.outbox.drain().flatMap((effect) => (effect.type === 'alarm' ? [effect.text] : []))
  return { context, clock, alarms }
}
const heard = (...aheadMs: number[]) => clockAmong(aheadMs).clock

describe('the clock of a peer (SPEC S27)', () => {
  it('S27: the clock is doubted if it is more than five minutes from the median of at least three neighbours', () => {
    assert.equal(heard(6 * MINUTE, 6 * MINUTE).problem(NOW), undefined)
    const behind = heard(6 * MINUTE, 6 * MINUTE, 0)
    assert.equal(behind.problem(NOW), 'the clock of this peer is 6m behind the clocks of 3 neighbours')
    assert.match(heard(-9 * MINUTE, -8 * MINUTE, -8 * MINUTE, 0).problem(NOW)!, / 8m ahead .* 4 /)
    assert.equal(heard(0, 0, 9 * MINUTE).problem(NOW), undefined)
    assert.equal(heard(5 * MINUTE, 5 * MINUTE, 5 * MINUTE).problem(NOW), undefined)
    assert.match(clockAmong([], { now: 5 * MINUTE }).clock.problem(5 * MINUTE)!, /shows 1970-01-01$/)
  })

  it('S27: a change is reported when a doubt starts or ends, but not while it lasts', () => {
    const { context, clock } = clockAmong([9 * MINUTE, 9 * MINUTE])
    const changed = () => {
      const isReported = context.changes.has('conditions')
      context.changes.clear()
      return isReported
    }
    changed()
    clock.onPeerTime('peer-2', NOW + 9 * MINUTE, NOW)
    assert.ok(changed())
    clock.onPeerTime('peer-3', NOW + 9 * MINUTE, NOW)
    assert.ok(!changed())
    for (const peer of ['peer-0', 'peer-1', 'peer-2']) clock.onPeerTime(peer, NOW, NOW)
    assert.ok(changed())
  })

  it('S27: a doubt that started when a neighbour disconnected is reported when it ends', () => {
    const { context, clock } = clockAmong([0, 0, 0, 9 * MINUTE, 9 * MINUTE])
    for (const peer of ['peer-0', 'peer-1']) clock.forget(peer)
    assert.notEqual(clock.problem(NOW), undefined)
    context.changes.clear()
    clock.onPeerTime('peer-3', NOW, NOW)
    assert.ok(context.changes.has('conditions'))
  })

  it('S27: neighbours can prolong a pause but not end it, and with fewer than three the latest clock counts', () => {
    const over = (...aheadMs: number[]) => heard(...aheadMs).fleetTime(NOW) - NOW
    assert.equal(over(-9 * MINUTE, -9 * MINUTE, -9 * MINUTE), -9 * MINUTE)
    assert.equal(over(9 * MINUTE, 9 * MINUTE, 9 * MINUTE), 0)
    assert.equal(over(-MINUTE, -MINUTE, -MINUTE), 0)
    assert.equal(over(-9 * MINUTE), -9 * MINUTE)
    assert.equal(over(-9 * MINUTE, 0), 0)
    assert.equal(over(-30 * YEAR, -40 * YEAR, -40 * YEAR), 0, 'a clock without a battery says nothing')
  })

  it('S27: no pause expires before a neighbour has sent its time or has had time to send it', () => {
    const { context, clock } = clockAmong([])
    assert.equal(clock.fleetTime(NOW), Number.NEGATIVE_INFINITY)
    assert.equal(clock.tick(NOW + 1), NOW + 15_000)
    context.changes.clear()
    clock.tick(NOW + 15_000)
    assert.equal(clock.fleetTime(NOW + 15_000), NOW + 15_000)
    assert.ok(context.changes.has('conditions'), 'what waits for it goes on')
  })

  it('S27: only neighbours count, for as long as they are connected', () => {
    const wrong = heard(9 * MINUTE, 9 * MINUTE)
    wrong.onPeerTime('stranger', NOW + 9 * MINUTE, NOW)
    wrong.onPeerTime('peer-7', undefined, NOW)
    assert.equal(wrong.problem(NOW), undefined)
    wrong.onPeerTime('peer-8', NOW + 9 * MINUTE, NOW)
    assert.ok(wrong.problem(NOW) !== undefined)
    wrong.forget('peer-0')
    assert.equal(wrong.problem(NOW), undefined)
  })
})

describe("the host's clock, set while the peer runs (SPEC D21)", () => {
  const EARLY = 5 * MINUTE
  const RIGHT = NOW - EARLY
  /** Returns how far the peer's time moves when the host's clock moves by `byMs`. */
  const taken = (byMs: number, aheadMs: readonly number[], init = {}) => {
    const { context, clock, alarms } = clockAmong(aheadMs, init)
    const { now = NOW } = init as { now?: number }
    clock.onHostClock(byMs, now)
    return { movedMs: context.clockAheadMs, context, clock, alarms }
  }

  it('D21: the change is adopted only if the median of three neighbours agrees', () => {
    const hour = 60 * MINUTE
    const near = 60 * MINUTE + 1000
    assert.equal(taken(hour, [near, near, 0]).movedMs, hour)
    assert.equal(taken(hour, [near, 0, 0]).movedMs, 0)
    assert.equal(taken(-hour, [-near, -near, -near]).movedMs, -hour)
    assert.equal(
      taken(RIGHT, [RIGHT, RIGHT, 0, 0, 0], { now: EARLY }).movedMs,
      RIGHT,
      'three without a battery say nothing'
    )
  })

  it('D21: with fewer neighbours, it is adopted if it is later than all signatures, unless they all agree with the old time', () => {
    const signedAt = NOW - YEAR
    assert.equal(taken(RIGHT, [], { now: EARLY }).movedMs, RIGHT)
    assert.equal(taken(RIGHT, [0, 0], { now: EARLY, signedAt }).movedMs, RIGHT)
    assert.equal(taken(-YEAR / 2, [], { signedAt }).movedMs, -YEAR / 2)
    assert.equal(taken(-2 * YEAR, [], { signedAt }).movedMs, 0)
    assert.equal(taken(YEAR, [0, 1000]).movedMs, 0)
    assert.equal(taken(YEAR, [YEAR, 0]).movedMs, YEAR)
  })

  it("D21: a rejected change is checked again and reported once, and other peers are sent the host's time", () => {
    const { context, clock, alarms } = taken(60 * MINUTE, [0, 0, 0])
    assert.equal(clock.hostTimeAt(NOW), NOW + 60 * MINUTE)
    for (let minute = 1; minute <= 10; minute++)
      assert.equal(clock.tick(NOW + minute * MINUTE), NOW + (minute + 1) * MINUTE)
    assert.deepEqual(alarms(), [
      "the host's clock jumped 60m forward, but this peer ignores the change because its neighbours' clocks disagree with the new time; correct the host's clock"
    ])
    const later = NOW + 11 * MINUTE
    for (const peer of ['peer-0', 'peer-1']) clock.onPeerTime(peer, later + 60 * MINUTE, later)
    assert.equal(context.timeAt(later), later + 60 * MINUTE)
    assert.equal(clock.tick(later), Number.POSITIVE_INFINITY)
  })
})

describe('a peer whose clock was wrong at the start, or is set (SPEC D21, S27)', () => {
  const early = () => {
    const lone = new LonePeer()
    lone.now = 5 * MINUTE
    lone.load()
    lone.step({ type: 'boot', bundles: [] })
    lone.installed()
    return lone
  }
  const RIGHT = NOW - 5 * MINUTE

  it('D21: durations are not affected: a soak continues, a lock stays held, and no timer is late', () => {
    const lone = early()
    hold(lone, 'backup', 3_600_000)
    lone.inject({ when: all(after({ delay: '20m' }), lock({ timeout: '2h' })), constraints: [] })
    lone.passes(10 * MINUTE)
    lone.step({ type: 'clock', aheadMs: RIGHT })
    assert.equal(lone.peer.queries.timeAt(lone.now), lone.now + RIGHT)
    assert.match(reason(lone), /^waits until 2027-06-01T00:20:00Z, 20m in all/)
    lone.passes(10 * MINUTE)
    assert.match(reason(lone), /"backup"/)
    assert.deepEqual(
      lone.peer.queries.locks.map(({ until }) => until),
      [5 * MINUTE + 3_600_000 + RIGHT]
    )
    // The stored expiry uses the corrected time too.
    lone.now += RIGHT
    lone.restart()
    lone.answerAll('clean', 'start')
    assert.equal(lone.peer.queries.locks.length, 1)
    lone.passes(40 * MINUTE)
    assert.deepEqual(names(lone), ['warm'])
  })

  it('D21: a wait for a point in time follows the new time', () => {
    const lone = early()
    lone.inject({ when: at('2027-06-01T01:00:00Z'), constraints: [] })
    assert.match(reason(lone), /shows 1970-01-01/)
    lone.step({ type: 'clock', aheadMs: RIGHT })
    assert.match(reason(lone), /2027-06-01T01:00:00Z/)
    lone.passes(61 * MINUTE)
    assert.deepEqual(names(lone), ['warm'])
  })

  it('D21: the time since which an object has been in its phase is adjusted', () => {
    const lone = early()
    lone.step({ type: 'clock', aheadMs: RIGHT })
    assert.equal(lone.peer.queries.versionVector[OBJECT]!.since, Math.floor(NOW / 1000))
  })

  /** Creates a serving peer whose neighbours' clocks are ahead by the given offsets. */
  function among(...aheadMs: number[]) {
    const lone = new LonePeer()
    lone.now = NOW
    lone.load()
    lone.step({ type: 'boot', bundles: [] })
    lone.installed()
    for (const [at, ms] of aheadMs.entries()) {
      const from = `peer-${at}`
      lone.step({ type: 'connected', peer: from })
      lone.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
      const head = { version: 1, hash: '' }
      const said = { kind: 'summary' as const, head, statements: '', records: '', census: '', time: lone.now + ms }
      lone.step({ type: 'message', from, message: said })
    }
    const leave = () => {
      for (const at of aheadMs.keys()) lone.step({ type: 'disconnected', peer: `peer-${at}` })
    }
    return { lone, leave }
  }

  it('S27: a doubt ends when the neighbours that raised it disconnect', () => {
    const { lone, leave } = among(HOUR_MS, HOUR_MS, HOUR_MS)
    lone.inject({ when: at('2027-05-01T00:00:00Z'), constraints: [] })
    assert.match(reason(lone), / 60m behind .* 3 /)
    leave()
    assert.deepEqual(names(lone), ['warm'])
  })

  it('S27: a pause that slow clocks prolong ends when those neighbours disconnect', () => {
    const { lone, leave } = among(-HOUR_MS, -HOUR_MS, -HOUR_MS)
    lone.state({ what: 'pause', target: null })
    lone.inject()
    lone.passes(PAUSE_MS + MINUTE)
    assert.equal(waitKind(lone), 'pause')
    leave()
    assert.deepEqual(names(lone), ['warm'])
  })

  it("S27: a pause ends by the clocks of the neighbours if the peer's own clock is ahead", () => {
    const lone = new LonePeer()
    lone.now = NOW
    lone.load()
    lone.step({ type: 'boot', bundles: [] })
    lone.installed()
    lone.state({ what: 'pause', target: null })
    const summary = (from: string, time: number) => {
      const head = { version: 1, hash: '' }
      const said = { kind: 'summary' as const, head, statements: '', records: '', census: '', time }
      lone.step({ type: 'message', from, message: said })
    }
    for (const from of ['peer-m', 'peer-n']) {
      lone.step({ type: 'connected', peer: from })
      lone.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
      summary(from, lone.now)
    }
    lone.inject()
    // The host's clock jumps ahead. The change is rejected, because two neighbours agree with the old time.
    lone.step({ type: 'clock', aheadMs: 2 * PAUSE_MS })
    assert.equal(waitKind(lone), 'pause')
    // A new process starts with the wrong time, but does not skip the pause either.
    lone.now += 2 * PAUSE_MS
    lone.restart()
    lone.answerAll('clean', 'start')
    assert.equal(waitKind(lone), 'pause')
    for (const from of ['peer-m', 'peer-n']) {
      lone.step({ type: 'connected', peer: from })
      lone.step({ type: 'message', from, message: { kind: 'neighbour', what: 'ask', urgent: true } })
      summary(from, lone.now - 2 * PAUSE_MS)
    }
    lone.passes(MINUTE)
    assert.equal(waitKind(lone), 'pause')
    lone.passes(PAUSE_MS)
    assert.deepEqual(names(lone), ['warm'])
  })
})

describe('locks of local programs', () => {
  it('a lock delays an upgrade whose schedule checks locks, across restarts, until it is released', () => {
    const peer = new LonePeer()
    peer.installed()
    assert.equal(hold(peer, 'backup', 3_600_000).ok, true)
    peer.inject({ when: lock({ timeout: '2h' }), constraints: [] })
    assert.equal(reason(peer), 'waits for lock "backup" (a backup runs), until 2027-01-01T02:00:00Z at the latest')
    peer.restart()
    peer.answerAll('clean', 'start')
    assert.equal(waitKind(peer), 'lock')
    const [unknown] = answers(peer.step({ type: 'unlock', request: 6, name: 'other' }))
    assert.ok(unknown?.ok === false && unknown.refusal === 'Usage' && /: backup$/.test(unknown.text))
    assert.equal(answers(peer.step({ type: 'unlock', request: 7, name: 'backup' }))[0]?.ok, true)
    assert.deepEqual(names(peer), ['warm'])
  })

  it('each lock expires by itself, and the upgrade then continues without another event', () => {
    const peer = new LonePeer()
    peer.installed()
    hold(peer, 'backup', 600_000)
    const effects = peer.step({ type: 'wake' })
    peer.inject({ when: lock({ timeout: '2h' }), constraints: [] })
    assert.ok(effects.every((one) => one.type !== 'wake' || one.at <= peer.now + 600_000))
    peer.passes(599_000)
    assert.deepEqual(names(peer), [])
    peer.passes(1_001)
    assert.deepEqual(names(peer), ['warm'])
    assert.deepEqual(peer.peer.queries.locks, [])
  })

  it('the number of locks is limited, and acquiring a lock again renews it', () => {
    const peer = new LonePeer()
    for (let index = 0; index < 16; index++) assert.equal(hold(peer, `lock-${index}`, 1000).ok, true)
    const refused = hold(peer, 'one more', 1000)
    assert.ok(!refused.ok && refused.refusal === 'Usage')
    assert.equal(hold(peer, 'lock-3', 5000).ok, true)
    peer.passes(1001)
    assert.deepEqual(
      peer.peer.queries.locks.map(({ name }) => name),
      ['lock-3']
    )
  })
})

describe('the load of a node', () => {
  it('the load is measured only while a schedule uses it', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.inject({ when: quiet({ loadBelow: 5, for: '1m' }), constraints: [] })
    assert.deepEqual(peer.watched, [5])
    assert.equal(reason(peer), 'waits for the first measurement of its load')
    peer.step({ type: 'load', below: 5, quiet: false })
    assert.equal(peer.peer.queries.objects.get(OBJECT)!.record().why?.kind, 'quiet')
    assert.match(reason(peer), / 5 calls/)
    peer.step({ type: 'load', below: 5, quiet: true })
    peer.passes(30_000)
    peer.step({ type: 'load', below: 5, quiet: false })
    peer.step({ type: 'load', below: 5, quiet: true })
    peer.passes(59_999)
    assert.deepEqual(names(peer), [])
    peer.passes(1)
    assert.deepEqual(names(peer), ['warm'])
    peer.step({ type: 'load', below: 5, quiet: false })
    peer.answer('warm')
    assert.deepEqual(names(peer), ['copy'], 'the load rose while the new code was imported')
    peer.answer('copy')
    peer.step({ type: 'load', below: 5, quiet: true })
    peer.passes(60_000)
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    peer.now += 601_000
    peer.step({ type: 'wake' })
    assert.deepEqual(peer.watched, [])
  })

  it('a schedule that waits for the load is notified however long that takes, even if nothing else happens', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.inject({ when: quiet({ loadBelow: 5, for: '1m' }), constraints: [] })
    peer.step({ type: 'load', below: 5, quiet: false })
    // Deliver only the wake events that the peer requests.
    const end = peer.now + 3 * 3_600_000
    let at = peer.now
    const hear = (effects: Effect[]) => {
      for (const one of effects) if (one.type === 'wake') at = one.at
    }
    hear(peer.step({ type: 'wake' }))
    for (let wakes = 0; at < end && wakes < 1000; wakes++) {
      peer.now = Math.max(at, peer.now + 1)
      hear(peer.step({ type: 'wake' }))
      assert.deepEqual(peer.watched, [5])
    }
    peer.step({ type: 'load', below: 5, quiet: true })
    peer.passes(60_000)
    assert.deepEqual(names(peer), ['warm'])
  })
})
