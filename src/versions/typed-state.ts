/** Types for the `context.state` of a class that declares its entries by key prefix. This file has no runtime code. */

/** A key that starts with one of the declared prefixes. */
export type EntryKey<Entries> = `${keyof Entries & string}${string}`

/** The value type of the prefix that `Key` starts with. */
export type EntryValue<Entries, Key extends string> = {
  [Prefix in keyof Entries & string]: Key extends `${Prefix}${string}` ? Entries[Prefix] : never
}[keyof Entries & string]

/** A typed `context.state`. `Entries` maps each key prefix to the type of its values. The prefixes must not overlap. */
export interface TypedStore<Entries> {
  get<Key extends EntryKey<Entries>>(key: Key): EntryValue<Entries, Key> | undefined
  put<Key extends EntryKey<Entries>>(key: Key, value: EntryValue<Entries, Key>): void
  delete(key: EntryKey<Entries>): void
  entries<Prefix extends EntryKey<Entries> = EntryKey<Entries>>(options?: {
    prefix?: Prefix
    after?: string
    limit?: number
  }): Iterable<[`${Prefix}${string}`, EntryValue<Entries, Prefix>]>
}

/** Attaches `Entries` to a type at compile time. The `| object` keeps the type assignable regardless of the entries. */
export interface WithEntries<Entries> {
  readonly entryTypes?: { declared: Entries } | object
}

/** Extracts the entries that are attached to a store or form type. It is `unknown` if there are none. */
export type EntriesIn<Carrier> = Carrier extends { readonly entryTypes?: infer Carried }
  ? [Extract<Carried, { declared: unknown }>] extends [never]
    ? unknown
    : Extract<Carried, { declared: unknown }>['declared']
  : unknown

/** These overloads cannot be called. They exist so that a subclass can declare different entries from its base class. */
export interface OverridableStore {
  get(key: never): never
  put(key: never, value: never): never
  delete(key: never): never
  entries(options: never): never
}

/** A type for comparing entries. `Unchanged<A>` is assignable to `Unchanged<B>` only if every prefix of B has the same type in A. */
export type Unchanged<Entries> = {
  [Prefix in keyof Entries]-?: (value: Required<Entries[Prefix]>) => Required<Entries[Prefix]>
}

/** Attaches the prefixes that have a rule to a form without type arguments, at compile time. */
export interface WithRules<Prefix> {
  readonly ruledPrefixes?: { named: Prefix } | object
}

type RuledPrefixes<Self> = Self extends { form: { readonly ruledPrefixes?: infer Carried } }
  ? Extract<Carried, { named: unknown }>['named']
  : never

/** Like `Unchanged`, except that a prefix for which the class's form has a rule is compatible with every type. */
type UnchangedOrRuled<Self, Entries> = {
  [Prefix in keyof Entries]-?: Prefix extends `${RuledPrefixes<Self> & string}${string}`
    ? never
    : Unchanged<Entries>[Prefix]
}

/** Whether the class has a form that produces these entries. */
export type HasFormFor<Self, Entries> = Self extends { form: infer Form }
  ? Unchanged<EntriesIn<Form>> extends Unchanged<Entries>
    ? true
    : false
  : false

/**
 * The type of `context.state`. If a subclass changes the type of a prefix without declaring a form, the compiler reports an
 * error that mentions `changedWithoutForm`. With a form, that field is `never`, which is compatible with every base class.
 */
export type DeclaredStore<Self, Entries, Untyped> = unknown extends Entries
  ? Untyped
  : OverridableStore &
      TypedStore<Entries> &
      WithEntries<Entries> & {
        readonly changedWithoutForm?: HasFormFor<Self, Entries> extends true ? never : UnchangedOrRuled<Self, Entries>
      }

/** The empty mapped type forces the compiler to compare two contexts field by field. Otherwise it would miss a new optional field. */
export type StoreOf<Self, Entries, Untyped> = { [Prefix in keyof Entries as never]-?: never } & DeclaredStore<
  Self,
  Entries,
  Untyped
>
