/** Decides which differences an operator's selection covers, and counts them by item (SPEC L57). */
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import { itemOf, type Lack } from '../../../peer/status/applications/recovery-report.ts'
import { MAX_EXAMPLES, toPattern } from '../../rehearsal/findings.ts'

export type Kind = 'missing' | 'blanked' | 'differing'
/** Why a selected difference is not put back: it is a later write, or its id may belong to a later item. */
export type Stays = 'edited' | 'doubtful' | undefined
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

interface Pattern {
  item: string
  whole: RegExp
  field: RegExp
  /** It matches the part before the first space. */
  subject: RegExp
}

function matches(pattern: Pattern, name: string, field?: string): boolean {
  if (pattern.whole.test(name)) return true
  return field !== undefined && pattern.item.includes(' ') && pattern.field.test(`${name} ${field}`)
}

const isOfField = ({ item, subject }: Pattern, name: string): boolean =>
  item.startsWith(`${name} `) || subject.test(name)

export class Lacks {
  readonly selection: Omit<Selection, 'state'>
  /** The selected items that the earlier state is not yet known to have. Those that remain are probably mistyped. */
  readonly unmatched: Set<Pattern>
  readonly #patterns: readonly Pattern[]
  readonly #byItem = new Map<string, Lack>()

  constructor(selection: Omit<Selection, 'state'>) {
    this.selection = selection
    this.#patterns = selection.only.map((item) => ({
      item,
      whole: toPattern(item, false),
      field: toPattern(item, true),
      subject: toPattern(item.split(' ')[0]!, false)
    }))
    this.unmatched = new Set(this.#patterns)
  }

  get all(): Lack[] {
    return [...this.#byItem.values()]
  }

  /** @param names all names under which the subject can be selected */
  selects(names: readonly string[], field?: string): boolean {
    return this.#patterns.length === 0 || this.#patterns.some((one) => names.some((name) => matches(one, name, field)))
  }

  /** Whether a subject or any field of it may be selected. */
  touches(names: readonly string[]): boolean {
    return this.selects(names) || this.#patterns.some((one) => names.some((name) => isOfField(one, name)))
  }

  /** Whether a field tells if an item is still the same one. It does not if the operator has said that its values are wrong. */
  isEvidence(names: readonly string[], field: string): boolean {
    const { overwrite, ids } = this.selection
    return overwrite !== true || ids !== undefined || this.selects(names) || !this.selects(names, field)
  }

  /** Notes that the earlier state has a subject. @param fields its fields, unless it may have any */
  know(names: readonly string[], fields?: readonly string[]): void {
    const isMeant = (pattern: Pattern, name: string): boolean =>
      fields?.some((field) => matches(pattern, name, field)) ?? (matches(pattern, name) || isOfField(pattern, name))
    for (const pattern of this.unmatched)
      if (names.some((name) => isMeant(pattern, name))) this.unmatched.delete(pattern)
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
      ...{ examples: [], leftExamples: [], reasons: [] }
    }))
  }

  /** A preview must not mix what returns with what stays. */
  examplesOf(lack: Lack, isLeft: boolean): string[] {
    return isLeft && this.#patterns.length > 0 ? lack.leftExamples : lack.examples
  }

  /** Counts one difference, and returns whether it is to be put back. */
  note(item: Item, kind: Kind, stays: Stays, example: () => string): boolean {
    const lack = this.of(item)
    lack[kind] += 1
    const examples = this.examplesOf(lack, stays !== undefined || !this.takes(kind))
    if (examples.length < MAX_EXAMPLES) examples.push(example())
    if (!this.takes(kind)) return false
    if (stays !== undefined) lack[stays] += 1
    return stays === undefined
  }

  forbid(item: Item, reason: string): void {
    const lack = this.of(item)
    lack.forbidden += 1
    if (lack.reasons.length < MAX_EXAMPLES && !lack.reasons.includes(reason)) lack.reasons.push(reason)
  }
}
