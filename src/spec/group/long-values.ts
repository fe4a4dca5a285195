/**
 * Chooses the arguments of long histories. Mistakes show where many calls meet on few entries, so each history keeps to a few keys,
 * and passes back the ids that the code has returned. Which parameter takes which of them is learned from the calls that succeed.
 */
import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { GeneratedArguments } from '../invisibility/generated-arguments.ts'
import type { ChainMethod } from '../invisibility/paired-histories.ts'
import { isRecord } from '../invisibility/value-types.ts'
import { type ClientCall, type GroupService, listFields } from './group-histories.ts'
import { CONTENT_NAME, FUTURE_TIMES_MS, NAMES, type NamedValues, NEAR_DAYS, TIME_NAME } from './group-values.ts'

type Kind = 'string' | 'number'
type Option = [source: string, weight: number, draw: () => Value]
/** How often each source of a parameter was tried, and how often the call has then succeeded. All histories of a check share it. */
export type Experience = Map<string, { tries: number; successes: number }>

/** Small numbers meet at limits, and odd ones leave remainders. */
const SCALES = [
  [1, 1, 2],
  [1, 2, 3, 4],
  [2, 3, 4, 5, 6],
  [7, 10, 20, 37],
  [37, 101, 137, 313],
  [500, 999, 1000]
]
/** An entry with a shorter life would expire before the next call. */
const DURATIONS = [60, 300, 3_600]
/** Code often treats these apart, for example by not caching at all. */
const BRIEF_DURATIONS = [0, 1, 5]
const BRIEF_SHARE = 0.15
const DURATION_NAME = /^(ttl|age|ms|secs?|seconds|duration|timeout)$|(Ttl|Age|Ms|Secs?|Seconds|Duration|Timeout)$/
const MILLISECONDS_NAME = /(^ms|Ms)$/
export const TOKEN_NAME = /(id|token|version|cursor|ref|tag|match|code)s?$/i
const DAY = /^\d{4}-\d\d-\d\d$/
const MAX_CONTENT = 2 ** 16
const MAX_REUSED = 200

/** @returns undefined if all weights are zero */
export function pickWeighted<Item>(
  draws: Generator,
  items: readonly Item[],
  weigh: (item: Item) => number
): Item | undefined {
  const weights = items.map(weigh)
  let left = draws.fraction() * weights.reduce((sum, one) => sum + one, 0)
  return items.find((_, at) => {
    left -= weights[at]!
    return left < 0
  })
}

function listNamed(value: Value, name: string): [name: string, value: Value][] {
  if (Array.isArray(value)) return value.flatMap((item) => listNamed(item, name))
  return isRecord(value)
    ? Object.entries(value).flatMap(([field, one]) => listNamed(one as Value, field))
    : [[name, value]]
}

const listArguments = ({ parameters }: ChainMethod, args: readonly Value[]): [name: string, value: Value][] =>
  args.flatMap((one, at) => listNamed(one, parameters[at]?.name ?? ''))

/** Returns a neighbour of a string in the same format, such as a later date or another path. */
function vary(text: string, step: number): string {
  const raise = (digits: string): string => String(Number(digits) + step).padStart(digits.length, '0')
  return /\d$/.test(text) ? text.replace(/\d{1,2}$/, raise) : `${text}${step}`
}

export const listSiblings = (key: string): string[] => [`${key}?v=2`, `${key}/a`, key.slice(0, -1), key.toUpperCase()]

/** The values of one history. */
export class LongValues {
  readonly #draws: Generator
  readonly #accepted: NamedValues
  readonly #experience: Experience
  /** The number of keys to which each parameter keeps if it can. */
  readonly #breadths = new Map<string, number>()
  readonly #isUnusual: boolean
  /** The values of successful writes by the name of their parameter, and new ones in responses by their place. The latest is last. */
  readonly #used = new Map<string, Value[]>()
  readonly #returned = new Map<string, Value[]>()
  readonly #seen = new Set<Value>()
  readonly #scales = new Map<string, readonly number[]>()
  /** The sources of the arguments of each call whose outcome is not known yet. */
  readonly #sources = new Map<readonly Value[], string[]>()
  /** The arguments of each successful write, by name. */
  readonly #writes: Map<string, Value>[] = []
  #unusual: ((text: string) => string) | undefined
  #isLarge = false

  /** @param isUnusual whether some contents are empty, non-ASCII or long */
  constructor(draws: Generator, accepted: NamedValues, experience: Experience, isUnusual: boolean) {
    this.#draws = draws
    this.#accepted = accepted
    this.#experience = experience
    this.#isUnusual = isUnusual
  }

