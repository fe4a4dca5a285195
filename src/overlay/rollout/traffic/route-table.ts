/**
 * The host's table of an application's routes, as plain data that the peer stores (SPEC S65). It counts the requests of each route at
 * one version and before it. The guard and the alarms both read it. It is bounded, and paths that are rarely requested never displace an
 * established route.
 */
import { type CallCounts, failureRate } from '../../../schedule/traffic-comparison.ts'
import { addRefusals, DIVERTED, type Refusals, type RouteCalls, RouteWindow } from '../../protocol/route-window.ts'
import { isDiverted, isGroup, isTopLevel, learnSlugs, listGroups, type Slugs } from './route-groups.ts'
import { type CheckedWords, listLegacyNames } from './route-names.ts'

/** A route is broken only after this many failures, and only if it had this many successes before the upgrade. */
export const LEAST_FAILURES = 5
export const LEAST_SUCCESSES = 10
/**
 * The table has separate quotas for established routes (see `selectKept`), for the most recently requested other routes, and for those
 * that are closest to becoming established.
 */
const ESTABLISHED_ROUTES = 1536
const LATEST_ROUTES = 512
const RISING_ROUTES = 512
export const MAX_TABLE_ROUTES = ESTABLISHED_ROUTES + LATEST_ROUTES + RISING_ROUTES
const MAX_WORDS = 256
/** When a new version inherits the counts, those from before the previous version are scaled down to at most this many. */
const INHERITED_CALLS = 64
/** A window in which no more than this share of a route's requests fail does not prolong a streak. */
const SCATTERED_SHARE = 0.1

/** A period in which most of a route's requests fail. The counts run from its first failure to its latest one. */
export interface Streak extends CallCounts {
  /** The successes since then. */
  readonly after: number
  /** Both times are in Unix milliseconds. */
  readonly firstAt: number
  readonly lastAt: number
  readonly fault: string | undefined
  /** Set once the route is reported as broken. The value is the number of times that an operator had retried the version by then. */
  readonly retries?: number | undefined
  /** Set if the streak consists of 4xx refusals instead of failures. Refusals become a streak only when they are reported. */
  readonly isRefusal?: true | undefined
}

export interface CountedRoute {
  readonly route: string
  readonly before: CallCounts
  /** The requests at this version, without those of the streak. */
  readonly usual: CallCounts
  readonly streak?: Streak | undefined
  /** The writes that were refused at this version, and their number before it. */
  readonly refused?: Refusals | undefined
  readonly refusedBefore?: number | undefined
  /** Successes minus refusals, counted since a neighbour began to run a newer version. */
  readonly lead?: number | undefined
  /** Set if the route had nothing but failures in the previous release, and that release was not taken back. */
  readonly hasAlwaysFailed?: true | undefined
  /** Set if a wider group also counts these requests, so that this route is evicted first when the table is full. */
  readonly isSpare?: true | undefined
  /** Set if upstart-peer 0.8.0 stored the route. Until the next version, requests are matched to it by that release's rules. */
  readonly isLegacy?: true | undefined
}

export interface RouteTable {
  /** The route that was requested last comes last. */
  readonly routes: readonly CountedRoute[]
  readonly slugs: Slugs
  readonly words?: CheckedWords | undefined
  /** The ids of the routes that no longer halt this version. */
  readonly waived?: readonly string[] | undefined
  /** How often a report of broken routes has ended at this version. */
  readonly ended?: number | undefined
}

export const NO_ROUTES: RouteTable = { routes: [], slugs: [] }

export interface CountedWindow {
  readonly routes: readonly RouteCalls[]
  /** When it ended, in Unix milliseconds. */
  readonly at: number
  readonly fault: string | undefined
  /** Whether a neighbour runs a newer version. */
  readonly hasNewer: boolean
}

export type RouteIndex = ReadonlyMap<string, CountedRoute>

const NONE: CallCounts = { calls: 0, failed: 0 }

const add = (a: CallCounts, b: CallCounts): CallCounts => ({ calls: a.calls + b.calls, failed: a.failed + b.failed })
export const successesIn = ({ calls, failed }: CallCounts): number => calls - failed
export const countSuccesses = (one: CountedRoute | undefined): number =>
  one === undefined ? 0 : successesIn(add(one.before, one.usual))
export const isReported = (one: CountedRoute | undefined): boolean => one?.streak?.retries !== undefined
export const indexRoutes = ({ routes }: RouteTable): Map<string, CountedRoute> =>
  new Map(routes.map((one) => [one.route, one]))

/** Counts the successes at this version. */
export function countOwnSuccesses(one: CountedRoute | undefined): number {
  if (one === undefined) return 0
  const { usual, streak } = one
  return successesIn(usual) + (streak === undefined ? 0 : successesIn(streak) + streak.after)
}

/** Adds the requests of a streak to the usual ones. */
function absorb({ streak, ...one }: CountedRoute): CountedRoute {
  const { calls = 0, failed = 0, after = 0 } = streak ?? {}
  return { ...one, usual: add(one.usual, { calls: calls + after, failed }) }
}

