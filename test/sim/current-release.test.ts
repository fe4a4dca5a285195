/** Which release a simulated host starts when it is new, late or overtaken (SPEC L46 to L51). */

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { type Action, EPOCH_MS, type UpgradeAction } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import { UpgradeLog } from '../../src/upgrade/log.ts'
import { MANUAL, MINUTE_MS, release, Shop } from './shop.ts'

const OBJECT = 'Thingv1'
const TASK = { type: 'data-use', object: OBJECT, reason: { kind: 'task', sentence: 'a task runs' } } as const

type Schedule = UpgradeAction['schedule']

const minute = (count: number): number => count * MINUTE_MS
const from = (atMs: number): Schedule => ({ when: { kind: 'at', timeMs: EPOCH_MS + atMs }, constraints: [] })
const until = (atMs: number): Schedule => ({ when: { kind: 'not', of: from(atMs).when }, constraints: [] })

/** A release without `migrateOnce`. */
function plain(atMs: number, more: Partial<UpgradeAction> = {}): Action {
  const { migrateOnce: _, ...action } = release(atMs, {}, more) as UpgradeAction
  return action
}

/** The third host is off from the start, or from the time at which all hosts run version 1. */
function withAbsent(kind: 'new' | 'late', ...actions: Action[]): Shop {
  const shop = new Shop(...actions).at(kind === 'new' ? 1500 : 25_000)
  shop.hosts[2].crash()
  return shop
}

/** Returns the versions that the third host commits in the given time. */
function watch(shop: Shop, forMs: number): number[] {
  const versions = new Set([shop.hosts[2].objects[OBJECT]?.version ?? 0])
  for (let passedMs = 0; passedMs < forMs; passedMs += 50)
    versions.add(shop.pass(50).hosts[2].objects[OBJECT]?.version ?? 0)
  return [...versions].filter((version) => version > 0)
}

function switchOn(shop: Shop, atMs: number, forMs = minute(2)): number[] {
  shop.at(atMs).hosts[2].boot()
  return watch(shop, forMs)
}

const findCurrent = (shop: Shop, node = 0) => (shop.hosts[node]!.peer as Peer).queries.standings.findCurrent(OBJECT)

