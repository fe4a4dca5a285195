/**
 * Chooses the strings and numbers for the arguments of a group's clients. A call reaches another peer only if several earlier calls
 * were valid and concerned the same keys. Most values therefore come from calls that the code has accepted.
 */

import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { GeneratedArguments, ID_NAME, NUMERIC_NAME } from '../invisibility/generated-arguments.ts'
import type { LargeValues } from '../invisibility/large-values.ts'
import type { ChainMethod } from '../invisibility/paired-histories.ts'
import { isRecord, listLeaves } from '../invisibility/value-types.ts'
import type { GroupService, GroupSetup } from './group-histories.ts'

type Scalar = string | number

/** There are enough names for some of them to belong to different peers. */
export const NAMES = ['ann', 'bob', 'eve', 'kim', 'max', 'zoe']
const NUMBERS = [1, 2, 3, 5, 10, 20, 100, 500, 1000]
const DECIMALS = ['1', '2.50', '5.00', '10', '20.00', '100', '500.00']
const SEPARATORS = ['@', '@', '/', ':']
const FORMATTED = [
  'ann@example.com',
  'ann bob',
  'bob eve eve',
  '2026-07-01',
  '/index.html',
  'c0ffee00-0000-4000-8000-000000000001'
]
const PEER_NAME = /(peer|node|host|zone|shard|member|server|region|target|destination|^to)(id|name)?$/i
/** An hour, a day and a month after the start of a history, and a little more. Code often rejects a time in the past. */
export const FUTURE_TIMES_MS = [Date.UTC(2026, 6, 1, 9), Date.UTC(2026, 6, 2, 19), Date.UTC(2026, 7, 10, 19)]
export const TIME_NAME = /(^at|At|[tT]ime|[dD]ate|[sS]tarts?|[eE]nds?|[uU]ntil|[dD]eadline|[eE]xpires)(Ms)?$/
/** Periods that begin on these days touch and overlap. */
export const NEAR_DAYS = ['2026-07-10', '2026-07-11', '2026-07-12', '2026-07-14', '2026-07-17']
const DAY_NAME = /(date|day|night|checkin|checkout|arrival|departure)$/i
const PATH_NAME = /(path|url|prefix)s?$/i
/** A larger number in a response is a timestamp or a total, which could make the code loop for hours if it were passed as a count. */
const MAX_NUMBER = 10_000
const MAX_KEPT = 16
/** Only such strings become large. Others mostly name an entry or a peer, and a script needs those to be valid. */
export const CONTENT_NAME = /(text|body|content|data|payload|message|value|document|source|description)s?$/i
const MAX_REUSED_LENGTH = 200

const isReusable = (value: unknown): boolean =>
  typeof value === 'string'
    ? value.length <= MAX_REUSED_LENGTH
    : typeof value === 'number' && Math.abs(value) <= MAX_NUMBER

/** Values by the name of their parameter or field. */
export class NamedValues {
  readonly #values = new Map<string, Scalar[]>()

  add(name: string, value: unknown): void {
    if (Array.isArray(value)) for (const item of value) this.add(name, item)
    else if (isRecord(value)) for (const [field, one] of Object.entries(value)) this.add(field, one)
    else if (isReusable(value)) {
      const values = this.#values.getOrInsertComputed(name, () => [])
      if (values.length < MAX_KEPT && !values.includes(value as Scalar)) values.push(value as Scalar)
    }
  }

  /** @param name the name under which the values were added @default any name */
  list(kind: 'string' | 'number', name?: string): Scalar[] {
    const values = name === undefined ? [...this.#values.values()].flat() : (this.#values.get(name) ?? [])
    return values.filter((one) => typeof one === kind)
  }
}

/** Generates the arguments for one sequence of calls. */
export class GroupValues {
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #accepted: NamedValues
  readonly #used = new NamedValues()
  /** The first argument of a call usually names an entry, to which other calls refer under other names. */
  readonly #keys = new NamedValues()
  readonly #generators = new Map<GroupService, GeneratedArguments>()
  readonly #large: LargeValues | undefined
  #isReading = false
  #isInventive = false

