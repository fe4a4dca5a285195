/** Counts the requests of an application by route, for one window of its traffic (SPEC S62). */
import type { CallCounts } from '../../schedule/traffic-comparison.ts'

/** Routes that only succeed may take half of this room, so that they never hide a failure. */
const MAX_ROUTES = 256
const MAX_PATH_LENGTH = 200
const MAX_SEGMENTS = 4
/** A segment that looks like a part of the application's code, and not like an id, a token or an address. */
const WORD = /^(?:[A-Za-z][a-z_.-]{0,23}|[a-z]{1,10}(?:[A-Z][a-z]{2,10}){1,2}|v\d{1,2}|)$/

/** A script such as `index.php` has its routes in the query. */
const SCRIPT = /\.(?:php|cgi|aspx?)$/
const ACTION = /(?:^|&)((?:action|do|route)=[a-z_-]{1,24})(?:&|$)/

/** The suffix of a route whose response may have come from the router or the login, and not from the route's own code. */
export const DIVERTED = ' diverted'

export interface RouteCalls extends CallCounts {
  readonly route: string
  /** The successes before the first failure of the window. */
  readonly leading: number
}

/** Returns a name such as `GET /orders/*`. It may be published, so it keeps only plain words. */
export function routeOf(method: string, target: string): string {
  const [path, query] = target.slice(0, MAX_PATH_LENGTH).split('?', 2)
  const action = query !== undefined && SCRIPT.test(path!) ? ACTION.exec(query)?.[1] : undefined
  const segments = path!.split('/', MAX_SEGMENTS + 1).map((one) => (WORD.test(one) ? one : '*'))
  // A trailing slash would keep pages from being recognized as siblings.
  if (segments.length > 2 && segments.at(-1) === '') segments.pop()
  const route = `${method === 'HEAD' ? 'GET' : method.slice(0, 10)} ${segments.join('/')}`
  return action === undefined ? route : `${route}?${action}`
}

export class RouteWindow {
  readonly #routes = new Map<string, RouteCalls>()

  count(route: string, hasFailed: boolean): void {
    this.add({ route, calls: 1, failed: Number(hasFailed), leading: Number(!hasFailed) })
  }

  add(later: RouteCalls): void {
    const { route, calls, failed, leading } = later
    const known = this.#routes.get(route)
    const room = failed > 0 ? MAX_ROUTES : MAX_ROUTES / 2
    if (known !== undefined)
      this.#routes.set(route, {
        route,
        calls: known.calls + calls,
        failed: known.failed + failed,
        leading: known.leading + (known.failed === 0 ? leading : 0)
      })
    else if (this.#routes.size < room) this.#routes.set(route, later)
  }

  list(): RouteCalls[] {
    return [...this.#routes.values()]
  }
}
