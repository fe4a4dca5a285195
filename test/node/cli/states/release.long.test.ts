/** Tests each state in which the roll-out of a release from a service file is stuck. */
import { RELEASE } from './services.ts'
import { describeStates, SINGLES } from './table.ts'

describeStates(RELEASE, SINGLES)
