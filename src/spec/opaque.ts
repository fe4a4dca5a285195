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

/** A copy of a plain value with other names; the value itself if none changes. */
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
 * Gives a name to what a call made.
 *
 * @param before the state before the call, whose parts have names already. Most of a large state is still in the same place there.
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
    const [member, earlier] = [value[key], before?.[key]]
    const named = member === earlier ? member : nameFresh(member, name, earlier)
    if (Object.is(named, member)) continue
    copy ??= isList ? [...value] : { ...value }
    copy[key] = named
  }
  return copy ?? value
}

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
  let known = names
  // Most answers have no new name, and need no copy.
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

/** Arguments of a model in the names of another one: each stands for the same text. */
export function renamed<Value>(args: Value, from: Names, to: Names): Value {
  return rename(args, (name) => {
    const key = JSON.stringify(name)
    const text = from.get(key)
    if (text === undefined || to.get(key) === text) return name
    return JSON.parse([...to].findLast(([, other]) => other === text)?.[0] ?? key) as string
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
