/** Removes users' data from all names in an outcome, by the rules of `public-names.ts`. */
import { type Outcome, unitOf } from './coverage.ts'
import type { Finding } from './findings.ts'
import { withPublicNames } from './public-names.ts'
import type { Place } from './report.ts'

type Names = Pick<Finding, 'subject' | 'fields' | 'files'>

const keyOf = ({ kind, unit, subject, fields, files }: Finding): string =>
  JSON.stringify([kind, unit, subject, fields, files])

/** Returns a finding that has the names of a place, or undefined if the place has only fixed names. */
function asFinding(place: Place): Finding | undefined {
  const unit = unitOf(place)
  const { name: subject, element } = place
  const fields = element === undefined ? [] : [element]
  return (
    unit && { kind: 'changed', after: 'upgrade', unit, subject, fields, count: 0, of: 0, halts: false, examples: [] }
  )
}

/** The tables of software that is installed on the host do not occur in the code. An operator finds their names in the examples. */
function rename(finding: Finding, names: Names): Finding {
  const { unit, subject, examples } = finding
  if (unit !== 'row' || subject === names.subject) return { ...finding, ...names }
  const [first = 'some rows differ', ...others] = examples
  return { ...finding, ...names, examples: [`in the table ${subject}: ${first}`, ...others] }
}

/** Remembers its results, because a rehearsal reports after every step, and a new name requires a search of the code. */
export class OutcomeMask {
  readonly #directories: readonly string[]
  readonly #known = new Map<string, Names>()

  /** @param directories the directories with the code of the versions */
  constructor(directories: readonly string[]) {
    this.#directories = directories
  }

  async apply({ findings, compared, gaps }: Outcome): Promise<Outcome> {
    const named = [...findings, ...[...compared, ...gaps].flatMap((place) => asFinding(place) ?? [])]
    const unknown = named.filter((one) => !this.#known.has(keyOf(one)))
    for (const [at, { subject, fields, files }] of (await withPublicNames(unknown, this.#directories)).entries())
      this.#known.set(keyOf(unknown[at]!), { subject, fields, ...(files === undefined && { files }) })
    const mask = <T extends Place>(place: T): T => {
      const finding = asFinding(place)
      if (finding === undefined) return place
      const { subject: name, fields } = this.#known.get(keyOf(finding))!
      return { ...place, name, ...(place.element !== undefined && { element: fields[0] ?? '*' }) }
    }
    // Several fields of one subject may get the same mask. Their findings are about the same rows, so they must not be added up.
    const alike = Map.groupBy(findings, (one) => {
      if (one.kind !== 'changed' && one.kind !== 'constraint') return one
      return JSON.stringify([one.after, one.excuse, keyOf({ ...one, fields: this.#known.get(keyOf(one))!.fields })])
    })
    const largest = [...alike.values()].map((some) => some.toSorted((a, b) => b.count - a.count)[0]!)
    return {
      findings: largest.map((one) => rename(one, this.#known.get(keyOf(one))!)),
      compared: compared.map(mask),
      gaps: gaps.map(mask)
    }
  }
}