  next(service: GroupService, method: ChainMethod): Pick<ClientCall, 'args' | 'isLarge'> {
    const sources: string[] = []
    // An entry may have a key of several parts, so a call takes them from one earlier write.
    const anchor = this.#writes.at(-this.#draws.pick([1, 1, 1, 2, 3]))
    const examples = (service.known.calls?.[method.name] ?? []).flatMap((args) => listArguments(method, args))
    const choose = (kind: Kind, name: string): Value => {
      const keyOf = (source: string): string => `${service.name}.${method.name} ${name} ${source}`
      const rateOf = (source: string): number => {
        const { tries = 0, successes = 0 } = this.#experience.get(keyOf(source)) ?? {}
        return (successes + 1) / (tries + 2)
      }
      const given = examples.flatMap(([other, value]) => (other === name ? [value] : []))
      const options = this.#listOptions(service, kind, name, anchor?.get(name), given)
      const [source, , draw] = pickWeighted(this.#draws, options, ([one, weight]) => weight * rateOf(one) ** 3)!
      sources.push(keyOf(source))
      return draw()
    }
    this.#isLarge = false
    const example = this.#draws.chance(0.1) ? method.name : ''
    const { args } = new GeneratedArguments(this.#draws, service.known, false, choose).next(method, false, example)
    this.#sources.set(args, sources)
    return { args, isLarge: this.#isLarge }
  }

  /** @returns the strings that the response has introduced, by their path */
  learn({ object, method, args }: ClientCall, response: Value, hasSucceeded: boolean): Map<string, string> {
    for (const key of this.#sources.get(args) ?? []) {
      const counts = this.#experience.getOrInsertComputed(key, () => ({ tries: 0, successes: 0 }))
      counts.tries += 1
      counts.successes += Number(hasSucceeded)
    }
    const remember = (pool: Map<string, Value[]>, name: string, value: Value): void => {
      if (String(value).length <= MAX_REUSED) pool.set(name, [...new Set([...(pool.get(name) ?? []), value])])
    }
    const named = listArguments(method, args)
    if (hasSucceeded && method.kind === 'mutator') this.#writes.push(new Map(named))
    for (const [name, value] of named) {
      this.#seen.add(value)
      if (!hasSucceeded || method.kind !== 'mutator') continue
      remember(this.#used, name, value)
      const scale = SCALES.find((one) => one.includes(value as number))
      if (scale !== undefined && !this.#scales.has(name)) this.#scales.set(name, scale)
    }
    const isNew = (value: Value): value is string =>
      typeof value === 'string' && !this.#seen.has(value) && !object.service.known.constants.includes(value)
    const issued = new Map(listFields(response).filter((field): field is [string, string] => isNew(field[1])))
    for (const [name, value] of listNamed(response, '')) {
      // A greater number is a timestamp or a total, over which the code might loop for hours.
      const isId = method.kind === 'mutator' && Number.isInteger(value) && Math.abs(value as number) <= 1000
      if (isId || isNew(value)) remember(this.#returned, `${method.name}.${name}`, value)
      this.#seen.add(value)
    }
    return issued
  }

  #listOptions(service: GroupService, kind: Kind, name: string, anchored: Value, examples: Value[]): Option[] {
    const draws = this.#draws
    const from = (source: string, weight: number, values: readonly Value[]): Option[] => {
      const fitting = values.filter((one) => typeof one === kind)
      return fitting.length === 0 ? [] : [[source, weight, () => draws.pick(fitting)]]
    }
    const used = this.#used.get(name) ?? []
    const accepted = [...this.#accepted.list(kind, name), ...examples.filter((one) => typeof one === kind)]
    const listRecent = (pool: Map<string, Value[]>, weight: number): Option[] =>
      [...pool].flatMap(([place, values]) => from(`recent ${place}`, place === name ? 0.1 : weight, values.slice(-4)))
    const borrowed = [
      ...listRecent(this.#used, 0.003),
      ...listRecent(this.#returned, TOKEN_NAME.test(name) ? 0.5 : 0.01)
    ]
    if (kind === 'number' || CONTENT_NAME.test(name)) {
      const invent = (): Value => (kind === 'number' ? this.#inventNumber(service, name) : this.#inventContent(service))
      return [['invented', 1, invent], ...from('accepted', 0.03, accepted), ...(kind === 'number' ? borrowed : [])]
    }
    const breadth = this.#breadths.getOrInsertComputed(name, () => draws.pick([1, 1, 1, 2, 2, NAMES.length]))
    const novelty = used.length < breadth ? 1 : 0.01
    // All parameters begin with the same names, so that a guest finds the account of that name.
    const models = used.length > 0 ? used : [...accepted, draws.pick(NAMES)]
    return [
      ...from('name', novelty, NAMES.slice(0, breadth)),
      ...from('accepted', novelty / 20, accepted),
      ['varied', novelty / 10, () => vary(String(draws.pick(models)), draws.between(1, 3))],
      ...from('day', 3, accepted.some((one) => DAY.test(String(one))) ? NEAR_DAYS : []),
      ...from('anchored', breadth > 2 ? 0.7 : 1.5, [anchored]),
      ...from('first', 1, used.slice(0, breadth)),
      ...borrowed
    ]
  }

  #inventNumber({ known }: GroupService, name: string): number {
    const draws = this.#draws
    if (TIME_NAME.test(name) && draws.chance(0.8)) return draws.pick(FUTURE_TIMES_MS)
    const seconds = draws.chance(BRIEF_SHARE) ? BRIEF_DURATIONS : DURATIONS
    if (DURATION_NAME.test(name)) return draws.pick(seconds) * (MILLISECONDS_NAME.test(name) ? 1000 : 1)
    const limits = known.constants.filter((one) => typeof one === 'number')
    if (limits.length > 0 && draws.chance(0.1)) return draws.pick(limits)
    return draws.pick((draws.chance(0.8) ? this.#scales.get(name) : undefined) ?? draws.pick(SCALES))
  }

  #inventContent({ known }: GroupService): string {
    const draws = this.#draws
    const text = draws.pick(NAMES).repeat(draws.pick([1, 1, 2, 5]))
    if (!this.#isUnusual || draws.chance(0.3)) return text
    const sizes = [100, ...(known.sizes ?? []).filter((one) => one <= MAX_CONTENT)]
    const length = Math.ceil(draws.pick(sizes) * draws.pick([0.4, 0.6, 1, 1.1]))
    const pad = (one: string): string => one.padEnd(length, '.')
    this.#unusual ??= draws.pick([() => '', (one: string) => `${one} é€😀`, pad, pad, pad, pad])
    this.#isLarge = true
    return this.#unusual(text)
  }
}
