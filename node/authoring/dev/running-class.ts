/** One class under development (SPEC C34): its object in a process with an inspector, which changes its code and keeps its state. */
import { chmodSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { CallError } from '../../../src/errors.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import type { Encoded } from '../../encoding/encoded-value.ts'
import { ProcessHost } from '../../host/process-host.ts'
import type { HostCall, LinkPlan, ObjectProcess, Outward } from '../../host-protocol/host.ts'
import type { BuiltClass } from './built-classes.ts'

export interface RunningClassInit {
  built: BuiltClass
  /** For its state, which outlives changes of the code. */
  data: string
  /** For files of its processes. */
  work: string
  /** Port of its debugger, on the loopback. */
  inspector: number | undefined
  outward: Outward
}

const PRIVATE = 0o700
const STOP_MS = 2000
/** Before an object that ended by itself is started again. */
const RESTART_MS = 1000
export const PEER = 'dev'

export class RunningClass {
  readonly name: string
  readonly version: number
  readonly inspector: number | undefined
  readonly #init: RunningClassInit
  readonly #host: ProcessHost
  #built: BuiltClass
  /** The links that run. */
  #links: LinkPlan[]
  #process: Promise<ObjectProcess>
  /** Processes that are not ready yet. */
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
    // The code is its author's, who may want to debug it or to reach other programs, so it is not confined.
    const debugged = inspector === undefined ? {} : { inspector }
    this.#host = new ProcessHost({ directory: join(work, built.name), sandbox: 'none', ...debugged })
    this.#process = this.#start(built)
  }

  /** That of the newest code. */
  get process(): Promise<ObjectProcess> {
    return this.#process
  }

  /** Throws what kept the object from starting. */
  async started(): Promise<void> {
    await this.#process
  }

  /** The versions that it serves, the newest first. */
  get versions(): number[] {
    return this.#links.map((link) => link.version).reverse()
  }

  interfaceOf(version: number): Interface | undefined {
    return this.#links.find((link) => link.version === version)?.interface
  }

  /** Waits while the code changes. */
  async call(call: HostCall): Promise<Encoded> {
    const process = await this.#process.catch((error: Error) => {
      throw new CallError('Unavailable', `${this.name} does not run: ${error.message}`)
    })
    return await process.call(call)
  }

  /** Stops the object, and starts it with other code; if that does not start, with the code that it had. */
  async reload(built: BuiltClass): Promise<void> {
    const [before, former] = [this.#process, this.#built]
    const changed = (async () => {
      await before.then(
        (process) => process.stop(STOP_MS),
        () => undefined // reported by `reload` or `started`, when it did not start
      )
      return await this.#start(built)
    })()
    this.#built = built
    this.#process = changed
    try {
      await changed
    } catch (error) {
      this.#built = former
      this.#process = this.#start(former)
      await this.#process
      throw error
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // One that starts may take a minute, and has answered no call yet.
    if (this.#starting === 0) await Promise.allSettled([this.#process.then((process) => process.stop(STOP_MS))])
    await this.#host.close()
  }

  /** Kills its process at once. */
  kill(): void {
    this.#isClosed = true
    void this.#host.close()
  }

  /** Leaves out the oldest adapters while it does not start with them, since their versions may be retired. */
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
    // Other users of the host must not read the state, whatever the rights of the directory above are.
    mkdirSync(attemptDirectory, { recursive: true, mode: PRIVATE })
    chmodSync(attemptDirectory, PRIVATE)
    const process = await this.#host.warm(
      { object: this.name, peer: PEER, group: PEER, attemptDirectory, links },
      outward
    )
    try {
      await process.start()
      await process.health()
    } catch (error) {
      await process.kill()
      throw error
    }
    process.serve()
    void process.ended.then((reason) => this.#onEnd(process, reason))
    return process
  }

  /** Starts it again, unless it was stopped for other code. */
  async #onEnd(process: ObjectProcess, reason: string): Promise<void> {
    const [current] = await Promise.allSettled([this.#process])
    if (this.#isClosed || current.status === 'rejected' || current.value !== process) return
    this.#init.outward.log(`${this.name} has ended: ${reason}; it starts again`, {})
    const again = delay(RESTART_MS).then(() => this.#start(this.#built))
    this.#process = again
    const [outcome] = await Promise.allSettled([again])
    if (outcome.status === 'rejected') this.#init.outward.log(`${this.name} did not start: ${outcome.reason}`, {})
  }
}
