/** Lets long synchronous work yield to the event loop, so that signals and messages are still handled. */
import { setImmediate as nextTurn } from 'node:timers/promises'

/** The longest time between two yields, in milliseconds. Each yield costs a few microseconds. */
const TURN_MS = 20
let begun = 0

/** Yields to the event loop if more than `TURN_MS` has passed since the last yield. */
export async function yieldTurn(): Promise<void> {
  if (performance.now() - begun < TURN_MS) return
  await nextTurn()
  begun = performance.now()
}
