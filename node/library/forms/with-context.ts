/** Gives a class that `pack` cannot link the context that refuses inexact values (SPEC H16). */
import { exactContext } from '../../../src/versions/exact-context.ts'
import { keepingIdentity } from '../../../src/versions/form-methods.ts'

export function withContext<Class extends new (...args: any[]) => object>(given: Class): Class {
  // The author's module may have no default export. The missing export is reported later, as it is for any other module.
  if (typeof given !== 'function') return given
  const Whole = class extends given {
    constructor(...[context, ...others]: any[]) {
      super(exactContext(given, context), ...others)
    }
  }
  return keepingIdentity(Whole, given)
}
