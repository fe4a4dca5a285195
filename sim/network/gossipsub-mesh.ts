/**
 * Models the gossipsub mesh, which is the set of links over which peers forward broadcasts. It follows the rules of
 * the library that real peers use. Links are grafted when a connection opens, and heartbeats replace lost links. The mesh has
 * no timers of its own, so `gossipsub.ts` calls it.
 */
import type { Generator } from '../../src/prng.ts'
import type { GossipParameters } from '../environment.ts'
import { PackedLists } from '../kernel/compact-tables.ts'

/** Whether the first node dialled its connection with the second. */
type IsDialler = (node: number, other: number) => boolean

export class GossipsubMesh {
  readonly parameters: GossipParameters
  /** The mesh links of each node, oldest first. */
  readonly #links: PackedLists
  readonly #isDialler: IsDialler
  readonly #random: Generator
  /**
   * For each pruned link, in both directions, the virtual time until which it may not be grafted again. Entries are ordered by
   * that time.
   */
  readonly #backoffs = new Map<number, number>()

  constructor(peers: number, parameters: GossipParameters, isDialler: IsDialler, random: Generator) {
    this.parameters = parameters
    // Outbound links can push a mesh above Dhi until the next heartbeat.
    this.#links = new PackedLists(peers, parameters.Dhi + 8)
    this.#isDialler = isDialler
    this.#random = random
  }

  size(node: number): number {
    return this.#links.length(node)
  }
  of(node: number): number[] {
    return [...this.#links.of(node)]
  }
  linkAt(node: number, index: number): number {
    return this.#links.at(node, index)
  }
  has(node: number, other: number): boolean {
    return this.#links.has(node, other)
  }

  /**
   * Handles a new connection. Each end grafts the other if its own mesh is smaller than Dlo. Returns the number of GRAFT and
   * PRUNE messages sent.
   */
  onConnection(node: number, other: number, now: number): number {
    const { Dlo } = this.parameters
    const sent = this.size(node) < Dlo ? this.graft(node, other, now) : 0
    if (sent > 0 || this.size(other) >= Dlo) return sent
    return this.graft(other, node, now)
  }

  /**
   * Asks another node for a link. The other node refuses with a PRUNE if its mesh has reached its maximum size. Returns the
   * number of messages sent.
   */
  graft(node: number, other: number, now: number): number {
    if (this.has(node, other) || this.#isBackedOff(node, other, now)) return 0
    const isRefused = this.size(other) >= this.parameters.Dhi && !this.#isDialler(other, node)
    if (isRefused || this.#links.isFull(other) || this.#links.isFull(node)) {
      this.#backOff(node, other, now)
      return 2
    }
    this.#links.add(node, other)
    if (!this.has(other, node)) this.#links.add(other, node)
    return 1
  }

  /** Removes the link at one end, which has noticed that the connection is gone. */
  remove(node: number, other: number): void {
    this.#links.remove(node, other)
  }

  clear(node: number): void {
    this.#links.clear(node)
  }

  /** Whether a heartbeat would leave the node's mesh unchanged, whatever other connections the node has. */
  isBalanced(node: number): boolean {
    const { Dlo, Dhi, Dout } = this.parameters
    const size = this.size(node)
    return size >= Dlo && size <= Dhi && this.#countDialled(node) >= Dout
  }

  /** Whether a heartbeat would change the mesh of a node with these connections. */
  needsHeartbeat(node: number, partners: readonly number[]): boolean {
    const { Dlo, Dhi, Dout } = this.parameters
    const size = this.size(node)
    if (size > Dhi) return true
    const others = partners.filter((one) => !this.has(node, one))
    if (size < Dlo) return others.length > 0
    return this.#countDialled(node) < Dout && others.some((one) => this.#isDialler(node, one))
  }

  /** Fills or prunes the mesh of a node. Returns the number of messages sent. */
  heartbeat(node: number, partners: readonly number[], now: number): number {
    const { D, Dlo, Dhi, Dout } = this.parameters
    const candidates = this.#random.shuffle(
      partners.filter((one) => !this.has(node, one) && !this.#isBackedOff(node, one, now))
    )
    let sent = 0
    const graft = (wanted: number, isCandidate: (one: number) => boolean) => {
      for (const one of candidates.filter(isCandidate).slice(0, wanted)) sent += this.graft(node, one, now)
    }
    if (this.size(node) < Dlo) graft(D - this.size(node), () => true)
    if (this.size(node) > Dhi) sent += this.#prune(node, now)
    if (this.size(node) >= Dlo)
      graft(Dout - this.#countDialled(node), (one) => !this.has(node, one) && this.#isDialler(node, one))
    return sent
  }

  /**
   * Prunes the mesh down to D links. It keeps the Dscore oldest links and picks the rest at random, but keeps at least Dout
   * outbound links.
   */
  #prune(node: number, now: number): number {
    const { D, Dscore, Dout } = this.parameters
    const all = this.of(node)
    const order = [...all.slice(0, Dscore), ...this.#random.shuffle(all.slice(Dscore))]
    const isDialled = (one: number) => this.#isDialler(node, one)
    const missing = Dout - order.slice(0, D).filter(isDialled).length
    const raised = missing > 0 ? order.slice(D).filter(isDialled).slice(0, missing) : []
    const ranked = [...raised, ...order.filter((one) => !raised.includes(one))]
    for (const one of ranked.slice(D)) {
      this.remove(node, one)
      this.remove(one, node)
      this.#backOff(node, one, now)
    }
    return Math.max(0, ranked.length - D)
  }

  #countDialled(node: number): number {
    let count = 0
    for (let index = 0; index < this.size(node); index++)
      if (this.#isDialler(node, this.linkAt(node, index))) count += 1
    return count
  }

  #pair(node: number, other: number): number {
    return node * this.#links.nodes + other
  }

  #isBackedOff(node: number, other: number, now: number): boolean {
    return this.#backoffs.size > 0 && (this.#backoffs.get(this.#pair(node, other)) ?? 0) > now
  }

  #backOff(node: number, other: number, now: number): void {
    for (const [pair, until] of this.#backoffs) {
      if (until > now) break
      this.#backoffs.delete(pair)
    }
    for (const pair of [this.#pair(node, other), this.#pair(other, node)]) {
      // Deleting the entry first keeps the map ordered by time.
      this.#backoffs.delete(pair)
      this.#backoffs.set(pair, now + this.parameters.pruneBackoff)
    }
  }
}
