/** Chooses the relays between peers that are behind NAT. A relay's link carries their traffic in both directions. */
import type { Where } from '../environment.ts'
import { hashFraction } from '../names.ts'
import type { Scenario } from '../scenario.ts'
import { labelsOf, matches } from './topology.ts'

/** Only the route is modelled: a relay is there from the start, and keeps forwarding while its peer is down. */
export class Relays {
  /** The relay of each peer, or −1 if the peer can be dialled. */
  readonly #relayOf: Int32Array

  constructor(scenario: Scenario, nat: Where) {
    const reachable = listReachable(scenario, nat)
    const pick = (node: number): number =>
      reachable[Math.floor(reachable.length * hashFraction(`${scenario.seed}/relay/${node}`))]!
    this.#relayOf = Int32Array.from({ length: scenario.peers }, (_, node) => pick(node))
    for (const node of reachable) this.#relayOf[node] = -1
  }

  /** Returns the relay between peers at different sites, or −1 if one of them can dial the other. */
  between(one: number, other: number): number {
    if (this.#relayOf[one]! < 0 || this.#relayOf[other]! < 0) return -1
    // Either peer may have dialled, but both directions must use the same relay.
    return this.#relayOf[(one + other) % 2 === 0 ? Math.min(one, other) : Math.max(one, other)]!
  }
}

export function listReachable(scenario: Scenario, nat: Where): number[] {
  const nodes = Array.from({ length: scenario.peers }, (_, node) => node)
  return nodes.filter((node) => !matches(labelsOf(scenario, node), nat))
}
