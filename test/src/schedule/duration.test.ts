import assert from 'node:assert/strict'
import {
  exactDuration,
  formatDuration,
  formatElapsed,
  parseDuration,
  parseTime
} from '../../../src/schedule/duration.ts'

describe('durations and times', () => {
  it('parses one or several units under their usual names', () => {
    const minute = 60_000
    for (const [text, ms] of [
      ['90min', 90 * minute],
      ['1h30m', 90 * minute],
      ['1 h 30 minutes', 90 * minute],
      ['2 h', 120 * minute],
      [' 1w ', 7 * 24 * 60 * minute],
      ['500ms', 500]
    ] as const)
      assert.equal(parseDuration(text), ms, text)
    for (const text of ['', '10', 'h', '30m1h', '1h1h', '1.5h', '-1s', '1M', '1 fortnight', '1h,30m'])
      assert.equal(parseDuration(text), undefined, text)
    for (const ms of [1, 999, 90_000, 7_200_000]) assert.ok(parseDuration(formatDuration(ms))! >= ms)
  })

  it('rounds a wait up, and a time that has passed down', () => {
    assert.deepEqual([formatDuration(185_000), formatElapsed(185_000)], ['4m', '3m'])
    assert.deepEqual([119_999, 7_199_999, 172_799_999].map(formatElapsed), ['119s', '119m', '47h'])
  })

  it('formats a duration exactly', () => {
    for (const [ms, text] of [
      [0, '0ms'],
      [1500, '1500ms'],
      [10_000, '10s'],
      [90_000, '90s'],
      [600_000, '10m']
    ] as const)
      assert.equal(exactDuration(ms), text)
  })

  it('parses dates and times with a zone, and rejects 30 February', () => {
    const noon = Date.UTC(2026, 11, 24, 12)
    for (const text of [
      '2026-12-24T12:00Z',
      '2026-12-24 12:00:00 Z',
      '2026-12-24T13:00+01:00',
      '2026-12-24T07:00:00-0500'
    ])
      assert.equal(parseTime(text), noon, text)
    assert.equal(parseTime('2026-12-24'), Date.UTC(2026, 11, 24))
    assert.equal(parseTime('2028-02-29'), Date.UTC(2028, 1, 29))
    for (const text of [
      '2026-02-30',
      '2026-02-30T12:00Z',
      '2027-02-29',
      '2026-13-01',
      '2026-12-24T12:00',
      '2026-12-24T25:00Z',
      '24.12.2026',
      ''
    ])
      assert.equal(parseTime(text), undefined, text)
  })
})
