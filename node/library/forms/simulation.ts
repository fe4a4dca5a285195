/**
 * Derives simulation objects from a form (SPEC V16). A derived simulation object runs the original class of its version on a
 * converted view of the adjacent version's state. Each of its mutators runs entirely inside a mutator of the current object, so
 * all versions share one lock, one transaction and one state.
 */

import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import { CallError, Refusal } from '../../../src/errors.ts'
import type { MethodDeclarationInput, SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { exact, exactContext } from '../../../src/versions/exact-context.ts'
import { FORM_MARK, FORM_METHODS, SAME_AS } from '../../../src/versions/form-methods.ts'
import { Conversion, DERIVED, type StateForm } from './form.ts'
import { type LinkState, StateView } from './link-state.ts'
import {
  type AnyClass,
  authored,
  checkedFunction,
  contextWith,
  formOf,
  HOSTED,
  ownVersionsLike,
  validatorOf
} from './linked-class.ts'
import { adaptersOf, TAKES_ADAPTER } from './older-adapters.ts'
import { baseOf, kindOf, requestOf } from './requests.ts'

/**
 * The MARK in the name of a past simulation object's side-row space. It can be constant because the object never serves calls
 * without its past simulation objects, so their rows never become invalid.
 */
export const PAST_MARK = 0
/**
 * Returns the side-row space of a set of versions that have the same code. The space is named after the latest of these
 * versions, because the other versions shared that version's state.
 */
export const spaceOfLast = (versions: readonly number[]): string => `${Math.max(...versions)}/${PAST_MARK}`

type Methods = Record<string, (...args: Value[]) => unknown>

export interface SimulationInit {
  /** The class whose callers the simulation object serves. */
  Class: AnyClass
  form: StateForm
  /** Whether the class is on the newer or the older side of the form. */
  as: 'newer' | 'older'
  role: 'past' | 'future'
  /** An earlier version whose class is identical to this one. */
  sameAs?: number
}

/**
 * Returns the method declarations for a class's simulation object. The `stateless` flag is removed, because these methods
 * cannot run on the caller's side.
 */
function declareMethods({ methods = {} }: AnyClass): Record<string, MethodDeclarationInput> {
  const hosted = HOSTED.find((name) => Object.hasOwn(methods, name))
  if (hosted !== undefined)
    throw new Refusal(
      'Malformed',
      `cannot derive an adapter for a class that declares the method "${hosted}", because that is a lifecycle hook`,
      { fix: 'write the adapter by hand' }
    )
  const declared = Object.entries(methods).map(([name, one]) => {
    const { stateless: _, ...others } = { stateless: undefined, ...kindOf(one) }
    return [name, others] as const
  })
  return { ...Object.fromEntries(declared), ...FORM_METHODS }
}

/** The configuration that `simulationOf` passes to each instance. */
interface Plan {
  Class: AnyClass
  conversion: Conversion
  role: 'past' | 'future'
  sameAs: number | undefined
  /**
   * Returns the other versions whose class is identical to this one. It is a function because `pack` may record those versions
   * on the class after the simulation object has been defined.
   */
  like(): readonly number[]
  /**
   * Whether this is the future simulation object of a new form. The new form may be a corrected revision of the form that the
   * `like` versions use.
   */
  isNewForm: boolean
  /** Whether the class has been rolled back. It may fail on this data, so it runs only for its own callers (SPEC C38). */
  isUndone: boolean
}

/**
 * The base class of derived simulation objects. It defines the methods that the host calls, and `simulationOf` adds the methods
 * of the simulated class.
 *
 * `start` obtains the delegate's state and instantiates the simulated class on a view of it. Versions with the same class share
 * one view. If the delegate is hand-written, a replacement adapter runs instead (see older-adapters.ts).
 */
class Simulation {
  readonly context: SimulationContext
  readonly #plan: Plan
  #below: LinkState | undefined
  #state: LinkState | undefined
  #view: StateView | undefined
  #instance: Methods | undefined
  /** Whether the instance is a hand-written adapter, which runs in place of the class. */
  #isAdapted = false
  #restoreConversion: (() => void) | undefined
  /** The name of the delegate's method through which the state is changed. */
  #changeMethod = 'formChange'

  constructor(context: SimulationContext, plan: Plan) {
    this.context = context
    this.#plan = plan
  }

  async start(): Promise<void> {
    const below = await this.#findBelow()
    this.#below = below
    if (adaptersOf(below) !== undefined) return await this.#startAdapter(below)
    const { Class, conversion, isNewForm, isUndone } = this.#plan
    const versions = [this.context.version, ...this.#plan.like()]
    const shared = versions.map((version) => below.of(version)).find((state) => state !== undefined)
    shared?.hold()
    if (isNewForm) this.#restoreConversion = shared?.correct?.(conversion, below)
    this.#state = shared ?? this.#createView(below, versions)
    if (!isUndone) this.#construct()
    else if (this.#view !== undefined && validatorOf(Class, Class.prototype) !== undefined)
      this.#view.validate = (key, value) => validatorOf(Class, this.#construct())!(key, value)
  }

  #construct(): Methods {
    const { Class } = this.#plan
    const context = exactContext(Class, contextWith(this.context, this.#state!, noDirectory))
    this.#instance = new Class(context) as unknown as Methods
    if (this.#view !== undefined) this.#view.validate = validatorOf(Class, this.#instance)
    return this.#instance
  }

  async #startAdapter(below: LinkState): Promise<void> {
    const { version } = this.context
    const Adapter = this.#plan.role === 'past' ? adaptersOf(below)![version] : undefined
    if (Adapter === undefined) throw this.#noStateError()
    this.#isAdapted = true
    this.#instance = new Adapter(exactContext(Adapter, this.context)) as unknown as Methods
    await this.#instance['start']?.()
  }

  #noStateError(): Error {
    const { version } = this.context
    const fix =
      this.#plan.role === 'past'
        ? `retire version ${version}, or serve it with withOlderAdapters(…)`
        : `callers of version ${version} will be served once this peer has upgraded to a later version`
    return new Error(
      `the adapter of version ${version} is derived from a form, but the adjacent version's adapter is written by hand; ${fix}`
    )
  }

  async #findBelow(): Promise<LinkState> {
    const { delegate } = this.context
    const base = baseOf(this)
    let below: LinkState | undefined
    const give = (state: LinkState): void => {
      below = state
    }
    try {
      await delegate.formRead(give)
    } catch (error) {
      if ((error as Error).name !== 'NoSuchMethod') throw error
      if (base === undefined) throw this.#noStateError()
      await delegate[base.read](requestOf(give))
      // A hand-written simulation object may have forwarded the request to an earlier version.
      if (below?.versions.has(base.version) !== true)
        throw new Error(
          `the adapter of version ${base.version} is written by hand, so an adapter derived from a form cannot delegate to it`
        )
      this.#changeMethod = base.change
    }
    return below!
  }

  async stop(): Promise<void> {
    if (this.#isAdapted) await this.#instance!['stop']?.()
    this.#restoreConversion?.()
    this.#state?.release()
  }

  #createView(below: LinkState, versions: readonly number[]): StateView {
    const { version, state } = this.context
    const { conversion, role, sameAs, isNewForm } = this.#plan
    const again = isNewForm ? this.#plan.like() : []
    const like = sameAs === undefined ? again : [sameAs]
    const mark = role === 'past' ? PAST_MARK : ((state.get(FORM_MARK) as number | undefined) ?? this.#newMark(below))
    this.#view = new StateView(below, {
      versions,
      conversion,
      space: `${version}/${mark}`,
      side: role === 'past' ? 'older' : 'newer',
      earlier: like.length === 0 ? undefined : spaceOfLast(like),
      isCorrected: again.length > 0,
      failed: (key, error) =>
        this.context.log('a form could not convert an entry written by another version', {
          key,
          version,
          error: errorMessage(error)
        })
    })
    return this.#view
  }

  #newMark({ rows }: LinkState): number {
    const { version, state } = this.context
    const marks = rows
      .spaces()
      .map((space) => space.split('/').map((part) => Number.parseInt(part, 10)) as [number, number])
    const mark = 1 + Math.max(PAST_MARK, ...marks.filter(([of]) => of === version).map(([, one]) => one))
    state.put(FORM_MARK, mark)
    return mark
  }

  formRead(give: (state: LinkState) => void): void {
    checkedFunction(give)(this.#state ?? this.#below!)
  }

  async formChange(run: () => Promise<void>): Promise<void> {
    await this.#change(checkedFunction(run))
  }

  /** Runs a method of the class. It is static so that it cannot collide with the methods of that class. */
  static run(simulation: Simulation, method: string, args: Value[], through: string | undefined): unknown {
    if (simulation.#isAdapted) return simulation.#instance![method]!(...args)
    if (through !== undefined) return (simulation.context.delegate as Methods)[through]!(...args)
    const { kind, concurrent } = kindOf(simulation.#plan.Class.methods![method]!)
    const instance = simulation.#instance ?? simulation.#construct()
    if (kind === 'observer' || concurrent === true) return instance[method]!(...args)
    return simulation.#mutate(async () => await instance[method]!(...args))
  }

  async #mutate(run: () => Promise<unknown>): Promise<unknown> {
    let answer: unknown
    await this.#change(async () => {
      answer = await run()
    })
    return answer
  }

  /**
   * Runs `run` inside the delegate's mutator. If it throws, each link of the chain rolls back its changes, and the original
   * error is rethrown.
   */
  async #change(run: () => Promise<void>): Promise<void> {
    let thrown: { error: unknown } | undefined
    try {
      const request = requestOf(async () => {
        try {
          await this.#validated(run)
        } catch (error) {
          thrown = { error }
          throw error
        }
      })
      await this.context.delegate[this.#changeMethod](request)
    } catch (error) {
      throw thrown === undefined ? error : asThrown(thrown.error)
    }
  }

  /**
   * Runs `run`, and then validates the entries that it wrote, using the newer version's `valid` method. Writes by older callers
   * must pass that validation too.
   */
  async #validated(run: () => Promise<void>): Promise<void> {
    const view = this.#view
    const validate = this.#below!.validate
    if (this.#plan.role === 'future' || view === undefined || validate === undefined) return await run()
    const written = new Map<string, Value>()
    view.written = written
    await run()
    view.written = undefined
    for (const [key, before] of written) {
      const value = this.#below!.get(key)
      const reason = value === undefined || isDeepStrictEqual(value, before) ? undefined : validate(key, value)
      if (reason !== undefined) throw new Refused(`the newer version refuses ${key}: ${reason}`)
    }
  }
}

