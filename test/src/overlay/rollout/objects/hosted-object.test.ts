import assert from 'node:assert/strict'
import { MOST_INTERRUPTIONS } from '../../../../../src/overlay/protocol/lifecycle.ts'
import { defaultSchedule } from '../../../../../src/schedule/dsl.ts'
import { MILLION, type Schedule } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const names = (peer: LonePeer) => peer.commands.map((one) => one.command)
const object = (peer: LonePeer) => peer.peer.queries.objects.get(OBJECT)

/** Fails every start until the object waits for its next restart. */
function failStarts(peer: LonePeer): void {
  while (names(peer).includes('start')) peer.answer('start', { ok: false, reason: 'it exited' })
}

describe('broadcasts (SPEC O4)', () => {
  it('an entry with an unknown parent makes the peer pull once from its sender', () => {
    const peer = new LonePeer()
    peer.step({ type: 'connected', peer: 'peer-b' })
    const freely = { when: { kind: 'immediately' as const }, constraints: [] }
    const make = () => peer.world.makeEntry({ lineages: ['A'], schedule: freely, pieces: 1, future: true, past: true })
    make()
    const { bytes } = make()
    const hear = () => peer.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes })
    const asks = () => hear().filter((effect) => effect.type === 'send' && effect.message.kind === 'digest').length
    assert.deepEqual([asks(), asks()], [1, 0])
  })
})

describe('progress of a schedule (SPEC S3)', () => {
  it('is written at the start and every 15 minutes while it grows, and then no more', () => {
    const peer = new LonePeer()
    peer.installed()
    const common = { format: 1 as const, fleet: peer.world.fleet, sequence: 1, note: '' }
    const { bytes } = peer.world.makeStatement({ ...common, what: 'pause', target: null }, peer.now + 1e9)
    peer.step({ type: 'inject', request: 2, topic: 'statement', bytes })
    peer.inject({ when: { kind: 'after', delayMs: 3_000_000 }, constraints: [] })
    const writes = (minutes: number): number => {
      let count = 0
      for (let second = 0; second < 60 * minutes; second++) {
        peer.now += 1000
        count += peer.step({ type: 'wake' }).filter((effect) => effect.type === 'persist').length
      }
      return count
    }
    assert.equal(writes(61), 4, 'at 15, 30, 45 and 60 minutes, of which it waits for 50')
    assert.equal(writes(60), 0)
    assert.deepEqual(names(peer), [])
  })
})

