/** SPEC L3, L20: all processes are killed during the migration. The other steps are in crash-steps.long.test.ts. */
import { killInSteps } from './crash-steps.ts'

killInSteps([{ phase: 'transforming', gate: 'transform', victims: ['all'] }])
