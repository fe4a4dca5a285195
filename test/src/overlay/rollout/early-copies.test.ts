/** SPEC L6: the state of an object is copied for its next version before its group is asked for a permit. */
import assert from 'node:assert/strict'
import type { HostCommand } from '../../../../src/overlay/protocol/events.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

const rolling: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}
const NO_FAULT = { ok: false, again: true, reason: 'the disk is full' }

/** A member whose fellow never reports, so that it gets no permit. */
function waitingMember(): LonePeer {
  const member = new LonePeer({ group: 'g' })
  member.installed()
  member.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
  return member
}
const names = ({ commands }: LonePeer): string[] => commands.map(({ command }) => command)
const attempts = ({ commands }: LonePeer): number[] =>
  commands.map((command: HostCommand) => ('attempt' in command ? command.attempt : 0))
const object = (member: LonePeer) => member.peer.objects.get(OBJECT)!

describe('copies of states before their permit (SPEC L6)', () => {
  it('a permit is asked for when the state is copied, and not before', () => {
    const member = waitingMember()
    member.inject(rolling)
    assert.deepEqual([names(member), object(member).wish.unavailable], [['copy'], null])
    assert.equal(object(member).record().why?.kind, 'turn')
    member.answer('copy')
    assert.equal(object(member).wish.unavailable, 1)
    assert.equal(object(member).state.phase.name, 'waiting')
    assert.deepEqual(names(member), [])
  })

  it('a peer that needs no permit begins its upgrade at once', () => {
    const alone = new LonePeer()
    alone.installed()
    alone.inject(rolling)
    assert.deepEqual(names(alone), ['warm'])
  })

  it('its copy goes on when the schedule does not hold any more, and ends when the version is aborted', () => {
    const member = waitingMember()
    const entry = member.inject(rolling)
    member.answer('copy')
    member.state({ what: 'pause', target: null, of: { peer: 'peer-a' } })
    assert.equal(object(member).record().why?.kind, 'pause')
    assert.deepEqual(names(member), [])
    member.state({ what: 'abort', target: entry.hash })
    assert.deepEqual([names(member), attempts(member)], [['abandon'], [2]])
  })

  it('is made again in a new attempt after the end of its object', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'died', object: OBJECT, attempt: 1, reason: 'it crashed' })
    member.answerAll('start', 'abandon')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
    assert.equal(object(member).wish.unavailable, null)
  })

  it('is made again when it follows its object no more, and no permit is asked for meanwhile', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'copy-lost', object: OBJECT, attempt: 2 })
    assert.deepEqual(names(member), ['abandon', 'copy'])
    assert.deepEqual([attempts(member), object(member).wish.unavailable], [[2, 3], null])
  })

  it('a new simulation object has a part in the state, so it is copied again', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.step({ type: 'wanted', object: OBJECT, version: 2 })
    member.answerAll('simulate', 'abandon')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
  })

  it('is given up at once when a past SO is retired', () => {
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

  it('a long copy without a permit gives way to a future SO that a call needs, once', () => {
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
    alone.answer('warm', { ok: true, reason: 'it stops for about 12s' })
    alone.answerAll('drain', 'transform')
    assert.equal(object(alone).record().reason, 'it stops for about 12s')
    alone.answerAll('prove', 'serve')
    assert.equal(object(alone).record().reason, '')
  })

  it('L12: a full disk delays it', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy', NO_FAULT)
    assert.deepEqual([names(member), object(member).reason], [['abandon'], 'the disk is full'])
    member.answer('abandon')
    member.passes(30_000)
    assert.deepEqual(names(member), ['copy'])
  })

  it('L5: a version whose TF refuses the state has failed here, and the old one serves on', () => {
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

  it('a process that starts again copies to an attempt that no earlier one has used', () => {
    const member = waitingMember()
    member.inject(rolling)
    member.answer('copy')
    member.restart()
    member.answerAll('clean', 'start')
    assert.deepEqual([names(member), attempts(member)], [['copy'], [3]])
  })
})
