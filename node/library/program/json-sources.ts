/** Parses JSON into ordinary values, and writes the values that an adapter has not changed as they were read (SPEC Y33). */
import { AsyncLocalStorage } from 'node:async_hooks'
import { isArraySpan, isObjectSpan, readSpans, type Span, textOf } from './json-spans.ts'

const { rawJSON, isRawJSON } = JSON as unknown as { rawJSON(text: string): unknown; isRawJSON(value: unknown): boolean }

/** An adapter that sets a field does not arrive at a number of this length by chance. */
const LONG_NUMBER = 15

function stringifyPlainly(value: unknown): string | undefined {
  try {
    return JSON.stringify(value)
  } catch {
    // A replacer is slow, so it is used only if there may be a bigint. Any other error occurs again.
    return JSON.stringify(value, (_, one) => (typeof one === 'bigint' ? rawJSON(String(one)) : one))
  }
}

const isContainer = (value: unknown): value is object => typeof value === 'object' && value !== null
const isWrapper = (value: object): boolean =>
  value instanceof Number || value instanceof String || value instanceof Boolean || isRawJSON(value)

function applyToJson(value: unknown, key: string | number): unknown {
  if (!isContainer(value) && typeof value !== 'bigint') return value
  const { toJSON } = value as { toJSON?: unknown }
  return typeof toJSON === 'function' ? toJSON.call(value, String(key)) : value
}

/** Of repeated keys, the last one counts. */
function fieldsOf(source: Span | undefined): Map<string, Span> {
  const fields = new Map<string, Span>()
  for (const member of source?.members ?? []) fields.set(member.key, member)
  return fields
}

const countEqualFields = (value: Record<string, unknown>, source: Span | undefined): number =>
  source?.members?.filter((member) => Object.is(value[member.key], member.value)).length ?? 0

/** Joins the members of a container with the white space of its source. */
function join(open: string, parts: readonly string[], close: string, source: Span | undefined): string {
  const members = source?.members ?? []
  if (members.length === 0)
    return source !== undefined && parts.length === 0 ? textOf(source) : open + parts.join() + close
  const last = members.at(-1)!
  let joined = open
  for (let at = 0; at < parts.length; at++) {
    const member = members[at] ?? last
    joined += member.text.slice(member.from, member.keyStart) + parts[at]
    if (at === parts.length - 1) joined += last.text.slice(last.end, last.to)
    else joined += member === last ? ',' : member.text.slice(member.end, member.to + 1)
  }
  return joined + close
}

/** The occurrences of one value. */
interface Occurrences {
  first: Span
  isUnique: boolean
  /** Whether all of them are written alike. */
  isUniform: boolean
}

type ByValue = Map<unknown, Occurrences>

function addOccurrence(known: ByValue, span: Span): void {
  const found = known.get(span.value)
  if (found === undefined) known.set(span.value, { first: span, isUnique: true, isUniform: true })
  else {
    found.isUnique = false
    found.isUniform &&= textOf(found.first) === textOf(span)
  }
}

/**
 * The JSON texts that an adapter has read. A number cannot carry its origin, so the writer looks for the source of each value:
 * first in the same place of the same object, and then elsewhere. It never writes a spelling that would be parsed into another
 * value than the adapter's, and it uses JavaScript's spelling wherever the sources leave a choice.
 */
export class JsonSources {
  /** The texts that `JSON.stringify` would not reproduce. The other texts need no record. */
  readonly #roots: Span[] = []
  /** The text that was read last, if it has a record. */
  #last: Span | undefined
  readonly #containers = new Map<unknown, Span>()
  /** The scalars that are written in another way than JavaScript's. */
  readonly #respelled = new Set<unknown>()
  #hasOwnOrder = false
  #index: { byValue: ByValue; byKey: Map<string, ByValue> } | undefined
  /** The new keys that have had a value of their own, and so are no new names of other fields. */
  readonly #computed = new Set<string>()

