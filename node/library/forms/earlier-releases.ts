/**
 * A polyfill that bundles include for peers of earlier releases, whose contexts lack `object`, `metrics`, `draining`,
 * `waitFor` or `hosts`. On those peers the counters do nothing, the signal never fires, a wait polls, and `hosts` rejects.
 */
import type { CallTarget, ObjectContext, WaitOptions } from '../../../src/versions/author-api.ts'
import { calledObject } from '../../../src/versions/called-object.ts'
import { exactContext } from '../../../src/versions/exact-context.ts'
import { keepingIdentity } from '../../../src/versions/form-methods.ts'
import { checkWait, isFound } from '../../../src/versions/wait-options.ts'

const POLL_MS = 250
/** An earlier release does not announce a drain, so a wait must be short enough not to hold up an upgrade. */
const LONGEST_WAIT_MS = 1000

async function poll(check: () => unknown, options: WaitOptions): Promise<unknown> {
  checkWait(check, options)
  for (let leftMs = Math.min(options.timeoutMs, LONGEST_WAIT_MS); ; leftMs -= POLL_MS) {
    const value = await check()
    if (isFound(value)) return value
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, Math.min(POLL_MS, leftMs))))
    if (leftMs <= POLL_MS) return undefined
  }
}

export function completed<Context extends ObjectContext>(context: Context): Context {
  const added = {
    object: (className: string, target?: CallTarget) =>
      calledObject((method, args) => context.call(className, method, args, target)),
    metrics: { count: () => undefined },
    draining: new AbortController().signal,
    waitFor: poll,
    // An empty list would claim that no peer hosts the class.
    hosts: () => Promise.reject(new Error('context.hosts needs a release after upstart-peer 0.10.0; update this peer'))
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
