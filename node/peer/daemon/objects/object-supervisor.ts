/**
 * Executes the core's commands for objects by starting and stopping hosted processes. Each object has an
 * `ObjectService`, which dispatches its calls. During an upgrade it also has an attempt, which works in a separate directory.
 * Whatever only some kinds of objects need is left to an extension (`extension.ts`).
 */

import { addAbortListener } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { partsOf } from '../../../../src/errors.ts'
import type { ForcedStop } from '../../../../src/overlay/protocol/annex-reports.ts'
import {
  type Event,
  type HookCommand,
  type HostCommand,
  isHook,
  type OrderedRecovery
} from '../../../../src/overlay/protocol/events.ts'
import { routeOf } from '../../../../src/overlay/protocol/route-window.ts'
import { removedError, takenOffError } from '../../../../src/overlay/routing/directory.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import { listNeeds, type Needs } from '../../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import type { CallerSidePlan, HostCall, ObjectProcess, Started, Stopped } from '../../process-protocol/host.ts'
import { chainLinks, futureLink } from '../../processes/chain-plan.ts'
import { Interrupted } from '../../processes/hosted-process.ts'
import { HOST_DEFAULTS } from '../../processes/options.ts'
import { isDamage } from '../bundle-effects.ts'
import { ObjectService, type ObjectServiceInit, type Running, type Unavailability } from '../calls/object-service.ts'
import { PassedRequests } from '../calls/passed-requests.ts'
import { showRoute } from '../calls/route-words.ts'
import { sampleCall } from '../sampling/call-sampling.ts'
import { RequestSample } from '../sampling/request-sample.ts'
import { AttemptDirectories } from './attempt-directories.ts'
import { CONCURRENT, type CommandOf, type Outcome, STARTING } from './command-kinds.ts'
import { CrashEvidence } from './crash-cause.ts'
import type {
  AttemptExtension,
  AttemptId,
  DataComparisons,
  DeletedFiles,
  ObjectExtension,
  OldState,
  StopCause,
  Versions
} from './extension.ts'
import { watchHealth } from './health-watch.ts'
import { type ObjectSite, ProcessPlans } from './process-plans.ts'
import { markReplaced } from './replaced-states.ts'
import type { Server, ServerInit } from './server-extension.ts'
import { type ClosingObject, closeCallersFirst } from './shutdown-order.ts'
import { type Attempt, asError, isTransient, UpgradeAttempt } from './upgrade-attempt.ts'

const FILES_DELETED = 'files of its state were deleted during the upgrade'

/** `status` announces the expected downtime if it is at least this many milliseconds. */
const NOTABLE_MS = 1_000

/** If a restart has not stopped its unit within this time, the unit may be serving again, and a stop would need a permit. */
const RESTART_DUE_MS = 30_000

export interface ObjectSupervisorInit extends ObjectServiceInit, ObjectSite {
  /** @default an object consists of its process and its state */
  extension?: ObjectExtension
  /** The interval between health checks of a serving object, in milliseconds. @default 10000 */
  healthMs?: number
  /** The free space that must remain when a transform function starts, in bytes. @default 64 MiB */
  reserveBytes?: number
  /** Reports command results, process exits, lost copies and readiness changes to the core. */
  post(event: Extract<Event, { type: 'done' | 'died' | 'copy-lost' | 'readiness' }>): void
  /** Finds deleted files before a stop, and puts them back after it. @default they are lost */
  stateGuard?: DeletedFiles
  /** @default the core does not ask for comparisons */
  comparisons?: DataComparisons
  /** Takes the place of the extension's `beginAttempt`. @default the core orders no recovery */
  beginRecovery?(attempt: AttemptId, order: OrderedRecovery): AttemptExtension
  /** Returns the same server whenever it is called for one object. @default no version may be a server */
  openServer?(init: ServerInit): Promise<Server>
  /** Whether code gets network access only if its upgrade declares that it needs the network. @default true */
  isConfined?: boolean
  progress?(object: string, fraction: number): void
  /** Called when an attempt's process stops for an upgrade. */
  stops?(object: string, attempt: number): void
  /** Called when an object has to start, but cannot do so until the daemon is restarted. */
  mustEnd?(reason: string): void
  /** Called when a stop has killed a process, or has aborted calls. Their callers receive OutcomeUnknown. */
  forced?(object: string, stop: Omit<ForcedStop, 'at'>, route?: Promise<string>): void
}