describe('the current release on simulated hosts', () => {
  afterEach(() => mock.restoreAll())

  it('L46: a release is cleared only after its soak, and a host that restarts alone still knows that', () => {
    const shop = new Shop(plain(minute(1), { schedule: independentSchedule() })).at(minute(2))
    assert.deepEqual([shop.versions.toSorted(), findCurrent(shop)], [[1, 1, 2], 1])
    for (const host of shop.at(minute(4)).hosts) host.crash()
    shop.hosts[0].boot()
    assert.equal(findCurrent(shop.pass(2000)), 2)
  })

  it('L46: a release whose canary keeps crashing is not cleared, and does not keep a new host from the current one', () => {
    const schedule = independentSchedule()
    const shop = withAbsent('new', plain(minute(1), { schedule }), plain(minute(5), { schedule })).at(minute(5.75))
    const crashing = { names: ['jobs'], crashes: 3, reason: 'no such column' }
    shop.hosts[shop.versions.indexOf(3)]!.step({ type: 'workers', object: OBJECT, version: 3, crashing })
    assert.deepEqual(switchOn(shop, minute(10)), [2])
  })

  it('L46: hasten does not make a halted release current', () => {
    const hasten = { atMs: minute(3), what: 'hasten', upgrade: 1 } as const
    const shop = withAbsent('new', plain(minute(1), { schedule: independentSchedule() }), hasten).at(minute(1.75))
    const crashing = { names: ['jobs'], crashes: 3, reason: 'no such column' }
    shop.hosts[shop.versions.indexOf(2)]!.step({ type: 'workers', object: OBJECT, version: 2, crashing })
    assert.deepEqual(switchOn(shop, minute(4)), [1])
  })

  for (const [reason, newest] of [
    ['its window', plain(minute(3), { schedule: from(minute(600)) })],
    ['an approval', plain(minute(3), { schedule: MANUAL })],
    ['its failed migration', release(minute(3), { ending: 'fails' })]
  ] as const) {
    it(`L47: a new host starts the current release outside of its window, while the newest one waits for ${reason}`, () => {
      const shop = withAbsent('new', plain(minute(1), { schedule: until(minute(2)) }), newest)
      assert.deepEqual(switchOn(shop, minute(4)), [2])
    })

    it(`L48: a late host takes the current release, while the newest one waits for ${reason}`, () => {
      assert.deepEqual(switchOn(withAbsent('late', plain(minute(1)), plain(minute(2)), newest), minute(4)), [1, 3])
    })
  }

  it('L46: a release is cleared by whichever alternative of its schedule lets all hosts go', () => {
    const canary = { kind: 'canary', share: { count: 1 }, soakMs: minute(100_000) } as const
    const either = (...of: Schedule['when'][]) =>
      plain(minute(1), { schedule: { when: { kind: 'any', of }, constraints: [] } })
    assert.equal(findCurrent(new Shop(either(MANUAL.when, until(minute(2)).when)).at(minute(2))), 2)
    assert.equal(findCurrent(new Shop(either(canary, from(minute(2)).when)).at(minute(13))), 2)
    const shop = new Shop(either(canary, MANUAL.when), { atMs: minute(20), what: 'approve', upgrade: 1 })
    assert.deepEqual([findCurrent(shop.at(minute(19))), findCurrent(shop.at(minute(21)))], [1, 2])
  })

  it('L48: crashes on a later release still halt a release that was never cleared', () => {
    const soaking = plain(minute(1), { schedule: independentSchedule() })
    const canary = new Shop(soaking).at(minute(1.5)).versions.indexOf(2)
    const shop = new Shop(soaking, plain(minute(1.6)), { atMs: minute(2), what: 'abort', upgrade: 2 }).at(minute(1.5))
    const others = shop.hosts.filter(({ index }) => index !== canary)
    for (const host of others) host.step(TASK)
    const crashing = { names: ['jobs'], crashes: 3, reason: 'a bug of both releases' }
    shop.at(minute(2.1)).hosts[canary]!.step({ type: 'workers', object: OBJECT, version: 3, crashing })
    for (const host of others) host.step({ ...TASK, reason: undefined })
    assert.deepEqual(shop.at(minute(8)).versions.toSorted(), [1, 1, 3])
  })

  it('L47: a new host waits while the current release is paused or aborted, and takes no older one', () => {
    const pause = { atMs: minute(2), what: 'pause', version: 2, lastsMs: minute(5) } as const
    const paused = withAbsent('new', plain(minute(1)), pause)
    assert.deepEqual([switchOn(paused, minute(3)), watch(paused, minute(3))], [[], [2]])
    const abort = { atMs: minute(2), what: 'abort', upgrade: 1 } as const
    assert.deepEqual(switchOn(withAbsent('new', plain(minute(1)), abort), minute(3)), [])
  })

  it('L47: a new host starts nothing while it has only a part of the upgrade log', () => {
    const shop = withAbsent('new', plain(minute(1)), plain(minute(2))).at(minute(4))
    const { missingFrom } = UpgradeLog.prototype
    mock.method(
      UpgradeLog.prototype,
      'missingFrom',
      function (this: UpgradeLog, ...given: Parameters<typeof missingFrom>) {
        return missingFrom.apply(this, given).filter(({ version }) => version < 3)
      }
    )
    assert.deepEqual([switchOn(shop, minute(4), 20_000), shop.hosts[2].knownVersion], [[], 2])
    mock.restoreAll()
    assert.deepEqual(watch(shop, minute(2)), [3])
  })

  it('L47: a new host does not start a release that has been corrected', () => {
    const correction = plain(minute(3), { replaces: 2, schedule: MANUAL })
    assert.deepEqual(switchOn(withAbsent('new', plain(minute(1)), plain(minute(2)), correction), minute(4)), [2])
  })

  it('L48: the window of the current release still protects a late host, and holds up no later release', () => {
    const urgent = plain(minute(7), { schedule: { when: { kind: 'after', delayMs: 20_000 }, constraints: [] } })
    const actions = [plain(minute(1), { schedule: until(minute(2)) }), plain(minute(3), { schedule: MANUAL }), urgent]
    const shop = withAbsent('late', ...actions)
    assert.deepEqual(switchOn(shop, minute(4), minute(3.5)), [1, 4])
  })

  it('L49: a superseded release stays out when its window opens, although the run of its aborted successor has succeeded', () => {
    const abort = { atMs: minute(2) + 5000, what: 'abort', upgrade: 2 } as const
    const shop = new Shop(release(minute(1), {}, { schedule: from(minute(5)) }), release(minute(2)), abort)
    assert.deepEqual([shop.at(minute(8)).stateOf(3), shop.versions], ['succeeded', [1, 1, 1]])
  })

  /** A task keeps the third host from version 2, and version 3 follows. */
  function holdThird(...more: Action[]): Shop {
    const shop = new Shop(release(minute(1)), release(minute(2)), ...more).at(25_000)
    shop.hosts[2].step(TASK)
    assert.deepEqual([shop.at(minute(5)).begun, shop.versions], [2, [2, 2, 1]])
    return shop
  }

  it('L50: a run waits until a reachable host has installed the preceding release', () => {
    const shop = holdThird()
    shop.hosts[2].step({ ...TASK, reason: undefined })
    assert.deepEqual(watch(shop, minute(1)), [1, 2, 3])
  })

  it('L50: the releases that queue up meanwhile keep their code', () => {
    const shop = holdThird(...[6, 7, 8, 9].map((at) => release(minute(at)))).at(minute(45))
    shop.hosts[2].step({ ...TASK, reason: undefined })
    assert.deepEqual(shop.pass(minute(5)).versions, [7, 7, 7])
  })

  it('L50: the run goes on if the operator hastens it, or if that host goes offline', () => {
    assert.deepEqual(holdThird({ atMs: minute(6), what: 'hasten', upgrade: 2 }).at(minute(7)).versions, [3, 3, 1])
    const shop = holdThird()
    shop.hosts[2].crash()
    assert.deepEqual(shop.pass(minute(2)).versions.slice(0, 2), [3, 3])
  })

  it('L50: a release that is merely under way is not overtaken', () => {
    const slow = release(minute(1), {}, { schedule: { when: { kind: 'after', delayMs: 30_000 }, constraints: [] } })
    const shop = new Shop(slow, release(minute(1) + 5000)).at(minute(1))
    assert.deepEqual([watch(shop, minute(2)), shop.begun], [[1, 2, 3], 3])
  })

  it('L50: a release that drops the key waits for the end of an earlier run, even as its correction', () => {
    for (const more of [{}, { replaces: 1 }]) {
      const shop = new Shop(release(minute(1), { durationMs: minute(3) }), plain(minute(2), more))
      assert.deepEqual(
        [shop.at(minute(3.9)).versions, shop.at(minute(5)).versions],
        [
          [1, 1, 1],
          [3, 3, 3]
        ]
      )
    }
  })

  it('L51: a returning host ignores the window only if the database is two releases ahead of it', () => {
    const windowed = (atMs: number): Action => release(atMs, {}, { schedule: until(minute(5)) })
    assert.deepEqual(switchOn(withAbsent('late', windowed(minute(1))), minute(6)), [1])
    assert.deepEqual(switchOn(withAbsent('late', windowed(minute(1)), windowed(minute(2))), minute(6)), [1, 3])
  })

  it('L51: a pause still holds such a host', () => {
    const pause = { atMs: minute(5), what: 'pause', version: null, lastsMs: minute(60) } as const
    assert.deepEqual(switchOn(withAbsent('late', release(minute(1)), release(minute(2)), pause), minute(6)), [1])
  })
})
