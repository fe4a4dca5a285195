/**
 * The calls of one object that wait for its process (SPEC H14). The process is given little more than it can begin at once. The rest
 * waits here, where a call can still be refused, where callers take turns, and where a cancelled one costs nothing.
 *
 * An object has two lanes: one for the methods that wait for its lock, and one for the concurrent ones, which must not wait behind
 * them.
 */
import { CallError, notExecuted } from '../../src/errors.ts'
import type { Encoded } from '../encoding/encoded-value.ts'
import type { HostCall } from '../host-protocol/host.ts'

/** Calls that the process has and did not begin, until it is known how many it can begin. */
const FIRST_WINDOW = 64
/** With fewer the process would rest between one call and the next; with more they take memory only. */
const [LEAST_WINDOW, MOST_WINDOW] = [2, 4096]
/** How long a call may lie unbegun in the process, ms: enough that it does not rest while the daemon is busy. */
const UNBEGUN_MS = 100
/** A rate is taken over this time at least, ms. */
const SAMPLE_MS = 50
const PAUSE_MS = 1
/** How long a rate counts after the load has fallen, ms. */
const KNOWN_MS = 1_000
/** Below this share of the last rate a smaller window costs throughput: the calls wait for something that they share, like a disk. */
const KEPT_SHARE = 0.75
/** Samples until a smaller window is tried again. */
const HELD_SAMPLES = 100
/** Of the time that a call has, the most that it may have to wait at the present rate, which may fall. */
const WAIT_SHARE = 1 / 3
/** Time for the execution and the way back, of the time that a call has left. */
const [ANSWER_SHARE, LEAST_ANSWER_MS] = [0.1, 10]
/** Of the calls that wait here, with an estimate for each of what it takes beside its arguments. */
const MOST_WAITING_BYTES = 64 * 1024 * 1024
const CALL_BYTES = 1024
/** A hint that is shorter would only bring more calls while the object is overloaded. */
const [LEAST_RETRY_MS, MOST_RETRY_MS] = [1_000, 10_000]

type EnteringCall = Pick<HostCall, 'from' | 'timeoutMs' | 'signal' | 'args'>

interface Waiting {
  /** In the time of the lane. */
  readonly endsAt: number
  readonly startsBy: number
  start(leftMs: number): void
  refuse(error: CallError): void
}

/** Its calls wait in their order. */
interface Caller {
  readonly name: string
  readonly calls: Set<Waiting>
}

export class CallLane {
  readonly #object: string
  readonly #now: () => number
  readonly #callers = new Map<string, Caller>()
  /** Callers that had no turn since they came; the newest has the next one. */
  readonly #fresh: Caller[] = []
  /** The others, by turns. One stays for a round after its last call, so that it is not taken for a new one. */
  readonly #served = new Set<Caller>()
  #waiting = 0
  #waitingBytes = 0
  /** Given to the process and not begun. */
  #unbegun = 0
  #window = FIRST_WINDOW
  /** Calls that the process begins in a millisecond while it is never without one; 0 until that is known. */
  #rate = 0
  /** That of the last sample. The higher of two counts: one slow call must not make an object look overloaded. */
  #lastRate = 0
  /** Since the process has had half of the window at least; undefined while it has less. */
  #sample: { sinceMs: number; lastMs: number; begun: number } | undefined
  #sampledAt = 0
  /** The rate before the window was made smaller. */
  #rateBefore = 0
  #held = 0

  constructor(object: string, now = () => performance.now()) {
    this.#object = object
    this.#now = now
  }

