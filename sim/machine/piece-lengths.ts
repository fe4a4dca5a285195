/**
 * Draws the lengths of a bundle's pieces. A real bundle is cut by its content, so a piece has a minimum length plus an
 * exponentially distributed rest. That matters on slow links, where short pieces make a receiver look fast.
 */
import { hashFraction } from '../names.ts'
import { sum } from '../numbers.ts'

/** The longest piece, as a multiple of the minimum length. */
const MAX_FACTOR = 4

/** The lengths add up to `pieces * meanBytes`. */
export function drawPieceLengths(bundle: string, pieces: number, meanBytes: number): number[] {
  const drawFactor = (index: number): number =>
    Math.min(MAX_FACTOR, 1 - Math.log(1 - hashFraction(`${index}/${bundle}`)))
  const factors = Array.from({ length: pieces }, (_, index) => drawFactor(index))
  const totalBytes = pieces * meanBytes
  const minBytes = totalBytes / sum(factors)
  const lengths = factors.slice(1).map((factor) => Math.floor(factor * minBytes))
  return [totalBytes - sum(lengths), ...lengths]
}
