/**
 * A bounded pool of processes that run simulation objects for callers on this peer. A process is started by the first
 * call that needs it, shared by later calls, and stopped when it is idle.
 */

import { join } from 'node:path'
import type { Logger } from 'pino'
import { errorMessage } from '../../../../src/error-codes.ts'
import { CallError, notExecuted } from '../../../../src/errors.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import type { PlacedLink, Placement } from '../../../../src/versions/placement.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { within } from '../../process-protocol/deadlines.ts'
import type { CallerSidePlan, CallerSideProcess, Host, PassedDelegateCall } from '../../process-protocol/host.ts'
import type { BundlePath } from '../../processes/chain-plan.ts'
import { Interrupted } from '../../processes/hosted-process.ts'

const IDLE_MS = 60_000
const MAX_PROCESSES = 4
/** The delay before a process that failed to start is tried again, in milliseconds. */
const RESTART_MS = 30_000

export interface CallerSideProcessesInit {
  peer: string
  host: Pick<Host, 'warmCallerSide'>
  bundlePath: BundlePath
  log: Logger
  /** Forwards a simulation object's call to its delegate. */
  delegate(lease: ProcessLease, call: PassedDelegateCall): Promise<Encoded>
  idleMs: number | undefined
}

/** A lease that a call holds on a pooled process. The call must release the lease when it is done. */
export interface ProcessLease {
  readonly process: CallerSideProcess
  readonly plan: CallerSidePlan
  release(): void
}

interface PooledProcess {
  readonly ready: Promise<ProcessLease>
  /** Undefined while the process is starting. */
  process: CallerSideProcess | undefined
  calls: number
  idleSince: number
}

/** A process that is still starting is not idle, even if its caller has stopped waiting. */
const isIdle = ({ calls, process }: PooledProcess): boolean => calls === 0 && process !== undefined

export type CallerPlacement = Extract<Placement, { where: 'caller' }>

export class CallerSideProcesses {
  readonly #init: CallerSideProcessesInit
  readonly #processes = new Map<string, PooledProcess>()
  readonly #failed = new Map<string, { retryAt: number; reason: string }>()
  readonly #endSweeps: () => void
  #isClosed = false

  constructor(init: CallerSideProcessesInit) {
    this.#init = init
    const idleMs = init.idleMs ?? IDLE_MS
    this.#endSweeps = repeat(idleMs / 4, () => this.#endIdle(idleMs))
  }

  /** Leases a process, starting it if necessary. @throws CallError Unavailable or Cancelled; the call was not executed. */
  async acquire(
    object: string,
    placement: CallerPlacement,
    timeoutMs: number,
    signal?: AbortSignal
  ): Promise<ProcessLease> {
    const called = placement.links.at(-1)!
    const key = [object, called.entry.hash, called.version, placement.delegate.version].join('\n')
    const pooled = this.#processes.get(key) ?? this.#start(key, object, placement)
    pooled.calls += 1
    try {
      const late = () =>
        unavailable(`the adapters of ${object} did not start within ${exactDuration(Math.round(timeoutMs))}`)
      return await unlessAborted(within(pooled.ready, timeoutMs, late), signal)
    } catch (error) {
      pooled.calls -= 1
      throw error instanceof CallError
        ? error
        : unavailable(`the adapters of ${object} did not start: ${errorMessage(error)}`)
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#endSweeps()
    await Promise.all([...this.#processes.values()].map(({ process }) => process?.kill()))
  }

  #start(key: string, object: string, placement: CallerPlacement): PooledProcess {
    if (this.#isClosed) throw unavailable('this peer is shutting down')
    const failed = this.#failed.get(key)
    if (failed !== undefined && performance.now() < failed.retryAt) throw unavailable(failed.reason)
    this.#failed.delete(key)
    this.#makeRoom()
    const pooled: PooledProcess = {
      ready: this.#warm(key, object, placement),
      process: undefined,
      calls: 0,
      idleSince: performance.now()
    }
    this.#processes.set(key, pooled)
    pooled.ready.catch((error: unknown) => {
      this.#processes.delete(key)
      // These errors are not caused by the code, so the next call may retry immediately.
      if (error instanceof Interrupted || error instanceof NotStarted) return
      const reason = `the adapters of ${object} did not start on their caller's peer: ${errorMessage(error)}`
      this.#failed.set(key, { retryAt: performance.now() + RESTART_MS, reason })
      this.#init.log.warn({ object, reason: errorMessage(error) }, 'caller-side adapters did not start')
    })
    return pooled
  }

  async #warm(key: string, object: string, { links, delegate }: CallerPlacement): Promise<ProcessLease> {
    const { peer, host, bundlePath, log } = this.#init
    const plan: CallerSidePlan = {
      object,
      peer,
      links: await Promise.all(links.map((link) => planLink(link, bundlePath))),
      delegate: { version: delegate.version, className: delegate.className, interface: delegate.upgrade.interface }
    }
    const process = await host.warmCallerSide(plan, {
      delegate: (call) => this.#init.delegate(lease, call),
      log: (message, fields) => log.info({ guest: object, fields }, message)
    })
    const pooled = this.#processes.get(key)
    const release = (): void => {
      if (pooled === undefined) return
      pooled.calls -= 1
      pooled.idleSince = performance.now()
    }
    const lease: ProcessLease = { process, plan, release }
    if (pooled === undefined || this.#isClosed) {
      await process.kill()
      throw unavailable('this peer is shutting down')
    }
    pooled.process = process
    void process.ended.then((reason) => {
      log.debug({ object, reason }, 'a process that runs caller-side adapters exited')
      if (this.#processes.get(key) === pooled) this.#processes.delete(key)
    })
    return lease
  }

  /** If the pool is full, stops the process that has been idle the longest. */
  #makeRoom(): void {
    if (this.#processes.size < MAX_PROCESSES) return
    const idle = [...this.#processes].filter(([, pooled]) => isIdle(pooled))
    const [longest] = idle.sort(([, one], [, other]) => one.idleSince - other.idleSince)
    if (longest === undefined) throw unavailable(`all ${MAX_PROCESSES} processes for caller-side adapters are in use`)
    this.#end(longest)
  }

  #endIdle(idleMs: number): void {
    const before = performance.now() - idleMs
    for (const one of this.#processes) if (isIdle(one[1]) && one[1].idleSince < before) this.#end(one)
  }

  #end([key, { process }]: [string, PooledProcess]): void {
    this.#processes.delete(key)
    void process?.kill()
  }
}

async function planLink(link: PlacedLink, path: BundlePath): Promise<CallerSidePlan['links'][number]> {
  const { version, className, role, simulation, interface: type, entry } = link
  if (simulation === 'subtype') return { version, className, role, module: null, interface: type, intercepts: [] }
  const module = join(await path(entry.manifest.bundle.sha256), simulation.module)
  return { version, className, role, module, interface: simulation.interface, intercepts: [] }
}

/** Aborting cancels only this wait, not the process start, because other calls may need the process. */
function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(notExecuted('Cancelled', 'cancelled before it was executed'))
    if (signal?.aborted) abort()
    signal?.addEventListener('abort', abort, { once: true })
    promise.then(resolve, reject).finally(() => signal?.removeEventListener('abort', abort))
  })
}

const unavailable = (message: string): CallError =>
  new CallError('Unavailable', `${message}; not executed`, { retryAfterMs: 500 })
