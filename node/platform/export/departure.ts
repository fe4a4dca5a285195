/** Waits for a peer to leave its fleet before its data is exported (SPEC Z12). After leaving, it starts no objects until it rejoins. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import { withDefaults } from '../../../src/upgrade/application/application-description.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { readDescription } from '../../peer/bundles/description-file.ts'
import { serverIn } from '../../peer/bundles/packed-program.ts'
import { endSurvivors } from '../../peer/processes/orphans.ts'
import { hasObjects } from '../backups/paused-objects.ts'
import { type HeldObject, readHeld } from './held-objects.ts'
import { isRunning } from './stopped-peer.ts'

const POLL_MS = 500
/** A leaving peer stops its objects within five seconds. Servers and applications get their own stop timeout in addition. */
const OBJECTS_MS = 30_000

/** Resolves when the peer has left. @param look called periodically while waiting */
export async function untilLeft(data: string, look: () => Promise<void>): Promise<void> {
  while (!(await readHeld(data)).isAway) {
    await look()
    await pause(POLL_MS)
  }
}

/** Returns how long a server or an application may take to stop, in milliseconds, or 0 if the object has no time of its own. */
export function readStopMs({ bundle, module, isServer }: Pick<HeldObject, 'bundle' | 'module' | 'isServer'>): number {
  const file = join(bundle, module)
  if (isServer) return parseDuration(serverIn(file).recipe.stop.within)!
  const written = readDescription(file)
  if (written === undefined) return 0
  const { stopMs, workers } = withDefaults(written)
  // The web process stops after the workers, and gets the same time.
  return workers === undefined ? stopMs : 2 * stopMs
}

/** Resolves when no object process can write anymore. Processes left behind by a killed peer are killed. @throws Refusal */
export async function untilObjectsEnded(data: string): Promise<void> {
  const host = join(data, 'host')
  const stopsMs = (await readHeld(data)).objects.map(readStopMs)
  const timeoutMs = OBJECTS_MS + Math.max(0, ...stopsMs)
  const haveEnded = await pollUntil(async () => !(await hasObjects(data)), POLL_MS / 5, timeoutMs)
  if (!haveEnded && isRunning(data))
    throw new Refusal('Usage', `the peer of ${data} has left, but its objects are still running`, {
      fix: 'stop the peer, then run the command again'
    })
  if (existsSync(host) && !isRunning(data)) await endSurvivors(host, join(data, 'objects'))
}
