/**
 * What surrounds the peers of a scenario (SPEC M5, M8, M24, M25, M33, M60), as plain data: the network, the places that peers
 * are in, their disks, hosts and processors. Times are virtual milliseconds.
 */
import type { HostCommandName } from '../src/overlay/protocol/events.ts'

/** Least and most of a duration that is drawn evenly between them, ms. */
export type Range = readonly [least: number, most: number]

// ---- network

export interface NetworkOptions {
  /** One way, ms; each connection draws its own in delayMs·[0.5, 1.5]. @default 5 */
  delayMs: number
  /** Added to each message, uniform in [0, jitterMs). @default 3 */
  jitterMs: number
  /** Probability that a message breaks its connection (`raw`: that the message alone is lost); of gossip, that one copy is lost. @default 0 */
  loss: number
  /** Lose, double and reorder single messages instead of breaking connections. @default false */
  raw: boolean
  /** Probability that a `raw` message arrives twice. @default 0 */
  duplication: number
  /** Least and most time until one side notices that its connection broke, ms. @default 100, 5000 */
  detectionMs: number
  detectionMaxMs: number
  /** Time until a dial into a partition fails, ms. @default 3000 */
  dialTimeoutMs: number
  /** Time that a peer takes to open a copy of a broadcast before it forwards it, ms. @default 1 */
  passMs: number
  /** @default those of production peers */
  gossip: GossipParameters
}

/** Parameters of gossipsub, named as in the library; times in ms, caches in heartbeats. */
export interface GossipParameters {
  /** Links that a mesh is filled up to, or pruned to; the bounds at which that happens. */
  D: number
  Dlo: number
  Dhi: number
  /** Of a pruned mesh, how many of the oldest links stay (all scores are equal), and how many that this peer dialled. */
  Dscore: number
  Dout: number
  /** Neighbours outside of the mesh that receive IHAVE: this many, or this share of them if that is more. */
  Dlazy: number
  gossipFactor: number
  heartbeatInterval: number
  /** Heartbeats for which a message can be requested (IWANT), and for which it is announced (IHAVE). */
  mcacheLength: number
  mcacheGossip: number
  /** How long a message is recognised as a duplicate. */
  seenTTL: number
  /** How long a pruned link is not grafted again. */
  pruneBackoff: number
  /** A publisher sends to all its neighbours, not to its mesh alone. */
  floodPublish: boolean
  /** A peer that has received a message of this many bytes or more declines further copies (IDONTWANT). */
  idontwantMinDataSize: number
}

/** What peers run with: `node/network/gossipsub.ts`, and the library's defaults for the rest. A test compares them. */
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

/** A selection of peers: those that have each of these labels, with one of the values. */
export type Where = Record<string, string[]>

/** Regions, or clusters behind thin links. */
export interface Places {
  names: string[]
  /** Share of the fleet in each place; they sum up to 1. */
  shares: number[]
  /** One way between two places, ms; the diagonal is within a place. */
  delaysMs: number[][]
  /** Members of a group are in one place. */
  groupsTogether: boolean
  /** What a place can send to, or receive from, all others together, bytes a ms; Infinity: no bound. */
  linkBytesPerMs: number
  /** Share of a peer's bootstrap contacts that are in its own place. */
  localShare: number
}

/** How the bootstrap contacts of a peer are drawn: evenly, or in proportion to the contacts that a peer has already. */
export type Topology = 'random' | 'scale-free'

/** Bytes a ms of the selected peers' lines; Infinity: no bound. */
export interface Bandwidth {
  where: Where
  upBytesPerMs: number
  downBytesPerMs: number
  /** @default that of the scenario */
  price?: Price
}

/** Of a gigabyte (10⁹ bytes) that a peer sends, and that it receives, in any currency. */
export interface Price {
  sent: number
  received: number
}

// ---- disks, hosts, processors

