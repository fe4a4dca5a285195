/** What bundles bring for peers of earlier releases (SPEC V21), whose contexts lack `object` and `metrics`: such peers count nothing. */
import type { CallTarget, ObjectContext } from './author-api.ts'
import { calledObject } from './called-object.ts'
import { exactContext } from './exact-context.ts'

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

/** A class whose objects get the completed context. */
export function withContext<Class extends new (...args: any[]) => object>(given: Class): Class {
  // The author's module may lack its default export, which is reported like that of other modules.
  if (typeof given !== 'function') return given
  const Whole = class extends given {
    constructor(...[context, ...others]: any[]) {
      super(exactContext(given, completed(context)), ...others)
    }
  }
  // Private statics are those of the class alone, and its methods may reach them by `this.constructor`.
  Object.defineProperty(Whole.prototype, 'constructor', { configurable: true, writable: true, value: given })
  return Object.defineProperty(Whole, 'name', { value: given.name })
}
