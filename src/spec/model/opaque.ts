/**
 * Handles generated values that can only be compared for equality, such as ids and timestamps. The code derives them
 * from random numbers or the clock, so a model cannot predict them. The model uses placeholder names instead, and the check
 * matches those names one to one with the values that the code returns.
 */

import { keyOf } from './deep-equality.ts'
import type { MadeUpForm } from './specification.ts'

const MARK = '◇'
const FRESH = `${MARK}?`
/** Matches the placeholder names in the output of `keyOf`. */
const NAMES = new RegExp(`"${MARK}[^"]*"`, 'g')
const NUMBERED = new RegExp(`"${MARK}(\\d+)`, 'g')

/**
 * A placeholder for a value that a call generates, for use in a model's effect or result. If one call generates several values,
 * give each a different name.
 */
export const fresh = (name = ''): string => FRESH + name

/** Returns a copy of a value with its placeholders renamed, or the value itself if no name changes. */
export function rename<Value>(value: Value, by: (name: string) => string): Value
export function rename(value: unknown, by: (name: string) => string): unknown {
  if (typeof value === 'string') return value.startsWith(MARK) ? by(value) : value
  if (typeof value !== 'object' || value === null) return value
  const made = <One>(members: One[], make: (members: One[]) => unknown): unknown => {
    const changed = members.map((one) => rename(one, by))
    return changed.every((one, at) => one === members[at]) ? value : make(changed)
  }
  if (Array.isArray(value)) return made(value, (all) => all)
  if (value instanceof Set) return made([...value], (all) => new Set(all))
  if (value instanceof Map) return made([...value], (all) => new Map(all))
  return made(Object.entries(value), Object.fromEntries)
}

/**
 * Replaces each `fresh()` placeholder with a permanent name.
 * @param before the state before the call. Parts that it shares with `value` are already named and are skipped. In a large
 * state, most parts are shared.
 */
export function nameFresh<Value>(value: Value, name: string, before?: unknown): Value
export function nameFresh(value: any, name: string, before?: any): unknown {
  if (value === before) return value
  const isList = Array.isArray(value)
  const isRecord = !isList && value?.constructor === Object && Object.keys(value).every((key) => !key.startsWith(FRESH))
  if (!isList && !isRecord)
    return rename(value, (one) => (one.startsWith(FRESH) ? `${MARK}${name}${one.slice(FRESH.length)}` : one))
  let copy: any
  for (const key of isList ? value.keys() : Object.keys(value)) {
    const member = value[key]
    const earlier = before?.[key]
    const named = member === earlier ? member : nameFresh(member, name, earlier)
    if (Object.is(named, member)) continue
    copy ??= isList ? [...value] : { ...value }
    copy[key] = named
  }
  return copy ?? value
}

/** Returns a placeholder name that does not occur in these states. */
export function unusedIn(...states: readonly unknown[]): string {
  let highest = 0
  for (const state of states)
    for (const [, number] of keyOf(state).matchAll(NUMBERED)) highest = Math.max(highest, Number(number))
  return String(highest + 1)
}

/** Renumbers the placeholders in a key. States then get the same key if they differ only in their placeholder names. */
export function canonical(key: string): string {
  if (!key.includes(MARK)) return key
  const names = new Map<string, string>()
  return key.replace(NAMES, (name) => names.getOrInsertComputed(name, () => `"${MARK}${names.size + 1}"`))
}

/** Returns the distinct placeholder names in a value, in the format of `keyOf`. */
export const namesIn = (value: unknown): string[] => [...new Set(keyOf(value).match(NAMES))]

/** Replaces all placeholder names in a key with the same anonymous placeholder. */
export const eraseNames = (key: string): string => (key.includes(MARK) ? key.replace(NAMES, `"${MARK}"`) : key)

/** Replaces all placeholder names in a value with the same anonymous placeholder. */
export const withoutNames = <Value>(value: Value): Value => rename(value, () => MARK)

/** Maps the model's placeholder names to the names of the values that the code returned. */
export type Names = ReadonlyMap<string, string>

const NOTHING: ReadonlySet<string> = new Set()

/**
 * Matches the placeholders in an expected result with those in an actual result.
 * @param repeating the names of the code's values that may match more than one of the model's placeholders
 * @returns the mapping, extended by any new matches, or null if the results cannot be equal
 */
