/** Finds the fields that the forms of an HTML page no longer submit. Users of such a form lose what they would have entered. */
import type { Page, PageForm } from './page.ts'

/** Repeated fields are numbered, as in "items-3-price", and their number depends on the data. */
const withoutNumbers = (name: string): string => name.replaceAll(/\d+/g, '*')

const namesIn = (forms: readonly PageForm[]): Set<string> =>
  new Set(forms.flatMap(({ fields }) => fields.map(withoutNumbers)))

/** A form is compared with the most similar form that has the same action. If there is none, its fields may be in any form. */
function findLostIn(form: PageForm, after: readonly PageForm[]): string[] {
  const alike = after.filter(({ action }) => action === form.action)
  const candidates = alike.length === 0 ? [namesIn(after)] : alike.map((one) => namesIn([one]))
  const wanted = [...namesIn([form])]
  const missing = candidates.map((names) => wanted.filter((one) => !names.has(one)))
  return missing.reduce((fewest, some) => (some.length < fewest.length ? some : fewest))
}

/** @param old the pages that the old version returned for one request. A name that only some of them have is random. */
export function findLostFields(old: readonly Page[], after: readonly PageForm[]): string[] {
  const lost = new Set(old[0]!.forms.flatMap((form) => findLostIn(form, after)))
  const runs = old.map(({ forms }) => namesIn(forms))
  return [...lost].filter((name) => runs.every((names) => names.has(name)))
}

/**
 * Finds the hidden fields that have only been renamed, as Next.js renames one in each build. Such a field has a new name with its old
 * value, in a form with the same action. No user enters anything there.
 * @returns the old names, by the new ones
 */
export function findRenamedFields(old: readonly Page[], after: Page): Map<string, string> {
  const listHidden = (page: Page, other: Page) => {
    const known = new Set(other.forms.flatMap(({ fields }) => fields))
    const all = page.forms.flatMap(({ action, hidden }) =>
      [...hidden].map(([name, value]) => [name, JSON.stringify([action, value])] as const)
    )
    return [...new Map(all)].filter(([name]) => !known.has(name))
  }
  const isSteady = (name: string): boolean => old.every(({ forms }) => forms.some(({ hidden }) => hidden.has(name)))
  const added = Map.groupBy(listHidden(after, old[0]!), ([, place]) => place)
  const renamed = new Map<string, string>()
  for (const [name, place] of listHidden(old[0]!, after).filter(([one]) => isSteady(one))) {
    const [successor] = added.get(place)?.shift() ?? []
    if (successor !== undefined) renamed.set(successor, name)
  }
  return renamed
}
