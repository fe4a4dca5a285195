/** Types for forms between classes that declare the types of their entries. This file has no runtime code. */
import type { EntriesIn } from '../../../src/versions/typed-state.ts'

/** The entries that a class declares in the type of its `context`, or `any` if it declares none. */
export type EntriesOf<Class> = Class extends { prototype: { context: { state: infer Store } } }
  ? unknown extends EntriesIn<Store>
    ? any
    : EntriesIn<Store>
  : any

/** The conversions for the entries with one prefix. */
export interface TypedConversions<Older, Newer> {
  from(value: Older, last: Newer | undefined, name: string): Newer
  to(value: Newer, last: Older | undefined, name: string): Older
  examples?: { readonly older?: readonly Older[]; readonly newer?: readonly Newer[] }
}

/** Stricter than assignability in both directions, which would miss a new optional field. */
type IsSameType<One, Other> = 0 extends 1 & (One | Other)
  ? true
  : (<T>() => T extends One ? 1 : 2) extends <T>() => T extends Other ? 1 : 2
    ? true
    : false

type ConversionsFor<Older, Newer> =
  IsSameType<Older, Newer> extends true ? Partial<TypedConversions<Older, Newer>> : TypedConversions<Older, Newer>

/** The rule for one prefix of the new version. If `was` is set, the entries come from that prefix of the old version. */
type TypedRule<Older, Newer, Prefix extends keyof Newer> =
  | { [Was in keyof Older]: { was: Was } & ConversionsFor<Older[Was], Newer[Prefix]> }[keyof Older]
  | (Prefix extends keyof Older ? { was?: undefined } & ConversionsFor<Older[Prefix], Newer[Prefix]> : never)

type ChangedPrefix<Older, Newer> = {
  [Prefix in keyof Newer & keyof Older]: IsSameType<Older[Prefix], Newer[Prefix]> extends true ? never : Prefix
}[keyof Newer & keyof Older]

/** The rules of a form. A rule is required for every prefix whose type has changed. */
export type TypedEntryForms<Older, Newer> = 0 extends 1 & Older
  ? { readonly [Prefix in keyof Newer]?: { was?: string } & Partial<TypedConversions<any, Newer[Prefix]>> }
  : { readonly [Prefix in Exclude<keyof Newer, ChangedPrefix<Older, Newer>>]?: TypedRule<Older, Newer, Prefix> } & {
      readonly [Prefix in ChangedPrefix<Older, Newer>]: TypedRule<Older, Newer, Prefix>
    }