export interface DiskOptions {
  /** Duration of a sync, ms. */
  syncMs: Range
  /** Duration of storing a piece or unpacking a bundle, ms. */
  storeMs: Range
}

export interface HostOptions {
  /** Duration of each command, ms. */
  durationsMs: Record<HostCommandName, Range>
  /** Probability that a command fails; `abandon`, `clean` and `drain` never do. */
  failures: Partial<Record<'start' | 'copy' | 'warm' | 'transform' | 'prove' | 'serve' | 'simulate', number>>
}

export const calmHost: HostOptions = {
  durationsMs: {
    start: [50, 150],
    copy: [10, 200],
    warm: [100, 300],
    leader: [10, 50],
    'hand-over': [10, 200],
    finish: [10, 200],
    drain: [1, 50],
    transform: [10, 200],
    prove: [5, 30],
    serve: [1, 3],
    abandon: [1, 5],
    simulate: [50, 150],
    remove: [1, 20],
    clean: [1, 10]
  },
  failures: {}
}

/** How the servers of a fleet behave, whatever their version. Leaders stay and hooks succeed once faults stop. */
export interface ServerOptions {
  /** How long a server takes from its start until it can be ready, ms. */
  catchUpMs: Range
  /** Mean time after which leadership moves without a cause, ms. @default it does not */
  leaderMovesMs?: number
  /** Probabilities that a run of a hook responds "not yet", fails, or hangs. @default none */
  hooks?: { notYet?: number; fails?: number; hangs?: number }
}

/** Processors that peers share, and what each operation takes of one, ms. */
export interface ProcessorOptions {
  /** Peer i runs on processor i modulo this. */
  count: number
  /** To send and to receive a message of any length, and for each KiB of it. */
  sendMs: number
  receiveMs: number
  sendKibMs: number
  receiveKibMs: number
  /** To receive one copy of a broadcast; to open a broadcast, once for each peer. */
  copyMs: number
  openMs: number
  /** A step of the core, by its event (of a message as "message KIND"); and a step that is not listed. */
  steps: Readonly<Record<string, number>>
  stepMs: number
  /** To commit what a step persists. */
  commitMs: number
  /** To verify and store a KiB of a piece; to unpack a KiB of a bundle. */
  storeKibMs: number
  unpackKibMs: number
  host: Partial<Record<HostCommandName, number>>
  /** Of each second, for each peer, even at rest: heartbeats of gossip, timers of the transport. */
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

// ---- peers that are listed, and when peers are on

/** A peer without times is always on. */
export interface OnlineTimes {
  /** Minutes since midnight; a time that ends before it begins ends on the next day. */
  fromMinute: number
  toMinute: number
  /** Days on which it begins; 0 is Sunday. */
  days: readonly number[]
  /** So long a peer is on within that time, at a random moment; null: all the time. */
  sessionMs: number | null
  /** Each peer comes and goes later by a time of its own, up to this, ms. */
  spreadMs: number
}

/** The time zone of each peer by the value of a label (null: one zone for all); `otherwise` is that of the rest. */
export interface TimeZones {
  label: string | null
  zones: Readonly<Record<string, string>>
  otherwise: string
}

export const UTC: TimeZones = { label: null, zones: {}, otherwise: 'UTC' }

/** What a list says of a peer; null: what the scenario says. */
export interface ListedPeer {
  name: string | null
  group: string | null
  labels: Readonly<Record<string, string>>
  upBytesPerMs: number | null
  downBytesPerMs: number | null
  /** Calls a second that it can serve. */
  capacity: number | null
  timezone: string | null
  online: OnlineTimes | null
}

export interface Inventory {
  rows: readonly ListedPeer[]
  /** By peer: its row. Several peers may have the same one. */
  rowOf: readonly number[]
  /** By peer: its group; −1: none. */
  groupOf: readonly number[]
  /** By group: its first member, and how many there are. They follow each other. */
  groups: readonly (readonly [first: number, members: number])[]
}
