/**
 * Random numbers and time that can be had again (SPEC Q30). A TF may give what it makes an id or a date. Run again under the same
 * conditions it makes the same ones, and any other difference is its fault.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { Generator } from '../../../src/prng.ts'
import { codeTime, interceptTimers } from './code-clock.ts'

type Fill = <View extends ArrayBufferView>(view: View) => View

interface Conditions {
  draws: Generator
  /** Grows with each look, so that code which waits for a time comes to it. */
  nowMs: number
}

let conditions: Conditions | undefined
let isIntercepting = false
const BEGAN_MS = Date.now()

/** Runs with the same random numbers and times as every other run. Not for several at once, nor for code that was loaded before
 * `interceptChance`. */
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
  // In a history in which time passes a TF has that time, which stands still: it may drop what has expired.
  const standing = codeTime()
  if (standing !== undefined || conditions === undefined) return standing ?? original()
  conditions.nowMs += 1
  return conditions.nowMs
}

/** Replaces the functions of node that make random numbers and tell the time, for code that is loaded from now on. */
export function interceptChance(): void {
  if (isIntercepting) return
  isIntercepting = true
  const [clock, random] = [Date.now, Math.random]
  Date.now = () => now(clock)
  Math.random = () => conditions?.draws.fraction() ?? random()
  globalThis.Date = new Proxy(Date, {
    construct: (target, args, made) => Reflect.construct(target, args.length === 0 ? [now(clock)] : args, made)
  })
  const fill: Fill = (view) => {
    const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength)
    for (let at = 0; at < bytes.length; at++) bytes[at] = conditions!.draws.below(256)
    return view
  }
  interceptTimers()
  interceptRandom(crypto, fill)
}

/** The functions of `node:crypto`, and those of `globalThis.crypto`. */
function interceptRandom(module: typeof crypto, fill: Fill): void {
  const bytesOf = (length: number) => fill(Buffer.alloc(length))
  const uuid = (): string => {
    const hex = bytesOf(16).toString('hex')
    return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-8${hex.slice(17, 20)}-${hex.slice(20)}`
  }
  const replace = (owner: object, name: string, repeated: (...args: any[]) => unknown) => {
    const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown
    const value = (...args: unknown[]) =>
      // With a callback it is left as it is.
      conditions === undefined || typeof args.at(-1) === 'function' ? original.apply(owner, args) : repeated(...args)
    Object.defineProperty(owner, name, { value, configurable: true, writable: true })
  }
  replace(globalThis.crypto, 'randomUUID', uuid)
  replace(globalThis.crypto, 'getRandomValues', fill)
  replace(module, 'randomUUID', uuid)
  replace(module, 'randomBytes', bytesOf)
  replace(module, 'randomFillSync', fill)
  replace(module, 'randomInt', (least: number, most?: number) =>
    most === undefined ? conditions!.draws.below(least) : conditions!.draws.between(least, most - 1)
  )
  syncBuiltinESMExports()
}
