/**
 * The simulated clock that the code under check sees. Time stands still until a history advances the clock. Any
 * timers that become due then fire immediately and in order. While a timer's callback runs, the clock shows that timer's due
 * time.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import type { TimerOptions } from 'node:timers'
import timers from 'node:timers'
import promises from 'node:timers/promises'
import { promisify } from 'node:util'
import type { CodeProcess, GroupClock } from '../../../src/spec/stages/group-stage.ts'

/** Every history starts at this time, so that a history can be replayed even if it depends on the hour or the day. */
const START_TIME_MS = Date.parse('2026-07-01T07:00:00Z')
/** If one call reads the clock more often than this, the clock starts to advance, so that a busy-wait loop terminates. */
const MAX_READS = 1_000
/**
 * The maximum number of timers that fire at their exact time during one advance of the clock. Without a limit, a one-second
 * interval would fire millions of times in a simulated month.
 */
const EXACT_RUNS = 64
/** Once `EXACT_RUNS` is exceeded, each interval or newly set timer skips ahead by this fraction of the remaining time. */
const SKIPPED_SHARE = 0.25

/** A timeout up to this delay may be one that renews itself. A longer one is taken for an expiry. */
const PERIODIC_MS = 60_000

interface Timer {
  dueMs: number
  delayMs: number
  isInterval: boolean
  run(): void
  /** Cancels the real Node timer that backs this simulated timer. */
  cancel(): void
  owner: CodeProcess | undefined
}

/** The simulated time, or undefined while the code sees the real clock. */
let present: { nowMs: number; looks: number } | undefined
/** The call of `elapse` that is in progress, if any. */
let passing: { endMs: number; runs: number } | undefined
const waiting = new Map<unknown, Timer>()
const owners = new AsyncLocalStorage<CodeProcess>()
const ended = new WeakSet<CodeProcess>()

/** Whether the running code belongs to a simulated process that has exited. */
export const hasProcessEnded = (): boolean => ended.has(owners.getStore()!)

/** Returns the simulated time, or undefined if the code sees the real clock. */
export function codeTime(): number | undefined {
  codeClock.isRead = true
  if (present === undefined) return undefined
  present.looks += 1
  if (present.looks > MAX_READS) present.nowMs += 1
  return present.nowMs
}

/** Resolves when all pending promise callbacks have run. No real timer fires in the meantime. */
async function idle(): Promise<void> {
  // A `nextTick` callback runs after all microtasks only if it was scheduled from a microtask.
  await undefined
  await new Promise((resolve) => process.nextTick(resolve))
}

export const codeClock: GroupClock = {
  begin(): void {
    present ??= { nowMs: START_TIME_MS, looks: 0 }
    cancel(() => true)
  },
  tick(): void {
    present = { nowMs: (present?.nowMs ?? START_TIME_MS) + 1, looks: 0 }
  },
  async elapse(ms: number): Promise<void> {
    const step = { endMs: (present?.nowMs ?? START_TIME_MS) + ms, runs: 0 }
    passing = step
    try {
      for (let next = firstDue(step.endMs); next !== undefined; next = firstDue(step.endMs)) {
        step.runs += 1
        present = { nowMs: next[1].dueMs, looks: 0 }
        fire(...next)
        await idle()
      }
    } finally {
      passing = undefined
    }
    present = { nowMs: step.endMs, looks: 0 }
  },
  async hurry(mostMs: number): Promise<void> {
    present!.looks = 0
    for (const [key, timer] of [...waiting]) if (timer.delayMs <= mostMs && waiting.has(key)) fire(key, timer)
    await idle()
  },
  spawn(): CodeProcess {
    const spawned: CodeProcess = {
      run: (code) => scope.runInAsyncScope(code),
      end: () => {
        ended.add(spawned)
        cancel(({ owner }) => owner === spawned)
      }
    }
    const scope = owners.run(spawned, () => new AsyncResource('CodeProcess'))
    return spawned
  },
  release(): void {
    present = undefined
    cancel(() => true)
  },
  isRead: false
}

/**
 * Moves the clock ahead at once, and fires each timer that is due once, as a process does after it was suspended. The cost does not
 * depend on the length of the jump or of the intervals.
 * @param isEager whether the periodic timers fire even if they are not due
 */
export async function jump(ms: number, isEager = false): Promise<void> {
  const nowMs = present!.nowMs + ms
  const isEarly = ({ isInterval, delayMs }: Timer): boolean => isEager && (isInterval || delayMs <= PERIODIC_MS)
  const due = [...waiting]
    .filter(([, timer]) => timer.dueMs <= nowMs || isEarly(timer))
    .sort(([, a], [, b]) => a.dueMs - b.dueMs)
  present = { nowMs, looks: 0 }
  for (const [key, timer] of due) {
    // As in a real process, an error that the callback throws is uncaught.
    queueMicrotask(() => waiting.has(key) && fire(key, timer))
    await idle()
  }
}

