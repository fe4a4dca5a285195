/**
 * Manages the future simulation objects (SOs) of one object (SPEC L8, L14, L15). They start in ascending order of version,
 * because each SO calls the version below it. After repeated crashes they are *withheld*: the object starts without them, until
 * an operator's retry discards their state.
 */

import { evaluate } from '../../../schedule/conditions.ts'
import type { Condition } from '../../../schedule/schedule.ts'
import { earlier, type Progress, type Verdict, wait } from '../../../schedule/verdict.ts'
import { SmallMap, SmallSet } from '../../../small-map.ts'
import { missingFunctions } from '../../../upgrade/permissions.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import type { AlarmName } from '../../protocol/alarms.ts'
import type { Done, HostCommand } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { ObjectHost } from '../rollout-components.ts'
import { SoakTimer } from '../scheduling/soak-timer.ts'
import { findPause, forbidden } from './target.ts'

const NONE: readonly number[] = []
/** The delay before a start is retried, if the node lacked disk space or could not create a process. */
const AGAIN_MS = 30_000

/** The parts of a hosted object that its future simulation objects need. */
export interface FutureSosOwner {
  readonly state: ObjectState
  readonly host: ObjectHost
  readonly isServing: boolean
  persistState(state: ObjectState): void
  /** Replaces the state. It is written to disk only if `durable` is true. */
  updateState(state: ObjectState, durable: boolean): void
  run(command: HostCommand): void
  /** The reason why the object is waiting, or its last failure. */
  reason: string | undefined
}

export class FutureSimulationObjects {
  readonly #owner: FutureSosOwner
  readonly #schedule: FutureSoSchedule
  /** The reason why the next scheduled simulation object has not started yet. */
  reason: string | undefined
  /** The highest version that has been requested by a call or a schedule, and is not served yet. */
  #wanted = 0
  /** The highest version that has been requested, even if its simulation object could not start. */
  #everWanted = 0
  /** The highest version whose simulation object has caused an attempt of an upgrade to be abandoned. */
  #yieldedTo = 0
  /** The version whose simulation object is starting, or 0 if there is none. */
  #simulating = 0
  /** The earliest time of the next attempt to start a simulation object. */
  #againAt = 0
  /** The versions that are being removed. */
  #discarding: readonly number[] = NONE
  /** The number of `retry --discard-future` statements at the time of the last failed removal in this process. */
  #failedDiscards = 0
  /** The versions whose simulation object failed to start. They are not tried again on the current version. */
  #unsimulable = new SmallSet<number>()
  /** For each past simulation object that was quarantined, the version that the object ran at that time. */
  #quarantinedPast: Map<number, number> | undefined

  constructor(owner: FutureSosOwner) {
    this.#owner = owner
    this.#schedule = new FutureSoSchedule(owner)
  }

