/** Compares the headers and bodies of the successful responses of one route (SPEC Q34). */
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import type { Sample } from '../../../peer/daemon/sampling/samples.ts'
import type { FindingKind } from '../findings.ts'
import type { Observation } from '../replay/player.ts'
import type { Gap } from '../report.ts'
import { type Content, contentOf, hasContent, headerValuesOf } from './content.ts'
import {
  type Columns,
  canonicalText,
  columnsOf,
  differingColumns,
  type FieldDifference,
  findComputed,
  type Leniency,
  parseLiterals,
  pathsOf,
  ROOT,
  roundedKey,
  scalarKey,
  shortened
} from './fields.ts'
import { Decimal } from './numbers.ts'
import { type Page, renameControls } from './page.ts'
import { comparePages, keysOfPage } from './page-changes.ts'
import { findLostFields, findRenamedFields } from './page-forms.ts'
import { type Keys, surplusOf, Variation } from './variation.ts'

export interface Difference {
  kind: FindingKind
  sample: Sample
  paths: string[]
  was: string
  now: string
  hasFailed?: boolean | undefined
  /** Why the difference does not halt. */
  excuse?: string
}

/** A sample with the responses of the old version, and the response to compare with them. */
export interface Pair {
  sample: Sample
  old: Observation[]
  /** The old version's responses on the other side of the writes. */
  elsewhere: Observation[]
  now: Observation
}

export type RouteGap = Omit<Gap, 'kind' | 'name'>

export interface RouteInit {
  subtypes: readonly number[]
  noise: Iterable<string> | undefined
  comparesForms: boolean
  followsWrites: boolean
  isRollback: boolean
}

type Change = Pick<FieldDifference, 'path' | 'was' | 'now'>

const VARIES: RouteGap = { cause: 'varies', reason: 'the values also vary without an upgrade' }
const TEMPLATE: RouteGap = { ...VARIES, element: 'template' }
const REGROUPED: RouteGap = { cause: 'varies', reason: 'the order of the values also varies without an upgrade' }
const TOO_LARGE: RouteGap = { cause: 'format', reason: 'the body is too large' }
const TOO_DEEP: RouteGap = { cause: 'error', reason: 'a response is too large or too deeply nested' }
const UNMODIFIED: RouteGap = {
  element: 'header',
  cause: 'scope',
  reason: "only the new version responds with 304, and a rehearsal cannot tell whether the client's copy is current"
}
const SCRIPTS: RouteGap = {
  element: 'script',
  cause: 'format',
  reason: 'a rehearsal does not run the scripts of a page'
}

const ROUNDED = 'only the last digits of floating-point numbers differ'
const RESPELLED = 'the numbers are equal, but are written differently'
/** Matches every literal whose value has a shorter or a more usual one. */
const UNUSUAL_NUMBER = /\.\d*0(?!\d)|\d[eE][+-]?\d|-0(?!\.)/

/** A list counts as sorted if it is this unlikely that its items are in that order by chance. */
const SORTED_BY_CHANCE = 1 / 500

const logFactorial = (count: number): number => (count < 2 ? 0 : Math.log(count) + logFactorial(count - 1))

function isSorted(column: readonly unknown[], direction: number): boolean {
  const precedes = (a: unknown, b: unknown) => typeof a === typeof b && (a as number) <= (b as number)
  const values = column.map((one) => (one instanceof Decimal ? Number(one.digits) : one))
  const ordered = direction > 0 ? values : values.toReversed()
  return ordered.every((one, at) => at === 0 || precedes(ordered[at - 1], one))
}

/** Rounds a key if it is that of a double. */
const roundKey = (key: string): string => (String(Number(key)) === key ? roundedKey(Number(key)) : key)

const isKept = ({ old, now }: Pair): boolean => hasContent(old[0]!) && hasContent(now)
const successesIn = (runs: readonly Observation[]): Observation[] => runs.filter(({ outcome }) => outcome === 'success')
const hasOneBody = (runs: readonly Observation[]): boolean =>
  runs.every(({ body }) => body!.digest === runs[0]!.body!.digest)

function toDifference(sample: Sample, changes: readonly Change[], excuse?: string): Difference | undefined {
  if (changes.length === 0) return undefined
  const { path, was = 'nothing', now = 'nothing' } = changes[0]!
  const name = path === '[]' ? 'a line or item of the response' : path
  const place = path === ROOT ? '' : ` in ${name}`
  const shown = { was: shortened(was), now: shortened(now) + place }
  return { kind: 'response', sample, paths: pathsOf(changes), ...shown, ...(excuse !== undefined && { excuse }) }
}

