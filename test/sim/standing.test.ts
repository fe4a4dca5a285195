/** The standing of a release on simulated hosts, one of which has a fault (SPEC L50, L52). */
import assert from 'node:assert/strict'
import type { Machine } from '../../sim/machine/machine.ts'
import { storedObject } from '../../sim/machine/observer.ts'
import type { UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { canary, guard, immediately, rolling } from '../../src/schedule/dsl.ts'
import { MINUTE_MS, RELEASED, release, Shop } from './shop.ts'
import { releasedAt, Tills } from './tills.ts'

const OBJECT = 'Thingv1'
const GUARDED = {
  schedule: { when: immediately(), constraints: [guard({ unhealthyAbove: 0, worseThanBaseline: true })] }
}

const standingOn = ({ peer }: Machine) => (peer as Peer).standings.judge(OBJECT, { version: 2 }).standing

const crash = (host: Machine) =>
  host.step({ type: 'workers', object: OBJECT, version: 2, crashing: { names: ['jobs'], crashes: 3, reason: 'exit' } })

function request(host: Machine, route: string, calls: number, failed: number): void {
  const { attempt } = storedObject(host, OBJECT)!.current!
  const routes = [{ route, calls, failed, leading: calls - failed }]
  host.step({ type: 'measured', object: OBJECT, attempt, calls, failed, routes })
}

/** Two hosts have just started version 2, which is cleared at once. The third has never run the service. */
function justCleared(more: Partial<UpgradeAction> = GUARDED) {
  const shop = new Shop(release(RELEASED, {}, more)).at(1500)
  // The spare host knows only the address of the host before it.
  const [second, first, spare] = shop.hosts
  spare.crash()
  assert.deepEqual(shop.at(RELEASED + 25_000).versions, [2, 2, 0])
  const startSpare = () => {
    spare.boot()
    return shop.pass(2 * MINUTE_MS).versions[2]
  }
  return { shop, first, second, startSpare }
}

describe('the standing of a cleared release on simulated hosts', () => {
  it('L47: the replacement of a host that crashed and died starts the release that works elsewhere', () => {
    const { shop, first, second, startSpare } = justCleared()
    crash(second)
    shop.pass(5000)
    second.crash()
    assert.deepEqual([standingOn(first), startSpare()], ['good', 2])
  })

  for (const [name, more] of Object.entries({ with: GUARDED, without: {} }))
    it(`L52: a release that has stayed up nowhere keeps a new host waiting, ${name} a guard`, () => {
      const { shop, first, second, startSpare } = justCleared(more)
      for (const host of [first, second]) crash(host)
      shop.pass(5000)
      assert.deepEqual([startSpare(), standingOn(first)], [0, 'faulty'])
    })

  it('L52: a minute of service keeps a release good through an outage, also after a restart of all hosts', () => {
    const { shop, first, second, startSpare } = justCleared()
    shop.pass(MINUTE_MS)
    for (const host of [first, second]) crash(host)
    shop.pass(5000)
    for (const host of [first, second]) host.crash()
    first.boot()
    assert.deepEqual([startSpare(), standingOn(first)], [2, 'good'])
  })

  for (const [calls, standing] of [
    [99, 'faulty'],
    [100, 'good']
  ] as const)
    it(`L52: a release that crashes everywhere after ${calls} requests is ${standing}`, () => {
      const { shop, first, second } = justCleared()
      request(first, 'GET /', calls, 0)
      for (const host of [first, second]) crash(host)
      shop.pass(5000)
      assert.equal(standingOn(second), standing)
    })

  it('L52: only ten successes of the failing route keep a release good, and that proof outlasts its host', () => {
    const { shop, first, second } = justCleared()
    const after = (...traffic: Parameters<typeof request>) => {
      request(...traffic)
      shop.pass(10_000)
      return standingOn(first)
    }
    assert.equal(after(first, 'GET /books', 9, 9), 'good')
    assert.equal(after(first, 'GET /books', 30, 30), 'faulty')
    assert.equal(after(second, 'GET /', 200, 0), 'faulty')
    assert.equal(after(second, 'GET /books', 9, 0), 'faulty')
    assert.equal(after(second, 'GET /books', 1, 0), 'good')
    second.crash()
    shop.pass(5 * MINUTE_MS)
    assert.equal(standingOn(first), 'good')
  })

  it('L52: a host that was off before a route failed proves nothing about it', () => {
    const { shop, first, second } = justCleared()
    request(second, 'GET /books', 50, 0)
    shop.pass(5000)
    second.crash()
    request(first, 'GET /books', 30, 30)
    assert.equal(standingOn(first), 'faulty')
  })

  it('L52: the current release stays proven while many later ones reach only their canary', () => {
    const schedule = { when: canary({ count: 1, soak: '1h' }), constraints: [] }
    const later = [2, 4, 6, 8, 10].map((at) => ({
      ...release(at * MINUTE_MS, {}, { schedule }),
      migrateOnce: undefined
    }))
    const { standings } = new Shop(release(RELEASED), ...later).at(13 * MINUTE_MS).hosts[0].peer as Peer
    const steady = standings.of(OBJECT).versions.filter((one) => one.hasBeenSteady)
    assert.deepEqual([standings.findCurrent(OBJECT), steady.map(({ version }) => version)], [2, [2, 5, 6, 7]])
  })

  it('L52: a route that had worked on the same host keeps a release good', () => {
    const { shop, first, second } = justCleared()
    request(first, 'GET /books', 10, 0)
    shop.pass(5000)
    request(first, 'GET /books', 30, 30)
    shop.pass(10_000)
    assert.equal(standingOn(second), 'good')
  })

  for (const [fault, faulty] of Object.entries({
    migration: release(RELEASED, { ending: 'fails' }),
    installation: release(RELEASED, {}, { broken: 1 })
  }))
    it(`L50: a failed ${fault} does not free the waiting migration, but hasten does`, () => {
      const shop = new Shop(faulty, release(RELEASED + 5000), { atMs: 6 * MINUTE_MS, what: 'hasten', upgrade: 2 })
      assert.deepEqual([shop.at(5 * MINUTE_MS).begun, standingOn(shop.hosts[1])], [2, 'faulty'])
      assert.deepEqual(shop.at(9 * MINUTE_MS).versions, [3, 3, 3])
    })
})

describe('a good release under rolling', () => {
  it('L52: a member that keeps crashing takes the next release before a canary that waits for it', () => {
    const schedule = { when: canary({ count: 1, soak: '1m' }), constraints: [rolling({ by: 'group', unavailable: 1 })] }
    const tills = new Tills(3, [{ schedule }, { schedule }], { writesPerSecond: 0, groupSize: 3 })
    const last = tills.rank(3).at(-1)!
    tills.advance(releasedAt(3) - 30_000)
    while (tills.now < releasedAt(3) + 5 * MINUTE_MS) {
      if (tills.runs(last, 2)) last.host.kill(OBJECT, true)
      tills.advance(tills.now + 20)
    }
    assert.equal(tills.listTries(3)[0]?.[0].id, last.id)
    assert.ok(tills.hosts.every((host) => tills.runs(host, 3)))
  })
})
