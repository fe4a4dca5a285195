import assert from 'node:assert/strict'
import { showsNamed } from './schedules/shows.ts'
import { assertSchedulesHold } from './shown-schedules.ts'

describe('demo, schedules (real processes)', () => {
  // Each schedule upgrades the whole fleet, so this is a sample whose findings do not depend on the speed of the machine. The search
  // runs all schedules.
  it('each schedule behaves as described on four real peers, and the failing version stops at its canaries', async () => {
    await assertSchedulesHold(['manual', 'rolling', 'failing'])
  }).timeout(300_000)

  it('an unknown schedule, or a schedule after the failing one, is rejected', () => {
    assert.deepEqual(showsNamed('manual,failing'), ['manual', 'failing'])
    assert.equal(showsNamed('all').at(-1), 'failing')
    assert.throws(() => showsNamed('manual,sometimes'), /--schedule sometimes: expected .* manual, /)
    assert.throws(() => showsNamed('failing,manual'), /--schedule failing,manual: .*"failing"/)
  })
})
