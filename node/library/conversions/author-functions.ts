/**
 * Calls the functions that authors supply for a form, and enforces the rules for them (SPEC V15).
 *
 * A conversion runs on every read, on every peer, and again in the migration. Its result must therefore be a plain value that
 * depends only on its arguments. The arguments and the result are copied, so that a conversion can neither modify a stored
 * value nor share an object between entries.
 */

import { channel } from 'node:diagnostics_channel'
import { errorMessage } from '../../../src/error-codes.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { describeInexact, findInexact, fixForInexact } from '../../../src/versions/exact-values.ts'
import { type Circumstances, watched } from './chance.ts'
import { copied, isAbandonedPromise } from './plain-value.ts'
import { isSame } from './same-value.ts'

/** Thrown when a conversion itself is invalid, regardless of the value that it is given. */
export class BadConversion extends TypeError {
  override name = 'BadConversion'
}

/** Conversion errors are published on this channel, so that the check sees them even if the class catches them. */
const failures = channel('upstart-peer:conversion-failed')

export function published<Failure>(error: Failure): Failure {
  failures.publish(error)
  return error
}

export type Convert = (value: any, last?: any, name?: any) => any

/**
 * Two very different clock readings and random numbers. Date libraries often read the clock without using it, so a conversion
 * that reads the clock is rejected only if its result changes at these extremes.
 */
const EXTREMES: readonly Circumstances[] = [
  { nowMs: Date.UTC(1971, 0, 2, 3, 4, 5, 6), random: 0 },
  { nowMs: Date.UTC(2171, 6, 20, 15, 44, 35, 789), random: 1 - Number.EPSILON }
]
/**
 * Running a conversion twice exposes counters and other sources of nondeterminism that are not monitored. This is done for the
 * first `REPEATED` calls, and then for one call in every `REPEATED`.
 */
const REPEATED = 64

const STABLE_VALUES =
  'compute the value from the entry or its key, or return a fixed placeholder and replace it in the "start" method of the new class'

export const asynchronous = (which: string): string =>
  `"${which}" returns a promise, but conversions must be synchronous; remove "async", and do slow work in a hand-written "transform"`

const checked = new WeakMap<Convert, Convert>()

/** Wraps a conversion so that it throws BadConversion when it breaks a rule. @param which the name of the conversion in error messages */
export function checkedConversion(convert: Convert, which: string): Convert {
  const known = checked.get(convert)
  if (known !== undefined) return known
  let calls = 0
  /**
   * Once this flag is set, every call fails. Without the flag, most later calls would succeed, because they are run only once
   * and the difference would go unnoticed.
   */
  let isUnstable = false
  const unstable = (why: string) => new BadConversion(`"${which}" ${why}, so each read would differ; ${STABLE_VALUES}`)
  const converted: Convert = (value, last, name) => {
    const run = (circumstances?: Circumstances) => {
      const own = copied(value)
      const ownLast = copied(last)
      const [result, source] = watched(() => convert(own, ownLast, name), circumstances)
      return { result: checkedResult(result, which, [value, last]), source }
    }
    const { result, source } = run()
    const differs = (circumstances?: Circumstances): boolean => !isSame(run(circumstances).result, result)
    if (source === 'random numbers of "crypto"' || (source !== null && EXTREMES.some(differs)))
      throw unstable(`uses ${source}`)
    calls += 1
    if (calls < REPEATED || calls % REPEATED === 0) isUnstable ||= differs()
    if (isUnstable) throw unstable('returns different values for the same arguments')
    return result
  }
  const guarded: Convert = (value, last, name) => {
    try {
      return converted(value, last, name)
    } catch (error) {
      throw published(error)
    }
  }
  checked.set(convert, guarded)
  return guarded
}

/** Returns a copy of the result after checking that the store can keep it. @param given the arguments of the conversion */
function checkedResult(result: unknown, which: string, given: readonly Value[]): Value {
  if (isAbandonedPromise(result)) throw new BadConversion(asynchronous(which))
  const found = findInexact(result)
  // Code packed by earlier releases may write values that the store does not preserve exactly. A conversion that merely passes
  // such a value through is not at fault.
  if (found === undefined || given.some((one) => findInexact(one)?.what === found.what)) return copied(result)
  throw new BadConversion(
    `"${which}" returns ${describeInexact(found)}, which the store cannot keep; ${fixForInexact(found)}`
  )
}

export const ASYNCHRONOUS_VALID =
  '"valid" returns a promise, but its result is needed before the write is committed; remove "async"'

/** Calls a class's `valid` method with a copy of an entry. @returns the reason for rejecting the entry, or undefined if it is accepted */
export function refusalBy(
  valid: (key: string, value: Value) => unknown,
  key: string,
  value: Value
): string | undefined {
  let result: unknown
  try {
    result = valid(key, copied(value))
  } catch (error) {
    return errorMessage(error)
  }
  if (isAbandonedPromise(result)) throw new BadConversion(ASYNCHRONOUS_VALID)
  if (typeof result === 'string') return result
  if (result instanceof Error) return result.message
  return result === undefined || result === null || result ? undefined : 'this version does not accept it'
}

/** Whether a function is declared `async`. This can be detected even when there is no sample value to call it with. */
export const isAsync = (run: unknown): boolean => Object.prototype.toString.call(run) === '[object AsyncFunction]'
