/**
 * Plain data that describes the environment of the simulated peers: the network, their locations, disks, hosts and CPUs
 * (SPEC M5). All times are in virtual milliseconds.
 */
import type { HostCommandName } from '../src/overlay/protocol/events.ts'

/** The minimum and maximum of a uniformly distributed duration, in milliseconds. */
export type Range = readonly [least: number, most: number]

// ---- network

export interface NetworkOptions {
  /** The mean one-way delay. Each connection gets a random delay between 0.5 and 1.5 times this value. @default 5 */
  delayMs: number
  /** Each message is delayed by an additional random time below this value. @default 3 */
  jitterMs: number
  /** The probability that sending a message breaks its connection. In `raw` mode and for gossip, only the message is lost. @default 0 */
  loss: number
  /** The share of packets that TCP has to retransmit between regions, or between sites if there are no regions. @default 0 */
  packetLoss?: number
  /** The peers that are behind NAT. Those at different sites reach each other through a relay. @default none */
  nat?: Where
  /** Whether to drop, duplicate and reorder individual messages instead of breaking connections. @default false */
  raw: boolean
  /** The probability that a message arrives twice in `raw` mode. @default 0 */
  duplication: number
  /** The minimum and maximum time that a peer takes to notice a broken connection. @default 100, 5000 */
  detectionMs: number
  detectionMaxMs: number
  /** The time after which an attempt to connect across a partition fails. @default 3000 */
  dialTimeoutMs: number
  /** The time that a peer takes to validate a broadcast before forwarding it. @default 1 */
  passMs: number
  /** @default the parameters of production peers */
  gossip: GossipParameters
}

/** The gossipsub parameters, named as in the library. Times are in milliseconds, and cache lengths are in heartbeats. */
export interface GossipParameters {
  /** The target number of links in a mesh. A mesh is brought back to `D` when it falls below `Dlo` or exceeds `Dhi`. */
  D: number
  Dlo: number
  Dhi: number
  /** Pruning keeps the `Dscore` oldest links (all scores are equal) and at least `Dout` outbound links. */
  Dscore: number
  Dout: number
  /** IHAVE is sent to `Dlazy` neighbours outside the mesh, or to the fraction `gossipFactor` of them if that is more. */
  Dlazy: number
  gossipFactor: number
  heartbeatInterval: number
  /** The number of heartbeats during which a message can be requested (IWANT), and the number during which it is announced (IHAVE). */
  mcacheLength: number
  mcacheGossip: number
  /** How long a message is recognised as a duplicate. */
  seenTTL: number
  /** How long a pruned link must wait before it can be grafted again. */
  pruneBackoff: number
  /** Whether a publisher sends to all its neighbours instead of only to its mesh. */
  floodPublish: boolean
  /** A peer that has received a message of at least this many bytes declines further copies of the message (IDONTWANT). */
  idontwantMinDataSize: number
}

/** The parameters of production peers: the values in `node/peer/network/gossipsub.ts` plus the library's defaults. A test keeps them in sync. */
export const productionGossip: GossipParameters = {
  D: 8,
  Dlo: 6,
  Dhi: 16,
  Dscore: 4,
  Dout: 2,
  Dlazy: 12,
  gossipFactor: 0.5,
  heartbeatInterval: 1000,
  mcacheLength: 12,
  mcacheGossip: 10,
  seenTTL: 120_000,
  pruneBackoff: 60_000,
  floodPublish: true,
  idontwantMinDataSize: 512
}

export const calmNetwork: NetworkOptions = {
  delayMs: 5,
  jitterMs: 3,
  loss: 0,
  raw: false,
  duplication: 0,
  detectionMs: 100,
  detectionMaxMs: 5000,
  dialTimeoutMs: 3000,
  passMs: 1,
  gossip: productionGossip
}

// ---- places

/** A label selector. A peer matches if, for every listed label, it has one of the listed values. */
export type Where = Record<string, string[]>

/** The locations of the peers: regions, or clusters that are connected by slow links. */
export interface Places {
  names: string[]
  /** The fraction of the fleet in each place. The fractions add up to 1. */
  shares: number[]
  /** The one-way delay between each pair of places. The diagonal holds the delay within a place. */
  delaysMs: number[][]
  /** Whether all members of a group are in the same place. */
  groupsTogether: boolean
  /** The total bandwidth between a place and all other places, in each direction, or Infinity for no limit. */
  linkBytesPerMs: number
  /** The fraction of a peer's bootstrap contacts that are in the same place as the peer. */
  localShare: number
}

/** How bootstrap contacts are chosen: uniformly at random, or with a preference for peers that already have many contacts. */
export type Topology = 'random' | 'scale-free'

/** The bandwidth of the peers that match `where`. Infinity means no limit. */
export interface Bandwidth {
  where: Where
  upBytesPerMs: number
  downBytesPerMs: number
  /** @default the scenario's price */
  price?: Price
}

