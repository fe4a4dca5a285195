import assert from 'node:assert/strict'
import { Simulator } from '../../sim/fleet/simulator.ts'
import { type Action, rollingSchedule, scenario } from '../../sim/scenario.ts'
import { defaultSchedule } from '../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../src/schedule/rollback-schedule.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'

/** Counts the members of a group of three that try a rollback which cannot start. */
function countTries(schedule: Schedule): number {
  const calm = scenario({ seed: 1, peers: 3, strict: false, history: 0, writesPerSecond: 0 })
  const replaces = calm.actions.length - 1
  const rollback = { ...calm.actions[replaces]!, atMs: 120_000, schedule, replaces, broken: 1 } as Action
  const simulator = new Simulator({ ...calm, actions: [...calm.actions, rollback] }, {})
  simulator.advance(600_000)
  return simulator.machines.filter(({ failures }) => [...failures].includes(3)).length
}

describe('a rollback that fails (SPEC U12)', () => {
  it('U12: it is tried on one member, and without its guard it would be tried on all', () => {
    assert.equal(countTries(rollbackSchedule(defaultSchedule(true), rollingSchedule)), 1)
    assert.equal(countTries(rollingSchedule), 3)
  })
})
