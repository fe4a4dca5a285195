/**
 * Compares numbers exactly (SPEC Q41). The same floating-point arithmetic in another order changes the last digits of a result, so
 * this file also recognises such rounding errors, which do not halt a roll-out.
 */

/** A number in JSON that a double would round, or whose spelling is being compared. */
export class Decimal {
  readonly digits: string

  constructor(digits: string) {
    this.digits = digits
  }
}

/** A result that has a rounding error uses nearly all digits of a double. */
const COMPUTED_DIGITS = 15
/** Rounding errors add up in long sums, but stay behind this many significant digits, and behind this many decimal places. */
const STABLE_DIGITS = 12
const STABLE_PLACES = 6
const NEARLY_ZERO = 1e-9

/** Splits a literal into its significant digits, and the number of places before the decimal point. */
function split(literal: string): { sign: string; digits: string; places: number } {
  const [, sign = '', whole = '', fraction = '', exponent = '0'] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(literal) ?? []
  const padded = (whole + fraction).replace(/^0+/, '')
  let length = padded.length
  while (padded[length - 1] === '0') length -= 1
  return { sign, digits: padded.slice(0, length), places: padded.length - fraction.length + Number(exponent) }
}

/** Returns one spelling for all literals that have the same value. */
function normalize(literal: string): string {
  const { sign, digits, places } = split(literal)
  if (digits === '') return '0'
  const isPlain = places > 0 && places < digits.length
  return sign + (isPlain ? `${digits.slice(0, places)}.${digits.slice(places)}` : `0.${digits}e${places}`)
}

/** @param value what `JSON.parse` has made of the literal */
export function readNumber(literal: string, value: number): number | bigint | Decimal {
  if (!Number.isSafeInteger(value) && /^-?\d+$/.test(literal)) return BigInt(literal)
  if (literal === String(value)) return value
  const exact = normalize(literal)
  return Number.isFinite(value) && exact === normalize(String(value)) ? value : new Decimal(exact)
}

/** Whether a value may have a rounding error. */
export function isComputed(value: unknown): boolean {
  if (typeof value !== 'number' || Number.isInteger(value)) return false
  const literal = String(value)
  return literal.length > COMPUTED_DIGITS && split(literal).digits.length >= COMPUTED_DIGITS
}

/** Removes the digits of a double that rounding errors may have changed. Any other value is returned as it is. */
export function withoutRoundingError<Value>(value: Value): Value | number {
  if (typeof value !== 'number' || Number.isInteger(value)) return value
  const size = Math.abs(value)
  // The difference of two nearly equal numbers has only a few significant bits, unlike a small quantity.
  if (size < NEARLY_ZERO && Math.fround(value) === value) return 0
  const digits = Math.max(STABLE_DIGITS, Math.ceil(Math.log10(size)) + STABLE_PLACES)
  return Number(value.toPrecision(Math.min(COMPUTED_DIGITS, digits)))
}
