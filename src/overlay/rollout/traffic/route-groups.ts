/**
 * Groups pages whose paths differ only in a slug, such as `/posts/hello` and `/posts/news`, so that they are judged together (SPEC
 * S65). A slug looks like any other word, so a request counts for its own route and for each group that it may belong to. A wrong
 * group does little harm, because its healthy pages outweigh a broken one, which is still judged by itself.
 */
import { ANY_ID, DIVERTED } from '../../protocol/route-window.ts'

export const ANY_NAME = '**'
/** This many adjacent segments can be slugs, as the owner and the name of a repository are. */
const MAX_RUN = 3
/** A position holds slugs if this many different names there are followed by the same words. */
const SLUG_NAMES = 8
/** At most this many new pages per window are examined for slugs, because each one is compared with the whole table. */
const MAX_PROBES = 8
const MAX_SLUGS = 64

/** Path prefixes that end in slugs, such as `/repos/**`. */
export type Slugs = readonly string[]
/** A route split at its slashes. The first item is the HTTP method. */
type Segments = readonly string[]

export const isGroup = (route: string): boolean => route.includes(ANY_NAME)
export const isTopLevel = (route: string): boolean => route.indexOf('/') === route.lastIndexOf('/')
export const isDiverted = (route: string): boolean => route.endsWith(DIVERTED)
export const isWord = (segment: string): boolean => segment !== '' && segment !== ANY_ID && segment !== ANY_NAME

const widen = (segments: Segments, from: number, to: number): string[] => [...segments].fill(ANY_NAME, from, to)

/** Whether all requests for a route also belong to another one, which is a group. */
export function isInside(route: string, group: string): boolean {
  const own = route.split('/')
  const wider = group.split('/')
  if (route === group || own.length !== wider.length) return false
  return wider.every((segment, at) => segment === ANY_NAME || segment === own[at])
}

/** Returns the page's segments, followed by ever wider patterns, each of which replaces one more run of slugs with `**`. */
function listShapes(page: string, slugs: Slugs): Segments[] {
  const shapes: Segments[] = [page.split('/')]
  let prefix = ''
  for (let at = 1; slugs.length > 0 && at < shapes[0]!.length - 1; at++) {
    const shape = shapes.at(-1)!
    const length = findRun(slugs, prefix, shape.length - 1 - at)
    if (length > 0) shapes.push(widen(shape, at, at + length))
    prefix += `/${shapes.at(-1)![at]}`
  }
  return shapes
}

/** Returns the number of slugs that follow a prefix. The last segment of a path is left to `listEndings`. */
function findRun(slugs: Slugs, prefix: string, room: number): number {
  for (let length = Math.min(MAX_RUN, room); length > 0; length--)
    if (slugs.includes(prefix + `/${ANY_NAME}`.repeat(length))) return length
  return 0
}

/** Returns the groups with `**` near the end of the path. They are always formed, because a slug there looks like an action's name. */
function listEndings(shape: Segments): Segments[] {
  const end = shape.length
  if (shape.at(-1) === '') return []
  const starts = Array.from({ length: Math.min(MAX_RUN, end - 1) }, (_, at) => end - 1 - at)
  const tails = starts.map((from) => widen(shape, from, end))
  return end > 2 ? [widen(shape, end - 2, end - 1), ...tails] : tails
}

/**
 * Returns the page and its groups. An entry maps to true if a wider group makes it redundant, because it has a literal name at a
 * position that is known to hold slugs.
 */
export function listGroups(page: string, slugs: Slugs): Map<string, boolean> {
  if (isDiverted(page)) return new Map([[page, true]])
  const shapes = listShapes(page, slugs)
  const groups = new Map<string, boolean>()
  for (const shape of shapes)
    for (const one of [shape, ...listEndings(shape)]) groups.set(one.join('/'), shape !== shapes.at(-1))
  return groups
}

/** Returns the groups whose pages probably run the same code. The pages at the top level have nothing in common. */
export function listFamilies(page: string, slugs: Slugs): string[] {
  const shapes = listShapes(page, slugs)
  const siblings = shapes.filter(({ length }) => length > 2).map((shape) => shape.with(-1, ANY_NAME))
  return [...shapes.slice(1), ...siblings].map((one) => one.join('/'))
}

/**
 * Learns where paths have slugs in their middle.
 * @param added the pages that have just had their first success
 * @param pages all pages that have had one
 */
export function learnSlugs(known: Slugs, added: readonly string[], pages: () => readonly string[]): Slugs {
  const toShape = (page: string): Segments => listShapes(page, known).at(-1)!
  const deep = added.filter((page) => !isTopLevel(page))
  if (deep.length === 0) return known
  const shapes = pages().map(toShape)
  const found = deep.slice(0, MAX_PROBES).flatMap((page) => findSlugs(toShape(page), shapes))
  return found.length === 0 ? known : [...new Set([...known, ...found])].slice(-MAX_SLUGS)
}

function findSlugs(probe: Segments, shapes: readonly Segments[]): string[] {
  const lastWord = probe.findLastIndex(isWord)
  const byPrefix = new Map<string, Set<string>[]>()
  for (const shape of shapes) {
    if (shape.length !== probe.length) continue
    const from = probe.findIndex((segment, at) => segment !== shape[at])
    const to = probe.findLastIndex((segment, at) => segment !== shape[at]) + 1
    if (from < 1 || to > lastWord || to - from > MAX_RUN) continue
    const prefix = `/${widen(probe, from, to).slice(1, to).join('/')}`
    const names = byPrefix.getOrInsertComputed(prefix, () => probe.slice(from, to).map((name) => new Set([name])))
    for (const [at, seen] of names.entries()) seen.add(shape[from + at]!)
  }
  return [...byPrefix].filter(([, names]) => names.every(({ size }) => size >= SLUG_NAMES)).map(([prefix]) => prefix)
}
