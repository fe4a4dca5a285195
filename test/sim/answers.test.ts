/**
 * Runs typical planning questions on small fleets: labels that no peer has, bad versions, traffic and its cost, and rarely
 * online devices.
 */
import assert from 'node:assert/strict'
import { run, type Simulator } from '../../sim/fleet/simulator.ts'
import { SigningWorld } from '../../sim/machine/simulated-signatures.ts'
import { peerName } from '../../sim/names.ts'
import { type Outcome, perform } from '../../sim/runs/outcome.ts'
import { summarize } from '../../sim/runs/statistics.ts'
import { formatSummary } from '../../sim/runs/terminal.ts'
import { immediateSchedule, scenario } from '../../sim/scenario.ts'
import { loadScenario } from '../../sim/scenario-file/files.ts'

async function play(fields: Record<string, unknown>): Promise<Outcome> {
  const usual = {
    start: 'formed',
    'groups.size': 0,
    writes: 0.1,
    'calls.perSecond': 0.1,
    'upgrades.0.at': '1m',
    'upgrades.0.schedule': 'immediately'
  }
  const written = Object.entries({ ...usual, ...fields })
  const { document, enclosed } = await loadScenario(
    undefined,
    written.map(([path, value]) => ({ option: path, path, value }))
  )
  return perform({ variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed }).outcome
}

