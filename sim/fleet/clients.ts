/**
 * Generates the calls that show how a roll-out and faults affect callers. They come either from external clients or from the fleet's
 * own peers, and the production router takes them to their callees (`simulated-call.ts`).
 */

import { findHosts } from '../../src/overlay/routing/view-directory.ts'
import type { Generator } from '../../src/prng.ts'
import type { MethodDeclaration } from '../../src/upgrade/manifest.ts'
import type { CallTarget } from '../../src/versions/author-api.ts'
import type { Point } from '../checks/time-series.ts'
import { otherMembers } from '../inventory.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { groupName, METHOD, objectName } from '../names.ts'
import type { CallNetwork } from '../network/call-connections.ts'
import type { Links } from '../network/message-delay.ts'
import { listServiceHosts } from '../network/service-hosts.ts'
import { type CallOptions, isUpgrade, type Scenario } from '../scenario.ts'
import { type Availability, CallCounts } from './call-counts.ts'
import { Callees } from './callees.ts'
import { type Caller, ExternalClient, PeerCaller, queriesOf } from './callers.ts'
import type { Fleet } from './fleet.ts'
import { Load } from './load.ts'
import { type CallContext, SimulatedCall } from './simulated-call.ts'

/**
 * The maximum number of calls per second that are simulated individually. At higher rates, each simulated call represents
 * several calls.
 */
export const MOST_SIMULATED = 250
/** The interval between load measurements for schedules that depend on load. It equals the daemon's measurement period. */
const MEASURED_MS = 10_000
/** The maximum number of clients that may call any peer. Each of them holds a whole status. */
const MOST_ROAMING = 64

type Target = NonNullable<CallTarget['to']>

/** Starts calls at the scenario's rate, and counts their outcomes. Every call is either finished or in `#running`. */
export class Clients {
  readonly load: Load
  readonly #fleet: Fleet
  readonly #options: CallOptions
  readonly #random: Generator
  /** The object that clients call. An object keeps the name of the class that was installed first. */
  readonly #object: string
  readonly #methods: readonly [name: string, declaration: MethodDeclaration][]
  readonly #network: CallNetwork
  readonly #context: CallContext
  readonly #counts: CallCounts
  /** The callers are created at their first call. */
  readonly #clients = new Map<string | number, ExternalClient>()
  readonly #peers = new Map<number, PeerCaller>()
  readonly #running = new Set<SimulatedCall>()
  /** The machines whose schedules depend on their load. */
  readonly #watching = new Set<Machine>()
  /** The number of real calls that each simulated call represents. */
  readonly #weight: number
  /** The tick rate, which matches the day's peak load. When the load is lower, each tick adds only a fraction of a call to `#due`. */
  readonly #ticksPerSecond: number
  /** The peers that run the service, or undefined if all do. */
  readonly #hosts: readonly number[] | undefined
  #due = 0
  #measuredMs = 0

