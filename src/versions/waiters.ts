/** Lets concurrent methods wait for a change of the state (SPEC V20). */
import { CallError } from '../errors.ts'
import type { ChainComponents } from './chain-interface.ts'
import { ChangeIndex } from './change-index.ts'
import type { GroupCommit } from './group-commit.ts'
import type { Link } from './link.ts'
import { currentContext, type Operation } from './nested-calls.ts'
import type { ObjectLock } from './object-lock.ts'
import { checkWait, type HostWaitOptions, isFound, STORED_PREFIXES } from './wait-options.ts'

/** The maximum number of waits of one object. It is a quarter of the connections that a gateway accepts. */
export const MAX_WAITERS = 2048
/** The number of waiters that are woken in one turn of the event loop, so that other calls can run in between. */
const WOKEN_AT_ONCE = 64
/** A wait ends before its call's deadline, by this share of the remaining time and by at most `MOST_RESERVE_MS`. */
const RESERVE_SHARE = 0.2
const MOST_RESERVE_MS = 1000
/** The longest delay that a timer supports. */
const LONGEST_MS = 2 ** 31 - 1
const RETRY_AFTER_MS = 1000

export interface WaitersComponents extends Pick<ChainComponents, 'defer' | 'after' | 'skipsWaits'> {
  lock: ObjectLock
  commits: GroupCommit
}

/** One invocation of `waitFor`. */
class Waiter {
  readonly link: Link
  /** Whether a change has been committed since the last check began. */
  isChanged = false
  isOver = false
  #resume: (() => void) | undefined

  constructor(link: Link) {
    this.link = link
  }

  /** Resolves once there is a change or the wait is over. */
  async pause(): Promise<void> {
    if (this.isChanged || this.isOver) return
    await new Promise<void>((resume) => {
      this.#resume = resume
    })
  }

  wake(): void {
    this.isChanged = true
    this.#resume?.()
  }

  readonly end = (): void => {
    this.isOver = true
    this.#resume?.()
  }
}

/**
 * The waits of one chain. A waiter is registered before its first check, and checks again after each commit that wrote a
 * matching key, so it misses no change. A check may run without need, for example after a write that was rolled back.
 */
export class Waiters {
  readonly #components: WaitersComponents
  readonly #all = new Set<Waiter>()
  readonly #index = new ChangeIndex<Waiter>()
  /** The groups of waiters that the open transaction concerns. */
  readonly #written = new Set<ReadonlySet<Waiter>>()
  /** The waiters whose change has been committed or whose link is draining, in the order in which they are woken. */
  readonly #due = new Set<Waiter>()
  #isWaking = false

  constructor(components: WaitersComponents) {
    this.#components = components
  }

  /** Implements `context.waitFor` for the code of a link. */
  async wait(link: Link, check: () => unknown, options: HostWaitOptions): Promise<unknown> {
    checkWait(check, options)
    const operation = findWaitingOperation(link)
    const waitMs = this.#limitTime(options.timeoutMs, operation)
    const isRefused = this.#all.size >= MAX_WAITERS || operation.ticket?.mayWait === false
    if (waitMs > 0 && !isRefused && !link.draining.aborted)
      return await this.#watch(new Waiter(link), check, { prefixes: storedPrefixes(link, options), waitMs, operation })
    const value = await this.#check(check)
    if (isFound(value)) return value
    if (waitMs > 0 && !link.draining.aborted) {
      const text = `too many calls are waiting for changes of ${link.className}; try again later`
      operation.overload = new CallError('Unavailable', text, { retryAfterMs: RETRY_AFTER_MS })
      throw operation.overload
    }
    operation.ticket?.wait?.()
    // A method that waits in a loop must not block the event loop.
    await this.#nextTurn()
    return undefined
  }

