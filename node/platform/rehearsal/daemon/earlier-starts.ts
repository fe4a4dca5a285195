/**
 * Finds out whether the running release has ever started on a rehearsal's copy (SPEC Q40). A service that needs the network never
 * does. One that no longer does may have damaged its data, and may not start again once an upgrade has stopped it.
 */

import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { HostedObject } from '../../../../src/overlay/rollout/objects/hosted-object.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'

/** A version is named by the first version that had its code. */
export interface EarlierStarts {
  old: number
  next: number
  hasOldStarted: boolean
  /** Whether the upgrade corrects or repairs the old version, whose failure is then no news. */
  isCorrection: boolean
}

/** Whether the release waits if the old version does not start on the copy. */
export const mustStart = (earlier: EarlierStarts | undefined): boolean =>
  earlier?.hasOldStarted === true && !earlier.isCorrection

/** A good release is not corrected, but it can keep crashing all the same. */
export const needsRepair = (hosted: Pick<HostedObject, 'isReplaced' | 'record'>): boolean =>
  hosted.isReplaced || crashesOf(hosted.record()) !== undefined

/** The canaries change from release to release, so the results of other peers count too. */
export function findEarlierStarts(core: PeerQueries, object: string, running: number, target: number): EarlierStarts {
  const originOf = (version: number): number => {
    const upgrade = core.log.schema.at(object, version)?.upgrade
    const { repeats = version } = upgrade === undefined ? {} : decodeVersion(upgrade)
    return repeats < version ? originOf(repeats) : version
  }
  const hosted = core.objects.get(object)!
  const published = core.records().map(({ peer }) => core.annexOf(peer).rehearsals?.[object])
  const old = originOf(running)
  const hasOldStarted = [hosted.state.rehearsal?.result, ...published].some((result) => result?.started?.includes(old))
  return { old, next: originOf(target), hasOldStarted, isCorrection: needsRepair(hosted) }
}
