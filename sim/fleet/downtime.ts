/**
 * Which peers serve, and for how long, whatever the reason that one does not: a crash, an upgrade, churn, or a partition (SPEC M70).
 * Clients are outside of the fleet, and on the larger side of a partition. They reach a service by any member of its group; a fleet
 * without groups is one service. Each change costs a constant time.
 */
import { groupCount, groupOf } from '../inventory.ts'
import { groupName } from '../names.ts'
import type { Scenario } from '../scenario.ts'

/** What a peer is besides its objects. */
const [ENROLLED, CUT, GONE, LOST, OFF] = [1, 2, 4, 8, 16]

/** A peer that has never served, left the fleet by a statement, or is off at this time of the day is absent. Any other serves or is down. */
type Service = 'absent' | 'serving' | 'down'

type Fleet = Pick<Scenario, 'peers' | 'groupSize' | 'lineages' | 'inventory'>

export interface MostDown {
  /** Most peers that were down at once, how many of these never came back, and when that began, virtual ms. */
  peers: number
  lost: number
  atMs: number
  /** Most members of one group that were down at once, which group, and when that began; absent without groups. */
  ofGroup?: { members: number; group: string; atMs: number }
}

export interface ServedTime {
  /** Share of the time in which a service had a peer that served; the mean over all services. */
  time: number
  /** Share of the time in which a peer served; the mean over all peers. */
  peerTime: number
  /** The longest time in which a service had no peer that served, and when it began, virtual ms. */
  longestOutageMs: number
  outageAtMs: number
}

export class Downtime {
  /** By service: peers that have ever served, peers that serve now, and the sum of their weights. */
  readonly enrolled: Int32Array
  readonly serving: Int32Array
  readonly weight: Float64Array
  /** The part of its service's calls that a peer answers, in relation to the others. */
  weightOf: (node: number) => number = () => 1
  /** Called before the numbers of a service change. */
  beforeChange: (service: number) => void = () => {}
  readonly #now: () => number
  readonly #scenario: Fleet
  /** The service of all peers without a group follows those of the groups. */
  readonly #groups: number
  /** Object → its bit. */
  readonly #bits: ReadonlyMap<string, number>
  readonly #allBits: number
  /** By peer: the objects that serve, and flags. */
  readonly #objects: Uint8Array
  readonly #flags: Uint8Array
  /** By service: members that are down, and when the outage of the service began. */
  readonly #down: Int32Array
  readonly #outageSince: Float64Array
  readonly #most: MostDown = { peers: 0, lost: 0, atMs: 0 }
  #peers = 0
  #peersDown = 0
  #peersLost = 0
  #services = 0
  #servicesDown = 0
  /** Sums over peers and services up to `#countedMs`, ms. */
  #countedMs = 0
  #peerMs = 0
  #peerDownMs = 0
  #serviceMs = 0
  #serviceDownMs = 0
  #longestOutageMs = 0
  #outageAtMs = 0

  constructor(scenario: Fleet, now: () => number) {
    const { peers, lineages } = scenario
    this.#groups = groupCount(scenario)
    const services = this.#groups + 1
    this.#now = now
    this.#scenario = scenario
    this.#bits = new Map(lineages.map((name, index) => [`${name}v1`, 1 << index]))
    this.#allBits = (1 << lineages.length) - 1
    this.#objects = new Uint8Array(peers)
    this.#flags = new Uint8Array(peers)
    this.enrolled = new Int32Array(services)
    this.serving = new Int32Array(services)
    this.weight = new Float64Array(services)
    this.#down = new Int32Array(services)
    this.#outageSince = new Float64Array(services)
  }