  /** @param accepted the values of all earlier sequences, to which this one adds its own */
  constructor(setup: GroupSetup, draws: Generator, accepted: NamedValues, large?: LargeValues) {
    this.#large = large
    this.#setup = setup
    this.#draws = draws
    this.#accepted = accepted
  }

  /** The number of large values in the arguments so far. */
  get largeCount(): number {
    return this.#large?.count ?? 0
  }

  /** @param isInventive whether to try strings of other formats than plain names */
  next(service: GroupService, method: ChainMethod, isInventive: boolean): Value[] {
    const choose = (type: 'string' | 'number', field: string): Value => this.#choose(service, type, field)
    const create = () => new GeneratedArguments(this.#draws, service.known, false, choose)
    this.#isReading = method.kind === 'observer'
    this.#isInventive = isInventive
    // The author's examples alone would always name the same keys.
    const example = this.#draws.chance(0.5) ? method.name : ''
    return this.#generators
      .getOrInsertComputed(service, create)
      .enlarge(this.#isReading ? undefined : this.#large)
      .next(method, false, example).args
  }

  /** Remembers the values of a call that had an effect. */
  learn({ parameters }: ChainMethod, args: readonly Value[], response: Value): void {
    for (const [at, value] of args.entries()) {
      this.#used.add(parameters[at]?.name ?? '', value)
      this.#accepted.add(parameters[at]?.name ?? '', value)
    }
    this.#used.add('', response)
    this.#keys.add('', listLeaves(args)[0])
  }

  #choose(service: GroupService, kind: 'string' | 'number', name: string): Value {
    const draws = this.#draws
    const isContent = kind === 'string' && !this.#isReading && CONTENT_NAME.test(name)
    const large = isContent ? this.#large?.string() : undefined
    if (large !== undefined) return large
    const reuse = this.#isReading ? 0.9 : 0.25
    const isPlain = (one: Scalar): boolean => !this.#setup.addresses.includes(one as string)
    const mayBeAny = this.#isInventive || this.#isReading
    const used = this.#used.list(kind).filter((one) => mayBeAny || isPlain(one))
    const sources = [
      [kind === 'string' ? this.#keys.list(kind) : [], ID_NAME.test(name) ? 0.15 : 0.4],
      [this.#used.list(kind, name), this.#isReading ? 0.6 : 0.35],
      [kind === 'number' && this.#isReading ? [0, 0, 1, 2, 10] : used, reuse],
      [this.#accepted.list(kind, name), 0.4],
      [service.known.constants.filter((one) => typeof one === kind), this.#isInventive ? 0.2 : 0]
    ] as const
    for (const [values, probability] of sources)
      if (values.length > 0 && draws.chance(probability)) return draws.pick<Scalar>(values)
    if (kind === 'string') return this.#inventString(name)
    return draws.pick(TIME_NAME.test(name) && draws.chance(0.5) ? FUTURE_TIMES_MS : NUMBERS)
  }

  #inventString(name: string): string {
    const draws = this.#draws
    const { addresses, objects } = this.#setup
    if (NUMERIC_NAME.test(name) && draws.chance(0.8)) return draws.pick(DECIMALS)
    const mayBePeer = PEER_NAME.test(name) ? 0.5 : this.#isInventive ? 0.1 : 0
    if (draws.chance(mayBePeer)) return draws.chance(0.7) ? draws.pick(objects).peer : draws.pick(addresses)
    if (ID_NAME.test(name) && draws.chance(0.5)) return `id${draws.between(100, 999)}`
    if (DAY_NAME.test(name) && draws.chance(0.7)) return draws.pick(NEAR_DAYS)
    if (TIME_NAME.test(name) && draws.chance(0.5)) return new Date(draws.pick(FUTURE_TIMES_MS)).toISOString()
    if (PATH_NAME.test(name) && draws.chance(0.5)) return `/${draws.pick(NAMES)}`
    if (!this.#isInventive || draws.chance(0.3)) return draws.pick(NAMES)
    if (draws.chance(0.4)) return draws.pick([...FORMATTED, ...DECIMALS.slice(0, 2)])
    // An address often names the peer, as in `ann@store-1`.
    const parts = [draws.pick(NAMES), draws.pick(objects).peer]
    const separator = draws.pick(SEPARATORS)
    return (separator === '@' ? parts : parts.reverse()).join(separator)
  }
}
