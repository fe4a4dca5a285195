/**
 * Defines the two forms in which a route is published (SPEC S65). The name is for people, and shows only the words that occur in the
 * signed code. The id is a short hash, with which hosts compare routes even if they mask the names differently.
 */
import { ANY_ID } from '../../protocol/route-window.ts'
import { MAX_LISTED_ROUTES, MAX_ROUTE_NAME } from '../../protocol/traffic-report.ts'
import { ANY_NAME, isWord } from './route-groups.ts'

/** The digest is too short to reveal a token in a path, but long enough that the few routes of one list rarely collide. */
const DIGESTS = 2 ** 16
/** This id stands for every route. */
export const ALL_ROUTES = 'all'
/** The prefix of an id that was made from a name of upstart-peer 0.8.0. */
const LEGACY = 'old'
const LEGACY_SEGMENTS = 4
const LEGACY_WORD = /^(?:[A-Za-z][a-z_.-]{0,23}|[a-z]{1,10}(?:[A-Z][a-z]{2,10}){1,2}|v\d{1,2}|\*\*|)$/

/** The segments that the driver has looked up in the code, each with the form in which it may be shown. */
export type CheckedWords = readonly (readonly [word: string, shown: string])[]

export const listWords = (route: string): string[] => route.split('/').slice(1).filter(isWord)

/** A word that has not been looked up yet is hidden. */
export function maskRoute(route: string, words: CheckedWords = []): string {
  const shown = new Map(words)
  const mask = (segment: string, at: number): string =>
    at > 0 && isWord(segment) ? (shown.get(segment) ?? ANY_ID) : segment
  return route.split('/').map(mask).join('/').slice(0, MAX_ROUTE_NAME)
}

/** Whether `earlier` is the fully masked form of `name`, and `name` shows some of its words. */
export const revealsMore = (name: string, earlier: string): boolean => name !== earlier && maskRoute(name) === earlier

/** Returns the name under which upstart-peer 0.8.0 counts the requests of a route. */
function toLegacyName(route: string): string {
  const [path, action] = route.split('?', 2)
  const segments = path!.split('/', LEGACY_SEGMENTS + 1)
  const name = segments.map((one, at) => (at === 0 || LEGACY_WORD.test(one) ? one : ANY_ID)).join('/')
  return action === undefined ? name : `${name}?${action}`
}

/** Returns the route's name in upstart-peer 0.8.0, and the names of the groups that 0.8.0 forms from it. */
export function listLegacyNames(route: string): string[] {
  const name = toLegacyName(route)
  const segments = name.split('/')
  const positions = [segments.length - 1, segments.length - 2].filter((at) => at > 1)
  return [name, ...positions.map((at) => segments.with(at, ANY_NAME).join('/'))]
}

/**
 * Creates and matches route ids. An id consists of a bit set with the positions of `**`, and a digest of the route. A host can thus
 * match its pages against a group that only another host has formed.
 */
export class RouteIds {
  readonly #hash: (text: string) => number

  constructor(hash: (text: string) => number) {
    this.#hash = hash
  }

  identify(route: string): string {
    const slugs = route.split('/').reduce((bits, segment, at) => (segment === ANY_NAME ? bits | (1 << at) : bits), 0)
    return `${slugs.toString(16)}.${this.#digest(route)}`
  }

  identifyLegacy(name: string): string {
    return `${LEGACY}.${this.#digest(name)}`
  }

  /** Converts a list that upstart-peer 0.8.0 has stored, in which eight names stand for all routes. */
  fromLegacy(names: readonly string[]): string[] {
    return names.length >= MAX_LISTED_ROUTES ? [ALL_ROUTES] : names.map((name) => this.identifyLegacy(name))
  }

  /** Whether the ids include the route, or a group that contains it. */
  covers(ids: readonly string[], route: string): boolean {
    return ids.some((id) => this.#matches(id, route))
  }

  #matches(id: string, route: string): boolean {
    if (id === ALL_ROUTES) return true
    const [prefix, digest] = id.split('.')
    if (prefix === LEGACY) return listLegacyNames(route).some((name) => this.#digest(name) === digest)
    const slugs = Number.parseInt(prefix!, 16)
    const widened = route.split('/').map((segment, at) => ((slugs >> at) & 1 ? ANY_NAME : segment))
    return this.identify(widened.join('/')) === id
  }

  #digest(route: string): string {
    return (this.#hash(route) % DIGESTS).toString(16)
  }
}
