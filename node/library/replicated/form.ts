/** How the values of a replicated class differ from version to version (SPEC E10). */

/** How a version of a class writes its values. */
export interface Form<State = any> {
  /** Its position among the forms of the class, from 1. A form that was rolled back and its successor have the same number. */
  readonly number: number
  /** The name under which its values are stored, which `pack` assigns. @default its number */
  readonly key?: string
  readonly older?: FormChange<State, any> & { readonly form: Form }
}

export interface FormChange<State, Older> {
  /** Converts a value that the older version wrote. `last` is this version's previous value, with the fields that the older version lacks. */
  from(value: Older, last: State | undefined): State
  /** Converts a value to what the older version reads. */
  to(value: State): Older
  /**
   * The version that first stored values in this form. State it when `pack` cannot tell whether edited conversions are a correction
   * or a different form. @default `pack` works it out
   */
  since?: number
}

/** The form of a class that has not changed its values yet. */
export const firstForm: Form = { number: 1 }

/** The form of a version that writes its values differently than the version before. */
export function nextForm<State, Older>(older: Form<Older>, change: FormChange<State, Older>): Form<State> {
  return { number: older.number + 1, older: { form: older, ...change } }
}

export const keyOf = ({ key, number }: Form): string => key ?? String(number)

/** A form and all forms before it, the first form first. */
export const lineageOf = (form: Form): Form[] => [...(form.older === undefined ? [] : lineageOf(form.older.form)), form]
