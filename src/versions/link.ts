/**
 * A link of a chain: the code of one version with its own state and its context (SPEC V1, V5, V8). The context is the
 * only way from the code to the chain.
 */

import { didYouMean } from '../did-you-mean.ts'
import { CallError } from '../errors.ts'
import { HTTP_METHOD } from '../http-method.ts'
import type { Interface, MethodDeclaration } from '../upgrade/manifest.ts'
import type { Effect, HostedObject, HostedSimulation, KeyValueStore, SimulationContext, Value } from './author-api.ts'
import type { Methods } from './called-object.ts'
import { hasFormMethods, withoutFormMethods } from './form-methods.ts'
import { contextOf, type LinkPorts } from './object-context.ts'
import type { LinkRole } from './state-store.ts'

export interface LinkInit {
  version: number
  className: string
  role: LinkRole
  interface: Interface
  intercepts: readonly string[]
  /** Directory of the link's own files. */
  directory: string
  /** Earlier versions that are the same release. @default none */
  sameAs?: readonly number[]
  /** Whether there are files in its directory. @default there are none */
  hasFiles?: () => boolean
  /** Makes the instance; null for `past: 'subtype'`: calls pass to the next link as they are. */
  construct: ((context: SimulationContext) => HostedObject) | null
}

export class Link {
  readonly version: number
  readonly className: string
  readonly role: LinkRole
  readonly interface: Interface
  readonly intercepts: ReadonlySet<string>
  readonly space: KeyValueStore
  /** Next link toward the current object; null for the current object. */
  readonly delegate: Link | null
  /** Started links whose delegate this is: at most one past and one future. */
  dependents: Link[] = []
  readonly #init: LinkInit
  instance: HostedSimulation | null = null
  /** A link toward the object that is the same release, and serves the callers of this one. */
  #release: Link | undefined
  /** Why the link is not served; null if it is. */
  fault: string | null = null

  constructor(init: LinkInit, space: KeyValueStore, delegate: Link | null) {
    this.#init = init
    this.version = init.version
    this.className = init.className
    this.role = init.role
    this.interface = init.interface
    this.intercepts = new Set(init.intercepts)
    this.space = space
    this.delegate = delegate
  }

  get title(): string {
    return `${this.className}@${this.version}`
  }

  /** The declaration of a method, or NoSuchMethod. */
  declared(method: string): MethodDeclaration {
    if (Object.hasOwn(this.interface.methods, method)) return this.interface.methods[method]!
    const known = Object.keys(withoutFormMethods(this.interface.methods))
    throw new CallError(
      'NoSuchMethod',
      `${this.title} has no method ${method}; it has: ${known.join(', ')}${didYouMean(method, known)}`
    )
  }

  /**
   * Finds the link that brings this release back, for its callers: between the two they would be translated to another release and back,
   * and lose what that cannot express. What this one has stored for them is known to it alone, and then it goes on serving them. So it
   * does where it, or a link that rests on it, intercepts: those know their own calls by the way that these take.
   *
   * @param links ascending; those toward the object have found theirs
   */
  findRelease(links: readonly Link[]): void {
    const { methods } = this.interface
    // The hand-written SO of a rollback may pass the methods of forms on without being derived from a form.
    const isDerived = hasFormMethods(methods) && !(Symbol.for('upstart-peer/forms/passes') in Object(this.instance))
    const isLinked = isDerived || HTTP_METHOD in methods || 'replicaVote' in methods
    const isIntercepted = links.some((one) => one.version <= this.version && one.intercepts.size > 0)
    if (this.role !== 'past' || isLinked || isIntercepted || this.#init.hasFiles?.() === true) return
    const [stored] = this.space.entries({ limit: 1 })
    if (stored !== undefined) return
    const found = links.findLast((one) => one.role !== 'future' && one.version > this.version && one.#isReleaseOf(this))
    this.#release = found?.serving
  }

  /** The link that executes the calls at this version. */
  get serving(): Link {
    return this.#release?.fault === null ? this.#release : this
  }

  #isReleaseOf(earlier: Link): boolean {
    const [own, { methods }] = [this.interface.methods, earlier.interface]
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
        throw new Error(`${this.title} declares ${method} but its code has no such method; implement it`)
      }
    }
    this.instance = instance
  }

  /** Whether the link can translate calls below it into its own version, for interceptors above it. */
  get emits(): boolean {
    if (this.role === 'current') return true
    if (this.#init.construct !== null) return typeof this.instance?.effects === 'function'
    // A subtype link passes on the mutators that its own type has. For others there is no translation.
    const { methods } = this.delegate!.interface
    return Object.keys(methods).every(
      (name) => methods[name]!.kind === 'observer' || Object.hasOwn(this.interface.methods, name)
    )
  }

  invoke(method: string, args: Value[]): Promise<Value> | Value {
    return (this.instance as unknown as Methods)[method]!(...args)
  }
}

/** Instance of a `subtype` link: every method is the next link's method of the same name. */
function passThrough(link: Link, context: SimulationContext<Methods>): HostedSimulation {
  const methods: Methods = {}
  for (const method of Object.keys(link.interface.methods)) {
    methods[method] = (...args) => context.delegate[method]!(...args)
  }
  // A mutator that this type does not have has no effect in its words.
  const effects = (method: string, args: Value[]): Effect[] =>
    link.interface.methods[method]?.kind === 'mutator' ? [[method, ...args]] : []
  return { ...methods, effects } as unknown as HostedSimulation
}
