/** The old class serves version 1 calls, but runs no timers. Votes are forwarded to the object. */
import { simulationOf } from 'upstart-peer/replicated'
import Seats from '../v1/seats.ts'

export default simulationOf(Seats)
