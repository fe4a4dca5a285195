/**
 * Tells the values that a release has blanked from those that a service clears in ordinary use (SPEC L58). Locks and tokens are cleared
 * all the time, and no name says which columns hold them. The rest of a row does, so this looks at a sample of whole rows or entries.
 */
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { columnsOf, ROOT } from '../../rehearsal/responses/fields.ts'

export const SAMPLE_SIZE = 2_000
/** Fewer rows than this show no pattern. */
export const LEAST_ROWS = 3

/** The values of a row or an entry as strings, by column or field. A blank value is the empty string. */
export type Values = ReadonlyMap<string, string>

export interface Pair {
  was: Values
  now: Values
}

/** Returns the values of an entry. A list that has become empty is not blank, because its items are merely gone. */
export function valuesOf(entry: unknown): Values {
  const format = (one: unknown): string => {
    if (one instanceof Date) return String(one.getTime())
    return typeof one === 'object' && one !== null ? keyOf(one) : String(one ?? '')
  }
  return new Map([...columnsOf(entry)].map(([path, all]) => [path, all.map(format).filter(Boolean).join()]))
}

/** A date, or a Unix time in seconds or a smaller unit. */
const TIME = /^(\d{4}-\d\d-\d\d|\d{10,19}(\.\d+)?$)/

/** Whether a value has changed as it does with any write, including a faulty one. That holds for `updated_at` and for a row's version. */
function isStamp(was: string, now: string): boolean {
  if (TIME.test(was) && TIME.test(now)) return true
  return Number(was) > 0 && Number(now) === Number(was) + 1
}

const read = (values: Values, name: string): string => values.get(name) ?? ''
const isWithin = (name: string, field: string): boolean =>
  field === ROOT || name === field || name.startsWith(`${field}.`) || name.startsWith(`${field}[`)

class Blanks {
  readonly all: readonly Pair[]
  readonly #sample: readonly Pair[]
  readonly #field: string
  readonly #others: readonly string[]

  constructor(sample: readonly Pair[], field: string) {
    this.#sample = sample
    this.#field = field
    this.all = sample.filter(({ was, now }) => this.#valueIn(was) !== '' && this.#valueIn(now) === '')
    const names = new Set(this.all.flatMap(({ was, now }) => [...was.keys(), ...now.keys()]))
    this.#others = [...names].filter((name) => !isWithin(name, field))
  }

  #valueIn(values: Values): string {
    return [...values].flatMap(([name, value]) => (isWithin(name, this.#field) && value) || []).join()
  }

  #varies(pick: (was: Values) => string): boolean {
    return new Set(this.all.map(({ was }) => pick(was))).size > 1
  }

  /** Lists the rows that have the value in another column. One that has always had the same constant proves nothing. */
  listMoved(): Pair[] {
    const varies = this.#varies((was) => this.#valueIn(was))
    return this.all.filter(({ was, now }) => {
      const value = this.#valueIn(was)
      return this.#others.some((name) => read(now, name) === value && (varies || read(was, name) !== value))
    })
  }

  /** Lists the rows that have kept nothing that told them apart. A queue that runs empty gives the same ids to later jobs. */
  listReplaced(): Pair[] {
    const telling = this.#others.filter((name) => this.#varies((was) => read(was, name)))
    return this.all.filter(({ was, now }) => {
      const names = telling.filter((name) => read(was, name) !== '' && read(now, name) !== '')
      const lasting = names.filter((name) => !isStamp(read(was, name), read(now, name)))
      const isKept = (name: string): boolean => read(was, name) === read(now, name)
      return lasting.length > 0 && !names.some(isKept)
    })
  }

  /** Lists the rows that have passed together from one state into another, as jobs do from "running" to "done". */
  listFinished(): Pair[] {
    // A column that the release has added says nothing about ordinary use.
    const names = this.#others.filter((name) => this.#sample.some(({ was }) => was.has(name)))
    return names.flatMap((name) => {
      const changed = this.all.filter(({ was, now }) => ![read(was, name), ''].includes(read(now, name)))
      const alike = Map.groupBy(changed, ({ was }) => read(was, name)).values()
      const shared = [...alike].filter(({ length }) => length >= LEAST_ROWS).flat()
      return shared.filter(({ was, now }) => this.#needsNoValue(name, read(was, name), read(now, name)))
    })
  }

  /** The rows that the old version has left in a state show whether that state goes with a blank value. Any time of completion is one state. */
  #needsNoValue(name: string, from: string, to: string): boolean {
    const isInState = (value: string): boolean => (from === '' ? value !== '' : value === to)
    const precedents = this.#sample.filter(({ was }) => isInState(read(was, name)))
    if (precedents.length === 0) return !isStamp(from, to)
    return precedents.every(({ was }) => this.#valueIn(was) === '')
  }
}

/** How many rows or entries have lost a value, and how many of them have no ordinary cause. */
export interface BlankCounts {
  blanked: number
  unexplained: number
}

/**
 * @param sample the earlier rows or entries that still exist, without their keys
 * @param stride how many of them each one stands for
 */
export function countBlanks(sample: readonly Pair[], stride: number, field = ROOT): BlankCounts {
  const blanks = new Blanks(sample, field)
  const explained = new Set([...blanks.listMoved(), ...blanks.listReplaced(), ...blanks.listFinished()])
  return { blanked: stride * blanks.all.length, unexplained: stride * (blanks.all.length - explained.size) }
}
