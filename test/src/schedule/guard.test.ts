import assert from 'node:assert/strict'
import { canary, domains, guard, waves } from '../../../src/schedule/dsl.ts'
import { type Evidence, findHalt, type PeerTraffic } from '../../../src/schedule/guard.ts'
import { type Constraint, conditionSchema, constraintSchema } from '../../../src/schedule/schedule.ts'
import type { Figures } from '../../../src/schedule/traffic-comparison.ts'
import { Onlooker } from './onlooker.ts'

const ERRORS = guard({ worseThanBaseline: true })
const LATENCY = guard({ slowerThanBaseline: true })

type Seen = Omit<PeerTraffic, 'peer' | 'reason'>
const calls = (all: number, failed: number): Figures => ({ calls: all, failed })
const taking = (p99Ms: number, all = 1000): Figures => ({ calls: all, failed: 0, p99Ms, p99FloorMs: 0.9 * p99Ms })

function causeOf(limits: Constraint, upgraded: Seen[], behind: Seen[] = [], more: Partial<Evidence> = {}) {
  const named = (all: Seen[]) => all.map((one, at) => ({ ...one, peer: `peer-${at}`, reason: '' }))
  const compared = { calls: 0, failed: 0, expected: 0, before: 0 }
  for (const { recent, baseline } of upgraded) {
    if (baseline === undefined) continue
    compared.calls += recent.calls
    compared.failed += recent.failed
    compared.expected += (recent.calls * baseline.failed) / baseline.calls
    compared.before += baseline.calls
  }
  const counts = { tried: 1, mayRun: 0, failed: 0, failedOutsideSample: 0, run: 1, unhealthy: 0 }
  const traffic = { calls: compared, upgraded: named(upgraded), behind: named(behind) }
  const evidence = { of: 'known peers', ...counts, ...traffic, culprits: [], ...more }
  return findHalt(limits as Extract<Constraint, { kind: 'guard' }>, [evidence])?.cause
}

describe('a guard on failed calls', () => {
  const bad = { recent: calls(300, 90), baseline: calls(3000, 30) }
  const well = { recent: calls(3000, 30) }
  const risen = { recent: calls(300, 80), usual: calls(3000, 30) }

  it('a service that always has some errors is halted only if they increase', () => {
    assert.equal(causeOf(ERRORS, [{ recent: calls(300, 190), baseline: calls(3000, 1800) }]), undefined)
    assert.equal(causeOf(ERRORS, [{ recent: calls(300, 300), baseline: calls(3000, 1800) }]), 'errors')
  })

  it('two failures after thousands of successful calls are attributed to chance', () => {
    assert.equal(causeOf(ERRORS, [{ recent: calls(128, 2), baseline: calls(4096, 4) }]), undefined)
  })

  it('ten failures suffice if they are the majority', () => {
    const baseline = calls(20, 0)
    assert.equal(causeOf(ERRORS, [{ recent: calls(10, 10), baseline }]), 'errors')
    assert.equal(causeOf(ERRORS, [{ recent: calls(9, 9), baseline }]), undefined)
    assert.equal(causeOf(ERRORS, [{ recent: calls(40, 15), baseline }]), undefined)
  })

  it('without a baseline the old version is the reference, and without either the new version is not blamed', () => {
    const failing = [{ recent: calls(50, 50) }]
    assert.equal(causeOf(ERRORS, failing, [well]), 'errors')
    assert.equal(causeOf(ERRORS, failing), 'no-baseline')
    assert.equal(causeOf(ERRORS, failing, [{ recent: calls(500, 500) }]), undefined)
    assert.equal(causeOf(ERRORS, [{ recent: calls(500, 50) }]), undefined)
  })

  it('the version is blamed unless a quarter of the old peers are affected too', () => {
    assert.equal(causeOf(ERRORS, [bad], [well, well]), 'errors')
    assert.equal(causeOf(ERRORS, [bad], [risen, well, well, well]), 'shared-errors')
    assert.equal(causeOf(ERRORS, [bad], [risen, well, well, well, well]), 'errors')
    assert.equal(causeOf(ERRORS, [bad], [{ recent: calls(4096, 1200) }]), 'shared-errors', 'after an hour of outage')
  })

  it('a repair is not halted on a peer where the replaced version is no healthier', () => {
    const asked = (isHealthy: boolean, recent?: Figures) =>
      causeOf(ERRORS, [bad], [], { repairs: { isHealthy, recent } })
    assert.equal(asked(true, calls(300, 300)), undefined)
    assert.equal(asked(false), undefined)
    assert.equal(asked(true, calls(300, 3)), 'errors')
    assert.equal(asked(true), 'errors')
  })
})

describe('a guard on latency', () => {
  const slow = { recent: taking(300), baseline: taking(100) }
  const fast = { recent: taking(100), baseline: taking(100) }

  it('the p99 must exceed both limits, with enough calls before and after the upgrade', () => {
    assert.equal(causeOf(LATENCY, [slow]), 'latency')
    assert.equal(causeOf(ERRORS, [slow]), undefined)
    assert.equal(causeOf(LATENCY, [{ ...slow, recent: taking(190) }]), undefined)
    assert.equal(causeOf(LATENCY, [{ recent: taking(15), baseline: taking(1) }]), undefined)
    assert.equal(causeOf(LATENCY, [{ ...slow, recent: taking(300, 99) }]), undefined)
    assert.equal(causeOf(LATENCY, [{ ...slow, baseline: calls(1000, 0) }]), undefined)
  })

  it('half of the peers must be slow, and the version is not blamed if old peers are slow too', () => {
    assert.equal(causeOf(LATENCY, [slow, fast]), 'latency')
    assert.equal(causeOf(LATENCY, [slow, fast, fast]), undefined)
    assert.equal(causeOf(LATENCY, [slow], [{ recent: taking(280), usual: taking(100) }]), 'shared-latency')
  })

  it('S1: limits are validated when they are written, and survive signing', () => {
    for (const wrong of [{ factor: 0.5 }, { calls: 5000 }, { difference: 'soon' }, { p99: 1 }])
      assert.throws(() => guard({ slowerThanBaseline: wrong as any }), { name: 'Malformed' })
    const limits = guard({ slowerThanBaseline: { factor: 1.5, difference: '1s' } })
    assert.deepEqual(constraintSchema.parse(limits), {
      kind: 'guard',
      slower: { factorPercent: 150, differenceMs: 1000, calls: 100 }
    })
  })
})

describe('a minimum number of calls', () => {
  it('after the soak, the other peers wait until the canaries have served that many calls in total', () => {
    const peer = new Onlooker(canary({ count: 2, soak: '1m', minimumCalls: 100 })).see('runs', 'runs')
    peer.served = 60
    assert.ok(!peer.goes(0), 'the soak is not over')
    peer.served = 49
    assert.ok(!peer.goes(3_600_000))
    peer.served = 50
    assert.ok(peer.goes(0))
  })

  it('labelled canaries, waves and domains accept the option, and reject invalid numbers', () => {
    const written = (minimumCalls: number) => [
      () => canary({ where: { ring: 'early' }, soak: '1m', minimumCalls }),
      () => waves([0.1, 1], { every: '1m', minimumCalls }),
      () => domains({ by: 'zone', order: ['a'], minimumCalls })
    ]
    for (const make of written(7)) assert.equal((conditionSchema.parse(make()) as any).minimumCalls, 7)
    for (const make of [0, 1.5, Number.NaN].flatMap(written)) assert.throws(make, { name: 'Malformed' })
  })
})
