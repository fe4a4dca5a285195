/** Compares keys by code point, which is the same as UTF-8 byte order. All group members and stores use this order (SPEC E8, H3). */
export function compareKeys(a: string, b: string): number {
  if (a === b) return 0
  const length = Math.min(a.length, b.length)
  let i = 0
  while (i < length && a.charCodeAt(i) === b.charCodeAt(i)) i++
  if (i === length) return a.length - b.length
  return rank(a.charCodeAt(i)) - rank(b.charCodeAt(i))
}

/** Ranks surrogates above all other code units, because they encode the highest code points. */
const rank = (unit: number): number => (unit >= 0xd800 && unit <= 0xdfff ? unit + 0x10000 : unit)

/**
 * Normalizes the `after` option of a listing. Lone surrogates are replaced, as they are when SQLite receives the string as
 * UTF-8. JavaScript callers may pass null to start at the beginning.
 */
export const startOfListing = (after: string | undefined): string => String(after ?? '').toWellFormed()
