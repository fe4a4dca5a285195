/**
 * The members that `pack` adds to classes: the methods that derived simulation objects use, and the list of earlier versions
 * that have the same code.
 */
import type { Interface, MethodDeclaration } from '../upgrade/manifest.ts'

/** The internal methods through which derived simulation objects access the state (SPEC V16). Ordinary callers cannot use them. */
export const FORM_METHODS = { formRead: 'observer', formChange: 'mutator' } as const

/**
 * The key under which a derived future simulation object stores the number of its side-row space. If the object serves calls
 * while the simulation object is not running, the host discards this entry and thereby invalidates the side rows.
 */
export const FORM_MARK = 'form'

/** Whether an entry of a simulation object is that number, rather than data of its callers. */
export const isFormMark = ([key, value]: readonly [string, unknown]): boolean =>
  key === FORM_MARK && typeof value === 'number'

type Methods = Readonly<Record<string, MethodDeclaration>>

export const hasFormMethods = (methods: Methods): boolean =>
  Object.keys(FORM_METHODS).every((name) => Object.hasOwn(methods, name))

/** Returns only the methods that are visible to callers. */
export const withoutFormMethods = (methods: Methods): Record<string, MethodDeclaration> =>
  Object.fromEntries(Object.entries(methods).filter(([name]) => !Object.hasOwn(FORM_METHODS, name)))

/** Matches the methods that the members of a replica group call on each other. */
export const AMONG_MEMBERS = /^replica(Vote|Look|Store|Round)$/

export const isOwnMethod = (name: string): boolean => !Object.hasOwn(FORM_METHODS, name) && !AMONG_MEMBERS.test(name)

/** Returns the names of the methods that the author has declared, without those of forms and of replication. */
export const listOwnMethods = (methods: Methods): string[] => Object.keys(methods).filter(isOwnMethod)

/**
 * Gives a subclass the name and the `constructor` property of its parent. Subclasses do not inherit private static members, and
 * the parent's methods may access them through `this.constructor`.
 */
export function keepingIdentity<Class extends { name: string }>(extended: { prototype: object }, parent: Class): Class {
  Object.defineProperty(extended.prototype, 'constructor', { configurable: true, writable: true, value: parent })
  return Object.defineProperty(extended, 'name', { value: parent.name }) as unknown as Class
}

export const asCalled = (declared: Interface): Interface => ({
  ...declared,
  methods: withoutFormMethods(declared.methods)
})

/**
 * The key under which a class lists the earlier versions that have the same code. For example, a rollback restores
 * version 1 as version 3, and version 4 reintroduces version 2. Manifests have no field for this. Bundles of other releases use
 * this symbol, so it must not change.
 */
export const SAME_AS = Symbol.for('upstart-peer/forms/same-as')

export const versionsLike = (Class: object): readonly number[] =>
  (Class as { [SAME_AS]?: readonly number[] })[SAME_AS] ?? []

// The author's module may have no default export. The missing export is reported later, as it is for any other module.
export const sameRelease = <Class extends object>(Class: Class, versions: readonly number[]): Class =>
  typeof Class === 'function' ? Object.assign(Class, { [SAME_AS]: versions }) : Class
