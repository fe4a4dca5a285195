import { type ObjectState, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import { DEFAULT_LIMITS } from '../../src/overlay/protocol/peer-defaults.ts'
import { PHASES } from '../../src/overlay/protocol/record.ts'
import { rootKey } from '../../src/overlay/protocol/snapshot.ts'
import { type Condition, combinedCondition, dependsOnPeers, type Schedule } from '../../src/schedule/schedule.ts'
import { withoutNames } from '../checks/measures.ts'
import type { Shape } from '../checks/overlay-metrics.ts'
import { membersOf } from '../inventory.ts'
import type { Machine } from '../machine/machine.ts'
import { labelsOf } from '../network/topology.ts'
import type { Fleet } from './fleet.ts'
import type { Operator } from './operator.ts'
import { lastsUntilMs, patienceMs } from './patience.ts'

/** Virtual time between two checks, ms. */
export const CHECK_MS = 1000
const MINUTE_MS = 60_000
/** After this time without a change every peer knows what the others did; the second is for fleets larger than a view (O21). */
const [INFORMED_MS, INFORMED_OF_MANY_MS] = [10 * MINUTE_MS, 90 * MINUTE_MS]
/** Reasons of waits that end by themselves without naming a moment. */
const ENDS_BY_ITSELF = /^paused by |must stay the same for/
/** Soaks, turns, windows, locks and deadlines name the moment at which they end; a reason may quote that of another peer. */
const MOMENT = /\d{4}-\d\d-\d\dT[\d:.]+Z/g

/** Labels do not change: a schedule that is for other peers alone never lets this one begin. */
function isForOthers(condition: Condition, labels: Readonly<Record<string, string>>): boolean {
  const isHere = (one: Condition) => !isForOthers(one, labels)
  switch (condition.kind) {
    case 'never':
      return true
    case 'where':
      return !Object.entries(condition.labels).every(([label, values]) => values.includes(labels[label] ?? ''))
    case 'any':
      return !condition.of.some(isHere)
    case 'all':
    case 'sequence':
      return !condition.of.every(isHere)
    default:
      return false
  }
}

export interface Halt {
  /** When a peer last got any further, virtual ms. */
  atMs: number
  peers: number
  why: string
}

export class Convergence {
  /** When the fleet converged, virtual ms; Infinity: not yet. */
  atMs = Number.POSITIVE_INFINITY
  /** Machines whose host reported a failure: only these can hold others up. */
  readonly failed = new Set<Machine>()
  /** When an object last changed its phase, or counted time of its schedule, virtual ms. */
  changedMs = 0
  /** When a peer last came further on its way to a version than ever before, virtual ms. */
  progressMs = 0
  readonly #fleet: Fleet
  readonly #operator: Operator
  /** Time of the scenario's last action or fault: the fleet cannot converge before. */
  readonly #lastMs: number
  /** Peers that an action orders to leave. */
  readonly #leavers: ReadonlySet<number>
  /** The last thing that the scenario does has ended, and the time without progress after which the run is given up, ms. */
  readonly #endedMs: number
  readonly #patienceMs: number
  readonly #informedMs: number
  /** By object of each peer: the highest version that it was on its way to, and how far. */
  readonly #reached: Int32Array
  /** By object of each peer: its future SOs. */
  readonly #futures: Uint8Array
  /** Index of the machine at which the last check ended. */
  #late = 0
  #sentBeforeLastMinute = 0

  constructor(fleet: Fleet, operator: Operator) {
    const { faults, actions, peers, lineages } = fleet.scenario
    this.#fleet = fleet
    this.#operator = operator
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
  /** When the idle time after convergence ends, virtual ms. */
  get idleUntilMs(): number {
    return this.atMs + this.#fleet.scenario.idleMs
  }

  /** When the run is given up if nothing changes until then, virtual ms. */
  get givenUpAtMs(): number {
    const { durationMs } = this.#fleet.scenario
    if (durationMs !== Number.POSITIVE_INFINITY) return durationMs
    return Math.max(this.progressMs, this.#endedMs) + this.#patienceMs
  }

  /** An object has changed on the disk of a peer. */
  onObject(node: number, { object, phase, current, futures }: ObjectState): void {
    const { kernel, scenario } = this.#fleet
    const version = phase.name === 'idle' ? (current?.version ?? 0) : targetOf(phase)
    const step = phase.name === 'idle' ? PHASES.length : PHASES.indexOf(phase.name)
    const reached = version * (PHASES.length + 1) + step
    const at = node * scenario.lineages.length + Math.max(0, scenario.lineages.indexOf(object.replace(/v1$/, '')))
    // A call at a newer version starts a future SO: that takes no peer further, and goes on for as long as clients call.
    if (futures.length <= this.#futures[at]!) this.changedMs = kernel.now
    this.#futures[at] = futures.length
    if (reached <= this.#reached[at]!) return
    this.#reached[at] = reached
    this.progressMs = kernel.now
  }

  check(): void {
    const { kernel, network } = this.#fleet
    if (!this.isReached && this.#isNow()) this.atMs = kernel.now
    if (kernel.now <= this.idleUntilMs - MINUTE_MS) this.#sentBeforeLastMinute = network.sent
  }

  #isNow(): boolean {
    const { kernel, machines } = this.#fleet
    const isLastCheck = kernel.now + CHECK_MS > this.givenUpAtMs
    if (kernel.now < this.#lastMs || !this.#operator.finished) return false
    for (let checked = 0; checked < machines.length; checked++) {
      const machine = machines[this.#late]!
      if (this.whyNot(machine) !== undefined || (!isLastCheck && this.#mayGoOn(machine))) return false
      this.#late = (this.#late + 1) % machines.length
    }
    return true
  }

  /** Whether a peer that seems to be held by a failure may go on by itself, or when it learns that others did. */
  #mayGoOn(machine: Machine): boolean {
    if (machine.departed || this.#leavers.has(machine.index)) return false
    const mayLearn = this.#fleet.kernel.now < this.changedMs + this.#informedMs
    for (const [name, { phase, reason }] of Object.entries(machine.objects)) {
      if (phase !== 'waiting' || this.#isUpgraded(machine, name)) continue
      if (mayLearn || ENDS_BY_ITSELF.test(reason) || this.#namesMomentAhead(reason)) return true
    }
    return false
  }

  #namesMomentAhead(reason: string): boolean {
    const { kernel, scenario } = this.#fleet
    const now = scenario.startsAtMs + kernel.now
    return reason.match(MOMENT)?.some((moment) => Date.parse(moment) > now) === true
  }

  /**
   * Of a fleet that has come to rest: how many peers wait for what will not happen, and the reason of most of them. Those that the schedule
   * leaves out do not count, unless it leaves out all.
   */
  halted(hasUpgraded: boolean): Halt | undefined {
    const reasons = new Map<string, { count: number; why: string }>()
    let peers = 0
    for (const machine of this.#fleet.machines) {
      if (machine.departed || this.#leavers.has(machine.index)) continue
      const waiting = Object.entries(machine.objects).find(
        ([name, { phase, target }]) =>
          phase === 'waiting' &&
          !this.#isUpgraded(machine, name) &&
          !(hasUpgraded && this.#isForOthers(machine, name, target))
      )
      if (waiting === undefined) continue
      peers += 1
      const why = waiting[1].reason
      const same = reasons.get(withoutNames(why)) ?? { count: 0, why }
      same.count += 1
      reasons.set(withoutNames(why), same)
    }
    const [most] = [...reasons.values()].toSorted((one, other) => other.count - one.count)
    return most === undefined ? undefined : { atMs: Math.round(this.progressMs), peers, why: most.why }
  }

  /** Whether an object serves the newest version. */
  #isUpgraded(machine: Machine, object: string): boolean {
    const target = this.#operator.lastVersion
    const { phase, current } = (machine.durable.get(`object/${object}`) as ObjectState | undefined) ?? {}
    if (phase?.name !== 'idle' || current?.version !== target) return false
    return machine.isSwitchedOff || machine.host.servedVersion(object) === target
  }

  stuck(): { peer: string; why: string }[] {
    return this.#fleet.machines.flatMap((machine) => {
      const why = this.whyNot(machine)
      return why === undefined ? [] : [{ peer: machine.id, why }]
    })
  }

  /** Why a machine has not reached the last version; undefined if it has, or need not. */
  whyNot(machine: Machine): string | undefined {
    const { scenario, world } = this.#fleet
    if (machine.departed) return undefined
    if (!machine.up && !machine.isSwitchedOff) return 'is off'
    const { servers } = this.#fleet.checkers
    if (servers?.isHalted(machine) === true) return undefined
    const isLeaver = this.#leavers.has(machine.index)
    // The power was cut between its last write and its end: it had left, and was started again.
    if (isLeaver && machine.durable.has('left')) return undefined
    if (isLeaver) return `has not left: ${machine.peer?.leaving ?? 'it does not know the statement'}`
    const root = world.roots.at(-1)!
    if (root.version > 1 && !machine.durable.has(rootKey(root))) return `does not know root ${root.version}`
    const objects = Object.entries(machine.objects)
    if (objects.length < scenario.lineages.length)
      return `has ${objects.length} objects, at log head ${machine.knownVersion}`
    const target = this.#operator.lastVersion
    const isInformed = machine.knownVersion >= target
    const noReason = isInformed ? '' : `: it does not know version ${target}`
    for (const [name, object] of objects) {
      const pending = machine.isSwitchedOff ? undefined : servers?.whyNotDone(machine, name)
      if (pending !== undefined) return pending
      if (this.#isUpgraded(machine, name)) continue
      // Of a machine that is off at this time of the day it counts what it will serve when it comes back.
      const served = machine.isSwitchedOff ? object.version : machine.host.servedVersion(name)
      // A failure that the host reported holds a peer where it is until an operator acts (L5). An object that never served
      // because of one holds its group, since it is down for other reasons than the upgrade.
      const failed = object.failed.some((one) => one.version > object.version)
      const isSettled = served === object.version && object.phase === 'idle' && (served === target || failed)
      const isWaiting = served === object.version && object.phase === 'waiting'
      const isHeld =
        isWaiting &&
        (this.#isHeldByGroup(machine) || this.#isHeldByOthers(object) || this.#isHeldBySchedule(machine, name, object))
      // What may hold a cluster of servers was decided above.
      if (servers === undefined ? isSettled || isHeld : isWaiting && this.#isHeldBySchedule(machine, name, object))
        continue
      return `${name} is ${object.phase} at version ${object.version} (served ${served}, target ${object.target})${object.reason === '' ? noReason : `: ${object.reason}`}`
    }
    return undefined
  }

  #isHeldBySchedule(machine: Machine, name: string, { target, reason }: { target: number; reason: string }): boolean {
    return this.#isHeldByName(reason) || this.#isForOthers(machine, name, target)
  }

  #isForOthers({ index }: Machine, object: string, target: number): boolean {
    const { scenario, world } = this.#fleet
    const lineage = scenario.lineages.indexOf(object.replace(/v1$/, ''))
    const schedule = world.entries[target - 1]?.manifest.classes[lineage]?.schedule
    return schedule !== undefined && isForOthers(combinedCondition(schedule), labelsOf(scenario, index))
  }

  /** Whether it waits for a domain of which the fleet has had no peer since the upgrade came (S47): all of it are gone, or none ever was. */
  #isHeldByName(reason: string): boolean {
    const [, label, values] = /domain (\w+)=(\S+): no peer with this label has been known/.exec(reason) ?? []
    if (label === undefined || values === undefined) return false
    return !this.#fleet.machines.some(({ index, departed }) => {
      const value = labelsOf(this.#fleet.scenario, index)[label]
      return !departed && !this.#leavers.has(index) && value !== undefined && values.split('|').includes(value)
    })
  }

  #isHeldByGroup(machine: Machine): boolean {
    if (machine.group < 0) return false
    for (const other of this.failed)
      if (other.group === machine.group && other !== machine && hasNeverServed(other)) return true
    return false
  }

  /** Whether the schedule judges other peers, and a failure of this version or an earlier one holds it (S8, S22, S40 to S43). */
  #isHeldByOthers({ target, reason }: { target: number; reason: string }): boolean {
    const { entries, errors, slowdowns } = this.#fleet.world
    const isHalted = reason.startsWith('halted: ')
    const judges = ({ schedule }: { schedule: Schedule }) => dependsOnPeers(combinedCondition(schedule)) || isHalted
    if (!(entries[target - 1]?.manifest.classes ?? []).some(judges)) return false
    // Objects that let calls fail pass the health check of their host.
    if (isHalted && [...errors].some(([version, share]) => version <= target && share > 0)) return true
    if (isHalted && [...slowdowns].some(([version, factor]) => version <= target && factor > 1)) return true
    const isBelow = (other: Machine) => Object.values(other.objects).some((one) => one.version < target)
    for (const other of this.failed) {
      if (isBelow(other) && [...other.failures].some((version) => version <= target)) return true
      if (hasNeverServed(other) && this.#groupOf(other).some(isBelow)) return true
    }
    return false
  }

  /** The other members of its group. */
  #groupOf(machine: Machine): Machine[] {
    const { machines, scenario } = this.#fleet
    return membersOf(scenario, machine.group).flatMap((node) => (node === machine.index ? [] : [machines[node]!]))
  }

  /** M21: the overlay of an idle fleet is connected, and neighbours have each other. */
  checkShape({ components, oneSided }: Shape): void {
    const { machines, checkers } = this.#fleet
    if (!this.#wasIdle || machines[0]!.peer?.neighbours === undefined) return
    if (components === 1 && oneSided === 0) return
    const text = `the neighbours of an idle fleet form ${components} parts, ${oneSided} are neighbours on one side only`
    checkers.violation('M21', machines[0]!, text)
  }

  /** M17: in the last minute of a long idle time a peer begins about one round; the bound is twice what that costs. */
  checkIdle(): void {
    const { machines, checkers, network, scenario } = this.#fleet
    if (!this.#wasIdle) return
    const sent = network.sent - this.#sentBeforeLastMinute
    const most = (4 * scenario.peers * MINUTE_MS) / (scenario.limits.roundMaxMs ?? MINUTE_MS)
    if (sent > most)
      checkers.violation('M17', machines[0]!, `${sent} messages in the last idle minute; the bound is ${most}`)
  }

  get #wasIdle(): boolean {
    const { kernel, scenario } = this.#fleet
    return this.isReached && scenario.idleMs >= 2 * MINUTE_MS && kernel.now >= this.idleUntilMs
  }
}

const hasNeverServed = ({ objects }: Machine): boolean =>
  Object.values(objects).some((object) => object.version === 0 && object.failed.length > 0)
