/**
 * Makes random numbers and time deterministic. A transform function may generate ids or timestamps. Under the same
 * conditions it generates the same values again, so any remaining difference between two runs is a bug in the function.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { Generator } from '../../../src/prng.ts'
import { codeTime, interceptTimers } from './code-clock.ts'

interface Conditions {
  draws: Generator
  /** The current time. It advances on every read, so that a busy-wait loop terminates. */
  nowMs: number
}

let conditions: Conditions | undefined
let isIntercepting = false
const BEGAN_MS = Date.now()

/**
 * Calls `run` with random numbers and times that are the same on every run with this seed. Calls must not overlap. Code that
 * was loaded before `interceptChance` may still see the real functions.
 */
export async function repeatably<Result>(run: () => Promise<Result>, seed = 1): Promise<Result> {
  interceptChance()
  conditions = { draws: new Generator(seed), nowMs: BEGAN_MS }
  try {
    return await run()
  } finally {
    conditions = undefined
  }
}

function now(original: () => number): number {
  // If the history uses the simulated clock, the transform function must see that clock too, because it may drop expired
  // entries.
  const standing = codeTime()
  if (standing !== undefined || conditions === undefined) return standing ?? original()
  conditions.nowMs += 1
  return conditions.nowMs
}

/** Replaces Node's sources of randomness and time. This affects code that is loaded afterwards. */
export function interceptChance(): void {
  if (isIntercepting) return
  isIntercepting = true
  const clock = Date.now
  const random = Math.random
  Date.now = () => now(clock)
  Math.random = () => conditions?.draws.fraction() ?? random()
  globalThis.Date = new Proxy(Date, {
    construct: (target, args, made) => Reflect.construct(target, args.length === 0 ? [now(clock)] : args, made)
  })
  interceptTimers()
  interceptRandom()
}

function fill<View extends ArrayBufferView>(view: View): View {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength)
  for (let at = 0; at < bytes.length; at++) bytes[at] = conditions!.draws.below(256)
  return view
}

/** Replaces the random functions of `node:crypto` and `globalThis.crypto`. */
function interceptRandom(): void {
  const bytesOf = (length: number) => fill(Buffer.alloc(length))
  const uuid = (): string => {
    const hex = bytesOf(16).toString('hex')
    return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-8${hex.slice(17, 20)}-${hex.slice(20)}`
  }
  const replace = (owner: object, name: string, repeated: (...args: any[]) => unknown) => {
    const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown
    const value = (...args: unknown[]) =>
      // Calls that pass a callback still go to the original function.
      conditions === undefined || typeof args.at(-1) === 'function' ? original.apply(owner, args) : repeated(...args)
    Object.defineProperty(owner, name, { value, configurable: true, writable: true })
  }
  replace(globalThis.crypto, 'randomUUID', uuid)
  replace(globalThis.crypto, 'getRandomValues', fill)
  replace(crypto, 'randomUUID', uuid)
  replace(crypto, 'randomBytes', bytesOf)
  replace(crypto, 'randomFillSync', fill)
  replace(crypto, 'randomInt', (least: number, most?: number) =>
    most === undefined ? conditions!.draws.below(least) : conditions!.draws.between(least, most - 1)
  )
  syncBuiltinESMExports()
}
