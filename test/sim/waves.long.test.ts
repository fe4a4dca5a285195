/** Tests canaries and waves in fleets that are larger than any peer's view (SPEC S7, S8, O9). */
import assert from 'node:assert/strict'
import { type Result, run, type Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { hash53 } from '../../sim/names.ts'
import { labelsOf } from '../../sim/network/topology.ts'
import { type Action, type Scenario, scenario } from '../../sim/scenario.ts'
import { canary, defaultSchedule, waves } from '../../src/schedule/dsl.ts'
import type { Condition } from '../../src/schedule/schedule.ts'

const PEERS = 120
const SOAK_MS = 60_000

/** Returns a fleet that is much larger than a view, and that upgrades to version 2 under this condition. */
function fleet(when: Condition, broken: boolean, fields: Partial<Scenario> = {}): Scenario {
  const calm = scenario({ seed: 12, peers: PEERS, groupSize: 0, strict: false, history: 8, ...fields })
  const [install] = calm.actions
  const limits = { view: 24 }
  const upgrade = { ...install!, atMs: 30_000, schedule: { when, constraints: [] }, broken: broken ? 1 : 0 } as Action
  return { ...calm, limits, writesPerSecond: 0, actions: [install!, upgrade], durationMs: 3_600_000 }
}

interface Watched {
  result: Result
  simulator: Simulator
  /** The times at which each node first served version 2, and at which it first started that upgrade, in milliseconds. */
  served: Map<number, number>
  begun: Map<number, number>
  /** Machines by place, ascending. */
  order: Machine[]
}

function watch(one: Scenario, prepare: (simulator: Simulator) => void = () => undefined): Watched {
  const served = new Map<number, number>()
  const begun = new Map<number, number>()
  let simulator: Simulator | undefined
  const result = run(one, {
    prepare: (made) => {
      simulator = made
      prepare(made)
      for (const machine of made.machines) {
        const { onServing, onRuns } = machine
        machine.onServing = (object, version) => {
          if (version === 2 && !served.has(machine.index)) served.set(machine.index, made.kernel.now)
          onServing.call(machine, object, version)
        }
        machine.onRuns = (version) => {
          if (version === 2 && !begun.has(machine.index)) begun.set(machine.index, made.kernel.now)
          onRuns.call(machine, version)
        }
      }
    }
  })
  assert.ok(simulator !== undefined)
  assert.deepEqual(
    result.violations.map((one) => `${one.rule} ${one.peer} ${one.text}`),
    []
  )
  const { hash } = simulator.world.entries[1]!
  const order = [...simulator.machines].sort((a, b) => placeOf(hash, a.id) - placeOf(hash, b.id))
  return { result, simulator, served, begun, order }
}

const placeOf = (entry: string, peer: string) => hash53(`${entry}/${peer}`) / 2 ** 53

describe('canaries in a simulated fleet of 120 with views of 24', () => {
  it('S7, S8: the canaries upgrade first, and the other peers follow after all canaries have soaked', () => {
    const { result, simulator, served, begun, order } = watch(fleet(canary({ fraction: 0.04, soak: SOAK_MS }), false))
    assert.ok(result.converged)
    const { hash } = simulator.world.entries[1]!
    const canaries = order.filter((one) => placeOf(hash, one.id) < 0.04)
    assert.ok(canaries.length >= 3, `${canaries.length} canaries`)
    const lastCanary = Math.max(...canaries.map((one) => served.get(one.index)!))
    const firstOther = Math.min(...order.slice(canaries.length).map((one) => begun.get(one.index)!))
    assert.ok(firstOther >= lastCanary + SOAK_MS, `${firstOther} is sooner than ${lastCanary} and the soak`)
    assert.equal(served.size, PEERS)
  })

  for (const [title, condition, most] of [
    ['a fraction', canary({ fraction: 0.04, soak: 0 }), 0.04],
    ['a count', canary({ count: 3, soak: 0 }), 3]
  ] as const) {
    it(`O9, S8: a failing version stops at the canaries (by ${title}), and no other peer starts the upgrade`, () => {
      const { result, simulator, begun, order } = watch(fleet(condition, true, { seed: 13, idleMs: 100_000 }))
      const { hash } = simulator.world.entries[1]!
      const canaries = most < 1 ? order.filter((one) => placeOf(hash, one.id) < most) : order.slice(0, most)
      assert.deepEqual([...begun.keys()].sort(), canaries.map((one) => one.index).sort())
      assert.ok(result.converged, JSON.stringify(result.stuck.slice(0, 3)))
      // All peers know the reason, although each view holds only a fifth of the fleet.
      const waiting = order.slice(canaries.length).map((one) => Object.values(one.objects)[0]!)
      for (const { why, reason } of waiting) {
        assert.equal(why?.kind, 'canary')
        assert.match(reason, /\b0 of \d+.*failed to install it/)
      }
    })
  }
})

describe('canaries by label in a simulated fleet of 120 with views of 24', () => {
  const labels = { ring: { early: 0.03, late: 0.97 } }

  it('S47, O9: all peers learn of the few peers with the label, and no other peer starts before them', () => {
    const when = canary({ where: { ring: 'early' }, soak: SOAK_MS })
    const { result, simulator, served, begun } = watch(fleet(when, false, { labels }))
    const isEarly = ({ index }: Machine): boolean => labelsOf(simulator.scenario, index)['ring'] === 'early'
    const canaries = simulator.machines.filter(isEarly)
    assert.ok(canaries.length >= 2 && canaries.length < 10, `${canaries.length} canaries`)
    const lastCanary = Math.max(...canaries.map((one) => served.get(one.index)!))
    const others = simulator.machines.filter((one) => !isEarly(one))
    assert.ok(Math.min(...others.map((one) => begun.get(one.index)!)) >= lastCanary + SOAK_MS)
    assert.ok(result.converged)
  })

  it('S47: if no peer has the label, no peer starts, even after restarts, and all report the reason', () => {
    const crashes = Array.from({ length: 12 }, (_, node) => ({
      atMs: 100_000 + node * 50_000,
      what: 'crash' as const,
      node,
      downMs: 500
    }))
    const when = canary({ where: { ring: 'erly' }, soak: SOAK_MS })
    const { simulator, begun } = watch(fleet(when, false, { labels, faults: crashes }))
    assert.equal(begun.size, 0)
    for (const { record } of simulator.machines) {
      const { why, reason } = Object.values(record!.objects)[0]!
      assert.equal(why?.kind, 'label')
      assert.match(reason, /ring=erly/)
    }
  })
})

describe('the default schedule, in groups of three', () => {
  const groups = (broken: boolean) => {
    const calm = scenario({ seed: 5, peers: 30, groupSize: 3, writesPerSecond: 0, durationMs: 3_600_000 })
    const actions = calm.actions.map((one) =>
      one.what === 'upgrade' && one !== calm.actions[0]
        ? { ...one, schedule: defaultSchedule(), broken: broken ? 1 : 0 }
        : one
    )
    return { ...calm, actions }
  }

  it('a few peers run the version for a minute, and then all upgrade, one member of a group at a time', () => {
    const { result, served } = watch(groups(false))
    assert.ok(result.converged)
    assert.equal(served.size, 30)
    const times = [...served.values()].sort((a, b) => a - b)
    const first = times.findIndex((at, index) => times[index + 1]! - at >= 60_000) + 1
    assert.ok(first >= 1 && first <= 6, `${first} go first: ${times}`)
  })

  it('a failing version stops at the canary', () => {
    const { begun } = watch(groups(true))
    assert.ok(begun.size >= 1 && begun.size <= 6, `${begun.size} began`)
  })
})

describe('waves in a simulated fleet of 120 with views of 24', function () {
  this.timeout(120_000)
  const SHARES = [0.03, 0.2, 1]
  const waveOf = (hash: string, { id }: Machine) => SHARES.findIndex((end) => placeOf(hash, id) < end)

  it('each wave starts only after the previous wave has soaked', () => {
    const { result, simulator, served, begun, order } = watch(fleet(waves(SHARES, { every: SOAK_MS }), false))
    assert.ok(result.converged)
    assert.equal(served.size, PEERS)
    const { hash } = simulator.world.entries[1]!
    for (const wave of [1, 2]) {
      const [before, own] = [wave - 1, wave].map((one) => order.filter((machine) => waveOf(hash, machine) === one))
      assert.ok(before!.length >= 2 && own!.length >= 10, `${before!.length} before ${own!.length}`)
      // Peers evaluate the members of a wave with the lowest places, so those members have soaked before the next wave starts.
      const judged = before!.slice(0, 5).map((one) => served.get(one.index)!)
      const first = Math.min(...own!.map((one) => begun.get(one.index)!))
      assert.ok(first >= Math.max(...judged) + SOAK_MS, `wave ${wave + 1} at ${first}, the judged at ${judged.join()}`)
    }
  })

  it('O9: if a version fails in the second wave, the third wave never starts, and reports which peer failed', () => {
    let failing: Machine | undefined
    const one = fleet(waves(SHARES, { every: 0 }), false, { idleMs: 100_000 })
    const { simulator, begun, order } = watch(one, (made) => {
      for (const machine of made.machines)
        machine.isBroken = (version) => {
          if (version !== 2) return false
          // Pick the peer with the lowest place in the second wave, which all peers know.
          failing ??= [...made.machines]
            .sort((a, b) => placeOf(made.world.entries[1]!.hash, a.id) - placeOf(made.world.entries[1]!.hash, b.id))
            .find((other) => waveOf(made.world.entries[1]!.hash, other) === 1)
          return machine === failing
        }
    })
    const { hash } = simulator.world.entries[1]!
    const third = order.filter((machine) => waveOf(hash, machine) === 2)
    assert.ok(order.filter((machine) => waveOf(hash, machine) < 2).some((machine) => begun.has(machine.index)))
    assert.deepEqual(
      third.filter((machine) => begun.has(machine.index)),
      []
    )
    const told = new RegExp(
      `^waits for wave 2 of 3: \\d of \\d run version 2; …${failing!.id.slice(-6)} failed to install it`
    )
    for (const { record } of third) assert.match(Object.values(record!.objects)[0]!.reason, told)
  })
})
