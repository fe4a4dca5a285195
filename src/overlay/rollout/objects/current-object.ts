/**
 * Keeps the current version of an object running (SPEC L4, R6, Y38). It starts the process, restarts it with back-off,
 * replaces it without a stop, and removes retired past simulation objects (SOs) from it.
 */
import type { StatementSet } from '../../../statements/statement-set.ts'
import { listNeeds } from '../../../upgrade/permissions.ts'
import { findVersion } from '../../../upgrade/standing/evidence.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../upgrade/version-schema.ts'
import type { Done, EventOf, HostCommand } from '../../protocol/events.ts'
import type { ServerReadiness } from '../servers/server-readiness.ts'
import type { FutureSimulationObjects, FutureSosOwner } from './future-sos.ts'
import { RestartBackoff } from './restart-backoff.ts'

/** Whether the current object serves calls. It is `stopped` during an upgrade, and after its data was given back to a service. */
export type Service = 'none' | 'starting' | 'serving' | 'stopped' | 'failing'

type ServiceState =
  | { readonly name: 'none' | 'starting' | 'serving' | 'stopped' }
  /** The object keeps serving while past simulation objects are removed from it. */
  | { readonly name: 'retiring' }
  /** The object keeps serving while a second process starts in the directory of `attempt`, for a restart. */
  | { readonly name: 'replacing'; readonly attempt: number }
  | { readonly name: 'failing'; readonly restartAt: number }

const NONE: ServiceState = { name: 'none' }
const STARTING: ServiceState = { name: 'starting' }
const SERVING: ServiceState = { name: 'serving' }
const RETIRING: ServiceState = { name: 'retiring' }
const STOPPED: ServiceState = { name: 'stopped' }

/** Why an object's process has ended, or has failed to start. */
export type Failure = Pick<EventOf<'died'>, 'reason' | 'interrupted' | 'again' | 'cause'>

export const NO_VERSIONS: readonly number[] = []

interface Owner extends FutureSosOwner {
  readonly server: { readonly readiness: ServerReadiness | undefined } | undefined
}

/**
 * The process of an object's committed version. Its state says whether that process serves, and which command is changing it. Only one
 * command changes it at a time, and a process that has failed is always started again unless the owner has stopped it.
 */
export class CurrentObject {
  /** Whether any version has been ready since the peer started. */
  hasBeenUp = false
  readonly #owner: Owner
  readonly #futures: FutureSimulationObjects
  #deaths: RestartBackoff
  #state = NONE
  /** The past versions that the object's process hosts. */
  #hostedPast = NO_VERSIONS
  /** Whether the version lets a second process start next to its own. */
  #overlaps = false
  /** The attempt whose process has most recently been replaced while it served. */
  #replaced: number | undefined
  /** The entry of a rollback that needs a restart, because its trial in the running process has failed. */
  #restartsFor: string | undefined
  /** Whether the version has failed to start, or has failed its health checks, and has not served since. */
  #hasFailedCheck = false

  constructor(owner: Owner, futures: FutureSimulationObjects) {
    this.#owner = owner
    this.#futures = futures
    const { crashing, recoveryMs, current } = owner.state
    this.#deaths = new RestartBackoff(current !== null && crashing === current.entry, recoveryMs)
  }