/** Ends a streak. A long one was an incident, so its failures are dropped instead of entering the next version's baseline. */
export function endStreak(one: CountedRoute): CountedRoute {
  const { failed, isRefusal } = one.streak!
  if (failed < LEAST_FAILURES) return absorb(one)
  return absorb({ ...one, streak: undefined, ...(isRefusal && { refused: undefined }) })
}

export function countRoutes(table: RouteTable, window: CountedWindow): RouteTable {
  const index = indexRoutes(table)
  const isNew = ({ route, calls, failed }: RouteCalls): boolean => calls > failed && !index.has(route)
  const added = window.routes.filter(isNew).map(({ route }) => route)
  const slugs = learnSlugs(table.slugs, added.filter(isPage), () => [...listServed(table), ...added].filter(isPage))
  const { grouped, spare } = groupRequests(window.routes, index, slugs)
  for (const one of grouped) {
    const { route } = one
    const { isSpare: _, ...known } = index.get(route) ?? ({ route, before: NONE, usual: NONE } as CountedRoute)
    const counted = addWrites(addCalls(known, one, window), one, window.hasNewer)
    index.delete(route)
    index.set(route, spare.has(route) ? { ...counted, isSpare: true } : counted)
  }
  const routes = selectKept([...index.values()])
  return { ...table, slugs, routes: window.hasNewer ? routes : routes.map(withoutLead) }
}

const isPage = (route: string): boolean => !isGroup(route) && !isDiverted(route)
const listServed = ({ routes }: RouteTable): string[] =>
  routes.filter((one) => countSuccesses(one) > 0).map(({ route }) => route)
const withoutLead = (one: CountedRoute): CountedRoute => (one.lead === undefined ? one : { ...one, lead: undefined })

/** Returns the requests of a window for each page and each group. */
function groupRequests(
  window: readonly RouteCalls[],
  index: RouteIndex,
  slugs: Slugs
): { grouped: RouteCalls[]; spare: Set<string> } {
  const grouped = new RouteWindow(Number.POSITIVE_INFINITY)
  const spare = new Set<string>()
  const hasLegacy = [...index.values()].some(({ isLegacy }) => isLegacy)
  for (const requests of window) {
    const page = attribute(requests.route, index)
    const groups = standsAlone(index.get(page), requests) ? new Map([[page, false]]) : listGroups(page, slugs)
    if (hasLegacy && !isDiverted(page))
      for (const name of listLegacyNames(page)) if (index.get(name)?.isLegacy) groups.set(name, false)
    for (const [route, isSpare] of groups) {
      grouped.add(isGroup(route) ? countOnce(requests, index.get(page), route, index) : { ...requests, route })
      if (isSpare) spare.add(route)
    }
  }
  return { grouped: grouped.list(), spare }
}

/**
 * Whether to leave a page out of its groups. The top-level group mixes posts with the health check, the icon and the feed, whose many
 * successes would hide failing posts. An established top-level page therefore counts for the group only while it fails or recovers.
 */
function standsAlone(page: CountedRoute | undefined, requests: RouteCalls): boolean {
  if (page === undefined || !isTopLevel(page.route) || isDiverted(page.route)) return false
  return countSuccesses(page) >= LEAST_SUCCESSES && page.streak === undefined && successesIn(requests) > 0
}

/** Counts at most one failure or refusal per page towards a group, so that a single broken page cannot fail the whole group. */
function countOnce(requests: RouteCalls, page: CountedRoute | undefined, route: string, index: RouteIndex): RouteCalls {
  const { calls, failed, leading, refused } = requests
  const isRepeated = page?.streak !== undefined && !isReported(index.get(route))
  const pages = isRepeated ? 0 : Math.min(1, failed)
  const counted = { route, calls: calls - failed + pages, failed: pages, leading }
  return refused === undefined || page?.refused !== undefined
    ? counted
    : { ...counted, refused: { count: 1, status: refused.status } }
}

export const lacksOwnBaseline = (before: CallCounts): boolean =>
  successesIn(before) < LEAST_SUCCESSES && failureRate(before) <= 0.5

/**
 * Returns the route under which a request is counted. A diverted response, such as a redirect to the login, does not show that a
 * failing route works again. The exception is a route that served hardly any pages before the upgrade, because it may always redirect.
 */
function attribute(route: string, index: RouteIndex): string {
  if (!isDiverted(route)) return route
  const plain = route.slice(0, -DIVERTED.length)
  const counted = index.get(plain)
  return counted?.streak !== undefined && lacksOwnBaseline(counted.before) ? plain : route
}

/** Returns the requests that a route had before the upgrade. */
export function findBaseline({ routes }: RouteTable, { route, before }: CountedRoute): CallCounts {
  if (!lacksOwnBaseline(before)) return before
  const diverted = route + DIVERTED
  return add(before, routes.find((one) => one.route === diverted)?.before ?? NONE)
}

