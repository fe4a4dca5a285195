import assert from 'node:assert/strict'
import { OpenAlarms } from '../../../../node/peer/daemon/reports/open-alarms.ts'
import { remedyForAlarm } from '../../../../src/overlay/protocol/alarms.ts'
import { LonePeer, OBJECT } from '../../../src/overlay/lone-peer.ts'

const DAY_MS = 24 * 3_600_000
const MANUAL = { when: { kind: 'manual' as const }, constraints: [] }

describe('the end of an alarm (SPEC C50)', () => {
  let lone: LonePeer
  let alarms: OpenAlarms
  /** By default it looks a day later, so that no test passes because of a timer. */
  const open = (now = DAY_MS) => alarms.problems(now).map(({ subject }) => subject.name)
  const settle = (): void => {
    while (lone.commands.length > 0) lone.answerNext()
  }
  const call = (version: number) => lone.step({ type: 'wanted', object: OBJECT, version })

  beforeEach(() => {
    lone = new LonePeer({}, undefined, {
      clock: { now: Date.UTC(2030, 0) },
      onStep: (_, effects) => {
        for (const one of effects) if (one.type === 'alarm') alarms.raise(one, 0)
      }
    })
    alarms = new OpenAlarms(lone.peer.queries)
    lone.installed()
  })

  it('C50: a failed write lasts until that piece is stored', () => {
    const entry = lone.world.makeEntry({ lineages: ['A'], schedule: MANUAL, pieces: 3, future: true, past: true })
    lone.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: entry.bytes })
    const bundle = entry.manifest.bundle.sha256
    const store = (index: number) =>
      lone.step({ type: 'piece-stored', bundle, index, from: 'peer-b', outcome: 'stored' })
    alarms.raise({ name: 'NoSpace', text: 'the disk is full', about: { bundle, piece: 1 } }, 0)
    store(0)
    assert.deepEqual(open(), ['NoSpace'])
    store(1)
    assert.deepEqual(open(0), [])
  })

  it('C50: a failure to unpack lasts until the bundle is unpacked', () => {
    const bundle = lone.inject(MANUAL).manifest.bundle.sha256
    lone.step({ type: 'unpacked', bundle, ok: false, reason: 'EIO' })
    assert.deepEqual(open(), ['UnpackFailed'])
    lone.step({ type: 'unpacked', bundle, ok: true, reason: '' })
    assert.deepEqual(open(0), [])
  })

  it('C50: the advice of an alarm is its fix, and never a part of its cause', () => {
    const bundle = lone.inject(MANUAL).manifest.bundle.sha256
    const reason = 'the file "a; b" cannot be written'
    const fail = (fix?: string) => {
      lone.step({ type: 'unpacked', bundle, ok: false, reason, fix })
      const { detail, advice } = alarms.problems(0)[0]!
      return [detail, advice?.[0]?.steps[0]?.text]
    }
    assert.deepEqual(fail(), [reason, undefined])
    assert.deepEqual(fail('free some space'), [reason, 'free some space'])
  })

  for (const end of ['installed', 'replaced'])
    it(`C50: an adapter that did not start is a problem until its version is ${end}`, () => {
      const entry = lone.inject(MANUAL)
      call(2)
      lone.answer('simulate', { ok: false, reason: 'it threw' })
      assert.deepEqual(open(), ['SimulationFailed'])
      if (end === 'installed') lone.state({ what: 'approve', target: entry.hash })
      else lone.inject(MANUAL, [entry])
      settle()
      assert.deepEqual(open(0), [])
    })

  it('C50: a withheld adapter is a problem until it is discarded, also for the next process', () => {
    const { hash } = lone.inject(MANUAL)
    call(2)
    settle()
    lone.step({ type: 'quarantined', object: OBJECT, version: 2, reason: 'it threw' })
    assert.deepEqual(open(), ['SimulationQuarantined'])
    const { subject } = new OpenAlarms(lone.peer.queries).problems(0)[0]!
    assert.equal(
      remedyForAlarm(subject.name!, subject)![0]!.steps[0]!.command!.argv.join(' '),
      'upstart retry 2 --discard-future'
    )
    assert.equal(remedyForAlarm(subject.name!, {}), undefined)
    lone.state({ what: 'retry', target: hash, peer: null, discardFuture: true })
    settle()
    assert.deepEqual(open(0), [])
  })

  it('C50: the stopped adapter of an older version is a problem until that version is retired', () => {
    const { parent } = lone.inject()
    settle()
    lone.step({ type: 'quarantined', object: OBJECT, version: 1, reason: 'it threw' })
    assert.deepEqual(open(), ['SimulationQuarantined'])
    lone.state({ what: 'retire', target: parent, callers: false })
    assert.deepEqual(open(0), [])
  })

  it('C50: a jump of the clock lasts until the clock is corrected', () => {
    lone.state({ what: 'pause', target: null, sequence: lone.now * 1000 })
    lone.step({ type: 'clock', aheadMs: -400 * DAY_MS })
    lone.passes(3_600_000)
    assert.deepEqual(open(), ['ClockJumped'])
    lone.step({ type: 'clock', aheadMs: 0 })
    assert.deepEqual(open(0), [])
  })

  it('C50: only an alarm about a past event ends with time', () => {
    alarms.raise({ name: 'ServerKilled', text: 'after 10 s' }, 0)
    assert.deepEqual([open(0), open()], [['ServerKilled'], []])
  })
})
