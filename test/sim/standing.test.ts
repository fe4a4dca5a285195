/** The standing of a release on simulated hosts, one of which has a fault (SPEC L50, L52). */
import assert from 'node:assert/strict'
import type { Machine } from '../../sim/machine/machine.ts'
import { storedObject } from '../../sim/machine/observer.ts'
import type { Action, UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { canary, guard, immediately, rolling } from '../../src/schedule/dsl.ts'
import { MINUTE_MS, RELEASED, release, Shop } from './shop.ts'
import { releasedAt, Tills } from './tills.ts'

const OBJECT = 'Thingv1'
const GUARDED = {
  schedule: { when: immediately(), constraints: [guard({ unhealthyAbove: 0, worseThanBaseline: true })] }
}

const standingOn = ({ peer }: Machine) => (peer as Peer).queries.standings.judge(OBJECT, { version: 2 }).standing

const crash = (host: Machine) =>
  host.step({ type: 'workers', object: OBJECT, version: 2, crashing: { names: ['jobs'], crashes: 3, reason: 'exit' } })

function request(host: Machine, route: string, calls: number, failed: number, more = {}): void {
  const { attempt } = storedObject(host, OBJECT)!.current!
  const routes = [{ route, calls, failed, leading: calls - failed }]
  host.step({ type: 'measured', object: OBJECT, attempt, calls, failed, routes, ...more })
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

  it('L52: ten successful requests on any host keep a release good, and that fact outlasts its host', () => {
    const { shop, first, second } = justCleared()
    const after = (...traffic: Parameters<typeof request>) => {
      request(...traffic)
      shop.pass(10_000)
      return standingOn(first)
    }
    assert.equal(after(first, 'GET /books', 9, 9), 'good')
    assert.equal(after(first, 'GET /books', 30, 30), 'faulty')
    assert.equal(after(second, 'GET /', 9, 0), 'faulty')
    assert.equal(after(second, 'GET /', 1, 0), 'good')
    second.crash()
    shop.restart(first).pass(5 * MINUTE_MS)
    assert.equal(after(first, 'GET /books', 300, 300), 'good')
  })

  for (const [what, counts] of Object.entries({ 'health checks': { probes: 50 }, '4xx responses': { rejected: 50 } }))
    it(`L52: ${what} do not show that a release has served requests`, () => {
      const { shop, first, second } = justCleared()
      request(second, 'GET /', 50, 0, counts)
      request(first, 'GET /books', 30, 30)
      shop.pass(10_000)
      assert.equal(standingOn(first), 'faulty')
    })

  it('L52: failed health checks make no release faulty', () => {
    const { shop, first, second } = justCleared()
    request(first, 'GET /health', 60, 30, { probes: 30, failedProbes: 30 })
    shop.pass(10_000)
    assert.equal(standingOn(second), 'good')
    assert.equal((second.peer as Peer).queries.standings.at(OBJECT, { version: 2 }).hasServedRequests, true)
  })

  for (const [what, route, calls, failed] of [
    ['a dependency fails a third of the orders', 'POST /orders', 150, 50],
    ['one visitor repeats a request that fails', 'GET /feed.xml', 20, 20]
  ] as const)
    it(`L52: a release that has worked stays good if ${what}`, () => {
      const { shop, first, second, startSpare } = justCleared()
      request(first, 'POST /orders', 100, 0)
      shop.pass(6000)
      for (const host of [first, second]) request(host, route, calls, failed)
      shop.pass(10_000)
      assert.deepEqual([standingOn(first), standingOn(second), startSpare()], ['good', 'good', 2])
    })

  it('L52: the current release stays proven while many later ones reach only their canary', () => {
    const schedule = { when: canary({ count: 1, soak: '1h' }), constraints: [] }
    const later = [2, 4, 6, 8, 10, 12, 14, 16, 18].map((at) => ({
      ...release(at * MINUTE_MS, {}, { schedule }),
      migrateOnce: undefined
    }))
    const { standings } = (new Shop(release(RELEASED), ...later).at(21 * MINUTE_MS).hosts[0].peer as Peer).queries
    const steady = standings.of(OBJECT).versions.filter((one) => one.hasBeenSteady)
    assert.deepEqual(
      [standings.findCurrent(OBJECT), steady.map(({ version }) => version)],
      [2, [2, 5, 6, 7, 8, 9, 10, 11]]
    )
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

describe('the verdict on a release that has halted on its canary', () => {
  const ON_TRIAL = { when: canary({ count: 1, soak: '1h' }), constraints: GUARDED.schedule.constraints }
  const plain = (atMs: number, more: Partial<UpgradeAction> = {}) =>
    release(atMs, {}, { migrateOnce: undefined, ...more })
  const NEXT = 5 * MINUTE_MS

  function onTrial(...later: Action[]) {
    const shop = new Shop(plain(RELEASED, { schedule: ON_TRIAL }), ...later).at(3 * MINUTE_MS)
    const first = shop.hosts[shop.versions.indexOf(2)]!
    return { shop, first, standings: () => shop.hosts.map(standingOn) }
  }

  it('L52: a host that was offline learns the fault, although five later releases have worked since', () => {
    const { shop, first } = onTrial(...[0, 2, 4, 6, 8].map((at) => plain(NEXT + at * MINUTE_MS)))
    const absent = shop.hosts.find((host) => host !== first)!
    absent.crash()
    crash(first)
    shop.at(NEXT + 10 * MINUTE_MS)
    absent.boot()
    assert.deepEqual([shop.pass(2 * MINUTE_MS).versions, standingOn(absent)], [[7, 7, 7], 'faulty'])
  })

  for (const [fault, strike] of Object.entries({
    crashes: crash,
    'failed requests': (host: Machine) => request(host, 'GET /', 40, 40)
  }))
    it(`L52: a halt for ${fault} stays when all hosts move on and restart, and ends with a retry`, () => {
      const { shop, first, standings } = onTrial(plain(NEXT), {
        atMs: 20 * MINUTE_MS,
        what: 'retry',
        upgrade: 1,
        peer: null,
        discardFuture: false
      })
      strike(first)
      assert.deepEqual(shop.at(2 * NEXT).versions, [3, 3, 3])
      for (const host of shop.hosts) shop.restart(host)
      assert.deepEqual(standings(), ['faulty', 'faulty', 'faulty'])
      shop.at(22 * MINUTE_MS)
      assert.deepEqual(standings(), ['on trial', 'on trial', 'on trial'])
    })

  it('L52: a canary that has recovered before it moves on leaves no fault', () => {
    const { shop, first, standings } = onTrial(plain(NEXT))
    crash(first)
    shop.pass(10_000)
    assert.deepEqual(standings(), ['faulty', 'faulty', 'faulty'])
    first.step({ type: 'workers', object: OBJECT, version: 2, crashing: undefined })
    assert.deepEqual(shop.at(2 * NEXT).versions, [3, 3, 3])
    assert.deepEqual(standings(), ['on trial', 'on trial', 'on trial'])
  })

  it('L52: the halt holds the other hosts back after its canary has moved on', () => {
    const { shop, first } = onTrial(plain(NEXT))
    crash(first)
    const { standings } = (shop.at(2 * NEXT).hosts.find((one) => one !== first)!.peer as Peer).queries
    assert.deepEqual(standings.findHalt(OBJECT, { version: 2 }, 1)?.peers, [first.id])
  })

  it('L4: the halt lasts between crashes that are 90 s apart, also across a restart, until the process has run for twice as long', () => {
    const { shop, first, standings } = onTrial()
    first.host.kill(OBJECT, true)
    shop.pass(90_000)
    assert.deepEqual(standings(), ['on trial', 'on trial', 'on trial'])
    first.host.kill(OBJECT, true)
    shop.pass(85_000)
    assert.deepEqual(standings(), ['faulty', 'faulty', 'faulty'])
    shop.restart(first).pass(2 * MINUTE_MS)
    assert.deepEqual(standings(), ['faulty', 'faulty', 'faulty'])
    shop.pass(MINUTE_MS)
    assert.deepEqual(standings(), ['on trial', 'on trial', 'on trial'])
  })

  it('L4: slow crashes do not count once a version is cleared and on all hosts', () => {
    const shop = new Shop(plain(RELEASED)).at(NEXT)
    const [first] = shop.hosts
    for (const _ of [1, 2]) {
      first.host.kill(OBJECT, true)
      shop.pass(70_000)
    }
    assert.equal(storedObject(first, OBJECT)!.crashing, undefined)
  })

  it('L11: a release that the abort of an earlier one stops is faulty too', () => {
    const shop = new Shop(plain(RELEASED), plain(2 * MINUTE_MS), { atMs: NEXT, what: 'abort', upgrade: 1 })
    const judge = () => (shop.hosts[0].peer as Peer).queries.standings.judge(OBJECT, { version: 3 })
    assert.deepEqual([shop.at(NEXT - 1).versions, judge()], [[3, 3, 3], { standing: 'good' }])
    shop.pass(MINUTE_MS)
    assert.deepEqual(judge(), { standing: 'faulty', fault: { cause: 'aborted', peers: [] } })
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
