/** The order of keys: by code point, as UTF-8 sorts, on every member and in every store (SPEC E8, H3). */
export function compareKeys(a: string, b: string): number {
  if (a === b) return 0
  const length = Math.min(a.length, b.length)
  let i = 0
  while (i < length && a.charCodeAt(i) === b.charCodeAt(i)) i++
  if (i === length) return a.length - b.length
  return rank(a.charCodeAt(i)) - rank(b.charCodeAt(i))
}

/** Halves of a surrogate pair stand for code points above all others. */
const rank = (unit: number): number => (unit >= 0xd800 && unit <= 0xdfff ? unit + 0x10000 : unit)

/** The key after which a listing starts. SQLite gets strings as UTF-8, and callers without types pass null for "from the start". */
export const startOfListing = (after: string | undefined): string => String(after ?? '').toWellFormed()
