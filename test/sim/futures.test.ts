/** Tests when the scheduled future simulation objects of a fleet of sixty start. */
import assert from 'node:assert/strict'
import { run, Simulator } from '../../sim/fleet/simulator.ts'
import { type Action, type Scenario, scenario } from '../../sim/scenario.ts'
import { after, byLabel, gradual, manual, never } from '../../src/schedule/dsl.ts'
import type { Condition } from '../../src/schedule/schedule.ts'

const PEERS = 60
const INJECTED_MS = 30_000
const MINUTE = 60_000

/** Returns the virtual time at which each node started the future simulation object of version 2, whose upgrade waits for an approval. */
function started(simulate: Condition | undefined, fields: Partial<Scenario> = {}): Map<number, number> {
  const calm = scenario({
    seed: 5,
    peers: PEERS,
    groupSize: 0,
    regions: ['eu', 'us', 'asia'],
    strict: false,
    history: 0
  })
  const [install] = calm.actions
  const waiting = { when: manual(), constraints: [] }
  const upgrade = { ...install!, atMs: INJECTED_MS, schedule: waiting, ...(simulate && { simulate }) } as Action
  const times = new Map<number, number>()
  const one = { ...calm, writesPerSecond: 0, actions: [install!, upgrade], durationMs: 12 * MINUTE, ...fields }
  const { violations } = run(one, {
    prepare: ({ machines, kernel }) => {
      for (const machine of machines) {
        const { onEvent } = machine
        machine.onEvent = (event) => {
          if (event.type === 'done' && event.command === 'simulate' && event.ok) times.set(machine.index, kernel.now)
          onEvent.call(machine, event)
        }
      }
    }
  })
  assert.deepEqual(
    violations.filter((found) => found.rule !== 'M18'),
    []
  )
  return times
}

describe('scheduled future simulation objects, on a simulated fleet of sixty', function () {
  this.timeout(60_000)

  it('none starts unless the upgrade schedules it', () =>
    assert.equal(started(undefined, { durationMs: 3 * MINUTE }).size, 0))

  it('each node starts its simulation object at its own time, long before any node upgrades', () => {
    const times = [...started(gradual({ over: '10m' })).values()]
    assert.equal(times.length, PEERS)
    for (const half of [0, 1]) {
      const from = INJECTED_MS + half * 5 * MINUTE
      const count = times.filter((time) => time >= from && time < from + 5 * MINUTE).length
      assert.ok(count >= 20 && count <= 40, `${count} of ${PEERS} in half ${half}`)
    }
  })

  it('a schedule can select part of the fleet, and a node resumes its timer after a power cut', () => {
    const condition = byLabel('region', { eu: after({ delay: '18m' }) }, never())
    const faults = Array.from({ length: 5 }, (_, index) => ({
      atMs: INJECTED_MS + 15.5 * MINUTE,
      what: 'crash' as const,
      node: index * 3,
      downMs: 30_000
    }))
    const times = started(condition, { faults, durationMs: 22 * MINUTE })
    assert.deepEqual(
      [...times.keys()].sort((a, b) => a - b),
      Array.from({ length: PEERS / 3 }, (_, index) => index * 3)
    )
    // Downtime does not count, and a restart loses the time since the progress was last stored, at fifteen minutes (S3).
    const least = INJECTED_MS + 18 * MINUTE + 30_000
    const most = least + MINUTE + 10_000
    for (const { node } of faults) {
      const time = times.get(node)!
      assert.ok(time >= least && time <= most, `node ${node} after ${time} ms`)
    }
  })
})

describe('a simulated operator', () => {
  it('L15: discards the future simulation objects that missed calls when faults stop', () => {
    const calm = scenario({ seed: 7, peers: 6, groupSize: 0 })
    const [install] = calm.actions
    const schedule = { when: after({ delay: 2 * MINUTE }), constraints: [] }
    const upgrade = { ...install!, atMs: INJECTED_MS, schedule, simulate: after({ delay: 0 }) } as Action
    const faults = [{ atMs: 2 * MINUTE, what: 'stop' as const }]
    const simulator = new Simulator({ ...calm, actions: [install!, upgrade], faults, durationMs: 20 * MINUTE }, {})
    simulator.advance(MINUTE)
    const [machine] = simulator.machines
    machine!.step({ type: 'quarantined', object: 'Thingv1', version: 2, reason: 'its process died with it' })
    simulator.advance(MINUTE + 5000)
    assert.deepEqual(machine!.withheld('Thingv1'), [2])
    assert.deepEqual(simulator.run().violations, [])
  })
})
