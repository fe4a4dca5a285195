/** Releases from a service file on simulated hosts that are switched off and on (SPEC S53 to S55). All times are virtual. */

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { calmHost } from '../../sim/environment.ts'
import { Machine } from '../../sim/machine/machine.ts'
import type { Event } from '../../src/overlay/protocol/events.ts'
import { Generator } from '../../src/prng.ts'
import { all, canary, defaultSchedule, domains, immediately, where } from '../../src/schedule/dsl.ts'
import { SETTLE_MS } from '../../src/schedule/peer-sample.ts'
import { independentSchedule } from '../../src/upgrade/application/independent-hosts.ts'
import { MINUTE_MS, releasedAt, Tills } from './tills.ts'

const RELEASED = releasedAt(2)
/** The deadline of the default schedule is ten minutes, so a roll-out that ends by this time has not relied on it. */
const SOON = RELEASED + 4 * MINUTE_MS
const SLOW_HOST = { ...calmHost, durationsMs: { ...calmHost.durationsMs, transform: [3000, 8000] as const } }
const scheduled = (when: ReturnType<typeof all>) => [{ schedule: { ...independentSchedule(), when } }]

function switchOff(hosts: Tills['hosts']): void {
  for (const host of hosts) host.crash()
}

function assertSoaked(tills: Tills, from = 0): void {
  const [canaryAt, nextAt] = tills
    .listTries(2)
    .slice(from)
    .map(([, atMs]) => atMs) as [number, number]
  assert.ok(nextAt - canaryAt >= MINUTE_MS, `the next host went ${nextAt - canaryAt} ms after the canary`)
}

