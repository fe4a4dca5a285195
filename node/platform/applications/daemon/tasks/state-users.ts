/**
 * Tells the core when an upgrade has to wait, because a task or a process outside of the peer uses the data (SPEC Y40, Y41), and
 * reports such a wait as a problem once it has lasted.
 */

import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../../../src/error-codes.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { formatSome } from '../../../../../src/format.ts'
import { targetOf } from '../../../../../src/overlay/protocol/lifecycle.ts'
import type { Reason } from '../../../../../src/schedule/verdict.ts'
import { shortened } from '../../../../../src/waiting-times.ts'
import { NotStarted } from '../../../../base/os/not-started.ts'
import { statusOf } from '../../../../base/os/processes.ts'
import { repeatWithoutOverlap } from '../../../../base/os/repeating.ts'
import type { Monitors } from '../../../../peer/daemon/monitors.ts'
import type { RunningCore } from '../../../../peer/daemon/running-core.ts'
import { hasMark, markOfHost } from '../../../../peer/processes/process-mark.ts'
import type { OwnProblem } from '../../../../peer/status/problems/kinds.ts'
import { describeProgram, LITESTREAM } from '../../../../peer/status/problems/task-kinds.ts'
import type { Writers } from '../../../rescue/state-watch.ts'
import { readMigrationRecord } from '../migration-reports.ts'
import { HolderWatch } from './holder-watch.ts'
import { ReplacedDatabases } from './replaced-databases.ts'
import { describeHolder, type Holder, type Listing } from './task-protocol.ts'
import { Tasks, type TasksInit } from './tasks.ts'

/** A wait becomes a problem after this time. */
const PATIENCE_MS = 60_000
const POLL_MS = 1_000
/** The first version of a plain HTTP program looks like that of an application, but declares no data. */
const NO_DATABASES = {
  open: [],
  findHolders: async () => ({ holders: [], masked: [] }),
  stamps: () => new Map<string, string>()
}

export interface StateUsersInit
  extends Omit<TasksInit, 'changed'>,
    Pick<RunningCore, 'post'>,
    Pick<Monitors, 'settings' | 'problems'> {}

/** Whether a process is this one, or descends from it. Not every host can mark its processes. */
function isDescendant(pid: number): boolean {
  for (let one = pid; one > 0; one = statusOf(one)?.parent ?? 0) if (one === process.pid) return true
  return false
}

export class StateUsers {
  readonly tasks: Tasks
  readonly #init: StateUsersInit
  readonly #replaced: ReplacedDatabases
  /** For each object that has a target, the watch of that upgrade. */
  readonly #watches = new Map<string, { key: string; watch: HolderWatch }>()
  /** What the core was last told. */
  readonly #reported = new Map<string, Reason>()
  /** When each upgrade began to wait for that reason, as a `performance.now` time. */
  readonly #waitingSince = new Map<string, number>()
  #endPolls: (() => void) | undefined

  constructor(init: StateUsersInit) {
    this.#init = init
    this.tasks = new Tasks({ ...init, changed: (object) => this.#report(object) })
    this.#replaced = new ReplacedDatabases({
      ...init,
      attemptOf: (object) => this.#attemptOf(object),
      warn: (message) => init.logs.objects.warn(message)
    })
    init.upcalls.on('settled', () => this.#onSettled())
    init.problems.add(() => [...this.#problems(), ...this.#replaced.problems(), ...this.#checkIgnored()])
  }

  /** The manual of release 0.6.0 advised this setting. Such a Litestream may have lost its file long ago, where no scan finds it. */
  #checkIgnored(): OwnProblem[] {
    const isIgnored = this.#init.settings.followed.ignoreOpenBy.includes(LITESTREAM)
    return isIgnored ? [{ kind: 'ignored-litestream', subject: {}, severity: 'poor', facts: {} }] : []
  }

  #attemptOf(object: string): number | undefined {
    return this.#init.core.objects.get(object)?.state.current?.attempt
  }

  /** Identifies the upgrade that an object is heading for. A failed attempt returns to `idle` within a batch, and then tries again. */
  #keyOf(object: string): string | undefined {
    const { phase, current } = this.#init.core.objects.get(object)?.state ?? {}
    if (phase === undefined || current == null || !('entry' in phase)) return undefined
    return `${current.attempt} ${phase.entry}`
  }

