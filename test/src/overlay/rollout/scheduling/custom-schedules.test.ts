import assert from 'node:assert/strict'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import { all, any, custom, immediately, not } from '../../../../../src/schedule/dsl.ts'
import { formatDuration } from '../../../../../src/schedule/duration.ts'
import { readScheduleSchema } from '../../../../../src/schedule/forward-compatibility.ts'
import type { Condition } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { ClusterMember } from '../cluster-member.ts'

const MODULE = 'schedule.js'
const CODE: Condition = { ...custom('./schedule.ts'), module: MODULE } as Condition

/** A peer at version 1 whose next upgrade waits for a custom schedule. */
class Asking {
  readonly peer = new LonePeer()
  readonly asked: Extract<Effect, { type: 'ask-schedule' }>[] = []

  constructor(when: Condition = CODE) {
    this.peer.installed()
    const { step } = this.peer
    this.peer.step = (event) => {
      const effects = step.call(this.peer, event)
      for (const effect of effects) if (effect.type === 'ask-schedule') this.asked.push(effect)
      return effects
    }
    this.peer.inject({ when, constraints: [] })
  }

  get facts() {
    return this.asked.at(-1)!.facts
  }
  get reason(): string {
    return this.peer.peer.queries.objects.get(OBJECT)!.reason
  }
  get begins(): boolean {
    return this.peer.commands.some(({ command }) => command === 'warm')
  }
  says(value: unknown): void {
    this.peer.step({ type: 'schedule-answer', question: this.asked.at(-1)!.question, value })
  }
  fails(failure: string): void {
    this.peer.step({ type: 'schedule-answer', question: this.asked.at(-1)!.question, failure })
  }
}

