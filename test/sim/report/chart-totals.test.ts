/** Compares each chart with the totals of its run, which the simulator counts separately (SPEC M84). */
import assert from 'node:assert/strict'
import { STAGES } from '../../../sim/checks/measures.ts'
import { type Point, TimeSeries } from '../../../sim/checks/time-series.ts'
import { sum } from '../../../sim/numbers.ts'
import { renderReport } from '../../../sim/report/page.ts'
import { buildPlots, comparisons } from '../../../sim/report/report-plots.ts'
import type { Plot, XY } from '../../../sim/report/svg-plot.ts'
import { sweepPlot } from '../../../sim/report/sweep-plots.ts'
import type { Outcome, Run } from '../../../sim/runs/outcome.ts'
import { UpgradeFiles } from '../upgrade-files.ts'

const PEERS = 12
/** The run has bursts and long pauses, and lasts long enough for its series to be thinned. */
const SCENARIO = {
  peers: PEERS,
  strict: false,
  upgrades: [{ schedule: { gradual: { over: '10m' } }, simulation: { disallows: '5%' } }],
  calls: { from: 'fleet', perSecond: 5, overDay: { '08:00': 1, '08:05': 3, '08:10': 1 } },
  faults: [
    { at: '2m', what: 'partition', nodes: [0, 1, 2], for: '30s' },
    { at: '130s', what: 'crash', nodes: [4, 5], down: '5ms' }
  ]
}

function assertNear(actual: number, expected: number, share = 1e-6): void {
  assert.ok(expected > 0 && Math.abs(actual - expected) <= expected * share, `${actual} is not ${expected}`)
}

const lineOf = ({ lines }: Plot, name: string): readonly XY[] => lines.find((one) => one.name === name)!.points
const peakOf = (line: readonly XY[]): number => Math.max(...line.map(([, y]) => y))
const valueAt = (line: readonly XY[], atMs: number): number => line.findLast(([x]) => x <= atMs)![1]

/** Sums up a line as it is drawn, where each value holds until the next point. By default, the weights are seconds. */
const integrate = (line: readonly XY[], measure = (ms: number): number => ms / 1000): number =>
  sum(line.slice(1).map(([x], at) => line[at]![1] * (measure(x) - measure(line[at]![0]))))

