/**
 * Varies the values of a history, but not its keys, so that its calls still meet. Generated amounts are round, so a share of one rarely
 * leaves a remainder that code could lose. Generated contents are short names, so code that mistakes an empty string for a missing
 * one, counts characters as bytes, or treats large values differently would behave like the previous version.
 */
import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { isRecord } from '../invisibility/value-types.ts'
import { type ClientCall, type GroupHistory, listClientCalls } from './group-histories.ts'
import { CONTENT_NAME } from './group-values.ts'

const FACTORS = [7, 37, 137, 313]
/** A number may be a count over which the code loops. The bound is a prime, so that it is not round either. */
const MAX_PRODUCT = 9_973
/** Longer contents are left to the few scripts with large values, because each copy of one costs time. */
const MAX_LENGTH = 2 ** 16

/** @param change receives each scalar with the name of its parameter or field @returns undefined if it has changed no argument */
function withValues(history: GroupHistory, change: (value: Value, name: string) => Value): GroupHistory | undefined {
  let hasChanged = false
  const visit = (value: Value, name: string): Value => {
    if (Array.isArray(value)) return value.map((item) => visit(item, name))
    if (isRecord(value))
      return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, visit(one as Value, field)]))
    const changed = change(value, name)
    hasChanged ||= changed !== value
    return changed
  }
  const vary = (call: ClientCall): ClientCall => {
    const args = call.args.map((one, at) => visit(one, call.method.parameters[at]?.name ?? ''))
    // A version may set a limit on amounts and contents, as on sizes.
    return { ...call, args, isLarge: true }
  }
  const steps = history.steps.map((step) => (step.do === 'call' ? vary(step) : step))
  return hasChanged ? { ...history, steps, reads: history.reads.map(vary) } : undefined
}

/**
 * Multiplies the whole numbers of all calls by one odd factor, so that a payment stays within its deposit. In half of the histories,
 * some parameters and fields keep their numbers, because the code may reject a large quantity or an unknown id.
 */
export function withOddNumbers(history: GroupHistory, draws: Generator): GroupHistory | undefined {
  const factor = draws.pick(FACTORS)
  const share = draws.pick([0.5, 1])
  const isScaled = new Map<string, boolean>()
  return withValues(history, (value, name) => {
    if (typeof value !== 'bigint' && !Number.isInteger(value)) return value
    if (!isScaled.has(name)) isScaled.set(name, draws.chance(share))
    if (!isScaled.get(name) || Number(value) > MAX_PRODUCT) return value
    const product = Math.min(Number(value) * factor, MAX_PRODUCT)
    return typeof value === 'bigint' ? BigInt(product) : product
  })
}

/** Makes the contents of all calls empty, gives them characters of several bytes, or makes them exceed the constants of the code. */
export function withUnusualContents(history: GroupHistory, draws: Generator): GroupHistory | undefined {
  const sizes = listClientCalls(history).flatMap(({ object }) => object.service.known.sizes ?? [])
  const length = Math.max(0, ...sizes.filter((one) => one <= MAX_LENGTH)) + 1
  const change = draws.pick<(text: string) => string>([
    () => '',
    (text) => `${text} é€😀`,
    (text) => text.padEnd(length, '.')
  ])
  return withValues(history, (value, name) =>
    typeof value === 'string' && CONTENT_NAME.test(name) ? change(value) : value
  )
}
