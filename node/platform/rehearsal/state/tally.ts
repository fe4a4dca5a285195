/** Collects the entries or files that differ, without keeping more than a few examples. */
import { explainError, type Outcome, placeOf, type Why } from '../coverage.ts'
import { type Finding, MAX_EXAMPLES, type Unit } from '../findings.ts'
import type { Gap } from '../report.ts'
import { groupOf, namedPaths, ROOT } from '../responses/fields.ts'
import type { Inventory } from './inventory.ts'
import { type Change, judgeChange } from './loss-table.ts'

/** An operator has to read and accept each finding. Further paths of a subject count as the value as a whole. */
const MAX_PATHS = 8

export class Tally {
  readonly #findings = new Map<string, Finding>()
  readonly #paths = new Map<string, Set<string>>()
  readonly #gaps = new Map<string, Gap>()
  readonly #sizes: ReadonlyMap<string, number>
  readonly #unit: Unit

  constructor({ collections }: Inventory, unit: Unit) {
    this.#sizes = new Map(collections.flatMap((one) => (one.unit === unit ? [[one.name, one.count]] : [])))
    this.#unit = unit
  }

  /** The outcome, once every entry or file has been visited. */
  get outcome(): Outcome {
    const compared = [...this.#sizes.keys()].map((name) => placeOf(this.#unit, name))
    return { findings: [...this.#findings.values()], compared, gaps: [...this.#gaps.values()] }
  }

  skip(group: string, why: Why & Pick<Gap, 'element'>): void {
    const name = this.#sizes.has(group) ? group : ''
    this.#gaps.set(`${why.reason} ${name}`, { ...placeOf(this.#unit, name), ...why })
  }

  /** Compares one entry or file, so that an error does not affect the others. */
  attempt(group: string, compare: () => void): void {
    try {
      compare()
    } catch (error) {
      this.skip(group, explainError(error))
    }
  }

  /** Each path has a finding of its own, so that its id does not depend on what else differs on this host. */
  add(change: Change, group: string, example: () => string, paths: readonly string[] = []): void {
    const named = namedPaths(paths)
    const findings = (named.length === 0 ? [ROOT] : named).map((path) => this.#findingOf(change, group, path))
    for (const finding of new Set(findings)) {
      finding.count += 1
      delete finding.files
      if (finding.examples.length < MAX_EXAMPLES) finding.examples.push(example())
    }
  }

  /** Adds a file as a whole. @param what completes the sentence "the file NAME" */
  addFile(change: Change, file: string, what: string, more?: { emptied: 1 }): void {
    const finding = this.#findingOf(change, groupOf(file), ROOT)
    const { count, files = [], emptied = 0 } = finding
    const example = `the file ${file} ${what}`
    this.add(change, groupOf(file), () => example)
    if (more !== undefined) finding.emptied = emptied + 1
    const isListed = files.length === count && count < MAX_EXAMPLES
    if (isListed) finding.files = [...files, { subject: file, examples: [example], ...more }]
  }

  addEmptied(file: string): void {
    this.addFile('overwritten', file, 'was emptied', { emptied: 1 })
  }

  #findingOf(change: Change, group: string, path: string): Finding {
    // A store with too many prefixes has a single collection.
    const subject = this.#unit === 'file' || this.#sizes.has(group) ? group : ''
    const paths = this.#paths.getOrInsertComputed(subject, () => new Set<string>())
    if (path !== ROOT && paths.size < MAX_PATHS) paths.add(path)
    const fields = paths.has(path) ? [path] : []
    const key = [change, subject, ...fields].join('\n')
    const observed = { subject, unit: this.#unit, count: 0, of: this.#sizes.get(subject) ?? 0 }
    return this.#findings.getOrInsertComputed(key, () => judgeChange(change, { ...observed, fields }))
  }
}
