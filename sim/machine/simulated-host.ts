/**
 * The simulated host of one machine. It completes each command after a random delay, fails some commands, and keeps
 * the state of a test object for each upgrade attempt. If the peer issues a command that would lose or corrupt state on a real
 * host, the host reports a violation.
 */

import { type CallSample, CallWindow } from '../../src/overlay/protocol/call-sample.ts'
import {
  type Done,
  type Event,
  type HookCommand,
  type HostCommand,
  type HostCommandName,
  isHook
} from '../../src/overlay/protocol/events.ts'
import type { Generator } from '../../src/prng.ts'
import { LEAST_BASELINE_CALLS } from '../../src/schedule/traffic-comparison.ts'
import type { HostOptions } from '../environment.ts'
import { type Clock, EventKind } from '../kernel/event-queue.ts'
import { sum } from '../numbers.ts'
import { type Curve, quantile } from '../scenario.ts'
import type { HostClusters } from './cluster-interface.ts'
import type { MachineRule } from './observer.ts'
import type { PackedVersions } from './packed-versions.ts'
import { Contents, countVersions, lost, type ServedVersions, versionAt } from './reference-object.ts'
import { type InFlight, ObjectTable, type SimulatedObject } from './simulated-object.ts'

/** The services that a host needs from its machine, and the callbacks through which it reports. */
export interface HostContext {
  readonly index: number
  readonly kernel: Clock
  readonly hostOptions: HostOptions
  readonly random: Generator
  /** Undefined in a fleet without servers. */
  readonly clusters: HostClusters | undefined
  readonly packed: Pick<PackedVersions, 'repeats' | 'overlaps'>
  /** The number of the peer's current process, and the factor by which the machine is slower than normal. */
  readonly process: number
  readonly slowFactor: number
  committedAttempt(object: string): number | undefined
  /** Returns the future simulation objects that are not being served, according to the object's durable state. */
  withheld(object: string): readonly number[]
  /** Returns whether the machine has stored a statement that allows it to discard future simulation objects that missed calls. */
  mayDiscard(): boolean
  /** Returns whether this version fails its health check on this machine. */
  isBroken(version: number): boolean
  /** Returns the duration that the upgrade specifies for the command, or undefined to use the default. */
  durationOf(command: HostCommandName, version: number): Curve | undefined
  /** Returns the fraction of calls that fail on this version. */
  errorShare(version: number): number
  /** Passes an event such as `done` or `died` to the peer. */
  onEvent(event: Event): void
  /** Called before code of this version runs. */
  onRuns(version: number): void
  /** Returns the version whose bundle has the adapter for a past version, or undefined if that needs no code. */
  findPastAdapter(object: string, version: number): number | undefined
  /** Called when the object stops serving for an upgrade. */
  onDown(object: string): void
  onServing(object: string, version: number): void
  onFailed(version: number): void
  /** Called when a command for this version was interrupted by an external cause. */
  onInterrupted(version: number): void
  violation(rule: MachineRule, text: string): void
}

/** The commands that run in a process and can therefore be killed. */
const KILLABLE: ReadonlySet<HostCommandName> = new Set([
  'start',
  'copy',
  'warm',
  'transform',
  'prove',
  'overlap',
  'simulate'
])

/**
 * The number of writes in one measurement. Writes are rare, and reporting each write separately would cost more events than the
 * roll-out itself.
 */
const WRITES_IN_WINDOW = 128

/** The hooks of a turn and the end of a removed service have no durations of their own. */
function timedAs(name: HostCommandName) {
  if (name === 'end') return 'drain'
  if (name === 'overlap') return 'prove'
  return name === 'check' || name === 'reload' || name === 'probe' ? 'leader' : name
}

const isInPlace = (command: HostCommand): boolean => 'inPlace' in command
const attemptOf = (command: HostCommand): number => ('attempt' in command ? command.attempt : 0)
const versionOf = (command: HostCommand): number => ('version' in command ? command.version : 0)

