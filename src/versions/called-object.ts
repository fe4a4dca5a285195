/**
 * A proxy that lets callers use an object with ordinary method syntax. Each property is a function that calls the method of
 * that name.
 */
import type { Value } from './author-api.ts'

export type Methods = Record<string, (...args: Value[]) => Promise<Value>>

/** The properties that the language and libraries look for on any object. A call of one would be rejected with nobody awaiting it. */
export const isOfLanguage = (name: string): boolean => name === 'then' || name === 'toJSON' || name in Object.prototype

/**
 * Creates the proxy. It can be awaited, serialized and converted to a string like a plain object.
 * @param declares whether the callee has a method, for a proxy through which adapters forward every method
 */
export function calledObject(
  call: (method: string, args: Value[]) => Promise<Value>,
  declares: (method: string) => boolean = () => false
): Methods {
  const known: Methods = Object.create(null)
  return new Proxy(known, {
    get(_, name) {
      if (typeof name === 'symbol') return undefined
      if (isOfLanguage(name) && !declares(name)) return Reflect.get(Object.prototype, name)
      known[name] ??= (...args: Value[]) => call(name, args)
      return known[name]
    },
    set: () => false
  })
}