export function simulationOf({ Class: given, form, as, role, sameAs }: SimulationInit): AnyClass {
  const Class = authored(given)
  const like = () => [...(sameAs === undefined ? [] : [sameAs]), ...ownVersionsLike(given)]
  const isNewForm = role === 'future' && as === 'newer'
  const isUndone = role === 'past' && as === 'newer'
  const plan: Plan = { Class, conversion: new Conversion(form, as), role, sameAs, like, isNewForm, isUndone }
  const Derived = class extends Simulation {
    static [DERIVED] = true
    static [TAKES_ADAPTER] = true
    static [SAME_AS] = like()
    static methods = declareMethods(Class)
    static calls = Class.calls ?? {}
    static metrics = Class.metrics
    constructor(context: SimulationContext) {
      super(context, plan)
    }
  }
  for (const method of Object.keys(Class.methods ?? {})) {
    const through = as === 'older' ? form.through[method] : undefined
    const value = function (this: Simulation, ...args: Value[]): unknown {
      return Simulation.run(this, method, args, through)
    }
    Object.defineProperty(Derived.prototype, method, { configurable: true, writable: true, value })
  }
  return Object.defineProperty(Derived, 'name', { value: Class.name })
}

class Refused extends CallError {
  constructor(message: string) {
    super('Disallowed', message)
  }
}

