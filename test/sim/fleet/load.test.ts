/** Compares the load of peers over the day with calculated values. */
import assert from 'node:assert/strict'
import { Downtime } from '../../../sim/fleet/downtime.ts'
import { Load } from '../../../sim/fleet/load.ts'
import { perform } from '../../../sim/runs/outcome.ts'
import { type CallOptions, type Scenario, scenario } from '../../../sim/scenario.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE

/** Three peers of one group that serve from the beginning, at 08:00. */
function group(calls: Partial<CallOptions>, more: Partial<Scenario> = {}) {
  let now = 0
  const clock = () => now
  const downtime = new Downtime({ peers: 3, groupSize: 3, lineages: ['Thing'] }, clock)
  const written = { ...scenario({ seed: 1, peers: 3 }), ...more, calls: { perSecond: 90, deadlineMs: 5000, ...calls } }
  const load = new Load(written, downtime, clock)
  for (const node of [0, 1, 2]) downtime.onServing(node, 'Thingv1')
  return { downtime, load, at: (ms: number) => (now = ms) }
}

describe('sim/fleet/load', () => {
  it('the load is interpolated linearly between two times of day, also across midnight', () => {
    const { load } = group({
      overDay: [
        [6 * HOUR, 1],
        [12 * HOUR, 3],
        [22 * HOUR, 0]
      ]
    })
    // Runs begin at 08:00.
    const at = (hour: number) => Math.round(load.fleetAt((hour - 8) * HOUR) * 1000) / 1000
    assert.deepEqual([9, 12, 17, 22, 26, 30, 33, 36].map(at), [180, 270, 135, 0, 45, 90, 180, 270])
  })

  it('a peer that is down adds load to the others, which reject calls above their capacity', () => {
    const { load, downtime, at } = group({ capacity: 40 })
    assert.equal(load.of(0), 30)
    at(MINUTE)
    downtime.onStopped(2)
    assert.deepEqual([load.of(0), load.of(2)], [45, 0])
    at(MINUTE + 4000)
    // There are 10 excess calls per second for 4 s, and 80 calls are served per second.
    assert.equal(load.waitOf(0, 0.5), 500)
    at(2 * MINUTE)
    assert.equal(load.waitOf(0, 0.8), 5000)
    assert.equal(load.waitOf(0, 0.9), Number.POSITIVE_INFINITY, 'a ninth of the calls is refused')
    at(3 * MINUTE)
    downtime.onServing(2, 'Thingv1')
    at(4 * MINUTE)
    assert.equal(load.waitOf(0, 0.99), 0)
    assert.deepEqual(load.end(), { highest: 45, atMs: MINUTE, ofCapacity: 1.125, aboveMs: 2 * MINUTE })
  })

  it('peers share the calls of their service in proportion to their capacities', () => {
    const row = {
      name: null,
      group: null,
      labels: {},
      upBytesPerMs: null,
      downBytesPerMs: null,
      timezone: null,
      online: null
    }
    const rows = [
      { ...row, capacity: 100 },
      { ...row, capacity: 40 },
      { ...row, capacity: null }
    ]
    const inventory = { rows, rowOf: [0, 1, 2], groupOf: [0, 0, 0], groups: [[0, 3]] as const }
    const { load, downtime, at } = group({}, { inventory })
    assert.deepEqual(
      [0, 1, 2].map((node) => Math.round(load.of(node))),
      [43, 17, 30],
      'the third has the mean of the others'
    )
    downtime.onStopped(0)
    at(1000)
    assert.equal(load.end().ofCapacity, 0.818)
  })

  it('a run rejects the part of a triangular daily load that exceeds the capacity', async () => {
    const calls = { perSecond: 100, capacity: 50, overDay: { '08:00': 1, '08:10': 2, '08:20': 1 } }
    const fields = { peers: 3, start: 'formed', writes: 0.1, calls, faults: [{ at: '20m', what: 'stop' }] }
    const overrides = Object.entries(fields).map(([path, value]) => ({ option: path, path, value }))
    const { document, enclosed } = await loadScenario(undefined, [
      ...overrides,
      { option: 'x', path: 'upgrades', value: [{ at: '1s', transform: '1ms' }] }
    ])
    const { outcome } = perform({ variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed })
    const { availability, load, violations } = outcome
    assert.deepEqual(violations, [])
    // The capacity is 150 calls per second. The load exceeds it for ten minutes, by up to 50, and 5 s worth of calls are
    // queued.
    const refused = (50 * 600) / 2 - 5 * 150
    assert.ok(Math.abs(availability.refused / refused - 1) < 0.05, `${availability.refused} of ${refused}`)
    assert.ok(Math.abs(load.aboveMs! - 10 * MINUTE) < 2000, `${load.aboveMs}`)
    assert.equal(Math.round(load.highest), 67)
  })
})
