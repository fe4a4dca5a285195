/**
 * The future SOs of one object (SPEC L8, L14, L15, L21). They start lowest version first, since each calls the one below.
 * After repeated crashes the object starts without them, until an operator's retry discards their state.
 */
import { evaluate } from '../../schedule/conditions.ts'
import { earlier, type Progress } from '../../schedule/verdict.ts'
import { SmallMap, SmallSet } from '../../small-map.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { AlarmName } from '../protocol/alarms.ts'
import type { Event, HostCommand } from '../protocol/events.ts'
import type { ObjectState } from '../protocol/lifecycle.ts'
import type { ObjectHost } from './rollout-components.ts'
import { SoakTimer } from './soak-timer.ts'
import { forbidden, pauseOf } from './target.ts'

type Done = Extract<Event, { type: 'done' }>

const NONE: readonly number[] = []
/** After a start for which the node had no space or no process, ms. */
const AGAIN_MS = 30_000

/** What the object lets its future SOs see and do. */
export interface FutureSosOwner {
  readonly state: ObjectState
  readonly host: ObjectHost
  readonly isServing: boolean
  persistState(state: ObjectState): void
  setStateInMemory(state: ObjectState): void
  run(command: HostCommand): void
  /** Why the object waits, or its last failure. */
  reason: string
}

export class FutureSos {
  readonly #owner: FutureSosOwner
  readonly #schedule: FutureSoSchedule
  /** Why the next SO that a schedule starts is not started yet. */
  reason = ''
  /** The highest version that a call, or a schedule, asked for and that is not served yet. */
  #wanted = 0
  /** The version whose future SO is starting; 0 if none. */
  #simulating = 0
  /** No start is tried before this time. */
  #againAt = 0
  /** Versions that are being removed. */
  #discarding: readonly number[] = NONE
  /** Retries that were known when a removal failed in this process. */
  #failedDiscards = 0
  /** Versions whose future SO did not start here; not tried again by this process. */
  readonly #unsimulable = new SmallSet<number>()

  constructor(owner: FutureSosOwner) {
    this.#owner = owner
    this.#schedule = new FutureSoSchedule(owner)
  }

  /** The version that a call asked for, while it is on its way; its bundles are needed. 0 if none. */
  get wanted(): number {
    return this.#wanted
  }

