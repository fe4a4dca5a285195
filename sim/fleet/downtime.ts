/**
 * Measures the downtime of peers and services, whatever its cause: a crash, an upgrade, churn or a partition.
 * Clients are assumed to be outside the fleet, on the larger side of any partition. Each group is one service, which is
 * available as long as any member serves. A fleet without groups is a single service. If calls do not fail over, each peer is a
 * service of its own, and its clients are on its side of a partition. A peer serves while all of its classes do. Each update takes constant time.
 */
import { groupCount, groupOf } from '../inventory.ts'
import { groupName, objectName } from '../names.ts'
import { roundTo } from '../numbers.ts'
import type { CallOptions, Scenario } from '../scenario.ts'

/** Per-peer flags: has served before, is cut off by a partition, was removed, is permanently lost, is outside its online hours. */
const ENROLLED = 1
const CUT = 2
const GONE = 4
const LOST = 8
const OFF = 16

/** A peer is absent if it has never served, was removed by an operator, or is outside its online hours. Absence is not downtime. */
type PeerState = 'absent' | 'serving' | 'down'

type Fleet = Pick<Scenario, 'peers' | 'groupSize' | 'groups' | 'lineages' | 'inventory'> & { calls?: CallOptions }

/** A period in which some `peers` could not reach the largest part of the fleet. `untilMs` is absent if it lasted to the end. */
export interface Partition {
  peers: number
  atMs: number
  untilMs?: number
}

export interface MostDown {
  /** The peak number of peers down at once, how many of them never came back, and the virtual time at which this peak began. */
  peers: number
  lost: number
  atMs: number
  /** How many of those peers were running, but cut off by a partition. Absent if there were none. */
  cutOff?: number
  /** The peak number of members down at once in one group, that group's name, and when the peak began. Absent if there are no groups. */
  ofGroup?: { members: number; group: string; atMs: number }
}

export interface ServedTime {
  /** The fraction of the time in which a service had at least one serving peer, averaged over all services. */
  time: number
  /** The fraction of the time in which a peer was serving, averaged over all peers. */
  peerTime: number
  /** The length and the virtual start time of the longest period in which a service had no serving peer. */
  longestOutageMs: number
  outageAtMs: number
}

/**
 * Tracks which peers are serving. The accumulated times are updated before every change, so the counts are constant between two
 * updates.
 */
export class Downtime {
  /** For each service: the number of peers that have ever served, the number serving now, and the serving peers' total weight. */
  readonly enrolled: Int32Array
  readonly serving: Int32Array
  readonly weight: Float64Array
  /** Returns a peer's relative weight, which determines its share of the calls to its service. */
  weightOf: (node: number) => number = () => 1
  /** Called before the counts of a service change. */
  beforeChange: (service: number) => void = () => {}
  readonly partitions: Partition[] = []
  /** The downtime of each class on its own. It is empty if there is only one class. */
  readonly classes: readonly Downtime[]
  readonly #now: () => number
  readonly #isPerPeer: boolean
  readonly #hasLocalClients: boolean
  readonly #scenario: Fleet
  /** The number of groups. It is also the index of the service that consists of all peers without a group. */
  readonly #groups: number
  /** The bit that represents each object in `#objects`. */
  readonly #bits: ReadonlyMap<string, number>
  readonly #allBits: number
  readonly #hosted: Uint8Array | undefined
  /** For each peer, a bit mask of its serving objects, and its flags. */
  readonly #objects: Uint8Array
  readonly #flags: Uint8Array
  /** For each service, the number of members that are down, and the start time of its current outage. */
  readonly #down: Int32Array
  readonly #outageSince: Float64Array
  readonly #groupDown: Int32Array
  readonly #most: MostDown = { peers: 0, lost: 0, atMs: 0 }
  #peers = 0
  #peersDown = 0
  #peersLost = 0
  /** The number of peers that count as down only because of a partition. */
  #peersCut = 0
  #recentPeak = 0
  #services = 0
  #servicesDown = 0
  /** The time up to which the totals below have been accumulated. */
  #countedMs = 0
  #peerMs = 0
  #peerDownMs = 0
  #serviceMs = 0
  #serviceDownMs = 0
  #longestOutageMs = 0
  #outageAtMs = 0

