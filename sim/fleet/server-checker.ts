/**
 * Checks the invariants that concern a whole cluster of servers (SPEC M15, M18, M79, M80). The checker relies only on what
 * members have committed and what their hosts have reported, never on the internal state of the code under test. Each host
 * checks one more rule by itself: once a server has run on some state, that state is never discarded (M78).
 */

import type { Effect, Event, EventOf, HostCommand } from '../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import { isOnHost, OUTAGE, type StoredOutage } from '../../src/overlay/rollout/outages/outage-record.ts'
import type { PermitState } from '../../src/overlay/rollout/permits/permits.ts'
import { finishTarget } from '../../src/statements/statement.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import type { ServerChecks } from '../checks/checkers.ts'
import type { Machine } from '../machine/machine.ts'
import { hasStatement, type ObservedMachine, storedObject } from '../machine/observer.ts'
import { indexOfPeer } from '../names.ts'
import type { Scenario, ServerVersion } from '../scenario.ts'
import type { Clusters } from './clusters.ts'
import type { Fleet } from './fleet.ts'

/** A member that has been the leader for this long has had enough time to find out that it is the leader. */
const STABLE_MS = 5000
/** The commands that precede the stop for an upgrade. */
const PREPARING = ['warm', 'leader', 'hand-over']

/** What the checker knows about one object on one machine. */
interface Member {
  /** The peer process that was last told that the server is ready, or 0 if the server has since lost its readiness. */
  readyIn: number
  /** The peer process that has started the server, or 0 if it has since been told that the server has no process. */
  runsIn: number
  /** Whether the last state that the peer has written is `warming`. The disk may still have an earlier state. */
  isWarming?: boolean
  /** Whether the peer had been told that the server is ready when `warm` last completed. Only then could the others go first. */
  wasReadyWhenWarm?: boolean
  /** Whether the member was allowed to stop without a permit the last time it stopped. */
  wasStopped: boolean
  /** The versions that have affected the member's data: all committed versions, except any that a downgrade has undone. */
  ran: number[]
  /** The version that the member installed on empty data. */
  joinedAt?: number
  /** The version that the member has installed under a permit, until its host reports that it has stayed ready for long enough. */
  unproven?: { version: number; entry: string; isEnoughForOthers?: boolean } | undefined
  /** The version whose `beforeStop` hook has started, until an upgrade is committed or its `afterAbort` hook has succeeded. */
  drainedBy?: number | undefined
}

/** Whether no member has data from before a version. A member that joined later, with empty data, does not keep its cluster mixed (X8). */
const isUnmixed = (members: readonly Member[], version: number): boolean =>
  members.every(({ ran, joinedAt = 0 }) => ran.includes(version) || joinedAt > version)

/** What the checker knows about one object in one group. */
interface History {
  /** The versions to which the whole cluster has moved, and the versions whose `finish` hook has started on any member. */
  readonly unmixed: Set<number>
  readonly finished: Set<number>
  /** The versions that have stayed ready for their minimum time on some member. */
  readonly proven: Set<number>
}

/** Returns whether nothing in the scenario could legitimately make a leader upgrade before another member. */
function isUndisturbed({ faults, actions, servers, network, host, lateShare, powerCuts }: Scenario): boolean {
  const isHarmless = (what: string): boolean => ['upgrade', 'roster', 'finish', 'retry', 'stop'].includes(what)
  const rates = [servers?.notYet, ...Object.values(host.failures), network.loss, lateShare]
  return [...faults, ...actions].every(({ what }) => isHarmless(what)) && !rates.some(Boolean) && !powerCuts
}

const outageOf = ({ durable }: ObservedMachine) => (durable.get(OUTAGE) as StoredOutage | undefined)?.held
const holdsPermit = ({ durable }: ObservedMachine): boolean =>
  (durable.get('permit') as PermitState | undefined)?.holding === true

export class ServerChecker implements ServerChecks {
  readonly #fleet: Fleet
  readonly #clusters: Clusters
  readonly #isUndisturbed: boolean
  readonly #members = new Map<string, Member>()
  /** The id of the last turn that each machine has begun. */
  readonly #turns = new Map<number, string>()
  readonly #histories = new Map<string, History>()
  /** The groups in which a machine was restored from a backup. A restore is a manual downgrade, to which the rules do not apply. */
  readonly #restoredGroups = new Set<number>()

