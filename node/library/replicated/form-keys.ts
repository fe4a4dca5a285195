/**
 * Identifies the forms of replicated classes (SPEC E10). `pack` uses this module to read a class's forms, and to assign each
 * form the key under which its values are stored.
 */
import { type Form, formKey, lineageOf } from './form.ts'

/** Marks classes that store values under form keys. Code packed by earlier releases uses form numbers instead. */
export const USES_FORM_KEYS = Symbol.for('upstart-peer/replicated/uses-form-keys')

/** The information that `pack` needs about one form of a class. */
export interface FormFacts {
  key: string
  since: number | undefined
  /** The source code of `from` and `to`, which is used to detect edits. */
  code: string
}

export interface ReplicatedFacts {
  usesKeys: boolean
  /** The forms, oldest first. */
  forms: FormFacts[]
}

/**
 * Returns the key for a form that a version introduces. The key is a number that is higher than any form number. With any other
 * key, code packed by earlier releases would not preserve the values of a form that it does not know.
 */
export const newFormKey = (version: number, number: number): string => String(version * 1000 + number)

interface WithForm {
  form?: Form
  methods?: object
}

/** Describes the forms of a class. Returns undefined if the class is not replicated. */
export function replicatedFactsOf(Class: WithForm): ReplicatedFacts | undefined {
  const { form, methods } = Class
  if (typeof form?.number !== 'number' || !Object.hasOwn(Object(methods), 'replicaVote')) return undefined
  const usesKeys = USES_FORM_KEYS in Class
  const forms = lineageOf(form).map((one) => ({
    key: usesKeys ? formKey(one) : String(one.number),
    since: one.older?.since,
    code: one.older === undefined ? '' : `${one.older.from}\n${one.older.to}`
  }))
  return { usesKeys, forms }
}

/**
 * Assigns keys to the forms of a class.
 * @param Class a subclass created by `pack`
 * @param keys the keys, starting with the key of the oldest form
 */
export function withFormKeys<Class extends WithForm>(Class: Class, keys: readonly string[]): Class {
  if (!(USES_FORM_KEYS in Object(Class))) return Class
  const keyed = (form: Form): Form => ({
    ...form,
    key: keys[form.number - 1] ?? formKey(form),
    ...(form.older === undefined ? {} : { older: { ...form.older, form: keyed(form.older.form) } })
  })
  return Object.defineProperty(Class, 'form', { value: keyed(Class.form!), configurable: true, writable: true })
}
