/** Decides when a starting peer accepts the connections that systemd has queued for a listener. */

import { candidates } from '../../../../src/overlay/routing/view-directory.ts'
import type { Pinned } from '../../config/http-address.ts'
import type { RunningCore } from '../running-core.ts'

/** After this time the connections are accepted anyway, so that their clients get an error instead of waiting for a broken object. */
const START_MS = 30_000

/** Resolves when a request to the listener can be served, or when there is nothing to wait for. */
export async function awaitService(
  { core, changes }: Pick<RunningCore, 'core' | 'changes'>,
  { class: className, version }: Pinned
): Promise<void> {
  const isStarted = (): boolean => {
    const object = core.resolve(className, version)?.object
    if (object === undefined) return true
    const hosted = core.objects.get(object)
    if (hosted !== undefined && !hosted.isElsewhere)
      return hosted.state.current === null || hosted.service === 'serving'
    return candidates(core, className, version, 'any').some(({ serving }) => serving)
  }
  if (!isStarted()) await changes.until(() => isStarted() || undefined, START_MS)
}
