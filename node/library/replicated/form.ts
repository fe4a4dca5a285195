/** Describes how the values of a replicated class differ from one version to the next (SPEC E10). */

/** The format in which one version of a class stores its values. */
export interface Form<State = any> {
  /** The form's position among the forms of the class, starting at 1. A rolled-back form and its replacement have the same number. */
  readonly number: number
  /** The key under which values in this form are stored. It is assigned by `pack`. @default the form's number */
  readonly key?: string
  readonly older?: FormChange<State, any> & { readonly form: Form }
}

export interface FormChange<State, Older> {
  /**
   * Converts a value that the older version wrote. `last` is this version's previous value, including the fields that the older
   * version lacks.
   */
  from(value: Older, last: State | undefined): State
  /** Converts a value to the format of the older version. */
  to(value: State): Older
  /**
   * The version that first stored values in this form. Set it when `pack` cannot tell whether edited conversions are a bug fix
   * or a new form.
   * @default determined by `pack`
   */
  since?: number
}

/** The initial form, for a class whose value format has never changed. */
export const firstForm: Form = { number: 1 }

/** Declares the form of a version that stores its values differently from the previous version. */
export function nextForm<State, Older>(older: Form<Older>, change: FormChange<State, Older>): Form<State> {
  return { number: older.number + 1, older: { form: older, ...change } }
}

export const formKey = ({ key, number }: Form): string => key ?? String(number)

/** Returns a form and all its predecessors, oldest first. */
export const lineageOf = (form: Form): Form[] => [...(form.older === undefined ? [] : lineageOf(form.older.form)), form]
