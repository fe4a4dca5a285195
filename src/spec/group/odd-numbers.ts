/** Varies the numbers of a history. Generated amounts are round, so a share of one rarely leaves a remainder that code could lose. */
import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { isRecord } from '../invisibility/value-types.ts'
import type { ClientCall, GroupHistory } from './group-histories.ts'

const FACTORS = [7, 37, 137, 313]
/** A number may be a count over which the code loops. The bound is a prime, so that it is not round either. */
const MAX_PRODUCT = 9_973

/**
 * Multiplies the whole numbers of all calls by one odd factor, so that a payment stays within its deposit. In half of the histories,
 * some parameters and fields keep their numbers, because the code may reject a large quantity or an unknown id.
 */
export function withOddNumbers(history: GroupHistory, draws: Generator): GroupHistory {
  const factor = draws.pick(FACTORS)
  const share = draws.pick([0.5, 1])
  const isScaled = new Map<string, boolean>()
  const scale = (value: Value, name: string): Value => {
    if (Array.isArray(value)) return value.map((item) => scale(item, name))
    if (isRecord(value))
      return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, scale(one as Value, field)]))
    if (typeof value !== 'bigint' && !Number.isInteger(value)) return value
    if (!isScaled.has(name)) isScaled.set(name, draws.chance(share))
    if (!isScaled.get(name) || Number(value) > MAX_PRODUCT) return value
    const product = Math.min(Number(value) * factor, MAX_PRODUCT)
    return typeof value === 'bigint' ? BigInt(product) : product
  }
  const vary = (call: ClientCall): ClientCall => {
    const args = call.args.map((one, at) => scale(one, call.method.parameters[at]?.name ?? ''))
    // A version may set a limit on amounts, as on sizes.
    return { ...call, args, isLarge: true }
  }
  const steps = history.steps.map((step) => (step.do === 'call' ? vary(step) : step))
  return { ...history, steps, reads: history.reads.map(vary) }
}