describe('runs of the code of custom schedules', () => {
  it("the code runs once with the peer's knowledge, and its decision to go is followed", () => {
    const asking = new Asking()
    assert.equal(asking.asked.length, 1)
    const { object, version, self, census, neighbours, group } = asking.facts
    assert.deepEqual({ object, version, neighbours, group }, { object: OBJECT, version: 2, neighbours: [], group: [] })
    assert.deepEqual([self.version, self.serving, census.known, census.run], [1, true, 1, 0])
    assert.equal(asking.asked[0]!.module, MODULE)
    assert.equal(asking.reason, 'schedule.js has not returned a result yet')
    asking.says({ go: true })
    assert.ok(asking.begins)
  })

  it('after a wait, the code runs again only when its inputs have changed, and not within 5 s', () => {
    const asking = new Asking()
    asking.says({ wait: 'it is too early' })
    assert.equal(asking.reason, 'schedule.js says: it is too early')
    asking.peer.passes(3_600_000)
    assert.equal(asking.asked.length, 1)
    // Records that do not change the code's inputs cause no run. A new version causes a run, and so does an approval.
    asking.peer.state({ what: 'approve', target: asking.peer.world.entries[1]!.hash })
    asking.peer.passes(5_000)
    assert.equal(asking.asked.length, 2)
    assert.equal(asking.facts.approved, true)
    asking.says({ wait: 'I think about it' })
    asking.peer.hear('peer-n0000001')
    assert.equal(asking.asked.length, 2)
    asking.peer.passes(5_000)
    assert.equal(asking.asked.length, 2, 'a peer that hosts no such object changes nothing of it')
    asking.says({ go: true })
    assert.ok(!asking.begins, 'an answer that nobody asked for')
  })

  it('the code may request another run after a delay of at least 5 s', () => {
    const asking = new Asking()
    asking.says({ wait: 'a while', inMs: 60_000 })
    asking.peer.passes(59_999)
    assert.equal(asking.asked.length, 1)
    asking.peer.passes(1)
    assert.equal(asking.asked.length, 2)
    assert.equal(asking.reason, 'schedule.js says: a while', 'what it said last stands while it is asked')
    asking.says({ wait: 'at once', inMs: 0 })
    asking.peer.passes(4_999)
    assert.equal(asking.asked.length, 2)
    asking.peer.passes(1)
    assert.equal(asking.asked.length, 3)
    assert.notEqual(asking.asked[2]!.facts.seed, asking.asked[1]!.facts.seed)
  })

  it('a failure causes a wait that names the failure, and the code runs again with back-off', () => {
    const asking = new Asking()
    for (const againMs of [10_000, 20_000, 40_000]) {
      const before = asking.asked.length
      asking.fails('it threw')
      assert.equal(asking.reason, `schedule.js failed: it threw; it runs again after ${formatDuration(againMs)}`)
      asking.peer.passes(againMs - 1)
      assert.equal(asking.asked.length, before)
      asking.peer.passes(1)
      assert.equal(asking.asked.length, before + 1)
    }
    asking.says({ go: true })
    assert.ok(asking.begins)
  })

  for (const rubbish of [
    undefined,
    null,
    true,
    'go',
    { go: false },
    { go: 1 },
    { go: true, wait: 'both' },
    { wait: '' },
    { wait: 'x', inMs: -1 },
    { wait: 'x', inMs: Number.NaN },
    { wait: 'x', inMs: 1e300 },
    []
  ])
    it(`${JSON.stringify(rubbish)} is not a valid result`, () => {
      const asking = new Asking()
      asking.says(rubbish)
      assert.ok(!asking.begins)
      assert.match(asking.reason, /^schedule\.js failed: .*\{ go: true \}/)
    })

  it('the negation of an unknown result is unknown too', () => {
    const asking = new Asking(all(immediately(), not(CODE)))
    assert.ok(!asking.begins)
    asking.fails('it threw')
    assert.ok(!asking.begins)
    asking.peer.passes(10_000)
    asking.says({ wait: 'no' })
    assert.ok(asking.begins)
  })

  it('a long reason from the code is truncated', () => {
    const asking = new Asking()
    asking.says({ wait: 'x'.repeat(100_000) })
    assert.ok(asking.reason.length < 300)
    asking.peer.passes(1)
    const failing = new Asking()
    failing.fails('y'.repeat(100_000))
    assert.ok(failing.reason.length < 300)
  })

  it('constraints and statements override the code, and another branch of the condition may go without it', () => {
    const paused = new Asking()
    paused.peer.state({ what: 'pause', target: null })
    paused.says({ go: true })
    assert.ok(!paused.begins)
    assert.ok(new Asking(any(CODE, immediately())).begins)
  })

  it('a run that is due while another run is in progress causes no busy loop', () => {
    const other = { ...CODE, module: 'other.js' } as Condition
    const asking = new Asking(any(CODE, other))
    asking.says({ wait: 'no', inMs: 5_000 })
    assert.equal(asking.asked.at(-1)!.module, 'other.js')
    asking.peer.passes(6_000)
    const wakes = asking.peer.step({ type: 'wake' }).flatMap((one) => (one.type === 'wake' ? [one.at] : []))
    assert.ok(
      wakes.every((at) => at > asking.peer.now + 100),
      `woken ${wakes[0]! - asking.peer.now} ms later`
    )
    asking.says({ wait: 'no' })
    assert.deepEqual(
      asking.asked.map(({ module }) => module),
      [MODULE, 'other.js', MODULE]
    )
  })

  for (const [value, next] of [
    [{ go: true }, 'drain'],
    [{ wait: 'no' }, 'after-abort']
  ] as const)
    it(`S60 a server whose members change during its hook asks again, and continues with ${next}`, () => {
      const member = new ClusterMember()
      member.inject({
        when: CODE,
        constraints: [
          { kind: 'server', beforeStop: true },
          { kind: 'recipe', uses: ['afterAbort'] }
        ]
      })
      member.exchange()
      member.step({ type: 'schedule-answer', question: 1, value: { go: true } })
      member.prepare()
      member.answer('warm')
      member.others({ version: 1, phase: 'warming' })
      member.answer('hand-over')
      assert.deepEqual(member.pending, [])
      member.step({ type: 'schedule-answer', question: 2, value })
      assert.equal(member.pending[0], next)
    })

  it('a signed schedule cannot name a module outside its bundle', () => {
    const outside = custom('../schedule.js')
    const { when, constraints } = readScheduleSchema.parse({
      when: all(outside),
      constraints: [{ kind: 'notWhile', condition: outside }]
    })
    assert.deepEqual([when.kind, constraints[0]!.kind], ['unknown', 'unknown'])
  })

  it('a run that was in progress when the process exited is repeated', () => {
    const asking = new Asking()
    asking.peer.restart()
    asking.peer.answerAll('clean', 'start')
    assert.equal(asking.asked.length, 2)
    asking.says({ go: true })
    assert.ok(asking.begins)
  })
})
