/** Counts the good releases that the rule for broken routes halts, on two real cores with seeded traffic (SPEC S65). */
import assert from 'node:assert/strict'
import { CallMetrics } from '../../../../../node/peer/daemon/calls/call-metrics.ts'
import { ServedCalls } from '../../../../../node/peer/daemon/calls/served-calls.ts'
import { WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import { Generator } from '../../../../../src/prng.ts'
import { canary, guard } from '../../../../../src/schedule/dsl.ts'
import type { HaltCause } from '../../../../../src/schedule/guard.ts'
import { HOSTS, ServiceHosts } from '../service-hosts.ts'

const WORDS = [...'abcdefghij'].map((letter) => `${letter}word`)
/** Every fourth route writes. */
const ROUTES = Array.from(
  { length: 50 },
  (_, at) => `${at % 4 === 2 ? 'POST' : 'GET'} /${WORDS[at % 10]}/${WORDS[Math.floor(at / 10)]}`
)
const WRITES = ROUTES.filter((route) => route.startsWith('POST'))
/** The route of rank n gets 1/n of the requests of the first. */
const REQUESTED = ROUTES.flatMap((route, at) => new Array<string>(Math.round(500 / (at + 1))).fill(route))
const SOAK_MS = 60_000
const WATCHED_MS = 180_000
/**
 * With the code of upstart-peer 0.8.0, `soak` halts at least this many of the good releases, nearly all of them during a burst. Count
 * them again if the traffic changes.
 */
const HALTED_BY_0_8_0 = 184
const PROCESS = { application: { startMs: 1, stopMs: 1 } }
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

type Request = readonly [route: string, status: number]

/** Returns the requests of a visitor who arrives during a third of the soaks, and stays on one host. */
function drawVisitor(random: Generator, draw: () => Request): (host: string, atMs: number) => Request[] {
  if (!random.chance(1 / 3)) return () => []
  const visited = random.pick(['peer-a', 'peer-a', 'peer-b'])
  const fromMs = random.below(SOAK_MS)
  const perWindow = random.pick([1, 3, 10])
  return (host, atMs) => (host === visited && atMs >= fromMs ? Array.from({ length: perWindow }, draw) : [])
}

/** A scanner invents paths, a few of which crash the application. A protection against CSRF refuses all of its writes. */
function drawScan(random: Generator): Request {
  const name = Array.from({ length: 5 }, () => random.pick([...'klmnopqrst'])).join('')
  const path = random.pick([`/${name}`, `/${name}/setup.php`, `/${random.pick(WORDS)}/${name}`])
  return random.chance(0.3) ? [`POST ${path}`, 403] : [`GET ${path}`, random.chance(0.1) ? 500 : 404]
}

interface Soaked {
  /** The causes of all halts during the soak, however brief. */
  causes: Set<HaltCause>
  /** Whether the version was the suspect of a halt at any moment. */
  wasSuspect: boolean
}

/** @param broken a route that always fails on the canary */
function soak(seed: number, broken?: string): Soaked {
  const random = new Generator(seed)
  const perSecond = broken === undefined ? random.pick([0.5, 1, 2, 5, 20]) : 50
  const scattered = random.pick([0, 0.005, 0.01, 0.02])
  // The other host may get much less traffic than the canary, and then shows little of a burst.
  const shares: Record<string, number> = { 'peer-a': 1, 'peer-b': random.pick([1, 1, 0.5, 0.1]) }
  const fleet = new ServiceHosts()
  const { network } = fleet
  const expired = random.pick([0, 0.02, 0.1])
  const serve = (
    host: string,
    ms: number,
    respond: (route: string, atMs: number) => number,
    extra: Request[] = []
  ): void => {
    const requests = [...extra]
    for (let atMs = 0; atMs < ms; atMs += 250 / perSecond) {
      if (!random.chance(0.25 * shares[host]!)) continue
      const route = random.pick(REQUESTED)
      const usual = random.chance(expired) ? 401 : respond(route, atMs)
      requests.push([route, random.chance(scattered) ? 500 : usual])
    }
    const current = network.peer(host).queries.objects.get('Shop')!.state.current!
    const metrics = new CallMetrics({ post: (event) => network.step(host, event) })
    const served = new ServedCalls({ metrics, isFailure: (_, status) => status >= 500, now: () => 1 })
    const counter = served.counterOf('Shop', { ...current, process: PROCESS }, 1)
    for (const [route, status] of random.shuffle(requests)) {
      const [method, target] = route.split(' ') as [string, string]
      counter.count(counter.failureOf(status), undefined, { method, target, status })
    }
    metrics.onStopped('Shop', current.attempt)
  }
  fleet.ship('Shop')
  for (const host of HOSTS) serve(host, 20 * 60_000, () => 200)
  fleet.ship('Shop', RELEASE)
  assert.deepEqual(fleet.versions('Shop'), [2, 1])
  const isInBurst = drawBurst(random)
  const removed = broken === undefined && random.chance(1 / 3) ? random.pick(ROUTES) : undefined
  const removedStatus = random.pick([404, 405, 410, 308])
  const retried: Request = [random.pick(WRITES), random.pick([401, 403, 419])]
  const visitors = [drawVisitor(random, () => drawScan(random)), drawVisitor(random, () => retried)]
  const visit = (host: string, atMs: number): Request[] => visitors.flatMap((one) => one(host, atMs))
  const onOld = (route: string, atMs: number): number => (isInBurst(route, atMs) ? 500 : 200)
  const onCanary = (route: string, atMs: number): number => {
    if (route === broken) return 500
    return route === removed ? removedStatus : onOld(route, atMs)
  }
  const waiting = network.peer('peer-b')
  const causes = new Set<HaltCause>()
  let wasSuspect = false
  // The windows of the two hosts end at different times.
  const offsetMs = random.below(WINDOW_MS)
  const pass = (ms: number, isSoaking: boolean): void => {
    network.run(ms)
    const halt = waiting.queries.haltOf(waiting.queries.log.schema.at('Shop', 2)!, 'Shop')
    if (halt === undefined) return
    if (isSoaking) causes.add(halt.cause)
    wasSuspect ||= fleet.status('peer-b').halts!.some(({ blamesVersion }) => blamesVersion)
  }
  // `deploy` keeps watching a good version that has been halted.
  const findEndMs = (): number => (broken === undefined && causes.size > 0 ? WATCHED_MS : SOAK_MS)
  for (let fromMs = 0; fromMs < findEndMs(); fromMs += WINDOW_MS) {
    serve('peer-a', WINDOW_MS, (route, atMs) => onCanary(route, fromMs + atMs), visit('peer-a', fromMs))
    pass(offsetMs, fromMs < SOAK_MS)
    serve('peer-b', WINDOW_MS, (route, atMs) => onOld(route, fromMs + offsetMs + atMs), visit('peer-b', fromMs))
    pass(WINDOW_MS - offsetMs, fromMs < SOAK_MS)
  }
  return { causes, wasSuspect }
}

/** The guard names a route only if no other rule halts the release. */
function countHalts(releases: number, broken?: string): { byTotals: number; byRoute: number; suspected: number } {
  const halted = Array.from({ length: releases }, (_, seed) => soak(seed, broken)).filter(
    ({ causes }) => causes.size > 0
  )
  const byRoute = halted.filter(({ causes }) => causes.size === 1 && causes.has('route')).length
  return { byTotals: halted.length - byRoute, byRoute, suspected: halted.filter(({ wasSuspect }) => wasSuspect).length }
}

describe('the guard of an application with 50 routes, scattered errors, shared bursts, scanners, expired logins and removed routes', function () {
  this.timeout(1_200_000)

  it('S63, S65: of 1,000 good releases, halts at most five more than upstart-peer 0.8.0 does, and suspects at most ten', () => {
    const counts = countHalts(1000)
    assert.ok(counts.byTotals + counts.byRoute <= HALTED_BY_0_8_0 + 5 && counts.byRoute <= 5, JSON.stringify(counts))
    assert.ok(counts.suspected <= 10, JSON.stringify(counts))
  })

  it('S65: halts the releases that break the rarest route, most of which the error rate misses', () => {
    const { byTotals, byRoute } = countHalts(50, ROUTES.at(-1))
    assert.ok(byTotals + byRoute >= 48 && byRoute > byTotals, `${byTotals} by the error rate, ${byRoute} by the route`)
  })
})
