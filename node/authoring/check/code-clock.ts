/**
 * Time as the code under check sees it (SPEC Q37): it stands still, and goes on when the history says so. Timers that are due then run
 * at once, each at its own time.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import type { TimerOptions } from 'node:timers'
import timers from 'node:timers'
import promises from 'node:timers/promises'
import { promisify } from 'node:util'
import type { CodeProcess, GroupClock } from '../../../src/spec/group-stage.ts'

/** Every history begins at this time, so that one which depends on the hour or the day can be played again. */
const BEGINNING_MS = Date.parse('2026-07-01T07:00:00Z')
/** After so many looks in one call time goes on, so that code which waits for a time comes to it. */
const MAX_LOOKS = 1_000
/** Timers that run at their exact time in one clock step. A timer of a second would run millions of times in a month. */
const EXACT_RUNS = 64
/** After these, intervals and timers that are set anew skip this share of the time that is left. */
const SKIPPED_SHARE = 0.25

interface Timer {
  dueMs: number
  delayMs: number
  isInterval: boolean
  run(): void
  /** Ends the timer of node that stands beside it. */
  cancel(): void
  owner: CodeProcess | undefined
}

/** Undefined while the code has the time of the machine. */
let present: { nowMs: number; looks: number } | undefined
/** The clock step that runs. */
let passing: { endMs: number; runs: number } | undefined
const waiting = new Map<unknown, Timer>()
const owners = new AsyncLocalStorage<CodeProcess>()

/** The present of the code, if it is not that of the machine. */
export function codeTime(): number | undefined {
  codeClock.isRead = true
  if (present === undefined) return undefined
  present.looks += 1
  if (present.looks > MAX_LOOKS) present.nowMs += 1
  return present.nowMs
}

/** Resolves when no promise has anything left to run. No timer of the machine runs meanwhile. */
async function idle(): Promise<void> {
  // Only a tick that is asked for in a microtask comes after all others of them.
  await undefined
  await new Promise((resolve) => process.nextTick(resolve))
}

export const codeClock: GroupClock = {
  begin(): void {
    present ??= { nowMs: BEGINNING_MS, looks: 0 }
    cancel(() => true)
  },
  tick(): void {
    present = { nowMs: (present?.nowMs ?? BEGINNING_MS) + 1, looks: 0 }
  },
  async elapse(ms: number): Promise<void> {
    const step = { endMs: (present?.nowMs ?? BEGINNING_MS) + ms, runs: 0 }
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
      end: () => cancel(({ owner }) => owner === spawned)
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

/** Timers of a process that has ended must not run by the time of the machine either. */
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
  const delayMs = Math.max(1, Math.trunc(Number(ms)) || 1)
  waiting.set(key, { ...timer, dueMs: dueAfter(delayMs), delayMs, owner: owners.getStore() })
}

type Callback = (...args: unknown[]) => void

/** The longest delay of a timer of node. */
const NEVER_MS = 2 ** 31 - 1
let isDetached = false

/** From now on, timers of the code run only when its own clock moves. A run then does not depend on the speed of the machine. */
export function detachTimers(): void {
  isDetached = true
}

const machineDelay = (ms: number | undefined): number | undefined =>
  isDetached && present !== undefined ? NEVER_MS : ms

/** Replaces the timers of node. They also run by the time of the machine, since a call may wait for one. */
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

/** A promise that is also fulfilled when the time of the code has come. That of a process which has ended never settles. */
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
