/** Turns the table of routes into what the host publishes (SPEC S65). A route leaves the host only as a masked name or as an id. */
import type { BrokenRoute } from '../../../schedule/traffic-comparison.ts'
import { MAX_LISTED_ROUTES, type RouteFindings } from '../../protocol/traffic-report.ts'
import { countEarlierWrites, listAccepted } from './refused-routes.ts'
import { ANY_NAME, isInside } from './route-groups.ts'
import { ALL_ROUTES, listWords, maskRoute, type RouteIds } from './route-names.ts'
import { type CountedRoute, countSuccesses, findBaseline, isReported, type RouteTable } from './route-table.ts'
import { listFailedWithin, listRefused, type RouteCircumstances, SHARED_FAILURES } from './route-watch.ts'

/** A host on the old version lists a route until this long after its last failure. */
const SHARED_MS = 15_000
/** Words are looked up for at most this many routes, so that they all fit into the table's `words`. */
const MAX_NAMED_ROUTES = 10

const countSlugs = (route: string): number => route.split(ANY_NAME).length - 1
const identify = (routes: readonly CountedRoute[], ids: RouteIds): string[] =>
  routes.map(({ route }) => ids.identify(route)).sort()

/** Lists the reported routes by the time of their first failure. On a tie, the narrower route comes first. */
const listReported = ({ routes }: RouteTable): CountedRoute[] =>
  routes.filter(isReported).sort((a, b) => a.streak!.firstAt - b.streak!.firstAt || (a.route < b.route ? 1 : -1))

/** Lists the words that the driver has yet to look up, because a finding or an alarm may soon show them. */
export function listUncheckedWords(table: RouteTable, awaited: string | undefined): string[] {
  const mayShow = (one: CountedRoute): boolean =>
    (one.streak?.failed ?? 0) >= SHARED_FAILURES && countSuccesses(one) > 0
  const shown = [...listReported(table), ...table.routes.filter(mayShow)].map(({ route }) => route)
  const routes = [...(awaited === undefined ? [] : [awaited]), ...shown].slice(0, MAX_NAMED_ROUTES)
  const checked = new Map(table.words)
  return [...new Set(routes.flatMap(listWords))].filter((word) => !checked.has(word))
}

/** Returns what a host on the old version tells the canaries. Paths that a scanner has invented must not fill the list. */
export function tellCanaries(table: RouteTable, { at, ids, newer }: RouteCircumstances): RouteFindings {
  const all = listFailedWithin(SHARED_MS, table, at)
  const real = all.filter((one) => countSuccesses(one) > 0)
  const failing = all.length < MAX_LISTED_ROUTES ? all : real
  const groups = failing.filter(({ route }) => countSlugs(route) > 0)
  const widest = failing.filter(({ route }) => !groups.some((group) => isInside(route, group.route)))
  const isAll = widest.length >= MAX_LISTED_ROUTES
  return {
    failingIds: isAll ? [ALL_ROUTES] : identify(widest, ids),
    acceptedIds: listAccepted(table, newer, ids)
  }
}

/** Returns what a canary asks the hosts on older versions. */
export function askOlderHosts(table: RouteTable, circumstances: RouteCircumstances): RouteFindings {
  const narrowest = listRefused(table, circumstances).sort((a, b) => (a.route < b.route ? 1 : -1))
  return { refusedIds: identify(narrowest.slice(0, MAX_LISTED_ROUTES), circumstances.ids) }
}

function describeBroken(table: RouteTable, ids: RouteIds, isSoleCause: boolean): BrokenRoute | undefined {
  const [first, ...others] = listReported(table)
  if (first === undefined) return undefined
  const { calls, failed, fault, isRefusal } = first.streak!
  return {
    route: maskRoute(first.route, table.words),
    id: first.isLegacy ? ids.identifyLegacy(first.route) : ids.identify(first.route),
    now: { calls, failed },
    before: isRefusal ? countEarlierWrites(first) : findBaseline(table, first),
    others: others.length,
    isSoleCause,
    ...(fault && { fault })
  }
}

/**
 * Returns undefined if there is nothing to publish. Of several broken routes, only the first is described.
 * @param lists the results of `tellCanaries` and `askOlderHosts`
 */
export function toFindings(
  table: RouteTable,
  ids: RouteIds,
  isSoleCause: boolean,
  lists: RouteFindings = {}
): RouteFindings | undefined {
  const findings: RouteFindings = {
    broken: describeBroken(table, ids, isSoleCause),
    ...lists,
    waivedIds: table.waived,
    ended: table.ended
  }
  const isEmpty = (value: unknown): boolean => value === undefined || (Array.isArray(value) && value.length === 0)
  const fields = Object.entries(findings).filter(([, value]) => !isEmpty(value))
  return fields.length > 0 ? Object.fromEntries(fields) : undefined
}