  constructor(fleet: Fleet, clusters: Clusters) {
    this.#fleet = fleet
    this.#clusters = clusters
    this.#isUndisturbed = isUndisturbed(fleet.scenario)
  }

  /** Records what the peer knew when it decided to stop a server. */
  onStep(machine: ObservedMachine, event: Event | undefined, effects: readonly Effect[]): void {
    if (event?.type === 'readiness') this.#memberOf(machine, event.object).readyIn = event.ready ? machine.process : 0
    if (event?.type === 'readiness' && event.ready) this.#onReady(machine, event)
    if (event?.type === 'done' && event.command === 'after-abort' && event.ok)
      this.#memberOf(machine, event.object).drainedBy = undefined
    if (event?.type === 'done' && (event.command === 'start' || event.command === 'serve'))
      this.#memberOf(machine, event.object).runsIn = event.ok ? machine.process : 0
    if (event?.type === 'done' && event.command === 'warm') this.#onWarm(machine, event.object)
    if (event?.type === 'died') Object.assign(this.#memberOf(machine, event.object), { readyIn: 0, runsIn: 0 })
    for (const effect of effects) if (effect.type === 'persist') this.#onPersist(machine, effect.put)
    const puts = new Map(effects.flatMap((effect) => (effect.type === 'persist' ? effect.put : [])))
    for (const [key, state] of puts) if (key.startsWith('object/')) this.#onState(machine, event, state as ObjectState)
  }

  #onWarm(machine: ObservedMachine, object: string): void {
    const member = this.#memberOf(machine, object)
    member.wasReadyWhenWarm = member.readyIn === machine.process
  }

