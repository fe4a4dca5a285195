/** Tests the pairs of states in which the roll-out of a program is stuck. */
import { PROGRAM } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(PROGRAM, PAIRS)
