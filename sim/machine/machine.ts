/**
 * A simulated machine, which consists of a disk, a host, and a process that runs a peer (SPEC M7). Like the daemon's event
 * loop, `step` passes an event to the peer and performs the resulting effects in batches, following the rules in
 * `src/overlay/protocol/events.ts` (E1 to E4). Anything that takes time, such as an fsync, a host command or a message,
 * completes through a later event.
 */

import { type Action, batchOf, isAction } from '../../src/overlay/batch.ts'
import type { Components } from '../../src/overlay/components.ts'
import type {
  Authority,
  Effect,
  Event,
  HostCommand,
  HostCommandName,
  Persist,
  Topic
} from '../../src/overlay/protocol/events.ts'
import { MOST_INTERRUPTIONS, type ObjectState, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import { DEFAULT_LIMITS, type PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { PeerRecord, SignedRecord } from '../../src/overlay/protocol/record.ts'
import type { PhaseName, VersionVector } from '../../src/overlay/protocol/version-vector.ts'
import { isAwayIn } from '../../src/overlay/rollout/permits/departure.ts'
import { staysQuiet } from '../../src/overlay/rollout/scheduling/load-thresholds.ts'
import { type Acquaintance, assumeRest } from '../../src/overlay/warm-start.ts'
import type { Generator } from '../../src/prng.ts'
import { SmallMap } from '../../src/small-map.ts'
import type { DiskOptions, HostOptions, Range } from '../environment.ts'
import { LayeredMap } from '../kernel/compact-tables.ts'
import { type Clock, EventKind } from '../kernel/event-queue.ts'
import type { Timers } from '../kernel/timers.ts'
import { addressOf } from '../names.ts'
import type { Network } from '../network/network.ts'
import { drawWithin } from '../numbers.ts'
import type { Curve } from '../scenario.ts'
import { makeBytes } from './bytes.ts'
import type { HostClusters } from './cluster-interface.ts'
import { Disk, detached, type Image, reusedOn, unpackedOn } from './disk.ts'
import { hasStatement, type MachineObserver, type MachineRule, type ObservedMachine, storedObject } from './observer.ts'
import type { PackedVersions } from './packed-versions.ts'
import type { MakePeer, SimulatedPeer } from './peer-interface.ts'
import { classifyWrite, type PowerCuts } from './power-loss.ts'
import { type HostContext, SimulatedHost } from './simulated-host.ts'
import type { InFlight, ObjectTable } from './simulated-object.ts'
import type { SigningWorld } from './simulated-signatures.ts'

/** The services that a machine needs from the simulator, and the callbacks through which it reports. All machines share one context. */
export interface MachineContext {
  readonly kernel: Clock
  /** The value of the peers' clocks at virtual time 0. */
  readonly originMs: number
  readonly timers: Pick<Timers, 'set' | 'fire' | 'clear'>
  readonly network: Pick<Network, 'send' | 'dial' | 'close' | 'crash'> & {
    readonly gossip: Pick<Network['gossip'], 'publish'>
  }
  readonly world: SigningWorld
  readonly checkers: MachineObserver
  readonly makePeer: MakePeer
  readonly authority: Authority
  /** The source of random durations and failures for disks and hosts. */
  readonly random: Generator
  readonly disk: DiskOptions
  readonly host: HostOptions
  /** Undefined in a fleet without servers. */
  readonly clusters: HostClusters | undefined
  readonly strict: boolean
  /** Injects power cuts at durable steps. Undefined if the scenario has no power cuts. */
  readonly power: PowerCuts | undefined
  /** Passes a command to a host. */
  command(host: SimulatedHost, command: HostCommand, node: number): void
  /** Starts or stops a run of `migrateOnce`. */
  migrate(node: number, effect: EffectOf<'migrate-once'>): void
  indexOf(peer: string): number | undefined
  onAnswer(node: number, answer: EffectOf<'answer'>): void
  onAlarm(alarm: EffectOf<'alarm'>): void
  /** Called when the host has reported that a version failed. */
  onFailed(node: number): void
  onBooted(node: number): void
  /** Called when a value has become durable. */
  onStored(node: number, key: string, value: unknown): void
  onUnpacked(node: number, bundle: string): void
  onServing(node: number, version: number, object: string): void
  /** Called when the status that the peer publishes for its objects has changed. */
  onShown(node: number, objects: VersionVector): void
  /** Called when an object has stopped serving. `object` is undefined if all of the machine's objects have stopped. */
  onStopped(node: number, object: string | undefined): void
  /** Called when the peer's schedules start or stop depending on its load. */
  onWatched(node: number, isWatched: boolean): void
  /** Returns an object's share of the fleet's calls per second. */
  readLoad(node: number, object: string): number
}

type EffectOf<Type extends Effect['type']> = Extract<Effect, { type: Type }>

const NO_FAILURES: ReadonlySet<number> = new Set()
const NO_OBJECTS: VersionVector = {}
const NO_EFFECTS: readonly Effect[] = []
const NO_EVENTS: readonly Event[] = []

/** After a restart in one of these phases, the transform starts over (L20). */
const INTERRUPTED: ReadonlySet<PhaseName> = new Set(['draining', 'transforming', 'proving'])

/**
 * Drives one peer. At most one batch is being synced at a time. The batch's actions run only after its writes are durable, and
 * new events wait until the sync has finished. A crash loses everything except the disk and the host's state directories.
 */
export class Machine implements ObservedMachine, HostContext {
  readonly index: number
  readonly init: PeerInit
  readonly group: number
  /** The number of the current process. Completions that belong to an earlier process are dropped. */
  process = 0
  /** The virtual time at which the last process exited. */
  crashedAtMs = 0
  /** Whether the machine is permanently gone. */
  departed = false
  /** Whether the machine is outside its online hours. If so, nothing can start it before its next session. */
  isSwitchedOff = false
  /** Set while a trace keeps the machine down. It says whether the machine would otherwise be up. */
  heldDown: { wouldBeUp: boolean } | undefined
  /** Undefined while the machine is down. */
  peer: SimulatedPeer | undefined
  disk = new Disk()
  readonly host: SimulatedHost
  /** The newest record that the peer signed. */
  signed: SignedRecord | undefined
  /** The object status that was last reported through `onShown`. */
  #shown = NO_OBJECTS
  /** The objects whose wait had an end time when the machine went down. */
  #timedAtStop: readonly string[] | undefined
  /** The versions that failed on the host or were interrupted too often. The peer may not report any other version as failed. */
  failures: ReadonlySet<number> = NO_FAILURES
  /** How far the machine's clock is ahead of the true time. */
  skewMs = 0
  /**
   * The value of `skewMs` when the process started. The process's clock keeps this offset, and the peer learns of later changes
   * through events.
   */
  startSkewMs = 0
  /** The factor by which this machine's disk and host are slower than normal. */
  slowFactor = 1
  /** Whether the pieces that the peer sends are corrupted. */
  corrupts = false
  #context: MachineContext
  /** The effects of the batch that is being synced to disk. */
  #syncing: readonly Effect[] | undefined
  /** The events that have arrived since the sync began, or undefined if no sync is in progress. */
  #waiting: Event[] | undefined
  /** While the checkers inspect a write, this holds the disk contents that result from the preceding steps in the batch. */
  #draft: ReadonlyMap<string, unknown> | undefined
  /** Whether the power will be cut right after the current step, in which case the peer is not told the result. */
  #isCut = false
  #interruptions: SmallMap<number, number> | undefined
  #load: LoadMeter | undefined
  /** The latest backup of the data directory. */
  #backup: { disk: Disk; host: ObjectTable } | undefined

  constructor(context: MachineContext, init: PeerInit, index: number, group: number) {
    this.#context = context
    this.index = index
    this.init = init
    this.group = group
    this.host = new SimulatedHost(this)
  }

  // ---- the loop

  /** Passes an event to the peer and performs the resulting effects. During a sync, the event is queued, as in the daemon (D20). */
  step(event: Event): void {
    if (this.#waiting !== undefined) this.#waiting.push(event)
    else this.#begin(this.#decide(event))
  }

  /** Passes several events to the peer as a single step. Only the warm start uses this. */
  stepAll(events: readonly Event[], acquaintance?: Acquaintance): void {
    const { peer } = this
    const prepare = acquaintance && ((components: Components) => assumeRest(components, acquaintance))
    if (peer?.stepAll === undefined) for (const event of events) this.step(event)
    else this.#begin(this.#observe(undefined, () => peer.stepAll!(events, this.nowMs, prepare)))
  }

  #decide(event: Event): readonly Effect[] {
    const { peer } = this
    return peer === undefined ? NO_EFFECTS : this.#observe(event, () => peer.step(event, this.nowMs))
  }

  /** Runs one step of the peer and shows its effects to the checkers. If the peer throws, its process crashes. */
  #observe(event: Event | undefined, step: () => readonly Effect[]): readonly Effect[] {
    let effects: readonly Effect[]
    try {
      effects = step()
    } catch (error) {
      this.#context.checkers.onStep(this, event, NO_EFFECTS)
      this.#reportError(error)
      this.crash()
      return NO_EFFECTS
    }
    this.#context.checkers.onStep(this, event, effects)
    if (effects.length === 0) return effects
    const objects = this.peer?.queries.versionVector ?? this.record?.objects ?? NO_OBJECTS
    if (objects !== this.#shown) {
      this.#shown = objects
      this.#context.onShown(this.index, objects)
    }
    return this.#context.strict ? effects.map(detached) : effects
  }

  /** Starts performing the effects of one or more steps. Most batches persist nothing and need no sync. */
  #begin(effects: readonly Effect[]): void {
    if (!this.up) return
    if (effects.every(isAction)) {
      for (const action of effects) this.#perform(action)
      return
    }
    this.#syncing = effects
    this.#waiting = []
    this.#context.kernel.after(this.#drawMs(this.#context.disk.syncMs), EventKind.synced, this.index, this.process)
  }

  /** Called when the batch has become durable. Performs its actions, and then processes the queued events as the next batch. */
  onSynced(process: number): void {
    const effects = this.#syncing
    const waiting = this.#waiting
    if (process !== this.process || effects === undefined || waiting === undefined) return
    this.#syncing = undefined
    const { persist, actions } = batchOf(effects)
    if (this.#context.power === undefined) {
      this.#write(persist!, effects)
      for (const action of actions) this.#perform(action)
    } else if (!this.#commitUnderCuts(persist!, actions, effects)) return
    const next: Effect[] = []
    while (waiting.length > 0) next.push(...this.#decide(waiting.shift()!))
    this.#waiting = undefined
    this.#begin(next)
  }

  /**
   * Commits a batch, possibly cutting the power at the write or at one of the actions. Returns whether the machine
   * is still running.
   */
  #commitUnderCuts(persist: Persist, actions: readonly Action[], effects: readonly Effect[]): boolean {
    if (!this.#riskCut(classifyWrite(persist), () => this.#write(persist, effects))) return false
    const risky = this.#context.power!.placeAmong(actions.length)
    const step = effects.length - actions.length > 1 ? 'action after several persists' : 'action after a persist'
    for (const [place, action] of actions.entries()) {
      if (place !== risky) this.#perform(action)
      else if (!this.#riskCut(step, () => this.#perform(action))) return false
    }
    return true
  }

  /** Applies the batch's writes to the disk. The checkers see each step's writes on top of the writes of the preceding steps. */
  #write(persist: Persist, effects: readonly Effect[]): void {
    const { checkers } = this.#context
    const isOfOneStep = effects.some((effect) => effect === persist)
    const draft = isOfOneStep ? this.disk : new LayeredMap(this.disk)
    this.#draft = draft
    for (const effect of effects) {
      if (isAction(effect)) continue
      for (const [key, value] of effect.put) {
        checkers.onPut(this, key, value, draft.get(key))
        this.#context.onStored(this.index, key, value)
        draft.set(key, value)
      }
      for (const key of effect.delete) draft.delete(key)
    }
    this.#draft = undefined
    if (isOfOneStep) return
    for (const [key, value] of persist.put) this.disk.set(key, value)
    for (const key of persist.delete) this.disk.delete(key)
  }

  #perform(effect: Action): void {
    const { network, world, kernel } = this.#context
    kernel.note(effect.type.length)
    switch (effect.type) {
      case 'send': {
        const to = this.#context.indexOf(effect.to)
        if (to !== undefined) network.send(this.index, to, effect.message)
        return
      }
      case 'send-piece':
        return this.#sendPiece(effect)
      case 'publish':
        return network.gossip.publish(this.index, effect.topic, effect.bytes)
      case 'connect': {
        const to = this.#context.indexOf(effect.peer)
        if (to === undefined) throw new Error(`${this.id} dials ${effect.peer}, which is not in this fleet`)
        return network.dial(this.index, to, effect.addresses.includes(addressOf(to)))
      }
      case 'disconnect': {
        const from = this.#context.indexOf(effect.peer)
        if (from !== undefined) network.close(this.index, from)
        return
      }
      case 'store-piece': {
        const { bundle, index, from } = effect
        const outcome = world.pieceHash(effect.bytes) === effect.sha256 ? 'stored' : 'wrong'
        return this.#completeLater({ type: 'piece-stored', bundle, index, from, outcome })
      }
      case 'reuse-pieces':
        return this.#completeLater(reusedOn(this.disk, world.bundles, effect.bundle))
      case 'unpack':
        return this.#completeLater(unpackedOn(this.disk, world.bundles, effect.bundle))
      case 'remove-bundle':
        return this.disk.removeBundle(effect.bundle)
      case 'run':
        return this.#context.command(this.host, effect.command, this.index)
      case 'migrate-once':
        return this.#context.migrate(this.index, effect)
      case 'ask-schedule':
        return this.#completeLater(world.answerOf(effect, this.#readLoad(effect.facts.object)))
      case 'answer':
        return this.#context.onAnswer(this.index, effect)
      case 'alarm':
        return this.#context.onAlarm(effect)
      case 'left':
        this.#context.checkers.onLeft(this)
        this.#context.kernel.after(0, EventKind.left, this.index, this.process)
        return
      case 'watch-load':
        this.#context.onWatched(this.index, effect.thresholds.length > 0)
        return this.load.watch(effect.thresholds)
      case 'wake':
        return this.#context.timers.set(this.index, effect.at - this.#context.originMs - this.startSkewMs)
      case 'rehearsal':
        return this.#rehearse(effect)
      case 'compare-later': {
        // Simulated objects blank no data.
        const { object, number, request } = effect
        if (request !== undefined)
          this.#completeLater({ type: 'compared-later', object, number, blankings: [], isComplete: true })
        return
      }
      case 'smoke-test': {
        // Simulated hosts run no commands, so the test finds nothing.
        const { object, number, step } = effect
        if (step === 'start') this.#completeLater({ type: 'smoke-tested', object, number, outcome: 'passed' })
        return
      }
      case 'reserve':
      case 'contested':
        // Simulated peers need no relay, and two processes never share an identity.
        return
      default:
        effect satisfies never
    }
  }

  /** The core ignores the result of a rehearsal that it has cancelled. */
  #rehearse(effect: EffectOf<'rehearsal'>): void {
    const { world, kernel } = this.#context
    const { request } = effect
    if (request.step === 'cancel') return
    const { version } = world.entryOf(effect.entry)!
    const startsVersion = request.step === 'run' && request.scope !== 'conversions'
    const event = world.packed.answerRehearsal(effect, version, startsVersion && this.isBroken(version))
    if (!startsVersion) return this.#completeLater(event)
    kernel.after(this.host.drawRehearsalMs(version), EventKind.completion, this.index, this.process, event)
  }

  #readLoad(object: string): number {
    return this.#context.readLoad(this.index, object) + (this.#load?.added ?? 0)
  }

  #announceAssets(): void {
    const assets = this.packed.listAssets(this.disk)
    if (assets !== undefined) this.step({ type: 'annex', fields: { assets } })
  }

  #sendPiece({ to: peer, bundle, index }: EffectOf<'send-piece'>): void {
    const to = this.#context.indexOf(peer)
    const { network, world, kernel } = this.#context
    const piece = world.bundles.get(bundle)?.bytes[index]
    const { process } = this
    const sent: Event = { type: 'piece-sent', to: peer, bundle, index }
    const onSent = (afterMs = 0): void => void kernel.after(afterMs, EventKind.completion, this.index, process, sent)
    let lineMs: number | undefined = 0
    if (to !== undefined && piece !== undefined && this.disk.holds(bundle, index)) {
      const bytes = this.corrupts ? makeBytes(1) : piece
      lineMs = network.send(this.index, to, { kind: 'piece', bundle, index, bytes }, 5 * this.slowFactor, onSent)
    } else if (to !== undefined) network.send(this.index, to, { kind: 'lack', bundle, index })
    if (lineMs !== undefined) onSent(lineMs)
  }

  // ---- completions

  /** Delivers the result of a piece store operation or a custom schedule after a random delay. */
  #completeLater(event: Event): void {
    const delayMs = this.#drawMs(this.#context.disk.storeMs)
    this.#context.kernel.after(delayMs, EventKind.completion, this.index, this.process, event)
  }

  /** Makes the result in the event durable, and then passes the event to the peer. */
  onCompletion(process: number, event: Event): void {
    if (process !== this.process) return
    if (event.type === 'piece-stored' && event.outcome === 'stored') {
      if (this.#context.power === undefined) this.storePiece(event.bundle, event.index)
      else if (!this.#riskCut('store a piece', () => this.storePiece(event.bundle, event.index))) return
    }
    if (event.type === 'pieces-reused' && !this.#riskCut('reuse pieces', () => this.disk.storePieces(event))) return
    if (event.type === 'unpacked' && event.ok) {
      if (!this.#riskCut('unpack a bundle', () => this.disk.unpack(event.bundle))) return
      this.#context.onUnpacked(this.index, event.bundle)
      this.#announceAssets()
    }
    if (event.type === 'rehearsal' && event.result?.level !== undefined) this.onFailed(event.result.version)
    this.step(event)
  }

  onHostDone(process: number, inFlight: InFlight): void {
    if (process !== this.process) return
    if (this.#context.power === undefined) return this.host.finish(inFlight)
    this.#riskCut(`host: ${inFlight.command.command}`, (isCut) => {
      this.#isCut = isCut
      this.host.finish(inFlight)
      this.#isCut = false
    })
  }

  onWake(): void {
    if (this.#context.timers.fire(this.index)) this.step({ type: 'wake' })
  }

  /** Stops the process of a peer that has left the fleet. Messages that it has already sent are still delivered. */
  onLeft(process: number): void {
    if (process !== this.process) return
    this.departed = true
    this.crash()
  }

  /** Asks the peer to validate a broadcast, as the daemon does before forwarding it (O6). */
  judge(topic: Topic, bytes: Uint8Array): 'accept' | 'ignore' | 'reject' {
    if (!this.#context.world.isAuthentic(topic, bytes)) return 'reject'
    return this.peer?.judge?.(topic, bytes) ?? 'accept'
  }

  /** Stores a verified piece. */
  storePiece(bundle: string, index: number): void {
    this.disk.storePiece(bundle, index, this.#context.world.bundles.get(bundle)?.pieces.length ?? 0)
  }

  /** Performs a step, possibly cutting the power just before or after it. Returns whether the machine is still running. */
  #riskCut(step: string, act: (isCut: boolean) => void): boolean {
    const { power, kernel } = this.#context
    const cut = power?.at(step)
    if (cut !== 'before') act(cut === 'after')
    if (cut === undefined) return true
    this.crash()
    if (isAwayIn(this.durable)) this.departed = true
    else kernel.after(power!.downMs(), EventKind.restart, this.index)
    return false
  }

  #drawMs(range: Range): number {
    return drawWithin(this.#context.random, range) * this.slowFactor
  }

  // ---- the process

  /** Starts the peer's process. @param others during a warm start, further events that the peer processes in the same step */
  boot(others: readonly Event[] = NO_EVENTS, acquaintance?: Acquaintance): void {
    // A peer that has left the fleet does not rejoin when the power comes back.
    this.departed ||= isAwayIn(this.durable)
    if (this.up || this.departed || this.isSwitchedOff) return
    if (this.heldDown !== undefined) {
      this.heldDown.wouldBeUp = true
      return
    }
    this.process += 1
    this.#context.onBooted(this.index)
    this.startSkewMs = this.skewMs
    // Read the phases from the current disk, which may have been restored from an older backup.
    for (const [, state] of this.disk.under('object/')) {
      const { phase } = state as ObjectState
      if (INTERRUPTED.has(phase.name)) this.onInterrupted(targetOf(phase))
    }
    // Each process gets a different seed.
    this.init.seed += 1
    if (this.init.annex?.startId !== undefined)
      this.init.annex = { ...this.init.annex, startId: `${this.index}-${this.process}` }
    try {
      this.peer = this.#context.makePeer(this.init, this.#context.authority, this.disk)
    } catch (error) {
      this.#reportError(error)
      return
    }
    const boot: Event = { type: 'boot', bundles: this.disk.bundles() }
    if (others.length === 0 && acquaintance === undefined) this.step(boot)
    else this.stepAll([boot, ...others], acquaintance)
    this.#announceAssets()
  }

  crash(): void {
    if (!this.up) return
    this.#timedAtStop = Object.keys(this.objects).filter((object) => this.isWaitTimed(object))
    this.peer = undefined
    this.crashedAtMs = Math.floor(this.#context.kernel.now)
    this.#context.onStopped(this.index, undefined)
    // A machine that is down does not count as waiting.
    this.#context.onShown(this.index, NO_OBJECTS)
    this.#context.timers.clear(this.index)
    // The pending write may or may not have reached the disk. Either way, its actions are not performed (E2).
    if (this.#syncing !== undefined && this.#context.random.chance(0.5))
      this.#write(batchOf(this.#syncing).persist!, this.#syncing)
    this.#syncing = undefined
    this.#waiting = undefined
    this.#load?.clear()
    this.host.crash()
    this.#context.network.crash(this.index)
  }

  #reportError(error: unknown): void {
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
    this.violation('M19', `the peer threw: ${text.split('\n').slice(0, 6).join(' | ')}`)
  }

  /** Gives a new machine a shared disk image on which version 1 of these objects is installed and serving. */
  install(image: Image, objects: readonly string[]): void {
    this.disk = new Disk(image)
    for (const object of objects) this.host.install(object)
  }

  /** Switches the machine to another context. The warm start uses this to replace the context temporarily. */
  enter(context: MachineContext): void {
    this.#context = context
  }

  // ---- operator actions and faults

  /** Copies the data directory, whether or not the process is running. */
  backUp(): void {
    this.#backup = { disk: this.disk.copy(), host: this.host.backUp() }
  }

  /** Stops the process and restores the data directory from the backup. Returns false if there is no backup or the machine is gone. */
  restore(): boolean {
    if (this.#backup === undefined || this.departed) return false
    this.crash()
    // Invalidate the old process's pending operations, such as unpacking a bundle, so that they do not write to the restored
    // disk.
    this.process += 1
    this.disk = this.#backup.disk.copy()
    this.host.restore(this.#backup.host)
    return true
  }

  /** Gives the peer a new ticket, which it uses immediately and after every restart. */
  setTicket(ticket: string): void {
    this.init.ticket = ticket
    if (this.up) this.step({ type: 'ticket', ticket })
  }

  /** Changes some labels. The caller restarts the peer, which reads them at its start. */
  relabel(labels: Readonly<Record<string, string>>): void {
    this.init.labels = { ...this.init.labels, ...labels }
  }

  setClock(skewMs: number): void {
    this.skewMs = skewMs
    this.step({ type: 'clock', aheadMs: skewMs - this.startSkewMs })
  }

  get load(): LoadMeter {
    this.#load ??= new LoadMeter((event) =>
      this.#context.kernel.after(1, EventKind.completion, this.index, this.process, event)
    )
    return this.#load
  }

  // ---- observable state

  get id(): string {
    return this.init.peer
  }
  get up(): boolean {
    return this.peer !== undefined
  }
  /** Whether the event that reports an object's death is still queued, in which case the peer cannot know about the death yet. */
  get hasUnreadDeath(): boolean {
    return this.#waiting?.some(({ type }) => type === 'died') === true
  }
  get record(): PeerRecord | undefined {
    return this.signed?.record
  }
  /** The status that the peer publishes for its objects, signed or not. For a machine that is down, this is the last known status. */
  get objects(): VersionVector {
    return this.peer?.queries.versionVector ?? this.#shown
  }
  /** Whether the wait of an object has an end time. For a machine that is down, this is the last known state. */
  isWaitTimed(object: string): boolean {
    if (this.peer === undefined) return this.#timedAtStop?.includes(object) === true
    return this.peer.queries.objects?.get(object)?.decision.isWaitTimed === true
  }
  /** The newest version that the peer knows. For a machine that is down, it is taken from the peer's last record. */
  get knownVersion(): number {
    return (this.peer?.queries.log ?? this.record)?.head.version ?? 0
  }
  get durable(): ReadonlyMap<string, unknown> {
    return this.#draft ?? this.disk
  }
  get viewSize(): number {
    return this.peer?.queries.view.size ?? 0
  }
  get viewLimit(): number {
    return this.init.limits?.view ?? DEFAULT_LIMITS.view
  }
  get contacts(): number {
    return this.peer?.queries.membership?.passive.size ?? 0
  }
  admits(peer: string): boolean {
    return this.peer?.queries.admission?.admits(peer) ?? true
  }
  get contactLimit(): number {
    return this.init.limits?.passive ?? DEFAULT_LIMITS.passive
  }
  /** The time that is passed to the peer as `now`. */
  get nowMs(): number {
    return Math.floor(this.#context.originMs + this.#context.kernel.now + this.startSkewMs)
  }
  /** The wall-clock time according to the peer. */
  get clockMs(): number {
    return this.peer?.queries.timeAt?.(this.nowMs) ?? this.nowMs + (this.#context.authority.epochMs ?? 0)
  }
  *known(): Iterable<PeerRecord> {
    for (const { record } of this.peer?.queries.view.all?.() ?? []) yield record
  }

  // ---- the host's context

  get kernel(): Clock {
    return this.#context.kernel
  }
  get random(): Generator {
    return this.#context.random
  }
  get hostOptions(): HostOptions {
    return this.#context.host
  }
  get clusters(): HostClusters | undefined {
    return this.#context.clusters
  }
  get packed(): PackedVersions {
    return this.#context.world.packed
  }
  isBroken(version: number): boolean {
    return this.#context.world.breaks(version, this.init)
  }
  durationOf(command: HostCommandName, version: number): Curve | undefined {
    return this.#context.world.efforts.get(version)?.times?.[command]
  }
  errorShare(version: number): number {
    return this.#context.world.errors.get(version) ?? 0
  }
  committedAttempt(object: string): number | undefined {
    return storedObject(this, object)?.current?.attempt
  }
  withheld(object: string): readonly number[] {
    return storedObject(this, object)?.withheld ?? []
  }
  mayDiscard(): boolean {
    for (const retries of this.#context.world.made.subjects('retry'))
      if (retries.some((one) => one.body.discardFuture === true && hasStatement(this, one))) return true
    return false
  }

  onEvent(event: Event): void {
    if (event.type === 'died') this.#context.onStopped(this.index, event.object)
    if (!this.#isCut) this.step(event)
  }
  onRuns(version: number): void {
    this.#context.checkers.onRuns(this, version)
  }
  findPastAdapter(object: string, version: number): number | undefined {
    return this.#context.world.findPastAdapter(object, version)
  }
  onDown(object: string): void {
    this.#context.checkers.onDown(this, object)
    this.#context.onStopped(this.index, object)
  }
  onServing(object: string, version: number): void {
    this.#context.checkers.onServing(this, object, version)
    this.#context.onServing(this.index, version, object)
  }
  onFailed(version: number): void {
    this.failures = new Set(this.failures).add(version)
    this.#context.onFailed(this.index)
  }
  onInterrupted(version: number): void {
    this.#interruptions ??= new SmallMap()
    const count = (this.#interruptions.get(version) ?? 0) + 1
    this.#interruptions.set(version, count)
    if (count >= MOST_INTERRUPTIONS) this.onFailed(version)
  }
  violation(rule: MachineRule, text: string): void {
    this.#context.checkers.violation(rule, this, text)
  }
}

/**
 * Tracks a machine's load: its share of the fleet's calls, plus any extra load from a fault. Like the daemon, it notifies the
 * peer when the load crosses a threshold.
 */
class LoadMeter {
  readonly #report: (event: Event) => void
  #shared = 0
  #added = 0
  /** For each threshold, whether the peer was last told that the load is below it, or undefined if the peer has not been told yet. */
  #thresholds = new Map<number, boolean | undefined>()

  constructor(report: (event: Event) => void) {
    this.#report = report
  }

  get added(): number {
    return this.#added
  }

  watch(thresholds: readonly number[]): void {
    this.#thresholds = new Map(thresholds.map((below) => [below, this.#thresholds.get(below)]))
    this.#compare()
  }

  /** Sets the extra calls per second that only this peer receives. */
  set(perSecond: number): void {
    this.#added = perSecond
    this.#compare()
  }

  /** Sets the peer's share of the fleet's calls per second. */
  share(perSecond: number): void {
    this.#shared = perSecond
    this.#compare()
  }

  clear(): void {
    this.#thresholds.clear()
  }

  #compare(): void {
    for (const [below, was] of this.#thresholds) {
      const quiet = staysQuiet(was ?? true, this.#shared + this.#added, below)
      if (quiet === was) continue
      this.#thresholds.set(below, quiet)
      this.#report({ type: 'load', below, quiet })
    }
  }
}
