/** Finds the hosts that run a service which does not belong on them (SPEC S66). Such a host keeps serving until an operator takes it off. */
import { placementOf } from '../../../schedule/placement.ts'
import { conditionsOf } from '../../../schedule/schedule.ts'
import { isMeantFor, placesIn, selectsPeer } from '../../../schedule/selected-peers.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { PeerRecord } from '../../protocol/record.ts'
import { abortOf } from './aborts.ts'

type Knowledge = Pick<PeerContext, 'log' | 'statements' | 'removed'>
type Host = Pick<PeerRecord, 'peer' | 'labels'>

export const isMisplaced = (knowledge: Knowledge, object: string, host: Host & Pick<PeerRecord, 'objects'>): boolean =>
  (host.objects[object]?.version ?? 0) > 0 && !belongsOn(knowledge, object, host)

/**
 * The newest `hosts` decides. A `where` may merely stage one version, so it excludes a host only if no version is meant for that
 * host.
 */
export function belongsOn(knowledge: Knowledge, object: string, host: Host): boolean {
  const { schema } = knowledge.log
  let isExcluded = false
  for (const { entry, upgrade } of schema.versions(object).toReversed()) {
    if (schema.replaced.has(entry.hash) || abortOf(knowledge, entry) !== undefined) continue
    const { schedule } = decodeVersion(upgrade)
    const placement = placementOf(schedule)
    if (placement !== undefined) return selectsPeer(placement, host)
    if (isMeantFor(upgrade, host)) return true
    // A version that only `hasten` starts, with `never()`, is for any host.
    if (![...conditionsOf(placesIn(schedule))].some(({ kind }) => kind === 'where')) return true
    isExcluded = true
  }
  return !isExcluded
}
