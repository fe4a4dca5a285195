/** Numbers and speeds in the cells of an inventory (SPEC M64), as spreadsheets of any language write them. */

/** Which sign a file has before its fractions; undefined: its numbers do not show it. */
export type DecimalSign = '.' | ',' | undefined

/** The sign of the first number that has only one meaning. */
export function decimalSignOf(cells: Iterable<string>): DecimalSign {
  for (const cell of cells) {
    const [digits = ''] = /^[\d.,'\s]*\d/.exec(cell) ?? []
    const signs = digits.match(/[.,]/g) ?? []
    const last = signs.at(-1) as DecimalSign
    if (last === undefined || isAmbiguous(digits)) continue
    // A sign that stands twice separates thousands.
    const isThousands = signs.length > 1 && signs.every((sign) => sign === last)
    return isThousands ? (last === '.' ? ',' : '.') : last
  }
  return undefined
}

/** 1.234 is more than a thousand in one language, and little more than one in another. */
const isAmbiguous = (digits: string): boolean => /^[1-9]\d{0,2}[.,]\d{3}$/.test(digits)

/** Large numbers have an exponent in some spreadsheets: 2,5E+03. */
const NUMBER = /^(\d[\d.,]*)(?:e([+-]?\d{1,2}))?$/i

/** @returns undefined: no number; NaN: one with two meanings */
export function parseNumber(text: string, sign: DecimalSign): number | undefined {
  const [, digits, exponent = '0'] = NUMBER.exec(text.replaceAll(/['\s]/g, '')) ?? []
  if (digits === undefined) return undefined
  const decimal = isAmbiguous(digits) ? sign : (decimalSignOf([digits]) ?? '.')
  if (decimal === undefined) return Number.NaN
  const number = Number(`${digits.replaceAll(decimal === '.' ? ',' : '.', '').replace(',', '.')}e${exponent}`)
  return Number.isFinite(number) ? number : undefined
}

/** Bytes a ms of Mbit/s, Mbps, MB/s and the like: a small b and "bit" are bits, a large B is bytes. */
export function parseRateUnit(unit: string): number | undefined {
  const found = /^([kmg]?)(bits?|b)(?:\/s(?:ec)?|ps)?$/i.exec(unit.trim())
  if (found === null) return undefined
  const [, prefix, what] = found
  const bytes = { '': 1, k: 1e3, m: 1e6, g: 1e9 }[prefix!.toLowerCase() as '' | 'k' | 'm' | 'g']
  return bytes / (what === 'B' ? 1 : 8) / 1000
}

/** Spreadsheets write "Time Zone" where others say timezone. */
export const simple = (text: string): string => text.toLowerCase().replaceAll(/[\s_-]/g, '')
