/**
 * What `pack` adds to every class (SPEC V15): simulation objects that are derived from forms reach its state, and run their mutators in
 * its transactions. Both methods take functions, which only code of the same process can pass.
 */
import type { MethodDeclarationInput, ObjectContext, Value } from '../../../src/versions/author-api.ts'
import { completed, withContext } from '../../../src/versions/earlier-releases.ts'
import { exactContext } from '../../../src/versions/exact-context.ts'
import { FORM_METHODS, SAME_AS, versionsLike } from '../../../src/versions/form-methods.ts'
import { refusalBy } from '../conversions/author-functions.ts'
import { isStateForm, type StateForm } from './form.ts'
import { type LinkState, StoredState, type Validator } from './link-state.ts'
import { acceptRequests, carriersOf } from './requests.ts'

export type AnyClass = (new (
  context: any
) => object) & {
  methods?: Record<string, MethodDeclarationInput>
  calls?: Record<string, number>
  metrics?: unknown
  form?: unknown
}

/** The class of the author. Known to code that other releases have packed. */
const CLASS = Symbol.for('upstart-peer/forms/class')

type Linked = AnyClass & { [CLASS]?: AnyClass }

/** The class as its author wrote it. One that extends the packed class of an earlier version is the author's own. */
export const authored = (Class: AnyClass): AnyClass => (Object.hasOwn(Class, CLASS) ? (Class as Linked)[CLASS]! : Class)

/** Earlier versions that are the same release as this class, and not merely as a class that it extends. */
export const ownVersionsLike = (Class: AnyClass): readonly number[] =>
  Object.hasOwn(Class, SAME_AS) ? versionsLike(Class) : []

export function formOf(Class: AnyClass): StateForm {
  const { form } = authored(Class)
  if (isStateForm(form)) return form
  throw new TypeError(`${Class.name} has no "static form = nextForm(…)"; add it`)
}

export function checkedFunction<Run>(given: Run): Run {
  if (typeof given === 'function') return given
  throw new TypeError('only simulation objects of the same process can call this method')
}

const NAMES = ['peer', 'group', 'version', 'callId', 'self', 'members', 'call', 'object', 'metrics', 'log'] as const

/** The context of a class with another state. */
export function contextWith(
  context: ObjectContext,
  state: Pick<LinkState, 'get' | 'put' | 'delete' | 'entries'>,
  directory?: () => never
): ObjectContext {
  const { get, put, delete: remove, entries } = state
  const own = { state: { get, put, delete: remove, entries } }
  for (const name of NAMES)
    Object.defineProperty(own, name, { enumerable: true, configurable: true, get: () => context[name] })
  // One that throws is not enumerable, so that a context can be spread.
  const directoryOf = directory ?? (() => context.directory)
  Object.defineProperty(own, 'directory', { enumerable: directory === undefined, get: directoryOf })
  return own as unknown as ObjectContext
}

/** What the class says of entries that callers of other versions write. `valid` may answer, or throw, the reason to refuse one. */
export function validatorOf(Class: AnyClass, instance: object): Validator | undefined {
  const { valid } = instance as { valid?: (key: string, value: Value) => unknown }
  if (typeof valid !== 'function' || Object.hasOwn(Class.methods ?? {}, 'valid')) return undefined
  return (key, value) => refusalBy(valid.bind(instance), key, value)
}

/** Methods that hosts call on every link, and in which its state can change. */
export const HOSTED = ['start', 'stop'] as const

/** The limit of a manifest. */
const MAX_METHODS = 128

/** A replicated class has forms of its own. */
const canBeLinked = ({ methods }: AnyClass): boolean => {
  const names = Object.keys(Object(methods))
  return !names.includes('replicaVote') && names.length + Object.keys(FORM_METHODS).length <= MAX_METHODS
}

/**
 * @param sameAs earlier versions that this class brings back or again: their callers share its state
 */
export function linkedClass(Class: AnyClass, ...sameAs: number[]): AnyClass {
  if (typeof Class !== 'function' || !canBeLinked(Class)) return withContext(Class)
  const own = authored(Class)
  const like = [...sameAs, ...ownVersionsLike(Class)]
  const carriers = carriersOf(own.methods ?? {})
  const Linked = class extends own {
    static override methods = { ...own.methods, ...FORM_METHODS }
    static [CLASS] = own
    static [SAME_AS] = like
    readonly #state: LinkState
    constructor(given: ObjectContext) {
      const context = completed(given)
      const state = new StoredState(context.state, context.version, like)
      // The same module can be that of a simulation object written by hand.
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
          await run.call(this)
          state.isUnseen = false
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
  // Private statics are those of the class alone, and its methods may reach them by `this.constructor`.
  Object.defineProperty(Linked.prototype, 'constructor', { configurable: true, writable: true, value: own })
  return Object.defineProperty(Linked, 'name', { value: own.name })
}