interface Hosted {
  readonly name: string
  readonly service: ObjectService
  /** The recent requests that a rehearsal replays. */
  readonly sample: RequestSample
  /** The upgrade attempt in progress. It is cleared when the attempt starts serving or is abandoned. */
  next: Attempt | undefined
  /** Undefined until a version of the object is a server. */
  server?: Server
  /** Attempts whose `abandon` command is still queued, possibly behind other commands for the same attempt. */
  readonly abandoned: Set<number>
  /** Serializes the commands of this object. */
  queue: Promise<void>
  /** The number of unfinished commands. */
  commands: number
  /** How many copies of the state were lost while preparing the next version. */
  losses: { version: number; count: number }
  /**
   * A version whose process died while it hosted other objects' simulation objects. Those simulation objects may have caused
   * the crash, so the version no longer hosts any.
   */
  aloneAt?: number
  /** Interrupts the most recent `start` command, even if that is still queued. */
  starting?: AbortController
  /** Ends the health checks of the process that was activated last. */
  endWatch?(): void
}

/**
 * Owns the processes of all objects on this peer. The commands of one object start in order. Each command waits for the
 * previous command, unless the previous command is in `CONCURRENT`. Every command posts one `done` event, unless the peer is
 * shutting down.
 */
export class ObjectSupervisor {
  readonly #init: ObjectSupervisorInit
  readonly #objects = new Map<string, Hosted>()
  readonly #directories: AttemptDirectories
  readonly #plans: ProcessPlans
  readonly #extension: ObjectExtension | undefined
  #closing = false

  constructor(init: ObjectSupervisorInit) {
    this.#init = init
    this.#directories = new AttemptDirectories(init)
    this.#plans = new ProcessPlans(init, this.#directories)
    this.#extension = init.extension
  }

  run(command: HostCommand): void {
    const hosted = this.#hosted(command.object)
    if (command.command === 'abandon') {
      hosted.abandoned.add(command.attempt)
      // Interrupt now, because the queued command would wait for the transform function, which may never finish.
      if (hosted.next?.number === command.attempt) hosted.next.interrupt()
      this.#extension?.onInterrupted(hosted.name, command.attempt)
    }
    if (command.command === 'start') hosted.starting = new AbortController()
    // The core prepares an upgrade during a start only if that start will probably fail, which may take minutes (L4).
    if (command.command === 'warm')
      hosted.starting?.abort(new Interrupted(`its start was interrupted for the upgrade to version ${command.version}`))
    if (command.command === 'end')
      hosted.service.refuseCalls(command.isLocal ? takenOffError(hosted.name) : removedError(hosted.name))
    hosted.commands += 1
    hosted.queue = hosted.queue.then(async () => {
      // Load the server module here rather than inside a concurrent command, because the server's attempt must exist before the
      // next command runs.
      const needsServer =
        hosted.server === undefined && 'version' in command && this.#isServer(hosted.name, command.version)
      const failure = needsServer ? await this.#loadServer(hosted).then(() => undefined, asError) : undefined
      const ended = this.#execute(hosted, command, failure && new NotStarted(failure.message))
      if (!CONCURRENT.has(command.command)) await ended
    })
  }

  #isServer(object: string, version: number): boolean {
    return decodeVersion(this.#upgradeTo(object, version))?.server !== undefined
  }

