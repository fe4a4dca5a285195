/** Loads the packed code of all versions of a class, and records which code each call runs (SPEC Q39). */

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { KnownValues } from '../../../src/spec/invisibility/generated-arguments.ts'
import { listSizes } from '../../../src/spec/invisibility/large-values.ts'
import { type ChainMethod, type ChainVersion, isClose } from '../../../src/spec/invisibility/paired-histories.ts'
import { WRITTEN_ADAPTER } from '../../../src/spec/invisibility/suspicions.ts'
import { UNKNOWN } from '../../../src/spec/invisibility/value-types.ts'
import { keyOf } from '../../../src/spec/model/deep-equality.ts'
import type { CheckedCode, CheckedSimulation } from '../../../src/spec/stages/stage.ts'
import type { Interface, Simulation } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { TransformFunction, Value } from '../../../src/versions/author-api.ts'
import { calledObject } from '../../../src/versions/called-object.ts'
import { versionsLike, withoutFormMethods } from '../../../src/versions/form-methods.ts'
import { DERIVED, isStateForm, type StateForm } from '../../library/forms/form.ts'
import { tryForm } from '../../library/forms/laws.ts'
import { adaptersOf } from '../../library/forms/older-adapters.ts'
import type { ChainPlan, PlannedVersion } from './chain-input.ts'
import { ModuleInstances } from './module-instances.ts'

/** Wraps an error that a migration threw. */
export class MigrationFailed extends Error {}

/**
 * Holds the code of all versions of one class. All peers share one instance of each module, which is fast. To confirm a finding,
 * `reload` gives a peer instances of its own, which take effect the next time that its object starts.
 */
export class ChainCode {
  /** The names of the methods that have run since the caller last cleared this list. */
  readonly route: string[] = []
  /**
   * The versions whose hand-written adapter is supplied by a later link in the running chain. For each of these versions, the
   * derived simulation object runs that adapter.
   */
  readonly adapted = new Set<number>()
  /** An offset that is added to the version number that the code sees in `context.version`. */
  renumbered = 0
  /** Receives the calls that the code makes through `context.self`. */
  onOwnCall: ((method: string, args: Value[]) => void) | undefined
  readonly #plan: ChainPlan
  /** The default export of each module, by path. */
  readonly #exports = new Map<string, any>()
  /** Like `#exports`, for each peer that has its own module instances. */
  readonly #ownExports = new Map<string, Map<string, any>>()
  readonly #hashes = new Map<string, string>()
  #codes: CheckedCode[] | undefined

  constructor(plan: ChainPlan) {
    this.#plan = plan
  }

  /** Imports the modules of all versions. */
  async load(): Promise<void> {
    for (const level of this.#plan.versions.keys())
      for (const path of this.#listModules(level))
        this.#exports.set(path, (await import(pathToFileURL(path).href)).default)
  }

  /** Evaluates the modules that a peer needs at a level again, so that their variables are reset as in a new process. */
  async reload(peer: string, level: number): Promise<void> {
    const instances = new ModuleInstances()
    const own = new Map<string, any>()
    this.#ownExports.set(peer, own)
    for (const path of this.#listModules(level)) own.set(path, (await instances.load(path))['default'])
  }

  /** Frees the modules that `reload` has evaluated. */
  unload(): void {
    this.#ownExports.clear()
  }

  /** Lists the object of a level, the migrations that lead to it, and the adapters that may run next to it. */
  #listModules(running: number): string[] {
    return this.#plan.versions.flatMap(({ directory, upgrade, ways }, level) => {
      const { object, future, past, transform } = upgrade
      const adapter = level > running ? future : past
      const modules = level === running ? [object] : []
      const ofStep = level === running ? [transform, ...ways.map((way) => way[1])] : []
      if (adapter !== null && adapter !== 'subtype') ofStep.push(adapter.module)
      if (level > 0) modules.push(...ofStep.filter((one) => one !== null))
      return modules.map((module) => join(directory, module))
    })
  }

