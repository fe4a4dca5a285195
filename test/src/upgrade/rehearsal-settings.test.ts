import assert from 'node:assert/strict'
import { parseRehearsalSettings } from '../../../src/upgrade/rehearsal-settings.ts'

describe('the settings of a rehearsal', () => {
  it('a limit of a month is read as one that a timer can measure', () => {
    const read = (limitMs: number) =>
      parseRehearsalSettings(JSON.stringify({ classes: { A: { limitMs } } }), 'A').limitMs
    assert.deepEqual([read(60_000), read(30 * 86_400_000)], [60_000, 24 * 86_400_000])
  })
})
