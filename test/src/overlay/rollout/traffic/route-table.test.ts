/** The bounds of the table of routes, and what it exchanges with upstart-peer 0.8.0 (SPEC S65). */
import assert from 'node:assert/strict'
import { convertTraffic } from '../../../../../node/peer/store/earlier-releases.ts'
import { hash53 } from '../../../../../src/overlay/protocol/record-signing.ts'
import { DIVERTED, RouteWindow, routeOf } from '../../../../../src/overlay/protocol/route-window.ts'
import { addFailedRoutes, findOpenRoute } from '../../../../../src/overlay/rollout/traffic/failed-routes.ts'
import { RouteIds } from '../../../../../src/overlay/rollout/traffic/route-names.ts'
import {
  addWords,
  countRoutes,
  indexRoutes,
  inheritRoutes,
  isReported,
  MAX_TABLE_ROUTES,
  NO_ROUTES,
  type RouteTable
} from '../../../../../src/overlay/rollout/traffic/route-table.ts'
import { type RouteCircumstances, reviewRoutes } from '../../../../../src/overlay/rollout/traffic/route-watch.ts'
import { emptyHistory } from '../../../../../src/overlay/rollout/traffic/traffic-history.ts'
import { DEFAULT_WORSE } from '../../../../../src/schedule/traffic-comparison.ts'

const ids = new RouteIds(hash53)
const SHORT = 'POST /comments'
const DEEP = 'POST /api/v1/projects/*/comments'
const SIBLING = 'POST /api/v1/projects/*/views'
const PRIVATE = 'GET /patients/jane'
const PUBLIC_WORDS = ['comments', 'api', 'v1', 'projects', 'views', 'patients'].map((word) => [word, word] as const)
const ALL = [SHORT, DEEP, SIBLING, PRIVATE]

const toWindow = (routes: readonly string[], calls: number, failed: number) =>
  routes.map((route) => ({ route, calls, failed, leading: calls - failed }))
const count = (table: RouteTable, routes: readonly string[], calls: number, failed: number, at = 0): RouteTable =>
  countRoutes(table, { routes: toWindow(routes, calls, failed), at, fault: undefined, hasNewer: false })
const circumstances = (more: Partial<RouteCircumstances> = {}): RouteCircumstances => ({
  ...{ at: 10_000, limits: DEFAULT_WORSE, isCleared: false, retries: 0, isFailing: false },
  ...{ older: [], alike: [], newer: [], ids, ...more }
})
const failing = (routes: readonly string[]): RouteTable =>
  addWords(count(inheritRoutes(count(NO_ROUTES, ALL, 50, 0), false), routes, 5, 5), PUBLIC_WORDS)
const reportedIn = (table: RouteTable, more: Partial<RouteCircumstances> = {}): string[] =>
  reviewRoutes(table, circumstances(more))
    .routes.filter(isReported)
    .map(({ route }) => route)

describe('the table of routes', function () {
  this.timeout(300_000)

  it('S69: a route that had just begun to fail excuses the next version, unless this host tries that for the others', () => {
    const unreported = failing([SHORT])
    const reportedAfter = (mustRepair: boolean): string[] =>
      reportedIn(addWords(count(inheritRoutes(unreported, true, mustRepair), [SHORT], 5, 5), PUBLIC_WORDS))
    assert.deepEqual([reportedAfter(false), reportedAfter(true)], [[], [SHORT]])
  })

  it('S65: a route that always redirects is broken by its failures, unless the old version shares them', () => {
    const table = count(inheritRoutes(count(NO_ROUTES, [PRIVATE + DIVERTED], 50, 0), false), [PRIVATE], 5, 5)
    const older = [{ failingIds: [ids.identify(PRIVATE)] }]
    assert.deepEqual([reportedIn(table), reportedIn(table, { older })], [[PRIVATE], []])
  })

  it('S65: redirects give no baseline to a page that was failing at the switch', () => {
    const served = count(NO_ROUTES, [PRIVATE, PRIVATE + DIVERTED], 50, 0)
    const inherited = inheritRoutes(count(served, [PRIVATE], 8, 8), false)
    assert.deepEqual(reportedIn(count(inherited, [PRIVATE], 8, 8)), [])
  })

  it('S65: a million distinct paths keep it bounded, and displace no established route @long', () => {
    const toWord = (number: number): string => number.toString(26).replaceAll(/\d/g, (digit) => 'qrstuvwxyz'[+digit]!)
    const established = Array.from(
      { length: 400 },
      (_, at) => `POST /api/part${at % 20}/*/action${Math.floor(at / 20)}`
    )
    let table = count(NO_ROUTES, established, 10, 0)
    for (let first = 0; first < 1_000_000; first += 2_000) {
      const window = new RouteWindow()
      for (let at = first; at < first + 2_000; at++) {
        const word = toWord(at)
        const paths = [`/${word}`, `/api/${word}/7/action1`, `/${word}/${word}/setup.php`, `/files/a/b/c/${word}`]
        const route = routeOf(at % 3 === 0 ? 'POST' : 'GET', paths[at % paths.length]!)
        if (at % 5 === 0) window.countRefusal(route, 403)
        else window.count(route, at % 7 === 0)
      }
      table = countRoutes(table, { routes: window.list(), at: first, fault: undefined, hasNewer: false })
      assert.ok(table.routes.length <= MAX_TABLE_ROUTES)
    }
    const index = indexRoutes(table)
    assert.deepEqual(
      established.filter((route) => index.get(route)?.usual.calls !== 10),
      []
    )
    assert.ok(JSON.stringify(table).length < 500_000)
  })
})

describe('the routes that upstart-peer 0.8.0 has stored', () => {
  it('S62, S65: its stored halt and alarm end with the requests that it would have counted, and its waivers hold', () => {
    const route = 'POST /api/v1/projects/*'
    const streak = { calls: 5, failed: 5, after: 0, firstAt: 0, lastAt: 0, fault: undefined, retries: 0 }
    const counted = { route, before: { calls: 50, failed: 0 }, usual: { calls: 0, failed: 0 }, streak }
    const stored = {
      ...emptyHistory('entry'),
      routeWatch: { routes: [counted], waived: [SHORT] },
      routes: { worked: [], failed: [{ route, calls: 5, failed: 5, before: 0, after: 0, at: 0 }] }
    }
    const { routeTable, failedRoutes } = convertTraffic(stored, ids)
    assert.deepEqual([reportedIn(routeTable!), findOpenRoute(failedRoutes!)], [[route], route])
    assert.ok(ids.covers(routeTable!.waived!, SHORT))
    assert.ok(ids.covers(reviewRoutes(routeTable!, circumstances({ retries: 1 })).waived!, DEEP))
    assert.deepEqual(reportedIn(count(routeTable!, [DEEP], 3, 0), { at: 60_000 }), [])
    assert.equal(
      findOpenRoute(addFailedRoutes(failedRoutes!, routeTable!, toWindow([DEEP], 3, 0), 0, false)),
      undefined
    )
  })
})
