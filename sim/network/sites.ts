/**
 * Groups peers into sites. The peers of a site share one link to the rest of the fleet, like the tills in a shop. If
 * a scenario has no `sites`, each peer has its own link, and traffic is reported by region.
 */
import { groupOf, listedPeer } from '../inventory.ts'
import { groupName } from '../names.ts'
import type { Scenario } from '../scenario.ts'
import { labelsOf, placeOf } from './topology.ts'

/** The one-way latency between two peers of the same site, in milliseconds. */
export const WITHIN_SITE_MS = 0.5

export interface Sites {
  /** The index of each peer's site. */
  readonly of: Int32Array
  readonly names: readonly string[]
  /** The first peer of each site. It is empty if the sites are only regions. */
  readonly first: readonly number[]
  /** Whether the peers of a site share one link to the rest of the fleet. Traffic within the site does not use that link. */
  readonly shareLine: boolean
}

/** Returns undefined if the scenario has neither sites nor regions. */
export function sitesOf(scenario: Scenario): Sites | undefined {
  const { peers, places, sites } = scenario
  if (sites === undefined) {
    if (places === null) return undefined
    const of = Int32Array.from({ length: peers }, (_, node) => placeOf(scenario, node))
    return { of, names: places.names, first: [], shareLine: false }
  }
  const numbers = new Map<string, number>()
  const first: number[] = []
  const of = new Int32Array(peers)
  for (let node = 0; node < peers; node++) {
    const name = siteName(scenario, sites, node)
    const number = numbers.getOrInsertComputed(name, () => first.push(node) - 1)
    of[node] = number
  }
  return { of, names: [...numbers.keys()], first, shareLine: true }
}

/** A peer that lacks the group or label that defines sites forms a site by itself. */
function siteName(scenario: Scenario, sites: string | number, node: number): string {
  if (typeof sites === 'number') return `site ${Math.floor(node / sites) + 1}`
  const alone = listedPeer(scenario, node)?.name ?? `peer ${node + 1}`
  if (sites !== 'group') return labelsOf(scenario, node)[sites] ?? alone
  const group = groupOf(scenario, node)
  return group < 0 ? alone : (listedPeer(scenario, node)?.group ?? groupName(group))
}
