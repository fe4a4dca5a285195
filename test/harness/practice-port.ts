/** Finds ports for the listeners of a practice fleet with two peers. */

import { probePort } from '../../node/base/os/listening-ports.ts'
import { PORT_STEP } from '../../node/cli/practice/practice-settings.ts'
import { freePort } from './free-port.ts'

/** Returns a port that is free for the first peer and for the second. */
export async function freePracticePort(): Promise<number> {
  const port = await freePort()
  const isFree = port + PORT_STEP <= 65_535 && typeof (await probePort(port + PORT_STEP)) === 'number'
  return isFree ? port : await freePracticePort()
}
