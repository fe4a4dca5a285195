/**
 * Defines forms (SPEC V15). A form describes how the entries in a class's `context.state` differ from those of the previous
 * version, with a conversion in each direction. The simulation objects, the transform function and the rollback are all derived
 * from it.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { MAX_KEY_LENGTH } from '../../../src/versions/state-store.ts'
import type { WithEntries, WithRules } from '../../../src/versions/typed-state.ts'
import { checkedConversion, published } from '../conversions/author-functions.ts'
import { checkUnreserved, RESERVED } from './side-rows.ts'
import type { EntriesOf, TypedEntryForms } from './typed-form.ts'

/** The rule for all entries that share a key prefix. A rule without `from` and `to` only renames the prefix. */
export interface EntryForm<Older = any, Newer = any> {
  /** The prefix that these keys had in the previous version. @default the same prefix */
  was?: string
  /**
   * Converts a value of the previous version to this version.
   * @param last the value that this version last had for the key, including data that the previous version cannot represent
   * @param name the key without its prefix
   */
  from?(value: Older, last: Newer | undefined, name: string): Newer
  /** Converts a value of this version to the previous version. @param last the value that the previous version last had for the key */
  to?(value: Newer, last: Older | undefined, name: string): Older
  /** Sample values on which `upstart pack` tests the conversions. @default the values that occur in the models */
  examples?: { readonly older?: readonly Older[]; readonly newer?: readonly Newer[] }
}

export type EntryForms = Readonly<Record<string, EntryForm>>

export interface FormOptions {
  /**
   * Maps a method of the old class to the method of the new class that should handle its calls. Use it when the new version
   * fixes a bug in the old method.
   * @default none
   */
  through?: Readonly<Record<string, string>>
}

/** A class whose objects have state. */
export type StatefulClass = (new (context: any) => object) & { form?: unknown }

/** The result of `nextForm`, which a class stores in its static field `form`. */
export interface StateForm {
  /** The sequence number of the form. A class without a form counts as 1, so the first form is 2. */
  readonly number: number
  readonly former: StatefulClass
  readonly entries: EntryForms
  readonly through: Readonly<Record<string, string>>
}

/** Checks the shape of the value, so that it also recognizes forms built by another release of this library. */
export const isStateForm = (form: unknown): form is StateForm =>
  typeof form === 'object' && form !== null && 'entries' in form && 'former' in form

/** Marks simulation objects that are derived from a form. Bundles of other releases use this symbol, so it must not change. */
export const DERIVED = Symbol.for('upstart-peer/forms/derived')

/** Returns the sequence number of the class's form, or 1 if the class has no form. */
export const formNumberOf = ({ form }: StatefulClass): number => (isStateForm(form) ? form.number : 1)

/** The arguments of `nextForm` that follow the class. */
export type FormArguments<Older, Newer, Prefix extends string = string> = unknown extends Newer
  ? [entries?: EntryForms & { readonly [Ruled in Prefix]?: EntryForm }, options?: FormOptions]
  : [entries: TypedEntryForms<Older, Newer>, options?: FormOptions]

/**
 * Declares how the state of this version differs from the state of the previous version. With type arguments, as in
 * `nextForm<typeof Former, Entries>(…)`, `from` and `to` are type-checked, and they are required for every prefix whose type
 * has changed.
 * @param former the class of the previous version
 * @param entries a rule for each key prefix. The prefix '' matches all keys. Entries that match no prefix stay unchanged.
 * @throws Refusal Malformed if a key could match two prefixes
 */
export function nextForm<
  Former extends StatefulClass = StatefulClass,
  Entries = unknown,
  Prefix extends string = never
>(
  former: Former,
  ...rules: FormArguments<NoInfer<EntriesOf<Former>>, NoInfer<Entries>, Prefix>
): StateForm & WithEntries<NoInfer<Entries>> & WithRules<NoInfer<Prefix>> {
  const [entries = {}, { through = {} } = {}] = rules as [EntryForms?, FormOptions?]
  if (typeof former !== 'function')
    throw new Refusal('Malformed', 'nextForm: the first argument must be the class of the previous version', {
      fix: 'check that the class is imported correctly'
    })
  const names = Object.keys(entries)
  for (const [side, all] of [
    ['this version', names],
    ['the previous version', names.map((name) => entries[name]!.was ?? name)]
  ] as const)
    for (const [at, one] of all.entries()) {
      if (one.startsWith(RESERVED))
        throw new Refusal('Malformed', 'nextForm: keys that begin with U+10FFFF are reserved', {
          fix: 'choose another prefix'
        })
      const other = all.find((name, index) => index !== at && name.startsWith(one))
      if (other !== undefined)
        throw new Refusal('Malformed', `nextForm: in ${side} the keys under '${other}' also begin with '${one}'`, {
          fix: 'use prefixes that do not overlap'
        })
    }
  const half = names.find((name) => (entries[name]!.from === undefined) !== (entries[name]!.to === undefined))
  if (half !== undefined) throw new Refusal('Malformed', `nextForm: '${half}' needs both "from" and "to", or neither`)
  return { number: formNumberOf(former) + 1, former, entries, through }
}

