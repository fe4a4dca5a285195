import assert from 'node:assert/strict'
import { isTimeZone, parseLocalTime } from '../../../sim/scenario-file/times-of-day.ts'

describe('a local time in a scenario', () => {
  it('keeps its meaning where daylight saving time skips or repeats it', () => {
    for (const [zone, local, utc] of [
      ['Europe/Berlin', '2026-03-29 02:30', '2026-03-29T01:30Z'],
      ['Europe/Berlin', '2026-10-25 02:30', '2026-10-25T01:30Z'],
      ['America/New_York', '2026-03-08 02:30', '2026-03-08T06:30Z'],
      ['America/New_York', '2026-11-01 01:30', '2026-11-01T05:30Z'],
      ['Australia/Lord_Howe', '2026-10-04 02:45', '2026-10-03T15:45Z']
    ] as const)
      assert.equal(parseLocalTime(local, zone), Date.parse(utc), `${local} in ${zone}`)
  })

  it('may be in a zone that has an older name', () => {
    assert.ok(isTimeZone('PST'))
    assert.equal(parseLocalTime('2026-07-01 12:00', 'PST'), Date.parse('2026-07-01T19:00Z'))
  })
})
