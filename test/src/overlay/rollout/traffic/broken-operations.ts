/** Breaks one operation of an API after the other, and counts the releases that a canary's table of routes halts (SPEC S65). */
import { WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import { hash53 } from '../../../../../src/overlay/protocol/record-signing.ts'
import { RouteWindow, routeOf } from '../../../../../src/overlay/protocol/route-window.ts'
import { RouteIds } from '../../../../../src/overlay/rollout/traffic/route-names.ts'
import * as tables from '../../../../../src/overlay/rollout/traffic/route-table.ts'
import { reviewRoutes } from '../../../../../src/overlay/rollout/traffic/route-watch.ts'
import { Generator } from '../../../../../src/prng.ts'
import { DEFAULT_WORSE, failsMore } from '../../../../../src/schedule/traffic-comparison.ts'

/** A method and a path with parameters in braces, as in OpenAPI. */
export type Operation = readonly [method: string, path: string]

const PER_WINDOW = 250
const WINDOWS_BEFORE = 120
const SOAK_WINDOWS = 12
/** A failure in the last windows of the soak comes too late for the hearing of the other hosts. */
const HEARING_WINDOWS = 2
const ID = /(?:id|index|number|sha|key|token|uuid|run|job)$/i

export function listOperations({ paths, basePath = '' }: any): Operation[] {
  const methods = ['get', 'post', 'put', 'patch', 'delete']
  return Object.entries<any>(paths).flatMap(([path, item]) =>
    methods.filter((method) => method in item).map((method) => [method.toUpperCase(), basePath + path] as const)
  )
}

export const CANARY = {
  routeOf,
  createWindow: () => new RouteWindow(),
  empty: tables.NO_ROUTES as any,
  count: (table: any, routes: any, at: number) => tables.countRoutes(table, { routes, at, fault: '', hasNewer: false }),
  upgrade: (table: any) => tables.inheritRoutes(table, false),
  review: (table: any, circumstances: any) =>
    reviewRoutes(table, { ...circumstances, newer: [], ids: new RouteIds(hash53) })
}

/** Returns the operations that got enough requests, and those among them whose failure halted nothing. */
export function breakEach(operations: readonly Operation[], canary = CANARY): { judged: number; missed: string[] } {
  const random = new Generator(1)
  const drawWord = (): string => Array.from({ length: 6 }, () => random.pick([...'abcdeiklmnoprstu'])).join('')
  // Most slugs are plain words, and a few are far more popular than the others.
  const slugs = Array.from(
    { length: 500 },
    (_, at) => [drawWord(), `${drawWord()}-${drawWord()}`, drawWord(), `${drawWord()}${at}`][at % 4]!
  )
  const fill = (name: string): string =>
    ID.test(name) ? String(random.below(1e6)) : slugs[random.below(1 + random.below(slugs.length))]!
  const requested = random
    .shuffle([...operations])
    .flatMap((one, rank) => new Array<Operation>(Math.ceil(100 / Math.sqrt(rank + 1))).fill(one))
  const draw = (): (readonly [Operation, string])[] =>
    Array.from({ length: PER_WINDOW }, () => {
      const one = random.pick(requested)
      return [
        one,
        canary.routeOf(
          one[0],
          one[1].replaceAll(/\{(.*?)\}/g, (_, name) => fill(name))
        )
      ]
    })
  const serve = (table: any, requests: ReturnType<typeof draw>, at: number, broken?: Operation) => {
    const window = canary.createWindow()
    for (const [one, route] of requests) window.count(route, one === broken)
    return canary.count(table, window.list(), at * WINDOW_MS)
  }
  const before = Array.from({ length: WINDOWS_BEFORE }, draw)
  const upgraded = canary.upgrade(before.reduce((table, requests, at) => serve(table, requests, at), canary.empty))
  const soak = Array.from({ length: SOAK_WINDOWS }, draw)
  const countIn = (windows: typeof soak, wanted: Operation): number =>
    windows.flat().filter(([one]) => one === wanted).length
  const halts = (broken: Operation): boolean => {
    let table = upgraded
    for (const [at, requests] of soak.entries()) {
      const circumstances = {
        limits: DEFAULT_WORSE,
        isCleared: false,
        retries: 0,
        isFailing: false,
        older: [],
        alike: []
      }
      table = canary.review(serve(table, requests, at, broken), { ...circumstances, at: at * WINDOW_MS })
      const recent = { calls: (at + 1) * PER_WINDOW, failed: countIn(soak.slice(0, at + 1), broken) }
      if (failsMore(recent, { calls: WINDOWS_BEFORE * PER_WINDOW, failed: 0 })) return true
      if (table.routes.some(tables.isReported)) return true
    }
    return false
  }
  const judged = operations.filter(
    (one) =>
      countIn(soak.slice(0, -HEARING_WINDOWS), one) >= tables.LEAST_FAILURES &&
      countIn(before, one) >= tables.LEAST_SUCCESSES
  )
  return { judged: judged.length, missed: judged.filter((one) => !halts(one)).map((one) => one.join(' ')) }
}
