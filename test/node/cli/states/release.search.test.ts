/** Tests the pairs of states in which the roll-out of a release from a service file is stuck. */
import { RELEASE } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(RELEASE, PAIRS)
