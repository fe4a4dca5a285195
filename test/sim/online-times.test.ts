/** Tests that peers are online by the clock of their time zone, and that upgrades wait for offline peers. */
import assert from 'node:assert/strict'
import type { OnlineTimes } from '../../sim/environment.ts'
import { run } from '../../sim/fleet/simulator.ts'
import { OnlineSessions } from '../../sim/network/online-times.ts'
import { type Scenario, scenario } from '../../sim/scenario.ts'

const HOUR = 3_600_000
const WORKDAYS = [1, 2, 3, 4, 5]
const shop: OnlineTimes = { fromMinute: 480, toMinute: 1080, days: WORKDAYS, sessionMs: null, spreadMs: 0 }

function fleet(startsAt: string, times: OnlineTimes, fields: Partial<Scenario> = {}): Scenario {
  const startsAtMs = Date.parse(startsAt)
  return scenario({ seed: 2, peers: 4, groupSize: 0, startsAtMs, online: [{ where: {}, times }], ...fields })
}

/** Returns the start and end times of the first sessions of peer 0, in UTC. */
function sessions(of: Scenario, count: number): string[] {
  const all = new OnlineSessions(of)
  const text = (ms: number) => new Date(of.startsAtMs + ms).toISOString().slice(5, 16)
  return Array.from({ length: count }, () => {
    const { fromMs, toMs } = all.after(0, 0)!
    return `${text(fromMs)} ${text(toMs)}`
  })
}

describe('sim/online-times', () => {
  it('online hours follow the time zone across a change to summer time, and skip weekends', () => {
    const timezones = { label: null, zones: {}, otherwise: 'Europe/Berlin' }
    // In Berlin clocks change on Sunday, 2027-03-28.
    const found = sessions(fleet('2027-03-26T12:00Z', shop, { timezones }), 3)
    assert.deepEqual(found, ['03-26T07:00 03-26T17:00', '03-29T06:00 03-29T16:00', '03-30T06:00 03-30T16:00'])
  })

  it('online hours may span midnight, including the night in which the clocks skip an hour', () => {
    const night = { ...shop, fromMinute: 22 * 60, toMinute: 6 * 60, days: [6] }
    const timezones = { label: null, zones: {}, otherwise: 'Europe/Berlin' }
    assert.deepEqual(sessions(fleet('2027-03-28T00:30Z', night, { timezones }), 2), [
      '03-27T21:00 03-28T04:00',
      '04-03T20:00 04-04T04:00'
    ])
  })

  it('a session lies within the online hours, starts at a different time each day, and is derived from the seed', () => {
    const brief = { ...shop, sessionMs: 20 * 60_000 }
    const found = sessions(fleet('2027-01-11T00:00Z', brief), 5)
    assert.deepEqual(found, sessions(fleet('2027-01-11T00:00Z', brief), 5))
    assert.equal(new Set(found.map((one) => one.slice(6, 11))).size, 5)
    for (const one of found) assert.ok(one.slice(6, 11) >= '08:00' && one.slice(18, 23) <= '18:00', one)
  })

  it('equally many peers are online at any hour, and their arrivals match the formula for any session length', () => {
    const DAY = 24 * HOUR
    const peers = 4_000
    for (const sessionMs of [HOUR / 3, 0.4 * DAY, 0.9 * DAY])
      for (const startsAt of ['2027-01-11T00:00Z', '2027-01-11T12:00Z']) {
        const times = { ...shop, fromMinute: 0, toMinute: 1440, days: [0, 1, 2, 3, 4, 5, 6], sessionMs }
        const all = new OnlineSessions(fleet(startsAt, times, { peers }))
        const waits = Array.from({ length: peers }, (_, node) => Math.max(0, all.after(node, 0)!.fromMs))
        const off = DAY - sessionMs
        /** The fraction of peers that have not been online by this time. */
        const expected = (ms: number) =>
          (ms <= off ? off - ms + ms ** 3 / (6 * off ** 2) : (2 * off - ms) ** 3 / (6 * off ** 2)) / DAY
        for (const part of [0, 0.2, 0.5, 1, 1.5, 1.9]) {
          const share = waits.filter((wait) => wait > part * off).length / peers
          // Four standard deviations of such a sample.
          assert.ok(Math.abs(share - expected(part * off)) < 2 / Math.sqrt(peers), `${sessionMs} ${part}: ${share}`)
        }
      }
  })

  it('offline peers get the upgrade when they come back, and nothing starts them earlier @long', () => {
    const zones = { here: 'UTC', there: 'Asia/Tokyo' }
    const of = fleet('2027-01-11T10:00Z', shop, {
      peers: 12,
      start: 'formed',
      labels: { site: { here: 1, there: 1 } },
      timezones: { label: 'site', zones, otherwise: 'UTC' },
      faults: [{ atMs: 60_000, what: 'crash', node: 0, downMs: 1000 }],
      writesPerSecond: 0,
      durationMs: 24 * HOUR
    })
    const result = run(of)
    assert.deepEqual(result.violations, [])
    assert.equal(result.upgraded.peers, 12)
    assert.ok(result.upgraded.p50 < HOUR, 'in Europe it is day')
    // Tokyo opens in 13 hours, when the peers with the upgrade are offline. It learns of the upgrade when Europe opens, 9 hours
    // later.
    assert.equal(Math.round(result.upgraded.max / HOUR), 22)
  })
})
