/** The state of an object is copied for its next version before its group is asked for a permit. */
import assert from 'node:assert/strict'
import type { HostCommand } from '../../../../../src/overlay/protocol/events.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const rolling: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}
const NO_FAULT = { ok: false, again: true, reason: 'the disk is full' }

/** Creates a member that gets no permit, because the other member never reports. */
function waitingMember(): LonePeer {
  const member = new LonePeer({ group: 'g' })
  member.installed()
  member.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
  return member
}
const names = ({ commands }: LonePeer): string[] => commands.map(({ command }) => command)
const attempts = ({ commands }: LonePeer): number[] =>
  commands.map((command: HostCommand) => ('attempt' in command ? command.attempt : 0))
const object = (member: LonePeer) => member.peer.queries.objects.get(OBJECT)!

describe('copying the state before requesting a permit', () => {
  it('the permit is requested only after the state has been copied', () => {
    const member = waitingMember()
    member.inject(rolling)
    assert.deepEqual([names(member), object(member).wish?.limit ?? null], [['copy'], null])
    assert.equal(object(member).record().why?.kind, 'turn')
    member.answer('copy')
    assert.equal(object(member).wish?.limit ?? null, 1)
    assert.equal(object(member).state.phase.name, 'waiting')
    assert.deepEqual(names(member), [])
  })

  it('a peer that needs no permit begins its upgrade at once', () => {
    const alone = new LonePeer()
    alone.installed()
    alone.inject(rolling)
    assert.deepEqual(names(alone), ['warm'])
  })

  it('the copy continues when the schedule no longer allows the upgrade, and stops when the version is aborted', () => {
    const member = waitingMember()
    const entry = member.inject(rolling)
    member.answer('copy')
    member.state({ what: 'pause', target: null, of: { peer: 'peer-a' } })
    assert.equal(object(member).record().why?.kind, 'pause')
    assert.deepEqual(names(member), [])
    member.state({ what: 'abort', target: entry.hash })
    assert.deepEqual([names(member), attempts(member)], [['abandon'], [2]])
  })

  it('the copy is repeated in a new attempt after its object has exited', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it crashed' })
    member.answerAll('start', 'abandon')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
    assert.equal(object(member).wish?.limit ?? null, null)
  })

  it('the copy is repeated when it no longer follows its object, and no permit is requested in the meantime', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'copy-lost', object: OBJECT, attempt: 2 })
    assert.deepEqual(names(member), ['abandon', 'copy'])
    assert.deepEqual([attempts(member), object(member).wish?.limit ?? null], [[2, 3], null])
  })

  it('a new simulation object owns a part of the state, so the state is copied again', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'wanted', object: OBJECT, version: 2 })
    member.answerAll('simulate', 'abandon')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
  })

  it('the copy is abandoned at once when a past SO is retired', () => {
    const member = new LonePeer({ group: 'g' })
    const first = member.installed()
    member.inject()
    member.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    member.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
    member.inject(rolling)
    member.answer('copy')
    member.state({ what: 'retire', target: first.hash, callers: false })
    assert.deepEqual(names(member), ['remove', 'abandon'])
  })

  it('a long copy without a permit is abandoned once for a future SO that a call needs', () => {
    const alone = new LonePeer()
    alone.installed()
    alone.inject(rolling)
    alone.step({ type: 'wanted', object: OBJECT, version: 2 })
    alone.passes(1_000)
    assert.deepEqual(names(alone), ['warm'])
    alone.passes(1_000)
    assert.deepEqual(names(alone), ['warm', 'abandon', 'simulate'])
    alone.answer('warm', { ok: false, reason: 'the attempt was abandoned' })
    alone.answer('abandon')
    alone.answer('simulate', NO_FAULT)
    alone.step({ type: 'wanted', object: OBJECT, version: 2 })
    alone.passes(60_000)
    assert.deepEqual([names(alone), attempts(alone), object(alone).state.failures], [['warm'], [3], []])
  })

  it('H15: its record says how long the pause will be, until the new version serves', () => {
    const alone = new LonePeer()
    alone.installed()
    alone.inject(rolling)
    alone.answer('warm', { ok: true, reason: '', longPause: 'it stops for about 12s' })
    alone.answerAll('drain', 'transform')
    assert.equal(object(alone).record().reason, 'it stops for about 12s')
    alone.answerAll('prove', 'serve')
    assert.equal(object(alone).record().reason, '')
  })

  it('a full disk delays the copy', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy', NO_FAULT)
    assert.deepEqual([names(member), object(member).reason], [['abandon'], 'the disk is full'])
    member.answer('abandon')
    member.passes(30_000)
    assert.deepEqual(names(member), ['copy'])
  })

  it('L5: a version whose TF refuses the state fails on this peer, and the old version keeps serving', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy', { ok: false, reason: '-1 is negative' })
    member.answer('abandon')
    const { service, state } = object(member)
    assert.deepEqual(
      [service, state.phase.name, state.failures.map(({ reason }) => reason)],
      ['serving', 'idle', ['-1 is negative']]
    )
    assert.deepEqual(names(member), [])
    assert.ok(member.alarms.includes('UpgradeFailed'))
  })

  it('a restarted process copies into an attempt that no earlier process has used', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.restart()
    member.answerAll('clean', 'start')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
  })
})

describe('L4: an upgrade of an object that does not start', () => {
  const FAILED = { ok: false, reason: 'it is not healthy' }

  function restarting(cause?: 'hang'): LonePeer {
    const alone = new LonePeer()
    alone.installed()
    alone.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it is not healthy', ...(cause && { cause }) })
    return alone
  }

  it('waits for the restart after a single crash, and interrupts the start after that one has failed', () => {
    const alone = restarting()
    alone.inject()
    assert.deepEqual(names(alone), ['start'])
    alone.answer('start', FAILED)
    assert.deepEqual(names(alone), ['warm'])
  })

  it('interrupts the restart after failed health checks, and does not start the old code again', () => {
    const alone = restarting('hang')
    alone.inject()
    assert.deepEqual(names(alone), ['start', 'warm'])
    alone.answer('start', { ...FAILED, interrupted: true })
    alone.passes(60_000)
    assert.deepEqual(names(alone), ['warm'])
    alone.answerAll('warm', 'transform', 'prove', 'serve')
    assert.deepEqual([object(alone).service, object(alone).state.current!.version], ['serving', 2])
  })

  it('drains a process whose start has succeeded before the interruption', () => {
    const alone = restarting('hang')
    alone.inject()
    alone.answerAll('start', 'warm')
    assert.deepEqual(names(alone), ['drain'])
  })

  it('migrates nothing while the start is unfinished, and starts the old code again if the new one fails', () => {
    const unfinished = restarting('hang')
    unfinished.inject()
    unfinished.step({ type: 'done', command: 'warm', object: OBJECT, attempt: 2, version: 2, ok: true, reason: '' })
    assert.ok(!names(unfinished).includes('transform'))
    const alone = restarting('hang')
    alone.inject()
    alone.answer('start', { ...FAILED, interrupted: true })
    alone.answer('warm', FAILED)
    alone.answer('abandon')
    assert.deepEqual(names(alone), ['start'])
  })

  it('leaves the start alone while the upgrade has to wait', () => {
    const alone = restarting('hang')
    alone.inject({ when: { kind: 'manual' }, constraints: [] })
    alone.answer('start', FAILED)
    alone.passes(60_000)
    assert.deepEqual(names(alone), ['start'])
  })
})
