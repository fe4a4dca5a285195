/** The identity of replicated forms (SPEC E10): what `pack` reads from a class, and how it gives the forms their keys. */
import { type Form, keyOf, lineageOf } from './form.ts'

/** Marks classes that store values under the keys of their forms. Code that earlier releases packed uses the numbers instead. */
export const USES_FORM_KEYS = Symbol.for('upstart-peer/replicated/uses-form-keys')

/** One form of a class, as `pack` sees it. */
export interface FormFacts {
  key: string
  since: number | undefined
  /** The source code of `from` and `to`, to notice that they were edited. */
  code: string
}

export interface ReplicatedFacts {
  usesKeys: boolean
  /** The first form first. */
  forms: FormFacts[]
}

/**
 * The key of a form that a version introduces. It is a number above every form number, because code that earlier releases packed
 * keeps the values of other forms only under such keys.
 */
export const newFormKey = (version: number, number: number): string => String(version * 1000 + number)

interface WithForm {
  form?: Form
  methods?: object
}

/** @returns undefined if the class is not replicated */
export function replicatedFactsOf(Class: WithForm): ReplicatedFacts | undefined {
  const { form, methods } = Class
  if (typeof form?.number !== 'number' || !Object.hasOwn(Object(methods), 'replicaVote')) return undefined
  const usesKeys = USES_FORM_KEYS in Class
  const forms = lineageOf(form).map((one) => ({
    key: usesKeys ? keyOf(one) : String(one.number),
    since: one.older?.since,
    code: one.older === undefined ? '' : `${one.older.from}\n${one.older.to}`
  }))
  return { usesKeys, forms }
}

/** Gives the forms of a class their keys. @param Class a subclass that `pack` has made @param keys the first form's first */
export function withFormKeys<Class extends WithForm>(Class: Class, keys: readonly string[]): Class {
  if (!(USES_FORM_KEYS in Object(Class))) return Class
  const keyed = (form: Form): Form => ({
    ...form,
    key: keys[form.number - 1] ?? keyOf(form),
    ...(form.older === undefined ? {} : { older: { ...form.older, form: keyed(form.older.form) } })
  })
  return Object.defineProperty(Class, 'form', { value: keyed(Class.form!), configurable: true, writable: true })
}
