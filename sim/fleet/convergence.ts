/**
 * Decides when a run has converged, and explains why a peer is stuck (SPEC M18). A run has converged when the scenario has no
 * remaining actions or faults, and every peer either serves the newest version or has a legitimate reason not to:
 * - The version failed on the peer, or the peer waits for other peers on which a version failed.
 * - The schedule does not apply to the peer, or it waits for a domain that has no peers.
 * - The peer belongs to a cluster that needs an operator, or its schedule waits for a member of such a cluster.
 * - The peer waits for a host that never returns (`lost-hosts.ts`).
 *
 * A waiting peer is not accepted as blocked while its wait has an end time, or while news may still be on its way to the peer.
 */

import { type ObjectState, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import { DEFAULT_LIMITS } from '../../src/overlay/protocol/peer-defaults.ts'
import { rootKey } from '../../src/overlay/protocol/snapshot.ts'
import { type ObjectRecord, PHASES } from '../../src/overlay/protocol/version-vector.ts'
import { type NamedPeers, namedPeers } from '../../src/schedule/limits-of-schedules.ts'
import { withPeerLabel } from '../../src/schedule/peer-label.ts'
import {
  type Condition,
  combinedCondition,
  conditionsOf,
  dependsOnPeers,
  type Schedule
} from '../../src/schedule/schedule.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import type { Stage } from '../checks/measures.ts'
import type { Shape } from '../checks/overlay-metrics.ts'
import { isForOthers } from '../checks/places.ts'
import { summarizeReason } from '../checks/reason-summary.ts'
import { otherMembers } from '../inventory.ts'
import type { Machine } from '../machine/machine.ts'
import { storedObject } from '../machine/observer.ts'
import { indexOfPeer, lineageOfObject, objectName } from '../names.ts'
import { labelsOf, matches } from '../network/topology.ts'
import type { Fleet } from './fleet.ts'
import { LostHosts } from './lost-hosts.ts'
import type { Operator } from './operator.ts'
import { lastsUntilMs, patienceMs } from './patience.ts'

/** The virtual time between two convergence checks. */
export const CHECK_MS = 1000
const MINUTE_MS = 60_000
/** How long it takes for a change to reach every peer. The second value applies to fleets that are larger than a view (O21). */
const INFORMED_MS = 10 * MINUTE_MS
const INFORMED_OF_MANY_MS = 90 * MINUTE_MS
/** These waits have a timer too, but only to ask or to try again, which may go on forever. */
const POLLING: ReadonlySet<string | undefined> = new Set(['custom', 'turn'])

/** Returns whether a wait will end simply because time passes. */
const endsByItself = ({ why }: ObjectRecord, isTimed: boolean): boolean =>
  why?.kind === 'pause' || (isTimed && propertiesOf(why).endedBy === 'itself' && !POLLING.has(why?.kind))

/** Returns the parts of a schedule that can cause a wait of this kind. */
function conditionsBehind(kind: 'label' | 'any' | 'notWhile', schedule: Schedule): Condition[] {
  if (kind === 'label') return [combinedCondition(schedule)]
  if (kind === 'any') return [...conditionsOf(schedule.when)].filter((one) => one.kind === 'any')
  return schedule.constraints.flatMap((one) => (one.kind === 'notWhile' ? [one.condition] : []))
}

export interface Halt {
  /** The virtual time at which any peer last made progress. */
  atMs: number
  peers: number
  why: string
}

/** Tracks the progress of the fleet. Once the fleet has converged, it counts as converged for the rest of the run. */
export class Convergence {
  /** The virtual time at which the fleet converged, or Infinity if it has not converged yet. */
  atMs = Number.POSITIVE_INFINITY
  /** The machines whose host has reported a failure. Only these machines can block other peers. */
  readonly failed = new Set<Machine>()
  /** The virtual time at which an object last changed its phase or recorded progress in its schedule. */
  changedMs = 0
  /** The virtual time at which a peer last reached a version or phase that it had never reached before. */
  progressMs = 0
  readonly #fleet: Fleet
  readonly #operator: Operator
  readonly #lostHosts: LostHosts
  /** The time of the scenario's last action or fault. The fleet cannot converge earlier. */
  readonly #lastMs: number
  /** The peers that the scenario's operator will ask to leave the fleet. */
  readonly #leavers: ReadonlySet<number>
  /** The time at which the scenario's last action or fault ends. The run is abandoned after a further `#patienceMs` without progress. */
  readonly #endedMs: number
  readonly #patienceMs: number
  readonly #informedMs: number
  /** The furthest target version and phase that each object of each peer has reached, encoded as one number. */
  readonly #reached: Int32Array
  /** The number of future simulation objects for each object of each peer. */
  readonly #futures: Uint8Array
  /** The index of the machine at which the previous check stopped. The next check resumes there. */
  #nextToCheck = 0
  #sentBeforeLastMinute = 0
  /** The longest wait that custom code has announced. The scenario does not show it, so `#patienceMs` does not cover it. */
  #customWaitMs = 0
  #gaveUpAtMs: number | undefined

  constructor(fleet: Fleet, operator: Operator) {
    const { faults, actions, peers, lineages } = fleet.scenario
    this.#fleet = fleet
    this.#operator = operator
    this.#lostHosts = new LostHosts(fleet)
    this.#lastMs = [...faults, ...actions].reduce((last, { atMs }) => Math.max(last, atMs), 0)
    this.#endedMs = lastsUntilMs(fleet.scenario)
    this.#patienceMs = patienceMs(fleet.scenario)
    const isLarge = peers > (fleet.scenario.limits.view ?? DEFAULT_LIMITS.view)
    this.#informedMs = isLarge ? INFORMED_OF_MANY_MS : INFORMED_MS
    this.#reached = new Int32Array(peers * lineages.length)
    this.#futures = new Uint8Array(peers * lineages.length)
    this.#leavers = new Set(actions.flatMap((action) => (action.what === 'leave' ? [action.node] : [])))
  }

  get isReached(): boolean {
    return this.atMs < Number.POSITIVE_INFINITY
  }
  /** The virtual time at which the idle period after convergence ends. */
  get idleUntilMs(): number {
    return this.atMs + this.#fleet.scenario.idleMs
  }

  /** The virtual time at which the run is abandoned unless there is further progress. */
  get givenUpAtMs(): number {
    const { durationMs } = this.#fleet.scenario
    if (this.#gaveUpAtMs !== undefined) return this.#gaveUpAtMs
    if (durationMs !== Number.POSITIVE_INFINITY) return durationMs
    return Math.max(this.progressMs, this.#endedMs) + this.#patienceMs + this.#customWaitMs
  }

  /** Whether the operator has carried out all actions of the scenario. */
  get hasActed(): boolean {
    return this.#operator.finished
  }

  /** Whether all faults are over, and every peer has had the time to learn of the last change. */
  get isQuiet(): boolean {
    return this.#fleet.kernel.now >= Math.max(this.changedMs, this.#endedMs) + this.#informedMs
  }

  /** Lets the run continue for this much longer without progress. */
  allowWait(ms: number): void {
    this.#customWaitMs = Math.max(this.#customWaitMs, ms)
  }

  /** Ends the run now. */
  giveUp(): void {
    this.#gaveUpAtMs = this.#fleet.kernel.now
  }

  /** Called when the stored state of an object has changed. */
  onObject(node: number, { object, phase, current, futures }: ObjectState): void {
    const { kernel, scenario } = this.#fleet
    const version = phase.name === 'idle' ? (current?.version ?? 0) : targetOf(phase)
    const step = phase.name === 'idle' ? PHASES.length : PHASES.indexOf(phase.name)
    const reached = version * (PHASES.length + 1) + step
    const at = node * scenario.lineages.length + Math.max(0, scenario.lineages.indexOf(lineageOfObject(object)))
    // Starting a future simulation object is not progress. It can happen for as long as clients call at a newer version.
    if (futures.length <= this.#futures[at]!) this.changedMs = kernel.now
    this.#futures[at] = futures.length
    if (reached <= this.#reached[at]!) return
    this.#reached[at] = reached
    this.progressMs = kernel.now
  }

  check(): void {
    const { kernel, network } = this.#fleet
    if (!this.isReached && this.#hasConverged()) this.atMs = kernel.now
    if (kernel.now <= this.idleUntilMs - MINUTE_MS) this.#sentBeforeLastMinute = network.sent
  }

  #hasConverged(): boolean {
    const { kernel, machines } = this.#fleet
    const isLastCheck = kernel.now + CHECK_MS > this.givenUpAtMs
    if (kernel.now < this.#lastMs) return false
    if (!this.#operator.finished && !this.#lostHosts.blocksOperator) return false
    for (let checked = 0; checked < machines.length; checked++) {
      const machine = machines[this.#nextToCheck]!
      if (this.whyNot(machine) !== undefined || (!isLastCheck && this.#mayContinue(machine))) return false
      this.#nextToCheck = (this.#nextToCheck + 1) % machines.length
    }
    return true
  }

  /** Returns whether a peer that appears to be blocked might still make progress, on its own or after hearing from other peers. */
  #mayContinue(machine: Machine): boolean {
    if (!this.#isStaying(machine)) return false
    const mayLearn = this.#fleet.kernel.now < this.changedMs + this.#informedMs
    for (const [name, object] of Object.entries(machine.objects)) {
      if (this.#isUpgraded(machine, name) || this.#isElsewhere(machine, name, object)) continue
      // The last messages of a lost host may still be on their way.
      if (object.phase !== 'waiting' && !this.#isHeldByLoss(machine, name, object)) continue
      if (mayLearn || endsByItself(object, machine.isWaitTimed(name))) return true
    }
    return false
  }

  /**
   * For a converged fleet, returns how many peers will wait forever, and their most common reason. Peers that the schedule
   * excludes are not counted, unless the schedule excludes all peers.
   */
  halted(hasUpgraded: boolean): Halt | undefined {
    let hasLoss = false
    const reasons = this.#fleet.machines.flatMap((machine) => {
      if (!this.#isStaying(machine)) return []
      const waiting = Object.entries(machine.objects).find(([name, object]) => {
        if (this.#isUpgraded(machine, name)) return false
        const isHeldByLoss = this.#isHeldByLoss(machine, name, object)
        hasLoss ||= isHeldByLoss
        if (this.#isElsewhere(machine, name, object)) return !hasUpgraded
        if (object.phase !== 'waiting') return isHeldByLoss
        return !(hasUpgraded && this.#isForOthers(machine, name, object.target))
      })
      if (waiting === undefined) return []
      const [, { phase, version, reason, why }] = waiting
      return [phase === 'idle' && why?.kind !== 'where' ? `has never heard of version ${version + 1}` : reason]
    })
    const [most] = [...Map.groupBy(reasons, summarizeReason).values()].toSorted((a, b) => b.length - a.length)
    if (most === undefined) return undefined
    const why = hasLoss ? `${most[0]!} (${this.#lostHosts.describe()})` : most[0]!
    return { atMs: Math.round(this.progressMs), peers: reasons.length, why }
  }

  /** Returns the machines that have not reached a stage of the last upgrade, although they stay and the version is meant for them. */
  listMissing(stage: Stage): Machine[] {
    const { machines, measures, scenario } = this.#fleet
    const needs = (machine: Machine, object: string): boolean => {
      if (this.#isUpgraded(machine, object)) return false
      return stage === 'informed' || !this.#isForOthers(machine, object, this.#operator.lastVersion)
    }
    const hasPassed = ({ index }: Machine): boolean =>
      [stage, 'upgraded' as const].some((one) => !Number.isNaN(measures[one].at[index]))
    return machines
      .filter((machine) => this.#isStaying(machine) && !hasPassed(machine))
      .filter((machine) => scenario.lineages.some((name) => needs(machine, objectName(name))))
  }

  /** Returns the machines that stay, and that lack the newest version of an object although it is meant for them. */
  listBehind(object: string): Machine[] {
    return this.#fleet.machines
      .filter((machine) => this.#isStaying(machine) && !this.#isUpgraded(machine, object))
      .filter((machine) => !this.#isForOthers(machine, object, this.#operator.lastVersion))
  }

  /** Returns whether a machine has neither departed nor been chosen to leave. */
  #isStaying({ departed, index }: Machine): boolean {
    return !departed && !this.#leavers.has(index)
  }

  /** Returns whether an object serves the newest version. */
  #isUpgraded(machine: Machine, object: string): boolean {
    const target = this.#operator.lastVersion
    const { phase, current } = storedObject(machine, object) ?? {}
    if (phase?.name !== 'idle' || current?.version !== target) return false
    return machine.isSwitchedOff || machine.host.servedVersion(object) === target
  }

  stuck(): { peer: string; why: string }[] {
    return this.#fleet.machines.flatMap((machine) => {
      const why = this.whyNot(machine)
      return why === undefined ? [] : [{ peer: machine.id, why }]
    })
  }

  /**
   * Explains why a machine has not reached the newest version. Returns undefined if it has, or if it is not expected to.
   * @param isExcused accepts further reasons of a waiting object
   */
  whyNot(machine: Machine, isExcused?: (object: string, record: ObjectRecord) => boolean): string | undefined {
    const { scenario, world } = this.#fleet
    if (machine.departed) return undefined
    if (!machine.up && !machine.isSwitchedOff) return 'is down'
    const { servers } = this.#fleet.checkers
    if (servers?.isHalted(machine) === true) return undefined
    const turn = this.#fleet.turns?.whyNotDone(machine)
    if (turn !== undefined) return turn
    const isLeaver = this.#leavers.has(machine.index)
    // The peer has left, but it lost power between its final write and its exit, and was then restarted.
    if (isLeaver && machine.durable.has('left')) return undefined
    if (isLeaver) return `has not left: ${machine.peer?.queries.leaving ?? 'it has not received the command to leave'}`
    const root = world.roots.at(-1)!
    if (root.version > 1 && !machine.durable.has(rootKey(root))) return `does not know root ${root.version}`
    const objects = Object.entries(machine.objects)
    if (objects.length < scenario.lineages.length)
      return `has only ${objects.length} objects, and has the upgrade log up to version ${machine.knownVersion}`
    const target = this.#operator.lastVersion
    const isInformed = machine.knownVersion >= target
    const noReason = isInformed ? '' : `: it does not know version ${target}`
    for (const [name, object] of objects) {
      const pending = machine.isSwitchedOff ? undefined : servers?.whyNotDone(machine, name)
      if (pending !== undefined) return pending
      if (this.#isUpgraded(machine, name)) continue
      if (isInformed && this.#isElsewhere(machine, name, object)) continue
      // For a machine outside its online hours, use the version that it will serve when it comes back.
      const served = machine.isSwitchedOff ? object.version : machine.host.servedVersion(name)
      // After a failure that the host reported, a peer stays on its version until an operator intervenes (L5). If a failure has
      // prevented an object from ever serving, the object also blocks its group, because the object is down for a reason other
      // than the upgrade.
      const failed = object.failed.some((one) => one.version > object.version)
      const isSettled = served === object.version && object.phase === 'idle' && (served === target || failed)
      const isWaiting = served === object.version && object.phase === 'waiting'
      const isHeld =
        isWaiting &&
        (this.#isHeldByGroup(machine) || this.#isHeldByOthers(object) || this.#isHeldBySchedule(machine, name, object))
      // For servers, legitimate halts were already handled by `isHalted` above.
      if (servers === undefined ? isSettled || isHeld : isWaiting && this.#isHeldBySchedule(machine, name, object))
        continue
      if (served === object.version && this.#isHeldByLoss(machine, name, object)) continue
      if (isWaiting && isExcused?.(name, object) === true) continue
      return `${name} is ${object.phase} at version ${object.version} (served ${served}, target ${object.target})${object.reason === '' ? noReason : `: ${object.reason}`}`
    }
    return undefined
  }

  #isHeldBySchedule(machine: Machine, name: string, { target }: ObjectRecord): boolean {
    return this.#awaitsEmptyDomain(machine, name) || this.#isForOthers(machine, name, target)
  }

  #isHeldByLoss(machine: Machine, name: string, object: ObjectRecord): boolean {
    return this.#lostHosts.holdsUp(machine, name, object, this.findSchedule(name, object.target))
  }

  findSchedule(object: string, version: number): Schedule | undefined {
    const { scenario, world } = this.#fleet
    const lineage = scenario.lineages.indexOf(lineageOfObject(object))
    return world.entries[version - 1]?.manifest.classes[lineage]?.schedule
  }

  /** Returns whether a machine rightly does without a class. */
  #isElsewhere(machine: Machine, name: string, { version, phase }: ObjectRecord): boolean {
    return version === 0 && phase === 'idle' && this.#isForOthers(machine, name, this.#operator.lastVersion)
  }

  #isForOthers({ init }: Machine, object: string, target: number): boolean {
    const schedule = this.findSchedule(object, target)
    const labels = withPeerLabel(init)
    return schedule !== undefined && isForOthers(combinedCondition(schedule), labels)
  }

  /**
   * Returns whether an object waits for a domain that has no peers (S47), either directly or through the first peer that it
   * waits for.
   * @param visited the machines that have been followed so far, because peers can wait for each other in a cycle
   */
  #awaitsEmptyDomain(machine: Machine, object: string, visited: readonly Machine[] = []): boolean {
    const { why, target } = machine.objects[object]!
    if (why === undefined) return false
    if (why.kind === 'label' || why.kind === 'any' || why.kind === 'notWhile') {
      const schedule = this.findSchedule(object, target)
      return schedule !== undefined && conditionsBehind(why.kind, schedule).some((one) => this.#hasEmptyDomain(one))
    }
    const awaited = propertiesOf(why).awaitsCohort ? this.#fleet.machines[indexOfPeer(why.peers[0] ?? '')] : undefined
    if (awaited === undefined || visited.includes(awaited)) return false
    return Object.keys(awaited.objects).some((name) => this.#awaitsEmptyDomain(awaited, name, [...visited, awaited]))
  }

  #hasEmptyDomain(when: Condition): boolean {
    const { machines, scenario } = this.#fleet
    const hasPeers = ({ label, values }: NamedPeers) =>
      machines.some((one) => this.#isStaying(one) && matches(labelsOf(scenario, one.index), { [label]: [...values] }))
    return namedPeers({ when, constraints: [] }).some((named) => named.goFirst && !hasPeers(named))
  }

  #isHeldByGroup(machine: Machine): boolean {
    if (machine.group < 0) return false
    for (const other of this.failed)
      if (other.group === machine.group && other !== machine && hasNeverServed(other)) return true
    return false
  }

  /**
   * Returns whether the schedule depends on other peers and is blocked by a failure of this or an earlier version
   * (S8, S22).
   */
  #isHeldByOthers({ target, why }: ObjectRecord): boolean {
    const { machines, scenario, world } = this.#fleet
    const { entries, errors, slowdowns } = world
    const isHalted = why?.kind === 'guard'
    const judges = ({ schedule }: { schedule: Schedule }) => dependsOnPeers(combinedCondition(schedule)) || isHalted
    if (!(entries[target - 1]?.manifest.classes ?? []).some(judges)) return false
    // A version that fails or slows down calls still passes the host's health check, so it does not appear in `failed`.
    if (isHalted && [...errors].some(([version, share]) => version <= target && share > 0)) return true
    if (isHalted && [...slowdowns].some(([version, factor]) => version <= target && factor > 1)) return true
    // A failure still halts its version after its host has skipped to a later one (L52).
    const reporter = isHalted ? machines[indexOfPeer(why.peers[0] ?? '')] : undefined
    if (reporter?.failures.has(target) === true) return true
    const isBelow = (other: Machine) => Object.values(other.objects).some((one) => one.version < target)
    for (const other of this.failed) {
      if (isBelow(other) && [...other.failures].some((version) => version <= target)) return true
      if (hasNeverServed(other) && otherMembers(scenario, other.index).some((node) => isBelow(machines[node]!)))
        return true
    }
    return false
  }

  /** Checks that the overlay of an idle fleet is connected and that all neighbour relations are mutual (M21). */
  checkShape({ components, oneSided }: Shape): void {
    const { machines, checkers } = this.#fleet
    if (!this.#wasIdle || machines[0]!.peer?.queries.neighbours === undefined) return
    if (components === 1 && oneSided === 0) return
    const text = `the neighbours of an idle fleet form ${components} connected components, and ${oneSided} neighbour relations are one-sided`
    checkers.violation('M21', machines[0]!, text)
  }

  /**
   * Checks that an idle fleet backs off (M17). Each peer should start about one round in the last minute. The limit allows
   * twice as many messages as those rounds need.
   */
  checkIdle(): void {
    const { machines, checkers, network, scenario } = this.#fleet
    if (!this.#wasIdle) return
    const sent = network.sent - this.#sentBeforeLastMinute
    const most = (4 * scenario.peers * MINUTE_MS) / (scenario.limits.roundMaxMs ?? MINUTE_MS)
    if (sent > most)
      checkers.violation(
        'M17',
        machines[0]!,
        `an idle fleet sent ${sent} messages in its last minute; the limit is ${most}`
      )
  }

  get #wasIdle(): boolean {
    const { kernel, scenario } = this.#fleet
    return this.isReached && scenario.idleMs >= 2 * MINUTE_MS && kernel.now >= this.idleUntilMs
  }
}

const hasNeverServed = ({ objects }: Machine): boolean =>
  Object.values(objects).some((object) => object.version === 0 && object.failed.length > 0)
