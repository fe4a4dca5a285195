/**
 * Rejects values that would be altered by being stored or sent in a call (SPEC H16). `pack` marks the classes that it builds
 * from source and compiles these checks into their bundle, so the checks work on peers of every release. They never apply to
 * code packed by an earlier release, even when a rollback or an adapter in a new bundle runs that code.
 */
import type { CallTarget, KeyValueStore, LinkState, ObjectContext, TransformContext, Value } from './author-api.ts'
import { calledObject } from './called-object.ts'
import { checkStorable, findInexact, InexactValue } from './exact-values.ts'

/**
 * The mark for classes that get the checks. It is a global symbol because code packed by other releases reads it, and manifests
 * have no field for it.
 */
const EXACT = Symbol.for('upstart-peer.exact-values')
/** The mark for classes whose results are checked too. Release 0.11.0 has packed classes that return instances, and they must keep serving. */
const EXACT_RESULTS = Symbol.for('upstart-peer.exact-results')

/** Marks a class. The value may be undefined if the author's module has no default export, which `pack` reports later. */
export function exact<Class>(Class: Class): Class {
  if (typeof Class !== 'function') return Class
  for (const mark of [EXACT, EXACT_RESULTS]) Reflect.defineProperty(Class, mark, { value: true })
  return Class
}

export const hasExactResults = (Class: unknown): boolean => typeof Class === 'function' && EXACT_RESULTS in Class

export const isExact = (Class: unknown): boolean => typeof Class === 'function' && EXACT in Class

function exactStore(state: KeyValueStore): KeyValueStore {
  const put = (key: string, value: Value): void => {
    checkStorable(key, value)
    state.put(key, value)
  }
  // Copy the descriptors, to preserve the getter through which a derived migration accesses the side rows.
  const fields = { ...Object.getOwnPropertyDescriptors(state), put: field(put) }
  return Object.create(Object.getPrototypeOf(state), fields)
}

const field = (value: unknown): PropertyDescriptor => ({ value, enumerable: true, writable: true, configurable: true })

/** Adds the checks to the context of a marked class. The context of any other class is returned unchanged. */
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
  for (const [name, value] of Object.entries({ state, call, object }))
    Reflect.defineProperty(context, name, field(value))
  return context
}

/** Copies the other fields by descriptor, because reading `directory` can have side effects. */
const exactLink = (link: LinkState): LinkState =>
  Object.create(Object.prototype, { ...Object.getOwnPropertyDescriptors(link), state: field(exactStore(link.state)) })

/** Adds the check to every state that a hand-written migration writes. */
export const exactTransformContext = (context: TransformContext): TransformContext => ({
  ...context,
  new: exactLink(context.new),
  past: exactLink(context.past),
  skipped: context.skipped.map((one) => ({ ...one, past: exactLink(one.past) }))
})
