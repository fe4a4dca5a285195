/**
 * Simulates the operator, who creates log entries and statements and injects each of them at a random running peer.
 * If the peer refuses or does not respond, the operator tries another peer, just as a person would rerun `upstart inject`.
 */

import type { Effect } from '../../src/overlay/protocol/events.ts'
import type { Generator } from '../../src/prng.ts'
import { finishTarget, type Statement, type StatementBody } from '../../src/statements/statement.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { formatElapsed } from '../format.ts'
import { listedPeer, membersOf } from '../inventory.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { SimulatedRoot } from '../machine/bytes.ts'
import type { Machine } from '../machine/machine.ts'
import { hasStored } from '../machine/observer.ts'
import { groupName, peerName } from '../names.ts'
import { labelsOf, matches } from '../network/topology.ts'
import { atVersion } from '../random/schedules.ts'
import type { Action, UpgradeAction } from '../scenario.ts'
import type { Fleet } from './fleet.ts'

/** The delay before an action is retried. */
const RETRY_MS = 5000
/** After this time, an unacknowledged rival upgrade has either become durable or been lost along with the peer that received it. */
const RIVAL_MS = 60_000
/** Each request is numbered with the index of its action. The request for a rival upgrade adds this offset to the index. */
const RIVALS = 1_000_000

/** A statement without the fields that all kinds share. */
export type Said<Body = StatementBody> = Body extends unknown
  ? Omit<Body, 'format' | 'fleet' | 'sequence' | 'note'>
  : never

interface Progress {
  made: Entry | Statement | SimulatedRoot | undefined
  /** A competing upgrade with the same parent, created by another signer. The response to its injection may arrive as late as `untilMs`. */
  rival?: { entry: Entry; answered: boolean; untilMs: number }
  /** Whether a peer has accepted the action, or the action expired before any peer accepted it. */
  isDone: boolean
  hasExpired: boolean
  /** The reason for the most recent refusal. */
  refusal?: string
}

/** Carries out the actions of a scenario and tracks the progress of each. Upgrades are created in the scenario's order. */
export class Operator {
  /** The newest version, which all peers have to reach. */
  lastVersion = 0
  /** The virtual time at which the latest upgrade was accepted. */
  lastAcceptedMs = 0
  /** The peer that accepted the latest upgrade. */
  lastSource: number | undefined
  readonly #fleet: Fleet
  readonly #random: Generator
  readonly #progress: Progress[]
  /** The sequence number of the latest statement. */
  #sequence = 0

  constructor(fleet: Fleet, random: Generator) {
    this.#fleet = fleet
    this.#random = random
    this.#progress = fleet.scenario.actions.map(() => ({ made: undefined, isDone: false, hasExpired: false }))
  }

  get finished(): boolean {
    const { actions } = this.#fleet.scenario
    return this.#progress.every((one, index) => one.isDone || actions[index]!.what === 'forget')
  }

  /** Describes the first action that the operator has not completed. */
  describeUnfinished(): string {
    const { actions } = this.#fleet.scenario
    const index = this.#progress.findIndex((one, at) => !one.isDone && actions[at]!.what !== 'forget')
    if (index < 0) return 'the operator has completed all actions'
    const { made, refusal } = this.#progress[index]!
    const { what, atMs } = actions[index]!
    const why =
      made === undefined
        ? 'is waiting for an earlier action or upgrade'
        : `was not accepted by any peer${refusal === undefined ? '' : ` (last error: ${refusal})`}`
    return `the operator's action "${what}" at ${formatElapsed(atMs)} ${why}`
  }

  /**
   * Creates the entries and statements for these actions and marks the actions as done, for a fleet that starts with them
   * already applied.
   */
  presume(indexes: readonly number[]): void {
    for (const index of indexes) {
      const made = this.#make(this.#fleet.scenario.actions[index]!)
      this.#progress[index] = { made, isDone: true, hasExpired: false }
    }
  }

