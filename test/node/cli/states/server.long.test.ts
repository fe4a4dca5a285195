/** Tests each state in which the roll-out of a server is stuck (SPEC R9). */
import { SERVER } from './services.ts'
import { describeStates, SINGLES } from './table.ts'

describeStates(SERVER, SINGLES)
