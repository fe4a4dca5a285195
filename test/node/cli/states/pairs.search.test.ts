/** Tests the pairs of states in which a roll-out is stuck (SPEC R9). */
import { CLASS, PROGRAM, SERVER } from './services.ts'
import { describeStates, PAIRS } from './table.ts'

for (const service of [SERVER, PROGRAM, CLASS]) describeStates(service, PAIRS)
