/**
 * Lets simulation objects access the state of an object whose interface lacks `formRead` and `formChange` (SPEC V16).
 *
 * If a class has methods that its author did not write, earlier releases refuse to pack hand-written simulation objects for it.
 * Requests for the state are therefore tunnelled through two of the class's existing methods, called carriers. A request is a
 * specially marked function, so it cannot be sent from outside the process.
 */
import type { Interface } from '../../../src/upgrade/manifest.ts'
import type { MethodDeclarationInput } from '../../../src/versions/author-api.ts'
import { hasFormMethods } from '../../../src/versions/form-methods.ts'
import type { LinkState } from './link-state.ts'

/** This string appears in the built code of every class that handles requests. */
export const REQUEST = 'upstart-peer/forms/request'
/** Marks a function as a request. Bundles of other releases use this symbol, so it must not change. */
const MARK = Symbol.for(REQUEST)

type Run = (state: LinkState) => unknown

export const kindOf = (declared: MethodDeclarationInput): Exclude<MethodDeclarationInput, string> =>
  typeof declared === 'string' ? { kind: declared } : declared

/** The names of the two methods that carry requests. */
export interface Carriers {
  /** An observer or a concurrent method. */
  read: string
  /** A mutator that holds the object's lock. */
  change: string
}

type Methods = Readonly<Record<string, MethodDeclarationInput>>

/** Chooses the carriers. Returns undefined unless the class has a method of each kind. */
export function carriersOf(methods: Methods): Carriers | undefined {
  const holds = (name: string): boolean => {
    const { kind, concurrent } = kindOf(methods[name]!)
    return kind === 'mutator' && concurrent !== true
  }
  const names = Object.keys(methods).sort()
  const read = names.find((name) => !holds(name))
  const change = names.find(holds)
  return read === undefined || change === undefined ? undefined : { read, change }
}

/** Whether derived simulation objects can access the state of a packed class. @param code the source text of its built module */
export const acceptsRequests = (methods: Interface['methods'], code: string): boolean =>
  hasFormMethods(methods) || (carriersOf(methods) !== undefined && code.includes(REQUEST))

export const requestOf = (run: Run): Run => Object.assign(run, { [MARK]: true })

/** Wraps the object's carrier methods so that they handle requests in addition to ordinary calls. */
export function acceptRequests(instance: object, { read, change }: Carriers, state: LinkState): void {
  for (const name of [read, change]) {
    const own = (instance as Record<string, unknown>)[name]
    // Skip a method that is declared but not implemented. The host reports that error.
    if (typeof own !== 'function') continue
    const value = (...args: unknown[]): unknown => {
      const [run] = args
      return typeof run === 'function' && MARK in run ? (run as unknown as Run)(state) : own.apply(instance, args)
    }
    Object.defineProperty(instance, name, { configurable: true, writable: true, value })
  }
}

/** The version and the carriers of the object that a future simulation object delegates to, as determined by `pack`. */
export interface Base extends Carriers {
  version: number
}

const BASE = Symbol.for('upstart-peer/forms/base')

export const restingOn = <Class extends object>(Simulation: Class, base: Base): Class =>
  Object.assign(Simulation, { [BASE]: base })
export const baseOf = (simulation: object): Base | undefined => (simulation.constructor as { [BASE]?: Base })[BASE]
