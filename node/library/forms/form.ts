/**
 * A form states how the entries of `context.state` differ from those of the version before, in both directions (SPEC V15). Simulation
 * objects, transform function and rollback are derived from it.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { MAX_KEY_LENGTH } from '../../../src/versions/state-store.ts'
import type { WithEntries } from '../../../src/versions/typed-state.ts'
import { checkedConversion, published } from '../conversions/author-functions.ts'
import { checkUnreserved, RESERVED } from './side-rows.ts'
import type { EntriesOf, TypedEntryForms } from './typed-form.ts'

/** The entries whose keys begin alike. Without `from` and `to` only the beginning of their keys changes. */
export interface EntryForm<Older = any, Newer = any> {
  /** Beginning of their keys in the version before. @default the same */
  was?: string
  /**
   * The value of this version.
   *
   * @param last the value that this version had for the key, with what the older one cannot express
   * @param name the key without its beginning
   */
  from?(value: Older, last: Newer | undefined, name: string): Newer
  /** The value of the version before. @param last the value that the version before had */
  to?(value: Newer, last: Older | undefined, name: string): Older
  /** Values that `upstart pack` tries the conversions on. @default those of the models */
  examples?: { readonly older?: readonly Older[]; readonly newer?: readonly Newer[] }
}

export type EntryForms = Readonly<Record<string, EntryForm>>

export interface FormOptions {
  /** Old method → the method of the new class that answers it, for defects that the new version corrects. @default none */
  through?: Readonly<Record<string, string>>
}

/** A class with state. */
export type StatefulClass = (new (context: any) => object) & { form?: unknown }

/** What `nextForm` makes; the static field `form` of a class. */
export interface StateForm {
  /** 1 for a class without a form. */
  readonly number: number
  readonly former: StatefulClass
  readonly entries: EntryForms
  readonly through: Readonly<Record<string, string>>
}

/** Also of classes that another release of the library has built. */
export const isStateForm = (form: unknown): form is StateForm =>
  typeof form === 'object' && form !== null && 'entries' in form && 'former' in form

/** On simulation objects that follow from a form. Known to code that other releases have packed. */
export const DERIVED = Symbol.for('upstart-peer/forms/derived')

/** How many forms the state of a class has had. */
export const formNumberOf = ({ form }: StatefulClass): number => (isStateForm(form) ? form.number : 1)

/** The arguments of `nextForm` after the class. */
export type FormArguments<Older, Newer> = unknown extends Newer
  ? [entries?: EntryForms, options?: FormOptions]
  : [entries: TypedEntryForms<Older, Newer>, options?: FormOptions]

/**
 * The form of a version whose state differs from that of the version before. `nextForm<typeof Former, Entries>(…)` types `from` and
 * `to`, and requires them for every prefix whose type has changed.
 *
 * @param former the class of the version before
 * @param entries beginning of the keys → how their values differ; '' for all keys. Entries that are not named stay as they are
 * @throws Refusal Malformed if a key could belong to two of them
 */
export function nextForm<Former extends StatefulClass = StatefulClass, Entries = unknown>(
  former: Former,
  ...rules: NoInfer<FormArguments<EntriesOf<Former>, Entries>>
): StateForm & WithEntries<NoInfer<Entries>> {
  const [entries = {}, { through = {} } = {}] = rules as FormArguments<unknown, unknown>
  if (typeof former !== 'function')
    throw new Refusal('Malformed', 'nextForm: its first argument is the class of the version before', {
      fix: 'import that'
    })
  const names = Object.keys(entries)
  for (const [side, all] of [
    ['this version', names],
    ['the version before', names.map((name) => entries[name]!.was ?? name)]
  ] as const)
    for (const [at, one] of all.entries()) {
      if (one.startsWith(RESERVED))
        throw new Refusal('Malformed', 'nextForm: keys that begin with U+10FFFF are reserved', {
          fix: 'choose another prefix'
        })
      const other = all.find((name, index) => index !== at && name.startsWith(one))
      if (other !== undefined)
        throw new Refusal('Malformed', `nextForm: in ${side} the keys of '${other}' also begin with '${one}'`, {
          fix: 'name beginnings that exclude each other'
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

/** A form read in one direction: from the entries of one version, the source, to those of its neighbour, the target. */
export class Conversion {
  readonly rules: readonly Rule[]
  /** Whether some keys differ, and with them the order of the entries. */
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

  /** @returns undefined if no entry of the source can be there */
  sourceKey(key: string): string | undefined {
    const rule = this.rules.find(({ target }) => key.startsWith(target))
    if (rule !== undefined) return rule.source + key.slice(rule.target.length)
    return this.isRenaming && this.rules.some(({ source }) => key.startsWith(source)) ? undefined : key
  }

  /** @returns undefined for an entry of the source that has the place of another one of the target */
  placeOf(key: string): string | undefined {
    const rule = this.rules.find(({ source }) => key.startsWith(source))
    if (rule !== undefined) return rule.target + key.slice(rule.source.length)
    return this.isRenaming && this.rules.some(({ target }) => key.startsWith(target)) ? undefined : key
  }

  /** @throws Error if it has the place of another one, or is too long */
  targetKey(key: string): string {
    const place = this.placeOf(key)
    if (place !== undefined) return checkedPlace(place, key)
    throw misplaced(key, this.rules.find(({ target }) => key.startsWith(target))!)
  }

  /** @param key in the target @param last what the target had there @param before what the source had, if that is known */
  convert(key: string, value: Value, last?: Value, before?: Value): Value {
    return updated('convert', this.#rule(key), { key, value, last, before })
  }

  /** @param key in the target @param last what the source had there @param before what the target had, if that is known */
  revert(key: string, value: Value, last?: Value, before?: Value): Value {
    return updated('revert', this.#rule(key), { key, value, last, before })
  }

  /**
   * A value that was kept under an earlier edition of this form, which may have had a mistake. It stays if it agrees with the source.
   * Otherwise the source counts, and the kept value supplies what the source cannot express.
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

/** Where both values become the same, the change is one that the other version does not see, and its value stays exactly as it was. */
function updated(which: 'convert' | 'revert', rule: Rule | undefined, { key, value, last, before }: Change): Value {
  const run = rule?.[which]
  if (run === undefined || value === undefined) return value
  const made = (given: Value): Value => run(given, last, key.slice(rule!.target.length))
  const next = made(value)
  if (next === undefined)
    throw published(new TypeError(`the form of '${rule!.target}' makes no value of the entry ${key}`))
  return last !== undefined && before !== undefined && isDeepStrictEqual(next, made(before)) ? last : next
}

/** @param other the key of the same entry in the other version @throws Error if the key is reserved or too long */
export function checkedPlace(key: string, other: string): string {
  checkUnreserved(key)
  if (key.length <= MAX_KEY_LENGTH) return key
  throw published(
    new Error(
      `the entry ${other.slice(0, 80)}… has a key of ${other.length} characters, and its new beginning would make that ${key.length}, where ${MAX_KEY_LENGTH} are allowed; choose a shorter beginning in the form`
    )
  )
}

export const misplaced = (key: string, { source, target }: Pick<Rule, 'source' | 'target'>): Error =>
  published(
    new Error(
      `the entry ${key} is where the other version has the entries that begin with '${source}' here; rename it, or choose another beginning than '${target}'`
    )
  )