describe('the results of the simulator', () => {
  it('each seed picks different peers for a share of failures', () => {
    const failing = (seed: number): string => {
      const world = new SigningWorld(seed, false)
      world.efforts.set(2, { fails: [{ share: 0.02, where: {} }] })
      const peers = Array.from({ length: 1000 }, (_, node) => peerName(node))
      return peers.filter((peer) => world.breaks(2, { peer, labels: {} })).join()
    }
    const drawn = [1, 2, 3].map(failing)
    assert.equal(new Set(drawn).size, 3)
    for (const one of drawn) assert.ok(Math.abs(one.split(',').length - 20) < 14, one)
  })

  it('S47: a run halts if the canaries have a label that no peer has, or if the schedule applies to no peer @long', async () => {
    const labels = { ring: { early: 1, late: 3 } }
    const schedules = [
      { canary: { where: { ring: 'erly' }, soak: '1m' } },
      { where: { ring: 'erly' } },
      { where: { rng: 'early' } },
      { byLabel: ['rng', { early: 'immediately' }] }
    ]
    for (const schedule of schedules) {
      const outcome = await play({ peers: 8, labels, 'upgrades.0.schedule': schedule })
      assert.deepEqual([outcome.converged, outcome.upgraded.peers, outcome.violations], [true, 0, []])
      assert.match(formatSummary(outcome), /HALTED after .*; 0 upgraded[\s\S]*(?:ring=erly|rng=early|any of these)/)
      assert.ok(outcome.endedAtMs < 15 * 60_000, `${outcome.endedAtMs}`)
    }
  })

  it('M18: a fleet has converged as soon as the last peer has upgraded, even if the records lag behind', async () => {
    const slow = { 'upgrades.0.schedule': { gradual: { over: '30m' } }, 'limits.view': 16 }
    const outcome = await play({ peers: 40, ...slow })
    const { converged, endedAtMs, upgraded } = outcome
    const lateMs = endedAtMs - 60_000 - upgraded.max
    const minutes = /half within (\d+)m [\d.]+s and all within (\d+)m/.exec(formatSummary(outcome))
    assert.deepEqual(
      minutes?.slice(1).map(Number),
      [upgraded.p50, upgraded.max].map((ms) => Math.floor(ms / 60_000))
    )
    // Convergence is checked once per second.
    assert.ok(converged && lateMs >= 0 && lateMs <= 1100, `${lateMs}`)
  })

  it('M18: a fleet that is blocked by canaries converges while clients call its future simulation objects @long', async () => {
    const outcome = await play({
      peers: 80,
      'upgrades.0.fails': '50%',
      'upgrades.0.schedule': { canary: { count: 8, soak: '1m' } },
      // Each peer starts its future simulation object at its first call at version 2. That continues for more than half an
      // hour.
      'calls.perSecond': 0.1
    })
    const { ran, failed } = outcome.versions[1]!
    assert.ok(outcome.converged && ran > 0 && failed > 0, `${ran} ${failed}`)
    assert.ok(outcome.endedAtMs < 15 * 60_000, `${outcome.endedAtMs}`)
  })

  it('canaries catch a bad version, and without canaries it reaches all peers', async () => {
    const bad = { peers: 20, 'upgrades.0.fails': '100%' }
    const careful = await play({ ...bad, 'upgrades.0.schedule': { canary: { count: 3, soak: '1m' } } })
    const { tried, canaries, failed, ran } = careful.versions[1]!
    assert.deepEqual([tried, canaries, failed, ran], [3, 3, 3, 0])
    assert.match(formatSummary(careful), /bad version 2: 3 of 20 peers tried it: caught by canaries; it failed on 3\n/)
    const hasty = await play({ ...bad, 'upgrades.0.schedule': 'immediately' })
    assert.deepEqual([hasty.versions[1]!.tried, hasty.versions[1]!.failed], [20, 20])
    const measures = [careful, hasty].map((one) => summarize([one])[0]!.measures)
    assert.deepEqual(
      measures.map((one) => [one['badVersion.tried']!.p50, one['badVersion.canaries']!.p50]),
      [
        [3, 3],
        [20, 0]
      ]
    )
  })

  it('traffic and its cost are reported by kind of link, and the bytes sent equal the bytes received', async () => {
    const bandwidth = [{ where: { line: 'thin' }, price: { sent: 2, received: 8 } }]
    const { lines, cost } = await play({ peers: 12, labels: { line: { thick: 3, thin: 1 } }, bandwidth, price: 0.5 })
    const [thin, others] = lines
    assert.deepEqual([thin!.line, others!.line, thin!.peers + others!.peers], ['line=thin', 'others', 12])
    assert.equal(thin!.sentBytes + others!.sentBytes, thin!.receivedBytes + others!.receivedBytes)
    assert.ok(thin!.receivedBytes > thin!.peers * 2 ** 20, 'each receives a bundle of 1 MiB')
    const expected = (thin!.sentBytes * 2 + thin!.receivedBytes * 8 + others!.sentBytes * 0.5) / 1e9
    assert.ok(Math.abs(cost! - expected) < 2e-4, `${cost}, ${expected}`)
    const topology = { kind: 'regions', shares: { eu: 1, us: 1 }, latency: { eu: { eu: 5, us: 45 }, us: { us: 5 } } }
    const regions = await play({ peers: 8, topology })
    assert.deepEqual(regions.lines.map((one) => one.line).sort(), ['region=eu', 'region=us'])
    assert.ok(!('cost' in regions))
  })

  it('peers that return after all their neighbours have gone rejoin through their contacts @long', () => {
    const peers = 16
    const minute = 60_000
    const upgrade = { what: 'upgrade', pieces: 2, future: true, past: true, schedule: immediateSchedule } as const
    // All peers except one go down at once, and then come back in turn for ten minutes each.
    const faults = Array.from({ length: peers - 1 }, (_, index) => {
      const downMs = (index + 1) * 10 * minute
      const common = { what: 'crash', node: index + 1 } as const
      return [
        { ...common, atMs: minute, downMs },
        { ...common, atMs: 11 * minute + downMs, downMs: 200 * minute - downMs }
      ]
    }).flat()
    const base = { seed: 3, peers, groupSize: 0, strict: false, history: 0, writesPerSecond: 0.01 }
    const calm = scenario({ ...base, start: 'formed', limits: { degree: 3, view: 8, passive: 2, strangers: 2 } })
    const cameMs = new Map<number, number>()
    const watch = ({ machines, kernel }: Simulator): void => {
      for (const machine of machines) {
        const { onServing } = machine
        machine.onServing = (object, version) => {
          if (version === 2 && !cameMs.has(machine.index)) cameMs.set(machine.index, kernel.now)
          onServing.call(machine, object, version)
        }
      }
    }
    const actions = [
      { atMs: 0, ...upgrade },
      { atMs: 2 * minute, ...upgrade }
    ]
    run(
      { ...calm, actions, faults: faults.sort((a, b) => a.atMs - b.atMs), durationMs: 165 * minute },
      { prepare: watch }
    )
    const late = [...cameMs].map(([node, ms]) => (node === 0 ? 0 : ms - minute - node * 10 * minute))
    assert.equal(late.length, peers)
    assert.ok(Math.max(...late) < minute, late.join())
  })
})