  /** A stop usually follows the last preparing command, but custom code that is asked again can put it off to a later step. */
  #onState(machine: ObservedMachine, event: Event | undefined, { object, current, phase }: ObjectState): void {
    const member = this.#memberOf(machine, object)
    const wasWarming = member.isWarming === true
    member.isWarming = phase.name === 'warming'
    if (current === null || (phase.name !== 'draining' && phase.name !== 'transforming')) return
    const isPrepared = event?.type === 'done' && event.object === object && PREPARING.includes(event.command)
    if (!isPrepared && !wasWarming) return
    const isServer = this.#clusters.recipeOf(current.version) !== undefined
    member.wasStopped = member.runsIn !== machine.process && (isServer || outageOf(machine) !== undefined)
    member.readyIn = 0
  }

  /** Checks that a turn begins without a permit only if the peer was last told that none of its servers runs (M15). */
  #onPersist(machine: ObservedMachine, put: readonly (readonly [string, unknown])[]): void {
    const held = (put.find(([key]) => key === OUTAGE)?.[1] as StoredOutage | undefined)?.held
    if (held === undefined || held.stage !== 'working' || held.work === 'upgrade') return
    const stored = outageOf(machine)
    if (held.id === stored?.id || this.#turns.get(machine.index) === held.id) return
    this.#turns.set(machine.index, held.id)
    for (const object of held.order === undefined || isOnHost(held.work) ? held.objects : [held.order.object]) {
      const member = this.#memberOf(machine, object)
      member.wasStopped = held.basis === 'down'
      if (member.wasStopped && member.runsIn === machine.process)
        this.#fleet.checkers.violation('M15', machine, `it begins a turn without a permit, although ${object} runs`)
    }
  }

  #onReady(machine: ObservedMachine, { object, version, minReady, readyMs = 0 }: EventOf<'readiness'>): void {
    const member = this.#memberOf(machine, object)
    const { proven } = this.#historyOf(machine, object)
    const { firstMs = 0, othersMs = 0 } = minReady ?? {}
    if (readyMs >= firstMs) proven.add(version)
    if (member.unproven?.version !== version) return
    const isLater = proven.has(version) || this.#downgradeOf(member.unproven.entry) !== undefined
    member.unproven.isEnoughForOthers ||= readyMs >= othersMs
    if (readyMs >= (isLater ? Math.min(firstMs, othersMs) : firstMs)) member.unproven = undefined
  }

  /** Checks that a member that is within its minimum ready time counts as down when another member stops (M15). */
  #checkMinReady(machine: Machine, object: string): void {
    const { world, scenario, checkers } = this.#fleet
    if (machine.group < 0 || !this.neededPermit(machine, object) || this.#restoredGroups.has(machine.group)) return
    const waiting = this.#clusterMembers(machine).filter((one) => {
      const { unproven } = this.#memberOf(one, object)
      if (one === machine || unproven === undefined || this.#isDismissed(one)) return false
      // With k > 1, another member may prove the version later, which ends this member's wait without a new report of its host.
      if (unproven.isEnoughForOthers && this.#historyOf(one, object).proven.has(unproven.version)) return false
      return !world.entries.some(({ manifest }) => manifest.replaces?.includes(unproven.entry))
    })
    if (waiting.length >= scenario.unavailable)
      checkers.violation('M15', machine, `${object} stops, although ${waiting[0]!.id} is within its minimum ready time`)
  }

  /** Returns whether the object's last stop needed a permit. A server without a process needs none. */
  neededPermit(machine: ObservedMachine, object: string): boolean {
    return !this.#memberOf(machine, object).wasStopped
  }

  isServer(version: number): boolean {
    return this.#clusters.recipeOf(version) !== undefined
  }

  onRestored({ group }: ObservedMachine): void {
    this.#restoredGroups.add(group)
  }

  onCommit(machine: ObservedMachine, object: string, { version, entry }: { version: number; entry: string }): void {
    const member = this.#memberOf(machine, object)
    const older = this.#downgradeOf(entry) ?? version
    const forbidden = this.#forbidDowngrade(machine, object, older)
    if (forbidden !== undefined && !this.#restoredGroups.has(machine.group))
      this.#fleet.checkers.violation(
        'M79',
        machine,
        `${object} is downgraded to version ${older}, although ${forbidden}`
      )
    const hasMinReady = this.#clusters.recipeOf(version)?.minReady !== undefined
    member.unproven = hasMinReady && member.ran.length > 0 && !member.wasStopped ? { version, entry } : undefined
    member.drainedBy = undefined
    member.ran = [...member.ran.filter((one) => one <= older), version]
    member.joinedAt ??= version
    const members = this.#clusterMembers(machine).map((one) => this.#memberOf(one, object))
    for (const one of members.flatMap(({ ran }) => ran))
      if (isUnmixed(members, one)) this.#historyOf(machine, object).unmixed.add(one)
  }

  #downgradeOf(entry: string): number | undefined {
    return decodeVersion(this.#fleet.world.entryOf(entry)!.manifest.classes[0]!).downgradeTo
  }

  #forbidDowngrade(machine: ObservedMachine, object: string, older: number): string | undefined {
    const { unmixed, finished } = this.#historyOf(machine, object)
    for (const version of this.#memberOf(machine, object).ran.filter((one) => one > older)) {
      const undo = this.#clusters.recipeOf(version)?.undo
      if (finished.has(version)) return `"finish" has run for version ${version}`
      if (undo === 'never') return `version ${version} can never be undone`
      if (undo === 'while-mixed' && unmixed.has(version)) return `all members have run version ${version}`
    }
    return undefined
  }

  /** Called when the host receives a command. */
  onCommand(node: number, command: HostCommand): void {
    const machine = this.#fleet.machines[node]!
    if (command.command === 'finish') this.#onFinish(machine, command.object, command.version)
    if (command.command === 'hand-over') this.#memberOf(machine, command.object).drainedBy = command.version
    if (command.command === 'drain') this.#checkMinReady(machine, command.object)
    if (command.command === 'drain') this.#memberOf(machine, command.object).readyIn = 0
    if (command.command === 'start') this.#onStart(machine, command.object)
    // A hand-over transfers leadership, so the check of the upgrade order treats it as if the leader had stopped.
    if (this.#isUndisturbed && (command.command === 'hand-over' || command.command === 'drain'))
      this.#checkOrder(machine, command.object)
  }

  /** A restart completes the hand-over of the running version, so nothing has to be reversed afterwards. */
  #onStart(machine: Machine, object: string): void {
    const member = this.#memberOf(machine, object)
    const isRestart = outageOf(machine)?.order?.object === object
    if (isRestart) member.drainedBy = undefined
  }

  #onFinish(machine: Machine, object: string, version: number): void {
    const { world, checkers } = this.#fleet
    this.#historyOf(machine, object).finished.add(version)
    if (this.#restoredGroups.has(machine.group)) return
    const statements = world.made.about('approve', finishTarget(storedObject(machine, object)!.current!.entry))
    const hasAgreed = (one: Machine): boolean => {
      const { ran } = this.#memberOf(one, object)
      // A member without data has nothing to lose, provided that it will not install an older version.
      if (ran.length === 0) return one.knownVersion >= version
      if (ran[0]! > version) return true
      return ran.includes(version) && statements.some((statement) => hasStatement(one, statement))
    }
    const other = this.#clusterMembers(machine).find((one) => !this.#isDismissed(one) && !hasAgreed(one))
    if (other !== undefined)
      checkers.violation(
        'M79',
        machine,
        `it finishes version ${version} of ${object}, although ${other.id} could still roll it back`
      )
  }

  /** Returns whether the machine has departed, or an operator has removed it from its cluster. */
  #isDismissed({ id, index, departed }: Machine): boolean {
    const { world, scenario } = this.#fleet
    const isLeaver = scenario.actions.some((action) => action.what === 'leave' && action.node === index)
    return departed || isLeaver || world.made.about('exclude', id).length > 0
  }

  #checkOrder(machine: Machine, object: string): void {
    const { world, checkers } = this.#fleet
    const { phase } = storedObject(machine, object)!
    // A member that still holds its permit takes a replacing version first, even if it is the leader.
    if (outageOf(machine)?.trials[object] !== undefined) return
    if (!('entry' in phase) || (this.#clusters.leadsForMs(machine, object) ?? 0) < STABLE_MS) return
    const { version, manifest } = world.entryOf(phase.entry)!
    const isPlain = ['immediately', 'lock'].includes(manifest.classes[0]!.schedule.when.kind)
    const isReplaced = world.entries.some((entry) => entry.manifest.replaces?.includes(phase.entry))
    if (this.#clusters.recipeOf(version)?.leader !== true || !isPlain || isReplaced) return
    if (!this.#clusters.isReady(machine, object) || this.#downgradeOf(phase.entry) !== undefined) return
    if (this.#memberOf(machine, object).wasReadyWhenWarm === false) return
    const later = this.#clusterMembers(machine).find((one) => {
      const { current, failures = [] } = storedObject(one, object) ?? {}
      return one !== machine && current != null && current.version < version && failures.length === 0
    })
    if (later !== undefined)
      checkers.violation('M80', machine, `${object} is the leader, but stops for version ${version} before ${later.id}`)
  }

  /** Explains why a server has not completed its upgrade, or returns undefined if it has. */
  whyNotDone({ index }: ObservedMachine, object: string): string | undefined {
    const machine = this.#fleet.machines[index]!
    const { current, finished } = storedObject(machine, object) ?? {}
    if (current == null || !this.isServer(current.version)) return undefined
    const reason = machine.objects[object]?.reason ?? ''
    if (!this.#clusters.isReady(machine, object) || outageOf(machine) !== undefined)
      return `${object} is not ready: ${reason}`
    const { drainedBy = 0 } = this.#memberOf(machine, object)
    if (this.#clusters.recipeOf(drainedBy)?.afterAbort === true && !this.#restoredGroups.has(machine.group))
      return `${object} is still drained by the "beforeStop" hook of version ${drainedBy}`
    const isDue = this.#clusters.recipeOf(current.version)!.finish === true && this.#isFinishStated(current.entry)
    return isDue && finished !== current.entry ? `${object} has not finished: ${reason}` : undefined
  }

  #isFinishStated(entry: string): boolean {
    return this.#fleet.world.made.about('approve', finishTarget(entry)).length > 0
  }

  /** Returns whether a machine's cluster is legitimately waiting for an operator action that this scenario does not contain. */
  isHalted(machine: ObservedMachine): boolean {
    return this.#someMember(
      machine,
      (one, object) => this.#needsOperator(one, object) || this.#isHeldByHalted(one, object)
    )
  }

  #someMember(machine: ObservedMachine, test: (member: Machine, object: string) => boolean): boolean {
    const members = this.#clusterMembers(machine).filter(({ departed }) => !departed)
    return members.some((one) => Object.keys(one.objects).some((object) => test(one, object)))
  }

  /**
   * Returns whether the schedule makes the object wait for a peer whose cluster needs an operator (S8, S22). That peer must
   * really be behind or not ready. Otherwise the object is waiting on an outdated record, which is a fault.
   */
  #isHeldByHalted(machine: Machine, object: string): boolean {
    const { why, target } = machine.objects[object]!
    if (why === undefined || !(propertiesOf(why).awaitsCohort || why.kind === 'guard')) return false
    const isBlocking = (one: Machine, name: string): boolean =>
      (storedObject(one, name)?.current?.version ?? 0) < target ||
      !this.#clusters.isReady(one, name) ||
      this.#clusters.recipeOf(one.host.servedVersion(name))?.fault === 'crashes'
    return why.peers.some((peer) => {
      const awaited = this.#fleet.machines[indexOfPeer(peer)]
      if (awaited === undefined || !Object.keys(awaited.objects).some((name) => isBlocking(awaited, name))) return false
      return this.#someMember(awaited, (one, name) => this.#needsOperator(one, name))
    })
  }

  #needsOperator(machine: Machine, object: string): boolean {
    const { world } = this.#fleet
    const { current, phase, failures = [] } = storedObject(machine, object) ?? {}
    const isLive = (hash: string): boolean => !world.entries.some((one) => one.manifest.replaces?.includes(hash))
    const isRetried = (hash: string, retries: number): boolean => world.made.about('retry', hash).length > retries
    if (failures.some(({ entry, retries }) => isLive(entry) && !isRetried(entry, retries))) return true
    if (current == null || phase === undefined) return false
    const recipe = this.#clusters.recipeOf(current.version)
    if (recipe?.fault !== undefined && isLive(current.entry)) return true
    if (this.#needsForce(machine, object)) return true
    const kind = machine.objects[object]?.why?.kind
    if (kind === 'unfinished') return !this.#isFinishStated(current.entry)
    const older = kind === 'downgrade' && 'entry' in phase ? this.#downgradeOf(phase.entry) : undefined
    return older !== undefined && this.#mayRefuse(machine, object, older)
  }

  /**
   * Returns whether repaired members hold all permits, and cannot become ready because the faulty servers of the others leave no
   * quorum. Those servers still have their processes, so only `restart --force` repairs them (X23).
   */
  #needsForce(machine: Machine, object: string): boolean {
    const members = this.#clusterMembers(machine).filter(({ departed }) => !departed)
    const withFault = (fault: ServerVersion['fault']): Machine[] =>
      members.filter((one) => this.#clusters.recipeOf(one.host.servedVersion(object))?.fault === fault)
    const repaired = withFault(undefined).filter((one) => one.host.servedVersion(object) > 0 && holdsPermit(one))
    if (repaired.length < this.#fleet.scenario.unavailable) return false
    const majority = Math.floor(members.length / 2) + 1
    return members.length - withFault('unready').length < majority || withFault('quorum').length >= majority
  }

  /**
   * Returns whether a member may refuse a downgrade. In addition to the cases that forbid a downgrade, a member may refuse if
   * `finish` was requested and no member is on the older version.
   */
  #mayRefuse(machine: Machine, object: string, older: number): boolean {
    if (this.#restoredGroups.has(machine.group) || this.#forbidDowngrade(machine, object, older) !== undefined)
      return true
    const remaining = this.#clusterMembers(machine).filter((one) => !this.#isDismissed(one))
    const members = remaining.map((one) => this.#memberOf(one, object))
    return this.#memberOf(machine, object).ran.some((version) => {
      const { undo, finish } = this.#clusters.recipeOf(version) ?? {}
      const isGivenUp = finish === true && this.#isFinishStated(this.#fleet.world.entries[version - 1]!.hash)
      return version > older && isUnmixed(members, version) && (undo === 'while-mixed' || isGivenUp)
    })
  }

  /** Returns all members of a machine's cluster, including the machine itself. */
  #clusterMembers({ index }: ObservedMachine): Machine[] {
    return this.#clusters.machinesOf(this.#fleet.machines[index]!)
  }

  #memberOf({ index }: ObservedMachine, object: string): Member {
    const key = `${index} ${object}`
    return this.#members.getOrInsertComputed(key, () => ({ readyIn: 0, runsIn: 0, wasStopped: false, ran: [] }))
  }

  #historyOf({ group, id }: ObservedMachine, object: string): History {
    const key = `${group < 0 ? id : group} ${object}`
    if (!this.#histories.has(key))
      this.#histories.set(key, { unmixed: new Set(), finished: new Set(), proven: new Set() })
    return this.#histories.get(key)!
  }
}
