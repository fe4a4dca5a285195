/** Defines the route of a request, and counts the requests of an application by route for one window of its traffic (SPEC S62). */
import type { CallCounts } from '../../schedule/traffic-comparison.ts'

/**
 * The size limit of a window. Successful routes are admitted until it is half full, and refused ones until it is three quarters full,
 * so that failing routes always find room.
 */
const MAX_ROUTES = 1024
const MAX_TARGET_LENGTH = 400
const MAX_SEGMENTS = 24
/** Matches names such as "invoices", "due_date", "AddItem" and "v2", but not numbers, UUIDs or mail addresses. */
const NAME = /^[A-Za-z_$][A-Za-z_.$-]{0,47}\d{0,2}$/

/** A script such as `index.php` has its routes in the query. */
const SCRIPT = /\.(?:php|cgi|aspx?)$/
const ACTION = /(?:^|&)((?:action|do|route)=[a-z_-]{1,24})(?:&|$)/

export const ANY_ID = '*'
/** The suffix of a route whose response may have come from the router or the login, and not from the route's own code. */
export const DIVERTED = ' diverted'
/** Precedes the name of a GraphQL operation, which is the last segment of its route. */
export const OPERATION = '/#'

export interface RouteCalls extends CallCounts {
  readonly route: string
  /** The successes before the first failure of the window. */
  readonly leading: number
  /** The writes that got a 4xx status. They are not among the calls. */
  readonly refused?: Refusals | undefined
}

export interface Refusals {
  readonly count: number
  /** The most frequent status. */
  readonly status: number
  /** The count of each status. It is left out if all refusals had the same one. */
  readonly byStatus?: Readonly<Record<number, number>> | undefined
}

/** Replaces a path segment or a key with "*" if it looks like an id. */
export const withoutId = (name: string): string => (name === '' || NAME.test(name) ? name : ANY_ID)

/** Returns a route such as `GET /orders/*`. A visitor's name can look like any other word, so a route leaves its host only masked. */
export function routeOf(method: string, target: string): string {
  const [path, query] = target.slice(0, MAX_TARGET_LENGTH).split('?', 2)
  const action = query !== undefined && SCRIPT.test(path!) ? ACTION.exec(query)?.[1] : undefined
  const segments = path!.split('/', MAX_SEGMENTS + 1).map(withoutId)
  // A trailing slash would keep pages from being recognized as siblings.
  if (segments.length > 2 && segments.at(-1) === '') segments.pop()
  const route = `${method === 'HEAD' ? 'GET' : method.slice(0, 10)} ${segments.join('/')}`
  return action === undefined ? route : `${route}?${action}`
}

export const countByStatus = ({ count, status, byStatus }: Refusals): Readonly<Record<number, number>> =>
  byStatus ?? { [status]: count }

export function addRefusals(earlier: Refusals | undefined, later: Refusals | undefined): Refusals | undefined {
  if (earlier === undefined || later === undefined) return earlier ?? later
  const count = earlier.count + later.count
  const byStatus: Record<number, number> = { ...countByStatus(earlier) }
  let { status } = earlier
  for (const [key, added] of Object.entries(countByStatus(later))) {
    const one = Number(key)
    const sum = (byStatus[one] ?? 0) + added
    if (sum > byStatus[status]!) status = one
    byStatus[one] = sum
  }
  return byStatus[status] === count ? { count, status } : { count, status, byStatus }
}

function findRoom({ failed, refused }: RouteCalls): number {
  if (failed > 0) return 1
  return refused === undefined ? 0.5 : 0.75
}

export class RouteWindow {
  readonly #routes = new Map<string, RouteCalls>()
  readonly #maxRoutes: number

  constructor(maxRoutes = MAX_ROUTES) {
    this.#maxRoutes = maxRoutes
  }

  count(route: string, hasFailed: boolean): void {
    this.add({ route, calls: 1, failed: Number(hasFailed), leading: Number(!hasFailed) })
  }

  countRefusal(route: string, status: number): void {
    this.add({ route, calls: 0, failed: 0, leading: 0, refused: { count: 1, status } })
  }

  add(later: RouteCalls): void {
    const { route, calls, failed, leading } = later
    const known = this.#routes.get(route)
    if (known === undefined) {
      if (this.#routes.size < this.#maxRoutes * findRoom(later)) this.#routes.set(route, later)
      return
    }
    const sum = {
      route,
      calls: known.calls + calls,
      failed: known.failed + failed,
      leading: known.leading + (known.failed === 0 ? leading : 0)
    }
    const refused = addRefusals(known.refused, later.refused)
    this.#routes.set(route, refused === undefined ? sum : { ...sum, refused })
  }

  list(): RouteCalls[] {
    return [...this.#routes.values()]
  }
}
