/**
 * The wrapper that `pack` puts around every class (SPEC V15). It adds the methods `formRead` and `formChange`. Derived
 * simulation objects use these methods to access the object's state and to run their mutators in the object's transactions.
 * Both methods take a function as their argument, so only code in the same process can call them.
 */
import type { MethodDeclarationInput, ObjectContext, Value } from '../../../src/versions/author-api.ts'
import { exactContext } from '../../../src/versions/exact-context.ts'
import {
  FORM_METHODS,
  keepingIdentity,
  SAME_AS,
  sameRelease,
  versionsLike
} from '../../../src/versions/form-methods.ts'
import { checkWait, type HostWaitOptions, STORED_PREFIXES } from '../../../src/versions/wait-options.ts'
import { refusalBy } from '../conversions/author-functions.ts'
import { isStateForm, type StateForm } from './form.ts'
import { type LinkState, StoredState, storedPrefixesIn, type Validator } from './link-state.ts'
import { acceptRequests, carriersOf } from './requests.ts'
import { withContext } from './with-context.ts'

export type AnyClass = (new (
  context: any
) => object) & {
  methods?: Record<string, MethodDeclarationInput>
  calls?: Record<string, number>
  metrics?: unknown
  form?: unknown
  servesOldClients?: boolean
}

/** The key under which a wrapper stores the author's class. Bundles of other releases use this symbol, so it must not change. */
const CLASS = Symbol.for('upstart-peer/forms/class')

type Linked = AnyClass & { [CLASS]?: AnyClass }

/** Unwraps a packed class. A class that merely extends the packed class of an earlier version is returned as it is. */
export const authored = (Class: AnyClass): AnyClass => (Object.hasOwn(Class, CLASS) ? (Class as Linked)[CLASS]! : Class)

/** Returns the earlier versions that have the same code as this class. A list inherited from a superclass is ignored. */
export const ownVersionsLike = (Class: AnyClass): readonly number[] =>
  Object.hasOwn(Class, SAME_AS) ? versionsLike(Class) : []

export function formOf(Class: AnyClass): StateForm {
  const { form } = authored(Class)
  if (isStateForm(form)) return form
  throw new TypeError(`${Class.name} has no "static form = nextForm(…)"; add it`)
}

/** Whether a class stores its entries in the same format as its predecessor, whose form has the given number. */
export function keepsEntries(Class: AnyClass | undefined, formNumber: number): boolean {
  const form = Class?.form
  return !isStateForm(form) || form.number <= formNumber || Object.keys(form.entries).length === 0
}

export function checkedFunction<Run>(given: Run): Run {
  if (typeof given === 'function') return given
  throw new TypeError('only adapters in the same process can call this method')
}

const NAMES = [
  'peer',
  'group',
  'version',
  'callId',
  'caller',
  'provided',
  'self',
  'members',
  'hosts',
  'call',
  'object',
  'draining',
  'metrics',
  'log'
] as const

/** Returns a copy of `context` in which the state, and optionally the directory, is replaced. */
export function contextWith(
  context: ObjectContext,
  state: Pick<LinkState, 'get' | 'put' | 'delete' | 'entries' | 'storedPrefixes'>,
  directory?: () => never
): ObjectContext {
  const { get, put, delete: remove, entries } = state
  const waitFor: ObjectContext['waitFor'] = async (check, options) => {
    checkWait(check, options)
    const stored: HostWaitOptions = { ...options, [STORED_PREFIXES]: storedPrefixesIn(state, options.prefix) }
    return await context.waitFor(check, stored)
  }
  const own = { state: { get, put, delete: remove, entries }, waitFor }
  for (const name of NAMES)
    Object.defineProperty(own, name, { enumerable: true, configurable: true, get: () => context[name] })
  // A `directory` getter that throws is made non-enumerable, so that spreading the context does not throw.
  const directoryOf = directory ?? (() => context.directory)
  Object.defineProperty(own, 'directory', { enumerable: directory === undefined, get: directoryOf })
  return own as unknown as ObjectContext
}

/**
 * Wraps the class's `valid` method, which checks entries written by callers of other versions. `valid` rejects an entry by
 * returning or throwing a reason.
 */
export function validatorOf(Class: AnyClass, instance: object): Validator | undefined {
  const { valid } = instance as { valid?: (key: string, value: Value) => unknown }
  if (typeof valid !== 'function' || Object.hasOwn(Class.methods ?? {}, 'valid')) return undefined
  return (key, value) => refusalBy(valid.bind(instance), key, value)
}

/** The lifecycle methods that the host calls on objects and simulation objects. They may change the state. */
export const HOSTED = ['start', 'stop'] as const

/** The maximum number of methods that a manifest allows in a class. */
const MAX_METHODS = 128

/** Replicated classes are not wrapped, because they have their own kind of form. */
const canBeLinked = ({ methods }: AnyClass): boolean => {
  const names = Object.keys(Object(methods))
  return !names.includes('replicaVote') && names.length + Object.keys(FORM_METHODS).length <= MAX_METHODS
}

/**
 * Wraps a class so that derived simulation objects can access its state.
 * @param sameAs the earlier versions whose code this class restores or reintroduces. Callers of those versions share the state
 * of this class.
 */
export function linkedClass(Class: AnyClass, ...sameAs: number[]): AnyClass {
  if (typeof Class !== 'function') return Class
  const like = [...sameAs, ...ownVersionsLike(Class)]
  if (!canBeLinked(Class)) return sameRelease(withContext(Class), like)
  const own = authored(Class)
  const carriers = carriersOf(own.methods ?? {})
  const Linked = class extends own {
    static override methods = { ...own.methods, ...FORM_METHODS }
    static [CLASS] = own
    static [SAME_AS] = like
    readonly #state: LinkState
    constructor(context: ObjectContext) {
      const state = new StoredState(context.state, context.version, like)
      // The same class may also be used as a hand-written simulation object.
      const isObject = !('delegate' in context)
      super(exactContext(own, isObject ? contextWith(context, state) : context))
      this.#state = state
      state.validate = validatorOf(own, this)
      if (isObject && carriers !== undefined) acceptRequests(this, carriers, state)
      for (const name of HOSTED) {
        const run = (this as { start?: unknown; stop?: unknown })[name]
        if (typeof run !== 'function' || Object.hasOwn(own.methods ?? {}, name)) continue
        const value = async () => {
          state.isUnseen = true
          try {
            await run.call(this)
          } finally {
            state.isUnseen = false
          }
        }
        Object.defineProperty(this, name, { configurable: true, writable: true, value })
      }
    }

    formRead(give: (state: LinkState) => void): void {
      checkedFunction(give)(this.#state)
    }
    async formChange(run: () => Promise<void>): Promise<void> {
      await checkedFunction(run)()
    }
  }
  return keepingIdentity(Linked, own)
}