  /** @param hosted for each peer, a bit mask of the classes that it runs. @default all classes */
  constructor(scenario: Fleet, now: () => number, hosted?: Uint8Array) {
    const { peers, lineages } = scenario
    this.classes =
      lineages.length === 1 ? [] : lineages.map((name) => new Downtime({ ...scenario, lineages: [name] }, now))
    this.#hosted = hosted
    this.#groups = groupCount(scenario)
    this.#isPerPeer = scenario.calls?.failover === false
    this.#hasLocalClients = this.#isPerPeer && scenario.calls?.from === 'clients'
    this.#groupDown = new Int32Array(this.#groups)
    const services = this.#isPerPeer ? peers : this.#groups + 1
    this.#now = now
    this.#scenario = scenario
    this.#bits = new Map(lineages.map((name, index) => [objectName(name), 1 << index]))
    this.#allBits = (1 << lineages.length) - 1
    this.#objects = new Uint8Array(peers)
    this.#flags = new Uint8Array(peers)
    this.enrolled = new Int32Array(services)
    this.serving = new Int32Array(services)
    this.weight = new Float64Array(services)
    this.#down = new Int32Array(services)
    this.#outageSince = new Float64Array(services)
  }

  /** The downtime that concerns clients, which call the first class. */
  get called(): Downtime {
    return this.#hosted === undefined ? this : (this.classes[0] ?? this)
  }

