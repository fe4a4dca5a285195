/** Provides the seeds of `*.search.test.ts` files. Tests of the quick and the long suite use fixed seeds instead. */
import { freshSeed } from '../sim/random/scenario.ts'

/** `scripts/search` sets the variable, so that all files of one search start at the seed that it prints. */
const FIRST = Number(process.env['UPSTART_SEARCH_SEED'] ?? freshSeed(Date.now()))

/** Returns consecutive seeds that no earlier search has started at. A failing test must name its seed. */
export const searchSeeds = (count: number): number[] => Array.from({ length: count }, (_, index) => FIRST + index)
