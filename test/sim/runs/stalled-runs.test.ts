/** A peer that never reaches a stage counts as later than any limit, wherever a time is shown or tested. */
import assert from 'node:assert/strict'
import { NEVER, percentiles } from '../../../sim/checks/measures.ts'
import { comparisons, medianRuns } from '../../../sim/report/report-plots.ts'
import { renderSvg } from '../../../sim/report/svg-plot.ts'
import { sweepPlot } from '../../../sim/report/sweep-plots.ts'
import { formatBriefing } from '../../../sim/runs/briefing.ts'
import { formatComparison } from '../../../sim/runs/comparison.ts'
import { perform, type Run } from '../../../sim/runs/outcome.ts'
import { parseRequirement, unmetBy } from '../../../sim/runs/requirements.ts'
import { summarize } from '../../../sim/runs/statistics.ts'
import { formatSummary } from '../../../sim/runs/terminal.ts'
import { documentSchema } from '../../../sim/scenario-file/schema.ts'

function play(name: string, upgrade: object, fields = {}): Run {
  const upgrades = [{ at: '2s', bundle: '1kB', schedule: 'immediately', ...upgrade }]
  const fleet = { peers: 4, groups: { size: 0 }, labels: { kind: { a: 1, b: 1 } }, calls: { perSecond: 0 }, writes: 0 }
  const document = documentSchema.parse({ ...fleet, upgrades, ...fields })
  return perform({
    variant: { name },
    seed: 1,
    commit: '',
    scenario: 's',
    document,
    enclosed: { upgrades: {}, rehearsals: {} }
  })
}
const unmet = ({ outcome }: Pick<Run, 'outcome'>, ...texts: string[]) => unmetBy(outcome, texts.map(parseRequirement))

describe('sim/runs: a stalled run', () => {
  it('the outcome says on how many peers the version has failed', () => {
    const some = { fails: [{ share: '100%', where: { kind: 'a' } }] }
    const outcomes = [{}, some, { broken: true }].map((upgrade) => play('', upgrade).outcome)
    assert.deepEqual(
      outcomes.map(({ outcome }) => outcome),
      ['finished', 'partly failed', 'failed']
    )
    assert.match(formatSummary(outcomes[2]!), /4 peers; FAILED after /)
  })

  it('its traffic includes the bundles that peers have fetched without upgrading', () => {
    const schedule = { canary: { count: 1, soak: '1m' } }
    for (const upgrade of [{ broken: true }, { broken: true, schedule }]) {
      const { outcome } = play('', { ...upgrade, bundle: '1MB' })
      assert.ok(summarize([outcome])[0]!.measures['rollout.bytesPerPeer']!.least > 0.75e6, outcome.outcome)
    }
  })

  it('a leftover peer joins the last group, whose service would otherwise be down while it upgrades', () => {
    const { outcome } = play('', {}, { peers: 7, groups: { size: 3 } })
    assert.deepEqual([outcome.upgraded.peers, outcome.availability.longestOutageMs], [7, 0])
  })

  let whole: Run
  let stalled: Run
  before(() => {
    whole = play('whole', { transform: '20s' })
    stalled = play('stalled', { fails: [{ share: '100%', where: { kind: 'b' } }] })
    assert.ok(stalled.outcome.upgraded.peers > 0 && stalled.outcome.upgraded.lastMs! < whole.outcome.upgraded.max)
  })

  it('has percentiles over all peers that should get there', () => {
    const { p50, p95, max, peers } = percentiles(Float64Array.of(10, 20, 30, Number.NaN, Number.NaN), 0, 2)
    assert.deepEqual([p50, p95, max, peers], [30, NEVER, NEVER, 3])
  })

  it('meets no limit on the last peer', () => {
    const limits = ['upgraded.max <= 4h', 'upgraded.p99 < 4h', 'stayedUp.upgradedMs <= 4h']
    assert.deepEqual([unmet(whole, ...limits), unmet(stalled, 'informed.max <= 4h')], [[], []])
    assert.deepEqual(
      unmet(stalled, ...limits),
      limits.map((one) => `${one}: too many peers never got that far`)
    )
  })

  it('does not count peers that are gone, or that the schedule leaves out', () => {
    const gone = play('gone', {}, { faults: [{ what: 'depart', at: '1s', nodes: [3] }] })
    const selected = play('selected', { schedule: { where: { kind: 'a' } } }, { duration: '20s' })
    for (const run of [gone, selected]) {
      assert.ok(run.outcome.upgraded.peers < 4)
      assert.deepEqual(unmet(run, 'upgraded.max <= 1m'), [])
    }
  })

  it('does not look fast in summaries or among other seeds', () => {
    assert.match(formatSummary(stalled.outcome), /\d upgraded and \d never did: the last within/)
    assert.match(formatBriefing(stalled.outcome).join('\n'), /When: .*the upgrade never reaches \d of 4 peers\./)
    const seeds = [whole, stalled].map((run) => ({ ...run, outcome: { ...run.outcome, variant: {} } }))
    const outcomes = seeds.map(({ outcome }) => outcome)
    const { least, median, most } = JSON.parse(JSON.stringify(summarize(outcomes)))[0].measures['upgraded.max']
    assert.deepEqual([least, median, most], [whole.outcome.upgraded.max, NEVER, NEVER])
    assert.match(formatComparison(outcomes, [], false), /the last had upgraded +never \([\d.]+s to never\)/)
    assert.equal(medianRuns([seeds[1]!, seeds[0]!, seeds[0]!, seeds[1]!])[0], seeds[1])
    assert.equal(medianRuns([seeds[1]!, seeds[0]!, seeds[0]!])[0], seeds[0])
  })

  it('M84: does not look fast in plots', () => {
    const plot = sweepPlot([whole.outcome, stalled.outcome], 'upgraded.max')!
    const [fast, never] = plot.lines[0]!.points.map(([, height]) => height)
    assert.ok(fast! < never! && never === plot.y.ticks!.at(-1))
    assert.equal(renderSvg(plot).match(/>never</g)!.length, 1)
    const [compared] = comparisons([stalled, stalled])
    const { points, acceptedAtMs, reached } = stalled.curves
    assert.deepEqual(compared!.lines[0]!.points.at(-1), [points.at(-1)!.atMs - acceptedAtMs, reached.upgraded.share])
    assert.match(renderSvg(compared!), />100%</)
  })
})
