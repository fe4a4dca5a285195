/** Releases with `migrateOnce` on simulated hosts (SPEC L40 to L44). The simulator checks M81 and M82 in every test. */

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { type Action, immediateSchedule, type MigrationPlan, scenario, type UpgradeAction } from '../../sim/scenario.ts'
import { RunLedger } from '../../src/overlay/rollout/runs/run-ledger.ts'
import { independentSchedule } from '../../src/upgrade/independent-hosts.ts'
import { findRunHost } from '../../src/upgrade/migrate-once.ts'
import type { LineageVersion } from '../../src/upgrade/version-schema.ts'

const MINUTE_MS = 60_000
const RELEASED = 30_000
const MANUAL = { when: { kind: 'manual' }, constraints: [] } satisfies UpgradeAction['schedule']

function release(atMs: number, plan: Partial<MigrationPlan> = {}, more: Partial<UpgradeAction> = {}): Action {
  const usual = { what: 'upgrade', isRelease: true, pieces: 1, future: false, past: false } as const
  const migrateOnce = { durationMs: 10_000, ending: 'succeeds', node: 0, ...plan } as const
  return { ...usual, atMs, schedule: immediateSchedule, migrateOnce, ...more }
}

/** Three hosts, which run version 1 by `RELEASED`. Its run is on the first host. The operator does nothing about runs until `attend`. */
class Shop {
  readonly simulator: Simulator

  constructor(...actions: Action[]) {
    const first = actions[0]?.atMs === 2000 ? [] : [release(2000)]
    const quiet = { seed: 3, peers: 3, groupSize: 0, writesPerSecond: 0, durationMs: 1e9 }
    this.simulator = new Simulator(scenario({ ...quiet, actions: [...first, ...actions] }), {})
    this.simulator.migrations!.isAttended = false
  }

  get hosts(): [Machine, Machine, Machine] {
    return this.simulator.machines as [Machine, Machine, Machine]
  }
  get begun(): number {
    return this.simulator.migrations!.counts.begun
  }
  get versions(): number[] {
    return this.hosts.map(({ host }) => host.servedVersion('Thingv1'))
  }

  /** The state of a release's newest run, as the last host knows it. */
  stateOf(version: number, host = this.hosts[2]): string | undefined {
    const ledger = host.peer!.runs!
    return ledger.stateOf(ledger.runsOf(this.simulator.world.entries[version - 1]!.hash).at(-1)!)
  }

  at(ms: number): this {
    this.simulator.advance(ms)
    assert.deepEqual(this.simulator.checkers.violations, [])
    return this
  }

  pass(ms: number): this {
    return this.at(this.simulator.kernel.now + ms)
  }

  attend(): this {
    this.simulator.migrations!.isAttended = true
    return this.pass(4 * MINUTE_MS)
  }

  isolate(node: number | undefined): void {
    const cells = Int32Array.from(this.hosts, ({ index }) => Number(index === node))
    this.simulator.network.partition(node === undefined ? undefined : cells)
  }
}

