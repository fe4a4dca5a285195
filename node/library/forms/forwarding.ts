/** Lets the callers of one version run the code of the next, if both have the same data and the same signatures (SPEC V16). */
import { isDeepStrictEqual } from 'node:util'
import type { SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { keepingIdentity, listOwnMethods } from '../../../src/versions/form-methods.ts'
import { DERIVED, isStateForm } from './form.ts'
import type { AnyClass } from './linked-class.ts'
import { kindOf } from './requests.ts'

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

/**
 * Makes the choice of `pack` for the tools that have only the classes, and so cannot see a change of types.
 * @param Past the adapter that is derived from the form of `Newer`, or the hand-written adapter of a replicated class
 */
export function forwardingIfCompatible(Past: AnyClass, Newer: AnyClass, Former: AnyClass): AnyClass {
  if (Newer.servesOldClients !== true) return Past
  const { form, methods: declared = {} } = Newer
  const older = Object.fromEntries(Object.entries(Former.methods ?? {}).map(([name, one]) => [name, kindOf(one)]))
  const methods = listOwnMethods(older)
  const isShared = (Class: AnyClass, name: string): boolean => Class.prototype[name] === Former.prototype[name]
  const keepsData = isStateForm(form)
    ? Object.keys(form.entries).length === 0 && (Object.hasOwn(declared, 'valid') || isShared(Newer, 'valid'))
    : form === Former.form
  const keepsMethods = methods.every(
    (name) => Object.hasOwn(declared, name) && isDeepStrictEqual(kindOf(declared[name]!), older[name])
  )
  const runsFormer = DERIVED in Past || methods.every((name) => isShared(Past, name))
  if (!keepsData || !keepsMethods || !runsFormer) return Past
  const through = isStateForm(form) ? form.through : {}
  return forwarding(
    Past,
    methods.filter((name) => !Object.hasOwn(through, name))
  )
}
