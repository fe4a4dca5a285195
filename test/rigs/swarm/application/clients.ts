/**
 * The clients of the application. Their requests are counted by the daemon's own code, so the peers make their evidence from single
 * requests. The requests follow a fixed pattern, because law 11 compares two runs of one history.
 */
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { RequestTrouble } from '../../../../sim/swarm/application-episode.ts'
import { type CallSample, CallWindow } from '../../../../src/overlay/protocol/call-sample.ts'
import { routeOf } from '../../../../src/overlay/protocol/route-window.ts'
import { OBJECT, type ShippedRelease } from './chronicle.ts'
import { isGood, type Observations } from './observations.ts'
import type { Troubles } from './troubles.ts'
import { meetVerdict } from './verdict-law.ts'

const LETTERS = [...'abcdefghijklmnopqr']
const WORDS = LETTERS.flatMap((first) => LETTERS.map((second) => `${first}${second}`))
/**
 * These 324 pages are more than a window or a peer has room for. Consecutive pages belong to different sections, so that each section
 * is visited again soon. A section that has failed shows no recovery before that.
 */
const PAGES = WORDS.map((word) => routeOf('GET', `/${word[1]}/${word}`))
const INVENTED = WORDS.map((word) => routeOf('GET', `/${word}/setup.php`))
const HOME = routeOf('GET', '/')
/** These two differ only in their last segment, so the healthy one must not hide the broken one. */
const COMMENT = routeOf('POST', '/api/v1/items/7/comments')
const ORDER = routeOf('POST', '/api/v1/items/7/orders')
const LOGIN_EXPIRED = 401
const FORBIDDEN = 403
const FEED = routeOf('GET', '/feed.xml')

const repeat = (route: string, times: number): string[] => Array.from({ length: times }, () => route)

const USUAL = [...repeat(COMMENT, 3), ...repeat(ORDER, 12), ...repeat(HOME, 5)]
const PAGES_PER_BURST = 10
/** A release with a broken route gets enough other requests to keep its error rate below one percent. */
const DILUTING = repeat(HOME, 370)
const VISITS = repeat(FEED, 20)
/** A partial fault fails one request in this many. */
const FAILS_EVERY = 3
const FAILURE = new Error('the response had the status 500')

export class Clients {
  readonly #seen: Observations
  readonly #troubles: Troubles
  #bursts = 0

  constructor(seen: Observations, troubles: Troubles) {
    this.#seen = seen
    this.#troubles = troubles
  }

  /** Sends each host one burst of requests. */
  visit(machines: readonly Machine[]): void {
    this.#bursts += 1
    for (const machine of machines) machine.host.answerAll((version) => this.#measure(machine, version))
  }

  #measure(machine: Machine, version: number): CallSample {
    const release = this.#seen.chronicle.get(version)
    const requests =
      release === undefined ? USUAL.map((route) => [route, false] as const) : this.#list(machine, release)
    let sample: CallSample = new CallWindow()
    const metrics = new CallMetrics({
      now: () => machine.kernel.now,
      post: (event) => {
        if (event.type !== 'measured') return
        const { type: _, object: _object, attempt: _attempt, ...counts } = event
        sample = counts as CallSample
      }
    })
    const refusesOrders = this.#seen.chronicle.faultOf(version) === 'refuses'
    for (const [route, hasFailed] of requests) {
      metrics.onCallEnded(OBJECT, 0, hasFailed ? FAILURE : undefined)
      const response = refusesOrders && route === ORDER ? FORBIDDEN : 'worked'
      metrics.onRouteEnded(OBJECT, 0, route, hasFailed ? 'failed' : response)
    }
    // One client keeps trying with a login that has expired, which must halt no release.
    metrics.onRouteEnded(OBJECT, 0, ORDER, LOGIN_EXPIRED)
    metrics.onStopped(OBJECT, 0)
    if (release !== undefined) this.#record(machine, release, sample)
    return sample
  }

  #record(machine: Machine, release: ShippedRelease, { calls, failed }: CallSample): void {
    const counts = release.requests.getOrInsertComputed(machine.index, () => ({ successes: 0, failures: 0 }))
    counts.successes += calls - failed
    counts.failures += failed
    if (2 * failed > calls) counts.mostFailedAtMs = machine.kernel.now
    const share = failed === calls ? 'all' : 'some'
    if (failed > 0)
      meetVerdict(this.#seen, machine, release, `law 12: ${share} requests of a release fail after it has worked`)
  }

  #list(machine: Machine, release: ShippedRelease): (readonly [route: string, hasFailed: boolean])[] {
    const has = (kind: RequestTrouble): boolean => this.#troubles.strike(kind, machine, release)
    const fault = this.#seen.chronicle.faultOf(release.version)
    const failsAll = has('errors') || this.#seen.chronicle.failsAllRequests(release)
    const failsOrders = has('partial')
    const first = this.#bursts * PAGES_PER_BURST
    const pages = Array.from({ length: PAGES_PER_BURST }, (_, at) => PAGES[(first + at) % PAGES.length]!)
    const fails = (route: string, at: number): boolean => {
      if (failsAll) return true
      if (route === COMMENT && fault === 'route') return true
      if (at % FAILS_EVERY !== 0) return false
      return fault === 'flaky' || (route === ORDER && failsOrders)
    }
    const served = [...USUAL, ...pages, ...(fault === 'route' ? DILUTING : [])]
    const hopeless = [...(has('visitor') ? VISITS : []), ...(has('scanner') ? INVENTED : [])]
    if (hopeless.length > 0) this.#noteWitness(machine, release)
    return [
      ...served.map((route, at) => [route, fails(route, at)] as const),
      ...hopeless.map((route) => [route, true] as const)
    ]
  }

  /** Only a host on a good release can show that a failing route is not a new, broken one. A scanner's routes are too many to be listed. */
  #noteWitness(machine: Machine, release: ShippedRelease): void {
    const { chronicle, running, told, journal } = this.#seen
    const hasOnlyVisitor = (host: Machine): boolean =>
      this.#troubles.find('visitor', host) !== undefined && this.#troubles.find('scanner', host) === undefined
    const isWitness = (host: Machine): boolean => {
      const older = chronicle.get(host.host.servedVersion(OBJECT))
      if (older === undefined || older.version >= release.version || !hasOnlyVisitor(host)) return false
      return isGood(this.#seen, machine, older) && told[machine.index]!.seesServing(host, older.version)
    }
    const isConfirmed = hasOnlyVisitor(machine) && running.some(isWitness)
    if (!isConfirmed) release.hasUnconfirmedRoutes = true
    else if (!release.wasCleared) journal.meet('law 2: a made-up URL fails on a canary and on an older host')
  }
}
