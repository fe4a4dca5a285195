/**
 * A base class for hand-written simulation objects, which the manual calls adapters. It is included in bundles, so
 * it runs on peers of every release.
 */
import { didYouMean } from '../did-you-mean.ts'
import { Refusal } from '../errors.ts'
import type { MethodDeclaration } from '../upgrade/manifest.ts'
import type { Declared, MethodDeclarationInput, SimulationContext, Value } from './author-api.ts'
import { FORM_METHODS } from './form-methods.ts'

/** Marks the function of each forwarded method, so that `pack` can check that the delegate has that method. */
const FORWARDS = Symbol.for('upstart-peer/forwards')

export interface AdapterOptions<Name, Forwarded> {
  /** Methods that call the delegate's method of the same name with the same arguments, and return its result. @default none */
  forwards?: readonly Forwarded[]
  /** Methods that store nothing and call the delegate at most once, so that they can run on the caller's peer. @default none */
  stateless?: readonly Name[]
}

export interface Adapter {
  /** To get a typed delegate, add `declare readonly context: SimulationContext<typeof Delegate>` to the subclass. */
  readonly context: SimulationContext
}

export interface AdapterClass<Served extends { methods: object }, Forwarded extends PropertyKey> {
  new (
    context: SimulationContext
  ): Adapter & {
    [Name in Forwarded]: Name extends keyof Declared<Served> ? Declared<Served>[Name] : (...args: any[]) => Promise<any>
  }
  methods: Record<keyof Served['methods'], MethodDeclarationInput>
}

/**
 * Creates the base class for an adapter. The base class declares every method of the version that the adapter serves, and
 * implements the methods listed in `forwards`. The subclass implements the rest. `pack` rejects a method that is neither
 * forwarded nor implemented.
 * @param served the class of the version that the adapter serves, or just `{ methods }`
 * @throws Refusal Malformed if the options list a method that the served version does not have
 */
export function adapterOf<
  const Served extends { methods: Readonly<Record<string, MethodDeclarationInput>> },
  const Forwarded extends keyof Served['methods'] & string = never
>(
  served: Served,
  options: AdapterOptions<keyof Served['methods'] & string, Forwarded> = {}
): AdapterClass<Served, Forwarded> {
  const { forwards = [], stateless = [] } = options
  if (typeof served?.methods !== 'object')
    throw new Refusal('Malformed', 'adapterOf: its first argument has no "methods"', {
      fix: 'pass the class of the version that the adapter serves'
    })
  const names = Object.keys(served.methods).filter((name) => !Object.hasOwn(FORM_METHODS, name))
  const unknown = [...forwards, ...stateless].find((name) => !names.includes(name))
  if (unknown !== undefined)
    throw new Refusal(
      'Malformed',
      `adapterOf: the served version has no method ${unknown}${didYouMean(unknown, names)}`,
      {
        fix: `list only ${names.join(', ')}`
      }
    )
  const declarationOf = (name: string): MethodDeclaration => {
    const given = served.methods[name]!
    const declared = typeof given === 'string' ? { kind: given } : given
    return stateless.includes(name) ? { ...declared, stateless: true } : declared
  }
  class Forwarding implements Adapter {
    static methods = Object.fromEntries(names.map((name) => [name, declarationOf(name)]))
    readonly context: SimulationContext
    constructor(context: SimulationContext) {
      this.context = context
    }
  }
  for (const name of forwards) {
    const value = function (this: Adapter, ...args: Value[]): Promise<Value> {
      return this.context.delegate[name](...args)
    }
    Object.assign(value, { [FORWARDS]: true })
    Object.defineProperty(Forwarding.prototype, name, { configurable: true, writable: true, value })
  }
  return Forwarding as unknown as AdapterClass<Served, Forwarded>
}

/** Returns the methods that a class forwards and that no subclass has overridden. */
export const forwardedBy = ({ methods, prototype }: { methods?: unknown; prototype?: object }): string[] =>
  Object.keys(Object(methods)).filter((name) => FORWARDS in Object(Object(prototype)[name]))
