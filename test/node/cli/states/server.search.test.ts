/** Tests the pairs of states in which the roll-out of a server is stuck. */
import { SERVER } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(SERVER, PAIRS)
