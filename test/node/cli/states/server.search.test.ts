/** Tests the pairs of states in which the roll-out of a server is stuck (SPEC R9). */
import { SERVER } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

describeStates(SERVER, PAIRS)