  /** The reason why the object must not stop now, or undefined if it may. */
  get obstacle(): string | undefined {
    if (this.#simulating > 0) return `the adapter for version ${this.#simulating} is starting`
    return this.#discarding.length > 0 ? 'adapters for newer versions are being discarded' : undefined
  }

  /** Returns the versions whose future simulation objects are started with the object. */
  loaded(): number[] {
    const { futures, withheld } = this.#owner.state
    return futures.filter((version) => !withheld.includes(version))
  }

  /** Returns the highest version that is served, which is `current` if no future simulation object is running. */
  highest(current: number): number {
    if (this.#owner.state.futures.length === 0) return current
    return Math.max(current, ...this.loaded().filter((version) => version !== this.#simulating))
  }

  /**
   * Returns the version of a simulation object that has missed calls but is needed for an upgrade to `target`, or 0 if there is
   * none (L14).
   */
  stale(target: number): number {
    return this.#owner.state.withheld.find((version) => version <= target) ?? 0
  }

  /** Whether the failure of this version's simulation object still affects calls or an upgrade. */
  isLacking(version: number): boolean {
    const { state, host } = this.#owner
    if (state.withheld.includes(version)) return true
    const current = state.current?.version ?? 0
    const versions = host.log.schema.versions(state.object)
    if (version <= current) {
      const isRetired = versions.some(
        (one) => one.version >= version && host.statements.retired(one.entry.hash) !== undefined
      )
      return !isRetired && this.#quarantinedPast?.get(version) === current
    }
    const isInForce = versions.some((one) => one.version === version && !host.log.schema.replaced.has(one.entry.hash))
    return isInForce && this.highest(current) < version && (this.#unsimulable.has(version) || this.#wanted >= version)
  }

  want(version: number): void {
    this.#wanted = Math.max(this.#wanted, version)
    this.#everWanted = Math.max(this.#everWanted, version)
  }

  /** Called when the object has a new version. A simulation object that could not run on the old version may run on this one (L8). */
  onCommitted(version: number): void {
    this.#unsimulable = new SmallSet()
    this.#yieldedTo = 0
    if (this.#everWanted > version) this.#wanted = this.#everWanted
  }

  /**
   * Whether a requested simulation object has to start before the object stops. None can start during a drain, and the calls of an
   * object that calls others may come back to it in a newer version (V19).
   */
  get precedesUpgrade(): boolean {
    const { state, host } = this.#owner
    if (state.current === null) return false
    const running = host.log.schema.at(state.object, state.current.version)
    return running !== undefined && Object.keys(running.upgrade.interface.calls).length > 0
  }

  /**
   * Returns the version whose simulation object a call needs, and which could start if no upgrade were in progress (L8). An upgrade
   * gives way to each version only once, since the simulation object may fail to start.
   */
  findHeldUp(): number | undefined {
    const { state, host } = this.#owner
    if (this.#wanted === 0 || state.current === null) return undefined
    const next = host.log.schema.next(state.object, this.highest(state.current.version))
    if (next === undefined || next.upgrade.future === null) return undefined
    if (next.version > this.#wanted || next.version <= this.#yieldedTo) return undefined
    if (this.#unsimulable.has(next.version)) return undefined
    return host.pieces.isReady(next.entry.manifest.bundle.sha256) ? next.version : undefined
  }

  onYielded(version: number): void {
    this.#yieldedTo = version
  }

  /** Takes the next step that is possible now. Returns the time of the next run. */
  advance(now: number): number {
    const { current, phase } = this.#owner.state
    this.reason = undefined
    const never = Number.POSITIVE_INFINITY
    if (current === null || !this.#owner.isServing || this.obstacle !== undefined) return never
    if (phase.name !== 'idle' && phase.name !== 'fetching' && phase.name !== 'waiting') return never
    this.#considerDiscard()
    if (this.#discarding.length > 0) return never
    const next = this.#considerSchedules(current, now)
    if (this.#wanted === 0) return next
    if (now < this.#againAt) return Math.min(next, this.#againAt)
    this.#startNextSimulationObject(current)
    return next
  }

  /** Requests each simulation object that should start before any call needs it, according to the schedule of its upgrade. */
  #considerSchedules(current: { version: number; entry: string }, now: number): number {
    let next = Number.POSITIVE_INFINITY
    for (const one of this.#ahead(current)) {
      if (one.upgrade.simulate === undefined || this.#owner.state.futures.includes(one.version)) continue
      const verdict = this.#schedule.judge(one, one.upgrade.simulate, now)
      if (verdict.go) {
        this.want(one.version)
        continue
      }
      this.reason ??= `the adapter for version ${one.version}: ${verdict.reason.sentence}`
      next = Math.min(next, now + (verdict.inMs ?? Number.POSITIVE_INFINITY))
    }
    return next
  }

  /** Starts the next simulation object that a call or a schedule needs. The start is durable before the object serves a call (L8). */
  #startNextSimulationObject(current: { version: number; entry: string }): void {
    const { host, state } = this.#owner
    const next = this.#next(current)
    if (next === undefined) {
      this.#wanted = 0
      return
    }
    // The bundle is still being fetched. The call waits until its own deadline.
    if (!host.pieces.isReady(next.entry.manifest.bundle.sha256)) return
    this.#simulating = next.version
    const simulated = { ...state.simulated, [next.version]: next.entry.hash }
    this.#owner.persistState({ ...state, futures: [...state.futures, next.version], simulated })
    this.#owner.run({ command: 'simulate', object: state.object, version: next.version })
  }

  /** Returns the lowest version up to `#wanted` that has no simulation object yet, or undefined if none can be added. */
  #next(current: { version: number; entry: string }): LineageVersion | undefined {
    for (const one of this.#ahead(current)) {
      if (one.version > this.#wanted) return undefined
      if (!this.#owner.state.futures.includes(one.version)) return one
    }
    return undefined
  }

  /** Yields the consecutive versions above the current version that future simulation objects serve or could serve. */
  *#ahead(current: { version: number; entry: string }): Generator<LineageVersion> {
    const { host, state } = this.#owner
    const { schema } = host.log
    if (host.log.at(current.version)?.hash !== current.entry || host.context.sandboxFault !== undefined) return
    for (let below = current.version; ;) {
      const one = schema.next(state.object, below)
      if (one === undefined || one.upgrade.future === null) return
      if (state.withheld.includes(one.version) || this.#unsimulable.has(one.version)) return
      // The peer would attract the callers of a version that it cannot serve.
      if (missingFunctions(one.upgrade.needs, host.context.provided).length > 0) return
      yield one
      below = one.version
    }
  }

  onSimulated(event: Done, now: number): void {
    if (event.version !== this.#simulating) return
    this.#simulating = 0
    if (event.ok || !this.#owner.isServing) return
    if (event.again === true) this.#againAt = now + shortened(AGAIN_MS)
    else this.#wanted = 0
    this.#without([event.version], event.again === true || event.interrupted === true)
    const reason = `the adapter for version ${event.version} did not start: ${event.reason}`
    this.#owner.reason = reason
    this.#alarm('SimulationFailed', event.version, reason)
  }

  /** Handles a crash of the object. A simulation object that was still starting has served no call, so the next start omits it. */
  onDied(interrupted: boolean): void {
    this.#discarding = []
    if (this.#simulating === 0) return
    this.#without([this.#simulating], interrupted)
    this.#simulating = 0
  }

  /** Withholds all future simulation objects. This is durable before the object serves without them (L14). */
  withhold(deaths: number): void {
    const loaded = this.loaded()
    if (loaded.length === 0) return
    this.#keepWithheld(this.#owner.state.futures)
    const text = `crashed ${deaths} times, so it is restarted without the adapter for version ${loaded.join(', ')}`
    this.#alarm('SimulationWithheld', loaded[0]!, text)
  }

  /**
   * Withholds the simulation objects from an abandoned branch of a fork (R3). Their state belongs to a different upgrade
   * with the same version number. They serve no calls, no transform function reads their state, and an operator decides when to
   * discard it.
   */
  withholdStrays(): void {
    const { host, state } = this.#owner
    if (state.futures.length === 0) return
    const isStray = (version: number) => {
      const own = state.simulated?.[version]
      const chain = host.log.at(version)?.hash
      return own !== undefined && chain !== undefined && own !== chain
    }
    const stray = this.loaded().find(isStray)
    if (stray === undefined) return
    this.#keepWithheld(state.futures.filter((one) => one >= stray))
    this.#alarm(
      'SimulationWithheld',
      stray,
      `the adapter for version ${stray} belongs to a fork that the fleet abandoned`
    )
  }

  /** Handles a simulation object that the host has quarantined. The simulation objects above it have stopped too (V10). */
  onQuarantined(version: number, reason: string): void {
    const { futures, withheld, current } = this.#owner.state
    this.#alarm(
      'SimulationQuarantined',
      version,
      `the adapter for version ${version} was stopped permanently: ${reason}`
    )
    if (current !== null && version <= current.version)
      this.#quarantinedPast = new Map(this.#quarantinedPast).set(version, current.version)
    else if (futures.includes(version)) this.#keepWithheld([...withheld, ...futures.filter((one) => one >= version)])
  }

  /**
   * Handles a start of the object. Withheld simulation objects that have no state are simply dropped. `stale` lists the
   * withheld simulation objects that have state.
   */
  onStarted(stale: readonly number[]): void {
    const { withheld } = this.#owner.state
    const dropped = withheld.filter((version) => !stale.includes(version))
    if (dropped.length > 0) this.#without(dropped, false)
    const unheard = stale.filter((version) => this.#owner.state.futures.includes(version))
    if (unheard.some((version) => !this.#owner.state.withheld.includes(version))) this.#keepWithheld(unheard)
  }

  /** Discards the withheld simulation objects if an operator has issued `retry --discard-future` since they were withheld (L15). */
  #considerDiscard(): void {
    const { state, host } = this.#owner
    const known = Math.max(state.discards ?? 0, this.#failedDiscards)
    if (state.withheld.length === 0 || host.statements.discardRetries(host.self) <= known) return
    this.#discarding = state.withheld
    this.#owner.run({ command: 'remove', object: state.object, versions: state.withheld })
  }

  /**
   * Handles the removal of simulation objects and their state. If a call needs them again, they are started afresh from the
   * current object's state.
   */
  onRemoved(event: Done): void {
    const discarded = this.#discarding
    if (discarded.length === 0) return
    this.#discarding = []
    const { host } = this.#owner
    if (!event.ok) {
      // The removal is tried again after a restart of the peer, or after another retry.
      this.#failedDiscards = host.statements.discardRetries(host.self)
      return this.#alarm('DiscardFailed', discarded[0]!, event.reason)
    }
    // Simulation objects that were quarantined after the operator's retry stay withheld, and need another retry.
    this.#without(discarded, true)
    for (const version of discarded) this.#unsimulable.delete(version)
    this.#owner.reason = undefined
  }

  #keepWithheld(versions: readonly number[]): void {
    const { state, host } = this.#owner
    const withheld = [...new Set([...state.withheld, ...versions])].sort((a, b) => a - b)
    this.#owner.persistState({ ...state, withheld, discards: host.statements.discardRetries(host.self) })
  }

  /** @param again true if these versions did not cause the failure, so that the next call may start them again (L20) */
  #without(versions: readonly number[], again: boolean): void {
    const { state } = this.#owner
    const rest = (list: readonly number[]) => list.filter((version) => !versions.includes(version))
    for (const version of again ? [] : versions) this.#unsimulable.add(version)
    this.#owner.persistState({ ...state, futures: rest(state.futures), withheld: rest(state.withheld) })
  }

  #alarm(name: AlarmName, version: number, text: string): void {
    const { state, host } = this.#owner
    host.outbox.alarm(name, `${state.object}: ${text}`, { object: state.object, version })
  }
}

/**
 * Evaluates the `simulate` condition of an upgrade, which starts its future simulation object before a call needs it.
 *
 * If the condition waits for canaries, a canary counts only once it has upgraded. A canary that merely runs the simulation object
 * does not count, because no peer measures how long a simulation object has run without problems.
 */
class FutureSoSchedule {
  readonly #owner: FutureSosOwner
  /** The timers, by the hash of the upgrade's entry. */
  readonly #timers = new SmallMap<string, SoakTimer>()

  constructor(owner: FutureSosOwner) {
    this.#owner = owner
  }

  /** Decides whether this version's simulation object should start now. */
  judge(one: LineageVersion, simulate: Condition, now: number): Verdict {
    const { host, state } = this.#owner
    // If the upgrade was aborted or replaced, its simulation object is not started in advance. It still starts if a call needs
    // it, because nothing else could serve that call.
    const forbids = forbidden(host, one.entry.hash)
    if (forbids !== undefined) return wait('turn', {}, forbids)
    const timer = this.#timers.get(one.entry.hash) ?? new SoakTimer()
    this.#timers.set(one.entry.hash, timer)
    const known = state.simulations?.[one.entry.hash] ?? {}
    const facts = host.facts(one.entry, state.object)
    const verdict = evaluate(simulate, known, timer.passedMs(now), facts)
    const change = timer.advance(known, verdict.progress, now)
    if (change !== undefined) this.#keep(one, verdict.progress, change === 'durable')
    const pause = findPause(one, host, now)
    if (pause === undefined) return verdict.go ? verdict : { ...verdict, inMs: timer.nextEvaluation(verdict.inMs, now) }
    const inMs = earlier(pause.expires - host.fleetTime(now), verdict.go ? undefined : verdict.inMs)
    return wait('pause', verdict.progress, `paused by statement ${pause.hash.slice(0, 12)}`, inMs)
  }

  /** Stores the progress of one upgrade, and drops the progress of all upgrades up to the current version. */
  #keep({ entry }: LineageVersion, progress: Progress, durable: boolean): void {
    const { state, host } = this.#owner
    const ahead = Object.entries(state.simulations ?? {}).filter(
      ([hash]) => (host.log.get(hash)?.version ?? 0) > (state.current?.version ?? 0)
    )
    const next = { ...state, simulations: { ...Object.fromEntries(ahead), [entry.hash]: progress } }
    this.#owner.updateState(next, durable)
  }
}
