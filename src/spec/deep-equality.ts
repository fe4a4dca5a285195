/**
 * Texts of plain values, equal for equal values, whatever the order of keys and of members of sets and maps. They also stand in
 * reports. Undefined, null, NaN, the infinities, 0 and '0' have different texts (SPEC Q28). -0 equals 0, as it does for `===`.
 */

/** The text of a state of a model. A field that is undefined is as good as none, which authors do not tell apart there. */
export const keyOf = (value: unknown): string => textOf(value, false)

/** The text of an answer. A field that is undefined is sent as such. A call without an answer answers null. */
export const answerKeyOf = (value: unknown): string => (value === undefined ? 'null' : textOf(value, true))

function textOf(value: unknown, isWhole: boolean): string {
  if (typeof value === 'number') return value === 0 ? '0' : String(value)
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value !== 'object' || value === null) return String(value)
  if (Array.isArray(value)) return `[${textsOf(value, isWhole).join()}]`
  if (value instanceof Set) return `set(${textsOf(value, isWhole).sort().join()})`
  if (value instanceof Map) return `map(${entriesOf(value, isWhole).sort().join()})`
  if (value instanceof Date) return `date(${value.toJSON() ?? 'invalid'})`
  if (value instanceof Uint8Array) return `bytes(${value.join()})`
  return `{${fieldsOf(value as Record<string, unknown>, isWhole)
    .sort()
    .join()}}`
}

// Loops, since a check spends most of its time here.
function textsOf(values: Iterable<unknown>, isWhole: boolean): string[] {
  const texts: string[] = []
  for (const value of values) texts.push(textOf(value, isWhole))
  return texts
}

function entriesOf(map: ReadonlyMap<unknown, unknown>, isWhole: boolean): string[] {
  const entries: string[] = []
  for (const [key, value] of map) entries.push(`${textOf(key, isWhole)}:${textOf(value, isWhole)}`)
  return entries
}

function fieldsOf(value: Record<string, unknown>, isWhole: boolean): string[] {
  const fields: string[] = []
  for (const key of Object.keys(value)) {
    const field = value[key]
    if (isWhole || field !== undefined) fields.push(`${JSON.stringify(key)}:${textOf(field, isWhole)}`)
  }
  return fields
}

export const same = (a: unknown, b: unknown): boolean => textOf(a, true) === textOf(b, true)

/** Texts that could be taken for another value without their quotes. */
const AMBIGUOUS: ReadonlySet<string> = new Set(['null', 'undefined', 'true', 'false', 'NaN', 'Infinity'])
const WORD = /^\p{L}[\p{L}\p{N}_ ./@:-]*$/u

/** An argument as reports write it: words without quotes. */
export const argumentText = (value: unknown): string =>
  typeof value === 'string' && WORD.test(value) && !AMBIGUOUS.has(value) ? value : textOf(value, true)
