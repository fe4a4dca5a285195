/**
 * One systemd unit as the peer sees it, across all versions of its server (SPEC X35). It owns the connections to the agent and to the
 * hook runner, and opens them again when they are lost. It also remembers which runs of the unit have been reported as exits, so
 * that each exit counts once, although every exit replaces the runner that watches the unit.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { z } from 'zod'
import { NotStarted } from '../../../base/os/not-started.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import type { Log } from '../../../peer/process-protocol/log-throttle.ts'
import type { FieldsOf, Installation, Operation } from '../root-agent/requests.ts'
import { OutputTail } from '../sandbox/output-tail.ts'
import { AgentConnection, AgentLost, type ConnectToAgent, connectToAgent } from './agent-connection.ts'
import type { HookRequest } from './hook-runner.ts'
import {
  awaitsRestart,
  describeDown,
  hasNoTasks,
  isEmpty,
  isRunning,
  type UnitState,
  unitStateSchema
} from './unit-state.ts'

export interface ManagedUnitInit {
  name: string
  /** Receives the unit's journal, and the output of hooks. */
  log: Log
  /** @default the agent's socket */
  connect?: ConnectToAgent
}

/** What an operator has to know about the unit. Each field is undefined while there is nothing to report. */
export interface UnitTroubles {
  /** How the host differs from the version that the fleet has installed there. */
  drift?: string | undefined
  /** Why the packages that are running now cannot be downloaded for the rollback of a later upgrade. */
  unkept?: string | undefined
  /** Why the packages that ran before `version` could not be installed again. */
  noRollback?: { version: number; reason: string; at: number } | undefined
  /** Whether somebody other than the peer has stopped the unit. */
  isStopped?: boolean
}

export interface UnitExit {
  reason: string
  /** Whether a command has stopped or restarted the unit, which is not a crash. */
  isCommanded: boolean
}

/** Every operation can be repeated safely, so it is sent again if the agent has died. These are the pauses, in milliseconds. */
const RETRY_MS = [0, 500, 2_000]

/** An inspection waits for no other request, so an agent that takes this long hangs, and is replaced. */
const INSPECT_MS = 60_000

export class ManagedUnit {
  readonly name: string
  readonly log: Log
  readonly troubles: UnitTroubles = {}
  /** The result of the last stop, if this process has stopped the unit and has not started it since. */
  stopped: UnitState | undefined
  /** Settles when the uploads that have been requested so far are over. */
  uploads: Promise<unknown> = Promise.resolve()
  /** The state that the last stop found, unless the peer had already stopped the unit. */
  beforeStop: UnitState | undefined
  /** Until when the stop of a restart is due. After an exit, no runner watches the unit, so the next runner has to stop it. */
  restartDueUntil = 0
  /**
   * The last run in which the server was ready while systemd was tracking its processes. In any other run, a lack of processes
   * proves nothing, because the unit may only have told another program, such as Docker, to start the server.
   */
  trackedRun: string | undefined
  readonly #connect: ConnectToAgent
  #agent: AgentConnection | undefined
  #hooks: { connection: AgentConnection; greeted: Promise<unknown> } | undefined
  #tail = new OutputTail()
  /** The run that was seen last. Its id is undefined if the peer has started the unit, and has not seen it run yet. */
  #run: { id: string | undefined; restarts: number; isReported: boolean } | undefined
  #exitWatch: { wasEmpty: boolean; report(hasNoProcess: boolean): void } | undefined
  #isClosed = false

  constructor({ name, log, connect = connectToAgent }: ManagedUnitInit) {
    this.name = name
    this.log = log
    this.#connect = connect
  }

  /** Whether the peer is shutting down, and has let go of the unit. */
  get isClosed(): boolean {
    return this.#isClosed
  }

  close(): void {
    this.#isClosed = true
    this.#agent?.close()
    this.#hooks?.connection.close()
  }