  /** Performs or retries an action. */
  act(index: number): void {
    const progress = this.#progress[index]
    if (progress === undefined) return this.injectAgain()
    if (progress.isDone) return
    const { kernel, machines } = this.#fleet
    kernel.after(RETRY_MS, EventKind.operator, 0, index)
    const action = this.#fleet.scenario.actions[index]!
    if (action.what === 'resume' && this.#progress[action.pause]!.hasExpired) {
      progress.isDone = true
      return
    }
    if (progress.made === undefined) {
      if (!this.#mayMake(action)) return
      if (action.what === 'upgrade' && action.migrateOnce !== undefined && !machines.some(({ up }) => up)) return
      progress.made = this.#make(action)
    }
    // Avoid peers that send corrupt pieces, because the chosen peer is the only source of the bundle.
    const isSource = (machine: Machine) =>
      action.what !== 'upgrade' || (!machine.corrupts && this.#isNamed(machine, action.from))
    const up = machines.filter((machine) => machine.up && isSource(machine))
    if (up.length === 0) return
    const { node, rivalNode } = (action.what === 'upgrade' && action.migrateOnce) || {}
    const machine = this.#pick(up, rivalNode === undefined ? undefined : node)
    const topic = action.what === 'upgrade' ? 'entry' : action.what === 'rotate' ? 'root' : 'statement'
    if (action.what === 'upgrade') this.#storeBundle(machine, progress.made as Entry)
    machine.step({ type: 'inject', request: index, topic, bytes: progress.made.bytes })
    const elsewhere = up.filter((other) => other !== machine)
    if (action.what !== 'upgrade' || action.rival !== true || progress.rival !== undefined) return
    // Do not fork if a later upgrade already exists. The later upgrade was created without knowledge of the rival, so it would
    // not resolve the fork.
    const isNewest = this.#fleet.world.entries.at(-1) === progress.made
    if (isNewest && elsewhere.length > 0) this.#makeRival(this.#pick(elsewhere, rivalNode), action, progress)
  }

  #pick(machines: readonly Machine[], preferred: number | undefined): Machine {
    return machines.find(({ index }) => index === preferred) ?? this.#random.pick(machines)
  }

  #isNamed({ index }: Machine, from: UpgradeAction['from']): boolean {
    const { scenario } = this.#fleet
    if (from === undefined) return true
    return typeof from === 'string'
      ? listedPeer(scenario, index)?.name === from
      : matches(labelsOf(scenario, index), from)
  }

  /** Creates a competing upgrade by another signer, and injects it once, without retries. */
  #makeRival(machine: Machine, action: UpgradeAction, progress: Progress): void {
    const { world, scenario } = this.#fleet
    const schedule = atVersion(action.schedule, world.entries.length)
    const runHost = action.migrateOnce && this.#fleet.migrations!.nameRivalHost(action.migrateOnce.rivalNode)
    const rival = world.makeRival({ ...action, schedule, runHost, lineages: scenario.lineages, replaces: undefined })
    if (action.migrateOnce !== undefined) this.#fleet.migrations!.onRelease(rival, action.migrateOnce)
    progress.rival = { entry: rival, answered: false, untilMs: this.#fleet.kernel.now + RIVAL_MS }
    this.#storeBundle(machine, rival)
    const request = RIVALS + this.#progress.indexOf(progress)
    machine.step({ type: 'inject', request, topic: 'entry', bytes: rival.bytes })
  }

  onAnswer(node: number, answer: Extract<Effect, { type: 'answer' }>): void {
    const disputed = this.#progress[answer.request - RIVALS]?.rival
    if (disputed !== undefined) disputed.answered = true
    const progress = this.#progress[answer.request]
    if (progress === undefined || progress.isDone) return
    const { machines, scenario, checkers, kernel } = this.#fleet
    const action = scenario.actions[answer.request]!
    // This upgrade was lost along with the peer that accepted it, so the upgrade log continues with the rival.
    if (answer.refusal === 'StaleParent' && progress.rival !== undefined && this.#hasRivalWon(progress)) {
      const { rival, made } = progress
      this.#makeAgain(this.#fleet.world.replaceBy(rival.entry))
      progress.rival = { ...rival, entry: made as Entry }
      progress.made = rival.entry
      progress.isDone = true
      return
    }
    progress.hasExpired = !answer.ok && answer.refusal === 'Expired'
    if (!answer.ok) progress.refusal = answer.refusal
    if (!answer.ok && !progress.hasExpired) return
    progress.isDone = true
    if (answer.ok) checkers.onAccepted(machines[node]!, progress.made!)
    if (action.what !== 'upgrade') return
    this.lastAcceptedMs = kernel.now
    this.lastSource = node
  }

