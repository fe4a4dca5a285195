/**
 * Assigns labels, regions and bootstrap contacts to simulated peers. Labels and regions are derived from the
 * scenario's seed and the peer's index, so they need not be stored.
 */

import type { Generator } from '../../src/prng.ts'
import type { Where } from '../environment.ts'
import { listedPeer, seatOf } from '../inventory.ts'
import { hashFraction } from '../names.ts'
import { indexAt } from '../numbers.ts'
import type { Scenario } from '../scenario.ts'

export const matches = (labels: Readonly<Record<string, string>>, where: Where): boolean =>
  Object.entries(where).every(([label, values]) => values.includes(labels[label] ?? ''))

/** Returns the index of a node's region, or 0 if the scenario has no regions. */
export function placeOf(scenario: Scenario, node: number): number {
  const { places, seed, sites } = scenario
  if (places === null) return 0
  const listed = places.names.indexOf(listedPeer(scenario, node)?.labels['region'] ?? '')
  if (listed >= 0) return listed
  // Peers that share a link are in the same region.
  if (typeof sites === 'number')
    return indexAt(places.shares, hashFraction(`${seed}/place/S${Math.floor(node / sites)}`))
  const seat = seatOf(scenario, node)
  if (seat === undefined) return indexAt(places.shares, hashFraction(`${seed}/place/${node}`))
  // Space the members of a group evenly, so that they are spread over as many regions as the shares allow.
  const apart = places.groupsTogether || sites === 'group' ? 0 : seat.member / seat.of
  return indexAt(places.shares, (hashFraction(`${seed}/place/G${seat.group}`) + apart) % 1)
}

const NO_LABELS: Record<string, string> = {}

/**
 * Returns a peer's labels. `region` is the peer's place, or is assigned round-robin from `regions`. Every other label is drawn
 * independently according to its shares. Labels from an inventory take precedence.
 */
export function labelsOf(scenario: Scenario, node: number): Record<string, string> {
  const { regions, places, seed } = scenario
  const listed = listedPeer(scenario, node)?.labels
  if (regions.length === 0 && places === null && Object.keys(scenario.labels).length === 0) return listed ?? NO_LABELS
  const labels: Record<string, string> = {}
  const region = places === null ? regions[node % Math.max(1, regions.length)] : places.names[placeOf(scenario, node)]
  if (region !== undefined) labels['region'] = region
  for (const [label, values] of Object.entries(scenario.labels)) {
    const chosen = indexAt(Object.values(values), hashFraction(`${seed}/label/${label}/${node}`))
    labels[label] = Object.keys(values)[chosen]!
  }
  return listed === undefined ? labels : Object.assign(labels, listed)
}

/** The maximum number of random draws to find an earlier peer in the same region. Only a tiny region would need more. */
const MAX_TRIES = 24

/** Draws each peer's bootstrap contacts from the peers with a lower index. It must be called for the peers in index order. */
export class Introductions {
  readonly #scenario: Scenario
  readonly #random: Generator
  readonly #places: Uint16Array | undefined
  /** Both ends of every contact so far. Picking from this list chooses a peer with a probability proportional to its number of contacts. */
  readonly #ends: number[] = []

  constructor(scenario: Scenario, random: Generator) {
    this.#scenario = scenario
    this.#random = random
    this.#places = scenario.places === null ? undefined : new Uint16Array(scenario.peers)
  }

  of(node: number): number[] {
    const { bootstrap, topology } = this.#scenario
    if (this.#places !== undefined) this.#places[node] = placeOf(this.#scenario, node)
    const earlier = new Set<number>()
    for (let draw = 0; draw < bootstrap && node > 0; draw++) earlier.add(this.#draw(node))
    if (topology === 'scale-free') for (const one of earlier) this.#ends.push(node, one)
    return [...earlier]
  }

  #draw(node: number): number {
    const { topology, places } = this.#scenario
    const random = this.#random
    if (topology === 'scale-free' && this.#ends.length > 0) return random.pick(this.#ends)
    if (this.#places === undefined || places === null || !random.chance(places.localShare)) return random.below(node)
    let found = random.below(node)
    for (let tries = 0; tries < MAX_TRIES && this.#places[found] !== this.#places[node]; tries++)
      found = random.below(node)
    return found
  }
}
