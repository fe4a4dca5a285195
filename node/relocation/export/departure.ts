/** Waits for a peer to leave its fleet before its data is exported (SPEC Z12). After leaving, it starts no objects until it rejoins. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import { endSurvivors } from '../../host/orphans.ts'
import { pollUntil } from '../../os/polling.ts'
import { hasObjects } from '../backup/paused-objects.ts'
import { readHeld } from './held-objects.ts'
import { serverIn } from './packed-program.ts'
import { isRunning } from './stopped-peer.ts'

const POLL_MS = 500
/** A leaving peer stops its objects within five seconds. Servers get their own stop timeout in addition to this limit. */
const OBJECTS_MS = 30_000

/** Resolves when the peer has left. @param look called periodically while waiting */
export async function untilLeft(data: string, look: () => Promise<void>): Promise<void> {
  while (!(await readHeld(data)).isAway) {
    await look()
    await pause(POLL_MS)
  }
}

/** Resolves when no object process can write anymore. Processes left behind by a killed peer are killed. @throws Refusal */
export async function untilObjectsEnded(data: string): Promise<void> {
  const host = join(data, 'host')
  const servers = (await readHeld(data)).objects.filter(({ isServer }) => isServer)
  const stopsMs = servers.map(({ bundle, module }) => parseDuration(serverIn(join(bundle, module)).recipe.stop.within)!)
  const timeoutMs = OBJECTS_MS + Math.max(0, ...stopsMs)
  const haveEnded = await pollUntil(async () => !(await hasObjects(data)), POLL_MS / 5, timeoutMs)
  if (!haveEnded && isRunning(data))
    throw new Refusal('Usage', `the peer of ${data} has left, but its objects are still running`, {
      fix: 'stop the peer, then run the command again'
    })
  if (existsSync(host) && !isRunning(data)) await endSurvivors(host, join(data, 'objects'))
}
