/** Releases with `migrateOnce` on simulated hosts (SPEC L40 to L44). The simulator checks M81 and M82 in every test. */

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Simulator } from '../../sim/fleet/simulator.ts'
import { scenario, type UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { RunLedger } from '../../src/overlay/rollout/applications/run-ledger.ts'
import { Succession } from '../../src/overlay/rollout/applications/succession.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import { runIdOf } from '../../src/upgrade/application/migrate-once.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../src/upgrade/version-schema.ts'
import { MANUAL, MINUTE_MS, RELEASED, release, Shop } from './shop.ts'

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

  it('L42: the host whose turn has started the run is the canary, if a task holds the first one back', () => {
    const releasing = () => new Shop(release(RELEASED, {}, { schedule: independentSchedule() }))
    const canary = releasing()
      .at(RELEASED + 30_000)
      .versions.indexOf(2)
    const shop = releasing().at(RELEASED - 1000)
    shop.hosts[canary]!.step({ type: 'data-use', object: 'Thingv1', reason: { kind: 'task', sentence: 'a task runs' } })
    while (shop.begun < 2 && shop.simulator.kernel.now < 60 * MINUTE_MS) shop.pass(10_000)
    assert.deepEqual(shop.pass(30_000).versions.toSorted(), [1, 1, 2])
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

  it('L41: another object of the same version is no evidence of a success', () => {
    const actions = [release(2000, { ending: 'hangs' })]
    const simulator = new Simulator(
      scenario({ seed: 3, peers: 3, groupSize: 0, lineages: ['Thing', 'Other'], actions }),
      {}
    )
    simulator.advance(RELEASED)
    const { host } = simulator.machines[0]!
    assert.deepEqual([host.servedVersion('Thingv1'), host.servedVersion('Otherv1')], [0, 1])
  })

  it('L41: the facts stay few, however many releases there are', () => {
    const shop = new Shop(...Array.from({ length: 8 }, (_, at) => release(RELEASED + at * 5000, { durationMs: 50 })))
    assert.deepEqual(shop.at(RELEASED + MINUTE_MS).versions, [9, 9, 9])
    assert.equal(shop.hosts[2].peer!.queries.runs!.stored.facts.length, 1)
  })

  it('L40: a release that follows quickly waits for the run on another host, and an abort does not end that run', () => {
    const abort = { atMs: RELEASED + 5000, what: 'abort', upgrade: 1 } as const
    const correction = release(RELEASED + 6000, { node: 1 }, { replaces: 1 })
    const shop = new Shop(release(RELEASED, { durationMs: MINUTE_MS }), abort, correction).at(RELEASED + 50_000)
    assert.deepEqual([shop.begun, shop.stateOf(2), shop.stateOf(3)], [2, 'running', 'asked'])
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [3, [3, 3, 3]])
  })

  it('L40: a run that has not begun is renounced only when a later one asks', () => {
    const second = release(RELEASED, {}, { schedule: MANUAL })
    const third = release(40_000, { node: 1 }, { schedule: MANUAL })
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

  /** Two signers release version 2 on the two sides of a partition. The first host, which had the previous run, is alone. */
  function forkApart(node: number, rivalNode: number): Shop {
    const shop = new Shop(release(RELEASED, { durationMs: MINUTE_MS, node, rivalNode }, { rival: true }))
    shop.at(RELEASED - 1000).isolate(node === 0 || rivalNode === 0 ? 0 : node)
    return shop
  }

  it('L40: of two releases on the two sides of a partition, only the one that the previous host knows has its run', () => {
    for (const [node, rivalNode] of [
      [0, 1],
      [1, 0],
      [1, 2]
    ] as const) {
      const shop = forkApart(node, rivalNode).at(RELEASED + 5 * MINUTE_MS)
      assert.deepEqual([shop.simulator.world.rivals.length, shop.begun], [1, 2])
    }
  })

  it('L40: the hosts of two competing first releases hear of each other before either begins', () => {
    const shop = new Shop(release(2000, { durationMs: MINUTE_MS, rivalNode: 1 }, { rival: true })).at(5 * MINUTE_MS)
    assert.deepEqual([shop.simulator.world.rivals.length, shop.begun], [1, 0])
  })

  it('L40: a run on another host waits for the hand-over, until the previous host is back or the operator orders it', () => {
    for (const ending of ['returns', 'is gone'] as const) {
      const shop = new Shop(release(RELEASED, { node: 1, rivalNode: 1 })).at(RELEASED - 1000)
      const [previous, named] = shop.hosts
      shop.isolate(0)
      assert.equal(shop.pass(5 * MINUTE_MS).begun, 1)
      assert.partialDeepStrictEqual(named.peer!.queries.annexOf!(named.id).runs!.handOvers, [{ from: previous.id }])
      if (ending === 'returns') shop.isolate(undefined)
      else previous.crash()
      shop.attend()
      assert.deepEqual([shop.begun, shop.versions[2]], [2, 2])
      assert.equal(shop.simulator.migrations!.counts.ordered, Number(ending === 'is gone'))
    }
  })

  it('L40, O9: in a fleet larger than the view, each run gets its hand-over, and every peer knows the last host', () => {
    const nodes = [0, 11, 17, 23]
    const actions = nodes.map((node, at) => release((at + 1) * MINUTE_MS, { node, rivalNode: node }))
    const limits = { view: 12, strangers: 2, degree: 3, degreeMax: 4 }
    const quiet = { seed: 3, peers: 24, groupSize: 0, writesPerSecond: 0, durationMs: 1e9 }
    const simulator = new Simulator(scenario({ ...quiet, limits, actions }), {})
    const { machines, migrations, checkers } = simulator
    migrations!.isAttended = false
    simulator.advance(5 * MINUTE_MS)
    assert.deepEqual([checkers.violations, migrations!.counts.begun], [[], 4])
    for (const { peer } of machines) assert.equal((peer as Peer).queries.view.get(machines[23]!.id)?.head.version, 4)
  })

  it('L40: after the operator has moved the runs away from an offline host, no release waits for that host', () => {
    const shop = new Shop(release(RELEASED, { node: 1 }), release(RELEASED + MINUTE_MS, { node: 2 }))
    shop.at(RELEASED - 5000).hosts[0].crash()
    assert.deepEqual([shop.pass(3 * MINUTE_MS).begun, shop.versions.slice(1)], [3, [3, 3]])
  })

  for (const ending of ['fails', 'hangs'] as const)
    it(`L44: a run that ${ending} halts the roll-out until the operator acts`, () => {
      const shop = new Shop(release(RELEASED, { ending })).at(10 * MINUTE_MS)
      assert.deepEqual([shop.begun, shop.versions], [2, [1, 1, 1]])
      assert.deepEqual([shop.attend().begun, shop.versions], [3, [2, 2, 2]])
    })

  it('T20: the dropped orders that the operator sends again begin no run', () => {
    const shop = new Shop(release(RELEASED, { ending: 'fails', retries: ['interrupted', 'failed', 'interrupted'] }))
    assert.deepEqual([shop.attend().attend().begun, shop.versions], [6, [2, 2, 2]])
    assert.ok(shop.simulator.migrations!.counts.offeredAgain > 0)
  })

  it('L43: a crash during the run leaves it unknown, which also holds the next release back', () => {
    const shop = new Shop(release(RELEASED), release(RELEASED + MINUTE_MS, { node: 1 })).at(RELEASED + 5000)
    shop.hosts[0].crash()
    shop.hosts[0].boot()
    assert.deepEqual([shop.pass(10 * MINUTE_MS).begun, shop.stateOf(2)], [2, 'interrupted'])
    // Version 3 is no correction, so its run follows the repeated run of version 2 (L50).
    assert.deepEqual([shop.attend().begun, shop.versions], [4, [3, 3, 3]])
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
    const hasten = { atMs: RELEASED + 1000, what: 'hasten', upgrade: 1 } as const
    return new Shop(release(2000, { ending: 'fails' }), release(RELEASED, { ending: 'fails' }), hasten, rollback)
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

  const DUE = 5 * MINUTE_MS
  const scheduled = (): Shop =>
    new Shop(release(RELEASED, {}, { schedule: MANUAL }), { atMs: DUE, what: 'approve', upgrade: 1 }).at(
      RELEASED + 5000
    )

  it('L43: a run outlasts clean restarts of all hosts, one after another', () => {
    const shop = scheduled()
    for (const host of [...shop.hosts, ...shop.hosts]) shop.restart(host)
    assert.deepEqual([shop.at(DUE + MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  it('L43: a peer that is shutting down leaves its run to the next process', () => {
    const shop = scheduled().at(DUE - 1000)
    shop.hosts[0].step({ type: 'stopping' })
    assert.equal(shop.pass(20_000).begun, 1)
    shop.hosts[0].crash()
    shop.hosts[0].boot()
    assert.deepEqual([shop.pass(MINUTE_MS).begun, shop.versions], [2, [2, 2, 2]])
  })

  for (const others of ['restart', 'stay down'] as const)
    it(`L43: a clean restart leaves the run unknown if the other hosts ${others}`, () => {
      const shop = scheduled()
      const [named, ...rest] = shop.hosts
      shop.restart(named, () => {
        for (const host of rest) host.crash()
        if (others === 'restart') for (const host of rest) host.boot()
      })
      assert.deepEqual([shop.at(DUE + MINUTE_MS).begun, shop.stateOf(2, named)], [1, 'forgotten'])
    })

  /** The host is copied during a clean restart, begins the run while it is cut off, and is then restored from that copy. */
  function restoreWill(): Shop {
    const later = { when: { kind: 'after', delayMs: MINUTE_MS }, constraints: [] } satisfies UpgradeAction['schedule']
    const shop = new Shop(release(RELEASED, { durationMs: MINUTE_MS }, { schedule: later })).at(RELEASED + 5000)
    const [named] = shop.hosts
    shop.restart(named, () => named.backUp()).isolate(0)
    assert.equal(shop.at(RELEASED + 100_000).begun, 2)
    named.restore()
    shop.isolate(undefined)
    named.boot()
    return shop
  }

  it('L43: a backup from a clean restart does not let the host run the command again', () => {
    const shop = restoreWill().pass(5 * MINUTE_MS)
    assert.deepEqual([shop.begun, shop.stateOf(2)], [2, 'forgotten'])
  })

  it('L44: a host lists its command for as long as it runs, even after the operator has overridden the run', () => {
    const shop = new Shop(release(RELEASED, { durationMs: 100_000 })).at(RELEASED + 5000)
    const [named, , other] = shop.hosts
    const entry = shop.simulator.world.entries[1]!
    const listLive = () => other.peer!.queries.annexOf!(named.id).runs!.live?.map(({ run }) => run)
    shop.simulator.migrations!.orderRun(other, entry, other, [runIdOf(entry)])
    assert.deepEqual([shop.pass(MINUTE_MS).begun, listLive()], [3, [runIdOf(entry)]])
    shop.pass(MINUTE_MS)
    assert.equal(listLive(), undefined)
  })

  describe('with a planted defect', () => {
    function findBrokenRules({ simulator }: Shop): string[] {
      simulator.advance(5 * MINUTE_MS)
      return [...new Set(simulator.checkers.violations.map(({ rule }) => rule))]
    }

    it('M81: the checker notices a run that does not wait for an earlier one', () => {
      mock.method(RunLedger.prototype, 'listBlockers', () => [])
      const correction = release(RELEASED + 5000, { node: 1 }, { replaces: 1 })
      assert.deepEqual(findBrokenRules(new Shop(release(RELEASED), correction)), ['M81'])
    })

    it('M81: the checker notices the run of a fork that begins without a hand-over', () => {
      mock.method(RunLedger.prototype, 'listCustodians', () => [])
      assert.deepEqual(findBrokenRules(forkApart(0, 1)), ['M81'])
    })

    it('M81: the checker notices a host that takes a will without asking its witness', () => {
      mock.method(Succession.prototype, 'claim', () => 'entitled')
      assert.deepEqual(findBrokenRules(restoreWill()), ['M81'])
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
        ({ upgrade, entry }: LineageVersion) => decodeVersion(upgrade).runHost && entry
      )
      assert.deepEqual(findBrokenRules(undoUnmigrated()), ['M82'])
    })
  })
})