  #onSettled(): void {
    this.#replaced.onSettled()
    for (const [object, { key }] of this.#watches) {
      if (key === this.#keyOf(object)) continue
      this.#watches.delete(object)
      this.#report(object)
    }
    for (const object of this.#reported.keys()) {
      const { state, why } = this.#init.core.objects.get(object) ?? {}
      const isHeldBack = state?.phase.name === 'waiting' && (why?.kind === 'task' || why?.kind === 'database')
      if (!isHeldBack) this.#waitingSince.delete(object)
      else if (!this.#waitingSince.has(object)) this.#waitingSince.set(object, performance.now())
    }
  }

  #holdersOf(object: string): readonly Holder[] {
    return this.#watches.get(object)?.watch.holders ?? []
  }

  #findReason(object: string): Reason | undefined {
    const numbers = this.tasks.of(object).map(({ facts }) => String(facts.number))
    const [holder] = this.#holdersOf(object)
    if (numbers.length > 0)
      return { kind: 'task', sentence: `waits for ${numbers.length > 1 ? 'tasks' : 'task'} ${formatSome(numbers)}` }
    return holder && { kind: 'database', sentence: `waits because ${describeHolder(holder)}` }
  }

  #report(object: string): void {
    const reason = this.#findReason(object)
    if (isDeepStrictEqual(reason, this.#reported.get(object))) return
    if (reason !== undefined) this.#reported.set(object, reason)
    else this.#reported.delete(object)
    this.#init.post({ type: 'data-use', object, reason })
    if (reason === undefined && this.#waitingSince.delete(object)) this.#init.annex.publishChanges()
  }

  #problems(): OwnProblem[] {
    return [...this.#waitingSince].flatMap(([object, since]): OwnProblem[] => {
      const hosted = this.#init.core.objects.get(object)
      if (hosted === undefined || performance.now() - since < shortened(PATIENCE_MS)) return []
      const about = { subject: { object, version: targetOf(hosted.state.phase) }, severity: 'poor' } as const
      const [task] = this.tasks.of(object)
      if (task !== undefined && this.tasks.isExpectedToExit(task)) return []
      if (task !== undefined) return [{ kind: 'task', ...about, facts: { task: task.facts.number } }]
      const [holder] = this.#holdersOf(object)
      if (holder === undefined) return []
      return [{ kind: 'open-database', ...about, facts: describeProgram(holder.name), detail: describeHolder(holder) }]
    })
  }

  /** Returns the directory of the current version and what it lists as `data`, unless it is not from a service file. */
  #readData(object: string): { directory: string; data: readonly string[] } | undefined {
    const current = this.#init.core.objects.get(object)?.state.current
    if (current == null) return undefined
    const directory = this.#init.directories.filesOf(object, current.attempt)
    const { data } = readMigrationRecord(directory) ?? {}
    return data && { directory, data }
  }

  /** Returns undefined unless the object is an application that is heading for another version. */
  #watchOf(object: string): HolderWatch | undefined {
    const key = this.#keyOf(object)
    if (process.platform !== 'linux' || key === undefined) return undefined
    const known = this.#watches.get(object)
    if (known?.key === key) return known.watch
    if (!this.tasks.listApplications().includes(object)) return undefined
    const { options, settings, logs } = this.#init
    const mark = markOfHost(join(options.data, 'host'))
    const watch = new HolderWatch({
      findDatabases: async () => {
        const { directory, data } = this.#readData(object) ?? {}
        if (directory === undefined) return NO_DATABASES
        const databases = await (await import('./database-holders.ts')).Databases.find(directory, data!)
        if (!databases.isComplete)
          logs.objects.info({ object }, 'the data has too many files to search for databases that are not open')
        return databases
      },
      isOwn: (pid) => isDescendant(pid) || hasMark(pid, mark),
      ignored: () => settings.followed.ignoreOpenBy,
      warn: (error) =>
        logs.objects.warn({ object, reason: errorMessage(error) }, 'the search for open databases has failed')
    })
    this.#watches.set(object, { key, watch })
    return watch
  }

  /** Runs a scan, and reports its result. @throws NotStarted if the scan fails, because that is not the fault of the version */
  async #scan<Result>(object: string, scan: (watch: HolderWatch) => Promise<Result>): Promise<Result | undefined> {
    const watch = this.#watchOf(object)
    if (watch === undefined) return undefined
    const result = await scan(watch).catch((cause: unknown) => {
      throw new NotStarted(`the peer cannot tell which processes have its databases open: ${errorMessage(cause)}`, {
        cause
      })
    })
    this.#report(object)
    if (watch.holders.length > 0) this.#endPolls ??= repeatWithoutOverlap(POLL_MS, () => this.#pollHolders())
    return result
  }

  async #pollHolders(): Promise<void> {
    const held = [...this.#watches.keys()].filter((object) => this.#holdersOf(object).length > 0)
    if (held.length === 0) return this.#stopPolling()
    for (const object of held)
      await this.#scan(object, (watch) => watch.poll()).catch(({ message }: Error) =>
        this.#init.logs.objects.warn({ object }, message)
      )
  }

  #stopPolling(): void {
    this.#endPolls?.()
    this.#endPolls = undefined
  }

  /** Called while the old version and its workers still run. Returns whether the core has been told to wait. */
  async isInUse(object: string): Promise<boolean> {
    await this.#scan(object, (watch) => watch.search())
    return this.#reported.has(object)
  }

  /** Called after the stop, before the last copy. @throws NotStarted if the old version has to serve again */
  async checkStopped(object: string): Promise<void> {
    await this.#scan(object, (watch) => watch.checkStopped())
    this.#refuseHolders(object)
  }

  /** Called before the commit, because `migrate` may have taken long. @throws NotStarted if the old version has to serve again */
  async checkUnchanged(object: string): Promise<void> {
    await this.#scan(object, (watch) => watch.checkUnchanged())
    this.#refuseHolders(object)
    const open = this.#watches.get(object)?.watch.open ?? []
    if (open.length > 0) this.#replaced.note(object, this.#attemptOf(object)!, open)
  }

  #refuseHolders(object: string): void {
    const [holder] = this.#holdersOf(object)
    if (holder !== undefined) throw new NotStarted(describeHolder(holder))
  }

  /** Lets the pending upgrade go on although its databases are open. @throws Refusal if there is none */
  ignoreHolders(object: string): void {
    const watch = this.#watchOf(object)
    if (watch === undefined)
      throw new Refusal('Usage', `no release of ${object} is waiting on this host`, { fix: 'deploy it first' })
    this.#init.logs.objects.warn({ object }, 'an operator lets the upgrade go on although its databases may be open')
    watch.override()
    this.#report(object)
  }

  list(object: string): Listing {
    const tasks = this.tasks.of(object).map(({ facts: { number, version, program, since } }) => ({
      ...{ number, version, program },
      since: new Date(since).toISOString()
    }))
    const { directory, data } = this.#readData(object) ?? {}
    return { service: object, directory, hasData: data?.length !== 0, tasks, holders: [...this.#holdersOf(object)] }
  }

  /** Adds the tasks to the workers, for those who pause or watch every process that writes next to the web process. */
  withTasks(object: string, workers: Writers): Writers {
    const { tasks } = this
    return {
      get launches() {
        return workers.launches + tasks.launches
      },
      pids: async () => (await Promise.all([workers.pids(), tasks.pids(object)])).flat(),
      stop: async () => {
        await Promise.all([workers.stop(), this.endTasks(object, 'files of its service have been deleted')])
      }
    }
  }

  /** Resolves once the tasks that run in the directory of an earlier attempt have exited. */
  async untilUnused(object: string, attempt: number): Promise<void> {
    await Promise.all(this.tasks.of(object).map(({ facts, ended }) => facts.attempt === attempt && ended))
  }

  /** Resolves once no task of the object can write anymore. @param because a clause for their callers */
  async endTasks(object: string, because: string): Promise<void> {
    await Promise.all(this.tasks.of(object).map((task) => task.end(because)))
  }

  async close(): Promise<void> {
    this.#stopPolling()
    this.#replaced.close()
    await this.tasks.close()
  }
}