function addCalls(known: CountedRoute, requests: RouteCalls, { at, fault }: CountedWindow): CountedRoute {
  const { calls, failed, leading } = requests
  if (known.streak === undefined && failed === 0) return { ...known, usual: add(known.usual, requests) }
  const skipped = known.streak === undefined ? leading : 0
  const earlier = known.streak ?? { ...NONE, after: 0, firstAt: at, lastAt: at, fault }
  const goesOn = known.streak === undefined || failureRate(requests) > SCATTERED_SHARE
  const streak: Streak = goesOn
    ? { ...earlier, ...add(earlier, { calls: earlier.after + calls - skipped, failed }), after: 0, lastAt: at, fault }
    : { ...earlier, after: earlier.after + calls - failed }
  const counted = { ...known, usual: add(known.usual, { calls: skipped, failed: 0 }), streak }
  return isReported(counted) || 2 * streak.failed > streak.calls + streak.after ? counted : absorb(counted)
}

function addWrites(known: CountedRoute, requests: RouteCalls, hasNewer: boolean): CountedRoute {
  const refused = addRefusals(known.refused, requests.refused)
  const counted = refused === undefined ? known : { ...known, refused }
  if (!hasNewer) return counted
  const lead = (known.lead ?? 0) + successesIn(requests) - (requests.refused?.count ?? 0)
  return { ...counted, lead: Math.max(0, Math.min(LEAST_SUCCESSES, lead)) }
}

function selectKept(all: CountedRoute[]): CountedRoute[] {
  if (all.length <= MAX_TABLE_ROUTES) return all
  // The sort is stable, so of two routes with the same rank, the one that was requested later stays.
  const selectBest = (some: CountedRoute[], count: number, rank: (one: CountedRoute) => number): CountedRoute[] =>
    some.sort((a, b) => rank(a) - rank(b)).slice(-count)
  const isEstablished = (one: CountedRoute): boolean => isReported(one) || countSuccesses(one) >= LEAST_SUCCESSES
  const others = all.filter((one) => !isEstablished(one))
  const kept = new Set([
    ...selectBest(all.filter(isEstablished), ESTABLISHED_ROUTES, (one) => (isReported(one) ? 2 : Number(!one.isSpare))),
    ...selectBest(others.slice(0, -LATEST_ROUTES), RISING_ROUTES, rankRising),
    ...others.slice(-LATEST_ROUTES)
  ])
  return all.filter((one) => kept.has(one))
}

const rankRising = (one: CountedRoute): number =>
  Math.min(LEAST_SUCCESSES, countSuccesses(one) + (one.streak?.failed ?? 0)) * (one.isSpare ? 0.25 : 1)

export const addWords = (table: RouteTable, words: CheckedWords): RouteTable => ({
  ...table,
  words: [...new Map([...(table.words ?? []), ...words])].slice(-MAX_WORDS)
})

/**
 * Returns the table with which the next version begins. A route that is reported as broken keeps its good baseline, so the next
 * version has to fix it. Any other route that is failing now cannot halt the next version.
 * @param isTakenBack whether the outgoing version was rolled back or replaced. Its failures then mark no route as always failing.
 * @param mustRepair whether all routes keep their good baselines, because this host tries the next version first (S69)
 */
export function inheritRoutes({ routes, slugs }: RouteTable, isTakenBack: boolean, mustRepair = false): RouteTable {
  const inherit = (one: CountedRoute): CountedRoute => {
    const { route, isSpare } = one
    const hasFailed = one.hasAlwaysFailed === true || (one.streak !== undefined && !isTakenBack)
    const hasAlwaysFailed = hasFailed && successesIn(one.before) + countOwnSuccesses(one) === 0
    return {
      route,
      ...inheritCounts(one, mustRepair || isReported(one)),
      usual: NONE,
      ...(hasAlwaysFailed && { hasAlwaysFailed }),
      ...(isSpare && { isSpare })
    }
  }
  return { routes: routes.map(inherit), slugs }
}

function inheritCounts(one: CountedRoute, mustRepair: boolean): Pick<CountedRoute, 'before' | 'refusedBefore'> {
  const { before, usual, streak, refused, refusedBefore = 0 } = one
  const isFailing = streak?.after === 0 && streak.failed >= LEAST_FAILURES
  // A single success tells the route from one that a visitor has made up (S62). Most calls must fail, or redirects would be its baseline.
  const success = Math.min(1, countSuccesses(one))
  if (isFailing && !mustRepair && !streak.isRefusal) return { before: { calls: 2 + success, failed: 2 } }
  const calls = Math.min(before.calls, INHERITED_CALLS)
  const weight = Math.min(1, INHERITED_CALLS / Math.max(before.calls, refusedBefore))
  const refusals = Math.round(weight * refusedBefore) + (mustRepair ? 0 : (refused?.count ?? 0))
  return {
    before: add(usual, { calls, failed: Math.round(calls * failureRate(before)) }),
    ...(refusals > 0 && { refusedBefore: refusals })
  }
}
