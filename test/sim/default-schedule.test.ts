/** The bound of docs/reference/schedules.md, "The default schedule", in a small fleet. */
import assert from 'node:assert/strict'
import { defaultSchedule } from '../../src/schedule/dsl.ts'
import { countTries } from './bad-version.ts'

describe('a version that fails everywhere, with the default schedule, in a fleet of 40', () => {
  const fleet = { peers: 40, schedule: defaultSchedule() }

  it('one peer tries it', () => {
    assert.equal(countTries(fleet), 1)
  })

  it('one peer tries it if the canary is offline', () => {
    assert.equal(countTries({ ...fleet, areFirstOff: true }), 1)
  })

  it('one peer tries it if the bundle takes longer than the deadline to spread @long', () => {
    assert.equal(countTries({ ...fleet, isSlow: true }), 1)
  })
})
