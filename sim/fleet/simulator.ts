/**
 * The main loop of the discrete-event simulation (SPEC M1). `run` takes events from the queue in order of virtual time, and
 * `#dispatch` routes each event to its target, which is usually the peer on a machine. Handling an event schedules further
 * events, until the fleet has converged or the time is up.
 */

import { Peer } from '../../src/overlay/peer.ts'
import { declareCapabilities } from '../../src/overlay/protocol/capabilities.ts'
import type { Authority, Event, HostCommand } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import { comesFromSource, type Message } from '../../src/overlay/protocol/messages.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { SignedRecord } from '../../src/overlay/protocol/record.ts'
import { Generator } from '../../src/prng.ts'
import { Checkers } from '../checks/checkers.ts'
import { ForgottenMarks } from '../checks/forgotten-marks.ts'
import { Measures, percentiles, type Reached, type Stage } from '../checks/measures.ts'
import { MigrationChecker } from '../checks/migration-checker.ts'
import { measureOverlay, type Shape } from '../checks/overlay-metrics.ts'
import { isExcluded } from '../checks/places.ts'
import type { VersionCount } from '../checks/version-history.ts'
import type { Violation } from '../checks/violations.ts'
import type { HostOptions } from '../environment.ts'
import { formatElapsed } from '../format.ts'
import { groupOf } from '../inventory.ts'
import { EventKind, Kernel } from '../kernel/event-queue.ts'
import { Timers } from '../kernel/timers.ts'
import type { HostClusters } from '../machine/cluster-interface.ts'
import { Machine, type MachineContext } from '../machine/machine.ts'
import type { MakePeer } from '../machine/peer-interface.ts'
import { PowerCuts } from '../machine/power-loss.ts'
import type { InFlight } from '../machine/simulated-object.ts'
import { SigningWorld } from '../machine/simulated-signatures.ts'
import { addressOf, groupName, indexOfPeer, lineageOfObject, objectName, peerName } from '../names.ts'
import { CpuContention } from '../network/cpu-contention.ts'
import type { LineBytes } from '../network/line-traffic.ts'
import { Links } from '../network/message-delay.ts'
import { Network } from '../network/network.ts'
import { maskServiceHosts } from '../network/service-hosts.ts'
import type { SitesReport } from '../network/site-traffic.ts'
import { Introductions, labelsOf } from '../network/topology.ts'
import type { Scenario } from '../scenario.ts'
import { ByzantinePeers } from './byzantine.ts'
import type { Availability } from './call-counts.ts'
import { Clients } from './clients.ts'
import { Clusters } from './clusters.ts'
import { CHECK_MS, Convergence, type Halt } from './convergence.ts'
import { Downtime, type MostDown, type Partition, type ServedTime } from './downtime.ts'
import { applyFault } from './fault-injection.ts'
import type { Fleet } from './fleet.ts'
import type { LoadReport } from './load.ts'
import { Migrations, type RunWitness } from './migrations.ts'
import { Operator } from './operator.ts'
import { Presence } from './presence.ts'
import { Requests } from './requests.ts'
import { mayWaitForever, ScheduleWaits, type Waits } from './schedule-waits.ts'
import { ServerChecker } from './server-checker.ts'
import { Turns } from './turns.ts'
import { WarmStart } from './warm-start.ts'

const MINUTE_MS = 60_000
/** The initial capacity of the event queue, in pending events per peer. Most runs never exceed it. */
const EVENTS_EACH = 4
/** The number of events between two calls of `RunOptions.watch`. */
const WATCH_EVENTS = 16_384
/** A run stops after this many violations, because later violations are usually consequences of the first. */
const MAX_VIOLATIONS = 5

/**
 * The value of the peers' clocks at virtual time 0. The clocks do not count from 1970, because V8 stores integers below 2³¹
 * without allocating memory. The offset keeps times positive during the warm start and on clocks that run behind.
 */
export const ORIGIN_MS = 1e9

/** A simulated peer is newer than every real release, so that it has every feature. */
export const SIMULATED_RELEASE = '1000.0.0'
/** The machine sets `startId` at each start. */
const CAPABILITIES = declareCapabilities({ release: SIMULATED_RELEASE, startId: '0' })

