/** The comparison by which forms decide whether a conversion reproduces a value exactly. */
import type { Value } from '../../../src/versions/author-api.ts'

/** Whether two values are indistinguishable to a caller. Unlike deep equality, this also compares the order of fields. */
export function isSame(a: Value, b: Value): boolean {
  if (Object.is(a, b)) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (a instanceof Date || b instanceof Date)
    return a instanceof Date && b instanceof Date && Object.is(a.getTime(), b.getTime())
  if (a instanceof Uint8Array || b instanceof Uint8Array)
    return a instanceof Uint8Array && b instanceof Uint8Array && Buffer.compare(a, b) === 0
  if (Array.isArray(a) !== Array.isArray(b)) return false
  const fields = Object.entries(a)
  const others = Object.entries(b)
  return (
    fields.length === others.length &&
    fields.every(([name, value], at) => name === others[at]![0] && isSame(value, others[at]![1]))
  )
}
