/** Tests each state in which the roll-out of a program is stuck. */
import { PROGRAM } from './services.ts'
import { describeStates, SINGLES } from './table.ts'

describeStates(PROGRAM, SINGLES)