  get service(): Service {
    const { name } = this.#state
    return name === 'retiring' || name === 'replacing' ? 'serving' : name
  }
  get isRetiring(): boolean {
    return this.#state.name === 'retiring'
  }
  /** Whether a command relies on the present simulation objects of the serving process. */
  get isChanging(): boolean {
    return this.isRetiring || this.#state.name === 'replacing'
  }
  get canOverlap(): boolean {
    return this.#overlaps && this.#state.name === 'serving'
  }
  /** The simulation objects in the process, as a string that can be compared. Each of them owns a part of the state. */
  get hosted(): string {
    return `${this.#hostedPast} ${this.#futures.loaded()}`
  }
  get servingSince(): number {
    return this.#deaths.servingSince
  }
  get crashes(): number {
    return this.#deaths.crashes
  }
  /**
   * Whether the object is down, and its starts will probably keep failing. Each of them may take minutes, and the next one follows at
   * once, so an upgrade that waited for a gap between them might never begin. A server has rules of its own for a repair (X5).
   */
  get failsToStart(): boolean {
    const isDown = this.service === 'starting' || this.service === 'failing'
    if (!isDown || this.#owner.server !== undefined) return false
    return this.#hasFailedCheck || this.crashes > 0
  }
  /** The time at which a failed object is restarted. */
  get restartAt(): number {
    const isGivingWay = this.failsToStart && this.#owner.state.phase.name === 'warming'
    return this.#state.name === 'failing' && !isGivingWay ? this.#state.restartAt : Number.POSITIVE_INFINITY
  }
  /** Whether the version is a release that is known to stay up, and all hosts have it. No guard then depends on its crashes. */
  get isSettled(): boolean {
    const { state, host } = this.#owner
    const service = host.releases.standings.of(state.object)
    const release = findVersion(service, state.current?.version ?? 0)
    if (release?.isOfApplication !== true) return false
    const isProven = release.isCleared && release.hasBeenSteady
    return isProven && service.installed.every(({ version }) => version === release.version)
  }
  /** Whether the version is not cleared, or the hosts run different versions, so that a halt may still protect one. */
  get isRollingOut(): boolean {
    const { state, host } = this.#owner
    const service = host.releases.standings.of(state.object)
    const held = findVersion(service, state.current?.version ?? 0)
    if (held === undefined) return false
    return !held.isCleared || service.installed.some(({ version }) => version !== held.version)
  }
  get #isReady(): boolean {
    const readiness = this.#owner.server?.readiness
    return readiness === undefined || readiness.last?.ready === true
  }