  /** Notes a write of the open transaction. @param isCurrent whether it went to the current object's part of the store */
  noteWrite(key: string, isCurrent: boolean): void {
    if (this.#all.size === 0) return
    const wasEmpty = this.#written.size === 0
    const groups = isCurrent ? this.#index.find(key) : [this.#index.findUnlimited()]
    for (const group of groups) if (group !== undefined) this.#written.add(group)
    if (!wasEmpty || this.#written.size === 0) return
    this.#components.commits.afterCommit(() => {
      for (const group of this.#written) for (const waiter of group) this.#due.add(waiter)
      this.#written.clear()
      if (!this.#isWaking) this.#wakeSome()
    })
  }

  /** Ends the waits of the links that have begun to drain. */
  endDraining(): void {
    for (const waiter of this.#all) {
      if (!waiter.link.draining.aborted) continue
      waiter.isOver = true
      this.#due.add(waiter)
    }
    if (!this.#isWaking) this.#wakeSome()
  }

  /** Resolves in a turn of the event loop after the last due waiter has been woken. */
  async settle(): Promise<void> {
    do await this.#nextTurn()
    while (this.#isWaking)
    await this.#nextTurn()
  }

  #nextTurn(): Promise<void> {
    return new Promise((resolve) => this.#components.defer(resolve))
  }

  #wakeSome(): void {
    let left = WOKEN_AT_ONCE
    for (const waiter of this.#due) {
      if (left-- === 0) break
      this.#due.delete(waiter)
      waiter.wake()
    }
    this.#isWaking = this.#due.size > 0
    if (this.#isWaking) this.#components.defer(() => this.#wakeSome())
  }

  #limitTime(timeoutMs: number, operation: Operation): number {
    if (this.#components.skipsWaits === true || operation.ticket?.cancelled === true) return 0
    const leftMs = operation.leftMs()
    return Math.min(timeoutMs, LONGEST_MS, leftMs - Math.min(MOST_RESERVE_MS, RESERVE_SHARE * leftMs))
  }

  async #watch(waiter: Waiter, check: () => unknown, { prefixes, waitMs, operation }: Watch): Promise<unknown> {
    const { ticket } = operation
    this.#all.add(waiter)
    for (const prefix of prefixes) this.#index.add(prefix, waiter)
    const cancelTimer = this.#components.after(waitMs, waiter.end)
    const stopListening = ticket?.onCancel?.(waiter.end)
    try {
      do {
        waiter.isChanged = false
        const value = await this.#check(check)
        if (isFound(value)) return value
        ticket?.wait?.()
        await waiter.pause()
      } while (!waiter.isOver)
      return undefined
    } finally {
      stopListening?.()
      cancelTimer()
      for (const prefix of prefixes) this.#index.remove(prefix, waiter)
      this.#due.delete(waiter)
      this.#all.delete(waiter)
    }
  }

  /**
   * Begins a check under the shared lock, so that it sees no write of an unfinished mutator. The lock is not held across an
   * `await`, because the check may call a method that needs it. What the check has found is durable when this resolves.
   */
  async #check(check: () => unknown): Promise<unknown> {
    const { lock, commits } = this.#components
    const acquired = lock.acquire('shared')
    if (acquired !== undefined) await acquired
    let result: unknown
    try {
      result = check()
    } finally {
      lock.release('shared')
    }
    const value = await result
    if (isFound(value)) await commits.pending
    return value
  }
}

interface Watch {
  prefixes: readonly string[]
  waitMs: number
  operation: Operation
}

/** Returns the operation of the running code. @throws Error if that code may not wait */
function findWaitingOperation({ title }: Link): Operation {
  const frame = currentContext()
  if (frame === undefined)
    throw new Error(`${title} may not wait now, because no call is running; wait only in a concurrent method`)
  if (frame.held)
    throw new CallError(
      'WouldBlock',
      `${title} may not wait while a lock is held; declare the waiting method and its callers with "concurrent: true" in "static methods"`
    )
  if (frame.operation.leftMs() <= 0)
    throw new CallError('DeadlineExceeded', 'the call has timed out, so it cannot wait')
  return frame.operation
}

/**
 * Only a form says how the keys of an adapter relate to the stored keys, and a replicated class stores its entries under keys
 * of its own. Without that knowledge, every change causes a check.
 */
function storedPrefixes(link: Link, options: HostWaitOptions): readonly string[] {
  const hasStoredKeys = link.role === 'current' && !('replicaVote' in link.interface.methods)
  return options[STORED_PREFIXES] ?? [hasStoredKeys ? options.prefix : '']
}
