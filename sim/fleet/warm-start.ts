/**
 * Sets up a fleet whose peers already know each other and run version 1 when the run begins.
 *
 * Each peer starts from a disk that contains version 1. It then receives the messages that would have told it about its
 * neighbours, their records and the census, and becomes idle. All of this happens before the run and bypasses the event queue.
 * The result is equivalent to a fleet that became idle on its own. In a large fleet, `assumeRest` puts each peer directly into
 * the idle state instead.
 */

import { shortHash } from '../../src/names.ts'
import { PieceSet } from '../../src/overlay/bundles/piece-set.ts'
import type { Sighting } from '../../src/overlay/gossip/sighting.ts'
import type { Contact } from '../../src/overlay/membership/passive-view.ts'
import type { Event } from '../../src/overlay/protocol/events.ts'
import { EMPTY, elementOf, withElement } from '../../src/overlay/protocol/hyperloglog.ts'
import { emptyObject, type ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import { MAX_SHUFFLED, type Message, type MessageOf } from '../../src/overlay/protocol/messages.ts'
import { DEFAULT_LIMITS, type PeerLimits } from '../../src/overlay/protocol/peer-defaults.ts'
import type { SignedRecord } from '../../src/overlay/protocol/record.ts'
import { entryKey } from '../../src/overlay/protocol/snapshot.ts'
import type { Acquaintance } from '../../src/overlay/warm-start.ts'
import type { Generator } from '../../src/prng.ts'
import { UpgradeLog } from '../../src/upgrade/log.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { isExcluded } from '../checks/places.ts'
import type { PackedLists } from '../kernel/compact-tables.ts'
import { EventKind } from '../kernel/event-queue.ts'
import { deltaWith } from '../machine/bytes.ts'
import type { Image } from '../machine/disk.ts'
import type { Machine, MachineContext } from '../machine/machine.ts'
import { WarmStartMachine } from '../machine/warm-start-machine.ts'
import { hash53 } from '../names.ts'
import { formedGraph } from '../network/initial-graph.ts'
import { onlineTimesOf } from '../network/online-times.ts'
import type { Scenario } from '../scenario.ts'
import type { Fleet } from './fleet.ts'
import type { Operator } from './operator.ts'

/**
 * The times at which a peer is woken, measured from its start. A round and a shuffle are due at each of these times. After the
 * final wake-up, the peer has backed off. The start times are spread over SPREAD_MS, so that the rounds of different peers do
 * not coincide.
 */
const ROUNDS_MS = [10_000, 40_000, 150_000, 600_000]
const SPREAD_MS = 300_000
/** The maximum number of times that group members exchange records while waiting for the records to stabilise. */
const MAX_EXCHANGES = 16
/** The maximum number of neighbours that are stored as contacts on a peer's disk. */
const MAX_STORED = 16
/** The number of peers between two reports of progress. */
const WATCH_PEERS = 256

/** Performs the warm start in two stages: `install` prepares the disks, and `form` starts the peers at virtual time 0. */
export class WarmStart {
  /** Disables the `assumeRest` shortcut, so that peers go through every step of becoming idle. Tests compare the two approaches. */
  takesEveryStep = false
  readonly #fleet: Fleet
  readonly #operator: Operator
  readonly #random: Generator
  readonly #limits: PeerLimits
  readonly #past: WarmStartMachine
  /** The peers that exist when the run begins. The other peers join late. */
  readonly #peers: number[] = []
  #graph: PackedLists | undefined
  /** Each peer's address, record and annex. These arrays avoid cache misses on the machine objects. */
  #contacts: readonly Contact[] = []
  #sightings: readonly (Sighting | undefined)[] = []
  /** For each peer, the number of the last sample that included it. */
  #picked = new Int32Array()
  #picks = 0
  /** The virtual time at which each peer was started. */
  #startedAt = new Float64Array()

  constructor(fleet: Fleet, operator: Operator, context: MachineContext, random: Generator) {
    this.#fleet = fleet
    this.#operator = operator
    this.#random = random
    this.#limits = { ...DEFAULT_LIMITS, ...fleet.scenario.limits }
    this.#past = new WarmStartMachine(context, fleet.scenario.peers)
  }

  /** Writes the results of the operator's earlier actions to every disk. Called before the first event. */
  install(late: ReadonlySet<number>): void {
    const { machines, scenario, kernel, network } = this.#fleet
    for (const { index } of machines) if (!late.has(index)) this.#peers.push(index)
    this.#operator.presume(formerActions(scenario))
    const graph = formedGraph(this.#peers, machines.length, this.#limits.degree, this.#groups(), this.#random)
    this.#graph = graph
    const images = new Map<string, Image>()
    const contacts = machines.map(({ id, init }) => ({ peer: id, addresses: init.addresses }))
    this.#contacts = contacts
    const there = late.size === 0 ? contacts : this.#peers.map((node) => contacts[node]!)
    for (const node of late) machines[node]!.init.bootstrap = this.#random.sample(there, scenario.bootstrap)
    const [entry] = this.#fleet.world.entries
    const lineages = entry === undefined ? [] : lineagesOf(entry, this.#fleet.world.fleet)
    for (const node of this.#peers) {
      const machine = machines[node]!
      const objects = lineages.filter((object) => !isExcluded(entry, object, machine.init))
      const image = images.getOrInsertComputed(objects.join(), () => this.#image(objects))
      machine.install(image, objects)
      const neighbours = graph.of(node)
      for (const other of neighbours) if (node < other) network.join(node, other)
      const kept = new Array<Contact>(Math.min(neighbours.length, MAX_STORED))
      for (let index = 0; index < kept.length; index++) kept[index] = contacts[neighbours[index]!]!
      machine.disk.set('contacts', kept)
    }
    kernel.at(0, EventKind.form, 0)
  }

  /** Starts all peers, delivers what they would have received, and lets them become idle. @param watch shows progress */
  form(watch?: () => void): void {
    const { machines } = this.#fleet
    const past = this.#past
    this.#startedAt = new Float64Array(machines.length)
    this.#picked = new Int32Array(machines.length)
    const common = this.#commonEvents()
    for (const node of this.#peers) {
      if (node % WATCH_PEERS === 0) watch?.()
      this.#startedAt[node] = -this.#random.fraction() * SPREAD_MS - ROUNDS_MS.at(-1)!
      const machine = machines[node]!
      past.runAt(this.#startedAt[node]!, machine, () => {
        for (const object of machine.host.objects()) machine.onServing(object, 1)
        if (this.#mayRest(machine)) past.bootBeside(machine, this.#acquaintanceOf(node, common), common.served)
        else past.boot(machine, this.#meeting(machine, common))
      })
    }
    this.#sightings = machines.map(sightingOf)
    for (const node of this.#peers) {
      const machine = machines[node]!
      if (node % WATCH_PEERS === 0) watch?.()
      if (this.#mayRest(machine)) {
        this.#rest(machine)
        continue
      }
      past.runAt(this.#startedAt[node]! + ROUNDS_MS[0]!, machine, () => {
        if (this.#mayFill(machine)) this.#fill(machine)
        past.stepAll(machine, [{ type: 'wake' }, ...this.#news(machine, common.census)])
        if (machine.group < 0) this.#becomeIdle(machine)
      })
    }
    for (const nodes of this.#groups()) {
      if (nodes.some((node) => node % WATCH_PEERS === 0)) watch?.()
      const group = nodes.map((node) => machines[node]!).filter((one) => one.up)
      this.#agree(group)
      for (const one of group) past.runAt(this.#startedAt[one.index]!, one, () => this.#becomeIdle(one))
      this.#agree(group)
    }
    for (const node of this.#peers) past.end(machines[node]!)
    this.#introduceAgain()
    this.#graph = undefined
    this.#contacts = []
    this.#sightings = []
    this.#picked = new Int32Array()
  }

  /**
   * Returns whether the `assumeRest` shortcut can be used for a peer. It cannot be used in a group, or in a fleet that fits
   * into a view, because those peers react to each other's records. Nor can it be used in a private fleet, whose peers have to
   * be admitted.
   */
  #mayRest(machine: Machine): boolean {
    return machine.group < 0 && this.#mayFill(machine)
  }

  /** Whether a peer's view can be filled directly, instead of by a message with all of its records. */
  #mayFill({ index }: Machine): boolean {
    const isLarge = this.#peers.length - 1 > this.#limits.view && this.#fleet.scenario.private !== true
    return isLarge && !this.takesEveryStep && this.#graph!.length(index) > 0
  }

  #acquaintanceOf(node: number, { have, census }: CommonEvents): Acquaintance {
    const neighbours = this.#graph!.of(node)
    const contacts = this.#others(node, neighbours, this.#countContacts(neighbours.length))
    return {
      neighbours: this.#namesOf(neighbours),
      bundles: have.map(({ bundle }) => bundle),
      contacts: contacts.map((other) => this.#contacts[other]!),
      census,
      restsAfterMs: ROUNDS_MS.at(-1)!
    }
  }

  /** A peer with too few neighbours may have to wake up before the run. */
  #rest(machine: Machine): void {
    this.#fill(machine)
    if (this.#past.wakeAt(machine) < 0) this.#past.runAt(0, machine, () => this.#wakeUntilStart(machine))
  }

  #fill(machine: Machine): void {
    const { index, peer } = machine
    const neighbours = this.#graph!.of(index)
    const strangers = this.#others(index, neighbours, this.#limits.view - neighbours.length)
    peer?.fillView?.(this.#sightingsOf(neighbours), this.#sightingsOf(strangers), machine.nowMs)
  }

  /** Gives the peers bootstrap contacts, as a real configuration would, because their neighbours may be gone after a restart. */
  #introduceAgain(): void {
    const { machines, scenario } = this.#fleet
    const steady = steadyPeers(scenario, this.#peers)
    const contacts = steady.map((node) => ({ peer: machines[node]!.id, addresses: machines[node]!.init.addresses }))
    for (const node of this.#peers) {
      const own = new Set(Array.from({ length: scenario.bootstrap }, () => this.#random.pick(contacts)))
      machines[node]!.init.bootstrap = [...own].filter(({ peer }) => peer !== machines[node]!.id)
    }
  }

  /**
   * Returns the events that a peer receives at startup: its objects start, and its neighbours connect and announce bundles and
   * contacts.
   */
  #meeting({ index }: Machine, { served, have, digest }: CommonEvents): Event[] {
    const neighbours = this.#graph!.of(index)
    const events = served.slice()
    if (neighbours.length === 0) return events
    for (const node of neighbours) {
      const from = this.#contacts[node]!.peer
      events.push({ type: 'connected', peer: from }, { type: 'message', from, message: ACCEPTED })
      for (const message of have) events.push({ type: 'message', from, message })
    }
    const from = this.#contacts[neighbours[0]!]!.peer
    const contacts = this.#strangers(index, neighbours)
    events.push({ type: 'message', from, message: { kind: 'shuffle', contacts, answer: true } })
    events.push({ type: 'message', from, message: digest })
    return events
  }

  /** Returns the census and record messages that a peer would have received since it started. */
  #news(machine: Machine, census: readonly MessageOf<'census'>[]): Event[] {
    const { index } = machine
    const neighbours = this.#graph!.of(index)
    if (neighbours.length === 0) return []
    const from = this.#contacts[neighbours[0]!]!.peer
    const messages = this.#mayFill(machine) ? census : [...census, deltaOf(this.#sightingsFor(index, neighbours))]
    return messages.map((message) => ({ type: 'message', from, message }))
  }

  /** Runs the first rounds and shuffles, followed by all remaining wake-ups that are due before the run begins. */
  #becomeIdle(machine: Machine): void {
    const past = this.#past
    const startedAt = this.#startedAt[machine.index]!
    for (const ms of ROUNDS_MS.slice(1)) past.wake(machine, startedAt + ms)
    this.#wakeUntilStart(machine)
  }

  #wakeUntilStart(machine: Machine): void {
    const past = this.#past
    for (let at = past.wakeAt(machine); at < 0; at = past.wakeAt(machine)) past.wake(machine, at)
    past.answerShuffle(machine)
  }

  /** Lets the members of a group agree on their roster by exchanging records until no record changes any more. */
  #agree(group: readonly Machine[]): void {
    const sent = new Map<Machine, SignedRecord | undefined>()
    for (let exchange = 0; exchange < MAX_EXCHANGES; exchange++) {
      const news = group.filter((one) => one.signed !== sent.get(one))
      if (news.length === 0) return
      for (const one of news) sent.set(one, one.signed)
      const messages = news.map((one): Event => {
        const sighting = sightingOf(one)
        return { type: 'message', from: one.id, message: deltaOf(sighting === undefined ? [] : [sighting]) }
      })
      for (const one of group) {
        const others = messages.filter((_, index) => news[index] !== one)
        this.#past.runAt(this.#startedAt[one.index]!, one, () => this.#past.stepAll(one, others))
      }
    }
  }

  /**
   * Returns the records for a peer's view: the records of its neighbours, and enough other records to exceed the view's
   * capacity by one. The overflow tells the peer that its view is incomplete.
   */
  #sightingsFor(index: number, neighbours: Int32Array): Sighting[] {
    const isWhole = this.#peers.length - 1 <= this.#limits.view
    const nodes = isWhole
      ? this.#peers.filter((node) => node !== index)
      : [...neighbours, ...this.#others(index, neighbours, this.#limits.view - neighbours.length)]
    return this.#sightingsOf(nodes)
  }

  /** Returns the records and annexes of the given peers, skipping peers that have not signed a record. */
  #sightingsOf(nodes: Iterable<number>): Sighting[] {
    const found: Sighting[] = []
    for (const node of nodes) {
      const sighting = this.#sightings[node]
      if (sighting !== undefined) found.push(sighting)
    }
    return found
  }

  #namesOf(nodes: Int32Array): string[] {
    const names: string[] = []
    for (const node of nodes) names.push(this.#contacts[node]!.peer)
    // Copying the array drops its spare capacity, which saves memory.
    return names.slice()
  }

  #strangers(index: number, neighbours: Int32Array): MessageOf<'shuffle'>['contacts'] {
    return this.#others(index, neighbours, this.#countContacts(neighbours.length)).map((node) => {
      const { peer, addresses } = this.#contacts[node]!
      return { peer, addresses: addresses as string[], ageMs: 0 }
    })
  }

  /** Returns the number of contacts that a peer has in addition to its neighbours. */
  #countContacts(neighbours: number): number {
    return Math.min(MAX_SHUFFLED, this.#limits.passive, this.#peers.length - 1 - neighbours)
  }

  /** Returns a random sample of `count` peers that are not neighbours. */
  #others(index: number, neighbours: Int32Array, count: number): number[] {
    const picked = this.#picked
    const mark = ++this.#picks
    picked[index] = mark
    for (const node of neighbours) picked[node] = mark
    const others: number[] = []
    while (others.length < count) {
      const node = this.#random.pick(this.#peers)
      if (picked[node] === mark) continue
      picked[node] = mark
      others.push(node)
    }
    return others
  }

  /** Returns the events that are the same for all peers. */
  #commonEvents(): CommonEvents {
    const { entries } = this.#fleet.world
    const tips = entries.slice(-1).map(({ version, hash }) => ({ version, hash }))
    // Both sides have the same statements, so the digest lists none (O4).
    const same = { statements: [], slice: [1, 1] as [number, number] }
    const digest: Message = { kind: 'digest', tips, ...same, records: [], room: 1, answer: false }
    const [entry] = entries
    if (entry === undefined) return { served: [], have: [], digest, census: [] }
    const { version, manifest } = entry
    const started = { type: 'done', command: 'start', attempt: 1, version, ok: true, reason: '' } as const
    const { sha256, pieces } = manifest.bundle
    return {
      served: lineagesOf(entry, this.#fleet.world.fleet).map((object) => ({ ...started, object })),
      have: [{ kind: 'have', bundle: sha256, pieces: PieceSet.all(pieces.length).bits }],
      digest,
      census: [this.#countAll(entry)]
    }
  }

  #groups(): number[][] {
    const { machines } = this.#fleet
    const members = this.#peers.filter((node) => machines[node]!.group >= 0)
    return [...Map.groupBy(members, (node) => machines[node]!.group).values()]
  }

  /** Returns the disk image of a peer that has installed version 1 of these objects and stored the operator's statements. */
  #image(objects: readonly string[]): Image {
    const { world } = this.#fleet
    const entry = world.entries[0]
    const durable = new Map<string, unknown>()
    for (const { hash, bytes } of world.statements) durable.set(`statement/${hash}`, bytes)
    if (entry === undefined) return { durable, bundles: new Map() }
    durable.set(entryKey(entry), entry.bytes)
    for (const object of objects) durable.set(`object/${object}`, installed(object, entry))
    const { sha256, pieces } = entry.manifest.bundle
    return { durable, bundles: new Map([[sha256, { pieces: PieceSet.all(pieces.length).bits, unpacked: true }]]) }
  }

  /** Returns the census of an idle fleet in which all peers run this version. */
  #countAll(entry: Entry): MessageOf<'census'> {
    const { machines, world } = this.#fleet
    const lines = lineagesOf(entry, world.fleet).map((object) => {
      let run = EMPTY
      for (const node of this.#peers) {
        const { id, init } = machines[node]!
        if (!isExcluded(entry, object, init)) run = withElement(run, elementOf(hash53(`census/${id}`)))
      }
      return { object, version: entry.version, entry: shortHash(entry.hash), run, retries: 0, called: 0 }
    })
    return { kind: 'census', epoch: 1, digest: 'formed', lines, before: [], whole: true, answer: false }
  }
}

