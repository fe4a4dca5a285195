/**
 * A proxy that lets callers use an object with ordinary method syntax. Each property is a function that calls the method of
 * that name.
 */
import type { Value } from './author-api.ts'

export type Methods = Record<string, (...args: Value[]) => Promise<Value>>

/** Creates the proxy. It has no `then` property, so it can safely be awaited or returned from an async function. */
export function calledObject(call: (method: string, args: Value[]) => Promise<Value>): Methods {
  const known: Methods = Object.create(null)
  return new Proxy(known, {
    get(_, name) {
      if (typeof name === 'symbol' || name === 'then') return undefined
      known[name] ??= (...args: Value[]) => call(name, args)
      return known[name]
    },
    set: () => false
  })
}