export function matchNames(
  wanted: string,
  got: string,
  names: Names,
  repeating: ReadonlySet<string> = NOTHING
): Names | null {
  if (wanted === got && !wanted.includes(MARK)) return names
  if (eraseNames(wanted) !== eraseNames(got)) return null
  let known = names
  // Copy the map lazily, since most results contain no new name.
  let more: Map<string, string> | undefined
  const others = got.match(NAMES) ?? []
  for (const [at, name] of (wanted.match(NAMES) ?? []).entries()) {
    const other = others[at]!
    if ((known.get(name) ?? other) !== other) return null
    if (known.has(name)) continue
    if (!repeating.has(other) && [...known.values()].includes(other)) return null
    more ??= new Map(names)
    known = more.set(name, other)
  }
  return known
}

/** Translates arguments from one mapping to another, so that each placeholder still refers to the same generated value. */
export function renamed<Value>(args: Value, from: Names, to: Names): Value {
  return rename(args, (name) => {
    const key = JSON.stringify(name)
    const text = from.get(key)
    if (text === undefined || to.get(key) === text) return name
    return JSON.parse([...to].findLast(([, other]) => other === text)?.[0] ?? key) as string
  })
}

/** Rewrites an expected result to use the names of the values that the code returned. */
export const translate = (wanted: string, names: Names): string =>
  wanted.replace(NAMES, (name) => names.get(name) ?? `"${MARK}new"`)

/** The format of one kind of generated value in each version. */
export interface Forms extends Readonly<Record<'old' | 'new', MadeUpForm>> {
  readonly mayRepeat: boolean
}

/**
 * Assigns a placeholder name to each value that the code generates in one history, in order of appearance, and translates in
 * both directions.
 */
export class OpaqueTexts {
  /** The names of values that more than one call may generate, in the format of `keyOf`. */
  readonly repeating = new Set<string>()
  readonly #forms: readonly Forms[]
  readonly #names = new Map<string, string>()
  readonly #texts = new Map<string, { text: string; form: Forms }>()

  constructor(forms: RegExp | readonly Forms[]) {
    this.#forms = forms instanceof RegExp ? [sameForms(forms)] : forms
  }

  /** Replaces the generated values in a result with their placeholder names. */
  named<Value>(answer: Value, side: 'old' | 'new' = 'old'): Value {
    return mapped(answer, (value) => this.#nameOf(value, side)) as Value
  }

  #nameOf(value: unknown, side: 'old' | 'new'): string | undefined {
    for (const [at, form] of this.#forms.entries()) {
      const text = form[side].read(value)
      if (text === undefined) continue
      const key = `${at} ${text}`
      return this.#names.getOrInsertComputed(key, () => {
        const name = `${MARK}${this.#names.size + 1}`
        this.#texts.set(name, { text, form })
        if (form.mayRepeat) this.repeating.add(JSON.stringify(name))
        return name
      })
    }
    return undefined
  }

  /** Replaces the placeholders in arguments with the real values. Returns null if the code has not returned one of those values yet. */
  real(args: readonly unknown[], names: Names, side: 'old' | 'new' = 'old'): readonly unknown[] | null {
    let isKnown = true
    const real = args.map((arg) =>
      rename(arg, (name) => {
        const made = this.#texts.get(JSON.parse(names.get(JSON.stringify(name)) ?? '""') as string)
        isKnown &&= made !== undefined
        return made === undefined ? name : (made.form[side].write(made.text) as string)
      })
    )
    return isKnown ? real : null
  }
}

/** Creates a format for strings that match a pattern and need no translation. */
export const patternForm = (pattern: RegExp): MadeUpForm => ({
  read: (value) => (typeof value === 'string' && pattern.test(value) ? value : undefined),
  write: (text) => text
})

export function sameForms(pattern: RegExp): Forms {
  const form = patternForm(pattern)
  return { old: form, new: form, mayRepeat: false }
}

/**
 * Recursively replaces the generated values in a plain value.
 * @param by returns the name of a generated value, or undefined for any other value
 */
function mapped(value: unknown, by: (value: unknown) => string | undefined): unknown {
  // Do not pass arrays to `by`, because a pattern could mistake an array that holds one id for the id itself.
  if (Array.isArray(value)) return value.map((one) => mapped(one, by))
  const name = by(value)
  if (name !== undefined) return name
  if (typeof value !== 'object' || value === null || value instanceof Date || value instanceof Uint8Array) return value
  if (value instanceof Map) return new Map([...value].map(([key, one]) => [mapped(key, by), mapped(one, by)]))
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, mapped(one, by)]))
}