  /** @throws SyntaxError */
  parse(text: string, reviver?: (key: string, value: unknown) => unknown): unknown {
    const value: unknown = JSON.parse(text, reviver)
    const isPlain = stringifyPlainly(value) === text.trim()
    this.#last = isPlain ? undefined : readSpans(text, value, (span) => this.#record(span))
    if (this.#last !== undefined) this.#roots.push(this.#last)
    this.#index = undefined
    return value
  }

  /** Like `JSON.stringify`, but also writes bigints. */
  stringify(value: unknown): string | undefined {
    return this.#roots.length === 0 ? stringifyPlainly(value) : this.#write(applyToJson(value, ''), '', this.#last)
  }

  #record(span: Span): void {
    const { value, members, start, end } = span
    this.#hasOwnOrder ||= span.hasOwnOrder
    if (members !== undefined) this.#containers.set(value, span)
    else if (typeof value === 'number' && String(value) !== textOf(span)) this.#respelled.add(value)
    else if (typeof value === 'string' && value.length + 2 !== end - start) this.#respelled.add(value)
  }

  get #occurrences(): { byValue: ByValue; byKey: Map<string, ByValue> } {
    if (this.#index !== undefined) return this.#index
    const byValue: ByValue = new Map()
    const byKey = new Map<string, ByValue>()
    const visit = (span: Span): void => {
      const { key, members, value } = span
      if (members !== undefined) {
        for (const member of span.hasOwnOrder ? fieldsOf(span).values() : members) visit(member)
        return
      }
      if (!byKey.has(key)) byKey.set(key, new Map())
      addOccurrence(byKey.get(key)!, span)
      if (this.#respelled.has(value)) addOccurrence(byValue, span)
    }
    for (const root of this.#roots) visit(root)
    this.#index = { byValue, byKey }
    return this.#index
  }

  /** @param place what was read at this place */
  #write(value: unknown, key: string, place: Span | undefined): string | undefined {
    if (!isContainer(value)) {
      const source = place !== undefined && Object.is(place.value, value) ? place : this.#findMoved(value, key, place)
      if (source !== undefined) return textOf(source)
      return typeof value === 'bigint' ? String(value) : JSON.stringify(value)
    }
    if (Array.isArray(value)) return this.#writeArray(value, key, place)
    return isWrapper(value) ? JSON.stringify(value) : this.#writeObject(value as Record<string, unknown>, place)
  }

  #findMoved(value: unknown, key: string, place: Span | undefined): Span | undefined {
    if (!this.#respelled.has(value)) return undefined
    const picked = isObjectSpan(place) ? this.#findRenamed(value, key, fieldsOf(place).values()) : undefined
    if (picked !== undefined) return picked
    const { byKey, byValue } = this.#occurrences
    // A count of 2 must not become 2.0 because some price is, so an integer needs the same key.
    const isReplaced = place !== undefined && place.members === undefined
    const isDistinctive = !Number.isSafeInteger(value) && (!isReplaced || String(value).length >= LONG_NUMBER)
    const found = byKey.get(key)?.get(value) ?? (isDistinctive ? byValue.get(value) : undefined)
    return found?.isUniform === true && Object.is(found.first.value, value) ? found.first : undefined
  }

  /** Adapters often add a field with the constant 0 or 1, and a client that expects an integer there would refuse 0.0. */
  #findRenamed(value: unknown, key: string, dropped: Iterable<Span>): Span | undefined {
    if (typeof value !== 'number' || Object.is(value, 0) || value === 1) return undefined
    if (this.#computed.has(key)) return undefined
    for (const member of dropped) if (Object.is(member.value, value)) return member
    this.#computed.add(key)
    return undefined
  }

  #writeArray(items: readonly unknown[], key: string, place: Span | undefined): string {
    const source = this.#containers.get(items) ?? (isArraySpan(place) ? place : undefined)
    const members = source?.members ?? []
    // If items have come or gone, positions say nothing, so equal values are matched in their order.
    const waiting = members.length === items.length ? undefined : Map.groupBy(members.toReversed(), (one) => one.value)
    const itemKey = `${key}[]`
    const parts: string[] = []
    for (let at = 0; at < items.length; at++) {
      const item = applyToJson(items[at], at)
      const member = waiting === undefined ? members[at] : waiting.get(item)?.pop()
      parts.push(this.#write(item, itemKey, member ?? (isObjectSpan(members[at]) ? members[at] : undefined)) ?? 'null')
    }
    const isSameKind = items === source?.value || isContainer(items[0]) === isContainer(members[0]?.value)
    return join('[', parts, ']', isSameKind ? source : undefined)
  }

  /** Finds the object of which an adapter has made a copy. A list of copies may have been filtered or sorted. */
  #findOriginal(copy: Record<string, unknown>, place: Span | undefined): Span | undefined {
    const placed = isObjectSpan(place) ? place : undefined
    if (this.#respelled.size === 0 && !this.#hasOwnOrder) return placed
    const shared = placed?.members?.filter(({ key }) => Object.hasOwn(copy, key)).length ?? 0
    let most = countEqualFields(copy, placed)
    if (shared > 0 && (most === shared || !isArraySpan(placed!.parent))) return placed
    let best = placed
    const tried = new Set([placed])
    for (const [key, value] of Object.entries(copy)) {
      const found = this.#occurrences.byKey.get(key)?.get(value)
      const candidate = (found?.isUnique === true ? found.first : this.#containers.get(value))?.parent
      if (tried.has(candidate) || !isObjectSpan(candidate)) continue
      tried.add(candidate)
      const count = countEqualFields(copy, candidate)
      if (count > most) best = candidate
      most = Math.max(most, count)
    }
    return best
  }

  #writeObject(value: Record<string, unknown>, place: Span | undefined): string {
    const source = this.#containers.get(value) ?? this.#findOriginal(value, place)
    const fields = fieldsOf(source)
    const [first] = source?.members ?? []
    const written = new Map<string, string>()
    let dropped: Span[] | undefined
    for (const key of Object.keys(value)) {
      const field = applyToJson(value[key], key)
      const member = fields.get(key)
      if (member === undefined) dropped ??= [...fields.values()].filter((one) => value[one.key] === undefined)
      const text = this.#write(field, key, member ?? this.#findRenamed(field, key, dropped!))
      if (text === undefined) continue
      const colon = member === undefined ? (first?.text.slice(first.keyEnd, first.start) ?? ':') : ''
      written.set(key, (member?.text.slice(member.keyStart, member.start) ?? JSON.stringify(key) + colon) + text)
    }
    const parts = source?.hasOwnOrder === true ? restoreOrder(written, source, fields) : [...written.values()]
    return join('{', parts, '}', source)
  }
}

/** Puts new keys last. The earlier members with a repeated key stay unless its value has changed. */
function restoreOrder(written: ReadonlyMap<string, string>, source: Span, fields: ReadonlyMap<string, Span>): string[] {
  const whole = ({ text, keyStart, end }: Span): string => text.slice(keyStart, end)
  const known = source.members!.flatMap((member) => {
    const text = written.get(member.key)
    const last = fields.get(member.key)!
    if (member === last) return text ?? []
    return text === whole(last) ? whole(member) : []
  })
  return [...known, ...[...written].flatMap(([key, text]) => (fields.has(key) ? [] : text))]
}

/** Each bundle replaces `Response.json`, and any of them may get the call, so they share this storage. */
const SHARED = Symbol.for('upstart-peer/http/json-sources')
const globals = globalThis as { [SHARED]?: AsyncLocalStorage<Pick<JsonSources, 'parse' | 'stringify'>> }
globals[SHARED] ??= new AsyncLocalStorage()

/** The responses that have been parsed for the client request that is being handled. */
export const currentSources = globals[SHARED]
