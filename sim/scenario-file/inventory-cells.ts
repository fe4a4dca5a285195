/** Parses numbers and bandwidths in inventory cells, in the formats that spreadsheets use in different locales. */

/** A file's decimal separator, or undefined if its numbers do not reveal it. */
export type DecimalSign = '.' | ',' | undefined

/** Infers the decimal separator from the first unambiguous number. */
export function decimalSignOf(cells: Iterable<string>): DecimalSign {
  for (const cell of cells) {
    const [digits = ''] = /^[\d.,'\s]*\d/.exec(cell) ?? []
    const signs = digits.match(/[.,]/g) ?? []
    const last = signs.at(-1) as DecimalSign
    if (last === undefined || isAmbiguous(digits)) continue
    // A separator that occurs more than once is a thousands separator.
    const isThousands = signs.length > 1 && signs.every((sign) => sign === last)
    return isThousands ? (last === '.' ? ',' : '.') : last
  }
  return undefined
}

/** Returns whether a number such as 1.234 could mean either 1234 or a fraction, depending on the locale. */
const isAmbiguous = (digits: string): boolean => /^[1-9]\d{0,2}[.,]\d{3}$/.test(digits)

/** Allows an exponent, because some spreadsheets write large numbers as 2,5E+03. */
const NUMBER = /^(\d[\d.,]*)(?:e([+-]?\d{1,2}))?$/i

/** Parses a number. Returns undefined if the string is not a number, and NaN if it is ambiguous. */
export function parseNumber(text: string, sign: DecimalSign): number | undefined {
  const [, digits, exponent] = NUMBER.exec(text.replaceAll(/['\s]/g, '')) ?? []
  if (digits === undefined) return undefined
  // A number with an exponent has no thousands separator.
  const assumed = exponent === undefined ? sign : (/[.,]/.exec(digits)?.[0] as DecimalSign)
  const decimal = isAmbiguous(digits) ? assumed : (decimalSignOf([digits]) ?? '.')
  if (decimal === undefined) return Number.NaN
  const number = Number(`${digits.replaceAll(decimal === '.' ? ',' : '.', '').replace(',', '.')}e${exponent ?? 0}`)
  return Number.isFinite(number) ? number : undefined
}

/** Converts a unit such as Mbit/s, Mbps or MB/s to bytes per millisecond. "b" and "bit" mean bits, and "B" means bytes. */
export function parseRateUnit(unit: string): number | undefined {
  const found = /^([kmg]?)(bits?|b)(?:\/s(?:ec)?|ps)?$/i.exec(unit.trim())
  if (found === null) return undefined
  const [, prefix, what] = found
  const bytes = { '': 1, k: 1e3, m: 1e6, g: 1e9 }[prefix!.toLowerCase() as '' | 'k' | 'm' | 'g']
  return bytes / (what === 'B' ? 1 : 8) / 1000
}

/** Normalises a column name, so that "Time Zone" matches "timezone". */
export const simple = (text: string): string => text.toLowerCase().replaceAll(/[\s_-]/g, '')
