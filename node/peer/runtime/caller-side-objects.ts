/**
 * Runs simulation objects inside the process of the object that calls them, which saves a round trip through another
 * process. The daemon places a simulation object here only after it has run in one of the daemon's own processes. Any call that
 * cannot take this shortcut goes through the daemon as usual.
 */
import { CallError } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import type { CallerSideLinks, DelegateCall } from '../../../src/versions/caller-side-links.ts'
import type { OutwardCall } from '../../../src/versions/chain-interface.ts'
import { APPLICATION_ERRORS } from '../../../src/versions/placement.ts'
import { countdown, within } from '../process-protocol/deadlines.ts'
import type { CallerSidePlan } from '../process-protocol/host.ts'
import { makeCallerSideLinks, type RuntimeOutward } from './object-runtime.ts'

/** How long to bypass the simulation objects for a callee that serves the requested version itself, in milliseconds. */
const DIRECT_MS = 10_000
/** The maximum number of callees that are remembered as serving the requested version themselves. */
const MAX_DIRECT = 1_000

interface Placed {
  readonly plan: CallerSidePlan
  readonly links: CallerSideLinks
}

interface Run {
  readonly call: OutwardCall
  readonly delegate: CallerSidePlan['delegate']
  sent: boolean
  /** The error of the delegate call, if that error also fails the original call. */
  failure: CallError | undefined
}

/**
 * The simulation objects placed in this process. Only stateless methods run here, and a call is retried through the daemon only
 * if it was certainly not executed.
 */
export class CallerSideObjects {
  readonly #outward: Pick<RuntimeOutward, 'call' | 'log'>
  readonly #placed = new Map<string, Placed>()
  readonly #runs = new Map<number, Run>()
  /** Methods that are declared stateless but have turned out to use state. */
  readonly #refuted = new Set<string>()
  /**
   * Maps each target that serves the requested version itself to the time until which it is called directly. This is tracked
   * per target, because targets may serve different versions during a rollout.
   */
  readonly #direct = new Map<string, number>()
  #lastRun = 0

  constructor(outward: Pick<RuntimeOutward, 'call' | 'log'>) {
    this.#outward = outward
  }

  /** Imports and constructs the simulation objects. */
  async add(plan: CallerSidePlan): Promise<void> {
    const { log } = this.#outward
    const links = await makeCallerSideLinks(plan, { log, delegate: (call) => this.#delegate(call) })
    const { className, version } = plan.links.at(-1)!
    this.#placed.set(keyOf(className, version), { plan, links })
  }

  /** Calls an object on another node, through simulation objects in this process if there are any for that class and version. */
  async call(call: OutwardCall): Promise<Value> {
    const key = keyOf(call.class, call.version)
    const placed = this.#placed.get(key)
    if (placed === undefined || !isStateless(placed.plan, call.method)) return this.#outward.call(call)
    const claim = `${key} ${call.method}`
    const target = `${key} ${JSON.stringify(call.to)}`
    if (this.#refuted.has(claim) || performance.now() < (this.#direct.get(target) ?? 0)) return this.#outward.call(call)
    const leftMs = countdown(call.timeoutMs)
    const run: Run = { call, delegate: placed.plan.delegate, sent: false, failure: undefined }
    try {
      return await this.#run(placed, run, leftMs)
    } catch (error) {
      const { failure = error, sent } = run
      const { name } = failure as Error
      if (name === 'NotStateless') this.#refuted.add(claim)
      // Only the daemon counts the failures of adapters (SPEC S68), so it gets the next calls, until it places the adapter again.
      if (failure instanceof CallError && failure.adapter?.isAtFault === true) this.#placed.delete(key)
      // These errors mean that the call was not executed: the callee now serves other versions, or the code is not stateless.
      // The call is then retried through the daemon.
      const isRefused = name === 'Misplaced' || name === 'Retired' || (name === 'NotStateless' && !sent)
      if (!isRefused) throw failure
      if (name === 'Misplaced') this.#callDirectly(target)
      if (name === 'Retired') this.#placed.delete(key)
      return this.#outward.call({ ...call, timeoutMs: Math.max(1, leftMs()) })
    }
  }

  #callDirectly(target: string): void {
    if (this.#direct.size >= MAX_DIRECT) this.#direct.clear()
    this.#direct.set(target, performance.now() + DIRECT_MS)
  }

  async #run({ links }: Placed, run: Run, leftMs: () => number): Promise<Value> {
    const { method, args, callId, held, timeoutMs } = run.call
    const number = ++this.#lastRun
    this.#runs.set(number, run)
    const late = () => {
      const text = `${method}: no response within ${exactDuration(Math.round(timeoutMs))}; it may have been executed`
      return new CallError('DeadlineExceeded', text)
    }
    try {
      const answer = links.call({ run: number, method, args, callId, held, leftMs })
      const value = await within(answer, timeoutMs, late)
      if (run.failure !== undefined) throw run.failure
      return value
    } finally {
      this.#runs.delete(number)
    }
  }

  /** Sends a run's only delegate call to the object that the original call was addressed to. */
  async #delegate({ run: number, method, args, timeoutMs }: DelegateCall): Promise<Value> {
    const run = this.#runs.get(number)
    if (run === undefined) throw new CallError('Cancelled', 'the call that made this nested call has already finished')
    const { call, delegate } = run
    run.sent = true
    try {
      return await this.#outward.call({
        ...call,
        ...{ class: delegate.className, version: delegate.version, method, args, timeoutMs, simulates: call.version }
      })
    } catch (error) {
      if (error instanceof CallError && !APPLICATION_ERRORS.has(error.name)) run.failure = error
      throw error
    }
  }
}

const keyOf = (className: string, version: number): string => `${className} ${version}`

/** Returns whether the method is stateless. A link without code only forwards calls, so all of its methods are stateless. */
function isStateless({ links }: CallerSidePlan, method: string): boolean {
  const { module, interface: type } = links.at(-1)!
  return module === null ? Object.hasOwn(type.methods, method) : type.methods[method]?.stateless === true
}
