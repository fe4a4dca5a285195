/**
 * Starts and tracks the tasks of this peer (SPEC Y40).
 *
 * A task and the last copy of its data exclude each other without a lock. A task starts only while the durable phase of its object
 * is outside of a switch, and is reported to the core before any of its processes exists. Every switch begins with `warming`, and
 * the core reads the reports again when that phase ends, so it knows of every task that began before.
 */

import { basename } from 'node:path'
import { didYouMean } from '../../../../../src/did-you-mean.ts'
import { Refusal } from '../../../../../src/errors.ts'
import type { ObjectState } from '../../../../../src/overlay/protocol/lifecycle.ts'
import type { PhaseName } from '../../../../../src/overlay/protocol/version-vector.ts'
import { decodeVersion, isApplication } from '../../../../../src/upgrade/version-facts.ts'
import type { Monitors } from '../../../../peer/daemon/monitors.ts'
import type { AttemptDirectories } from '../../../../peer/daemon/objects/attempt-directories.ts'
import type { Resources } from '../../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../../peer/daemon/running-core.ts'
import type { AttachedCommand, Attachment } from '../../../../peer/process-protocol/command.ts'
import { commandVersion } from '../../../../peer/processes/chain-plan.ts'
import { ReleaseTurn } from './release-turn.ts'
import { RunningTask } from './running-task.ts'
import { TaskHistory } from './task-history.ts'
import type { RunRequest } from './task-protocol.ts'

/** Each task has a hosted process, so a cron job that never exits must not use up the host. */
const MAX_TASKS = 32
/** The tasks that have piled up behind a release start this many at a time, so that they leave CPU time to the new version. */
const MAX_STARTING = 2
/** In these phases, the current directory is about to be left, and what is written to it may be lost. */
const SWITCHING: ReadonlySet<PhaseName> = new Set(['warming', 'draining', 'transforming', 'proving'])
/** The waits that come after the one for tasks. A task that began during one of them would send the release back. */
const LAST_WAITS: ReadonlySet<string | undefined> = new Set([
  'task',
  'migrateOnce',
  'pace',
  'permit',
  'rolling',
  'turn',
  undefined
])

export interface TasksInit
  extends Pick<Resources, 'options' | 'host' | 'release' | 'snapshot'>,
    Pick<RunningCore, 'core' | 'loop' | 'upcalls' | 'logs' | 'now'>,
    Pick<Monitors, 'annex'> {
  directories: Pick<AttemptDirectories, 'pathOf' | 'filesOf'>
  /** Called when a task is about to start, and when it has ended. */
  changed(object: string): void
}

export interface TaskRequest extends RunRequest {
  /** The version whose smoke test this is. The task then runs in no other version, and gets `UPSTART_URL`. */
  tests?: number
}

/** The other end of a task. */
export interface TaskCaller extends Pick<Attachment, 'output'> {
  /** Aborted when the connection has closed. */
  closed: AbortSignal
  onWaiting(reason: string): void
}

export class Tasks {
  /** The number of tasks whose processes have started. */
  launches = 0
  readonly #init: TasksInit
  readonly #history: TaskHistory
  readonly #running = new Set<RunningTask>()
  /** The state of each object after the last stored batch. While the disk is full, the core is ahead of it. */
  readonly #durable = new Map<string, ObjectState>()
  /** The callers that wait for the next batch, or for the start or the end of a task. */
  readonly #waiting = new Set<() => void>()
  /** The objects whose next version has had to wait for a task. */
  readonly #turns = new Map<string, ReleaseTurn>()
  /** The number of tasks whose processes are being launched. */
  #starting = 0
  #isClosed = false

  constructor(init: TasksInit) {
    this.#init = init
    this.#history = new TaskHistory(init.snapshot, init.annex, init.now)
    init.upcalls.on('settled', () => {
      for (const [object, { state, why }] of init.core.objects) {
        this.#durable.set(object, state)
        if (state.phase.name !== 'waiting' || !LAST_WAITS.has(why?.kind)) this.#turns.delete(object)
        else if (why?.kind === 'task') this.#turns.getOrInsertComputed(object, () => new ReleaseTurn(performance.now()))
      }
      this.#wakeAll()
    })
  }