  /** Inspects the disks, because responses are unreliable: they can be lost, and a peer can lose an entry after accepting it. */
  #hasRivalWon({ rival, made }: Progress): boolean {
    return this.#isStored(rival!.entry) && !this.#isStored(made!)
  }

  /** Recreates, in order, the upgrades whose parent was lost, along with the statements that refer to them. */
  #makeAgain(orphans: readonly Entry[]): void {
    const { kernel, scenario } = this.#fleet
    for (const entry of orphans) {
      const upgrade = this.#progress.findIndex(({ made }) => made === entry)
      for (const [index, action] of scenario.actions.entries()) {
        if (index !== upgrade && !('upgrade' in action && action.upgrade === upgrade)) continue
        // An unfinished action already has a retry scheduled.
        if (this.#progress[index]!.isDone) kernel.after(0, EventKind.operator, 0, index)
        this.#progress[index] = { made: undefined, isDone: false, hasExpired: false }
      }
    }
  }

  /** Returns whether the bytes are stored on any machine that has not departed. */
  #isStored(signed: { bytes: Uint8Array }): boolean {
    return this.#fleet.machines.some((machine) => !machine.departed && hasStored(machine, signed))
  }

  /**
   * Re-injects the entries, statements, roots and bundles that were lost together with the only peer that had them. This method
   * is called repeatedly until all machines are running, because a machine that is down may still have a copy.
   */
  injectAgain(): void {
    const { machines, world, kernel } = this.#fleet
    const isAnyOff = machines.some(({ up, departed }) => !up && !departed)
    if (isAnyOff) kernel.after(RETRY_MS, EventKind.operator, 0, this.#progress.length)
    for (const [index, progress] of this.#progress.entries()) {
      const { made, isDone, hasExpired } = progress
      if (made === undefined || !isDone || hasExpired || this.#isStored(made)) continue
      progress.isDone = false
      this.act(index)
    }
    const up = machines.filter((machine) => machine.up && !machine.corrupts)
    for (const { bytes } of world.roots.slice(1)) {
      if (up.length === 0 || up.some((machine) => hasStored(machine, { bytes }))) continue
      this.#random.pick(up).step({ type: 'inject', request: -1, topic: 'root', bytes })
    }
    for (const { manifest, bytes } of [...world.entries, ...world.rivals]) {
      if (up.length === 0 || up.some((machine) => machine.disk.isUnpacked(manifest.bundle.sha256))) continue
      const informed = up.filter((machine) => hasStored(machine, { bytes }))
      if (informed.length === 0) continue
      const machine = this.#random.pick(informed)
      this.#storeBundle(machine, { manifest })
      machine.step({ type: 'inject', request: -1, topic: 'entry', bytes })
    }
  }

  /**
   * Issues a `retry` statement to discard each future simulation object that has missed calls. The peer that hosts the
   * simulation object waits for this statement (L15).
   */
  discardFutures(): void {
    const { machines, world } = this.#fleet
    const up = machines.filter((machine) => machine.up)
    for (const machine of machines) {
      const { id, departed, record } = machine
      const withheld = Object.keys(record?.objects ?? {}).flatMap((object) => machine.withheld(object))
      const target = world.entries[Math.min(...withheld) - 1]?.hash
      if (departed || target === undefined || up.length === 0) continue
      this.#sequence += 1
      const { bytes } = this.#state({ what: 'retry', target, peer: id, discardFuture: true })
      this.#random.pick(up).step({ type: 'inject', request: -1, topic: 'statement', bytes })
    }
  }

  /** Returns whether everything that the action refers to exists, and the previous upgrade has been accepted. */
  #mayMake(action: Action): boolean {
    if (action.what === 'resume') return this.#progress[action.pause]?.made !== undefined
    const about = 'version' in action ? action.version : null
    if (about !== null) return this.#fleet.world.entries.length >= about
    if ('upgrade' in action && this.#progress[action.upgrade]?.made === undefined) return false
    if (action.what === 'forget') return this.#isPast((this.#progress[action.upgrade]!.made as Entry).version)
    if (action.what !== 'upgrade') return true
    if (action.replaces !== undefined && !this.#isDecided(this.#progress[action.replaces])) return false
    // Keep upgrades in order, however late the first one is accepted. Otherwise an upgrade that was planned before a fork could
    // be created after it, and would not replace the forked entries.
    return this.#fleet.scenario.actions.every((one, index) => {
      const { made, isDone } = this.#progress[index]!
      return one.what !== 'upgrade' || isDone || (made === undefined && one.atMs >= action.atMs)
    })
  }

  /** Returns whether the operator knows which entries a replacement for this upgrade has to list. */
  #isDecided(progress: Progress | undefined): boolean {
    const { made, rival } = progress ?? {}
    if (made === undefined) return false
    return rival === undefined || rival.answered || this.#fleet.kernel.now >= rival.untilMs
  }

  /** Returns whether all peers run this version or a later one. Until then, `upstart forget` refuses to run. */
  #isPast(version: number): boolean {
    const runs = ({ departed, record, objects }: Machine) =>
      departed || (record !== undefined && Object.values(objects).every((one) => one.version >= version))
    return this.#fleet.machines.every(runs)
  }

  /** Returns the entries that an upgrade replaces: the named entry, all later entries, and its rival if any peer has stored the rival. */
  #replacedBy({ replaces: index }: UpgradeAction): Entry[] | undefined {
    const { world, machines } = this.#fleet
    if (index === undefined) return undefined
    const { made, rival } = this.#progress[index]!
    const isRivalKnown = rival !== undefined && machines.some((machine) => hasStored(machine, rival.entry))
    return [...world.entries.slice((made as Entry).version - 1), ...(isRivalKnown ? [rival.entry] : [])]
  }

  #make(action: Action): Entry | Statement | SimulatedRoot {
    const { world, scenario, kernel, machines, checkers } = this.#fleet
    if (!('equivocates' in action && action.equivocates)) this.#sequence += 1
    const targetOf = (index: number) => (this.#progress[index]!.made as Entry).hash
    switch (action.what) {
      case 'upgrade':
        return this.#makeUpgrade(action)
      case 'roster': {
        const nodes = action.members ?? membersOf(scenario, action.group)
        for (const node of membersOf(scenario, action.group))
          if (!nodes.includes(node)) checkers.onLeftOut(machines[node]!)
        const members = nodes.map(peerName)
        return this.#state({ what: 'roster', group: groupName(action.group), number: action.number, members })
      }
      case 'abort':
      case 'approve':
      case 'hasten':
      case 'forget':
        return this.#state({ what: action.what, target: targetOf(action.upgrade) })
      case 'finish':
        return this.#state({ what: 'approve', target: finishTarget(targetOf(action.upgrade)) })
      case 'retry': {
        const { upgrade, peer, discardFuture } = action
        const said = { peer: peer === null ? null : peerName(peer), ...(discardFuture ? { discardFuture } : {}) }
        return this.#state({ what: 'retry', target: targetOf(upgrade), ...said })
      }
      case 'exclude': {
        const { node, group, roster } = action
        checkers.onExcluded(machines[node]!)
        this.#fleet.downtime.onGone(node)
        return this.#state({ what: 'exclude', peer: peerName(node), group: groupName(group), roster })
      }
      case 'rotate':
        return world.makeRoot()
      case 'leave':
        return this.#state({ what: 'leave', peer: peerName(action.node) })
      case 'revoke':
        return this.#state({ what: 'revoke', peer: peerName(action.node), upTo: 1 })
      case 'retire': {
        const target = world.entries[action.version - 1]!.hash
        return this.#state({ what: 'retire', target, callers: false })
      }
      case 'pause': {
        const target = action.version === null ? null : world.entries[action.version - 1]!.hash
        const of = action.of === undefined ? {} : { of: action.of }
        const expires = scenario.startsAtMs + kernel.now + action.lastsMs
        return this.#state({ what: 'pause', target, ...of }, expires)
      }
      case 'resume':
        return this.#state({ what: 'resume', lifts: (this.#progress[action.pause]!.made as Statement).hash })
    }
  }

  #state(said: Said, expires?: number): Statement {
    const { world } = this.#fleet
    return world.makeStatement({ format: 1, fleet: world.fleet, sequence: this.#sequence, note: '', ...said }, expires)
  }

  #makeUpgrade(action: UpgradeAction): Entry {
    const { world, scenario, measures } = this.#fleet
    const { broken, errors, slowdown, effort, schedule, ...request } = action
    if (action.migrateOnce !== undefined) this.#fleet.migrations!.prepare(action.migrateOnce, schedule.when)
    const entry = world.makeEntry({
      ...request,
      effort,
      schedule: atVersion(schedule, world.entries.length + 1),
      lineages: scenario.lineages,
      replaces: this.#replacedBy(action),
      runHost: action.migrateOnce && this.#fleet.migrations!.nameHost(action.migrateOnce.node)
    })
    if (action.migrateOnce !== undefined) this.#fleet.migrations!.onRelease(entry, action.migrateOnce)
    const { version } = entry
    if (broken !== undefined) world.broken.set(version, broken)
    if (errors !== undefined) world.errors.set(version, errors)
    if (slowdown !== undefined) world.slowdowns.set(version, slowdown)
    if (effort !== undefined) world.efforts.set(version, effort)
    this.lastVersion = version
    measures.onMade()
    return entry
  }

  /** Stores an entry's bundle. The real daemon also does this before it passes the entry to the peer. */
  #storeBundle(machine: Machine, entry: Pick<Entry, 'manifest'>): void {
    const { sha256, pieces } = entry.manifest.bundle
    for (let index = 0; index < pieces.length; index++) machine.storePiece(sha256, index)
  }
}