  serviceOf(node: number): number {
    if (this.#isPerPeer) return node
    const group = groupOf(this.#scenario, node)
    return group < 0 ? this.#groups : group
  }
  /** Returns whether the peer has served before, has not left the fleet, and is within its online hours. */
  isMember(node: number): boolean {
    return this.#stateOf(node) !== 'absent'
  }
  serves(node: number): boolean {
    return this.#stateOf(node) === 'serving'
  }
  isReachable(node: number): boolean {
    return (this.#flags[node]! & CUT) === 0
  }
  /** The number of peers that are currently down. */
  get down(): number {
    return this.#peersDown
  }

  /** The number of peers that a partition currently cuts off. */
  get cutOff(): number {
    const last = this.partitions.at(-1)
    return last === undefined || last.untilMs !== undefined ? 0 : last.peers
  }

  /** Returns the most peers that were down at once since the previous call. */
  takePeak(): number {
    const peak = this.#recentPeak
    this.#recentPeak = this.#peersDown
    return peak
  }

  onServing(node: number, object: string): void {
    const bit = (this.#bits.get(object) ?? 0) & this.#bitsOf(node)
    if (bit === 0) return
    for (const one of this.classes) one.onServing(node, object)
    const objects = this.#objects[node]! | bit
    const isWhole = objects === this.#bitsOf(node)
    const flags = this.#flags[node]!
    // A machine that has just been switched on stays absent until it serves, so its startup does not count as downtime.
    this.#set(node, objects, isWhole ? (flags | ENROLLED) & ~OFF : flags)
  }
  /** @param object the object that stopped, or undefined if all of the peer's objects stopped */
  onStopped(node: number, object?: string): void {
    for (const one of this.classes) one.onStopped(node, object)
    const left = object === undefined ? 0 : this.#objects[node]! & ~(this.#bits.get(object) ?? 0)
    if (left !== this.#objects[node]) this.#set(node, left, this.#flags[node]!)
  }
  /** Called when a machine disappears permanently without the fleet being told. */
  onLost(node: number): void {
    for (const one of this.classes) one.onLost(node)
    this.#set(node, 0, this.#flags[node]! | LOST)
  }
  /** Called when a machine is switched off at the end of its online hours. */
  onSwitchedOff(node: number): void {
    for (const one of this.classes) one.onSwitchedOff(node)
    this.#set(node, 0, this.#flags[node]! | OFF)
  }
  /** Called when an operator's statement has removed the peer from the fleet. */
  onGone(node: number): void {
    for (const one of this.classes) one.onGone(node)
    this.#set(node, this.#objects[node]!, this.#flags[node]! | GONE)
  }

  /** @param cells the side of the partition that each peer is on, or undefined if the partition has healed */
  onPartition(cells: Int32Array | undefined): void {
    for (const one of this.classes) one.onPartition(cells)
    const sizes = new Map<number, number>()
    for (const cell of cells ?? []) sizes.set(cell, (sizes.get(cell) ?? 0) + 1)
    const [largest, size] = [...sizes].reduce((most, one) => (one[1] > most[1] ? one : most), [0, 0])
    const atMs = Math.round(this.#now())
    const last = this.partitions.at(-1)
    if (last !== undefined) last.untilMs ??= atMs
    if (sizes.size > 1) this.partitions.push({ peers: this.#flags.length - size, atMs })
    if (this.#hasLocalClients) return
    for (let node = 0; node < this.#flags.length; node++) {
      const isCut = cells !== undefined && cells[node] !== largest
      const flags = this.#flags[node]!
      this.#set(node, this.#objects[node]!, isCut ? flags | CUT : flags & ~CUT)
    }
  }

  mostDown(): MostDown {
    const { cutOff, ...most } = this.#most
    return cutOff ? { ...most, cutOff } : most
  }

  end(): ServedTime {
    this.#accumulate()
    for (let service = 0; service < this.serving.length; service++)
      if (this.#hasOutage(service)) this.#endOutage(service)
    const share = (down: number, all: number) => roundTo(1 - down / Math.max(all, 1), 6)
    const own = {
      time: share(this.#serviceDownMs, this.#serviceMs),
      longestOutageMs: Math.round(this.#longestOutageMs),
      outageAtMs: Math.round(this.#outageAtMs)
    }
    // The hosts of one class cannot stand in for those of another.
    const all = this.#hosted === undefined ? [own] : [own, ...this.classes.map((one) => one.end())]
    const { longestOutageMs, outageAtMs } = all.toSorted((a, b) => b.longestOutageMs - a.longestOutageMs)[0]!
    const time = Math.min(...all.map((one) => one.time))
    return { time, peerTime: share(this.#peerDownMs, this.#peerMs), longestOutageMs, outageAtMs }
  }

  #bitsOf(node: number): number {
    return this.#hosted?.[node] ?? this.#allBits
  }

  #stateOf(node: number): PeerState {
    const flags = this.#flags[node]!
    if ((flags & ENROLLED) === 0 || (flags & (GONE | OFF)) !== 0) return 'absent'
    return this.#objects[node] === this.#bitsOf(node) && (flags & CUT) === 0 ? 'serving' : 'down'
  }

  #isOnlyCut(node: number, state: PeerState): boolean {
    return state === 'down' && this.#objects[node] === this.#bitsOf(node)
  }

  #set(node: number, objects: number, flags: number): void {
    const before = this.#stateOf(node)
    const isNewlyLost = (flags & LOST) > (this.#flags[node]! & LOST)
    const isNew = (flags & ENROLLED) > (this.#flags[node]! & ENROLLED)
    const service = this.serviceOf(node)
    const hadOutage = this.#hasOutage(service)
    const wasCut = this.#isOnlyCut(node, before)
    this.#objects[node] = objects
    this.#flags[node] = flags
    const after = this.#stateOf(node)
    this.#peersCut += Number(this.#isOnlyCut(node, after)) - Number(wasCut)
    if (isNewlyLost && after === 'down') this.#peersLost += 1
    if (before === after) return
    this.#accumulate()
    this.beforeChange(service)
    const wasMember = this.#countMembers(service) > 0
    if (isNew) this.enrolled[service]! += 1
    const served = Number(after === 'serving') - Number(before === 'serving')
    this.serving[service]! += served
    this.weight[service]! += served * this.weightOf(node)
    this.#down[service]! += Number(after === 'down') - Number(before === 'down')
    this.#peersDown += Number(after === 'down') - Number(before === 'down')
    this.#peers += Number(after !== 'absent') - Number(before !== 'absent')
    if (after === 'absent' && (flags & LOST) !== 0) this.#peersLost -= 1
    this.#services += Number(this.#countMembers(service) > 0) - Number(wasMember)
    const hasOutage = this.#hasOutage(service)
    if (hasOutage && !hadOutage) this.#outageSince[service] = this.#now()
    if (hadOutage && !hasOutage) this.#endOutage(service)
    this.#servicesDown += Number(hasOutage) - Number(hadOutage)
    const group = groupOf(this.#scenario, node)
    if (group >= 0) this.#groupDown[group]! += Number(after === 'down') - Number(before === 'down')
    if (after === 'down') this.#noteMost(group)
  }

  #countMembers(service: number): number {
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

  #noteMost(group: number): void {
    const most = this.#most
    const atMs = Math.round(this.#now())
    const peers = this.#peersDown
    this.#recentPeak = Math.max(this.#recentPeak, peers)
    if (peers > most.peers) Object.assign(most, { peers, lost: this.#peersLost, cutOff: this.#peersCut, atMs })
    const members = group < 0 ? 0 : this.#groupDown[group]!
    if (members > (most.ofGroup?.members ?? 0)) most.ofGroup = { members, group: groupName(group), atMs }
  }

  #accumulate(): void {
    const passedMs = this.#now() - this.#countedMs
    if (passedMs === 0) return
    this.#countedMs = this.#now()
    this.#peerMs += this.#peers * passedMs
    this.#peerDownMs += this.#peersDown * passedMs
    this.#serviceMs += this.#services * passedMs
    this.#serviceDownMs += this.#servicesDown * passedMs
  }
}
