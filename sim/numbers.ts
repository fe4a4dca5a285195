/** Arithmetic that several parts of the simulator share. */
import type { Generator } from '../src/prng.ts'
import type { Range } from './environment.ts'

export const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)

/** Rounds a number to the given number of decimal places. */
export const roundTo = (value: number, places: number): number => Math.round(value * 10 ** places) / 10 ** places

/** Draws a uniformly distributed number from a range. */
export const drawWithin = (random: Generator, range: Range): number =>
  range[0] + random.fraction() * (range[1] - range[0])

/** Makes a weighted choice: returns the index of the share that contains `point`, a number between 0 and 1. */
export function indexAt(shares: readonly number[], point: number): number {
  let left = point * sum(shares)
  for (let index = 0; index < shares.length; index++) {
    left -= shares[index]!
    if (left < 0) return index
  }
  return shares.length - 1
}
