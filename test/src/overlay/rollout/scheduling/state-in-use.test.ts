/** An object does not leave its directory while the driver reports that other processes use the data (SPEC Y40, Y41). */
import assert from 'node:assert/strict'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const rolling: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}

const report = (member: LonePeer, kind?: 'task' | 'database') =>
  member.step({ type: 'data-use', object: OBJECT, reason: kind && { kind, sentence: 'it is in use' } })
const names = ({ commands }: LonePeer): string[] => commands.map(({ command }) => command)
const object = (member: LonePeer) => member.peer.queries.objects.get(OBJECT)!

describe('an upgrade whose data is in use', () => {
  it('Y40: it waits without asking for the permit', () => {
    const member = new LonePeer({ group: 'g' })
    member.installed()
    member.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
    report(member, 'task')
    member.inject(rolling)
    const { why, serving } = object(member).record()
    assert.deepEqual([names(member), object(member).wish, why?.kind, serving], [[], undefined, 'task', true])
    report(member)
    assert.deepEqual(names(member), ['copy'])
  })

  it('Y40: a report that arrives during the preparation prevents the stop', () => {
    const member = new LonePeer()
    member.installed()
    member.inject()
    report(member, 'task')
    member.answerAll('warm', 'copy')
    assert.deepEqual([names(member), object(member).state.phase.name], [[], 'waiting'])
    report(member)
    member.answer('warm')
    assert.deepEqual(names(member), ['drain'])
  })

  it('Y41: after a holder has made the old version serve again, the upgrade goes on as soon as the holder has gone', () => {
    const member = new LonePeer()
    member.installed()
    member.inject()
    member.answerAll('warm', 'drain')
    report(member, 'database')
    member.answer('transform', { ok: false, again: true, reason: 'it is open' })
    member.answerAll('abandon', 'start', 'clean')
    assert.deepEqual([names(member), object(member).isServing, object(member).state.failures], [[], true, []])
    report(member)
    assert.deepEqual(names(member), ['warm'])
  })
})
