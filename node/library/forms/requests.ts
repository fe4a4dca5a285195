/**
 * How simulation objects reach the state of an object whose interface does not have `formRead` and `formChange` (SPEC V16). Earlier
 * releases refuse to pack simulation objects by hand for a class with methods that its author did not write. So two methods of the class
 * itself carry the requests: functions with a mark, which no caller outside of the process can pass.
 */
import type { Interface } from '../../../src/upgrade/manifest.ts'
import type { MethodDeclarationInput } from '../../../src/versions/author-api.ts'
import { hasFormMethods } from '../../../src/versions/form-methods.ts'
import type { LinkState } from './link-state.ts'

/** In the code of every class that answers them. */
export const REQUEST = 'upstart-peer/forms/request'
/** Known to code that other releases have packed. */
const MARK = Symbol.for(REQUEST)

type Run = (state: LinkState) => unknown

export const kindOf = (declared: MethodDeclarationInput): Exclude<MethodDeclarationInput, string> =>
  typeof declared === 'string' ? { kind: declared } : declared

/** Methods that carry requests. */
export interface Carriers {
  /** An observer, or a concurrent method. */
  read: string
  /** A mutator that holds the object. */
  change: string
}

type Methods = Readonly<Record<string, MethodDeclarationInput>>

/** @returns undefined if the class lacks a method of either kind */
export function carriersOf(methods: Methods): Carriers | undefined {
  const holds = (name: string): boolean => {
    const { kind, concurrent } = kindOf(methods[name]!)
    return kind === 'mutator' && concurrent !== true
  }
  const names = Object.keys(methods).sort()
  const [read, change] = [names.find((name) => !holds(name)), names.find(holds)]
  return read === undefined || change === undefined ? undefined : { read, change }
}

/** Whether simulation objects from forms can rest on a class that has been packed. @param code its built module */
export const acceptsRequests = (methods: Interface['methods'], code: string): boolean =>
  hasFormMethods(methods) || (carriersOf(methods) !== undefined && code.includes(REQUEST))

export const requestOf = (run: Run): Run => Object.assign(run, { [MARK]: true })

/** Lets the methods of an object answer requests, too. */
export function acceptRequests(instance: object, { read, change }: Carriers, state: LinkState): void {
  for (const name of [read, change]) {
    const own = (instance as Record<string, unknown>)[name]
    // The host names a method that the class lacks.
    if (typeof own !== 'function') continue
    const value = (...args: unknown[]): unknown => {
      const [run] = args
      return typeof run === 'function' && MARK in run ? (run as unknown as Run)(state) : own.apply(instance, args)
    }
    Object.defineProperty(instance, name, { configurable: true, writable: true, value })
  }
}

/** The object on which a future simulation object rests, as `pack` has found it. */
export interface Base extends Carriers {
  version: number
}

const BASE = Symbol.for('upstart-peer/forms/base')

export const restingOn = <Class extends object>(Simulation: Class, base: Base): Class =>
  Object.assign(Simulation, { [BASE]: base })
export const baseOf = (simulation: object): Base | undefined => (simulation.constructor as { [BASE]?: Base })[BASE]
