/** Executes one method on one link of a chain (SPEC V7, V10, V14). */

import { crashIn } from '../earlier-releases.ts'
import { errorMessage } from '../error-codes.ts'
import { CallError, type CallErrorName } from '../errors.ts'
import { HTTP_METHOD } from '../http-method.ts'
import type { CallSource, Effect, StateWrite, Value } from './author-api.ts'
import { hasExactResults, isExact } from './exact-context.ts'
import { checkStorable, findInexact, InexactValue } from './exact-values.ts'
import { hasFormMethods } from './form-methods.ts'
import type { Link } from './link.ts'
import { CallContext, type Operation, runInContext } from './nested-calls.ts'
import type { ChainStore } from './state-store.ts'

/**
 * An interception blocks the object, so it is limited to 10 s. The time is counted in one-second ticks, so that only one tick
 * is lost if the whole process is suspended.
 */
const INTERCEPTION_TICKS = 10
const TICK_MS = 1000

export interface Caller {
  operation: Operation
  held: boolean
  /** The link that makes the call, or null for an external call. It is needed because a link does not intercept its own calls. */
  origin: Link | null
  /** The value of `context.caller`. A call to a delegate keeps it, and a call through `context.self` has none. */
  source?: CallSource | undefined
}

export interface ExecutionComponents {
  store: ChainStore
  /** Permanently stops serving a simulation object whose code broke its contract and may therefore have missed a call. */
  quarantine(link: Link, reason: string, error: unknown): void
  checkAnswer?(answer: Value): void
  after(ms: number, callback: () => void): () => void
}

/**
 * Runs methods. Each mutator runs in its own savepoint. A mutator is first offered to the simulation objects that intercept it,
 * and their writes are applied atomically with the mutator's writes. Interceptors further up the chain receive the call as
 * effects, translated into their delegate's version. An interceptor that fails is quarantined, and the call proceeds.
 */
export class Execution {
  #components: ExecutionComponents
  constructor(components: ExecutionComponents) {
    this.#components = components
  }

  /** Runs a method. @param holds whether the operation holds the lock in the mode that the method needs */
  run(link: Link, method: string, args: Value[], caller: Caller, holds: boolean): Promise<Value> | Value {
    const { kind, concurrent } = link.declared(method)
    const changes = kind === 'mutator' && concurrent !== true
    const { operation, held, source } = caller
    const frame = new CallContext(link, operation, changes ? 'change' : 'look', holds, holds || held, source)
    const code = () =>
      checkedResult(
        link,
        method,
        runInContext(frame, () => link.invoke(method, args))
      )
    const answer = changes ? this.#change(link, method, args, caller, code) : code()
    if (!(answer instanceof Promise)) return answer
    return answer.catch((error) => {
      throw asCallError(error, link, method, frame)
    })
  }

