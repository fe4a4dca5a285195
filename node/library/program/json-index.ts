/** Finds the source of a value that an adapter has moved. Each table is built when it is first needed. */
import { membersOf, type Span, textOf } from './json-spans.ts'

/** The occurrences of one value. */
interface Occurrences {
  first: Span
  isUnique: boolean
  /** Whether all of them are written alike. */
  isUniform: boolean
}

type ByValue = Map<unknown, Occurrences>

function groupByValue(spans: readonly Span[]): ByValue {
  const known: ByValue = new Map()
  for (const span of spans) {
    const found = known.get(span.value)
    if (found === undefined) known.set(span.value, { first: span, isUnique: true, isUniform: true })
    else {
      found.isUnique = false
      found.isUniform &&= textOf(found.first) === textOf(span)
    }
  }
  return known
}

function isRespelled(span: Span): boolean {
  const { value, start, end } = span
  if (typeof value === 'number') return String(value) !== textOf(span)
  return typeof value === 'string' && value.length + 2 !== end - start
}

export class SpanIndex {
  /** The spans of the objects and arrays, by their identities. */
  readonly containers = new Map<unknown, Span>()
  /** Whether any object has its own order of keys. */
  hasOwnOrder = false
  readonly #scalars: Span[] = []
  readonly #byKey = new Map<string, ByValue>()
  #groups: Map<string, Span[]> | undefined
  #respelled: Set<unknown> | undefined
  #byValue: ByValue | undefined

  constructor(roots: readonly Span[]) {
    for (const root of roots) this.#add(root)
  }

  #add(span: Span): void {
    if (span.members === undefined) return void this.#scalars.push(span)
    this.containers.set(span.value, span)
    this.hasOwnOrder ||= span.hasOwnOrder
    for (const member of membersOf(span)) this.#add(member)
  }

  /** The scalars that are written in another way than JavaScript's. */
  get respelled(): ReadonlySet<unknown> {
    this.#respelled ??= new Set(this.#scalars.filter(isRespelled).map(({ value }) => value))
    return this.#respelled
  }

  findRespelled(value: unknown): Occurrences | undefined {
    this.#byValue ??= groupByValue(this.#scalars.filter((span) => this.respelled.has(span.value)))
    return this.#byValue.get(value)
  }

  findByKey(key: string, value: unknown): Occurrences | undefined {
    this.#groups ??= Map.groupBy(this.#scalars, (span) => span.key)
    const group = this.#groups.get(key)
    if (group === undefined) return undefined
    return this.#byKey.getOrInsertComputed(key, () => groupByValue(group)).get(value)
  }

  /** Returns the only place from which the value of a field can come. */
  findUnique(key: string, value: unknown): Span | undefined {
    if (typeof value === 'object' && value !== null) return this.containers.get(value)
    const found = this.findByKey(key, value)
    return found?.isUnique === true ? found.first : undefined
  }
}
