/**
 * Advises an author whose versions send the same data to different peers. An observer that shows one peer's share then differs
 * even if the upgrade is correct, so the advice depends on whether the differing call has asked other peers.
 */

import { listDifferences } from './differences.ts'
import { type ClientCall, type GroupRun, isFault, isInvariant, isUpgraded, listPeerCalls } from './group-histories.ts'
import type { Violation } from './group-laws.ts'

const CAUSE = 'The versions call different peers for the same data. If you have changed the placement on purpose,'
const DUTY = 'each version must find what the other has placed, for example by looking in both places'

/** Leaves out the final reads, which are made on every peer, and so reach every peer whatever the placement is. */
function listDestinations(run: GroupRun, reads: readonly ClientCall[]): string {
  const ofReads = new Set(reads.flatMap((read) => run.nested.get(read) ?? []))
  const ends = listPeerCalls(run).flatMap((call) => (ofReads.has(call) ? [] : (call.to ?? [])))
  return [...new Set(ends.map(({ object }) => `${object.service.name} ${object.peer}`))].sort().join()
}

/** @returns undefined unless the two runs have called different peers without any fault */
export function advisePlacement({ history, mixed, uniform, spot }: Violation): string | undefined {
  // An invariant that is false returns early, and so has called fewer peers.
  if (history.steps.some(isFault) || isInvariant(spot.call)) return undefined
  if (listDestinations(mixed, history.reads) === listDestinations(uniform, history.reads)) return undefined
  const isLocal = (call: ClientCall): boolean => [mixed, uniform].every(({ nested }) => nested.get(call)!.length === 0)
  if (!isLocal(spot.call)) return `${CAUSE} ${DUTY}.`
  const { service } = spot.call.object
  const differing = [spot, ...listDifferences(history.reads, mixed, uniform)].map(({ call }) => call)
  const shown = differing.filter((call) => call.object.service === service && isLocal(call))
  const names = [...new Set(shown.map(({ method }) => method.name))]
  const declaration = isUpgraded(service)
    ? `list under "changes" the observers of ${service.name} that show what one peer holds`
    : `add ${service.name} to upgrade.ts with a copy of its present code, and with past: 'subtype', changes: [${names.map((one) => `'${one}'`).join(', ')}]`
  const loss = `The check and the rehearsals then no longer compare ${names.join(', ')}, and may miss a lost or surplus copy on a peer.`
  return `${CAUSE} ${declaration}. ${loss} The other methods are still compared, so ${DUTY}.`
}