  async #change(link: Link, method: string, args: Value[], caller: Caller, code: () => Promise<Value> | Value) {
    return this.undoable(caller.operation, async () => {
      const offered = await this.#offer(link, method, args, caller)
      const result = await code()
      this.#components.checkAnswer?.(result)
      for (const [interceptor, writes] of offered) this.#apply(interceptor, writes)
      return result
    })
  }

  /** Runs `code` in a new savepoint, which is rolled back if `code` throws. */
  async undoable<T>(operation: Operation, code: () => Promise<T>): Promise<T> {
    const { store } = this.#components
    store.savepoint()
    operation.depth += 1
    let result: T
    try {
      result = await code()
    } catch (error) {
      // If the operation was aborted by `cut`, its savepoints have already been rolled back.
      if (!operation.cut) {
        operation.depth -= 1
        store.rollback()
      }
      throw error
    }
    if (operation.cut) throw new CallError('OutcomeUnknown', 'the object was stopped before the call finished')
    operation.depth -= 1
    store.release()
    return result
  }

  /** Runs `code` in a new savepoint, which is always rolled back. */
  async undone(operation: Operation, code: () => Promise<void>): Promise<void> {
    const finished = new Error('the trial has finished')
    await this.undoable(operation, () => code().then(() => Promise.reject(finished))).catch((error: unknown) => {
      if (error !== finished) throw error
    })
  }

  /** Offers a mutator to the interceptors before it runs, and collects the writes that they request. */
  async #offer(link: Link, method: string, args: Value[], caller: Caller): Promise<Offered[]> {
    const offered: Offered[] = []
    for (const above of link.dependents) {
      if (above === caller.origin || above.fault !== null) continue
      const event = { method, args, isCall: link.role !== 'current' }
      await this.#offerTo(above, event, caller, offered)
    }
    return offered
  }

  /**
   * Offers one of the delegate's mutators to a link. The mutator is either an actual call or the translated effect of a call
   * further down the chain.
   */
  async #offerTo(link: Link, event: Offer, caller: Caller, offered: Offered[]): Promise<void> {
    const { method, args } = event
    const frame = () => new CallContext(link, caller.operation, 'look', true, true, caller.source)
    // Pass a copy, so that the interceptor cannot modify the call's arguments.
    const copy = () => structuredClone(args)
    if (link.intercepts.has(method)) {
      try {
        const writes = await this.#withTimeout(frame(), () => link.instance!.intercept!(method, copy()))
        if (writes.length > 0) offered.push([link, writes])
      } catch (error) {
        if (event.isCall && nameOf(error) === 'Disallowed') throw error
        return this.#components.quarantine(link, `its interception of ${method} failed: ${errorMessage(error)}`, error)
      }
    }
    if (!hasInterceptors(link)) return
    let effects: Effect[]
    try {
      effects = checkedEffects(link, await this.#withTimeout(frame(), () => link.instance!.effects!(method, copy())))
    } catch (error) {
      return this.#components.quarantine(link, `its effects for ${method} failed: ${errorMessage(error)}`, error)
    }
    for (const [effect, ...values] of effects) {
      for (const above of link.dependents) {
        if (above.fault !== null) continue
        await this.#offerTo(above, { method: effect, args: values, isCall: false }, caller, offered)
      }
    }
  }

  /**
   * Runs an interceptor with a timeout. After the timeout the code may keep running, but it can no longer write its state or
   * call its delegate.
   */
  #withTimeout<T>(frame: CallContext, code: () => Promise<T> | T): Promise<T> {
    return new Promise((resolve, reject) => {
      let ticks = 0
      const tick = () => {
        ticks += 1
        if (ticks <= INTERCEPTION_TICKS) {
          cancel = this.#components.after(TICK_MS, tick)
          return
        }
        frame.ended = true
        reject(new Error(`it did not finish within ${INTERCEPTION_TICKS * TICK_MS} ms`))
      }
      let cancel = () => {}
      tick()
      Promise.resolve(runInContext(frame, code))
        .then(resolve, reject)
        .finally(() => cancel())
    })
  }

  #apply(interceptor: Link, writes: StateWrite[]): void {
    try {
      for (const write of writes) {
        if ('put' in write && isExact(interceptor.instance?.constructor)) checkStorable(...write.put)
        if ('put' in write) interceptor.space.put(...write.put)
        else interceptor.space.delete(write.delete)
      }
    } catch (error) {
      this.#components.quarantine(
        interceptor,
        `a write that it requested while intercepting a call was rejected: ${errorMessage(error)}`,
        error
      )
    }
  }
}

/** Fails a call whose result would not arrive as it is. That happens inside a mutator's savepoint, so its writes are taken back. */
function checkedResult(link: Link, method: string, result: Promise<Value> | Value): Promise<Value> | Value {
  if (method === HTTP_METHOD || !hasExactResults(link.instance?.constructor)) return result
  const check = (value: Value): Promise<never> | Value => {
    const found = findInexact(value)
    return found === undefined ? value : Promise.reject(new InexactValue('ApplicationError', 'its result', found))
  }
  return result instanceof Promise ? result.then(check) : check(result)
}

