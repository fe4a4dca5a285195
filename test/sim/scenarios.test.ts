/** Runs every built-in scenario with a small fleet, and checks that it demonstrates what it describes. */
import assert from 'node:assert/strict'
import { type Outcome, perform } from '../../sim/runs/outcome.ts'
import { summarize } from '../../sim/runs/statistics.ts'
import { formatSummary } from '../../sim/runs/terminal.ts'
import { compile } from '../../sim/scenario-file/compile.ts'
import { builtInScenarios, loadScenario } from '../../sim/scenario-file/files.ts'

async function play(name: string, fields: Record<string, unknown>): Promise<Outcome> {
  const overrides = Object.entries(fields).map(([path, value]) => ({ option: path, path, value }))
  const { document, enclosed } = await loadScenario(name, overrides)
  const { outcome } = perform({ variant: {}, seed: 1, commit: '', scenario: name, document, enclosed })
  assert.deepEqual(
    outcome.violations.map((one) => `${one.rule} ${one.peer} ${one.text}`),
    []
  )
  assert.ok(outcome.converged)
  return outcome
}

describe('sim/scenarios', () => {
  it('each built-in scenario compiles at its own size', async () => {
    const ready = await builtInScenarios()
    assert.deepEqual(
      ready.map((one) => one.name),
      [
        'bad-version',
        'cluster',
        'datacentre-10000',
        'global-1000000',
        'hardware-fault',
        'lan-30',
        'late-joiners',
        'load-at-noon',
        'long-transforms',
        'overtaking',
        'part-time',
        'partition',
        'replicas',
        'schedules',
        'seldom-online',
        'shops-at-night',
        'waves',
        'weekend'
      ]
    )
    for (const { name } of ready) {
      const { document, enclosed } = await loadScenario(name, [])
      assert.ok(document.description.length > 20, name)
      // Generating the churn for a million peers would take several seconds.
      if (document.peers <= 10_000) assert.equal(compile(document, enclosed, 1).peers, document.peers)
    }
  })

  it('lan-30: one member of a group at a time', async () => {
    const { availability, peers } = await play('lan-30', { peers: 12 })
    assert.deepEqual([peers, availability.groupDownMax], [12, 1])
  })

  it('datacentre-10000: calls at every version succeed during canaries, a gradual roll-out and a second upgrade @long', async () => {
    const { availability, peers } = await play('datacentre-10000', { peers: 12, 'calls.perSecond': 10 })
    assert.equal(peers, 12)
    assert.ok(
      availability.simulated > 0 && availability.failed < availability.calls / 100,
      JSON.stringify(availability)
    )
  })

  it('global-1000000: despite churn, all peers that are online reach the version within the hour', async () => {
    const { upgraded, availability } = await play('global-1000000', { peers: 12, 'calls.perSecond': 5 })
    assert.ok(upgraded.max < 70 * 60_000, `${upgraded.max}`)
    assert.ok(availability.simulated > 0)
  })

  it('bad-version: only the canaries try the version, and the third version reaches all peers', async () => {
    const { alarms, upgraded, peers } = await play('bad-version', { peers: 40 })
    assert.ok(alarms['UpgradeFailed']! >= 1 && alarms['UpgradeFailed']! <= 6, JSON.stringify(alarms))
    assert.equal(upgraded.peers, peers)
  })

  it('M18: if a failed canary blocks the others, the run reports how many peers upgraded and why the rest wait', async () => {
    const fields = { peers: 20, 'groups.size': 0, 'upgrades.0.fails': '100%' }
    const outcome = await play('lan-30', { ...fields, 'upgrades.0.schedule': { canary: { count: 2, soak: '1m' } } })
    assert.equal(outcome.upgraded.peers, 0)
    assert.match(formatSummary(outcome), /; 0 upgraded\n/)
    assert.match(
      formatSummary(outcome),
      /\n {2}20 of 20 peers never served the newest version; reasons: waits for canaries \(18\); /
    )
    const [summary] = summarize([outcome])
    assert.equal(summary!.measures['upgraded.max']!.least, Number.MAX_SAFE_INTEGER, 'nobody upgraded in no time')
  })

  it('partition: the roll-out waits while a group is split, and continues when the partition heals', async () => {
    const { endedAtMs, availability, census } = await play('partition', { peers: 12, 'calls.perSecond': 5, idle: '5m' })
    assert.ok(endedAtMs > 15 * 60_000, 'not before the partition has healed')
    assert.equal(availability.groupDownMax, 1)
    // Each group has a member on the clients' side. Calls fail only until a client has noticed the break and found that member.
    assert.ok(availability.unknown > 0 && availability.failed < availability.calls / 100, JSON.stringify(availability))
    assert.ok(census !== undefined && census.readings === 12 && census.rmsError < 0.2, JSON.stringify(census))
  })

  it('late-joiners: late peers install the newest version directly', async () => {
    const { upgraded, versions, changed, endedAtMs } = await play('late-joiners', { peers: 20 })
    const skipped = versions[1]!.skipped
    assert.ok(skipped > 2 && skipped < 15, `${skipped} of 20 come late`)
    assert.deepEqual([upgraded.peers, changed], [20, { 0: skipped, 2: 20 - skipped }])
    // The late peers join after five minutes, and need only seconds.
    assert.ok(endedAtMs >= 5 * 60_000 && endedAtMs < 5.5 * 60_000, `${endedAtMs}`)
  })

  it('schedules: the peers upgrade at the times that each schedule specifies @long', async () => {
    const names = ['rolling', 'gradual', 'waves', 'canary']
    const last: number[] = []
    for (const name of names) {
      const { upgraded } = await play('schedules', { peers: 24, 'upgrades.last.schedule': name, 'calls.perSecond': 2 })
      last.push(upgraded.max)
    }
    const [rolling, gradual, waves, canary] = last as [number, number, number, number]
    assert.ok(rolling < waves && waves < canary && rolling < gradual, last.join())
    assert.ok(gradual > 20 * 60_000 && waves > 15 * 60_000 && canary > 20 * 60_000, last.join())
  })
})