  /**
   * Undefined if the process can take the call now; else the time that it has left when its turn has come. `begun` must follow.
   * @throws CallError Unavailable, Cancelled
   */
  enter(call: EnteringCall): undefined | Promise<number> {
    if (this.#waiting === 0 && this.#unbegun < this.#window) {
      this.#countSent()
      return undefined
    }
    const { from = '', timeoutMs, signal, args } = call
    if (signal?.aborted) throw cancelled()
    const caller = this.#callers.get(from) ?? { name: from, calls: new Set() }
    if (this.#waitingBytes + costOf(args) > MOST_WAITING_BYTES || this.#isHopeless(caller, timeoutMs))
      throw this.#overload()
    if (!this.#callers.has(from)) {
      this.#callers.set(from, caller)
      this.#fresh.push(caller)
    }
    return this.#wait(caller, call)
  }

  #wait(caller: Caller, { timeoutMs, signal, args }: EnteringCall): Promise<number> {
    return new Promise((resolve, reject) => {
      const end = (): void => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', cancel)
        if (!caller.calls.delete(waiting)) return
        this.#waiting -= 1
        this.#waitingBytes -= costOf(args)
      }
      const now = this.#now()
      const startMs = timeoutMs - answerMs(timeoutMs)
      const waiting: Waiting = {
        endsAt: now + timeoutMs,
        startsBy: now + startMs,
        start: (leftMs) => {
          end()
          resolve(leftMs)
        },
        refuse: (error) => {
          end()
          reject(error)
        }
      }
      const cancel = (): void => waiting.refuse(cancelled())
      // Before its deadline, so that the caller hears why.
      const timer = setTimeout(() => waiting.refuse(this.#overload()), startMs)
      signal?.addEventListener('abort', cancel, { once: true })
      caller.calls.add(waiting)
      this.#waiting += 1
      this.#waitingBytes += costOf(args)
    })
  }

  /** The process began a call, or will not execute it. */
  readonly begun = (): void => {
    this.#measure()
    this.#unbegun -= 1
    while (this.#unbegun < this.#window && this.#startNext());
  }

  /** The process takes no more calls: those that wait were not executed. */
  refuseAll(error: CallError): void {
    for (const caller of this.#callers.values()) for (const waiting of [...caller.calls]) waiting.refuse(error)
  }

  #countSent(): void {
    this.#unbegun += 1
    if (this.#sample === undefined && this.#isBusy) this.#beginSample()
  }

  #startNext(): boolean {
    for (let caller = this.#nextCaller(); caller !== undefined; caller = this.#nextCaller()) {
      const [next] = caller.calls
      if (next === undefined) {
        this.#callers.delete(caller.name)
        continue
      }
      this.#served.add(caller)
      const now = this.#now()
      if (now < next.startsBy) {
        this.#countSent()
        next.start(next.endsAt - now)
        return true
      }
      next.refuse(this.#overload())
    }
    return false
  }

  #nextCaller(): Caller | undefined {
    const fresh = this.#fresh.pop()
    if (fresh !== undefined) return fresh
    const [served] = this.#served
    if (served !== undefined) this.#served.delete(served)
    return served
  }

  /** Whether a call cannot be answered in time at the present rate, if callers go on to take turns. */
  #isHopeless({ calls }: Caller, timeoutMs: number): boolean {
    if (this.#rate === 0 || this.#now() - this.#sampledAt > KNOWN_MS) return false
    const before = Math.min(this.#waiting, calls.size * this.#callers.size)
    return (before + this.#unbegun) / this.#rate > WAIT_SHARE * timeoutMs
  }

  #overload(): CallError {
    const drainedMs = this.#rate === 0 ? 0 : this.#waiting / this.#rate
    const retryAfterMs = Math.round(Math.min(MOST_RETRY_MS, Math.max(LEAST_RETRY_MS, drainedMs)))
    const text = `${this.#object} is overloaded: ${this.#waiting} calls wait for it; not executed`
    return new CallError('Unavailable', text, { retryAfterMs })
  }

  get #isBusy(): boolean {
    return 2 * this.#unbegun >= this.#window
  }

  #beginSample(): void {
    const now = this.#now()
    if (now - this.#sampledAt > KNOWN_MS) this.#lastRate = 0
    this.#sample = { sinceMs: now, lastMs: now, begun: 0 }
  }

  /** Counts a call that the process begins while it has enough of them, so that their number tells what it can do. */
  #measure(): void {
    if (!this.#isBusy) this.#sample = undefined
    if (this.#sample === undefined) return
    const now = this.#now()
    const { sinceMs, lastMs, begun } = this.#sample
    // Calls often begin in batches: a sample ends with one.
    if (lastMs - sinceMs >= SAMPLE_MS && (now - lastMs >= PAUSE_MS || begun > 2 * this.#window)) {
      this.#sampledAt = now
      this.#fit(begun / (lastMs - sinceMs))
      this.#sample = { sinceMs: lastMs, lastMs: now, begun: 1 }
      return
    }
    this.#sample.lastMs = now
    this.#sample.begun += 1
  }

  /** Fits the window to the rate. */
  #fit(sampled: number): void {
    const last = this.#lastRate
    this.#lastRate = sampled
    if (last === 0) return
    const rate = Math.max(sampled, last)
    this.#rate = rate
    if (this.#held > 0) this.#held -= 1
    if (this.#rateBefore > 0 && sampled < KEPT_SHARE * this.#rateBefore) {
      this.#window = Math.min(MOST_WINDOW, this.#window * 4)
      this.#held = HELD_SAMPLES
      this.#rateBefore = 0
      return
    }
    this.#rateBefore = 0
    const fitting = Math.ceil(rate * UNBEGUN_MS)
    if (fitting > this.#window) this.#window = Math.min(MOST_WINDOW, fitting)
    else if (2 * fitting < this.#window && this.#held === 0) {
      this.#rateBefore = rate
      this.#window = Math.max(LEAST_WINDOW, fitting)
    }
  }
}

const costOf = (args: Encoded): number => CALL_BYTES + args.bytes.byteLength

const cancelled = (): CallError => notExecuted('Cancelled', 'cancelled by its caller; not executed')

const answerMs = (leftMs: number): number => Math.max(LEAST_ANSWER_MS, ANSWER_SHARE * leftMs)