  /** @throws NotStarted if the agent refuses, fails or cannot be reached */
  async request<Name extends Operation>(op: Name, fields: FieldsOf<Name>): Promise<unknown> {
    for (let tries = 0; ; tries += 1) {
      try {
        const agent = this.#openAgent()
        const response = agent.request({ op, unit: this.name, ...fields })
        if (op !== 'inspect') return await response
        return await within(response, INSPECT_MS, () => {
          agent.close()
          return new AgentLost('the agent does not respond')
        })
      } catch (error) {
        if (!(error instanceof AgentLost) || this.#isClosed || tries === RETRY_MS.length) throw error
        await delay(RETRY_MS[tries], undefined, { ref: false })
      }
    }
  }

  async inspect(): Promise<UnitState> {
    const state = unitStateSchema.parse(await this.request('inspect', {}))
    return this.trackedRun === state.InvocationID && state.SubState === 'exited' && hasNoTasks(state)
      ? { ...state, hasDied: true }
      : state
  }

  /**
   * Returns why the server has to restart in order to run an installation. The list is empty only if the unit is running, and
   * was started after exactly these packages and this command had been installed.
   * @throws NotStarted if the agent cannot be reached
   */
  async findRestartReasons(installation: Installation): Promise<string[]> {
    const state = await this.inspect()
    if (!isRunning(state)) return [describeDown(this.name, state)]
    try {
      return z.array(z.string()).parse(await this.request('compare-running', installation))
    } catch (error) {
      if (error instanceof AgentLost) throw error
      // A restart is the safe choice if the comparison fails.
      return [`the agent cannot tell what ${this.name} is running: ${(error as Error).message}`]
    }
  }

  /** Reports whether the unit has a process while the peer waits to replace a runner, since systemd may start the unit at any time. */
  async watchAfterExit(report: (hasNoProcess: boolean) => void, pauseMs: number): Promise<void> {
    const watch = { wasEmpty: false, report }
    const isOver = (): boolean => this.#exitWatch !== watch || this.#isClosed
    this.#exitWatch = watch
    for (; !isOver(); await delay(pauseMs, undefined, { ref: false })) {
      // A state that cannot be read counts as running.
      const hasNoProcess = await this.inspect().then(isEmpty, () => false)
      if (isOver()) return
      // The report is repeated, because the core forgets it when it learns of the exit or of a failed start.
      if (hasNoProcess || watch.wasEmpty) report(hasNoProcess)
      watch.wasEmpty = hasNoProcess
    }
  }

  /** Withdraws the last report, because nothing keeps it up to date any more. */
  endExitWatch(): void {
    const watch = this.#exitWatch
    this.#exitWatch = undefined
    if (watch?.wasEmpty === true) watch.report(false)
  }

  #open(onLine?: (line: string) => void): AgentConnection {
    if (this.#isClosed) throw new NotStarted('the peer is stopping')
    return new AgentConnection(this.#connect(), this.name, onLine)
  }

  #openAgent(): AgentConnection {
    if (this.#agent?.isOpen === true) return this.#agent
    this.#agent = this.#open((line) => {
      this.#tail.add(line)
      this.log(line, { stream: 'journal' })
    })
    // This request fails only if the connection fails, which is reported by the next request.
    this.#agent.request({ op: 'journal', unit: this.name }).catch(() => undefined)
    return this.#agent
  }

  /** A hook is never sent twice, because it may have run. @throws NotStarted if there is no hook runner, or if it dies */
  async runHook(request: HookRequest): Promise<unknown> {
    const connection = await this.openHooks()
    return await connection.request(request, (line) => this.log(line, { hook: request.name }))
  }

  /** Starts the hook runner, unless it is running. */
  async openHooks(): Promise<AgentConnection> {
    if (this.#hooks?.connection.isOpen !== true) {
      const connection = this.#open()
      const greeted = connection.request({ op: 'hooks', unit: this.name })
      greeted.catch(() => connection.close())
      this.#hooks = { connection, greeted }
    }
    const { connection, greeted } = this.#hooks
    await greeted
    return connection
  }

  /** Called when the peer has started the unit. From then on, every end of a run is an exit. */
  onStarted(): void {
    this.stopped = undefined
    this.beforeStop = undefined
    this.#tail = new OutputTail()
    this.#run = { id: undefined, restarts: 0, isReported: false }
  }

  /** Compares a state with the previous one. Returns an exit if a run has ended that has not been reported yet. */
  observe(state: UnitState): UnitExit | undefined {
    const { InvocationID: id, NRestarts: restarts } = state
    const last = this.#run
    const runs = isRunning(state)
    // The job that the peer has queued has not begun yet.
    if (last !== undefined && last.id === undefined && !runs && state.Job !== '' && !awaitsRestart(state))
      return undefined
    // systemd may forget the id when the unit stops.
    const isSameRun = last?.id === undefined || last.id === id || id === ''
    this.#run = { id, restarts, isReported: !runs }
    if (last === undefined) return undefined
    const hasEnded = !last.isReported && (!runs || !isSameRun)
    // The restart that follows a reported exit is no news.
    const unseen = restarts - last.restarts - (last.isReported ? 1 : 0)
    if (!hasEnded && unseen <= 0 && (runs || isSameRun)) return undefined
    const isCommanded =
      restarts <= last.restarts &&
      state.Result === 'success' &&
      !awaitsRestart(state) &&
      (state.isOwnExit ?? state.hasDied) !== true
    const times = restarts === 1 ? 'once' : `${restarts} times`
    const restarted = isCommanded
      ? `${this.name} was restarted, but not by the peer`
      : `the server exited, and systemd has restarted ${this.name} ${times}`
    const reason = runs ? restarted : describeDown(this.name, state)
    return { reason: isCommanded ? reason : this.#tail.after(reason), isCommanded }
  }
}
