import assert from 'node:assert/strict'
import { applyTestSpeed, SPEED_VARIABLE } from '../../../../node/peer/config/test-speed.ts'
import { RestartBackoff } from '../../../../src/overlay/rollout/objects/restart-backoff.ts'

describe(SPEED_VARIABLE, () => {
  function apply(value: string): void {
    process.env[SPEED_VARIABLE] = value
    applyTestSpeed()
  }
  afterEach(() => apply(''))

  it('divides the waiting times of the core, and only while it is set', () => {
    const longestDelayAt = (value: string): number => {
      apply(value)
      const backoff = new RestartBackoff()
      return Math.max(...Array.from({ length: 20 }, () => backoff.add(false, 'own', 0)))
    }
    assert.deepEqual(['10', ''].map(longestDelayAt), [3_000, 30_000])
  })

  it('refuses a value that is not a factor', () => {
    for (const value of ['0', '-1', 'fast', '21']) assert.throws(() => apply(value), { name: 'Usage' })
  })
})
