/** Reads a specification's descriptions of the values that the code generates, such as ids and timestamps. */
import { modelled } from './model.ts'
import { type Forms, patternForm, sameForms } from './opaque.ts'
import type { MadeUp, MadeUpForm, Specification } from './specification.ts'

/** Returns the formats of the generated values. The list is empty if the specification declares none. */
export const formsOf = ({ opaque, madeUp = [] }: Specification): Forms[] => [
  ...madeUp.map(formsFrom),
  ...(opaque === undefined ? [] : [sameForms(opaque)])
]

const formsFrom = ({ old, new: next, mayRepeat = false }: MadeUp, at: number): Forms => ({
  old: formFrom(old, `madeUp[${at}].old`),
  new: formFrom(next, `madeUp[${at}].new`),
  mayRepeat
})

function formFrom(form: RegExp | MadeUpForm, title: string): MadeUpForm {
  if (form instanceof RegExp) return patternForm(form)
  return {
    read: (value) => modelled(`${title}.read`, (one) => form.read(one), [value]),
    write: (text) => modelled(`${title}.write`, (one) => form.write(one), [text])
  }
}
