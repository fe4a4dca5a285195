/**
 * Limits the number of intermediate values that an entry keeps for a newer form while older versions write to the entry (SPEC
 * E10).
 *
 * The newer version converts these values in order, so that an element that was removed and added again does not regain its old
 * fields. The writer cannot run that conversion, because it has only the older code. However, an intermediate value affects the
 * result only if it lacks a part that was present in the first value and that reappears in a later value. All other
 * intermediate values can be dropped.
 */
import { serialize } from 'node:v8'
import type { Value } from '../../../src/versions/author-api.ts'

/** The maximum number of intermediate values. It is limited because they are sent with every change of the key. */
export const MAX_PASSED = 100
const MAX_PASSED_BYTES = 256 * 1024
/**
 * A list of at most this many values may exceed `MAX_PASSED_BYTES`. It is subject to the higher limit `MAX_FEW_BYTES` instead,
 * which ensures that the entry still fits into a call.
 */
const FEW_PASSED = 16
const MAX_FEW_BYTES = 1024 * 1024

function fits(values: readonly Value[]): boolean {
  if (values.length > MAX_PASSED) return false
  return (
    values.length <= 1 || serialize(values).length <= (values.length > FEW_PASSED ? MAX_PASSED_BYTES : MAX_FEW_BYTES)
  )
}

/**
 * Drops intermediate values until the rest fit within the limits. If they already fit, they are returned unchanged.
 * @param values the intermediate values, oldest first
 * @param present the current value, which follows them
 */
export function thinned(values: Value[], present: Value): Value[] {
  if (fits(values)) return values
  const [first, ...later] = values
  // The parts of the first value that are present in every value kept so far.
  const intact = listParts(first)
  const lacksMore = (value: Value): boolean => {
    const parts = listParts(value)
    const { size } = intact
    for (const part of intact) if (!parts.has(part)) intact.delete(part)
    return intact.size < size
  }
  lacksMore(present)
  let kept = later.toReversed().filter(lacksMore).reverse()
  // If there are still too many values, drop the oldest. As a result, elements that were re-added long ago regain their old
  // fields, but no field is lost.
  while (!fits([first, ...kept])) kept = kept.slice(Math.ceil(kept.length / 4))
  return [first, ...kept]
}

/**
 * Returns a signature for each field and element of a value. Array elements are listed both with and without their index,
 * because a conversion may match them either way.
 */
function listParts(value: Value): Set<string> {
  const parts = new Set<string>()
  const counts = new Map<string, number>()
  const add = (part: string): void => {
    const count = (counts.get(part) ?? 0) + 1
    counts.set(part, count)
    parts.add(`${count} ${part}`)
  }
  const visit = (one: Value, path: string, shape: string): void => {
    add(shape)
    if (Array.isArray(one)) for (const [at, element] of one.entries()) visit(element, `${path}[${at}]`, `${shape}[]`)
    else if (typeof one === 'object' && one !== null && !(one instanceof Date || one instanceof Uint8Array))
      for (const [name, field] of Object.entries(one)) visit(field, `${path}.${name}`, `${shape}.${name}`)
    else {
      const text = typeof one === 'object' ? serialize(one).toString('base64') : `${typeof one} ${one}`
      add(`${shape}=${text}`)
      if (path !== shape) add(`${path}=${text}`)
    }
  }
  visit(value, '', '')
  return parts
}
