/**
 * Lets a host end its report of a broken route after a restore from backup has lost the counts behind that report (SPEC S65). The host
 * gets the report back from a neighbour, but never republishes it, because the neighbour may have missed that the route recovered.
 */
import type { Slower } from '../../../schedule/schedule.ts'
import { isSlower } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls } from '../../protocol/route-window.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { isDiverted } from './route-groups.ts'
import type { RouteIds } from './route-names.ts'
import { indexRoutes, isReported, lacksOwnBaseline, type RouteTable } from './route-table.ts'
import { MANY_SUCCESSES } from './route-watch.ts'

/** Returns the id of the broken route, or undefined if the report has other causes too, which that route's recovery would not fix. */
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

/** Selects the requests for the route. Diverted responses count only if the route normally gave those before the upgrade. */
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
  /** The number of consecutive successes. It is not persisted, because a restored count could date from before the fault. */
  #successes = 0
  #id: string | undefined
  readonly #ids: RouteIds

  constructor(ids: RouteIds) {
    this.#ids = ids
  }

  /** Counts the route's requests in a window. Returns the table, with `ended` incremented once the route has recovered. */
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
