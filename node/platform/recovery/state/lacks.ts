/** Decides which differences an operator's selection covers, and counts them by item (SPEC L57). */
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import { itemOf, type Lack } from '../../../peer/status/applications/recovery-report.ts'
import { MAX_EXAMPLES, toPattern } from '../../rehearsal/findings.ts'

export type Kind = 'missing' | 'blanked' | 'differing'
export type Item = Pick<Lack, 'unit' | 'subject' | 'field'>

/** With more items than this, the names are probably ids. The further ones are counted under one name. */
const MAX_LACKS = 500
const OTHERS = '(further items)'
const SEPARATOR = /[/:]/g

/** Returns a path or a key, and each directory or prefix that contains it. */
export const namesOf = (path: string): string[] => [
  ...path.matchAll(SEPARATOR).map(({ index }) => path.slice(0, index + 1)),
  path
]

export class Lacks {
  readonly selection: Omit<Selection, 'state'>
  readonly #wholes: readonly RegExp[]
  readonly #fields: readonly RegExp[]
  readonly #byItem = new Map<string, Lack>()

  constructor(selection: Omit<Selection, 'state'>) {
    this.selection = selection
    this.#wholes = selection.only.map((one) => toPattern(one, false))
    this.#fields = selection.only.filter((one) => one.includes(' ')).map((one) => toPattern(one, true))
  }

  get all(): Lack[] {
    return [...this.#byItem.values()]
  }

  /** @param names all names under which the subject can be selected */
  selects(names: readonly string[], field?: string): boolean {
    if (this.#wholes.length === 0) return true
    if (names.some((name) => this.#wholes.some((one) => one.test(name)))) return true
    return field !== undefined && names.some((name) => this.#fields.some((one) => one.test(`${name} ${field}`)))
  }

  /** Whether a selected difference of this kind is put back. */
  takes(kind: Kind): boolean {
    return kind !== 'differing' || this.selection.overwrite === true
  }

  /** Returns the present name of an item, if the operator has said that it, or the directory or prefix above it, has another. */
  findRenamed(name: string): string | undefined {
    const names = namesOf(name)
    const [old, present] = this.selection.renamed?.find(([one]) => names.includes(one)) ?? []
    return old === undefined ? undefined : present + name.slice(old.length)
  }

  of(item: Item): Lack {
    const keyOf = (one: Item): string => `${one.unit} ${itemOf(one)}`
    const hasRoom = this.#byItem.size < MAX_LACKS || this.#byItem.has(keyOf(item))
    const named = hasRoom ? item : { unit: item.unit, subject: OTHERS }
    return this.#byItem.getOrInsertComputed(keyOf(named), () => ({
      ...named,
      ...{ of: 0, missing: 0, blanked: 0, differing: 0, returned: 0, edited: 0, doubtful: 0, forbidden: 0 },
      ...{ examples: [], reasons: [] }
    }))
  }

  /** Counts one difference, and returns whether it is to be put back. @param isEdited whether it is a later write */
  note(item: Item, kind: Kind, isEdited: boolean, example: () => string): boolean {
    const lack = this.of(item)
    lack[kind] += 1
    if (lack.examples.length < MAX_EXAMPLES) lack.examples.push(example())
    if (!this.takes(kind)) return false
    if (isEdited) lack.edited += 1
    return !isEdited
  }

  forbid(item: Item, reason: string): void {
    const lack = this.of(item)
    lack.forbidden += 1
    if (lack.reasons.length < MAX_EXAMPLES && !lack.reasons.includes(reason)) lack.reasons.push(reason)
  }
}