describe('migrateOnce on simulated hosts', function () {
  this.timeout(60_000)
  afterEach(() => mock.restoreAll())

  it('L40: no host starts a release, the first one included, before its one run has succeeded', () => {
    const shop = new Shop(release(RELEASED))
    assert.deepEqual([shop.at(10_000).begun, shop.versions], [1, [0, 0, 0]])
    assert.deepEqual([shop.at(RELEASED + 8000).begun, shop.versions], [2, [1, 1, 1]])
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  it('L40: the run waits for the schedule, and for a pause of all hosts', () => {
    const pause = { atMs: RELEASED + MINUTE_MS, what: 'pause', version: null, lastsMs: 2 * MINUTE_MS } as const
    const shop = new Shop(release(RELEASED, {}, { schedule: MANUAL }), pause, {
      atMs: 100_000,
      what: 'approve',
      upgrade: 1
    })
    assert.equal(shop.at(RELEASED + 170_000).begun, 1)
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  it('L42: the canary still goes first after a run that has outlasted the deadline of the schedule', () => {
    for (const node of [0, 1]) {
      const shop = new Shop(
        release(RELEASED, { node, durationMs: 60 * MINUTE_MS }, { schedule: independentSchedule() })
      )
      assert.deepEqual(shop.at(RELEASED + 60 * MINUTE_MS + 45_000).versions.toSorted(), [1, 1, 2])
      assert.deepEqual(shop.pass(3 * MINUTE_MS).versions, [2, 2, 2])
    }
  })

  it('L41: a late host learns of the success without the host that ran the command', () => {
    const shop = new Shop(release(RELEASED))
    const [named, , late] = shop.hosts
    shop.at(RELEASED - 1000)
    late.crash()
    shop.pass(MINUTE_MS)
    named.crash()
    late.boot()
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions[2]], [2, 2])
  })

  it('L41: the facts stay few, however many releases there are', () => {
    const shop = new Shop(...Array.from({ length: 8 }, (_, at) => release(RELEASED + at * 5000, { durationMs: 50 })))
    assert.deepEqual(shop.at(RELEASED + MINUTE_MS).versions, [9, 9, 9])
    assert.equal(shop.hosts[2].peer!.runs!.stored.facts.length, 1)
  })

  it('L40: a release that follows quickly waits for the run on another host, and an abort does not end that run', () => {
    const abort = { atMs: RELEASED + 5000, what: 'abort', upgrade: 1 } as const
    const correction = release(RELEASED + 6000, { node: 1 }, { replaces: 1 })
    const shop = new Shop(release(RELEASED, { durationMs: MINUTE_MS }), abort, correction).at(RELEASED + 50_000)
    assert.deepEqual([shop.begun, shop.stateOf(2), shop.stateOf(3)], [2, 'running', 'asked'])
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [3, [3, 3, 3]])
  })

  it('L40: a run that has not begun is renounced only when a later one asks', () => {
    const [second, third] = [
      release(RELEASED, {}, { schedule: MANUAL }),
      release(40_000, { node: 1 }, { schedule: MANUAL })
    ]
    const shop = new Shop(second, third, { atMs: 100_000, what: 'approve', upgrade: 2 })
    assert.equal(shop.at(99_000).stateOf(2), undefined)
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [2, [3, 3, 3]])
  })

  it('L40: an abort proves nothing about a host that has not heard of it', () => {
    const abort = { atMs: RELEASED + 20_000, what: 'abort', upgrade: 1 } as const
    const correction = release(RELEASED + 30_000, { node: 1 }, { replaces: 1 })
    const shop = new Shop(release(RELEASED, {}, { schedule: MANUAL }), abort, correction).at(RELEASED + 10_000)
    shop.hosts[0].crash()
    assert.deepEqual([shop.pass(5 * MINUTE_MS).begun, shop.stateOf(3)], [1, 'asked'])
    shop.hosts[0].boot()
    assert.deepEqual([shop.pass(2 * MINUTE_MS).begun, shop.stateOf(2)], [1, 'forgotten'])
    assert.deepEqual([shop.attend().begun, shop.versions], [2, [3, 3, 3]])
  })

  it('L40: the runs of a fork take turns, and come before that of the release that resolves it', () => {
    const resolution = release(RELEASED + 15_000, { node: 1 }, { replaces: 1 })
    const shop = new Shop(release(RELEASED, { durationMs: MINUTE_MS }, { rival: true }), resolution)
    assert.deepEqual(shop.at(RELEASED + 4 * MINUTE_MS).versions, [3, 3, 3])
    assert.equal(shop.simulator.world.rivals.length, 1)
  })

  for (const ending of ['fails', 'hangs'] as const)
    it(`L44: a run that ${ending} halts the roll-out until the operator acts`, () => {
      const shop = new Shop(release(RELEASED, { ending })).at(10 * MINUTE_MS)
      assert.deepEqual([shop.begun, shop.versions], [2, [1, 1, 1]])
      assert.deepEqual([shop.attend().begun, shop.versions], [3, [2, 2, 2]])
    })

  it('L43: a crash during the run leaves it unknown, which also holds the next release back', () => {
    const shop = new Shop(release(RELEASED), release(RELEASED + MINUTE_MS, { node: 1 })).at(RELEASED + 5000)
    shop.hosts[0].crash()
    shop.hosts[0].boot()
    assert.deepEqual([shop.pass(10 * MINUTE_MS).begun, shop.stateOf(2)], [2, 'interrupted'])
    assert.deepEqual([shop.attend().begun, shop.versions], [3, [3, 3, 3]])
  })

  it('L43: a partition of the host changes nothing, and its success spreads afterwards', () => {
    const shop = new Shop(release(RELEASED)).at(RELEASED + 5000)
    shop.isolate(0)
    assert.deepEqual(shop.pass(5 * MINUTE_MS).versions, [2, 1, 1])
    shop.isolate(undefined)
    assert.deepEqual([shop.pass(5 * MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  /** The runs of the first two releases fail, and the operator rolls the second one back. */
  function undoUnmigrated(): Shop {
    const { migrateOnce: _, ...rollback } = release(RELEASED + 20_000, {}, { replaces: 1, repeats: 1 }) as UpgradeAction
    return new Shop(release(2000, { ending: 'fails' }), release(RELEASED, { ending: 'fails' }), rollback)
  }

  it('L40: a rollback waits for the run of the release whose code it restores', () => {
    const shop = undoUnmigrated()
    assert.deepEqual([shop.at(5 * MINUTE_MS).begun, shop.versions], [2, [0, 0, 0]])
    assert.deepEqual([shop.attend().begun, shop.versions], [3, [3, 3, 3]])
  })

  /** The host is restored while the command runs, and no other peer has learned of the beginning. */
  function restoreUnseen(copiedMs: number): Shop {
    const shop = new Shop(
      release(RELEASED, {}, { schedule: { when: { kind: 'after', delayMs: 20_000 }, constraints: [] } })
    )
    const [named, ...others] = shop.hosts
    shop.at(copiedMs)
    named.backUp()
    shop.at(RELEASED + 15_000)
    for (const host of others) host.crash()
    assert.equal(shop.at(RELEASED + 25_000).begun, 2)
    named.restore()
    return shop
  }

  for (const [when, copiedMs] of [
    ['before', RELEASED - 1000],
    ['after', RELEASED + 10_000]
  ] as const)
    it(`L43: a host that is restored from a backup from ${when} the release does not run the command again`, () => {
      const shop = restoreUnseen(copiedMs)
      for (const host of shop.hosts) host.boot()
      assert.deepEqual([shop.pass(10 * MINUTE_MS).begun, shop.stateOf(2)], [2, 'forgotten'])
      assert.deepEqual([shop.attend().begun, shop.versions], [3, [2, 2, 2]])
    })

  it('L43: a restored host takes the outcome from the other peers', () => {
    const shop = new Shop(release(RELEASED)).at(RELEASED - 1000)
    shop.hosts[0].backUp()
    shop.pass(MINUTE_MS).hosts[0].restore()
    shop.hosts[0].boot()
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  describe('with a planted defect', () => {
    function findBrokenRules({ simulator }: Shop): string[] {
      simulator.advance(5 * MINUTE_MS)
      return [...new Set(simulator.checkers.violations.map(({ rule }) => rule))]
    }

    it('M81: the checker notices a run that does not wait for an earlier one', () => {
      mock.method(RunLedger.prototype, 'listBlockers', () => [])
      assert.deepEqual(findBrokenRules(new Shop(release(RELEASED), release(RELEASED + 5000, { node: 1 }))), ['M81'])
    })

    it('M81: the checker notices a restored host that keeps its `startId`', () => {
      const shop = restoreUnseen(RELEASED - 1000)
      const { annex } = shop.hosts[0].init
      Object.defineProperty(shop.hosts[0].init, 'annex', { get: () => annex, set: () => undefined })
      for (const host of shop.hosts) host.boot()
      assert.deepEqual(findBrokenRules(shop), ['M81'])
    })

    it('M82: the checker notices a host that takes a beginning for a success', () => {
      mock.method(RunLedger.prototype, 'hasSucceeded', function (this: RunLedger) {
        return this.findNewestBegun('Thingv1') > 0
      })
      assert.deepEqual(findBrokenRules(new Shop()), ['M82'])
    })

    it('M82: the checker notices a rollback that waits for nothing', () => {
      mock.method(
        RunLedger.prototype,
        'findNeeded',
        ({ upgrade, entry }: LineageVersion) => findRunHost(upgrade) && entry
      )
      assert.deepEqual(findBrokenRules(undoUnmigrated()), ['M82'])
    })
  })
})
