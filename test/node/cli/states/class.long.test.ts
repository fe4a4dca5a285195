/** Tests each state in which the roll-out of a class is stuck (SPEC R9). */
import { CLASS } from './services.ts'
import { describeStates, SINGLES } from './table.ts'

describeStates(CLASS, SINGLES)
