/**
 * Compares two HTML pages. Each value of the old page must still be somewhere on the new page, so the template is free to move
 * values and to add others.
 */
import { isAmount, type Page, type PageValue } from './page.ts'
import { type Keys, surplusOf, type Variation } from './variation.ts'

/** New markup may split a phrase into at most this many parts. */
const MAX_PARTS = 8

const keyOf = ({ key }: PageValue): string => key
const byPath = (values: readonly PageValue[]) => Map.groupBy(values, ({ path }) => path)

const knownKeys = new WeakMap<Page, Keys>()

export function keysOfPage(page: Page): Keys {
  if (!knownKeys.has(page))
    knownKeys.set(page, new Map([...byPath(page.values)].map(([path, some]) => [path, some.map(keyOf)])))
  return knownKeys.get(page)!
}

/** Matches values at the same path first, so that a value that occurs several times is missed in the right place. */
function unmatched(before: readonly PageValue[], after: readonly PageValue[]): [PageValue[], PageValue[]] {
  const placedKeyOf = (one: PageValue) => `${one.path}\n${keyOf(one)}`
  const gone = surplusOf(before, after, placedKeyOf)
  const come = surplusOf(after, before, placedKeyOf)
  return [surplusOf(gone, come, keyOf), surplusOf(come, gone, keyOf)]
}

/** Returns the phrases that consist of consecutive parts, together with those parts. An example is "5 EUR" and "<b>5</b> EUR". */
function findSplit(phrases: readonly PageValue[], parts: readonly PageValue[]): PageValue[] {
  const wanted = Map.groupBy(phrases, keyOf)
  const visible = parts.filter(({ role }) => role === '')
  const found: PageValue[] = []
  for (let from = 0; from < visible.length && wanted.size > 0; from++) {
    let key = keyOf(visible[from]!)
    for (let to = from + 1; to < Math.min(visible.length, from + MAX_PARTS); to++) {
      key += keyOf(visible[to]!).trimStart()
      const phrase = wanted.get(key)?.pop()
      if (phrase === undefined) continue
      found.push(phrase, ...visible.slice(from, to + 1))
      from = to
      break
    }
  }
  return found
}

const rowsOf = (values: readonly PageValue[]): PageValue[][] =>
  [...Map.groupBy(values, ({ row }) => row)].flatMap(([row, some]) => (row === undefined ? [] : [some]))

/** Returns the values that have left their row. A list that has another number of rows has a new layout, and is left out. */
function findStrayed(steady: readonly PageValue[], before: Page, after: Page): PageValue[] {
  const [old, now] = [before, after].map(({ values }) => Map.groupBy(rowsOf(values), ([one]) => one!.row!.path))
  const rowsWith = new Map(
    [...Map.groupBy(after.values, keyOf)].map(([key, some]) => [key, new Set(some.map(({ row }) => row))])
  )
  return rowsOf(steady).flatMap((values) => {
    const { path } = values[0]!.row!
    if (old!.get(path)!.length !== now!.get(path)?.length) return []
    const places = values.map((one) => rowsWith.get(keyOf(one)) ?? new Set<PageValue['row']>())
    const rarest = places.reduce((least, one) => (one.size < least.size ? one : least))
    for (const row of rarest) if (places.every((one) => one.has(row))) return []
    const [row] = rarest
    return values.filter((_, at) => !places[at]!.has(row))
  })
}

/** Returns the numbers that have changed places within a row or outside of lists, while the template and the words there have stayed. */
function findSwapped(steady: ReadonlySet<PageValue>, before: Page, after: Page): PageValue[] {
  if (before.template !== after.template || before.values.length !== after.values.length) return []
  const opposite = new Map(before.values.map((one, at) => [one, after.values[at]!]))
  const groups = [...Map.groupBy(steady, ({ row }) => row).values()]
  const replacing = (some: PageValue[]) => some.map((one) => opposite.get(one)!)
  return surplusOf(groups, groups.map(replacing), (some) => some.map(keyOf).join()).flatMap((some) => {
    const moved = some.filter((one) => one.key !== opposite.get(one)!.key)
    const areAmounts = moved.every(({ role, text }) => role === '' && isAmount(text))
    return areAmounts && surplusOf(moved, replacing(moved), keyOf).length === 0 ? moved : []
  })
}

export interface PageChanges {
  /** The values that are changed or missing. */
  missing: PageValue[]
  /** What the new page probably shows instead of the first of them. */
  instead: PageValue | undefined
  hasOtherTemplate: boolean
  /** Whether a difference in the template was ignored, because the old version's template varies too. */
  isTemplateIgnored: boolean
}

/** @param old the pages that the old version returned for one request */
export function comparePages(old: readonly Page[], after: Page, variation: Variation): PageChanges {
  const before = old[0]!
  const runs = old.map(keysOfPage)
  const steady = new Set(
    [...byPath(before.values)].flatMap(([path, some]) => some.filter((_, at) => variation.isSteady(runs, path, at)))
  )
  const isInPlace = ({ values }: Page): boolean =>
    values.length === before.values.length &&
    before.values.every((one, at) => one.key === values[at]!.key || !steady.has(one))
  const aspects: ((page: Page) => unknown)[] = [
    isInPlace,
    (one) => one.template,
    (one) => one.attributes,
    (one) => one.scripts
  ]
  const areSteady = aspects
    .filter((of) => of(after) !== of(before))
    .map((of) => old.every((one) => of(one) === of(before)))
  const template = { hasOtherTemplate: areSteady.includes(true), isTemplateIgnored: areSteady.includes(false) }
  if (isInPlace(after)) return { missing: [], instead: undefined, ...template }
  const expected = before.values.filter((one) => steady.has(one))
  const [gone, come] = unmatched(expected, after.values)
  const split = new Set([...findSplit(gone, come), ...findSplit(come, gone)])
  const lost = gone.filter((one) => !split.has(one))
  // The author may declare the changed paths, so the other values must still belong together.
  const changed = byPath(lost)
  const whole = expected.filter((one) => !split.has(one) && !changed.has(one.path))
  const movedIn = (page: Page) => [...findStrayed(whole, before, page), ...findSwapped(new Set(whole), before, page)]
  const moved = movedIn(after)
  const shuffled = byPath(moved.length === 0 ? [] : old.slice(1).flatMap(movedIn))
  for (const path of shuffled.keys()) variation.add(path)
  const missing = [...lost, ...moved.filter(({ path }) => !shuffled.has(path))]
  const [first] = missing
  const opposite =
    first && byPath(after.values).get(first.path)?.[byPath(before.values).get(first.path)!.indexOf(first)]
  return {
    missing,
    instead: opposite?.text === first?.text ? come.find(({ path }) => path === first?.path) : opposite,
    ...template
  }
}
