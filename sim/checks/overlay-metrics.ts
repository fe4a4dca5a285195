/** Computes statistics of the overlay network: its connectivity, and how many peers know each peer (SPEC M21). */
import type { Machine } from '../machine/machine.ts'
import { roundTo, sum } from '../numbers.ts'

export interface Distribution {
  least: number
  median: number
  most: number
  mean: number
  deviation: number
}

export interface Shape {
  /** The number of running peers. */
  peers: number
  /** The number of connected components in the neighbour graph. */
  components: number
  /** The number of pairs in which only one peer considers the other a neighbour. */
  oneSided: number
  neighbours: Distribution
  /**
   * For each peer, the number of passive sets that contain it. If this number varies little between peers, a random contact is
   * close to a uniform sample of the fleet.
   */
  known: Distribution
}

export function measureOverlay(machines: readonly Machine[], indexOf: (peer: string) => number | undefined): Shape {
  const parents = machines.map((_, index) => index)
  const rootOf = (index: number): number => {
    let root = index
    while (parents[root] !== root) root = parents[root]!
    for (let one = index; one !== root;) {
      const next = parents[one]!
      parents[one] = root
      one = next
    }
    return root
  }
  const up = machines.filter((machine) => machine.up)
  const known = machines.map(() => 0)
  // Copy the neighbours of the running peers into arrays, because the peer objects are rarely in the CPU cache.
  const neighbours: number[][] = machines.map(() => [])
  for (const { index, peer } of up)
    for (const neighbour of peer?.queries.neighbours?.all() ?? []) neighbours[index]!.push(indexOf(neighbour) ?? -1)
  let oneSided = 0
  for (const { index, peer } of up) {
    for (const other of neighbours[index]!) {
      if (neighbours[other]?.includes(index) !== true) oneSided += 1
      else parents[rootOf(index)] = rootOf(other)
    }
    for (const contact of peer?.queries.membership?.passive.peers() ?? []) {
      const other = indexOf(contact)
      if (other !== undefined) known[other]! += 1
    }
  }
  return {
    peers: up.length,
    components: new Set(up.map(({ index }) => rootOf(index))).size,
    oneSided,
    neighbours: spreadOf(up.map(({ index }) => neighbours[index]!.length)),
    known: spreadOf(up.map(({ index }) => known[index]!))
  }
}

function spreadOf(numbers: number[]): Distribution {
  const sorted = numbers.toSorted((a, b) => a - b)
  const mean = sum(sorted) / Math.max(1, sorted.length)
  const variance = sum(sorted.map((one) => (one - mean) ** 2)) / Math.max(1, sorted.length)
  return {
    least: sorted[0] ?? 0,
    median: sorted[sorted.length >> 1] ?? 0,
    most: sorted.at(-1) ?? 0,
    mean: roundTo(mean, 1),
    deviation: roundTo(Math.sqrt(variance), 1)
  }
}