  #exportFor(peer: string, path: string): any {
    // The previous process may still start an adapter while it finishes its calls.
    return this.#ownExports.get(peer)?.get(path) ?? this.#exports.get(path)
  }

  /** The version number at each level. */
  get numbers(): number[] {
    return this.#plan.versions.map(({ version }) => version)
  }

  needsOf(version: number): Needs | undefined {
    return this.#plan.versions.find((one) => one.version === version)?.upgrade.needs
  }

  /** Returns the class upgrades for a peer that is installed at a level. */
  codesFrom(level: number): CheckedCode[] {
    this.#codes ??= this.#listCodes()
    if (level < this.#codes.length) return this.#codes.slice(level)
    // A node starts with the old class of its first upgrade. At the newest version, that is an upgrade from the class to itself.
    const planned = this.#plan.versions[level]!
    const object = this.#object(planned)
    const { version } = planned
    return [{ from: version, to: version, old: object, new: object, future: null, past: null, transform: null }]
  }

  /** Returns one class upgrade for each version except the first. */
  #listCodes(): CheckedCode[] {
    const { versions } = this.#plan
    return versions.slice(1).map((next, at) => {
      const { future, past, transform } = next.upgrade
      const old = versions[at]!
      return {
        from: old.version,
        to: next.version,
        old: this.#object(old),
        new: this.#object(next),
        future: future && this.#simulation(next, future, next),
        past: past === 'subtype' ? past : past && this.#simulation(next, past, old),
        transform: this.#transform(next, transform),
        ways: new Map(next.ways.map(([version, module]) => [version, this.#transform(next, module)]))
      }
    })
  }

  get versions(): ChainVersion[] {
    const { versions } = this.#plan
    return versions.map((planned, level) => {
      const { version, upgrade, ways } = planned
      const methods = Object.entries(planned.methods).map(([name, signature]): ChainMethod => {
        const parameters = Array.from({ length: this.#classOf(planned).prototype[name]?.length ?? 0 }, (_, at) => {
          return { name: `argument${at + 1}`, type: UNKNOWN, isOptional: false }
        })
        // The length of a function leaves out the parameters that have a default.
        const untyped = { parameters, result: UNKNOWN, rest: { name: 'argument', type: UNKNOWN, isOptional: true } }
        return { name, kind: upgrade.interface.methods[name]!.kind, ...(signature ?? untyped) }
      })
      const skipping = ways.map(([from]) => versions.findIndex((one) => one.version === from))
      const reachedFrom = level === 0 ? [] : [level - 1, ...skipping]
      return {
        version,
        methods,
        reachedFrom,
        hasFuture: upgrade.future !== null,
        hasPast: upgrade.past !== null,
        hasMigration: upgrade.transform !== null
      }
    })
  }

  get known(): KnownValues {
    const planned = this.#plan.versions.slice(0, this.#plan.target + 1)
    const entries = planned.flatMap((one) => Object.values(this.#formOf(one)?.entries ?? {}))
    const names = new Set(['observer', 'mutator', ...planned.flatMap(({ methods }) => Object.keys(methods))])
    const lastTwo = planned.slice(-2).map(({ constants }) => constants)
    return {
      examples: entries.flatMap(({ examples }) => [...(examples?.older ?? []), ...(examples?.newer ?? [])]),
      calls: this.#plan.examples,
      constants: [...new Set(lastTwo.flatMap(({ scalars }) => scalars))].filter(
        (one) => one !== 0 && !names.has(one as string)
      ),
      sizes: listSizes(lastTwo[0]!.numbers, lastTwo.at(-1)!.numbers)
    }
  }

  /** The methods listed under `through` in the new version's form. Calls to these methods are served by the new class. */
  get through(): string[] {
    const [old, next] = this.#lastTwo.map((one) => this.#formOf(one))
    return next === undefined || next.number === old?.number ? [] : Object.keys(next.through)
  }

  /** Returns the observers that the class of a level names in `static invariants`, or undefined if it has no such list. */
  invariantsAt(level: number): string[] | undefined {
    const { invariants } = this.#classOf(this.#plan.versions[level]!)
    return Array.isArray(invariants) ? invariants : undefined
  }

  /** Tests the laws of the new version's form on the entries that a peer at this level has stored. */
  findBrokenLaw(level: number, entries: Readonly<Record<string, Value>>): string | undefined {
    const { target } = this.#plan
    const [old, form] = this.#lastTwo.map((one) => this.#formOf(one))
    if (form === undefined || form.number !== (old?.number ?? 1) + 1) return undefined
    const at = (wanted: number) => (level === wanted ? Object.entries(entries) : [])
    // NaN comes from a generated string that the form takes for a date or a number.
    const isSame = (found: Value, wanted: Value) => isClose(found, wanted) || /\bNaN\b/.test(keyOf([found, wanted]))
    return tryForm(form, at(target - 1), at(target), { isSame }).broken[0]
  }

  get hasNewStart(): boolean {
    const [old, next] = this.#lastTwo.map((one) => this.#classOf(one).prototype.start)
    return String(old) !== String(next)
  }

  get isForwarding(): boolean {
    return decodeVersion(this.#plan.versions[this.#plan.target]!.upgrade).past === 'forwarding'
  }

  get #lastTwo(): PlannedVersion[] {
    return this.#plan.versions.slice(this.#plan.target - 1, this.#plan.target + 1)
  }

  #classOf({ directory, upgrade }: PlannedVersion): any {
    return this.#exports.get(join(directory, upgrade.object))
  }

  #formOf(planned: PlannedVersion): StateForm | undefined {
    const { form } = this.#classOf(planned)
    return isStateForm(form) ? form : undefined
  }

  /**
   * Returns an identifier for the code of a version's class. Two versions have the same identifier if the class was repacked
   * unchanged, or if a rollback restored it.
   */
  #identityOf(planned: PlannedVersion): string {
    // A subtype names the versions that its predecessor has restored, but it has code of its own.
    const [earlier] = planned.upgrade.past === 'subtype' ? [] : versionsLike(this.#classOf(planned))
    // Skip replaced versions. A version that reintroduces one with `again` contains corrected code, so the two are not
    // identical.
    const original = this.#plan.versions.find(({ version, isReplaced }) => version === earlier && !isReplaced)
    if (original !== undefined && original !== planned) return this.#identityOf(original)
    const path = join(planned.directory, planned.upgrade.object)
    return this.#hashes.getOrInsertComputed(path, () => hash('sha256', readFileSync(path)).slice(0, 16))
  }

  #object(planned: PlannedVersion): CheckedCode['old'] {
    const { to, object, interface: declared } = planned.upgrade
    const identity = this.#identityOf(planned)
    return { className: to, ...this.#link(join(planned.directory, object), declared, () => identity) }
  }

  /** Builds a simulation object for the check. @param served the version whose callers the simulation object serves */
  #simulation({ directory }: PlannedVersion, simulation: Simulation, served: PlannedVersion): CheckedSimulation {
    const path = join(directory, simulation.module)
    const identity = this.#identityOf(served)
    const nameOf = (method: string): string =>
      isDerived(this.#exports.get(path), method) && !this.adapted.has(served.version)
        ? identity
        : WRITTEN_ADAPTER + path
    return { ...simulation, ...this.#link(path, simulation.interface, nameOf) }
  }

  /** Builds a link whose method calls are recorded in `route`. @param nameOf returns the name of the code that a method runs */
  #link(path: string, declared: Interface, nameOf: (method: string) => string) {
    const methods = Object.keys(withoutFormMethods(declared.methods))
    const construct = (context: any) => {
      const Class = this.#exportFor(context.peer, path)
      for (const version of Object.keys(adaptersOf(Class) ?? {})) this.adapted.add(Number(version))
      if (this.renumbered !== 0) context.version += this.renumbered
      const { self } = context
      if (this.onOwnCall !== undefined)
        context.self = calledObject(
          (method, args) => {
            this.onOwnCall?.(method, args)
            return self[method](...args)
          },
          (method) => methods.includes(method)
        )
      return recorded(new Class(context), new Map(methods.map((one) => [one, `${nameOf(one)}.${one}`])), this.route)
    }
    return { interface: declared, construct, sameAs: versionsLike(this.#exports.get(path)) }
  }

  #transform({ directory }: PlannedVersion, module: string | null): TransformFunction | null {
    if (module === null) return null
    return async (context) => {
      try {
        await this.#exportFor(context.peer, join(directory, module))(context)
      } catch (cause) {
        throw new MigrationFailed('the migration failed', { cause })
      }
    }
  }
}

/**
 * Returns whether a method of a simulation object is derived from a form. A derived method runs the original class of the
 * simulated version. A hand-written subclass of a derived simulation object may override some methods.
 */
function isDerived(Class: object | null, method: string): boolean {
  for (let one: any = Class; one?.prototype !== undefined; one = Object.getPrototypeOf(one))
    if (Object.hasOwn(one.prototype, method)) return Object.hasOwn(one, DERIVED)
  return false
}

/**
 * Wraps an object so that the name of each called method is appended to `route`. Calls that the object makes to its own methods
 * bypass the proxy.
 */
function recorded(instance: object, names: ReadonlyMap<string, string>, route: string[]): object {
  return new Proxy(instance, {
    get: (target, key) => {
      const member = Reflect.get(target, key)
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => {
        const name = names.get(key as string)
        // A derived simulation object passes a function as the first argument when it asks for the state. Such calls are not
        // recorded.
        if (name !== undefined && typeof args[0] !== 'function') route.push(name)
        return member.apply(target, args)
      }
    }
  })
}