  #upgradeTo(object: string, version: number): ClassUpgrade | undefined {
    return this.#init.schema(object, version).at(object, version)?.upgrade
  }

  async #loadServer(hosted: Hosted): Promise<Server> {
    const { name: object } = hosted
    const { host, peer, group, schema, bundlePath, outward, openServer, post } = this.#init
    if (openServer === undefined) throw new Error('this peer cannot run servers')
    hosted.server ??= await openServer({
      ...{ object, host, peer, group, bundlePath, post },
      counted: (error) => hosted.service.countConnection(error),
      schema: (version) => schema(object, version),
      directoryOf: (attempt) => this.directoryOf(object, attempt),
      log: (message, fields) => outward(object).log(message, fields)
    })
    return hosted.server
  }

  async #execute(hosted: Hosted, command: HostCommand, obstacle: NotStarted | undefined): Promise<void> {
    if (this.#closing) return
    // Skip the check for replaced files if the code is already loaded, since the check would add a millisecond of downtime.
    const refusal = (isPrepared(hosted, command) ? undefined : this.#refuseStart(hosted, command)) ?? obstacle
    // The files may have been replaced while the command was running.
    const toFailure = (error: unknown): Error => this.#refuseStart(hosted, command) ?? asError(error)
    const result = refusal ?? (await this.#perform(hosted, command).catch(toFailure))
    // The core must learn of deleted files before it stops the object, and they are not the fault of the new version.
    const isPreparing = command.command === 'copy' || command.command === 'warm'
    const lacksFiles = isPreparing && (await this.#init.stateGuard?.look(hosted.name))
    const own = result instanceof Error ? (lacksFiles ? new NotStarted(FILES_DELETED) : result) : undefined
    const failure = lacksFiles instanceof Error ? lacksFiles : own
    const attempt = 'attempt' in command ? command.attempt : 0
    const version = 'version' in command ? command.version : 0
    hosted.commands -= 1
    if (this.#closing) return
    // The object may be down, so the core must not wait for the repair. It tries again later.
    if (isDamage(failure) && version > 0) void this.#init.repairCode?.(hosted.name, version)
    this.#init.post({
      type: 'done',
      command: command.command,
      object: command.object,
      attempt,
      version,
      ok: failure === undefined,
      again: isTransient(failure, command.command === 'transform'),
      interrupted: failure instanceof Interrupted,
      reason: failure?.message ?? '',
      ...(failure && { parts: partsOf(failure) }),
      ...(result instanceof Error || failure ? {} : result)
    })
  }

  /**
   * Refuses to start code if `upstart-peer` was replaced. A different release may behave differently, and a resulting failure
   * must not be blamed on a version.
   */
  #refuseStart({ service }: Hosted, { command }: HostCommand): NotStarted | undefined {
    const reason = STARTING.has(command) ? this.#init.replaced?.() : undefined
    if (reason === undefined) return undefined
    if (service.running === undefined || command === 'start') this.#mustEnd(reason)
    return new NotStarted(reason)
  }

  /** Requests a restart of the daemon. No further events are posted, so the next daemon resumes from the current state. */
  #mustEnd(reason: string): void {
    if (this.#closing || this.#init.mustEnd === undefined) return
    this.#closing = true
    this.#init.mustEnd(reason)
  }

  /**
   * Calls an object on this node. The call waits while the object is being upgraded or restarted.
   * @param by the calling object, if it runs on this node
   * @param from the calling peer or client
   */
  call(object: string, call: HostCall, by?: string, from?: string): Promise<Encoded> {
    const { service, sample } = this.#hosted(object)
    const result = service.call(call, by, from)
    sampleCall(sample, call, result, () => this.#init.schema(object, call.version).at(object, call.version))
    return result
  }

  /** Ends the waits of all objects at a shutdown, because the listeners and the calling objects would wait for them. */
  announceDrains(): void {
    for (const { service } of this.#objects.values()) void service.announceDrain()
  }

  /** Whether any object is finishing its calls before a stop. */
  get isDraining(): boolean {
    return [...this.#objects.values()].some(({ service }) => service.isDraining)
  }

  sampleOf(object: string): RequestSample {
    return this.#hosted(object).sample
  }

  /** Called when the host has been repaired, so that the object's earlier faults no longer count. */
  onRepaired(object: string): void {
    this.#extension?.onRepaired(object)
  }

  /** Counts a request that was refused before it reached the object. */
  countRefusal(object: string, version: number, error: unknown): void {
    this.#hosted(object).service.countRefusal(version, error)
  }

  /** Returns the process that is accepting calls, or undefined while the object is stopped. */
  serving(object: string): Running | undefined {
    return this.#hosted(object).service.running
  }

  async afterComparison(object: string): Promise<void> {
    await this.#extension?.afterComparison(object)
  }

  /** Returns the process of the version that is being installed. */
  proving(object: string): ObjectProcess | undefined {
    return this.#hosted(object).next?.process
  }

  /**
   * Moves the simulation objects that an object calls into the calling object's process, if they need the same permissions as
   * that object.
   */
  async place(object: string, plan: CallerSidePlan, needs: readonly (Needs | undefined)[]): Promise<void> {
    const running = this.serving(object)
    if (running === undefined || running.version === this.#hosted(object).aloneAt) return
    const { version, process } = running
    const own = listNeeds(this.#upgradeTo(object, version)?.needs)
    if (!needs.every((one) => isDeepStrictEqual(listNeeds(one), own))) return
    running.hasCallerSideLinks = true
    await process.place?.(plan)
  }

  unavailable(object: string): Unavailability {
    return this.#hosted(object).service.unavailability
  }

  /** How long `prepareShutdown`, and then the objects, may take to stop, in milliseconds. */
  get stopMs(): number {
    const objectsMs = Math.max(0, ...[...this.#objects.values()].map(({ service }) => service.stopMs))
    return (this.#extension?.stopMs ?? 0) + objectsMs
  }

  /** Permanently stops whatever has to stop before the objects. The objects keep serving. */
  async prepareShutdown(): Promise<void> {
    await Promise.all([...this.#objects.keys()].map((object) => this.#extension?.beforeStop(object, 'shutdown')))
  }

  /**
   * Starts a trial process for a version in a separate directory, independently of the live object. It cannot call other
   * objects. For a server, `start` only runs the check, because a second copy of a member must never contact the cluster.
   */
  async warmTrial(object: string, version: number, directory: string, hasNetwork: boolean): Promise<ObjectProcess> {
    if (this.#isServer(object, version))
      return await (await this.#loadServer(this.#hosted(object))).warm(version, directory, false)
    return await this.#plans.warmTrial(object, version, directory, hasNetwork)
  }

  /** Returns the directory that holds the files of an attempt, including the data of an adopted service. */
  filesOf(object: string, attempt: number): string {
    return this.#directories.filesOf(object, attempt)
  }

  /** Returns true if the object has unfinished commands. */
  isBusy(object: string): boolean {
    return (this.#objects.get(object)?.commands ?? 0) > 0
  }

  /** Stops all objects cleanly and aborts running commands. */
  async close(boundMs: number): Promise<void> {
    this.#closing = true
    const objects = [...this.#objects.values()]
    // A server that its own unit runs outlives the peer, so the peer lets go of the unit before it stops its objects.
    for (const { server } of objects) server?.unit?.close()
    const ended = objects.map(({ next }) => next?.end())
    const { stateGuard } = this.#init
    const extensionStopped = this.#extension?.onShutdown()
    if (stateGuard !== undefined) await stateGuard.lookAtAll(false)
    await this.prepareShutdown()
    await closeCallersFirst(
      objects.map((one) => this.#toClosing(one)),
      boundMs
    )
    await Promise.all([extensionStopped, ...objects.map(({ server }) => server?.ports.close())])
    // A state whose comparison is killed counts as incomparable, so an eviction that went on would choose the wrong one.
    const swept = this.#init.previous?.close()
    // Closing the host kills the processes of running commands, so that nothing writes to the data directory afterwards.
    await this.#init.host.close()
    await Promise.all(objects.map(({ name }) => stateGuard?.onEnded(name)))
    const queues = objects.map(({ queue }) => queue)
    await Promise.allSettled([swept, this.#extension?.afterShutdown(), ...ended, ...queues])
  }

  #toClosing({ name, service }: Hosted): ClosingObject {
    const close = (boundMs: number): Promise<void> => service.close(boundMs)
    const version = service.running?.version
    if (version === undefined) return { name, callees: [], close }
    const schema = this.#init.schema(name, version)
    const called = Object.keys(schema.at(name, version)?.upgrade.interface.calls ?? {})
    return { name, callees: called.flatMap((one) => schema.lineageOf(one) ?? []), close }
  }

  async #perform(hosted: Hosted, command: HostCommand): Promise<Outcome> {
    if (command.command === 'start') return await this.#start(hosted, command)
    if (command.command === 'copy') return await this.#copy(hosted, command)
    if (command.command === 'warm') return await this.#warm(hosted, command)
    if (command.command === 'drain') return await this.#drain(hosted, command)
    if (command.command === 'transform') return await this.#transform(hosted, command)
    if (command.command === 'prove') return await this.#prove(hosted, command)
    if (command.command === 'overlap') return await this.#overlap(hosted, command)
    if (command.command === 'serve') return await this.#serve(hosted, command)
    if (isHook(command)) return await hosted.server!.runHook(command, hosted.service.running, hosted.next)
    await this.#change(hosted, command)
    return {}
  }

  async #change(
    hosted: Hosted,
    command: Exclude<
      HostCommand,
      CommandOf<'start' | 'copy' | 'warm' | 'drain' | 'transform' | 'prove' | 'overlap' | 'serve'> | HookCommand
    >
  ): Promise<void> {
    switch (command.command) {
      case 'abandon':
        return await this.#abandon(hosted, command)
      case 'simulate':
        return await this.#simulate(hosted, command.version)
      case 'renumber':
        return await this.#renumber(hosted, command)
      case 'remove':
        return await running(hosted).process.remove(command.versions)
      case 'clean':
        return await this.#clean(hosted, command.keep)
      case 'end':
        return await this.#end(hosted, command)
    }
  }

  async #start(hosted: Hosted, { attempt, version, past, future, restarts }: CommandOf<'start'>): Promise<Outcome> {
    if (restarts === true) await this.#extension?.beforeStop(hosted.name, 'restart')
    await hosted.service.running?.process.kill()
    await this.#init.stateGuard?.settle(hosted.name)
    const start = async (): Promise<{ process: ObjectProcess; started: Started }> => {
      this.#directories.checkState(hosted.name, attempt)
      const process = await this.#warmProcess(hosted, attempt, { past, current: version, future }, 'committed')
      return { process, started: await this.#startOrKill(hosted.name, process, hosted.starting!.signal) }
    }
    const { process, started } = await (this.#init.comparisons?.watchStart(hosted.name, start) ?? start())
    this.#activate(hosted, { attempt, version, process, requests: new PassedRequests() })
    return { ...started, ...this.#describeRestart(process) }
  }

  async #startOrKill(object: string, process: ObjectProcess, signal: AbortSignal): Promise<Started> {
    try {
      signal.throwIfAborted()
      using _interruption = addAbortListener(signal, () => void process.kill())
      const started = await process.start()
      await this.#extension?.afterStart?.(object, process)
      signal.throwIfAborted()
      return started
    } catch (error) {
      await process.kill()
      throw signal.aborted ? signal.reason : error
    }
  }

  /** Tells the core whether a restart of the process may overlap. */
  #describeRestart(process: ObjectProcess): Outcome {
    return this.#extension?.mayOverlapRestart(process) === true ? { overlaps: true } : {}
  }

  /** Returns the attempt that a command refers to, creating it on first use. */
  #attempt(
    hosted: Hosted,
    { attempt, version, inPlace, recovery }: CommandOf<'copy' | 'warm' | 'transform' | 'prove' | 'overlap'>
  ): Attempt {
    if (hosted.abandoned.has(attempt)) throw new Error('the attempt was abandoned')
    if (hosted.next?.number === attempt) return hosted.next
    hosted.next = this.#isServer(hosted.name, version)
      ? hosted.server!.beginAttempt(attempt, version, inPlace ?? this.#beginAttempt(hosted, attempt, version))
      : this.#beginAttempt(hosted, attempt, version, recovery)
    return hosted.next
  }

  #beginAttempt(hosted: Hosted, attempt: number, version: number, recovery?: OrderedRecovery): UpgradeAttempt {
    const { name: object } = hosted
    const { reserveBytes = HOST_DEFAULTS.reserveBytes, outward, progress, post } = this.#init
    if (hosted.losses.version !== version) hosted.losses = { version, count: 0 }
    progress?.(object, 0)
    const isRestart = hosted.service.running?.version === version
    const planTransform = (from: OldState) => this.#plans.planTransform({ object, attempt, version }, from)
    const begun = { object, attempt, version, isRestart, planTransform }
    const extension = recovery ? this.#init.beginRecovery!(begun, recovery) : this.#extension?.beginAttempt(begun)
    return new UpgradeAttempt({
      number: attempt,
      extension,
      losses: hosted.losses,
      reserveBytes,
      spareCode: this.#init.spareCode?.(object),
      directoryOf: (one) => this.directoryOf(object, one),
      warmProcess: (versions, ahead) => this.#warmProcess(hosted, attempt, versions, ahead ? 'ahead' : 'proving'),
      warmTransform: async (from) =>
        await this.#plans.warmTransform(await (extension?.planTransform?.(from) ?? planTransform(from))),
      log: (message, fields) => outward(object).log(message, fields),
      progress: (fraction) => progress?.(object, fraction),
      repairCode: async (since) => await this.#init.repairCode?.(object, version, since),
      makeRoom: async (neededBytes) => await this.#init.previous?.makeRoom(neededBytes),
      copyLost: () => post({ type: 'copy-lost', object, attempt }),
      beforeMigration: (from) =>
        markReplaced(this.directoryOf(object, from.attempt), from.version, { by: version, at: Date.now() }),
      beforeStart: () =>
        this.#isExposed(object, version) ? this.#init.kept?.mark(this.directoryOf(object, attempt), version) : undefined
    })
  }

  /** Returns true if clients could connect to a version directly during its health check (SPEC L22). Servers do not run at that stage. */
  #isExposed(object: string, version: number): boolean {
    const { isConfined = true } = this.#init
    const needs = this.#upgradeTo(object, version)?.needs
    return (!isConfined || needs?.network === true) && !this.#isServer(object, version)
  }

  #onServing({ name, service }: Hosted): void {
    if (service.running === undefined) return
    this.#extension?.onServing(name, service.running)
    this.#init.comparisons?.release(name)
  }

  async #copy(hosted: Hosted, command: CommandOf<'copy'>): Promise<Outcome> {
    const attempt = this.#attempt(hosted, command)
    this.#onServing(hosted)
    await attempt.copy(hosted.service.running, command.future)
    return (await attempt.assess?.(hosted.service.running)) ?? {}
  }

  async #warm(hosted: Hosted, command: CommandOf<'warm'>): Promise<Outcome> {
    const { version, past, future } = command
    const versions = { past, current: version, future: future.filter((one) => one > version) }
    const attempt = this.#attempt(hosted, command)
    const upgrade: AttemptId = { object: hosted.name, attempt: attempt.number, version }
    const extension = this.#extension
    const isUpgrade = command.recovery === undefined
    if (isUpgrade) await extension?.beforeWarm(upgrade, hosted.service.running)
    const catchUp = () => attempt.warm(hosted.service.running, versions, future)
    let [leftMs] = await Promise.all([catchUp(), isUpgrade && this.#init.comparisons?.prepare(upgrade)])
    if (command.adopted === true && !hosted.abandoned.has(attempt.number)) {
      await this.#directories.reuseTriedCode(hosted.name, attempt.number)
      await attempt.process?.unpack?.()
    }
    const overlaps = isUpgrade && (await extension?.mayOverlap(upgrade, hosted.service.running))
    // If the state is in use, the core goes back to waiting when this command is done.
    const isInUse = await extension?.isStateInUse(hosted.name)
    const willStop = !overlaps && !isInUse && !hosted.abandoned.has(attempt.number)
    if (willStop && (await extension?.windDown(upgrade, hosted.service.running))) {
      leftMs = await catchUp()
      await extension?.isStateInUse(hosted.name)
    }
    const assessment = (await attempt.assess?.(hosted.service.running)) ?? {}
    // Check for replaced files again. Warming may have taken minutes, and the steps during the downtime skip this check.
    const refusal = this.#refuseStart(hosted, command)
    if (refusal !== undefined) throw refusal
    if (overlaps) return { overlaps }
    if (leftMs < NOTABLE_MS) return assessment
    const left = exactDuration(1000 * Math.round(leftMs / 1000))
    const longPause = `the state changes as fast as it can be copied, so the object will stop for about ${left}`
    this.#init.outward(hosted.name).log(longPause, {})
    return { ...assessment, longPause }
  }

  async #overlap(hosted: Hosted, command: CommandOf<'overlap'>): Promise<Outcome> {
    const { name, service } = hosted
    const attempt = this.#attempt(hosted, command)
    const versions = { ...command, current: command.version }
    if (!(attempt instanceof UpgradeAttempt)) throw new Error('a server cannot start next to its running version')
    if (this.#extension === undefined) throw new Error('no object of this peer can start next to its running version')
    const declined = await this.#extension.overlap(name, attempt, versions, () => service.running)
    if (declined === undefined && service.running !== undefined) this.#init.stops?.(name, service.running.attempt)
    return declined ?? {}
  }

  async #drain(hosted: Hosted, { boundMs, restarts }: CommandOf<'drain'>): Promise<Outcome> {
    const { name, service, next, server } = hosted
    const { stateGuard } = this.#init
    if (stateGuard !== undefined) await stateGuard.look(name)
    const cause = findStopCause(next, restarts)
    await this.#extension?.beforeStop(name, cause, service.running)
    const attempt = service.running?.attempt
    if (restarts === true && server?.unit !== undefined)
      server.unit.restartDueUntil = performance.now() + RESTART_DUE_MS
    const stopped = this.#stop(name, service, boundMs, async () => await next?.copyLast())
    if (attempt !== undefined) this.#init.stops?.(name, attempt)
    const { killed } = await stopped
    // The copy for an upgrade lacks the files that have only now come back.
    if ((await stateGuard?.settle(name)) && next !== undefined) throw new NotStarted(FILES_DELETED)
    // The service that takes its data back needs the ports.
    if (cause === 'return') await server?.ports.close()
    await this.#extension?.afterDrain(name, cause)
    return killed === undefined ? {} : { killed }
  }

  /** Stops an object, and reports what the stop has cut short. */
  async #stop(object: string, service: ObjectService, drainMs: number, ended?: () => Promise<void>): Promise<Stopped> {
    const { running } = service
    const stopped = await service.stop(drainMs, ended)
    if (running !== undefined)
      this.#reportForced(object, running, drainMs, stopped, this.#extension?.explainStop(object))
    return stopped
  }

  #reportForced(
    object: string,
    { version, process }: Running,
    drainMs: number,
    { cut, overdue, killedAfterMs }: Stopped,
    explanation: Partial<ForcedStop> = {}
  ): void {
    const forced = {
      ...(cut > 0 && { cut }),
      ...(killedAfterMs !== undefined && { killedAfterMs }),
      ...explanation
    }
    if (overdue === undefined && Object.keys(forced).length === 0) return
    const route = overdue && showRoute(routeOf(overdue.method, overdue.target), process)
    this.#init.forced?.(object, { version, drainMs, ...forced }, route)
  }

  /** Stops a process that has been replaced, and leaves its directory to the extension. No command waits for that. */
  #retire({ name, service }: Hosted, old: Running, drainMs: number): void {
    const stopped = service.retire(old, drainMs)
    const reported = stopped.then((how) => this.#reportForced(name, old, drainMs, how))
    this.#extension?.onReplaced(name, old, reported)
  }

  async #transform(hosted: Hosted, command: CommandOf<'transform'>): Promise<Outcome> {
    const { attempt, from, adopted } = command
    await this.#extension?.stopWriters(hosted.name)
    if (await this.#init.stateGuard?.settle(hosted.name)) throw new NotStarted(FILES_DELETED)
    // If the running process has died, no `drain` has waited for the processes that it had replaced.
    if (hosted.service.isRetiring) await hosted.service.endRetirements(0)
    await this.#extension?.checkOldState(hosted.name)
    if (from !== null) await this.#attempt(hosted, command).transform(from)
    else {
      makeDirectories(this.directoryOf(hosted.name, attempt))
      if (adopted !== undefined) await this.#directories.adopt(hosted.name, attempt)
    }
    return {}
  }

  async #prove(hosted: Hosted, command: CommandOf<'prove'>): Promise<Outcome> {
    const { object, version } = command
    const attempt = this.#attempt(hosted, command)
    const killed = await attempt.prove({ ...command, current: version })
    await this.#extension?.beforeCommit({ object, attempt: attempt.number, version }, attempt.process)
    // The comparison may still refuse this state. An application without network access has had no client, even outside of a sandbox.
    const upgrade = this.#upgradeTo(object, version)
    const isUnseen = decodeVersion(upgrade)?.kind === 'release' && upgrade?.needs?.network !== true
    if (isUnseen) this.#init.kept?.unmark(this.directoryOf(object, attempt.number))
    return typeof killed === 'string' ? { killed } : {}
  }

  async #serve(hosted: Hosted, { attempt, version, keepsProcess, drainMs }: CommandOf<'serve'>): Promise<Outcome> {
    const old = hosted.service.running
    const next = hosted.next?.number === attempt ? hosted.next : undefined
    if (next !== undefined) hosted.next = undefined
    if (keepsProcess === true) {
      await next!.switchOver!(old)
      return {}
    }
    void next?.endHooks?.()
    if (next?.process === undefined)
      throw new Error("the new version's process disappeared after passing its health check")
    this.#activate(hosted, {
      attempt: next.stateNumber,
      version,
      process: next.process,
      requests: new PassedRequests()
    })
    if (drainMs !== undefined && old !== undefined) this.#retire(hosted, old, drainMs)
    await hosted.service.catchUp()
    return this.#describeRestart(next.process)
  }

  async #abandon(hosted: Hosted, { attempt, adopted }: CommandOf<'abandon'>): Promise<void> {
    const { next } = hosted
    hosted.abandoned.delete(attempt)
    if (next?.number === attempt) {
      hosted.next = undefined
      await next.end()
      this.#extension?.onAbandoned(hosted.name, attempt)
    }
    this.#onServing(hosted)
    if (hosted.service.running?.attempt === attempt)
      throw new Error(`attempt ${attempt} cannot be abandoned, because it is serving`)
    await this.#init.kept?.keepIfChanged(hosted.name, this.directoryOf(hosted.name, attempt), attempt, adopted)
    if (adopted !== undefined) {
      await hosted.server?.ports.close()
      await this.#directories.returnAdopted(hosted.name, attempt)
    }
    await this.#directories.reclaimCode(hosted.name, this.directoryOf(hosted.name, attempt))
    await removeTree(this.directoryOf(hosted.name, attempt))
  }

  async #simulate(hosted: Hosted, version: number): Promise<void> {
    const { process } = running(hosted)
    const schema = this.#init.futureSchema(hosted.name, version)
    await process.simulate(await futureLink(schema, hosted.name, version, this.#init.bundlePath))
  }

  async #renumber(hosted: Hosted, { version, past, isTrial }: CommandOf<'renumber'>): Promise<void> {
    const { schema, bundlePath, outward } = this.#init
    const current = running(hosted)
    if (current.process.renumber === undefined) throw new Error('this kind of process has to restart')
    const known = schema(hosted.name, version)
    const versions = { past: past.filter((one) => one >= current.version), current: version, future: [] }
    await current.process.renumber(await chainLinks(known, () => known, hosted.name, versions, bundlePath), isTrial)
    if (isTrial) return
    current.version = version
    this.#onServing(hosted)
    outward(hosted.name).log('the service keeps running, because the rollback restores the code that it runs', {
      version
    })
  }

  async #clean(hosted: Hosted, keep: number): Promise<void> {
    this.#extension?.beforeCleaning(hosted.name, keep)
    const isHeld = (attempt: number): boolean =>
      attempt < keep && this.#extension?.holdsDirectory(hosted.name, attempt) === true
    const isUsed = (attempt: number): boolean => attempt === hosted.next?.number || isHeld(attempt)
    // A queued command, such as the restart after a crash, must not wait for a slow removal.
    const isUrgent = (): boolean => this.#closing || hosted.commands > 1
    await this.#directories.clean(hosted.name, { keep, isUsed, isUrgent })
  }

  async #end(hosted: Hosted, { keep, boundMs }: CommandOf<'end'>): Promise<void> {
    const { name, service, server } = hosted
    const { stateGuard } = this.#init
    // As at a shutdown, the peer lets go of a unit first, so that stopping the object does not stop the unit.
    server?.unit?.close()
    this.#init.comparisons?.release(name)
    await stateGuard?.look(name, false)
    await this.#extension?.beforeStop(name, 'removal')
    try {
      await this.#stop(name, service, boundMs)
    } finally {
      await server?.ports.close()
    }
    await stateGuard?.onEnded(name)
    // `upstart discard` may have deleted the directory, and an earlier release may have run since.
    if (existsSync(join(this.#init.directory, name))) await this.#clean(hosted, keep)
    await this.#extension?.afterRemoval(name)
    await this.#init.spareCode?.(name).discard()
  }

  /** Makes a process the current process of its object, sends it the queued calls, and starts monitoring it. */
  #activate(hosted: Hosted, running: Running): void {
    if (running.process.stopMs === undefined) void hosted.server?.ports.close()
    hosted.service.serve(running)
    hosted.endWatch?.()
    this.#extension?.onServing(hosted.name, running)
    this.#init.comparisons?.release(hosted.name)
    const evidence = new CrashEvidence()
    const endWatch = watchHealth(running.process, evidence, {
      intervalMs: this.#init.healthMs,
      onCheck: () => hosted.sample.expire(performance.now()),
      beforeRestart: async () => await this.#init.stateGuard?.look(hosted.name, false)
    })
    hosted.endWatch = endWatch
    void running.process.ended.then((reason) => {
      endWatch()
      if (!hosted.service.onEnded(running)) return
      void this.#init.stateGuard?.onEnded(hosted.name)
      const replaced = this.#init.replaced?.()
      if (replaced !== undefined) this.#mustEnd(replaced)
      if (this.#closing) return
      const { interrupted = false, lackedSpace: again = false } = running.process
      if (running.hasCallerSideLinks === true && !interrupted) hosted.aloneAt = running.version
      const cause = evidence.causeOf(running.process, hosted.server?.unit !== undefined)
      this.#init.post({
        type: 'died',
        object: hosted.name,
        attempt: running.attempt,
        interrupted,
        again,
        reason,
        cause
      })
    })
  }

  /** @param stage `ahead` if the old version is still serving */
  async #warmProcess(
    { name: object, server }: Hosted,
    attempt: number,
    versions: Versions,
    stage: 'ahead' | 'proving' | 'committed'
  ): Promise<ObjectProcess> {
    if (this.#isServer(object, versions.current))
      return await server!.warm(versions.current, this.directoryOf(object, attempt), stage === 'committed')
    const isExposed = stage !== 'committed' && this.#isExposed(object, versions.current)
    const plan = await this.#plans.planObject(object, attempt, versions, { ahead: stage === 'ahead', isExposed })
    return await this.#plans.warmObject((await this.#extension?.completePlan?.(plan)) ?? plan)
  }

  /** Returns the directory that holds the state of an attempt. */
  directoryOf(object: string, attempt: number): string {
    return this.#directories.pathOf(object, attempt)
  }

  #hosted(name: string): Hosted {
    let hosted = this.#objects.get(name)
    if (hosted === undefined) {
      hosted = {
        name,
        service: new ObjectService(name, this.#init, this.#extension?.createDelivery(name)),
        sample: new RequestSample(),
        next: undefined,
        abandoned: new Set(),
        queue: Promise.resolve(),
        commands: 0,
        losses: { version: 0, count: 0 }
      }
      this.#objects.set(name, hosted)
    }
    return hosted
  }
}

/** Returns true if the process that an upgrade step needs has already loaded its code. */
function isPrepared({ next }: Hosted, command: HostCommand): boolean {
  if (command.command !== 'transform' && command.command !== 'prove') return false
  if (next?.number !== command.attempt) return false
  return command.command === 'transform' ? next.hasTransform : next.process !== undefined
}

function findStopCause(next: Attempt | undefined, restarts: boolean | undefined): StopCause {
  if (restarts === true) return 'restart'
  return next === undefined ? 'return' : 'upgrade'
}

function running({ service }: Hosted): Running {
  if (service.running === undefined) throw new Error('the object is not running')
  return service.running
}
