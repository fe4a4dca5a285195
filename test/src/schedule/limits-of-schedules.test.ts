import assert from 'node:assert/strict'
import {
  byLabel,
  canary,
  defaultSchedule,
  domains,
  guard,
  immediately,
  never,
  rolling,
  where
} from '../../../src/schedule/dsl.ts'
import { blindSpots, unknownPeers } from '../../../src/schedule/limits-of-schedules.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'

const freely = (when: Schedule['when'], constraints: Schedule['constraints'] = []): Schedule => ({ when, constraints })

describe('the blind spots of a schedule', () => {
  it('a schedule without canaries or a guard misses everything, and the default misses faults that outlast its soak', () => {
    assert.equal(blindSpots(freely(immediately(), [rolling({ by: 'group', unavailable: 1 })])).length, 5)
    assert.deepEqual(blindSpots(defaultSchedule()), [
      'faults that take longer than 60s to appear, such as a leak',
      'wrong responses'
    ])
    const guarded = freely(immediately(), [guard({ failedAbove: 0 })])
    assert.deepEqual(blindSpots(guarded).slice(0, 2), [
      'peers that crash repeatedly',
      'calls that fail more often than before'
    ])
  })
})

describe('labels that a schedule refers to (SPEC S47)', () => {
  const peers: Record<string, string>[] = [{ role: 'canary' }, { role: 'canary', zone: 'a' }, {}]

  it('S47: a label that no peer has is reported with the known labels and the consequence', () => {
    const misspelt = freely(canary({ where: { role: 'canaries' }, soak: '1h' }))
    const [text, ...more] = unknownPeers(misspelt, peers)
    assert.equal(
      text,
      'no known peer has role=canaries (the known labels are role=canary), so the peers that wait for that label will not upgrade'
    )
    assert.deepEqual(more, [])
    assert.deepEqual(unknownPeers(freely(canary({ where: { role: 'canary' }, soak: '1h' })), peers), [])
    assert.match(
      unknownPeers(freely(where({ rack: '7' })), peers).join(),
      /no peer has a label rack\), so that part of the schedule applies to no peer/
    )
    assert.match(
      unknownPeers(freely(where({ roel: 'canary' })), peers).join(),
      /no peer has a label roel; did you mean role\?\)/
    )
  })

  it('S47: all branches and domains are checked, except for negated labels', () => {
    const branches = byLabel(
      'zone',
      { a: immediately(), b: never() },
      domains({ by: 'role', order: ['canary', 'rest'] })
    )
    const said = unknownPeers(freely(branches), peers)
    assert.deepEqual(
      said.map((text) => text.split(' (')[0]),
      ['no known peer has zone=b', 'no known peer has role=rest']
    )
  })
})
