/** Parses JSON into ordinary values, and writes the values that an adapter has not changed as they were read (SPEC Y33). */
import { AsyncLocalStorage } from 'node:async_hooks'
import { SpanIndex } from './json-index.ts'
import {
  byKeys,
  colonOf,
  isArraySpan,
  isObjectSpan,
  MemberWriter,
  membersOf,
  readSpans,
  type Span,
  textIn,
  type Written
} from './json-spans.ts'

const { rawJSON, isRawJSON } = JSON as unknown as { rawJSON(text: string): unknown; isRawJSON(value: unknown): boolean }

/** An adapter that sets a field does not arrive at a number of this length by chance. */
const LONG_NUMBER = 15
/** Up to this number of fields, a search is faster than a map. */
const FEW_FIELDS = 16
/** Matches a text that begins with white space which `JSON.stringify` does not write. */
const SPACED = /^[[{]+(\s|"[^"\\]*": )/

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

/** Of equal values, the first one counts. */
function byValues(members: readonly Span[]): Map<unknown, Span> {
  const found = new Map<unknown, Span>()
  for (const member of members) if (!found.has(member.value)) found.set(member.value, member)
  return found
}

function findField(members: readonly Span[], key: string): Span | undefined {
  for (const member of members) if (member.key === key) return member
  return undefined
}

/** Counts the fields of a source that a copy has with the same value, and those that it has with another value. */
function compareFields(copy: Record<string, unknown>, source: Span | undefined): { equal: number; changed: number } {
  const counts = { equal: 0, changed: 0 }
  for (const { key, value } of membersOf(source))
    if (Object.is(copy[key], value)) counts.equal += 1
    else if (Object.hasOwn(copy, key)) counts.changed += 1
  return counts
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
  /** This is built on demand, because most values are found in their places. */
  #index: SpanIndex | undefined
  /** The new keys that have had a value of their own, and so are no new names of other fields. */
  readonly #computed = new Set<string>()

  /** @throws SyntaxError */
  parse(text: string, reviver?: (key: string, value: unknown) => unknown): unknown {
    const value: unknown = JSON.parse(text, reviver)
    const isPlain = !SPACED.test(text) && stringifyPlainly(value) === text.trim()
    this.#last = isPlain ? undefined : readSpans(text, value)
    if (this.#last === undefined) return value
    this.#roots.push(this.#last)
    this.#index = undefined
    return value
  }

  /** Like `JSON.stringify`, but also writes bigints. */
  stringify(value: unknown): string | undefined {
    if (this.#roots.length === 0) return stringifyPlainly(value)
    const written = this.#write(applyToJson(value, ''), '', this.#last)
    return written === undefined ? undefined : textIn(written)
  }

  get #known(): SpanIndex {
    this.#index ??= new SpanIndex(this.#roots)
    return this.#index
  }

  /** Returns the source of an object or an array, unless the adapter has created it. */
  #findContainer(value: object, place: Span | undefined): Span | undefined {
    return place?.value === value ? place : this.#known.containers.get(value)
  }

  /** @param place what was read at this place */
  #write(value: unknown, key: string, place: Span | undefined): Written | undefined {
    if (!isContainer(value)) {
      const source = place !== undefined && Object.is(place.value, value) ? place : this.#findMoved(value, key, place)
      return source ?? (typeof value === 'bigint' ? String(value) : JSON.stringify(value))
    }
    if (Array.isArray(value)) return this.#writeArray(value, key, place)
    return isWrapper(value) ? JSON.stringify(value) : this.#writeObject(value as Record<string, unknown>, place)
  }

  #findMoved(value: unknown, key: string, place: Span | undefined): Span | undefined {
    if (!this.#known.respelled.has(value)) return undefined
    const picked = isObjectSpan(place) ? this.#findRenamed(value, key, byValues(membersOf(place))) : undefined
    if (picked !== undefined) return picked
    // A count of 2 must not become 2.0 because some price is, so an integer needs the same key.
    const isReplaced = place !== undefined && place.members === undefined
    const isDistinctive = !Number.isSafeInteger(value) && (!isReplaced || String(value).length >= LONG_NUMBER)
    const found = this.#known.findByKey(key, value) ?? (isDistinctive ? this.#known.findRespelled(value) : undefined)
    return found?.isUniform === true && Object.is(found.first.value, value) ? found.first : undefined
  }

  /** Adapters often add a field with the constant 0 or 1, and a client that expects an integer there would refuse 0.0. */
  #findRenamed(value: unknown, key: string, dropped: ReadonlyMap<unknown, Span>): Span | undefined {
    if (typeof value === 'string') return dropped.get(value)
    if (typeof value !== 'number' || Object.is(value, 0) || value === 1) return undefined
    if (this.#computed.has(key)) return undefined
    const member = dropped.get(value)
    if (Object.is(member?.value, value)) return member
    this.#computed.add(key)
    return undefined
  }

  #writeArray(items: readonly unknown[], key: string, place: Span | undefined): Written {
    const source = this.#findContainer(items, place) ?? (isArraySpan(place) ? place : undefined)
    const members = source?.members ?? []
    // If items have come or gone, positions say nothing, so equal values are matched in their order.
    const waiting = members.length === items.length ? undefined : Map.groupBy(members.toReversed(), (one) => one.value)
    const itemKey = `${key}[]`
    const isSameKind = items === source?.value || isContainer(items[0]) === isContainer(members[0]?.value)
    const output = new MemberWriter(isSameKind ? source : undefined)
    for (let at = 0; at < items.length; at++) {
      const item = applyToJson(items[at], at)
      const member = waiting === undefined ? members[at] : waiting.get(item)?.pop()
      const written = this.#write(item, itemKey, member ?? (isObjectSpan(members[at]) ? members[at] : undefined))
      if (member !== undefined && written === member) output.keep(member)
      else output.add(textIn(written ?? 'null'))
    }
    return output.finish('[', ']')
  }

  /** Finds the object of which an adapter has made a copy. A list of copies may have been filtered or sorted. */
  #findOriginal(copy: Record<string, unknown>, place: Span | undefined): Span | undefined {
    const placed = isObjectSpan(place) ? place : undefined
    const { equal, changed } = compareFields(copy, placed)
    if (equal + changed > 0 && (changed === 0 || !isArraySpan(placed!.parent))) return placed
    const known = this.#known
    if (known.respelled.size === 0 && !known.hasOwnOrder) return placed
    let best = placed
    let most = equal
    const tried = new Set([placed])
    for (const key of Object.keys(copy)) {
      const candidate = known.findUnique(key, copy[key])?.parent
      // A unique value, such as an id, confirms a source from which most fields have come.
      if (candidate !== undefined && candidate === best && most > changed) break
      if (tried.has(candidate) || !isObjectSpan(candidate)) continue
      tried.add(candidate)
      const count = compareFields(copy, candidate).equal
      if (count > most) best = candidate
      most = Math.max(most, count)
    }
    return best
  }

  #writeObject(value: Record<string, unknown>, place: Span | undefined): Written {
    const source = this.#findContainer(value, place) ?? this.#findOriginal(value, place)
    const members = membersOf(source)
    const fields = members.length > FEW_FIELDS ? byKeys(members) : undefined
    const output = new MemberWriter(source)
    const unordered = source?.hasOwnOrder === true ? new Map<string, string>() : undefined
    let dropped: Map<unknown, Span> | undefined
    for (const key of Object.keys(value)) {
      const field = applyToJson(value[key], key)
      const member = fields === undefined ? findField(members, key) : fields.get(key)
      if (member === undefined) dropped ??= byValues(members.filter((one) => value[one.key] === undefined))
      const written = this.#write(field, key, member ?? this.#findRenamed(field, key, dropped!))
      if (written === undefined) continue
      if (unordered !== undefined) unordered.set(key, writeKey(key, member, members) + textIn(written))
      else if (written === member) output.keep(member)
      else output.add(writeKey(key, member, members) + textIn(written))
    }
    if (unordered !== undefined) for (const text of restoreOrder(unordered, source!.members!)) output.add(text)
    return output.finish('{', '}')
  }
}

/** Returns a key and its colon. @param member is undefined for a new key */
function writeKey(key: string, member: Span | undefined, [first]: readonly Span[]): string {
  if (member !== undefined) return member.text.slice(member.keyStart, member.start)
  return JSON.stringify(key) + (first === undefined ? ':' : colonOf(first))
}

/** Puts new keys last. The earlier members with a repeated key stay unless its value has changed. */
function restoreOrder(written: ReadonlyMap<string, string>, members: readonly Span[]): string[] {
  const fields = byKeys(members)
  const whole = ({ text, keyStart, end }: Span): string => text.slice(keyStart, end)
  const known = members.flatMap((member) => {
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