export const findLongestTimerMs = (): number => Math.max(0, ...[...waiting.values()].map(({ delayMs }) => delayMs))

function firstDue(endMs: number): [unknown, Timer] | undefined {
  let first: [unknown, Timer] | undefined
  for (const entry of waiting)
    if (entry[1].dueMs <= endMs && entry[1].dueMs < (first?.[1].dueMs ?? Infinity)) first = entry
  return first
}

function fire(key: unknown, timer: Timer): void {
  if (timer.isInterval) timer.dueMs = dueAfter(timer.delayMs)
  else {
    waiting.delete(key)
    timer.cancel()
  }
  if (timer.owner === undefined) timer.run()
  else timer.owner.run(timer.run)
}

/** Cancels the matching timers. Their real timers are cancelled too, so that they cannot fire after their process has stopped. */
function cancel(isEnded: (timer: Timer) => boolean): void {
  for (const [key, timer] of waiting) {
    if (!isEnded(timer)) continue
    waiting.delete(key)
    timer.cancel()
  }
}

function dueAfter(delayMs: number): number {
  const { nowMs } = present!
  const skippedMs = passing === undefined || passing.runs <= EXACT_RUNS ? 0 : (passing.endMs - nowMs) * SKIPPED_SHARE
  return nowMs + delayMs * Math.max(1, Math.floor(skippedMs / delayMs))
}

function note(key: unknown, ms: unknown, timer: Pick<Timer, 'isInterval' | 'run' | 'cancel'>): void {
  codeClock.isRead = true
  if (present === undefined) return
  if (hasProcessEnded()) return timer.cancel()
  const delayMs = Math.max(1, Math.trunc(Number(ms)) || 1)
  waiting.set(key, { ...timer, dueMs: dueAfter(delayMs), delayMs, owner: owners.getStore() })
}

type Callback = (...args: unknown[]) => void

/** The longest delay that a Node timer supports. */
const NEVER_MS = 2 ** 31 - 1
let isDetached = false

/** Makes the code's timers fire only when the simulated clock advances, so that a run does not depend on the speed of the machine. */
export function detachTimers(): void {
  isDetached = true
}

const machineDelay = (ms: number | undefined): number | undefined =>
  isDetached && present !== undefined ? NEVER_MS : ms

/** Replaces Node's timer functions. Each simulated timer is backed by a real timer, because a call may be waiting for the timer to fire. */
export function interceptTimers(): void {
  const { setTimeout, setInterval, clearTimeout, clearInterval } = timers
  const once = (callback: Callback, ms?: number, ...args: unknown[]) => {
    const run = () => {
      waiting.delete(timer)
      callback(...args)
    }
    const timer = setTimeout(run, machineDelay(ms))
    note(timer, ms, { isInterval: false, run, cancel: () => clearTimeout(timer) })
    return timer
  }
  const often = (callback: Callback, ms?: number, ...args: unknown[]) => {
    const timer = setInterval(callback, machineDelay(ms), ...args)
    note(timer, ms, { isInterval: true, run: () => callback(...args), cancel: () => clearInterval(timer) })
    return timer
  }
  const ending = (end: (timer: any) => void) => (timer: unknown) => {
    waiting.delete(timer)
    end(timer)
  }
  const wait = sleeping(promises.setTimeout)
  const replaced = {
    setTimeout: Object.defineProperty(once, promisify.custom, { value: wait }),
    setInterval: often,
    clearTimeout: ending(clearTimeout),
    clearInterval: ending(clearInterval)
  }
  Object.assign(globalThis, replaced)
  Object.assign(timers, replaced)
  Object.assign(promises, { setTimeout: wait, setInterval: repeating(wait) })
  Object.assign(promises.scheduler, { wait: (ms: number, options?: TimerOptions) => wait(ms, undefined, options) })
  syncBuiltinESMExports()
}

type Sleep = <Value>(ms?: number, value?: Value, options?: TimerOptions) => Promise<Value>

/**
 * Wraps the promise-based `setTimeout` so that it also resolves when the simulated time is reached. If the simulated process
 * stops first, the promise never settles.
 */
const sleeping =
  (original: typeof promises.setTimeout): Sleep =>
  async (ms, value, options = {}) => {
    const own = new AbortController()
    const { promise, resolve, reject } = Promise.withResolvers<any>()
    note(own, ms, { isInterval: false, run: () => resolve(value), cancel: () => own.abort() })
    const signal = options.signal === undefined ? own.signal : AbortSignal.any([options.signal, own.signal])
    original(machineDelay(ms), value, { ...options, signal }).then(
      resolve,
      (error) => own.signal.aborted || reject(error)
    )
    return await promise.finally(() => waiting.delete(own))
  }

const repeating = (wait: Sleep) =>
  async function* <Value>(ms?: number, value?: Value, options?: TimerOptions) {
    while (true) yield await wait(ms, value, options)
  }
