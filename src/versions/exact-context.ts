/**
 * Refuses values that the store or a call would change (SPEC H16). `pack` marks the classes that it builds from sources, and compiles
 * these checks into their bundle. The checks therefore work on peers of every release. They never apply to code that an earlier release
 * has packed, even if a rollback or an adapter of a new bundle runs that code.
 */
import type { CallTarget, KeyValueStore, LinkState, ObjectContext, TransformContext, Value } from './author-api.ts'
import { calledObject } from './called-object.ts'
import { checkStorable, findInexact, InexactValue } from './exact-values.ts'

/** Code that other releases have packed reads this mark, since manifests have no field for it. */
const EXACT = Symbol.for('upstart-peer.exact-values')

/** Marks a class. The author's module may lack its default export, which `pack` reports later. */
export function exact<Class>(Class: Class): Class {
  if (typeof Class === 'function') Reflect.defineProperty(Class, EXACT, { value: true })
  return Class
}

export const isExact = (Class: unknown): boolean => typeof Class === 'function' && EXACT in Class

function exactStore(state: KeyValueStore): KeyValueStore {
  const put = (key: string, value: Value): void => {
    checkStorable(key, value)
    state.put(key, value)
  }
  // The descriptors include the getter by which a derived migration reaches the side rows.
  const fields = { ...Object.getOwnPropertyDescriptors(state), put: field(put) }
  return Object.create(Object.getPrototypeOf(state), fields)
}

const field = (value: unknown): PropertyDescriptor => ({ value, enumerable: true, writable: true, configurable: true })

/** Adds the checks to the context of a marked class. The context of any other class stays as it is. */
export function exactContext<Context extends ObjectContext>(Class: unknown, context: Context): Context {
  if (!isExact(Class)) return context
  const send = context.call
  const call = (className: string, method: string, args: Value[], target?: CallTarget): Promise<any> => {
    const found = findInexact(args)
    if (found === undefined) return send(className, method, args, target)
    return Promise.reject(new InexactValue('ApplicationError', `the arguments of ${className}.${method}`, found))
  }
  const object = (className: string, target?: CallTarget) =>
    calledObject((method, args) => call(className, method, args, target))
  const state = exactStore(context.state)
  // On the peers of the first two releases, `completed` has added a fixed `object`, which already uses `context.call`.
  for (const [name, value] of Object.entries({ state, call, object }))
    Reflect.defineProperty(context, name, field(value))
  return context
}

/** Reading `directory` may have an effect, so the other fields are copied by their descriptors. */
const exactLink = (link: LinkState): LinkState =>
  Object.create(Object.prototype, { ...Object.getOwnPropertyDescriptors(link), state: field(exactStore(link.state)) })

/** Adds the check to every state that a hand-written migration writes. */
export const exactTransformContext = (context: TransformContext): TransformContext => ({
  ...context,
  new: exactLink(context.new),
  past: exactLink(context.past),
  skipped: context.skipped.map((one) => ({ ...one, past: exactLink(one.past) }))
})
