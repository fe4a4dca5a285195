/** Runs the random fleets that once revealed a defect, and fleets that take too long for `simulator.test.ts`. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { listRosters } from '../../../node/peer/status/report/roster-status.ts'
import { run, Simulator } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { drawServerScenario } from '../../../sim/random/servers.ts'
import { type Action, type Fault, immediateSchedule, scenario } from '../../../sim/scenario.ts'
import { readReplay } from '../../../sim/swarm/replay-file.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import { rolling } from '../../../src/schedule/dsl.ts'

describe('sim/fleet/simulator, in long runs', () => {
  it('M76: seeds that once revealed missed notifications pass', function () {
    this.timeout(300_000)
    for (const seed of [20_261_656, 20_261_665, 20_261_688, 20_261_723, 20_261_859, 20_261_879, 799_630_008])
      assert.deepEqual(run(drawScenario(seed).scenario, { rechecks: 3 }).violations, [], `seed ${seed}`)
  })

  it('M76: a peer chooses its release again when the pause of a release expires during a longer pause', async () => {
    const { scenario: reduced } = await readReplay(join(import.meta.dirname, 'expiring-pause.json'))
    assert.deepEqual(run(reduced, { rechecks: 3 }).violations, [])
  })

  it('M18, M76, M79: seeds with servers that once revealed a defect pass', () => {
    // 799299484: a pushed record lacked its annex. 1227000: a waiting leader set no timer for the end of its wait.
    // 1230109: a canary was in a halted cluster.
    for (const seed of [799_299_484, 1_227_000, 1_230_109])
      assert.deepEqual(run(drawServerScenario(seed).scenario, { rechecks: 3 }).violations, [], `seed ${seed}`)
    // With the timing of seed 6, a restart during an installation lost the version's rollback rule.
    assert.deepEqual(run({ ...drawServerScenario(1_227_129).scenario, seed: 6 }, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M11: seeds that once revealed a defect are safe at every event, and converge once faults stop', () => {
    // 128, 171: a lost announcement was never repeated. 184: pieces later than their time-out were thrown away.
    // 239, 255: a small view dropped a member of the own group. 51: two dials at once.
    // 807: a member that had crashed never heard what another member, which left meanwhile, had given back.
    // 930106: an object that looked at two old upgrades in turn never took either's canaries for settled.
    // 71: who was excluded was waited for again once a roster without it was known.
    // 834: few heard a farewell, and forgot it. 20111: an empty object gives up and begins anew in one step.
    // 930163: of a panel's news few were told, and who waited for it, in a full view, was not answered.
    // 798508061: an object that died while its next version was imported was started twice.
    // 70228: who held most of a bundle alone was gone for ever, and who knew of it was off when it was brought again.
    // 798799779: the members of a group missed the last record of one that left, and counted its permit for ever.
    // 798801117: the operator had packed an upgrade on an entry that its only holder then lost, while a rival was accepted.
    // 6065, 7057: a peer that had just accepted an upgrade was restored from a copy, which then had its bundle unpacked but no
    // piece of it. So the operator did not inject it again.
    // 799299477: a restored peer asked for permits with attempt numbers that it had already released.
    const seeds = [51, 71, 128, 171, 184, 239, 255, 807, 834, 6065, 7057, 20_111, 70_228, 930_106, 930_163]
    seeds.push(798_508_061, 798_799_779, 798_801_117, 799_299_477)
    for (const seed of seeds) {
      const { violations } = run(drawScenario(seed).scenario)
      assert.deepEqual(violations, [], `node sim/cli/main.ts --faults --seed ${seed}`)
    }
  }).timeout(480_000)

  it('M18: a member may wait for an exclusion if its backup has a grant to a member that has left since', () => {
    // Only some timings of this scenario take the backup while the grant is held.
    const { violations, halted } = run({ ...drawScenario(799_970_242).scenario, seed: 8 })
    assert.deepEqual(violations, [])
    assert.match(halted!.why, /a restore has kept a grant in force/)
  }).timeout(300_000)

  it('M18: the status names a member that has left, if a restore has lost the only record of its release', () => {
    const schedule = { ...immediateSchedule, constraints: [rolling({ by: 'group', unavailable: 1 })] }
    const upgrade = { what: 'upgrade', pieces: 1, future: true, past: true, schedule } as const
    const actions: Action[] = [
      ...[0, 20_000, 120_000].map((atMs) => ({ atMs, ...upgrade })),
      { atMs: 5_000, what: 'roster', group: 0, number: 1 },
      { atMs: 40_000, what: 'roster', group: 0, number: 2, members: [0, 2] },
      { atMs: 41_000, what: 'leave', node: 1 }
    ]
    let halts = 0
    // At some of these times, the third member goes down with a grant to the second one.
    for (let atMs = 20_100; atMs < 23_000; atMs += 100) {
      const faults: Fault[] = [
        { atMs: 15_000, what: 'copy', node: 0 },
        { atMs, what: 'crash', node: 2, downMs: 70_000 },
        { atMs: 80_000, what: 'restore', node: 0, downMs: 500 },
        { atMs: 100_000, what: 'stop' }
      ]
      const group = { seed: 1, peers: 3, groupSize: 3, writesPerSecond: 0, durationMs: 600_000 }
      const simulator = new Simulator(scenario({ ...group, actions, faults }), {})
      const { violations, halted } = simulator.run()
      assert.deepEqual(violations, [], `a crash at ${atMs} ms`)
      if (halted == null) continue
      halts += 1
      assert.match(halted.why, /a restore has kept a grant in force/)
      for (const node of [0, 2])
        assert.deepEqual(listRosters((simulator.machines[node]!.peer as Peer).queries)[0]!.awaited, ['P0000001'])
    }
    assert.ok(halts > 0)
  }).timeout(300_000)

  it('M81, M82: seeds with migrateOnce, and with a fork, an abort or a restore, keep its laws', () => {
    for (const seed of [799_638_014, 799_638_027, 799_638_031]) {
      const drawn = drawScenario(seed)
      assert.match(drawn.summary, /migrateOnce/)
      assert.deepEqual(run(drawn.scenario, { rechecks: 3 }).violations, [], `seed ${seed}`)
    }
  }).timeout(300_000)

  it('P9: a member that a new roster leaves out during its reboot keeps its permit until it is ready', () => {
    assert.deepEqual(run(drawServerScenario(912_700_054).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('X5: two clusters on the same hosts are repaired although each has failed on other members', () => {
    assert.deepEqual(run(drawServerScenario(912_700_071).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M41: a server that is killed once during its recovery still waits for the canaries', () => {
    assert.deepEqual(run(drawServerScenario(912_700_171).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M41: an object that has recovered from its last upgrade waits for the canaries again', () => {
    assert.deepEqual(run(drawScenario(12_082).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M80: a leader does not go first because another service on its host has failed', () => {
    for (const seed of [912_700_323, 912_700_592])
      assert.deepEqual(run(drawServerScenario(seed).scenario, { rechecks: 3 }).violations, [], `seed ${seed}`)
  }).timeout(300_000)

  it('M76: the skipped condition of a hastened version does not limit how long its verdict holds', () => {
    assert.deepEqual(run(drawScenario(912_700_357).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M18: the run on the losing branch of a fork does not block an earlier run for good', () => {
    assert.deepEqual(run(drawScenario(912_700_112).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('L40: a hand-over arrives from a host on which an operator has ordered a run, and which is outside the view', () => {
    assert.deepEqual(run(drawScenario(912_700_450).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('X8: a member that joins at a rollback does not make its cluster mixed', () => {
    assert.deepEqual(run(drawServerScenario(912_700_484).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M76: an application that is starting does not reset the soak timer of another one in the same entry', () => {
    assert.deepEqual(run(drawScenario(927_010_121).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('L44: a host that runs a later release fetches the code of a run that an operator has ordered there', () => {
    assert.deepEqual(run(drawScenario(931_300_160, 3).scenario, { rechecks: 3 }).violations, [])
  }).timeout(300_000)

  it('M7: an idle month, and clocks that are a year off, change nothing', () => {
    const DAY_MS = 24 * 3_600_000
    const upgrade = { what: 'upgrade', pieces: 1, future: true, past: true, schedule: immediateSchedule } as const
    const actions = [
      { atMs: 0, ...upgrade },
      { atMs: 30 * DAY_MS, ...upgrade }
    ]
    const faults = [-365, 365].flatMap((days, node) => [
      { atMs: 1_000, what: 'skew' as const, node, skewMs: days * DAY_MS },
      { atMs: 2_000, what: 'crash' as const, node, downMs: 1_000 }
    ])
    const lean = { start: 'formed', groupSize: 0, writesPerSecond: 0, durationMs: 31 * DAY_MS } as const
    const result = run(scenario({ seed: 1, peers: 4, ...lean, actions, faults }))
    assert.deepEqual([result.violations, result.converged, result.upgraded.peers], [[], true, 4])
    assert.ok(result.upgraded.max < 60_000)
  }).timeout(240_000)

  it('O2: none of 200 peers is left isolated when the other peers have no room for more neighbours', () => {
    // Seed 1 once left two peers connected only to each other, because all other peers refused them.
    const result = run(scenario({ seed: 1, peers: 200, groupSize: 0, strict: false, history: 4, durationMs: 120_000 }))
    assert.deepEqual(result.violations, [])
  })
})
