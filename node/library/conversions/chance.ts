/**
 * Detects whether synchronous code reads the clock or generates random numbers, and can substitute fixed values for both. Every
 * bundled module has its own copy of this file, so the process-wide state is stored under a global symbol.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'

export type Source = 'the clock' | 'Math.random' | 'random numbers of "crypto"'

/** The values that the code receives instead of the real time and `Math.random()`. */
export interface Circumstances {
  nowMs: number
  random: number
}

interface Watch {
  /**
   * The source of nondeterminism that the watched code has used. It is null if the code has used none, and undefined while no
   * code is being watched.
   */
  used: Source | null | undefined
}

const WATCH = Symbol.for('upstart-peer/forms/watch')
const CRYPTO = ['randomUUID', 'randomBytes', 'randomInt', 'randomFillSync', 'getRandomValues']

let watch: Watch | undefined
let given: Circumstances | undefined
/** Tests and the check replace `Date` and `Math.random`, so both are looked up again for each run. */
let realDate = Date
let realRandom = Math.random

function note(source: Source): void {
  if (watch!.used === null) watch!.used = source
}
function now(): number {
  note('the clock')
  return given?.nowMs ?? realDate.now()
}
function random(): number {
  note('Math.random')
  return given?.random ?? realRandom()
}

const watchedDate = (target: DateConstructor): DateConstructor =>
  new Proxy(target, {
    construct: (_, args, made) =>
      Reflect.construct(target, args.length === 0 ? [now()] : args, made === dateProxy ? target : made),
    apply: () => new target(now()).toString(),
    get: (_, name) => (name === 'now' ? now : Reflect.get(target, name))
  })
let dateProxy = watchedDate(realDate)

/**
 * Wraps the random functions of `crypto` permanently. Modules import them by name, and updating those bindings on every run
 * would be too slow.
 */
function watchCrypto(): Watch {
  const shared: Watch = { used: undefined }
  for (const owner of [crypto, globalThis.crypto])
    for (const name of CRYPTO) {
      const original: unknown = Reflect.get(owner, name)
      // The module's `getRandomValues` cannot be replaced, but it calls the function of the global `crypto`, which is wrapped.
      if (typeof original !== 'function' || Object.getOwnPropertyDescriptor(owner, name)?.configurable === false)
        continue
      const value = (...args: unknown[]): unknown => {
        if (shared.used !== undefined) shared.used = 'random numbers of "crypto"'
        return original.apply(owner, args)
      }
      Object.defineProperty(owner, name, { value, configurable: true, writable: true })
    }
  syncBuiltinESMExports()
  return shared
}

/**
 * Runs a function while watching the clock and the random number generators.
 * @param circumstances the substitute values, or undefined to use the real ones
 * @returns the result, and a source that the function used, or null if it used none
 */
export function watched<Result>(run: () => Result, circumstances?: Circumstances): [Result, Source | null] {
  watch ??= (globalThis as { [WATCH]?: Watch })[WATCH] ??= watchCrypto()
  // If one conversion calls another, the inner conversion is already being watched as part of the outer run.
  if (watch.used !== undefined) return [run(), null]
  if (realDate !== Date) {
    realDate = Date
    dateProxy = watchedDate(realDate)
  }
  realRandom = Math.random
  given = circumstances
  watch.used = null
  globalThis.Date = dateProxy
  Math.random = random
  try {
    return [run(), watch.used]
  } finally {
    globalThis.Date = realDate
    Math.random = realRandom
    watch.used = undefined
    given = undefined
  }
}
