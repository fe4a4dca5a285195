/** Provides the seeds of `*.search.test.ts` files. Tests of the quick and the long suite use fixed seeds instead. */

/** `scripts/search` sets the variable to a new seed, and prints it. */
const FIRST = Number(process.env['UPSTART_SEARCH_SEED'] ?? 1)

/** Returns consecutive seeds that begin with the seed of this search. A failing test must name its seed. */
export const searchSeeds = (count: number): number[] => Array.from({ length: count }, (_, index) => FIRST + index)
