/** Tests custom schedules on a simulated fleet of sixty. A function in the scenario responds to the core. */
import assert from 'node:assert/strict'
import { run } from '../../sim/fleet/simulator.ts'
import type { ScheduleCode } from '../../sim/scenario.ts'
import { type Action, type Scenario, scenario } from '../../sim/scenario.ts'

const PEERS = 60
const INJECTED_MS = 30_000
const MINUTE = 60_000

function upgraded(code: ScheduleCode[string], peers = PEERS, fields: Partial<Scenario> = {}) {
  const calm = scenario({ seed: 9, peers, strict: false, history: 0, ...fields })
  const [install, ...others] = calm.actions
  const when = { kind: 'custom' as const, module: 'schedule.js' }
  const upgrade = { ...others.pop()!, atMs: INJECTED_MS, code: { 'schedule.js': code } } as Action & { what: 'upgrade' }
  const actions = [install!, ...others, { ...upgrade, schedule: { ...upgrade.schedule, when } }]
  const served = new Map<number, number>()
  let asked = 0
  const result = run(
    { ...calm, writesPerSecond: 0, actions, durationMs: 20 * MINUTE },
    {
      prepare: ({ machines, kernel, world }) => {
        const { answerOf } = world
        world.answerOf = (effect, load) => {
          asked += 1
          return answerOf.call(world, effect, load)
        }
        for (const machine of machines) {
          const { onServing } = machine
          machine.onServing = (object, version) => {
            if (version === 2 && !served.has(machine.index)) served.set(machine.index, kernel.now)
            onServing.call(machine, object, version)
          }
        }
      }
    }
  )
  assert.deepEqual(
    result.violations.filter(({ rule }) => rule !== 'M18'),
    []
  )
  return { result, served, asked: () => asked }
}

describe('custom schedules on a simulated fleet of sixty', function () {
  this.timeout(60_000)

  it('in a cascade, a few nodes start, and each other node upgrades once a third of its neighbours have @long', () => {
    const { result, served } = upgraded(({ place, neighbours, version }) => {
      const gone = neighbours.filter((one) => one.version >= version).length
      return place < 0.2 || 3 * gone >= neighbours.length ? { go: true } : { wait: `${gone} of ${neighbours.length}` }
    })
    assert.ok(result.converged)
    const times = [...served.values()].sort((a, b) => a - b)
    assert.equal(times.length, PEERS)
    // The rolling constraint still applies, because custom code cannot override a constraint.
    assert.equal(result.groupDownMax, 1)
    assert.ok(times.at(-1)! - times[0]! > 5_000, 'it took rounds')
  })

  it('O30: an upgrade spreads from neighbour to neighbour in a fleet that is larger than the view', () => {
    const large = { start: 'formed', groupSize: 0, limits: { view: 20, strangers: 8 } } as const
    const follow: ScheduleCode[string] = ({ place, neighbours, version }) =>
      place < 0.1 || neighbours.some((one) => one.version >= version) ? { go: true } : { wait: 'for a neighbour' }
    const { result } = upgraded(follow, PEERS, large)
    assert.equal(result.upgraded.peers, PEERS)
    assert.ok(result.upgraded.p50 > 2_000 && result.upgraded.max < MINUTE, JSON.stringify(result.upgraded))
  })

  it('the code is not called again for a quarter of an hour while nothing changes', () => {
    const { served, asked } = upgraded(() => ({ wait: 'for something that never comes' }))
    assert.equal(served.size, 0)
    assert.ok(asked() <= 8 * PEERS, `${asked()} questions`)
  })

  it('code that throws in a third of its calls only delays the roll-out @long', () => {
    const { result, served } = upgraded(({ random }) => {
      if (random() < 1 / 3) throw new Error('an outage of what it asks')
      return { go: true }
    })
    assert.ok(result.converged)
    assert.equal(served.size, PEERS)
  })

  it('the function sees its share of the calls and any extra load, and goes once that load is over', () => {
    const loads = new Set<number>()
    const quiet: ScheduleCode[string] = ({ callsPerSecond }) => {
      loads.add(callsPerSecond)
      return callsPerSecond < 10 ? { go: true } : { wait: 'for less load' }
    }
    const faults: Scenario['faults'] = [
      { atMs: 0, what: 'load', node: 0, perSecond: 50 },
      { atMs: 5 * MINUTE, what: 'load', node: 0, perSecond: 0 }
    ]
    const { served } = upgraded(quiet, 3, { faults, calls: { perSecond: 6, deadlineMs: 5000 } })
    assert.ok(loads.has(2) && loads.has(52), [...loads].join())
    assert.deepEqual(
      [0, 1, 2].map((node) => served.get(node)! > 5 * MINUTE),
      [true, false, false]
    )
  })

  it('the same scenario gives the same run', () => {
    const code: ScheduleCode[string] = ({ random }) => (random() < 0.5 ? { go: true } : { wait: 'a coin', inMs: 7_000 })
    assert.equal(upgraded(code, 9).result.trace, upgraded(code, 9).result.trace)
  })
})
