/**
 * Queues the calls that are waiting for an object's process. The process is sent only slightly more calls than it
 * can start at once; this limit is called the window. The remaining calls wait in the lane. There they can still be refused,
 * they are served fairly across callers, and cancelling them costs nothing.
 *
 * Each object has two lanes: one for methods that take the object's lock, and one for concurrent methods, which must not queue
 * behind the locking methods.
 */
import { performance } from 'node:perf_hooks'
import { CallError, notExecuted } from '../../../src/errors.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import type { HostCall } from '../process-protocol/host.ts'

/** The initial window: how many calls may be sent but not yet started, until the throughput of the process has been measured. */
const FIRST_WINDOW = 64
/** The bounds of the window. A smaller window would leave the process idle between calls, and a larger window would only waste memory. */
const LEAST_WINDOW = 2
const MOST_WINDOW = 4096
/** How many milliseconds of work to queue in the process. This is enough to keep it from idling while the daemon is busy. */
const UNBEGUN_MS = 100
/** The minimum duration of a throughput sample, in milliseconds. */
const SAMPLE_MS = 50
const PAUSE_MS = 1
/** How long a measured rate stays valid after the load has dropped, in milliseconds. */
const KNOWN_MS = 1_000
/**
 * If shrinking the window lowers the rate below this fraction of the previous rate, the window grows again. Such a drop happens
 * if concurrent calls share their wait for a resource such as a disk.
 */
const KEPT_SHARE = 0.75
/** The number of samples to wait before trying a smaller window again. */
const HELD_SAMPLES = 100
/** A call is refused if its expected wait exceeds this fraction of its timeout. The margin allows for a drop in throughput. */
const WAIT_SHARE = 1 / 3
/** The time reserved for executing a call and returning its response, as a fraction of its timeout and as a minimum in milliseconds. */
const ANSWER_SHARE = 0.1
const LEAST_ANSWER_MS = 10
/** The memory limit for queued calls. Each call is counted as the size of its arguments plus an estimated overhead of `CALL_BYTES`. */
const MOST_WAITING_BYTES = 64 * 1024 * 1024
const CALL_BYTES = 1024
/** The bounds of the retry-after hint. A shorter hint would only attract more calls while the object is overloaded. */
const LEAST_RETRY_MS = 1_000
const MOST_RETRY_MS = 10_000

type EnteringCall = Pick<HostCall, 'from' | 'timeoutMs' | 'signal' | 'args'>

interface Waiting {
  /** The deadline of the call, on the lane's clock. */
  readonly endsAt: number
  readonly startsBy: number
  start(leftMs: number): void
  refuse(error: CallError): void
}

/** A caller and its queued calls, in order of arrival. */
interface Caller {
  readonly name: string
  readonly calls: Set<Waiting>
}

export class CallLane {
  readonly #object: string
  readonly #now: () => number
  readonly #callers = new Map<string, Caller>()
  /** New callers that have not had a turn yet. The most recent caller is served next. */
  readonly #fresh: Caller[] = []
  /**
   * All other callers, served round-robin. A caller stays in the set for one more round after its last call, so that it is not
   * mistaken for a new caller if it calls again.
   */
  readonly #served = new Set<Caller>()
  #waiting = 0
  #waitingBytes = 0
  /** The number of calls that were sent to the process but have not started. */
  #unbegun = 0
  #window = FIRST_WINDOW
  /** The number of calls per millisecond that the process starts when it is saturated, or 0 if that is not known yet. */
  #rate = 0
  /**
   * The rate of the previous sample. The higher of the last two samples is used, so that one slow call does not make the object
   * look overloaded.
   */
  #lastRate = 0
  /** The current sample. It is undefined while less than half of the window is in use. */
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
   * Admits a call. Returns undefined if the call can be sent now. Otherwise returns a promise that resolves with the call's
   * remaining time when its turn comes. `begun` must be called for every admitted call.
   * @throws CallError Unavailable or Cancelled
   */
  enter(call: EnteringCall): undefined | Promise<number> {
    if (this.#waiting === 0 && this.#unbegun < this.#window) {
      this.#countSent()
      return undefined
    }
    const { from = '', timeoutMs, signal, args } = call
    if (signal?.aborted) throw cancelled()
    const caller = this.#callers.get(from) ?? { name: from, calls: new Set() }
    if (this.#waitingBytes + costOf(args) > MOST_WAITING_BYTES || this.#wouldWaitTooLong(caller, timeoutMs))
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
      // Refuse the call shortly before its deadline, so that the caller sees the overload error rather than a timeout.
      const timer = setTimeout(() => waiting.refuse(this.#overload()), startMs)
      signal?.addEventListener('abort', cancel, { once: true })
      caller.calls.add(waiting)
      this.#waiting += 1
      this.#waitingBytes += costOf(args)
    })
  }

  /** Reports that the process has started a call or will never execute it. Either way, a slot in the window becomes free. */
  readonly begun = (): void => {
    this.#measure()
    this.#unbegun -= 1
    while (this.#unbegun < this.#window && this.#startNext());
  }

  /** Rejects all queued calls because the process accepts no more calls. None of them has been executed. */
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

  /** Returns whether a new call from this caller would wait too long, given the current rate and round-robin order. */
  #wouldWaitTooLong({ calls }: Caller, timeoutMs: number): boolean {
    if (this.#rate === 0 || this.#now() - this.#sampledAt > KNOWN_MS) return false
    const before = Math.min(this.#waiting, calls.size * this.#callers.size)
    return (before + this.#unbegun) / this.#rate > WAIT_SHARE * timeoutMs
  }

  #overload(): CallError {
    const drainedMs = this.#rate === 0 ? 0 : this.#waiting / this.#rate
    const retryAfterMs = Math.round(Math.min(MOST_RETRY_MS, Math.max(LEAST_RETRY_MS, drainedMs)))
    const text = `${this.#object} is overloaded: ${this.#waiting} calls are waiting for it; not executed`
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

  /**
   * Adds a started call to the throughput sample. Calls are counted only while the process is busy, so that the rate reflects
   * its capacity.
   */
  #measure(): void {
    if (!this.#isBusy) this.#sample = undefined
    if (this.#sample === undefined) return
    const now = this.#now()
    const { sinceMs, lastMs, begun } = this.#sample
    // Calls often start in batches, so end a sample only at the end of a batch.
    if (lastMs - sinceMs >= SAMPLE_MS && (now - lastMs >= PAUSE_MS || begun > 2 * this.#window)) {
      this.#sampledAt = now
      this.#fit(begun / (lastMs - sinceMs))
      this.#sample = { sinceMs: lastMs, lastMs: now, begun: 1 }
      return
    }
    this.#sample.lastMs = now
    this.#sample.begun += 1
  }

  /** Adjusts the window to the measured rate. */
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
