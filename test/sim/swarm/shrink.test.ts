import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { withActions, withoutGroup } from '../../../sim/random/parts.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import type { Scenario, UpgradeAction } from '../../../sim/scenario.ts'
import { formatReplay, parseReplay } from '../../../sim/swarm/replay-file.ts'
import { simplifyScenario } from '../../../sim/swarm/shrink.ts'
import { shrink } from '../../../sim/swarm/shrinker.ts'
import { Generator } from '../../../src/prng.ts'
import type { Condition } from '../../../src/schedule/schedule.ts'

const written = (scenario: Scenario) => formatReplay({ rule: 'M15', commit: 'none', scenario })

describe('sim/swarm/shrink', () => {
  it('removes everything that the failure does not need, in a bounded number of runs', async () => {
    const { scenario } = drawScenario(8)
    const crashed = scenario.faults.find((one) => one.what === 'crash')!
    const last = scenario.actions.findLastIndex((one) => one.what === 'upgrade')
    const upgrade = scenario.actions[last]!
    let asked = 0
    const breaks = ({ faults, actions }: Scenario) => {
      asked += 1
      return faults.some((one) => one.atMs === crashed.atMs) && actions.some((one) => one.atMs === upgrade.atMs)
    }
    const small = await shrink(scenario, simplifyScenario, breaks, 400)
    assert.equal(small.runs, asked)
    assert.deepEqual(
      small.best.faults.map(({ what }) => what),
      ['crash', 'stop']
    )
    assert.deepEqual(
      small.best.actions.map(({ what }) => what),
      ['upgrade', 'roster', 'upgrade']
    )
    assert.equal(small.best.peers, scenario.groupSize)
    const few = await shrink(scenario, simplifyScenario, breaks, 3)
    assert.equal(few.runs, 3)
  })

  it('keeps a class that a schedule names, and removes a class that no schedule names', async () => {
    const { scenario } = drawScenario(8)
    const lineagesWith = async (when: Condition) => {
      const actions = [{ ...(scenario.actions[0] as UpgradeAction), schedule: { when, constraints: [] } }]
      const failing: Scenario = { ...scenario, lineages: ['Thing', 'Other'], actions }
      return (await shrink(failing, simplifyScenario, () => true, 400)).best.lineages
    }
    const plain: Condition = { kind: 'immediately' }
    assert.deepEqual(await lineagesWith({ kind: 'byClass', classes: { Otherv1: plain }, otherwise: plain }), [
      'Thing',
      'Other'
    ])
    assert.deepEqual(await lineagesWith(plain), ['Thing'])
  })

  it('a shrunk scenario is still valid @long', async () => {
    const random = new Generator(47)
    for (let seed = 1; seed <= 10; seed++) {
      const { scenario } = drawScenario(seed)
      const kept = scenario.actions.filter((_, index) => index === 0 || random.chance(0.6))
      const part = withActions(scenario, kept)
      const smaller = withoutGroup(part, random.below(scenario.peers / scenario.groupSize)) ?? part
      const { violations } = run({ ...smaller, strict: false, history: 0 })
      assert.deepEqual(violations, [], `seed ${seed}: ${written(smaller)}`)
    }
  }).timeout(60_000)

  it('a saved scenario replays identically, including its custom schedules', async () => {
    const seeds = Array.from({ length: 40 }, (_, index) => drawScenario(index + 1).scenario)
    const coded = seeds.find(({ actions }) => actions.some((one) => 'code' in one && one.code !== undefined))!
    const { scenario } = parseReplay('it', written(coded))
    assert.equal(written(scenario), written(coded))
    assert.equal(run(scenario).trace, run(coded).trace)
    const broken = [
      '',
      '{}',
      written(coded).replace('"moody"', '"other"'),
      written(coded).replace('"peers"', '"pears"')
    ]
    for (const text of broken) assert.throws(() => parseReplay('it', text), { name: 'Malformed' })
  })
})
