/**
 * Builds the neighbour graph for a fleet that starts already formed. Every peer gets the same number of random
 * neighbours, and is also connected to all members of its group.
 */
import type { Generator } from '../../src/prng.ts'
import { PackedLists } from '../kernel/compact-tables.ts'

/** How many times to retry when a random edge already exists. In a small fleet the retries can run out, and the edge is then left out. */
const MAX_TRIES = 100

const areJoined = (graph: PackedLists, a: number, b: number): boolean => a === b || graph.has(a, b)

function join(graph: PackedLists, a: number, b: number): void {
  graph.add(a, b)
  graph.add(b, a)
}

/**
 * Builds the graph from random cycles through all peers. Each cycle gives every peer two edges, and the first cycle makes the
 * graph connected. If the degree is odd, the last cycle contributes only every second edge.
 * @param nodes The total number of nodes, including those that join later.
 * @param groups The members of each group are connected to each other, in addition to `degree` other peers.
 */
export function formedGraph(
  peers: readonly number[],
  nodes: number,
  degree: number,
  groups: readonly (readonly number[])[],
  random: Generator
): PackedLists {
  const largest = groups.reduce((most, group) => Math.max(most, group.length - 1), 0)
  const graph = new PackedLists(nodes, degree + largest)
  for (const group of groups)
    for (const [index, one] of group.entries()) for (const other of group.slice(index + 1)) join(graph, one, other)
  const strangers = peers.length - 1 - largest
  const each = Math.min(degree, Math.max(strangers, 0))
  for (let left = each; left > 0; left -= 2) addCycle(graph, peers, random, left === 1 ? 2 : 1)
  return graph
}

/** @param step If this is 2, only every second edge of the cycle is added. */
function addCycle(graph: PackedLists, peers: readonly number[], random: Generator, step: 1 | 2): void {
  const order = random.shuffle(peers.slice())
  const { length } = order
  const last = step === 2 ? length - 1 : length === 2 ? 1 : length
  for (let at = 0; at < last; at += step) {
    const here = order[at]!
    const next = (at + 1) % length
    // If this peer is already connected to the next peer in the cycle, swap the next peer with a random peer later in the
    // cycle.
    for (let tries = 0; tries < MAX_TRIES && next > at && areJoined(graph, here, order[next]!); tries++) {
      const chosen = next + random.below(length - next)
      const replaced = order[next]!
      order[next] = order[chosen]!
      order[chosen] = replaced
    }
    if (!areJoined(graph, here, order[next]!)) join(graph, here, order[next]!)
  }
}
