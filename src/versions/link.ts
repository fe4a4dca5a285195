/**
 * A link of a chain, which is the code of one version together with its own state and context (SPEC V8). The code can
 * reach the chain only through that context.
 */

import { didYouMean } from '../did-you-mean.ts'
import { CallError } from '../errors.ts'
import { HTTP_METHOD } from '../http-method.ts'
import type { Interface, MethodDeclaration } from '../upgrade/manifest.ts'
import type { Effect, HostedObject, HostedSimulation, KeyValueStore, SimulationContext, Value } from './author-api.ts'
import type { Methods } from './called-object.ts'
import { isFormMark, isOwnMethod, listOwnMethods, withoutFormMethods } from './form-methods.ts'
import { contextOf, type LinkPorts } from './object-context.ts'
import type { LinkRole } from './state-store.ts'

/** The optional methods that the chain calls by itself, and without arguments. */
export type HookName = 'start' | 'initial' | 'flush' | 'health' | 'stop'

export interface LinkInit {
  version: number
  className: string
  role: LinkRole
  interface: Interface
  intercepts: readonly string[]
  /** The directory for the link's own files. */
  directory: string
  /** The earlier versions that have the same code. @default none */
  sameAs?: readonly number[]
  /** The older versions that this link serves too, in ascending order (see `mergeLinks`). @default none */
  earlier?: readonly number[]
  /** Returns whether the link's directory contains any files. @default the directory is assumed to be empty */
  hasFiles?: () => boolean
  /** Creates the instance. It is null for `past: 'subtype'`, where calls are passed to the delegate unchanged. */
  construct: ((context: SimulationContext) => HostedObject) | null
}

/**
 * One version in a chain, which is either the current object or a simulation object. It holds the instance of the author's
 * class and its connections to the adjacent links. Locking and transactions are handled by `Chain` and `Execution`.
 */
export class Link {
  version: number
  readonly className: string
  readonly role: LinkRole
  interface: Interface
  readonly intercepts: ReadonlySet<string>
  readonly space: KeyValueStore
  /** The adjacent link in the direction of the current object, or null for the current object itself. */
  readonly delegate: Link | null
  /** The older versions that this link serves too, in ascending order. */
  earlier: readonly number[]
  /** The started links that use this link as their delegate. There is at most one past and one future dependent. */
  dependents: Link[] = []
  #init: LinkInit
  instance: HostedSimulation | null = null
  /** A link that runs the same code and is closer to the current object. If it is set, it serves the callers of this link's version. */
  #sameCodeLink: Link | undefined
  /** The reason why the link is not served, or null if it is served. */
  fault: string | null = null
  #drain = new AbortController()

  constructor(init: LinkInit, space: KeyValueStore, delegate: Link | null) {
    this.#init = init
    this.version = init.version
    this.className = init.className
    this.role = init.role
    this.interface = init.interface
    this.intercepts = new Set(init.intercepts)
    this.space = space
    this.delegate = delegate
    this.earlier = init.earlier ?? []
  }

  /** The signal of `context.draining`. */
  get draining(): AbortSignal {
    return this.#drain.signal
  }

  /** Tells the link's code to finish its calls. */
  beginDrain(): void {
    this.#drain.abort()
  }

  /** Gives a link that goes on after a drain a new signal. */
  endDrain(): void {
    if (this.draining.aborted && this.fault === null) this.#drain = new AbortController()
  }

  /** The lowest version that this link serves. */
  get oldest(): number {
    return this.earlier[0] ?? this.version
  }

  /** Returns the version as which this link serves a call. That is the newest of its versions at or below the called one. */
  versionFor(called: number): number {
    return called >= this.version ? this.version : this.earlier.findLast((one) => one <= called)!
  }

  /** The version whose bundle contains this link's code. A past adapter is part of the upgrade to the next version. */
  get shippedBy(): number {
    return this.role === 'past' ? this.delegate!.oldest : this.version
  }

  get title(): string {
    return `${this.className}@${this.version}`
  }

  /** Returns the declaration of a method. @throws CallError NoSuchMethod */
  declared(method: string, called = this.version): MethodDeclaration {
    if (Object.hasOwn(this.interface.methods, method)) return this.interface.methods[method]!
    throw noSuchMethod(`${this.className}@${this.versionFor(called)}`, method, this.interface)
  }

