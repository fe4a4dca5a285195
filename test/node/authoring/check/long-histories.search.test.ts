/** SPEC Q51: the verdicts of the check with its normal effort. Set UPSTART_SEEDS=FROM-TO to run other seeds. */
import { describeCacheVerdicts } from './cache-verdicts.ts'

const [FROM, TO] = (process.env['UPSTART_SEEDS'] ?? '1-1').split('-').map(Number) as [number, number]

for (let seed = FROM; seed <= TO; seed++) describeCacheVerdicts(seed, 'normal')
