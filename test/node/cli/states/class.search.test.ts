/** Tests the pairs of states in which the roll-out of a class is stuck. */
import { CLASS } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(CLASS, PAIRS)
