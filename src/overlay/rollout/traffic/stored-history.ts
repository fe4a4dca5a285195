/** Converts a traffic history to the form in which the peer stores it, and reads the forms of all releases (SPEC S52). */
import { estimateRequests } from '../../protocol/host-evidence.ts'
import { entriesUnder, TRAFFIC_KEYS } from '../../protocol/snapshot.ts'
import { type LegacyFailedRoutes, readLegacyFailures } from './failed-routes.ts'
import type { RouteIds } from './route-names.ts'
import type { RouteTable } from './route-table.ts'
import type { TrafficHistory } from './traffic-history.ts'

export interface StoredHistory extends Omit<TrafficHistory, 'requests'> {
  readonly requests?: TrafficHistory['requests']
  /** Earlier releases read this format too, and take an empty string to mean that no call has failed. */
  readonly fault: string
  /** Releases up to 0.8.0 stored the routes in these two fields, and listed route names instead of ids in `waived`. */
  readonly routeWatch?: Omit<RouteTable, 'slugs'>
  readonly routes?: LegacyFailedRoutes
}

export const encodeHistory = (history: TrafficHistory): StoredHistory => ({ ...history, fault: history.fault ?? '' })

/** Releases up to 0.8.0 did not store `requests`, so that field is estimated from their other figures. */
export function decodeHistory({ routeWatch, routes, ...stored }: StoredHistory, ids: RouteIds): TrafficHistory {
  const { usual, level, chunk, served, probes = 0 } = stored
  const recent = { calls: level.calls + chunk.calls, failed: level.failed + chunk.failed }
  const { requests = estimateRequests({ served: served - probes, recent, usual }) } = stored
  return {
    ...stored,
    requests,
    fault: stored.fault || undefined,
    ...(routeWatch && { routeTable: readLegacyTable(routeWatch, ids) }),
    ...(routes && { failedRoutes: readLegacyFailures(routes) })
  }
}

const readLegacyTable = ({ routes, waived, ended }: Omit<RouteTable, 'slugs'>, ids: RouteIds): RouteTable => ({
  routes: routes.map((one) => ({ ...one, isLegacy: true })),
  slugs: [],
  waived: waived && ids.fromLegacy(waived),
  ended
})

/** Returns the stored histories by object, or undefined if there are none, as on most simulated peers. */
export function storedHistories(snapshot: ReadonlyMap<string, unknown>): Map<string, StoredHistory> | undefined {
  const entries = entriesUnder(snapshot, TRAFFIC_KEYS)
  if (entries.length === 0) return undefined
  return new Map(entries.map(([key, value]) => [key.slice(TRAFFIC_KEYS.length), value as StoredHistory]))
}
