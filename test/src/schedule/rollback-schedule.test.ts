import assert from 'node:assert/strict'
import { completedRollback, isSameRollback, THIS_UPGRADE } from '../../../node/peer/bundles/rollback.ts'
import { canary, defaultSchedule, guard, immediately, rolling } from '../../../src/schedule/dsl.ts'
import { rollbackSchedule } from '../../../src/schedule/rollback-schedule.ts'
import type { Constraint } from '../../../src/schedule/schedule.ts'
import { testFleet, testManifest } from '../upgrade/fleet.ts'

const STRICT = guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })
const ONE = rolling({ by: 'group', unavailable: 1 })

describe('the schedule of a rollback (SPEC U12)', () => {
  it('U12: a derived rollback starts at once and keeps its guard', () => {
    assert.deepEqual(rollbackSchedule(defaultSchedule(true), defaultSchedule()), {
      when: immediately(),
      constraints: [ONE, STRICT]
    })
  })

  it('U12: a hand-written rollback gets the guard, unless its author has set a limit on failures', () => {
    const lenient = guard({ failedAbove: 0.05 })
    const unhealthy = guard({ unhealthyAbove: 0.5 })
    const constraintsOf = (constraints: Constraint[], when = immediately()) =>
      rollbackSchedule({ when, constraints }, undefined).constraints
    assert.deepEqual(constraintsOf([]), [STRICT])
    assert.deepEqual(constraintsOf([unhealthy]), [unhealthy, STRICT])
    assert.deepEqual(constraintsOf([lenient], canary({ count: 1, soak: '1h' })), [ONE, lenient])
  })

  it('U12: a rollback that an earlier release packed gets the guard, and is still recognized without it', () => {
    const content = testManifest(testFleet().trust.fleet)
    const classes = content.classes.map((one) => ({ ...one, schedule: { when: immediately(), constraints: [ONE] } }))
    const packed = { ...content, version: content.version + 1, parent: THIS_UPGRADE, replaces: [THIS_UPGRADE], classes }
    const hash = 'ab'.repeat(32)
    const rollback = completedRollback(JSON.stringify(packed), { hash, content })
    assert.deepEqual(rollback.classes[0]!.schedule.constraints, [ONE, STRICT])
    const signedEarlier = { ...packed, parent: hash, replaces: [hash] }
    assert.ok(isSameRollback(rollback, signedEarlier) && isSameRollback(rollback, rollback))
    assert.ok(!isSameRollback(rollback, { ...signedEarlier, description: 'another' }))
  })
})