/** Finds the numbers of two JSON bodies that are equal but have other literals, such as 2.0 and 2. */
function findRespelled({ json: was }: Content, { json: now }: Content, ignored: ReadonlySet<string>): Change[] {
  if (was === undefined || now === undefined || !(UNUSUAL_NUMBER.test(was) || UNUSUAL_NUMBER.test(now))) return []
  const differences = differingColumns(columnsOf(parseLiterals(was)), columnsOf(parseLiterals(now)))
  return differences.filter(({ path }) => !ignored.has(path))
}

/** Returns the paths of the empty objects that have gained their first fields. */
function findFilled(before: Columns, after: Columns, added: readonly Change[]): string[] {
  const isEmpty = (one: unknown) => scalarKey(one) === scalarKey({})
  return [...before.keys()].filter((path) => {
    const was = before.get(path)!
    const now = after.get(path) ?? []
    if (!was.some(isEmpty)) return false
    const hasGained = added.some((one) => (path === ROOT ? !one.path.startsWith('[') : one.path.startsWith(`${path}.`)))
    return hasGained && surplusOf(was, now, scalarKey).every(isEmpty) && surplusOf(now, was, scalarKey).length === 0
  })
}

function arrangementOf({ value, items }: Content, leniency: Leniency, isOrdered: boolean): string {
  const parts = isOrdered || items === undefined ? [value] : items
  return parts
    .map((one) => canonicalText(one, leniency, isOrdered))
    .sort()
    .join('')
}

const toNote = (sample: Sample): Difference => ({ kind: 'presentation', sample, paths: [], was: '', now: '' })

/** Learns what varies from all of the route's responses, and then compares them one by one. Read `gaps` last. */
export class RouteComparison {
  readonly #pairs: readonly Pair[]
  readonly #init: RouteInit
  readonly #variation: Variation
  readonly #gaps = new Set<RouteGap>()
  #sortedBy: string[] | undefined

  constructor(pairs: readonly Pair[], init: RouteInit) {
    this.#pairs = pairs
    this.#init = init
    this.#variation = new Variation(init.noise)
    for (const pair of pairs) {
      const runs = successesIn(pair.old)
      this.#variation.learn(runs.map(headerValuesOf))
      if (isKept(pair) && !hasOneBody(runs))
        this.#withinLimits(() => this.#variation.learn(this.#oldContents(pair).map((one) => this.#keysOf(one))))
    }
    this.#learnElsewhere()
  }

