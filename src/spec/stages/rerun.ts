/** Checks whether a transform function produces the same state when it is run again after a crash. */
import { keyOf, same } from '../model/deep-equality.ts'
import { eraseNames, OpaqueTexts } from '../model/opaque.ts'

export interface RerunConditions {
  /** Runs a transform function with the same random numbers and clock on every run, so that generated ids and dates match. */
  repeatably?<Result>(run: () => Promise<Result>): Promise<Result>
  /** Matches strings, such as generated ids, that are allowed to differ between the runs. */
  opaque?: RegExp | undefined
}

export function isSameButFor(opaque: RegExp | undefined, one: unknown, other: unknown): boolean {
  if (same(one, other)) return true
  if (opaque === undefined) return false
  const erased = (value: unknown) => eraseNames(keyOf(new OpaqueTexts(opaque).named(value)))
  return erased(one) === erased(other)
}