  /** Why the object must not stop now, if it must not. */
  get obstacle(): string | undefined {
    if (this.#simulating > 0) return `the future SO of version ${this.#simulating} is starting`
    return this.#discarding.length > 0 ? 'future SOs are being discarded' : undefined
  }

  /** Versions whose future SO the object is started with. */
  loaded(): number[] {
    const { futures, withheld } = this.#owner.state
    return futures.filter((version) => !withheld.includes(version))
  }

  /** The highest version that calls are answered at, `current` if no future SO serves. */
  highest(current: number): number {
    if (this.#owner.state.futures.length === 0) return current
    return Math.max(current, ...this.loaded().filter((version) => version !== this.#simulating))
  }

  /** L14: the version of a future SO that missed calls and that an upgrade to `target` would need; 0 if none. */
  stale(target: number): number {
    return this.#owner.state.withheld.find((version) => version <= target) ?? 0
  }

  want(version: number): void {
    this.#wanted = Math.max(this.#wanted, version)
  }

  /** Takes the next step that is possible now. Returns when to run again without an event, ms. */
  advance(now: number): number {
    const { current, phase } = this.#owner.state
    this.reason = ''
    const never = Number.POSITIVE_INFINITY
    if (current === null || !this.#owner.isServing || this.obstacle !== undefined) return never
    if (phase.name !== 'idle' && phase.name !== 'fetching' && phase.name !== 'waiting') return never
    this.#considerDiscard()
    if (this.#discarding.length > 0) return never
    const next = this.#considerSchedules(current, now)
    if (this.#wanted === 0) return next
    if (now < this.#againAt) return Math.min(next, this.#againAt)
    this.#considerSimulation(current)
    return next
  }

  /** SOs that an upgrade starts before a call needs them (L21). */
  #considerSchedules(current: { version: number; entry: string }, now: number): number {
    let next = Number.POSITIVE_INFINITY
    for (const one of this.#ahead(current)) {
      if (one.upgrade.simulate === undefined || this.#owner.state.futures.includes(one.version)) continue
      const verdict = this.#schedule.judge(one, now)
      if (verdict.go) {
        this.want(one.version)
        continue
      }
      if (this.reason === '') this.reason = `the future SO of version ${one.version}: ${verdict.reason}`
      next = Math.min(next, now + (verdict.inMs ?? Number.POSITIVE_INFINITY))
    }
    return next
  }

  /** Starts the next SO that a call or a schedule needs. The start is durable before the SO answers (L8). */
  #considerSimulation(current: { version: number; entry: string }): void {
    const { host, state } = this.#owner
    const next = this.#next(current)
    if (next === undefined) {
      this.#wanted = 0
      return
    }
    // The bundle is on its way; the call waits as long as it can.
    if (!host.pieces.isReady(next.entry.manifest.bundle.sha256)) return
    this.#simulating = next.version
    const simulated = { ...state.simulated, [next.version]: next.entry.hash }
    this.#owner.persistState({ ...state, futures: [...state.futures, next.version], simulated })
    this.#owner.run({ command: 'simulate', object: state.object, version: next.version })
  }

  /** The lowest version up to the wanted one that has no future SO yet; undefined if none can be added. */
  #next(current: { version: number; entry: string }): LineageVersion | undefined {
    for (const one of this.#ahead(current)) {
      if (one.version > this.#wanted) return undefined
      if (!this.#owner.state.futures.includes(one.version)) return one
    }
    return undefined
  }

  /** Versions above the current one that future SOs serve, or could, ascending: each rests on the one below. */
  *#ahead(current: { version: number; entry: string }): Generator<LineageVersion> {
    const { host, state } = this.#owner
    const { schema } = host.log
    if (host.log.at(current.version)?.hash !== current.entry) return
    for (let below = current.version; ; ) {
      const one = schema.next(state.object, below)
      if (one === undefined || one.upgrade.future === null) return
      if (state.withheld.includes(one.version) || this.#unsimulable.has(one.version)) return
      yield one
      below = one.version
    }
  }

  onSimulated(event: Done, now: number): void {
    if (event.version !== this.#simulating) return
    this.#simulating = 0
    if (event.ok || !this.#owner.isServing) return
    if (event.again === true) this.#againAt = now + AGAIN_MS
    else this.#wanted = 0
    this.#without([event.version], event.again === true || event.interrupted === true)
    const reason = `the future SO of version ${event.version} did not start: ${event.reason}`
    this.#owner.reason = reason
    this.#alarm('SimulationFailed', reason)
  }

  /** The object died. A future SO that was starting has answered no call, so the next start leaves it out. */
  onDied(interrupted: boolean): void {
    this.#discarding = []
    if (this.#simulating === 0) return
    this.#without([this.#simulating], interrupted)
    this.#simulating = 0
  }

  /** L14: durably before the object serves so. */
  withhold(deaths: number): void {
    const loaded = this.loaded()
    if (loaded.length === 0) return
    this.#keepWithheld(this.#owner.state.futures)
    const text = `crashed ${deaths} times; it is started without the future SO of version ${loaded.join(', ')}`
    this.#alarm('SimulationWithheld', text)
  }

  /**
   * D24, R3: the fork ended on the other branch. What callers of this one wrote through its SO is of another version of
   * the same number: it answers no call, no TF reads it, and an operator decides when to discard it.
   */
  withholdStrays(): void {
    const { host, state } = this.#owner
    if (state.futures.length === 0) return
    const isStray = (version: number) => {
      const [own, chain] = [state.simulated?.[version], host.log.at(version)?.hash]
      return own !== undefined && chain !== undefined && own !== chain
    }
    const stray = this.loaded().find(isStray)
    if (stray === undefined) return
    this.#keepWithheld(state.futures.filter((one) => one >= stray))
    this.#alarm('SimulationWithheld', `the future SO of version ${stray} is of a fork that the fleet abandoned`)
  }

  /** The host quarantined a future SO while it served; what rests on it went with it (V10). */
  onQuarantined(version: number, reason: string): void {
    const { futures, withheld, current } = this.#owner.state
    this.#alarm('SimulationQuarantined', `the SO of version ${version} was stopped permanently: ${reason}`)
    if (version <= (current?.version ?? 0)) return
    if (futures.includes(version)) this.#keepWithheld([...withheld, ...futures.filter((one) => one >= version)])
  }

  /** The object was started: those it was started without and that have no state are simply gone (MODEL: dropped). */
  onStarted(stale: readonly number[]): void {
    const { withheld } = this.#owner.state
    const dropped = withheld.filter((version) => !stale.includes(version))
    if (dropped.length > 0) this.#without(dropped, false)
    const unheard = stale.filter((version) => this.#owner.state.futures.includes(version))
    if (unheard.some((version) => !this.#owner.state.withheld.includes(version))) this.#keepWithheld(unheard)
  }

  /** L15: a retry that discards them was stated since they were withheld. */
  #considerDiscard(): void {
    const { state, host } = this.#owner
    const known = Math.max(state.discards ?? 0, this.#failedDiscards)
    if (state.withheld.length === 0 || host.statements.discardRetries(host.self) <= known) return
    this.#discarding = state.withheld
    this.#owner.run({ command: 'remove', object: state.object, versions: state.withheld })
  }

  /** SOs were removed with their state. Discarded future SOs start again from MF(O) when a call needs them. */
  onRemoved(event: Done): void {
    const discarded = this.#discarding
    if (discarded.length === 0) return
    this.#discarding = []
    const { state, host } = this.#owner
    if (!event.ok) {
      // Tried again in the next life of this process, or by the next retry.
      this.#failedDiscards = host.statements.discardRetries(host.self)
      return this.#alarm('DiscardFailed', event.reason)
    }
    // The operator's retry did not mean SOs that were quarantined since: these need another one.
    const rest = (list: readonly number[]) => list.filter((version) => !discarded.includes(version))
    this.#owner.persistState({ ...state, futures: rest(state.futures), withheld: rest(state.withheld) })
    for (const version of discarded) this.#unsimulable.delete(version)
    this.#owner.reason = ''
  }

  #keepWithheld(versions: readonly number[]): void {
    const { state, host } = this.#owner
    const withheld = [...new Set([...state.withheld, ...versions])].sort((a, b) => a - b)
    this.#owner.persistState({ ...state, withheld, discards: host.statements.discardRetries(host.self) })
  }

  /** @param again they did not cause the failure (L20): the next call may start them */
  #without(versions: readonly number[], again: boolean): void {
    const { state } = this.#owner
    const rest = (list: readonly number[]) => list.filter((version) => !versions.includes(version))
    for (const version of again ? [] : versions) this.#unsimulable.add(version)
    this.#owner.persistState({ ...state, futures: rest(state.futures), withheld: rest(state.withheld) })
  }

  #alarm(name: AlarmName, text: string): void {
    const { state, host } = this.#owner
    host.outbox.send({ type: 'alarm', name, text: `${state.object}: ${text}` })
  }
}

/** Starts future SOs before a call needs them, by the `simulate` condition of their upgrades (L21). */
class FutureSoSchedule {
  readonly #owner: FutureSosOwner
  /** By the hash of the upgrade's entry. */
  readonly #timers = new SmallMap<string, SoakTimer>()

  constructor(owner: FutureSosOwner) {
    this.#owner = owner
  }

  /** Whether the SO of this version starts now; else why not, and when to check again, ms. */
  judge(one: LineageVersion, now: number): { go: true } | { go: false; reason: string; inMs: number | undefined } {
    const { host, state } = this.#owner
    const { simulate } = one.upgrade
    if (simulate === undefined) return { go: false, reason: '', inMs: undefined }
    // Of an upgrade that was stopped only a call starts the SO, since nothing else can answer it.
    const forbids = forbidden(host, one.entry.hash)
    if (forbids !== undefined) return { go: false, reason: forbids, inMs: undefined }
    const timer = this.#timer(one)
    const known = state.simulations?.[one.entry.hash] ?? {}
    const facts = host.facts(one.entry, state.object)
    const verdict = timer.evaluate(
      known,
      now,
      (passedMs) => evaluate(simulate, known, passedMs, facts),
      (progress, durable) => this.#keep(one, progress, durable)
    )
    const pause = pauseOf(one, host, now)
    if (pause !== undefined)
      return {
        go: false,
        reason: `paused by statement ${pause.hash.slice(0, 12)}`,
        inMs: earlier(pause.expires - host.fleetTime(now), verdict.go ? undefined : verdict.inMs)
      }
    return verdict.go
      ? { go: true }
      : { go: false, reason: verdict.reason.sentence, inMs: timer.nextEvaluation(verdict, now) }
  }

  #timer({ entry }: LineageVersion): SoakTimer {
    let found = this.#timers.get(entry.hash)
    if (found === undefined) {
      found = new SoakTimer()
      this.#timers.set(entry.hash, found)
    }
    return found
  }

  /** Drops the progress of upgrades up to the current version. */
  #keep({ entry }: LineageVersion, progress: Progress, durable: boolean): void {
    const { state, host } = this.#owner
    const ahead = Object.entries(state.simulations ?? {}).filter(
      ([hash]) => (host.log.get(hash)?.version ?? 0) > (state.current?.version ?? 0)
    )
    const next = { ...state, simulations: { ...Object.fromEntries(ahead), [entry.hash]: progress } }
    if (durable) this.#owner.persistState(next)
    else this.#owner.setStateInMemory(next)
  }
}