  #learnElsewhere(): void {
    const { followsWrites, isRollback } = this.#init
    const headers = this.#pairs.map(({ elsewhere }) => successesIn(elsewhere).map(headerValuesOf))
    const needsBodies = this.noise.size > 0 || this.#pairs.some(({ elsewhere }) => !hasOneBody(successesIn(elsewhere)))
    const readKeys = ({ sample, elsewhere }: Pair): Keys[] =>
      this.#withinLimits(() => this.#contentsOf(sample, elsewhere).map((one) => this.#keysOf(one))) ?? []
    const bodies = needsBodies ? this.#pairs.map(readKeys) : []
    // The rolled-back version reads writes that are older than those that the old version reads in any of its runs.
    this.#variation.learnElsewhere([...headers, ...bodies], followsWrites && isRollback)
  }

  /** The paths at which some or all values are ignored. */
  get noise(): Set<string> {
    return this.#variation.paths
  }

  get gaps(): RouteGap[] {
    return [...this.#gaps, ...[...this.noise].map((element) => (element === ROOT ? VARIES : { ...VARIES, element }))]
  }

  differencesOf(pair: Pair): Difference[] {
    if (pair.now.isUnmodified && !pair.old.some((one) => one.isUnmodified)) this.#gaps.add(UNMODIFIED)
    return [
      ...[this.#withinLimits(() => this.#compareBodies(pair))].flat(),
      ...(this.#withinLimits(() => this.#compareForms(pair)) ?? []),
      this.#compareHeaders(pair)
    ].filter((one) => one !== undefined)
  }

  #compareForms(pair: Pair): Difference[] {
    const { sample, now } = pair
    if (!this.#init.comparesForms || !isKept(pair) || pair.old[0]!.body!.digest === now.body!.digest) return []
    if (pair.old[0]!.headers?.['content-type']?.toLowerCase().includes('html') !== true) return []
    const old = this.#oldContents(pair).flatMap(({ page }) => page ?? [])
    if (old.length === 0) return []
    const { page } = contentOf(sample, now)
    const renamed = page === undefined ? new Map<string, string>() : findRenamedFields(old, page)
    const lost = findLostFields(old, page === undefined ? [] : renameControls(page, renamed).forms)
    const was = 'a form with that field'
    const differences: Difference[] = []
    if (lost.length > 0)
      differences.push({ kind: 'field lost', sample, paths: lost, was, now: `no form with the field ${lost[0]}` })
    for (const [name, former] of [...renamed].slice(0, 1))
      differences.push({
        kind: 'field renamed',
        sample,
        paths: [],
        was: `the field ${former}`,
        now: `the field ${name}`
      })
    return differences
  }

  /** A body that exhausts the stack is a gap, and must not hide what the other responses show. */
  #withinLimits<Result>(read: () => Result): Result | undefined {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      return void this.#gaps.add(TOO_DEEP)
    }
  }

  /** Returns the old version's first body, and then the distinct bodies of its other runs. */
  #contentsOf(sample: Sample, runs: readonly Observation[]): Content[] {
    const [first, ...others] = successesIn(runs).filter(hasContent)
    const distinct = new Map(others.map((one) => [one.body!.digest, one]))
    return first === undefined ? [] : [first, ...distinct.values()].map((one) => contentOf(sample, one))
  }

  #oldContents({ sample, old }: Pair): Content[] {
    return this.#contentsOf(sample, old)
  }

  /** Text is split into words, so that a time in a line does not hide the rest of the line. */
  #keysOf({ format, value, page }: Content): Keys {
    if (page !== undefined) return keysOfPage(page)
    const parts = format === 'lines' ? (value as string[]).flatMap((line) => line.split(/[\s,;|]+/)) : value
    return new Map([...columnsOf(parts)].map(([path, column]) => [path, column.map(scalarKey)]))
  }

  /**
   * Compares the values at a path that do not vary. Where some values vary, their number is compared too.
   * @param isRounded whether the path may hold rounding errors
   */
  #compareSteady(runs: readonly Keys[], after: Keys, path: string, isRounded = false): Change[] {
    const before = runs[0]!.get(path) ?? []
    const now = after.get(path) ?? []
    const steady = before.filter((_, at) => this.#variation.isSteady(runs, path, at))
    const [was] = surplusOf(steady, now, isRounded ? roundKey : String)
    if (was !== undefined) return [{ path, was, now: now.find((one, at) => before[at] === was && one !== was) }]
    if (before.length === 0 || before.length === now.length || !this.#variation.keepsSize(path)) return []
    return [{ path, was: before[now.length], now: now[before.length] }]
  }

  #compareHeaders(pair: Pair): Difference | undefined {
    const runs = successesIn(pair.old).map(headerValuesOf)
    const after = headerValuesOf(pair.now)
    return toDifference(
      pair.sample,
      [...after.keys()].flatMap((path) => this.#compareSteady(runs, after, path))
    )
  }

  #compareBodies(pair: Pair): Difference | (Difference | undefined)[] | undefined {
    const { sample, now } = pair
    if (pair.old[0]!.body!.digest === now.body!.digest) return undefined
    if (!isKept(pair)) return void this.#gaps.add(TOO_LARGE)
    const old = this.#oldContents(pair)
    const after = contentOf(sample, now, old[0])
    if (old[0]!.format === 'asset' && after.format === 'asset') return toNote(sample)
    if (old[0]!.page === undefined || after.page === undefined) return this.#compareValues(pair, old, after)
    return this.#comparePages(
      sample,
      old.flatMap(({ page }) => page ?? []),
      after.page
    )
  }

  #comparePages(sample: Sample, old: readonly Page[], now: Page): Difference | undefined {
    // A renamed field is a finding of its own.
    const after = this.#init.comparesForms ? renameControls(now, findRenamedFields(old, now)) : now
    const { missing, instead, hasOtherTemplate, isTemplateIgnored } = comparePages(old, after, this.#variation)
    if (isTemplateIgnored) this.#gaps.add(TEMPLATE)
    if (old[0]!.scripts !== after.scripts) this.#gaps.add(SCRIPTS)
    const changes = missing.map(({ path, text }) => ({ path, was: keyOf(text), now: instead && keyOf(instead.text) }))
    return toDifference(sample, changes) ?? (hasOtherTemplate ? toNote(sample) : undefined)
  }

  /** Returns the difference that halts, and those in numbers that do not. */
  #compareValues(pair: Pair, old: readonly Content[], now: Content): (Difference | undefined)[] {
    const { sample } = pair
    const { noise } = this
    const before = columnsOf(old[0]!.value)
    const after = columnsOf(now.value)
    const columns = differingColumns(before, after)
    const added = this.#init.subtypes.includes(sample.version) ? columns.filter(({ isAdded }) => isAdded) : []
    const filled = added.length === 0 ? [] : findFilled(before, after, added)
    const ignored = new Set([...noise, ...filled, ...pathsOf(added)])
    const compared = columns.filter(({ path }) => !ignored.has(path))
    const changes: Change[] = compared.filter(({ isRounded }) => !isRounded)
    const rounded = findComputed(before, after)
    if (noise.size > 0) {
      const runs = old.map((one) => this.#keysOf(one))
      const keys = this.#keysOf(now)
      for (const path of noise) changes.push(...this.#compareSteady(runs, keys, path, rounded.has(path)))
    }
    const notes = [
      toDifference(
        sample,
        compared.filter(({ isRounded }) => isRounded),
        ROUNDED
      ),
      toDifference(sample, findRespelled(old[0]!, now, new Set([...ignored, ...pathsOf(columns)])), RESPELLED)
    ]
    const changed = toDifference(sample, changes)
    // The author may declare the changed paths, so the other values must still belong together.
    for (const { path } of changes) ignored.add(path)
    const moved = this.#compareArrangement(pair, old, now, { ignored, rounded })
    if (changed === undefined) return [moved, ...notes]
    return [{ ...changed, paths: [...changed.paths, ...(moved?.paths ?? [])] }, ...notes]
  }

  #compareArrangement(pair: Pair, old: readonly Content[], now: Content, leniency: Leniency): Difference | undefined {
    const { sample, elsewhere } = pair
    const before = old[0]!.value
    const after = now.value
    for (const isOrdered of [false, true]) {
      const arrange = (one: Content): string => arrangementOf(one, leniency, isOrdered)
      const [was, ...rest] = old.map(arrange)
      if (rest.some((one) => one !== was)) return void this.#gaps.add(REGROUPED)
      if (arrange(now) === was) continue
      // An order that varies only after the writes may follow their random ids, and says nothing about the reads before them.
      const earlier = this.#init.followsWrites ? this.#contentsOf(sample, elsewhere) : []
      if (new Set(earlier.map(arrange)).size > 1) return void this.#gaps.add(REGROUPED)
      const paths = isOrdered ? this.#unsortedIn(columnsOf(before), columnsOf(after)) : [ROOT]
      const shown = { was: shortened(keyOf(before)), now: shortened(keyOf(after)) }
      return { kind: isOrdered ? 'order' : 'response', sample, paths, ...shown }
    }
    return undefined
  }

  /** Returns the paths by which the old version sorts, and whose values are now in another order. */
  #unsortedIn(before: Columns, after: Columns): string[] {
    this.#sortedBy ??= this.#findSortedPaths()
    const textOf = (column: unknown[] = []) => column.map(roundedKey).join()
    return this.#sortedBy.filter((path) => textOf(before.get(path)) !== textOf(after.get(path)))
  }

  #findSortedPaths(): string[] {
    const all = this.#pairs.filter(isKept).map(({ sample, old }) => columnsOf(contentOf(sample, old[0]!).value))
    const paths = new Set(all.flatMap((columns) => [...columns.keys()]))
    const { noise } = this
    return [...paths].filter((path) => {
      if (!path.includes('[]') || noise.has(path)) return false
      const lists = [...new Map(all.map((columns) => columns.get(path) ?? []).map((one) => [keyOf(one), one])).values()]
      const distinct = lists.map((list) => Math.min(new Set(list).size, 20))
      const chance = Math.exp(-distinct.reduce((sum, count) => sum + logFactorial(count), 0))
      return chance <= SORTED_BY_CHANCE && [1, -1].some((direction) => lists.every((one) => isSorted(one, direction)))
    })
  }
}