type Convert = (value: Value, last: Value, name: string) => Value

interface Rule {
  readonly source: string
  readonly target: string
  readonly convert: Convert | undefined
  readonly revert: Convert | undefined
}

/**
 * Applies a form in one direction. It converts the keys and values of one version (the source) to those of the adjacent version
 * (the target).
 */
export class Conversion {
  readonly rules: readonly Rule[]
  /** Whether the form renames any prefix, which can also change the order of the entries. */
  readonly isRenaming: boolean

  constructor({ entries }: StateForm, to: 'newer' | 'older') {
    this.rules = Object.entries(entries).map(([newer, entry]) => {
      const older = entry.was ?? newer
      const from = entry.from && checkedConversion(entry.from, 'from')
      const back = entry.to && checkedConversion(entry.to, 'to')
      return to === 'newer'
        ? { source: older, target: newer, convert: from, revert: back }
        : { source: newer, target: older, convert: back, revert: from }
    })
    this.isRenaming = this.rules.some(({ source, target }) => source !== target)
  }

  /** Maps a target key to its source key. Returns undefined if no source entry can map to this key. */
  sourceKey(key: string): string | undefined {
    const rule = this.rules.find(({ target }) => key.startsWith(target))
    if (rule !== undefined) return rule.source + key.slice(rule.target.length)
    return this.isRenaming && this.rules.some(({ source }) => key.startsWith(source)) ? undefined : key
  }

  /** Maps a source key to its target key. Returns undefined if the key would collide with the entries of a renamed prefix. */
  placeOf(key: string): string | undefined {
    const rule = this.rules.find(({ source }) => key.startsWith(source))
    if (rule !== undefined) return rule.target + key.slice(rule.source.length)
    return this.isRenaming && this.rules.some(({ target }) => key.startsWith(target)) ? undefined : key
  }

  /**
   * Maps a source key to its target key.
   * @throws Error if the key would collide with the entries of a renamed prefix, or become too long
   */
  targetKey(key: string): string {
    const place = this.placeOf(key)
    if (place !== undefined) return checkedPlace(place, key)
    throw misplaced(key, this.rules.find(({ target }) => key.startsWith(target))!)
  }

  /**
   * Converts a source value to the target version.
   * @param key the key in the target
   * @param last the target's previous value
   * @param before the source's previous value, if it is known
   */
  convert(key: string, value: Value, last?: Value, before?: Value): Value {
    return convertChange('convert', this.#rule(key), { key, value, last, before })
  }

  /**
   * Converts a target value back to the source version.
   * @param key the key in the target
   * @param last the source's previous value
   * @param before the target's previous value, if it is known
   */
  revert(key: string, value: Value, last?: Value, before?: Value): Value {
    return convertChange('revert', this.#rule(key), { key, value, last, before })
  }

  /**
   * Corrects a value that was saved under an earlier, possibly faulty, revision of this form. If the saved value is consistent
   * with the source value, it is returned unchanged. Otherwise the source value takes precedence, and the saved value supplies
   * only the data that the source version cannot represent.
   */
  reconciled(key: string, value: Value, kept: Value): Value {
    return this.convert(key, value, kept, this.revert(key, kept, value))
  }

  #rule(key: string): Rule | undefined {
    return this.rules.find(({ target }) => key.startsWith(target))
  }
}

interface Change {
  key: string
  value: Value
  last: Value
  before: Value
}

/**
 * Converts a changed value. If the old and the new value convert to the same result, the change is invisible to the other
 * version, so that version keeps its previous value exactly.
 */
function convertChange(
  which: 'convert' | 'revert',
  rule: Rule | undefined,
  { key, value, last, before }: Change
): Value {
  const run = rule?.[which]
  if (run === undefined || value === undefined) return value
  const made = (given: Value): Value => run(given, last, key.slice(rule!.target.length))
  const next = made(value)
  if (next === undefined)
    throw published(new TypeError(`the form of '${rule!.target}' returned no value for the entry ${key}`))
  return last !== undefined && before !== undefined && isDeepStrictEqual(next, made(before)) ? last : next
}

/**
 * Validates a key that the form has produced, and returns it.
 * @param other the key of the same entry in the other version
 * @throws Error if the key is reserved or too long
 */
export function checkedPlace(key: string, other: string): string {
  checkUnreserved(key)
  if (key.length <= MAX_KEY_LENGTH) return key
  throw published(
    new Error(
      `the entry ${other.slice(0, 80)}… has a key of ${other.length} characters, and the new prefix would lengthen the key to ${key.length}, but the limit is ${MAX_KEY_LENGTH}; choose a shorter prefix in the form`
    )
  )
}

export const misplaced = (key: string, { source, target }: Pick<Rule, 'source' | 'target'>): Error =>
  published(
    new Error(
      `the entry ${key} collides with the keys that the form renames from '${source}' to '${target}'; rename the entry, or choose a prefix other than '${target}'`
    )
  )