/** Shared by all peers that start without contacts. */
const NO_CONTACTS: PeerInit['bootstrap'] = []

export interface ClassResult extends Pick<ServedTime, 'time' | 'longestOutageMs'> {
  name: string
  /** When the hosts of the class began to serve its newest version. `missing` counts the hosts that never did. */
  upgraded: Reached
}

export interface Result {
  seed: number
  commit: string
  peers: number
  events: number
  /** A hash of the event trace. The same scenario always produces the same hash. */
  trace: string
  converged: boolean
  /** The virtual time at which the fleet converged, or at which the run stopped without converging. */
  endedAtMs: number
  /** Why the run was abandoned before it converged, and the virtual time at which any peer last made progress. */
  gaveUp?: { because: 'duration' | 'no progress'; progressMs: number }
  /** The peers of a converged fleet that are waiting for something that will never happen, and their reason. */
  halted?: Halt
  /** Present if the run ended while all unfinished peers were merely waiting for their schedule. */
  waits?: Waits
  /** When peers reached each stage, in milliseconds after the latest upgrade was accepted. */
  informed: Reached
  fetched: Reached
  upgraded: Reached
  /** Each class on its own. Absent if there is only one. */
  classes?: ClassResult[]
  /** Present if links are unlimited, so that the times of `fetched` are only those of the messages. */
  isDownloadUntimed?: true
  /** The number of peers still waiting at the end, by reason. Names and numbers are removed from the reasons. */
  waiting: Record<string, number>
  versions: VersionCount[]
  /** A histogram of the number of upgrades per peer. */
  changed: Record<number, number>
  availability: Availability
  groupDownMax: number
  /** The uptime of peers and services, counting downtime from any cause. */
  served: ServedTime
  mostDown: MostDown
  partitions?: Partition[]
  load: LoadReport
  /** The mean number of bytes that a peer sent, and the number of duplicate broadcasts that peers received. */
  traffic: { bytesPerPeer: number; duplicates: number }
  /** The traffic and its cost for each kind of network link. */
  lines: LineBytes[]
  /** The traffic between sites. Absent if the scenario has no sites. */
  sites?: SitesReport
  /** The shape of the overlay at the end of the run. */
  overlay: Shape
  messages: number
  messagesByKind: Record<string, number>
  messagesPerMinute: number[]
  writes: number
  alarms: Record<string, number>
  violations: Violation[]
  /** The peers that did not reach the newest version, each with its reason. */
  stuck: { peer: string; why: string }[]
}

/** Sees what the hosts of an application and its database really do. */
export interface Witness extends RunWitness {
  onCommand(node: number, command: HostCommand): void
  onServing(node: number, object: string, version: number): void
}

export interface RunOptions {
  /** For a caller that ships releases by itself. The peers then take part in `migrateOnce`, whatever the scenario says. */
  witness?: Witness
  /** @default the production Peer */
  makePeer?: MakePeer
  /** Creates the servers of a scenario that has no `servers` of its own. */
  makeServers?: (fleet: Fleet) => HostClusters
  /** The git commit that is shown in failure reports. @default '' */
  commit?: string
  /** Called before the first event, for tests that replace parts of the simulator. */
  prepare?: (simulator: Simulator) => void
  /** Called every few thousand events, to show progress. */
  watch?: (simulator: Simulator) => void
  /** Called every few hundred peers during the warm start, which is a single event. */
  watchForming?: () => void
  /**
   * The number of stretches of a successful run to check for missed change notifications (SPEC M76). This requires a fleet that
   * starts empty.
   * @default 0
   */
  rechecks?: number
  /**
   * Whether a schedule may wait forever without a violation of M18. A user's schedule may, but a generated one must not.
   * @default false
   */
  mayWait?: boolean
}

export function run(scenario: Scenario, options: RunOptions = {}): Result {
  const simulator = new Simulator(scenario, options)
  options.prepare?.(simulator)
  return simulator.run()
}

/**
 * Owns all parts of one run and connects them. A run is deterministic: time comes only from the kernel, and all randomness is
 * derived from the scenario's seed.
 */