  /**
   * Looks for a later link that restores this version's code, so that the later link can serve this version's callers directly.
   * Otherwise their calls would be translated to an intermediate version and back, which can lose information. An
   * adapter that is derived from a form would also keep running the class of its version, after a later version has corrected it.
   *
   * The shortcut is not used if this link has stored data that no other link can read. It is also not used if this link or an
   * older link intercepts calls, because an interceptor recognizes its own calls by their path through the chain.
   * @param links all links in ascending order. This method must already have run on the links closer to the current object.
   */
  findRelease(links: readonly Link[]): void {
    const isLinked = HTTP_METHOD in this.interface.methods
    const isIntercepted = links.some((one) => one.version <= this.version && one.intercepts.size > 0)
    if (this.role !== 'past' || isLinked || isIntercepted || this.#init.hasFiles?.() === true) return
    if (this.#hasEntries()) return
    const found = links.findLast(
      (one) => one.role !== 'future' && one.version > this.version && one.#hasSameCodeAs(this)
    )
    this.#sameCodeLink = found?.serving
  }

  #hasEntries(): boolean {
    const stored = [...this.space.entries({ limit: 2 })]
    if (!Object.hasOwn(this.interface.methods, 'formChange')) return stored.length > 0
    return !stored.every(isFormMark)
  }

  /**
   * Makes the current object the link of a later version that has the same code.
   * @param own the new link of the version that it has had until now
   */
  renumber(version: number, own: Link | undefined): void {
    this.#init = { ...this.#init, sameAs: [this.version, ...(this.#init.sameAs ?? [])] }
    this.version = version
    // An HTTP service recognizes such versions in its own code, but the instance is older than the version.
    if (own !== undefined && HTTP_METHOD in own.interface.methods) own.#sameCodeLink = this
  }

  /** The link that executes the calls for this version. */
  get serving(): Link {
    return this.#sameCodeLink?.fault === null ? this.#sameCodeLink : this
  }

  /**
   * Like `serving`, except for the methods of forms and of replication. They pass through every link, because each link converts
   * or validates the values of its version.
   */
  servingFor(method: string): Link {
    const { serving } = this
    return serving === this || isOwnMethod(method) ? serving : this
  }

  #hasSameCodeAs(earlier: Link): boolean {
    const own = this.interface.methods
    const methods = withoutFormMethods(earlier.interface.methods)
    const versions = [earlier.version, ...(earlier.#init.sameAs ?? [])]
    return (
      this.#init.sameAs?.some((one) => versions.includes(one)) === true &&
      Object.keys(methods).every((name) => Object.hasOwn(own, name) && own[name]!.kind === methods[name]!.kind)
    )
  }

  construct(ports: LinkPorts<Link>): void {
    const context = contextOf(this, this.#init.directory, ports)
    const instance = this.#init.construct === null ? passThrough(this, context) : this.#init.construct(context)
    const methods = instance as unknown as Record<string, unknown>
    for (const method of [...Object.keys(this.interface.methods), ...(this.intercepts.size > 0 ? ['intercept'] : [])]) {
      if (typeof methods[method] !== 'function') {
        throw new Error(`${this.title} declares ${method} but its code has no such method; implement the method`)
      }
    }
    this.instance = instance
  }

  /**
   * Whether this link can take calls that were made closer to the current object and translate them into its own version. The
   * interceptors that are stacked on this link need these translations.
   */
  get emits(): boolean {
    if (this.role === 'current') return true
    if (this.#init.construct !== null) return typeof this.instance?.effects === 'function'
    // A subtype link can pass on only the mutators that its own version has.
    const { methods } = this.delegate!.interface
    return Object.keys(methods).every(
      (name) => methods[name]!.kind === 'observer' || Object.hasOwn(this.interface.methods, name)
    )
  }

  /**
   * Whether the link's code has a hook. An adapter has to offer all methods of its version, and a stored version may have given one
   * the name of a hook. That method is not a hook, or such a version could never be corrected.
   */
  hasHook(name: HookName): boolean {
    if (this.role !== 'current' && Object.hasOwn(this.interface.methods, name)) return false
    return this.instance?.[name] !== undefined
  }

  invoke(method: string, args: Value[]): Promise<Value> | Value {
    return (this.instance as unknown as Methods)[method]!(...args)
  }
}

/** Creates the instance for a `subtype` link. Each of its methods calls the delegate's method of the same name. */
function passThrough(link: Link, context: SimulationContext<Methods>): HostedSimulation {
  const methods: Methods = {}
  for (const method of Object.keys(link.interface.methods)) {
    methods[method] = (...args) => context.delegate[method]!(...args)
  }
  // A mutator that this version lacks cannot be expressed as an effect.
  const effects = (method: string, args: Value[]): Effect[] =>
    link.interface.methods[method]?.kind === 'mutator' ? [[method, ...args]] : []
  return { ...methods, effects } as unknown as HostedSimulation
}

/** @param title the class and its version */
export function noSuchMethod(title: string, method: string, { methods }: Interface): CallError {
  const known = listOwnMethods(methods)
  const text = `${title} has no method ${method}; it has: ${known.join(', ')}${didYouMean(method, known)}`
  return new CallError('NoSuchMethod', text)
}

/** @param title the called class and its version */
export const wouldBlock = (title: string, method: string): CallError =>
  new CallError(
    'WouldBlock',
    `${title}.${method} is not concurrent and the caller holds an object's lock; declare the calling method with "concurrent: true" in "static methods", so that it takes no lock`
  )

type Planned = Pick<LinkInit, 'version' | 'className' | 'role' | 'interface'> & { module: string | null }

const isAlike = (older: Planned, newer: Planned): boolean =>
  newer.role === 'past' &&
  older.module === null &&
  newer.module === null &&
  older.className === newer.className &&
  JSON.stringify(older.interface) === JSON.stringify(newer.interface)

/**
 * Replaces each run of equal `subtype` links with its newest link, which lists the versions of the others. Otherwise a call
 * and the start of an object would take longer with each release.
 * @param links all links in ascending order
 * @param restored the versions whose code a later link restores. Such a version ends a run, because its callers take a shortcut.
 */
export function mergeLinks<One extends Planned>(
  links: readonly One[],
  restored: ReadonlySet<number>
): { link: One; earlier: number[] }[] {
  const merged: { link: One; earlier: number[] }[] = []
  let earlier: number[] = []
  for (const [at, link] of links.entries()) {
    const next = links[at + 1]
    if (next !== undefined && isAlike(link, next) && !restored.has(link.version)) earlier.push(link.version)
    else {
      merged.push({ link, earlier })
      earlier = []
    }
  }
  return merged
}
