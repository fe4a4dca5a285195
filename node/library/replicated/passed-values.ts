/**
 * Bounds the values that an entry keeps for a newer form while older versions write (SPEC E10).
 *
 * The newer version converts these values one after the other, so that an element that was removed and added again does not get its
 * earlier fields back. The writer cannot run that conversion, since it has only the older code. But a value matters to the conversion
 * only if it lacks something that was there at the start and has come back since. All other values can be dropped.
 */
import { serialize } from 'node:v8'
import type { Value } from '../../../src/versions/author-api.ts'

/** The values are sent with each change of the key. */
export const MAX_PASSED = 100
const MAX_PASSED_BYTES = 256 * 1024
/** So many values are kept whatever their size, as long as the entry fits into a call. */
const FEW_PASSED = 16
const MAX_FEW_BYTES = 1024 * 1024

function fits(values: readonly Value[]): boolean {
  if (values.length > MAX_PASSED) return false
  return (
    values.length <= 1 || serialize(values).length <= (values.length > FEW_PASSED ? MAX_PASSED_BYTES : MAX_FEW_BYTES)
  )
}

/** @param values oldest first @param present the value that follows them @returns the values unchanged while they are few */
export function thinned(values: Value[], present: Value): Value[] {
  if (fits(values)) return values
  const [first, ...later] = values
  // The parts of the first value that every value kept so far has.
  const intact = partsOf(first)
  const lacksMore = (value: Value): boolean => {
    const [parts, { size }] = [partsOf(value), intact]
    for (const part of intact) if (!parts.has(part)) intact.delete(part)
    return intact.size < size
  }
  lacksMore(present)
  let kept = later.toReversed().filter(lacksMore).reverse()
  // If even these are too many, the elements that came back longest ago get their earlier fields back. No field is lost.
  while (!fits([first, ...kept])) kept = kept.slice(Math.ceil(kept.length / 4))
  return [first, ...kept]
}

/** Each field and element of a value, both with its position in lists and without, since a conversion may match by either. */
function partsOf(value: Value): Set<string> {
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