describe('M84: the charts of a report', function () {
  this.timeout(60_000)
  let files: UpgradeFiles
  let run: Run
  let outcome: Outcome
  let runs: Run[]
  let plots: Plot[]
  before(async () => {
    files = new UpgradeFiles()
    run = await files.play(SCENARIO)
    outcome = run.outcome
    const other = await files.play({ peers: 2, upgrades: [{ schedule: 'immediately' }] })
    runs = [run, other].map((one) => ({
      ...one,
      outcome: { ...one.outcome, variant: { peers: `${one.outcome.peers}` } }
    }))
    const swept = sweepPlot(
      runs.map((one) => one.outcome),
      'upgraded.max'
    )!
    plots = [...buildPlots(run), ...comparisons(runs), swept]
  })
  after(() => files.remove())

  const finishedAt = (ms: number): number => run.curves.points.findLast(({ atMs }) => atMs <= ms)!.finished!

  function checkStage(line: readonly XY[], { peers, p50, max }: Outcome['upgraded']): void {
    assert.deepEqual([Math.round(line.at(-1)![0]), line.at(-1)![1]], [max, peers / PEERS])
    assert.equal(Math.round(line.find(([, share]) => share >= 0.49)![0]), p50)
  }

  const checks: Record<string, (plot: Plot) => void> = {
    spread: (plot) => {
      for (const stage of STAGES) checkStage(lineOf(plot, stage), outcome[stage])
    },
    versions: (plot) => {
      const upgraded = lineOf(plot, 'version 2')
      for (const [at, [, peers]] of lineOf(plot, 'version 1').entries()) assert.equal(peers + upgraded[at]![1], PEERS)
      assert.equal(upgraded.at(-1)![1], outcome.upgraded.peers)
      assert.equal(valueAt(upgraded, run.curves.acceptedAtMs + outcome.upgraded.p50 + 1000), PEERS / 2)
    },
    phases: (plot) => {
      const down = lineOf(plot, 'down for any reason')
      assert.equal(peakOf(down), outcome.mostDown.peers)
      const downSeconds = ((1 - outcome.availability.served.peerTime) * PEERS * outcome.endedAtMs) / 1000
      assertNear(integrate(down), downSeconds, 0.02)
      assertNear(integrate(lineOf(plot, 'cut off by a partition')), 3 * 30, 0.05)
      assert.equal(peakOf(lineOf(plot, 'down for the upgrade')), 1)
    },
    waiting: ({ lines }) => {
      const { quantilesMs } = run.curves.reached.upgraded
      const waitedSeconds = (PEERS * sum(quantilesMs)) / quantilesMs.length / 1000
      assertNear(sum(lines.map(({ points }) => integrate(points))), waitedSeconds, 0.02)
    },
    service: (plot) => {
      assertNear(integrate(lineOf(plot, 'failed'), finishedAt), outcome.availability.failed, 0.01)
      assertNear(integrate(lineOf(plot, 'disallowed by an adapter'), finishedAt), outcome.availability.disallowed, 0.01)
      assert.deepEqual(
        [100_000, 140_000, 180_000].map((ms) => valueAt(lineOf(plot, 'failed'), ms) > 0),
        [false, true, false]
      )
    },
    adapters: (plot) => {
      const { past, future, simulated } = outcome.availability
      assertNear(integrate(lineOf(plot, 'past adapter'), finishedAt), past, 0.01)
      assertNear(integrate(lineOf(plot, 'future adapter'), finishedAt), future, 0.01)
      assert.equal(past + future, simulated)
      assert.ok(!plot.stacked)
      assert.ok(plot.lines.every(({ points }) => points.length <= 23))
    },
    load: (plot) => assertNear(integrate(lineOf(plot, 'calls')), outcome.availability.calls, 0.01),
    traffic: (plot) => assertNear(integrate(lineOf(plot, 'sent')), outcome.messages.bytesPerPeer * PEERS),
    'per-peer': (plot) =>
      assertNear(
        integrate(lineOf(plot, 'sent'), (percent) => percent / 100),
        outcome.messages.bytesPerPeer,
        0.05
      ),
    'compared-upgraded': (plot) => checkStage(lineOf(plot, 'peers=12'), outcome.upgraded),
    'compared-fetched': (plot) => checkStage(lineOf(plot, 'peers=12'), outcome.fetched),
    'compared-informed': (plot) => checkStage(lineOf(plot, 'peers=12'), outcome.informed),
    'compared-down': ({ lines }) =>
      assert.deepEqual(
        lines.map(({ points }) => peakOf(points)),
        runs.map((one) => one.outcome.mostDown.peers)
      ),
    'swept-upgraded.max': ({ lines }) =>
      assert.deepEqual(lines[0]!.points, runs.map((one) => [one.outcome.peers, one.outcome.upgraded.max]).reverse())
  }

  it('each have a check', () => assert.deepEqual(plots.map(({ name }) => name).sort(), Object.keys(checks).sort()))

  for (const [name, check] of Object.entries(checks))
    it(`"${name}" agrees with the totals`, () => check(plots.find((one) => one.name === name)!))

  it('come with a text that names the partition', () => {
    const { html } = renderReport([run], '', '')
    assert.match(html, /at most 5 down at once \(after 2m 10s, 3 of them only cut off by a partition\)/)
    assert.match(html, /partition: 3 of 12 peers were cut off from the others after 2m, for 30s/)
  })

  it('come with both shares of the adapters in the summary, and have no ellipsis in a legend', () => {
    const { html } = renderReport([run], '', '')
    const summary = html.slice(0, html.indexOf('</table>'))
    for (const kind of ['past', 'future'] as const) {
      const [, percent] = new RegExp(`through ${kind} adapters</td><td>([\\d.]+)%`).exec(summary)!
      assertNear(Number(percent) / 100, outcome.availability[kind] / outcome.availability.calls, 0.01)
    }
    assert.doesNotMatch(html, /…/)
  })

  it('come with the duration of the migration, unless the scenario gives it', async () => {
    assert.match(outcome.assumptions!.join(), /a migration takes \d+ms to \d+ms/)
    const timed = await files.play({ peers: 1, upgrades: [{ schedule: 'immediately', transform: '1s' }] })
    assert.doesNotMatch(timed.outcome.assumptions!.join(), /migration/)
  })

  it('have a bounded series, which keeps its ends and its peak', () => {
    let atMs = 0
    const series = new TimeSeries((): Point => ({ ...run.curves.points[0]!, atMs, mostDown: atMs === 60 ? 9 : 0 }))
    series.begin()
    for (; atMs < 1_000_000; atMs += 20) series[atMs % 1000 === 0 ? 'onTick' : 'onChange'](atMs)
    const points = series.end()
    assert.ok(points.length <= 770)
    assert.deepEqual(
      [points[0]!.atMs, points.at(-1)!.atMs, Math.max(...points.map((one) => one.mostDown!))],
      [0, atMs, 9]
    )
  })
})
