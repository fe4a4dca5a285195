/**
 * Values that can only be compared, such as ids and timestamps (SPEC Q24). The code makes them from random numbers or the time. A
 * model has names for them, and the check matches names and texts one to one.
 */
import { keyOf } from './deep-equality.ts'
import type { MadeUpForm } from './specification.ts'

const MARK = '◇'
const FRESH = `${MARK}?`
/** Names in what `keyOf` writes. */
const NAMES = new RegExp(`"${MARK}[^"]*"`, 'g')
const NUMBERED = new RegExp(`"${MARK}(\\d+)`, 'g')

/** The value that a call makes up, for the effect or the result of its model. If a call makes several, name them. */
export const fresh = (name = ''): string => FRESH + name

/** A copy of a plain value with other names; the value itself if none changes. @param prefix of those that may change */
export function rename<Value>(value: Value, by: (name: string) => string, prefix?: string): Value
export function rename(value: unknown, by: (name: string) => string, prefix = MARK): unknown {
  if (typeof value === 'string') return value.startsWith(prefix) ? by(value) : value
  if (typeof value !== 'object' || value === null || !hasName(value, prefix)) return value
  const made = <One>(members: One[], make: (members: One[]) => unknown): unknown => {
    const changed = members.map((one) => rename(one, by, prefix))
    return changed.every((one, at) => one === members[at]) ? value : make(changed)
  }
  if (Array.isArray(value)) return made(value, (all) => all)
  if (value instanceof Set) return made([...value], (all) => new Set(all))
  if (value instanceof Map) return made([...value], (all) => new Map(all))
  return made(Object.entries(value), Object.fromEntries)
}

/** It allocates next to nothing, and spares `rename` the copies of most parts of a state. */
function hasName(value: unknown, prefix: string): boolean {
  if (typeof value === 'string') return value.startsWith(prefix)
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false
  if (Array.isArray(value) || value instanceof Set || value instanceof Map) {
    for (const one of value) if (hasName(one, prefix)) return true
    return false
  }
  for (const key in value)
    if (key.startsWith(prefix) || hasName((value as Record<string, unknown>)[key], prefix)) return true
  return false
}

/** Gives a name to what a call made. */
export const nameFresh = <Value>(value: Value, name: string): Value =>
  rename(value, (one) => `${MARK}${name}${one.slice(FRESH.length)}`, FRESH)

/** A name that does not occur in these states. */
export function unusedIn(...states: readonly unknown[]): string {
  let highest = 0
  for (const state of states)
    for (const [, number] of keyOf(state).matchAll(NUMBERED)) highest = Math.max(highest, Number(number))
  return String(highest + 1)
}

/** The same key for states that differ only in their names. */
export function canonical(key: string): string {
  if (!key.includes(MARK)) return key
  const names = new Map<string, string>()
  return key.replace(NAMES, (name) => {
    const known = names.get(name) ?? `"${MARK}${names.size + 1}"`
    names.set(name, known)
    return known
  })
}

/** The different names in a value, as `keyOf` writes them. */
export const namesIn = (value: unknown): string[] => [...new Set(keyOf(value).match(NAMES))]

/** A key without the names. */
export const eraseNames = (key: string): string => (key.includes(MARK) ? key.replace(NAMES, `"${MARK}"`) : key)

/** A value without the names. */
export const withoutNames = <Value>(value: Value): Value => rename(value, () => MARK)

/** The model's names → those of the texts that the code answered, one to one. */
export type Names = ReadonlyMap<string, string>

const NOTHING: ReadonlySet<string> = new Set()

/**
 * @param repeating names of the code that may stand for several of the model
 * @returns the names, with those that follow if the two answers are equal; null if they cannot be
 */
export function matchNames(
  wanted: string,
  got: string,
  names: Names,
  repeating: ReadonlySet<string> = NOTHING
): Names | null {
  if (wanted === got && !wanted.includes(MARK)) return names
  if (eraseNames(wanted) !== eraseNames(got)) return null
  const known = new Map(names)
  const others = got.match(NAMES) ?? []
  for (const [at, name] of (wanted.match(NAMES) ?? []).entries()) {
    const other = others[at]!
    if ((known.get(name) ?? other) !== other) return null
    if (!known.has(name) && !repeating.has(other) && [...known.values()].includes(other)) return null
    known.set(name, other)
  }
  return known
}

/** Arguments of a model in the names of another one: each stands for the same text. */
export function renamed<Value>(args: Value, from: Names, to: Names): Value {
  const back = new Map([...to].map(([name, text]) => [text, name]))
  return rename(args, (name) => {
    const key = JSON.stringify(name)
    const text = from.get(key)
    return text === undefined || to.get(key) === text ? name : (JSON.parse(back.get(text) ?? key) as string)
  })
}

/** An expected answer, with the names of the texts that the code answered. */
export const translate = (wanted: string, names: Names): string =>
  wanted.replace(NAMES, (name) => names.get(name) ?? `"${MARK}new"`)

/** Values of one kind that the code makes up, as it writes them at each version. */
export interface Forms extends Readonly<Record<'old' | 'new', MadeUpForm>> {
  readonly mayRepeat: boolean
}

/** What the code made up in one history, in the order of the answers. */
export class OpaqueTexts {
  /** Names of values that another call may make up as well, as `keyOf` writes them. */
  readonly repeating = new Set<string>()
  readonly #forms: readonly Forms[]
  readonly #names = new Map<string, string>()
  readonly #texts = new Map<string, { text: string; form: Forms }>()

  constructor(forms: RegExp | readonly Forms[]) {
    this.#forms = forms instanceof RegExp ? [sameForms(forms)] : forms
  }

  /** An answer of the code, with names in place of what it made up. */
  named<Value>(answer: Value, side: 'old' | 'new' = 'old'): Value {
    return mapped(answer, (value) => this.#nameOf(value, side)) as Value
  }

  #nameOf(value: unknown, side: 'old' | 'new'): string | undefined {
    for (const [at, form] of this.#forms.entries()) {
      const text = form[side].read(value)
      if (text === undefined) continue
      const key = `${at} ${text}`
      const known = this.#names.get(key)
      if (known !== undefined) return known
      const name = `${MARK}${this.#names.size + 1}`
      this.#names.set(key, name)
      this.#texts.set(name, { text, form })
      if (form.mayRepeat) this.repeating.add(JSON.stringify(name))
      return name
    }
    return undefined
  }

  /** Arguments with values in place of names; null if the code has not answered one of them yet. */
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

/** Texts that a pattern matches stand for themselves. */
export const patternForm = (pattern: RegExp): MadeUpForm => ({
  read: (value) => (typeof value === 'string' && pattern.test(value) ? value : undefined),
  write: (text) => text
})

export function sameForms(pattern: RegExp): Forms {
  const form = patternForm(pattern)
  return { old: form, new: form, mayRepeat: false }
}

/** Answers are plain values. @param by gives the name of a value that was made up */
function mapped(value: unknown, by: (value: unknown) => string | undefined): unknown {
  // A pattern would take a list of one id for the id.
  if (Array.isArray(value)) return value.map((one) => mapped(one, by))
  const name = by(value)
  if (name !== undefined) return name
  if (typeof value !== 'object' || value === null || value instanceof Date || value instanceof Uint8Array) return value
  if (value instanceof Map) return new Map([...value].map(([key, one]) => [mapped(key, by), mapped(one, by)]))
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, mapped(one, by)]))
}
