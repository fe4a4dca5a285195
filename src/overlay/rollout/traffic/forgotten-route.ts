/**
 * Lets a host show that a broken route works again, after a restore has lost the counts behind its report (SPEC S65). The host never
 * repeats that report, because the neighbour that returned it may have missed its end.
 */
import type { Slower } from '../../../schedule/schedule.ts'
import { isSlower } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls } from '../../protocol/route-window.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { isReported, lacksOwnBaseline } from './route-counts.ts'
import { isListed, MANY_SUCCESSES, type RouteWatch } from './route-watch.ts'

/** Returns undefined if the report has other causes too, because the recovery of one route says nothing about them. */
function findSoleRoute(
  { routeFindings, recent, baseline }: TrafficReport,
  slower: Slower | undefined
): string | undefined {
  const broken = routeFindings?.broken
  if (broken?.isSoleCause !== true || broken.others > 0) return undefined
  const isSlow = slower !== undefined && baseline !== undefined && isSlower(recent, baseline, slower)
  return isSlow ? undefined : broken.route
}

/** A redirect counts only for a route that has served no pages before the upgrade. */
function selectRequests(route: string, { routes }: RouteWatch, window: readonly RouteCalls[]): RouteCalls[] {
  const own = routes.find((one) => one.route === route)
  const redirects = routes.find((one) => one.route === route + DIVERTED)
  const hasRedirected = redirects !== undefined && !lacksOwnBaseline(redirects.before)
  const hasServed = own !== undefined && !lacksOwnBaseline(own.before)
  const names = hasRedirected && !hasServed ? [route, redirects.route] : [route]
  return window.filter((one) => isListed(names, one.route))
}

export class ForgottenRoute {
  /** The successes in a row. They are not stored, because those on a restored disk may be older than the fault. */
  #successes = 0
  #route: string | undefined

  /** Returns the watch, in which the report has ended if this window completes the recovery. */
  follow(
    watch: RouteWatch,
    report: TrafficReport,
    window: readonly RouteCalls[],
    slower: Slower | undefined
  ): RouteWatch {
    const ended = report.routeFindings?.ended ?? 0
    const isRemembered = watch.routes.some(isReported) || (watch.ended ?? 0) > ended
    const route = isRemembered ? undefined : findSoleRoute(report, slower)
    if (route !== this.#route) this.#successes = 0
    this.#route = route
    if (route === undefined) return watch
    const requests = selectRequests(route, watch, window)
    for (const { calls } of requests) this.#successes += calls
    if (requests.some(({ failed }) => failed > 0)) this.#successes = 0
    return this.#successes < MANY_SUCCESSES ? watch : { ...watch, ended: ended + 1 }
  }
}