export class Simulator implements Fleet {
  readonly scenario: Scenario
  readonly kernel: Kernel
  readonly world: SigningWorld
  readonly power: PowerCuts | undefined
  readonly checkers: Checkers
  readonly measures: Measures
  readonly downtime: Downtime
  /** The shared CPUs, or undefined if computation takes no virtual time. */
  readonly processors: CpuContention | undefined
  readonly links: Links
  readonly network: Network
  readonly hosts: HostOptions
  readonly machines: Machine[] = []
  /** The id of each machine. Every message needs its sender's id, and this array avoids touching the sender's machine object. */
  readonly #names: string[] = []
  readonly operator: Operator
  readonly byzantine: ByzantinePeers
  readonly clients: Clients
  /** Undefined in a fleet without servers. */
  readonly clusters: Clusters | undefined
  readonly turns: Turns | undefined
  readonly migrations: Migrations | undefined
  readonly presence: Presence
  readonly convergence: Convergence
  readonly alarms: Record<string, number> = {}
  /** Undefined once the fleet is formed, or if it starts empty. */
  warmStart: WarmStart | undefined
  readonly #options: RunOptions
  readonly #waits: ScheduleWaits | undefined
  readonly #marks: ForgottenMarks | undefined
  /** The random generator for the peers' seeds, contacts and start times. */
  readonly #random: Generator
  readonly #workload: Generator
  readonly #messagesPerMinute: number[] = []
  #sentAtCheck = 0
  #sentBeforeMinute = 0
  #writes = 0
  /** Whether guards evaluate the client writes. This is the case if calls can fail and the scenario has no `requests`. */
  readonly #countsWrites: boolean

  constructor(scenario: Scenario, options: RunOptions) {
    const { seed, peers } = scenario
    const kernel = new Kernel(EVENTS_EACH * peers)
    this.kernel = kernel
    this.scenario = scenario
    // Copy the options, because faults modify them and the scenario may be run again.
    this.hosts = { ...scenario.host }
    this.#options = options
    this.#countsWrites =
      scenario.requests === undefined &&
      scenario.actions.some((one) => one.what === 'upgrade' && one.errors !== undefined)
    if ((options.rechecks ?? 0) > 0) this.#marks = new ForgottenMarks()
    // Each part has its own random stream, so that changing one part does not affect the others.
    this.#random = new Generator(seed, 1)
    this.#workload = new Generator(seed, 2)
    this.world = new SigningWorld(seed, scenario.strict)
    this.world.packed.numbers = scenario.versionNumbers
    this.world.isPrivate = scenario.private === true
    if (scenario.powerCuts !== undefined) this.power = new PowerCuts(new Generator(seed, 41), scenario.powerCuts)
    this.checkers = new Checkers(this.world, scenario, kernel)
    if (scenario.servers !== undefined) {
      this.clusters = new Clusters(this, scenario.servers, new Generator(seed, 62))
      this.checkers.servers = new ServerChecker(this, this.clusters)
    }
    if (scenario.processors !== null)
      this.processors = new CpuContention(kernel, scenario.processors, peers, this.world)
    this.links = new Links(kernel, scenario, this.world, this.processors)
    this.world.hasUnevenPieces = scenario.unevenPieces === true && !this.links.areIdeal
    this.network = new Network(kernel, this.links, scenario.network, new Generator(seed, 3), {
      processOf: (node) => this.machines[node]!.process,
      isUp: (node) => this.machines[node]!.up
    })
    const hasRuns = scenario.actions.some((one) => one.what === 'upgrade' && one.migrateOnce !== undefined)
    if (hasRuns || options.witness !== undefined) {
      this.checkers.migrations = new MigrationChecker(this.world, this.checkers)
      this.migrations = new Migrations(this, this.checkers.migrations, new Generator(seed, 73), options.witness)
    }
    this.operator = new Operator(this, new Generator(seed, 4))
    this.byzantine = new ByzantinePeers(this, new Generator(seed, 9))
    const counts = () => ({
      bytes: this.links.bytes,
      ...this.clients.totals(),
      cutOff: this.downtime.cutOff,
      down: this.downtime.down,
      asked: this.clients.load.fleetAt(kernel.now)
    })
    this.measures = new Measures(
      scenario,
      () => kernel.now,
      counts,
      () => this.downtime.takePeak()
    )
    this.downtime = new Downtime(scenario, () => kernel.now, maskServiceHosts(scenario))
    this.convergence = new Convergence(this, this.operator)
    if (options.mayWait === true && mayWaitForever(scenario)) this.#waits = new ScheduleWaits(this, this.convergence)
    this.world.scheduleObserver = this.#waits
    const context = this.#machineContext()
    this.#makeMachines(context)
    if (scenario.start === 'formed')
      this.warmStart = new WarmStart(this, this.operator, context, new Generator(seed, 11))
    this.clients = new Clients(this, this.links, new Generator(seed, 8))
    this.presence = new Presence(scenario, kernel)
    if (scenario.faults.some(({ what }) => what === 'restart' || what === 'maintain')) this.turns = new Turns(this)
    this.measures.begin()
    this.#schedule()
  }

