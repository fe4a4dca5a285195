/**
 * Observes whether synchronous code reads the clock or draws random numbers, and can give it other ones. Every bundled module has its
 * own copy of this file, so what is installed once for the process is found under a registered symbol.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'

export type Source = 'the clock' | 'Math.random' | 'random numbers of "crypto"'

/** What the code gets in place of the real time and of `Math.random()`. */
export interface Circumstances {
  nowMs: number
  random: number
}

interface Watch {
  /** The first source that the watched code has used; null if it has used none; undefined while no code is watched. */
  used: Source | null | undefined
}

const WATCH = Symbol.for('upstart-peer/forms/watch')
const CRYPTO = ['randomUUID', 'randomBytes', 'randomInt', 'randomFillSync', 'getRandomValues']

let watch: Watch | undefined
let given: Circumstances | undefined
/** Tests and the check replace these, so they are looked up for each run. */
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

/** Modules import these functions by name, and to update such imports is too slow for every run. So they stay wrapped. */
function watchCrypto(): Watch {
  const shared: Watch = { used: undefined }
  for (const owner of [crypto, globalThis.crypto])
    for (const name of CRYPTO) {
      const original: unknown = Reflect.get(owner, name)
      // `crypto.getRandomValues` of the module cannot be replaced, and calls that of the global object.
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

/** @param circumstances undefined for the real ones @returns the result, and a source that the code has used */
export function watched<Result>(run: () => Result, circumstances?: Circumstances): [Result, Source | null] {
  watch ??= (globalThis as { [WATCH]?: Watch })[WATCH] ??= watchCrypto()
  // A conversion may call another one, which the outer run observes.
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