/** An interceptor and the writes to apply for it if the call succeeds. */
type Offered = [Link, StateWrite[]]

interface Offer {
  method: string
  args: Value[]
  /**
   * True for a direct call to a simulation object. An interceptor may reject such a call, but it cannot reject effects or calls
   * to the current object.
   */
  isCall: boolean
}

/** Whether any link above the given link intercepts calls, and therefore needs the effects of calls further down. */
function hasInterceptors(link: Link): boolean {
  return link.dependents.some((above) => above.fault === null && (above.intercepts.size > 0 || hasInterceptors(above)))
}

function checkedEffects(link: Link, effects: Effect[]): Effect[] {
  const wrong = effects.find(([method]) => link.interface.methods[method]?.kind !== 'mutator')
  if (wrong !== undefined) throw new Error(`${String(wrong[0])} is not a mutator of ${link.title}`)
  return effects
}

/** The errors from nested calls that are passed on unchanged, because they mean the same to this object's caller. */
export const PASSED_ON: ReadonlySet<string> = new Set<CallErrorName>(['WouldBlock', 'NotCommitted', 'OutcomeUnknown'])

/**
 * Converts an exception from hosted code into the error for the caller. Most errors from nested calls become ApplicationError.
 * For example, an `Unavailable` or `Retired` error from another object does not apply to this object.
 */
export function asCallError(error: unknown, link: Link, method: string, frame: CallContext): CallError {
  const name = nameOf(error)
  const passed = PASSED_ON.has(name) || (name === 'Disallowed' && link.role !== 'current')
  if (passed) return error instanceof CallError ? error : fromBundle(error as Error)
  if (error instanceof LinkFailure) return error
  if (error instanceof CallError && name === 'ApplicationError')
    return new LinkFailure(error.message, error.cause, link, false)
  const label = name === '' || name === 'Error' ? '' : `${name}: `
  const isAtFault = !OF_CALLEE.has(name) && !isRefusal(error, link, frame)
  return new LinkFailure(`${link.title}.${method}: ${label}${errorMessage(error)}`, error, link, isAtFault)
}

/** A bundle has its own copy of `CallError`. In the oldest stored bundles, that class has no field for a crash. */
function fromBundle(error: Error): CallError {
  const message = errorMessage(error)
  const crash = 'crash' in error ? (error as CallError).crash : crashIn(message)
  return new CallError(error.name as CallErrorName, message, { crash })
}

/**
 * Whether an adapter reports a refusal in the way of its version. One version may return false where the next one throws, so an
 * adapter rightly throws after it has asked its delegate. One that is derived from a form asks only for the state.
 */
function isRefusal(error: unknown, link: Link, frame: CallContext): boolean {
  const isDefect = (one: unknown): boolean => DEFECTS.some((Class) => one instanceof Class)
  if (isDefect(error) || isDefect((error as Error | undefined)?.cause)) return false
  return frame.hasDelegated && !hasFormMethods(link.interface.methods)
}

/** The errors that the language or the host throws at faulty code. */
const DEFECTS = [TypeError, ReferenceError, SyntaxError, CallError]

/** The errors that say that another object could not serve a call. Code that throws one of them only passes that on. */
const OF_CALLEE: ReadonlySet<string> = new Set<CallErrorName>([
  'Unavailable',
  'DeadlineExceeded',
  'Cancelled',
  'Retired',
  'Forbidden',
  'Misplaced'
])

/** An error together with the first link that it has left. The links that pass it on do not change it (SPEC S68). */
export class LinkFailure extends CallError {
  /** The class and the version that the link serves. */
  readonly link: string

  constructor(message: string, cause: unknown, { role, shippedBy, title }: Link, isAtFault: boolean) {
    super('ApplicationError', message, {
      cause,
      adapter: role === 'current' ? undefined : { role, shippedBy, isAtFault }
    })
    this.link = title
  }
}

function nameOf(error: unknown): string {
  return error instanceof Error ? error.name : ''
}