  run(): Result {
    const { kernel, checkers, convergence } = this
    const untilMs = () => (convergence.isReached ? convergence.idleUntilMs : convergence.givenUpAtMs)
    while (checkers.violations.length < MAX_VIOLATIONS && kernel.next(untilMs())) {
      this.measures.beforeEvent(kernel.now)
      this.#dispatch()
      if (kernel.events % WATCH_EVENTS === 0) this.#options.watch?.(this)
    }
    const result = this.#result()
    if (result.violations.length === 0) this.#findForgottenMarks()
    return result
  }

  /** Checks for missed change notifications, and adds any that it finds to the violations in the result. */
  #findForgottenMarks(): void {
    const { world, checkers, scenario } = this
    const authorityOf = (epochMs?: number): Authority => world.authorityOf(() => {}, epochMs)
    const found = this.#marks?.find(this.#options.rechecks!, new Generator(scenario.seed, 51), authorityOf) ?? []
    for (const { peer, text } of found) checkers.violation('M76', this.machines[this.indexOf(peer)!]!, text)
  }

  /** Runs the simulation up to the given virtual time. */
  advance(untilMs: number): void {
    while (this.kernel.next(untilMs)) this.#dispatch()
  }

  indexOf(peer: string): number | undefined {
    const node = indexOfPeer(peer)
    return node < this.machines.length ? node : undefined
  }

  // ---- events

  /** Handles the kernel's current event, which consists of a kind, a target machine, a number and a payload. */
  #dispatch(): void {
    const { kernel, network } = this
    // With shared CPUs, the event may have to wait until its machine's CPU is free.
    if (this.processors?.admit() === false) return
    const machine = this.machines[kernel.node]!
    const { about } = kernel
    switch (kernel.kind) {
      case EventKind.arrive: {
        const from = network.senderOf(machine.index, about)
        if (from < 0) return
        const message = kernel.payload as Message
        this.byzantine.onMessage(machine.index, message)
        const roundTripMs = comesFromSource(message) ? 2 * this.links.delayMs(from, machine.index) : undefined
        return machine.step({ type: 'message', from: this.#id(from), message, roundTripMs })
      }
      case EventKind.pieceLeft:
        return network.onPieceLeft(machine.index, about, kernel.payload as Message)
      case EventKind.gossip:
        return this.#onGossip(machine, about, kernel.payload)
      case EventKind.wake:
        return machine.onWake()
      case EventKind.synced:
        return machine.onSynced(about)
      case EventKind.completion:
        return machine.onCompletion(about, kernel.payload as Event)
      case EventKind.hostDone:
        return machine.onHostDone(about, kernel.payload as InFlight)
      case EventKind.dial: {
        const { gone, connected } = network.onDial(machine.index, about, kernel.payload as number)
        if (gone) machine.step({ type: 'disconnected', peer: this.#id(about) })
        if (connected) machine.step({ type: 'connected', peer: this.#id(about) })
        return
      }
      case EventKind.connected: {
        const other = network.onConnected(machine.index, about)
        if (other >= 0) machine.step({ type: 'connected', peer: this.#id(other) })
        return
      }
      case EventKind.connectFailed: {
        const { process, reason } = kernel.payload as { process: number; reason: string }
        if (process === machine.process) machine.step({ type: 'connect-failed', peer: this.#id(about), reason })
        return
      }
      case EventKind.disconnected: {
        const other = network.onDisconnected(machine.index, about)
        if (other >= 0) machine.step({ type: 'disconnected', peer: this.#id(other) })
        return
      }
      case EventKind.left:
        machine.onLeft(about)
        if (machine.departed) this.downtime.onGone(machine.index)
        return
      case EventKind.restart:
        return machine.boot()
      case EventKind.presence:
        this.presence.act(machine)
        if (machine.isSwitchedOff) this.downtime.onSwitchedOff(machine.index)
        return
      case EventKind.operator:
        return this.operator.act(about)
      case EventKind.fault:
        return this.#applyFault(about)
      case EventKind.cluster:
      case EventKind.flow:
        return (kernel.payload as () => void)()
      case EventKind.call:
        return about === 0 ? this.#write() : (kernel.payload as () => void)()
      case EventKind.form:
        this.warmStart?.form(() => this.#options.watchForming?.())
        this.warmStart = undefined
        this.measures.begin()
        return
      case EventKind.check:
        return this.#check()
      case EventKind.processorIdle:
        return
    }
  }

  #applyFault(index: number): void {
    const fault = this.scenario.faults[index]!
    applyFault(this, fault, index)
    this.clusters?.onFault(fault)
    this.turns?.onFault(fault, index)
    this.measures.onChange()
  }

  #id(node: number): string {
    return this.#names[node]!
  }

  /**
   * Handles a broadcast as the real daemon does. The peer first validates the broadcast. After that, the broadcast is forwarded
   * and delivered as an event.
   */
  #onGossip(machine: Machine, from: number, payload: unknown): void {
    const { gossip } = this.network
    const publication = gossip.act(machine.index, from, payload)
    if (publication === undefined) return
    this.processors?.openBroadcast(machine.index)
    const { topic, bytes } = publication
    const verdict = machine.judge(topic, bytes)
    if (verdict === 'reject') return
    if (verdict === 'accept') gossip.forward(machine.index, from, publication)
    const event: Event = { type: 'published', from: this.#id(from), topic, bytes }
    // A process reads all its sockets before its peers handle events, so on a shared CPU the event is queued behind those
    // reads.
    if (this.processors === undefined) machine.step(event)
    else this.kernel.after(0, EventKind.completion, machine.index, machine.process, event)
  }

  /** Simulates a client write to the objects of a random machine. */
  #write(): void {
    this.#writes += this.#workload.pick(this.machines).host.writeAll(this.#workload, this.#countsWrites)
    this.kernel.after(1000 / this.scenario.writesPerSecond, EventKind.call, 0)
  }

  #check(): void {
    const minute = Math.floor(this.kernel.now / MINUTE_MS)
    if (minute >= this.#messagesPerMinute.length) this.#sentBeforeMinute = this.#sentAtCheck
    this.#messagesPerMinute[minute] = this.network.sent - this.#sentBeforeMinute
    this.#sentAtCheck = this.network.sent
    this.convergence.check()
    this.#waits?.check()
    this.clients.measure()
    this.measures.onTick()
    this.kernel.after(CHECK_MS, EventKind.check, 0)
  }

  // ---- set-up

  #makeMachines(context: MachineContext): void {
    const { scenario } = this
    const { limits } = scenario
    const introductions = new Introductions(scenario, this.#random)
    for (let index = 0; index < scenario.peers; index++) {
      const peer = peerName(index)
      const group = groupOf(scenario, index)
      // In a formed fleet, the peers read their neighbours from disk.
      const contacts = scenario.start === 'formed' ? [] : introductions.of(index)
      const init = {
        peer,
        group: group < 0 ? null : groupName(group),
        labels: labelsOf(scenario, index),
        addresses: [addressOf(index)],
        classes: null,
        ...(scenario.uploadHours === undefined ? {} : { uploadHours: scenario.uploadHours }),
        bootstrap:
          contacts.length === 0
            ? NO_CONTACTS
            : contacts.map((node) => ({ peer: peerName(node), addresses: [addressOf(node)] })),
        seed: this.#random.bits(),
        limits,
        ...(scenario.isLean === true ? { rehearses: true, isLean: true } : CAPABILITIES),
        ...(scenario.private === true ? { ticket: this.world.admit(peer) } : {})
      }
      this.machines.push(new Machine(context, init, index, group))
      this.#names.push(peer)
    }
  }

  #machineContext(): MachineContext {
    const { scenario, kernel, network, world, checkers, operator, measures, downtime, convergence, power } = this
    const { disk, strict } = scenario
    const behindMs = scenario.faults.map((fault) => (fault.what === 'skew' ? -fault.skewMs : 0))
    const originMs = behindMs.reduce((most, one) => Math.max(most, ORIGIN_MS + one), ORIGIN_MS)
    const hosted = maskServiceHosts(scenario)
    const clusters = this.clusters ?? this.#options.makeServers?.(this)
    return {
      kernel,
      originMs,
      network,
      world,
      checkers,
      power,
      disk,
      host: this.hosts,
      clusters,
      strict,
      timers: new Timers(kernel, scenario.peers),
      random: new Generator(scenario.seed, 12),
      makePeer:
        this.#options.makePeer ??
        ((init, authority, snapshot) =>
          this.#marks?.makePeer(init, authority, snapshot) ?? new Peer(init, authority, snapshot)),
      authority: world.authorityOf((signed) => this.#onSealed(signed), scenario.startsAtMs - originMs),
      command: (host, command, node) => {
        checkers.servers?.onCommand(node, command)
        this.#options.witness?.onCommand(node, command)
        host.run(command)
      },
      migrate: (node, effect) => this.migrations!.perform(this.machines[node]!, effect),
      indexOf: (peer) => this.indexOf(peer),
      onAnswer: (node, answer) => operator.onAnswer(node, answer),
      onAlarm: ({ name }) => {
        this.alarms[name] = (this.alarms[name] ?? 0) + 1
      },
      onFailed: (node) => convergence.failed.add(this.machines[node]!),
      onBooted: (node) => measures.onBooted(node),
      onStored: (node, key, value) => {
        if (key.startsWith('object/')) {
          measures.onPhase(node, (value as ObjectState).phase.name)
          convergence.onObject(node, value as ObjectState)
        }
        if (value === world.entries[operator.lastVersion - 1]?.bytes) measures.onReached(node, 'informed')
      },
      onUnpacked: (node, bundle) => {
        if (world.bundles.get(bundle)?.version === operator.lastVersion) measures.onReached(node, 'fetched')
      },
      onShown: (node, objects) => {
        this.clients.onChange(node)
        measures.onShown(node, objects)
      },
      onStopped: (node, object) => {
        this.clients.onChange(node)
        clusters?.onStopped(node, object)
        if (this.machines[node]!.isSwitchedOff) downtime.onSwitchedOff(node)
        else downtime.onStopped(node, object)
        measures.onChange()
      },
      readLoad: (node, object) => this.clients.readLoad(node, object),
      onWatched: (node, isWatched) => this.clients.onWatched(this.machines[node]!, isWatched),
      onServing: (node, version, object) => {
        this.#options.witness?.onServing(node, object, version)
        const bit = 1 << scenario.lineages.indexOf(lineageOfObject(object))
        if (hosted !== undefined && (hosted[node]! & bit) === 0) return
        downtime.onServing(node, object)
        this.clients.onChange(node)
        measures.onServing(node, version)
        this.checkers.history.onServing(node, version)
        if (version !== operator.lastVersion) return
        measures.classes.note(node, object, kernel.now)
        if (this.#isUpgraded(node)) measures.onReached(node, 'upgraded')
      }
    }
  }

  /** Called when a peer has signed a record. */
  #onSealed(signed: SignedRecord): void {
    const { record } = signed
    const node = this.indexOf(record.peer)
    if (node === undefined) return
    const machine = this.machines[node]!
    machine.signed = signed
    if (!machine.hasUnreadDeath) this.checkers.onSealed(machine, record, (object) => machine.host.links(object))
    for (const name in record.objects)
      for (const { version, reason } of record.objects[name]!.failed)
        if (!machine.failures.has(version))
          this.checkers.violation(
            'M13',
            machine,
            `it claims that version ${version} failed, but its host reported no failure: ${reason}`
          )
  }

  /** Returns whether a machine serves the newest version of all classes that are meant for it. Each follows its own schedule. */
  #isUpgraded(node: number): boolean {
    const { host, init } = this.machines[node]!
    const { lastVersion } = this.operator
    const entry = this.world.entries[lastVersion - 1]
    return this.scenario.lineages
      .map(objectName)
      .every((object) => host.servedVersion(object) === lastVersion || isExcluded(entry, object, init))
  }

  #schedule(): void {
    const { scenario, kernel } = this
    const late = new Set<number>()
    for (const { index } of this.machines) {
      const isLate = this.#random.chance(scenario.lateShare) && index > 0
      if (isLate) late.add(index)
      if (this.warmStart !== undefined && !isLate) continue
      const atMs = this.#random.fraction() * scenario.startMs + (isLate ? scenario.lateMs : 0)
      if (!this.presence.begin(index, atMs)) kernel.at(atMs, EventKind.restart, index)
    }
    if (this.warmStart === undefined) this.#introduceToEarly(late)
    else this.warmStart.install(late)
    // The warm start ran with all peers online. Peers that are outside their online hours are switched off when the run begins.
    if (this.warmStart !== undefined)
      for (const { index } of this.machines) if (!late.has(index)) this.presence.begin(index, 0)
    for (const [index, { atMs }] of scenario.actions.entries()) kernel.at(atMs, EventKind.operator, 0, index)
    for (const [index, { atMs }] of scenario.faults.entries()) kernel.at(atMs, EventKind.fault, 0, index)
    if (scenario.writesPerSecond > 0) kernel.after(1000 / scenario.writesPerSecond, EventKind.call, 0)
    if (scenario.requests !== undefined) {
      const requests = new Requests(scenario.requests, kernel, this.world, new Generator(scenario.seed, 80))
      for (const machine of this.machines) requests.start(machine)
    }
    kernel.after(CHECK_MS, EventKind.check, 0)
  }

  /** Ensures that each peer knows a peer that is present from the start, so that the fleet is connected before the late peers join. */
  #introduceToEarly(late: ReadonlySet<number>): void {
    const early: Machine[] = []
    for (const machine of this.machines) {
      const { bootstrap } = machine.init
      if (bootstrap.length > 0 && bootstrap.every(({ peer }) => late.has(this.indexOf(peer)!))) {
        const { id: peer, init } = this.#random.pick(early)
        machine.init.bootstrap = [{ peer, addresses: init.addresses }, ...bootstrap.slice(1)]
      }
      if (!late.has(machine.index)) early.push(machine)
    }
    this.#introduceToStaying(late, early)
  }

  /** A late peer could never join if all of its contacts had left the fleet by then. */
  #introduceToStaying(late: ReadonlySet<number>, early: readonly Machine[]): void {
    const leavers = this.scenario.actions.flatMap((one) => (one.what === 'leave' ? peerName(one.node) : []))
    const staying = early.find(({ id }) => !leavers.includes(id))
    if (staying === undefined || leavers.length === 0) return
    for (const node of late) {
      const { init } = this.machines[node]!
      if (init.bootstrap.every(({ peer }) => leavers.includes(peer)))
        init.bootstrap = [...init.bootstrap, { peer: staying.id, addresses: staying.init.addresses }]
    }
  }

  // ---- results

  #gaveUp(): NonNullable<Result['gaveUp']> {
    const isLimited = this.scenario.durationMs !== Number.POSITIVE_INFINITY
    return {
      because: isLimited ? 'duration' : 'no progress',
      progressMs: Math.round(this.convergence.progressMs)
    }
  }

  #versions(): VersionCount[] {
    const { world, convergence, checkers, operator } = this
    const failures = [...convergence.failed].map((machine) => machine.failures)
    const isBad = (version: number) =>
      (world.broken.get(version) ?? 0) > 0 ||
      (world.errors.get(version) ?? 0) > 0 ||
      (world.slowdowns.get(version) ?? 1) > 1 ||
      world.efforts.get(version)?.fails?.some(({ share }) => share > 0) === true
    return checkers.history.versions(operator.lastVersion, failures, isBad)
  }

  #classes(): ClassResult[] {
    return this.scenario.lineages.map((name, index) => {
      const times = this.measures.classes.of(objectName(name))
      const missing = this.convergence.listBehind(objectName(name)).filter((one) => Number.isNaN(times[one.index]))
      const { time, longestOutageMs } = this.downtime.classes[index]!.end()
      return { name, upgraded: percentiles(times, this.operator.lastAcceptedMs, missing.length), time, longestOutageMs }
    })
  }

  #describeStuck(stuck: Result['stuck']): string {
    const { kernel, scenario, convergence, operator } = this
    const peers = `${stuck.length} of ${scenario.peers} peers have not reached version ${operator.lastVersion}`
    const quiet = `no peer has made progress for ${formatElapsed(kernel.now - convergence.progressMs)}`
    const why = stuck[0] === undefined ? operator.describeUnfinished() : `first stuck peer: ${stuck[0].why}`
    return `${peers} after ${formatElapsed(kernel.now)}, and ${quiet}; ${why}`
  }

  #result(): Result {
    const { scenario, checkers, kernel, network, measures, machines } = this
    const { isReached: converged, atMs } = this.convergence
    this.convergence.checkIdle()
    const overlay = measureOverlay(machines, (peer) => this.indexOf(peer))
    this.convergence.checkShape(overlay)
    const unfinished = this.clients.unfinished()
    if (unfinished !== undefined) checkers.violation('M44', machines[0]!, unfinished)
    const isTimeUp = !converged && checkers.violations.length === 0
    const waits = isTimeUp ? this.#waits?.describe() : undefined
    const stuck = converged || waits !== undefined ? [] : this.convergence.stuck()
    const isAbandoned = isTimeUp && waits === undefined
    if (isAbandoned) {
      const machine = machines[this.indexOf(stuck[0]?.peer ?? '') ?? 0]!
      checkers.violation('M18', machine, this.#describeStuck(stuck))
    }
    const reached = (stage: Stage): Reached =>
      percentiles(measures[stage].at, this.operator.lastAcceptedMs, this.convergence.listMissing(stage).length)
    const { siteTraffic } = this.links
    const halted = converged ? this.convergence.halted(measures.upgraded.count > 0) : undefined
    return {
      seed: scenario.seed,
      commit: this.#options.commit ?? '',
      peers: scenario.peers,
      events: kernel.events,
      trace: kernel.trace,
      converged,
      endedAtMs: converged ? atMs : kernel.now,
      ...(isAbandoned ? { gaveUp: this.#gaveUp() } : {}),
      ...(waits === undefined ? {} : { waits }),
      ...(halted === undefined ? {} : { halted }),
      informed: reached('informed'),
      fetched: reached('fetched'),
      upgraded: reached('upgraded'),
      ...(scenario.lineages.length > 1 && { classes: this.#classes() }),
      ...(this.links.areIdeal && { isDownloadUntimed: true }),
      waiting: measures.now().reasons,
      versions: this.#versions(),
      changed: this.checkers.history.changed(),
      availability: this.clients.end(),
      groupDownMax: checkers.groupDownMax,
      served: this.downtime.end(),
      mostDown: this.downtime.mostDown(),
      partitions: this.downtime.partitions,
      load: this.clients.load.end(),
      traffic: {
        bytesPerPeer: Math.round(this.links.bytes / scenario.peers),
        duplicates: network.gossip.duplicates
      },
      lines: this.links.traffic.lines(),
      ...(siteTraffic === undefined ? {} : { sites: siteTraffic.report(this.operator.lastSource) }),
      overlay,
      messages: network.sent,
      messagesByKind: network.sentByKind,
      messagesPerMinute: this.#messagesPerMinute,
      writes: this.#writes,
      alarms: this.alarms,
      violations: checkers.violations,
      stuck
    }
  }
}