describe('one object of a peer (SPEC L)', () => {
  it('L4: an object that dies between its commit and its first call is restarted', () => {
    const peer = new LonePeer()
    peer.inject()
    peer.answerAll('warm', 'transform', 'prove')
    // The process starts to serve and exits before the host reports the completion of `serve`.
    peer.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it was killed' })
    peer.answer('serve')
    assert.equal(peer.record?.objects[OBJECT]?.serving, false)
    peer.passes(60_000)
    peer.answerAll('start', 'clean')
    assert.equal(peer.record?.objects[OBJECT]?.serving, true)
    assert.equal(object(peer)?.state.phase.name, 'idle')
  })

  it('L4: a correction is installed although the old version has not started again after a failed upgrade', () => {
    const peer = new LonePeer()
    peer.installed()
    const faulty = peer.inject()
    peer.answerAll('warm', 'drain')
    peer.answer('transform', { ok: false, reason: 'it exited' })
    peer.answer('abandon')
    failStarts(peer)
    assert.equal(object(peer)?.state.phase.name, 'returning')
    peer.inject(undefined, [faulty])
    peer.answerAll('clean', 'warm', 'transform', 'prove', 'serve')
    assert.deepEqual([object(peer)?.state.current?.version, object(peer)?.isServing], [3, true])
  })

  it('L4: a correction is installed although the committed version has never served', () => {
    const peer = new LonePeer()
    const faulty = peer.inject()
    peer.answerAll('warm', 'transform', 'prove')
    peer.answer('serve', { ok: false, reason: 'it exited' })
    failStarts(peer)
    assert.equal(object(peer)?.state.phase.name, 'activating')
    peer.inject()
    peer.answerAll('clean', 'warm', 'transform', 'prove', 'serve')
    assert.deepEqual([object(peer)?.state.current?.version, object(peer)?.isServing], [faulty.version + 1, true])
  })

  it('T6: an object on a disputed branch keeps serving, also after a restart', () => {
    const peer = new LonePeer()
    peer.fork(peer.installed())
    assert.deepEqual(peer.alarms, ['Fork'])
    assert.equal(peer.peer.queries.resolve('Av1', 1)?.entry.hash, object(peer)?.state.current?.entry)
    peer.restart()
    assert.deepEqual(names(peer), ['clean', 'start'])
    peer.answerAll('clean', 'start')
    assert.equal(peer.record?.objects[OBJECT]?.serving, true)
  })

  it('R3: the entry that ended a fork is restored after a restart, even if it replaces an entry with the same version', () => {
    const peer = new LonePeer()
    peer.installed()
    const never = { when: { kind: 'manual' as const }, constraints: [] }
    const left = peer.inject(never)
    const deep = peer.inject(never)
    const right = peer.fork(left)
    const replaces = [left.hash, right.hash, deep.hash]
    const ways = [peer.world.entries[0]!, left, deep].map(({ hash }) => ({ entry: hash, transform: 'way.js' }))
    const classes = deep.manifest.classes.map((one) => ({ ...one, ways }))
    // This entry has the same version as `deep`, and its hash sorts first.
    const end = { parent: right.hash, hash: '1'.padStart(64, '0') }
    peer.fork(deep, { ...end, manifest: { ...deep.manifest, parent: right.hash, replaces, classes } })
    assert.equal(peer.peer.queries.log.head.hash, end.hash)
    peer.restart()
    assert.equal(peer.peer.queries.log.head.hash, end.hash)
  })

  it('L11: an abort ends the conversion of a state while its object serves', () => {
    const peer = new LonePeer()
    peer.installed()
    const { hash: target } = peer.inject()
    assert.deepEqual(names(peer), ['warm'])
    const common = { format: 1 as const, fleet: peer.world.fleet, sequence: 1, note: '' }
    const { bytes } = peer.world.makeStatement({ ...common, what: 'abort', target }, peer.now + 1e9)
    peer.step({ type: 'inject', request: 2, topic: 'statement', bytes })
    assert.equal(names(peer).at(-1), 'abandon')
    peer.answer('warm', { ok: false, reason: 'it was ended' })
    peer.answer('abandon')
    const { state, service } = object(peer)!
    assert.deepEqual([state.phase.name, service, state.failures], ['idle', 'serving', []])
  })

  for (const [when, before] of [
    ['before the old object stops', []],
    ['in the middle of the transform', ['warm', 'drain']]
  ] as const) {
    it(`if space runs out ${when}, the node rolls back, records no failure, and retries later`, () => {
      const peer = new LonePeer()
      peer.installed()
      peer.inject()
      peer.answerAll(...before)
      const noSpace = { ok: false, again: true, reason: 'the transform needs 9 bytes, 1 is free' }
      peer.answer(before.length === 0 ? 'warm' : 'transform', noSpace)
      peer.answerAll('abandon')
      if (before.length > 0) peer.answerAll('start', 'clean')
      assert.equal(peer.record?.objects[OBJECT]?.serving, true)
      assert.deepEqual(peer.record?.objects[OBJECT]?.failed, [])
      assert.match(object(peer)!.reason, /1 is free/)
      assert.deepEqual(names(peer), [])
      peer.passes(31_000)
      peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve')
      assert.equal(peer.record?.objects[OBJECT]?.version, 2)
    })
  }

  it('L2: a daemon that dies between the commit and the first call restarts with only the new version', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.inject()
    peer.answerAll('warm', 'drain', 'transform', 'prove')
    assert.equal(object(peer)?.state.phase.name, 'activating')
    peer.restart()
    const [clean, start] = peer.commands
    assert.ok(clean?.command === 'clean' && start?.command === 'start')
    assert.deepEqual([clean.keep, start.attempt, start.version], [2, 2, 2])
    peer.answerAll('clean', 'start', 'clean')
    assert.deepEqual([peer.record?.objects[OBJECT]?.version, object(peer)?.state.phase.name], [2, 'idle'])
  })

  for (const victim of ['daemon', 'object'] as const) {
    it(`L3: fetching: the ${victim} dies, and the old version serves while the bundle is fetched`, () => {
      const peer = new LonePeer()
      peer.installed()
      const freely = { when: { kind: 'immediately' as const }, constraints: [] }
      const { bytes, manifest } = peer.world.makeEntry({
        lineages: ['A'],
        schedule: freely,
        pieces: 1,
        future: true,
        past: true
      })
      peer.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes })
      assert.equal(object(peer)?.state.phase.name, 'fetching')
      if (victim === 'daemon') {
        peer.restart()
        peer.answerAll('clean', 'start')
      } else {
        peer.step({ type: 'died', object: OBJECT, attempt: 1, interrupted: true, reason: 'it was killed' })
        peer.passes(1_000)
        peer.answer('start')
      }
      const { serving, version, phase } = peer.record!.objects[OBJECT]!
      assert.deepEqual([serving, version, phase], [true, 1, 'fetching'])
      peer.step({ type: 'inject', request: 3, topic: 'entry', bytes })
      peer.step({ type: 'unpacked', bundle: manifest.bundle.sha256, ok: true, reason: '' })
      peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
      assert.equal(peer.record?.objects[OBJECT]?.version, 2)
    })
  }

  for (const [command, before, after] of [
    ['warm', [], ['abandon', 'warm']],
    ['transform', ['warm', 'drain'], ['abandon', 'transform']],
    ['prove', ['warm', 'drain', 'transform'], ['abandon', 'transform']]
  ] as const) {
    it(`L20: a ${command} whose process is killed from outside is repeated at once, a limited number of times`, () => {
      const peer = new LonePeer()
      peer.installed()
      peer.inject()
      peer.answerAll(...before)
      const attempts = new Set<number>()
      const interrupt = () => {
        if (command === 'prove' && peer.commands[0]?.command === 'transform') peer.answer('transform')
        const [next] = peer.commands
        attempts.add(next !== undefined && 'attempt' in next ? next.attempt : 0)
        peer.answer(command, { ok: false, interrupted: true, reason: 'it was killed by SIGKILL' })
      }
      for (let time = 1; time < MOST_INTERRUPTIONS; time++) {
        interrupt()
        assert.deepEqual(names(peer), after)
        assert.deepEqual(peer.record?.objects[OBJECT]?.failed, [])
        peer.answer('abandon')
      }
      interrupt()
      assert.equal(attempts.size, MOST_INTERRUPTIONS, 'every attempt is a fresh one')
      peer.answer('abandon')
      if (command !== 'warm') peer.answerAll('start', 'clean')
      const { version, serving, failed } = peer.record!.objects[OBJECT]!
      assert.deepEqual([version, serving, failed[0]?.version], [1, true, 2])
    })
  }

  it('L20: after an interruption the upgrade ends as if there had been none', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.inject()
    peer.answerAll('warm', 'drain')
    peer.answer('transform', { ok: false, interrupted: true, reason: 'it was killed by SIGKILL' })
    peer.answerAll('abandon', 'transform', 'prove', 'serve', 'clean')
    assert.equal(peer.record?.objects[OBJECT]?.version, 2)
    assert.equal(object(peer)?.state.interruptions, 0)
    assert.ok(peer.alarms.includes('UpgradeInterrupted'))
  })

  it('L20: a future SO whose start was killed from outside is started again by the next call', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.inject({ when: { kind: 'manual' }, constraints: [] })
    const want = () => peer.step({ type: 'wanted', object: OBJECT, version: 2 })
    want()
    peer.answer('simulate', { ok: false, interrupted: true, reason: 'it was killed by SIGKILL' })
    want()
    peer.step({ type: 'died', object: OBJECT, attempt: 1, interrupted: true, reason: 'it was killed by SIGKILL' })
    peer.passes(1_000)
    peer.answer('simulate', { ok: false, interrupted: true, reason: 'it was killed by SIGKILL' })
    peer.answer('start')
    want()
    peer.answer('simulate')
    assert.equal(peer.record?.objects[OBJECT]?.highest, 2)
  })

  it('hasten overrides the conditions of an upgrade, but not a pause of this peer', () => {
    const peer = new LonePeer()
    peer.installed()
    const entry = peer.inject({ when: { kind: 'never' }, constraints: [] })
    assert.equal(object(peer)!.record().why?.kind, 'never')
    peer.state({ what: 'pause', target: null, of: { peer: 'peer-a' } })
    peer.state({ what: 'pause', target: null, of: { peer: 'peer-b' } })
    peer.state({ what: 'hasten', target: entry.hash })
    assert.deepEqual(object(peer)!.record().why, {
      kind: 'pause',
      peers: [],
      statement: peer.world.statements[0]!.hash
    })
    assert.deepEqual(names(peer), [])
    peer.state({ what: 'resume', lifts: peer.world.statements[0]!.hash })
    assert.deepEqual(names(peer), ['warm'])
  })

  it('S5: an object that waits for a permit withdraws its request when its window closes', () => {
    const peer = new LonePeer()
    peer.installed()
    peer.state({ what: 'roster', group: 'g', number: 1, members: ['peer-b'] })
    const minute = new Date(peer.now).getUTCMinutes()
    const hour = new Date(peer.now).getUTCHours()
    const when = { kind: 'window' as const, cron: `${minute} ${hour} * * *`, timezone: 'UTC', durationMs: 600_000 }
    peer.inject({ when, constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }] })
    peer.answer('copy')
    assert.match(object(peer)!.reason, /--group/)
    peer.passes(700_000)
    assert.equal(object(peer)!.record().why?.kind, 'window')
  })

  it('S10: an object without state that waits for the newest version takes an older version whose window opens', () => {
    const peer = new LonePeer()
    // All schedules are evaluated once more when the clock has settled, 15 s after the start.
    peer.passes(60_000)
    const hour = (new Date(peer.now).getUTCHours() + 2) % 24
    const when = { kind: 'window' as const, cron: `0 ${hour} * * *`, timezone: 'UTC', durationMs: 600_000 }
    peer.inject({ when, constraints: [] })
    peer.inject({ when: { kind: 'manual' }, constraints: [] })
    peer.passes(3_600_000)
    assert.deepEqual(names(peer), [])
    peer.passes(3_600_000)
    assert.deepEqual(names(peer), ['warm'])
  })

  it('a class may wait for another class on the same peer, even if that upgrade is the last event', () => {
    const peer = new LonePeer()
    const freely = { when: { kind: 'immediately' as const }, constraints: [] }
    const afterA = { kind: 'afterClass' as const, class: 'Av2', version: 2, success: MILLION }
    const inject = (schedules: Record<string, Schedule>): void => {
      const common = { schedule: freely, pieces: 1, future: true, past: true }
      const { bytes } = peer.world.makeEntry({ ...common, lineages: ['A', 'B'], schedules })
      peer.step({ type: 'inject', request: 1, topic: 'entry', bytes })
      while (peer.commands.length > 0) peer.answer(peer.commands[0]!.command)
    }
    inject({})
    // All schedules are evaluated once more when the clock has settled, 15 s after the start.
    peer.passes(60_000)
    inject({ B: { when: afterA, constraints: [] } })
    const { objects } = peer.record!
    assert.deepEqual([objects.Av1?.version, objects.Bv1?.version], [2, 2])
  })

  it('S20: a peer that is the whole fleet, as far as it can tell, upgrades under the default schedule without a permit', () => {
    const alone = new LonePeer()
    alone.installed()
    alone.inject(defaultSchedule())
    assert.deepEqual(names(alone), ['warm'])
    const member = new LonePeer({ group: 'g' })
    member.installed()
    member.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
    member.inject(defaultSchedule())
    assert.deepEqual(names(member), ['copy'], 'a roster names others')
  })

  it('S20: a peer without a group needs a permit only where the fleet has rosters', () => {
    const upgrading = (hasRosters: boolean): LonePeer => {
      const met = new LonePeer()
      met.installed()
      met.hear('peer-b')
      if (hasRosters) met.state({ what: 'roster', group: 'g', number: 1, members: ['peer-b'] })
      met.inject(defaultSchedule())
      met.passes(700_000)
      if (hasRosters) met.answer('copy')
      return met
    }
    assert.deepEqual(names(upgrading(false)), ['warm'])
    assert.match(object(upgrading(true))!.reason, /--group/)
  })
})
