/**
 * Tracks which code of a chain is running and what it is allowed to do (SPEC V6).
 *
 * An operation is one external call, including all nested calls that it causes. A call context covers one invocation of a
 * method or hook (such as `start` or `intercept`) on one link. It is propagated across awaits, so that `context.delegate` and
 * `context.state` know which invocation is using them.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { CallSource } from './author-api.ts'
import type { CallTicket } from './chain-interface.ts'

/**
 * What the running code may change.
 * - `look`: nothing.
 * - `set-up`: the link's own state.
 * - `change`: the link's own state and its delegate.
 */
export type Permission = 'look' | 'set-up' | 'change'

/** An external call to the chain, including all nested calls that it causes. */
export interface Operation {
  readonly callId: string | undefined
  /** The called method, or undefined for the chain's own work. */
  readonly method: string | undefined
  /** Returns the number of milliseconds until the caller's timeout. */
  readonly leftMs: () => number
  /** The number of outgoing calls made so far. It is used to derive call ids that stay the same when the operation is retried. */
  outward: number
  /** The place in the order of calls (`call-order.ts`). A call from outside gets it only once it waits for something. */
  position: string | undefined
  isFromRehearsal: boolean | undefined
  /** The number of savepoints that this operation has open. */
  depth: number
  /** `waiting` means that no code has run yet. `ended` means that the code has finished and only the commit remains. */
  stage: 'waiting' | 'running' | 'ended'
  /** Whether the host has aborted the operation. Its code may still be running, but can no longer change the state. */
  cut: boolean
  /** Connects the operation to its caller, if the host can cancel calls. */
  ticket: CallTicket | undefined
  /** The error of a wait that was refused because too many calls are waiting. */
  overload: Error | undefined
}

/** The link that owns the running code. To find out whether it is the owner, a link compares this object with itself by identity. */
interface CodeOwner {
  readonly title: string
}

export function newOperation(callId?: string, leftMs = () => Number.POSITIVE_INFINITY, method?: string): Operation {
  return {
    callId,
    method,
    leftMs,
    outward: 0,
    position: undefined,
    isFromRehearsal: undefined,
    depth: 0,
    stage: 'waiting',
    cut: false,
    ticket: undefined,
    overload: undefined
  }
}

/**
 * One invocation of a method or hook on one link. It does not end until all delegate calls that it started have finished. After
 * it has ended, the code counts as background work and cannot write state.
 */
export class CallContext {
  /** The link whose code is running. */
  readonly link: CodeOwner
  readonly operation: Operation
  readonly permission: Permission
  /** Whether this operation holds this object's lock. */
  readonly holds: boolean
  /** Whether this operation holds the lock of any object. If so, it may call only concurrent methods, since other calls could deadlock. */
  readonly held: boolean
  /** The value of `context.caller`, or undefined if the object's own code or the chain has made the call. */
  readonly source: CallSource | undefined
  ended = false
  /** Whether the code has called its delegate. */
  hasDelegated = false
  #tail: Promise<unknown> | null = null

  constructor(
    link: CodeOwner,
    operation: Operation,
    permission: Permission,
    holds: boolean,
    held: boolean,
    source?: CallSource
  ) {
    this.link = link
    this.operation = operation
    this.permission = permission
    this.holds = holds
    this.held = held
    this.source = source
  }

  /** Runs this context's delegate calls one at a time, because their savepoints must nest. */
  inOrder<T>(run: () => Promise<T> | T): Promise<T> | T {
    const result = this.#tail === null ? run() : this.#tail.then(run)
    if (!(result instanceof Promise)) return result
    const rest = () => {
      if (this.#tail === tail) this.#tail = null
    }
    const tail: Promise<void> = result.then(rest, rest)
    this.#tail = tail
    return result
  }

  /** Ends the context and returns true, unless a delegate call is still running. In that case, use `end` to wait for it. */
  endsAtOnce(): boolean {
    this.ended = this.#tail === null
    return this.ended
  }

  /**
   * Waits for the remaining delegate calls and ends the context. A call that the code did not await is still part of the
   * operation, and must finish while the lock is held.
   */
  async end(): Promise<void> {
    for (let tail = this.#tail; tail !== null; tail = this.#tail === tail ? null : this.#tail) await tail
    this.ended = true
  }
}

const frames = new AsyncLocalStorage<CallContext>()

/** Returns the context of the running code, or undefined for background work, such as a timer that fires after the call has finished. */
export function currentContext(): CallContext | undefined {
  const frame = frames.getStore()
  return frame === undefined || frame.ended || frame.operation.cut ? undefined : frame
}

/**
 * Runs code in a context and waits for its delegate calls. A synchronous result is returned synchronously, because creating
 * promises at every layer of every link would cost more than most methods do.
 */
export function runInContext<T>(frame: CallContext, code: () => Promise<T> | T): Promise<T> | T {
  let answer: Promise<T> | T
  try {
    answer = frames.run(frame, code)
  } catch (error) {
    answer = Promise.reject(error)
  }
  return isPromise(answer) || !frame.endsAtOnce() ? ended(frame, answer) : answer
}

function ended<T>(frame: CallContext, answer: Promise<T> | T): Promise<T> {
  return Promise.resolve(answer).then(
    (value) => (frame.endsAtOnce() ? value : frame.end().then(() => value)),
    async (error) => {
      if (!frame.endsAtOnce()) await frame.end()
      throw error
    }
  )
}

/** Accepts any thenable, since hosted code may use a promise library. */
const isPromise = (value: unknown): boolean =>
  typeof value === 'object' && value !== null && typeof (value as PromiseLike<unknown>).then === 'function'