describe('independent hosts', () => {
  for (const [name, groupSize] of [
    ['in one group', 12],
    ['without groups', 0]
  ] as const) {
    const makeTills = (releases?: ConstructorParameters<typeof Tills>[1]) =>
      new Tills(groupSize || 20, releases, { groupSize, host: SLOW_HOST })

    it(`S54: ${name}, the next reachable host replaces the offline canaries, and soaks`, () => {
      const tills = makeTills()
      const ranked = tills.rank(2)
      switchOff(ranked.slice(0, 7))
      tills.untilCurrent(2, SOON)
      assert.equal(tills.listTries(2)[0]![0].id, ranked[7]!.id)
      assertSoaked(tills)
    })

    it(`S54: ${name}, canaries that go offline after they have learned of the release are replaced`, () => {
      const tills = makeTills()
      const ranked = tills.rank(2)
      // A silent host keeps the first canary from beginning at once (S7).
      ranked.at(-1)!.crash()
      tills.advance(RELEASED + 12_000)
      switchOff(ranked.slice(0, 3))
      tills.untilCurrent(2, SOON)
      assert.equal(tills.listTries(2)[0]![0].id, ranked[3]!.id)
      assertSoaked(tills)
    })

    it(`S54: ${name}, a faulty release reaches one host, also after that host has gone offline and others have returned`, () => {
      const tills = makeTills([{ broken: 1 }])
      const ranked = tills.rank(2)
      switchOff(ranked.slice(0, 4))
      tills.advance(RELEASED + MINUTE_MS)
      ranked[4]!.crash()
      for (const host of ranked.slice(0, 4)) host.boot()
      tills.advance(RELEASED + 41 * MINUTE_MS)
      assert.deepEqual(
        tills.listTries(2).map(([host]) => host.id),
        [ranked[4]!.id]
      )
    })
  }

  it('S7: the canary begins as soon as every remembered host has answered, and the others still wait for its soak', () => {
    const tills = new Tills(5)
    tills.untilCurrent(2, SOON)
    const [first, atMs] = tills.listTries(2)[0]!
    assert.deepEqual([first.id, atMs < RELEASED + SETTLE_MS], [tills.rank(2)[0]!.id, true])
    assertSoaked(tills)
  })

  it('S7: the canary waits while a host is silent, also one that it knows only from before a restart', () => {
    const tills = new Tills(5)
    switchOff(tills.hosts)
    for (const host of tills.hosts.slice(0, -1)) host.boot()
    tills.untilCurrent(2, SOON)
    assert.ok(tills.listTries(2)[0]![1] >= RELEASED + SETTLE_MS)
  })

  it('S7: a canary that has just started begins once the other host has shown the same commands', () => {
    const tills = new Tills(2)
    const [first] = tills.rank(2)
    tills.advance(RELEASED - 1_000)
    first!.crash()
    first!.boot()
    tills.untilCurrent(2, SOON, [first!])
    assert.ok(tills.listTries(2)[0]![1] < RELEASED + SETTLE_MS / 2)
  })

  it('S7: a canary that has just started obeys a pause that it has missed', () => {
    const pause = { what: 'pause', atMs: RELEASED + 10_000, version: null, lastsMs: 10 * MINUTE_MS }
    const tills = new Tills(2, [{}, pause as never])
    const [first] = tills.rank(2)
    tills.advance(RELEASED)
    tills.until(RELEASED + 9_000, () => first!.objects['Thingv1']!.phase === 'waiting')
    first!.crash()
    tills.advance(RELEASED + 11_000)
    first!.boot()
    tills.advance(SOON)
    assert.deepEqual(tills.listTries(2), [])
  })

  it('S7: a canary that returns from a partition learns of the failure of its replacement before it begins', () => {
    // With a guard, the wait for a turn (S55) would outlast the exchange of records.
    const schedule = { ...independentSchedule(), constraints: [] }
    const tills = new Tills(3, [{ broken: 1, schedule }])
    const [first, second] = tills.rank(2)
    // The canary hears from all hosts while it unpacks the release, which ends only just before the partition does.
    const unpacking = mock.method(first!, 'onCompletion', (process: number, event: Event) => {
      if (event.type !== 'unpacked') Machine.prototype.onCompletion.call(first, process, event)
    })
    tills.advance(RELEASED + 8_000)
    tills.simulator.network.partition(Int32Array.from(tills.hosts, (host) => Number(host === first)))
    tills.until(SOON, () => second!.objects['Thingv1']!.failed.length > 0)
    tills.advance(tills.now + 3_000)
    second!.crash()
    unpacking.mock.restore()
    const [process, unpacked] = unpacking.mock.calls.find((one) => one.arguments[1]!.type === 'unpacked')!.arguments
    first!.onCompletion(process!, unpacked!)
    // On a fast link, the first exchange ends before the new version is warm.
    tills.simulator.network.slow(first!.index, 500)
    tills.simulator.network.partition(undefined)
    tills.advance(SOON)
    assert.deepEqual(
      tills.listTries(2).map(([host]) => host.id),
      [second!.id]
    )
  })

  it('S7: no canary begins a release whose rival was signed at the same time', () => {
    const tills = new Tills(3, [{ rival: true }])
    tills.advance(RELEASED + MINUTE_MS)
    assert.equal(tills.listTries(2).length, 0)
  })

  it('J9: a host that gets the label of a release takes it without a restart', () => {
    const tills = new Tills(3, scheduled(where({ ring: 'early' })))
    tills.advance(RELEASED + MINUTE_MS)
    const [host] = tills.hosts
    host!.step({ type: 'labels', labels: { ring: 'early' } })
    tills.untilCurrent(2, SOON, [host!])
    assert.equal(tills.listTries(2).length, 1)
  })

  for (const size of [3, 6])
    it(`S54: among ${size} hosts, the replacement of a canary that goes offline during its soak soaks for the whole time`, () => {
      const tills = new Tills(size, undefined, { groupSize: size })
      const [first] = tills.rank(2)
      tills.untilCurrent(2, SOON, [first!])
      tills.advance(tills.now + 20_000)
      first!.crash()
      tills.untilCurrent(2, SOON)
      assertSoaked(tills, 1)
    })

  for (const size of [2, 5])
    for (const [when, atMs] of [
      ['before the release', RELEASED - 30_000],
      ['after they have learned of it', RELEASED + 3_000]
    ] as const)
      it(`S54: the last of ${size} hosts goes on if the others are switched off ${when}`, () => {
        const tills = new Tills(size, undefined, { groupSize: size })
        const others = tills.rank(2).slice(0, -1)
        tills.advance(atMs)
        switchOff(others)
        tills.untilCurrent(2, SOON)
        for (const host of others) host.boot()
        tills.untilCurrent(2, SOON + 2 * MINUTE_MS)
      })

  it('S54: a host that returns during the soak waits for it, although it would have been the canary', () => {
    const tills = new Tills(6)
    const [first, second] = tills.rank(2)
    switchOff([first!])
    tills.untilCurrent(2, SOON, [second!])
    first!.boot()
    tills.untilCurrent(2, SOON)
    assertSoaked(tills)
  })

  it('S54: only the hosts with the label are canaries', () => {
    const when = all(where({ region: 'till' }), canary({ count: 1, soak: '1m' }))
    const tills = new Tills(12, scheduled(when), { regions: ['till', 'a', 'b', 'c', 'd', 'e'] })
    const labelled = tills.hosts.filter(({ init }) => init.labels['region'] === 'till')
    assert.ok(!labelled.includes(tills.rank(2)[0]!))
    tills.untilCurrent(2, SOON, labelled)
    assertSoaked(tills)
  })

  it('S54: a domain goes on without its offline hosts, but is not skipped while all of them are offline', () => {
    const when = domains({ by: 'region', order: ['early'], every: '1m' })
    const tills = new Tills(6, scheduled(when), { regions: ['early', 'late', 'later'] })
    const early = tills.hosts.filter(({ init }) => init.labels['region'] === 'early')
    switchOff(early)
    tills.advance(SOON)
    assert.equal(tills.listTries(2).length, 0)
    early[0]!.boot()
    tills.untilCurrent(2, SOON + 3 * MINUTE_MS)
  })

  it('S55: hosts that see each other go a few at a time, unless the schedule has no guard', () => {
    const countMostDown = (peers: number, constraints = independentSchedule().constraints): number => {
      const releases = [{ schedule: { when: immediately(), constraints } }]
      const tills = new Tills(peers, releases, { groupSize: peers, host: SLOW_HOST })
      tills.untilCurrent(2, SOON)
      return tills.mostDown
    }
    assert.deepEqual([countMostDown(3), countMostDown(7), countMostDown(12), countMostDown(12, [])], [1, 1, 3, 12])
  })

  it('S55: a host that goes offline in its turn holds nobody back', () => {
    const tills = new Tills(4, scheduled(immediately()), { groupSize: 4, host: SLOW_HOST })
    tills.until(SOON, () => tills.listTries(2).length > 0)
    tills.advance(tills.now + 1000)
    tills.listTries(2)[0]![0].crash()
    tills.untilCurrent(2, SOON)
  })

  it('S53: with an explicit `rolling`, an offline member still holds its group back', () => {
    const schedule = { when: immediately(), constraints: defaultSchedule().constraints }
    const tills = new Tills(3, [{ schedule }], { groupSize: 3, unavailable: 1 })
    switchOff(tills.hosts.slice(0, 1))
    tills.advance(RELEASED + 60 * MINUTE_MS)
    assert.equal(tills.listTries(2).length, 0)
    tills.hosts[0]!.boot()
    tills.untilCurrent(2, tills.now + MINUTE_MS)
  })

  it('S53: 200 hosts, of which a changing half is off, take five releases, each within two minutes of its return @long', function () {
    this.timeout(600_000)
    const tills = new Tills(200, [{}, {}, {}, {}, {}], { host: SLOW_HOST })
    const random = new Generator(1)
    const switchOn = (wanted: Tills['hosts']): void => {
      for (const host of tills.hosts) wanted.includes(host) ? host.boot() : host.crash()
    }
    switchOff(random.sample(tills.hosts, 100))
    for (let version = 2; version <= 6; version++) {
      tills.untilCurrent(version, releasedAt(version) + 3.5 * MINUTE_MS)
      assert.equal(tills.listTries(version).length, 100)
      switchOn(version === 6 ? tills.hosts : random.sample(tills.hosts, 100))
      tills.untilCurrent(version, tills.now + 2 * MINUTE_MS)
    }
    // The simulator compares the data of each object with its acknowledged writes whenever the object starts.
    assert.deepEqual(tills.simulator.checkers.violations, [])
    assert.ok(tills.mostDown <= 40, `${tills.mostDown} hosts were down at once`)
  })
})
