import assert from 'node:assert/strict'
import { renderSvg } from '../../../sim/report/svg-plot.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { compare, compareCalls, plotOf, quantileOf, tableOf } from './comparison.ts'
import { simulate, simulateCalls } from './simulated.ts'
import type { Run } from './timed-rollouts.ts'

const times = (count: number, stepMs: number) => Array.from({ length: count }, (_, index) => (index + 1) * stepMs)
const runOf = (stepMs: number): Run => ({
  informed: times(10, stepMs),
  fetched: times(10, stepMs * 10),
  upgraded: times(10, stepMs * 20)
})
const fleet = { peers: 6, bundleBytes: 2 ** 20, linkMbit: 8, delayMs: 20 }

describe('scripts/validate --real', () => {
  it("runs are pooled, and a deviation is the simulated percentile's excess relative to the real percentile", () => {
    assert.equal(quantileOf(times(20, 1), 0.5), 10)
    assert.equal(quantileOf(times(20, 1), 0.95), 19)
    const compared = compare([runOf(100), runOf(100)], [runOf(112)])
    assert.deepEqual(
      compared.map(({ step, percentile }) => `${step} ${percentile}`),
      ['informed p50', 'informed p95', 'fetched p50', 'fetched p95', 'upgraded p50', 'upgraded p95']
    )
    const [p50] = compared
    assert.deepEqual([p50!.realMs, p50!.simulatedMs, Math.round(p50!.deviation * 1000)], [500, 560, 120])
    assert.ok(compared.every(({ isWithin }) => isWithin))
  })

  it('the bounds are 15 % of the p50 and 30 % of the p95', () => {
    const verdicts = (stepMs: number) =>
      compare([runOf(100)], [runOf(stepMs)])
        .slice(0, 2)
        .map(({ isWithin }) => isWithin)
    assert.deepEqual(
      [verdicts(114), verdicts(120), verdicts(131), verdicts(69)],
      [
        [true, true],
        [false, true],
        [false, false],
        [false, false]
      ]
    )
    assert.match(tableOf(compare([runOf(100)], [runOf(120)])), /informed p50 +500 +600 +\+20\.0 % +± 15 % +OUTSIDE/)
  })

  it('a share of the calls may deviate by 30 %, and a share that only the simulator has is outside', () => {
    const verdicts = (adapted: number, retried: number): boolean[] =>
      compareCalls({ a: [{ calls: 100, adapted: 10, retried: 0 }] }, { a: [{ calls: 1000, adapted, retried }] }).map(
        (one) => one.isWithin
      )
    assert.deepEqual([...verdicts(129, 0), ...verdicts(131, 1)], [true, true, false, false])
  })

  it('compares the adapted calls of each schedule, and the retries of all schedules together', () => {
    const runs = (adapted: number, retried: number) => [{ calls: 100, adapted, retried }]
    const compared = compareCalls({ a: runs(10, 9), b: runs(20, 1) }, { a: runs(20, 7), b: runs(10, 3) })
    assert.deepEqual(
      compared.map(({ of, schedules, deviation }) => [of, schedules.join(), deviation]),
      [
        ['adapted', 'a', 1],
        ['adapted', 'b', -0.5],
        ['retried', 'a,b', 0]
      ]
    )
  })

  it('simulated peers that share their CPUs are informed later', async () => {
    const [[alone], [sharing]] = (await Promise.all(
      [undefined, { count: 1, entryMs: 100, messageMs: 0 }].map((cpus) => simulate(fleet, immediateSchedule, 1, cpus))
    )) as [Run[], Run[]]
    assert.ok(alone!.informed.at(-1)! < 100 && sharing!.informed.at(-1)! >= 500, `${sharing!.informed}`)
  })

  it('adapters serve a part of the simulated calls during a roll-out', async () => {
    const [totals] = await simulateCalls(fleet, immediateSchedule, 1)
    assert.ok(totals!.adapted > 0 && totals!.adapted < totals!.calls, JSON.stringify(totals))
  })

  it('real and simulated times are drawn in one plot', () => {
    const svg = renderSvg(plotOf('reality', 'real and simulated', [runOf(100)], [runOf(120)]))
    for (const name of ['informed, real', 'upgraded, simulated']) assert.ok(svg.includes(name), name)
  })

  it('no simulated receiver has the bundle before one copy has crossed its link', async () => {
    for (const linkMbit of [8, 1]) {
      const [run] = await simulate({ ...fleet, linkMbit }, immediateSchedule, 1)
      const copyMs = (8 * fleet.bundleBytes) / (1000 * linkMbit)
      assert.equal(run!.fetched.length, fleet.peers)
      assert.ok(run!.fetched[1]! > copyMs && run!.fetched.at(-1)! < 10 * copyMs, `${run!.fetched}`)
    }
  })

  it('the simulated peers follow the given schedule', async () => {
    const [run] = await simulate(
      fleet,
      { when: { kind: 'gradual', overMs: 200_000, shape: 'even' }, constraints: [] },
      1
    )
    assert.ok(run!.upgraded.at(-1)! > run!.fetched.at(-1)! + 30_000, `${run!.upgraded}`)
  })
})
