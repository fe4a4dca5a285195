/**
 * Simulates the clustered servers of a fleet (SPEC M78). The servers of one object in one group form a cluster. A cluster
 * behaves like a Raft group: a member is ready when it has caught up and can reach a majority that has a leader. Peers observe
 * the cluster only through probes and hooks, so their knowledge always lags behind. A fleet without servers does not use this
 * module.
 */
import type { HookCommand } from '../../src/overlay/protocol/events.ts'
import type { Generator } from '../../src/prng.ts'
import type { Range, ServerOptions } from '../environment.ts'
import { membersOf } from '../inventory.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { HookOutcome, HostClusters } from '../machine/cluster-interface.ts'
import type { Machine } from '../machine/machine.ts'
import { drawWithin } from '../numbers.ts'
import type { Fault, ServerVersion } from '../scenario.ts'
import type { Fleet } from './fleet.ts'

/** The time that a host takes to notice a change in readiness. */
const PROBE_MS: Range = [20, 1000]
/** The time that a cluster takes to elect a new leader. */
const ELECTION_MS: Range = [100, 3000]
/** How long a server with the fault `exits` runs before it exits. */
const EXIT_MS: Range = [100, 8000]
/** If a server has not been ready for this long, the host reports a fault. */
const OVERDUE_MS = 60_000

/** A server process, from its start until it stops. */
interface Member {
  readonly machine: Machine
  readonly version: number
  /** Undefined for an ordinary program, which takes part in its cluster but is not probed. */
  readonly recipe: ServerVersion | undefined
  hasCaughtUp: boolean
  /** The readiness that the host last reported to the peer. */
  isReportedReady: boolean
  isProbed: boolean
  /** The number of readiness reports so far. A timer compares this count to find out whether the timer is stale. */
  reports: number
  hasBeenReady?: true
}

interface Cluster {
  readonly object: string
  /** All machines in the cluster, whether or not their servers are running. */
  readonly machines: readonly Machine[]
  readonly running: Map<Machine, Member>
  leader: Member | undefined
  leaderSince: number
  isElecting: boolean
}

const SUCCESS: HookOutcome = { reason: '', declined: false }

export class Clusters implements HostClusters {
  readonly #fleet: Fleet
  readonly #random: Generator
  readonly #clusters = new Map<string, Cluster>()
  #options: ServerOptions
  /** The side of the network partition that each machine is on, or undefined if there is no partition. */
  #cells: readonly number[] | undefined

  constructor(fleet: Fleet, options: ServerOptions, random: Generator) {
    this.#fleet = fleet
    this.#options = options
    this.#random = random
  }

  recipeOf(version: number): ServerVersion | undefined {
    return this.#fleet.world.servers.get(version)
  }

  /** Returns the machines in a machine's cluster. A peer without a group forms a cluster of its own. */
  machinesOf(machine: Machine): Machine[] {
    const { scenario, machines } = this.#fleet
    return machine.group < 0 ? [machine] : membersOf(scenario, machine.group).map((node) => machines[node]!)
  }

  isReady(machine: Machine, object: string): boolean {
    return this.#clusterOf(machine, object).running.get(machine)?.isReportedReady === true
  }

  /** Returns how long a member has been the leader, or undefined if it is not the leader. */
  leadsForMs(machine: Machine, object: string): number | undefined {
    const { leader, leaderSince } = this.#clusterOf(machine, object)
    return leader?.machine === machine ? this.#fleet.kernel.now - leaderSince : undefined
  }

