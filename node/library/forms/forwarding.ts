/** Lets the callers of one version run the code of the next, if both have the same data and the same signatures (SPEC V16). */
import type { SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { keepingIdentity } from '../../../src/versions/form-methods.ts'
import type { AnyClass } from './linked-class.ts'

/** The file suffix of a past adapter that forwards every method that its delegate has. */
export const FORWARDING_PAST = '.forwarding-past.js'

/**
 * Extends a past simulation object that runs the class of its version, so that it passes some methods to its delegate instead.
 * It keeps its view of the state, because older versions and versions with the same code may share that view.
 */
export function forwarding(Past: AnyClass, methods: readonly string[]): AnyClass {
  const Forwarding = class extends Past {}
  for (const method of methods) {
    const value = function (this: { context: SimulationContext }, ...args: Value[]): Promise<Value> {
      return this.context.delegate[method](...args)
    }
    Object.defineProperty(Forwarding.prototype, method, { configurable: true, writable: true, value })
  }
  return keepingIdentity(Forwarding, Past)
}