const sightingOf = ({ id, peer, signed }: Machine): Sighting | undefined =>
  signed && { signed, annex: peer?.queries.view.annexes?.get(id) }

function deltaOf(sightings: readonly Sighting[]): Message {
  const records = sightings.map(({ signed }) => signed.bytes)
  const annexes = sightings.flatMap(({ annex }) => annex?.bytes ?? [])
  return deltaWith({ records, annexes })
}

/** Returns the peers that are always online, which operators would choose as contacts. Returns all peers if there are none. */
function steadyPeers(scenario: Scenario, nodes: readonly number[]): readonly number[] {
  const away = new Set(
    scenario.faults.flatMap((one) => (one.what === 'crash' || one.what === 'depart' ? [one.node] : []))
  )
  const steady = nodes.filter((node) => !away.has(node) && onlineTimesOf(scenario, node) === undefined)
  return steady.length === 0 ? nodes : steady
}

interface CommonEvents {
  /** The host has started the peer's objects. */
  readonly served: readonly Event[]
  /** Each neighbour announces that it has the bundle. */
  readonly have: readonly MessageOf<'have'>[]
  /** One neighbour starts a full exchange, so the next full exchange is not due for two hours. */
  readonly digest: Message
  /** The merged census of all peers. */
  readonly census: readonly MessageOf<'census'>[]
}

const ACCEPTED: Message = { kind: 'neighbour', what: 'accept', urgent: false }

/** Returns the indexes of the actions that happen before the run: the installation, and the rosters before the next upgrade. */
function formerActions({ actions }: Scenario): number[] {
  const next = actions.findIndex((one, index) => one.what === 'upgrade' && index > 0)
  const before = next < 0 ? Number.POSITIVE_INFINITY : actions[next]!.atMs
  return actions.flatMap((one, index) => {
    const isFormer = (one.what === 'upgrade' && index === 0) || (one.what === 'roster' && one.atMs < before)
    return isFormer ? [index] : []
  })
}

function lineagesOf(entry: Entry, fleet: string): string[] {
  const log = new UpgradeLog(fleet)
  log.add(entry)
  return [...log.schema.lineages.keys()]
}

const installed = (object: string, entry: Entry): ObjectState => ({
  ...emptyObject(object),
  current: { version: entry.version, entry: entry.hash, attempt: 1 },
  attempts: 1
})
