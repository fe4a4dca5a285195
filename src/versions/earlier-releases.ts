/**
 * A polyfill that bundles include for peers of earlier releases, whose contexts lack `object` and `metrics`. On
 * those peers the counters do nothing.
 */
import type { CallTarget, ObjectContext } from './author-api.ts'
import { calledObject } from './called-object.ts'
import { exactContext } from './exact-context.ts'
import { keepingIdentity } from './form-methods.ts'

export function completed<Context extends ObjectContext>(context: Context): Context {
  const added = {
    object: (className: string, target?: CallTarget) =>
      calledObject((method, args) => context.call(className, method, args, target)),
    metrics: { count: () => undefined }
  }
  for (const [name, value] of Object.entries(added))
    if (!(name in context)) Object.defineProperty(context, name, { enumerable: true, value })
  return context
}

/** Wraps a class so that its constructor receives a context with the missing members added. */
export function withContext<Class extends new (...args: any[]) => object>(given: Class): Class {
  // The author's module may have no default export. The missing export is reported later, as it is for any other module.
  if (typeof given !== 'function') return given
  const Whole = class extends given {
    constructor(...[context, ...others]: any[]) {
      super(exactContext(given, completed(context)), ...others)
    }
  }
  return keepingIdentity(Whole, given)
}