/**
 * Runs each command in two parts: `run` validates it and applies its immediate effect, and `finish` applies its result when its
 * duration has passed. At most one process per object has a state directory open.
 */
export class SimulatedHost {
  #objects = new ObjectTable()
  readonly #context: HostContext

  constructor(context: HostContext) {
    this.#context = context
  }

  servedVersion(object: string): number {
    const open = this.#objects.get(object)?.open
    return open?.state === 'serving' ? open.version : 0
  }
  /** Returns the versions that an object serves, or undefined if it is not serving. */
  links(object: string): ServedVersions | undefined {
    const open = this.#objects.get(object)?.open
    return open?.state === 'serving' ? open : undefined
  }
  objects(): IterableIterator<string> {
    return this.#objects.names()
  }

  /** Installs version 1 of an object as attempt 1, with empty state, and marks it as serving. */
  install(object: string): void {
    this.#objects.install(object, (hosted) => {
      hosted.attempts.set(1, { version: 1, contents: new Contents(), complete: true })
      hosted.highestAttempt = 1
      hosted.open = { attempt: 1, version: 1, past: [], future: [], state: 'serving' }
    })
  }

  /** Simulates one immediately acknowledged write to each serving object, at a random served version. Returns the number of writes. */
  writeAll(workload: Generator, areCounted = false): number {
    let writes = 0
    this.#objects.forEach((object) => {
      if (this.links(object) !== undefined && this.#write(object, workload, areCounted)) writes += 1
    })
    return writes
  }

  #write(object: string, workload: Generator, isCounted: boolean): boolean {
    const hosted = this.#objects.edit(object)
    const open = hosted.open!
    const attempt = hosted.attempts.get(open.attempt)
    if (attempt === undefined) {
      this.#context.violation('M14', `${object} serves from attempt ${open.attempt}, whose directory has been deleted`)
      return false
    }
    const version = versionAt(open, workload.below(countVersions(open)))
    attempt.contents.write(version)
    hosted.acknowledged.write(version)
    if (isCounted) this.#count(object, hosted)
    return true
  }

  /** Counts a write as a call. The call fails with a probability equal to its version's error rate. */
  #count(object: string, hosted: SimulatedObject): void {
    const { attempt, version } = hosted.open!
    if (hosted.rate?.attempt !== attempt) hosted.rate = { attempt, window: new CallWindow() }
    const { window } = hosted.rate
    const share = this.#context.errorShare(version)
    window.count(share > 0 && this.#context.random.chance(share))
    if (window.calls < WRITES_IN_WINDOW) return
    hosted.rate = undefined
    this.#context.onEvent({ type: 'measured', object, attempt, ...window })
  }

  /** Makes each serving object handle one window of requests, and reports the measurements to the peer. */
  answerAll(drawWindow: (version: number) => CallSample): void {
    for (const object of [...this.#objects.names()]) {
      const open = this.#objects.get(object)?.open
      if (open?.state !== 'serving') continue
      const window = drawWindow(open.version)
      if (window.calls > 0) this.#context.onEvent({ type: 'measured', object, attempt: open.attempt, ...window })
    }
  }

  /** Returns a copy of the state directories. */
  backUp(): ObjectTable {
    return this.#objects.copyDirectories()
  }

  /** Restores the state directories of a stopped machine. Losing the writes made since the backup is expected, and is not a violation. */
  restore(backup: ObjectTable): void {
    this.#objects = backup.copyDirectories()
  }

  /** Stops all processes. The state directories are kept. */
  crash(): void {
    for (const object of this.#objects.names()) {
      const hosted = this.#objects.edit(object)
      hosted.open = null
      hosted.copied = 0
      hosted.rate = undefined
      hosted.inFlight.clear()
      for (const directory of hosted.attempts.values()) directory.standby &&= undefined
    }
  }

  /**
   * Kills all processes of an object: the process that is serving or about to serve, and any that are running a command.
   * @param isOwnFault if true, only the serving process is affected, and it exits on its own
   */
  kill(object: string, isOwnFault = false): void {
    if (this.#objects.get(object) === undefined) return
    const hosted = this.#objects.edit(object)
    if (!isOwnFault) this.#killCommands(hosted, (name) => KILLABLE.has(name))
    if (!isOwnFault) for (const directory of hosted.attempts.values()) directory.standby &&= 'killed'
    if (hosted.copied > 0) this.#context.onEvent({ type: 'copy-lost', object, attempt: hosted.copied })
    if (hosted.open?.state !== 'serving' && hosted.open?.state !== 'proven') return
    const { attempt } = hosted.open
    hosted.open = null
    hosted.died = attempt
    const reason = isOwnFault ? 'it exited' : 'killed by the simulator'
    this.#context.onEvent({ type: 'died', object, attempt, interrupted: !isOwnFault, reason })
  }

  #killCommands(hosted: SimulatedObject, isKilled: (name: HostCommandName) => boolean): void {
    for (const one of hosted.inFlight) {
      if (!isKilled(one.command.command)) continue
      one.killed = true
      this.#context.kernel.after(0, EventKind.hostDone, this.#context.index, this.#context.process, one)
    }
  }

  run(command: HostCommand): void {
    const hosted = this.#objects.edit(command.object)
    if (command.command === 'warm') this.#killCommands(hosted, (name) => name === 'start')
    const problem = this.#begin(hosted, command)
    if (problem !== undefined) this.#context.violation('M13', `${describeCommand(command)}: ${problem}`)
    const inFlight: InFlight = { command, cancelled: false, killed: false }
    hosted.inFlight.add(inFlight)
    const { clusters, index } = this.#context
    const course = clusters?.beginCommand?.(index, command)
    if (course !== undefined) inFlight.course = course
    const empty = command.command === 'transform' && (command.from === null || isInPlace(command))
    const timed = command.command === 'overlap' ? 'prove' : command.command
    const curve = empty ? undefined : this.#context.durationOf(timed, versionOf(command))
    // Data that stays in place is neither copied nor converted.
    const isInstant = empty && isInPlace(command)
    const drawnMs = this.#drawMs(isInstant ? 'serve' : command.command, curve)
    const durationMs = course?.durationMs ?? drawnMs
    this.#context.kernel.after(durationMs, EventKind.hostDone, this.#context.index, this.#context.process, inFlight)
  }

  #drawMs(name: HostCommandName, curve: Curve | undefined): number {
    const [least, most] = this.#context.hostOptions.durationsMs[timedAs(name)]
    const point = this.#context.random.fraction()
    const baseMs = curve === undefined ? least + point * (most - least) : quantile(curve, point)
    return baseMs * this.#context.slowFactor
  }

  /** A rehearsal starts the old version on a copy, migrates the copy, and starts the new version. */
  drawRehearsalMs(version: number): number {
    const steps = ['prove', 'transform', 'prove'] as const
    return sum(steps.map((name) => this.#drawMs(name, this.#context.durationOf(name, version))))
  }

  /** Completes a command whose duration has passed. */
  finish(inFlight: InFlight): void {
    const { command } = inFlight
    const hosted = this.#objects.edit(command.object)
    if (!hosted.inFlight.delete(inFlight)) return
    if (isHook(command)) return this.#finishHook(command, inFlight)
    const { random, hostOptions } = this.#context
    const isRandom = random.chance(hostOptions.failures[command.command as 'start'] ?? 0)
    // If a server's data stays in place, the new version is checked while the old version is still running.
    const isChecked = timedAs(command.command) === 'prove' || isInPlace(command)
    const fails = isRandom || (isChecked && this.#context.isBroken(versionOf(command)))
    const { cancelled, killed, course } = inFlight
    const failure = cancelled ? 'abandoned' : killed ? 'killed' : fails ? 'failed at random' : course?.reason
    const reason = failure ?? this.#end(hosted, command)
    if (reason !== undefined) this.#undo(hosted, command)
    this.#done(inFlight, reason)
    this.#objects.share(command.object)
  }

  #finishHook(hook: HookCommand, { cancelled, course }: InFlight): void {
    const { clusters, index } = this.#context
    const reason = cancelled ? 'abandoned' : course?.reason
    const outcome = reason === undefined ? clusters!.endHook(index, hook) : { reason, declined: false }
    this.#context.onEvent({ type: 'done', ...hook, ...outcome, ok: outcome.reason === '' })
  }

  #done({ command, cancelled, killed, course }: InFlight, reason: string | undefined): void {
    const { command: name, object } = command
    const attempt = attemptOf(command)
    const version = versionOf(command)
    const interrupted = killed && !cancelled
    // A command that the peer has abandoned says nothing about its version.
    const hasFailed = reason !== undefined && !cancelled
    if (version > 0 && interrupted) this.#context.onInterrupted(version)
    else if (version > 0 && hasFailed) this.#context.onFailed(version)
    const done: Done = {
      type: 'done',
      command: name,
      object,
      attempt,
      version,
      ok: reason === undefined,
      interrupted,
      reason: reason ?? '',
      ...(name === 'start' && reason === undefined ? { stale: this.#stale(this.#objects.edit(object)) } : {})
    }
    if (name === 'warm' && this.#context.packed.overlaps(object, version, this.servedVersion(object)))
      done.overlaps = true
    if (course?.again === true) done.again = true
    if (course?.killed !== undefined) done.killed = course.killed
    if (done.ok && course?.keepsProcess === true) done.keepsProcess = true
    if (done.ok && course?.isReadyUnproven === true) done.isReadyUnproven = true
    if (done.ok && course?.hookFailure !== undefined) done.hookFailure = course.hookFailure
    this.#context.onEvent(done)
  }

  /** Applies the immediate effect of a command. If the command is illegal in the current state, returns the reason. */
  #begin(hosted: SimulatedObject, command: HostCommand): string | undefined {
    switch (command.command) {
      case 'start':
        return this.#beginStart(hosted, command)
      case 'copy':
      case 'warm':
        return this.#beginCopy(hosted, command)
      case 'drain':
        this.#context.onDown(command.object)
        if (hosted.open?.state === 'serving') this.#drain(command.object, hosted, hosted.open)
        return hosted.open === null || hosted.open.state === 'draining'
          ? undefined
          : `the object is ${hosted.open.state}`
      case 'transform':
        return this.#beginTransform(hosted, command)
      case 'prove':
        return this.#beginProve(hosted, command)
      case 'overlap':
        return this.#beginOverlap(hosted, command)
      case 'serve':
        return this.#beginServe(hosted, command)
      case 'abandon':
        this.#checkSeen(hosted, command, (attempt) => attempt === command.attempt)
        return this.#abandon(hosted, command.attempt)
      case 'simulate':
        this.#context.onRuns(command.version)
        return hosted.open?.state === 'serving' || hosted.died > 0 ? undefined : 'no object is serving'
      case 'remove':
        return command.versions.includes(hosted.open?.version ?? 0) ? 'it removes the current object' : undefined
      case 'clean':
        this.#checkSeen(hosted, command, (attempt) => attempt !== command.keep)
        return this.#clean(hosted, command.keep)
      case 'end':
        return this.#endService(hosted, command)
      case 'leader':
      case 'hand-over':
      case 'finish':
        return this.#beginHook(hosted, command)
      case 'check':
      case 'reload':
      case 'probe':
        return undefined
      case 'after-abort':
        return [...hosted.inFlight].some((one) => one.command.command === 'hand-over' && !one.cancelled)
          ? 'the hook that it reverses is still running'
          : undefined
    }
  }

  #beginHook(hosted: SimulatedObject, { command, object, attempt }: HookCommand): string | undefined {
    const isOfTurn = attempt === this.#context.committedAttempt(object)
    if (command !== 'finish' && !isOfTurn && attempt !== hosted.copied) return 'its attempt is not prepared'
    const isSame = (one: InFlight): boolean => one.command.command === command && attemptOf(one.command) === attempt
    // A member may upgrade while the old version's `finish` hook is still running, and the new version may use the same
    // directory.
    return command !== 'finish' && [...hosted.inFlight].some(isSame) ? 'the hook is already running' : undefined
  }

  /** Checks that a directory on which a server has run is deleted only if the committed directory contains all its writes (M78). */
  #checkSeen({ attempts }: SimulatedObject, command: HostCommand, isDeleted: (attempt: number) => boolean): void {
    if (this.#context.clusters === undefined) return
    const committed = this.#context.committedAttempt(command.object) ?? 0
    const heir = isDeleted(committed) ? undefined : attempts.get(committed)
    for (const [attempt, { isSeen, contents }] of attempts) {
      if (isSeen !== true || !isDeleted(attempt) || (heir?.contents.writes ?? -1) >= contents.writes) continue
      this.#context.violation(
        'M78',
        `${describeCommand(command)} discards attempt ${attempt}, on which a server has run`
      )
    }
  }

  /** Starts a server. A server writes to its directory as soon as it runs, for example to record its vote in an election. */
  #launch(hosted: SimulatedObject, object: string, { attempt, version }: ServedVersions & { attempt: number }): void {
    const directory = hosted.attempts.get(attempt)
    if (directory === undefined || this.#context.committedAttempt(object) !== attempt)
      return this.#context.violation(
        'M78',
        `the server of ${object} runs on attempt ${attempt}, which could still be discarded`
      )
    directory.isSeen = true
    directory.contents.write(version)
    hosted.acknowledged.write(version)
  }

  /** Returns whether a version is a server without a migration. */
  #keepsData(version: number): boolean {
    const recipe = this.#context.clusters?.recipeOf(version)
    return recipe !== undefined && recipe.migrates !== true
  }

  /** Installs a version without a migration next to the existing data. This happens after the commit, and is resumed after a crash. */
  #installInPlace(hosted: SimulatedObject, attempt: number, version: number): void {
    const directory = hosted.attempts.get(attempt)
    if (directory !== undefined && directory.version < version && this.#keepsData(version)) directory.version = version
  }

  #drain(object: string, hosted: SimulatedObject, open: NonNullable<SimulatedObject['open']>): void {
    open.state = 'draining'
    const { attempt } = open
    const calls = hosted.rate?.attempt === attempt ? hosted.rate.window : undefined
    hosted.rate = undefined
    if (calls !== undefined && calls.calls >= LEAST_BASELINE_CALLS)
      this.#context.kernel.after(0, EventKind.completion, this.#context.index, this.#context.process, {
        type: 'measured',
        object,
        attempt,
        ...calls
      })
  }

  /** The code that simulates a past version is in the bundle of the object's next version. */
  #onRunsChain({
    object,
    version,
    past,
    future
  }: Extract<HostCommand, { command: 'start' | 'prove' | 'overlap' }>): void {
    const bringing = past.flatMap((one) => this.#context.findPastAdapter(object, one) ?? [])
    for (const one of [version, ...bringing, ...future]) this.#context.onRuns(one)
  }

  #beginStart(hosted: SimulatedObject, command: Extract<HostCommand, { command: 'start' }>): string | undefined {
    const { attempt, version } = command
    this.#onRunsChain(command)
    this.#installInPlace(hosted, attempt, version)
    const directory = hosted.attempts.get(attempt)
    if (hosted.open !== null) return `attempt ${hosted.open.attempt} is open (${hosted.open.state})`
    const transforms = [...hosted.inFlight].some((one) => one.command.command === 'transform' && !one.cancelled)
    hosted.open = { attempt, version, past: command.past, future: command.future, state: 'starting' }
    if (transforms) return 'a migration is reading the state'
    if (directory === undefined || !directory.complete) return 'the state in its directory is incomplete'
    // The peer may have crashed between the commit of a new number and its `renumber`.
    if (this.#context.packed.repeats(command.object, version) === directory.version) directory.version = version
    return directory.version === version ? undefined : `its state belongs to version ${directory.version}`
  }

  #beginCopy(
    hosted: SimulatedObject,
    { command, attempt, version }: Extract<HostCommand, { command: 'copy' | 'warm' }>
  ): string | undefined {
    this.#context.onRuns(version)
    // `copy` and `warm` may each continue an attempt that the other command started.
    const reused = attempt !== hosted.copied && attempt <= hosted.highestAttempt
    hosted.highestAttempt = Math.max(hosted.highestAttempt, attempt)
    hosted.copied = attempt
    if (reused) return 'its attempt number was used before'
    const hasObject = hosted.open?.state === 'serving' || hosted.died > 0
    return command === 'warm' || hasObject ? undefined : 'no object is serving'
  }

  #beginTransform(
    hosted: SimulatedObject,
    command: Extract<HostCommand, { command: 'transform' }>
  ): string | undefined {
    const { attempt, version, from } = command
    this.#context.onRuns(version)
    hosted.copied = 0
    // If the object's process had died, its upgrade downtime starts now. Otherwise it started when the object was drained.
    if (from !== null) this.#context.onDown(command.object)
    const reused = attempt < hosted.highestAttempt || hosted.attempts.has(attempt)
    hosted.highestAttempt = Math.max(hosted.highestAttempt, attempt)
    if (!isInPlace(command)) hosted.attempts.set(attempt, { version, contents: new Contents(), complete: false })
    if (reused) return 'its attempt number was used before'
    if (command.inPlace !== (this.#keepsData(version) ? from?.attempt : undefined))
      return 'the data must stay in place if and only if the version has no migration'
    if (hosted.open !== null) return `attempt ${hosted.open.attempt} is open (${hosted.open.state}); drain it first`
    if (from === null)
      return hosted.acknowledged.writes > 0
        ? `it starts with empty state, although ${hosted.acknowledged.writes} writes were acknowledged`
        : undefined
    const old = hosted.attempts.get(from.attempt)
    if (old === undefined || !old.complete) return `it reads attempt ${from.attempt}, whose state is incomplete`
    this.#installInPlace(hosted, from.attempt, from.version)
    return old.version === from.version ? undefined : `attempt ${from.attempt} belongs to version ${old.version}`
  }

  #beginProve(hosted: SimulatedObject, command: Extract<HostCommand, { command: 'prove' }>): string | undefined {
    const { attempt, version } = command
    this.#onRunsChain(command)
    if (hosted.open !== null) return `attempt ${hosted.open.attempt} is open (${hosted.open.state})`
    hosted.open = { attempt, version, past: command.past, future: command.future, state: 'proving' }
    return hosted.attempts.get(command.inPlace ?? attempt)?.complete ? undefined : 'its migration has not finished'
  }

  /** The data of such a service is in a database elsewhere, so both directories have the same contents. */
  #beginOverlap(hosted: SimulatedObject, command: Extract<HostCommand, { command: 'overlap' }>): string | undefined {
    const { object, attempt, version } = command
    this.#onRunsChain(command)
    hosted.copied = 0
    const old = hosted.attempts.get(this.#context.committedAttempt(object) ?? 0)
    if (old === undefined) return 'no version is installed'
    hosted.attempts.set(attempt, { version, contents: old.contents, complete: true })
    return undefined
  }

  /** Lets the running process continue as a rollback to its own code. Only an upgrade file proves that the code is the same. */
  #renumber(
    { open, attempts }: SimulatedObject,
    command: Extract<HostCommand, { command: 'renumber' }>
  ): string | undefined {
    const { object, version, past, isTrial } = command
    if (this.#context.packed.repeats(object, version) === undefined)
      return 'a simulated object has no code that could keep running'
    if (open?.state !== 'serving') return 'the object has stopped'
    if (isTrial) return undefined
    Object.assign(open, { version, past })
    attempts.get(open.attempt)!.version = version
    this.#context.onServing(object, version)
    return undefined
  }

  #beginServe(hosted: SimulatedObject, command: Extract<HostCommand, { command: 'serve' }>): string | undefined {
    const { attempt, object } = command
    const committed = this.#context.committedAttempt(object)
    const isKept = committed !== undefined && !hosted.attempts.has(attempt) && this.#keepsData(command.version)
    if (committed !== attempt && !isKept) return `the attempt that is committed on disk is ${committed ?? 'none'}`
    if (command.keepsProcess === true) return this.#keepProcess(hosted, command.version)
    const directory = hosted.attempts.get(attempt)
    if (directory?.standby !== undefined) {
      hosted.open = directory.standby === 'killed' ? null : { ...directory.standby, attempt, state: 'serving' }
      directory.standby = undefined
      return undefined
    }
    if (hosted.open === null && hosted.died === attempt) return undefined
    if (hosted.open?.attempt !== attempt || hosted.open.state !== 'proven') return 'it has not passed its health check'
    hosted.open.attempt = committed!
    this.#installInPlace(hosted, committed!, command.version)
    return undefined
  }

  #keepProcess(hosted: SimulatedObject, version: number): string | undefined {
    const { open } = hosted
    hosted.copied = 0
    if (open === null) return hosted.died > 0 ? undefined : 'no object is serving'
    if (open.state !== 'serving') return `the object is ${open.state}`
    open.version = version
    this.#installInPlace(hosted, open.attempt, version)
    this.#context.clusters!.onKept!(this.#context.index, version)
    return undefined
  }

  /** Returns whether the process that a command has started, or is about to put into service, still exists. */
  #isOpenFor(
    { open }: SimulatedObject,
    command: Extract<HostCommand, { command: 'start' | 'prove' | 'serve' }>
  ): boolean {
    if (open?.attempt === command.attempt) return true
    return command.command === 'serve' && open?.state === 'proven' && open.version === command.version
  }

  #abandon(hosted: SimulatedObject, attempt: number): string | undefined {
    for (const one of hosted.inFlight) {
      if (attemptOf(one.command) !== attempt || one.command.command === 'abandon') continue
      one.cancelled = true
      this.#context.kernel.after(0, EventKind.hostDone, this.#context.index, this.#context.process, one)
    }
    const open = hosted.open?.attempt === attempt ? hosted.open : null
    if (hosted.copied === attempt) hosted.copied = 0
    hosted.attempts.delete(attempt)
    if (open === null) return undefined
    hosted.open = null
    return open.state === 'proving' || open.state === 'proven'
      ? undefined
      : `the attempt belongs to the current object, which is ${open.state}`
  }

  /** A real host would first complete the commands in flight. Their results no longer matter to the peer. */
  #endService(hosted: SimulatedObject, command: Extract<HostCommand, { command: 'end' }>): string | undefined {
    for (const one of hosted.inFlight) one.cancelled = true
    hosted.open = null
    hosted.copied = 0
    this.#checkSeen(hosted, command, (attempt) => attempt !== command.keep)
    return this.#clean(hosted, command.keep)
  }

  #clean(hosted: SimulatedObject, keep: number): string | undefined {
    const kept = hosted.attempts.get(keep)
    for (const attempt of hosted.attempts.keys()) if (attempt !== keep) hosted.attempts.delete(attempt)
    if (hosted.acknowledged.writes > 0 && (kept === undefined || !kept.complete))
      return 'it deletes the only complete copy of the state'
    return hosted.open === null || hosted.open.attempt === keep ? undefined : `attempt ${hosted.open.attempt} is open`
  }

  /** Applies the final effect of a command. Returns the reason if it failed, or an empty string. */
  #end(hosted: SimulatedObject, command: HostCommand): string | undefined {
    switch (command.command) {
      case 'start':
      case 'serve':
        if ('keepsProcess' in command) return undefined
        if (hosted.open === null || !this.#isOpenFor(hosted, command)) return 'its process exited'
        hosted.open.state = 'serving'
        this.#checkWrites(hosted, command.object)
        if (this.#context.clusters?.recipeOf(command.version)) this.#launch(hosted, command.object, hosted.open)
        this.#context.clusters?.onLaunched(this.#context.index, command.object, command.version)
        this.#context.onServing(command.object, command.version)
        return undefined
      case 'drain':
        hosted.open = null
        return undefined
      case 'transform': {
        if (isInPlace(command)) return undefined
        const made = hosted.attempts.get(command.attempt)
        if (made === undefined) return 'its directory is gone'
        made.complete = true
        if (command.from === null) return undefined
        const { attempt, version, future } = command.from
        made.contents = hosted.attempts.get(attempt)?.contents.transformed(version, future) ?? made.contents
        return undefined
      }
      case 'prove':
        if (hosted.open?.attempt !== command.attempt) return 'its process exited'
        hosted.open.state = 'proven'
        return undefined
      case 'simulate':
        if (hosted.open?.state !== 'serving') return 'the object has stopped'
        hosted.open.future = [...new Set([...hosted.open.future, command.version])]
        return undefined
      case 'remove':
        if (hosted.open?.state !== 'serving') return 'the object has stopped'
        return this.#remove(hosted, hosted.open, command)
      case 'renumber':
        return this.#renumber(hosted, command)
      case 'overlap': {
        const { attempt, version, past, future } = command
        const made = hosted.attempts.get(attempt)
        if (made === undefined) return 'its directory is gone'
        made.standby = { version, past, future: future.filter((one) => one > version) }
        return undefined
      }
      case 'copy':
      case 'warm':
      case 'leader':
      case 'hand-over':
      case 'after-abort':
      case 'finish':
      case 'check':
      case 'reload':
      case 'probe':
      case 'abandon':
      case 'clean':
      case 'end':
        return undefined
    }
  }

  /** Reverts the immediate effect of a command that failed. */
  #undo(hosted: SimulatedObject, command: HostCommand): void {
    const opens = command.command === 'start' || command.command === 'prove' || command.command === 'serve'
    if (opens && this.#isOpenFor(hosted, command)) hosted.open = null
  }

  /**
   * Removes simulation objects and their state. These are either retired past simulation objects, or future ones that an
   * operator discarded.
   */
  #remove(
    hosted: SimulatedObject,
    open: ServedVersions,
    { object, versions }: Extract<HostCommand, { command: 'remove' }>
  ): undefined {
    const isOut = (version: number) => !versions.includes(version)
    const given = versions.filter(
      (version) => version > open.version && (hosted.acknowledged.own.get(version) ?? 0) > 0
    )
    if (given.length > 0 && !this.#context.mayDiscard())
      this.#context.violation(
        'M14',
        `${object} discards the adapter for version ${given.join(', ')} without a statement that allows it`
      )
    open.past = open.past.filter(isOut).slice()
    open.future = open.future.filter(isOut).slice()
    for (const { contents } of [...hosted.attempts.values()]) contents.forget(versions)
    hosted.acknowledged.forget(versions)
    return undefined
  }

  /** Returns the future simulation objects that have state of their own but were not started with the object (L14). */
  #stale({ acknowledged, open }: SimulatedObject): number[] {
    return open === null ? [] : acknowledged.above(open.version).filter((version) => !open.future.includes(version))
  }

  /** Checks that an object has all acknowledged writes when it starts serving. */
  #checkWrites(hosted: SimulatedObject, object: string): void {
    const open = hosted.open!
    const held = hosted.attempts.get(open.attempt)?.contents ?? new Contents()
    const wrong = lost(open, held, hosted.acknowledged, this.#context.withheld(object))
    if (wrong !== undefined) this.#context.violation('M14', `${object} ${wrong}`)
    if (hosted.acknowledged.own.size === 0) return
    // Forget the state of past versions that are no longer served, since it cannot be read.
    const gone = [...hosted.acknowledged.own.keys()].filter(
      (version) => version < open.version && !open.past.includes(version)
    )
    for (const contents of [held, hosted.acknowledged]) contents.forget(gone)
  }
}

export function describeCommand(command: HostCommand): string {
  const attempt = attemptOf(command)
  const version = versionOf(command)
  const of = version > 0 ? ` version ${version}` : ''
  return `${command.command} ${command.object}${of}${attempt > 0 ? ` attempt ${attempt}` : ''}`
}
