/** Suggests corrections for misspelled names in error messages. */
import { distance } from 'fastest-levenshtein'

const plain = (name: string): string => name.toLowerCase().replaceAll(/[^a-z0-9]/g, '')
const withoutDigits = (name: string): string => name.replaceAll(/\d+/g, '')
const sortLetters = (name: string): string => [...name].sort().join('')

/** Whether `meant` is an abbreviation of `known` made by omitting letters, such as "grp" for "group". */
function isShortened(meant: string, known: string): boolean {
  if (meant.length < 3 || meant[0] !== known[0]) return false
  let at = 0
  for (const letter of known) if (letter === meant[at]) at += 1
  return at === meant.length && 2 * meant.length >= known.length
}

/**
 * Returns the edit distance between two names. Each of the following counts as a single mistake: a missing or extra suffix,
 * reordered letters, and an abbreviation.
 */
function countMistakes(meant: string, known: string): number {
  if (meant === known) return 0
  const isPrefix = meant.length > 2 && (known.startsWith(meant) || meant.startsWith(known))
  const isOne = isPrefix || sortLetters(meant) === sortLetters(known) || isShortened(meant, known)
  return isOne ? 1 : distance(meant, known)
}

/** Returns the most similar name, or null if no name is similar enough. */
export function nearest(mistaken: string, names: readonly string[]): string | null {
  const meant = plain(mistaken).slice(0, 64)
  if (meant === '') return null
  const [best, second] = names
    .map((name) => ({ name, mistakes: countMistakes(meant, plain(name)), isOther: !plain(name).startsWith(meant) }))
    .sort((a, b) => a.mistakes - b.mistakes || Number(a.isOther) - Number(b.isOther))
  // Suggest nothing for a tie between numbered names. For example, web-1 and web-2 are equally close to web-9.
  if (
    best !== undefined &&
    best.mistakes === second?.mistakes &&
    best.isOther === second.isOther &&
    withoutDigits(best.name) === withoutDigits(second.name)
  )
    return null
  return best !== undefined && best.mistakes <= Math.max(1, Math.floor(meant.length / 3)) ? best.name : null
}

/**
 * Returns a "did you mean" question to append to a message, or an empty string if no name is similar.
 * @param before a prefix for the suggested name, such as "--"
 */
export function didYouMean(mistaken: string, names: readonly string[], before = ''): string {
  const name = nearest(mistaken, names)
  return name === null ? '' : `; did you mean ${before}${name}?`
}
