/** SPEC L3, L20: the steps that crash-steps.test.ts leaves out. */
import { killInSteps } from './crash-steps.ts'

killInSteps([
  { phase: 'waiting', victims: ['daemon', 'old'] },
  { phase: 'warming', gate: 'import-transform', victims: ['daemon', 'transform', 'old'] },
  { phase: 'warming', gate: 'import-object', victims: ['new'] },
  { phase: 'draining', gate: 'hold', victims: ['daemon'] },
  { phase: 'draining', gate: 'hold', victims: ['old'] },
  { phase: 'draining', gate: 'hold', victims: ['new'] },
  { phase: 'draining', gate: 'hold', victims: ['transform'] },
  { phase: 'transforming', gate: 'transform', victims: ['all', 'transform'] },
  { phase: 'transforming', gate: 'transform', victims: ['new'] },
  { phase: 'transforming', gate: 'busy-transform', victims: ['daemon'] },
  { phase: 'proving', gate: 'start', victims: ['daemon', 'new'] },
  { phase: 'proving', gate: 'health', victims: ['all', 'new'] },
  { phase: 'draining', gate: 'hold', victims: ['all'], isPlain: true },
  { phase: 'proving', gate: 'start', victims: ['daemon', 'new'], isPlain: true },
  { phase: 'proving', gate: 'health', victims: ['all'], isPlain: true },
  { phase: 'returning', gate: 'return', victims: ['daemon'] },
  { phase: 'returning', gate: 'return', victims: ['daemon', 'old'] }
])