  /**
   * Returns the work on this object that has to end before it may stop, or undefined if there is none.
   * @param target the version that the object would stop for, or 0 for a restart
   */
  findStopObstacle(target: number): string | undefined {
    const { state, host } = this.#owner
    const { name } = this.#state
    // The command `warm` interrupts such a start. The upgrade then has to see it end, because it may still succeed.
    const isInterruptible = this.failsToStart && target > 0 && state.phase.name !== 'warming'
    const isStarting = name === 'starting' || name === 'replacing'
    if (isStarting && !isInterruptible) return 'the current object is starting'
    if (state.current === null && host.directives?.isBehind === true)
      return 'it first fetches the directives that other peers hold'
    if (this.#futures.obstacle !== undefined) return this.#futures.obstacle
    if (name === 'retiring') return 'adapters for retired versions are being removed'
    const stale = this.#futures.stale(target)
    if (stale === 0) return undefined
    return `the adapter for version ${stale} missed calls; "upstart retry --discard-future" restarts the adapter without its state`
  }

  /** Whether the version is a rollback to the code that the process is running, so that a new number is all that it needs (L27). */
  canRenumber({ upgrade, entry }: LineageVersion): boolean {
    const { state, host, server } = this.#owner
    const { object, current, futures } = state
    if (current === null) return false
    const { repeats, restoreTo = current.version } = decodeVersion(upgrade)
    if (repeats !== current.version || this.#restartsFor === entry.hash) return false
    // The rollback may return to the data of an earlier version with the same code.
    if (restoreTo < current.version) return false
    if (this.service !== 'serving' || server !== undefined) return false
    const { schema } = host.log
    const running = schema.at(object, current.version)
    // A version that reintroduces a replaced one names it in the same way, but has code of its own.
    if (running?.entry.hash !== current.entry || schema.replaced.has(current.entry)) return false
    // What a future adapter has stored needs a migration, and the sandbox of a running process cannot change.
    return futures.length === 0 && listNeeds(running.upgrade.needs).join() === listNeeds(upgrade.needs).join()
  }

  refuseRenumbering(entry: string): void {
    this.#restartsFor = entry
  }

  /** Restarts the object if that is due. Returns the time at which it will count as stable. */
  tick(now: number): number {
    if (this.restartAt <= now) this.start()
    if (this.#isReady) this.#deaths.onReady(now)
    const serves = this.service === 'serving'
    if (serves && this.#isReady) this.hasBeenUp = true
    const steadyAt = this.#deaths.tick(serves, now, this.crashes > 0 && this.isSettled)
    const { state } = this.#owner
    const crashing = this.crashes > 0 ? state.current?.entry : undefined
    const { recoveryMs } = this.#deaths.slow
    if (crashing !== state.crashing || recoveryMs !== state.recoveryMs)
      this.#owner.persistState({ ...state, crashing, ...((recoveryMs ?? state.recoveryMs) && { recoveryMs }) })
    return steadyAt
  }

  start(more?: { restarts: true }): void {
    const { current, object } = this.#owner.state
    if (current === null) return this.stop()
    this.#state = STARTING
    const { version, attempt } = current
    const past = pastOf(this.#owner, version)
    this.#hostedPast = past
    this.#owner.run({ command: 'start', object, attempt, version, past, future: this.#futures.loaded(), ...more })
  }

  /** Marks the object as stopped until `start` or `onServing` is called. The owner must drain its process, if it has one. */
  stop(): void {
    this.#abandonReplacement()
    this.#state = this.#owner.state.current === null ? NONE : STOPPED
  }

  /** Returns the command that lets the running calls finish, and then ends the process. */
  drainCommand(more?: { restarts: true }): HostCommand {
    const { state, host } = this.#owner
    return { command: 'drain', object: state.object, boundMs: host.context.limits.drainMs, ...more }
  }

  /** Starts a second process in a new attempt. Two processes cannot share a directory, because each has its store open. */
  replace(): void {
    const { state } = this.#owner
    const attempt = state.attempts + 1
    this.#owner.persistState({ ...state, attempts: attempt })
    this.#state = { name: 'replacing', attempt }
    const versions = { version: state.current!.version, past: this.#hostedPast, future: this.#futures.loaded() }
    this.#owner.run({ command: 'overlap', object: state.object, attempt, ...versions })
  }

  onDone(event: Done, now: number): void {
    const { command, attempt, ok, overlaps } = event
    // The owner handles the result of `serve` only for an upgrade.
    const isOfRestart = command === 'serve' && this.#owner.state.phase.name !== 'activating'
    if (isOfRestart && !ok && this.#replaced !== undefined && this.service === 'serving')
      this.onFailed(event, now, false)
    if (command === 'start' || command === 'serve') this.#overlaps = overlaps === true
    if (command !== 'overlap' || this.#state.name !== 'replacing' || this.#state.attempt !== attempt) return
    if (ok) this.#commitReplacement(attempt)
    else this.#abandonReplacement()
  }

  #commitReplacement(attempt: number): void {
    const { state } = this.#owner
    const { drainMs } = this.handOver()
    const current = { ...state.current!, attempt }
    this.#owner.persistState({ ...state, current })
    this.#state = SERVING
    this.#owner.run({ command: 'serve', object: state.object, attempt, version: current.version, drainMs })
    this.#owner.run({ command: 'clean', object: state.object, keep: attempt })
  }

  #abandonReplacement(): void {
    if (this.#state.name !== 'replacing') return
    this.#owner.run({ command: 'abandon', object: this.#owner.state.object, attempt: this.#state.attempt })
    this.#state = SERVING
  }

  /** Called just before the commit of a process that has started next to the current one. */
  handOver(): { drainMs: number } {
    const { state, host } = this.#owner
    // A process that has crashed in the meantime is not restarted.
    if (this.service !== 'serving') this.stop()
    this.#replaced = state.current!.attempt
    return { drainMs: host.context.limits.drainMs }
  }

  /** The host may report the exit of the old process just after the commit, and that is no failure of the new one. */
  wasReplaced(attempt: number): boolean {
    return attempt === this.#replaced
  }

  /** Records that the next version is now current. @param hostedPast the past versions in its process, even if they are now retired */
  onCommitted(hostedPast: readonly number[]): void {
    this.#hostedPast = hostedPast
    this.#hasFailedCheck = false
    // The crashes of a faulty version must not count against the version that rolls it back. Otherwise the guard would halt the
    // rollback on every peer.
    this.#deaths = new RestartBackoff()
  }

  /** Records that another process of the same version is about to serve. Its crashes so far still count. */
  onReplaced(hostedPast: readonly number[]): void {
    this.#hostedPast = hostedPast
  }

  onServing(now: number): void {
    this.#state = SERVING
    this.#hasFailedCheck = false
    this.#deaths.served(now, this.#isReady)
  }

  /**
   * Schedules a restart with back-off, because there is no automatic rollback after the commit (L4).
   * @param isPlanned whether maintenance has stopped the process
   */
  onFailed(failure: Failure, now: number, isPlanned: boolean): void {
    const { reason, interrupted, again } = failure
    this.#abandonReplacement()
    const cause = again === true ? 'space' : interrupted === true ? 'kill' : 'own'
    const hasFailedStart = this.service === 'starting' && cause === 'own'
    this.#hasFailedCheck ||= hasFailedStart || failure.cause === 'hang'
    const delayMs = this.#deaths.add(this.service === 'serving', cause, now, !isPlanned && this.isRollingOut)
    this.#state = { name: 'failing', restartAt: now + delayMs }
    this.#futures.onDied(cause !== 'own')
    this.#owner.reason = reason
    if (this.#deaths.blameFutures) this.#futures.withhold(this.#deaths.count)
    const { state, host } = this.#owner
    if (!isPlanned) host.outbox.alarm('ObjectFailing', `${state.object} version ${state.current?.version}: ${reason}`)
  }

  /** Starts the count again, and ends the delay that the earlier crashes have caused. */
  forgetCrashes(now: number): void {
    this.#deaths = new RestartBackoff()
    if (this.service === 'serving') this.#deaths.served(now, this.#isReady)
    if (this.#state.name === 'failing') this.#state = { name: 'failing', restartAt: now }
  }

  /** Removes the past simulation objects of retired versions, and of all versions below them, from the running object (R6). */
  considerRetirement(): void {
    const { current, object } = this.#owner.state
    if (current === null || this.#hostedPast.length === 0 || this.#state.name !== 'serving') return
    if (this.#futures.obstacle !== undefined) return
    const past = pastOf(this.#owner, current.version)
    if (past === this.#hostedPast) return
    const served = new Set(past)
    const retired = this.#hostedPast.filter((version) => !served.has(version))
    if (retired.length === 0) return
    this.#state = RETIRING
    this.#hostedPast = past
    this.#owner.run({ command: 'remove', object, versions: retired })
  }

  onRetired({ ok, reason }: Done): void {
    this.#state = SERVING
    if (!ok) this.#owner.host.outbox.alarm('RetireFailed', reason)
  }
}

/**
 * Returns the past versions that an object at `version` serves. These are all the versions that the schema supports and that
 * are not retired (R6).
 */
export function pastOf({ state, host }: Pick<FutureSosOwner, 'state' | 'host'>, version: number): readonly number[] {
  const { log, statements } = host
  const { current, object } = state
  // The current version may be on an abandoned branch of a fork.
  const schema = current?.version === version ? log.schemaOf(current.entry) : log.schema
  return servedPast(schema, statements, object, version)
}

/** A cache of the past versions, by object and version. Peers with the same schema share it. */
const PAST_BY = new WeakMap<Schema, Map<string, Map<number, readonly number[]>>>()

/** Returns the versions below `version` that the schema supports and that are not retired, in ascending order. */
function servedPast(schema: Schema, statements: StatementSet, object: string, version: number): readonly number[] {
  const past = pastBy(schema, object, version)
  if (past.length === 0 || !statements.mayHave('retire')) return past
  let retired = 0
  for (const one of schema.versions(object))
    if (one.version <= version && statements.retired(one.entry.hash)) retired = one.version
  // The list is long-lived, so copy it to release the spare capacity that `filter` allocates.
  return retired === 0 ? past : past.filter((one) => one > retired).slice()
}

function pastBy(schema: Schema, object: string, version: number): readonly number[] {
  const known = PAST_BY.get(schema)?.get(object)?.get(version)
  if (known !== undefined) return known
  const objects = PAST_BY.get(schema) ?? new Map<string, Map<number, readonly number[]>>()
  const versions = objects.get(object) ?? new Map<number, readonly number[]>()
  const past = schema.past(object, version)
  PAST_BY.set(schema, objects.set(object, versions.set(version, past)))
  return past
}