/**
 * Turns a `Disallowed` error thrown by the class's own code into an ordinary error. Only simulation objects may refuse calls,
 * and the class must behave as it does when it is the current object.
 */
function asThrown(error: unknown): unknown {
  const isOwn = error instanceof Error && error.name === 'Disallowed' && !(error instanceof Refused)
  return isOwn ? new Error(`Disallowed: ${error.message}`, { cause: error }) : error
}

function noDirectory(): never {
  throw new Error(
    'context.directory is not available in an adapter that is derived from a form; write the adapter of this class by hand (docs/tasks/migrations.md)'
  )
}

/** An adapter class that is derived from a form. A hand-written adapter can extend it and override some of its methods. */
export type DerivedSimulation = (new (
  context: any
) => any) & { methods: Record<string, MethodDeclarationInput>; calls: Record<string, number> }

/**
 * Derives the past adapter from a class's form. The adapter serves callers of the previous version.
 * @param Former the class of the previous version
 * @default the class that was passed to `nextForm`
 */
export const pastOf = (Newer: AnyClass, Former: AnyClass = formOf(Newer).former): DerivedSimulation =>
  simulationOf({ Class: Former, form: formOf(Newer), as: 'older', role: 'past' }) as DerivedSimulation

/**
 * Derives the future adapter from a class's form. The adapter serves callers of that class on peers that still run the previous
 * version.
 */
export const futureOf = (Newer: AnyClass): DerivedSimulation =>
  simulationOf({ Class: exact(Newer), form: formOf(Newer), as: 'newer', role: 'future' }) as DerivedSimulation
