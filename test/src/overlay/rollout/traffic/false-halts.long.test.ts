/** Counts the good releases that the rule for broken routes halts, on two real cores with seeded traffic (SPEC S65). */
import assert from 'node:assert/strict'
import { WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import { RouteWindow } from '../../../../../src/overlay/protocol/route-window.ts'
import { Generator } from '../../../../../src/prng.ts'
import { canary, guard } from '../../../../../src/schedule/dsl.ts'
import type { HaltCause } from '../../../../../src/schedule/guard.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const ROUTES = Array.from({ length: 50 }, (_, at) => `GET /section${at % 10}/page${at}`)
/** The route of rank n gets 1/n of the requests of the first. */
const REQUESTED = ROUTES.flatMap((route, at) => new Array<string>(Math.round(500 / (at + 1))).fill(route))
const SOAK_MS = 60_000
const RELEASE = {
  when: canary({ where: { role: 'peer-a' }, soak: '1h' }),
  constraints: [guard({ worseThanBaseline: true })]
}

/** Every second release has a burst of up to 30 seconds in its soak. It fails one route, a fifth of them, or all. */
function drawBurst(random: Generator): (route: string, atMs: number) => boolean {
  if (random.chance(0.5)) return () => false
  const routes = new Set(random.pick([[random.pick(REQUESTED)], ROUTES.filter(() => random.chance(0.2)), ROUTES]))
  const fromMs = random.below(SOAK_MS)
  const untilMs = fromMs + random.below(30_000)
  const share = random.pick([0.5, 0.8, 1])
  return (route, atMs) => fromMs <= atMs && atMs < untilMs && routes.has(route) && random.chance(share)
}

/** Returns the causes of all halts during the soak, however brief. @param broken a route that always fails on the canary */
function soak(seed: number, broken?: string): Set<HaltCause> {
  const random = new Generator(seed)
  const perSecond = broken === undefined ? random.pick([0.5, 1, 2, 5, 20]) : 50
  const scattered = random.pick([0, 0.005, 0.01, 0.02])
  // The other host may get much less traffic than the canary, and then shows little of a burst.
  const shares: Record<string, number> = { 'peer-a': 1, 'peer-b': random.pick([1, 1, 0.5, 0.1]) }
  const fleet = new ServiceHosts()
  const { network } = fleet
  const serve = (host: string, ms: number, fails: (route: string, atMs: number) => boolean): void => {
    const window = new RouteWindow()
    const counts = { calls: 0, failed: 0 }
    for (let atMs = 0; atMs < ms; atMs += 250 / perSecond) {
      if (!random.chance(0.25 * shares[host]!)) continue
      const route = random.pick(REQUESTED)
      const hasFailed = random.chance(scattered) || fails(route, atMs)
      window.count(route, hasFailed)
      counts.calls += 1
      counts.failed += Number(hasFailed)
    }
    const { attempt } = network.peer(host).objects.get('Shop')!.state.current!
    network.step(host, { type: 'measured', object: 'Shop', attempt, ...counts, routes: window.list() })
  }
  fleet.ship('Shop')
  for (const host of HOSTS) serve(host, 20 * 60_000, () => false)
  fleet.ship('Shop', RELEASE)
  assert.deepEqual(fleet.versions('Shop'), [2, 1])
  const isInBurst = drawBurst(random)
  const waiting = network.peer('peer-b')
  const causes = new Set<HaltCause>()
  // The windows of the two hosts end at different times.
  const offsetMs = random.below(WINDOW_MS)
  const pass = (ms: number): void => {
    network.run(ms)
    const halt = waiting.haltOf(waiting.log.schema.at('Shop', 2)!, 'Shop')
    if (halt !== undefined) causes.add(halt.cause)
  }
  for (let fromMs = 0; fromMs < SOAK_MS; fromMs += WINDOW_MS) {
    serve('peer-a', WINDOW_MS, (route, atMs) => route === broken || isInBurst(route, fromMs + atMs))
    pass(offsetMs)
    serve('peer-b', WINDOW_MS, (route, atMs) => isInBurst(route, fromMs + offsetMs + atMs))
    pass(WINDOW_MS - offsetMs)
  }
  return causes
}

/** The guard names a route only if no other rule halts the release. */
function countHalts(releases: number, broken?: string): { byTotals: number; byRoute: number } {
  const halted = Array.from({ length: releases }, (_, seed) => soak(seed, broken)).filter(({ size }) => size > 0)
  const byRoute = halted.filter((causes) => causes.size === 1 && causes.has('route')).length
  return { byTotals: halted.length - byRoute, byRoute }
}

describe('the guard of an application with 50 routes, scattered errors and shared bursts', function () {
  this.timeout(1_200_000)

  it('S65: halts at most five more of 1,000 good releases than the error rate does', () => {
    const counts = countHalts(1000)
    assert.ok(counts.byRoute <= 5, JSON.stringify(counts))
  })

  it('S65: halts the releases that break the rarest route, most of which the error rate misses', () => {
    const { byTotals, byRoute } = countHalts(50, ROUTES.at(-1))
    assert.ok(byTotals + byRoute >= 48 && byRoute > byTotals, `${byTotals} by the error rate, ${byRoute} by the route`)
  })
})
