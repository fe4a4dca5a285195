/** Finds the peers that run a service which is not meant for each host. Only those peers have its clients and its downtime. */
import { memoize } from '../../src/caches.ts'
import { placementOf } from '../../src/schedule/placement.ts'
import { selectsPeer } from '../../src/schedule/selected-peers.ts'
import { peerName } from '../names.ts'
import { isUpgrade, type Scenario } from '../scenario.ts'
import { labelsOf } from './topology.ts'

function selectHosts(scenario: Scenario, lineage: string): number[] | undefined {
  const selections = scenario.actions.filter(isUpgrade).flatMap((action) => {
    const schedule = action.schedules?.[lineage] ?? action.schedule
    const namesHosts = action.isRelease === true || placementOf(schedule) !== undefined
    return action.file !== undefined && namesHosts ? schedule.when : []
  })
  if (selections.length === 0) return undefined
  const hosts: number[] = []
  for (let node = 0; node < scenario.peers; node++) {
    const peer = { peer: peerName(node), labels: labelsOf(scenario, node) }
    if (selections.some((when) => selectsPeer(when, peer))) hosts.push(node)
  }
  return hosts.length === 0 || hosts.length === scenario.peers ? undefined : hosts
}

const hostsByLineage = memoize(
  (scenario: Scenario) => new Map(scenario.lineages.map((lineage) => [lineage, selectHosts(scenario, lineage)]))
)

/** Returns undefined if all peers count. That includes a schedule that selects none, about which the command warns. */
export const listServiceHosts = (scenario: Scenario, lineage = scenario.lineages[0]!): number[] | undefined =>
  hostsByLineage(scenario).get(lineage)

/** Returns a bit mask for each peer, in which bit n says that the peer runs the lineage n. It is undefined if all peers run all. */
export function maskServiceHosts(scenario: Scenario): Uint8Array | undefined {
  const lists = [...hostsByLineage(scenario).values()]
  if (lists.every((hosts) => hosts === undefined)) return undefined
  const masks = new Uint8Array(scenario.peers)
  for (const [index, hosts] of lists.entries()) for (const node of hosts ?? masks.keys()) masks[node]! |= 1 << index
  return masks
}