/** The price per gigabyte (10⁹ bytes) that a peer sends or receives, in any currency. */
export interface Price {
  sent: number
  received: number
}

// ---- disks, hosts and CPUs

export interface DiskOptions {
  /** The duration of an fsync. */
  syncMs: Range
  /** The time needed to store a piece or to unpack a bundle. */
  storeMs: Range
}

export interface HostOptions {
  /** The duration of each host command. */
  durationsMs: Record<Exclude<HostCommandName, 'check' | 'reload' | 'probe' | 'end' | 'overlap'>, Range>
  /** The probability that each command fails. `abandon`, `clean` and `drain` never fail. */
  failures: Partial<Record<'start' | 'copy' | 'warm' | 'transform' | 'prove' | 'serve' | 'simulate', number>>
}

export const calmHost: HostOptions = {
  durationsMs: {
    start: [50, 150],
    copy: [10, 200],
    warm: [100, 300],
    leader: [10, 50],
    'hand-over': [10, 200],
    'after-abort': [10, 200],
    finish: [10, 200],
    drain: [1, 50],
    transform: [10, 200],
    prove: [5, 30],
    serve: [1, 3],
    abandon: [1, 5],
    simulate: [50, 150],
    renumber: [1, 20],
    remove: [1, 20],
    clean: [1, 10]
  },
  failures: {}
}

/** How the servers of a fleet behave, regardless of their version. Once faults stop, leaders are stable and hooks succeed. */
export interface ServerOptions {
  /** The time that a server needs after starting before it can become ready. */
  catchUpMs: Range
  /** The mean time between spontaneous changes of leader. @default the leader never changes spontaneously */
  leaderMovesMs?: number
  /** The probability that a hook responds "not yet". @default 0 */
  notYet?: number
}

/** The CPUs that the peers share, and the CPU time of each operation in milliseconds. */
export interface ProcessorOptions {
  /** The number of CPUs. Peer i runs on CPU i modulo `count`. */
  count: number
  /** The cost of sending or receiving a message: a fixed part, plus a part per KiB. */
  sendMs: number
  receiveMs: number
  sendKibMs: number
  receiveKibMs: number
  /**
   * `copyMs` is charged for every copy of a broadcast that a peer receives. `openMs` is charged once per peer, for validating
   * the broadcast.
   */
  copyMs: number
  openMs: number
  /** The cost of one step of a peer's core, by event type (messages use the key "message KIND"). Other steps cost `stepMs`. */
  steps: Readonly<Record<string, number>>
  stepMs: number
  /** The cost of committing the writes of a step. */
  commitMs: number
  /** The cost per KiB of verifying and storing a piece, and of unpacking a bundle. */
  storeKibMs: number
  unpackKibMs: number
  host: Partial<Record<HostCommandName, number>>
  /** The CPU time per second that even an idle peer spends on gossip heartbeats and transport timers. */
  restMs: number
}

export const freeProcessors: Omit<ProcessorOptions, 'count'> = {
  sendMs: 0,
  receiveMs: 0,
  sendKibMs: 0,
  receiveKibMs: 0,
  copyMs: 0,
  openMs: 0,
  steps: {},
  stepMs: 0,
  commitMs: 0,
  storeKibMs: 0,
  unpackKibMs: 0,
  host: {},
  restMs: 0
}

// ---- inventories and online hours

/** The daily period in which a peer is online. A peer without a daily period is always online. */
export interface OnlineTimes {
  /** The start and end of the period in minutes since midnight. If the end is before the start, it falls on the next day. */
  fromMinute: number
  toMinute: number
  /** The days of the week on which the period starts, where 0 is Sunday. */
  days: readonly number[]
  /** The length of a session that starts at a random time within the period, or null to stay online for the whole period. */
  sessionMs: number | null
  /** Each peer's period is delayed by a random offset of up to this many milliseconds. */
  spreadMs: number
}

/** Assigns time zones to peers by the value of `label`. If `label` is null or its value is not in `zones`, `otherwise` applies. */
export interface TimeZones {
  label: string | null
  zones: Readonly<Record<string, string>>
  otherwise: string
}

export const UTC: TimeZones = { label: null, zones: {}, otherwise: 'UTC' }

/** One row of an inventory. Where a field is null, the scenario's setting applies. */
export interface ListedPeer {
  name: string | null
  group: string | null
  labels: Readonly<Record<string, string>>
  upBytesPerMs: number | null
  downBytesPerMs: number | null
  /** The number of calls per second that the peer can serve. */
  capacity: number | null
  timezone: string | null
  online: OnlineTimes | null
}

export interface Inventory {
  rows: readonly ListedPeer[]
  /** The index of each peer's row. Several peers may share a row. */
  rowOf: readonly number[]
  /** The index of each peer's group, or −1 if the peer has no group. */
  groupOf: readonly number[]
  /** The first member and the size of each group. The members of a group have consecutive indexes. */
  groups: readonly (readonly [first: number, members: number])[]
}
