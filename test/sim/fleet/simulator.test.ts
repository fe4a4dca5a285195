import assert from 'node:assert/strict'
import { type Result, run, Simulator } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { scenario } from '../../../sim/scenario.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import { Generator } from '../../../src/prng.ts'
import { after, byClass, gradual, immediately } from '../../../src/schedule/dsl.ts'

/** Returns one line for each violation, with the command that reproduces it. */
const report = (results: readonly Result[]): string[] =>
  results.flatMap(({ seed, violations, stuck }) =>
    violations.map((one) =>
      [
        `node sim/cli/main.ts --faults --seed ${seed}: ${one.rule} at ${one.atMs} ms, ${one.peer}: ${one.text}`,
        ...one.history,
        ...stuck.map(({ peer, why }) => `stuck ${peer}: ${why}`)
      ].join('\n    ')
    )
  )

/** Caches the runs of random scenarios by seed, because several tests use the same runs. */
const drawn = new Map<number, Result>()
function runDrawn(seed: number): Result {
  const known = drawn.get(seed) ?? run(drawScenario(seed).scenario)
  drawn.set(seed, known)
  return known
}

describe('sim/fleet/simulator', () => {
  it('M1: the same scenario gives the same trace, and another seed gives a different trace', () => {
    const first = runDrawn(3)
    assert.deepEqual(run(drawScenario(3).scenario), first)
    assert.notEqual(runDrawn(4).trace, first.trace)
  })

  it('M1: strict mode and event histories do not affect the run', () => {
    const fast = run(scenario({ seed: 5, peers: 12, strict: false, history: 0 }))
    assert.equal(run(scenario({ seed: 5, peers: 12 })).trace, fast.trace)
  })

  it('a fault-free fleet of 30 in groups of 3 upgrades one member of each group at a time', () => {
    const result = run(scenario({ seed: 1, peers: 30 }))
    assert.deepEqual(report([result]), [])
    assert.equal(result.converged, true)
    assert.equal(result.groupDownMax, 1)
    assert.deepEqual(result.alarms, {})
    assert.ok(result.informed.max > 0 && result.informed.max <= result.fetched.max)
    assert.ok(result.fetched.max <= result.upgraded.max && result.upgraded.max < 30_000)
    assert.ok(result.writes > 0)
  })

  it('a peer is upgraded when all its objects are, and waits for what any of them waits for', () => {
    const calm = scenario({ seed: 1, peers: 3, lineages: ['A', 'B'] })
    const when = byClass({ Av1: immediately(), Bv1: after({ delay: '1h' }) })
    const actions = calm.actions.map((one) =>
      one.what === 'upgrade' && one !== calm.actions[0] ? { ...one, schedule: { when, constraints: [] } } : one
    )
    const { upgraded, waiting, stuck } = run({ ...calm, actions })
    assert.deepEqual([upgraded.peers, stuck.length], [0, 3])
    assert.deepEqual(Object.values(waiting), [3])
  })

  it('M41: it is not a violation if the next peer replaces a canary that is down and was told to leave @long', () => {
    assert.deepEqual(report([runDrawn(798_766_777)]), [])
  })

  it('M41: it is not a violation if the next peer replaces a revoked canary and passes the step permanently @long', () => {
    assert.deepEqual(report([runDrawn(798_933_999)]), [])
  })

  it('M17: an idle fleet of 30 backs off to about one message per peer per minute @long', () => {
    // There are no calls, because an object publishes its call counts a few times as they grow.
    const result = run(
      scenario({
        seed: 2,
        peers: 30,
        writesPerSecond: 0,
        idleMs: 600_000,
        durationMs: 1_200_000,
        limits: { keepMs: 30_000 }
      })
    )
    assert.deepEqual(report([result]), [])
    const [busy, ...rest] = result.messagesPerMinute
    const idle = rest.slice(3, -1)
    assert.ok(Math.max(...idle) < busy! / 20 && Math.max(...idle) < 4 * 30, `${result.messagesPerMinute}`)
  })

  it('M17: an idle fleet of twelve, whose peers have few contacts, stays backed off in every minute of an hour @long', () => {
    const quiet = { writesPerSecond: 0, idleMs: 3_600_000, durationMs: 4_800_000, limits: { keepMs: 30_000 } }
    const most = [1, 3, 4, 6].map((seed) => {
      const { messagesPerMinute } = run(scenario({ seed, peers: 12, groupSize: 0, ...quiet }))
      return Math.max(...messagesPerMinute.slice(10, -1))
    })
    assert.ok(Math.max(...most) < 4 * 12, `${most}`)
  })

  it('O2: the halves of a fleet reconnect after a partition, even if their neighbour sets are full @long', () => {
    const cells = Array.from({ length: 60 }, (_, index) => index % 2)
    const calm = scenario({ seed: 5, peers: 60, groupSize: 0, strict: false, history: 4, durationMs: 4 * 3_600_000 })
    const [install] = calm.actions
    const upgrade = { ...install!, atMs: 1_900_000 }
    const faults = [
      { atMs: 20_000, what: 'partition' as const, cells },
      { atMs: 1_800_000, what: 'heal' as const },
      { atMs: 1_810_000, what: 'stop' as const }
    ]
    const result = run({ ...calm, actions: [install!, upgrade], faults })
    assert.deepEqual(report([result]), [])
    assert.equal(result.converged, true)
  })

  it('M21: a fleet larger than its views stays connected through churn and a long partition, and forgets departed peers @long', () => {
    const peers = 100
    const hourMs = 3_600_000
    const seed = 11
    const random = new Generator(seed, 9)
    const limits = { view: 32, passive: 16, silentMs: hourMs }
    const base = { seed, peers, groupSize: 0, strict: false, history: 4, limits, writesPerSecond: 0.1 }
    const calm = scenario({ ...base, durationMs: 8 * hourMs, idleMs: 5 * hourMs })
    const [install] = calm.actions
    const churn = Array.from({ length: 60 }, () => ({
      atMs: random.between(30_000, 600_000),
      what: 'crash' as const,
      node: random.below(peers),
      downMs: random.pick([5000, 60_000, 300_000])
    }))
    const gone = random.sample([...Array(peers).keys()].slice(1), 12)
    const departures = gone.map((node) => ({ atMs: random.between(30_000, 600_000), what: 'depart' as const, node }))
    const cells = Array.from({ length: peers }, (_, index) => (index % 3 === 0 ? 1 : 0))
    const faults = [
      ...[...churn, ...departures].sort((a, b) => a.atMs - b.atMs),
      { atMs: 700_000, what: 'partition' as const, cells },
      { atMs: 4_000_000, what: 'heal' as const },
      { atMs: 4_001_000, what: 'stop' as const }
    ]
    const actions = [install!, { ...install!, atMs: 4_002_000 }]
    let fleet: Simulator | undefined
    const result = run({ ...calm, actions, faults }, { prepare: (simulator) => (fleet = simulator) })
    // The checks include M17, M18 and M21, so the fleet is idle, converged, and connected by mutual neighbours.
    assert.deepEqual(report([result]), [])
    const { known, neighbours } = result.overlay
    const shape = JSON.stringify(result.overlay)
    assert.ok(neighbours.least >= 4 && neighbours.most <= 14, shape)
    // If contacts are uniformly random, the deviation is about the square root of the mean.
    assert.ok(known.least >= 1 && known.deviation < 2 * Math.sqrt(known.mean), shape)
    const departed = new Set(gone.map((node) => fleet!.machines[node]!.id))
    const remembered = fleet!.machines.flatMap(({ up, peer }) =>
      up ? [...(peer as Peer).queries.view.all()].filter(({ record }) => departed.has(record.peer)) : []
    )
    const wandering = fleet!.machines.flatMap(({ up, peer }) =>
      up ? [...(peer as Peer).queries.membership.passive.peers()].filter((one) => departed.has(one)) : []
    )
    assert.deepEqual([remembered.length, wandering.length], [0, 0])
  }).timeout(120_000)

  it('a peer that joins after the upgrade gets it', () => {
    const late = scenario({ seed: 7, peers: 12, lateShare: 0.3, lateMs: 60_000 })
    const result = run({ ...late, faults: [{ atMs: 65_000, what: 'stop' }] })
    assert.deepEqual(report([result]), [])
    assert.ok(result.endedAtMs > 60_000)
  })

  it('each initial peer knows another initial peer, and does not wait for late peers', () => {
    const late = { lateShare: 0.6, lateMs: 600_000, bootstrap: 1, start: 'empty', startMs: 0 } as const
    const simulator = new Simulator(scenario({ seed: 2, peers: 40, groupSize: 0, writesPerSecond: 0, ...late }), {})
    simulator.advance(300_000)
    const there = simulator.machines.filter(({ up }) => up)
    assert.ok(there.length > 10 && there.length < 25)
    assert.deepEqual(
      there.filter(({ knownVersion }) => knownVersion !== simulator.operator.lastVersion).map(({ id }) => id),
      []
    )
  })

  it('a permanently lost peer does not count as waiting', () => {
    const calm = scenario({ seed: 7, peers: 6, start: 'formed', groupSize: 0 })
    const actions = calm.actions.map((one) =>
      one.what === 'upgrade' && one.atMs > 0
        ? { ...one, schedule: { when: gradual({ over: '2m' }), constraints: [] } }
        : one
    )
    const gone = [{ atMs: calm.actions.at(-1)!.atMs + 1000, what: 'depart' as const, node: 4 }]
    const result = run({ ...calm, actions, faults: gone })
    assert.deepEqual([result.upgraded.peers, result.waiting], [5, {}])
  })

  it('M11: seven seeds with faults: safe at every event, and everything converges once faults stop', () => {
    // These seeds run quickly. They include failed upgrades, and groups in which two members may be down.
    const results = [3, 4, 6, 7, 10, 38, 42].map(runDrawn)
    assert.deepEqual(report(results), [])
    assert.ok(results.some((result) => (result.alarms['UpgradeFailed'] ?? 0) > 0))
    assert.ok(results.some((result) => result.groupDownMax === 2))
  }).timeout(480_000)
})
