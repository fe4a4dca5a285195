/**
 * Lets a host show that a broken route works again, after a restore has lost the counts behind its report (SPEC S65). The host never
 * repeats that report, because the neighbour that returned it may have missed its end.
 */
import type { Slower } from '../../../schedule/schedule.ts'
import { isSlower } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls } from '../../protocol/route-window.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { isDiverted } from './route-groups.ts'
import type { RouteIds } from './route-names.ts'
import { indexRoutes, isReported, lacksOwnBaseline, type RouteTable } from './route-table.ts'
import { MANY_SUCCESSES } from './route-watch.ts'

/** Returns the route's id, or undefined if the report has other causes too, about which the recovery of one route says nothing. */
function findSoleRoute(
  { routeFindings, recent, baseline }: TrafficReport,
  slower: Slower | undefined,
  ids: RouteIds
): string | undefined {
  const broken = routeFindings?.broken
  if (broken?.isSoleCause !== true || broken.others > 0) return undefined
  const isSlow = slower !== undefined && baseline !== undefined && isSlower(recent, baseline, slower)
  return isSlow ? undefined : (broken.id ?? ids.identifyLegacy(broken.route))
}

/** A redirect counts only for a route that has served no pages before the upgrade. */
function selectRequests(id: string, table: RouteTable, window: readonly RouteCalls[], ids: RouteIds): RouteCalls[] {
  const index = indexRoutes(table)
  const hasBaseline = (route: string): boolean => index.has(route) && !lacksOwnBaseline(index.get(route)!.before)
  return window.filter(({ route }) => {
    if (!isDiverted(route)) return ids.covers([id], route)
    const plain = route.slice(0, -DIVERTED.length)
    return ids.covers([id], plain) && hasBaseline(route) && !hasBaseline(plain)
  })
}

export class ForgottenRoute {
  /** The successes in a row. They are not stored, because those on a restored disk may be older than the fault. */
  #successes = 0
  #id: string | undefined
  readonly #ids: RouteIds

  constructor(ids: RouteIds) {
    this.#ids = ids
  }

  /** Returns the table, in which the report has ended if this window completes the recovery. */
  follow(
    table: RouteTable,
    report: TrafficReport,
    window: readonly RouteCalls[],
    slower: Slower | undefined
  ): RouteTable {
    const ended = report.routeFindings?.ended ?? 0
    const isRemembered = table.routes.some(isReported) || (table.ended ?? 0) > ended
    const id = isRemembered ? undefined : findSoleRoute(report, slower, this.#ids)
    if (id !== this.#id) this.#successes = 0
    this.#id = id
    if (id === undefined) return table
    const requests = selectRequests(id, table, window, this.#ids)
    for (const { calls } of requests) this.#successes += calls
    if (requests.some(({ failed }) => failed > 0)) this.#successes = 0
    return this.#successes < MANY_SUCCESSES ? table : { ...table, ended: ended + 1 }
  }
}