  onLaunched(node: number, object: string, version: number): void {
    const machine = this.#fleet.machines[node]!
    const cluster = this.#clusterOf(machine, object)
    const recipe = this.recipeOf(version)
    const member = { machine, version, recipe, hasCaughtUp: false, isReportedReady: false, isProbed: false, reports: 0 }
    cluster.running.set(machine, member)
    this.#whileRunning(cluster, member, drawWithin(this.#random, this.#options.catchUpMs), () => {
      member.hasCaughtUp = true
      this.#update(cluster)
    })
    if (recipe?.fault === 'exits')
      this.#whileRunning(cluster, member, drawWithin(this.#random, EXIT_MS), () => machine.host.kill(object, true))
    if (recipe !== undefined) this.#watchOverdue(cluster, member)
    this.#update(cluster)
  }

  onStopped(node: number, object: string | undefined): void {
    const machine = this.#fleet.machines[node]!
    for (const name of object === undefined ? machine.host.objects() : [object]) {
      const cluster = this.#clusterOf(machine, name)
      cluster.running.delete(machine)
      this.#update(cluster)
    }
  }

  /** Called after each fault in the scenario has been injected. */
  onFault(fault: Fault): void {
    if (fault.what === 'partition') this.#cells = fault.cells
    if (fault.what === 'heal' || fault.what === 'stop') this.#cells = undefined
    if (fault.what === 'stop') this.#options = { catchUpMs: this.#options.catchUpMs }
    for (const cluster of this.#clusters.values()) this.#update(cluster)
  }

  endHook(node: number, { command, object }: HookCommand): HookOutcome {
    const machine = this.#fleet.machines[node]!
    const cluster = this.#clusterOf(machine, object)
    if (command !== 'check' && machine.host.servedVersion(object) === 0)
      return { reason: 'the server is not running', declined: false }
    if (command === 'check' || command === 'reload') return SUCCESS
    if (command === 'probe') {
      const member = cluster.running.get(machine)
      return member !== undefined && this.#isReady(cluster, member)
        ? SUCCESS
        : { reason: 'it is not ready', declined: true }
    }
    const isLeader = cluster.leader?.machine === machine
    if (command === 'leader') return isLeader ? SUCCESS : { reason: 'it is not the leader', declined: true }
    if (this.#random.chance(this.#options.notYet ?? 0)) return { reason: 'not yet', declined: true }
    if (command === 'hand-over' && isLeader) this.#moveLeader(cluster)
    return SUCCESS
  }

  #clusterOf(machine: Machine, object: string): Cluster {
    const key = `${machine.group < 0 ? machine.id : machine.group} ${object}`
    const known = this.#clusters.get(key)
    if (known !== undefined) return known
    const machines = this.machinesOf(machine)
    const cluster = { object, machines, running: new Map(), leader: undefined, leaderSince: 0, isElecting: false }
    this.#clusters.set(key, cluster)
    this.#planLeaderMove(cluster)
    return cluster
  }

  /** Returns the members that can reach a majority. Machines that have departed permanently do not count toward the cluster's size. */
  #findQuorum({ machines, running }: Cluster): Member[] {
    const majority = Math.floor(machines.filter(({ departed }) => !departed).length / 2) + 1
    const voters = [...running.values()].filter(
      ({ recipe }) => recipe?.fault !== 'unready' && recipe?.fault !== 'exits'
    )
    if (voters.filter(({ recipe }) => recipe?.fault === 'quorum').length >= majority) return []
    const cells = Map.groupBy(voters, ({ machine }) => this.#cells?.[machine.index])
    return [...cells.values()].find((cell) => cell.length >= majority) ?? []
  }

  #isReady(cluster: Cluster, member: Member): boolean {
    return member.hasCaughtUp && cluster.leader !== undefined && this.#findQuorum(cluster).includes(member)
  }

  /** Starts an election if there is no leader, and schedules probes for members whose readiness has changed. */
  #update(cluster: Cluster): void {
    const quorum = this.#findQuorum(cluster)
    if (cluster.leader !== undefined && !quorum.includes(cluster.leader)) cluster.leader = undefined
    if (cluster.leader === undefined && quorum.length > 0 && !cluster.isElecting) {
      cluster.isElecting = true
      this.#after(drawWithin(this.#random, ELECTION_MS), () => {
        cluster.isElecting = false
        this.#elect(cluster, this.#findQuorum(cluster))
      })
    }
    for (const member of cluster.running.values()) {
      if (member.recipe === undefined || member.isProbed) continue
      if (member.isReportedReady === this.#isReady(cluster, member)) continue
      member.isProbed = true
      this.#whileRunning(cluster, member, drawWithin(this.#random, PROBE_MS), () => this.#probe(cluster, member))
    }
  }

  #elect(cluster: Cluster, candidates: readonly Member[]): void {
    if (candidates.length === 0) return
    cluster.leader = this.#random.pick(candidates)
    cluster.leaderSince = this.#fleet.kernel.now
    this.#update(cluster)
  }

  #moveLeader(cluster: Cluster): void {
    const isSuccessor = (member: Member): boolean => member !== cluster.leader && member.hasCaughtUp
    if (cluster.leader !== undefined) this.#elect(cluster, this.#findQuorum(cluster).filter(isSuccessor))
  }

  #planLeaderMove(cluster: Cluster): void {
    const { leaderMovesMs } = this.#options
    if (leaderMovesMs === undefined) return
    this.#after(drawWithin(this.#random, [0, 2 * leaderMovesMs]), () => {
      if (this.#options.leaderMovesMs !== undefined) this.#moveLeader(cluster)
      this.#planLeaderMove(cluster)
    })
  }

  #probe(cluster: Cluster, member: Member): void {
    member.isProbed = false
    const isReady = this.#isReady(cluster, member)
    if (isReady === member.isReportedReady) return
    member.isReportedReady = isReady
    member.reports += 1
    if (isReady) this.#fleet.checkers.onUp(member.machine, cluster.object)
    else this.#watchOverdue(cluster, member)
    this.#report(cluster, member, false)
    if (isReady) this.#onReady(cluster, member)
  }

  /** Schedules the reports that the server has stayed ready, and the crash of a version that has this fault. */
  #onReady(cluster: Cluster, member: Member): void {
    const { reports, recipe, machine } = member
    const { firstMs = 0, othersMs = 0 } = recipe?.minReady ?? {}
    for (const readyMs of new Set([firstMs, othersMs].filter((ms) => ms > 0)))
      this.#whileRunning(cluster, member, readyMs + drawWithin(this.#random, PROBE_MS), () => {
        if (member.reports === reports && this.#isReady(cluster, member)) this.#report(cluster, member, false, readyMs)
        // The probe finds the server unready, which interrupts the time.
        else if (member.reports === reports) this.#probe(cluster, member)
      })
    if (recipe?.fault === 'crashes' && member.hasBeenReady !== true)
      this.#whileRunning(cluster, member, drawWithin(this.#random, recipe.crashesAfterMs ?? EXIT_MS), () =>
        machine.host.kill(cluster.object, true)
      )
    member.hasBeenReady = true
  }

  #watchOverdue(cluster: Cluster, member: Member): void {
    const { reports } = member
    this.#whileRunning(cluster, member, OVERDUE_MS, () => {
      if (member.reports === reports) this.#report(cluster, member, true)
    })
  }

  #report({ object }: Cluster, member: Member, overdue: boolean, readyMs = 0): void {
    const { machine, version, recipe, isReportedReady: ready } = member
    const times = recipe?.minReady === undefined ? {} : { minReady: recipe.minReady, readyMs }
    const reason = ready ? '' : 'it has no leader, or has not caught up'
    machine.onEvent({ type: 'readiness', object, version, ready, overdue, reason, ...times })
  }

  #whileRunning({ running }: Cluster, member: Member, delayMs: number, act: () => void): void {
    this.#after(delayMs, () => {
      if (running.get(member.machine) === member) act()
    })
  }

  #after(delayMs: number, act: () => void): void {
    this.#fleet.kernel.after(delayMs, EventKind.cluster, 0, 0, act)
  }
}
