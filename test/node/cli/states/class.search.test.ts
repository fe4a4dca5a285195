/** Tests the pairs of states in which the roll-out of a class is stuck (SPEC R9). */
import { CLASS } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(CLASS, PAIRS)