  serviceOf(node: number): number {
    const group = groupOf(this.#scenario, node)
    return group < 0 ? this.#groups : group
  }
  /** Whether the peer has ever served, and has not left the fleet. */
  isMember(node: number): boolean {
    return this.#serviceOf(node) !== 'absent'
  }
  serves(node: number): boolean {
    return this.#serviceOf(node) === 'serving'
  }
  isReachable(node: number): boolean {
    return (this.#flags[node]! & CUT) === 0
  }
  /** Peers that are down now. */
  get down(): number {
    return this.#peersDown
  }

  onServing(node: number, object: string): void {
    const objects = this.#objects[node]! | (this.#bits.get(object) ?? 0)
    const isWhole = objects === this.#allBits
    const flags = this.#flags[node]!
    // A machine that is switched on is not down until it serves.
    this.#set(node, objects, isWhole ? (flags | ENROLLED) & ~OFF : flags)
  }
  /** @param object undefined: all objects of the peer */
  onStopped(node: number, object?: string): void {
    const left = object === undefined ? 0 : this.#objects[node]! & ~(this.#bits.get(object) ?? 0)
    if (left !== this.#objects[node]) this.#set(node, left, this.#flags[node]!)
  }
  /** The machine will not come back, and the fleet has not been told. */
  onLost(node: number): void {
    this.#set(node, 0, this.#flags[node]! | LOST)
  }
  /** The machine is off until its next time of the day. */
  onSwitchedOff(node: number): void {
    this.#set(node, 0, this.#flags[node]! | OFF)
  }
  /** By a statement of an operator the peer is no longer of the fleet. */
  onGone(node: number): void {
    this.#set(node, this.#objects[node]!, this.#flags[node]! | GONE)
  }

  /** @param cells by peer; undefined: the network is whole */
  onPartition(cells: Int32Array | undefined): void {
    const sizes = new Map<number, number>()
    for (const cell of cells ?? []) sizes.set(cell, (sizes.get(cell) ?? 0) + 1)
    const [largest] = [...sizes].reduce((most, one) => (one[1] > most[1] ? one : most), [0, 0])
    for (let node = 0; node < this.#flags.length; node++) {
      const isCut = cells !== undefined && cells[node] !== largest
      const flags = this.#flags[node]!
      this.#set(node, this.#objects[node]!, isCut ? flags | CUT : flags & ~CUT)
    }
  }

  mostDown(): MostDown {
    return this.#most
  }

  end(): ServedTime {
    this.#count()
    for (let service = 0; service < this.serving.length; service++)
      if (this.#hasOutage(service)) this.#endOutage(service)
    const share = (down: number, all: number) => Math.round((1 - down / Math.max(all, 1)) * 1e6) / 1e6
    return {
      time: share(this.#serviceDownMs, this.#serviceMs),
      peerTime: share(this.#peerDownMs, this.#peerMs),
      longestOutageMs: Math.round(this.#longestOutageMs),
      outageAtMs: Math.round(this.#outageAtMs)
    }
  }

  #serviceOf(node: number): Service {
    const flags = this.#flags[node]!
    if ((flags & ENROLLED) === 0 || (flags & (GONE | OFF)) !== 0) return 'absent'
    return this.#objects[node] === this.#allBits && (flags & CUT) === 0 ? 'serving' : 'down'
  }

  #set(node: number, objects: number, flags: number): void {
    const before = this.#serviceOf(node)
    const isNewlyLost = (flags & LOST) > (this.#flags[node]! & LOST)
    const isNew = (flags & ENROLLED) > (this.#flags[node]! & ENROLLED)
    const service = this.serviceOf(node)
    const hadOutage = this.#hasOutage(service)
    this.#objects[node] = objects
    this.#flags[node] = flags
    const after = this.#serviceOf(node)
    if (isNewlyLost && after === 'down') this.#peersLost += 1
    if (before === after) return
    this.#count()
    this.beforeChange(service)
    const wasMember = this.#membersOf(service) > 0
    if (isNew) this.enrolled[service]! += 1
    const served = Number(after === 'serving') - Number(before === 'serving')
    this.serving[service]! += served
    this.weight[service]! += served * this.weightOf(node)
    this.#down[service]! += Number(after === 'down') - Number(before === 'down')
    this.#peersDown += Number(after === 'down') - Number(before === 'down')
    this.#peers += Number(after !== 'absent') - Number(before !== 'absent')
    if (after === 'absent' && (flags & LOST) !== 0) this.#peersLost -= 1
    this.#services += Number(this.#membersOf(service) > 0) - Number(wasMember)
    const hasOutage = this.#hasOutage(service)
    if (hasOutage && !hadOutage) this.#outageSince[service] = this.#now()
    if (hadOutage && !hasOutage) this.#endOutage(service)
    this.#servicesDown += Number(hasOutage) - Number(hadOutage)
    if (after === 'down') this.#noteMost(service)
  }

  #membersOf(service: number): number {
    return this.serving[service]! + this.#down[service]!
  }
  #hasOutage(service: number): boolean {
    return this.serving[service] === 0 && this.#down[service]! > 0
  }

  #endOutage(service: number): void {
    const lastedMs = this.#now() - this.#outageSince[service]!
    if (lastedMs <= this.#longestOutageMs) return
    this.#longestOutageMs = lastedMs
    this.#outageAtMs = this.#outageSince[service]!
  }

  #noteMost(service: number): void {
    const most = this.#most
    const atMs = Math.round(this.#now())
    if (this.#peersDown > most.peers) Object.assign(most, { peers: this.#peersDown, lost: this.#peersLost, atMs })
    const members = this.#down[service]!
    if (service < this.#groups && members > (most.ofGroup?.members ?? 0))
      most.ofGroup = { members, group: groupName(service), atMs }
  }

  #count(): void {
    const passedMs = this.#now() - this.#countedMs
    if (passedMs === 0) return
    this.#countedMs = this.#now()
    this.#peerMs += this.#peers * passedMs
    this.#peerDownMs += this.#peersDown * passedMs
    this.#serviceMs += this.#services * passedMs
    this.#serviceDownMs += this.#servicesDown * passedMs
  }
}
