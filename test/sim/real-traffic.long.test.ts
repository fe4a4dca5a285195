/** The figures of docs/internals/simulation.md, "Guards in simulated roll-outs" (SPEC S52). */
import assert from 'node:assert/strict'
import { canary, guard } from '../../src/schedule/dsl.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'
import { testFalseHalts } from './false-halts.ts'
import { fleetWithTraffic, INJECTED_MS, MINUTE_MS, rollOut, type Traffic } from './real-traffic.ts'

const seeds = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1)
/** Two peers suffice, because the verdict on a single canary does not depend on how many others wait. */
const countHalted = (runs: number, traffic: Traffic): number =>
  seeds(runs).filter((seed) => rollOut({ peers: 2, seed, watchMs: 2 * MINUTE_MS, ...traffic }).upgraded === 1).length

describe('the default schedule with real traffic', function () {
  this.timeout(1_800_000)

  it('a version that fails every request reaches one of 40 peers at five requests a second', () => {
    assert.equal(rollOut({ peers: 40, errors: [0, 1], watchMs: 3 * MINUTE_MS }).upgraded, 1)
  })

  it('the halt outlasts the deadline of the canaries, and a restart of every peer', () => {
    const faults = [0, 1, 2].map((node) => ({
      atMs: INJECTED_MS + (3 + node) * MINUTE_MS,
      what: 'crash' as const,
      node,
      downMs: 5000
    }))
    const { upgraded, halts } = rollOut({ peers: 3, errors: [0, 1], watchMs: 45 * MINUTE_MS, faults })
    assert.deepEqual([upgraded, Object.keys(halts)], [1, ['errors']])
  })

  it('it is noticed at one request in three seconds, and not at one in twenty', () => {
    assert.equal(countHalted(10, { errors: [0, 1], perSecond: 1 / 3 }), 10)
    assert.equal(countHalted(3, { errors: [0, 1], perSecond: 1 / 20 }), 0)
  })

  it('at five requests a second a rise from 1% to 10% is noticed, and a rise to 2% is not', () => {
    assert.equal(countHalted(10, { errors: [0.01, 0.1] }), 10)
    assert.equal(countHalted(3, { errors: [0.01, 0.02] }), 0)
  })

  it('S52: a quiet moment of a bad version does not lift its halt', () => {
    const noisy: Traffic = { peers: 3, perSecond: 20, noise: 1, errors: [0.01, 0.2], watchMs: 10 * MINUTE_MS }
    for (const seed of seeds(3)) assert.equal(rollOut({ ...noisy, seed }).upgraded, 1)
  })

  for (const afterMs of [-2 * MINUTE_MS, 30_000, 45_000])
    it(`an outage that begins ${afterMs / 1000} s after the injection halts without blame, and the roll-out goes on after it`, () => {
      const outages = [{ atMs: INJECTED_MS + afterMs, forMs: 4 * MINUTE_MS, errors: 0.3, slowdown: 1 }]
      const { upgraded, halts } = rollOut({ peers: 3, outages, watchMs: 8 * MINUTE_MS })
      assert.equal(upgraded, 3)
      assert.ok(halts['shared-errors']! >= 1.5 * MINUTE_MS, JSON.stringify(halts))
      // `wait` acts on a cause that has lasted for 15 s.
      assert.ok((halts.errors ?? 0) <= 10_000, JSON.stringify(halts))
    })

  testFalseHalts(20, [0, 1, 4])

  it('S52: steady traffic causes hardly more records than no traffic', () => {
    const recordsInAnHour = (perSecond: number): number => {
      const simulator = fleetWithTraffic({ peers: 3, perSecond, errors: [0.01, 0.01] })
      const count = () => simulator.machines.reduce((sum, { record }) => sum + record!.counter, 0)
      simulator.advance(60 * MINUTE_MS)
      const before = count()
      simulator.advance(120 * MINUTE_MS)
      return count() - before
    }
    assert.equal(recordsInAnHour(0), 0)
    assert.ok(recordsInAnHour(5) <= 3)
  })
})

describe('limits that an author adds', function () {
  this.timeout(600_000)

  it('a version that is four times slower is halted, and one that is a third slower is not', () => {
    const schedule: Schedule = {
      when: canary({ count: 1, soak: '1m' }),
      constraints: [guard({ slowerThanBaseline: true })]
    }
    assert.equal(countHalted(5, { schedule, slowdown: 4 }), 5)
    assert.equal(countHalted(5, { schedule, slowdown: 1.33 }), 0)
    const outages = [{ atMs: INJECTED_MS + 30_000, forMs: 4 * MINUTE_MS, errors: 0, slowdown: 8 }]
    const { upgraded, halts } = rollOut({ peers: 3, schedule, outages, watchMs: 8 * MINUTE_MS })
    assert.ok(upgraded === 3 && halts['shared-latency']! > 0 && (halts.latency ?? 0) <= 10_000, JSON.stringify(halts))
  })

  it('with a minimum number of calls a quiet service waits for them, and a bad version is noticed', () => {
    const when = canary({ count: 1, soak: '1m', minimumCalls: 50 })
    const quiet: Traffic = { schedule: { when, constraints: [guard({ worseThanBaseline: true })] }, perSecond: 1 / 20 }
    assert.equal(rollOut({ ...quiet, watchMs: 8 * MINUTE_MS }).upgraded, 1)
    assert.equal(rollOut({ ...quiet, watchMs: 40 * MINUTE_MS }).upgraded, 5)
    assert.equal(rollOut({ ...quiet, watchMs: 40 * MINUTE_MS, errors: [0, 1] }).upgraded, 1)
  })

  it('S52: in a fleet larger than the view the calls of the canary reach every peer', () => {
    const when = canary({ count: 1, soak: '10s', minimumCalls: 40 })
    const large: Traffic = { peers: 60, limits: { view: 24 }, perSecond: 0.3, watchMs: 12 * MINUTE_MS }
    const schedule: Schedule = { when, constraints: [guard({ worseThanBaseline: true })] }
    assert.equal(rollOut({ ...large, schedule }).upgraded, 60)
    assert.equal(rollOut({ ...large, schedule, errors: [0, 1] }).upgraded, 1)
  })
})
