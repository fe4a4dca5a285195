/** The verdict on old code that fails after a run of `migrateOnce`, on simulated hosts (SPEC L45). */

import assert from 'node:assert/strict'
import { describeRuns } from '../../node/peer/status/applications/migration-runs.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import type { MigrationPlan, UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { canary } from '../../src/schedule/dsl.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import { MINUTE_MS, RELEASED, release, Shop } from './shop.ts'

const BROKEN = { Thingv1: 1 }

const stateOf = (host: Machine) => (host.peer as Peer).queries.objects.get('Thingv1')!.state.current!
const brokenOn = (host: Machine) => describeRuns((host.peer as Peer).queries).migrationRuns!.broken

/** A host serves windows of 20 requests, of which the given numbers fail. */
function serve(shop: Shop, host: Machine, failures: number[], route = 'GET /orders'): void {
  for (const failed of failures) {
    const routes = [{ route, calls: 20, failed, leading: 20 - failed }]
    host.step({ type: 'measured', object: 'Thingv1', attempt: stateOf(host).attempt, calls: 20, failed, routes })
    shop.pass(5000)
  }
}

function crash(shop: Shop, host: Machine, counts: number[]): void {
  for (const crashes of counts) {
    const crashing = { names: ['jobs'], crashes, reason: 'no such column' }
    host.step({ type: 'workers', object: 'Thingv1', version: stateOf(host).version, crashing })
    shop.pass(15_000)
  }
}

/** Releases a version whose run takes 30 seconds, and whose canary goes first. `old` is neither the canary nor the host of the run. */
function migrate(plan: Partial<MigrationPlan> = {}, soakMs = MINUTE_MS) {
  const schedule = { ...independentSchedule(), when: canary({ count: 1, soak: soakMs }) }
  const shop = new Shop(release(RELEASED, { durationMs: 30_000, ...plan }, { schedule }))
  while (shop.begun < 2) shop.pass(1000)
  const [other, old] = shop.pass(1000).hosts
  return { shop, old, other }
}

/** Lets the roll-out end, and returns the verdict of each host. */
function finish(shop: Shop, version = 2) {
  assert.deepEqual(shop.pass(10 * MINUTE_MS).versions, [version, version, version])
  return shop.hosts.map(brokenOn)
}

describe('L45: old code on simulated hosts', () => {
  it('timeouts during the run and at its end are reported, but are no verdict', () => {
    const { shop, old } = migrate()
    serve(shop, old, [20, 20, 20, 20, 20, 20, 20, 3])
    assert.equal(shop.stateOf(2), 'succeeded')
    assert.equal(old.peer!.queries.annexOf!(old.id).oldCodeFailures?.['Thingv1']?.failed, 20)
    assert.deepEqual(finish(shop), [{}, {}, {}])
  })

  it('failures that outlast the run are a verdict, which outlasts the roll-out', () => {
    const { shop, old, other } = migrate()
    serve(shop, old, Array(11).fill(20))
    assert.deepEqual([stateOf(old).version, brokenOn(other)], [1, BROKEN])
    assert.deepEqual(finish(shop), [BROKEN, BROKEN, BROKEN])
  })

  for (const [route, broken] of [
    ['GET /orders', {}],
    ['GET /about', BROKEN]
  ] as const)
    it(`a verdict outlasts a restart, and ends only if the same requests work (${route})`, () => {
      const { shop, old, other } = migrate({}, 3 * MINUTE_MS)
      serve(shop, old, Array(11).fill(20))
      shop.restart(old).pass(10_000)
      assert.deepEqual(brokenOn(other), BROKEN)
      serve(shop, old, Array(14).fill(0), route)
      assert.deepEqual([stateOf(old).version, brokenOn(other)], [1, broken])
      assert.deepEqual(finish(shop), [broken, broken, broken])
    })

  it('a single failure after the run does not add to those of the run', () => {
    const { shop, old } = migrate()
    serve(shop, old, [20, 20, 20, 20, 20, 20, 20, 0, 0, 1])
    assert.deepEqual(finish(shop), [{}, {}, {}])
  })

  it('a route that still fails after an outage is blamed again', () => {
    const { shop, old, other } = migrate({}, 3 * MINUTE_MS)
    serve(shop, old, [...Array(11).fill(20), 0])
    assert.deepEqual(brokenOn(other), {})
    serve(shop, old, [3], 'POST /orders')
    assert.deepEqual(finish(shop), [BROKEN, BROKEN, BROKEN])
  })

  for (const ending of ['hangs', 'fails'] as const)
    it(`nothing counts after a run that ${ending}, even if the host restarts`, () => {
      const { shop, old, other } = migrate({ ending })
      serve(shop, old, Array(10).fill(20))
      shop.restart(old)
      serve(shop, old, Array(5).fill(20))
      crash(shop, old, [3, 4])
      assert.deepEqual([stateOf(old).version, brokenOn(other)], [1, {}])
    })

  it('a host that hears late of the success does not count the failures of the run', () => {
    const { shop, old } = migrate()
    shop.isolate(old.index)
    serve(shop, old, [20, 20, 20, 20, 20, 20])
    assert.equal(shop.pass(30_000).stateOf(2, old), 'running')
    shop.isolate(undefined)
    assert.deepEqual(finish(shop), [{}, {}, {}])
  })

  it('a worker that begins to crash during the run counts only if it crashes again afterwards', () => {
    for (const [counts, broken] of [
      [[2, 3, 3, 3], {}],
      [[2, 3, 4, 5], BROKEN]
    ] as const) {
      const { shop, old } = migrate()
      crash(shop, old, [...counts])
      assert.deepEqual(finish(shop), [broken, broken, broken])
    }
  })

  it('a worker that crashed before the run does not count', () => {
    const shop = new Shop(release(RELEASED, {}, { schedule: independentSchedule() })).at(RELEASED - 5000)
    crash(shop, shop.hosts[1], [2, 3, 4, 5])
    assert.deepEqual([shop.stateOf(2), shop.versions[1], brokenOn(shop.hosts[0])], ['succeeded', 1, {}])
  })

  it('the worker of a rollback counts too, although its crashes otherwise count for nothing', () => {
    const { migrateOnce: _, ...rollback } = release(2 * RELEASED, {}, { replaces: 1, repeats: 1 }) as UpgradeAction
    for (const [crashesMs, broken, counted] of [
      [4 * RELEASED + 20_000, { Thingv1: 3 }, 5],
      [4 * RELEASED - 5000, {}, undefined]
    ] as const) {
      const last = release(4 * RELEASED, {}, { schedule: independentSchedule() })
      const shop = new Shop(release(RELEASED), rollback, last).at(crashesMs)
      const [other, , host] = shop.hosts
      crash(shop, host, [3, 4, 5])
      assert.equal(stateOf(host).version, 3)
      assert.deepEqual([shop.begun, brokenOn(other), host.objects['Thingv1']!.crashes], [3, broken, counted])
    }
  })

  it('the old code is not broken if a canary that had served well fails together with it', () => {
    for (const [failed, broken] of [
      [20, {}],
      [0, BROKEN]
    ] as const) {
      const { shop, old } = migrate()
      const first = shop.hosts[shop.pass(42_000).versions.indexOf(2)]!
      serve(shop, first, [0])
      for (let round = 0; round < 3; round++) {
        serve(shop, old, [20])
        serve(shop, first, [failed])
      }
      assert.deepEqual([stateOf(old).version, brokenOn(old)], [1, broken])
    }
  })
})
