/**
 * Converts plain values to canonical strings, which are used for comparisons and in reports. Equal values have equal
 * strings, regardless of the order of object keys and of Set or Map members. Undefined, null, NaN, the infinities, 0 and '0'
 * are all distinct. -0 equals 0, as it does for `===`.
 */

/**
 * Returns the canonical string of a model state. A field that is undefined is treated as missing, since model authors do not
 * distinguish the two.
 */
export const keyOf = (value: unknown): string => textOf(value, false)

/**
 * Returns the canonical string of a call's result. Undefined fields are significant because they are sent to the caller. A
 * result of undefined counts as null.
 */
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
  if (value instanceof Uint8Array) return `bytes(${bytesText(value)})`
  return `{${fieldsOf(value as Record<string, unknown>, isWhole)
    .sort()
    .join()}}`
}

/** Listing the bytes of a large value takes a hundred times as long as encoding them. */
const MAX_LISTED_BYTES = 256
const bytesText = (bytes: Uint8Array): string =>
  bytes.length > MAX_LISTED_BYTES ? `base64 ${Buffer.from(bytes).toString('base64')}` : bytes.join()

// These functions use plain loops because the check spends most of its time here.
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

/** The strings that would look like another value if they were printed without quotes. */
const AMBIGUOUS: ReadonlySet<string> = new Set(['null', 'undefined', 'true', 'false', 'NaN', 'Infinity'])
const WORD = /^\p{L}[\p{L}\p{N}_ ./@:-]*$/u

/** Formats an argument for reports. Simple words are printed without quotes. */
export const argumentText = (value: unknown): string =>
  typeof value === 'string' && WORD.test(value) && !AMBIGUOUS.has(value) ? value : textOf(value, true)