  constructor(fleet: Fleet, links: Links, random: Generator) {
    const { kernel, scenario } = fleet
    const { calls, lineages, peers } = scenario
    const highest = calls.perSecond * Math.max(...(calls.overDay ?? [[0, 1]]).map(([, factor]) => factor))
    this.#fleet = fleet
    this.#options = calls
    this.#random = random
    this.#object = objectName(lineages[0]!)
    this.#methods = listMethods(scenario, this.#object)
    this.#weight = Math.max(1, Math.ceil(highest / MOST_SIMULATED))
    this.#ticksPerSecond = highest / this.#weight
    this.#hosts = listServiceHosts(scenario)
    this.#counts = new CallCounts(this.#weight)
    this.load = new Load({ ...scenario, peers: this.#hosts?.length ?? peers }, fleet.downtime.called, () => kernel.now)
    this.#network = describeNetwork(fleet, links, random)
    this.#context = {
      fleet,
      callees: new Callees(fleet, this.#object, this.load, random),
      onEnd: (call) => {
        this.#running.delete(call)
        this.#counts.onEnd(call, kernel.now - call.begunAtMs)
      }
    }
    if (highest > 0) this.#scheduleNext()
  }

  /** Called when a machine's objects or its process have changed. */
  onChange(node: number): void {
    this.#context.callees.onChange(node)
    // A caller would keep the whole state of its peer in memory.
    if (this.#peers.get(node)?.isRunning === false) this.#peers.delete(node)
  }

  /** Called when a schedule on the machine starts or stops depending on its load. */
  onWatched(machine: Machine, isWatched: boolean): void {
    if (isWatched) this.#watching.add(machine)
    else this.#watching.delete(machine)
  }

  readLoad(node: number, object: string): number {
    return object === this.#object ? this.load.of(node) : 0
  }

  /** Called once per second. Periodically reports the current load to the machines whose schedules depend on it. */
  measure(): void {
    const { now } = this.#fleet.kernel
    if (this.#watching.size === 0 || now < this.#measuredMs + MEASURED_MS) return
    this.#measuredMs = now
    for (const machine of this.#watching) machine.load.share(this.load.of(machine.index))
  }

  /** Returns the running totals for the time series. */
  totals(): Pick<Point, 'calls' | 'failed' | 'finished' | 'disallowed' | 'past' | 'future'> {
    const { calls, failed, disallowed, past, future } = this.#counts.totals
    return { calls, failed, finished: this.#counts.finished, disallowed, past, future }
  }

  /** Checks that every call has succeeded or failed by its deadline (M44). Returns a description of the problem, if any. */
  unfinished(): string | undefined {
    const { totals, finished } = this.#counts
    const { now } = this.#fleet.kernel
    for (const { plan, begunAtMs } of this.#running)
      if (now - begunAtMs > this.#options.deadlineMs + 1)
        return `a call at version ${plan.version} that started at ${begunAtMs} ms has neither succeeded nor failed`
    return finished + this.#running.size * this.#weight === totals.calls
      ? undefined
      : `${totals.calls} calls were made, but ${finished} have finished and ${this.#running.size} are waiting`
  }

  end(): Availability {
    return this.#counts.end()
  }

  #scheduleNext(): void {
    this.#fleet.kernel.after(1000 / this.#ticksPerSecond, EventKind.call, 0, 1, this.#tick)
  }

  readonly #tick = (): void => {
    this.#scheduleNext()
    this.#due += this.load.fleetAt(this.#fleet.kernel.now) / this.#weight / this.#ticksPerSecond
    if (this.#due < 1 - 1e-9) return
    this.#due -= 1
    const machine = this.#fleet.machines[this.#pickHost()]!
    if (this.#options.from === 'clients') this.#callFromOutside(machine)
    else this.#callFromPeer(machine)
  }

  #pickHost(): number {
    return this.#hosts === undefined ? this.#random.below(this.#fleet.scenario.peers) : this.#random.pick(this.#hosts)
  }

  /** Clients upgrade at the same pace as the peers, so the call uses the version that a random peer has most recently served. */
  #callFromOutside(host: Machine): void {
    const { downtime, measures } = this.#fleet
    const other = this.#pickHost()
    if (!downtime.isMember(host.index)) return
    const isPaced = this.#options.isUnversioned !== true && downtime.isMember(other)
    const client = this.#clientOf(host)
    this.#begin(client, this.#options.version ?? measures.servedLast(isPaced ? other : host.index), client.to)
  }

  /** Each service has a client, which is configured with its members. A service without groups has several, with three peers each. */
  #clientOf({ index, id, group }: Machine): ExternalClient {
    const { scenario, machines } = this.#fleet
    const to = this.#targetOf(id, group < 0 ? null : groupName(group), true)
    const key = to === 'any' ? index % MOST_ROAMING : 'peer' in to ? to.peer : to.group
    return this.#clients.getOrInsertComputed(key, () => {
      const seeds = to === 'any' ? this.#listHostsFrom(index) : [index]
      if (to !== 'any' && 'group' in to) seeds.push(...otherMembers(scenario, index))
      return new ExternalClient(this.#network, machines, seeds, to)
    })
  }

  #listHostsFrom(first: number): number[] {
    const hosts = this.#hosts ?? [...this.#fleet.machines.keys()]
    const at = hosts.indexOf(first)
    return [0, 1, 2].map((step) => hosts[(at + step) % hosts.length]!)
  }

  /** A serving peer calls one of the hosts in its view, at the version that its code was written for. */
  #callFromPeer(machine: Machine): void {
    const version = machine.host.servedVersion(this.#object)
    const queries = queriesOf(machine)
    const hosts = queries === undefined || version === 0 ? [] : findHosts(queries, this.#object)
    if (hosts.length === 0) return
    const caller = this.#peers.getOrInsertComputed(
      machine.index,
      () => new PeerCaller(this.#network, machine, queries!)
    )
    caller.connections.closeIdle()
    const { peer, group } = this.#random.pick(hosts)
    const declared = this.#fleet.world.entries[version - 1]?.manifest.classes[0]?.interface.calls[this.#object]
    this.#begin(caller, declared ?? version, this.#targetOf(peer, group, false))
  }

  /** @param roams whether a call to a peer without a group goes to any peer, unless the scenario decides that */
  #targetOf(peer: string, group: string | null, roams: boolean): Target {
    const { failover = roams || group !== null } = this.#options
    if (!failover) return { peer }
    return group === null ? 'any' : { group }
  }

  #begin(caller: Caller, version: number, to: Target): void {
    const [method, declaration] = this.#random.pick(this.#methods)
    const plan = { class: this.#object, version, method, declaration, timeoutMs: this.#options.deadlineMs }
    const call = new SimulatedCall(this.#context, caller, plan, to)
    this.#counts.onBegin()
    this.#running.add(call)
    call.proceed()
  }
}

/** Returns the methods in the last upgrade file, or else the one mutator of a simulated class. */
function listMethods({ actions, calls }: Scenario, object: string): [string, MethodDeclaration][] {
  const file = actions.filter(isUpgrade).findLast((one) => one.file !== undefined)?.file
  const declared = Object.entries(file?.classes[object]?.upgrade.interface.methods ?? {})
  const methods: typeof declared = declared.length > 0 ? declared : [[METHOD, { kind: 'mutator' }]]
  const { idempotent } = calls
  return idempotent === undefined ? methods : methods.map(([name]) => [name, { kind: 'mutator', idempotent }])
}

function describeNetwork(fleet: Fleet, links: Links, random: Generator): CallNetwork {
  const { kernel, network, machines, downtime, scenario } = fleet
  const isExternal = scenario.calls.from === 'clients'
  return {
    ...{ kernel, network, links, random },
    processOf: (node) => machines[node]!.process,
    reaches: (caller, callee) =>
      isExternal ? machines[callee]!.up && downtime.isReachable(callee) : network.reaches(caller, callee),
    lostAtMs: (callee) => Math.max(machines[callee]!.crashedAtMs, downtime.partitions.at(-1)?.atMs ?? 0)
  }
}
