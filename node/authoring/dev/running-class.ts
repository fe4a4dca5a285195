/**
 * Runs one class for `upstart dev`, in a process that a debugger can attach to. If new code fails to start, the
 * previous code is started again on the same state. If the process exits by itself, it is restarted after one second.
 */

import { chmodSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { CallError } from '../../../src/errors.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { Trial } from '../../peer/attempts/trial.ts'
import type { Signatures } from '../../peer/gateway/calls.ts'
import type { HostCall, LinkPlan, ObjectProcess, Outward } from '../../peer/process-protocol/host.ts'
import { ProcessHost } from '../../peer/processes/process-host.ts'
import type { BuiltClass } from './built-classes.ts'

export interface RunningClassInit {
  built: BuiltClass
  /** The directory for the object's state, which survives reloads. */
  data: string
  /** The directory for the working files of the processes. */
  work: string
  /** The debugger port on loopback. */
  inspector: number | undefined
  outward: Outward
}

const PRIVATE = 0o700
const STOP_MS = 2000
/** The delay before an object that exited by itself is restarted. */
const RESTART_MS = 1000
export const PEER = 'dev'

/**
 * Supervises the process of one object. It restarts the process when the code changes or the process exits, always with the
 * same state directory. The old process stops before the new process starts, and calls wait until the new process is running.
 */
export class RunningClass {
  readonly name: string
  readonly version: number
  readonly inspector: number | undefined
  readonly #init: RunningClassInit
  readonly #host: ProcessHost
  #built: BuiltClass
  /** The links that are currently running. */
  #links: LinkPlan[]
  #process: Promise<ObjectProcess>
  /** The number of processes that are still starting. */
  #starting = 0
  #isClosed = false

  constructor(init: RunningClassInit) {
    const { built, work, inspector } = init
    this.name = built.name
    this.version = built.version
    this.inspector = inspector
    this.#init = init
    this.#built = built
    this.#links = built.links
    // The process is not sandboxed, because authors run their own code here, and they may want to debug the code or let it
    // connect to other programs.
    const debugged = inspector === undefined ? {} : { inspector }
    this.#host = new ProcessHost({ directory: join(work, built.name), sandbox: 'none', ...debugged })
    this.#process = this.#start(built)
  }

  /** The process that runs the newest code. The promise rejects if the object fails to start. */
  get process(): Promise<ObjectProcess> {
    return this.#process
  }

  /** The versions that are served, newest first. */
  get versions(): number[] {
    return this.#links.map((link) => link.version).reverse()
  }

  interfaceOf(version: number): Interface | undefined {
    return this.#links.find((link) => link.version === version)?.interface
  }

  signaturesOf(version: number): Signatures {
    return this.#built.signatures.get(version) ?? {}
  }

  /** Calls the object. During a reload, the call waits for the new process. */
  async call(call: HostCall): Promise<Encoded> {
    const process = await this.#process.catch((error: Error) => {
      throw new CallError('Unavailable', `${this.name} is not running: ${error.message}`)
    })
    return await process.call(call)
  }

  /**
   * Restarts the object with new code. If the new code fails to start, this method restarts the previous code and then rethrows
   * the error. Calls that arrive in the meantime wait for whichever process starts.
   */
  async reload(built: BuiltClass): Promise<void> {
    const changed = this.#process
      .then(
        (process) => process.stop(STOP_MS),
        () => undefined // a failure to start was already reported by `#restart` or by the session
      )
      .then(() => this.#start(built))
    this.#process = changed.catch(() => this.#restart(this.#built))
    await Promise.allSettled([this.#process])
    await changed
    this.#built = built
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // A process that is still starting is not stopped gracefully. It may take a minute to start, and has not served any call
    // yet.
    if (this.#starting === 0) await Promise.allSettled([this.#process.then((process) => process.stop(STOP_MS))])
    await this.#host.close()
  }

  /** Kills the process immediately. */
  kill(): void {
    this.#isClosed = true
    void this.#host.close()
  }

  /**
   * Starts the object. If the start fails, this method drops the oldest adapter and tries again, because the versions that old
   * adapters serve may be retired.
   */
  async #start({ links, required }: BuiltClass): Promise<ObjectProcess> {
    this.#starting += 1
    const reasons: string[] = []
    try {
      for (let running = links; ; running = running.slice(1))
        try {
          const process = await this.#startWith(running)
          this.#links = running
          for (const reason of reasons) this.#init.outward.log(reason, {})
          return process
        } catch (error) {
          if (running.length <= required || this.#isClosed) throw error
          reasons.push(`callers of version ${running[0]!.version} are not served: ${(error as Error).message}`)
        }
    } finally {
      this.#starting -= 1
    }
  }

  async #startWith(links: LinkPlan[]): Promise<ObjectProcess> {
    const { data, outward } = this.#init
    const attemptDirectory = join(data, this.name)
    // Other users of the host must not be able to read the state, whatever the permissions of the parent directory are.
    mkdirSync(attemptDirectory, { recursive: true, mode: PRIVATE })
    chmodSync(attemptDirectory, PRIVATE)
    const plan = { object: this.name, peer: PEER, group: PEER, attemptDirectory, links }
    const trial = new Trial({ host: this.#host, plan, outward })
    const process = await trial.prove().catch(async (error: unknown) => {
      await trial.end()
      throw error
    })
    process.serve()
    void process.ended.then((reason) => this.#onEnd(process, reason))
    return process
  }

  /** Restarts the object after its process has exited, unless the process was stopped on purpose. */
  async #onEnd(process: ObjectProcess, reason: string): Promise<void> {
    const [current] = await Promise.allSettled([this.#process])
    if (this.#isClosed || current.status === 'rejected' || current.value !== process) return
    this.#init.outward.log(`${this.name} exited: ${reason}; restarting it`, {})
    this.#process = delay(RESTART_MS).then(() => this.#restart(this.#built))
    await Promise.allSettled([this.#process])
  }

  /** Restarts code that has run before. If the code now fails to start, the reason is logged. */
  async #restart(built: BuiltClass): Promise<ObjectProcess> {
    try {
      return await this.#start(built)
    } catch (error) {
      this.#init.outward.log(`${this.name} did not start: ${error}`, {})
      throw error
    }
  }
}
