/** SPEC Q51: the verdicts on the versions of one seed. `long-histories.search.test.ts` checks all of them with the normal effort. */
import { describeCacheVerdicts } from './cache-verdicts.ts'

describeCacheVerdicts(1, 'short')
