/** The types of `context.state` for a class that declares its entries by key prefix (SPEC V23). Nothing here exists at run time. */

/** The keys that begin with one of the prefixes. */
export type EntryKey<Entries> = `${keyof Entries & string}${string}`

/** The type of the entries whose keys begin like this key. */
export type EntryValue<Entries, Key extends string> = {
  [Prefix in keyof Entries & string]: Key extends `${Prefix}${string}` ? Entries[Prefix] : never
}[keyof Entries & string]

/** `context.state` with the type of each entry. `Entries` maps key prefixes, which must exclude each other, to the types of their values. */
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

/** Carries `Entries` for the compiler. The second member makes it assignable whatever the entries are. */
export interface WithEntries<Entries> {
  readonly entryTypes?: { declared: Entries } | object
}

/** The entries that a store or a form carries; `unknown` if it carries none. */
export type EntriesIn<Carrier> = Carrier extends { readonly entryTypes?: infer Carried }
  ? [Extract<Carried, { declared: unknown }>] extends [never]
    ? unknown
    : Extract<Carried, { declared: unknown }>['declared']
  : unknown

/** These signatures cannot be called. They let a subclass declare other entries than its base class. */
export interface OverridableStore {
  get(key: never): never
  put(key: never, value: never): never
  delete(key: never): never
  entries(options: never): never
}

/** Assignable to that of other entries only if every prefix of those has the same type here. */
export type Unchanged<Entries> = {
  [Prefix in keyof Entries]-?: (value: Required<Entries[Prefix]>) => Required<Entries[Prefix]>
}

/** Whether the form of a class leads to these entries. */
export type HasFormFor<Self, Entries> = Self extends { form: infer Form }
  ? Unchanged<EntriesIn<Form>> extends Unchanged<Entries>
    ? true
    : false
  : false

/**
 * The type of `context.state`. The compiler reports `changedWithoutForm` when a subclass changes the type of a prefix and has no form for
 * its entries. With such a form the field is `never`, which every base class accepts.
 */
export type DeclaredStore<Self, Entries, Untyped> = unknown extends Entries
  ? Untyped
  : OverridableStore &
      TypedStore<Entries> &
      WithEntries<Entries> & {
        readonly changedWithoutForm?: HasFormFor<Self, Entries> extends true ? never : Unchanged<Entries>
      }

/** The empty mapped type makes the compiler compare two contexts field by field. Otherwise it would miss a new optional field. */
export type StoreOf<Self, Entries, Untyped> = { [Prefix in keyof Entries as never]-?: never } & DeclaredStore<
  Self,
  Entries,
  Untyped
>
