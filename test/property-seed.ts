/**
 * Gives all property tests a fixed seed. Without this file, fast-check would draw a seed from the clock, and a run could fail for
 * a reason that has nothing to do with the change under test. `scripts/search` sets the variable to try new seeds.
 */
import * as fc from 'fast-check'

fc.configureGlobal({ seed: Number(process.env['UPSTART_SEARCH_SEED'] ?? 1) })