  of(object: string): RunningTask[] {
    return [...this.#running].filter(({ facts }) => facts.object === object)
  }

  /** Whether a version waits for this task, but the task is young enough to be expected to exit by itself. */
  isExpectedToExit({ facts, admittedAt }: RunningTask): boolean {
    return this.#turns.get(facts.object)?.expectsExit(admittedAt, performance.now()) === true
  }

  /** Returns `launches`, unless a task of the object is running. */
  countIfIdle(object: string): number | undefined {
    return this.of(object).length === 0 ? this.launches : undefined
  }

  /** Returns the objects that run an application, or are installing their first version of one. */
  listApplications(): string[] {
    const { core } = this.#init
    return [...core.objects].flatMap(([object, { state, isElsewhere }]) => {
      const version = state.current?.version ?? ('target' in state.phase ? state.phase.target : undefined)
      const found = version === undefined ? undefined : core.schemaFor(object, version).at(object, version)
      return found !== undefined && !isElsewhere && isApplication(decodeVersion(found.upgrade).kind) ? [object] : []
    })
  }

  /** Returns the object that a request means. @throws Refusal */
  resolve(service: string | undefined): string {
    const { core } = this.#init
    const all = this.listApplications()
    const isNamed = (object: string): boolean =>
      object === service || core.log.schema.versions(object).some(({ className }) => className === service)
    const [only, another] = service === undefined ? all : all.filter(isNamed)
    if (only !== undefined && another === undefined) return only
    const fix = all.length === 0 ? 'choose a host that runs the service' : `name one of these: ${all.join(', ')}`
    if (another !== undefined) throw new Refusal('Usage', 'this host runs several applications', { fix })
    const named = service === undefined ? '' : ` named ${service}${didYouMean(service, all)}`
    throw new Refusal('UnknownClass', `this host runs no application from a service file${named}`, { fix })
  }

  /** Lets a switch or a waiting release go first, and starts the task in the version that serves then. @throws Refusal */
  async start(request: TaskRequest, caller: TaskCaller): Promise<RunningTask> {
    const object = this.resolve(request.service)
    if (this.#running.size + this.#waiting.size >= MAX_TASKS)
      throw new Refusal('TaskRefused', `this host already has ${MAX_TASKS} tasks`, { fix: 'see "upstart tasks"' })
    const arrivedAt = performance.now()
    for (let isFirst = true; ; isFirst = false) {
      caller.closed.throwIfAborted()
      this.#checkOpen(object)
      const wait = this.#findWait(object, arrivedAt)
      const isQueued = !isFirst && this.#starting >= MAX_STARTING
      if (wait === undefined && !isQueued) break
      if (isFirst) caller.onWaiting(wait!.reason)
      await this.#nextChange(caller.closed, wait?.boundMs)
    }
    const current = this.#durable.get(object)?.current
    if (request.tests !== undefined && request.tests !== current?.version)
      throw new Refusal('TaskRefused', `${object} no longer runs version ${request.tests}`)
    if (current != null) return this.#begin(object, current, request, caller)
    throw new Refusal('TaskRefused', `${object} is not installed on this host yet`, { fix: 'see "upstart status"' })
  }

  #findWait(object: string, arrivedAt: number): { reason: string; boundMs?: number } | undefined {
    const phase = this.#durable.get(object)?.phase
    if (phase !== undefined && SWITCHING.has(phase.name)) return { reason: `${object} is switching to another version` }
    const starts = this.of(object).map(({ admittedAt }) => admittedAt)
    const boundMs = this.#turns.get(object)?.measureHold(starts, arrivedAt, performance.now()) ?? 0
    return boundMs > 0 ? { reason: `the next version of ${object} goes first`, boundMs } : undefined
  }

  #checkOpen(object: string): void {
    const { core, release } = this.#init
    if (this.#isClosed) throw new Refusal('Unreachable', 'the peer is stopping, so the task was not started')
    const hosted = core.objects.get(object)
    if (hosted === undefined || core.removed.has(object))
      throw new Refusal('UnknownClass', `${object} has been removed`)
    const obstacle = hosted.host.adopted.obstacle(object) ?? release.replaced()
    if (obstacle !== undefined) throw new Refusal('TaskRefused', `${object} cannot run a task now: ${obstacle}`)
  }

  #nextChange(closed: AbortSignal, boundMs: number | undefined): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer)
        this.#waiting.delete(wake)
        closed.removeEventListener('abort', wake)
        resolve()
      }
      const timer = boundMs === undefined ? undefined : setTimeout(wake, boundMs)
      this.#waiting.add(wake)
      closed.addEventListener('abort', wake)
    })
  }

  #wakeAll(): void {
    for (const wake of this.#waiting) wake()
  }

  #begin(object: string, current: Current, request: TaskRequest, caller: TaskCaller): RunningTask {
    const { now, changed, logs } = this.#init
    const { version, attempt } = current
    const since = now()
    const number = this.#history.begin(object, version, since)
    const start = () =>
      this.#launch(object, current, number, request, caller).catch((cause: Error) => {
        throw cause instanceof Refusal ? cause : new Refusal('TaskRefused', cause.message, { cause })
      })
    const task = new RunningTask({
      number,
      object,
      version,
      attempt,
      since,
      program: request.tests === undefined ? basename(request.words[0]!) : 'smokeTest',
      start
    })
    this.#running.add(task)
    this.#starting += 1
    void Promise.allSettled([task.started]).then(() => {
      this.#starting -= 1
      this.#wakeAll()
    })
    changed(object)
    const onEnded = (exitCode: number | undefined): void => {
      this.#running.delete(task)
      this.#turns.get(object)?.onTaskEnded(task.admittedAt, performance.now())
      this.#history.end(number, exitCode, now())
      if (exitCode !== undefined) logs.objects.info({ object, version, task: number, exitCode }, 'a task has ended')
      changed(object)
      this.#wakeAll()
    }
    // The caller gets the reason why the task could not be started.
    task.result.then(
      ({ exitCode }) => onEnded(exitCode),
      () => onEnded(undefined)
    )
    return task
  }

  async #launch(
    object: string,
    { version, attempt }: Current,
    number: number,
    { words, terminal, terminalType, isMerged, tests }: TaskRequest,
    { output }: TaskCaller
  ): Promise<AttachedCommand> {
    const { core, loop, host, options, logs, directories } = this.#init
    if (host.attachCommand === undefined) throw new Refusal('TaskRefused', 'this peer starts no processes')
    const schema = core.schemaFor(object, version)
    const plan = {
      ...(await commandVersion(schema, object, version, (sha256) => loop.bundles.codeOf(sha256))),
      role: tests === undefined ? ('task' as const) : ('smoke' as const),
      ...{ title: `${object}@${version} task ${number}`, peer: core.id, group: options.group },
      attemptDirectory: directories.pathOf(object, attempt),
      words,
      ...(terminalType !== undefined && { variables: { TERM: terminalType } })
    }
    const log = (message: string, fields: object): void => logs.objects.info({ object, fields }, message)
    const command = await host.attachCommand(plan, log, { terminal, isMerged, output })
    this.launches += 1
    return command
  }

  /** Returns the PIDs of all processes of the object's tasks. */
  async pids(object: string): Promise<number[]> {
    return (await Promise.all(this.of(object).map((task) => task.pids()))).flat()
  }

  /** Ends all tasks, and refuses those that wait. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#wakeAll()
    await Promise.all([...this.#running].map((task) => task.end('its peer is stopping')))
  }
}

type Current = NonNullable<ObjectState['current']>
