/**
 * Tests the round-trip laws of a form on sample values (SPEC V15). A form that breaks a law would change entries that no caller
 * has written, or would return different results before and after an upgrade.
 */

import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { asynchronous, isAsync } from '../conversions/author-functions.ts'
import { formatValue } from '../conversions/plain-value.ts'
import { Conversion, type StateForm } from './form.ts'

export interface FormReport {
  /** The number of values that were tested. */
  tried: number
  /** A message for each violated law, with the value that violates it. */
  broken: string[]
  /**
   * Older values that change when they are converted to the newer version and back. Older callers still read back exactly what
   * they wrote.
   */
  changed: string[]
  /** The prefixes whose conversions could not be tested because there are no sample values. */
  untried: string[]
}

/** Sample entries of one version, on which a form is tested. */
export type KnownEntries = Iterable<readonly [key: string, value: Value]>

export interface GeneratedValues {
  /** Replaces the exact comparison. */
  isSame(found: Value, wanted: Value): boolean
}

/** The maximum number of findings of each kind. A few are enough to locate the mistake. */
const MAX_REPORTED = 3
/** The maximum number of values per prefix and version. It is small because pairs of values are tested as well. */
const MAX_VALUES = 30

/** Tests the laws for one key prefix, and adds its findings to a shared report. */
class Laws {
  readonly report: FormReport
  readonly #newer: Conversion
  readonly #older: Conversion
  readonly #name: string
  readonly #generated: GeneratedValues | undefined

  constructor(form: StateForm, name: string, report: FormReport, generated: GeneratedValues | undefined) {
    this.#generated = generated
    this.#newer = new Conversion(form, 'newer')
    this.#older = new Conversion(form, 'older')
    this.#name = name
    this.report = report
  }

  /** Tests the given entries of both versions. Both lists use the keys of the newer version. */
  try(older: readonly (readonly [string, Value])[], newer: readonly (readonly [string, Value])[]): void {
    const made = older.map(([key, value]) => [key, this.#from(key, value)] as const)
    for (const [key, value] of [...newer, ...made]) {
      if (value === undefined) continue
      const back = this.#to(key, value)
      const again = this.#from(key, back, value)
      if (this.#differs(again, value))
        this.#reportBroken(
          `from(to(n), n) must be n, but for n = ${formatValue(value)} it is ${formatValue(again)}; "from" must use "last" to restore whatever "to" drops or changes`
        )
    }
    for (const [at, [key, value]] of older.entries()) {
      const next = made[at]![1]
      const back = next === undefined ? undefined : this.#to(key, next)
      if (back !== undefined && !isDeepStrictEqual(back, value) && this.report.changed.length < MAX_REPORTED)
        this.report.changed.push(
          `'${this.#name}': ${formatValue(value)} becomes ${formatValue(next)}, which converts back to ${formatValue(back)}`
        )
      for (const [other] of older.slice(0, at + 1).entries()) {
        const last = made[other]![1]
        const updated = last === undefined ? undefined : this.#from(key, value, last)
        if (this.#differs(updated, next))
          this.#reportBroken(
            `from(v, from(u)) must be from(v), but for v = ${formatValue(value)} it is ${formatValue(updated)} instead of ${formatValue(next)}; "from" may use "last" only for what the older version cannot represent`
          )
      }
    }
    this.report.tried += older.length + newer.length
  }

  /** Undefined never counts as a difference. It means that the conversion threw an error. */
  #differs(found: Value, wanted: Value): boolean {
    return found !== undefined && wanted !== undefined && !(this.#generated?.isSame ?? isDeepStrictEqual)(found, wanted)
  }

  #from(key: string, value: Value, last?: Value): Value {
    return this.#runConversion('from', () => this.#newer.convert(key, value, last), value)
  }
  #to(key: string, value: Value): Value {
    const place = this.#older.targetKey(key)
    return this.#runConversion('to', () => this.#older.convert(place, value), value)
  }

  #runConversion(which: string, run: () => Value, value: Value): Value {
    try {
      return run()
    } catch (error) {
      if (this.#generated !== undefined) return undefined
      const message = errorMessage(error)
      const isBad = error instanceof Error && error.name === 'BadConversion'
      this.#reportBroken(isBad ? message : `"${which}" throws for ${formatValue(value)}: ${message}`)
      return undefined
    }
  }

  #reportBroken(text: string): void {
    const { broken } = this.report
    const whole = `'${this.#name}': ${text}`
    if (broken.length < MAX_REPORTED && !broken.includes(whole)) broken.push(whole)
  }
}

/**
 * Tests a form on its own examples and on the given entries of both versions.
 * @param generated set if the entries come from generated calls. They may be nonsense, so a conversion may throw on them.
 */
export function tryForm(
  form: StateForm,
  older: KnownEntries = [],
  newer: KnownEntries = [],
  generated?: GeneratedValues
): FormReport {
  const report: FormReport = { tried: 0, broken: [], changed: [], untried: [] }
  const oldEntries = [...older]
  const newEntries = [...newer]
  for (const [name, { was = name, from, to, examples }] of Object.entries(form.entries)) {
    if (from === undefined) continue
    if (isAsync(from) || isAsync(to)) {
      report.broken.push(`'${name}': ${asynchronous(isAsync(from) ? 'from' : 'to')}`)
      continue
    }
    const given = (values: readonly Value[] = []) =>
      generated === undefined ? values.map((value) => [`${name}example`, value] as const) : []
    const known = [
      ...given(examples?.older),
      ...oldEntries.flatMap(([key, value]) =>
        key.startsWith(was) ? [[name + key.slice(was.length), value] as const] : []
      )
    ].slice(0, MAX_VALUES)
    const next = [...given(examples?.newer), ...newEntries.filter(([key]) => key.startsWith(name))].slice(0, MAX_VALUES)
    if (known.length + next.length === 0) report.untried.push(name)
    else new Laws(form, name, report, generated).try(known, next)
  }
  return report
}
